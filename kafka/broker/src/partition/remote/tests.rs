//! The two start offsets of a tiered partition on a whole broker. These tests never make a state file durable,
//! so each restart here is one without that file.

mod producers;
mod reads;
mod replicas;

use crate::config::remote::{ENABLE, EVER_TIERED, URL};
use crate::config::resource::ResourceType;
use crate::io::Offset;
use crate::metadata::record;
use crate::partition::PartitionKey;
use crate::partition::replica::Partition;
use crate::store::{LogStorage, StorageEvent};
use crate::testing::{Memory, MemoryChunk, World, fetch, produce, records, settings_with};
use protocol::ErrorCode;
use tiering::request::{Failure, Operation, Request, Response};
use tiering::summary::{EpochStart, Summary};

/// A sole replica with the offsets 0 to 5. Each pair of them has its own leader epoch: 0, 1 and 2.
struct Rig {
    world: World,
    key: PartitionKey,
}

impl Rig {
    fn new() -> Rig {
        Rig::with_epochs([0, 0, 1, 1, 2, 2])
    }

    fn with_epochs(epochs: [i32; 6]) -> Rig {
        let mut world = World::with(1, 1, settings_with(&[(URL, "file:///bucket")]));
        let topic = world.topic("t", 1, &[(ENABLE, "true"), (EVER_TIERED, "true")]);
        let conn = world.connect(0);
        for (offset, epoch) in epochs.into_iter().enumerate() {
            if offset > 0 && epoch > epochs[offset - 1] {
                world.new_epoch(topic, 0, epoch);
            }
            let batch = records(world.now.wall_ms, &["value"]);
            assert_eq!(produce(&mut world, conn, &[("t", 0, &batch[..])])[0].base_offset, offset as i64);
        }
        Rig { world, key: PartitionKey { topic, index: 0 } }
    }

    fn partition(&self) -> &Partition<MemoryChunk> {
        &self.world.brokers[0].partitions.table[&self.key]
    }

    fn store(&self) -> &Memory {
        self.world.brokers[0].store()
    }

    /// The log start offset and the local one.
    fn starts(&self) -> (i64, i64) {
        (self.partition().offsets.log_start().0, self.partition().offsets.local_start().0)
    }

    fn delete_locally(&mut self, start: i64) {
        let (id, now) = (self.partition().log, self.world.now);
        let broker = &mut self.world.brokers[0];
        <Memory as LogStorage>::advance_log_start(broker.store_mut(), id, start);
        broker.store_mut().lose_below(id, start);
        broker.handle_storage_event(&StorageEvent::LogStartAdvanced { id, start }, now);
    }

    fn reach_upload_hold(&mut self) {
        let event = StorageEvent::UploadHoldReached { id: self.partition().log };
        self.world.brokers[0].handle_storage_event(&event, self.world.now);
    }

    /// Responds to the pending reads of the manifest, and returns their number. Other requests get no response.
    fn describe(&mut self, result: &Result<Summary, Failure>) -> usize {
        let broker = &mut self.world.brokers[0];
        let mut requests = Vec::from_iter(std::iter::from_fn(|| broker.poll_remote_request()));
        requests.retain(|(_, request)| matches!(request, Request::Partition(_, Operation::Describe)));
        for (ticket, _) in &requests {
            broker.handle_remote_result(*ticket, result.clone().map(Response::Summary), self.world.now);
        }
        requests.len()
    }

    fn fetch(&mut self, offset: i64) -> (ErrorCode, Vec<i64>) {
        let conn = self.world.connect(0);
        let part = fetch(&mut self.world, conn, &[("t", 0, offset)]).remove(0);
        (part.code, part.batches)
    }
}

fn manifest(start: i64, end: i64) -> Result<Summary, Failure> {
    let epochs = (0..3).map(|epoch| EpochStart { epoch, start: i64::from(epoch) * 2 }).filter(|it| it.start < end);
    Ok(Summary { sequence: 1, offsets: start..end, epochs: epochs.collect(), ..Summary::default() })
}

#[test]
fn a_local_deletion_moves_only_the_local_start_until_tiering_is_disabled() {
    let mut rig = Rig::new();
    rig.delete_locally(4);
    assert_eq!(rig.starts(), (0, 4));
    assert_eq!(rig.fetch(1), (ErrorCode::None, vec![]));

    rig.world.change(&[record::config(ResourceType::Topic, "t", ENABLE, Some("false"))]);
    assert_eq!(rig.starts(), (4, 4));
    assert_eq!(rig.fetch(1).0, ErrorCode::OffsetOutOfRange);
}

/// A salvage does not know the epoch of the first local batches, and gives their replacements epoch 0.
#[test]
fn salvaged_batches_continue_the_last_remote_epoch() {
    let mut rig = Rig::with_epochs([0, 0, 0, 0, 3, 3]);
    rig.delete_locally(2);
    let summary = Summary { epochs: vec![EpochStart { epoch: 2, start: 0 }], ..manifest(0, 2).unwrap() };
    assert!(rig.world.brokers[0].partitions.with_tiering(|tiering| tiering.accept_summary(rig.key, summary)));
    assert_eq!(rig.partition().find_epoch_end(rig.store(), 2).map(|(epoch, _)| epoch), Some(2));
}

