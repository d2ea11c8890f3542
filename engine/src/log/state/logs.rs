//! The logs of one shard, by [`LogId`].

use super::Log;
use crate::log::config::LogId;

/// An id is an index, and is never reused, so the slot of a deleted log stays empty.
///
/// A log that is being deleted still has I/O to finish. Only the `get_any` methods and the iterators return it.
#[derive(Default)]
pub(crate) struct Logs {
    slots: Vec<Option<Box<Log>>>,
    count: usize,
}

impl Logs {
    /// The id that the next inserted log must have.
    pub(crate) fn next_id(&self) -> LogId {
        LogId(u32::try_from(self.slots.len()).unwrap_or_else(|_| unreachable!("2^32 logs do not fit into memory")))
    }

    pub(crate) fn insert(&mut self, log: Log) {
        assert_eq!(log.id, self.next_id(), "a log's id is the index of its slot");
        self.slots.push(Some(Box::new(log)));
        self.count += 1;
    }

    pub(crate) fn remove(&mut self, id: LogId) {
        if self.take(id).is_some() {
            self.count -= 1;
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// The number of ids that were ever given out.
    pub(crate) fn id_count(&self) -> usize {
        self.slots.len()
    }

    /// Every id that was ever given out, in ascending order.
    pub(crate) fn ids(&self) -> impl Iterator<Item = LogId> + use<> {
        (0..self.next_id().0).map(LogId)
    }

    pub(crate) fn get(&self, id: LogId) -> Option<&Log> {
        self.get_any(id).filter(|log| !log.status.is_deleting())
    }

    pub(crate) fn get_mut(&mut self, id: LogId) -> Option<&mut Log> {
        self.get_any_mut(id).filter(|log| !log.status.is_deleting())
    }

    pub(crate) fn get_any(&self, id: LogId) -> Option<&Log> {
        self.slots.get(id.0 as usize)?.as_deref()
    }

    pub(crate) fn get_any_mut(&mut self, id: LogId) -> Option<&mut Log> {
        self.slots.get_mut(id.0 as usize)?.as_deref_mut()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Log> {
        self.slots.iter().filter_map(Option::as_deref)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Log> {
        self.slots.iter_mut().filter_map(Option::as_deref_mut)
    }

    /// Takes a log out of its slot, so that it can be borrowed together with the whole set. No lookup finds it until
    /// [`Logs::put_back`].
    pub(crate) fn take(&mut self, id: LogId) -> Option<Box<Log>> {
        self.slots.get_mut(id.0 as usize)?.take()
    }

    pub(crate) fn put_back(&mut self, log: Box<Log>) {
        let slot = &mut self.slots[log.id.0 as usize];
        debug_assert!(slot.is_none(), "the log was taken out of this slot");
        *slot = Some(log);
    }
}
