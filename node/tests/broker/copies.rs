//! Counts the copies between socket, log memory and disk in the real binary. A failure here costs CPU for every byte: a
//! batch is copied although it could stay where it was received.

use crate::common::counts::Counts;
use crate::common::{Broker, Client, DRIVERS, batch_of};
use std::io::Write;

const VERSION: i16 = 9;
const KIB: usize = 1 << 10;

/// A batch with one value of `len` bytes. The batch is about a hundred bytes longer.
fn batch(len: usize) -> Vec<u8> {
    batch_of(&[&"v".repeat(len)])
}

/// Runs a test on a new broker for each driver, with the topic `t`.
fn on_each_driver(shards: usize, test: impl Fn(&Broker, &str)) {
    for driver in DRIVERS {
        let broker = Broker::fresh(&["--io", driver, "--shards", &shards.to_string()]);
        assert_eq!(broker.client().create_topic("t", 8), 0);
        test(&broker, driver);
        broker.stop();
    }
}

/// Produces `count` batches, one at a time.
fn produce(client: &mut Client, partition: i32, count: usize, batch: &[u8]) {
    for _ in 0..count {
        assert_eq!(client.produce_batch("t", partition, batch).0, 0);
    }
}

#[test]
fn a_large_batch_of_one_producer_is_never_copied() {
    on_each_driver(1, |broker, driver| {
        for (partition, len) in (0..).zip([32 * KIB, 40 * KIB, 64 * KIB, 128 * KIB, 1000 * KIB]) {
            let (mut client, batch) = (broker.client(), batch(len));
            // Warm up: at first the log has no segment and the transport has seen no request header, and its next
            // prediction is a few bytes off.
            produce(&mut client, partition, 12, &batch);
            let done = &broker.counted(1, || produce(&mut client, partition, 20, &batch))[0];
            assert_eq!(done["produced_bytes"], 20 * batch.len() as u64);
            assert_eq!(done.copied(), 0, "{len} bytes over {driver}: {done:?}");
            assert!(done["copied_edges"] < 2 * 20 * 4096, "more than two begun blocks a write: {done:?}");
        }
    });
}

#[test]
fn a_smaller_batch_is_copied_once_into_its_log() {
    on_each_driver(1, |broker, driver| {
        for (partition, len) in (0..).zip([10, 100, KIB, 4 * KIB, 16 * KIB, 31 * KIB]) {
            let (mut client, batch) = (broker.client(), batch(len));
            let done = &broker.counted(1, || produce(&mut client, partition, 20, &batch))[0];
            assert_eq!(done["copied_tail"], done["produced_bytes"], "{len} bytes over {driver}");
            assert_eq!(done.copied(), done["produced_bytes"], "{len} bytes over {driver}: {done:?}");
        }
    });
}

/// Pipelines `count` requests in one write, and reads their responses.
fn burst(client: &mut Client, count: usize, batch: &[u8]) {
    let frames: Vec<u8> = (0..count).flat_map(|_| client.produce_frame(VERSION, "t", 0, batch)).collect();
    client.stream.write_all(&frames).expect("it reads");
    (0..count).for_each(|_| assert_eq!(client.produced(VERSION).0, 0));
}

#[test]
fn pipelined_frames_are_moved_only_where_a_receive_splits_them() {
    on_each_driver(1, |broker, driver| {
        for len in [100, 4 * KIB, 16 * KIB] {
            let (mut client, batch) = (broker.client(), batch(len));
            let done = &broker.counted(1, || (0..10).for_each(|_| burst(&mut client, 20, &batch)))[0];
            assert_eq!(done["copied_tail"], done["produced_bytes"], "{len} bytes over {driver}");
            let cut = done["copied_moved"] + done["copied_kept"];
            assert!(cut <= done["receives"] * (batch.len() as u64 + 100), "{len} bytes over {driver}: {done:?}");
            println!("{driver}: {len}-byte batches, 20 in flight: {:.3} copies a byte", ratio(done));
        }
        let done = &broker.counted(1, || (0..10).for_each(|_| burst(&mut broker.client(), 8, &batch(64 * KIB))))[0];
        println!("{driver}: 64 KiB, 8 in flight on new connections: {:.3} copies a byte", ratio(done));
        assert!(ratio(done) < 0.3, "only the first of each connection is copied: {done:?}");
    });
}

fn ratio(done: &Counts) -> f64 {
    done.copied() as f64 / done["produced_bytes"] as f64
}

/// How many bytes the slow producer has sent when the fast one produces.
const HALF: usize = 90_000;

