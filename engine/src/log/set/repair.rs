//! The entry points for [repairing](crate::log::maintenance::repair) a log from other replicas, and the actions that a
//! repair requests from the set. The caller fetches the batches.

use super::LogSet;
use super::failure::IoFailure;
use super::tasks::LogOutcome;
use crate::log::config::LogId;
use crate::log::dirs::recover_hints::RecoverHints;
use crate::log::maintenance::repair::rebuild::Rebuilt;
use crate::log::maintenance::repair::repairer::Action;
use crate::log::maintenance::repair::targets;
use crate::log::recovery::{RecoverError, RecoveredLog, recover};
use crate::log::state::{Integrity, Log};
use log_types::{KnownTransactions, RepairError, RepairEvent, RepairPolicy};
use std::ops::Range;

impl LogSet {
    /// The logs in which a read, the scrubber or compaction has failed since their last repair. A log may be listed
    /// repeatedly.
    pub fn suspect_logs(&self) -> Vec<LogId> {
        let has_segment =
            |log: &Log, base: i64| log.floor_segment(base).is_some_and(|at| log.segments[at].base == base);
        let mut suspects = self.reads.suspects.0.borrow_mut();
        suspects.retain(|(id, base)| self.logs.get(*id).is_some_and(|log| has_segment(log, *base)));
        suspects.iter().map(|(id, _)| *id).collect()
    }

    /// Whether the log has damage that [`LogSet::repair`] can try to repair.
    pub fn needs_repair(&self, id: LogId) -> bool {
        self.logs.get(id).is_some_and(|log| targets::needs_repair(log, &self.reads.suspects))
    }

    /// Makes a log that was added as [`RecoveredLog::missing`] repairable. A repair creates its directory once it has a batch.
    pub fn allow_rebuild(&mut self, id: LogId) {
        let Some(log) = self.logs.get_mut(id).filter(|log| matches!(log.integrity, Integrity::ReadOnly)) else {
            return;
        };
        let (start, recovery_point) = (Some(log.offsets.log_start()), Some(log.offsets.durable()));
        log.integrity =
            Integrity::Repairable(Box::new(RecoverHints { start, recovery_point, ..RecoverHints::default() }));
        (log.dir.exists, log.dir.is_adopted) = (false, false);
    }

    /// The most offsets that [`LogSet::salvage`] would give up. `None` unless recovery made the log read-only, and a
    /// repair pass has found the bounds of all its damage.
    pub fn unreadable_offsets(&self, id: LogId) -> Option<i64> {
        targets::unreadable_offsets(self.logs.get(id)?)
    }

    /// The offsets that cannot be read, in ascending order. `None` until a repair pass has found the bounds of all
    /// known damage.
    pub fn damaged_offsets(&self, id: LogId) -> Option<Vec<Range<i64>>> {
        targets::damaged_offsets(self.logs.get(id)?, &self.reads.suspects)
    }

    /// Starts a pass over the log's damaged segments, unless one is running. Appends and reads continue.
    ///
    /// The pass makes its requests through [`LogSet::poll_repair`], and ends with [`RepairEvent::Ended`] unless the log
    /// is deleted.
    pub fn repair(&mut self, id: LogId, policy: RepairPolicy) {
        let (jobs, logs, mut cx) = self.split_for_jobs();
        if let Some(log) = logs.get_mut(id).filter(|_| !jobs.repairer.is_repairing(id)) {
            jobs.repairer.start(&mut cx, log, policy);
            jobs.cleaner.stop(id);
        }
    }

    /// Like [`LogSet::repair`], but a log that recovery made read-only gives up the batches that are not supplied.
    pub fn salvage(&mut self, id: LogId, known: KnownTransactions) {
        self.repair(id, RepairPolicy::AnyCompaction);
        self.jobs.repairer.allow_salvage(id, known);
    }

