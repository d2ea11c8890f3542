//! Decides whether a replica's batches are the ones that a damaged range has lost. The replica may be stale, with other
//! records at these offsets.
//!
//! An offset and a leader epoch identify one record. So a batch is accepted for the first of these reasons that
//! applies:
//!
//! 1. The segment's index gives the same epoch for its offset.
//! 2. The replica has a batch of the epoch that follows the damaged range, or this batch is one. Up to there, both logs
//!    are copies of that epoch's leader. High watermarks would not show this: after an unclean election, replicas know
//!    different records as committed.
//! 3. The owner vouches for it with [`SAME_HISTORY`].
//! 4. Provisionally: the rebuilt segment will be checked against the chained checksum of its headers.

use super::survey::{DamagedRange, Expected};
use log_types::SAME_HISTORY;
use records::batch::{BatchView, iter_batches};

/// A request for the part of a damaged range that has not been fetched yet.
#[derive(Clone, Debug)]
pub(crate) struct RepairFetch {
    /// The first offset to fetch. The batch that contains it may begin lower, within the damaged range.
    pub(super) from: i64,
    pub(super) damaged_range: DamagedRange,
    pub(super) expected: Expected,
}

/// Batches that belong at the beginning of a [`RepairFetch`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Accepted {
    pub(super) batches: Vec<u8>,
    /// The damaged range is filled up to this offset.
    pub(super) end: i64,
    /// Some offsets have no record, so the replica has compacted them.
    pub(super) has_gaps: bool,
    pub(super) is_provisional: bool,
}

impl RepairFetch {
    /// Takes the longest usable prefix of `records`. `peer_epoch` is a leader epoch in the replica's log.
    pub(super) fn accept(&self, records: &[u8], peer_epoch: i32) -> Result<Accepted, String> {
        let mut accepted = Accepted { end: self.from, ..Accepted::default() };
        let (mut damaged_range, mut refusal) = (self.damaged_range.clone(), "the response has no records".to_owned());
        for batch in iter_batches(records).map_while(Result::ok) {
            if accepted.end == damaged_range.offsets.end {
                break;
            }
            if batch.base_offset() >= damaged_range.offsets.end {
                (accepted.end, accepted.has_gaps) = (damaged_range.offsets.end, true);
                break;
            }
            match self.check(&damaged_range, &batch, peer_epoch) {
                Ok(is_certain) => accepted.is_provisional |= !is_certain,
                Err(reason) => {
                    refusal = format!("the batch at offset {} {reason}", batch.base_offset());
                    break;
                }
            }

            let offsets = batch.next_offset() - accepted.end.min(batch.base_offset());
            accepted.has_gaps |= i64::from(batch.record_count()) < offsets;
            accepted.batches.extend_from_slice(batch.bytes());
            accepted.end = batch.next_offset();
            (damaged_range.offsets.start, damaged_range.epoch_before) =
                (batch.next_offset(), Some(batch.leader_epoch()));
        }
        if accepted.end > self.from { Ok(accepted) } else { Err(refusal) }
    }

    /// Validates one fetched batch. `Ok(false)` means that it is accepted provisionally.
    fn check(
        &self,
        damaged_range: &DamagedRange,
        batch: &BatchView<'_>,
        peer_epoch: i32,
    ) -> Result<bool, &'static str> {
        let (offset, epoch) = (batch.base_offset(), batch.leader_epoch());
        batch.check_crc().map_err(|_| "is corrupt")?;
        if offset < damaged_range.offsets.start
            || !(self.from.max(offset) + 1..=damaged_range.offsets.end).contains(&batch.next_offset())
        {
            return Err("does not fit between the intact batches");
        }

        let indexed = self.expected.epoch_at(offset);
        let (lowest, highest) = (indexed.or(damaged_range.epoch_before), indexed.or(damaged_range.epoch_after));
        if !(lowest.unwrap_or(-1)..=highest.unwrap_or(i32::MAX)).contains(&epoch) {
            return Err("has a different leader epoch");
        }

        let is_certain =
            highest == Some(epoch) || damaged_range.epoch_after == Some(peer_epoch) || peer_epoch == SAME_HISTORY;
        if is_certain || self.expected.header_checksum_covers(offset) {
            Ok(is_certain)
        } else {
            Err("may be from a diverged log")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::format::filler::empty_batches;

    fn damaged_range_between(epoch_before: i32, epoch_after: i32, expected: Expected) -> RepairFetch {
        let damaged_range = DamagedRange {
            positions: 0..0,
            offsets: 10..20,
            epoch_before: Some(epoch_before),
            epoch_after: Some(epoch_after),
        };
        RepairFetch { from: 10, damaged_range, expected }
    }

    /// How far the damaged range is filled, and whether provisionally.
    fn filled(request: &RepairFetch, batches: &[(i64, i64, i32)], peer_epoch: i32) -> Option<(i64, bool)> {
        let records: Vec<u8> =
            batches.iter().flat_map(|&(base, end, epoch)| empty_batches(&(base..end), epoch)).collect();
        request.accept(&records, peer_epoch).ok().map(|accepted| (accepted.end, accepted.is_provisional))
    }

    #[test]
    fn a_stale_replicas_batches_are_refused() {
        let within_an_epoch = damaged_range_between(3, 3, Expected::default());
        assert_eq!(filled(&within_an_epoch, &[(10, 15, 3), (15, 20, 3), (20, 25, 3)], 0), Some((20, false)));
        assert_eq!(filled(&within_an_epoch, &[(10, 15, 3), (15, 20, 4)], 99), Some((15, false)));
        for stale in [(10, 15, 2), (10, 15, 4), (9, 15, 3), (10, 21, 3)] {
            assert_eq!(filled(&within_an_epoch, &[stale], 99), None, "{stale:?}");
        }
    }

    #[test]
    fn a_damaged_range_with_a_leader_change_needs_evidence() {
        let tail = [(10, 15, 3), (15, 20, 3)];
        assert_eq!(filled(&damaged_range_between(3, 4, Expected::default()), &tail, 3), None);
        assert_eq!(filled(&damaged_range_between(3, 4, Expected::default()), &tail, 4), Some((20, false)));
        assert_eq!(filled(&damaged_range_between(3, 4, Expected::default()), &tail, SAME_HISTORY), Some((20, false)));

        let checkpointed = Expected { header_checksum: Some((30, 0)), ..Expected::default() };
        assert_eq!(filled(&damaged_range_between(3, 4, checkpointed.clone()), &tail, 0), Some((20, true)));
        let indexed = Expected { epochs: Some(vec![(3, 0), (4, 15)]), ..checkpointed };
        assert_eq!(filled(&damaged_range_between(3, 4, indexed), &tail, 99), Some((15, false)));
    }
}
