//! The leader epochs of the whole log. Storage derives those of the local log from its batches, and the summary has the older ones.
//!
//! The summary is on disk, so replicas compare their logs without the bucket, even if their local logs are empty.

use crate::io::Offset;
use crate::partition::replica::Partition;
use crate::store::Storage;
use tiering::summary::EpochStart;

impl<C> Partition<C> {
    /// The leader epochs with their start offsets, in order, as far as this replica knows them.
    pub(in crate::partition) fn leader_epochs(&self, store: &impl Storage) -> Vec<EpochStart> {
        join(self.remote_epochs(), &store.leader_epochs(self.log))
    }

    /// The leader epoch of the record at `offset`, if it is known.
    pub(in crate::partition) fn epoch_at(&self, store: &impl Storage, offset: Offset) -> Option<i32> {
        epoch_at(&self.leader_epochs(store), offset)
    }

    /// The highest known leader epoch up to `epoch`, and its end offset.
    #[inline]
    pub(in crate::partition) fn find_epoch_end(&self, store: &impl Storage, epoch: i32) -> Option<(i32, i64)> {
        let remote = self.remote_epochs();
        match store.end_offset_for_epoch(self.log, epoch) {
            None => epoch_end(remote, epoch, self.offsets.local_start()),
            // A salvage that loses the first local batches does not know their epoch. They continue the last remote one.
            Some((found, _)) if remote.last().is_some_and(|last| found < last.epoch) => {
                epoch_end(&self.leader_epochs(store), epoch, self.offsets.log_end())
            }
            local => local,
        }
    }

    /// The offset from which the leader epochs are known. Any older epoch has ended by then.
    pub(in crate::partition) fn known_epochs_start(&self) -> Offset {
        if self.remote_epochs().is_empty() { self.offsets.local_start() } else { self.offsets.log_start() }
    }

    /// The epochs that begin below the local log. A summary that ends below the local log is not used: it may lack
    /// epochs, and a follower that has them would truncate.
    fn remote_epochs(&self) -> &[EpochStart] {
        let local_start = self.offsets.local_start();
        let remote = self.tiered().filter(|remote| {
            self.offsets.log_start() < local_start
                && remote.file.verified_end >= local_start
                && !marks::injected_bug!("tiering: forget the epochs below the local start")
        });
        let epochs = remote.and_then(|remote| remote.summary()).map_or(&[][..], |summary| &summary.epochs[..]);
        &epochs[..epochs.partition_point(|entry| entry.start < local_start.0)]
    }
}

/// The epoch that contains `offset`. As in storage, converted legacy messages have no epoch of their own.
pub(super) fn epoch_at(epochs: &[EpochStart], offset: Offset) -> Option<i32> {
    epochs.iter().rfind(|entry| entry.epoch >= 0 && entry.start <= offset.0).map(|entry| entry.epoch)
}

/// The highest epoch up to `epoch` and its end offset, among `epochs` that end at `end`.
fn epoch_end(epochs: &[EpochStart], epoch: i32, end: Offset) -> Option<(i32, i64)> {
    let found = epochs.iter().rfind(|entry| (0..=epoch).contains(&entry.epoch))?;
    let next = epochs.iter().find(|entry| entry.epoch > found.epoch);
    Some((found.epoch, next.map_or(end.0, |next| next.start)))
}

/// Concatenates the remote and local epochs. An epoch that spans both tiers keeps its remote start offset.
fn join(remote: &[EpochStart], local: &[(i32, i64)]) -> Vec<EpochStart> {
    let last_remote = remote.iter().map(|entry| entry.epoch).max();
    let newer = local.iter().filter(|(epoch, _)| Some(*epoch) > last_remote);
    remote.iter().copied().chain(newer.map(|&(epoch, start)| EpochStart { epoch, start })).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> Vec<EpochStart> {
        join(&[], entries)
    }

    #[test]
    fn a_remote_epoch_ends_where_the_next_one_or_the_local_log_begins() {
        let remote = epochs(&[(-1, 0), (2, 10), (5, 30)]);
        let ends = [1, 2, 4, 5, i32::MAX].map(|epoch| epoch_end(&remote, epoch, Offset(50)));
        assert_eq!(ends, [None, Some((2, 30)), Some((2, 30)), Some((5, 50)), Some((5, 50))]);
        let at = [9, 10, 29, 30].map(|offset| epoch_at(&remote, Offset(offset)));
        assert_eq!(at, [None, Some(2), Some(2), Some(5)]);
    }

    #[test]
    fn an_epoch_that_spans_both_tiers_keeps_its_real_start() {
        let remote = epochs(&[(2, 10), (5, 30)]);
        assert_eq!(join(&remote, &[(5, 50), (6, 60)]), epochs(&[(2, 10), (5, 30), (6, 60)]));
        assert_eq!(join(&remote, &[(6, 50)]), epochs(&[(2, 10), (5, 30), (6, 50)]));
        assert_eq!(join(&remote, &[]), remote);
        assert_eq!(join(&remote, &[(0, 50), (6, 60)]), epochs(&[(2, 10), (5, 30), (6, 60)]));
    }
}
