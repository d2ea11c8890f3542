//! Restarts a local log at the end of an extent: the counterpart of Kafka's `TierStateMachine`.
//!
//! 1. A follower's fetch gets OFFSET_MOVED_TO_TIERED_STORAGE, and its fetcher obtains the leader's local log start offset.
//! 2. The bucket supplies the next end of an extent, with the leader epochs and the producer state there.
//! 3. That restart point is added to the state file, beside the old state.
//! 4. Once the file is durable, storage truncates the log fully and starts it at that offset.
//! 5. The restart point replaces the old state. The next fetch has its last epoch, which the leader validates.
//!
//! After a crash, the first offset of the local log determines which of the two states applies. Until step 4 the follower keeps fetching,
//! so after any failure its next error starts over.
//!
//! The leader's oldest local segment is the next that it deletes, so local retention may overtake the new log before its first fetch.
//! The follower then restarts without a backoff, and at the tiered end, which stays local the longest.

use super::epochs::epoch_at;
use super::file::{InitialProducers, RestartPoint, StateFile};
use super::{Tiering, TieringCall};
use crate::io::{LeaderEpoch, Offset};
use crate::limits::SNAPSHOT_BYTES_MAX;
use crate::partition::producers::Producers;
use crate::partition::replica::Partition;
use crate::partition::replica::snapshots::ProducerSnapshots;
use crate::partition::{PartitionKey, snapshot};
use crate::store::{LogId, Storage};
use tiering::request::{Failure, Operation, Request, Response, Resumed};
use tiering::summary::Summary;

/// The progress of a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Restart {
    Idle,
    /// Step 2.
    Searching,
    /// Step 3.
    Saving(LogPosition),
    /// Step 4.
    Truncating,
}

/// A restart is abandoned if either field has changed since it began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogPosition {
    leader_epoch: LeaderEpoch,
    log_end: Offset,
}

/// A follower's search for its restart point.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FollowerStartCall {
    position: LogPosition,
    leader_local_start: Offset,
}

/// Why a restart point cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum UnusablePoint {
    #[error("the manifest does not reach offset {0}")]
    TooLow(Offset),
    #[error("the manifest is from a later leader epoch")]
    NewerEpoch,
    #[error(transparent)]
    Producers(#[from] snapshot::SnapshotError),
}

/// The producer snapshot with which a recovered log was restarted or truncated, and its offset. It is used until storage has its
/// own snapshot.
pub(in crate::partition) fn initial_snapshot(store: &impl Storage, log: LogId) -> Option<(i64, Vec<u8>)> {
    let mut file = StateFile::decode(store.remote_state(log)?)?;
    let bounds = store.offsets(log);
    file.resolve_restart(Offset(bounds.local_start), Offset(bounds.end));
    file.initial_producers.map(|producers| (producers.offset.0, producers.snapshot))
}

