//! The open and aborted transactions of one partition. They give its last stable offset, and the aborted transactions in a
//! `read_committed` fetch response.
//!
//! The state follows from the log's batches alone, so it is built the same way on a leader, on a follower and in recovery.

#[doc(hidden)]
pub use crate::compat::partition::in_transactions::*;

use protocol::batch::{AbortedTransaction, ProducerBatch};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A transaction without a marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    /// The offset of its first record.
    pub first: i64,
    /// Its producer's epoch; -1 if that is no longer known.
    pub epoch: i16,
}

/// A transaction whose marker is above the high watermark. A truncation may reopen it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::partition) struct Ended {
    pub(in crate::partition) producer_id: i64,
    pub(in crate::partition) txn: OpenTransaction,
    /// The offset of the marker.
    pub(in crate::partition) last: i64,
}

/// The transactions of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transactions {
    /// By producer id.
    open: BTreeMap<i64, OpenTransaction>,
    /// The first offsets of `open`.
    open_first_offsets: BTreeSet<i64>,
    /// In the order of their markers.
    ended: VecDeque<Ended>,
    /// The first offsets of `ended`.
    ended_first_offsets: BTreeSet<i64>,
    /// In the order of their markers, like Kafka's transaction index. Each is paired with a lower bound for its own
    /// first offset and those of all later entries, so that a search can stop early.
    pub(in crate::partition) aborted: VecDeque<(AbortedTransaction, i64)>,
    /// The offsets of the [revocations](protocol::region::revocation) at or above the high watermark. Snapshots omit
    /// them.
    revocations: VecDeque<i64>,
    /// The log's first dirty offset at the last call of [`Transactions::trim`].
    pub(in crate::partition) first_dirty: i64,
}

impl Transactions {
    /// The transaction that a producer has open.
    pub fn open_transaction(&self, producer_id: i64) -> Option<OpenTransaction> {
        self.open.get(&producer_id).copied()
    }

