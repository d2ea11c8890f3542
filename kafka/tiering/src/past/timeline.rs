//! Finds a log as it was, in the footers around a restore point.
//!
//! The *base* is the last footer that is not beyond the point in any way. The footers after it add their records, but
//! delete none, for as long as they continue the same log:
//!
//! ```text
//!  footers     ... ──► base ──► reaches the checkpoint ──► reaches the log end after the time
//!  the log     start ═══════════════════════════════════════════════╡ last batch before the time
//! ```
//!
//! A restore reads the footers within an hour of the point, so clocks may differ by that much. The start offsets of a
//! point are read before it is taken. If records that were deleted in between have expired since, the log begins after
//! them.

use super::Bounds;
use super::extents::{Moment, Pool};
use crate::journal::{Footer, Index, Plan, Progress, Run, Writer};
use crate::manifest::Extent;
use crate::request::RemotePartition;
use std::collections::BTreeMap;
use std::ops::Range;

/// A footer's log end offset may be this much older than the footer, because a shard looks at its logs only periodically.
const LOG_END_AGE_MS_MAX: i64 = 1_000;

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
    /// See [`PastLog::deleted`](super::PastLog::deleted).
    pub(crate) deleted: Vec<Range<i64>>,
    /// The records below it are older than the time. Only their timestamps tell for the others.
    pub(crate) certain_end: i64,
}

#[derive(Debug)]
struct Timeline {
    bounds: Bounds,
    /// Each writer's entries, from its last candidate for the base to the first that is far enough.
    entries: BTreeMap<Writer, Vec<Entry>>,
    /// The highest log start offset that the point's leader, or an earlier one, has written by the time.
    deleted_below: i64,
}

#[derive(Clone, Debug)]
struct Entry {
    progress: Progress,
    written_ms: i64,
    /// Its writer began after the restore point. A single node may restart without a new leader epoch.
    is_later: bool,
    /// The first log end offset of its writer that is certain to be from after the time, once there is one. The journal may lag
    /// behind it by any number of objects.
    later_end: Option<i64>,
}

/// The log, as far as the footers were followed.
#[derive(Default)]
struct View {
    offsets: Range<i64>,
    /// They cover the offsets, in order.
    parts: Vec<Part>,
    /// That of the last footer.
    writer: Option<Writer>,
    /// See [`Resolved::certain_end`].
    certain_end: i64,
}

enum Part {
    Run(Run),
    /// A footer has said that extents have these offsets.
    Extents(Range<i64>, Moment),
    /// A footer has said that they are deleted. They may have reached extents first.
    Deleted(Range<i64>, Moment),
}

