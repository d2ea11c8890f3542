//! Truncates a follower's log: to the point where it diverges from the leader's, or fully.
//!
//! Storage truncates asynchronously. From the request on, the replica neither fetches nor serves until
//! [`Partitions::handle_truncated`], which loads the new offsets.

use super::decide::{Divergence, Truncation, decide_truncation};
use super::{Follower, FollowerError};
use crate::io::{LeaderEpoch, Offset};
use crate::partition::producers::Producers;
use crate::partition::replica::Partition;
use crate::partition::replica::snapshots::ProducerSnapshots;
use crate::partition::replicas::Replicas;
use crate::partition::{PartitionKey, Partitions};
use crate::store::Storage;
use protocol::messages::fetch::FetchPartition;
use protocol::strays::Cause;

/// Handles a diverging epoch: in the leader's log, `epoch` ends at `leader_end`. Returns the number of records that are kept in a
/// stray directory.
pub(super) fn truncate_diverged<S: Storage>(
    store: &mut S,
    partition: &mut Partition<S::Chunk>,
    partition_index: i32,
    epoch: LeaderEpoch,
    leader_end: Offset,
) -> Result<u64, FollowerError> {
    // The logs match up to the lower of the epoch's two end offsets. This offset only decides how to truncate: storage
    // derives the truncation point from the epoch itself.
    let fallback_end = partition.known_epochs_start();
    let own_end = Offset(partition.find_epoch_end(store, epoch.0).map_or(fallback_end.0, |(_, end)| end));
    let offset = leader_end.min(own_end).max(partition.offsets.log_start());
    // A replica that diverges from another region records that, and does not truncate until the operator agrees.
    if partition.record_region_divergence(partition_index, offset).must_be_kept() {
        return Ok(0);
    }
    truncate_at(store, partition, partition_index, (epoch, leader_end), offset)
}

/// Truncates an observer's log to `first`, from where a failover has revoked records that it has uploaded as committed.
pub(super) fn truncate_revoked<S: Storage>(
    store: &mut S,
    partition: &mut Partition<S::Chunk>,
    partition_index: i32,
    first: Offset,
) -> Result<(), FollowerError> {
    marks::reached!("region: a failover revoked uploaded records");
    partition.begin_region_recopy();
    let epoch = partition.last_epoch(store);
    truncate_at(store, partition, partition_index, (epoch, first), first).map(drop)
}

/// `offset` is where this log and one in which `epoch` ends at `leader_end` begin to differ.
fn truncate_at<S: Storage>(
    store: &mut S,
    partition: &mut Partition<S::Chunk>,
    partition_index: i32,
    (epoch, leader_end): (LeaderEpoch, Offset),
    offset: Offset,
) -> Result<u64, FollowerError> {
    let truncation = decide_truncation(&describe_divergence(store, partition, epoch, offset));
    let recopy_reason = match truncation {
        Truncation::Discard | Truncation::KeepTruncated => None,
        Truncation::MoveLogToStray => return Err(FollowerError::LeaderLacksCommitted(offset)),
        Truncation::RecopyCompacted => Some("compaction may have removed records that its divergent tail superseded"),
        Truncation::RecopyAfterFailover => Some("its tail has aborted transactions of the other region"),
    };
    if let Some(reason) = recopy_reason {
        tracing::warn!("{}-{partition_index} is re-replicated: {reason}", partition.name);
        let log_start = partition.offsets.log_start();
        return truncate_fully(store, partition, log_start, Offset(0)).map(|()| 0);
    }

    // The truncation offset is below the local log start offset. So the log is truncated fully, and the next fetch
    // determines where it restarts. An observer would copy the whole log again, so it restarts from its own bucket.
    if partition.offsets.is_remote(offset) {
        if partition.may_rewind_to(offset) {
            return Err(FollowerError::DivergedInRemoteTier(offset));
        }
        marks::reached!("tiering: a follower diverged below its local start");
        truncate_fully(store, partition, partition.offsets.log_start(), Offset(0))?;
        let is_kept = truncation == Truncation::KeepTruncated;
        return Ok(if is_kept { keep_truncated_tail(store, partition, partition_index, offset) } else { 0 });
    }

    marks::reached!("follower: a diverged log was truncated");
    store.truncate_by_epoch(partition.log, epoch.0, leader_end.0)?;
    partition.save_producers_for_truncation(store, offset);
    let kept_count = if truncation == Truncation::KeepTruncated {
        keep_truncated_tail(store, partition, partition_index, offset)
    } else {
        0
    };

    partition.status.begin_truncation();
    partition.snapshots.discard_pending();

    // The log had records that this leader lacks, so it is no longer a fresh copy (see `Follower`): offset gaps in
    // fetched batches must be checked for missed tombstones.
    if let Some(follower) = partition.follower_mut() {
        follower.end_fresh_copy();
    }
    Ok(kept_count)
}