impl<S: Storage> Tiering<'_, S> {
    /// A follower's next records are only in the bucket, because its leader's local log begins at `leader_local_start`.
    pub(super) fn restart_from_remote_tier(&mut self, key: PartitionKey, leader_local_start: Offset) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        let (position, is_empty) = (partition.log_position(), partition.offsets.is_empty());
        let has_local_records = partition.offsets.local_start() < position.log_end;
        if !partition.may_follow_tier() || leader_local_start <= position.log_end {
            return;
        }
        if !self.bucket.settings.has_bucket {
            // Without a bucket, `check_manifest` only logs a warning.
            return self.check_manifest(key);
        }
        let Some(remote) = partition.tiered_mut() else { return };
        if remote.restart != Restart::Idle || self.replicas.now_ms < remote.restart_backoff.until_ms() {
            return;
        }

        remote.restart = Restart::Searching;
        let starts_at_tiered_end =
            if is_empty { self.bucket.settings.follower_starts_at_tiered_end } else { !has_local_records };
        let at_least = (!starts_at_tiered_end).then_some(leader_local_start.0);
        let request = Request::Partition(remote.id().clone(), Operation::FindFollowerStart { at_least });
        self.send(request, TieringCall::FollowerStart(FollowerStartCall { position, leader_local_start }));
    }

    /// Makes a leader with a wholly empty log continue at the end of the manifest, as after the unclean election of a new replica.
    /// Returns whether that has begun. It is abandoned if a record is appended first.
    pub(super) fn adopt_manifest(&mut self, key: PartitionKey, resumed: Resumed) -> bool {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return false };
        if partition.check_leader(-1).is_err()
            || !partition.offsets.is_empty()
            || partition.is_restarting_at_tiered_offset()
        {
            return false;
        }
        let lowest = Offset(partition.offsets.log_end().0 + 1);
        partition.begin_restart(self.replicas.store, resumed, lowest).is_ok()
            && partition.is_restarting_at_tiered_offset()
    }

    pub(super) fn handle_follower_start(
        &mut self,
        key: PartitionKey,
        call: FollowerStartCall,
        result: Result<Response, Failure>,
    ) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        // The leader has uploaded records, so a missing manifest means that it uses a different bucket.
        if matches!(&result, Ok(Response::Resumed(resumed)) if resumed.summary.sequence == 0) {
            self.bucket.health.handle_missing_manifest(&partition.name, key.index, self.replicas.now_ms);
        }

        let is_current =
            partition.may_follow_tier() && partition.may_restart() && partition.log_position() == call.position;
        let was_empty = partition.offsets.is_empty();
        let Some(remote) = partition.tiered_mut().filter(|remote| remote.restart == Restart::Searching) else { return };

        remote.restart = Restart::Idle;
        let result = match result {
            Ok(Response::Resumed(resumed)) if is_current => partition
                .begin_restart(self.replicas.store, resumed, call.leader_local_start)
                .map_err(|it| it.to_string()),
            Ok(_) => Ok(()),
            Err(failure) => Err(failure.to_string()),
        };

        // Until it has corrected the manifest, the leader may reject each new log, which empties it again. So an empty log backs off
        // after a success too. Any other log has passed the leader's validation, and each of its restarts is at a higher offset.
        if (was_empty || result.is_err())
            && partition.tiered_mut().is_some_and(|remote| remote.restart_backoff.extend(self.replicas.now_ms))
            && let Err(reason) = result
        {
            tracing::warn!("{}-{} cannot start at its leader's local log yet: {reason}", partition.name, key.index);
        }
    }

    /// The state file is durable. Truncates the log if a restart was waiting for that.
    pub(super) fn continue_restart(&mut self, key: PartitionKey) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        let may_truncate_tail = partition.region.may_truncate_tail();
        let (position, may_restart) = (partition.log_position(), partition.may_restart());
        let Some(remote) = partition.remote.as_deref_mut() else { return };
        let (Restart::Saving(began_at), Some(point)) = (remote.restart, &remote.file.restart) else { return };

        let offset = point.producers.offset;
        if may_restart
            && began_at == position
            && (offset > position.log_end || may_truncate_tail)
            && let Ok(producers) = snapshot::decode(&point.producers.snapshot)
            && self.replicas.store.truncate_fully_and_start_at(partition.log, offset.0).is_ok()
        {
            marks::reached!("tiering: a log restarted at the end of an extent");
            tracing::info!(
                "{}-{} restarts at offset {offset}; older records are in the bucket",
                partition.name,
                key.index
            );
            remote.restart = Restart::Truncating;
            partition.status.begin_truncation();
            partition.offsets.begin_full_truncation(offset);
            partition.producers.replace(producers);
            partition.producers.transactions.advance_high_watermark(offset.0);
            partition.snapshots = ProducerSnapshots::default();
        } else {
            (remote.restart, remote.file.restart) = (Restart::Idle, None);
            partition.save_remote_state(self.replicas.store);
        }
    }
}

impl<C> Partition<C> {
    /// Whether the local log is about to be replaced.
    pub(in crate::partition) fn is_restarting_at_tiered_offset(&self) -> bool {
        self.tiered().is_some_and(|remote| matches!(remote.restart, Restart::Saving(_) | Restart::Truncating))
    }

    /// Whether step 2 is in flight.
    pub(in crate::partition) fn is_searching_restart_point(&self) -> bool {
        self.tiered().is_some_and(|remote| remote.restart == Restart::Searching)
    }

    /// Saves the producer state at `offset`, to which storage is about to truncate the log. That may delete all snapshots, and
    /// recovery cannot rebuild the producers of uploaded records from the local log.
    pub(in crate::partition) fn save_producers_for_truncation(&mut self, store: &mut impl Storage, offset: Offset) {
        let (log_start, local_start) = (self.offsets.log_start(), self.offsets.local_start());
        let Some(remote) = self.remote.as_deref_mut().filter(|remote| remote.config.is_enabled) else { return };
        let saved = &mut remote.file.initial_producers;
        if log_start == local_start || saved.as_ref().is_some_and(|it| (local_start..=offset).contains(&it.offset)) {
            return;
        }

        let mut producers = self.producers.clone();
        producers.truncate_to(offset.0);
        let snapshot = snapshot::encode(&producers);
        // Recovery limits the size of the file, which may also have the snapshot of a restart point.
        *saved = (snapshot.len() <= SNAPSHOT_BYTES_MAX / 4).then_some(InitialProducers { offset, snapshot });
        self.save_remote_state(store);
    }

    /// Storage is about to empty the log and start it at `log_start`. Without a restart point, a crash before the next write of the
    /// file would make the offsets in between look like missing segments.
    pub(in crate::partition) fn save_start_for_truncation(&mut self, store: &mut impl Storage, log_start: Offset) {
        let is_raised = log_start > self.offsets.local_start();
        let Some(remote) = self.tiered_mut().filter(|_| is_raised) else { return };
        let producers = InitialProducers { offset: log_start, snapshot: snapshot::encode(&Producers::default()) };
        remote.file.restart = Some(RestartPoint { log_start, summary: Summary::default(), producers });
        remote.restart = Restart::Truncating;
        self.save_remote_state(store);
    }

