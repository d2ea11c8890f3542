//! What a follower does with a fetch response, as pure functions of a few facts.
//!
//! [`classify_response`] comes first. A divergence then goes to [`decide_truncation`], and each batch of any other successful
//! response to [`decide_batch`].
//!
//! Region generations and failover aborts occur only with replication between regions. The [parent module](super) defines them.

use crate::io::{LeaderEpoch, Offset};
use crate::metadata::region;
use protocol::ErrorCode;
use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResponseKind {
    /// The logs match up to the fetch offset. The response may have no batches.
    Records,
    /// The logs match at most up to the end of `epoch`, which in the leader's log is `end_offset`.
    Diverged {
        epoch: LeaderEpoch,
        end_offset: Offset,
    },
    Error(ErrorCode),
}

/// `last_epoch` is that of the follower's last batch. `source_epoch` is an observer's leader epoch in the other region.
pub(super) fn classify_response(
    error_code: i16,
    diverging_epoch: (LeaderEpoch, Offset),
    last_epoch: LeaderEpoch,
    source_epoch: Option<LeaderEpoch>,
) -> ResponseKind {
    let (epoch, end_offset) = match source_epoch {
        // The other region cannot compare batches from a later leader epoch than its own, which this region wrote.
        // They all diverge, whatever it responds.
        Some(source_epoch) if source_epoch < last_epoch => (source_epoch, Offset::MAX),
        _ if error_code != ErrorCode::None.code() => {
            return ResponseKind::Error(error_code.try_into().unwrap_or(ErrorCode::UnknownServerError));
        }
        _ => diverging_epoch,
    };

    if epoch.0 < 0 {
        ResponseKind::Records
    } else if end_offset.0 < 0 {
        ResponseKind::Error(ErrorCode::UnknownLeaderEpoch)
    } else {
        ResponseKind::Diverged { epoch, end_offset }
    }
}

/// A follower's log that has diverged from its leader's.
#[derive(Clone, Copy, Debug)]
pub(super) struct Divergence {
    /// The first offset at which the logs may differ. It is not below `log_start`.
    pub(super) offset: Offset,
    /// The last leader epoch that the logs may share.
    pub(super) common_epoch: LeaderEpoch,
    /// The leader epoch of the follower's last batch.
    pub(super) last_epoch: LeaderEpoch,
    pub(super) log_start: Offset,
    pub(super) high_watermark: Offset,
    /// Records below this offset may have superseded older ones in a compaction.
    pub(super) compacted_end: Offset,
    /// The log end offset after recovery, if the replica has not been in the ISR since.
    pub(super) unconfirmed_end: Option<Offset>,
    /// There was an unclean election after `last_epoch`, or the metadata cannot rule one out.
    pub(super) may_follow_unclean_election: bool,
    /// An aborted transaction begins below `offset`, and has its marker at or above it.
    pub(super) splits_aborted_transaction: bool,
    /// This cluster follows another region, or once did.
    pub(super) has_followed_region: bool,
    /// The partition is read-only, because its records come from another region.
    pub(super) is_read_only: bool,
    /// The whole log can be moved to a `-stray` directory. The controller must first learn that the replica has lost its log, which
    /// takes directory assignments (KIP-858).
    pub(super) can_move_to_stray: bool,
    pub(super) allows_unclean_election: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Truncation {
    /// Truncate, and delete the tail. It was never committed, or the region is read-only and follows another.
    Discard,
    /// Truncate, and keep the tail in a stray directory, because it may have been acknowledged.
    KeepTruncated,
    /// The leader lacks committed records. Move the whole log to a `-stray` directory, and copy the leader's.
    MoveLogToStray,
    /// Delete the whole log and copy it again: compaction may have removed records that the tail superseded.
    RecopyCompacted,
    /// Delete the whole log and copy it again: the tail has abort markers that a region failover wrote. Truncating them would
    /// reopen transactions whose commit markers lie below the truncation offset.
    RecopyAfterFailover,
}

pub(super) fn decide_truncation(log: &Divergence) -> Truncation {
    let loses_committed = log.offset < log.high_watermark;

    // In a follower region, the divergent tail is truncated once the operator has agreed. That tail was committed, so
    // compaction may already have removed older records in favour of it.
    let is_follower_region = log.has_followed_region && log.is_read_only;
    if is_follower_region && log.log_start < log.offset && log.offset < log.compacted_end {
        return Truncation::RecopyCompacted;
    }
    let crosses_region_failover = region::generation_of(log.last_epoch.0) > region::generation_of(log.common_epoch.0);
    if crosses_region_failover && loses_committed && log.splits_aborted_transaction {
        return Truncation::RecopyAfterFailover;
    }
    // A read-only partition is a copy of another region's. A promoted region or a restored cluster is writable, so the rules below
    // protect its records.
    if log.is_read_only {
        return Truncation::Discard;
    }

    // Moving the log to a stray directory leaves this replica empty until it has copied the leader's. An unclean
    // election could choose it meanwhile, and lose even the records that both logs share. So with unclean elections
    // enabled, the log is only truncated.
    if loses_committed && log.can_move_to_stray && !log.allows_unclean_election {
        return Truncation::MoveLogToStray;
    }

    // Records above this replica's high watermark may be committed too. After a restart the high watermark comes from a
    // checkpoint that is seconds old, and a running follower learns it up to a fetch wait after the leader. So any tail that an
    // uncleanly elected leader lacks may have been acknowledged.
    let may_lose_committed = log.may_follow_unclean_election || log.unconfirmed_end.is_some_and(|end| log.offset < end);
    if loses_committed || may_lose_committed || log.allows_unclean_election {
        Truncation::KeepTruncated
    } else {
        Truncation::Discard
    }
}

/// Where a replica fetches from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// The partition's leader, in this leader epoch.
    Leader(LeaderEpoch),
    /// The leader in another region. All of its epochs are below the first one of this region's generation.
    Region { region_generation_start: LeaderEpoch },
}

