//! Notifies the fetch sessions that have parked a partition (`connections/sessions/parked.rs`). They are all on this shard.
//!
//! A session is notified whenever a delayed fetch would be woken, except for a high watermark that its follower does not track. It
//! never unsubscribes, and ignores the notifications for a partition that it no longer parks.

use super::idle::IdleFetch;
use super::read::{LogRead, peek_offsets, read_records};
use super::{FetchBudget, FetchResult};
use crate::io::Offset;
use crate::partition::request::{FetchClient, FetchParams};
use crate::partition::{PartitionKey, Partitions};
use crate::store::Storage;

/// The session that last parked a partition for one follower.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ParkedFetch {
    pub(crate) follower: i32,
    pub(crate) session_id: i32,
    pub(crate) tracks_high_watermark: bool,
}

impl<S: Storage> Partitions<S> {
    /// Subscribes a follower's session to the partition. Returns false if `fetch` would not wait, or has missed a new log start offset.
    pub(crate) fn park_fetch(&mut self, session_id: i32, key: PartitionKey, fetch: &IdleFetch) -> bool {
        let FetchClient::Follower(follower) = fetch.params.client else { return false };
        let offsets = self.table.get(&key).and_then(|it| peek_offsets(&mut self.store, it, &fetch.params));
        if offsets.is_none_or(|offsets| offsets.log_start != fetch.sent.log_start) {
            return false;
        }

        // This is the last notification for an earlier session of the same follower, which then unparks the partition.
        let tracks_high_watermark = follower.high_watermark != i64::MAX;
        let parked = ParkedFetch { follower: follower.id, session_id, tracks_high_watermark };
        let replaced = self.table.add_parked_fetch(&key, parked).filter(|earlier| earlier.session_id != session_id);
        self.delayed_fetches.wake_parked(&replaced, key);
        true
    }

    /// The next notification: a session id, its parked partition, and the number of notifications that follow.
    #[inline]
    pub(crate) fn poll_parked_fetch(&mut self) -> Option<(i32, PartitionKey, usize)> {
        self.delayed_fetches.pop_parked()
    }

    /// Reads a parked partition, and returns the result with the log end offset. `None` unless the session is still subscribed,
    /// and there are records in memory.
    pub(crate) fn read_parked(
        &mut self,
        session_id: i32,
        key: &PartitionKey,
        params: &FetchParams,
    ) -> Option<(FetchResult<S::Chunk>, Offset)> {
        let partition = self.table.get(key)?;
        partition.purgatory.parked_fetches().iter().find(|parked| parked.session_id == session_id)?;
        match read_records(&mut self.store, partition, params, &FetchBudget::of(params)) {
            Ok(LogRead::Done(result)) if !result.chunks.is_empty() => Some((result, partition.offsets.log_end())),
            _ => None,
        }
    }
}
