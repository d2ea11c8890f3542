//! Checks the manifest against a replica's own log, before the replica relies on it.
//!
//! A replica reads the manifest only when a local segment is due for deletion and [may have been uploaded](super::upload_wait), when
//! it does not know its log start offset, when the last summary does not reach its local log, when a read finds that the
//! bucket lacks an offset, when it leads after an unclean election, when it lacks [producer state](super::producers),
//! or when a reassignment is about to delete other replicas.
//!
//! If the manifest really ends below the local log, the segments between them are lost. They are repaired from other
//! replicas. If none has them, only these offsets are declared lost and skipped. The log start offset stays, because
//! raising it would delete the whole remote tier.

use super::backoff::Backoff;
use super::epochs::epoch_at;
use super::upload_wait::UploadWait;
use super::{Tiering, TieringCall};
use crate::io::{LeaderEpoch, Offset};
use crate::partition::PartitionKey;
use crate::partition::replica::Partition;
use crate::partition::replica::status::Health;
use crate::partition::replicas::{Change, FollowUp};
use crate::store::Storage;
use std::ops::Range;
use tiering::request::{Failure, Operation, Request, Response};
use tiering::summary::Summary;

/// One replica's reads of its manifest.
#[derive(Debug, Default)]
pub(super) struct ManifestCheck {
    phase: Phase,
    backoff: Backoff,
    /// For the next request.
    next: DescribeCall,
    pub(super) upload_wait: UploadWait,
    /// The latest leader epoch in which the replica has seen a manifest since it opened.
    seen_epoch: LeaderEpoch,
    /// A read is due whatever the replica knows already.
    is_required: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Idle,
    Scheduled,
    InFlight,
}

/// A read of the manifest.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DescribeCall {
    /// Before the request was sent, a repair found that no other replica has local records below this offset. They may have deleted
    /// them because they are uploaded, so only a later manifest can prove a loss.
    peers_start: Option<Offset>,
    /// The leader epoch in which it was sent.
    leader_epoch: LeaderEpoch,
}

/// The part of a replica's state that a summary is checked against.
#[derive(Clone, Copy, Debug)]
struct OwnLog {
    log_start: Offset,
    local_start: Offset,
    high_watermark: Offset,
    durable: Offset,
    /// The sequence and the tiered end of the last accepted summary.
    accepted: (u64, Offset),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// The manifest has the replica's records from `log_start` up to `verified_end`. The older ones were deleted.
    Accept { log_start: Offset, verified_end: Offset },
    /// The replica has seen a later manifest. The response is stale, or this is not the same bucket.
    Outdated,
    /// The manifest or the log has records that an unclean leader election has dropped.
    Diverged,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GapAction {
    Repair,
    /// Declare the part of the gap below this offset lost.
    GiveUp(Offset),
}

impl<S: Storage> Tiering<'_, S> {
    /// Verifies a summary that was just obtained, and saves it. Once that is durable, local retention may delete what it covers.
    /// Returns false if it is outdated or diverges from the log, or if the log is being truncated.
    pub(super) fn accept_summary(&mut self, key: PartitionKey, summary: Summary) -> bool {
        let is_accepted = matches!(self.apply_summary(key, summary), Some(Verdict::Accept { .. }));
        if is_accepted && let Some(partition) = self.replicas.table.get_mut(&key) {
            partition.record_manifest_seen(partition.metadata.leader_epoch());
        }
        self.check_manifest_if_needed(key);
        is_accepted
    }

