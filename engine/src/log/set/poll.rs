//! The log set's part of each event loop iteration: it handles finished tasks and expired timers, and processes each
//! queued log.

use super::LogSet;
use super::dirs::DirState;
use super::retention::RemovalCheckpoints;
use crate::log::config::LogId;
use crate::log::state::{DeletionStep, Log, LogStatus, RunQueue, TruncationCause};
use crate::time::{Mono, Wall};

impl LogSet {
    /// Starts the work that is due: writes, flushes, sealing, retention, background jobs and checkpoints. It never
    /// blocks. The resulting events come from [`LogSet::poll_storage_event`].
    pub fn poll(&mut self, now: Mono, wall: Wall) {
        (self.now, self.wall) = (now, wall);

        // Each of these may queue logs.
        self.handle_outcomes();
        self.serve_descriptor_requests();
        for dir in 0..self.dirs.len() {
            self.apply_shared_dir_changes(dir);
            self.poll_write_backs(dir);
            self.poll_eviction(dir);
        }
        self.run_queue.expire_timers(now, &mut self.logs);
        if self.retention_check_at <= now {
            self.retention_check_at = now.plus_millis(self.limits.retention_check_ms);
            self.check_retention();
        }

        // Logs that were blocked by the journal's in-flight limit go first. A requeued log waits for the next poll.
        (0..self.dirs.len()).for_each(|dir| self.admit_to_journal(dir));
        for _ in 0..self.run_queue.ready_count() {
            if let Some(id) = self.run_queue.pop() {
                self.process_log(id);
            }
        }

        // The journal records of all logs are submitted together, so that they share one flush.
        self.poll_creations();
        for dir in 0..self.dirs.len() {
            self.poll_journal(dir);
            self.poll_shared_flush(dir);
            self.poll_space_release(dir);
        }

        self.release_idle_resources();
        self.poll_jobs();
        self.write_due_checkpoints();
    }

    /// The latest time for the next [`LogSet::poll`].
    pub fn next_deadline(&self) -> Option<Mono> {
        if self.run_queue.ready_count() > 0 || self.tasks.outcome_count() > 0 {
            return Some(self.now);
        }
        let has_logs = self.logs.count() > 0;
        let deadlines = [
            has_logs.then_some(self.retention_check_at),
            self.jobs.deadline(self.now).filter(|_| has_logs && !self.is_closing.get()),
            self.run_queue.next_timer(),
            self.dirs.iter().filter_map(|dir| dir.deadline(self.now)).min(),
            self.reads.cache_deadline(),
            self.memory.idle_check_at(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Advances one log's state machine as far as it can go without waiting for I/O.
    pub(super) fn process_log(&mut self, id: LogId) {
        let Some(mut log) = self.logs.take(id) else { return };
        RunQueue::begin_processing(&mut log);
        if !log.status.is_online() {
            self.jobs.cleaner.stop(id);
        }

        self.release_preallocated_space(&mut log);
        self.advance_writes(&mut log);
        self.advance_creation(&mut log);
        self.advance_truncation_or_deletion(&mut log);
        if self.jobs.relocator.is_moving(id) {
            self.advance_relocation(&mut log);
        }
        self.publish_durable_offset(&mut log);
        self.start_snapshot(&mut log);
        self.start_remote_state_write(&mut log);
        self.dirs[log.dir.log_dir].account_write_back(&mut log);
        log.offsets.assert_order(&log.name.dir);
        self.logs.put_back(log);

        self.seal_complete_segments(id);
        self.remove_obsolete_files(id, &mut RemovalCheckpoints::default());
        if self.jobs.repairer.is_repairing(id) {
            self.advance_repair(id);
        }
    }

    /// Writes and flushes as much as the log's state allows.
    fn advance_writes(&mut self, log: &mut Log) {
        match log.status {
            // A requested truncation or a move to another log directory starts only once every batch is written.
            LogStatus::Online
            | LogStatus::Truncating { cause: TruncationCause::Requested, is_started: false, .. }
            | LogStatus::Switching { is_started: false } => self.write_appended(log),

            // After a resource shortage, such as a full disk, only batches that are durable in the journal are written.
            LogStatus::Draining(need) => {
                self.write_journaled(log);
                if log.is_quiescent() {
                    self.truncate_unwritten(log, need);
                }
            }
            LogStatus::Truncating { cause: TruncationCause::Shortage(_), is_started: false, .. } => {
                self.write_journaled(log);
            }
            LogStatus::Suspended { .. } => {
                self.flush_written(log);
                self.start_probe(log);
            }

            LogStatus::Truncating { is_started: true, .. }
            | LogStatus::Switching { is_started: true }
            | LogStatus::Unwritable
            | LogStatus::Deleting { .. } => {}
        }
    }

    /// Takes the next step of a truncation or deletion, if the log has one.
    fn advance_truncation_or_deletion(&mut self, log: &mut Log) {
        match log.status {
            LogStatus::Truncating { is_started: false, cause, .. } => self.try_start_truncation(log, cause),
            LogStatus::Deleting { step: DeletionStep::AwaitingIo, disposal } if log.is_quiescent() => {
                self.rename_deleted_dir(log, disposal);
            }
            LogStatus::Deleting { step: DeletionStep::Renamed { is_ok }, disposal } => {
                self.finish_deletion(log, disposal, is_ok);
            }
            _ => {}
        }
    }

    /// Applies what other shards have changed for this one in the shared state of a log directory.
    fn apply_shared_dir_changes(&mut self, index: usize) {
        let DirState { device, journal, write_backs, .. } = &mut self.dirs[index];
        if !device.take_notification() {
            return;
        }
        (journal.needs_poll, write_backs.needs_poll) = (true, true);
        let (status, must_release, is_releasing) = device.with(|state, me| {
            state.journal.collect_completions(me, &mut journal.completions);
            (state.journal.status_for(me), state.release.begin(me), state.release.is_in_progress())
        });

        // The completions come first, because the new status may require a flush of the batches that they pin.
        self.apply_journal_completions(index);
        self.set_journal_status(index, status);
        if must_release {
            self.begin_space_release(index);
        } else if !is_releasing {
            self.resume_after_space_release(index);
        }
    }
}
