//! Reports a shard's usage of each memory limit to the metrics, and the requests rejected at a limit to the cluster
//! status.

use crate::memory::{MemoryLimit, MemoryUsage, Pool};
use crate::{Broker, Storage};
use std::sync::atomic::Ordering;

/// How long the cluster status reports that a request was rejected at a memory limit.
const REFUSAL_REPORTED_MS: u64 = 60_000;

impl<S: Storage> Broker<S> {
    /// This shard's usage of each memory limit. Shard 0 reports the group members and offsets of the whole node.
    #[doc(hidden)]
    pub fn memory_usage(&self) -> Vec<MemoryUsage> {
        let [members, offsets] = self.coordinators.groups.coordinator.pools();
        let sessions = &self.fetch_sessions;
        let other_session_pools =
            [&sessions.share_memory, &sessions.share_partition_memory, &sessions.privileged_memory];
        let fullest_session_pool = other_session_pools.into_iter().fold(&sessions.memory, fuller);
        let pools = [
            (MemoryLimit::Members, members),
            (MemoryLimit::Offsets, offsets),
            (MemoryLimit::Transactions, &self.coordinators.transactions.coordinator.memory),
            (MemoryLimit::Producers, &self.partitions.producer_memory.pool),
            (MemoryLimit::FetchSessions, fullest_session_pool),
        ];
        let reported = pools
            .into_iter()
            .filter(|(limit, _)| self.shard.0 == 0 || !matches!(limit, MemoryLimit::Members | MemoryLimit::Offsets));
        let (used_bytes, max_bytes) = (self.response_memory.used_bytes(), self.response_memory.bytes_max());
        let responses = MemoryUsage { limit: MemoryLimit::Responses, used_bytes, max_bytes };
        let usage = reported.map(|(limit, pool)| MemoryUsage { limit, used_bytes: pool.used(), max_bytes: pool.max() });
        usage.chain([responses]).collect()
    }

    /// Publishes the time of this shard's latest rejection to the other shards, since a status request may arrive at
    /// any of them.
    pub(super) fn publish_memory_refusals(&self) {
        let groups = &self.coordinators.groups.coordinator;
        let [members, offsets] = groups.pools();

        // Fetch sessions are left out. A fetch without one still gets its records, as in Kafka when its cache is full.
        let pools = [
            members,
            offsets,
            groups.share_pool(),
            &self.coordinators.transactions.coordinator.memory,
            &self.coordinators.share_state.memory,
            &self.partitions.producer_memory.pool,
            &self.fetch_sessions.share_memory,
            &self.fetch_sessions.share_partition_memory,
            &self.response_memory.waiting,
        ];
        if let Some(refused_ms) = pools.into_iter().filter_map(Pool::refused_ms).max() {
            let until_ms = &self.settings.security.meters.memory_limit_until_ms;
            until_ms.fetch_max(refused_ms + REFUSAL_REPORTED_MS, Ordering::Relaxed);
        }
    }

    /// Whether any shard has recently refused a client at a memory limit.
    pub(super) fn is_at_memory_limit(&self) -> bool {
        self.now.mono_ms < self.settings.security.meters.memory_limit_until_ms.load(Ordering::Relaxed)
    }
}

/// The pool that is nearer to its limit; the first if they are equally full.
fn fuller<'a>(one: &'a Pool, other: &'a Pool) -> &'a Pool {
    if other.used() as u128 * one.max() as u128 > one.used() as u128 * other.max() as u128 { other } else { one }
}