    /// Handles storage's event that a segment is due for local deletion, but is not known to be uploaded.
    pub(super) fn handle_upload_hold_reached(&mut self, key: PartitionKey) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        let (epoch, durable) = (partition.metadata.leader_epoch(), partition.offsets.durable());
        // A read that is in flight may be older than the evidence. Storage repeats the event at its next retention check.
        let Some(remote) = partition.tiered_mut().filter(|it| it.check.phase == Phase::Idle && !it.is_raising_hold())
        else {
            return;
        };
        let unconfirmed = remote.confirmed_end..Offset(remote.summary().map_or(0, |summary| summary.offsets.end));
        if remote.check.upload_wait.begin_read(epoch, unconfirmed, durable) {
            self.check_manifest(key);
        }
    }

    /// A repair has found that no other replica has local records below `peers_start`.
    pub(super) fn check_manifest_for_lost_segments(&mut self, key: PartitionKey, peers_start: Offset) {
        if let Some(remote) = self.replicas.table.get_mut(&key).and_then(Partition::tiered_mut) {
            remote.check.next.peers_start = Some(peers_start);
            self.check_manifest(key);
        }
    }

    /// The replica may have become the leader.
    pub(super) fn check_manifest_after_unclean_election(&mut self, key: PartitionKey) {
        if self.bucket.has_replica(key)
            && self.replicas.table.get(&key).is_some_and(Partition::may_have_missed_deletions)
        {
            self.check_manifest(key);
        }
    }

    /// Reads the manifest as soon as the backoff allows, unless that is under way.
    pub(super) fn check_manifest(&mut self, key: PartitionKey) {
        let Some(partition) = self.replicas.table.get_mut(&key).filter(|it| it.status.health() != Health::LoadFailed)
        else {
            return;
        };
        let leader_epoch = partition.metadata.leader_epoch();
        let Some(remote) = partition.tiered_mut().filter(|remote| remote.check.phase == Phase::Idle) else { return };

        if !self.bucket.settings.has_bucket {
            if remote.check.backoff.extend(self.replicas.now_ms) {
                tracing::warn!(
                    "{}-{} is tiered, but this broker has no remote.log.storage.url. It keeps its local segments, and cannot \
                     serve older records",
                    partition.name,
                    key.index
                );
            }
        } else if remote.check.backoff.until_ms() > self.replicas.now_ms {
            remote.check.phase = Phase::Scheduled;
            self.state.manifest_checks.insert((remote.check.backoff.until_ms(), key));
        } else {
            remote.check.phase = Phase::InFlight;
            let call = TieringCall::Describe(DescribeCall { leader_epoch, ..std::mem::take(&mut remote.check.next) });
            let request = Request::Partition(remote.id().clone(), Operation::Describe);
            self.send(request, call);
        }
    }

    /// Reads the manifest if the replica does not know its log start offset, or has a gap that no repair is dealing with.
    pub(super) fn check_manifest_if_needed(&mut self, key: PartitionKey) {
        let Some(partition) = self.replicas.table.get(&key) else { return };
        let Some(remote) = partition.tiered() else { return };
        let has_unexplained_gap = partition.remote_end() < partition.offsets.local_start_before_loss();
        let doubts_log_start = !remote.is_log_start_known() || partition.may_have_missed_deletions();
        if doubts_log_start
            || has_unexplained_gap
            || remote.check.is_required
            || remote.check.next.peers_start.is_some()
        {
            self.check_manifest(key);
        }
    }

    /// Reads the manifest until that succeeds.
    pub(super) fn require_manifest(&mut self, key: PartitionKey) {
        if let Some(remote) = self.replicas.table.get_mut(&key).and_then(Partition::tiered_mut) {
            remote.check.is_required = true;
            self.check_manifest(key);
        }
    }

    /// A request that has followed a read of the manifest has failed, so both are repeated after a backoff.
    pub(super) fn retry_from_manifest(&mut self, key: PartitionKey) {
        if let Some(remote) = self.replicas.table.get_mut(&key).and_then(Partition::tiered_mut) {
            remote.check.backoff.extend(self.replicas.now_ms);
        }
        self.require_manifest(key);
    }

    pub(super) fn handle_manifest_check_due(&mut self, key: PartitionKey) {
        let remote = self.replicas.table.get_mut(&key).and_then(|partition| partition.remote.as_mut());
        if let Some(remote) = remote.filter(|remote| remote.check.phase == Phase::Scheduled) {
            remote.check.phase = Phase::Idle;
            self.check_manifest(key);
        }
    }

    pub(super) fn handle_manifest(&mut self, key: PartitionKey, call: DescribeCall, result: Result<Response, Failure>) {
        let mut verdict = None;
        let outcome = match result {
            Ok(Response::Summary(summary)) => {
                match self.apply_summary(key, summary).inspect(|it| verdict = Some(*it)) {
                    Some(Verdict::Accept { .. }) => Ok(()),
                    Some(Verdict::Outdated) => {
                        Err("it is older than one that this replica has seen. Check remote.log.storage.url".to_owned())
                    }
                    Some(Verdict::Diverged) => Err("its leader epochs differ from those of the log".to_owned()),
                    None => Err("the log is being truncated".to_owned()),
                }
            }
            Ok(_) => Err("the response is not a summary".to_owned()),
            Err(failure) => Err(failure.to_string()),
        };
        if outcome.is_ok() {
            self.handle_gap(key, call.peers_start);
        }

        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        if matches!(verdict, Some(Verdict::Accept { .. } | Verdict::Diverged)) {
            partition.record_manifest_seen(call.leader_epoch);
        }
        let is_settled = outcome.is_ok() && partition.is_remote_tier_confirmed();
        let Some(remote) = &mut partition.remote else { return };
        remote.check.phase = Phase::Idle;
        // A failed read is repeated. A manifest that has diverged stays as it is until the leader writes it.
        if matches!(verdict, None | Some(Verdict::Outdated)) {
            remote.check.upload_wait.forget_read();
        }
        if is_settled {
            let ManifestCheck { upload_wait, seen_epoch, .. } = remote.check;
            remote.check = ManifestCheck { upload_wait, seen_epoch, ..ManifestCheck::default() };
        } else if remote.check.backoff.extend(self.replicas.now_ms)
            && let Err(reason) = outcome
        {
            tracing::warn!("{}-{} cannot use its manifest yet: {reason}", partition.name, key.index);
        }
        self.check_manifest_if_needed(key);
    }

    /// Returns `None` if the replica cannot verify the summary now.
    fn apply_summary(&mut self, key: PartitionKey, summary: Summary) -> Option<Verdict> {
        let partition = self.replicas.table.get_mut(&key).filter(|partition| !partition.status.is_truncating())?;
        let (offsets, remote) = (partition.offsets, partition.remote.as_deref()?);
        let (is_enabled, was_start_known) = (remote.config.is_enabled, remote.is_log_start_known());
        let own = OwnLog {
            log_start: offsets.log_start(),
            local_start: offsets.local_start(),
            high_watermark: offsets.high_watermark(),
            durable: offsets.durable(),
            accepted: remote.summary().map_or((0, Offset(0)), |last| (last.sequence, Offset(last.offsets.end))),
        };
        // Once tiering is disabled, the summary only describes what is left to delete.
        let verdict = if is_enabled {
            check_summary(&summary, &own, |offset| partition.epoch_at(self.replicas.store, offset))
        } else {
            Verdict::Accept { log_start: own.log_start, verified_end: Offset(0) }
        };

        if verdict == Verdict::Outdated && summary.sequence == 0 {
            self.bucket.health.handle_missing_manifest(&partition.name, key.index, self.replicas.now_ms);
        }

        // If the manifest has no records, the whole log is local.
        let log_start = match verdict {
            Verdict::Outdated => return Some(verdict),
            _ if !was_start_known && summary.offsets.is_empty() => offsets.local_start_before_loss(),
            Verdict::Accept { log_start, .. } => log_start,
            Verdict::Diverged if was_start_known && !partition.may_have_missed_deletions() => return Some(verdict),
            Verdict::Diverged => Offset(summary.offsets.start).min(own.local_start),
        };

        let remote = partition.remote.as_deref_mut()?;
        remote.file.is_log_start_known = true;
        if let Verdict::Accept { verified_end, .. } = verdict {
            (remote.file.verified_end, remote.confirmed_end) = (verified_end, verified_end);
            remote.file.summary = Some(summary);
        }
        if is_enabled && log_start > own.log_start {
            self.replicas.advance_log_start(key, log_start.0);
        }

        let partition = self.replicas.table.get_mut(&key)?;
        partition.save_remote_state(self.replicas.store);
        if is_enabled {
            let remote_end = partition.remote_end();
            self.replicas.advance_lost_segments_start(key, remote_end);
            self.complete_producers(key);
        }
        Some(verdict)
    }

    /// Acts on the offsets between the manifest that was just accepted and the local log, if there are any.
    fn handle_gap(&mut self, key: PartitionKey, peers_start: Option<Offset>) {
        let Some(partition) = self.replicas.table.get_mut(&key).filter(|it| it.tiered().is_some()) else { return };
        let gap = partition.remote_end()..partition.offsets.local_start();
        // The backup's journal is a peer too.
        let has_peers = (self.replicas.has_peers && partition.metadata.is_replicated()) || partition.is_backed_up();
        match decide_gap(&gap, has_peers, peers_start) {
            Some(GapAction::Repair) if partition.offsets.lost_segments_start() != Some(gap.start) => {
                self.replicas.store.set_missing_start(partition.log, Some(gap.start.0));
                partition.load_missing_start(self.replicas.store, key.index);
                self.replicas.follow_up(FollowUp::Report(key, Change::MayBeDamaged));
            }
            Some(GapAction::GiveUp(end)) => self.give_up_gap(key, gap.start..end),
            Some(GapAction::Repair) | None => {}
        }
    }

    fn give_up_gap(&mut self, key: PartitionKey, gap: Range<Offset>) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        marks::reached!("tiering: records between the tiers were given up");
        tracing::error!(
            "{}-{}: the records {} to {} are lost. Their segment files are missing, and neither the bucket nor another replica \
             has them. Consumers skip them",
            partition.name,
            key.index,
            gap.start,
            gap.end.0 - 1
        );
        partition.repair.start_over();

        if gap.start == partition.offsets.log_start() {
            self.replicas.advance_log_start(key, gap.end.0);
        } else if let Some(remote) = partition.tiered_mut() {
            remote.lost = Some(remote.lost.as_ref().map_or(gap.start, |lost| lost.start)..gap.end);
            self.replicas.advance_lost_segments_start(key, gap.end);
            self.replicas.wake_delayed_fetches(key);
        }
    }
}

