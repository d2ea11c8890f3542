//! The log cleaner of one shard: it chooses the next log to compact, runs one pass at a time, and swaps the cleaned
//! segments into the log (Kafka's `LogCleanerManager` and `CleanerThread`).
//!
//! Only the caller of the `LogSet` knows the last stable offset and the producers' state, so each pass begins with a
//! request to it:
//!
//! ```text
//!   poll ─ CompactionDue ─▶ caller ── start ──▶ build the offset map
//!                                                 └─▶ clean a group ─▶ commit ─▶ swap in memory ─▶ rename ─┐
//!                                                       ▲──────────────── the next group ──────────────────┘
//! ```
//! A pass always has one task on its log, so a truncation or deletion [stops](Cleaner::stop) the pass and then waits
//! for it.

use super::choose::{Candidate, DirtyRange, dirty_range};
use super::filter::Filter;
use super::offset_map::OffsetMap;
use super::pass::{CleanError, CleanedGroup, Pass, PassStats, Source};
use super::steps::{self, Step};
use crate::log::config::{LogId, LogLimits};
use crate::log::device::KeyMemory;
use crate::log::event::StorageEvent;
use crate::log::limits::CLEAN_RETRY_MS_MAX;
use crate::log::maintenance::repair::repairer::Repairer;
use crate::log::maintenance::{Context, JobOutcome};
use crate::log::shortage::Shortage;
use crate::log::state::{Log, Logs, Segment};
use crate::time::{Mono, Wall};
use log_types::CompactionTerms;
use records::btree::CollectBTree;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

/// The cleaner settings that can change at run time. `None` restores the value in the set's [`LogLimits`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionPace {
    /// `log.cleaner.backoff.ms`. It does not enable a cleaner that is disabled.
    pub backoff_ms: Option<u64>,
    /// `log.cleaner.dedupe.buffer.size`. It applies from the next pass on.
    pub keys_bytes: Option<usize>,
    /// `log.cleaner.io.max.bytes.per.second`, for all passes together.
    pub bytes_per_s: Option<u64>,
}

/// Calling order: [`Cleaner::poll`] in every `LogSet::poll`, [`Cleaner::start`] when the caller responds, and
/// [`Cleaner::handle`] for each [`Step`].
pub(crate) struct Cleaner {
    /// When to choose the next log; `None` if the cleaner is disabled.
    poll_at: Option<Mono>,
    running: Option<RunningPass>,
    /// The other logs that were due at the last scan, dirtiest last.
    due: Vec<LogId>,
    /// The caller's terms left nothing to clean in the last log, so the next of `due` is offered without a new scan.
    was_declined: bool,
    backoffs: BTreeMap<LogId, Backoff>,

    backoff_ms: Option<u64>,
    dedupe_buffer_bytes: usize,
    /// Shared with the running pass, so that a change applies at once.
    bytes_per_s: Rc<Cell<u64>>,
    /// The dedupe buffer of the whole process.
    key_memory: Arc<KeyMemory>,
}

struct RunningPass {
    id: LogId,
    stop: Rc<Cell<bool>>,
}

#[derive(Clone, Copy, Default)]
struct Backoff {
    /// The log is not chosen before this time.
    retry_at: Mono,
    consecutive_failures: u32,
}

/// What the `LogSet` must do after a step.
pub(crate) enum Action {
    /// Segments were replaced in memory. Account for the freed tail cache, and restart any move of the log.
    SegmentsReplaced { freed_bytes: usize },
    /// The new segment has its final name. Delete the segments that retention had to skip, then
    /// [continue](Cleaner::resume).
    SwapFinished(Box<Pass>),
    /// The swap of the segment at `base` is half done, and only recovery can finish it.
    MarkUnwritable { base: i64, error: io::Error },
}

impl Cleaner {
    pub(crate) fn new(now: Mono, limits: &LogLimits, key_memory: Arc<KeyMemory>) -> Cleaner {
        Cleaner {
            poll_at: limits.clean_backoff_ms.map(|ms| now.plus_millis(ms)),
            running: None,
            due: Vec::new(),
            was_declined: false,
            backoffs: BTreeMap::new(),
            backoff_ms: limits.clean_backoff_ms,
            dedupe_buffer_bytes: limits.clean_keys_bytes,
            bytes_per_s: Rc::new(Cell::new(limits.clean_bytes_per_s)),
            key_memory,
        }
    }