/// A fetched batch, and the follower's log that it would extend.
#[derive(Clone, Debug)]
pub(super) struct IncomingBatch {
    pub(super) source: Source,
    /// -1 for a batch that was converted from legacy messages.
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) offsets: Range<Offset>,
    pub(super) log_end: Offset,
    pub(super) is_log_empty: bool,
    /// Fewer than two other replicas are in sync.
    pub(super) may_be_last_intact_copy: bool,
    /// The batch is a committed failover abort of a transaction that this log has treated as committed.
    pub(super) failover_aborts_committed: bool,
    /// Present if the leader has compacted records away that this log has never seen.
    pub(super) gap: Option<CompactionGap>,
}

/// Records are missing from a fetched batch, or before it.
#[derive(Clone, Debug)]
pub(super) struct CompactionGap {
    /// The batch is of a later region generation than the log, which has transactions.
    pub(super) may_hide_failover_abort: bool,
    /// The time since the largest timestamp in the log, in milliseconds.
    pub(super) log_age_ms: Option<i64>,
    /// The values of `log_age_ms` for which no later tombstone or marker can have expired under `delete.retention.ms`,
    /// allowing for clock skew.
    pub(super) safe_ages_ms: Range<i64>,
}

impl CompactionGap {
    /// Whether the gap may have held a tombstone or a marker that the log needs. Without it a deleted key would come back, or an
    /// aborted transaction would count as part of its producer's next one.
    ///
    /// Ringlog's replicas keep tombstones and markers while another replica is out of sync. That does not protect a
    /// disk that was restored from a backup, a copy that was started under another leader, or a follower of Kafka. The
    /// missing records were written after everything in this log, and were kept for `delete.retention.ms`, so a log
    /// that is young enough is safe. Only committed records are compacted, so a replica that meets a gap could not have
    /// been elected anyway.
    pub(super) fn may_hide_deletion(&self) -> bool {
        // A promoted region's first batches are its failover aborts. Its settings at the time of their compaction are unknown.
        self.may_hide_failover_abort
            || (!self.log_age_ms.is_some_and(|age_ms| self.safe_ages_ms.contains(&age_ms))
                && !marks::injected_bug!("follower: resume from a log of any age"))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BatchAction {
    Append,
    /// The batch is from a later leader epoch than this replica knows.
    RejectNewerEpoch,
    /// The batch is from a later region generation than this region's controller knows.
    RejectNewerRegionGeneration,
    /// The log is empty, and starts inside the batch. Restart it at the batch's base offset.
    RestartAtBatch,
    /// The log ends inside a batch of converted messages. Each replica forms its own batches of those, and this log was
    /// copied from another replica. Copy it again.
    RecopyMisaligned,
    /// Copy the log again: it may have been compacted on the assumption that the aborted transaction was committed.
    RecopyAfterFailover,
    /// Copy the log again: it may have missed a tombstone or a marker.
    RecopyOutdated,
    /// Like `RecopyOutdated`, but keep the old log in a `-stray` directory. Fewer than two other replicas are in sync,
    /// so if the leader's log turns out to be damaged, this may be the last intact copy.
    MoveOutdatedToStray,
}

pub(super) fn decide_batch(batch: &IncomingBatch) -> BatchAction {
    match batch.source {
        Source::Leader(leader_epoch) if batch.leader_epoch > leader_epoch => return BatchAction::RejectNewerEpoch,
        Source::Region { region_generation_start } if batch.leader_epoch >= region_generation_start => {
            return BatchAction::RejectNewerRegionGeneration;
        }
        Source::Leader(_) | Source::Region { .. } => {}
    }

    let starts_below_log_end = batch.offsets.start < batch.log_end;
    if batch.is_log_empty && batch.offsets.start.0 >= 0 && starts_below_log_end {
        BatchAction::RestartAtBatch
    } else if batch.leader_epoch.0 < 0 && starts_below_log_end && batch.log_end < batch.offsets.end {
        BatchAction::RecopyMisaligned
    } else if batch.failover_aborts_committed {
        BatchAction::RecopyAfterFailover
    } else if !batch.gap.as_ref().is_some_and(CompactionGap::may_hide_deletion) {
        BatchAction::Append
    } else if batch.may_be_last_intact_copy && matches!(batch.source, Source::Leader(_)) {
        BatchAction::MoveOutdatedToStray
    } else {
        BatchAction::RecopyOutdated
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::region::first_epoch;

    #[test]
    fn responses_are_classified() {
        use ResponseKind::{Error, Records};
        let diverged = |epoch, end| ResponseKind::Diverged { epoch: LeaderEpoch(epoch), end_offset: Offset(end) };
        let fenced = ErrorCode::FencedLeaderEpoch;

        // The follower's last batch has epoch 5.
        for (code, (epoch, end), source_epoch, expected) in [
            (0, (-1, -1), None, Records),
            (0, (3, 40), None, diverged(3, 40)),
            (0, (3, -1), None, Error(ErrorCode::UnknownLeaderEpoch)),
            (fenced.code(), (3, 40), None, Error(fenced)),
            (i16::MAX, (-1, -1), None, Error(ErrorCode::UnknownServerError)),
            (0, (-1, -1), Some(5), Records),
            (fenced.code(), (-1, -1), Some(4), diverged(4, i64::MAX)),
        ] {
            let diverging_epoch = (LeaderEpoch(epoch), Offset(end));
            let kind = classify_response(code, diverging_epoch, LeaderEpoch(5), source_epoch.map(LeaderEpoch));
            assert_eq!(kind, expected, "{code} {diverging_epoch:?} {source_epoch:?}");
        }
    }

    /// The log diverges at its high watermark, as after an ordinary change of leader.
    const UNCOMMITTED: Divergence = Divergence {
        offset: Offset(50),
        common_epoch: LeaderEpoch(1),
        last_epoch: LeaderEpoch(2),
        log_start: Offset(10),
        high_watermark: Offset(50),
        compacted_end: Offset(0),
        unconfirmed_end: None,
        may_follow_unclean_election: false,
        splits_aborted_transaction: false,
        has_followed_region: false,
        is_read_only: false,
        can_move_to_stray: true,
        allows_unclean_election: false,
    };
    const COMMITTED: Divergence = Divergence { offset: Offset(49), ..UNCOMMITTED };

    #[test]
    fn truncations_are_decided() {
        use Truncation::{Discard, KeepTruncated, MoveLogToStray, RecopyAfterFailover, RecopyCompacted};
        let promoted = Divergence { has_followed_region: true, ..COMMITTED };
        let region = Divergence { is_read_only: true, ..promoted };
        let revoked =
            Divergence { last_epoch: LeaderEpoch(first_epoch(1)), splits_aborted_transaction: true, ..region };

        for (log, expected) in [
            (UNCOMMITTED, Discard),
            (Divergence { unconfirmed_end: Some(Offset(50)), ..UNCOMMITTED }, Discard),
            (Divergence { unconfirmed_end: Some(Offset(51)), ..UNCOMMITTED }, KeepTruncated),
            (Divergence { allows_unclean_election: true, ..UNCOMMITTED }, KeepTruncated),
            (Divergence { may_follow_unclean_election: true, ..UNCOMMITTED }, KeepTruncated),
            (COMMITTED, MoveLogToStray),
            (Divergence { compacted_end: Offset(50), ..COMMITTED }, MoveLogToStray),
            (Divergence { allows_unclean_election: true, ..COMMITTED }, KeepTruncated),
            (Divergence { can_move_to_stray: false, ..COMMITTED }, KeepTruncated),
            (Divergence { is_read_only: true, ..COMMITTED }, Discard),
            (promoted, MoveLogToStray),
            (region, Discard),
            (Divergence { compacted_end: Offset(49), ..region }, Discard),
            (Divergence { compacted_end: Offset(50), ..region }, RecopyCompacted),
            (Divergence { compacted_end: Offset(50), offset: Offset(10), ..region }, Discard),
            (revoked, RecopyAfterFailover),
            (Divergence { offset: Offset(50), ..revoked }, Discard),
            (Divergence { last_epoch: LeaderEpoch(2), ..revoked }, Discard),
            (Divergence { splits_aborted_transaction: false, ..revoked }, Discard),
        ] {
            assert_eq!(decide_truncation(&log), expected, "{log:?}");
        }
    }

    #[test]
    fn a_writable_region_never_discards_committed_records() {
        for bits in 0..64 {
            let bit = |index: u32| bits & (1 << index) != 0;
            let log = Divergence {
                compacted_end: Offset(if bit(0) { 50 } else { 0 }),
                unconfirmed_end: bit(1).then_some(Offset(60)),
                splits_aborted_transaction: bit(2),
                can_move_to_stray: bit(3),
                allows_unclean_election: bit(4),
                has_followed_region: bit(5),
                ..COMMITTED
            };
            assert!(
                matches!(decide_truncation(&log), Truncation::KeepTruncated | Truncation::MoveLogToStray),
                "{log:?}"
            );
        }
    }

    #[test]
    fn batches_are_decided() {
        use BatchAction::*;
        let next = || IncomingBatch {
            source: Source::Leader(LeaderEpoch(5)),
            leader_epoch: LeaderEpoch(5),
            offsets: Offset(50)..Offset(60),
            log_end: Offset(50),
            is_log_empty: false,
            may_be_last_intact_copy: false,
            failover_aborts_committed: false,
            gap: None,
        };
        let gap = |log_age_ms, may_hide_failover_abort| IncomingBatch {
            gap: Some(CompactionGap { may_hide_failover_abort, log_age_ms, safe_ages_ms: -10..100 }),
            ..next()
        };
        let region = |epoch| Source::Region { region_generation_start: LeaderEpoch(epoch) };

        for (batch, expected) in [
            (next(), Append),
            (IncomingBatch { leader_epoch: LeaderEpoch(6), ..next() }, RejectNewerEpoch),
            (IncomingBatch { source: region(6), ..next() }, Append),
            (IncomingBatch { source: region(5), ..next() }, RejectNewerRegionGeneration),
            (IncomingBatch { is_log_empty: true, ..next() }, Append),
            (IncomingBatch { is_log_empty: true, log_end: Offset(55), ..next() }, RestartAtBatch),
            (IncomingBatch { leader_epoch: LeaderEpoch::NONE, ..next() }, Append),
            (IncomingBatch { leader_epoch: LeaderEpoch::NONE, log_end: Offset(55), ..next() }, RecopyMisaligned),
            (IncomingBatch { failover_aborts_committed: true, ..next() }, RecopyAfterFailover),
            (gap(Some(99), false), Append),
            (gap(Some(99), true), RecopyOutdated),
            (gap(Some(100), false), RecopyOutdated),
            (gap(Some(-11), false), RecopyOutdated),
            (gap(None, false), RecopyOutdated),
            (IncomingBatch { may_be_last_intact_copy: true, ..gap(None, false) }, MoveOutdatedToStray),
            (IncomingBatch { may_be_last_intact_copy: true, source: region(6), ..gap(None, false) }, RecopyOutdated),
        ] {
            assert_eq!(decide_batch(&batch), expected, "{batch:?}");
        }
    }
}