impl PastIndex {
    pub(crate) fn new(at_ms: i64, logs: impl IntoIterator<Item = (RemotePartition, Bounds)>) -> PastIndex {
        let mut timelines = BTreeMap::new();
        let empty = |bounds| Timeline { bounds, entries: BTreeMap::new(), deleted_below: 0 };
        timelines.extend(logs.into_iter().map(|(key, bounds)| (key, empty(bounds))));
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
                timeline.add(progress, footer.written_ms, self.at_ms);
            }
        }
        footer.sections.retain(|section| self.timelines.contains_key(&section.partition));
        self.sections.add(key, footer);
    }

    /// `None` for a partition that the index was not read for.
    pub(crate) fn resolve(&self, partition: &RemotePartition, pool: &Pool) -> Option<Resolved> {
        let timeline = self.timelines.get(partition)?;
        let mut view = timeline.follow(self.at_ms, pool);
        let resolved = self.locate(partition, &view, timeline.bounds, pool);

        // A point's log start offsets are older than the point, so the window may have passed a deletion in between. The
        // log then begins after what is gone. It begins no later than necessary, because a footer's clock may be wrong.
        let mut gaps = resolved.plan.missing.iter().filter(|gap| !pool.may_have_had(gap));
        let Some(expired) = gaps.rfind(|gap| gap.start < timeline.deleted_below) else { return Some(resolved) };
        view.advance_start(expired.end.min(timeline.deleted_below));
        Some(self.locate(partition, &view, timeline.bounds, pool))
    }

    /// Finds the sections and the extents that have the parts of `view`.
    fn locate(&self, partition: &RemotePartition, view: &View, bounds: Bounds, pool: &Pool) -> Resolved {
        let (start, at_point) = (view.offsets.start, bounds.moment(self.at_ms));
        let mut plan = Plan { offsets: start..start, extents: start..start, pieces: Vec::new(), missing: Vec::new() };
        let (mut extents, mut deleted) = (Vec::new(), Vec::new());

        for part in &view.parts {
            let (offsets, moment, gaps) = match part {
                Part::Run(run) => {
                    let known_count = plan.missing.len();
                    self.sections.add_runs(&mut plan, partition, std::slice::from_ref(run));
                    // The base may be far older than the point, whose extents have replaced the run's objects since.
                    // Above the checkpoint, only the run's own leader is known to have uploaded the same records.
                    let epoch = run.writer.leader_epoch;
                    let by_writer = Moment { first_epoch: epoch, leader_epoch: epoch, ..at_point };
                    let moment_of =
                        |gap: &Range<i64>| if gap.end <= bounds.high_watermark { at_point } else { by_writer };
                    for gap in plan.missing.extract_if(known_count.., |gap| pool.covers(gap, moment_of(gap))) {
                        extents.extend(pool.choose(&gap, moment_of(&gap)));
                    }
                    continue;
                }
                Part::Extents(offsets, moment) => (offsets, moment, &mut plan.missing),
                Part::Deleted(offsets, moment) => (offsets, moment, &mut deleted),
            };
            let (chosen, mut end) = (pool.choose(offsets, *moment), offsets.start);
            for found in chosen.iter().map(|it| it.offsets.clone()).chain(std::iter::once(offsets.end..offsets.end)) {
                gaps.extend((end < found.start).then_some(end..found.start));
                end = found.end;
            }
            extents.extend(chosen);
            if plan.extents.end == offsets.start {
                plan.extents.end = offsets.end;
            }
            plan.offsets.end = offsets.end;
        }

        plan.missing.extend(deleted.extract_if(.., |gap| pool.may_have_had(gap)));
        plan.missing.sort_by_key(|gap| gap.start);

        // The log begins with the first record that the bucket has.
        if let Some(first) = deleted.first().filter(|first| first.start == start) {
            (plan.offsets.start, plan.extents.start) = (first.end, first.end);
        }
        if let Some(end_max) = bounds.end_max {
            plan.truncate(end_max.max(bounds.high_watermark));
        }
        Resolved { plan, extents, deleted, certain_end: view.certain_end.max(bounds.high_watermark) }
    }
}

impl Timeline {
    fn add(&mut self, progress: Progress, written_ms: i64, at_ms: i64) {
        let (bounds, entries) = (self.bounds, self.entries.entry(progress.writer).or_default());
        let begins_later = progress.writer.leader_epoch > bounds.leader_epoch || written_ms > bounds.written_ms;
        let is_later = entries.first().map_or(begins_later, |it| it.is_later);
        if !is_later && written_ms <= at_ms {
            self.deleted_below = self.deleted_below.max(progress.log_start);
        }

        let own_end = (written_ms.saturating_sub(at_ms) > LOG_END_AGE_MS_MAX).then_some(progress.log_end);
        let later_end = entries.last().and_then(|last| last.later_end).or(own_end);
        let entry = Entry { progress, written_ms, is_later, later_end };
        if bounds.includes(&entry, at_ms) {
            entries.clear();
        } else if let Some(last) = entries.last_mut() {
            last.later_end = later_end;
            let (old, new) = (&last.progress, &entry.progress);
            if last.is_far_enough(bounds, at_ms) || (old.covered_end(), old.end()) == (new.covered_end(), new.end()) {
                return;
            }
        }
        entries.push(entry);
    }

