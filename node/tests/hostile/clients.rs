//! Misbehaving clients hurt only themselves: one that sends a byte a second, one that disconnects inside a frame, one
//! that never reads its responses, and many that announce a large frame and send little.

use crate::common::witness::Witness;
use crate::common::{Broker, Client, DRIVERS, temp_dir, tmpfs_dir};
use crate::metadata_frame;
use std::io::Write;
use std::time::Duration;

#[test]
fn a_request_sent_byte_by_byte_is_served() {
    // In memory, so that a slow fsync for the witness cannot delay the next byte.
    let broker = Broker::owning(tmpfs_dir(), &["--shards", "1", "--override", "connections.max.idle.ms=5000"]);
    let mut witness = Witness::new(&broker, "t");
    let (mut slow, mut silent) = (broker.client(), broker.client());
    let request = metadata_frame("", Some(Vec::new()));
    silent.stream.write_all(&request[..5]).expect("it reads");
    // The whole request takes longer than the idle timeout, but no single gap does.
    for byte in &request {
        slow.stream.write_all(&[*byte]).expect("the connection is open");
        std::thread::sleep(Duration::from_millis(400));
        witness.is_served();
    }
    assert_eq!(slow.receive()[..4], 7i32.to_be_bytes());
    assert!(silent.is_closed(), "half a request holds a connection only as long as bytes come");
}

#[test]
fn a_client_that_never_reads_holds_little_memory_and_delays_no_other() {
    for driver in DRIVERS {
        let data = temp_dir();
        let broker = Broker::start(data.path(), &["--shards", "1", "--io", driver]);
        let mut witness = Witness::new(&broker, "t");
        let mut producer = broker.client_with_topic("big", 1);
        producer.produce_each("big", 0..20, |_| "v".repeat(900_000));
        broker.stop();
        // After a restart, each response is read from disk into its own buffer.
        let broker = Broker::start(data.path(), &["--shards", "1", "--io", driver]);
        witness.client = broker.client();
        witness.is_served();
        let before = broker.peak_kib();
        let mut greedy = broker.client();
        // Each response has 10 MB. Together they far exceed what the broker may buffer for one connection.
        for _ in 0..100 {
            greedy.send_long_poll("big", 0, 0, 0);
        }
        for _ in 0..20 {
            witness.is_served();
        }
        let moved = broker.peak_growth_kib(before);
        println!("{driver}: 100 fetches of 10 MB moved the peak by {moved} KiB");
        // The broker holds two responses at a time: one that waits for the client, and one that is being read from
        // disk.
        assert!(moved <= (24 << 10), "{driver}: {moved} KiB");
        assert!((0..3).all(|_| greedy.receive().len() > 9_000_000), "{driver}: it goes on once it reads");
        drop(greedy);
        witness.is_served();
    }
}

#[test]
fn many_that_claim_100_mb_and_send_little() {
    for driver in DRIVERS {
        let broker = Broker::fresh(&["--shards", "1", "--io", driver]);
        let mut witness = Witness::new(&broker, "t");
        witness.is_served();
        let before = broker.peak_kib();
        let claim = [&(100u32 << 20).to_be_bytes()[..], &[0; 100]].concat();
        let mut peers: Vec<Client> = (0..64).map(|_| broker.client()).collect();
        peers.iter_mut().for_each(|peer| peer.stream.write_all(&claim).expect("it reads"));
        witness.is_served();
        broker.assert_peak_bounded(before, &format!("{driver}: 64 claims of 100 MiB"));
        drop(peers);
        witness.is_served();
    }
}

/// Killed producers leave no partial record and leak no memory.
#[test]
fn many_that_die_inside_a_body() {
    for driver in DRIVERS {
        let broker = Broker::fresh(&["--shards", "1", "--io", driver]);
        let mut witness = Witness::new(&broker, "t");
        let die = |broker: &Broker| {
            for arrived in [5, 70_000, 900_000] {
                let mut peer = broker.client();
                let frame = [&1_000_000u32.to_be_bytes()[..], &vec![0; arrived]].concat();
                peer.stream.write_all(&frame).expect("it reads");
            }
        };
        die(&broker);
        witness.is_served();
        let before = broker.peak_kib();
        for _ in 0..30 {
            die(&broker);
            witness.is_served();
        }
        broker.assert_peak_bounded(before, &format!("{driver}: 90 deaths"));
    }
}
