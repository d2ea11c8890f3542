//! Fetches that ask for more from disk than a shard has memory for, in virtual time. If this breaks, a fetch waits for
//! memory that it holds itself, and a lagging consumer gets one response per timeout.

use crate::single_node::{Node, send};
use node::internal::MAX_WAIT_MS;
use protocol::batch::BatchBuilder;
use protocol::messages::fetch::FetchRequest;
use protocol::messages::produce::ProduceRequest;
use sim::host::Ending;

/// Each has one batch. On two shards that is still more than the 1 MiB that a shard has for reads here.
const PARTITIONS: i32 = 32;
const BATCH_BYTES: usize = 100_000;

#[test]
fn a_fetch_does_not_wait_for_its_own_memory() {
    check(1, 11);
}

/// Before version 3, the first batch of every partition is exempt from the size limits.
#[test]
fn a_legacy_fetch_does_not_wait_for_its_own_memory() {
    check(1, 2);
}

#[test]
fn fetches_on_two_shards_do_not_wait_for_each_other() {
    check(2, 11);
}

/// One consumer per shard reads all partitions. Every fetch makes progress, and none runs into the timeout.
fn check(shards: usize, version: i16) {
    let mut node = with_cold_topic(shards);
    let mut consumers: Vec<_> = (0..shards).map(|_| (node.host.connect(), Vec::from_iter(0..PARTITIONS))).collect();

    while !consumers.is_empty() {
        let timeout = node.host.world.now().plus_millis(MAX_WAIT_MS);
        let sent: Vec<_> = consumers.iter().map(|(peer, unread)| send(peer, version, &fetch(unread))).collect();
        for ((peer, unread), in_flight) in consumers.iter_mut().zip(sent) {
            let response = node.receive::<FetchRequest<'static>>(peer, &in_flight);
            let count = unread.len();
            for partition in &response.read().responses[0].partitions {
                assert_eq!(partition.error_code, 0);
                if partition.records.bytes().is_some_and(|records| records.len() > BATCH_BYTES) {
                    unread.retain(|index| *index != partition.partition_index);
                }
            }
            assert!((1..PARTITIONS as usize).contains(&(count - unread.len())), "the budget allows some, not all");
        }

        assert!(node.host.world.now() < timeout, "a fetch waited for memory until its timeout");
        consumers.retain(|(_, unread)| !unread.is_empty());
    }
}

fn with_cold_topic(shards: usize) -> Node {
    let mut node = Node::new(shards);
    let peer = node.host.connect();
    node.create_topic(&peer, PARTITIONS);

    let mut builder = BatchBuilder::new();
    builder.append(0, None, Some(&vec![b'v'; BATCH_BYTES]), &[]);
    let batch = builder.build();
    for index in 0..PARTITIONS {
        let request = ProduceRequest { timeout_ms: 10_000, ..requests::produce("t", index, &batch) };
        let response = node.receive::<ProduceRequest<'static>>(&peer, &send(&peer, 7, &request));
        assert_eq!(response.read().responses[0].partition_responses[0].error_code, 0);
    }
    drop(peer);

    // After a restart, no batch is in memory.
    node.host.end(Ending::Clean);
    node.host.start();
    node
}

/// With the Java consumer's default limits.
fn fetch(partitions: &[i32]) -> FetchRequest<'static> {
    let request = requests::fetch_many(partitions.iter().map(|&partition| ("t", partition, 0)), 1 << 20);
    FetchRequest { max_wait_ms: 500, min_bytes: 1, max_bytes: 50 << 20, ..request }
}
