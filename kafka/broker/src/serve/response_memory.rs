//! Keeps responses within `responses.bytes.max`.
//!
//! The transport stops reading while its unsent bytes exceed its budget, but it must accept the responses to the
//! requests that it has already read. So large responses beyond that budget have their own limit, and one that exceeds
//! it closes its connection.

use crate::io::{Origin, ReplyPart};
use crate::limits::{DELAYED_FETCH_PARTITION_BYTES, SMALL_FETCH_PARTITIONS_MAX, SMALL_RESPONSE_BYTES_MAX};
use crate::memory::{Charge, MemoryLimit, Pool};
use crate::{Broker, Storage};

#[derive(Debug)]
pub(crate) struct ResponseMemory {
    /// The bytes of the large responses that the event loop has not polled yet.
    queued_bytes: usize,
    /// The bytes of those that it has polled since [`Broker::record_network_overcommit`].
    polled_bytes: usize,
    /// The bytes of those that it polled earlier, capped at the amount by which the transports exceed their budgets.
    overcommitted_bytes: usize,
    /// The memory of large delayed fetches. Responses have a separate limit of the same size.
    pub(super) waiting: Pool,
}

impl ResponseMemory {
    pub(super) fn new(bytes_max: usize) -> Self {
        ResponseMemory { queued_bytes: 0, polled_bytes: 0, overcommitted_bytes: 0, waiting: Pool::new(bytes_max) }
    }

    /// Records that the event loop has polled all responses.
    #[inline]
    pub(super) fn record_polled(&mut self) {
        self.polled_bytes = self.polled_bytes.saturating_add(std::mem::take(&mut self.queued_bytes));
    }

    /// The larger of the responses' and the delayed fetches' usage, since each has the whole limit.
    pub(super) fn used_bytes(&self) -> usize {
        (self.queued_bytes + self.overcommitted_bytes).max(self.waiting.used())
    }

    /// Records that a response did not fit the memory limit.
    pub(super) fn note_refusal(&self, now_ms: u64, consequence: &str) {
        self.waiting.warn(now_ms, MemoryLimit::Responses, consequence);
    }

    /// The limit for one response.
    pub(crate) fn bytes_max(&self) -> usize {
        self.waiting.max()
    }

    /// Reserves the memory to delay a consumer's fetch. `None` if the limit is reached, so that the fetch must complete
    /// at once.
    #[inline]
    pub(crate) fn charge_delayed_fetch(&mut self, partitions: usize, now_ms: u64) -> Option<Charge> {
        let bytes = partitions * DELAYED_FETCH_PARTITION_BYTES;
        if partitions <= SMALL_FETCH_PARTITIONS_MAX {
            Some(Charge::default())
        } else if self.waiting.used() == 0 || self.waiting.has_room(bytes) {
            Some(self.waiting.charge(bytes))
        } else {
            self.note_refusal(now_ms, "a large fetch is answered without waiting for records");
            None
        }
    }
}

impl<S: Storage> Broker<S> {
    /// Reports by how many bytes the transports exceed their budgets. Call it once per iteration of the event loop.
    /// Without it, only the responses that are queued here count against `responses.bytes.max`.
    #[inline]
    #[doc(hidden)]
    pub fn record_network_overcommit(&mut self, overcommit_bytes: impl FnOnce() -> usize) {
        let memory = &mut self.response_memory;
        let bytes = memory.overcommitted_bytes.saturating_add(std::mem::take(&mut memory.polled_bytes));
        if bytes > 0 {
            memory.overcommitted_bytes = bytes.min(overcommit_bytes());
        }
    }

    /// Counts a response, and returns whether it may be queued. A response to another node is always admitted on the
    /// shard that holds its connection.
    pub(super) fn admit_response(&mut self, origin: Origin, parts: &[ReplyPart<S::Chunk>]) -> bool {
        let encoded = parts.iter().map(|part| if let ReplyPart::Bytes(bytes) = part { bytes.capacity() } else { 0 });
        let bytes: usize = encoded.sum();
        if bytes <= SMALL_RESPONSE_BYTES_MAX {
            return true;
        }

        let conn = self.connections.by_id.get(&origin.conn);
        let is_for_node =
            origin.shard == self.shard && conn.is_none_or(|it| it.is_follower || it.client.is_on_controller_listener);
        let memory = &mut self.response_memory;
        let has_room = is_for_node || memory.queued_bytes + memory.overcommitted_bytes < memory.bytes_max();
        if has_room {
            memory.queued_bytes += bytes;
        } else {
            memory.note_refusal(self.now.mono_ms, "a large response has closed its connection");
        }
        has_room
    }
}
