//! A clean shutdown: flushes all logs, seals the segments that were written, removes the journals, and writes
//! checkpoints that let the next startup skip log recovery.

use super::LogSet;
use super::seal::{SealedFile, seal_file};
use crate::io::{OpCompletion, Owner};
use crate::log::device::DeviceHandle;
use crate::log::disk::checkpoint_writer::CheckpointJob;
use crate::log::disk::{file_ops, names};
use crate::log::format::index::SegmentIndex;
use crate::log::state::{DeletionStep, Log, LogStatus, SegmentIndexState};
use crate::log::write::lost_file;
use crate::log::write::writer::SegmentWriter;
use crate::shard::Io;
use crate::time::{Mono, Wall};
use std::cell::Cell;
use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

/// The segments that a shutdown seals at a time.
const SEAL_CONCURRENCY: usize = 32;

/// Why a shutdown was not clean. The next startup recovers the logs.
#[derive(Debug, thiserror::Error)]
pub enum ShutdownError {
    /// No I/O completed within the timeout.
    #[error("disk I/O made no progress while the logs were flushed")]
    Stuck,
    /// A log became unwritable after an I/O error, so the next startup has to verify it. This has nothing to do with
    /// fencing by epoch.
    #[error("a log was fenced after an I/O error")]
    Fenced,
    /// Sealing a segment, or writing a checkpoint, failed.
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// A set that is shutting down. It takes as long as it keeps making progress.
///
/// Calling order: [`Shutdown::handle`] for each completion of `Owner::Log`, and [`Shutdown::poll`] once per event loop
/// iteration until it returns the result. Park no longer than [`Shutdown::next_deadline`].
pub struct Shutdown {
    set: LogSet,
    /// Without further progress by then, the disk counts as stuck.
    deadline: Mono,
    /// The longest time between two steps of progress, in nanoseconds.
    timeout_ns: u64,
    /// The steps that `deadline` takes into account.
    counted_steps: usize,
    /// The logs are drained, and the final task is running.
    is_finishing: bool,
    progress: Rc<Progress>,
}

/// Shared with the final task.
#[derive(Default)]
struct Progress {
    /// Completed operations, ended tasks and sealed segments.
    steps: Cell<usize>,
    unsealed_segments: Cell<usize>,
    result: Cell<Option<Result<(), ShutdownError>>>,
}

impl Progress {
    fn add_steps(&self, count: usize) {
        self.steps.set(self.steps.get() + count);
    }
}

impl Shutdown {
    /// Handles a completion of `Owner::Log`.
    pub fn handle(&mut self, done: OpCompletion) {
        self.set.handle(done);
        self.progress.add_steps(1);
    }

    /// A counter that grows as long as the shutdown makes progress.
    pub fn steps(&self) -> usize {
        self.progress.steps.get()
    }

    /// The logs that still have to be flushed or, after that, the segments that still have to be sealed. It visits
    /// every log.
    pub fn remaining(&self) -> usize {
        if self.is_finishing { self.progress.unsealed_segments.get() } else { self.set.undrained_logs().count() }
    }

    /// Does what is due. Returns the result once everything is flushed and marked clean, or that has failed.
    pub fn poll(&mut self, now: Mono, wall: Wall) -> Option<Result<(), ShutdownError>> {
        self.progress.add_steps(self.set.tasks.outcome_count());
        if self.counted_steps != self.steps() {
            self.counted_steps = self.steps();
            self.deadline = Mono(now.0.saturating_add(self.timeout_ns));
        }
        if now >= self.deadline {
            return Some(Err(ShutdownError::Stuck));
        }

        self.set.poll(now, wall);
        while self.set.poll_storage_event().is_some() {}
        if self.is_finishing {
            return self.progress.result.take();
        }
        if self.set.is_drained() {
            self.start_final_task();
        }
        None
    }

    /// The latest time for the next [`Shutdown::poll`].
    pub fn next_deadline(&self) -> Mono {
        self.set.next_deadline().map_or(self.deadline, |at| at.min(self.deadline))
    }

