//! Decides how a log's appended batches become durable: in the journal, where many logs share an fsync, or in their own
//! segment file. It describes the log's load to the [flush policy](crate::log::write::policy), and carries out the
//! plan.

use super::LogSet;
use super::dirs::DirState;
use crate::log::config::LogId;
use crate::log::disk::headroom::SyncedWrite;
use crate::log::disk::scheduler::InFlight;
use crate::log::state::Log;
use crate::log::write::policy::{JournalAccess, Linger, Load, Plan, Wait};
use crate::log::write::writer::{CreationState, SegmentWriter};
use crate::time::Mono;
use std::time::Duration;

impl DirState {
    pub(super) fn begin_group_commit(&self, now: Mono, kind: Option<SyncedWrite>) -> InFlight {
        self.device.scheduler().begin_group_commit(now, kind, self.write_backs.is_running())
    }

    /// The latency of one write, if the disk has [headroom](crate::log::disk::headroom) and write-back keeps up.
    pub(super) fn headroom(&self) -> Option<Duration> {
        let is_late = || self.journal.status.is_write_back_late(self.journal.pins.summary().oldest);
        self.device.scheduler().headroom().filter(|_| !is_late())
    }
}

impl LogSet {
    /// Routes the batches that were appended since the last group commit to the journal or to their segment file, or
    /// lets them wait.
    pub(super) fn plan_group_commit(&mut self, log: &mut Log) {
        // Only the active segment of an online log has a choice. Anything else has to reach its file soon.
        let may_choose = log.status.is_online() && !self.is_closing.get();
        let Some((writer, older)) = log.writers.make_contiguous().split_last_mut() else { return };
        older.iter_mut().for_each(SegmentWriter::route_to_segment);
        if !may_choose || writer.is_rolled {
            return writer.route_to_segment();
        }

        match writer.unrouted_bytes() {
            0 => return,
            // Whether a segment can use the journal depends on its file, which is not allocated yet.
            _ if writer.creation == CreationState::Absent => return,
            // Earlier batches are routed to the segment and not submitted yet, so their write can include these.
            bytes if bytes < writer.unsubmitted_bytes() => return writer.route_to_segment(),
            _ => {}
        }

        let load = self.describe_load(log);
        let plan = self.policy.plan(&load);
        self.stats.count(plan);

        let dir = &mut self.dirs[log.dir.log_dir];
        debug_assert_eq!(dir.path, log.name.data_dir(), "only this directory's journal is replayed into the log");
        match plan {
            Plan::Journal => dir.journal.add_batches(log),
            Plan::Segment | Plan::PageCache => log.writers.iter_mut().for_each(SegmentWriter::route_to_segment),
            Plan::Wait(Wait::Batches(until)) => self.run_queue.push_at(until, log.id),
            Plan::Wait(Wait::Journal) => dir.journal.wait_at_in_flight_limit(log),
            Plan::Wait(Wait::WriteBack) => dir.write_backs.block(log),
            // The completion of that operation queues the log again.
            Plan::Wait(Wait::Flush | Wait::Allocation) => {}
        }

        // A journal is created on demand, once enough group commits would have used one.
        let with_journal = Load { journal: JournalAccess::Open, ..load };
        if matches!(plan, Plan::Segment | Plan::Wait(Wait::Journal))
            && may_use_journal(log)
            && self.policy.plan(&with_journal) == Plan::Journal
        {
            self.count_journal_demand(log.dir.log_dir);
        }
    }

    fn describe_load(&self, log: &Log) -> Load {
        let Some(writer) = log.writers.back() else { unreachable!("a log with waiting batches has a writer") };
        let (dir, unsubmitted_bytes) = (&self.dirs[log.dir.log_dir], writer.unsubmitted_bytes());
        let journal = match may_use_journal(log) && dir.journal.accepts(unsubmitted_bytes) {
            false if may_use_journal(log) && dir.journal.is_imminent() => JournalAccess::AfterBacklog,
            false => JournalAccess::Closed,
            // A segment whose directory entry is not durable yet can use the journal only if the journal can record its
            // creation, and the batches fit its preallocated space: the file cannot grow until that entry is durable.
            true if writer.creation == CreationState::Allocated
                && (writer.needs_allocation() || !dir.journal.status.accepts_creation_records) =>
            {
                JournalAccess::Closed
            }
            true if writer.needs_allocation() => JournalAccess::AfterAllocation,
            true if dir.journal.status.submittable_bytes == 0 => JournalAccess::AfterBacklog,
            true => JournalAccess::Open,
        };
        Load {
            durability: log.config.durability,
            unsubmitted_bytes,
            is_flushing: writer.non_durable_bytes(log.needs_fsync()) > unsubmitted_bytes,
            bytes_per_s: log.activity.rate.momentary_bytes_per_s(self.now),
            journal,
            has_headroom: dir.headroom().is_some(),
            is_page_cache_full: log.uses_page_cache() && dir.is_page_cache_full(),
            lingers_until: log.activity.linger.waits_until(self.now, || writer.unsubmitted_batches()),
        }
    }

    /// A group commit has completed, and is about to be acknowledged. On a busy log, the next group commit
    /// [lingers](Linger) for the batches that producers send in response.
    pub(super) fn linger_after_flush(&mut self, id: LogId, latency: impl FnOnce() -> Duration) {
        let Some(log) = self.logs.get_any_mut(id) else { return };
        let Some(writer) = log.writers.back() else { return };
        let bytes_per_s = log.activity.rate.momentary_bytes_per_s(self.now);
        if self.policy.should_linger(writer.unacknowledged_bytes(), bytes_per_s) {
            log.activity.linger = Linger::after_flush(self.io.now(), latency(), writer.unacknowledged_batches());
        }
    }
}

/// The write-back of journaled batches must not run out of space, which only preallocation guarantees. A recycled file
/// is excluded because, after a replay, its old batches would immediately follow the replayed ones.
fn may_use_journal(log: &Log) -> bool {
    log.config.may_journal && !log.dir.lacks_fallocate && log.writers.back().is_some_and(|writer| !writer.is_recycled)
}
