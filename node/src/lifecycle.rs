//! The state that all threads of the process share: whether it is starting, serving, stopping or drained, and the
//! progress of a shutdown. It also carries two broadcasts to the shards: the demand for read memory, and SIGUSR1.
//!
//! `loom-tests` includes this file as it is, which is why its atomics can be loom's.

use engine::io::Waker;
#[cfg(loom)]
use loom::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::Arc;
#[cfg(not(loom))]
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// How long a shutdown waits for open connections to get their responses, in milliseconds.
pub const DRAIN_TIMEOUT_MS: u64 = 700;

/// How long a shutdown waits for the next step of flushing and closing the logs, in milliseconds. A single flush may
/// have to write gigabytes to a slow disk.
///
/// The total has no limit, because supervisors have their own: systemd kills after 90 seconds, Kubernetes after 30, and
/// a second signal exits at once. The next start recovers what was not flushed.
pub const STALL_TIMEOUT_MS: u64 = 60_000;

/// Shared by the signal thread and all shards.
///
/// A shard must read it after it has polled its driver for completions. Polling consumes the wake-up, so a change
/// between an earlier read and the poll would be missed while the shard is parked.
pub struct Lifecycle {
    /// The metadata is loaded, so clients may connect.
    open: AtomicBool,
    stop_requested: AtomicBool,
    /// The number of shards without connections. Logs close only when all shards are drained, because each serves its
    /// partitions to the connections of the others.
    drained: AtomicUsize,
    shards: usize,
    /// The steps of flushing and closing logs that all shards have completed.
    close_steps: AtomicUsize,
    /// The logs of all shards that are not closed yet, as last reported.
    unclosed_logs: AtomicUsize,
    /// The estimated size of the disk reads that wait for memory on all shards, in bytes.
    read_demand_bytes: AtomicUsize,
    /// How often the shards have been signalled to log their counters.
    counter_requests: AtomicUsize,
    wakers: Vec<Arc<dyn Waker>>,
}

impl Lifecycle {
    /// The state of a starting process. `wakers` has one entry per shard.
    pub fn new(wakers: Vec<Arc<dyn Waker>>) -> Lifecycle {
        Lifecycle {
            open: AtomicBool::new(false),
            stop_requested: AtomicBool::new(false),
            drained: AtomicUsize::new(0),
            shards: wakers.len(),
            close_steps: AtomicUsize::new(0),
            unclosed_logs: AtomicUsize::new(0),
            read_demand_bytes: AtomicUsize::new(0),
            counter_requests: AtomicUsize::new(0),
            wakers,
        }
    }

    /// Lets every shard accept clients.
    pub fn open(&self) {
        self.open.store(true, Ordering::Release);
        self.wake_all();
    }

    /// Whether clients may connect.
    pub fn is_open(&self) -> bool {
        self.open.load(Ordering::Acquire)
    }

    /// Signals every shard to stop.
    pub fn request_stop(&self) {
        self.stop_requested.store(true, Ordering::Release);
        self.wake_all();
    }

    /// Whether a shutdown has been requested.
    pub fn is_stop_requested(&self) -> bool {
        self.stop_requested.load(Ordering::Acquire)
    }

    /// Signals every shard to log its counters.
    pub fn request_counters(&self) {
        self.counter_requests.fetch_add(1, Ordering::Relaxed);
        self.wake_all();
    }

    /// How often [`Lifecycle::request_counters`] has been called.
    pub fn counter_requests(&self) -> usize {
        self.counter_requests.load(Ordering::Relaxed)
    }

    /// Records that a shard has no connection left. Each shard calls it once.
    pub fn mark_drained(&self) {
        self.drained.fetch_add(1, Ordering::AcqRel);
        self.wake_all();
    }

    /// Whether no shard has a connection left.
    pub fn is_drained(&self) -> bool {
        self.drained.load(Ordering::Acquire) >= self.shards
    }

    /// Records that a shard has completed `steps` more steps of closing its logs.
    pub fn add_close_steps(&self, steps: usize) {
        self.close_steps.fetch_add(steps, Ordering::Relaxed);
    }

    /// Records that the number of a shard's unclosed logs has changed from `before` to `now`.
    pub fn update_unclosed_logs(&self, before: usize, now: usize) {
        self.unclosed_logs.fetch_add(now.wrapping_sub(before), Ordering::Relaxed);
    }

    /// The completed closing steps and the number of unclosed logs, of all shards.
    pub fn close_progress(&self) -> (usize, usize) {
        (self.close_steps.load(Ordering::Relaxed), self.unclosed_logs.load(Ordering::Relaxed))
    }

    /// Records that the memory that a shard's disk reads wait for has changed from `before_bytes` to `now_bytes`. When
    /// a shard starts to wait, all shards are woken, because their connections may hold that memory.
    pub fn update_read_demand(&self, before_bytes: usize, now_bytes: usize) {
        if before_bytes != now_bytes {
            self.read_demand_bytes.fetch_add(now_bytes.wrapping_sub(before_bytes), Ordering::Relaxed);
        }
        if before_bytes == 0 && now_bytes > 0 {
            self.wake_all();
        }
    }

    /// The memory that the disk reads of all shards wait for, in bytes. While it is not 0, every shard disconnects
    /// clients that do not read their responses.
    pub fn read_demand_bytes(&self) -> usize {
        self.read_demand_bytes.load(Ordering::Relaxed)
    }

    fn wake_all(&self) {
        self.wakers.iter().for_each(|waker| waker.wake());
    }
}
