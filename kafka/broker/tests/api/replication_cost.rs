//! A replicated record costs each follower two packets, and the leader no reads of the other busy partitions. If this
//! breaks, `acks=all` spends its CPU on messages and reads that carry nothing.

use crate::calls::encoded;
use broker::testing::{Produced, Replicas, produce_frame, produced, records};
use broker::{ConnId, PartitionKey};
use protocol::Uuid;
use protocol::messages::PartitionChangeRecord;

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
    for min_isr in ["1", "2"] {
        let cluster = &mut at_rest(1, NODES);
        cluster.set_min_isr("t", min_isr);
        let conn = cluster.connect(0);
        (0..5).for_each(|offset| produce(cluster, conn, 0, offset));

        let before = cluster.packet_count;
        (5..105).for_each(|offset| produce(cluster, conn, 0, offset));
        assert_eq!(cluster.packet_count - before, 100 * 2 * 2);
    }
}

#[test]
fn a_wide_produce_reaches_a_follower_in_one_response_from_another_shard() {
    let cluster = &mut at_rest(2, 8 * NODES);
    let is_on_first_shard =
        |index: &i32| cluster.brokers[0].replica_state(&PartitionKey { topic: ID, index: *index }).is_some();
    let led = Vec::from_iter((0..8).map(|index| index * NODES).filter(is_on_first_shard));
    let (busy, quiet, conn) = (led[0], led[1], cluster.connect(0));
    for offset in 0..5 {
        produce(cluster, conn, busy, offset);
        produce(cluster, conn, quiet, offset);
    }

    // A fetch then reads both partitions, and finds records only in one.
    cluster.advance(100);
    (5..7).for_each(|offset| produce(cluster, conn, busy, offset));

    let (before, batch) = (cluster.packet_count, records(1_700_000_000_000, &["a"]));
    let outcome = cluster.ask(conn, produce_frame(9, -1, &[("t", ID, busy, &batch), ("t", ID, quiet, &batch)]));
    assert_eq!(produced(&outcome, 9), [Produced::at(7), Produced::at(5)]);
    assert_eq!(cluster.packet_count - before, 2 * 2);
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

/// Appends a record to each of the first `count` partitions that node 0 leads, one after the other.
fn produce_round(cluster: &mut Replicas, conn: ConnId, count: i32, offset: i64) {
    (0..count).for_each(|index| produce(cluster, conn, index * NODES, offset));
}

#[test]
fn the_leader_does_not_read_busy_partitions_that_have_no_new_records() {
    let [few, many] = [2, 30].map(|count| {
        // With fewer partitions, the full scans of debug assertions would be counted.
        let cluster = &mut at_rest(1, 300);
        let conn = cluster.connect(0);
        (0..10).for_each(|offset| produce_round(cluster, conn, count, offset));

        let before = cluster.brokers[0].partition_visits();
        (10..10 + 300 / i64::from(count)).for_each(|offset| produce_round(cluster, conn, count, offset));
        cluster.brokers[0].partition_visits() - before
    });
    assert!(4 * many <= 5 * few, "300 records take {few} visits with 2 busy partitions, and {many} with 30");
}

#[test]
fn followers_get_the_high_watermarks_of_parked_partitions() {
    for shards in [1, 2] {
        let cluster = &mut at_rest(shards, 4 * NODES);
        let conn = cluster.connect(0);
        (0..10).for_each(|offset| produce_round(cluster, conn, 4, offset));

        cluster.advance(1_100);
        (0..4).for_each(|index| assert_eq!(replicas(cluster, index * NODES), [(10, 10); 3]));

        // The rig fails if the leader proposes to shrink the ISR.
        cluster.advance(60_000);
        produce_round(cluster, conn, 4, 10);
    }
}

/// Node 0 leads four partitions that end at offset 10, and both followers' sessions have parked them.
fn with_parked_partitions(partitions: i32) -> (Replicas, ConnId) {
    let mut cluster = at_rest(1, partitions);
    let conn = cluster.connect(0);
    (0..10).for_each(|offset| produce_round(&mut cluster, conn, 4, offset));
    (cluster, conn)
}

#[test]
fn a_record_of_a_parked_partition_takes_few_visits_and_no_position_in_a_fetch() {
    let (cluster, conn) = &mut with_parked_partitions(300);
    let before = (cluster.brokers[0].partition_visits(), cluster.request_bytes);
    (10..35).for_each(|offset| produce_round(cluster, *conn, 4, offset));
    let (visits, bytes) = (cluster.brokers[0].partition_visits() - before.0, cluster.request_bytes - before.1);
    assert!(
        visits <= 100 * 12 && bytes <= 100 * 440,
        "100 records take {visits} visits, and {bytes} bytes of requests"
    );
}

#[test]
fn a_parked_partition_delivers_more_records_than_fit_one_fetch() {
    let (cluster, conn) = &mut with_parked_partitions(4 * NODES);
    let large = produce_frame(9, -1, &[("t", ID, 0, &records(1_700_000_000_000, &[&"a".repeat(600_000)]))]);
    (0..8).for_each(|_| cluster.send(*conn, large.clone()));
    cluster.advance(0);
    assert!(replicas(cluster, 0).iter().map(|(end, _)| *end).eq([18; 3]));
    assert_eq!(replicas(cluster, 0)[0].1, 18);
}

#[test]
fn the_followers_of_a_parked_partition_get_changes_at_once() {
    let (cluster, conn) = &mut with_parked_partitions(4 * NODES);
    cluster.ask(*conn, encoded(2, &requests::delete_records("t", 0, 7)));
    let states = cluster.brokers.iter().filter_map(|it| it.replica_state(&PartitionKey { topic: ID, index: 0 }));
    assert!(states.map(|it| it.offsets.start).eq([7; 3]));

    produce_round(cluster, *conn, 4, 10);
    cluster.change(&[PartitionChangeRecord { topic_id: ID, partition_id: 0, leader: 1, ..Default::default() }.into()]);
    let to_new_leader = cluster.connect(1);
    produce(cluster, to_new_leader, 0, 11);
    produce(cluster, *conn, NODES, 11);
}

/// The rig fails if the leader proposes to shrink the ISR.
#[test]
fn a_partition_that_gets_no_more_records_beside_busy_ones_stays_in_sync() {
    let (cluster, conn) = &mut with_parked_partitions(4 * NODES);
    for offset in 10..1000 {
        produce_round(cluster, *conn, 2, offset);
        cluster.advance(40);
    }
    assert_eq!(replicas(cluster, 3 * NODES), [(10, 10); 3]);
    produce(cluster, *conn, 3 * NODES, 10);
}