impl<C> Partition<C> {
    /// The field `LastStableOffset` of a response to a follower. Only stable records are uploaded, so the tiered end is a lower
    /// bound of that offset.
    #[inline]
    pub(in crate::partition) fn tiered_end_for_followers(&self) -> Offset {
        self.tiered().map_or(Offset::MAX, |remote| remote.file.verified_end).min(self.last_stable_offset())
    }

    /// A follower has got [`Partition::tiered_end_for_followers`] from its leader.
    #[inline]
    pub(in crate::partition) fn record_leader_tiered_end(&mut self, tiered_end: Offset) {
        if let Some(remote) = self.tiered_mut() {
            remote.check.upload_wait.handle_report(tiered_end);
        }
    }

    /// Whether a manifest that was read since this replica opened has all records below the local log.
    pub(in crate::partition) fn is_remote_tier_confirmed(&self) -> bool {
        self.tiered().is_none_or(|remote| {
            let end = self.skip_tier_gap(remote.confirmed_end.max(self.offsets.log_start()));
            remote.is_log_start_known() && end >= self.offsets.local_start()
        })
    }

    /// Whether this leader was elected uncleanly, and has not seen the manifest since. Its predecessors may have deleted records
    /// that it takes to be in the bucket. It must learn that before it sets the manifest aside, or they would look lost.
    pub(super) fn may_have_missed_deletions(&self) -> bool {
        self.tiered().is_some_and(|remote| {
            let uploaded_epoch = remote.summary().and_then(|it| it.epochs.last()).map_or(-1, |last| last.epoch);
            self.status.is_leader()
                && self.offsets.log_start() < self.offsets.local_start()
                && self.metadata.has_unclean_election_after(remote.check.seen_epoch.max(LeaderEpoch(uploaded_epoch)))
        })
    }