    fn start_final_task(&mut self) {
        self.is_finishing = true;
        let (io, progress) = (self.set.io.clone(), Rc::clone(&self.progress));
        let unclean_checkpoints =
            Vec::from_iter((0..self.set.dirs.len()).map(|dir| self.set.checkpoint_job(dir, None)));

        // A log that was read-only from the start has not been written to, so it does not prevent a clean shutdown.
        if self.set.logs.iter().any(|log| log.status.is_unwritable() && !log.integrity.failed_recovery()) {
            return self.set.io.spawn(async move {
                for checkpoint in unclean_checkpoints {
                    // The disk has probably failed, which is reported already.
                    let _ = checkpoint.run(&io).await;
                }
                progress.result.set(Some(Err(ShutdownError::Fenced)));
            });
        }

        let job = self.set.closing_job(unclean_checkpoints);
        progress.unsealed_segments.set(job.segments.len());
        self.set.io.spawn(async move {
            let result = job.run(&io, &progress).await;
            progress.result.set(Some(result.map_err(ShutdownError::Io)));
        });
    }
}

impl LogSet {
    /// Begins a clean shutdown. It fails unless it makes progress by `deadline`, and each step of progress restarts
    /// that timeout.
    pub fn begin_shutdown(mut self, deadline: Mono) -> Shutdown {
        self.is_closing.set(true);
        self.logs.iter_mut().for_each(|log| self.run_queue.push(log));
        let timeout_ns = deadline.0.saturating_sub(self.io.now().0);
        Shutdown { set: self, deadline, timeout_ns, counted_steps: 0, is_finishing: false, progress: Rc::default() }
    }

    /// Runs the shard's event loop until the set has shut down. The completions of other owners go to `other`.
    pub fn shutdown(self, deadline: Mono, mut other: impl FnMut(OpCompletion)) -> Result<(), ShutdownError> {
        let io = self.io.clone();
        let mut shutdown = self.begin_shutdown(deadline);
        let mut completions = Vec::new();
        loop {
            io.turn(&mut completions);
            for done in completions.drain(..) {
                match done.token.owner() {
                    Owner::Log => shutdown.handle(done),
                    _ => other(done),
                }
            }
            if let Some(result) = shutdown.poll(io.now(), io.wall()) {
                return result;
            }
            io.park(Some(shutdown.next_deadline()));
        }
    }

    fn is_drained(&self) -> bool {
        self.ops.is_empty()
            && self.tasks.outcome_count() == 0
            && self.undrained_logs().next().is_none()
            && self.dirs.iter().all(|dir| !dir.checkpoint.is_writing() && dir.tasks == 0 && !dir.journal.needs_poll)
    }

    /// The logs that have something to write, to flush or to finish.
    fn undrained_logs(&self) -> impl Iterator<Item = &Log> {
        self.logs.iter().filter(|log| !is_log_drained(log) || self.jobs.relocator.is_busy(log.id))
    }

