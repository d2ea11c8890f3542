//! Runs the repair passes of a shard. A pass rebuilds a log's damaged segments one at a time, and installs each result.
//!
//! | Target | Before the rebuild | After it |
//! |---|---|---|
//! | A segment of an online log | An active segment is rolled and sealed | Replaced in memory, then renamed |
//! | A segment of a log that recovery made read-only | | Renamed, then the log is recovered again |
//! | Missing oldest segments | | Renamed, then added in memory |

use super::exchange::{Events, Exchange};
use super::lost_markers::KnownTransactions;
use super::rebuild::{Rebuilt, SegmentRepair, Target};
use super::salvage::Salvage;
use super::survey::Survey;
use super::{RepairError, RepairEvent, RepairPolicy, targets};
use crate::log::config::LogId;
use crate::log::dirs::recover_hints::RecoverHints;
use crate::log::dirs::strays;
use crate::log::disk::names;
use crate::log::maintenance::compact::cleaner::Cleaner;
use crate::log::maintenance::compact::steps::write_index;
use crate::log::maintenance::{Context, JobOutcome};
use crate::log::state::{Log, Segment, SegmentIndexState};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::rc::Rc;

/// Calling order: [`Repairer::start`]; then [`Repairer::poll`] whenever the log has been processed, and the `handle_*`
/// methods for the outcomes of its tasks, until [`Repairer::poll_event`] returns [`RepairEvent::Ended`].
#[derive(Default)]
pub(crate) struct Repairer {
    passes: BTreeMap<LogId, RepairPass>,
    events: Events,
}

/// One pass over a log's damaged segments.
struct RepairPass {
    policy: RepairPolicy,
    /// The pass is a salvage, which gives up the batches that no replica supplies.
    salvage: Option<Rc<KnownTransactions>>,
    /// The salvage may give up only these offsets, but may do so in an online log too.
    accepted_loss: Option<Rc<[Range<i64>]>>,
    exchange: Rc<Exchange>,
    /// The segments below this offset have been attempted.
    cursor: i64,
    current: Option<CurrentSegment>,
    first_error: Option<RepairError>,
}

/// The segment that a pass is working on.
#[derive(Clone)]
struct CurrentSegment {
    target: Target,
    base: i64,
    /// The `is_live` flag of the damaged segment, or of the log's first segment if the oldest segments are missing.
    is_live: Rc<Cell<bool>>,
}

/// What a [`SegmentRepair`] reports. It writes only temporary files, so the log does not wait for it.
pub(crate) enum Progress {
    Surveyed(Survey),
    /// `Ok(None)` means that the segment is intact.
    Finished(Result<Option<Rebuilt>, RepairError>),
}

/// The result of a task that changes the log's files.
pub(crate) enum Step {
    /// The cleaner checkpoint allows for the gaps in the rebuilt segment.
    GapsAllowed(Rebuilt, io::Result<()>),
    /// The rebuilt files have their final names. `Ok(true)` if all their indexes were written too.
    Installed(Rebuilt, io::Result<bool>),
}

/// What the `LogSet` must do for a repair.
pub(crate) enum Action {
    /// A segment was replaced in memory. Account for the freed tail cache.
    SegmentReplaced { freed_bytes: usize },
    /// These files are installed. Restart any move of the log, and delete the segments that retention had to skip.
    Installed(Rebuilt),
    /// Install these files in a read-only log, recover it again with these hints, and call [`Repairer::end_pass`].
    Reopen(Rebuilt, Box<RecoverHints>),
    /// The segment at `base` is half replaced, and only recovery can find out which file it has.
    MarkUnwritable { base: i64, error: io::Error },
}

impl Drop for RepairPass {
    fn drop(&mut self) {
        self.exchange.cancel();
    }
}

impl Repairer {
    /// Whether the log has a repair pass. Every write calls this, so the usual case is decided without a lookup.
    #[inline]
    pub(crate) fn is_repairing(&self, id: LogId) -> bool {
        !self.passes.is_empty() && self.passes.contains_key(&id)
    }

