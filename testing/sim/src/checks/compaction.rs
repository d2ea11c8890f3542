//! The invariants of a compacted partition: the newest record of each key is kept, and a deleted key does not reappear.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Default)]
pub(super) struct Keys {
    /// `delete.retention.ms` is short enough for tombstones to expire during a run.
    pub(super) drops_tombstones: bool,
    /// The offset of each key's newest known record, and whether that is a tombstone.
    newest: BTreeMap<u8, (i64, bool)>,
    /// Offsets that a fetch has skipped.
    removed: BTreeSet<i64>,
    /// The keys and offsets of tombstones that have expired, in the order in which that was seen.
    pub(super) expired: Vec<(u8, i64)>,
}

impl Keys {
    pub(super) fn has(&mut self, offset: i64, (key, is_tombstone): (u8, bool)) {
        let newest = self.newest.entry(key).or_default();
        *newest = (offset, is_tombstone).max(*newest);
    }

    pub(super) fn is_newest_value(&self, offset: i64) -> bool {
        !self.removed.contains(&offset) && self.newest.values().any(|newest| *newest == (offset, false))
    }

    /// `key` gives the key of the record at `offset`, if that is known.
    pub(super) fn lacks(&mut self, offset: i64, key: impl FnOnce() -> Option<u8>) {
        if self.removed.insert(offset) && self.drops_tombstones {
            let deleted = key().filter(|key| self.newest.get(key) == Some(&(offset, true)));
            self.expired.extend(deleted.map(|key| (key, offset)));
        }
    }

    /// The keys whose newest known record is missing, with its offset. A record that no client has seen yet may explain
    /// that.
    pub(super) fn lost(&self) -> impl Iterator<Item = (u8, i64)> {
        let kept = self.newest.iter().filter(|(_, (_, is_tombstone))| !(*is_tombstone && self.drops_tombstones));
        kept.map(|(key, (offset, _))| (*key, *offset)).filter(|(_, offset)| self.removed.contains(offset))
    }

    /// Starts over after a permitted loss. The caller reports the remaining records again.
    pub(super) fn truncate(&mut self, end: i64) {
        self.newest.clear();
        self.removed.clear();
        self.expired.retain(|(_, offset)| *offset < end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_record_may_go_and_the_newest_may_not() {
        let mut keys = Keys::default();
        keys.has(20, (1, false));
        keys.has(10, (1, false));
        keys.lacks(10, || Some(1));
        assert_eq!(keys.lost().next(), None);
        keys.lacks(20, || Some(1));
        assert_eq!(keys.lost().next(), Some((1, 20)));
        keys.has(30, (1, false));
        assert_eq!(keys.lost().next(), None);
    }

    #[test]
    fn a_tombstone_may_go_only_where_tombstones_expire() {
        for (drops_tombstones, lost, expired) in [(false, Some((1, 20)), None), (true, None, Some((1, 20)))] {
            let mut keys = Keys { drops_tombstones, ..Keys::default() };
            keys.has(20, (1, true));
            keys.lacks(20, || Some(1));
            assert_eq!((keys.lost().next(), keys.expired.first().copied()), (lost, expired));
        }
    }
}
