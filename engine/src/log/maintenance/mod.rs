//! Background jobs on open logs. Each job is a state machine that owns its state.
//!
//! | Job | Work |
//! |---|---|
//! | [`Cleaner`] | Compacts logs with `cleanup.policy=compact` |
//! | [`Scrubber`] | Slowly re-reads all segments to find corruption |
//! | [`ReadBacks`] | Verifies one log at full speed, on request |
//! | [`FileChecker`] | Notices an active segment whose file was deleted or replaced |
//! | [`Repairer`] | Rebuilds corrupt or missing segments from other replicas |
//! | [`Relocator`] | Moves logs between log directories |
//!
//! A job never sees the log set. The set calls it with a [`Context`] and the logs concerned. The job starts tasks,
//! whose results come back to it as [`JobOutcome`]s, and returns an action if the set has to do something.
//!
//! Retention has no state of its own: `retention` chooses the segments, and `segment_removal` deletes their files.

mod context;

pub(crate) mod compact;
pub(crate) mod legacy_messages;
pub(crate) mod relocate;
pub(crate) mod repair;
pub(crate) mod retention;
pub(crate) mod scrub;
pub(crate) mod segment_removal;

pub(crate) use context::{Context, JobOutcome, LogDirQueues, OutcomeSink, Runtime};

use crate::log::config::{LogId, LogLimits};
use crate::log::device::Devices;
use crate::shard::Io;
use crate::time::Mono;
use compact::cleaner::Cleaner;
use relocate::Relocator;
use repair::repairer::Repairer;
use scrub::{FileChecker, ReadBacks, Scrubber};

/// The jobs of one shard.
pub(crate) struct Jobs {
    pub(crate) cleaner: Cleaner,
    pub(crate) scrubber: Scrubber,
    pub(crate) read_backs: ReadBacks,
    pub(crate) file_checker: FileChecker,
    pub(crate) repairer: Repairer,
    pub(crate) relocator: Relocator,
}

impl Jobs {
    pub(crate) fn new(io: &Io, limits: &LogLimits, devices: &Devices) -> Jobs {
        let now = io.now();
        Jobs {
            cleaner: Cleaner::new(now, limits, devices.key_memory()),
            scrubber: Scrubber::new(now, limits, devices.scrubbing()),
            read_backs: ReadBacks::default(),
            file_checker: FileChecker::new(now),
            repairer: Repairer::default(),
            relocator: Relocator::new(io, limits.relocate_bytes_per_s, devices.moving()),
        }
    }

    /// When the next periodic job is due.
    pub(crate) fn deadline(&self, now: Mono) -> Option<Mono> {
        [self.scrubber.deadline(now), self.cleaner.deadline(), self.file_checker.deadline()].into_iter().flatten().min()
    }

    /// Forgets what the jobs know about a log that was deleted, or recovered again.
    pub(crate) fn forget_log(&mut self, id: LogId) {
        self.cleaner.reset_backoff(id);
        self.read_backs.forget(id);
    }
}
