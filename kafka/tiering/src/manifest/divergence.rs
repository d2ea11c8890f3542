//! Finds where a manifest stops being a part of a leader's log, as after an unclean election.

use crate::summary::EpochStart;
use std::ops::Range;

/// The first offset at which the tier differs from the log, or the log's end if the tier goes beyond it. The leader of
/// `writer_epoch` has written the tier last.
pub(crate) fn divergence(
    tier: &Range<i64>,
    tier_epochs: &[EpochStart],
    writer_epoch: i32,
    log: &Range<i64>,
    log_epochs: &[EpochStart],
) -> Option<i64> {
    // A leader that has never had a record knows nothing better, and adopts the tier.
    if log.end == 0 {
        return None;
    }

    // The tier's log start offset is no verdict on records that were appended after it was written.
    let last_deleted = Some(tier.start - 1).filter(|offset| log.contains(offset));
    if let Some(offset) = last_deleted.filter(|offset| epoch_at(log_epochs, *offset) > Some(writer_epoch)) {
        return Some(offset);
    }

    // Two histories can begin to differ only where their overlap or an epoch begins.
    let overlap = tier.start.max(log.start)..tier.end.min(log.end);
    let starts = tier_epochs.iter().chain(log_epochs).map(|epoch| epoch.start).chain([overlap.start]);
    let differs = |offset: &i64| match (epoch_at(tier_epochs, *offset), epoch_at(log_epochs, *offset)) {
        (Some(tier_epoch), Some(log_epoch)) => tier_epoch != log_epoch,
        _ => false,
    };
    let first_difference = starts.filter(|offset| overlap.contains(offset)).filter(differs).min();
    first_difference.or((tier.end > log.end).then_some(log.end))
}

/// `None` before the history begins, and for converted legacy messages. Neither is evidence of a difference.
fn epoch_at(epochs: &[EpochStart], offset: i64) -> Option<i32> {
    let begun = &epochs[..epochs.partition_point(|epoch| epoch.start <= offset)];
    begun.last().map(|epoch| epoch.epoch).filter(|epoch| *epoch >= 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_other_epochs_and_a_shorter_log_diverge() {
        let history = |epochs: &[(i32, i64)]| -> Vec<EpochStart> {
            epochs.iter().map(|&(epoch, start)| EpochStart { epoch, start }).collect()
        };
        let check = |log: Range<i64>, epochs: &[(i32, i64)], expected| {
            let found = divergence(&(10..100), &history(&[(-1, 10), (1, 20), (3, 50)]), 3, &log, &history(epochs));
            assert_eq!(found, expected, "{log:?} {epochs:?}");
        };

        check(0..200, &[(1, 20), (3, 50), (4, 100)], None);
        check(0..100, &[(0, 0), (1, 20), (2, 50), (3, 50)], None);
        check(70..200, &[(3, 70)], None);
        check(0..200, &[(3, 70)], None);
        check(150..200, &[(9, 150)], None);
        check(0..0, &[(9, 0)], None);
        check(0..80, &[(1, 20), (3, 50), (4, 80)], Some(80));
        check(0..200, &[(1, 20), (3, 50), (4, 80)], Some(80));
        check(0..200, &[(1, 20), (4, 60)], Some(50));
        check(60..200, &[(2, 40)], Some(60));
        check(0..5, &[(0, 0)], Some(5));
        check(crate::request::DISCARDED_LOG, &[], Some(-1));
    }
}
