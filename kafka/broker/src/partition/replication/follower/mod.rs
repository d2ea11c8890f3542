//! The follower's side of replication: what it fetches next, and how it handles the response.
//!
//! [`decide`] chooses between appending, truncating and starting over, as pure functions. [`append`] and [`truncate`] carry the
//! choice out. A follower truncates only by leader epoch (KIP-101), and takes a high watermark only from a response that shows no
//! divergence.
//!
//! An [observer](crate::partition::region::observer), which replicates from the leader in another region, uses the same code.
//!
//! Terms that Kafka does not have:
//!
//! - To *set aside* records is to move them to a `-stray` directory instead of deleting them.
//! - A region's *generation* is the high bits of its leader epochs. A follower region's is one above its primary's, so the two never
//!   write in the same epoch. It is unrelated to a consumer group's generation.
//! - A *failover abort* (`region/rollback_marker.rs`) is an abort marker with which a region failover undoes a transaction that was only
//!   partly replicated.

mod append;
mod decide;
mod state;
mod truncate;

pub(in crate::partition) use append::may_have_missed_deletion;
pub(crate) use state::Follower;

use crate::io::{LeaderEpoch, Now, Offset, Timer};
use crate::partition::replica::Partition;
use crate::partition::replica::status::{Health, Role};
use crate::partition::replicas::Change;
use crate::partition::request::FetchHint;
use crate::partition::table::Subscriber;
use crate::partition::{PartitionKey, Partitions};
use crate::replication::session::{has_error_or_divergence, offset_and_epochs};
use crate::store::{AppendError, FollowerAppendError, Storage, append_error_message};
use decide::ResponseKind;
use protocol::ErrorCode;
use protocol::internal::fetch::FetchOffsets;
use protocol::messages::fetch::{FetchPartition, PartitionData};
use protocol::strays::{Cause, StrayReason};

/// Why a fetch response could not be applied in full.
#[derive(Debug, thiserror::Error)]
enum FollowerError {
    #[error("its leader returns {0}")]
    Leader(ErrorCode),
    #[error("its log is too old to resume from")]
    NeedsMoveToStray,
    #[error("its leader lacks its committed records from offset {0} on")]
    LeaderLacksCommitted(Offset),
    #[error("it diverges at offset {0}, which is only in the bucket")]
    DivergedInRemoteTier(Offset),
    #[error("a failover has aborted transactions that may be in the bucket, and it has not read its manifest yet")]
    UnalignedManifest,
    #[error("its controller has not reached the other region yet")]
    UnknownRegionGeneration,
    /// A batch is corrupt, or its offset or leader epoch is below the log's last.
    #[error("{0}")]
    InvalidBatch(String),
    #[error("{}", append_error_message(*.0))]
    Storage(#[from] AppendError),
}

impl From<FollowerAppendError> for FollowerError {
    fn from(error: FollowerAppendError) -> Self {
        match error {
            FollowerAppendError::Refused(error) => FollowerError::Storage(error),
            invalid => FollowerError::InvalidBatch(invalid.to_string()),
        }
    }
}

impl<S: Storage> Partitions<S> {
    /// The partition's entry in the next Fetch request, without its size limit. `None` while it cannot handle a response.
    pub(crate) fn next_fetch(&self, key: &PartitionKey, timer: &mut Timer) -> Option<FetchPartition> {
        let partition = self.table.get(key).filter(|partition| partition.is_serving())?;
        let (follower, offsets) = (partition.follower()?, &partition.offsets);
        let last_fetched_epoch = partition.last_epoch(&self.store);
        let current_leader_epoch = match partition.region.observer() {
            Some(observer) => observer.epoch_to_fetch(last_fetched_epoch)?,
            None => partition.metadata.leader_epoch(),
        };

        // A replica that lacks its oldest segments stays out of the ISR while they are being restored.
        if offsets.lost_segments_start().is_some() && partition.is_repairing() && !partition.status.has_been_in_isr() {
            return None;
        }
        // After a truncation, a tiered replica appends nothing until its lower log start offset is durable.
        if partition.has_outdated_remote_state() || !timer.is_due(follower.backoff_until_ms()) {
            return None;
        }
        // Otherwise an observer would copy records again before the bucket has set aside their old extents.
        if partition.region.may_be_recopying(offsets.is_empty()) && partition.has_unaligned_manifest() {
            return None;
        }

        // DeleteRecords waits for the followers' log start offsets, so report the one that would survive a crash.
        let checkpointed_start = partition.checkpointed_log_start(&self.store);
        let mut position = FetchPartition {
            partition: key.index,
            current_leader_epoch: current_leader_epoch.0,
            // A replica that must stay out of the ISR sends the stale partition epoch 0, so the leader does not add it.
            partition_epoch: if partition.disk.stays_out_of_isr() { 0 } else { partition.metadata.partition_epoch().0 },
            fetch_offset: offsets.log_end().max(follower.min_fetch_offset()).0,
            last_fetched_epoch: last_fetched_epoch.0,
            log_start_offset: offsets.log_start().min(checkpointed_start).0,
            high_watermark: follower.leader_high_watermark().0,
            ..FetchPartition::default()
        };

        // Ringlog's extension: the durable offset acknowledges records, in place of the fetch offset.
        position.set_durable_offset(offsets.durable().max(follower.min_fetch_offset()).0);
        Some(position)
    }

