//! Appends the batches of a fetch response to a follower's log, with the offsets and leader epochs that they have.

use super::FollowerError;
use super::decide::{BatchAction, CompactionGap, IncomingBatch, Source, decide_batch};
use super::truncate::{truncate_fully, truncate_revoked};
use crate::io::{LeaderEpoch, Now, Offset};
use crate::limits::{CLOCK_SKEW_MS, COPY_PAUSE_MS_MIN};
use crate::metadata::region;
use crate::partition::replica::Partition;
use crate::partition::request::FetchHint;
use crate::store::Storage;
use protocol::ErrorCode;
use protocol::batch::message_set::upgrade_fetched;
use protocol::batch::{BatchView, ProducerBatch, iter_batches};
use protocol::messages::fetch::PartitionData;
use protocol::region::revoked_from;
use protocol::strays::{Cause, StrayReason};

/// A batch of a fetch response, with what the follower needs to know both before and after its append.
struct FetchedBatch<'a> {
    view: BatchView<'a>,
    /// `None` for a batch without a producer id.
    producer_batch: Option<ProducerBatch>,
    /// The batch starts below the leader's high watermark.
    is_committed: bool,
    /// The result of [`is_fresh_copy`] before the append. A fresh copy has no old records, so it cannot be affected by
    /// a missed tombstone or a failover abort.
    is_log_fresh: bool,
}

/// Handles a response without error or divergence. `last_epoch` is the leader epoch of the log's last batch.
pub(super) fn append_records<S: Storage>(
    store: &mut S,
    partition: &mut Partition<S::Chunk>,
    response: &PartitionData<'_>,
    last_epoch: LeaderEpoch,
    now: Now,
) -> Result<(), FollowerError> {
    check_data_loss_epoch(partition, response, last_epoch)?;
    let has_held_retention = partition.may_have_missed_unclean_election();
    partition.status.confirm_log_matches(partition.metadata.leader_epoch());
    partition.record_region_match();
    if has_held_retention {
        partition.update_replication_hold(store);
    }

    // A Kafka leader may still have legacy message sets in its log.
    let records = upgrade_fetched(response.records.bytes().unwrap_or_default(), partition.offsets.log_end().0)
        .map_err(|error| FollowerError::InvalidBatch(error.to_string()))?;
    for batch in iter_batches(&records) {
        let view = match batch {
            // Kafka's responses may end in the middle of a batch.
            Err(error) if error.is_partial() => break,
            batch => batch.map_err(|error| FollowerError::InvalidBatch(error.to_string()))?,
        };
        let batch = FetchedBatch {
            producer_batch: ProducerBatch::of(&view),
            is_committed: view.base_offset() < response.high_watermark,
            is_log_fresh: is_fresh_copy(partition, now),
            view,
        };

        let incoming = compare_with_log(store, partition, response, &batch, last_epoch, now);
        let action = decide_batch(&incoming);
        if action != BatchAction::Append {
            return stop_appending(store, partition, response, &incoming, action);
        }
        if let Some(first) = first_revoked_in_bucket(partition, &batch)? {
            return truncate_revoked(store, partition, response.partition_index, first);
        }
        store.append_as_follower(partition.log, &batch.view)?;
        record_append(partition, &batch, now);
    }
    Ok(())
}

/// The first record that `batch` revokes, if an observer has uploaded it as committed. A primary does that once its follower region
/// has been silent for long enough.
fn first_revoked_in_bucket<C>(
    partition: &Partition<C>,
    batch: &FetchedBatch<'_>,
) -> Result<Option<Offset>, FollowerError> {
    let marker = batch.producer_batch.as_ref().and_then(|it| it.marker);
    let Some(first) = marker.and_then(|marker| revoked_from(marker, batch.view.base_offset())) else { return Ok(None) };
    if partition.has_unaligned_manifest() {
        return Err(FollowerError::UnalignedManifest);
    }
    let first = Offset(first).max(partition.offsets.log_start());
    let is_ignored = marks::injected_bug!("region: keep the extents of revoked transactions");
    Ok((partition.has_uploaded_as_observer(first) && !is_ignored).then_some(first))
}

