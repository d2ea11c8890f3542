//! Metrics of the write path: the flush policy's decisions, and the latency of group commits.

use super::policy::{Plan, Wait};
use crate::histogram::LatencyHistogram;

/// The counters of one `LogSet` since its creation. A log is planned again at every append and completion, so one
/// group commit may count several waits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FlushStats {
    /// Group commits that went to the journal.
    pub journaled: u64,
    /// Group commits that were written to their segment.
    pub to_segment: u64,
    /// Group commits that were written to the page cache.
    pub cached: u64,
    /// Waits for the log's previous group commit.
    pub flush_waits: u64,
    /// Waits for a producer's next batches.
    pub batch_waits: u64,
    /// Waits for a segment's space.
    pub allocation_waits: u64,
    /// Waits because too many bytes were in flight to the journal.
    pub journal_waits: u64,
    /// Waits for the page cache to be written back.
    pub write_back_waits: u64,
    /// Group commits that the journal refused or lost, and that were written to their segment instead.
    pub journal_refusals: u64,
    /// Write-backs from the journal or the page cache.
    pub write_backs: u64,
    /// The latency of the writes and flushes that acknowledgements waited for.
    pub latency: LatencyHistogram,
}

impl FlushStats {
    pub(crate) fn count(&mut self, plan: Plan) {
        *match plan {
            Plan::Journal => &mut self.journaled,
            Plan::Segment => &mut self.to_segment,
            Plan::PageCache => &mut self.cached,
            Plan::Wait(Wait::Flush) => &mut self.flush_waits,
            Plan::Wait(Wait::Batches(_)) => &mut self.batch_waits,
            Plan::Wait(Wait::Allocation) => &mut self.allocation_waits,
            Plan::Wait(Wait::Journal) => &mut self.journal_waits,
            Plan::Wait(Wait::WriteBack) => &mut self.write_back_waits,
        } += 1;
    }
}