    /// Like [`LogSet::salvage`], also for an online log. A segment that would lose offsets outside of `accepted` is
    /// left as it is.
    pub fn skip_damage(&mut self, id: LogId, known: KnownTransactions, accepted: &[Range<i64>]) {
        self.salvage(id, known);
        self.jobs.repairer.accept_loss(id, accepted);
    }

    /// Responds to [`RepairEvent::Wanted`] with another replica's batches. `peer_epoch` is that replica's highest
    /// leader epoch up to `next_epoch`.
    ///
    /// An error says why the batches were refused. The repair then waits for others.
    pub fn supply(&mut self, id: LogId, records: &[u8], peer_epoch: i32) -> Result<(), String> {
        self.jobs.repairer.supply(id, records, peer_epoch)
    }

    /// Responds to [`RepairEvent::Wanted`] that no replica has the batches. The pass continues with the next segment.
    pub fn supply_nothing(&mut self, id: LogId) {
        self.jobs.repairer.supply_nothing(id);
    }

    /// Whether [`LogSet::poll_repair`] has an event.
    #[inline]
    pub fn has_repair_event(&self) -> bool {
        self.jobs.repairer.has_event()
    }

    /// The next event of any repair.
    pub fn poll_repair(&mut self) -> Option<(LogId, RepairEvent)> {
        self.jobs.repairer.poll_event()
    }

    pub(super) fn advance_repair(&mut self, id: LogId) {
        let (jobs, logs, mut cx) = self.split_for_jobs();
        if let Some(log) = logs.get_mut(id) {
            jobs.repairer.poll(&mut cx, log, &jobs.cleaner);
        }
    }

    pub(super) fn apply_repair_action(&mut self, id: LogId, action: Action) {
        match action {
            Action::SegmentReplaced { freed_bytes } => self.memory.record_evicted(freed_bytes),
            Action::Installed(rebuilt) => {
                self.jobs.relocator.restart(id);
                self.delete_segments_below_start(id);
                drop(rebuilt);
            }
            Action::Reopen(rebuilt, hints) => self.start_reopen(id, rebuilt, *hints),
            Action::MarkUnwritable { base, error } => {
                self.mark_unwritable(id, &IoFailure::new("replace by its repaired form", base, error))
            }
        }
    }

    /// Installs the rebuilt files in a read-only log, and recovers it again.
    fn start_reopen(&mut self, id: LogId, mut rebuilt: Rebuilt, hints: RecoverHints) {
        let Some(log) = self.logs.get_mut(id) else { return };
        let (io, name) = (self.io.clone(), log.name.clone());
        self.tasks.spawn_for(log, async move {
            let recovered = match rebuilt.install().await {
                Ok(()) => Box::pin(recover(&io, name, hints)).await,
                Err(error) => Err(RecoverError::Io { file: name.dir, error }),
            };
            LogOutcome::Reopened(Box::new(recovered))
        });
    }

    /// Replaces the read-only log by what recovery has found in its directory now, and ends the pass.
    pub(super) fn handle_reopened(&mut self, id: LogId, result: Result<RecoveredLog, RecoverError>) {
        let Some(log) = self.logs.get_mut(id) else { return };
        self.reads.suspects.0.borrow_mut().retain(|(suspect, _)| *suspect != id);
        let mut recovered = match result {
            Ok(recovered) => recovered,
            Err(error) => {
                log.integrity = Integrity::Unreadable;
                return self.jobs.repairer.end_pass(id, Err(RepairError::Failed(error.to_string())));
            }
        };

        let (snapshot, batches) = (recovered.snapshot.take(), std::mem::take(&mut recovered.batches_after_snapshot));
        let (missing_start, config) = (recovered.missing_start(), log.config.clone());
        log.reopen(recovered.into_log(id, config));
        log.offsets.set_missing_start(missing_start);
        self.jobs.forget_log(id);
        self.schedule_checkpoint_now(id);

        self.jobs.repairer.push_event(id, RepairEvent::Reopened { snapshot, batches });
        self.jobs.repairer.end_pass(id, Ok(()));
    }
}