    fn record_manifest_seen(&mut self, leader_epoch: LeaderEpoch) {
        if let Some(remote) = self.tiered_mut() {
            remote.check.seen_epoch = remote.check.seen_epoch.max(leader_epoch);
            remote.check.is_required = false;
        }
    }

    /// Every offset below this one is deleted, in the bucket, or declared lost.
    pub(super) fn remote_end(&self) -> Offset {
        let verified_end = self.tiered().map_or(Offset(0), |remote| remote.file.verified_end);
        self.skip_tier_gap(verified_end.max(self.offsets.log_start()))
    }
}

/// Checks a summary against the replica's log. Two logs that have the same leader epoch at one offset are equal up to
/// there. So it is enough to compare the last offset that both have.
fn check_summary(summary: &Summary, own: &OwnLog, own_epoch_at: impl FnOnce(Offset) -> Option<i32>) -> Verdict {
    // An older manifest is acceptable once the log no longer needs any record of the newer one.
    let (accepted_sequence, accepted_end) = own.accepted;
    if summary.sequence < accepted_sequence && accepted_end > own.log_start {
        return Verdict::Outdated;
    }

    let (start, end) = (Offset(summary.offsets.start), Offset(summary.offsets.end).min(own.durable));
    // A resume sets nothing aside for a difference among deleted records, so rejecting that would stop the uploads for good.
    if start.max(own.log_start) < end {
        let last = Offset(end.0 - 1);
        let (own_epoch, is_local) = (own_epoch_at(last), last >= own.local_start);
        if (is_local || own_epoch.is_some()) && own_epoch != epoch_at(&summary.epochs, last) {
            return Verdict::Diverged;
        }
        // The manifest matches the log, and its log start offset was durable on all in-sync replicas.
        if is_local {
            return Verdict::Accept { log_start: start.min(own.high_watermark), verified_end: end };
        }
    }
    // The manifest cannot be compared with any local record, so it is accepted only below the local log.
    Verdict::Accept { log_start: start.min(own.local_start), verified_end: end.min(own.local_start) }
}

