//! A clean end: everything flushed, files cut to their length, indexes and the clean mark written.

use super::LogSet;
use super::seal::{SealedFile, complete};
use crate::io::{OpCompletion, Owner};
use crate::log::config::LogId;
use crate::log::device::DeviceHandle;
use crate::log::disk::checkpoint_writer::CheckpointJob;
use crate::log::disk::{file_ops, names};
use crate::log::format::index::SegmentIndex;
use crate::log::state::{Health, SegmentIndexState};
use crate::log::write::lost_file;
use crate::log::write::writer::SegmentWriter;
use crate::shard::Io;
use crate::time::{Mono, Wall};
use std::cell::Cell;
use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

/// Segments that are cut side by side at shutdown.
const CLOSING_AT_ONCE: usize = 32;

/// Why a shutdown was not clean; the next start verifies what is there.
#[derive(Debug, thiserror::Error)]
pub enum ShutdownError {
    /// Nothing got done for as long as allowed.
    #[error("disk I/O made no progress while the logs were flushed")]
    Stuck,
    /// A log was fenced, so it has to be verified.
    #[error("a log was fenced after an I/O error")]
    Fenced,
    /// Truncating, indexing or marking failed.
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// A set on its way to its end, which takes as long as there is work that gets done. Calling order: [`Shutdown::handle`] for
/// each completion of `Owner::Log`, [`Shutdown::poll`] once a turn until it gives the result; park no longer than
/// [`Shutdown::next_deadline`].
pub struct Shutdown {
    set: LogSet,
    /// The disk is taken for stuck if no further step is done until then.
    deadline: Mono,
    /// What each step gives the next one, in nanoseconds.
    stuck_after_ns: u64,
    /// Steps that were done: ops that completed, tasks that ended and files that were closed.
    steps: Rc<Cell<usize>>,
    /// Those that `deadline` takes into account.
    counted: usize,
    /// Files that are still to be closed, once the last job runs.
    unclosed: Rc<Cell<usize>>,
    /// Where the last job leaves its result, once it runs.
    closed: Option<Rc<Cell<Option<Closed>>>>,
}

type Closed = Result<(), ShutdownError>;

impl Shutdown {
    /// Takes a completion of `Owner::Log`.
    pub fn handle(&mut self, done: OpCompletion) {
        self.set.handle(done);
        self.steps.set(self.steps.get() + 1);
    }

    /// Steps that were done so far: while they grow, there is somebody to wait for.
    pub fn steps(&self) -> usize {
        self.steps.get()
    }

    /// Logs that have something to flush or, after that, files that are still to be closed. Looks at every log.
    pub fn remaining(&self) -> usize {
        if self.closed.is_some() { self.unclosed.get() } else { self.set.unsettled().count() }
    }

    /// Does what can be done now; the result once everything is flushed and marked clean, or cannot be.
    pub fn poll(&mut self, now: Mono, wall: Wall) -> Option<Result<(), ShutdownError>> {
        // What tasks have done since the last turn: new files, above all.
        let outcomes = self.set.outcomes.borrow().len();
        self.steps.set(self.steps.get() + outcomes);
        if self.counted != self.steps.get() {
            self.counted = self.steps.get();
            self.deadline = Mono(now.0.saturating_add(self.stuck_after_ns));
        }
        if now >= self.deadline {
            return Some(Err(ShutdownError::Stuck));
        }
        self.set.pump(now, wall);
        while self.set.poll_event().is_some() {}
        if let Some(slot) = &self.closed {
            return slot.take();
        }
        if !self.set.is_drained() {
            return None;
        }
        let slot = Rc::new(Cell::new(None));
        self.closed = Some(Rc::clone(&slot));
        if self.set.has_fenced() {
            // The next start can only miss deleted files if a checkpoint says how far their records went.
            let (io, checkpoints) = (self.set.io.clone(), self.set.unclean_checkpoints());
            self.set.io.spawn(async move {
                for checkpoint in checkpoints {
                    // The disk has probably failed, which is reported already.
                    let _ = checkpoint.run(&io).await;
                }
                slot.set(Some(Err(ShutdownError::Fenced)));
            });
            return None;
        }
        let job = self.set.closing_job();
        self.unclosed.set(job.segments.len());
        let (unclosed, steps) = (Rc::clone(&self.unclosed), Rc::clone(&self.steps));
        let note_closed = move || {
            unclosed.set(unclosed.get() - 1);
            steps.set(steps.get() + 1);
        };
        self.set.io.spawn(async move {
            let closed = job.run(note_closed).await;
            slot.set(Some(closed.map_err(ShutdownError::Io)));
        });
        None
    }

