//! Requests that wait for the results of queries to coordinators. Requests about partitions wait in `pending_requests`
//! instead.

use crate::partition::request::ReplyTo;
use rustc_hash::FxHashMap;

/// Maps each request id to its waiter `W`, and to one slot for each of its results `R`.
#[derive(Debug)]
pub(super) struct Queries<W, R>(FxHashMap<u64, Entry<W, R>>);

#[derive(Debug)]
struct Entry<W, R> {
    waiter: W,
    slots: Vec<Option<R>>,
    /// The number of empty slots.
    missing: usize,
}

impl<W, R> Queries<W, R> {
    pub(super) fn new() -> Self {
        Queries(FxHashMap::default())
    }

    /// Starts to wait for `count` results.
    pub(super) fn open(&mut self, id: u64, waiter: W, count: usize) {
        self.0.insert(id, Entry { waiter, slots: (0..count).map(|_| None).collect(), missing: count });
    }

    pub(super) fn contains(&self, id: u64) -> bool {
        self.0.contains_key(&id)
    }

    /// Stores one result. After the last, returns the waiter and all results, in the order of the queries.
    pub(super) fn fill(&mut self, reply_to: ReplyTo, result: R) -> Option<(W, Vec<R>)> {
        let entry = self.0.get_mut(&reply_to.request_id)?;
        entry.missing -= usize::from(entry.slots[reply_to.slot as usize].replace(result).is_none());
        if entry.missing > 0 {
            return None;
        }
        let Entry { waiter, slots, .. } = self.0.remove(&reply_to.request_id)?;
        Some((waiter, slots.into_iter().flatten().collect()))
    }
}
