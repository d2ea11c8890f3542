//! Determines from a log's state which segments need repair and what they must contain, and records the results of a
//! repair.

use super::rebuild::{Rebuilt, Target};
use super::survey::{Expected, Survey};
use crate::log::format::epochs::Epochs;
use crate::log::format::index::epoch_at;
use crate::log::read::suspects::SuspectSegments;
use crate::log::state::{Log, Segment, SegmentIndexState};
use crate::time::Wall;
use std::ops::Range;
use std::rc::Rc;

/// Whether the log has damage that a repair pass can attempt.
pub(crate) fn needs_repair(log: &Log, suspects: &SuspectSegments) -> bool {
    let is_repairable = log.integrity.recovery_hints().is_some() || !log.status.is_unwritable();
    is_repairable && next(log, suspects, 0).is_some()
}

/// See [`LogSet::unreadable_offsets`](crate::log::LogSet::unreadable_offsets).
pub(crate) fn unreadable_offsets(log: &Log) -> Option<i64> {
    log.integrity.recovery_hints()?;
    let count = |segment: &Segment| -> Option<i64> {
        let damaged_ranges = segment.damage.borrow();
        let are_exact = segment.has_exact_damage_bounds || damaged_ranges.is_empty();
        are_exact.then(|| {
            damaged_ranges.iter().map(|damaged_range| damaged_range.end_offset - damaged_range.base_offset).sum()
        })
    };
    log.segments.iter().map(count).sum()
}

/// See [`LogSet::damaged_offsets`](crate::log::LogSet::damaged_offsets).
pub(crate) fn damaged_offsets(log: &Log, suspects: &SuspectSegments) -> Option<Vec<Range<i64>>> {
    let (start, mut ranges) = (log.offsets.first_readable(), Vec::new());
    for segment in log.segments.iter().filter(|segment| segment.base < segment.end) {
        let damaged_ranges = segment.damage.borrow();
        if !segment.has_exact_damage_bounds && (!damaged_ranges.is_empty() || suspects.contains(log.id, segment.base)) {
            return None;
        }
        let undeleted =
            damaged_ranges.iter().map(|damaged_range| damaged_range.base_offset.max(start)..damaged_range.end_offset);
        ranges.extend(undeleted.filter(|offsets| !offsets.is_empty()));
    }
    Some(ranges)
}

/// The first damage at or after the offset `cursor`, with the index of its segment.
pub(super) fn next(log: &Log, suspects: &SuspectSegments, cursor: i64) -> Option<(Target, usize)> {
    let is_read_only = log.integrity.failed_recovery();
    let misses_start = log.offsets.missing_start().is_some_and(|start| start >= cursor);
    if misses_start && !is_read_only && !log.segments.is_empty() {
        return Some((Target::Start, 0));
    }

    let is_damaged = |segment: &Segment| {
        (cursor..segment.end).contains(&segment.base)
            && (!segment.damage.borrow().is_empty() || suspects.contains(log.id, segment.base))
    };
    let target = if is_read_only { Target::Recovered } else { Target::Sealed };
    Some((target, log.segments.iter().position(is_damaged)?))
}

/// What the log knows about the segment with the index `at`, or about the missing ones before it.
pub(super) fn expected(log: &Log, target: Target, at: usize) -> Expected {
    let segment = &log.segments[at];
    if let (Target::Start, Some(start)) = (target, log.offsets.missing_start()) {
        return Expected {
            offsets: start..segment.base,
            epoch_after: first_epoch_from(log, at),
            ..Expected::default()
        };
    }

    let gaps_below = log.cleaner_checkpoint.gaps_below;
    let mut expected = Expected {
        offsets: segment.base..segment.end,
        is_open_ended: at + 1 == log.segments.len(),
        may_have_gaps: log.dir.is_adopted || log.config.compact_policy || segment.base < gaps_below,
        header_checksum: log
            .integrity
            .recovery_hints()
            .and_then(|hints| hints.expected_header_crc(segment.base, gaps_below)),
        epochs: None,
        epoch_before: known_epoch_at(log, segment.base - 1),
        epoch_after: first_epoch_from(log, at + 1),
    };
    if let SegmentIndexState::Memory(index) = &segment.index {
        expected.may_have_gaps |= index.begins_with_gap() && !segment.has_exact_damage_bounds;
        if target == Target::Sealed {
            expected.trust(index);
        }
    }
    expected
}

fn known_epoch_at(log: &Log, offset: i64) -> Option<i32> {
    Some(epoch_at(log.epochs.entries(), offset)).filter(|epoch| *epoch >= 0)
}

/// The first leader epoch that is known for certain, in the segment with the index `at` or a later one.
fn first_epoch_from(log: &Log, at: usize) -> Option<i32> {
    log.segments.range(at..).find_map(|segment| match &segment.index {
        SegmentIndexState::File => known_epoch_at(log, segment.base),
        SegmentIndexState::Memory(index) => {
            // Recovery indexes the header of a corrupt batch as it finds it.
            let damage = segment.damage.borrow();
            let is_corrupt = |offset: i64| damage.iter().any(|it| (it.base_offset..it.end_offset).contains(&offset));
            let certain =
                index.epochs.iter().find(|(_, offset)| !(log.integrity.failed_recovery() && is_corrupt(*offset)));
            certain.map(|(epoch, _)| *epoch)
        }
    })
}

/// Records the exact bounds of a segment's damage. Reads then reach the intact batches after a damaged range, which
/// other replicas may need for their own repairs.
pub(super) fn record_survey(log: &mut Log, survey: Survey) {
    let Some(at) = log.floor_segment(survey.index.base_offset) else { return };
    let is_read_only = log.integrity.failed_recovery();
    if is_read_only && survey.damaged_ranges.is_empty() {
        return;
    }

    let segment = &mut log.segments[at];
    segment.damage.replace(survey.damage());
    segment.has_exact_damage_bounds = !survey.damaged_ranges.is_empty();
    if is_read_only && matches!(segment.index, SegmentIndexState::Memory(_)) {
        // Other replicas verify these batches by this log's leader epochs, and recovery saw none past a destroyed
        // header.
        survey.index.epochs.iter().for_each(|&(epoch, offset)| log.epochs.insert(epoch, offset));
        segment.index = SegmentIndexState::Memory(Rc::new(survey.index));
    }
}

/// Adds the restored oldest segments to the log.
pub(super) fn restore_start(log: &mut Log, rebuilt: &Rebuilt) {
    for index in rebuilt.indexes.iter().rev() {
        log.segments.push_front(Segment::sealed(&log.name.dir, index, Wall(index.max_timestamp)));
    }

    // If the log start offset has advanced meanwhile, the restored segments are deleted like any others below it.
    let Some(start) = log.offsets.missing_start() else { return };
    let mut epochs = Epochs::default();
    rebuilt.indexes.iter().for_each(|index| index.add_epochs(&mut epochs));
    log.epochs.entries().iter().for_each(|&(epoch, offset)| epochs.assign(epoch, offset));
    epochs.truncate_prefix(start);
    log.epochs = epochs;
    log.offsets.restore_first_readable();
}
