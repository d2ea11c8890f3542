//! Followers acknowledge one-way only where that is safe, and a leader checks such a request like a fetch. If this breaks, a
//! failover hides acknowledged records, or records count as replicated that are not.

use crate::calls::encoded;
use broker::settings::SecuritySettings;
use broker::testing::{Produced, Replicas, produce_frame, produced, records, values};
use broker::{BrokerSettings, ConnId, PartitionKey};
use protocol::Uuid;
use protocol::internal::acknowledgement::{MAX_WAIT_MS, VERSION};
use protocol::messages::fetch::{FetchPartition, FetchTopic, ReplicaState};
use protocol::messages::{FetchRequest, PartitionChangeRecord};

const ID: Uuid = Uuid([3; 16]);

fn frame() -> Vec<u8> {
    produce_frame(9, -1, &[("t", ID, 0, &records(1_700_000_000_000, &["a"]))])
}

/// Appends the records 0 to 4 at `leader`.
fn produce_five(cluster: &mut Replicas, leader: usize) -> ConnId {
    cluster.advance(10_000);
    let conn = cluster.connect(leader);
    (0..5).for_each(|offset| assert_eq!(produced(&cluster.ask(conn, frame()), 9), [Produced::at(offset)]));
    conn
}

fn high_watermarks(cluster: &Replicas) -> Vec<i64> {
    let states = cluster.brokers.iter().filter_map(|it| it.replica_state(&PartitionKey { topic: ID, index: 0 }));
    states.map(|it| it.high_watermark).collect()
}

/// Acknowledges the records below offset 6.
fn acknowledgement(replica_id: i32, replica_epoch: i64, current_leader_epoch: i32) -> Vec<u8> {
    let mut partition =
        FetchPartition { current_leader_epoch, fetch_offset: 6, last_fetched_epoch: 1, ..Default::default() };
    partition.set_durable_offset(6);
    let request = FetchRequest {
        max_wait_ms: MAX_WAIT_MS,
        replica_state: ReplicaState { replica_id, replica_epoch },
        topics: vec![FetchTopic { topic_id: ID, partitions: vec![partition], ..Default::default() }],
        ..Default::default()
    };
    encoded(VERSION, &request)
}

#[test]
fn at_min_isr_the_follower_gets_the_high_watermark_at_once() {
    let cluster = &mut Replicas::new(2, 1);
    cluster.topic("t", ID, 1);
    cluster.set_min_isr("t", "2");
    produce_five(cluster, 0);
    assert_eq!(high_watermarks(cluster), [5, 5]);
}

#[test]
fn a_leader_of_release_0_4_gets_no_one_way_acknowledgement() {
    for is_old in [false, true] {
        let cluster = &mut Replicas::new(3, 1);
        if is_old {
            cluster.register_without_one_way_acks(0);
        }
        cluster.topic("t", ID, 1);
        produce_five(cluster, 0);
        assert_eq!(cluster.one_way_ack_count == 0, is_old);
    }
}

#[test]
fn an_acknowledgement_with_a_stale_broker_or_leader_epoch_does_not_count() {
    let cluster = &mut Replicas::new(3, 1);
    cluster.topic("t", ID, 1);
    cluster.change(&[PartitionChangeRecord { topic_id: ID, partition_id: 0, leader: 1, ..Default::default() }.into()]);
    let producer = produce_five(cluster, 1);
    cluster.brokers[2].store_mut().instant = false;
    cluster.send(producer, frame());
    cluster.advance(0);

    let conn = cluster.connect(1);
    for (broker_epoch, leader_epoch, expected) in [(0, 1, 5), (1, 0, 5), (1, 1, 6)] {
        cluster.ask(conn, acknowledgement(2, broker_epoch, leader_epoch));
        assert_eq!(high_watermarks(cluster)[1], expected, "{broker_epoch} {leader_epoch}");
    }
}

/// Sends `count` acknowledgements on a new connection, and returns whether the broker closes it.
fn is_disconnected(cluster: &mut Replicas, replica_id: i32, count: usize) -> bool {
    let conn = cluster.connect(0);
    (0..count).for_each(|_| cluster.send(conn, acknowledgement(replica_id, 1, 0)));
    cluster.advance(0);
    cluster.closed.contains(&conn)
}

#[test]
fn a_consumer_or_an_unauthorized_replica_that_acknowledges_is_disconnected() {
    assert!(is_disconnected(&mut Replicas::new(3, 1), -1, 1));

    let with_authorizer = || {
        let statics = values(&[("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")]);
        BrokerSettings { security: SecuritySettings::new(&statics), ..BrokerSettings::default() }
    };
    assert!(is_disconnected(&mut Replicas::with(3, 1, with_authorizer), 2, 1));
}

#[test]
fn a_replica_that_only_acknowledges_is_disconnected() {
    let cluster = &mut Replicas::new(3, 1);
    assert_eq!([256, 257].map(|count| is_disconnected(cluster, 2, count)), [false, true]);
}

/// The first acknowledgement would wait for the move, behind a delayed fetch. The rig fails on any move.
#[test]
fn empty_results_do_not_move_a_followers_new_connection() {
    let settings =
        || BrokerSettings { core_connection_moves: true, core_connection_moves_bytes: 1, ..BrokerSettings::default() };
    let cluster = &mut Replicas::with(3, 2, settings);
    cluster.topic("t", ID, 1);
    cluster.advance(10_000);
}
