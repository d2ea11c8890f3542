//! The cost of replication depends on what changed, not on the number of partitions. If this breaks, every record pays
//! for all idle partitions of its brokers.
//!
//! Work is counted as accesses to the state of partitions, and as messages between shards.

use crate::calls::encoded;
use broker::metadata::shard_of;
use broker::testing::{Memory, Produced, Replicas, body_of, produce_frame, produced, records};
use broker::{Broker, PartitionKey, ShardId};
use protocol::messages::{DeleteRecordsResponse, PartitionChangeRecord};
use protocol::{ApiKey, Reader, Uuid};

const ID: Uuid = Uuid([3; 16]);
const FIRST: PartitionKey = PartitionKey { topic: ID, index: 0 };

/// Enough for every partition to become idle, and for a checkpoint after that.
const REST_MS: u64 = 10_000;

/// Three nodes with an idle topic. Node 0 leads its first partition.
fn at_rest(shards: u16, partitions: i32) -> Replicas {
    let mut cluster = Replicas::new(3, shards);
    cluster.topic("t", ID, partitions);
    cluster.advance(REST_MS);
    cluster
}

fn produce(cluster: &mut Replicas, broker: usize, offsets: std::ops::Range<i64>) {
    let conn = cluster.connect(broker);
    for offset in offsets {
        let outcome = cluster.ask(conn, produce_frame(9, -1, &[("t", ID, 0, &records(1_700_000_000_000, &["a"]))]));
        assert_eq!(produced(&outcome, 9), [Produced::at(offset)]);
    }
}

fn change_first(cluster: &mut Replicas, change: PartitionChangeRecord) {
    cluster.change(&[PartitionChangeRecord { topic_id: ID, partition_id: 0, ..change }.into()]);
}

/// Counts partition visits and messages for idling, 100 records, an ISR change and a leader change, each including the
/// idle time that follows.
fn work(shards: u16, partitions: i32) -> [(u64, u64); 4] {
    let steps: [fn(&mut Replicas); 4] = [
        |_| {},
        |cluster| produce(cluster, 0, 0..100),
        |cluster| change_first(cluster, PartitionChangeRecord { isr: Some(vec![0, 2, 1]), ..Default::default() }),
        |cluster| change_first(cluster, PartitionChangeRecord { leader: 1, ..Default::default() }),
    ];
    let mut cluster = at_rest(shards, partitions);
    let count = |it: &Replicas| (it.brokers.iter().map(Broker::partition_visits).sum::<u64>(), it.message_count);
    steps.map(|step| {
        let before = count(&cluster);
        step(&mut cluster);
        cluster.advance(REST_MS);
        (count(&cluster).0 - before.0, count(&cluster).1 - before.1)
    })
}

fn check_work_is_constant(shards: u16, partitions: i32) {
    // With fewer partitions per shard, the full scans of debug assertions would be counted.
    let (few, many) = (work(shards, 102 * i32::from(shards)), work(shards, partitions));
    println!("visits and messages with {shards} shards and {partitions} partitions: {many:?}");
    assert_eq!(many[0].0, 0, "partitions are visited at rest");
    assert_eq!(many, few);
}

#[test]
fn work_does_not_grow_with_idle_partitions() {
    check_work_is_constant(1, 600);
    check_work_is_constant(3, 1_200);
}

#[test]
#[ignore = "full tier: 300,000 replicas"]
fn work_does_not_grow_up_to_100_000_partitions_on_32_shards() {
    check_work_is_constant(32, 100_000);
}

/// The rig fails on any request to the controller, and on any response that waits for a timer.
#[test]
fn idle_followers_stay_in_sync_and_get_changes_at_once() {
    for shards in [1, 2] {
        let cluster = &mut at_rest(shards, 12);
        let states = |it: &Replicas| Vec::from_iter(it.brokers.iter().filter_map(|it| it.replica_state(&FIRST)));
        cluster.advance(60_000);
        produce(cluster, 0, 0..2);
        cluster.advance(REST_MS);
        assert!(states(cluster).iter().map(|it| it.high_watermark).eq([2; 3]));

        let request = requests::delete_records("t", 0, 1);
        let conn = cluster.connect(0);
        cluster.ask(conn, encoded(2, &request));
        assert!(states(cluster).iter().map(|it| it.offsets.start).eq([1; 3]));

        cluster.advance(REST_MS);
        change_first(cluster, PartitionChangeRecord { leader: 1, ..Default::default() });
        produce(cluster, shards.into(), 2..3);
    }
}

#[test]
fn delete_records_reports_no_lower_log_start_offset_than_the_leader_has() {
    let cluster = &mut at_rest(1, 12);
    produce(cluster, 0, 0..2);

    // The second request arrives before the followers have the new log start offset.
    let (first, second) = (cluster.connect(0), cluster.connect(0));
    cluster.send(first, encoded(2, &requests::delete_records("t", 0, 1)));
    let outcome = cluster.ask(second, encoded(2, &requests::delete_records("t", 0, 0)));

    let body = body_of(&outcome, ApiKey::DeleteRecords, 2);
    let response = DeleteRecordsResponse::decode(&mut Reader::new(body), 2).unwrap();
    assert_eq!(response.topics[0].partitions[0].low_watermark, 1);
}

#[test]
fn every_shard_leads_its_share_of_a_topic() {
    for (nodes, shards) in [(2, 2), (3, 3), (4, 2), (3, 4)] {
        let mut cluster = Replicas::new(nodes, shards);
        let count = 2 * nodes * i32::from(shards);
        cluster.topic("t", ID, count);
        for broker in &cluster.brokers {
            let states = (0..count).filter_map(|index| broker.replica_state(&PartitionKey { topic: ID, index }));
            assert_eq!(states.filter(|it| it.leads).count(), 2, "{nodes} nodes of {shards} shards");
        }
    }
}

#[test]
fn a_host_that_adopts_no_shard_map_keeps_the_owners_of_shard_of() {
    let mut cluster = Replicas::new(2, 2);
    cluster.topic("t", ID, 8);
    let image = cluster.brokers[0].image();
    let mut broker = Broker::new(Memory::default(), ShardId(0), 2, image.settings().clone());
    broker.publish_image(&broker.image().with(&image.records(), image.end_offset()).unwrap().into());
    for index in 0..8 {
        let is_open = broker.replica_state(&PartitionKey { topic: ID, index }).is_some();
        assert_eq!(is_open, shard_of(ID, index, 2) == ShardId(0), "partition {index}");
    }
}