/// Deletes all records and restarts the log at `log_start`, like Kafka's `truncateFullyAndStartAt`. The next fetch is for
/// `min_fetch_offset` if that is higher.
pub(super) fn truncate_fully<S: Storage>(
    store: &mut S,
    partition: &mut Partition<S::Chunk>,
    log_start: Offset,
    min_fetch_offset: Offset,
) -> Result<(), FollowerError> {
    store.truncate_fully_and_start_at(partition.log, log_start.0)?;
    partition.save_start_for_truncation(store, log_start);

    partition.status.begin_truncation();
    partition.offsets.begin_full_truncation(log_start);
    partition.producers.replace(Producers::default());
    partition.snapshots = ProducerSnapshots::default();
    if let Some(follower) = partition.follower_mut() {
        *follower = Follower::starting_at(min_fetch_offset);
    }
    Ok(())
}

impl<S: Storage> Partitions<S> {
    /// `request` was out of range, and ListOffsets has returned the leader's log start offset. A log that shares no record with
    /// the leader's restarts there.
    pub(crate) fn handle_leader_log_start(
        &mut self,
        key: PartitionKey,
        request: &FetchPartition,
        leader_start: Offset,
    ) {
        let (Offset(start), fetch_offset) = (leader_start, request.fetch_offset);
        let is_disjoint = start > fetch_offset || (request.last_fetched_epoch < 0 && start != fetch_offset);
        if start < 0
            || !is_disjoint
            || marks::injected_bug!("follower: stay below the leader's log start")
            || !self.is_current_fetch(&key, request)
        {
            return;
        }
        let Some(partition) = self.table.get_mut(&key) else { return };

        if partition.record_disjoint_region_log(key.index, request).must_be_kept() {
            return;
        }

        marks::reached!("follower: a log restarted at the leader's log start");
        let leader_lost_segments_start = partition.follower().and_then(Follower::leader_lost_segments_start);
        let result = truncate_fully(&mut self.store, partition, leader_start, leader_start);
        if result.is_ok() {
            // The leader has lost these records rather than deleted them, so this may be their last copy.
            if let Some(from) = leader_lost_segments_start {
                self.counters.stray_records += keep_truncated_tail(&mut self.store, partition, key.index, from);
            }

            let (name, partition_index) = (&partition.name, key.index);
            if partition.skips_region_records(fetch_offset, start) {
                let skipped = &mut self.counters.region_skipped_records;
                *skipped = skipped.saturating_add(start.abs_diff(fetch_offset));
                tracing::warn!(
                    "{name}-{partition_index}: the other region deleted the records {fetch_offset} to {} before they were replicated",
                    start - 1
                );
            } else {
                tracing::info!("{name}-{partition_index} restarts at offset {start}, its leader's log start offset");
            }
        }
        self.handle_follower_result(key, result);
    }

    /// Storage has made a truncation durable.
    pub(in crate::partition) fn handle_truncated(&mut self, key: PartitionKey) {
        let Some(partition) = self.table.get_mut(&key) else { return };
        let bounds = self.store.offsets(partition.log);
        let log_end = Offset(bounds.end);
        log_lost_records(partition, key.index, log_end);

        if !marks::injected_bug!("follower: keep the state of truncated batches") {
            partition.truncate_derived_state(log_end);
        }
        partition.offsets.reload(bounds);
        partition.status.finish_truncation(log_end);
        if let Some(leader) = partition.status.as_leader_mut() {
            leader.restart_follower_timers(self.now_ms);
        }
        // A tiered log is truncated fully after OFFSET_MOVED_TO_TIERED_STORAGE, and those errors have built up a backoff. If the
        // follower waited it out, the leader's local retention could pass the new log end offset again.
        if partition.is_restarting_at_tiered_offset()
            && let Some(follower) = partition.status.as_follower_mut()
        {
            follower.cancel_backoff();
        }
        partition.reload_remote_state(&mut self.store);
        // A single-node cluster truncates too, to continue a log that is in remote storage. It must not set the
        // replication hold (the offset at which retention stops), which advances only with peers and would block
        // retention forever.
        if self.has_peers {
            self.store.mark_replicated(partition.log);
            partition.update_replication_hold(&mut self.store);
        }

        // An observer follows another region but leads in this one, so its own followers must learn of the truncation.
        if let Some(observer) = partition.region.observer_mut() {
            observer.handle_truncation(partition.offsets.is_locally_empty());
            self.wake_delayed_fetches(key);
        }

        // The replica may have been elected meanwhile. Nothing was appended, so only a coordinator's replay can be waiting.
        let Some(partition) = self.table.get_mut(&key) else { return };
        for waiter in partition.purgatory.take_waiters() {
            self.complete_waiter(key, waiter);
        }
        self.changed_followers.insert(key);
        self.maybe_advance_high_watermark(key);
    }
}

