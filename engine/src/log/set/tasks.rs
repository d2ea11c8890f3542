//! File operations that take several steps run as tasks. A task changes no state of the set: it ends with one outcome,
//! which the next poll handles.

use super::LogSet;
use super::dirs::DirState;
use super::journal::FileOutcome;
use super::preallocate::SpaceOutcome;
use super::seal::SealedFile;
use super::truncate::{RemainingSegment, TruncationJob, TruncationPlan};
use super::truncate_fully::FullTruncationStep;
use crate::log::config::LogId;
use crate::log::disk::file_ops::{self, VolumeSpace};
use crate::log::disk::open_file::OpenFile;
use crate::log::maintenance::segment_removal::Removed;
use crate::log::maintenance::{JobOutcome, OutcomeSink};
use crate::log::recovery::{RecoverError, RecoveredLog};
use crate::log::state::{FailedSnapshot, Log};
use crate::log::write::new_segment::{NewSegment, SpareFile};
use crate::shard::Io;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

/// Starts tasks, and queues their outcomes in the order of completion. Clones share the queue.
#[derive(Clone)]
pub(super) struct Tasks {
    io: Io,
    outcomes: Rc<RefCell<VecDeque<Outcome>>>,
}

enum Outcome {
    Log(LogId, LogOutcome),
    /// With the index of the log directory.
    Dir(usize, DirOutcome),
    Job(LogId, Box<JobOutcome>),
}

/// The result of a task on one log's files. `base` is a segment's base offset.
pub(super) enum LogOutcome {
    /// A segment's file is open for writing.
    Opened {
        base: i64,
        result: io::Result<Rc<OpenFile>>,
    },
    /// The pause after a failed open is over.
    OpenRetryDue {
        base: i64,
    },
    /// A spare file is ready for the next segment.
    SparePrepared(io::Result<SpareFile>),
    /// A new segment's file exists, and has its space.
    Allocated {
        base: i64,
        result: io::Result<Box<NewSegment>>,
    },
    /// That file is durable under its final name.
    Created {
        base: i64,
        segment: Box<NewSegment>,
        result: io::Result<()>,
    },
    /// A segment's preallocated space was released.
    Shrunk {
        base: i64,
        result: io::Result<()>,
    },
    Sealed {
        base: i64,
        result: io::Result<SealedFile>,
    },
    /// The batch boundary at which a truncation will end the log was found.
    TruncationPointFound {
        plan: Box<TruncationPlan>,
        result: io::Result<Box<RemainingSegment>>,
    },
    Truncated {
        job: Box<TruncationJob>,
        result: io::Result<()>,
    },
    FullTruncationStepEnded {
        step: FullTruncationStep,
        result: io::Result<()>,
    },
    /// Whether the resource that a suspended log needs is available.
    Probed(io::Result<bool>),
    SegmentsRemoved(Removed),
    /// A snapshot write has ended. It returns the snapshot if that has to be written again.
    SnapshotWritten {
        failed: Option<FailedSnapshot>,
    },
    /// A write of the remote state file has ended.
    RemoteStateWritten {
        bytes: Vec<u8>,
        result: io::Result<()>,
    },
    /// A read-only log was recovered again after a repair.
    Reopened(Box<Result<RecoveredLog, RecoverError>>),
    /// A deleted log's directory has its `-delete` or `-stray` name.
    DirRenamed(io::Result<()>),
    /// The deletion is complete.
    Deleted,
}

/// The result of a task that belongs to a log directory, not to any of its logs.
pub(super) enum DirOutcome {
    Journal(FileOutcome),
    Space(SpaceOutcome),
    /// A measurement for eviction.
    Volume(io::Result<VolumeSpace>),
}

impl Tasks {
    pub(super) fn new(io: &Io) -> Tasks {
        Tasks { io: io.clone(), outcomes: Rc::default() }
    }

    /// The outcomes that wait for the next poll.
    pub(super) fn outcome_count(&self) -> usize {
        self.outcomes.borrow().len()
    }

    pub(super) fn job_sink(&self) -> OutcomeSink {
        let outcomes = Rc::clone(&self.outcomes);
        Rc::new(move |id: LogId, outcome: JobOutcome| {
            outcomes.borrow_mut().push_back(Outcome::Job(id, Box::new(outcome)))
        })
    }

    /// Starts a task that uses the log's files. The log is not quiescent until the outcome has been handled.
    pub(super) fn spawn_for(&self, log: &mut Log, task: impl Future<Output = LogOutcome> + 'static) {
        log.tasks += 1;
        let (id, tasks) = (log.id, self.clone());
        self.io.spawn(async move {
            let outcome = task.await;
            tasks.report(id, outcome);
        });
    }

