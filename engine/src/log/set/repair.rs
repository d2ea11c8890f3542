//! Runs the [repairs](crate::log::maintenance::repair) of a log, one segment at a time, and puts their results into service.
//!
//! | target | before the rebuild | after it |
//! |---|---|---|
//! | a segment of a log in service | an active one is rolled and sealed | replaced in memory, then renamed |
//! | a segment of a log that recovery made read-only | | renamed, then the log is recovered again |
//! | missing oldest segments | | renamed, then added in memory |

use super::LogSet;
use super::compact::write_index;
use super::failure::Trouble;
use super::outcome::{Outcome, Result as TaskResult};
use crate::log::config::LogId;
use crate::log::dirs::recover_hints::RecoverHints;
use crate::log::dirs::strays;
use crate::log::disk::names;
use crate::log::format::cleaner_checkpoint::CleanerCheckpoint;
use crate::log::format::epochs::Epochs;
use crate::log::format::index::epoch_at;
use crate::log::maintenance::repair::exchange::Exchange;
use crate::log::maintenance::repair::lost_markers::KnownTransactions;
use crate::log::maintenance::repair::rebuild::{Rebuilt, SegmentRepair, Target};
use crate::log::maintenance::repair::salvage::Salvage;
use crate::log::maintenance::repair::survey::{Expected, Survey};
use crate::log::maintenance::repair::{RepairError, RepairEvent, RepairPolicy};
use crate::log::recovery::{RecoverError, RecoveredLog, recover};
use crate::log::state::{Health, Log, Segment, SegmentIndexState};
use std::cell::Cell;
use std::io;
use std::ops::Range;
use std::rc::Rc;

/// One pass over a log's damaged segments.
pub(crate) struct RepairPass {
    policy: RepairPolicy,
    /// The pass is a salvage.
    salvage: Option<Rc<KnownTransactions>>,
    /// It gives up only these offsets, but also of a log in service.
    accepted: Option<Rc<[Range<i64>]>>,
    exchange: Rc<Exchange>,
    /// Segments below this offset have had their turn.
    cursor: i64,
    current: Option<Current>,
    /// The first failure.
    error: Option<RepairError>,
}

#[derive(Clone)]
struct Current {
    target: Target,
    base: i64,
    /// Of the damaged segment, or of the log's first one.
    alive: Rc<Cell<bool>>,
}

/// What a [`SegmentRepair`] reports. It is not one of the log's tasks.
pub(super) enum Progress {
    Surveyed(Survey),
    Finished(Result<Option<Rebuilt>, RepairError>),
}

/// What the tasks that change the log's files report.
pub(super) enum Step {
    GapsAllowed(Rebuilt, io::Result<()>),
    /// With whether all indexes were written.
    Placed(Rebuilt, io::Result<bool>),
    Reopened(Box<Result<RecoveredLog, RecoverError>>),
}

impl Drop for RepairPass {
    fn drop(&mut self) {
        self.exchange.cancel();
    }
}

impl LogSet {
    /// The logs in which a read, the scrubber or compaction has failed since their last repair. A log may be listed repeatedly.
    pub fn suspect_logs(&self) -> Vec<LogId> {
        let exists = |log: &Log, base| log.segment_of(base).is_some_and(|at| log.segments[at].base == base);
        let mut suspects = self.suspects.0.borrow_mut();
        suspects.retain(|(id, base)| self.log(*id).is_some_and(|log| exists(log, *base)));
        suspects.iter().map(|(id, _)| *id).collect()
    }

    /// Whether the log has damage that [`LogSet::repair`] can try to repair.
    pub fn needs_repair(&self, id: LogId) -> bool {
        self.log(id).is_some_and(|log| {
            let is_repairable = log.recovered_with.is_some() || !matches!(log.health, Health::Fenced);
            is_repairable && self.next_target(id, log, 0).is_some()
        })
    }

