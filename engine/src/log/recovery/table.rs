//! The decision tables of recovery, as pure functions that are tested over every input. A scan observes, this module
//! decides, and `segments` and `swaps` act.
//!
//! | After a segment's valid part come | In the last segment | In an earlier segment |
//! |---|---|---|
//! | The end of the file, and no offset is missing | Keep | Keep |
//! | The end of the file, below the recovery point | Read-only: a segment is missing or was truncated | – |
//! | Zeros, a torn or a stale batch, and the next segment is contiguous | – | Truncate: sealing was interrupted |
//! | The same, at or above the recovery point | Truncate the torn tail | Truncate, and drop the later segments |
//! | The same, below the recovery point | Read-only: corruption | Read-only: corruption |
//! | A gap before the next segment, at or above the recovery point | – | Drop the later segments |
//! | A gap before the next segment, below the recovery point | – | Adopted log: keep (compacted). Native: read-only |
//! | Bytes to truncate, after a corrupt batch was skipped | Keep | Keep. With later segments to drop: read-only |
//! | Messages of format 0 or 1 | Read-only | Keep: reads of them fail with the reason |
//! | Anything, and the next segment overlaps | – | Read-only: `chain` had no evidence, as in a log of Kafka's |
//!
//! Interrupted compactions are resolved first, so that those rows only see segments:
//!
//! | File | State | Action |
//! |---|---|---|
//! | `.log.cleaned` | Any | Remove: nothing depends on it |
//! | `.log.swap` | Valid to its last byte | Keep: it replaces every segment in its range |
//! | `.log.swap` | At or after a `.log.cleaned`, from Kafka's unfinished split | Remove: all segments still exist |
//! | `.log.swap` | Anything else | Read-only: it was flushed before it was renamed, so it is corrupt |
//!
//! Then `chain` looks for strays, and decides between two overlapping segments by the first row that applies:
//!
//! | Evidence | The log's own is |
//! |---|---|
//! | One lies wholly below the log start offset | The other |
//! | The log's start leads to the earlier one, but only the later one leads to its end | Unknown |
//! | Only one leads to the log's end | That one |
//! | The log's start leads to the earlier one, or that is compacted and covers the later one | The earlier one |
//! | None | Unknown |
//!
//! If it is unknown, the log is not opened: nothing is served or changed.

use crate::log::dirs::recover_hints::RecoverHints;
use crate::log::format::scan::{ScanResult, Stop};

/// What recovery knows about a segment after scanning it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Observed {
    pub(super) end: End,
    pub(super) neighbor: Neighbor,
    /// The offset after the valid part was durable, or Kafka shut down cleanly, so invalid data there is not a torn
    /// write.
    pub(super) below_recovery_point: bool,
    /// Ringlog wrote the whole log, so there are no gaps between its segments.
    pub(super) is_written_by_ringlog: bool,
    /// A corrupt batch below the recovery point was skipped. That relied on its own length field, so the end of the
    /// valid part is uncertain.
    pub(super) is_damaged: bool,
}

impl Observed {
    /// Combines a scan's result with the base offset of the `next` segment, if any, and the checkpoint.
    pub(crate) fn of(
        scanned: &ScanResult,
        next: Option<i64>,
        hints: &RecoverHints,
        is_written_by_ringlog: bool,
    ) -> Observed {
        let end = scanned.index.end_offset;
        Observed {
            end: match classify(&scanned.stop) {
                // In a native log, bytes that look like a legacy message are a torn or stale block.
                End::OldFormat if is_written_by_ringlog => End::Torn,
                end => end,
            },
            neighbor: match next {
                None => Neighbor::Last,
                Some(next) if next == end => Neighbor::Contiguous,
                Some(next) if next > end => Neighbor::Gap,
                Some(_) => Neighbor::Overlaps,
            },
            below_recovery_point: hints.missing_from(end).is_some()
                || (hints.closed_by_kafka && scanned.stop != Stop::EndOfFile),
            is_written_by_ringlog,
            is_damaged: !scanned.damage.is_empty(),
        }
    }
}

/// What follows the valid part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The end of the file.
    Clean,
    /// Zeros, a torn batch, or a stale batch in a recycled file.
    Torn,
    OldFormat,
}

/// How the next segment relates to this one's end offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Neighbor {
    /// There is no next segment.
    Last,
    /// The next segment begins exactly where this one ends.
    Contiguous,
    /// Offsets are missing before the next segment.
    Gap,
    /// The next segment begins before this one ends.
    Overlaps,
}

