//! Runs the partitions of a single node against the real service and a bucket in memory, in virtual time.

mod alarms;
mod backup;
mod catch_up;

use super::store::SegmentedStore;
use crate::config::remote::{ENABLE, EVER_TIERED, URL};
use crate::config::resource::ResourceType;
use crate::controller::plan::single_node::registration;
use crate::io::{Now, Offset, ShardId};
use crate::metadata::record::{self, Record};
use crate::metadata::shadow::ROUND;
use crate::metadata::{MetadataImage, TRANSACTIONS_TOPIC};
use crate::partition::lifecycle::configs::log_config;
use crate::partition::produce::compressed::CompressedBatchRules;
use crate::partition::produce::validate::AppendRules;
use crate::partition::remote::leader::session::SessionId;
use crate::partition::request::{PartitionResponse, ReplyTo};
use crate::partition::{PartitionKey, PartitionOutput, Partitions};
use crate::settings::BrokerSettings;
use crate::store::{DirChoice, NewLog, ReadFault, StorageEvent};
use crate::testing::{records, settings_with};
use protocol::Uuid;
use protocol::batch::{AbortedTransaction, BatchBuilder, Marker, iter_batches};
use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tiering::clock::Clock;
use tiering::journal::JournalRequest;
use tiering::memory::MemoryBucket;
use tiering::request::{Block, Failure, Operation, Request, Response, Resumed};
use tiering::service::Service;

const KEY: PartitionKey = PartitionKey { topic: Uuid([3; 16]), index: 0 };

/// The bucket responds at once, so no timer of the service ever fires.
#[derive(Default)]
struct StoppedClock(Cell<u64>);

impl Clock for StoppedClock {
    fn now_ms(&self) -> u64 {
        0
    }

    fn sleep_until(&self, _: u64) -> Pin<Box<dyn Future<Output = ()>>> {
        Box::pin(std::future::pending::<()>())
    }

    fn random(&self) -> u64 {
        self.0.replace(self.0.get() + 1)
    }
}

struct Shard {
    partitions: Partitions<SegmentedStore>,
    image: MetadataImage,
    now: Now,
    bucket: MemoryBucket,
    service: Service,
    /// The operations since [`Shard::take_operations`].
    operations: Vec<&'static str>,
    /// Audits are counted apart, since they have their own schedule.
    audit_count: usize,
    is_bucket_down: bool,
    is_disk_stalled: bool,
    /// The result of every disk read, if they fail.
    read_fault: Option<ReadFault>,
}

impl Shard {
    /// The leader of a tiered topic with an empty log.
    fn new(bucket: MemoryBucket, leader_epoch: i32) -> Shard {
        Shard::with_metadata(bucket, leader_epoch, vec![config(ENABLE, "true")])
    }

    /// The leader of a topic that is or was tiered. Its empty log opens after `changes`.
    fn with_metadata(bucket: MemoryBucket, leader_epoch: i32, changes: Vec<Record>) -> Shard {
        let cluster_id = Some(Uuid([7; 16]).to_string());
        let settings = Arc::new(BrokerSettings { cluster_id, ..settings_with(&[(URL, "file:///bucket")]) });
        let empty = MetadataImage::new(Arc::clone(&settings));
        let mut shard = Shard {
            partitions: Partitions::new(SegmentedStore::default(), settings),
            image: empty.with(&[registration(&empty).into()], 0).unwrap(),
            now: Now { mono_ms: 0, wall_ms: 1_700_000_000_000 },
            service: Service::new(Rc::new(bucket.clone()), Rc::new(StoppedClock::default()), Arc::default()),
            bucket,
            operations: Vec::new(),
            audit_count: 0,
            is_bucket_down: false,
            is_disk_stalled: false,
            read_fault: None,
        };
        let mut metadata = vec![
            record::topic("t", KEY.topic),
            record::partition(KEY.topic, 0, vec![1], leader_epoch),
            config(EVER_TIERED, &KEY.topic.to_string()),
        ];
        metadata.extend(changes);
        shard.apply(&metadata);
        shard
    }

    fn apply(&mut self, records: &[Record]) {
        self.apply_without_driving(records);
        self.advance(0);
    }

