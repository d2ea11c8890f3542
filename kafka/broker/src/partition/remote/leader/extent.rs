//! Collects the batches of one extent, and the producer state at its end.
//!
//! A replica's producer snapshots lie near its log end, so none matches an extent. The uploader therefore keeps its own
//! producer state, and applies each batch to it. A follower that starts at the tiered end loads that state.

use super::scheduler::Permit;
use super::upload::ExtentPlan;
use crate::partition::producers::{Producers, snapshot};
use crate::store::{ReadFault, ReadRange};
use protocol::batch::{ProducerBatch, iter_batches};
use tiering::request::{EXTENT_SPARE_BYTES, NewExtent};

/// The size of one read. Its batches are copied at once, so an upload holds little of the memory that fetches need.
const READ_BYTES: usize = 1 << 20;

/// An extent that is being read.
#[derive(Debug)]
pub(super) struct ExtentBuilder {
    plan: ExtentPlan,
    size_bytes_max: usize,
    /// The first offset that is not read yet.
    next_offset: i64,
    /// The extent ends here: with its segment, or at the first batch that did not fit.
    end_offset: i64,
    batches: Vec<u8>,
    /// The producer state at `next_offset`.
    producers: Producers,
    /// The wall clock time that counts as its producers' last append.
    started_ms: i64,
    permit: Permit,
}

/// An extent that is ready to be sent.
#[derive(Debug)]
pub(super) struct BuiltExtent {
    pub(super) extent: NewExtent,
    pub(super) log_start: i64,
    /// The size that was charged to the copy quota.
    pub(super) planned_bytes: usize,
    pub(super) permit: Permit,
}

impl ExtentBuilder {
    /// `producers` is the state at the extent's start.
    pub(super) fn new(
        plan: ExtentPlan,
        size_bytes_max: usize,
        producers: Producers,
        wall_ms: i64,
        permit: Permit,
    ) -> Self {
        ExtentBuilder {
            plan,
            size_bytes_max,
            next_offset: plan.read_start.max(plan.segment.base),
            end_offset: plan.segment.end,
            batches: Vec::with_capacity(size_bytes_max + EXTENT_SPARE_BYTES),
            producers,
            started_ms: wall_ms,
            permit,
        }
    }

    /// The first offset that is read.
    pub(super) fn read_start(&self) -> i64 {
        self.plan.read_start
    }

    /// Takes `producers`, the state at `offset`, if the complete extent ends there.
    pub(super) fn adopt_state_at(&mut self, offset: i64, producers: &Producers) {
        // A session that began at a lost extent has no state, and that of the extent's own producers is better.
        if self.end_offset == offset && producers.active().next().is_some() {
            self.producers = producers.clone();
        }
    }

    /// The next read, or `None` if the extent is complete.
    pub(super) fn next_read(&self) -> Option<ReadRange> {
        let (from, upto) = (self.next_offset, self.end_offset);
        (from < upto).then_some(ReadRange { from, upto, max_bytes: READ_BYTES, at_least_one: true })
    }

    /// Adds the result of [`ExtentBuilder::next_read`], as far as it fits.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<(), ReadFault> {
        // Compaction or a salvage has left no batch in the rest of the segment.
        if bytes.is_empty() {
            self.next_offset = self.end_offset;
        }

        for batch in iter_batches(bytes) {
            let batch = batch.map_err(|error| ReadFault::Corrupt(error.to_string()))?;
            if batch.next_offset() <= self.next_offset || batch.next_offset() > self.end_offset {
                return Err(ReadFault::Corrupt(format!("unexpected batch at offset {}", batch.base_offset())));
            }
            if !self.batches.is_empty() && self.batches.len() + batch.size_bytes() > self.size_bytes_max {
                self.end_offset = self.next_offset;
                break;
            }

            self.batches.extend_from_slice(batch.bytes());
            self.next_offset = batch.next_offset();
            if let Some(batch) = ProducerBatch::of(&batch) {
                self.producers.apply_batch(&batch, self.started_ms);
            }
        }
        Ok(())
    }

    /// Returns the complete extent, and the producer state at its end. `live` is the state at the log end.
    pub(super) fn finish(mut self, live: &Producers) -> (BuiltExtent, Producers) {
        assert!(self.next_read().is_none(), "the extent is incomplete");
        let offsets = self.plan.start..self.end_offset;
        self.producers.reduce_to_upload_state(live);
        let is_live_stored = marks::injected_bug!("tiering: store the producer state of the log end");
        let producers = snapshot::encode(if is_live_stored { live } else { &self.producers });

        // A transaction's marker may lie beyond the extent, so only the live state knows all outcomes.
        let aborted = live.transactions.aborted_in_range(offsets.start, offsets.end);
        self.permit.resize(self.batches.len() + producers.len() + size_of_val(&aborted[..]));
        let extent = NewExtent { offsets, batches: self.batches, aborted, producers };
        let (log_start, planned_bytes) = (self.plan.log_start, self.size_bytes_max);
        (BuiltExtent { extent, log_start, planned_bytes, permit: self.permit }, self.producers)
    }
}

