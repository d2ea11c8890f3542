//! Connects the set to its [background jobs](crate::log::maintenance): the entry points for compaction, read-back and
//! moves, and the actions that those jobs request. `repair.rs` does the same for repairs.

use super::LogSet;
use super::failure::IoFailure;
use crate::log::config::LogId;
use crate::log::maintenance::compact::cleaner::{self, Cleaner, CompactionPace};
use crate::log::maintenance::relocate::{self, FutureLog, RelocateError};
use crate::log::maintenance::{Context, JobOutcome, Jobs};
use crate::log::state::{Log, Logs};
use log_types::CompactionTerms;
use std::path::Path;

impl LogSet {
    /// Compacts the log in the background, as far as `terms` allow. This is the response to
    /// [`StorageEvent::CompactionDue`](crate::log::StorageEvent::CompactionDue). It does nothing if nothing is left to
    /// clean.
    pub fn compact(&mut self, id: LogId, terms: CompactionTerms) {
        let (jobs, logs, cx) = self.split_for_jobs();
        if let Some(log) = logs.get_mut(id) {
            jobs.cleaner.start(&cx, log, terms, &jobs.repairer);
        }
    }

    /// Whether a compaction pass is running over any of the logs.
    #[doc(hidden)]
    pub fn is_compacting(&self) -> bool {
        self.jobs.cleaner.is_running()
    }

    /// The log's first dirty offset. It rises when a pass has durably compacted everything below it.
    pub fn first_dirty_offset(&self, id: LogId) -> i64 {
        self.logs.get(id).map_or(0, |log| log.cleaner_checkpoint.first_dirty)
    }

    /// While `on`, new passes keep tombstones and transaction markers however old they are, because an absent replica
    /// has yet to fetch them.
    pub fn keep_tombstones(&mut self, id: LogId, on: bool) {
        if let Some(log) = self.logs.get_mut(id) {
            log.replication.keeps_tombstones = on;
        }
    }

    /// Sets the lowest [`LogSet::first_dirty_offset`] of the other replicas. New passes keep the tombstones and markers
    /// whose records one of those may still have, so that a repair can combine the batches of any two replicas.
    pub fn set_peers_first_dirty(&mut self, id: LogId, offset: i64) {
        if let Some(log) = self.logs.get_mut(id) {
            log.replication.peers_first_dirty = offset;
        }
    }

    /// Applies changed cleaner settings.
    pub fn set_compaction_pace(&mut self, pace: &CompactionPace) {
        self.jobs.cleaner.reconfigure(pace, &self.limits, self.now);
    }

    /// Verifies the log's segment files, even where their batches are cached. Any damage makes [`LogSet::needs_repair`]
    /// true.
    pub fn read_back(&mut self, id: LogId) {
        let (jobs, logs, cx) = self.split_for_jobs();
        if let Some(log) = logs.get(id) {
            jobs.read_backs.request(log);
            jobs.read_backs.poll(&cx, logs);
        }
    }

    /// Whether [`LogSet::read_back`] has finished. `None` if it was never called, or was interrupted and must be called
    /// again.
    pub fn is_read_back(&self, id: LogId) -> Option<bool> {
        self.jobs.read_backs.is_finished(self.logs.get(id)?.id)
    }

    /// Moves the log to another of the set's log directories, in the background. `Relocated` or `RelocationFailed`
    /// follows.
    ///
    /// It cancels a move to any other directory. If `to` is the log's current directory, it does only that.
    pub fn relocate(&mut self, id: LogId, to: &Path) -> Result<(), RelocateError> {
        self.dirs.find(to).ok_or(RelocateError::NoSuchFolder)?;
        let (jobs, logs, mut cx) = self.split_for_jobs();
        jobs.relocator.request(&mut cx, logs.get_mut(id).ok_or(RelocateError::OutOfService)?, to)
    }

    /// Sets the rate of all moves together, in bytes per second. `None` restores the rate in the set's limits.
    pub fn set_relocation_rate(&mut self, bytes_per_s: Option<u64>) {
        let bytes_per_s = bytes_per_s.unwrap_or(self.limits.relocate_bytes_per_s);
        let (jobs, logs, mut cx) = self.split_for_jobs();
        jobs.relocator.set_rate(&mut cx, logs, bytes_per_s);
    }

    /// The copy of a log that is being moved.
    pub fn future_log(&self, id: LogId) -> Option<FutureLog> {
        self.jobs.relocator.future_log(self.logs.get(id)?.id)
    }

    /// Borrows the jobs, the logs, and the parts of the set that jobs may use, all at once.
    pub(super) fn split_for_jobs(&mut self) -> (&mut Jobs, &mut Logs, Context<'_>) {
        let cx = Context {
            io: &self.io,
            now: self.now,
            wall: self.wall,
            runtime: &self.runtime,
            caches: &self.reads.segments,
            suspects: &self.reads.suspects,
            events: &mut self.events,
            run_queue: &mut self.run_queue,
        };
        (&mut self.jobs, &mut self.logs, cx)
    }

