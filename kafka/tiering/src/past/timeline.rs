//! Finds a log as it was, in the footers around a restore point.
//!
//! The *base* is the last footer that is not beyond the point in any way. The footers after it add their records, but
//! delete none, for as long as they continue the same log:
//!
//! ```text
//!  footers     ... ──► base ──► reaches the checkpoint ──► first one after the time
//!  the log     start ═══════════════════════════════════════════════╡ last batch before the time
//! ```

use super::Bounds;
use super::extents::{Moment, Pool};
use crate::journal::{Footer, Index, Plan, Progress, Run, Writer};
use crate::manifest::Extent;
use crate::request::RemotePartition;
use std::collections::BTreeMap;

/// What the journal says of some logs, around one time.
#[derive(Debug)]
pub struct PastIndex {
    at_ms: i64,
    timelines: BTreeMap<RemotePartition, Timeline>,
    sections: Index,
}

/// The result of [`PastIndex::resolve`].
pub(crate) struct Resolved {
    pub(crate) plan: Plan,
    pub(crate) extents: Vec<Extent>,
    /// The records below it are older than the time. Only their timestamps tell for the others.
    pub(crate) certain_end: i64,
}

#[derive(Debug)]
struct Timeline {
    bounds: Bounds,
    /// Each writer's entries, from its last candidate for the base to the first that is far enough.
    entries: BTreeMap<Writer, Vec<Entry>>,
}

#[derive(Clone, Debug)]
struct Entry {
    progress: Progress,
    written_ms: i64,
}

/// The log, as far as the footers were followed.
struct View {
    /// Its log start offset is that of the restore. The runs may begin below it.
    progress: Progress,
    /// When it had the extents below the runs.
    moment: Moment,
}

impl PastIndex {
    pub(crate) fn new(at_ms: i64, logs: impl IntoIterator<Item = (RemotePartition, Bounds)>) -> PastIndex {
        let mut timelines = BTreeMap::new();
        timelines.extend(logs.into_iter().map(|(key, bounds)| (key, Timeline { bounds, entries: BTreeMap::new() })));
        PastIndex { at_ms, timelines, sections: Index::default() }
    }

    /// Why footers could not be used, each with its key.
    pub fn damaged(&self) -> &[String] {
        self.sections.damaged()
    }

    pub(crate) fn at_ms(&self) -> i64 {
        self.at_ms
    }

    pub(crate) fn add_damaged(&mut self, problem: String) {
        self.sections.add_damaged(problem);
    }

    /// The footers of one stream must be added in order.
    pub(crate) fn add(&mut self, key: &str, mut footer: Footer) {
        for progress in std::mem::take(&mut footer.progress) {
            if let Some(timeline) = self.timelines.get_mut(&progress.partition) {
                timeline.add(Entry { progress, written_ms: footer.written_ms }, self.at_ms);
            }
        }
        footer.sections.retain(|section| self.timelines.contains_key(&section.partition));
        self.sections.add(key, footer);
    }

    /// `None` for a partition that the index was not read for.
    pub(crate) fn resolve(&self, partition: &RemotePartition, pool: &Pool) -> Option<Resolved> {
        let timeline = self.timelines.get(partition)?;
        let (View { progress, moment }, certain_end) = timeline.follow(partition, pool, self.at_ms);

        let offsets = progress.log_start..progress.covered_end();
        let mut plan = Plan { offsets: offsets.clone(), extents: offsets, pieces: Vec::new(), missing: Vec::new() };
        let (extents, mut end) = (pool.choose(&plan.extents, moment), plan.extents.start);
        for offsets in
            extents.iter().map(|extent| extent.offsets.clone()).chain(std::iter::once(plan.extents.end..i64::MAX))
        {
            plan.missing.extend((end < offsets.start).then_some(end..offsets.start));
            end = offsets.end;
        }
        self.sections.add_runs(&mut plan, &progress);
        Some(Resolved { plan, extents, certain_end })
    }
}

impl Timeline {
    fn add(&mut self, entry: Entry, at_ms: i64) {
        let (bounds, entries) = (self.bounds, self.entries.entry(entry.progress.writer).or_default());
        if bounds.includes(&entry.progress) {
            entries.clear();
        } else if let Some(last) = entries.last() {
            let (old, new) = (&last.progress, &entry.progress);
            let is_far_enough = !bounds.includes(old) && old.end() >= bounds.high_watermark && last.written_ms > at_ms;
            if is_far_enough || (old.covered_end(), old.end()) == (new.covered_end(), new.end()) {
                return;
            }
        }
        entries.push(entry);
    }