    pub(crate) fn reconfigure(&mut self, pace: &CompactionPace, defaults: &LogLimits, now: Mono) {
        self.backoff_ms = defaults.clean_backoff_ms.map(|default| pace.backoff_ms.unwrap_or(default));
        self.dedupe_buffer_bytes = pace.keys_bytes.unwrap_or(defaults.clean_keys_bytes);
        self.bytes_per_s.set(pace.bytes_per_s.unwrap_or(defaults.clean_bytes_per_s));

        // A shorter backoff must not wait for the end of the long one.
        let latest = self.backoff_ms.map(|ms| now.plus_millis(ms));
        self.poll_at = self.poll_at.zip(latest).map(|(at, latest)| at.min(latest));
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.poll_at.filter(|_| self.running.is_none())
    }

    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(crate) fn is_cleaning(&self, id: LogId) -> bool {
        self.running.as_ref().is_some_and(|pass| pass.id == id)
    }

    /// Cancels the pass over the log, if there is one. It ends at its next I/O.
    pub(crate) fn stop(&self, id: LogId) {
        if let Some(pass) = self.running.as_ref().filter(|pass| pass.id == id) {
            pass.stop.set(true);
        }
    }

    pub(crate) fn reset_backoff(&mut self, id: LogId) {
        self.backoffs.remove(&id);
    }