    /// When [`Shutdown::poll`] wants to be called at the latest.
    pub fn next_deadline(&self) -> Mono {
        self.set.next_deadline().map_or(self.deadline, |at| at.min(self.deadline))
    }
}

impl LogSet {
    /// Begins to end the set: everything is to be flushed and marked clean. A first step is to be done by `deadline`, and each
    /// gives the next one as much time again.
    pub fn begin_shutdown(mut self, deadline: Mono) -> Shutdown {
        self.closing.set(true);
        for at in 0..self.logs.len() {
            self.mark_dirty(LogId(at as u32));
        }
        let stuck_after_ns = deadline.0.saturating_sub(self.io.now().0);
        let (steps, unclosed) = (Rc::default(), Rc::default());
        Shutdown { set: self, deadline, stuck_after_ns, steps, counted: 0, unclosed, closed: None }
    }

    /// Ends the set: turns the shard's loop until it has ended. The completions of other owners go to `other`.
    pub fn shutdown(self, deadline: Mono, mut other: impl FnMut(OpCompletion)) -> Result<(), ShutdownError> {
        let io = self.io.clone();
        let mut ending = self.begin_shutdown(deadline);
        let mut dones = Vec::new();
        loop {
            io.turn(&mut dones);
            for done in dones.drain(..) {
                match done.token.owner() {
                    Owner::Log => ending.handle(done),
                    _ => other(done),
                }
            }
            if let Some(ended) = ending.poll(io.now(), io.wall()) {
                return ended;
            }
            io.park(Some(ending.next_deadline()));
        }
    }

    fn has_fenced(&self) -> bool {
        self.logs.iter().flatten().any(|log| matches!(log.health, Health::Fenced) && !log.damaged)
    }

    fn is_drained(&self) -> bool {
        self.ops.pending() == 0
            && self.outcomes.borrow().is_empty()
            && self.unsettled().next().is_none()
            && self.dirs.iter().all(|dir| !dir.checkpointing.get() && dir.tasks == 0 && !dir.journal.is_changed)
    }

    /// Logs that have something to write, to flush or to finish.
    fn unsettled(&self) -> impl Iterator<Item = &super::Log> {
        let settled = |log: &super::Log| match log.health {
            Health::Good => {
                log.is_quiet() && log.writers.iter().all(|w| !w.has_unsubmitted() && (w.is_synced() || w.appended == 0))
            }
            Health::Short { .. } | Health::Fenced => log.writers.iter().all(|w| w.is_quiet()),
            Health::Deleting { started } => started && log.was_renamed.is_none(),
            Health::Draining { .. } | Health::Truncating { .. } | Health::Switching { .. } => false,
        };
        self.logs.iter().filter_map(Option::as_deref).filter(move |log| !settled(log) || log.is_copied())
    }

    fn unclean_checkpoints(&self) -> Vec<CheckpointJob> {
        self.dirs.iter().filter_map(|dir| self.checkpoint_job(&dir.path, None, false)).collect()
    }

