//! The state of one partition replica. Each part keeps its fields private, and changes only through its own methods.

pub(super) mod disk;
pub(super) mod locate;
pub(super) mod metadata;
pub(super) mod offsets;
pub(super) mod purgatory;
pub(super) mod relayed;
pub(super) mod snapshots;
pub(super) mod status;

use super::produce::compressed::CompressedBatchRules;
use super::produce::schemas::SchemaWait;
use super::produce::validate::AppendRules;
use super::producers::Producers;
use super::region::RegionState;
use super::remote::state::RemoteLog;
use super::repair::RepairState;
use super::replication::reports::HandoverRateLimit;
use crate::config::schemas::SchemaRules;
use crate::counters::Appended;
use crate::io::{LeaderEpoch, Offset};
use crate::replication::leader::Leader;
use crate::store::{LogId, Storage};
use disk::DiskState;
use metadata::PartitionMetadata;
use offsets::ReplicaOffsets;
use protocol::ErrorCode;
use protocol::batch::ProducerBatch;
use purgatory::Purgatory;
use relayed::RelayedBatches;
use snapshots::ProducerSnapshots;
use status::{Health, ReplicaStatus, Role};
use std::sync::Arc;

/// One replica of a partition. Its records are in storage, under `log`.
#[derive(Debug)]
pub(crate) struct Partition<C> {
    /// The topic's name.
    pub(super) name: Arc<str>,
    pub(super) log: LogId,
    /// The topic's configuration, as far as appends need it.
    pub(super) rules: AppendRules,
    /// How thoroughly compressed batches are validated.
    pub(super) compressed: CompressedBatchRules,
    pub(super) schemas: SchemaRules,
    /// Present while the first blocked append waits for the schema registry.
    pub(super) schema_wait: Option<Box<SchemaWait>>,
    pub(super) metadata: PartitionMetadata,
    pub(super) status: ReplicaStatus,
    pub(super) offsets: ReplicaOffsets,
    pub(super) producers: Producers,
    pub(super) snapshots: ProducerSnapshots,
    pub(super) purgatory: Purgatory<C>,
    pub(super) disk: DiskState,
    /// Limits how often this replica requests a leadership handover from the controller.
    pub(super) handover_rate_limit: HandoverRateLimit,
    pub(super) repair: RepairState,
    pub(super) region: RegionState,
    /// The state of tiered storage (KIP-405).
    pub(super) remote: Option<Box<RemoteLog>>,
    /// Present once this replica has appended a batch that is also in the bucket.
    pub(super) relayed: Option<Box<RelayedBatches>>,
    /// What producers have appended, for metrics.
    pub(super) appended: Appended,
}

impl<C> Partition<C> {
    pub(super) fn new(
        name: Arc<str>,
        log: LogId,
        rules: AppendRules,
        leader_epoch: LeaderEpoch,
        status: ReplicaStatus,
        offsets: ReplicaOffsets,
    ) -> Self {
        Partition {
            name,
            log,
            rules,
            compressed: CompressedBatchRules::default(),
            schemas: SchemaRules::default(),
            schema_wait: None,
            metadata: PartitionMetadata::new(leader_epoch),
            status,
            offsets,
            producers: Producers::default(),
            snapshots: ProducerSnapshots::default(),
            purgatory: Purgatory::new(),
            disk: DiskState::default(),
            handover_rate_limit: HandoverRateLimit::default(),
            repair: RepairState::default(),
            region: RegionState::default(),
            remote: None,
            relayed: None,
            appended: Appended::default(),
        }
    }

    /// Whether the replica may take part in replication now, as leader or follower.
    #[inline]
    pub(super) fn is_serving(&self) -> bool {
        self.status.is_serving(&self.metadata)
    }