    /// Makes [`Partitions::poll_fetch_position_change`] return the partition once its next fetch may have changed.
    pub(crate) fn track_fetch_position(&mut self, key: &PartitionKey) {
        self.table.subscribe(Subscriber::Fetchers, key);
    }

    /// A partition that was opened, closed, or modified since [`Partitions::track_fetch_position`].
    pub(crate) fn poll_fetch_position_change(&mut self) -> Option<PartitionKey> {
        self.table.pop_changed(Subscriber::Fetchers)
    }

    /// Applies the leader's response to `request`. Returns false, and does nothing, if the follower's log or leader epoch has
    /// changed since the request.
    pub(crate) fn handle_fetch_response(
        &mut self,
        now: Now,
        key: PartitionKey,
        request: &FetchPartition,
        response: &PartitionData<'_>,
    ) -> bool {
        if !self.is_current_fetch(&key, request) && !marks::injected_bug!("follower: apply a stale fetch response") {
            return false;
        }
        let Some(partition) = self.table.get_mut(&key) else { return false };

        // A response may carry the leader's data loss epoch: the leader epoch in which it last dropped unreadable
        // batches (`repair/salvage.rs`). If this replica adopts a new one, the high watermark checkpoint must store it.
        let data_loss_epoch = partition.repair.data_loss_epoch();
        let result = apply_to_log(&mut self.store, partition, response, now, &mut self.counters.stray_records);
        self.needs_checkpoint |= partition.repair.data_loss_epoch() != data_loss_epoch;

        if partition.region.observer().is_some() {
            self.report(key, Change::SourceResponded(response));
        } else {
            if !has_error_or_divergence(response) {
                partition.record_leader_tiered_end(Offset(FetchOffsets::decode_tiered_end(response)));
            }
            self.apply_leader_offsets(key, LeaderEpoch(request.current_leader_epoch), Offset::MAX, response);
        }
        self.handle_follower_result(key, result);
        true
    }

    /// Adopts the high watermark and log start offset of a response in `leader_epoch`. The response shows that the two logs match
    /// below `matching_end`.
    pub(crate) fn apply_leader_offsets(
        &mut self,
        key: PartitionKey,
        leader_epoch: LeaderEpoch,
        matching_end: Offset,
        response: &PartitionData<'_>,
    ) {
        let Some(partition) = self.table.get_mut(&key) else { return };
        if partition.metadata.leader_epoch() != leader_epoch || !partition.is_serving() {
            return;
        }
        let Some(follower) = partition.status.as_follower_mut().filter(|_| !has_error_or_divergence(response)) else {
            return;
        };
        follower.record_high_watermark(Offset(response.high_watermark), matching_end.min(partition.offsets.log_end()));

        // The log start offset never passes records that are uncommitted or not durable here.
        let leader_start = Offset(response.log_start_offset);
        let log_start = leader_start.min(follower.committed_offset(partition.offsets.durable()));
        if log_start > partition.offsets.log_start() {
            partition.delete_records_before(&mut self.store, log_start);
            self.changed_followers.insert(key);
        } else if partition.offsets.lost_segments_start().is_some() {
            self.with_replicas(|replicas| replicas.advance_lost_segments_start(key, leader_start));
        }
        self.maybe_advance_high_watermark(key);
    }

    /// `request` got OFFSET_MOVED_TO_TIERED_STORAGE, and ListOffsets has returned the leader's local log start offset.
    pub(crate) fn handle_leader_local_start(&mut self, key: PartitionKey, request: &FetchPartition, start: Offset) {
        if self.is_current_fetch(&key, request) {
            // The log restarts at an offset whose state is in remote storage, as with Kafka's `TierStateMachine`.
            self.report(key, Change::LeaderStartsAt(start));
        }
    }

    /// Whether the follower would send the same offsets and epochs now.
    fn is_current_fetch(&self, key: &PartitionKey, request: &FetchPartition) -> bool {
        let ignoring_backoff = &mut Timer { now_ms: u64::MAX, wake_ms: 0 };
        self.next_fetch(key, ignoring_backoff)
            .is_some_and(|next| offset_and_epochs(&next) == offset_and_epochs(request))
    }

