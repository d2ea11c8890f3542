//! Delayed fetches, which wait in their partitions' purgatories for more records.
//!
//! A partition that has more to read wakes its delayed fetches, and each is read again from its fetch offset. The pending request in
//! `serve` compares the results with `min_bytes`, keeps the `max_wait_ms` timer, and cancels the delayed fetch when it responds.

use super::parked::ParkedFetch;
use crate::io::ShardId;
use crate::partition::replicas::Replicas;
use crate::partition::request::{DownloadWait, FetchParams, ReplyTo};
use crate::partition::{PartitionKey, Partitions};
use crate::store::Storage;
use rustc_hash::FxHashMap;
use std::collections::VecDeque;

/// The index of one shard's delayed fetches. Their parameters are in the purgatories.
#[derive(Debug, Default)]
pub(in crate::partition) struct DelayedFetches {
    /// The partitions at which each request waits, by the request's shard and id.
    by_request: FxHashMap<(ShardId, u64), Vec<(ReplyTo, PartitionKey)>>,
    /// The fetches to read again. Some may have been cancelled since.
    woken: VecDeque<(ReplyTo, PartitionKey)>,
    /// The sessions to notify, each with the partition that it may have parked.
    woken_parked: VecDeque<(i32, PartitionKey)>,
}

impl DelayedFetches {
    #[inline]
    pub(in crate::partition) fn has_woken(&self) -> bool {
        !self.woken.is_empty()
    }

    pub(in crate::partition) fn wake(&mut self, reply_to: ReplyTo, key: PartitionKey) {
        self.woken.push_back((reply_to, key));
    }

    pub(in crate::partition) fn pop_woken(&mut self) -> Option<(ReplyTo, PartitionKey)> {
        self.woken.pop_front()
    }

    pub(in crate::partition) fn wake_parked<'a>(
        &mut self,
        fetches: impl IntoIterator<Item = &'a ParkedFetch>,
        key: PartitionKey,
    ) {
        fetches.into_iter().for_each(|fetch| self.woken_parked.push_back((fetch.session_id, key)));
    }

    #[inline]
    pub(super) fn pop_parked(&mut self) -> Option<(i32, PartitionKey, usize)> {
        self.woken_parked.pop_front().map(|(session_id, key)| (session_id, key, self.woken_parked.len()))
    }
}

impl<S: Storage> Partitions<S> {
    pub(super) fn delay_fetch(&mut self, reply_to: ReplyTo, key: PartitionKey, params: FetchParams) {
        if self.table.add_delayed_fetch(&key, reply_to, params) {
            let request = (reply_to.shard, reply_to.request_id);
            self.delayed_fetches.by_request.entry(request).or_default().push((reply_to, key));
        }
    }

    /// Removes a request of `shard` from the purgatories of all its partitions.
    pub(crate) fn cancel_delayed_fetch(&mut self, shard: ShardId, request_id: u64) {
        for (reply_to, key) in self.delayed_fetches.by_request.remove(&(shard, request_id)).unwrap_or_default() {
            self.table.remove_delayed_fetch(&key, reply_to);
        }
    }

    /// Reads a woken fetch again, unless it has been cancelled, or will read again after a download.
    pub(in crate::partition) fn retry_delayed_fetch(&mut self, reply_to: ReplyTo, key: PartitionKey) {
        let params = self.table.get(&key).and_then(|partition| partition.purgatory.delayed_fetches().get(&reply_to));
        if let Some(params) = params.copied().filter(|_| !self.features.reads().is_waiting(key, reply_to)) {
            // The request already has a result of this partition, so it would not wait for another.
            self.fetch_again(reply_to, key, &FetchParams { download_wait: DownloadWait::Never, ..params });
        }
    }

    /// See [`Replicas::wake_delayed_fetches`].
    pub(in crate::partition) fn wake_delayed_fetches(&mut self, key: PartitionKey) {
        self.with_replicas(|replicas| replicas.wake_delayed_fetches(key));
    }
}

impl<S: Storage> Replicas<'_, S> {
    /// Wakes every fetch that waits at the partition, because its result may have changed.
    pub(in crate::partition) fn wake_delayed_fetches(&mut self, key: PartitionKey) {
        self.wake_fetches(key, |_| true);
    }

    /// Like [`Replicas::wake_delayed_fetches`], if only the high watermark has changed.
    pub(in crate::partition) fn wake_fetches_for_high_watermark(&mut self, key: PartitionKey) {
        self.wake_fetches(key, |parked| parked.tracks_high_watermark);
    }

    fn wake_fetches(&mut self, key: PartitionKey, is_affected: impl FnMut(&&ParkedFetch) -> bool) {
        if let Some(partition) = self.table.get(&key) {
            let (purgatory, fetches) = (&partition.purgatory, &mut *self.queues.delayed_fetches);
            purgatory.delayed_fetches().keys().for_each(|reply_to| fetches.wake(*reply_to, key));
            fetches.wake_parked(purgatory.parked_fetches().iter().filter(is_affected), key);
        }
    }
}