    /// The leader's state, if this replica can act as the leader now.
    #[inline]
    pub(super) fn leader(&self) -> Result<&Leader, ErrorCode> {
        match self.status.role() {
            Role::Leader(leader) if self.is_serving() => Ok(leader),
            _ => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    /// Fails if the log could not be loaded, so that its contents are unknown.
    #[inline]
    pub(super) fn check_loaded(&self) -> Result<(), ErrorCode> {
        if self.status.health() == Health::LoadFailed { Err(ErrorCode::KafkaStorageError) } else { Ok(()) }
    }

    /// Checks that the log was loaded, and that a request's current leader epoch is ours or -1 (KIP-320).
    pub(super) fn check_epoch(&self, current_epoch: i32) -> Result<(), ErrorCode> {
        self.check_loaded()?;
        match LeaderEpoch(current_epoch) {
            LeaderEpoch::NONE => Ok(()),
            older if older < self.metadata.leader_epoch() => Err(ErrorCode::FencedLeaderEpoch),
            newer if newer > self.metadata.leader_epoch() => Err(ErrorCode::UnknownLeaderEpoch),
            _ => Ok(()),
        }
    }

    /// [`Partition::check_epoch`] for a request that only the leader serves.
    pub(super) fn check_leader(&self, current_epoch: i32) -> Result<&Leader, ErrorCode> {
        self.check_epoch(current_epoch).and_then(|()| self.leader())
    }

    /// The first offset of the oldest undecided transaction, or else the high watermark.
    pub(super) fn last_stable_offset(&self) -> Offset {
        let high_watermark = self.offsets.high_watermark();
        let unstable = self.producers.transactions.first_unstable();
        let unstable = unstable.filter(|_| !marks::injected_bug!("partition: treat the high watermark as stable"));
        unstable.map_or(high_watermark, |first| Offset(first).max(self.offsets.log_start()).min(high_watermark))
    }

    /// The offset up to which a consumer with this isolation level may read.
    pub(super) fn readable_end(&self, read_committed: bool) -> Offset {
        if read_committed { self.last_stable_offset() } else { self.offsets.high_watermark() }
    }

    /// The leader epoch of the last batch; [`LeaderEpoch::NONE`] for an empty log.
    pub(super) fn last_epoch(&self, store: &impl Storage) -> LeaderEpoch {
        self.find_epoch_end(store, i32::MAX).map_or(LeaderEpoch::NONE, |(epoch, _)| LeaderEpoch(epoch))
    }

    /// The highest leader epoch in the log up to `epoch`, and its end offset. An epoch older than the whole log ends at the log
    /// start offset.
    pub(super) fn end_offset_for_epoch(&self, store: &impl Storage, epoch: i32) -> (i32, i64) {
        self.find_epoch_end(store, epoch).unwrap_or_else(|| (epoch, self.known_epochs_start().0))
    }

    /// Whether there has been an unclean election since the log was last compared with a leader's. The manifest cannot replace
    /// that comparison, because a salvage changes no leader epoch. A tiered replica deletes records by itself, so it also assumes
    /// one among the elections that a metadata snapshot hides.
    pub(super) fn may_have_missed_unclean_election(&self) -> bool {
        let epoch = self.status.matched_epoch();
        self.metadata.has_unclean_election_after(epoch)
            || (!self.metadata.knows_elections_after(epoch) && self.tiered().is_some())
    }

    /// Updates storage's retention hold, which protects the records that replication still needs.
    ///
    /// A leader's retention stops at the high watermark. A follower applies no retention, and adopts the leader's log start offset:
    /// a higher one would spread to all replicas if the follower were elected. A tiered follower does apply local retention, which
    /// leaves the log start offset unchanged, but not while it may have the only copy of records that an election gave up.
    pub(super) fn update_replication_hold(&self, store: &mut impl Storage) {
        let applies_retention = self.status.is_leader()
            || (self.tiered().is_some() && !self.may_have_missed_unclean_election())
            || marks::injected_bug!("follower: apply retention by itself");
        let from = if applies_retention { self.offsets.high_watermark() } else { self.offsets.log_start() };
        store.set_replication_hold(self.log, from.0);
    }

    /// Deletes the records below `offset`, in storage and in the offsets.
    pub(super) fn delete_records_before(&mut self, store: &mut impl Storage, offset: Offset) {
        self.offsets.advance_log_start(offset);
        if self.tiered().is_some() {
            // Storage deletes the local segments once the remote state file is durable.
            self.save_remote_state(store);
        } else {
            store.advance_log_start(self.log, offset.0);
        }
    }

    /// Forgets the aborted transactions below the local log. Remote storage has its own list for the records that it holds.
    pub(super) fn trim_aborted(&mut self, store: &impl Storage) {
        // A crash may bring deleted segments back, and in a tiered log consumers still read their records.
        let restorable_start = self.tiered().and_then(|_| store.checkpointed_log_start(self.log));
        let start = self.offsets.local_start().0.min(restorable_start.unwrap_or(i64::MAX));
        self.producers.trim_aborted(start, store.first_dirty_offset(self.log));
    }

    /// Updates the producer state with a batch of `size_bytes` that was just appended without sequence validation.
    pub(super) fn apply_producer_batch(&mut self, batch: &ProducerBatch, size_bytes: usize, now_ms: i64) {
        self.producers.apply_batch(batch, now_ms);
        self.snapshots.count_batch(size_bytes, &self.producers, self.offsets.log_end());
    }

    /// Discards the state that was derived from the batches at and above `log_end`, which storage has removed.
    pub(super) fn truncate_derived_state(&mut self, log_end: Offset) {
        // With replication between regions, compaction and DeleteRecords stop at a limit, which may now be above the
        // log end offset.
        self.region.reset_removal_limit();
        self.producers.truncate_to(log_end.0);
        self.snapshots.truncate_to(log_end);
    }
}