    /// Begins a pass over the log's damaged segments, unless one is running. Appends and reads continue. The pass is driven by
    /// [`LogSet::poll_repair`], and ends with [`RepairEvent::Ended`] unless the log is deleted.
    pub fn repair(&mut self, id: LogId, policy: RepairPolicy) {
        let exchange = Rc::new(Exchange::new(&self.io, id, Rc::clone(&self.repair_events)));
        let Some(log) = self.log_mut(id).filter(|log| log.repair.is_none()) else { return };
        log.repair = Some(Box::new(RepairPass {
            policy,
            salvage: None,
            accepted: None,
            exchange,
            cursor: 0,
            current: None,
            error: None,
        }));
        log.stop_compaction();
        self.mark_dirty(id);
    }

    /// The most offsets that [`LogSet::salvage`] would give up. `None` unless recovery made the log read-only, and a repair pass
    /// has found the bounds of all its damage.
    pub fn unreadable_offsets(&self, id: LogId) -> Option<i64> {
        let log = self.log(id).filter(|log| log.recovered_with.is_some())?;
        let lost = |segment: &Segment| -> Option<i64> {
            let holes = segment.damage.borrow();
            (segment.is_surveyed || holes.is_empty())
                .then(|| holes.iter().map(|it| it.end_offset - it.base_offset).sum())
        };
        log.segments.iter().map(lost).sum()
    }

    /// As [`LogSet::repair`], but a log that recovery made read-only gives up the batches that are not supplied.
    pub fn salvage(&mut self, id: LogId, known: KnownTransactions) {
        self.repair(id, RepairPolicy::AnyCompaction);
        if let Some(pass) = self.pass(id) {
            pass.salvage = Some(Rc::new(known));
        }
    }

    /// The offsets that cannot be read, in ascending order. `None` until a repair pass has found the bounds of all known damage.
    pub fn damaged_offsets(&self, id: LogId) -> Option<Vec<Range<i64>>> {
        let (log, mut ranges) = (self.log(id)?, Vec::new());
        for segment in log.segments.iter().filter(|segment| segment.base < segment.end) {
            let holes = segment.damage.borrow();
            if !segment.is_surveyed && (!holes.is_empty() || self.suspects.contains(id, segment.base)) {
                return None;
            }
            ranges.extend(
                holes.iter().map(|it| it.base_offset.max(log.start)..it.end_offset).filter(|it| !it.is_empty()),
            );
        }
        Some(ranges)
    }

    /// As [`LogSet::salvage`], also for a log in service. A segment that would lose offsets outside of `accepted` is left as it is.
    pub fn skip_damage(&mut self, id: LogId, known: KnownTransactions, accepted: &[Range<i64>]) {
        self.salvage(id, known);
        if let Some(pass) = self.pass(id) {
            pass.accepted = Some(accepted.into());
        }
    }

    /// Offers another replica's batches for [`RepairEvent::Wanted`]. `peer_epoch` is its highest epoch up to `next_epoch`.
    /// An error says why they were refused; the repair then waits for others.
    pub fn supply(&mut self, id: LogId, records: &[u8], peer_epoch: i32) -> Result<(), String> {
        self.pass(id).map_or(Ok(()), |pass| pass.exchange.supply(records, peer_epoch))
    }

    /// No replica has what [`RepairEvent::Wanted`] asked for. The pass continues with the next segment.
    pub fn supply_nothing(&mut self, id: LogId) {
        self.pass(id).into_iter().for_each(|pass| pass.exchange.resume());
    }

    /// Whether [`LogSet::poll_repair`] has an event.
    #[inline]
    pub fn has_repair_event(&self) -> bool {
        !self.repair_events.borrow().is_empty()
    }

    /// The next event of any repair.
    pub fn poll_repair(&mut self) -> Option<(LogId, RepairEvent)> {
        self.repair_events.borrow_mut().pop_front()
    }