    fn apply_without_driving(&mut self, records: &[Record]) {
        self.image = self.image.with(records, self.image.end_offset() + records.len() as i64).unwrap();
        let (image, partitions) = (&self.image, &mut self.partitions);
        let topic = image.topic_by_id(KEY.topic).unwrap();

        partitions.apply_remote_settings(None, image);
        if !partitions.is_open(&KEY) {
            let (config, leader_epoch) = (log_config(image, topic), topic.partition(0).unwrap().leader_epoch);
            let log = NewLog { topic: "t".into(), topic_id: KEY.topic.0, partition: 0, config, dir: DirChoice::Any };
            partitions.open(image, KEY, topic, &log, AppendRules::of(&topic.settings), leader_epoch);
        }
        partitions.apply_partition_state(KEY, topic, CompressedBatchRules::of(image, topic));
    }

    fn append(&mut self, batch: &[u8]) {
        assert!(self.partitions.with_replicas(|replicas| replicas.append_unvalidated(KEY, batch)).is_ok());
    }

    fn roll(&mut self) {
        let log = self.partitions.table[&KEY].log;
        self.partitions.store.roll(log);
        self.advance(0);
    }

    /// Writes and seals segments of two batches, each with one record.
    fn write_segments(&mut self, count: usize) {
        for _ in 0..count {
            let batch = records(self.now.wall_ms, &["value"]);
            self.append(&batch);
            self.append(&batch);
            self.roll();
        }
    }

    fn advance(&mut self, ms: u64) {
        let end_ms = self.now.mono_ms + ms;
        loop {
            while self.complete_io() {}
            let Partitions { features, bucket, table, .. } = &self.partitions;
            let due_ms = features.next_remote_deadline(bucket, table, self.now).max(self.now.mono_ms);
            self.now.wall_ms += (due_ms.min(end_ms) - self.now.mono_ms) as i64;
            (self.now.mono_ms, self.partitions.now_ms) = (due_ms.min(end_ms), due_ms.min(end_ms));
            if due_ms > end_ms {
                return;
            }
            self.partitions.drive_remote(self.now);
        }
    }

    /// Returns false if nothing is in flight.
    fn complete_io(&mut self) -> bool {
        if !self.is_disk_stalled {
            self.partitions.store.flush_state();
        }
        if let Some(event) = self.partitions.store.events.pop_front() {
            self.partitions.handle_storage_event(self.now, KEY, &event);
        } else if let Some(output) = self.partitions.poll() {
            let PartitionOutput::ReadDisk { ticket, log, range, .. } = output else { panic!("{output:?}") };
            let chunks = self.partitions.store.read_disk(log, range);
            self.partitions.handle_disk_read(ticket, self.read_fault.clone().map_or(Ok(chunks), Err));
        } else if let Some((ticket, request)) = self.partitions.bucket.poll_request() {
            self.operations.push(match &request {
                Request::Partition(_, Operation::Resume { .. }) => "resume",
                Request::Partition(_, Operation::Append { .. }) => "append",
                Request::Partition(_, Operation::Rewrite { .. }) => "rewrite",
                Request::Partition(_, Operation::PlanRetention(_)) => "plan",
                Request::Partition(_, Operation::Trim { .. }) => "trim",
                Request::Partition(_, Operation::FindFollowerStart { .. }) => "find",
                Request::Journal(JournalRequest::Survey(_)) => "survey",
                Request::Journal(JournalRequest::Write(..)) => "journal",
                Request::Journal(JournalRequest::Collect { .. }) => "collect",
                other => panic!("{other:?}"),
            });
            let result =
                if self.is_bucket_down { Err(Failure::Unavailable("down".into())) } else { self.call(request) };
            self.partitions.handle_remote_reply(self.now, ticket, result.map(tiering::task::Reply::Response));
        } else if let Some((ticket, task)) = self.partitions.bucket.poll_task() {
            match task {
                tiering::task::Task::Audit(_) => self.audit_count += 1,
                _ => self.operations.push("task"),
            }
            let result = complete(self.service.handle_task(task));
            self.partitions.handle_remote_reply(self.now, ticket, result);
        } else {
            return false;
        }
        true
    }

    fn call(&self, request: Request) -> Result<Response, Failure> {
        complete(self.service.handle(request))
    }

    fn read_remote(&self, offset: i64) -> Block {
        let id = self.partitions.table[&KEY].remote.as_ref().unwrap().id().clone();
        match self.call(Request::Partition(id, Operation::Read { offset, min_sequence: 0 })) {
            Ok(Response::Block(block)) => block,
            other => panic!("{other:?}"),
        }
    }

    fn take_operations(&mut self) -> String {
        std::mem::take(&mut self.operations).join(" ")
    }

