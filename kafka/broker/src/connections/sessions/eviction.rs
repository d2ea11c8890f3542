//! Eviction from the fetch session cache. It follows Kafka's rules, with two differences.
//!
//! Privileged sessions, those of followers and observers, do not evict consumers' sessions but have their own slots. Followers open a
//! session for each shard and fetcher, which on a large machine would leave none for consumers. Each kind also has a memory limit.

use super::{Session, Sessions};
use crate::limits::{SESSION_BYTES, SESSION_EVICTION_MS, SESSION_PARTITION_BYTES};
use crate::memory::{MemoryLimit, Pool};

/// The estimated memory of a session.
pub(super) fn session_bytes(partition_count: usize) -> usize {
    SESSION_BYTES + partition_count * SESSION_PARTITION_BYTES
}

impl Sessions {
    /// Evicts sessions as far as the rules allow, and returns whether `new` then fits with `partition_count` partitions.
    pub(super) fn evict_for(&mut self, new: &Session, partition_count: usize, now_ms: u64) -> bool {
        self.free_memory(new, session_bytes(partition_count), now_ms) && self.free_slot(new, partition_count, now_ms)
    }

    pub(super) fn memory_of(&mut self, session: &Session) -> &mut Pool {
        if session.is_privileged { &mut self.privileged_memory } else { &mut self.memory }
    }

    /// Evicts unused sessions of the same kind as `new` until `bytes` fit. Returns whether they do.
    fn free_memory(&mut self, new: &Session, bytes: usize, now_ms: u64) -> bool {
        while !self.memory_of(new).has_room(bytes) {
            let same_kind = self.by_id.iter().filter(|(_, it)| it.is_privileged == new.is_privileged);
            let least_recent = same_kind.min_by_key(|(_, it)| it.last_used_ms);
            let Some((&victim, _)) = least_recent.filter(|(_, it)| is_past_eviction_age(it.last_used_ms, now_ms))
            else {
                self.memory_of(new).warn(now_ms, MemoryLimit::FetchSessions, "a fetch gets no session");
                return false;
            };
            self.remove(victim);
        }
        true
    }

    /// Returns whether there is a slot for `new`, if necessary after evicting an unused session, or an old one with fewer partitions.
    fn free_slot(&mut self, new: &Session, partition_count: usize, now_ms: u64) -> bool {
        let same_kind = || self.by_id.iter().filter(|(_, it)| it.is_privileged == new.is_privileged);
        let slots = if new.is_privileged { self.privileged_slots } else { self.consumer_slots };
        let has_room = same_kind().count() < slots;
        // Followers seldom fill their slots, so the sessions that they abandon are evicted even while slots are free.
        if has_room && !new.is_privileged {
            return true;
        }

        let unused = same_kind()
            .filter(|(_, it)| is_past_eviction_age(it.last_used_ms, now_ms))
            .min_by_key(|(_, it)| it.last_used_ms);
        let smaller = same_kind()
            .filter(|(_, it)| !has_room && is_past_eviction_age(it.created_ms, now_ms) && it.len() < partition_count);
        let Some((&victim, _)) = unused.or_else(|| smaller.min_by_key(|(_, it)| it.len())) else { return has_room };
        self.remove(victim);
        true
    }
}

fn is_past_eviction_age(since_ms: u64, now_ms: u64) -> bool {
    now_ms.saturating_sub(since_ms) > SESSION_EVICTION_MS
}