    /// Returns the log, and [`Resolved::certain_end`].
    fn follow(&self, partition: &RemotePartition, pool: &Pool, at_ms: i64) -> (View, i64) {
        let (bounds, entries) = (self.bounds, Vec::from_iter(self.entries.values().flatten()));
        let base = entries.iter().rposition(|entry| bounds.includes(&entry.progress)).unwrap_or(0);

        let (mut view, mut certain_end) = (None::<View>, 0);
        for entry in &entries[base..] {
            let progress = &entry.progress;
            let is_complete = view.as_ref().is_some_and(|view| view.reaches(bounds));
            if !view.as_mut().is_some_and(|view| view.extend(entry, pool)) {
                // An election has replaced the log. That counts only if it came before the restore point.
                if is_complete && progress.writer.leader_epoch > bounds.leader_epoch {
                    break;
                }
                (view, certain_end) = (Some(View::of(entry, bounds, pool)), 0);
            }
            if entry.written_ms <= at_ms {
                certain_end = progress.end();
            } else if view.as_ref().is_some_and(|view| view.reaches(bounds) && !bounds.includes(progress)) {
                break;
            }
        }

        // The checkpoint may have been reached by an extent that no footer shows.
        let mut view = view.unwrap_or_else(|| View::empty(partition, bounds));
        if view.progress.end() < bounds.high_watermark {
            view.use_extents_below(bounds.high_watermark, Moment { time_ms: at_ms, ..view.moment }, pool);
        }
        (view, certain_end.max(bounds.high_watermark))
    }
}

impl Bounds {
    /// Whether the restore point is at or beyond this state of the log.
    fn includes(self, progress: &Progress) -> bool {
        progress.writer.leader_epoch <= self.leader_epoch
            && progress.end() <= self.high_watermark
            && self.log_start.is_none_or(|start| progress.log_start <= start)
    }
}

impl View {
    fn empty(partition: &RemotePartition, bounds: Bounds) -> View {
        let writer = Writer { leader_epoch: bounds.leader_epoch, stream: Default::default() };
        let (partition, log_start, runs) = (partition.clone(), bounds.log_start.unwrap_or(0), Vec::new());
        let progress = Progress { partition, writer, log_start, tiered_end: 0, runs, last_epoch: -1, log_end: 0 };
        View { progress, moment: Moment { leader_epoch: bounds.leader_epoch, time_ms: i64::MAX } }
    }

    /// The log of one footer. It begins where the restore point says, as far as the bucket has that.
    fn of(entry: &Entry, bounds: Bounds, pool: &Pool) -> View {
        let mut progress = entry.progress.clone();
        let leader_epoch = progress.writer.leader_epoch.max(bounds.leader_epoch);
        let wanted = bounds.log_start.unwrap_or(progress.log_start);
        progress.tiered_end = progress.covered_end();
        if wanted < progress.log_start {
            progress.log_start = pool.unbroken_start(progress.log_start, leader_epoch).max(wanted);
        } else {
            progress.cover(wanted, 0);
        }
        View { progress, moment: Moment { leader_epoch, time_ms: entry.written_ms } }
    }

    fn reaches(&self, bounds: Bounds) -> bool {
        self.progress.writer.leader_epoch >= bounds.leader_epoch && self.progress.end() >= bounds.high_watermark
    }

    /// Adds the records of a later footer. Returns false, and changes nothing, unless they continue this log.
    fn extend(&mut self, entry: &Entry, pool: &Pool) -> bool {
        let (next, end) = (&entry.progress, self.progress.end());
        let is_empty = end == self.progress.log_start;
        let is_same_log = match (run_below(&self.progress, end), run_below(next, end)) {
            _ if next.writer == self.progress.writer => true,
            (Some(own), Some(inherited)) => own.writer == inherited.writer,
            // A leader compares the manifest with its log before it lists the partition.
            (None, _) => is_empty || next.tiered_end == end,
            (Some(_), None) => false,
        };
        if !is_same_log || (next.end() < end && !is_empty) {
            return false;
        }

        let leader_epoch = next.writer.leader_epoch.max(self.moment.leader_epoch);
        let moment = Moment { leader_epoch, time_ms: entry.written_ms };
        if next.covered_end() > end && !self.use_extents_below(next.covered_end(), moment, pool) {
            return false;
        }
        for run in &next.runs {
            self.progress.writer = run.writer;
            self.progress.extend(run.offsets.end, next.last_epoch);
        }
        self.progress.writer = next.writer;
        true
    }

    /// Takes all records below `end` from extents, if the bucket has them.
    fn use_extents_below(&mut self, end: i64, moment: Moment, pool: &Pool) -> bool {
        let is_covered = pool.unbroken_start(end, moment.leader_epoch) <= self.progress.log_start;
        if is_covered {
            self.progress.cover(0, end);
            self.moment = moment;
        }
        is_covered
    }
}

/// The run with the last offset below `end`.
fn run_below(progress: &Progress, end: i64) -> Option<&Run> {
    progress.runs.iter().find(|run| run.offsets.contains(&(end - 1)))
}
