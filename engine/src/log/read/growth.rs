//! When a shard's read cache grows beyond its own share, by borrowing from the process's [`CacheBudget`].

use crate::log::device::CacheBudget;
use crate::log::limits::{CONTENTION_MS, SLOW_MAPPING_BYTES_MIN, SLOW_MAPPING_BYTES_PER_S, SLOW_MAPPING_MS};
use crate::shard::Io;
use crate::time::Mono;
use std::sync::Arc;
use std::time::Duration;

/// What one shard has borrowed, and whether it should borrow more now.
///
/// Mapping new memory takes 0.1 s per GB on most hosts. It takes up to 4 s on a virtual machine that returns its free
/// pages to the hypervisor, and the whole shard waits. There, the cache does not grow while producers are active, or
/// while several consumers share the reads, unless the operator has chosen to [cache on write](CacheBudget::cache_on_write).
pub(crate) struct Growth {
    budget: Arc<CacheBudget>,
    borrowed_bytes: usize,
    /// Mapping memory counts as slow until then.
    slow_until: Mono,
    /// The shard counts as contended until then.
    contended_until: Mono,
    /// Another call of [`Growth::note_other_client`] before this time makes the shard contended.
    follow_up_until: Mono,
}

impl Growth {
    pub(crate) fn new(budget: Arc<CacheBudget>) -> Growth {
        let never = Mono(0);
        Growth { budget, borrowed_bytes: 0, slow_until: never, contended_until: never, follow_up_until: never }
    }

    pub(crate) fn borrowed_bytes(&self) -> usize {
        self.borrowed_bytes
    }

    /// The most that this shard could borrow, if no other did.
    pub(crate) fn limit_bytes(&self) -> usize {
        self.budget.limit_bytes()
    }

    /// Whether this shard has to return memory.
    pub(crate) fn is_over_limit(&self) -> bool {
        self.borrowed_bytes > 0 && self.budget.borrowed_bytes() > self.budget.limit_bytes()
    }

    /// A producer has filled a chunk, or a consumer has fetched what another had. A single such event, as an offset
    /// commit may cause, is not contention.
    pub(crate) fn note_other_client(&mut self, now: Mono) {
        let until = now.plus_millis(CONTENTION_MS);
        if now < std::mem::replace(&mut self.follow_up_until, until) {
            self.contended_until = until;
        }
    }

    pub(crate) fn is_paused(&self, now: Mono) -> bool {
        now < self.slow_until && now < self.contended_until && !self.caches_on_write()
    }

    pub(crate) fn caches_on_write(&self) -> bool {
        self.budget.caches_on_write()
    }

    /// Borrows `bytes` to keep a buffer of `buffer_bytes`, and maps the buffer that takes its place in the pool.
    pub(crate) fn try_borrow(&mut self, io: &Io, bytes: usize, buffer_bytes: usize) -> bool {
        let now = io.now();
        if self.is_paused(now) || !self.budget.try_borrow(bytes) {
            return false;
        }
        self.borrowed_bytes += bytes;
        crate::mem::prefault(buffer_bytes);
        self.record_mapping(now, buffer_bytes, io.now().since(now));
        true
    }

    fn record_mapping(&mut self, now: Mono, bytes: usize, took: Duration) {
        if took.as_nanos() * u128::from(SLOW_MAPPING_BYTES_PER_S)
            > bytes.max(SLOW_MAPPING_BYTES_MIN) as u128 * 1_000_000_000
        {
            self.slow_until = now.plus_millis(SLOW_MAPPING_MS);
        }
    }

    /// Returns everything but `needed_bytes` to the budget.
    pub(crate) fn keep_at_most(&mut self, needed_bytes: usize) {
        let excess = self.borrowed_bytes.saturating_sub(needed_bytes);
        if excess > 0 {
            self.borrowed_bytes -= excess;
            self.budget.give_back(excess);
        }
    }
}

impl Drop for Growth {
    fn drop(&mut self) {
        self.keep_at_most(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_pauses_only_where_mapping_is_slow_and_other_clients_would_wait() {
        let at = |ms| Mono(0).plus_millis(ms);
        for (mapping_ms, other_clients_at, now, is_paused) in [
            (16, &[10, 20][..], 30, true),
            (1, &[10, 20], 30, false),
            (16, &[], 30, false),
            (16, &[20], 30, false),
            (16, &[10, 20 + CONTENTION_MS], 30 + CONTENTION_MS, false),
            (16, &[10, 20], 30 + CONTENTION_MS, false),
            (16, &[SLOW_MAPPING_MS, SLOW_MAPPING_MS + 10], SLOW_MAPPING_MS + 20, false),
        ] {
            let mut growth = Growth::new(Arc::default());
            growth.record_mapping(at(0), 4 << 20, Duration::from_millis(mapping_ms));
            other_clients_at.iter().for_each(|ms| growth.note_other_client(at(*ms)));
            assert_eq!(growth.is_paused(at(now)), is_paused, "{mapping_ms} ms, {other_clients_at:?}, at {now}");
        }
    }
}