    /// Starts the repair of the next segment once it is sealed, or ends the pass.
    pub(super) fn drive_repair(&mut self, id: LogId) {
        let Some((log, pass)) = self.log(id).and_then(|log| Some((log, log.repair.as_deref()?))) else { return };
        if self.closing.get() || !log.allows_repair() {
            pass.exchange.cancel();
        }
        if pass.current.is_some() {
            return;
        }
        if pass.exchange.is_cancelled.get() {
            return self.end_pass_with(id, Err(RepairError::log_changed()));
        }
        let Some((target, at)) = self.next_target(id, log, pass.cursor) else {
            return self.end_pass_with(id, pass.error.clone().map_or(Ok(()), Err));
        };

        let must_wait = log.compaction.stop.is_some()
            || (target == Target::Sealed && !log.segments.range(..=at).all(|segment| segment.is_sealed));
        if target == Target::Sealed && at + 1 == log.segments.len() {
            let wall = self.wall;
            let Some(log) = self.log_mut(id) else { return };
            log.roll(wall);
            self.mark_dirty(id);
        } else if !must_wait {
            self.start_job(id, target, at);
        }
    }

    /// With the index of its segment.
    fn next_target(&self, id: LogId, log: &Log, cursor: i64) -> Option<(Target, usize)> {
        if !log.damaged && !log.segments.is_empty() && log.missing_start.is_some_and(|start| start >= cursor) {
            return Some((Target::Start, 0));
        }
        let is_damaged = |segment: &Segment| {
            (cursor..segment.end).contains(&segment.base)
                && (!segment.damage.borrow().is_empty() || self.suspects.contains(id, segment.base))
        };
        Some((if log.damaged { Target::Recovered } else { Target::Sealed }, log.segments.iter().position(is_damaged)?))
    }

    fn start_job(&mut self, id: LogId, target: Target, at: usize) {
        let (serial, io) = (self.next_serial(), self.io.clone());
        let Some(log) = self.log_mut(id) else { return };
        let expected = log.expected(target, at);
        let Some(pass) = &mut log.repair else { return };
        let base = expected.offsets.start;
        pass.cursor = expected.offsets.end;
        pass.current = Some(Current { target, base, alive: Rc::clone(&log.segments[at].alive) });
        let may_salvage = target == Target::Recovered || (target == Target::Sealed && pass.accepted.is_some());
        let salvage = pass.salvage.clone().filter(|_| may_salvage).map(|known| Salvage {
            dir: log.name.dir.clone(),
            stray: strays::new_path(&io, &log.name.dir, log.stray_label),
            bases: log.segments.iter().map(|segment| segment.base).collect(),
            at,
            snapshots: log.snapshots.clone(),
            known,
            accepted: pass.accepted.clone(),
        });
        let job = SegmentRepair {
            target,
            dir: log.name.dir.clone(),
            expected,
            log_start: log.missing_start.unwrap_or(log.start),
            is_compacted: log.config.compact_policy && (log.is_adopted || base < log.compaction.mark.gaps_below),
            config: log.config.clone(),
            policy: pass.policy,
            salvage,
            serial,
            exchange: Rc::clone(&pass.exchange),
        };

        let (outcomes, stop) = (Rc::clone(&self.outcomes), Rc::clone(&job.exchange.is_cancelled));
        let throttle = self.throttle(id, Rc::new(Cell::new(u64::MAX)), stop);
        self.io.spawn(async move {
            let report =
                |progress| outcomes.borrow_mut().push_back(Outcome { id, result: TaskResult::Repairing(progress) });
            let result = job.run(io, throttle, |survey| report(Progress::Surveyed(survey))).await;
            report(Progress::Finished(result));
        });
    }

    pub(super) fn repairing(&mut self, id: LogId, progress: Progress) {
        let Some(current) = self.current(id) else { return };
        match progress {
            Progress::Surveyed(survey) if current.target != Target::Start && current.alive.get() => {
                let Some(log) = self.log_mut(id) else { return };
                log.adopt_survey(survey);
            }
            Progress::Surveyed(_) => {}
            Progress::Finished(_) if !self.is_unchanged(id, &current) => {
                self.end_job(id, Err(RepairError::log_changed()))
            }
            Progress::Finished(Ok(Some(rebuilt))) if rebuilt.is_changed => self.allow_gaps(id, rebuilt),
            Progress::Finished(Ok(Some(rebuilt))) => self.place_rebuilt(id, &current, rebuilt),
            Progress::Finished(Ok(None)) if current.target == Target::Recovered => {
                self.end_job(
                    id,
                    Err(RepairError::Failed("recovery rejects the log, but no batch is corrupt".to_owned())),
                );
            }
            Progress::Finished(result) => self.end_job(id, result.map(drop)),
        }
    }

