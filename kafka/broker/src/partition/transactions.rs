//! The transactions of one partition: which are open, which were aborted, and so how far a reader of committed records may go.
//!
//! All of it follows from the log's batches, in their order, on a leader, on a follower and in a recovery alike.

use protocol::batch::AbortedTransaction;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A transaction without a marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Open {
    /// Offset of its first record.
    pub first: i64,
    /// Its producer's epoch; -1 where that is not known any more.
    pub epoch: i16,
}

/// A transaction whose marker is not committed, and so may be cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ended {
    pub(super) producer_id: i64,
    pub(super) was: Open,
    /// Offset of the marker.
    pub(super) last: i64,
}

/// See the module.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transactions {
    /// By producer id.
    open: BTreeMap<i64, Open>,
    /// Their first offsets.
    open_firsts: BTreeSet<i64>,
    /// In the order of their markers.
    ended: VecDeque<Ended>,
    ended_firsts: BTreeSet<i64>,
    /// In the order of their markers, each with an offset below which neither it nor a later one begins.
    pub(super) aborted: VecDeque<(AbortedTransaction, i64)>,
    /// Where the part that was never compacted began when that was last looked at.
    pub(super) first_dirty: i64,
}

impl Transactions {
    /// The transaction that a producer has open.
    pub fn open_of(&self, producer_id: i64) -> Option<Open> {
        self.open.get(&producer_id).copied()
    }