    /// Starts a pass over the log, which must have none.
    pub(crate) fn start(&mut self, cx: &mut Context<'_>, log: &mut Log, policy: RepairPolicy) {
        let pass = RepairPass {
            policy,
            salvage: None,
            accepted_loss: None,
            exchange: Rc::new(Exchange::new(cx.io, log.id, Rc::clone(&self.events))),
            cursor: 0,
            current: None,
            first_error: None,
        };
        assert!(self.passes.insert(log.id, pass).is_none(), "a log has one repair pass at a time");
        cx.run_queue.push(log);
    }

    /// Turns the log's pass into a salvage, from its next segment on.
    pub(crate) fn allow_salvage(&mut self, id: LogId, known: KnownTransactions) {
        if let Some(pass) = self.passes.get_mut(&id) {
            pass.salvage = Some(Rc::new(known));
        }
    }

    /// Limits the log's salvage to these offsets, and extends it to an online log.
    pub(crate) fn accept_loss(&mut self, id: LogId, offsets: &[Range<i64>]) {
        if let Some(pass) = self.passes.get_mut(&id) {
            pass.accepted_loss = Some(offsets.into());
        }
    }

    /// Ends the pass of a deleted log, without an event.
    pub(crate) fn cancel(&mut self, id: LogId) {
        self.passes.remove(&id);
    }

    /// See [`LogSet::supply`](crate::log::LogSet::supply).
    pub(crate) fn supply(&self, id: LogId, records: &[u8], peer_epoch: i32) -> Result<(), String> {
        self.passes.get(&id).map_or(Ok(()), |pass| pass.exchange.supply(records, peer_epoch))
    }

    pub(crate) fn supply_nothing(&self, id: LogId) {
        if let Some(pass) = self.passes.get(&id) {
            pass.exchange.resume();
        }
    }

    #[inline]
    pub(crate) fn has_event(&self) -> bool {
        !self.events.borrow().is_empty()
    }

    pub(crate) fn poll_event(&self) -> Option<(LogId, RepairEvent)> {
        self.events.borrow_mut().pop_front()
    }

    pub(crate) fn push_event(&self, id: LogId, event: RepairEvent) {
        self.events.borrow_mut().push_back((id, event));
    }

    pub(crate) fn end_pass(&mut self, id: LogId, result: Result<(), RepairError>) {
        self.passes.remove(&id);
        self.push_event(id, RepairEvent::Ended(result));
    }

    /// Starts the repair of the log's next damaged segment once that is sealed, or ends the pass.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>, log: &mut Log, cleaner: &Cleaner) {
        let Some(pass) = self.passes.get_mut(&log.id) else { return };
        if cx.is_closing() || !allows_repair(log) {
            pass.exchange.cancel();
        }
        if pass.current.is_some() {
            return;
        }
        if pass.exchange.is_cancelled() {
            return self.end_pass(log.id, Err(RepairError::log_changed()));
        }
        let Some((target, at)) = targets::next(log, cx.suspects, pass.cursor) else {
            let result = pass.first_error.take().map_or(Ok(()), Err);
            return self.end_pass(log.id, result);
        };