    /// The base offsets of the extents in the bucket.
    fn extents(&self) -> Vec<i64> {
        let keys = self.bucket.keys().into_iter().filter(|key| key.ends_with(".extent"));
        keys.map(|key| key.rsplit('/').next().unwrap()[..20].parse().unwrap()).collect()
    }

    fn log_start(&self) -> i64 {
        self.partitions.table[&KEY].offsets.log_start().0
    }
}

fn config(key: &str, value: &str) -> Record {
    record::config(ResourceType::Topic, "t", key, Some(value))
}

fn segment_bytes() -> u64 {
    2 * records(0, &["value"]).len() as u64
}

fn complete<T>(call: impl Future<Output = T>) -> T {
    let (mut call, mut context) = (std::pin::pin!(call), Context::from_waker(Waker::noop()));
    for _ in 0..1000 {
        if let Poll::Ready(result) = call.as_mut().poll(&mut context) {
            return result;
        }
    }
    panic!("the service waits for a timer")
}

#[test]
fn each_sealed_segment_becomes_an_extent_and_an_idle_partition_makes_no_request() {
    let mut shard = Shard::new(MemoryBucket::new(), 0);
    shard.write_segments(2);
    shard.append(&records(shard.now.wall_ms, &["active"]));
    shard.advance(3_600_000);
    assert_eq!((shard.take_operations().as_str(), shard.extents()), ("resume append append", vec![0, 2]));

    let block = shard.read_remote(2);
    assert_eq!(Vec::from_iter(iter_batches(&block.batches).map(|batch| batch.unwrap().base_offset())), [2, 3]);
    let stats = shard.partitions.tiering_status().stats();
    assert_eq!((stats.remote_bytes, stats.pending_upload_bytes), (2 * segment_bytes(), 0));

    shard.apply(&[record::partition(KEY.topic, 0, vec![1], 1)]);
    shard.advance(3_600_000);
    assert_eq!(shard.take_operations(), "");
    shard.roll();
    assert_eq!((shard.take_operations().as_str(), shard.extents()), ("resume append", vec![0, 2, 4]));
}

#[test]
fn a_segment_waits_for_its_transactions_and_lists_those_that_abort_later() {
    let mut shard = Shard::new(MemoryBucket::new(), 0);
    let mut batch = BatchBuilder::new().producer(7, 0, 0).transactional();
    batch.append(shard.now.wall_ms, None, Some(&b"value"[..]), &[]);
    shard.append(&batch.build());
    shard.roll();
    shard.advance(10_000);
    assert_eq!(shard.take_operations(), "");

    shard.append(&Marker { is_commit: false, coordinator_epoch: 0 }.to_batch(7, 0, shard.now.wall_ms));
    shard.advance(500);
    assert_eq!(shard.read_remote(0).aborted, [AbortedTransaction { producer_id: 7, first: 0, last: 1 }]);
}

#[test]
fn a_committed_transaction_waits_until_no_region_failover_can_revoke_it() {
    let (mut shard, transactions) = (Shard::new(MemoryBucket::new(), 0), Uuid([4; 16]));
    shard.apply(&[record::topic(TRANSACTIONS_TOPIC, transactions), record::partition(transactions, 0, vec![1], 0)]);
    let begin_round = |shard: &mut Shard, round: &str| {
        shard.apply(&[record::config(ResourceType::Topic, TRANSACTIONS_TOPIC, ROUND, Some(round))]);
        shard.partitions.with_regions(|regions| regions.apply_baselines(&shard.image));
        shard.advance(1000);
        shard.extents()
    };
    begin_round(&mut shard, "1");

    let mut batch = BatchBuilder::new().producer(7, 0, 0).transactional();
    batch.append(shard.now.wall_ms, None, Some(&b"value"[..]), &[]);
    shard.append(&batch.build());
    shard.append(&Marker { is_commit: true, coordinator_epoch: 0 }.to_batch(7, 0, shard.now.wall_ms));
    shard.roll();
    assert_eq!(shard.partitions.tiering_status().stats().failing, None);

    // The follower region is down, so no round ends.
    shard.advance(120_000);
    assert!(shard.partitions.tiering_status().stats().failing.unwrap().cause.contains("uploads of t-0 wait"));

    assert_eq!(["2", "3", "4"].map(|round| begin_round(&mut shard, round)), [vec![], vec![], vec![0]]);
    assert_eq!(shard.partitions.tiering_status().stats().failing, None);
}