/// Collects the facts from which [`decide_batch`] decides whether the batch may continue the log.
fn compare_with_log<S: Storage>(
    store: &S,
    partition: &Partition<S::Chunk>,
    response: &PartitionData<'_>,
    batch: &FetchedBatch<'_>,
    last_epoch: LeaderEpoch,
    now: Now,
) -> IncomingBatch {
    let source = match partition.region.observer() {
        Some(_) => Source::Region { region_generation_start: partition.metadata.region_generation_start() },
        None => Source::Leader(partition.metadata.leader_epoch()),
    };

    // Only with replication between regions: a failover abort can make this replica delete its log and copy it again.
    // That is safe only if the batch is below the leader's high watermark, and so was committed without this replica.
    let failover_aborts_committed = !batch.is_log_fresh
        && batch.is_committed
        && batch.producer_batch.as_ref().is_some_and(|it| partition.is_failover_abort_of_committed(store, it));

    // Mirrored batches keep the offset gaps of their source cluster, so all in-sync replicas have the same gaps.
    // Nothing is compacted during a restore.
    let is_live_mirror = partition.rules.is_mirrored && partition.offsets.log_end().0 >= response.high_watermark;
    let is_gap_harmless = batch.is_log_fresh || is_live_mirror || partition.region.is_restoring();
    let gap = if is_gap_harmless { None } else { find_gap(store, partition, last_epoch, &batch.view, now.wall_ms) };

    IncomingBatch {
        source,
        leader_epoch: LeaderEpoch(batch.view.leader_epoch()),
        offsets: Offset(batch.view.base_offset())..Offset(batch.view.next_offset()),
        log_end: partition.offsets.log_end(),
        is_log_empty: partition.offsets.is_empty(),
        may_be_last_intact_copy: partition.metadata.may_be_last_intact_copy(),
        failover_aborts_committed,
        gap,
    }
}

/// Updates the log end offset and the producer state for a batch that storage has accepted.
fn record_append<C>(partition: &mut Partition<C>, batch: &FetchedBatch<'_>, now: Now) {
    let next_offset = batch.view.next_offset();
    partition.offsets.advance_log_end(Offset(next_offset));
    if let Some(follower) = partition.follower_mut() {
        follower.reset_backoff();
        if batch.is_log_fresh {
            follower.continue_fresh_copy(now.mono_ms);
        } else {
            follower.end_fresh_copy();
        }
    }

    // The follower needs the producer state to detect duplicates once it leads.
    if let Some(producer_batch) = &batch.producer_batch
        && !marks::injected_bug!("follower: track no producer state")
    {
        // A follower that is catching up appends old batches, so the time of this append must not delay producer eviction.
        if batch.is_committed {
            partition.producers.record_catch_up_end(next_offset);
        }
        partition.apply_producer_batch(producer_batch, batch.view.size_bytes(), now.wall_ms);
    }
}

/// Carries out any action other than an append. The rest of the response is discarded.
#[cold]
fn stop_appending<S: Storage>(
    store: &mut S,
    partition: &mut Partition<S::Chunk>,
    response: &PartitionData<'_>,
    batch: &IncomingBatch,
    action: BatchAction,
) -> Result<(), FollowerError> {
    let (name, index) = (partition.name.clone(), response.partition_index);
    let leader_start = Offset(response.log_start_offset.max(0));
    match action {
        BatchAction::Append => unreachable!("the caller appends"),
        BatchAction::RejectNewerEpoch => Err(FollowerError::Leader(ErrorCode::FencedLeaderEpoch)),
        BatchAction::RejectNewerRegionGeneration => Err(FollowerError::UnknownRegionGeneration),
        BatchAction::RestartAtBatch => truncate_fully(store, partition, batch.offsets.start, batch.log_end),
        BatchAction::RecopyMisaligned => truncate_fully(store, partition, leader_start, leader_start),
        BatchAction::RecopyAfterFailover => {
            tracing::warn!(
                "{name}-{index} is re-replicated: the other region has aborted a transaction that was committed here"
            );
            truncate_fully(store, partition, leader_start, leader_start)
        }
        BatchAction::RecopyOutdated | BatchAction::MoveOutdatedToStray => {
            marks::reached!("follower: a log was too old to resume from");
            let result = if action == BatchAction::MoveOutdatedToStray {
                Err(FollowerError::NeedsMoveToStray)
            } else {
                truncate_fully(store, partition, leader_start, leader_start)?;
                Ok(())
            };
            tracing::warn!(
                "{name}-{index} is re-replicated: it ends at offset {}, and after that its leader may have \
                 compacted tombstones or markers away (delete.retention.ms)",
                batch.log_end
            );
            result
        }
    }
}

