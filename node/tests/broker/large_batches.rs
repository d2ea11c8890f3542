//! Large batches, which are received directly into the log's tail where possible, through the real binary. Whatever
//! this or another client does, the log holds exactly the acknowledged batches, once and in order.

use crate::common::{Broker, Client, batch_of};
use std::io::Write;
use std::time::Duration;

const LEN: usize = 300_000;
const VERSION: i16 = 9;

fn everywhere(check: impl Fn(&Broker)) {
    crate::produce_fetch::everywhere(|args| {
        let broker = Broker::fresh(args);
        broker.client_with_batch("big", &["first"]);
        check(&broker);
        broker.stop();
    });
}

fn value(letter: &str) -> String {
    letter.repeat(LEN)
}

fn frame(client: &mut Client, letter: &str) -> Vec<u8> {
    client.produce_frame(VERSION, "big", 0, &batch_of(&[&value(letter)]))
}

/// Sends bytes and gives the broker time to read them.
fn push(client: &mut Client, bytes: &[u8]) {
    client.stream.write_all(bytes).expect("it reads");
    std::thread::sleep(Duration::from_millis(20));
}

fn stored(broker: &Broker) -> Vec<String> {
    let mut values = broker.client().fetch_all("big", 0);
    assert_eq!(values.remove(0), "first");
    for value in &mut values {
        assert!(value.len() == LEN && value.bytes().all(|byte| byte == value.as_bytes()[0]), "mixed bytes");
        value.truncate(1);
    }
    values
}

#[test]
fn every_version_in_pieces() {
    everywhere(|broker| {
        let mut client = broker.client();
        for (version, at) in (3..=12).zip([1, 4, 60, 90, 30_000, 40_000, 65_536, 200_000, 300_000, 300_060]) {
            let frame = client.produce_frame(version, "big", 0, &batch_of(&[&value("v")]));
            push(&mut client, &frame[..at]);
            push(&mut client, &frame[at..]);
            assert_eq!(client.produced(version), (0, i64::from(version) - 2), "version {version} cut at {at}");
        }
        assert_eq!(stored(broker), ["v"; 10]);
    });
}

#[test]
fn concurrent_producers_disconnects_and_corrupt_batches() {
    everywhere(|broker| {
        let (mut slow, mut fast, mut dying) = (broker.client(), broker.client(), broker.client());
        let late = frame(&mut slow, "s");
        push(&mut slow, &late[..150_000]);
        let whole = frame(&mut fast, "q");
        push(&mut fast, &whole);
        assert_eq!(fast.produced(VERSION), (0, 1), "the fast producer does not wait for the slow one");
        push(&mut slow, &late[150_000..]);
        assert_eq!(slow.produced(VERSION), (0, 2));

        // Produce enough batches for the log to offer its tail for receiving again.
        (0..20).for_each(|n| assert_eq!(fast.produce("big", 0, &[&value("m")]), (0, 3 + n)));
        let half = frame(&mut dying, "d");
        push(&mut dying, &half[..150_000]);
        drop(dying);
        let mut bad = frame(&mut fast, "b");
        bad[200_000] ^= 1;
        push(&mut fast, &bad[..100_000]);
        push(&mut fast, &bad[100_000..]);
        assert_eq!(fast.produced(VERSION), (2, -1), "CORRUPT_MESSAGE");
        let good = frame(&mut fast, "g");
        push(&mut fast, &[&good[..], &frame(&mut slow, "h")[..]].concat());
        assert_eq!((fast.produced(VERSION), fast.produced(VERSION)), ((0, 23), (0, 24)));
        let expected: Vec<String> =
            [vec!["q", "s"], vec!["m"; 20], vec!["g", "h"]].concat().into_iter().map(Into::into).collect();
        assert_eq!(stored(broker), expected);
    });
}
