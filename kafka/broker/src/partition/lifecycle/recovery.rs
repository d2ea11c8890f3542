//! Holds what recovery found on disk, until the metadata says which partitions to open. It also rebuilds their producer state.

use crate::io::{LeaderEpoch, Now, Offset};
use crate::partition::producers::Producers;
use crate::partition::remote::initial_snapshot;
use crate::partition::{PartitionKey, Partitions, snapshot};
use crate::replication::checkpoint::HighWatermarks;
use crate::store::{LogId, Storage};
use protocol::Uuid;
use protocol::batch::ProducerBatch;
use std::collections::BTreeMap;

/// A log that recovery found, for [`Broker::adopt`](crate::Broker::adopt).
#[derive(Clone, Debug)]
pub struct RecoveredLog {
    /// The open log.
    pub log: LogId,
    /// The topic's name, from the name of the partition directory.
    pub topic: String,
    /// The topic's id, from the log's files.
    pub topic_id: Uuid,
    /// The partition's index.
    pub partition: i32,
    /// The offset and bytes of the newest usable producer snapshot.
    pub snapshot: Option<(i64, Vec<u8>)>,
    /// All batches with a producer id from the snapshot's offset on, or else from the log's start.
    pub batches: Vec<ProducerBatch>,
}

/// What is known of the partitions that are not open yet.
#[derive(Debug, Default)]
pub(in crate::partition) struct RecoveredState {
    logs: BTreeMap<PartitionKey, UnopenedLog>,
    /// The high watermark checkpoint of the last run.
    checkpoint: HighWatermarks,
    /// See [`Broker::note_crash`](crate::Broker::note_crash).
    has_crashed: bool,
}

#[derive(Debug)]
pub(super) struct UnopenedLog {
    pub(super) log: LogId,
    /// The topic's name when the partition directory was created.
    pub(super) topic: String,
    pub(super) producers: Producers,
    /// The offset of the snapshot from which `producers` was loaded.
    pub(super) snapshot_offset: Option<Offset>,
    /// The log or its producer state could not be read.
    pub(super) has_load_failed: bool,
}

/// One partition's entries in the checkpoint.
pub(super) struct Checkpointed {
    pub(super) high_watermark: Offset,
    /// The log may have lost its tail.
    pub(super) is_suspect: bool,
    pub(super) is_partial_copy: bool,
    pub(super) data_loss_epoch: Option<LeaderEpoch>,
}

impl RecoveredState {
    /// The partitions that have a recovered log.
    pub(in crate::partition) fn keys(&self) -> impl Iterator<Item = &PartitionKey> {
        self.logs.keys()
    }

    /// Copies the entries of a partition that is not open yet into the next checkpoint, so that a second restart finds them too.
    pub(in crate::partition) fn carry_over_checkpoint(&self, key: PartitionKey, next: &mut HighWatermarks) {
        if self.logs.contains_key(&key) {
            next.carry_over(&self.checkpoint, key);
        }
    }

    /// The producer state of each recovered log.
    pub(in crate::partition) fn producers_mut(&mut self) -> impl Iterator<Item = &mut Producers> {
        self.logs.values_mut().map(|unopened| &mut unopened.producers)
    }

    pub(super) fn logs(&self) -> impl Iterator<Item = (&PartitionKey, &UnopenedLog)> {
        self.logs.iter()
    }

    pub(super) fn take_log(&mut self, key: &PartitionKey) -> Option<UnopenedLog> {
        self.logs.remove(key)
    }

    pub(super) fn take_checkpoint(&mut self, key: PartitionKey) -> Checkpointed {
        let data_loss_epoch = self.checkpoint.take_data_loss_epoch(key);
        let is_partial_copy = self.checkpoint.take_partial_copy(key);
        let (mut high_watermark, was_suspect) = self.checkpoint.take(key);
        if marks::injected_bug!("follower: treat its whole log as committed at startup") {
            high_watermark = Offset::MAX;
        }
        Checkpointed { high_watermark, is_suspect: was_suspect || self.has_crashed, is_partial_copy, data_loss_epoch }
    }

    /// The partition's next log replaces one that was set aside.
    pub(super) fn mark_partial_copy(&mut self, key: PartitionKey) {
        self.checkpoint.mark_partial_copy(key);
    }
}

