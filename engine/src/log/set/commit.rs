//! Applies the [commit policy](crate::log::write::policy) to a log: describes its load, and carries out the plan.

use super::LogSet;
use crate::log::config::LogId;
use crate::log::state::{Health, Log};
use crate::log::write::policy::{JournalAccess, Linger, Load, Plan, Wait};
use crate::log::write::writer::{CreationState, SegmentWriter};
use std::time::Duration;

impl LogSet {
    /// Decides how what was appended becomes durable.
    pub(super) fn route(&mut self, id: LogId, log: &mut Log) {
        let is_serving = !self.closing.get() && matches!(log.health, Health::Good);
        let Some((writer, older)) = log.writers.make_contiguous().split_last_mut() else { return };
        older.iter_mut().for_each(SegmentWriter::commit_directly);
        if !is_serving || writer.is_rolled {
            return writer.commit_directly();
        }
        match writer.unplanned_bytes() {
            0 => return,
            // Only its file shows whether a segment can use the journal.
            _ if writer.creation == CreationState::Absent => return,
            // Earlier batches wait for a direct write, which can take these along.
            bytes if bytes < writer.waiting_bytes() => return writer.commit_directly(),
            _ => {}
        }

        debug_assert_eq!(
            self.dirs[log.dir].path,
            log.name.data_dir(),
            "only this directory's journal is replayed into the log"
        );
        let load = self.load_of(log);
        let plan = self.policy.plan(&load);
        self.stats.count(plan);
        match plan {
            Plan::Journal => self.dirs[log.dir].journal.add(id, log),
            Plan::Direct | Plan::Cache => log.writers.iter_mut().for_each(SegmentWriter::commit_directly),
            Plan::Wait(Wait::Batches(until)) => _ = self.timers.insert((until, id)),
            Plan::Wait(Wait::Journal) => self.dirs[log.dir].journal.enqueue(id, log),
            Plan::Wait(Wait::WriteBack) => self.dirs[log.dir].write_backs.block(id, log),
            // The completion drives the log again.
            Plan::Wait(Wait::Commit | Wait::Allocation) => {}
        }

        let with_journal = Load { journal: JournalAccess::Open, ..load };
        if plan == Plan::Direct && log.may_journal() && self.policy.plan(&with_journal) == Plan::Journal {
            self.count_small_commit(log.dir);
        }
    }

    fn load_of(&self, log: &Log) -> Load {
        let Some(writer) = log.writers.back() else { unreachable!("a log with waiting batches has a writer") };
        let (dir, waiting_bytes) = (&self.dirs[log.dir], writer.waiting_bytes());
        let journal = match log.may_journal() && dir.journal.takes(waiting_bytes) {
            false => JournalAccess::Closed,
            // A file grows only once it has its name.
            true if writer.creation == CreationState::Allocated
                && (writer.needs_allocation() || !dir.journal.status.takes_creations) =>
            {
                JournalAccess::Closed
            }
            true if writer.needs_allocation() => JournalAccess::AfterAllocation,
            true if dir.journal.status.room_bytes == 0 => JournalAccess::AfterBacklog,
            true => JournalAccess::Open,
        };
        Load {
            durability: log.config.durability,
            waiting_bytes,
            is_committing: writer.outstanding_bytes(log.flushes()) > waiting_bytes,
            bytes_per_s: log.rate.momentary_bytes_per_s(self.now),
            journal,
            is_cache_full: log.is_cached() && dir.is_cache_full(),
            lingers_until: log.linger.waits_until(self.now, || writer.waiting_batches()),
        }
    }

    /// A commit of the log has ended, and is not acknowledged yet.
    pub(super) fn commit_ended(&mut self, id: LogId, latency: impl FnOnce() -> Duration) {
        let Some(log) = self.logs.get_mut(id.0 as usize).and_then(Option::as_deref_mut) else { return };
        let Some(writer) = log.writers.back() else { return };
        if self.policy.should_linger(writer.unacknowledged_bytes(), log.rate.momentary_bytes_per_s(self.now)) {
            log.linger = Linger::after_commit(self.io.now(), latency(), writer.unacknowledged_batches());
        }
    }
}

impl Log {
    /// Write-back must not run out of space, so a file system that cannot preallocate gets no journal. Nor does a recycled file: its
    /// stale batches would follow the replayed ones.
    fn may_journal(&self) -> bool {
        self.config.may_journal
            && !self.lacks_fallocate
            && self.writers.back().is_some_and(|writer| !writer.is_recycled)
    }
}