#[test]
fn two_producers_of_one_partition_cost_a_copy_at_most() {
    on_each_driver(1, |broker, driver| {
        let (mut slow, mut fast, batch) = (broker.client(), broker.client(), batch(200 * KIB));
        produce(&mut slow, 0, 3, &batch);
        let done = &broker.counted(1, || {
            for _ in 0..20 {
                let frame = slow.produce_frame(VERSION, "t", 0, &batch);
                slow.stream.write_all(&frame[..HALF]).expect("it reads");
                produce(&mut fast, 0, 1, &batch);
                slow.stream.write_all(&frame[HALF..]).expect("it reads");
                assert_eq!(slow.produced(VERSION).0, 0);
            }
        })[0];
        // Each byte is copied into the log once. What the slow producer had sent when it lost its place in the tail is
        // moved once more.
        assert!(done["copied_tail"] <= done["produced_bytes"], "over {driver}: {done:?}");
        let moved = done.copied() - done["copied_tail"];
        assert!(moved <= 20 * (HALF + 4 * KIB) as u64, "more than what had begun to come, over {driver}: {done:?}");
    });
}

/// A client on another shard than the one that owns `t-0`, with both shards.
fn cross_shard_client(broker: &Broker) -> (Client, usize, usize) {
    let owner = broker.owner_of("t", 0, 2);
    loop {
        let mut client = broker.client();
        let front = broker.shard_of(&mut client, 2);
        if front != owner {
            return (client, front, owner);
        }
        // Keep the connection open, so that the next one goes to another shard.
        std::mem::forget(client);
    }
}

#[test]
fn a_batch_for_another_shard_crosses_once_and_is_copied_once() {
    on_each_driver(2, |broker, driver| {
        let (mut client, front, owner) = cross_shard_client(broker);
        for len in [100, 4 * KIB, 32 * KIB, 100 * KIB, 1000 * KIB] {
            let batch = batch(len);
            produce(&mut client, 0, 3, &batch);
            let done = broker.counted(2, || produce(&mut client, 0, 20, &batch));
            let (front, owner) = (&done[front], &done[owner]);
            assert_eq!(owner["produced_bytes"], 20 * batch.len() as u64);
            assert_eq!(owner.copied(), owner["produced_bytes"], "{len} bytes over {driver}, owner: {owner:?}");
            assert_eq!(
                (front["cross_shard_messages"], owner["cross_shard_messages"]),
                (20, 20),
                "{len} bytes over {driver}: one request, one response"
            );
            // The head of a large frame is received separately, and then moved into the frame's buffer.
            let heads = if len < 32 * KIB { 0 } else { 20 * 512 };
            assert!(front.copied() <= heads, "{len} bytes over {driver}, front: {front:?}");
        }
    });
}

#[test]
fn a_hot_fetch_is_one_send_without_copies() {
    on_each_driver(2, |broker, driver| {
        let (mut client, front, owner) = cross_shard_client(broker);
        let mut local_client = broker.client();
        while broker.shard_of(&mut local_client, 2) != owner {
            std::mem::forget(std::mem::replace(&mut local_client, broker.client()));
        }
        produce(&mut client, 0, 10, &batch(200 * KIB));
        for (reader, shard) in [(&mut client, front), (&mut local_client, owner)] {
            let done = broker.counted(2, || (0..20).for_each(|at| assert_eq!(reader.fetch("t", 0, at % 5).0, 0)));
            assert!(done[shard]["fetched_bytes"] >= 20 * 5 * 200 * KIB as u64, "it was all there: {done:?}");
            assert_eq!(
                (done[shard]["responses"], done[shard]["sends"]),
                (20, 20),
                "one send per response, over {driver}"
            );
            let copied: u64 = done.iter().map(|done| done["copied_fetched"] + done["copied_tail"]).sum();
            assert_eq!(copied, 0, "over {driver}: {done:?}");
            let crossed = if shard == owner { 0 } else { 20 };
            assert_eq!(
                done[owner]["cross_shard_messages"], crossed,
                "one response crosses for each fetch, over {driver}"
            );
        }
    });
}

#[test]
fn the_responses_of_one_turn_share_one_send() {
    on_each_driver(1, |broker, driver| {
        let mut client = broker.client();
        burst(&mut client, 1, &batch(10));
        let done = &broker.counted(1, || (0..10).for_each(|_| burst(&mut client, 100, &batch(10))))[0];
        assert_eq!(done["responses"], 1000);
        // A burst takes one send if the kernel delivers it whole, but it may arrive in two pieces.
        assert!(done["sends"] <= 30, "{} sends for 10 bursts of 100 requests over {driver}", done["sends"]);
    });
}
