//! The leader epoch cache: the start offset of each leader epoch, which OffsetForLeaderEpoch and follower truncation
//! need. It is derived from the batches.

/// The leader epochs of a log, each with its start offset, as in Kafka's `LeaderEpochFileCache`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Epochs(Vec<(i32, i64)>);

impl Epochs {
    /// The epochs and their start offsets, ascending in both.
    pub fn entries(&self) -> &[(i32, i64)] {
        &self.0
    }

    /// Records that a batch of `epoch` starts at `offset`. It is ignored if `epoch` is -1 or not above the latest
    /// epoch, or if `offset` is below that epoch's start offset.
    pub fn assign(&mut self, epoch: i32, offset: i64) {
        if epoch >= 0 && self.0.last().is_none_or(|&(last, start)| epoch > last && offset >= start) {
            self.0.push((epoch, offset));
        }
    }

    /// Adds an epoch that was found between the known ones, unless it contradicts them.
    pub(crate) fn insert(&mut self, epoch: i32, offset: i64) {
        let at = self.0.partition_point(|&(known, _)| known < epoch);
        let follows = self.0[..at].last().is_none_or(|&(_, start)| start <= offset);
        if follows && self.0.get(at).is_none_or(|&(next, start)| epoch < next && offset <= start) {
            self.0.insert(at, (epoch, offset));
        }
    }

    /// The largest known epoch at or below `epoch`, and its end offset: the start of the next epoch, or `log_end` for
    /// the latest. `None` if all known epochs are larger.
    pub fn end_offset_for(&self, epoch: i32, log_end: i64) -> Option<(i32, i64)> {
        let after = self.0.partition_point(|&(known, _)| known <= epoch);
        let (known, _) = *self.0.get(after.checked_sub(1)?)?;
        let end = self.0.get(after).map_or(log_end, |&(_, start)| start);
        Some((known, end))
    }

    /// Removes the epochs that start at or above `end`. This includes an empty epoch that starts exactly at the log end
    /// offset.
    pub fn truncate_suffix(&mut self, end: i64) {
        self.0.retain(|&(_, start)| start < end);
    }

    /// Removes the epochs that end at or below the new log start offset `start`, and moves the start of the epoch that
    /// contains it there.
    pub fn truncate_prefix(&mut self, start: i64) {
        let covering = self.0.partition_point(|&(_, from)| from <= start);
        if covering > 0 {
            self.0.drain(..covering - 1);
            self.0[0].1 = self.0[0].1.max(start);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> Epochs {
        let mut epochs = Epochs::default();
        entries.iter().for_each(|&(epoch, offset)| epochs.assign(epoch, offset));
        epochs
    }

    #[test]
    fn an_epoch_ends_where_the_next_begins() {
        let epochs = epochs(&[(-1, 0), (0, 0), (0, 5), (3, 10), (2, 11), (4, 20)]);
        assert_eq!(epochs.entries(), [(0, 0), (3, 10), (4, 20)]);
        let ends = [-1, 0, 2, 3, 4, 9].map(|epoch| epochs.end_offset_for(epoch, 30));
        assert_eq!(ends, [None, Some((0, 10)), Some((0, 10)), Some((3, 20)), Some((4, 30)), Some((4, 30))]);
    }

    #[test]
    fn epochs_are_truncated_at_both_ends() {
        let mut both = epochs(&[(0, 0), (3, 10), (4, 20)]);
        both.truncate_prefix(12);
        both.truncate_suffix(20);
        assert_eq!(both.entries(), [(3, 12)]);
        both.truncate_suffix(12);
        assert!(both.entries().is_empty());
    }
}