#[test]
fn a_read_that_storage_cannot_vouch_for_is_repeated_and_never_uploaded() {
    for fault in [ReadFault::Corrupt("checksum".into()), ReadFault::Io("EIO".into()), ReadFault::OffsetOutOfRange] {
        let mut shard = Shard::new(MemoryBucket::new(), 0);
        shard.read_fault = Some(fault);
        shard.write_segments(2);
        shard.advance(60_000);
        assert_eq!(shard.take_operations(), "resume");

        shard.read_fault = None;
        shard.advance(60_000);
        assert_eq!(shard.extents(), [0, 2]);
    }
}

#[test]
fn retention_makes_the_log_start_durable_then_trims_then_deletes() {
    let mut shard = Shard::new(MemoryBucket::new(), 0);
    shard.write_segments(3);
    shard.take_operations();

    shard.is_disk_stalled = true;
    shard.apply(&[config("retention.bytes", &(2 * segment_bytes()).to_string())]);
    shard.advance(10_000);
    assert_eq!((shard.take_operations().as_str(), shard.log_start()), ("plan", 2));

    shard.is_disk_stalled = false;
    shard.advance(59_000);
    assert_eq!((shard.take_operations().as_str(), shard.extents()), ("trim", vec![0, 2, 4]));
    shard.advance(3_600_000);
    assert_eq!((shard.take_operations().as_str(), shard.extents()), ("trim", vec![2, 4]));
}

#[test]
fn local_retention_stops_at_the_newest_producer_snapshot() {
    let mut shard = Shard::new(MemoryBucket::new(), 0);
    shard.write_segments(1);
    shard.is_bucket_down = true;
    shard.write_segments(1);

    // As after a crash that has lost the snapshot of the second segment.
    shard.partitions.table.get_mut(&KEY).unwrap().snapshots.handle_recovery(Some(Offset(2)), Offset(0));
    shard.is_bucket_down = false;
    shard.advance(60_000);
    assert_eq!((shard.extents(), shard.partitions.store.upload_hold), (vec![0, 2], Some(2)));

    // The second segment becomes due for deletion, which causes a new snapshot.
    let event = StorageEvent::UploadHoldReached { id: shard.partitions.table[&KEY].log };
    shard.partitions.handle_storage_event(shard.now, KEY, &event);
    assert_eq!(shard.partitions.store.upload_hold, Some(4));
}

#[test]
fn a_state_file_counts_although_a_later_one_is_always_pending() {
    let mut shard = Shard::new(MemoryBucket::new(), 0);
    shard.write_segments(3);
    let partitions = &mut shard.partitions;
    for start in 1..5 {
        partitions.with_tiering(|tiering| tiering.raise_log_start(KEY, Offset(start)));
        assert_eq!(partitions.table[&KEY].replicated_log_start(&partitions.store), Offset(start - 1));

        // Storage reports only the last of the pending writes as durable.
        partitions.store.flush_state();
        partitions.store.events.clear();
    }
}

#[test]
fn delete_records_reports_no_lower_start_than_consumers_have_seen() {
    let mut shard = Shard::new(MemoryBucket::new(), 0);
    shard.write_segments(3);
    let partitions = &mut shard.partitions;
    partitions.with_tiering(|tiering| tiering.raise_log_start(KEY, Offset(4)));
    partitions.delete_records(ReplyTo { shard: ShardId(0), request_id: 0, slot: 0 }, KEY, 0);
    assert!(partitions.poll().is_none());

    partitions.store.flush_state();
    partitions.with_tiering(|tiering| tiering.handle_remote_state_durable(KEY));
    let output = partitions.poll();
    assert!(matches!(output, Some(PartitionOutput::Response(_, PartitionResponse::DeleteRecords(Ok(4))))));
}

#[test]
fn uploads_back_off_during_an_outage_and_skip_what_was_deleted_meanwhile() {
    let mut shard = Shard::new(MemoryBucket::new(), 0);
    shard.write_segments(1);
    shard.take_operations();

    shard.is_bucket_down = true;
    shard.write_segments(2);
    shard.advance(60_000);
    assert_eq!(shard.take_operations(), format!("append{}", " resume".repeat(7)));
    let stats = shard.partitions.tiering_status().stats();
    assert_eq!((stats.failing.is_some(), stats.pending_upload_bytes), (true, 2 * segment_bytes()));

    shard.partitions.advance_log_start(KEY, 5);
    shard.is_bucket_down = false;
    shard.advance(200_000);
    assert_eq!((shard.extents(), shard.read_remote(5).offsets), (vec![5], 5..6));
}