    pub(super) fn repair_step(&mut self, id: LogId, step: Step) {
        let Some(current) = self.current(id) else { return };
        match step {
            Step::GapsAllowed(rebuilt, Err(error)) => self.end_job(id, Err(RepairError::of_io(&rebuilt.dir, &error))),
            Step::GapsAllowed(..) if !self.is_unchanged(id, &current) => {
                self.end_job(id, Err(RepairError::log_changed()))
            }
            Step::GapsAllowed(rebuilt, Ok(())) => self.place_rebuilt(id, &current, rebuilt),
            Step::Placed(rebuilt, Ok(has_indexes)) => self.rebuilt_placed(id, &current, &rebuilt, has_indexes),
            Step::Placed(rebuilt, Err(error)) => {
                self.end_job(id, Err(RepairError::of_io(&rebuilt.dir, &error)));
                self.fence(id, &Trouble::at_segment("replace by its repaired form", current.base, error));
            }
            Step::Reopened(recovered) => self.reopened(id, *recovered),
        }
    }

    fn is_unchanged(&self, id: LogId, current: &Current) -> bool {
        self.log(id).is_some_and(|log| {
            let is_wanted = current.target != Target::Start || log.missing_start.is_some();
            current.alive.get() && is_wanted && log.allows_repair() && !self.closing.get()
        })
    }

    /// Recovery must expect gaps, and neither replay the journal into the new file nor check it against the old one's checkpoint.
    /// Compaction must visit it again, because superseded records may have come back.
    fn allow_gaps(&mut self, id: LogId, rebuilt: Rebuilt) {
        let Some(log) = self.log_mut(id) else { return };
        let mark = rebuilt.indexes.iter().fold(log.compaction.mark, |mark, index| CleanerCheckpoint {
            gaps_below: mark.gaps_below.max(index.end_offset),
            first_dirty: mark.first_dirty.min(index.base_offset),
        });
        log.compaction.mark = mark;
        let io = self.io.clone();
        self.start(id, async move {
            let written = mark.write(&io, &rebuilt.dir).await;
            TaskResult::Repair(Step::GapsAllowed(rebuilt, written))
        });
    }

    fn place_rebuilt(&mut self, id: LogId, current: &Current, mut rebuilt: Rebuilt) {
        marks::reached!("engine: a segment was repaired from a replica");
        self.forget_cached(id);
        let given_up =
            rebuilt.given_up.iter().map(|offsets| (id, RepairEvent::GaveUp(offsets.end.abs_diff(offsets.start))));
        self.repair_events.borrow_mut().extend(given_up);
        let io = self.io.clone();
        let Some(log) = self.log_mut(id) else { return };
        tracing::warn!(
            file = %names::segment(&log.name.dir, current.base).display(),
            fetched_bytes = rebuilt.fetched_bytes,
            identical = !rebuilt.is_changed,
            "segment {}", if rebuilt.given_up.is_empty() { "repaired from other replicas" } else { "salvaged" }
        );

        if let Some(hints) = log.recovered_with.as_deref() {
            // Reads find nothing until the log is open again.
            log.segments.iter().for_each(|segment| segment.alive.set(false));
            let hints = RecoverHints { clean: false, start: Some(log.missing_start.unwrap_or(log.start)), ..*hints };
            let name = log.name.clone();
            return self.start(id, async move {
                let recovered = match rebuilt.install().await {
                    Ok(()) => Box::pin(recover(&io, name, hints)).await,
                    Err(error) => Err(RecoverError::Io { file: name.dir, error }),
                };
                TaskResult::Repair(Step::Reopened(Box::new(recovered)))
            });
        }

        if let (Target::Sealed, Some(at)) = (current.target, log.segment_of(current.base)) {
            let (old, index) = (&log.segments[at], &rebuilt.indexes[0]);
            assert_eq!(
                (old.base, old.end),
                (index.base_offset, index.end_offset),
                "a repair keeps a segment's offsets"
            );
            old.alive.set(false);
            log.segments[at] =
                Segment { unsettled: rebuilt.file.clone(), ..Segment::sealed(&log.name.dir, index, old.created) };
            log.compaction.swapping = Some(index.base_offset..index.end_offset);
            let freed = log.tail.evict_below(index.end_offset);
            self.held -= freed;
        }
        self.start(id, async move {
            let mut placed = rebuilt.install().await.map(|()| true);
            for index in &rebuilt.indexes {
                if let Ok(has_indexes) = &mut placed {
                    *has_indexes &= write_index(&io, names::index(&rebuilt.dir, index.base_offset), index).await;
                }
            }
            TaskResult::Repair(Step::Placed(rebuilt, placed))
        });
    }

