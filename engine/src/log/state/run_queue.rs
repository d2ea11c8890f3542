//! The logs that the set has to process, now or at a later time. A log that is in neither list costs no CPU.

use super::{Log, Logs};
use crate::log::config::LogId;
use crate::time::Mono;
use std::collections::{BTreeSet, VecDeque};

#[derive(Default)]
pub(crate) struct RunQueue {
    ready: VecDeque<LogId>,
    timers: BTreeSet<(Mono, LogId)>,
}

impl RunQueue {
    /// Queues the log for the next poll, unless it is queued already.
    pub(crate) fn push(&mut self, log: &mut Log) {
        if !std::mem::replace(&mut log.is_queued, true) {
            self.ready.push_back(log.id);
        }
    }

    /// Queues the log at the time `at`.
    pub(crate) fn push_at(&mut self, at: Mono, id: LogId) {
        self.timers.insert((at, id));
    }

    /// Queues the logs whose timers have expired.
    pub(crate) fn expire_timers(&mut self, now: Mono, logs: &mut Logs) {
        while let Some(&(at, id)) = self.timers.first()
            && at <= now
        {
            self.timers.pop_first();
            if let Some(log) = logs.get_any_mut(id) {
                self.push(log);
            }
        }
    }

    pub(crate) fn pop(&mut self) -> Option<LogId> {
        self.ready.pop_front()
    }

    /// The set has begun to process the log, so any further change must queue it again.
    pub(crate) fn begin_processing(log: &mut Log) {
        log.is_queued = false;
    }

    pub(crate) fn ready_count(&self) -> usize {
        self.ready.len()
    }

    pub(crate) fn next_timer(&self) -> Option<Mono> {
        self.timers.first().map(|&(at, _)| at)
    }
}
