//! A shard's usage of each memory limit, for the metrics.

use crate::memory::{MemoryLimit, MemoryUsage, Pool};
use crate::{Broker, Storage};

impl<S: Storage> Broker<S> {
    /// This shard's usage of each memory limit. Shard 0 reports the group members and offsets of the whole node.
    #[doc(hidden)]
    pub fn memory_usage(&self) -> Vec<MemoryUsage> {
        let [members, offsets] = self.coordinators.groups.coordinator.pools();
        let sessions = &self.fetch_sessions;
        let other_session_pools = [&sessions.share_memory, &sessions.share_partition_memory, &sessions.node_memory];
        let fullest_session_pool = other_session_pools.into_iter().fold(&sessions.memory, fuller);
        let pools = [
            (MemoryLimit::Members, members),
            (MemoryLimit::Offsets, offsets),
            (MemoryLimit::Transactions, &self.coordinators.transactions.coordinator.memory),
            (MemoryLimit::Producers, &self.partitions.producer_memory.pool),
            (MemoryLimit::FetchSessions, fullest_session_pool),
            (MemoryLimit::Responses, &self.response_memory.waiting),
        ];
        let reported = pools
            .into_iter()
            .filter(|(limit, _)| self.shard.0 == 0 || !matches!(limit, MemoryLimit::Members | MemoryLimit::Offsets));
        reported.map(|(limit, pool)| MemoryUsage { limit, used_bytes: pool.used(), max_bytes: pool.max() }).collect()
    }
}

/// The pool that is nearer to its limit, or else the first.
fn fuller<'a>(one: &'a Pool, other: &'a Pool) -> &'a Pool {
    if other.used() as u128 * one.max() as u128 > one.used() as u128 * other.max() as u128 { other } else { one }
}
