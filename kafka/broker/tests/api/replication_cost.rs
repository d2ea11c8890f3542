//! A replicated record costs each follower two packets, and the leader no reads of the other busy partitions. If this
//! breaks, `acks=all` spends its CPU on messages and reads that carry nothing.

use broker::testing::{Produced, Replicas, produce_frame, produced, records};
use broker::{ConnId, PartitionKey};
use protocol::Uuid;

const ID: Uuid = Uuid([3; 16]);
const NODES: i32 = 3;

fn at_rest(shards: u16, partitions: i32) -> Replicas {
    let mut cluster = Replicas::new(NODES, shards);
    cluster.topic("t", ID, partitions);
    cluster.advance(10_000);
    cluster
}

fn frame(partition: i32) -> Vec<u8> {
    produce_frame(9, -1, &[("t", ID, partition, &records(1_700_000_000_000, &["a"]))])
}

fn produce(cluster: &mut Replicas, conn: ConnId, partition: i32, offset: i64) {
    assert_eq!(produced(&cluster.ask(conn, frame(partition)), 9), [Produced::at(offset)]);
}

/// The log end offset and the high watermark of a partition on each node.
fn replicas(cluster: &Replicas, index: i32) -> Vec<(i64, i64)> {
    let states = cluster.brokers.iter().filter_map(|it| it.replica_state(&PartitionKey { topic: ID, index }));
    states.map(|it| (it.offsets.end, it.high_watermark)).collect()
}

#[test]
fn a_lone_record_takes_two_packets_for_each_follower() {
    let cluster = &mut at_rest(1, NODES);
    let conn = cluster.connect(0);
    (0..5).for_each(|offset| produce(cluster, conn, 0, offset));

    let before = cluster.packet_count;
    (5..105).for_each(|offset| produce(cluster, conn, 0, offset));
    assert_eq!(cluster.packet_count - before, 100 * 2 * 2);
}

#[test]
fn a_follower_receives_records_while_it_flushes_and_acknowledges_them_only_afterwards() {
    let cluster = &mut at_rest(1, NODES);
    let conn = cluster.connect(0);
    (0..5).for_each(|offset| produce(cluster, conn, 0, offset));

    cluster.brokers[2].store_mut().instant = false;
    for end in 6..20 {
        cluster.send(conn, frame(0));
        cluster.advance(0);
        assert_eq!(replicas(cluster, 0), [(end, 5); 3]);
    }

    cluster.flush(2);
    assert_eq!(replicas(cluster, 0)[0], (19, 19));
}
