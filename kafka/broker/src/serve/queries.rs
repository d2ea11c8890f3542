//! Queries that are out at coordinators, until each has its answer. Requests about partitions wait in `gather` instead.

use crate::partition::request::ReplyTo;
use rustc_hash::FxHashMap;

/// Each entry has a `W` that waits, and a slot for each of its answers `A`.
#[derive(Debug)]
pub(super) struct Queries<W, A>(FxHashMap<u64, Entry<W, A>>);

#[derive(Debug)]
struct Entry<W, A> {
    waiter: W,
    slots: Vec<Option<A>>,
    /// The number of empty slots.
    open: usize,
}

impl<W, A> Queries<W, A> {
    pub(super) fn new() -> Self {
        Queries(FxHashMap::default())
    }

    pub(super) fn open(&mut self, id: u64, waiter: W, count: usize) {
        self.0.insert(id, Entry { waiter, slots: (0..count).map(|_| None).collect(), open: count });
    }

    pub(super) fn contains(&self, id: u64) -> bool {
        self.0.contains_key(&id)
    }

    /// Takes one answer. After the last, returns the waiter and all answers, in the order of the queries.
    pub(super) fn fill(&mut self, ticket: ReplyTo, answer: A) -> Option<(W, Vec<A>)> {
        let entry = self.0.get_mut(&ticket.request_id)?;
        entry.open -= usize::from(entry.slots[ticket.slot as usize].replace(answer).is_none());
        if entry.open > 0 {
            return None;
        }
        let Entry { waiter, slots, .. } = self.0.remove(&ticket.request_id)?;
        Some((waiter, slots.into_iter().flatten().collect()))
    }
}