        // Only sealed segments are replaced. The log is processed again when one is sealed, or a compaction pass ends.
        if target == Target::Sealed && at + 1 == log.segments.len() {
            log.roll(cx.wall);
            return cx.run_queue.push(log);
        }
        let awaits_seal = target == Target::Sealed && !log.segments.range(..=at).all(|segment| segment.is_sealed);
        if !awaits_seal && !cleaner.is_cleaning(log.id) {
            pass.start_segment(cx, log, target, at);
        }
    }

    pub(crate) fn handle_progress(&mut self, cx: &Context<'_>, log: &mut Log, progress: Progress) -> Option<Action> {
        let current = self.passes.get(&log.id)?.current.clone()?;
        let result = match progress {
            Progress::Surveyed(survey) => {
                if current.target != Target::Start && current.is_live.get() {
                    targets::record_survey(log, survey);
                }
                return None;
            }
            Progress::Finished(_) if !current.is_still_wanted(cx, log) => Err(RepairError::log_changed()),
            Progress::Finished(Ok(Some(rebuilt))) if rebuilt.is_changed => {
                allow_gaps(cx, log, rebuilt);
                return None;
            }
            Progress::Finished(Ok(Some(rebuilt))) => return self.install(cx, log, &current, rebuilt),
            Progress::Finished(Ok(None)) if current.target == Target::Recovered => {
                Err(RepairError::Failed("recovery rejects the log, but no batch is corrupt".to_owned()))
            }
            Progress::Finished(result) => result.map(drop),
        };
        self.end_segment(cx, log.id, result);
        None
    }

    pub(crate) fn handle_step(&mut self, cx: &Context<'_>, log: &mut Log, step: Step) -> Option<Action> {
        let current = self.passes.get(&log.id)?.current.clone()?;
        let (result, action) = match step {
            Step::GapsAllowed(rebuilt, Err(error)) => (Err(RepairError::of_io(&rebuilt.dir, &error)), None),
            Step::GapsAllowed(..) if !current.is_still_wanted(cx, log) => (Err(RepairError::log_changed()), None),
            Step::GapsAllowed(rebuilt, Ok(())) => return self.install(cx, log, &current, rebuilt),
            Step::Installed(rebuilt, Ok(has_index_files)) => {
                finish_install(log, current.target, &rebuilt, has_index_files);
                (Ok(()), Some(Action::Installed(rebuilt)))
            }
            Step::Installed(rebuilt, Err(error)) => (
                Err(RepairError::of_io(&rebuilt.dir, &error)),
                Some(Action::MarkUnwritable { base: current.base, error }),
            ),
        };
        self.end_segment(cx, log.id, result);
        action
    }

    /// Starts to put the rebuilt files in place of the damaged or missing ones.
    fn install(
        &self,
        cx: &Context<'_>,
        log: &mut Log,
        current: &CurrentSegment,
        mut rebuilt: Rebuilt,
    ) -> Option<Action> {
        marks::reached!("engine: a segment was repaired from a replica");
        cx.caches.invalidate_log(log.id);
        for offsets in &rebuilt.given_up {
            self.push_event(log.id, RepairEvent::GaveUp(offsets.end.abs_diff(offsets.start)));
        }
        tracing::warn!(
            file = %names::segment(&log.name.dir, current.base).display(),
            fetched_bytes = rebuilt.fetched_bytes,
            identical = !rebuilt.is_changed,
            "segment {}", if rebuilt.given_up.is_empty() { "repaired from other replicas" } else { "salvaged" }
        );

        if let Some(hints) = log.integrity.recovery_hints() {
            // Reads find nothing until the log has been recovered again.
            log.segments.iter().for_each(|segment| segment.is_live.set(false));
            let hints = RecoverHints { clean: false, start: Some(log.offsets.log_start()), ..*hints };
            return Some(Action::Reopen(rebuilt, Box::new(hints)));
        }

        let replaced = log.floor_segment(current.base).filter(|_| current.target == Target::Sealed);
        let freed_bytes = replaced.map(|at| replace_segment(log, at, &rebuilt));
        let io = cx.io.clone();
        cx.spawn_for(log, async move {
            let mut result = rebuilt.install().await.map(|()| true);
            if let Ok(has_index_files) = &mut result {
                for index in &rebuilt.indexes {
                    *has_index_files &= write_index(&io, names::index(&rebuilt.dir, index.base_offset), index).await;
                }
            }
            JobOutcome::Repair(Step::Installed(rebuilt, result))
        });
        freed_bytes.map(|freed_bytes| Action::SegmentReplaced { freed_bytes })
    }

    fn end_segment(&mut self, cx: &Context<'_>, id: LogId, result: Result<(), RepairError>) {
        let Some(pass) = self.passes.get_mut(&id) else { return };
        let Some(current) = pass.current.take() else { unreachable!("a segment's repair ends once") };
        match result {
            Ok(()) => cx.suspects.remove(id, current.base),
            Err(error) => _ = pass.first_error.get_or_insert(error),
        }
    }
}

