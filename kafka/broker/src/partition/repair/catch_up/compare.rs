//! Decides whether the bucket's log continues a leader's. Two logs that have the same leader epoch at one offset are equal up to there.

use std::ops::Range;
use tiering::summary::EpochStart;

/// The leader's log.
#[derive(Debug)]
pub(super) struct OwnLog {
    pub(super) offsets: Range<i64>,
    /// The records below this offset are committed or compacted, and are never truncated on the bucket's word.
    pub(super) fixed_end: i64,
    pub(super) epochs: Vec<EpochStart>,
}

/// What is known of the bucket's log without reading it.
#[derive(Debug)]
pub(super) struct BucketLog {
    pub(super) offsets: Range<i64>,
    pub(super) last_epoch: i32,
    /// Its leader epoch at the last offset of the leader's log, if an extent has that.
    pub(super) epoch_before_own_end: Option<i32>,
}

/// A read of the bucket's batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Scan {
    pub(super) from: i64,
    /// Earlier reads have shown that the logs are equal below `from`.
    is_matched: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The bucket has nothing to add.
    Keep,
    /// The bucket's later batches can be appended.
    Continues,
    /// The logs differ in committed records, or nothing shows that they are equal.
    Diverged,
    /// Compare these batches next.
    Scan(Scan),
    /// A later leader has replaced the records from this offset on.
    TruncateTo(i64),
    /// All records of the log were deleted, and the bucket's begin at this offset.
    RestartAt(i64),
}

impl OwnLog {
    fn epoch_at(&self, offset: i64) -> Option<i32> {
        self.epochs.iter().rfind(|it| it.start <= offset).map(|it| it.epoch)
    }

    fn last_epoch(&self) -> Option<i32> {
        self.epoch_at(self.offsets.end - 1).filter(|_| !self.offsets.is_empty())
    }
}

impl Scan {
    /// Begins at the last offset that both logs have. `None` if the bucket has nothing beyond the leader's committed records.
    pub(super) fn first(own: &OwnLog, bucket: &BucketLog) -> Option<Scan> {
        let from = (own.offsets.end.min(bucket.offsets.end) - 1).max(own.offsets.start).max(bucket.offsets.start);
        (bucket.offsets.end > own.fixed_end).then_some(Scan { from, is_matched: false })
    }
}

/// `batches` are the offsets and leader epochs that `scan` has read.
pub(super) fn compare(
    own: &OwnLog,
    bucket: &BucketLog,
    scan: Scan,
    mut batches: impl Iterator<Item = (Range<i64>, i32)>,
) -> Verdict {
    if own.offsets.is_empty() || bucket.offsets.start >= own.offsets.end {
        return compare_disjoint(own, bucket, batches.next().map(|(offsets, _)| offsets.start));
    }

    let (end, last_epoch) = (own.offsets.end, own.last_epoch());
    let mut matched_end = scan.is_matched.then_some(scan.from);
    for (offsets, epoch) in batches {
        if offsets.start >= end {
            // Compaction has removed the bucket's copy of the log's last batch.
            let is_same = [Some(epoch), bucket.epoch_before_own_end].contains(&last_epoch) && last_epoch.is_some();
            return if is_same { Verdict::Continues } else { Verdict::Diverged };
        } else if own.epoch_at(offsets.end.min(end) - 1) != Some(epoch) {
            let is_first = offsets.start <= own.offsets.start;
            return find_divergence(own, bucket, scan, matched_end.or(is_first.then_some(own.offsets.start)));
        } else if offsets.end >= end {
            return if offsets.end == end { Verdict::Continues } else { Verdict::Diverged };
        }
        matched_end = Some(offsets.end);
    }
    let next = matched_end.filter(|from| (scan.from + 1..bucket.offsets.end).contains(from));
    next.map_or(Verdict::Keep, |from| Verdict::Scan(Scan { from, is_matched: true }))
}

/// The logs have no record in common. `first` is the base offset of the bucket's first batch that ends above the leader's log.
fn compare_disjoint(own: &OwnLog, bucket: &BucketLog, first: Option<i64>) -> Verdict {
    let start = bucket.offsets.start.max(own.offsets.end);
    let start = first.map_or(start, |first| first.min(start));
    if bucket.offsets.end <= own.offsets.end {
        Verdict::Keep
    } else if own.last_epoch() > Some(bucket.last_epoch) || (own.last_epoch().is_none() && !own.offsets.is_empty()) {
        if first.is_some() { Verdict::Diverged } else { Verdict::Keep }
    } else if own.offsets.is_empty() && start == own.offsets.end {
        Verdict::Continues
    } else {
        Verdict::RestartAt(start)
    }
}

