//! How far the process is, known to all its threads: starting, open to clients, stopping, drained.
//!
//! `loom-tests` takes this file as it is and models it, which is why its atomics may be loom's.

use engine::io::Waker;
#[cfg(loom)]
use loom::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::Arc;
#[cfg(not(loom))]
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// Longest that open connections are waited for, in milliseconds.
pub const DRAIN_TIMEOUT_MS: u64 = 700;

/// How long a stop waits for the next step of flushing and closing the logs, in milliseconds: a single flush may have to bring
/// gigabytes to a slow disk. There is no bound for all steps together, since whoever wants one has it: systemd kills after 90
/// seconds, Kubernetes after 30, a second signal at once. What is not flushed by then is recovered by the next start.
pub const STALL_TIMEOUT_MS: u64 = 60_000;

/// Shared by the signal thread and all shards. A shard looks here in a turn after it has reaped its driver: the reap
/// silences the bell, and what was looked at before it would be slept over.
pub struct Lifecycle {
    /// The metadata is complete: clients may come.
    open: AtomicBool,
    stop_requested: AtomicBool,
    /// Shards whose connections are gone; logs close only when all are, because shards answer for each other.
    drained: AtomicUsize,
    shards: usize,
    /// Steps of flushing and closing logs that were done on all shards.
    close_steps: AtomicUsize,
    /// Logs that all shards have yet to flush or close, as of a moment ago.
    unclosed_logs: AtomicUsize,
    /// What reads that wait for memory will bring on all shards, in bytes.
    read_demand_bytes: AtomicUsize,
    /// How often somebody asked for the counts of all shards.
    counter_requests: AtomicUsize,
    wakers: Vec<Arc<dyn Waker>>,
}

impl Lifecycle {
    /// Starting. `wakers` are those of all shards.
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

    /// Lets every shard take clients.
    pub fn open(&self) {
        self.open.store(true, Ordering::Release);
        self.wake_all();
    }

    /// True once clients may come.
    pub fn is_open(&self) -> bool {
        self.open.load(Ordering::Acquire)
    }

    /// Asks every shard to stop.
    pub fn request_stop(&self) {
        self.stop_requested.store(true, Ordering::Release);
        self.wake_all();
    }

    /// True once somebody asked.
    pub fn is_stop_requested(&self) -> bool {
        self.stop_requested.load(Ordering::Acquire)
    }

    /// Asks every shard to log its counts.
    pub fn request_counters(&self) {
        self.counter_requests.fetch_add(1, Ordering::Relaxed);
        self.wake_all();
    }

    /// How often somebody asked.
    pub fn counter_requests(&self) -> usize {
        self.counter_requests.load(Ordering::Relaxed)
    }

    /// One shard has no connection left; to be said once by each.
    pub fn mark_drained(&self) {
        self.drained.fetch_add(1, Ordering::AcqRel);
        self.wake_all();
    }

    /// True once no shard has a connection left.
    pub fn is_drained(&self) -> bool {
        self.drained.load(Ordering::Acquire) >= self.shards
    }

    /// A shard got `steps` more of its closing done.
    pub fn add_close_steps(&self, steps: usize) {
        self.close_steps.fetch_add(steps, Ordering::Relaxed);
    }

    /// A shard has `now` logs yet to close, and had `before` when it last said so.
    pub fn update_unclosed_logs(&self, before: usize, now: usize) {
        self.unclosed_logs.fetch_add(now.wrapping_sub(before), Ordering::Relaxed);
    }

    /// Steps that all shards got done of their closing, and how many logs they have yet to close.
    pub fn close_progress(&self) -> (usize, usize) {
        (self.close_steps.load(Ordering::Relaxed), self.unclosed_logs.load(Ordering::Relaxed))
    }

    /// A shard's reads wait for `now_bytes`, and waited for `before_bytes` when it last said so. Shards that sleep are woken
    /// when that begins: it may be theirs to give back.
    pub fn update_read_demand(&self, before_bytes: usize, now_bytes: usize) {
        if before_bytes != now_bytes {
            self.read_demand_bytes.fetch_add(now_bytes.wrapping_sub(before_bytes), Ordering::Relaxed);
        }
        if before_bytes == 0 && now_bytes > 0 {
            self.wake_all();
        }
    }

    /// What all shards wait for, in bytes: who holds memory that nobody takes should give it back, whosever it was.
    pub fn read_demand_bytes(&self) -> usize {
        self.read_demand_bytes.load(Ordering::Relaxed)
    }

    fn wake_all(&self) {
        self.wakers.iter().for_each(|waker| waker.wake());
    }
}