/// What recovery does with a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Leave the file's contents as they are.
    Keep,
    /// Truncate the file to its valid part.
    Cut,
    /// End the log in or before this file, and remove every later segment from it.
    CutAndDropLater,
    /// Modify nothing, serve what is readable, and reject appends.
    ReadOnly,
    /// Rebuild an invalid auxiliary file from other files. This never applies to a segment.
    Rebuild,
}

/// Why a log is read-only after a segment was `scanned`. Its offsets up to `lost_to` are lost, unless the `next`
/// segment overlaps it.
pub(crate) fn reason_of(scanned: &ScanResult, next: Option<i64>, lost_to: i64) -> String {
    match (&scanned.stop, next) {
        (Stop::EndOfFile, Some(next)) if next < scanned.index.end_offset => {
            format!("it overlaps {next:020}.log, so one of the two is corrupt or does not belong to this log")
        }
        (Stop::EndOfFile, _) => format!(
            "the records up to offset {} were acknowledged and are in no file: a segment is missing, or this one was cut short",
            lost_to - 1
        ),
        (stop, _) => stop.to_string(),
    }
}

fn classify(stop: &Stop) -> End {
    match stop {
        Stop::EndOfFile | Stop::Limit => End::Clean,
        Stop::OldFormat { .. } => End::OldFormat,
        Stop::Zeros | Stop::Short | Stop::BadHeader(_) | Stop::BadCrc | Stop::WrongOffset { .. } => End::Torn,
    }
}

/// Decides what to do with a segment, by the first table in the module documentation.
pub(crate) fn decide(observed: Observed) -> Action {
    match decide_by_neighbor(observed) {
        Action::Cut if observed.is_damaged => Action::Keep,
        Action::CutAndDropLater if observed.is_damaged => Action::ReadOnly,
        action => action,
    }
}

fn decide_by_neighbor(mut observed: Observed) -> Action {
    observed.below_recovery_point &= !marks::injected_bug!("engine: truncate corruption like a torn tail");
    match (observed.end, observed.neighbor) {
        (End::OldFormat, Neighbor::Last) => Action::ReadOnly,
        (End::OldFormat, _) => Action::Keep,
        (_, Neighbor::Overlaps) => Action::ReadOnly,
        (End::Clean, Neighbor::Contiguous) => Action::Keep,
        (End::Torn, Neighbor::Contiguous) => Action::Cut,
        (End::Clean, Neighbor::Last) if marks::injected_bug!("engine: treat a missing segment as the log end") => {
            Action::Keep
        }
        (End::Clean, Neighbor::Last) if observed.below_recovery_point => Action::ReadOnly,
        (End::Clean, Neighbor::Last) => Action::Keep,
        (End::Torn, Neighbor::Last) if observed.below_recovery_point => Action::ReadOnly,
        (End::Torn, Neighbor::Last) => Action::Cut,
        (End::Clean, Neighbor::Gap) if !observed.is_written_by_ringlog => Action::Keep,
        (_, Neighbor::Gap) if observed.below_recovery_point || !observed.is_written_by_ringlog => Action::ReadOnly,
        (_, Neighbor::Gap) => Action::CutAndDropLater,
    }
}

/// What recovery knows about a `.log.swap` file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ObservedSwap {
    /// It has valid batches up to its end.
    pub(super) is_complete: bool,
    /// There is a `.log.cleaned` file at or below its base offset.
    pub(super) is_of_unfinished_split: bool,
}

/// Decides what to do with a `.log.swap` file, by the second table in the module documentation. `Keep` completes the
/// swap, and `Cut` removes the file.
pub(super) fn decide_swap(observed: ObservedSwap) -> Action {
    match (observed.is_of_unfinished_split, observed.is_complete) {
        (true, _) => Action::Cut,
        (false, true) => Action::Keep,
        (false, false) => Action::ReadOnly,
    }
}

/// The evidence that one of two overlapping segments is the log's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Claim {
    /// All of its records are below the log start offset.
    pub(super) is_below_start: bool,
    /// Contiguous segments lead to it from the only one that has the log start offset.
    pub(super) is_from_start: bool,
    /// Contiguous segments lead from it to the recovery point.
    pub(super) reaches_end: bool,
}

/// Which of two overlapping segments remains in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Overlap {
    KeepEarlier,
    KeepLater,
    Undecided,
}

