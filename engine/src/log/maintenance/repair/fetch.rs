//! Decides whether a replica's batches are the ones that a hole has lost. The replica may be stale, with other records
//! at these offsets.
//!
//! An offset and a leader epoch identify one record. So a batch is accepted for the first of these reasons that
//! applies:
//!
//! 1. The segment's index gives the same epoch for its offset.
//! 2. The replica has a batch of the epoch that follows the hole, or this batch is one. Up to there, both logs are
//!    copies of that epoch's leader. High watermarks would not show this: after an unclean election, replicas know
//!    different records as committed.
//! 3. Provisionally: the rebuilt segment will be checked against the chained checksum of its headers.

use super::survey::{Expected, Hole};
use records::batch::{BatchView, iter_batches};

/// The unfilled rest of a hole.
#[derive(Clone, Debug)]
pub(crate) struct RepairFetch {
    /// The first offset to fetch. The batch that contains it may begin lower, within the hole.
    pub(super) from: i64,
    pub(super) hole: Hole,
    pub(super) expected: Expected,
}

/// Batches that belong at the beginning of a [`RepairFetch`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Accepted {
    pub(super) batches: Vec<u8>,
    /// The hole is filled up to this offset.
    pub(super) end: i64,
    /// Some offsets have no record, so the replica has compacted them.
    pub(super) has_gaps: bool,
    pub(super) is_provisional: bool,
}

impl RepairFetch {
    /// Takes the longest usable prefix of `records`. `peer_epoch` is a leader epoch in the replica's log.
    pub(super) fn accept(&self, records: &[u8], peer_epoch: i32) -> Result<Accepted, String> {
        let mut accepted = Accepted { end: self.from, ..Accepted::default() };
        let (mut hole, mut refusal) = (self.hole.clone(), "the response has no records".to_owned());
        for batch in iter_batches(records).map_while(Result::ok) {
            if accepted.end == hole.offsets.end {
                break;
            }
            if batch.base_offset() >= hole.offsets.end {
                (accepted.end, accepted.has_gaps) = (hole.offsets.end, true);
                break;
            }
            match self.check(&hole, &batch, peer_epoch) {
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
            (hole.offsets.start, hole.epoch_before) = (batch.next_offset(), Some(batch.leader_epoch()));
        }
        if accepted.end > self.from { Ok(accepted) } else { Err(refusal) }
    }

    /// `Ok(false)` accepts provisionally.
    fn check(&self, hole: &Hole, batch: &BatchView<'_>, peer_epoch: i32) -> Result<bool, &'static str> {
        let (offset, epoch) = (batch.base_offset(), batch.leader_epoch());
        batch.check_crc().map_err(|_| "is corrupt")?;
        if offset < hole.offsets.start || !(self.from.max(offset) + 1..=hole.offsets.end).contains(&batch.next_offset())
        {
            return Err("does not fit between the intact batches");
        }

        let indexed = self.expected.epoch_at(offset);
        let (lowest, highest) = (indexed.or(hole.epoch_before), indexed.or(hole.epoch_after));
        if !(lowest.unwrap_or(-1)..=highest.unwrap_or(i32::MAX)).contains(&epoch) {
            return Err("has a different leader epoch");
        }

        let is_certain = highest == Some(epoch) || hole.epoch_after == Some(peer_epoch);
        if is_certain || self.expected.has_proof_of(offset) {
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

    fn hole_between(epoch_before: i32, epoch_after: i32, expected: Expected) -> RepairFetch {
        let hole =
            Hole { positions: 0..0, offsets: 10..20, epoch_before: Some(epoch_before), epoch_after: Some(epoch_after) };
        RepairFetch { from: 10, hole, expected }
    }

    /// How far the hole is filled, and whether provisionally.
    fn filled(request: &RepairFetch, batches: &[(i64, i64, i32)], peer_epoch: i32) -> Option<(i64, bool)> {
        let records: Vec<u8> =
            batches.iter().flat_map(|&(base, end, epoch)| empty_batches(&(base..end), epoch)).collect();
        request.accept(&records, peer_epoch).ok().map(|accepted| (accepted.end, accepted.is_provisional))
    }

    #[test]
    fn a_stale_replicas_batches_are_refused() {
        let within_an_epoch = hole_between(3, 3, Expected::default());
        assert_eq!(filled(&within_an_epoch, &[(10, 15, 3), (15, 20, 3), (20, 25, 3)], 0), Some((20, false)));
        assert_eq!(filled(&within_an_epoch, &[(10, 15, 3), (15, 20, 4)], 99), Some((15, false)));
        for stale in [(10, 15, 2), (10, 15, 4), (9, 15, 3), (10, 21, 3)] {
            assert_eq!(filled(&within_an_epoch, &[stale], 99), None, "{stale:?}");
        }
    }

    #[test]
    fn a_hole_with_a_leader_change_needs_evidence() {
        let tail = [(10, 15, 3), (15, 20, 3)];
        assert_eq!(filled(&hole_between(3, 4, Expected::default()), &tail, 3), None);
        assert_eq!(filled(&hole_between(3, 4, Expected::default()), &tail, 4), Some((20, false)));

        let checkpointed = Expected { proof: Some((30, 0)), ..Expected::default() };
        assert_eq!(filled(&hole_between(3, 4, checkpointed.clone()), &tail, 0), Some((20, true)));
        let indexed = Expected { epochs: Some(vec![(3, 0), (4, 15)]), ..checkpointed };
        assert_eq!(filled(&hole_between(3, 4, indexed), &tail, 99), Some((15, false)));
    }
}
