//! How full a shard's tables are, for the metrics.

use crate::memory::{MemoryLimit, MemoryUsage};
use crate::{Broker, Store};

impl<S: Store> Broker<S> {
    /// What this shard holds of each memory limit. The first shard reports the members and offsets of the whole node.
    pub fn memory_usage(&self) -> Vec<MemoryUsage> {
        let [members, offsets] = self.coordinators.groups.coordinator.pools();
        let sessions = &self.sessions;
        let pools = [
            (MemoryLimit::Members, members),
            (MemoryLimit::Offsets, offsets),
            (MemoryLimit::Transactions, &self.coordinators.transactions.coordinator.memory),
            (MemoryLimit::Producers, &self.partitions.producer_memory.pool),
            // Each kind of session has the whole limit.
            (
                MemoryLimit::FetchSessions,
                std::cmp::max_by_key(&sessions.memory, &sessions.share_memory, |it| it.used()),
            ),
            (MemoryLimit::Responses, &self.response_memory.waiting),
        ];
        let own = pools
            .into_iter()
            .filter(|(limit, _)| self.me.0 == 0 || !matches!(limit, MemoryLimit::Members | MemoryLimit::Offsets));
        own.map(|(limit, pool)| MemoryUsage { limit, used_bytes: pool.used(), max_bytes: pool.max() }).collect()
    }
}