    fn follow(&self, at_ms: i64, pool: &Pool) -> View {
        let (bounds, entries) = (self.bounds, Vec::from_iter(self.entries.values().flatten()));
        let base = entries.iter().rposition(|entry| bounds.includes(entry, at_ms)).unwrap_or(0);
        let at_point = bounds.moment(at_ms);

        let mut view = View::empty(bounds.log_start.unwrap_or(0));
        for entry in &entries[base..] {
            let progress = &entry.progress;
            if !view.is_continued_by(progress) {
                // An election has replaced the log. That counts only if the restore point has seen it.
                let (is_later, rest) = (entry.is_later, view.offsets.end..bounds.high_watermark);
                if is_later && view.writer.is_some() && pool.covers(&rest, at_point) {
                    break;
                }
                let start = bounds.log_start.unwrap_or(progress.log_start);
                view = View::empty(if is_later { start.min(progress.end()) } else { start });
            }
            view.extend(entry);
            if entry.written_ms <= at_ms {
                view.certain_end = view.offsets.end;
            }
            if entry.is_far_enough(bounds, at_ms) && progress.writer.leader_epoch >= bounds.leader_epoch {
                break;
            }
        }

        // The checkpoint may have been reached by an extent that no footer shows. A later leader may have uploaded it, if
        // the view has followed that one.
        let leader_epoch = view.writer.map_or(-1, |writer| writer.leader_epoch).max(bounds.leader_epoch);
        let moment = Moment { leader_epoch, ..at_point };
        // A waived log's high watermark is an earlier point's. It still holds if no footer shows a change.
        let is_unchanged = || view.writer.is_none() && pool.covers(&(view.offsets.end..bounds.high_watermark), moment);
        if !bounds.is_waived || is_unchanged() {
            view.push(bounds.high_watermark, |offsets| Part::Extents(offsets, moment));
        }
        view
    }
}

impl Entry {
    /// Whether later entries of its writer have only records after the time.
    fn is_far_enough(&self, bounds: Bounds, at_ms: i64) -> bool {
        !bounds.includes(self, at_ms)
            && self.later_end.is_some_and(|end| self.progress.end() >= end.max(bounds.high_watermark))
    }
}

impl Bounds {
    fn moment(self, at_ms: i64) -> Moment {
        Moment { first_epoch: -1, leader_epoch: self.leader_epoch, time_ms: at_ms }
    }

    /// Whether the restore point is at or beyond this state of the log. If it has no log start offset, because the partition had
    /// no leader, only the time shows whether a deletion was later.
    fn includes(self, Entry { progress, written_ms, is_later, .. }: &Entry, at_ms: i64) -> bool {
        !is_later
            && progress.end() <= self.high_watermark
            && self.log_start.map_or(*written_ms <= at_ms, |start| progress.log_start <= start)
    }
}

impl View {
    fn empty(start: i64) -> View {
        View { offsets: start..start, ..View::default() }
    }

    fn is_continued_by(&self, next: &Progress) -> bool {
        let (Some(writer), end) = (self.writer, self.offsets.end) else { return false };
        match self.parts.last() {
            _ if next.writer == writer => true,
            None => next.end() >= end,
            // A leader inherits a run only as far as its log has the same records.
            Some(Part::Run(own)) => {
                next.runs.iter().any(|it| it.writer == own.writer && it.offsets.contains(&(end - 1)))
            }
            // It compares the manifest with its log before it lists the partition.
            Some(Part::Extents(..) | Part::Deleted(..)) => next.covered_end() == end,
        }
    }

    /// Adds what a footer has beyond the end.
    fn extend(&mut self, entry: &Entry) {
        let progress = &entry.progress;
        // What an earlier leader had uploaded beyond the last footer was set aside.
        let first_epoch = self.writer.replace(progress.writer).map_or(-1, |writer| writer.leader_epoch);
        let leader_epoch = progress.writer.leader_epoch;
        let moment = Moment { first_epoch, leader_epoch, time_ms: entry.written_ms };

        self.push(progress.log_start, |offsets| Part::Deleted(offsets, moment));
        self.push(progress.tiered_end, |offsets| Part::Extents(offsets, Moment { first_epoch: -1, ..moment }));
        for run in &progress.runs {
            self.push(run.offsets.end, |offsets| Part::Run(Run { writer: run.writer, offsets }));
        }
    }

    /// Drops the offsets below `start`, which is within the view.
    fn advance_start(&mut self, start: i64) {
        self.offsets.start = start;
        self.parts.retain_mut(|part| {
            let (Part::Run(Run { offsets, .. }) | Part::Extents(offsets, _) | Part::Deleted(offsets, _)) = part;
            offsets.start = offsets.start.max(start);
            offsets.start < offsets.end
        });
    }

    /// Adds a part up to `end`, unless the log has reached that.
    fn push(&mut self, end: i64, part: impl FnOnce(Range<i64>) -> Part) {
        if end > self.offsets.end {
            self.parts.push(part(self.offsets.end..end));
            self.offsets.end = end;
        }
    }
}
