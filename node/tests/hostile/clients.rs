//! Clients that waste the broker's patience cost themselves: one that sends a byte a second, one that dies inside a body,
//! one that never reads its answers, one that claims much and sends little, many times over.

use crate::common::witness::Witness;
use crate::common::{Broker, Client, DRIVERS, folder, memory_folder};
use crate::metadata_frame;
use std::io::Write;
use std::time::Duration;

#[test]
fn a_byte_a_second_is_served_in_its_own_time() {
    // In memory, so that a slow fsync for the witness cannot delay the next byte.
    let broker = Broker::owning(memory_folder(), &["--shards", "1", "--override", "connections.max.idle.ms=5000"]);
    let mut witness = Witness::new(&broker, "t");
    let (mut slow, mut silent) = (broker.client(), broker.client());
    let request = metadata_frame("", Some(Vec::new()));
    silent.stream.write_all(&request[..5]).expect("it reads");
    // Slower than the idle limit as a whole, never for a single byte.
    for byte in &request {
        slow.stream.write_all(&[*byte]).expect("the connection is open");
        std::thread::sleep(Duration::from_millis(400));
        witness.is_served();
    }
    assert_eq!(slow.receive()[..4], 7i32.to_be_bytes());
    assert!(silent.is_closed(), "half a request holds a connection only as long as bytes come");
}

#[test]
fn a_client_that_never_reads_its_answers_holds_little_and_nobody_up() {
    for driver in DRIVERS {
        let data = folder();
        let broker = Broker::start(data.path(), &["--shards", "1", "--io", driver]);
        let mut witness = Witness::new(&broker, "t");
        let mut producer = broker.client_with_topic("big", 1);
        producer.produce_each("big", 0..20, |_| "v".repeat(900_000));
        broker.stop();
        // After a restart every answer is read from disk, into memory of its own.
        let broker = Broker::start(data.path(), &["--shards", "1", "--io", driver]);
        witness.client = broker.client();
        witness.is_served();
        let before = broker.peak_kib();
        let mut greedy = broker.client();
        // Each answer has 10 MB: together far more than the broker may hold for one connection.
        for _ in 0..100 {
            greedy.ask_to_wait("big", 0, 0, 0);
        }
        for _ in 0..20 {
            witness.is_served();
        }
        let moved = broker.moved_kib(before);
        println!("{driver}: 100 fetches of 10 MB moved the peak by {moved} KiB");
        // Two answers at a time: the one that waits for its reader, and room to read into.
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
        broker.assert_peak_held(before, &format!("{driver}: 64 claims of 100 MiB"));
        drop(peers);
        witness.is_served();
    }
}

/// Killed producers leave no half record and no memory.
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
        broker.assert_peak_held(before, &format!("{driver}: 90 deaths"));
    }
}
