//! Scrubs a whole log at once, on request, at full speed. A shard reads one segment at a time.

use super::LogSet;
use super::outcome::Result;
use crate::log::config::LogId;
use crate::log::maintenance::scrub::{self, Slowly};
use crate::log::state::Health;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

/// How far a log has been read since [`LogSet::read_back`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Readback {
    /// The lowest base offset of the next segment.
    next: i64,
    /// Segments from this offset on were written after the request.
    end: i64,
}

/// The logs that wait.
#[derive(Default)]
pub(super) struct Readbacks {
    queue: VecDeque<LogId>,
    is_reading: bool,
}

impl LogSet {
    /// Verifies the log's segment files, even where their batches are cached. What is found makes [`LogSet::needs_repair`] true.
    pub fn read_back(&mut self, id: LogId) {
        let Some(log) = self.log_mut(id) else { return };
        log.readback = Some(Readback { next: 0, end: log.end });
        self.readbacks.queue.push_back(id);
        self.read_next();
    }

    /// Whether [`LogSet::read_back`] has finished. `None` if it was never called, or was interrupted and must be called again.
    pub fn is_read_back(&self, id: LogId) -> Option<bool> {
        self.log(id)?.readback.map(|readback| readback.next >= readback.end)
    }

    fn read_next(&mut self) {
        while !self.readbacks.is_reading && !self.closing.get() {
            let Some(&id) = self.readbacks.queue.front() else { return };
            let Some(job) = self.next_readback_job(id) else {
                self.readbacks.queue.pop_front();
                continue;
            };

            self.readbacks.is_reading = true;
            let (class, closing) = (self.background.clone(), Rc::clone(&self.closing));
            let pace = Slowly { class, bytes_per_s: u64::MAX, pacer: Arc::default(), closing };
            let (io, scheduler) = (self.io.clone(), self.scheduler_of(id));
            self.spawn(id, async move { Result::ReadBack(Box::new(job.run(&io, pace, scheduler).await)) });
        }
    }

    /// Without a job, the readback has finished or is interrupted.
    fn next_readback_job(&mut self, id: LogId) -> Option<scrub::Job> {
        let log = self.log_mut(id)?;
        // The scrubber passes over a segment whose file is being renamed.
        let is_renaming = log.segments.iter().any(|segment| segment.unsettled.is_some());
        log.readback.take_if(|_| is_renaming || !matches!(log.health, Health::Good | Health::Short { .. }));
        let Readback { next, end } = log.readback?;
        let job = log.scrub_job(id, next).filter(|job| job.segment.base < end);
        if job.is_none() {
            log.readback = Some(Readback { next: end, end });
        }
        job
    }

    pub(super) fn segment_read_back(&mut self, outcome: scrub::Outcome) {
        if let Some(log) = self.log_mut(outcome.id) {
            let was_cut_short = outcome.is_partial && outcome.segment.alive.get();
            log.readback.take_if(|_| was_cut_short || matches!(log.health, Health::Switching { .. }));
        }

        // A segment that was replaced meanwhile is read again.
        let readback = self.log_mut(outcome.id).and_then(|log| log.readback.as_mut());
        if let Some(readback) = readback.filter(|it| outcome.segment.alive.get() && it.next <= outcome.segment.base) {
            readback.next = outcome.segment.base + 1;
        }
        self.scrubbed(outcome);
        self.readbacks.is_reading = false;
        self.read_next();
    }
}