    /// All that are open, by producer id.
    pub fn open(&self) -> impl ExactSizeIterator<Item = (i64, Open)> + '_ {
        self.open.iter().map(|(producer_id, open)| (*producer_id, *open))
    }

    /// All that were aborted and may still have records, by their markers.
    pub fn aborted(&self) -> impl Iterator<Item = AbortedTransaction> + '_ {
        self.aborted.iter().map(|(transaction, _)| *transaction)
    }

    pub(super) fn ended(&self) -> impl ExactSizeIterator<Item = &Ended> {
        self.ended.iter()
    }

    /// Whether nothing is known of any.
    pub fn is_empty(&self) -> bool {
        self.open.is_empty() && self.ended.is_empty() && self.aborted.is_empty()
    }

    /// The first offset of the oldest transaction that is open, or whose marker is not committed.
    pub fn first_unstable(&self) -> Option<i64> {
        // An offset without its transaction would hold the last stable offset back for ever.
        assert!(self.open_firsts.len() <= self.open.len(), "a first offset outlives its open transaction");
        assert!(self.ended_firsts.len() <= self.ended.len(), "a first offset outlives its ended transaction");
        self.open_firsts.first().into_iter().chain(self.ended_firsts.first()).min().copied()
    }

    /// The log has records of a transaction at `offset`.
    pub(super) fn add(&mut self, producer_id: i64, epoch: i16, offset: i64) {
        let open = self.open.entry(producer_id).or_insert(Open { first: offset, epoch });
        open.epoch = epoch;
        self.open_firsts.insert(open.first);
    }

    /// The log has a marker at `last`. One without records before it is allowed.
    pub(super) fn end(&mut self, producer_id: i64, last: i64, is_commit: bool) {
        let Some(was) = self.open.remove(&producer_id) else { return };
        if !is_commit {
            let lowest = self.open_firsts.first().copied().unwrap_or(was.first);
            self.aborted.push_back((AbortedTransaction { producer_id, first: was.first, last }, lowest));
        }
        self.open_firsts.remove(&was.first);
        self.put_ended(Ended { producer_id, was, last });
    }

    pub(super) fn put_ended(&mut self, ended: Ended) {
        self.ended_firsts.insert(ended.was.first);
        self.ended.push_back(ended);
    }

    /// Everything below the high watermark is committed.
    pub fn settle(&mut self, high_watermark: i64) {
        while let Some(ended) = self.ended.pop_front_if(|ended| ended.last < high_watermark) {
            self.ended_firsts.remove(&ended.was.first);
        }
    }

    /// The log ends at `end` now: what began behind it is gone, and what ended there is open again. Only an unclean election cuts
    /// a marker that was committed; if that was a COMMIT, its transaction stays committed.
    pub(super) fn cut(&mut self, end: i64) {
        self.open.retain(|_, open| open.first < end);
        self.open_firsts.split_off(&end);
        while let Some((aborted, _)) = self.aborted.pop_back_if(|(aborted, _)| aborted.last >= end) {
            if aborted.first < end {
                self.add(aborted.producer_id, -1, aborted.first);
            }
        }
        while let Some(Ended { producer_id, was, .. }) = self.ended.pop_back_if(|ended| ended.last >= end) {
            self.ended_firsts.remove(&was.first);
            if was.first < end && !marks::planted!("partition: keep a transaction ended whose marker was cut") {
                self.add(producer_id, was.epoch, was.first);
            }
        }

        // Otherwise the next records at these offsets would be held back, or skipped as aborted.
        assert!(self.open.values().all(|open| open.first < end), "a transaction is open beyond the log end {end}");
        assert!(
            self.open_firsts.last().is_none_or(|first| *first < end),
            "an unstable offset beyond the log end {end}"
        );
        assert!(!self.has_aborted_from(end), "an abort marker beyond the log end {end}");
    }

    /// Forgets the aborted ones of which no record is left: below the log's `start`, and where a pass of compaction has been
    /// since the last call, which shows in a `first_dirty` that has risen. Compaction may take their markers from then on.
    pub fn trim(&mut self, start: i64, first_dirty: i64) {
        let has_risen = std::mem::replace(&mut self.first_dirty, first_dirty) < first_dirty;
        let gone_below = if has_risen { start.max(first_dirty) } else { start };
        self.aborted.drain(..self.aborted.partition_point(|(aborted, _)| aborted.last < gone_below));
    }

    /// Whether a reader from `offset` on may meet aborted records.
    pub fn has_aborted_from(&self, offset: i64) -> bool {
        self.aborted.back().is_some_and(|(aborted, _)| aborted.last >= offset)
    }

    /// The aborted ones that a reader needs who gets the offsets `from..upto`, by their first offsets. One whose marker lies below
    /// `from` is not among them: the reader would never meet the marker, and pass over what its producer committed later.
    pub fn touching(&self, from: i64, upto: i64) -> Vec<AbortedTransaction> {
        let begin = self.aborted.partition_point(|(aborted, _)| aborted.last < from);
        let near = self.aborted.range(begin..).take_while(|(_, lowest)| *lowest < upto);
        let mut found: Vec<_> = near.map(|(aborted, _)| *aborted).filter(|aborted| aborted.first < upto).collect();
        found.sort_unstable_by_key(|aborted| aborted.first);
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 7 is aborted over 10..=14, 8 over 11..=12, 7 committed over 15..=16, and 9 is open since 13.
    fn some() -> Transactions {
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
        all.touching(from, upto).iter().map(|aborted| aborted.first).collect()
    }

    #[test]
    fn a_reader_hears_of_what_touches_its_records_in_order() {
        let table =
            [(0, 10, &[][..]), (0, 11, &[10]), (0, 18, &[10, 11]), (12, 13, &[10, 11]), (13, 18, &[10]), (15, 18, &[])];
        for (from, upto, expected) in table {
            assert_eq!(firsts(&some(), from, upto), expected, "{from}..{upto}");
        }
    }

    #[test]
    fn a_transaction_is_stable_once_its_marker_is_committed() {
        let mut all = some();
        for (high_watermark, unstable) in [(12, 10), (14, 10), (15, 13), (18, 13)] {
            all.settle(high_watermark);
            assert_eq!(all.first_unstable(), Some(unstable));
        }
    }

    #[test]
    fn a_cut_opens_again_what_ended_behind_it() {
        let open_after = |end| {
            let mut all = some();
            all.cut(end);
            (all.open().map(|(id, open)| (id, open.epoch, open.first)).collect::<Vec<_>>(), firsts(&all, 0, 99))
        };
        assert_eq!(open_after(16), (vec![(7, 1, 15), (9, 0, 13)], vec![10, 11]));
        assert_eq!(open_after(14), (vec![(7, 0, 10), (9, 0, 13)], vec![11]));
        assert_eq!(open_after(11), (vec![(7, 0, 10)], vec![]));
    }

    #[test]
    fn only_a_pass_of_our_own_shows_that_aborted_records_are_gone() {
        let mut all = Transactions { first_dirty: 13, ..some() };
        all.trim(0, 13);
        assert_eq!(firsts(&all, 0, 99), [10, 11]);
        all.trim(0, 14);
        assert_eq!(firsts(&all, 0, 99), [10]);
        all.trim(15, 14);
        assert_eq!(firsts(&all, 0, 99), [0; 0]);
    }
}