    /// Ends one of the tasks that the log counts.
    pub(super) fn report(&self, id: LogId, outcome: LogOutcome) {
        self.outcomes.borrow_mut().push_back(Outcome::Log(id, outcome));
    }

    /// Starts a task for the log directory `dir`. A shutdown waits for it.
    pub(super) fn spawn_for_dir(&self, dir: &mut DirState, task: impl Future<Output = DirOutcome> + 'static) {
        dir.tasks += 1;
        let (index, outcomes) = (dir.index, Rc::clone(&self.outcomes));
        self.io.spawn(async move {
            let outcome = task.await;
            outcomes.borrow_mut().push_back(Outcome::Dir(index, outcome));
        });
    }

    /// Deletes spare files in the background.
    pub(super) fn unlink_spares(&self, files: Vec<PathBuf>) {
        if files.is_empty() {
            return;
        }
        let io = self.io.clone();
        self.io.spawn(async move {
            for file in files {
                // If this fails, the next startup removes the file.
                let _ = file_ops::unlink(&io, &file).await;
            }
        });
    }

    fn pop(&self) -> Option<Outcome> {
        self.outcomes.borrow_mut().pop_front()
    }
}

impl LogSet {
    /// Like [`Tasks::spawn_for`], for a log that is in its slot.
    pub(super) fn spawn_for(&mut self, id: LogId, task: impl Future<Output = LogOutcome> + 'static) {
        let Some(log) = self.logs.get_any_mut(id) else { unreachable!("a log outlives its tasks") };
        self.tasks.spawn_for(log, task);
    }

    pub(super) fn handle_outcomes(&mut self) {
        while let Some(outcome) = self.tasks.pop() {
            match outcome {
                Outcome::Log(id, outcome) => {
                    self.end_log_task(id);
                    self.handle_log_outcome(id, outcome);
                    self.queue_log(id);
                }
                Outcome::Job(id, outcome) => {
                    if outcome.ends_log_task() {
                        self.end_log_task(id);
                    }
                    self.handle_job_outcome(id, *outcome);
                    self.queue_log(id);
                }
                Outcome::Dir(index, outcome) => {
                    let dir = &mut self.dirs[index];
                    dir.tasks -= 1;
                    match outcome {
                        DirOutcome::Journal(outcome) => self.handle_journal_file_outcome(index, outcome),
                        DirOutcome::Space(outcome) => dir.space.handle(outcome),
                        DirOutcome::Volume(result) => self.handle_volume_space(index, result),
                    }
                }
            }
        }
    }

    fn end_log_task(&mut self, id: LogId) {
        if let Some(log) = self.logs.get_any_mut(id) {
            log.tasks -= 1;
        }
    }

    fn handle_log_outcome(&mut self, id: LogId, outcome: LogOutcome) {
        match outcome {
            LogOutcome::Opened { base, result } => self.handle_opened(id, base, result),
            LogOutcome::OpenRetryDue { base } => self.retry_open(id, base),
            LogOutcome::SparePrepared(result) => self.handle_spare_prepared(id, result),
            LogOutcome::Allocated { base, result } => self.handle_allocated(id, base, result),
            LogOutcome::Created { base, segment, result } => self.handle_created(id, base, segment, result),
            LogOutcome::Shrunk { base, result } => self.handle_shrunk(id, base, result),
            LogOutcome::Sealed { base, result } => self.handle_sealed(id, base, result),
            LogOutcome::TruncationPointFound { plan, result } => self.handle_truncation_point(id, plan, result),
            LogOutcome::Truncated { job, result } => self.handle_truncated(id, job, result),
            LogOutcome::FullTruncationStepEnded { step, result } => self.handle_full_truncation_step(id, step, result),
            LogOutcome::Probed(result) => self.handle_probe(id, result),
            LogOutcome::SegmentsRemoved(removed) => self.handle_segments_removed(id, removed),
            LogOutcome::SnapshotWritten { failed } => self.handle_snapshot_written(id, failed),
            LogOutcome::RemoteStateWritten { bytes, result } => self.handle_remote_state_written(id, bytes, result),
            LogOutcome::Reopened(result) => self.handle_reopened(id, *result),
            LogOutcome::DirRenamed(result) => self.handle_dir_renamed(id, result),
            LogOutcome::Deleted => self.handle_deleted(id),
        }
    }
}