    /// Once the backoff has expired, offers the dirtiest log to the caller with [`StorageEvent::CompactionDue`].
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>, logs: &Logs, repairer: &Repairer) {
        let Some(backoff_ms) = self.backoff_ms else { return };
        if cx.is_closing() || self.deadline().is_none_or(|at| at > cx.now) {
            return;
        }

        // The next scan may find the same log, so a backoff of zero would be a busy loop.
        let next = cx.now.plus_millis(backoff_ms.max(1));
        self.poll_at = Some(next);
        if !std::mem::take(&mut self.was_declined) {
            self.due = self.scan(cx, logs, repairer);
        }

        let Some(id) = self.due.pop().filter(|id| logs.get(*id).is_some()) else { return };
        self.backoffs.entry(id).or_default().retry_at = next;
        cx.events.push_back(StorageEvent::CompactionDue { id });
    }

    /// The logs that are due, by ascending dirty ratio.
    fn scan(&self, cx: &Context<'_>, logs: &Logs, repairer: &Repairer) -> Vec<LogId> {
        let may_retry = |log: &&Log| self.backoffs.get(&log.id).is_none_or(|backoff| backoff.retry_at <= cx.now);
        let ratio_if_due = |log: &Log| {
            let dirty = cleanable(log, i64::MAX, cx.wall, repairer).filter(|dirty| dirty.is_due(&log.config))?;
            Some((log.id, dirty.ratio))
        };
        let mut due: Vec<_> = logs.iter().filter(may_retry).filter_map(ratio_if_due).collect();
        due.sort_by(|(_, a), (_, b)| a.total_cmp(b));
        due.into_iter().map(|(id, _)| id).collect()
    }

    /// Starts a pass over the log, unless one is running or `terms` leave nothing to clean.
    pub(crate) fn start(&mut self, cx: &Context<'_>, log: &mut Log, terms: CompactionTerms, repairer: &Repairer) {
        if self.running.is_some() || cx.is_closing() {
            return;
        }
        let Some(dirty) = cleanable(log, terms.upto, cx.wall, repairer) else {
            // Offer the next log at once. After a backoff this one would be the dirtiest again, and starve all others.
            self.poll_at = self.poll_at.map(|at| at.min(cx.now));
            self.was_declined = true;
            return;
        };

        let map = OffsetMap::new(cx.io.random(), (dirty.upto - dirty.from).unsigned_abs(), self.dedupe_buffer_bytes);
        let ticket = self.key_memory.request(map.capacity_bytes(), self.dedupe_buffer_bytes);
        let filter = new_filter(log, map, dirty.from, terms, cx.wall);
        let stop = Rc::new(Cell::new(false));
        let throttle = cx.throttle(log, Rc::clone(&self.bytes_per_s), Rc::clone(&stop));

        // Raise `gaps_below` before the first gap exists, so that a truncation sees it and lowers it again.
        log.cleaner_checkpoint.gaps_below = log.cleaner_checkpoint.gaps_below.max(dirty.upto);
        let pass = Box::new(Pass::new(log, &dirty, filter, throttle, cx.now));
        self.running = Some(RunningPass { id: log.id, stop });
        let io = cx.io.clone();
        spawn(cx, log, async move { steps::begin(&io, pass, ticket).await });
    }

    /// Takes the result of the running pass's task, and starts the next.
    pub(crate) fn handle(
        &mut self,
        cx: &Context<'_>,
        log: &mut Log,
        step: Step,
        repairer: &Repairer,
    ) -> Option<Action> {
        debug_assert!(self.is_cleaning(log.id), "only the running pass has a task");
        match step {
            Step::Ready(pass) => Cleaner::resume(cx, log, pass),
            Step::Cleaned(pass, group) => commit_group(cx, log, pass, group),
            Step::Committed(pass, group) => return Some(swap_group(cx, log, pass, *group)),
            Step::Renamed { pass, base, has_index_file } => {
                finish_swap(cx, log, base, has_index_file);
                return Some(Action::SwapFinished(pass));
            }
            Step::Finished(pass) => self.finish_pass(cx, log, &pass, repairer),
            Step::Failed(error) => self.fail_pass(cx, log, &error),
            Step::SwapFailed { base, error } => {
                self.end_pass(log);
                return Some(Action::MarkUnwritable { base, error });
            }
        }
        None
    }

    /// Cleans the next group of segments, or finishes the pass.
    pub(crate) fn resume(cx: &Context<'_>, log: &mut Log, pass: Box<Pass>) {
        let io = cx.io.clone();
        spawn(cx, log, async move { steps::clean_next_group(&io, pass).await });
    }

    fn finish_pass(&mut self, cx: &Context<'_>, log: &mut Log, pass: &Pass, repairer: &Repairer) {
        self.end_pass(log);
        // A truncation may have lowered the log end offset meanwhile.
        log.cleaner_checkpoint.first_dirty = pass.upto.min(log.offsets.end());
        let PassStats { bytes_before, bytes_after, keys } = pass.stats;
        let ms = cx.now.since(pass.started_at).as_millis() as u64;
        tracing::info!(
            log = %log.name.dir.display(), from = pass.from, upto = pass.upto, keys, bytes_before, bytes_after, ms, "compacted"
        );

        // If the offset map was too small for the whole dirty range, the next pass starts at once.
        let backoff = self.backoffs.entry(log.id).or_default();
        backoff.consecutive_failures = 0;
        let is_still_due = cleanable(log, i64::MAX, cx.wall, repairer).is_some_and(|dirty| dirty.is_due(&log.config));
        if is_still_due && pass.upto > pass.from {
            backoff.retry_at = cx.now;
        }
        self.poll_at = Some(cx.now);
    }

    fn fail_pass(&mut self, cx: &Context<'_>, log: &mut Log, error: &CleanError) {
        self.end_pass(log);
        if let CleanError::Damaged { file, .. } = error
            && let Some(segment) = log.segments.iter().find(|segment| segment.path == *file)
        {
            cx.suspects.add(log.id, segment.base);
        }

        let backoff_ms = self.backoff_ms.unwrap_or_default().max(1);
        let backoff = self.backoffs.entry(log.id).or_default();
        if matches!(error, CleanError::Stopped) {
            backoff.retry_at = cx.now.plus_millis(backoff_ms);
            return;
        }

        backoff.consecutive_failures += 1;
        let wait_ms = backoff_ms.saturating_mul(1 << backoff.consecutive_failures.min(16)).min(CLEAN_RETRY_MS_MAX);
        backoff.retry_at = cx.now.plus_millis(wait_ms);
        let log = log.name.dir.display();
        match error {
            CleanError::Io { error, .. } if Shortage::of(error) == Some(Shortage::DiskSpace) => {
                tracing::warn!(%log, wait_ms, "not compacted: the disk has no space for the compacted segments; will retry");
            }
            error => {
                tracing::error!(%log, wait_ms, %error, "compaction failed and will be retried; the log is still served")
            }
        }
    }

    fn end_pass(&mut self, log: &mut Log) {
        self.running = None;
        log.replacing = None;
    }
}

fn spawn(cx: &Context<'_>, log: &mut Log, step: impl Future<Output = Step> + 'static) {
    cx.spawn_for(log, async move { JobOutcome::Compaction(step.await) });
}