/// Decides between two overlapping segments, by the third table in the module documentation. `is_merged` says that the
/// earlier one is compacted, and has all offsets of the later one.
pub(super) fn decide_overlap(earlier: Claim, later: Claim, is_merged: bool) -> Overlap {
    match (earlier.reaches_end, later.reaches_end) {
        _ if earlier.is_below_start => Overlap::KeepLater,
        _ if later.is_below_start => Overlap::KeepEarlier,
        (false, true) if earlier.is_from_start => Overlap::Undecided,
        (false, true) => Overlap::KeepLater,
        (true, false) => Overlap::KeepEarlier,
        _ if earlier.is_from_start || is_merged => Overlap::KeepEarlier,
        _ => Overlap::Undecided,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// E keeps the earlier segment, L the later one, and ? neither.
    #[test]
    fn every_row_of_an_overlap() {
        let both = [(false, false), (false, true), (true, false), (true, true)];
        // One string for each pair of `is_below_start`, with one group for each pair of `reaches_end`. Within a group:
        // no other evidence, merged, from the start, and both.
        let expected = ["?EEE LL?? EEEE ?EEE", "EEEE EEEE EEEE EEEE", "LLLL LLLL LLLL LLLL", "LLLL LLLL LLLL LLLL"];
        for (below, expected) in both.into_iter().zip(expected) {
            let groups = both.map(|reaches| {
                String::from_iter(both.map(|(is_from_start, is_merged)| {
                    let earlier = Claim { is_below_start: below.0, is_from_start, reaches_end: reaches.0 };
                    let later = Claim { is_below_start: below.1, is_from_start: false, reaches_end: reaches.1 };
                    match decide_overlap(earlier, later, is_merged) {
                        Overlap::KeepEarlier => 'E',
                        Overlap::KeepLater => 'L',
                        Overlap::Undecided => '?',
                    }
                }))
            });
            assert_eq!(groups.join(" "), expected, "{below:?}");
        }
    }

    #[test]
    fn every_row_of_a_swap() {
        let decided =
            |is_complete, is_of_unfinished_split| decide_swap(ObservedSwap { is_complete, is_of_unfinished_split });
        assert_eq!(
            [decided(true, false), decided(false, false), decided(true, true), decided(false, true)],
            [Action::Keep, Action::ReadOnly, Action::Cut, Action::Cut]
        );
    }

    /// Every input. K means keep, C truncate, D truncate and drop later segments, R read-only.
    #[test]
    fn every_row() {
        let ends = [(End::Clean, "eof"), (End::Torn, "torn"), (End::OldFormat, "old")];
        let neighbors = [Neighbor::Last, Neighbor::Contiguous, Neighbor::Gap, Neighbor::Overlaps];
        // One string per `End`, with one group per `Neighbor`. Within a group: adopted and native above the recovery
        // point, then both below it.
        let expected = ["KKRR KKKK KDKR RRRR", "CCRR CCCC RDRR RRRR", "RRRR KKKK KKKK KKKK"];
        for ((end, name), expected) in ends.into_iter().zip(expected) {
            let mut got = Vec::new();
            for neighbor in neighbors {
                let group = [(false, false), (false, true), (true, false), (true, true)].map(
                    |(below_recovery_point, is_written_by_ringlog)| match decide(Observed {
                        end,
                        neighbor,
                        below_recovery_point,
                        is_written_by_ringlog,
                        is_damaged: false,
                    }) {
                        Action::Keep => 'K',
                        Action::Cut => 'C',
                        Action::CutAndDropLater => 'D',
                        Action::ReadOnly => 'R',
                        Action::Rebuild => '?',
                    },
                );
                got.push(String::from_iter(group));
            }
            assert_eq!(got.join(" "), expected, "{name}");
        }
    }

    #[test]
    fn nothing_below_the_recovery_point_is_truncated() {
        for end in [End::Clean, End::Torn, End::OldFormat] {
            for neighbor in [Neighbor::Last, Neighbor::Gap, Neighbor::Overlaps] {
                let action = decide(Observed {
                    end,
                    neighbor,
                    below_recovery_point: true,
                    is_written_by_ringlog: true,
                    is_damaged: false,
                });
                assert!(matches!(action, Action::ReadOnly | Action::Keep), "{end:?} {neighbor:?} {action:?}");
            }
            for neighbor in [Neighbor::Last, Neighbor::Contiguous, Neighbor::Gap, Neighbor::Overlaps] {
                let action = decide(Observed {
                    end,
                    neighbor,
                    below_recovery_point: false,
                    is_written_by_ringlog: true,
                    is_damaged: true,
                });
                assert!(matches!(action, Action::ReadOnly | Action::Keep), "{end:?} {neighbor:?} {action:?}");
            }
        }
    }
}