/// The truncations of a leader that is [catching up](crate::partition::replica::status::Role::CatchingUp), and so follows the bucket.
impl<S: Storage> Replicas<'_, S> {
    /// Moves the records from `offset` on to a stray directory.
    pub(in crate::partition) fn truncate_leader(&mut self, key: PartitionKey, offset: Offset) -> Result<(), String> {
        let Some(partition) = self.table.get_mut(&key) else { return Ok(()) };
        let epoch = partition.epoch_at(self.store, offset).ok_or("the leader epoch of its tail is unknown")?;
        self.store.truncate_by_epoch(partition.log, epoch, offset.0).map_err(|error| error.to_string())?;
        partition.save_producers_for_truncation(self.store, offset);
        self.counters.stray_records += keep_truncated_tail(self.store, partition, key.index, offset);
        partition.status.begin_truncation();
        partition.snapshots.discard_pending();
        Ok(())
    }

    /// Deletes all records, and restarts the log at `offset`.
    pub(in crate::partition) fn restart_leader(&mut self, key: PartitionKey, offset: Offset) -> Result<(), String> {
        let Some(partition) = self.table.get_mut(&key) else { return Ok(()) };
        truncate_fully(self.store, partition, offset, offset).map_err(|error| error.to_string())
    }

    /// Moves all records to a stray directory, and restarts the log at `offset`.
    pub(in crate::partition) fn recopy_leader(&mut self, key: PartitionKey, offset: Offset) -> Result<(), String> {
        let Some(partition) = self.table.get_mut(&key) else { return Ok(()) };
        let reason = partition.stray_reason(self.store, Cause::Replaced, Offset(0));
        let log_end = partition.offsets.log_end();
        truncate_fully(self.store, partition, offset, offset).map_err(|error| error.to_string())?;

        self.store.set_stray_reason(partition.log, reason);
        let directory = self.store.keep_truncated(partition.log).unwrap_or_default();
        tracing::warn!(
            "{}-{} is copied from the bucket again: it ends at offset {log_end}, and after that tombstones or markers may have \
             been compacted away (delete.retention.ms). The old log is set aside in {directory}",
            partition.name,
            key.index
        );
        Ok(())
    }
}

fn describe_divergence<S: Storage>(
    store: &S,
    partition: &Partition<S::Chunk>,
    common_epoch: LeaderEpoch,
    offset: Offset,
) -> Divergence {
    let (offsets, metadata) = (&partition.offsets, &partition.metadata);
    // A compaction pass that is still running may cover any committed record.
    let compactable_end = if partition.rules.is_compacted() { offsets.high_watermark() } else { Offset(0) };
    let last_epoch = partition.last_epoch(store);
    Divergence {
        offset,
        common_epoch,
        last_epoch,
        log_start: offsets.log_start(),
        high_watermark: offsets.high_watermark(),
        compacted_end: Offset(store.first_dirty_offset(partition.log)).max(compactable_end),
        unconfirmed_end: (!partition.status.has_been_in_isr()).then_some(offsets.recovered_end()),
        may_follow_unclean_election: metadata.has_unclean_election_after(last_epoch)
            || !metadata.knows_elections_after(last_epoch),
        // Only the bucket knows the aborted transactions below the local log.
        splits_aborted_transaction: (partition.region.observer().is_some() && offsets.is_remote(offset))
            || !partition.producers.transactions.aborted_in_range(offset.0, offset.0).is_empty(),
        has_followed_region: metadata.has_followed_region(),
        is_read_only: partition.region.is_read_only(),
        can_move_to_stray: metadata.can_move_to_stray(),
        allows_unclean_election: metadata.allows_unclean_election(),
    }
}

/// Makes the truncation that was just requested keep the records from offset `from` on in a stray directory. Returns their number.
fn keep_truncated_tail<S: Storage>(
    store: &mut S,
    partition: &Partition<S::Chunk>,
    partition_index: i32,
    from: Offset,
) -> u64 {
    let (from, log_end) = (from.max(partition.offsets.local_start()), partition.offsets.log_end());
    let is_lost = from < partition.offsets.high_watermark()
        || partition.metadata.has_unclean_election_after(partition.last_epoch(store));
    let cause = if is_lost { Cause::Lost } else { Cause::Uncommitted };
    let reason = partition.stray_reason(store, cause, from);
    store.set_stray_reason(partition.log, reason);

    let Some(directory) = (from < log_end).then(|| store.keep_truncated(partition.log)).flatten() else { return 0 };
    tracing::warn!(
        "{}-{partition_index}: the leader lacks the records {from} to {}, which may have been acknowledged. They are set aside in {directory}",
        partition.name,
        log_end.0 - 1
    );
    log_end.0.abs_diff(from.0)
}

/// Logs the committed records, if any, that a truncation to `log_end` has removed.
fn log_lost_records<C>(partition: &Partition<C>, partition_index: i32, log_end: Offset) {
    if log_end >= partition.offsets.high_watermark() {
        return;
    }
    let (name, last) = (&partition.name, partition.offsets.high_watermark().0 - 1);
    if partition.region.is_read_only() {
        tracing::warn!(
            "{name}-{partition_index}: the records {log_end} to {last} are truncated, to resume replication from the other region"
        );
    } else {
        tracing::error!(
            "{name}-{partition_index}: the records {log_end} to {last} were committed, and the leader lacks them: they are lost"
        );
    }
}