impl<S: Storage> Partitions<S> {
    /// Takes the high watermark checkpoint of the last run.
    pub(crate) fn load_checkpoint(&mut self, checkpoint: HighWatermarks) {
        self.recovered.checkpoint = checkpoint;
    }

    /// The last shutdown was not clean, so any log may have lost its tail.
    pub(crate) fn mark_all_logs_suspect(&mut self) {
        self.recovered.has_crashed = !marks::injected_bug!("follower: trust a log after a crash");
    }

    /// Recovery has truncated this partition's log, or missed its newest segment.
    pub(crate) fn mark_log_suspect(&mut self, key: PartitionKey) {
        self.recovered.checkpoint.mark_suspect(key);
    }

    pub(crate) fn add_recovered_log(&mut self, now: Now, found: &RecoveredLog) {
        let initial = found.snapshot.is_none().then(|| initial_snapshot(&self.store, found.log)).flatten();
        let restarted = initial.map(|snapshot| RecoveredLog { snapshot: Some(snapshot), ..found.clone() });
        let found = restarted.as_ref().unwrap_or(found);

        let RecoveredLog { log, topic, topic_id, partition, snapshot, .. } = found;
        // Without its producer state, the partition would serve aborted records as committed.
        let producers =
            recover_producers(found, self.store.first_dirty_offset(*log), now.wall_ms).inspect_err(|error| {
                tracing::error!("{topic}-{partition} is offline: {error}. Remove its .rsnap files and start again");
            });

        let unopened = UnopenedLog {
            log: *log,
            topic: topic.clone(),
            has_load_failed: producers.is_err(),
            producers: producers.unwrap_or_default(),
            snapshot_offset: snapshot.as_ref().map(|(offset, _)| Offset(*offset)),
        };
        self.add_unopened_log(PartitionKey { topic: *topic_id, index: *partition }, unopened);
    }

    /// Adds a log that recovery found but could not read.
    pub(crate) fn add_unreadable_log(&mut self, log: LogId, topic: &str, key: PartitionKey) {
        let (topic, producers) = (topic.to_owned(), Producers::default());
        self.add_unopened_log(key, UnopenedLog { log, topic, producers, snapshot_offset: None, has_load_failed: true });
    }

    /// Whether recovery found a log for a partition that is not open yet.
    pub(crate) fn has_recovered_log(&self, key: &PartitionKey) -> bool {
        self.recovered.logs.contains_key(key)
    }

    /// The recovered logs whose partitions are not open yet.
    pub(crate) fn recovered_log_ids(&self) -> impl Iterator<Item = LogId> {
        self.recovered.logs.values().map(|unopened| unopened.log)
    }

    /// The highest producer id in the recovered logs whose partitions are not open yet.
    pub(crate) fn highest_producer_id(&self) -> Option<i64> {
        self.recovered.logs.values().filter_map(|unopened| unopened.producers.highest_id()).max()
    }

    fn add_unopened_log(&mut self, key: PartitionKey, unopened: UnopenedLog) {
        self.recovered.logs.insert(key, unopened);
        self.table.announce(key);
    }
}

/// Rebuilds the producer state as of the log end, from the snapshot and the batches after it. `first_dirty` is the first offset that
/// was never compacted.
pub fn recover_producers(
    found: &RecoveredLog,
    first_dirty: i64,
    now_ms: i64,
) -> Result<Producers, snapshot::SnapshotError> {
    let (mut producers, from) = match &found.snapshot {
        Some((offset, bytes)) => (snapshot::decode(bytes)?, *offset),
        None => (Producers::default(), 0),
    };
    // Trim before the batches are applied: they are still in the log, so their aborted transactions must be kept.
    producers.transactions.trim(0, first_dirty);
    if marks::injected_bug!("partition: forget the aborted transactions at startup") {
        producers.transactions.aborted.clear();
    }

    if !(marks::injected_bug!("broker: forget the batches after a snapshot") && from > 0) {
        for batch in found.batches.iter().filter(|batch| batch.header.base_offset >= from) {
            producers.apply_batch(batch, now_ms);
        }
    }
    // Without a snapshot, the times of the producers' last appends are unknown, and may be long before `now_ms`.
    if found.snapshot.is_none() {
        producers.record_catch_up_end(producers.last_offsets().max().map_or(0, |last| last + 1));
    }
    Ok(if marks::injected_bug!("broker: forget producer state at startup") { Producers::default() } else { producers })
}
