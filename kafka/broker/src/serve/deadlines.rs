//! The deadlines of pending requests. `pending_requests` decides what happens at a deadline.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

/// A set of (monotonic milliseconds, request id), in that order.
///
/// Under load, hundreds of requests share a deadline and complete in the order of arrival. A queue per millisecond
/// makes that cheaper than a tree node per request.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    /// Invariant: every queue is sorted, and none is empty.
    by_ms: BTreeMap<u64, VecDeque<u64>>,
}

impl Deadlines {
    pub(super) fn insert(&mut self, deadline_ms: u64, id: u64) {
        let ids = self.by_ms.entry(deadline_ms).or_default();
        if ids.back().is_none_or(|last| *last < id) {
            ids.push_back(id);
        } else if let Err(index) = ids.binary_search(&id) {
            ids.insert(index, id);
        }
    }

    /// Does nothing if the pair is absent.
    pub(super) fn remove(&mut self, deadline_ms: u64, id: u64) {
        let Entry::Occupied(mut entry) = self.by_ms.entry(deadline_ms) else { return };
        let ids = entry.get_mut();
        if ids.front() == Some(&id) {
            ids.pop_front();
        } else if let Ok(index) = ids.binary_search(&id) {
            ids.remove(index);
        }

        if ids.is_empty() {
            entry.remove();
        }
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.by_ms.is_empty()
    }

    /// The earliest deadline, and the oldest request that has it.
    pub(super) fn first(&self) -> Option<(u64, u64)> {
        self.by_ms.first_key_value().map(|(deadline_ms, ids)| (*deadline_ms, ids[0]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_short_sequence_agrees_with_a_set() {
        // Twelve operations: insert or remove, two deadlines, three ids.
        for sequence in 0..12_u64.pow(4) {
            let (mut deadlines, mut model) = (Deadlines::default(), BTreeSet::new());
            for operation in (0..4).map(|step| sequence / 12_u64.pow(step) % 12) {
                let (ms, id) = (operation / 2 % 2, operation / 4);
                if operation % 2 == 0 {
                    deadlines.insert(ms, id);
                    model.insert((ms, id));
                } else {
                    deadlines.remove(ms, id);
                    model.remove(&(ms, id));
                }
            }

            for (ms, id) in model {
                assert_eq!(deadlines.first(), Some((ms, id)), "{sequence}");
                deadlines.remove(ms, id);
            }
            assert_eq!(deadlines.first(), None, "{sequence}");
        }
    }
}