#[test]
fn metadata_that_has_lost_the_settings_keeps_the_remote_tier() {
    let mut rig = Rig::new();
    rig.delete_locally(4);
    rig.world.change(&[ENABLE, EVER_TIERED].map(|key| record::config(ResourceType::Topic, "t", key, None)));
    assert_eq!(rig.starts(), (0, 4));
}

#[test]
fn a_due_segment_causes_one_read_of_the_manifest() {
    let mut rig = Rig::new();
    assert_eq!(rig.describe(&manifest(0, 0)), 0);
    rig.reach_upload_hold();
    rig.reach_upload_hold();
    assert_eq!(rig.describe(&manifest(0, 0)), 1);

    // Storage reports the segment at each retention check.
    for _ in 0..5 {
        rig.world.advance(300_000);
        rig.reach_upload_hold();
        assert_eq!(rig.describe(&manifest(0, 0)), 0);
    }
}

#[test]
fn an_uploaded_segment_that_no_producer_snapshot_covers_causes_one() {
    let mut rig = Rig::new();
    rig.delete_locally(4);
    assert!(
        rig.world.brokers[0]
            .partitions
            .with_tiering(|tiering| tiering.accept_summary(rig.key, manifest(0, 4).unwrap()))
    );
    assert_eq!(rig.partition().snapshots.replay_start(), Offset(0));

    rig.reach_upload_hold();
    assert_eq!(rig.partition().snapshots.replay_start(), Offset(6));
}

#[test]
fn a_failed_read_for_a_due_segment_is_repeated() {
    let mut rig = Rig::new();
    for result in [Err(Failure::Unavailable("timed out".to_owned())), manifest(0, 0)] {
        rig.reach_upload_hold();
        assert_eq!(rig.describe(&result), 1);
        rig.world.advance(300_000);
    }
}

#[test]
fn without_a_state_file_the_log_start_comes_from_the_manifest() {
    let mut rig = Rig::new();
    rig.delete_locally(4);
    rig.world.restart(1);
    assert_eq!(rig.describe(&Err(Failure::Unavailable("timed out".to_owned()))), 1);
    assert_eq!(rig.starts(), (0, 4));
    assert!(rig.world.brokers[0].remote_stats().failing.is_some());

    rig.world.advance(1_000);
    assert_eq!(rig.describe(&manifest(1, 4)), 1);
    assert_eq!(rig.starts(), (1, 4));
    assert!(rig.partition().is_remote_tier_confirmed());
    assert_eq!(rig.world.brokers[0].remote_stats().failing, None);
}

#[test]
fn a_new_log_start_counts_only_once_the_state_file_is_durable() {
    let mut rig = Rig::new();
    rig.world.brokers[0].partitions.with_tiering(|tiering| tiering.raise_log_start(rig.key, Offset(3)));
    assert_eq!(rig.starts(), (3, 3));
    assert_eq!(rig.partition().replicated_log_start(rig.store()), Offset(0));
    assert_eq!(<Memory as LogStorage>::offsets(rig.store(), rig.partition().log).local_start, 0);
}

#[test]
fn leader_epochs_below_the_local_start_come_from_the_summary() {
    let mut rig = Rig::new();
    rig.delete_locally(6);
    rig.reach_upload_hold();
    assert_eq!(rig.describe(&manifest(0, 6)), 1);

    let (partition, store) = (rig.partition(), rig.store());
    assert_eq!(
        [0, 1, 2, 9].map(|epoch| partition.end_offset_for_epoch(store, epoch)),
        [(0, 2), (1, 4), (2, 6), (2, 6)]
    );
    assert_eq!((partition.last_epoch(store).0, partition.epoch_at(store, Offset(3))), (2, Some(1)));
}

#[test]
fn a_gap_between_the_tiers_is_skipped_and_the_older_records_stay() {
    let mut rig = Rig::new();
    rig.delete_locally(4);
    rig.reach_upload_hold();
    assert_eq!(rig.describe(&manifest(0, 2)), 1);
    assert_eq!(rig.starts(), (0, 4));
    assert_eq!(rig.fetch(2), (ErrorCode::None, vec![4, 5]));
}

#[test]
fn a_failed_probe_is_an_outage_until_it_passes() {
    let mut rig = Rig::new();
    rig.world.brokers[0].probe_bucket("file:///bucket");
    let mut probe = |result: Result<Response, Failure>| {
        rig.world.advance(60_000);
        let broker = &mut rig.world.brokers[0];
        let mut requests = std::iter::from_fn(|| broker.poll_remote_request());
        let (ticket, _) = requests.find(|(_, request)| matches!(request, Request::Probe { .. }))?;
        broker.handle_remote_result(ticket, result, rig.world.now);
        Some(broker.remote_stats().failing.is_some())
    };

    for _ in 0..3 {
        assert_eq!(probe(Err(Failure::Refused("access is denied".to_owned()))), Some(true));
    }
    assert_eq!(probe(Ok(Response::Done)), Some(false));
    assert_eq!(probe(Ok(Response::Done)), None);
}