    /// The open transactions, in order of producer id.
    pub fn open(&self) -> impl ExactSizeIterator<Item = (i64, OpenTransaction)> + '_ {
        self.open.iter().map(|(producer_id, open)| (*producer_id, *open))
    }

    /// The aborted transactions that may still have records, in the order of their markers.
    pub fn aborted(&self) -> impl Iterator<Item = AbortedTransaction> + '_ {
        self.aborted.iter().map(|(transaction, _)| *transaction)
    }

    pub(in crate::partition) fn ended(&self) -> impl ExactSizeIterator<Item = &Ended> {
        self.ended.iter()
    }

    /// Whether no transaction is known.
    pub fn is_empty(&self) -> bool {
        self.open.is_empty() && self.ended.is_empty() && self.aborted.is_empty()
    }

    /// The first offset of the oldest transaction that is open, or whose marker is not committed.
    pub fn first_unstable(&self) -> Option<i64> {
        // An offset without its transaction would hold the last stable offset back forever.
        assert!(self.open_first_offsets.len() <= self.open.len(), "a first offset outlives its open transaction");
        assert!(self.ended_first_offsets.len() <= self.ended.len(), "a first offset outlives its ended transaction");
        self.open_first_offsets.first().into_iter().chain(self.ended_first_offsets.first()).min().copied()
    }

    /// Applies a transactional batch at `offset`.
    pub(in crate::partition) fn add(&mut self, producer_id: i64, epoch: i16, offset: i64) {
        let open = self.open.entry(producer_id).or_insert(OpenTransaction { first: offset, epoch });
        open.epoch = epoch;
        self.open_first_offsets.insert(open.first);
    }

    /// Applies a marker at offset `last`. The transaction need not have records in this partition.
    pub(in crate::partition) fn end(&mut self, producer_id: i64, last: i64, is_commit: bool) {
        let Some(txn) = self.open.remove(&producer_id) else { return };
        if !is_commit {
            let lowest = self.open_first_offsets.first().copied().unwrap_or(txn.first);
            self.aborted.push_back((AbortedTransaction { producer_id, first: txn.first, last }, lowest));
        }
        self.open_first_offsets.remove(&txn.first);
        self.put_ended(Ended { producer_id, txn, last });
    }

    /// Applies a [revocation](protocol::region::revocation) at `last`, which aborts the producer's records from `first` on.
    pub(in crate::partition) fn revoke(&mut self, producer_id: i64, first: i64, last: i64) {
        let lowest = self.open_first_offsets.first().map_or(first, |open| first.min(*open));
        if let Some(txn) = self.open.remove(&producer_id) {
            self.open_first_offsets.remove(&txn.first);
            self.put_ended(Ended { producer_id, txn, last });
        }
        self.revocations.push_back(last);
        self.aborted.iter_mut().rev().take_while(|(_, bound)| *bound > lowest).for_each(|(_, bound)| *bound = lowest);
        self.aborted.push_back((AbortedTransaction { producer_id, first, last }, lowest));
    }

    pub(in crate::partition) fn has_uncommitted_revocation(&self) -> bool {
        !self.revocations.is_empty()
    }

    /// Compaction looks only at a record's next abort marker, so a transaction inside a revoked range is widened to its start.
    pub(in crate::partition) fn aborted_for_compaction(&self) -> Vec<AbortedTransaction> {
        let (mut all, mut firsts) = (Vec::from_iter(self.aborted()), BTreeMap::new());
        for aborted in all.iter_mut().rev() {
            let first = firsts.entry(aborted.producer_id).or_insert(aborted.first);
            *first = aborted.first.min(*first);
            aborted.first = *first;
        }
        all
    }

    pub(in crate::partition) fn put_ended(&mut self, ended: Ended) {
        self.ended_first_offsets.insert(ended.txn.first);
        self.ended.push_back(ended);
    }

    /// Makes the transactions whose markers are below the high watermark stable.
    pub(crate) fn advance_high_watermark(&mut self, high_watermark: i64) {
        while self.revocations.pop_front_if(|last| *last < high_watermark).is_some() {}
        while let Some(ended) = self.ended.pop_front_if(|ended| ended.last < high_watermark) {
            self.ended_first_offsets.remove(&ended.txn.first);
        }
    }

    /// Truncates to `end`: transactions that began there or later are gone, and those that ended there or later are open again. Only
    /// an unclean election truncates a marker below the high watermark. If that was a commit marker, its transaction stays committed.
    pub(in crate::partition) fn truncate_to(&mut self, end: i64) {
        self.open.retain(|_, open| open.first < end);
        self.open_first_offsets.split_off(&end);
        while let Some((aborted, _)) = self.aborted.pop_back_if(|(aborted, _)| aborted.last >= end) {
            // The records that a truncated revocation aborted are committed again. If it ended an open transaction, the
            // next loop reopens that one.
            let is_revocation = self.revocations.pop_back_if(|last| *last == aborted.last).is_some();
            if aborted.first < end && !is_revocation {
                self.add(aborted.producer_id, -1, aborted.first);
            }
        }
        while let Some(Ended { producer_id, txn, .. }) = self.ended.pop_back_if(|ended| ended.last >= end) {
            self.ended_first_offsets.remove(&txn.first);
            if txn.first < end && !marks::injected_bug!("partition: do not reopen a truncated transaction") {
                self.add(producer_id, txn.epoch, txn.first);
            }
        }

        // Otherwise the next records at these offsets would be held back, or skipped as aborted.
        assert!(self.open.values().all(|open| open.first < end), "a transaction is open beyond the log end {end}");
        assert!(
            self.open_first_offsets.last().is_none_or(|first| *first < end),
            "an unstable offset beyond the log end {end}"
        );
        assert!(!self.has_aborted_from(end), "an abort marker beyond the log end {end}");
    }

    /// Forgets the aborted transactions that have no records left: those below the log start offset, and those below `first_dirty` if
    /// it has risen, which shows that a compaction pass has run since the last call. Compaction may then remove their markers.
    pub fn trim(&mut self, start: i64, first_dirty: i64) {
        let has_risen = std::mem::replace(&mut self.first_dirty, first_dirty) < first_dirty;
        let removed_below = if has_risen { start.max(first_dirty) } else { start };
        self.aborted.drain(..self.aborted.partition_point(|(aborted, _)| aborted.last < removed_below));
    }

    /// Whether a consumer that reads from `offset` may meet aborted records.
    pub fn has_aborted_from(&self, offset: i64) -> bool {
        self.aborted.back().is_some_and(|(aborted, _)| aborted.last >= offset)
    }

    /// The aborted transactions that overlap the offsets `from..upto`, in order of first offset. One whose marker is below `from` must
    /// not be listed: the consumer would never see that marker, and would skip the producer's later, committed records.
    pub fn aborted_in_range(&self, from: i64, upto: i64) -> Vec<AbortedTransaction> {
        let begin = self.aborted.partition_point(|(aborted, _)| aborted.last < from);
        let near = self.aborted.range(begin..).take_while(|(_, lowest)| *lowest < upto);
        let mut found: Vec<_> = near.map(|(aborted, _)| *aborted).filter(|aborted| aborted.first < upto).collect();
        found.sort_unstable_by_key(|aborted| aborted.first);
        found
    }

    /// Like [`Transactions::aborted_in_range`], but with one entry per run of a producer's aborted batches in
    /// `batches`. The ranges of revocations overlap, and KafkaJS consumes only one entry per record, so it would apply
    /// the entries of the ordinary list too late.
    pub(in crate::partition) fn aborted_runs(&self, batches: &[ProducerBatch], upto: i64) -> Vec<AbortedTransaction> {
        let Some(from) = batches.first().map(|batch| batch.header.base_offset) else { return Vec::new() };
        Self::aborted_runs_of(self.aborted_in_range(from, upto), batches)
    }

    /// [`Transactions::aborted_runs`] for the `aborted` transactions that overlap `batches`, in order of first offset.
    pub(in crate::partition) fn aborted_runs_of(
        aborted: Vec<AbortedTransaction>,
        batches: &[ProducerBatch],
    ) -> Vec<AbortedTransaction> {
        let mut ranges = aborted.into_iter().peekable();
        let (mut aborted_upto, mut skipped, mut aborted_runs) = (BTreeMap::new(), BTreeSet::new(), Vec::new());
        for batch in batches {
            let (producer_id, first) = (batch.header.producer_id, batch.header.base_offset);
            let last_offset = first.saturating_add(batch.header.last_offset_delta.into());
            while let Some(range) = ranges.next_if(|range| range.first <= last_offset) {
                let last = aborted_upto.entry(range.producer_id).or_insert(range.last);
                *last = range.last.max(*last);
            }

            if batch.marker.is_some_and(|marker| !marker.is_commit) {
                // Old versions of librdkafka consume an entry for every abort marker, so a marker without its own entry
                // would consume that of the next aborted run.
                if !skipped.remove(&producer_id) {
                    aborted_runs.push(AbortedTransaction { producer_id, first, last: first });
                }
            } else if let Some(&last) = aborted_upto.get(&producer_id).filter(|last| first < **last)
                && batch.has_transactional_records()
                && skipped.insert(producer_id)
            {
                aborted_runs.push(AbortedTransaction { producer_id, first, last });
            }
        }
        aborted_runs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Producer 7 aborts offsets 10..=14 and commits 15..=16, producer 8 aborts 11..=12, and producer 9 has a
    /// transaction open from offset 13.
    fn sample() -> Transactions {
        let mut all = Transactions::default();
        all.add(7, 0, 10);
        all.add(8, 0, 11);
        all.end(8, 12, false);
        all.add(9, 0, 13);
        all.end(7, 14, false);
        all.add(7, 1, 15);
        all.end(7, 16, true);
        all.end(6, 17, false);
        all
    }

    fn firsts(all: &Transactions, from: i64, upto: i64) -> Vec<i64> {
        all.aborted_in_range(from, upto).iter().map(|aborted| aborted.first).collect()
    }

    #[test]
    fn a_range_lists_the_aborted_transactions_that_overlap_it_in_order() {
        let table =
            [(0, 10, &[][..]), (0, 11, &[10]), (0, 18, &[10, 11]), (12, 13, &[10, 11]), (13, 18, &[10]), (15, 18, &[])];
        for (from, upto, expected) in table {
            assert_eq!(firsts(&sample(), from, upto), expected, "{from}..{upto}");
        }
    }

    #[test]
    fn a_revocation_aborts_committed_records_for_readers_and_for_compaction() {
        let mut all = sample();
        all.revoke(7, 15, 18);
        all.revoke(7, 5, 19);
        assert_eq!((firsts(&all, 0, 6), firsts(&all, 15, 16), firsts(&all, 20, 21)), (vec![5], vec![5, 15], vec![]));
        let ranges: Vec<_> = all.aborted_for_compaction().iter().map(|it| (it.first, it.last)).collect();
        assert_eq!(ranges, [(11, 12), (5, 14), (5, 18), (5, 19)]);
    }

    #[test]
    fn truncating_a_revocation_reopens_only_what_was_open() {
        let mut all = sample();
        all.advance_high_watermark(18);
        all.revoke(7, 15, 18);
        all.revoke(9, 3, 19);
        all.truncate_to(18);
        assert_eq!(Vec::from_iter(all.open()), [(9, OpenTransaction { first: 13, epoch: 0 })]);
    }

    #[test]
    fn a_consumer_gets_one_entry_for_each_run_of_revoked_batches() {
        use protocol::batch::{BatchHeader, BatchView, Marker};
        let bytes = Marker { is_commit: false, coordinator_epoch: 0 }.to_batch(7, 0, 0);
        let abort = ProducerBatch::of(&BatchView::parse(&bytes).unwrap().0).unwrap();
        let marker = |base_offset| ProducerBatch { header: BatchHeader { base_offset, ..abort.header }, ..abort };
        let attributes = protocol::batch::Attributes(protocol::batch::Attributes::TRANSACTIONAL);
        let data = |base_offset| ProducerBatch {
            header: BatchHeader { base_offset, attributes, ..abort.header },
            marker: None,
        };

        let mut all = sample();
        all.revoke(7, 15, 18);
        all.revoke(7, 5, 19);
        let log = [data(4), data(5), data(10), marker(14), data(15), data(16), marker(18), marker(19), data(20)];
        let listed = |from: usize| Vec::from_iter(all.aborted_runs(&log[from..], 21).iter().map(|it| it.first));
        assert_eq!([0, 2, 5, 6].map(listed), [vec![5, 15, 19], vec![10, 15, 19], vec![16, 19], vec![18, 19]]);
    }

    #[test]
    fn a_transaction_is_stable_once_its_marker_is_committed() {
        let mut all = sample();
        for (high_watermark, unstable) in [(12, 10), (14, 10), (15, 13), (18, 13)] {
            all.advance_high_watermark(high_watermark);
            assert_eq!(all.first_unstable(), Some(unstable));
        }
    }

    #[test]
    fn truncating_a_marker_reopens_its_transaction() {
        let open_after = |end| {
            let mut all = sample();
            all.truncate_to(end);
            (all.open().map(|(id, open)| (id, open.epoch, open.first)).collect::<Vec<_>>(), firsts(&all, 0, 99))
        };
        assert_eq!(open_after(16), (vec![(7, 1, 15), (9, 0, 13)], vec![10, 11]));
        assert_eq!(open_after(14), (vec![(7, 0, 10), (9, 0, 13)], vec![11]));
        assert_eq!(open_after(11), (vec![(7, 0, 10)], vec![]));
    }

    #[test]
    fn aborted_transactions_are_trimmed_only_after_a_compaction_pass_or_a_deletion() {
        let mut all = Transactions { first_dirty: 13, ..sample() };
        all.trim(0, 13);
        assert_eq!(firsts(&all, 0, 99), [10, 11]);
        all.trim(0, 14);
        assert_eq!(firsts(&all, 0, 99), [10]);
        all.trim(15, 14);
        assert_eq!(firsts(&all, 0, 99), [0; 0]);
    }
}