impl RepairPass {
    /// Starts the task that rebuilds the segment with the index `at`, or the missing ones before it.
    fn start_segment(&mut self, cx: &Context<'_>, log: &Log, target: Target, at: usize) {
        let expected = targets::expected(log, target, at);
        let base = expected.offsets.start;
        self.cursor = expected.offsets.end;
        self.current = Some(CurrentSegment { target, base, is_live: Rc::clone(&log.segments[at].is_live) });

        let may_salvage = target == Target::Recovered || (target == Target::Sealed && self.accepted_loss.is_some());
        let salvage = self.salvage.clone().filter(|_| may_salvage).map(|known| Salvage {
            dir: log.name.dir.clone(),
            stray: strays::new_path(cx.io, &log.name.dir, log.dir.stray_label),
            bases: log.segments.iter().map(|segment| segment.base).collect(),
            at,
            snapshots: log.snapshots.offsets().to_vec(),
            known,
            accepted: self.accepted_loss.clone(),
        });
        let repair = SegmentRepair {
            target,
            dir: log.name.dir.clone(),
            new_identity: (!log.dir.exists).then_some((log.topic_id, log.partition)),
            expected,
            log_start: log.offsets.log_start(),
            is_compacted: log.config.compact_policy && (log.dir.is_adopted || base < log.cleaner_checkpoint.gaps_below),
            config: log.config.clone(),
            policy: self.policy,
            salvage,
            serial: cx.runtime.next_serial(),
            exchange: Rc::clone(&self.exchange),
        };

        let throttle = cx.throttle(log, Rc::new(Cell::new(u64::MAX)), self.exchange.cancel_flag());
        let (io, id, sink) = (cx.io.clone(), log.id, cx.runtime.sink());
        cx.io.spawn(async move {
            let report = |progress| sink(id, JobOutcome::RepairProgress(progress));
            let result = repair.run(io, throttle, |survey| report(Progress::Surveyed(survey))).await;
            report(Progress::Finished(result));
        });
    }
}

impl CurrentSegment {
    /// Whether the log still has the damage that was rebuilt, and may be changed now.
    fn is_still_wanted(&self, cx: &Context<'_>, log: &Log) -> bool {
        let is_needed = self.target != Target::Start || log.offsets.missing_start().is_some();
        self.is_live.get() && is_needed && allows_repair(log) && !cx.is_closing()
    }
}

fn allows_repair(log: &Log) -> bool {
    log.status.is_online() || log.integrity.recovery_hints().is_some()
}

/// Prepares for files that differ from the originals. Recovery must expect gaps, and neither replay the journal into
/// them nor check them against the old checkpoint. Compaction must visit them again, because superseded records may
/// have come back.
fn allow_gaps(cx: &Context<'_>, log: &mut Log, rebuilt: Rebuilt) {
    let checkpoint = &mut log.cleaner_checkpoint;
    for index in &rebuilt.indexes {
        checkpoint.gaps_below = checkpoint.gaps_below.max(index.end_offset);
        checkpoint.first_dirty = checkpoint.first_dirty.min(index.base_offset);
    }

    let (io, checkpoint) = (cx.io.clone(), *checkpoint);
    cx.spawn_for(log, async move {
        let result = checkpoint.write(&io, &rebuilt.dir).await;
        JobOutcome::Repair(Step::GapsAllowed(rebuilt, result))
    });
}

/// Replaces the segment with the index `at` in memory. Returns the bytes that this frees in the tail cache.
fn replace_segment(log: &mut Log, at: usize, rebuilt: &Rebuilt) -> usize {
    let (old, index) = (&log.segments[at], &rebuilt.indexes[0]);
    assert_eq!((old.base, old.end), (index.base_offset, index.end_offset), "a repair keeps a segment's offsets");
    old.is_live.set(false);

    let new = Segment { renaming_file: rebuilt.file.clone(), ..Segment::sealed(&log.name.dir, index, old.created) };
    log.segments[at] = new;
    log.replacing = Some(index.base_offset..index.end_offset);
    log.tail.evict_below(index.end_offset)
}

/// The rebuilt files have their final names, so reads use their paths from now on.
fn finish_install(log: &mut Log, target: Target, rebuilt: &Rebuilt, has_index_files: bool) {
    if target == Target::Start {
        targets::restore_start(log, rebuilt);
    }
    let is_new = |segment: &&mut Segment| rebuilt.indexes.iter().any(|index| index.base_offset == segment.base);
    for segment in log.segments.iter_mut().filter(is_new) {
        segment.renaming_file = None;
        if has_index_files {
            segment.index = SegmentIndexState::File;
        }
    }
    log.replacing = None;
}