    /// Adapts the remote state to the offsets that were just reloaded from storage, after a truncation or a recovery.
    pub(in crate::partition) fn reload_remote_state(&mut self, store: &mut impl Storage) {
        let Some(remote) = self.remote.as_deref_mut().filter(|remote| remote.config.is_enabled) else { return };
        let (local_start, log_end) = (self.offsets.local_start(), self.offsets.log_end());

        let is_restarted = remote.file.restart.as_ref().is_some_and(|point| point.producers.offset == local_start);
        if remote.restart == Restart::Truncating && is_restarted {
            remote.file.resolve_restart(local_start, log_end);
            (remote.confirmed_end, remote.lost) = (local_start, None);
            self.offsets.set_tiered_start(remote.file.log_start);
        } else if self.offsets.is_empty() {
            // The old log may have diverged, so its remote state is discarded.
            remote.file = StateFile { enabled_at: remote.file.enabled_at, ..StateFile::default() };
            (remote.confirmed_end, remote.lost) = (Offset(0), None);
        } else {
            remote.file.verified_end = remote.file.verified_end.min(log_end);
            remote.confirmed_end = remote.confirmed_end.min(log_end);
            // Storage deletes its snapshots with the last local record, and could not rebuild the state from the log.
            if local_start == log_end {
                let producers = InitialProducers { offset: log_end, snapshot: snapshot::encode(&self.producers) };
                remote.file.initial_producers = Some(producers);
            }
        }

        remote.check.upload_wait.forget_read();
        (remote.file.restart, remote.aligned_epoch) = (None, None);
        if remote.restart != Restart::Searching {
            remote.restart = Restart::Idle;
        }
        self.save_remote_state(store);
    }

    /// Step 3. The new log must not start below `lowest`.
    pub(super) fn begin_restart(
        &mut self,
        store: &mut impl Storage,
        resumed: Resumed,
        lowest: Offset,
    ) -> Result<(), UnusablePoint> {
        let position = self.log_position();
        let point = restart_point(resumed, lowest, self.offsets.log_start(), position.leader_epoch)?;
        // A crash in step 4 may leave any prefix of the old log, without its snapshots.
        self.save_producers_for_truncation(store, self.offsets.local_start());
        if let Some(remote) = self.tiered_mut() {
            (remote.restart, remote.file.restart) = (Restart::Saving(position), Some(point));
            self.save_remote_state(store);
        }
        Ok(())
    }

    /// Whether the replica takes its records from another log: a leader's, or the bucket's after an unclean election.
    fn may_follow_tier(&self) -> bool {
        !self.status.is_leader() || self.status.is_catching_up()
    }

    fn may_restart(&self) -> bool {
        self.is_serving() || (self.status.is_catching_up() && !self.status.is_truncating())
    }

    pub(super) fn log_position(&self) -> LogPosition {
        LogPosition { leader_epoch: self.metadata.leader_epoch(), log_end: self.offsets.log_end() }
    }
}

/// Validates what the bucket has returned. `log_start` and `leader_epoch` are those of the replica.
fn restart_point(
    Resumed { summary, offset, producers }: Resumed,
    lowest: Offset,
    log_start: Offset,
    leader_epoch: LeaderEpoch,
) -> Result<RestartPoint, UnusablePoint> {
    let offset = Offset(offset);
    if offset < lowest || offset.0 > summary.offsets.end {
        return Err(UnusablePoint::TooLow(lowest));
    }
    if epoch_at(&summary.epochs, Offset(offset.0 - 1)) > Some(leader_epoch.0) {
        return Err(UnusablePoint::NewerEpoch);
    }

    let has_producers = !producers.is_empty() && !marks::injected_bug!("tiering: restart a log without its producers");
    let snapshot = if has_producers { producers } else { snapshot::encode(&Producers::default()) };
    snapshot::decode(&snapshot)?;
    let log_start = log_start.max(Offset(summary.offsets.start)).min(offset);
    Ok(RestartPoint { log_start, summary, producers: InitialProducers { offset, snapshot } })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tiering::summary::EpochStart;

    #[test]
    fn restart_points_are_validated() {
        use UnusablePoint::{NewerEpoch, TooLow};
        let malformed = UnusablePoint::Producers(snapshot::SnapshotError::Version { got: 9 });

        // The manifest has the offsets 10 to 99. The leader is in epoch 4, and its local log begins at 50.
        for (offset, producers, own_start, expected) in [
            (50, vec![], 0, Ok(10)),
            (80, snapshot::encode(&Producers::default()), 20, Ok(20)),
            (49, vec![], 0, Err(TooLow(Offset(50)))),
            (101, vec![], 0, Err(TooLow(Offset(50)))),
            (81, vec![], 0, Err(NewerEpoch)),
            (50, vec![9], 0, Err(malformed)),
        ] {
            let epochs = vec![EpochStart { epoch: 4, start: 10 }, EpochStart { epoch: 5, start: 80 }];
            let summary = Summary { sequence: 1, offsets: 10..100, epochs, ..Summary::default() };
            let point =
                restart_point(Resumed { summary, offset, producers }, Offset(50), Offset(own_start), LeaderEpoch(4));
            assert_eq!(point.map(|point| point.log_start.0), expected, "{offset}");
        }
    }
}