/// Fails if the two logs differ below their ends, because one of them has dropped unreadable batches (a
/// [salvage](crate::partition::repair::salvage)).
pub(super) fn check_data_loss_epoch<C>(
    partition: &mut Partition<C>,
    response: &PartitionData<'_>,
    last_epoch: LeaderEpoch,
) -> Result<(), FollowerError> {
    let leader_data_loss_epoch = FetchHint::decode_data_loss_epoch(response);
    let is_comparable = partition.region.observer().is_none()
        && (leader_data_loss_epoch.is_some() || partition.metadata.supports_replica_reports());
    if !is_comparable || partition.adopt_data_loss_epoch(leader_data_loss_epoch, last_epoch) {
        return Ok(());
    }

    tracing::error!(
        "{}-{} differs from its leader's log, because an unclean election gave up unreadable batches. It is set aside with \
         whatever it has of them, in a directory that ends in -stray",
        partition.name,
        response.partition_index
    );
    partition.repair.record_loss(StrayReason { cause: Cause::Salvaged, offset: 0 });
    Err(FollowerError::NeedsMoveToStray)
}

/// Whether the local log is empty, or has been copied from this leader without a long pause since it was empty.
fn is_fresh_copy<C>(partition: &Partition<C>, now: Now) -> bool {
    let pause_ms_max = (partition.rules.delete_retention_ms.unsigned_abs() / 2).max(COPY_PAUSE_MS_MIN);
    let last_append_ms = partition.follower().and_then(|follower| follower.fresh_append_ms());
    partition.offsets.is_locally_empty() || last_append_ms.is_some_and(|ms| now.mono_ms < ms + pause_ms_max)
}

/// Whether the log that `batch` comes from may have compacted away a tombstone or a marker that this one needs.
pub(in crate::partition) fn may_have_missed_deletion<S: Storage>(
    store: &S,
    partition: &Partition<S::Chunk>,
    batch: &BatchView<'_>,
    wall_ms: i64,
) -> bool {
    find_gap(store, partition, partition.last_epoch(store), batch, wall_ms).is_some_and(|gap| gap.may_hide_deletion())
}

/// Detects offsets without records, as compaction leaves them, between the log end offset and the end of `batch`.
fn find_gap<S: Storage>(
    store: &S,
    partition: &Partition<S::Chunk>,
    last_epoch: LeaderEpoch,
    batch: &BatchView<'_>,
    wall_ms: i64,
) -> Option<CompactionGap> {
    if i64::from(batch.record_count()) >= batch.next_offset().saturating_sub(partition.offsets.log_end().0) {
        return None;
    }

    // A timestamp may be ahead of the time of its append by this much.
    let rules = &partition.rules;
    let skew_ms = if rules.log_append_time { CLOCK_SKEW_MS } else { rules.after_max_ms.max(CLOCK_SKEW_MS) };
    Some(CompactionGap {
        may_hide_failover_abort: region::generation_of(batch.leader_epoch()) > region::generation_of(last_epoch.0)
            && partition.producers.has_transactions(),
        log_age_ms: store.max_timestamp(partition.log).map(|(newest_ms, _)| wall_ms.saturating_sub(newest_ms)),
        safe_ages_ms: -skew_ms..rules.delete_retention_ms.saturating_sub(skew_ms),
    })
}
