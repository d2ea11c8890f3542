//! A shard with a running backup: what a restore would find, and how many requests that takes.

use super::*;
use crate::metadata::backup::{HAS_OBJECTS, ID, PHASE, RESOURCE, RUNNING};
use crate::partition::remote::RemoteLimits;
use std::sync::atomic::Ordering::Relaxed;
use tiering::counters::Counters;
use tiering::journal::Plan;
use tiering::request::EXTENT_BYTES_MAX;

const INTERVAL_MS: u64 = 30_000;
const INTERVALS_PER_DAY: u64 = 86_400_000 / INTERVAL_MS;
const HOUR_MS: u64 = 3_600_000;

impl Shard {
    /// The leader of a topic that is backed up, and not tiered.
    pub(super) fn with_backup() -> Shard {
        let mut shard = Shard::new(MemoryBucket::new(), 0);
        shard.apply(&[backup_state(ID, Some("1")), backup_state(PHASE, Some(RUNNING)), config(ENABLE, "false")]);
        shard
    }

    fn produce(&mut self) {
        self.append(&records(self.now.wall_ms, &["value"]));
    }

    fn stream_object_count(&self) -> usize {
        self.bucket.keys().iter().filter(|key| key.ends_with(".journal")).count()
    }

    pub(super) fn restore_plan(&self) -> Plan {
        let id = self.partitions.table[&KEY].remote.as_ref().unwrap().id().clone();
        let index = complete(self.service.read_journal_index(&id.topic.cluster_id));

        let described = self.call(Request::Partition(id.clone(), Operation::Describe));
        let Ok(Response::Summary(manifest)) = described else { panic!("{described:?}") };
        let plan = index.unwrap().plan(&id, &manifest);
        assert!(plan.missing.is_empty(), "{plan:?}");
        plan
    }
}

fn backup_state(key: &str, value: Option<&str>) -> Record {
    record::config(ResourceType::Broker, RESOURCE, key, value)
}

#[test]
fn records_move_from_the_stream_to_an_extent_and_then_the_partition_makes_no_request() {
    let mut shard = Shard::with_backup();
    shard.advance(HOUR_MS);
    assert_eq!(
        (shard.take_operations().as_str(), shard.partitions.with_backup(|backup| backup.backed_up_end(KEY, 0))),
        ("", Ok(0))
    );

    shard.write_segments(2);
    shard.advance(INTERVAL_MS + 1000);
    assert_eq!(
        (shard.restore_plan().offsets, shard.partitions.with_backup(|backup| backup.backed_up_end(KEY, 0))),
        (0..4, Ok(4))
    );

    shard.advance(9 * HOUR_MS);
    assert_eq!((shard.restore_plan().extents, shard.extents(), shard.stream_object_count()), (0..4, vec![0], 1));
    shard.take_operations();
    shard.advance(24 * HOUR_MS);
    assert_eq!(shard.take_operations(), "");
}

#[test]
fn a_new_leader_epoch_continues_the_stream_after_an_outage() {
    let mut shard = Shard::with_backup();
    shard.produce();
    shard.advance(INTERVAL_MS);

    shard.is_bucket_down = true;
    shard.produce();
    shard.advance(10 * INTERVAL_MS);
    assert!(shard.partitions.tiering_status().stats().backup_lag_ms >= 9 * INTERVAL_MS);
    shard.apply(&[record::partition(KEY.topic, 0, vec![1], 1)]);
    shard.produce();
    shard.advance(10 * INTERVAL_MS);

    shard.is_bucket_down = false;
    shard.advance(3 * INTERVAL_MS);
    assert_eq!((shard.restore_plan().offsets, shard.partitions.tiering_status().stats().backup_lag_ms), (0..3, 0));
}

#[test]
fn a_leader_that_the_backup_has_not_seen_yet_compacts_nothing() {
    let mut shard = Shard::with_backup();
    shard.write_segments(1);
    shard.advance(INTERVAL_MS + 1000);
    let limit = |shard: &Shard| shard.partitions.table[&KEY].backup_compaction_limit();
    assert_eq!(limit(&shard), Offset(2));

    shard.apply(&[record::partition(KEY.topic, 0, vec![2, 1], 1)]);
    shard.advance(HOUR_MS);
    shard.apply_without_driving(&[record::partition(KEY.topic, 0, vec![1], 2)]);
    assert!(shard.partitions.table[&KEY].status.is_leader());
    assert_eq!(limit(&shard), Offset(0));
}