    /// Runs the periodic jobs that are due.
    pub(super) fn poll_jobs(&mut self) {
        let (jobs, logs, mut cx) = self.split_for_jobs();
        jobs.scrubber.poll(&mut cx, logs);
        jobs.file_checker.poll(&cx, logs);
        jobs.cleaner.poll(&mut cx, logs, &jobs.repairer);
    }

    /// Passes the result of a task to its job, and performs the actions that the job requests.
    pub(super) fn handle_job_outcome(&mut self, id: LogId, outcome: JobOutcome) {
        let (jobs, logs, mut cx) = self.split_for_jobs();
        match (outcome, logs.get_any_mut(id)) {
            (JobOutcome::ReadBack(report), _) => {
                jobs.read_backs.handle_report(logs, &report);
                jobs.scrubber.handle_report(&mut cx, logs, report);
                jobs.read_backs.poll(&cx, logs);
            }
            (JobOutcome::FileCheck { base, is_lost }, Some(log)) => {
                if let Err(error) = jobs.file_checker.handle(&cx, log, base, is_lost) {
                    self.mark_unwritable(id, &IoFailure::new("write", base, error));
                }
            }
            (JobOutcome::Compaction(step), Some(log)) => {
                if let Some(action) = jobs.cleaner.handle(&cx, log, step, &jobs.repairer) {
                    self.apply_cleaner_action(id, action);
                }
            }
            (JobOutcome::Relocation(step), Some(log)) => {
                if let Some(action) = jobs.relocator.handle(&mut cx, log, step) {
                    self.apply_switch_action(id, action);
                }
            }
            (JobOutcome::RepairProgress(progress), Some(log)) => {
                if let Some(action) = jobs.repairer.handle_progress(&cx, log, progress) {
                    self.apply_repair_action(id, action);
                }
            }
            (JobOutcome::Repair(step), Some(log)) => {
                if let Some(action) = jobs.repairer.handle_step(&cx, log, step) {
                    self.apply_repair_action(id, action);
                }
            }
            (outcome, None) => debug_assert!(!outcome.ends_log_task(), "a log outlives its tasks"),
        }
    }

    fn apply_cleaner_action(&mut self, id: LogId, action: cleaner::Action) {
        match action {
            cleaner::Action::SegmentsReplaced { freed_bytes } => {
                self.memory.record_evicted(freed_bytes);
                self.jobs.relocator.restart(id);
            }
            cleaner::Action::SwapFinished(pass) => {
                self.delete_segments_below_start(id);
                let (_, logs, cx) = self.split_for_jobs();
                if let Some(log) = logs.get_any_mut(id) {
                    Cleaner::resume(&cx, log, pass);
                }
            }
            cleaner::Action::MarkUnwritable { base, error } => {
                self.mark_unwritable(id, &IoFailure::new("replace by its compacted form", base, error));
            }
        }
    }

    /// Takes the next step of the move of a log that is being processed.
    pub(super) fn advance_relocation(&mut self, log: &mut Log) {
        let (jobs, _, mut cx) = self.split_for_jobs();
        match jobs.relocator.poll(&mut cx, log) {
            Some(relocate::PollAction::StopCompaction) => jobs.cleaner.stop(log.id),
            Some(relocate::PollAction::LeaveJournal) => self.try_begin_switch(log),
            None => {}
        }
    }

    fn try_begin_switch(&mut self, log: &mut Log) {
        if self.invalidate_journal_records(log) {
            let (jobs, _, mut cx) = self.split_for_jobs();
            jobs.relocator.begin_switch(&mut cx, log);
        }
    }

    fn apply_switch_action(&mut self, id: LogId, action: relocate::SwitchAction) {
        match action {
            relocate::SwitchAction::Checkpoint(to) => {
                let checkpoint = self.checkpoint_job(self.dirs.index_of(&to), None);
                let pending_rename = self.devices.begin_rename();
                let (jobs, logs, cx) = self.split_for_jobs();
                if let Some(log) = logs.get_any_mut(id) {
                    jobs.relocator.rename_dirs(&cx, log, checkpoint, pending_rename);
                }
            }
            relocate::SwitchAction::Reassign(to) => self.reassign_log_dir(id, &to),
            relocate::SwitchAction::MarkUnwritable(error) => {
                self.mark_unwritable(id, &IoFailure::new("move", 0, error))
            }
        }
    }

    /// The log's files are now in the log directory `to`. Both directories need a new checkpoint.
    fn reassign_log_dir(&mut self, id: LogId, to: &Path) {
        self.detach_from_journal(id);
        self.schedule_checkpoint_now(id);
        self.reads.segments.invalidate_log(id);

        let Some(mut log) = self.logs.take(id) else { return };
        self.dirs[log.dir.log_dir].forget_write_back(&mut log);
        log.dir.log_dir = self.dirs.index_of(to);
        let old_dir = log.name.dir.clone();
        let (jobs, _, mut cx) = self.split_for_jobs();
        jobs.relocator.finish(&mut cx, &mut log);

        // A log that was deleted during the switch now occupies its name in the new directory.
        if log.status.is_deleting() {
            self.deletions.record_move(&log, old_dir);
        }
        self.logs.put_back(log);
        self.schedule_checkpoint_now(id);
        self.delete_segments_below_start(id);
    }
}