    fn closing_job(&mut self) -> ClosingJob {
        let unclean = self.unclean_checkpoints();
        let mut segments = Vec::new();
        let mut obsolete = Vec::new();
        for log in
            self.logs.iter_mut().flatten().filter(|log| matches!(log.health, Health::Good | Health::Short { .. }))
        {
            obsolete.extend(log.take_spares());
            let is_written = |writer: &SegmentWriter| writer.reserved > 0 && writer.is_created();
            let (written, idle): (VecDeque<_>, _) = log.writers.drain(..).partition(is_written);
            let written = written.into_iter().map(|writer| (writer.base, Some(writer)));
            // A segment that was idle since a crash gets no index, so the checkpoint must keep the checksum of its headers for
            // a repair. Kafka may rewrite the segments of an adopted log before the next start.
            if !log.is_adopted {
                log.writers = idle;
            }
            for (base, writer) in written.chain(log.unsealed.1.drain(..).map(|base| (base, None))) {
                let Some(segment) = log.segments.iter().find(|segment| segment.base == base) else { continue };
                let SegmentIndexState::Memory(index) = &segment.index else { continue };
                segments.push((
                    segment.path.clone(),
                    names::index(&log.name.dir, segment.base),
                    Rc::clone(index),
                    writer,
                ));
            }
        }
        // A log that still has its folder's name is found by the next start, which needs the journal to make it whole.
        let device_handles =
            self.dirs.iter().filter(|_| self.leaving.folders.is_empty()).map(|dir| Rc::clone(&dir.device)).collect();
        self.files.borrow_mut().clear();
        let checkpoints = self.dirs.iter().filter_map(|dir| self.checkpoint_job(&dir.path, None, true)).collect();
        ClosingJob { io: self.io.clone(), segments, obsolete, device_handles, checkpoints, unclean }
    }
}

/// What is left to do once nothing is in flight.
struct ClosingJob {
    io: Io,
    /// Segment file, index file, index and writer of every segment that was written.
    segments: Vec<(PathBuf, PathBuf, Rc<SegmentIndex>, Option<SegmentWriter>)>,
    obsolete: Vec<PathBuf>,
    /// The directories whose journals this set needs no more.
    device_handles: Vec<Rc<DeviceHandle>>,
    /// The last checkpoint of each data folder.
    checkpoints: Vec<CheckpointJob>,
    /// The same for a stop that cannot be clean, because the files of a log are gone, say: then it has to be known what was in them.
    unclean: Vec<CheckpointJob>,
}

impl ClosingJob {
    /// `note_closed` hears of each segment.
    async fn run(self, note_closed: impl Fn()) -> io::Result<()> {
        // An attempt closes its writer's descriptor, so those that found none make room for the next.
        let segments = Vec::from_iter(
            self.segments
                .into_iter()
                .map(|(segment, index_file, index, writer)| (segment, index_file, index, Cell::new(Some(writer)))),
        );
        let close =
            async |(segment, index_file, index, writer): &(PathBuf, PathBuf, Rc<SegmentIndex>, Cell<Option<_>>)| {
                let first_attempt = writer.take();
                let is_first = first_attempt.is_some();
                let closed = complete(&self.io, first_attempt.flatten(), segment, index, index_file).await;
                if is_first {
                    note_closed();
                }
                if matches!(closed?, SealedFile::Lost) { Err(lost_file::error()) } else { Ok(()) }
            };
        let closed = file_ops::for_each_file(&self.io, CLOSING_AT_ONCE, &segments, close, |error| Some(error)).await;
        if let Some(error) = closed.into_iter().find_map(Result::err) {
            for checkpoint in self.unclean {
                checkpoint.run(&self.io).await?;
            }
            return Err(error);
        }
        for path in self.obsolete {
            file_ops::unlink(&self.io, &path).await?;
        }
        for journal in self.device_handles.iter().filter_map(|device| device.with(|state, me| state.journal.leave(me)))
        {
            journal.remove(&self.io).await?;
        }
        for checkpoint in self.checkpoints {
            checkpoint.run(&self.io).await?;
        }
        Ok(())
    }
}
