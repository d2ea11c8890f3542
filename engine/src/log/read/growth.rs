//! How the read caches of a process grow into free memory, beyond the share that each shard always has.
//!
//! The engine does not know what is free. Its host sets the limit of a [`CacheBudget`], and lowers it when memory gets
//! short. Each shard borrows from that budget through its [`Growth`].

use crate::io::Waker;
use crate::log::limits::{CONTENTION_MS, SLOW_MAPPING_BYTES_MIN, SLOW_MAPPING_BYTES_PER_S, SLOW_MAPPING_MS};
use crate::shard::Io;
use crate::time::Mono;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The memory that all shards together may borrow for their read caches. The limit starts at zero.
#[derive(Default)]
pub struct CacheBudget {
    limit_bytes: AtomicUsize,
    borrowed_bytes: AtomicUsize,
    host: OnceLock<Arc<dyn Waker>>,
}

impl CacheBudget {
    /// Sets the limit. Shards return any excess within a second.
    pub fn set_limit(&self, bytes: usize) {
        self.limit_bytes.store(bytes, Ordering::Relaxed);
    }

    /// What the shards have borrowed.
    pub fn borrowed_bytes(&self) -> usize {
        self.borrowed_bytes.load(Ordering::Relaxed)
    }

    /// Has `host` woken whenever a shard wants memory while none is borrowed. The host may therefore stop updating the
    /// limit for as long as [`CacheBudget::borrowed_bytes`] is zero. Only the first call has an effect.
    pub fn wake_on_demand(&self, host: Arc<dyn Waker>) {
        let _ = self.host.set(host);
    }

    fn limit_bytes(&self) -> usize {
        self.limit_bytes.load(Ordering::Relaxed)
    }

    fn try_borrow(&self, bytes: usize) -> bool {
        let add = |borrowed: usize| Some(borrowed + bytes).filter(|total| *total <= self.limit_bytes());
        let result = self.borrowed_bytes.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add);
        if let (Ok(0) | Err(0), Some(host)) = (result, self.host.get()) {
            host.wake();
        }
        result.is_ok()
    }
}

/// What one shard has borrowed, and whether it should borrow more now.
///
/// Mapping new memory takes 0.1 s per GB on most hosts. It takes up to 4 s on a virtual machine that returns its free
/// pages to the hypervisor, and the whole shard waits. There, the cache does not grow while producers are active, or
/// while several consumers share the reads.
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
        now < self.slow_until && now < self.contended_until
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
            self.budget.borrowed_bytes.fetch_sub(excess, Ordering::Relaxed);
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

    #[test]
    fn the_host_is_woken_by_the_first_demand_even_if_it_is_refused() {
        #[derive(Default)]
        struct Host(AtomicUsize);
        impl Waker for Host {
            fn wake(&self) {
                self.0.fetch_add(1, Ordering::Relaxed);
            }
        }
        let (budget, host) = (CacheBudget::default(), Arc::new(Host::default()));
        budget.wake_on_demand(Arc::<Host>::clone(&host));

        assert!(!budget.try_borrow(10));
        budget.set_limit(20);
        assert_eq!([10, 10, 10].map(|bytes| budget.try_borrow(bytes)), [true, true, false]);
        assert_eq!((host.0.load(Ordering::Relaxed), budget.borrowed_bytes()), (2, 20));
    }
}