#[test]
fn segments_expire_without_an_upload_while_copying_is_disabled() {
    let mut shard = Shard::new(MemoryBucket::new(), 0);
    shard.apply(&[config("remote.log.copy.disable", "true"), config("retention.ms", "10000")]);
    shard.write_segments(1);
    shard.advance(10_000);
    assert_eq!(shard.log_start(), 0);
    shard.advance(1);
    assert_eq!((shard.log_start(), shard.extents()), (2, vec![]));
}

#[test]
fn disabling_clears_the_bucket_across_a_change_of_leader() {
    let mut shard = Shard::new(MemoryBucket::new(), 0);
    shard.write_segments(2);
    shard.apply(&[config("remote.log.delete.on.disable", "true"), config(ENABLE, "false")]);
    shard.apply(&[record::partition(KEY.topic, 0, vec![1], 1)]);
    assert_eq!(shard.extents(), [0, 2]);

    shard.advance(61_000);
    assert_eq!((shard.extents(), shard.partitions.tiering_status().stats().remote_bytes), (vec![], 0));
    assert!(shard.partitions.table[&KEY].remote.is_none());
}

#[test]
fn a_replica_that_was_added_after_disabling_clears_the_bucket() {
    let mut old = Shard::new(MemoryBucket::new(), 0);
    old.write_segments(2);
    assert_eq!(old.extents(), [0, 2]);

    let mut shard = Shard::with_metadata(old.bucket.clone(), 1, vec![config(ENABLE, "false")]);
    shard.advance(61_000);
    assert!(shard.extents().is_empty());
    assert!(shard.partitions.table[&KEY].remote.is_none());
}

/// A corrupt manifest is logged as an error that blames the bucket's URL.
#[test]
fn a_resume_during_a_truncation_does_not_report_a_corrupt_manifest() {
    let mut shard = Shard::new(MemoryBucket::new(), 0);
    shard.write_segments(1);

    let partition = shard.partitions.table.get_mut(&KEY).unwrap();
    let summary = partition.tiered().unwrap().summary().unwrap().clone();
    partition.status.begin_truncation();

    let resumed = Resumed { summary, offset: 2, producers: Vec::new() };
    let result = shard
        .partitions
        .with_tiering(|tiering| tiering.begin_session(KEY, SessionId(9), 2, shard.now.wall_ms, resumed));
    assert_eq!(result.err(), Some(Failure::Conflict));
}

#[test]
fn a_new_leader_trims_extents_that_its_summary_lacks() {
    let mut shard = Shard::new(MemoryBucket::new(), 0);
    shard.write_segments(2);
    shard.append(&records(shard.now.wall_ms, &["active"]));
    assert_eq!(shard.extents(), [0, 2]);

    // As on a follower that last read the manifest before the first upload.
    let remote = shard.partitions.table.get_mut(&KEY).unwrap().remote.as_mut().unwrap();
    remote.file.summary = Some(tiering::summary::Summary::default());
    shard.partitions.advance_log_start(KEY, 4);
    shard.apply(&[record::partition(KEY.topic, 0, vec![1], 1)]);
    shard.advance(3_600_000);
    assert!(shard.extents().is_empty());
}

#[test]
fn a_leader_that_has_missed_a_deletion_takes_its_log_start_offset_from_the_manifest() {
    let mut old = Shard::new(MemoryBucket::new(), 0);
    old.write_segments(2);
    old.partitions.advance_log_start(KEY, 4);
    old.apply(&[record::partition(KEY.topic, 0, vec![1], 1)]);
    old.advance(3_600_000);
    assert!(old.extents().is_empty());

    let mut shard = Shard::new(old.bucket.clone(), 0);
    shard.is_bucket_down = true;
    shard.write_segments(2);
    shard.append(&records(shard.now.wall_ms, &["active"]));
    shard.is_bucket_down = false;
    shard.apply(&[record::partition(KEY.topic, 0, vec![1], 2)]);
    shard.advance(3_600_000);
    assert_eq!((shard.log_start(), shard.extents()), (4, vec![]));
}

#[test]
fn an_empty_leader_continues_after_the_manifest() {
    let mut old = Shard::new(MemoryBucket::new(), 0);
    old.write_segments(2);

    let mut shard = Shard::new(old.bucket.clone(), 1);
    shard.advance(1000);
    shard.write_segments(1);
    assert_eq!((shard.log_start(), shard.extents()), (0, vec![0, 2, 4]));

    // The old leader finds the later epoch, and gives up.
    old.take_operations();
    old.write_segments(1);
    old.advance(3_600_000);
    assert_eq!(old.take_operations(), "append");
}