/// What a pass could clean below the offset `upto`. `None` unless the log is compacted, online and intact.
fn cleanable(log: &Log, upto: i64, wall: Wall, repairer: &Repairer) -> Option<DirtyRange> {
    if !log.config.compact_policy || !log.status.is_online() {
        return None;
    }
    // Tombstones must stay as long as a repair may bring back the records that they delete.
    if log.integrity.failed_recovery() || log.offsets.missing_start().is_some() || repairer.is_repairing(log.id) {
        return None;
    }

    let or_created = |timestamp: i64, created: Wall| if timestamp >= 0 { timestamp } else { created.0 };
    let candidate = |segment: &Segment| Candidate {
        base: segment.base,
        end: segment.end,
        bytes: segment.bytes,
        first_timestamp: or_created(segment.first_timestamp, segment.created),
        max_timestamp: or_created(segment.max_timestamp, segment.created),
        is_sealed: segment.is_sealed && segment.renaming_file.is_none() && segment.damage.borrow().is_empty(),
    };
    let candidates: Vec<_> = log.segments.iter().map(candidate).collect();
    let (start, upto) = (log.offsets.first_readable(), log.offsets.durable().min(upto));
    dirty_range(&candidates, start, log.cleaner_checkpoint.first_dirty, upto, wall, &log.config)
}

fn new_filter(log: &Log, map: OffsetMap, first_dirty: i64, terms: CompactionTerms, wall: Wall) -> Filter {
    let last_batches = terms.last_batches.into_iter().collect_set();
    let aborted = terms.aborted.iter().map(|txn| ((txn.producer_id, txn.last), txn.first)).collect_map();
    let mut filter = Filter::new(map, first_dirty, wall, log.config.delete_retention_ms, last_batches, aborted);

    let replication = &log.replication;
    filter.keep_tombstones_from(if replication.keeps_tombstones { i64::MIN } else { replication.peers_first_dirty });
    if replication.is_replicated {
        // A new replica builds its leader epoch cache from the batches alone, and once it is the leader, its followers
        // truncate according to that cache.
        filter.keep_batches_at(log.epochs.entries().iter().map(|(_, offset)| *offset));
    }
    filter
}

/// A group has been written to a `.cleaned` file. Commits the swap, unless the log has changed meanwhile.
fn commit_group(cx: &Context<'_>, log: &mut Log, pass: Box<Pass>, group: Box<CleanedGroup>) {
    let io = cx.io.clone();
    // A shutdown may already have recorded the old segments in its checkpoint.
    if cx.is_closing() || !log.status.is_online() || !has_segments(log, &group.sources) {
        return spawn(cx, log, async move { steps::abandon(&io, pass, group).await });
    }
    log.replacing = Some(group.offsets());
    spawn(cx, log, async move { steps::commit(&io, pass, group).await });
}

/// Whether `sources` are still consecutive segments of the log.
fn has_segments(log: &Log, sources: &[Source]) -> bool {
    let Some(at) = sources.first().and_then(|first| log.floor_segment(first.base)) else { return false };
    let is_same = |(source, segment): (&Source, &Segment)| Rc::ptr_eq(&source.is_live, &segment.is_live);
    log.segments.len() >= at + sources.len() && sources.iter().zip(log.segments.range(at..)).all(is_same)
}

/// The swap is durable, so the new segment replaces the group in memory. Until its file is renamed, reads use its
/// descriptor.
fn swap_group(cx: &Context<'_>, log: &mut Log, pass: Box<Pass>, group: CleanedGroup) -> Action {
    let offsets = group.offsets();
    let CleanedGroup { sources, index, file } = group;
    for segment in log.segments.iter().filter(|segment| offsets.contains(&segment.base)) {
        segment.is_live.set(false);
        cx.caches.invalidate_segment(log.id, segment.base);
    }

    let (base, index) = (offsets.start, Rc::new(index));
    if let Some(at) = log.floor_segment(base) {
        let created = sources.iter().map(|source| source.created).fold(sources[0].created, Ord::max);
        let end = index.end_offset.max(offsets.end);
        let segment = Segment { end, renaming_file: Some(file), ..Segment::sealed(&log.name.dir, &index, created) };
        log.segments.drain(at..at + sources.len());
        log.segments.insert(at, segment);
    }
    let freed_bytes = log.tail.evict_below(offsets.end);
    marks::reached!("engine: segments were replaced by their compacted form");

    let (io, others) = (cx.io.clone(), Vec::from_iter(sources.iter().skip(1).map(|source| source.base)));
    spawn(cx, log, async move { steps::rename(&io, pass, base, &others, &index).await });
    Action::SegmentsReplaced { freed_bytes }
}

/// The new segment at `base` has its final name.
fn finish_swap(cx: &Context<'_>, log: &mut Log, base: i64, has_index_file: bool) {
    let id = log.id;
    log.replacing = None;
    let Some(segment) = log.segment_mut(base) else { return };
    segment.renaming_file = None;
    if has_index_file && let Some(index) = segment.take_index() {
        cx.caches.indexes.borrow_mut().put(id, base, index);
    }
}