#[test]
fn the_end_of_a_backup_deletes_nothing() {
    let mut shard = Shard::with_backup();
    shard.produce();
    shard.advance(7 * HOUR_MS);
    assert_eq!(shard.extents(), [0]);

    shard.take_operations();
    shard.apply(&[backup_state(PHASE, None)]);
    shard.produce();
    shard.advance(24 * HOUR_MS);
    assert_eq!(shard.take_operations(), "");

    let ended = vec![backup_state(HAS_OBJECTS, Some("true"))];
    let mut successor = Shard::with_metadata(shard.bucket.clone(), 1, ended);
    successor.advance(24 * HOUR_MS);
    assert_eq!(successor.take_operations(), "");
}

/// One partition on one shard stands for all, because neither count depends on the number of partitions as long as no object
/// is full. The partition is tiered and its retention has begun, which is the case with the most requests.
#[test]
fn ten_thousand_active_partitions_on_24_shards_take_at_most_250_000_requests_per_day() {
    let (partition_count, shard_count, bytes_per_s) = (10_000, 24, 10_000_000);
    let object_bytes_max = (RemoteLimits::default().upload_bytes / 2).min(EXTENT_BYTES_MAX) as u64;
    assert!(bytes_per_s * INTERVAL_MS / 1000 / shard_count < object_bytes_max, "a journal object is full");
    assert!(bytes_per_s * 6 * 3600 / partition_count < object_bytes_max, "an extent is full");

    let (mut shard, counters) = (Shard::with_backup(), Arc::new(Counters::default()));
    let clock = Rc::new(StoppedClock::default());
    shard.service = Service::new(Rc::new(shard.bucket.clone()), clock, Arc::clone(&counters));
    shard.apply(&[config(ENABLE, "true"), config("retention.ms", &(7 * HOUR_MS).to_string())]);
    let run = |shard: &mut Shard, interval_count: u64| {
        for _ in 0..interval_count {
            shard.partitions.bucket.window_start_ms = Some(shard.now.wall_ms - 24 * HOUR_MS as i64);
            shard.produce();
            shard.advance(INTERVAL_MS);
        }
    };

    run(&mut shard, INTERVALS_PER_DAY * 5 / 3);
    shard.take_operations();
    let sequence = |shard: &Shard| shard.partitions.table[&KEY].remote.as_ref().unwrap().summary().unwrap().sequence;
    let first_sequence = sequence(&shard);
    counters.put.requests.store(0, Relaxed);
    counters.list.requests.store(0, Relaxed);
    run(&mut shard, INTERVALS_PER_DAY);
    assert!(shard.log_start() > 0 && shard.restore_plan().offsets.end > INTERVALS_PER_DAY as i64);

    assert!(shard.stream_object_count() as u64 <= INTERVALS_PER_DAY * 4 / 3 && shard.extents().len() <= 8);

    // The shards share the collections. Each writes a marker per stream, and a listing takes a request for every 1,000 keys.
    let operations = shard.take_operations();
    let stream_puts = (operations.matches("journal").count() + operations.matches("task").count()) as u64;
    let partition_puts = operations.matches("append").count() as u64 + sequence(&shard) - first_sequence;
    assert!(partition_puts >= 8 && counters.put.requests.load(Relaxed) <= stream_puts + partition_puts);
    let lists = counters.list.requests.load(Relaxed) * (shard_count * INTERVALS_PER_DAY * 4 / 3).div_ceil(1000);

    // Each restore point is a checkpoint, a point and a head. Their sweeps list 9,000 keys, and a history is renewed every 10 s.
    let cluster_puts = 3 * INTERVALS_PER_DAY + 100 * 9 + 8_640;
    let total = shard_count * stream_puts + partition_count * partition_puts + lists + cluster_puts;
    println!("{total}: {stream_puts} per shard, {partition_puts} per partition, {lists} listings");
    assert!(total <= 250_000, "{total}");
}
