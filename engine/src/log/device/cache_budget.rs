//! The free memory that the read caches of a process may borrow.
//!
//! The engine does not know what is free. Its host sets the limit, and lowers it when memory gets short.

use crate::io::Waker;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// The memory that all shards together may borrow for their read caches. The limit starts at zero.
#[derive(Default)]
pub struct CacheBudget {
    limit_bytes: AtomicUsize,
    borrowed_bytes: AtomicUsize,
    caches_on_write: AtomicBool,
    host: OnceLock<Arc<dyn Waker>>,
}

impl CacheBudget {
    /// Sets the limit. Shards return any excess within a second.
    pub fn set_limit(&self, bytes: usize) {
        self.limit_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Makes the caches keep all newly written batches, and not only those of logs with a lagging consumer.
    pub fn cache_on_write(&self) {
        self.caches_on_write.store(true, Ordering::Relaxed);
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

    pub(crate) fn limit_bytes(&self) -> usize {
        self.limit_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn caches_on_write(&self) -> bool {
        self.caches_on_write.load(Ordering::Relaxed)
    }

    pub(crate) fn try_borrow(&self, bytes: usize) -> bool {
        let add = |borrowed: usize| Some(borrowed + bytes).filter(|total| *total <= self.limit_bytes());
        let result = self.borrowed_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, add);
        if let (Ok(0) | Err(0), Some(host)) = (result, self.host.get()) {
            host.wake();
        }
        result.is_ok()
    }

    pub(crate) fn give_back(&self, bytes: usize) {
        self.borrowed_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
