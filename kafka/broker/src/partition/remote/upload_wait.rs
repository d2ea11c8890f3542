//! Decides whether a replica reads its manifest for a segment that is due for deletion, but not known to be uploaded.
//!
//! That wait may never end. Replicas roll at different offsets, so the segment may end in the leader's active one, which an idle
//! partition never uploads. Time is therefore no reason for a read: the replica needs evidence that the manifest has grown.
//!
//! A leader sees the results of its own uploads. It reports its tiered end to its followers in the field `LastStableOffset` of its
//! Fetch responses, for which they have no other use. The report only prompts a read. What is deleted depends on the manifest alone.

use crate::io::{LeaderEpoch, Offset};
use std::ops::Range;

/// What one replica has learned since it last read its manifest for a due segment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct UploadWait {
    /// The tiered end in the leader's last response.
    reported_end: Offset,
    /// How much of the known tiered end this replica had in its log at its last read.
    checked_end: Offset,
    /// The leader epoch of that read. A new leader may not know of its predecessor's last uploads, so each epoch allows one read.
    checked_epoch: Option<LeaderEpoch>,
}

impl UploadWait {
    pub(super) fn handle_report(&mut self, tiered_end: Offset) {
        // It may also fall: a leader that has yet to learn that the topic is tiered sends its real last stable offset.
        if tiered_end != self.reported_end {
            (self.reported_end, self.checked_end) = (tiered_end, Offset(0));
        }
    }

    /// Returns whether a read may confirm more, and if so, counts it as made. `unconfirmed` reaches from the confirmed end to the
    /// tiered end of the replica's own summary, which is higher if the replica was lagging when it got that summary.
    pub(super) fn begin_read(&mut self, epoch: LeaderEpoch, unconfirmed: Range<Offset>, durable: Offset) -> bool {
        // A replica can verify only the records that it has.
        let verifiable_end = self.reported_end.max(unconfirmed.end).min(durable);
        let is_due = self.checked_epoch != Some(epoch) || verifiable_end > unconfirmed.start.max(self.checked_end);
        if is_due {
            (self.checked_epoch, self.checked_end) = (Some(epoch), verifiable_end);
        }
        is_due
    }

    /// The last read does not count, because it has failed or its result was discarded.
    pub(super) fn forget_read(&mut self) {
        self.checked_epoch = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_piece_of_evidence_allows_one_read() {
        let mut wait = UploadWait::default();
        for (step, (epoch, reported_end, confirmed_end, durable, is_due)) in [
            (1, 0, 0, 10, true),
            // Appends are no evidence, and neither is a report of what is confirmed.
            (1, 0, 5, 20, false),
            (1, 5, 5, 20, false),
            // The replica lags behind the tiered end, and then passes it.
            (1, 30, 5, 20, true),
            (1, 30, 20, 40, true),
            (1, 30, 20, 50, false),
            (2, 30, 30, 50, true),
            // A leader with stale metadata reports too much, and later uploads just that.
            (2, 50, 30, 50, true),
            (2, 30, 30, 50, false),
            (2, 50, 30, 50, true),
        ]
        .into_iter()
        .enumerate()
        {
            wait.handle_report(Offset(reported_end));
            let reads = [(); 2].map(|()| {
                wait.begin_read(LeaderEpoch(epoch), Offset(confirmed_end)..Offset(confirmed_end), Offset(durable))
            });
            assert_eq!(reads, [is_due, false], "step {step}");
        }
    }

    #[test]
    fn a_replica_that_lagged_behind_its_summary_reads_again_once_it_has_more() {
        let mut wait = UploadWait::default();
        let reads =
            [20, 20, 40, 50].map(|durable| wait.begin_read(LeaderEpoch(1), Offset(20)..Offset(30), Offset(durable)));
        assert_eq!(reads, [true, false, true, false]);
    }
}
