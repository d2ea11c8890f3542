//! A shard's Produce requests that wait for the results of their partitions, the counterpart of Kafka's produce
//! purgatory. Entries are recycled, so a steady load allocates nothing. Routing and responses are in
//! `api::k00_produce`; other requests wait in `pending_requests`.

use super::deadlines::Deadlines;
use crate::io::{ConnId, Origin, ShardId};
use crate::limits::{SPARE_PRODUCE_BYTES_MAX, SPARE_PRODUCES_MAX};
use crate::partition::request::{ProduceError, ProduceResult, ReplyTo};
use protocol::Uuid;
use protocol::flat_produce::{FlatProduce, FlatTopic};

/// The state of one partition of a request.
#[derive(Debug)]
pub(crate) enum ProduceStatus {
    /// The given shard owns the partition, and has not returned its result yet.
    Waiting(ShardId),
    /// The batch is in the log, and as durable or committed as the request's `acks` requires.
    Acknowledged(ProduceResult),
    Failed(Box<ProduceError>),
}

impl ProduceStatus {
    #[cold]
    pub(crate) fn failed(error: impl Into<ProduceError>) -> ProduceStatus {
        ProduceStatus::Failed(Box::new(error.into()))
    }
}

/// One request. It holds no records, so it does not pin a receive buffer.
#[derive(Debug)]
pub(crate) struct PendingProduce {
    /// The low 32 bits are the request's index in the slab. The high bits are a serial number, so that a late result
    /// cannot reach that entry's next request.
    pub(crate) id: u64,
    pub(crate) origin: Origin,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    pub(crate) throttle_ms: i32,
    /// In monotonic milliseconds. `None` for acks=0, which gets no response.
    pub(crate) deadline_ms: Option<u64>,
    /// The decoded topics and partitions.
    pub(crate) body: FlatProduce,
    /// One for each topic of `body`; zero if the topic is unknown or unauthorized.
    pub(crate) topic_ids: Vec<Uuid>,
    /// One for each partition of `body`.
    pub(crate) statuses: Vec<ProduceStatus>,
    /// Invariant: the number of [`ProduceStatus::Waiting`] in `statuses`.
    pub(crate) waiting_count: usize,
}

/// A slab of pending requests.
///
/// Calling order for a request: [`reserve`](Self::reserve); if it has to wait, [`insert`](Self::insert), until
/// [`resolve`](Self::resolve) or [`pop_expired`](Self::pop_expired) returns it; finally [`release`](Self::release).
#[derive(Debug, Default)]
pub(crate) struct PendingProduces {
    entries: Vec<Option<Box<PendingProduce>>>,
    free_indexes: Vec<u32>,
    #[expect(clippy::vec_box, reason = "the boxes are what is recycled")]
    spare: Vec<Box<PendingProduce>>,
    serial: u32,
    /// Nearly every request completes long before its timeout, so deadlines are sorted only when the earliest may have
    /// passed. That happens at most once per [`PRODUCE_WAIT_MIN_MS`](crate::limits::PRODUCE_WAIT_MIN_MS).
    sorted: Deadlines,
    /// When to add the remaining deadlines to `sorted`. Invariant: none of them is earlier than this.
    sort_at_ms: Option<u64>,
}

impl PendingProduces {
    /// An entry with a new id and no statuses. The caller sets the other fields.
    #[inline]
    pub(crate) fn reserve(&mut self) -> Box<PendingProduce> {
        let index = self.free_indexes.pop().unwrap_or_else(|| {
            self.entries.push(None);
            (self.entries.len() - 1) as u32
        });
        self.serial = self.serial.wrapping_add(1);

        let mut pending = self.spare.pop().unwrap_or_else(PendingProduce::empty);
        pending.id = u64::from(self.serial) << u32::BITS | u64::from(index);
        pending
    }

    /// Keeps a request until its partitions have returned their results.
    #[inline]
    pub(crate) fn insert(&mut self, pending: Box<PendingProduce>) {
        assert!(pending.waiting_count > 0, "a complete request would never be resolved");
        if let Some(deadline_ms) = pending.deadline_ms {
            self.sort_at_ms = Some(self.sort_at_ms.map_or(deadline_ms, |ms| ms.min(deadline_ms)));
        }
        let entry = &mut self.entries[index_of(pending.id)];
        assert!(entry.is_none(), "an entry is reserved for one request");
        *entry = Some(pending);
    }

    /// Records the result of one partition, and returns the request if it is now complete. A result for a request that
    /// has timed out is ignored.
    #[inline]
    pub(crate) fn resolve(&mut self, reply_to: ReplyTo, result: ProduceStatus) -> Option<Box<PendingProduce>> {
        let entry = self.entries.get_mut(index_of(reply_to.request_id))?;
        let pending = entry.as_mut().filter(|pending| pending.id == reply_to.request_id)?;
        let status = pending.statuses.get_mut(reply_to.slot as usize)?;
        assert!(matches!(status, ProduceStatus::Waiting(_)), "a partition reports each append once");
        *status = result;
        pending.waiting_count -= 1;
        entry.take_if(|pending| pending.waiting_count == 0)
    }