    fn rebuilt_placed(&mut self, id: LogId, current: &Current, rebuilt: &Rebuilt, has_indexes: bool) {
        let Some(log) = self.log_mut(id) else { return };
        if current.target == Target::Start {
            log.restore_start(rebuilt);
        }
        let is_new = |segment: &&mut Segment| rebuilt.indexes.iter().any(|index| index.base_offset == segment.base);
        for segment in log.segments.iter_mut().filter(is_new) {
            segment.unsettled = None;
            if has_indexes {
                segment.index = SegmentIndexState::File;
            }
        }
        log.compaction.swapping = None;
        LogSet::restart_relocation(log);
        self.remove_below_start(id);
        self.end_job(id, Ok(()));
    }

    /// Replaces a read-only log by what recovery has found in its directory now, and ends the pass.
    fn reopened(&mut self, id: LogId, recovered: Result<RecoveredLog, RecoverError>) {
        self.suspects.0.borrow_mut().retain(|(suspect, _)| *suspect != id);
        let Some(log) = self.log_mut(id) else { return };
        let mut recovered = match recovered {
            Ok(recovered) => recovered,
            Err(error) => {
                (log.recovered_with, log.unreadable) = (None, true);
                return self.end_pass_with(id, Err(RepairError::Failed(error.to_string())));
            }
        };

        let (snapshot, batches) = (recovered.snapshot.take(), std::mem::take(&mut recovered.batches_after_snapshot));
        let missing_start = recovered.missing_start();
        // Recovery knows only the files. What the set and its owner have assigned to the log carries over.
        *log = Log {
            dir: log.dir,
            tasks: log.tasks,
            is_dirty: log.is_dirty,
            last_used: log.last_used,
            jitter_ms: log.jitter_ms,
            is_replicated: log.is_replicated,
            retention_holds: log.retention_holds,
            keeps_tombstones: log.keeps_tombstones,
            peers_first_dirty: log.peers_first_dirty,
            stray_label: log.stray_label,
            missing_start,
            ..recovered.into_log(log.config.clone())
        };
        self.repair_events.borrow_mut().push_back((id, RepairEvent::Reopened { snapshot, batches }));
        self.checkpoint_now(id);
        self.end_pass_with(id, Ok(()));
    }

    fn end_job(&mut self, id: LogId, result: Result<(), RepairError>) {
        let Some(pass) = self.pass(id) else { return };
        let Some(current) = pass.current.take() else { unreachable!("a job ends once") };
        match result {
            Ok(()) => self.suspects.remove(id, current.base),
            Err(error) => _ = pass.error.get_or_insert(error),
        }
    }

    fn end_pass_with(&mut self, id: LogId, result: Result<(), RepairError>) {
        self.log_mut(id).into_iter().for_each(|log| log.repair = None);
        self.repair_events.borrow_mut().push_back((id, RepairEvent::Ended(result)));
    }