    /// After an error, backs off, or marks the log for re-replication if fetching cannot resume from it.
    fn handle_follower_result(&mut self, key: PartitionKey, result: Result<(), FollowerError>) {
        let Some(partition) = self.table.get_mut(&key) else { return };
        let Some(follower) = partition.follower_mut() else { return };
        match result {
            Ok(()) => follower.reset_backoff(),
            Err(FollowerError::NeedsMoveToStray) => self.degrade(key, Health::NeedsMoveToStray),
            Err(FollowerError::LeaderLacksCommitted(Offset(from))) => {
                let Offset(high_watermark) = partition.offsets.high_watermark();
                tracing::error!(
                    "{}-{}: the records {from} to {} were committed, and the leader lacks them after an unclean election. \
                     This log is set aside in a directory that ends in -stray",
                    partition.name,
                    key.index,
                    high_watermark - 1
                );
                partition.repair.record_loss(StrayReason { cause: Cause::Lost, offset: from });
                self.counters.stray_records += high_watermark.abs_diff(from);
                self.degrade(key, Health::NeedsMoveToStray);
            }
            Err(FollowerError::DivergedInRemoteTier(offset)) => {
                follower.back_off(self.settings.cluster().replica_fetch_backoff_ms, self.now_ms);
                self.report(key, Change::DivergedInRemoteTier(offset));
            }
            // This is not a failure: storage frees memory as its writes complete, and a move pauses appends only
            // briefly.
            Err(FollowerError::Storage(AppendError::Busy)) => follower.pause(self.now_ms),
            Err(error) => {
                // A new replica of a tiered partition always begins with this error.
                let is_expected = matches!(error, FollowerError::Leader(ErrorCode::OffsetMovedToTieredStorage));
                if follower.back_off(self.settings.cluster().replica_fetch_backoff_ms, self.now_ms) && !is_expected {
                    tracing::warn!("{}-{} cannot catch up with its leader: {error}", partition.name, key.index);
                }
                if let FollowerError::Storage(_) = error {
                    partition.disk.record_append_failure();
                    self.needs_replica_check = true;
                }
            }
        }
    }
}

/// Truncates the log or appends to it, as the response requires.
fn apply_to_log<S: Storage>(
    store: &mut S,
    partition: &mut Partition<S::Chunk>,
    response: &PartitionData<'_>,
    now: Now,
    stray_records: &mut u64,
) -> Result<(), FollowerError> {
    assert!(partition.is_serving(), "{}: a replica that is not serving fetches nothing", partition.name);
    let last_epoch = partition.last_epoch(store);
    let source_epoch = partition.region.observer().and_then(|observer| observer.source_epoch());
    let diverging_epoch = (LeaderEpoch(response.diverging_epoch.epoch), Offset(response.diverging_epoch.end_offset));

    match decide::classify_response(response.error_code, diverging_epoch, last_epoch, source_epoch) {
        ResponseKind::Records => append::append_records(store, partition, response, last_epoch, now),
        ResponseKind::Diverged { epoch, end_offset } => {
            let index = response.partition_index;
            *stray_records += truncate::truncate_diverged(store, partition, index, epoch, end_offset)?;
            Ok(())
        }
        ResponseKind::Error(code) => {
            // Releases up to 0.4 send no data loss epoch with this error, so its absence means nothing.
            if code == ErrorCode::OffsetMovedToTieredStorage && FetchHint::decode_data_loss_epoch(response).is_some() {
                append::check_data_loss_epoch(partition, response, last_epoch)?;
            }
            // The fetcher now sends ListOffsets, and then calls `handle_leader_log_start`.
            if let Some(follower) = partition.follower_mut().filter(|_| code == ErrorCode::OffsetOutOfRange) {
                follower.record_out_of_range(Offset(response.log_start_offset));
            }
            Err(FollowerError::Leader(code))
        }
    }
}

impl<C> Partition<C> {
    /// The state of fetching from the leader, or for an observer from the other region. `None` for any other leader.
    fn follower(&self) -> Option<&Follower> {
        match self.status.role() {
            Role::Follower(follower) => Some(follower),
            Role::Leader(_) | Role::SteppingDown(_) | Role::CatchingUp(_) => {
                self.region.observer().map(|observer| observer.follower())
            }
        }
    }

    fn follower_mut(&mut self) -> Option<&mut Follower> {
        match self.status.as_follower_mut() {
            Some(follower) => Some(follower),
            None => self.region.observer_mut().map(|observer| observer.follower_mut()),
        }
    }
}