#[cfg(test)]
mod tests {
    use super::super::scheduler::{Scheduler, Turn};
    use super::*;
    use crate::store::SegmentInfo;
    use protocol::batch::{AbortedTransaction, Marker, patch};

    /// A batch of two records.
    fn batch(base_offset: i64) -> Vec<u8> {
        let mut bytes = crate::testing::records(0, &["a", "b"]);
        patch(&mut bytes, base_offset, 0);
        bytes
    }

    /// An extent from `start` to at most 100, limited to `batch_count` batches.
    fn builder(start: i64, batch_count: usize, producers: Producers) -> ExtentBuilder {
        let segment = SegmentInfo { base: 0, end: 100, size_bytes: 1 << 30, max_timestamp: 0, is_active: false };
        let plan = ExtentPlan { start, read_start: start, segment, log_start: 0 };
        ExtentBuilder::new(
            plan,
            batch_count * batch(0).len(),
            producers,
            0,
            Scheduler::default().permit(Turn::Request, 0),
        )
    }

    #[test]
    fn an_extent_ends_with_its_segment_or_when_it_is_full() {
        let table = [
            (94, 3, vec![vec![94, 96], vec![98]], 100, vec![94, 96, 98]),
            (95, 3, vec![vec![94, 96, 98]], 100, vec![94, 96, 98]),
            (0, 2, vec![vec![0, 10, 20]], 12, vec![0, 10]),
            (0, 0, vec![vec![0], vec![2]], 2, vec![0]),
            (0, 2, vec![vec![10, 20], vec![]], 100, vec![10, 20]),
            (0, 2, vec![vec![]], 100, vec![]),
        ];
        let join = |offsets: &[i64]| Vec::from_iter(offsets.iter().flat_map(|offset| batch(*offset)));
        for (start, batch_count, reads, end, expected) in table {
            let mut builder = builder(start, batch_count, Producers::default());
            for read in &reads {
                assert!(builder.next_read().is_some());
                builder.push(&join(read)).unwrap();
            }
            let extent = builder.finish(&Producers::default()).0.extent;
            assert_eq!((extent.offsets, extent.batches), (start..end, join(&expected)), "{reads:?}");
        }
    }

    #[test]
    fn a_batch_that_is_torn_or_outside_the_read_fails_it() {
        for bytes in [batch(50)[..70].to_vec(), batch(48), batch(99)] {
            let result = builder(50, 9, Producers::default()).push(&bytes);
            assert!(matches!(result, Err(ReadFault::Corrupt(_))), "{result:?}");
        }
    }

    #[test]
    fn the_stored_producer_state_is_that_of_the_extents_end() {
        let abort = |producer_id, offset| {
            let mut bytes = Marker { is_commit: false, coordinator_epoch: 0 }.to_batch(producer_id, 0, 0);
            patch(&mut bytes, offset, 0);
            bytes
        };
        let apply = |producers: &mut Producers, bytes: &[u8]| {
            iter_batches(bytes).for_each(|it| producers.apply_batch(&ProducerBatch::of(&it.unwrap()).unwrap(), 0));
        };

        // Producers 1 and 2 abort within the extent, and 3 after it. Producer 2 has expired since.
        let mut at_start = Producers::default();
        (1..=3).for_each(|producer_id| at_start.transactions.add(producer_id, 0, producer_id));
        let batches = [abort(1, 98), abort(2, 99)].concat();
        let mut live = at_start.clone();
        apply(&mut live, &[batches.clone(), abort(3, 150)].concat());
        live.evict(2);

        let mut builder = builder(50, 9, at_start);
        builder.push(&batches).unwrap();
        let (built, at_end) = builder.finish(&live);
        let aborted =
            [(1, 98), (2, 99), (3, 150)].map(|(id, last)| AbortedTransaction { producer_id: id, first: id, last });
        assert_eq!(built.extent.aborted, aborted);

        assert_eq!(snapshot::decode(&built.extent.producers).as_ref(), Ok(&at_end));
        let active = Vec::from_iter(at_end.active().map(|it| (it.producer_id, it.transaction_start)));
        assert_eq!(active, [(1, -1), (3, 3)]);
        assert_eq!((at_end.transactions.aborted().count(), at_end.transactions.first_unstable()), (0, Some(3)));
    }
}