/// See [`DescribeCall`] for `peers_start`.
fn decide_gap(gap: &Range<Offset>, has_peers: bool, peers_start: Option<Offset>) -> Option<GapAction> {
    match peers_start {
        _ if gap.is_empty() => None,
        _ if !has_peers => Some(GapAction::GiveUp(gap.end)),
        Some(start) if start > gap.start => Some(GapAction::GiveUp(start.min(gap.end))),
        Some(_) | None => Some(GapAction::Repair),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tiering::summary::EpochStart;

    #[test]
    fn summaries_are_judged() {
        use Verdict::{Diverged, Outdated};
        let accept = |start, end| Verdict::Accept { log_start: Offset(start), verified_end: Offset(end) };
        let own = OwnLog {
            log_start: Offset(10),
            local_start: Offset(50),
            high_watermark: Offset(70),
            durable: Offset(80),
            accepted: (5, Offset(50)),
        };
        let deleted = OwnLog { log_start: Offset(50), ..own };

        // The replica knows only its local epoch, 3. The manifest has one epoch.
        for (sequence, offsets, epoch, own, expected) in [
            (6, 10..60, 3, own, accept(10, 60)),
            (5, 10..50, 2, own, accept(10, 50)),
            (6, 10..60, 4, own, Diverged),
            // The replica lags, so only what it has is verified.
            (6, 10..200, 3, own, accept(10, 80)),
            (6, 10..200, 2, own, Diverged),
            // The manifest ends below the local log.
            (6, 10..40, 2, own, accept(10, 40)),
            // A higher log start offset deletes local records only if they match the manifest and are committed.
            (6, 55..60, 3, own, accept(55, 60)),
            (6, 75..90, 3, own, accept(70, 80)),
            (6, 90..99, 9, own, accept(50, 50)),
            (6, 60..60, 9, own, accept(50, 50)),
            // The wrong bucket has no manifest, which must not look like a loss.
            (0, 0..0, 0, own, Outdated),
            (0, 0..0, 0, deleted, accept(0, 0)),
        ] {
            let epochs = vec![EpochStart { epoch, start: offsets.start }];
            let summary = Summary { sequence, offsets, epochs, ..Summary::default() };
            assert_eq!(check_summary(&summary, &own, |offset| (offset.0 >= 50).then_some(3)), expected, "{summary:?}");
        }
    }

    #[test]
    fn a_gap_is_given_up_only_as_far_as_no_peer_has_it() {
        use GapAction::{GiveUp, Repair};
        for (start, has_peers, peers_start, expected) in [
            (50, false, None, None),
            (60, true, Some(70), None),
            (30, false, None, Some(GiveUp(Offset(50)))),
            (30, true, None, Some(Repair)),
            (30, true, Some(30), Some(Repair)),
            (30, true, Some(40), Some(GiveUp(Offset(40)))),
            (30, true, Some(90), Some(GiveUp(Offset(50)))),
        ] {
            let action = decide_gap(&(Offset(start)..Offset(50)), has_peers, peers_start.map(Offset));
            assert_eq!(action, expected, "{start} {has_peers} {peers_start:?}");
        }
    }
}
