//! Verifies all segments of a log on request, without a rate limit. A shard reads one segment at a time.

use super::segment::{ScrubRate, ScrubReport, SegmentScrub};
use crate::log::config::LogId;
use crate::log::maintenance::{Context, JobOutcome};
use crate::log::state::{Log, Logs};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Calling order: [`ReadBacks::request`], and [`ReadBacks::handle_report`] for each report; [`ReadBacks::poll`] after
/// either.
#[derive(Default)]
pub(crate) struct ReadBacks {
    /// An interrupted read-back has no entry.
    progress: BTreeMap<LogId, Progress>,
    queue: VecDeque<LogId>,
    is_reading: bool,
}

#[derive(Clone, Copy, Debug)]
struct Progress {
    /// Segments with a lower base offset have been verified.
    next: i64,
    /// The log end offset at the time of the request.
    end: i64,
}

impl ReadBacks {
    pub(crate) fn request(&mut self, log: &Log) {
        self.progress.insert(log.id, Progress { next: 0, end: log.offsets.end() });
        self.queue.push_back(log.id);
    }

    /// `None` if the log's read-back was never requested, or was interrupted.
    pub(crate) fn is_finished(&self, id: LogId) -> Option<bool> {
        self.progress.get(&id).map(|progress| progress.next >= progress.end)
    }

    pub(crate) fn forget(&mut self, id: LogId) {
        self.progress.remove(&id);
    }

    /// Starts on the next segment, unless one is being read.
    pub(crate) fn poll(&mut self, cx: &Context<'_>, logs: &Logs) {
        while !self.is_reading && !cx.is_closing() {
            let Some(&id) = self.queue.front() else { return };
            let Some(scrub) = logs.get(id).and_then(|log| self.next_segment(cx, log)) else {
                self.queue.pop_front();
                continue;
            };

            self.is_reading = true;
            let (io, sink) = (cx.io.clone(), cx.runtime.sink());
            let unlimited = ScrubRate { bytes_per_s: u64::MAX, pacer: Arc::default() };
            cx.io.spawn(async move {
                let report = scrub.run(&io, unlimited).await;
                sink(id, JobOutcome::ReadBack(report));
            });
        }
    }

    /// `None` if the log's read-back has finished, or is interrupted.
    fn next_segment(&mut self, cx: &Context<'_>, log: &Log) -> Option<SegmentScrub> {
        // A segment whose file is being renamed would be skipped, and so would wrongly count as verified.
        if !log.status.is_stable() || log.segments.iter().any(|segment| segment.renaming_file.is_some()) {
            self.forget(log.id);
        }

        let progress = self.progress.get_mut(&log.id)?;
        let scrub = SegmentScrub::plan(cx, log, progress.next).filter(|scrub| scrub.base() < progress.end);
        if scrub.is_none() {
            progress.next = progress.end;
        }
        scrub
    }

    /// Records that a segment was read. The [`Scrubber`](super::Scrubber) reports its findings.
    pub(crate) fn handle_report(&mut self, logs: &Logs, report: &ScrubReport) {
        self.is_reading = false;
        let Some(log) = logs.get(report.id) else { return };
        let (base, is_live) = (report.segment.base, report.segment.is_live.get());
        if (report.is_partial && is_live) || log.status.is_switching() {
            self.forget(log.id);
        }

        // A segment that was replaced meanwhile is read again.
        if let Some(progress) = self.progress.get_mut(&log.id).filter(|progress| is_live && progress.next <= base) {
            progress.next = base + 1;
        }
    }
}
