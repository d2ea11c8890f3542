//! Lends free memory to the shards' read caches, and takes it back when the machine or the cgroup runs short.

use crate::{machine, sys};
use broker::config::Values;
use engine::internal::CacheBudget;
use engine::io::Waker;
use std::io;
use std::sync::Arc;
use std::thread::{self, Thread};
use std::time::Duration;

const KEY: &str = "log.read.cache.max.bytes";
const ON_WRITE_KEY: &str = "log.read.cache.on.write";

/// By default the caches borrow at most `1 / MEMORY_DIVISOR` of the memory.
const MEMORY_DIVISOR: u64 = 4;

/// The most that they borrow, in bytes. Each large buffer is a mapping, of which Linux allows a process 65,530.
const BYTES_MAX: u64 = 32 << 30;

/// Memory goes back to the system once the caches have returned this many bytes, or all that they had borrowed.
const RELEASE_BYTES_MIN: usize = 32 << 20;

/// How often the free memory is read while any is borrowed.
const INTERVAL: Duration = Duration::from_millis(250);

/// What the caches keep, and what their limit depends on besides the free memory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CachePolicy {
    max_bytes: u64,
    /// What the shards' other buffers may take between two readings.
    reserved_bytes: u64,
    caches_on_write: bool,
}

impl CachePolicy {
    /// `buffer_bytes` is the budget of all shards' other buffers.
    pub(crate) fn new(statics: &Values, memory_bytes: u64, buffer_bytes: u64) -> CachePolicy {
        // The setting was validated at startup. -1 selects the default.
        let configured = statics.get(KEY).and_then(|value| value.trim().parse().ok());
        let max_bytes = configured.unwrap_or(memory_bytes / MEMORY_DIVISOR).min(BYTES_MAX);
        let caches_on_write = statics.get(ON_WRITE_KEY).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        CachePolicy { max_bytes, reserved_bytes: buffer_bytes.min(memory_bytes / 2), caches_on_write }
    }

    /// Half of what would be free without the caches. The other half is left to other processes, which may be nodes
    /// that follow the same rule.
    fn limit_bytes(self, available_bytes: u64, borrowed_bytes: u64) -> u64 {
        ((available_bytes + borrowed_bytes).saturating_sub(self.reserved_bytes) / 2).min(self.max_bytes)
    }
}

struct Unpark(Thread);

impl Waker for Unpark {
    fn wake(&self) {
        self.0.unpark();
    }
}

/// Starts the thread that keeps the limit of `budget` up to date. It sleeps while the caches want no memory.
pub(crate) fn lend(budget: Arc<CacheBudget>, policy: CachePolicy) -> io::Result<()> {
    if policy.max_bytes == 0 {
        return Ok(());
    }
    if policy.caches_on_write {
        budget.cache_on_write();
    }
    let watch = move || {
        budget.wake_on_demand(Arc::new(Unpark(thread::current())));
        let mut peak_bytes = 0;
        loop {
            let limit = policy.limit_bytes(machine::available_bytes(), budget.borrowed_bytes() as u64);
            budget.set_limit(usize::try_from(limit).unwrap_or(usize::MAX));
            thread::sleep(INTERVAL);

            // The allocator would keep what the caches have freed until its next use.
            let borrowed_bytes = budget.borrowed_bytes();
            peak_bytes = borrowed_bytes.max(peak_bytes);
            if peak_bytes - borrowed_bytes >= RELEASE_BYTES_MIN.min(peak_bytes.max(1)) {
                sys::release_free_memory();
                peak_bytes = borrowed_bytes;
            }
            if borrowed_bytes == 0 {
                thread::park();
            }
        }
    };
    thread::Builder::new().name("cache-memory".to_owned()).spawn(watch).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_follows_the_free_memory_up_to_the_setting() {
        for (setting, available_mib, borrowed_mib, limit_mib) in [
            (None, 15_000, 0, 4096),
            (Some("-1"), 15_000, 0, 4096),
            (None, 5000, 0, 2000),
            (None, 3000, 2000, 2000),
            (None, 500, 2000, 750),
            (None, 500, 0, 0),
            (Some("0"), 15_000, 0, 0),
            (Some("1048576"), 15_000, 0, 1),
            (Some("17179869184"), 15_000, 0, 7000),
        ] {
            let statics = Values::from_iter(setting.map(|value| (KEY.to_owned(), value.to_owned())));
            let policy = CachePolicy::new(&statics, 16 << 30, 1000 << 20);
            let limit = policy.limit_bytes(available_mib << 20, borrowed_mib << 20);
            assert_eq!(limit >> 20, limit_mib, "{setting:?}, {available_mib} MiB free, {borrowed_mib} MiB borrowed");
        }
    }
}