    fn closing_job(&mut self, unclean_checkpoints: Vec<CheckpointJob>) -> ClosingJob {
        let (mut segments, mut spares) = (Vec::new(), Vec::new());
        for log in self.logs.iter_mut().filter(|log| log.status.is_stable()) {
            spares.extend(log.spares.take_all());
            take_unsealed(log, &mut segments);
        }

        // The next startup finds a deleted log whose directory is not renamed yet, and needs the journal to recover it.
        let dirs = self.dirs.iter().filter(|_| self.deletions.is_empty());
        let journal_devices = dirs.map(|dir| Rc::clone(&dir.device)).collect();
        self.reads.segments.files.borrow_mut().clear();
        let clean_checkpoints = self.dirs.iter().map(|dir| self.clean_checkpoint_job(dir)).collect();
        ClosingJob { segments, spares, journal_devices, clean_checkpoints, unclean_checkpoints }
    }
}

fn is_log_drained(log: &Log) -> bool {
    let is_flushed =
        |writer: &SegmentWriter| !writer.has_bytes_to_write() && (writer.is_synced() || writer.appended == 0);
    match log.status {
        LogStatus::Online => log.is_quiescent() && log.writers.iter().all(is_flushed),
        LogStatus::Suspended { .. } | LogStatus::Unwritable => {
            log.writers.iter().all(SegmentWriter::has_no_io_in_flight)
        }
        LogStatus::Deleting { step, .. } => matches!(step, DeletionStep::Renaming | DeletionStep::Removing),
        LogStatus::Draining(_) | LogStatus::Truncating { .. } | LogStatus::Switching { .. } => false,
    }
}

/// Adds the log's segments that were written since startup, and those whose seal is to be retried, to `segments`.
fn take_unsealed(log: &mut Log, segments: &mut Vec<UnsealedSegment>) {
    let was_written = |writer: &SegmentWriter| writer.reserved > 0 && writer.is_created();
    let (written, idle): (VecDeque<_>, _) = log.writers.drain(..).partition(was_written);
    // A segment that was idle since a crash gets no index, so the checkpoint must keep the checksum of its headers for
    // a repair. An adopted log is the exception, because Kafka may rewrite its segments before the next startup.
    if !log.dir.is_adopted {
        log.writers = idle;
    }

    let written = written.into_iter().map(|writer| (writer.base, Some(writer)));
    let retries = std::mem::take(&mut log.seal_retries.bases).into_iter().map(|base| (base, None));
    for (base, writer) in written.chain(retries) {
        let Some(segment) = log.segment(base) else { continue };
        let SegmentIndexState::Memory(index) = &segment.index else { continue };
        segments.push(UnsealedSegment {
            path: segment.path.clone(),
            index_path: names::index(&log.name.dir, base),
            index: Rc::clone(index),
            writer: Cell::new(writer),
            was_attempted: Cell::new(false),
        });
    }
}

/// What remains to be done once the logs are drained.
struct ClosingJob {
    segments: Vec<UnsealedSegment>,
    spares: Vec<PathBuf>,
    /// The log directories whose journals this set no longer needs.
    journal_devices: Vec<Rc<DeviceHandle>>,
    clean_checkpoints: Vec<CheckpointJob>,
    /// Written instead if a segment cannot be sealed. If its file was deleted, only a checkpoint shows what it had.
    unclean_checkpoints: Vec<CheckpointJob>,
}

struct UnsealedSegment {
    path: PathBuf,
    index_path: PathBuf,
    index: Rc<SegmentIndex>,
    /// The first attempt takes the writer and closes its file, which frees a descriptor for the retries.
    writer: Cell<Option<SegmentWriter>>,
    was_attempted: Cell<bool>,
}

impl ClosingJob {
    async fn run(self, io: &Io, progress: &Progress) -> io::Result<()> {
        let seal = async |segment: &UnsealedSegment| {
            let UnsealedSegment { path, index_path, index, writer, was_attempted } = segment;
            let result = seal_file(io, writer.take(), path, index, index_path).await;
            if !was_attempted.replace(true) {
                progress.unsealed_segments.set(progress.unsealed_segments.get() - 1);
                progress.add_steps(1);
            }
            if matches!(result?, SealedFile::Lost) { Err(lost_file::error()) } else { Ok(()) }
        };
        let results = file_ops::for_each_file(io, SEAL_CONCURRENCY, &self.segments, seal, |error| Some(error)).await;
        if let Some(error) = results.into_iter().find_map(Result::err) {
            for checkpoint in self.unclean_checkpoints {
                checkpoint.run(io).await?;
            }
            return Err(error);
        }

        for path in self.spares {
            file_ops::unlink(io, &path).await?;
        }
        // The last shard to leave a journal retires it.
        for device in &self.journal_devices {
            if let Some((journal, size)) = device.with(|state, me| state.journal.leave(me)) {
                journal.retire(io, size).await?;
            }
        }
        for checkpoint in self.clean_checkpoints {
            checkpoint.run(io).await?;
        }
        Ok(())
    }
}