    fn pass(&mut self, id: LogId) -> Option<&mut RepairPass> {
        self.log_mut(id)?.repair.as_deref_mut()
    }

    fn current(&mut self, id: LogId) -> Option<Current> {
        self.pass(id)?.current.clone()
    }
}

impl Log {
    fn allows_repair(&self) -> bool {
        self.recovered_with.is_some() || matches!(self.health, Health::Good)
    }

    fn expected(&self, target: Target, at: usize) -> Expected {
        let segment = &self.segments[at];
        let known_epoch = |offset| Some(epoch_at(self.epochs.entries(), offset)).filter(|epoch| *epoch >= 0);
        if let (Target::Start, Some(start)) = (target, self.missing_start) {
            return Expected { offsets: start..segment.base, epoch_after: self.epoch_from(at), ..Expected::default() };
        }

        let gaps_below = self.compaction.mark.gaps_below;
        let mut expected = Expected {
            offsets: segment.base..segment.end,
            is_open_ended: at + 1 == self.segments.len(),
            may_have_gaps: self.is_adopted || self.config.compact_policy || segment.base < gaps_below,
            proof: self.recovered_with.as_ref().and_then(|hints| hints.expected_header_crc(segment.base, gaps_below)),
            epochs: None,
            epoch_before: known_epoch(segment.base - 1),
            epoch_after: self.epoch_from(at + 1),
        };
        if let SegmentIndexState::Memory(index) = &segment.index {
            expected.may_have_gaps |= index.begins_with_gap() && !segment.is_surveyed;
            if target == Target::Sealed {
                expected.trust(index);
            }
        }
        expected
    }

    /// The leader epoch of the first batch, in the segment with index `at` or a later one, whose epoch is known.
    fn epoch_from(&self, at: usize) -> Option<i32> {
        self.segments.range(at..).find_map(|segment| match &segment.index {
            SegmentIndexState::File => Some(epoch_at(self.epochs.entries(), segment.base)).filter(|epoch| *epoch >= 0),
            SegmentIndexState::Memory(index) => {
                // Recovery indexes the header of a corrupt batch as it finds it.
                let damage = segment.damage.borrow();
                let is_doubtful =
                    |offset| self.damaged && damage.iter().any(|it| (it.base_offset..it.end_offset).contains(&offset));
                index.epochs.iter().find(|(_, offset)| !is_doubtful(*offset)).map(|(epoch, _)| *epoch)
            }
        })
    }

    /// From now on, reads reach the intact batches after a hole, which other replicas may need for their own repairs.
    fn adopt_survey(&mut self, survey: Survey) {
        let Some(at) = self.segment_of(survey.index.base_offset) else { return };
        let segment = &mut self.segments[at];
        if self.damaged && survey.holes.is_empty() {
            return;
        }
        segment.damage.replace(survey.damage());
        segment.is_surveyed = !survey.holes.is_empty();
        if self.damaged && matches!(segment.index, SegmentIndexState::Memory(_)) {
            // Other replicas verify these batches by the epochs of this log, and recovery saw none past a destroyed header.
            survey.index.epochs.iter().for_each(|&(epoch, offset)| self.epochs.insert(epoch, offset));
            segment.index = SegmentIndexState::Memory(Rc::new(survey.index));
        }
    }

    fn restore_start(&mut self, rebuilt: &Rebuilt) {
        for index in rebuilt.indexes.iter().rev() {
            self.segments.push_front(Segment::sealed(&self.name.dir, index, crate::time::Wall(index.max_timestamp)));
        }

        // If the log start offset has moved meanwhile, the restored segments are removed like any others below it.
        let Some(start) = self.missing_start.take() else { return };
        let mut epochs = Epochs::default();
        rebuilt.indexes.iter().for_each(|index| index.add_epochs(&mut epochs));
        self.epochs.entries().iter().for_each(|&(epoch, offset)| epochs.note(epoch, offset));
        epochs.truncate_prefix(start);
        (self.start, self.epochs) = (start, epochs);
    }
}