/// A batch differs. `matched_end` is where the logs begin to differ, if that is known.
fn find_divergence(own: &OwnLog, bucket: &BucketLog, scan: Scan, matched_end: Option<i64>) -> Verdict {
    let lowest = (own.fixed_end - 1).max(own.offsets.start).max(bucket.offsets.start);
    match matched_end {
        // The bucket has not followed an earlier unclean election yet.
        _ if own.last_epoch().is_none_or(|last| last >= bucket.last_epoch) => Verdict::Diverged,
        Some(offset) if offset >= own.fixed_end => Verdict::TruncateTo(offset),
        None if scan.from > lowest => Verdict::Scan(Scan { from: lowest, is_matched: false }),
        Some(_) | None => Verdict::Diverged,
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::{Continues, Diverged, Keep, RestartAt, TruncateTo};
    use super::*;

    /// The bucket has batches of ten offsets, in epoch 1 below offset 50 and then in epoch 3. A read returns two of them.
    fn verdict(bucket: Range<i64>, own: Range<i64>, fixed_end: i64, epochs: &[(i32, i64)]) -> Verdict {
        let epochs = epochs.iter().map(|&(epoch, start)| EpochStart { epoch, start }).collect();
        let own = OwnLog { offsets: own, fixed_end, epochs };
        let bucket = BucketLog { offsets: bucket, last_epoch: 3, epoch_before_own_end: None };
        let Some(mut scan) = Scan::first(&own, &bucket) else { return Keep };
        loop {
            let bases = (scan.from / 10 * 10..bucket.offsets.end).step_by(10).take(2);
            match compare(&own, &bucket, scan, bases.map(|base| (base..base + 10, if base < 50 { 1 } else { 3 }))) {
                Verdict::Scan(next) => scan = next,
                verdict => return verdict,
            }
        }
    }

    #[test]
    fn a_prefix_of_the_buckets_log_continues() {
        assert_eq!(verdict(0..100, 0..0, 0, &[]), Continues);
        assert_eq!(verdict(0..100, 30..30, 30, &[]), Continues);
        assert_eq!(verdict(0..100, 0..40, 10, &[(1, 0)]), Continues);
        assert_eq!(verdict(20..100, 0..70, 70, &[(1, 0), (3, 50)]), Continues);
    }

    #[test]
    fn a_log_that_has_all_of_the_buckets_records_is_kept() {
        assert_eq!(verdict(0..0, 0..0, 0, &[]), Keep);
        assert_eq!(verdict(0..100, 0..120, 110, &[(1, 0), (3, 50)]), Keep);
        assert_eq!(verdict(0..100, 0..120, 20, &[(1, 0), (3, 50)]), Keep);
    }

    #[test]
    fn only_an_uncommitted_tail_of_an_older_leader_is_truncated() {
        assert_eq!(verdict(0..100, 0..70, 10, &[(1, 0)]), TruncateTo(50));
        assert_eq!(verdict(0..100, 0..900, 50, &[(1, 0)]), TruncateTo(50));
        assert_eq!(verdict(0..100, 0..45, 0, &[(1, 0), (2, 30)]), TruncateTo(30));
        assert_eq!(verdict(0..100, 0..5, 0, &[(0, 0)]), TruncateTo(0));

        assert_eq!(verdict(0..100, 0..70, 60, &[(1, 0)]), Diverged);
        assert_eq!(verdict(0..100, 0..70, 10, &[(1, 0), (4, 40)]), Diverged);
        assert_eq!(verdict(0..100, 0..45, 10, &[(1, 0)]), Diverged, "the same epoch with other batches");
    }

    #[test]
    fn a_log_below_the_buckets_start_restarts_there_unless_it_is_newer() {
        assert_eq!(verdict(60..100, 0..0, 0, &[]), RestartAt(60));
        assert_eq!(verdict(65..100, 0..40, 40, &[(1, 0)]), RestartAt(60));
        assert_eq!(verdict(100..100, 0..0, 0, &[]), RestartAt(100));
        assert_eq!(verdict(0..100, 35..35, 35, &[]), RestartAt(30));
        assert_eq!(verdict(60..100, 0..40, 40, &[(4, 0)]), Diverged);
    }
}