    /// When to call [`PendingProduces::pop_expired`], in monotonic milliseconds.
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        self.sorted.first().map(|(deadline_ms, _)| deadline_ms).into_iter().chain(self.sort_at_ms).min()
    }

    /// The next request that has timed out.
    pub(crate) fn pop_expired(&mut self, now_ms: u64) -> Option<Box<PendingProduce>> {
        if self.sort_at_ms.take_if(|ms| *ms <= now_ms).is_some() {
            for pending in self.entries.iter().flatten() {
                if let Some(deadline_ms) = pending.deadline_ms {
                    self.sorted.insert(deadline_ms, pending.id);
                }
            }
        }

        let (_, id) = self.sorted.first().filter(|(deadline_ms, _)| *deadline_ms <= now_ms)?;
        let expired = self.entries[index_of(id)].take();
        assert!(expired.as_ref().is_some_and(|pending| pending.id == id), "a deadline is released with its request");
        expired
    }

    /// Frees a request's entry, and keeps its allocations for reuse.
    #[inline(always)]
    pub(crate) fn release(&mut self, mut pending: Box<PendingProduce>) {
        if let Some(deadline_ms) = pending.deadline_ms.filter(|_| !self.sorted.is_empty()) {
            self.sorted.remove(deadline_ms, pending.id);
        }
        self.free_indexes.push(index_of(pending.id) as u32);
        if self.free_indexes.len() == self.entries.len() {
            self.sort_at_ms = None;
        }

        if self.spare.len() < SPARE_PRODUCES_MAX && pending.body.capacity_bytes() <= SPARE_PRODUCE_BYTES_MAX {
            pending.topic_ids.clear();
            pending.statuses.clear();
            pending.waiting_count = 0;
            self.spare.push(pending);
        }
    }
}

impl PendingProduce {
    /// The topics with their ids. `zip` is not inlined here, and would cost a small request 2 % more instructions.
    #[inline(always)]
    pub(crate) fn topics(&self) -> impl Iterator<Item = (&FlatTopic, &Uuid)> {
        let mut ids = self.topic_ids.iter();
        self.body.topics().iter().map_while(move |topic| Some((topic, ids.next()?)))
    }

    #[cold]
    fn empty() -> Box<PendingProduce> {
        Box::new(PendingProduce {
            id: 0,
            origin: Origin { shard: ShardId(0), conn: ConnId(0), seq: 0 },
            version: 0,
            correlation_id: 0,
            throttle_ms: 0,
            deadline_ms: None,
            body: FlatProduce::default(),
            topic_ids: Vec::new(),
            statuses: Vec::new(),
            waiting_count: 0,
        })
    }
}

#[inline]
fn index_of(id: u64) -> usize {
    id as u32 as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    fn insert(table: &mut PendingProduces, deadline_ms: u64) -> u64 {
        let mut pending = table.reserve();
        pending.statuses.push(ProduceStatus::Waiting(ShardId(0)));
        (pending.deadline_ms, pending.waiting_count) = (Some(deadline_ms), 1);
        let id = pending.id;
        table.insert(pending);
        id
    }

    fn completes(table: &mut PendingProduces, id: u64) -> bool {
        let result = ProduceStatus::Acknowledged(ProduceResult { base_offset: 0, append_time_ms: -1, log_start: 0 });
        let complete = table.resolve(ReplyTo { shard: ShardId(0), request_id: id, slot: 0 }, result);
        complete.map(|pending| table.release(pending)).is_some()
    }

    fn expired(table: &mut PendingProduces, now_ms: u64) -> Vec<u64> {
        let mut ids = Vec::new();
        while let Some(pending) = table.pop_expired(now_ms) {
            ids.push(pending.id);
            table.release(pending);
        }
        ids
    }

    #[test]
    fn each_request_expires_at_its_own_deadline() {
        let table = &mut PendingProduces::default();
        let [last, first, middle] = [30, 10, 20].map(|ms| insert(table, ms));
        assert!(completes(table, first));
        assert_eq!((expired(table, 10), table.next_deadline()), (vec![], Some(20)));

        let newer = insert(table, 15);
        assert_eq!((expired(table, 14), table.next_deadline()), (vec![], Some(15)));
        assert_eq!(expired(table, 20), [newer, middle]);
        assert!(completes(table, last));
        assert_eq!(table.next_deadline(), None);
    }

    #[test]
    fn a_late_result_does_not_complete_the_next_request_in_its_entry() {
        let table = &mut PendingProduces::default();
        let old = insert(table, 10);
        assert_eq!(expired(table, 10), [old]);

        let new = insert(table, 20);
        assert_eq!(index_of(new), index_of(old));
        assert!(!completes(table, old));
        assert!(completes(table, new));
    }
}
