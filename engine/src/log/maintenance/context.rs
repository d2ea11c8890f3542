//! The resources that the `LogSet` passes to a background job, and the outcomes that the job's tasks return.

use super::compact::throttle::Throttle;
use super::{compact, relocate, repair, scrub};
use crate::log::config::LogId;
use crate::log::disk::scheduler::DiskScheduler;
use crate::log::event::StorageEvent;
use crate::log::read::segment_caches::SegmentCaches;
use crate::log::read::suspects::SuspectSegments;
use crate::log::state::{Log, RunQueue};
use crate::shard::{Io, Semaphore};
use crate::time::{Mono, Wall};
use std::cell::Cell;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// Everything besides logs that a job may use during one call.
pub(crate) struct Context<'a> {
    pub(crate) io: &'a Io,
    pub(crate) now: Mono,
    pub(crate) wall: Wall,
    pub(crate) runtime: &'a Runtime,
    pub(crate) caches: &'a SegmentCaches,
    pub(crate) suspects: &'a SuspectSegments,
    pub(crate) events: &'a mut VecDeque<StorageEvent>,
    pub(crate) run_queue: &'a mut RunQueue,
}

/// The result of one of a job's tasks. The set passes it back to that job.
pub(crate) enum JobOutcome {
    Compaction(compact::steps::Step),
    Relocation(relocate::Step),
    Repair(repair::repairer::Step),
    FileCheck { base: i64, is_lost: bool },
    RepairProgress(repair::repairer::Progress),
    ReadBack(scrub::ScrubReport),
}

impl JobOutcome {
    /// Whether it ends a task that was started by [`Context::spawn_for`]. The other tasks change none of the log's
    /// files, so a truncation or deletion does not wait for them.
    pub(crate) fn ends_log_task(&self) -> bool {
        !matches!(self, JobOutcome::RepairProgress(_) | JobOutcome::ReadBack(_))
    }
}

/// Queues an outcome behind those of the set's own tasks, so that all are handled in the order of their completion.
pub(crate) type OutcomeSink = Rc<dyn Fn(LogId, JobOutcome)>;

/// The resources that all background work of a shard shares.
pub(crate) struct Runtime {
    /// Bounds the background operations in flight.
    semaphore: Semaphore,
    is_closing: Rc<Cell<bool>>,
    /// In the order of the set's log directories.
    log_dirs: Vec<LogDirQueues>,
    sink: OutcomeSink,
    last_serial: Cell<u64>,
}

/// Where background I/O in one log directory waits for its turn.
pub(crate) struct LogDirQueues {
    pub(crate) path: PathBuf,
    pub(crate) scheduler: DiskScheduler,
    pub(crate) file_checks: Semaphore,
}

impl Runtime {
    pub(crate) fn new(
        semaphore: Semaphore,
        is_closing: Rc<Cell<bool>>,
        log_dirs: Vec<LogDirQueues>,
        sink: OutcomeSink,
    ) -> Runtime {
        Runtime { semaphore, is_closing, log_dirs, sink, last_serial: Cell::new(0) }
    }

    /// The semaphore that a background task holds while it does I/O.
    pub(crate) fn semaphore(&self) -> Semaphore {
        self.semaphore.clone()
    }

    /// A number for the name of a temporary file, unique on this shard until a restart.
    pub(crate) fn next_serial(&self) -> u64 {
        self.last_serial.set(self.last_serial.get() + 1);
        self.last_serial.get()
    }

    /// Becomes true when the shutdown begins.
    pub(super) fn closing_flag(&self) -> Rc<Cell<bool>> {
        Rc::clone(&self.is_closing)
    }

    pub(super) fn sink(&self) -> OutcomeSink {
        Rc::clone(&self.sink)
    }

    /// The queues of the log directory that `log` is in.
    pub(super) fn queues_of(&self, log: &Log) -> &LogDirQueues {
        &self.log_dirs[log.dir.log_dir]
    }

    pub(super) fn scheduler(&self, log_dir: &Path) -> DiskScheduler {
        self.log_dirs.iter().find(|dir| dir.path == log_dir).map(|dir| dir.scheduler.clone()).unwrap_or_default()
    }
}

impl Context<'_> {
    pub(super) fn is_closing(&self) -> bool {
        self.runtime.is_closing.get()
    }

    /// Starts a task that uses the log's files. The log is not quiescent until the outcome has been handled.
    pub(super) fn spawn_for(&self, log: &mut Log, task: impl Future<Output = JobOutcome> + 'static) {
        log.tasks += 1;
        let (id, sink) = (log.id, self.runtime.sink());
        self.io.spawn(async move {
            let outcome = task.await;
            debug_assert!(outcome.ends_log_task(), "the log would wait for this task forever");
            sink(id, outcome);
        });
    }

    /// A throttle for a compaction or repair of `log`. Setting `stop` cancels the work.
    pub(super) fn throttle(&self, log: &Log, bytes_per_s: Rc<Cell<u64>>, stop: Rc<Cell<bool>>) -> Throttle {
        let scheduler = self.runtime.queues_of(log).scheduler.clone();
        Throttle::new(self.io, self.runtime.semaphore(), scheduler, bytes_per_s, self.runtime.closing_flag(), stop)
    }
}
