//! Models coordinated startup and shutdown in `node/src/lifecycle.rs`. The shards follow `Shard::advance_shutdown` and
//! sleep on the engine's wake flag. A shard must not miss the stop request, or close its logs while another shard still
//! has connections.
#![cfg(loom)]
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

#[path = "../../node/src/lifecycle.rs"]
#[allow(dead_code, unreachable_pub, reason = "the node uses all of it, and shows it to others")]
mod lifecycle;

use engine::io::Waker;
use lifecycle::Lifecycle;
use loom::cell::UnsafeCell;
use loom::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use loom::thread;
use loom_tests::{DriverWaker, bounded};
use std::sync::Arc;

const SHARDS: usize = 2;

fn setup() -> (Arc<Lifecycle>, Vec<Arc<DriverWaker>>) {
    let wakeups: Vec<_> = (0..SHARDS).map(|_| Arc::new(DriverWaker::new())).collect();
    let wakers = wakeups.iter().map(|wakeup| Arc::clone(wakeup) as Arc<dyn Waker>).collect();
    (Arc::new(Lifecycle::new(wakers)), wakeups)
}

/// Runs a shard's loop until all shards are drained. `connections` counts those of all shards, initially one each.
fn serve_until_stopped(lifecycle: &Lifecycle, wakeup: &DriverWaker, connections: &AtomicUsize) {
    let mut drained = false;
    loop {
        if !drained && lifecycle.is_stop_requested() {
            connections.fetch_sub(1, Ordering::Relaxed);
            drained = true;
            lifecycle.mark_drained();
        }
        if drained && lifecycle.is_drained() {
            assert_eq!(connections.load(Ordering::Relaxed), 0, "closed before the last connection had gone");
            return;
        }
        wakeup.sleep();
    }
}

#[test]
fn every_shard_sees_the_stop_and_closes_after_the_last_connection() {
    bounded(|| {
        let (lifecycle, wakeups) = setup();
        let connections = Arc::new(AtomicUsize::new(SHARDS));
        let shards: Vec<_> = wakeups
            .into_iter()
            .map(|wakeup| {
                let (lifecycle, connections) = (Arc::clone(&lifecycle), Arc::clone(&connections));
                thread::spawn(move || serve_until_stopped(&lifecycle, &wakeup, &connections))
            })
            .collect();
        lifecycle.request_stop();
        shards.into_iter().for_each(|shard| shard.join().unwrap());
    });
}

#[test]
fn a_shard_that_opens_sees_complete_metadata() {
    loom::model(|| {
        let (lifecycle, wakeups) = setup();
        let metadata = Arc::new(UnsafeCell::new(0));
        let (open, complete) = (Arc::clone(&lifecycle), Arc::clone(&metadata));
        let starter = thread::spawn(move || {
            // SAFETY: loom reports any access that is not ordered after.
            complete.with_mut(|at| unsafe { *at = 7 });
            open.open();
        });
        while !lifecycle.is_open() {
            wakeups[1].sleep();
        }
        // SAFETY: loom reports a write that is not ordered before.
        assert_eq!(metadata.with(|at| unsafe { *at }), 7);
        starter.join().unwrap();
    });
}

#[test]
fn memory_demand_wakes_a_sleeping_shard() {
    loom::model(|| {
        let (lifecycle, wakeups) = setup();
        let wanting = Arc::clone(&lifecycle);
        let reader = thread::spawn(move || {
            wanting.update_read_demand(0, 5);
            wanting.update_read_demand(5, 8);
        });
        while lifecycle.read_demand_bytes() == 0 {
            wakeups[1].sleep();
        }
        reader.join().unwrap();
        assert_eq!(lifecycle.read_demand_bytes(), 8);
        lifecycle.update_read_demand(8, 0);
        assert_eq!(lifecycle.read_demand_bytes(), 0);
    });
}

/// Negative control: wakes the shards before it publishes the state change.
#[test]
#[should_panic(expected = "deadlock")]
fn control_woken_before_the_stop_is_published() {
    loom::model(|| {
        let (stop, wakeup) = (Arc::new(AtomicBool::new(false)), Arc::new(DriverWaker::new()));
        let (flag, waker) = (Arc::clone(&stop), Arc::clone(&wakeup));
        let signals = thread::spawn(move || {
            waker.wake();
            flag.store(true, Ordering::Release);
        });
        while !stop.load(Ordering::Acquire) {
            wakeup.sleep();
        }
        signals.join().unwrap();
    });
}

/// Negative control: marks a shard as drained before its connection is closed.
#[test]
#[should_panic(expected = "closed before")]
fn control_drained_before_the_connection_is_gone() {
    loom::model(|| {
        let (lifecycle, wakeups) = setup();
        let connections = Arc::new(AtomicUsize::new(SHARDS));
        let (early, left) = (Arc::clone(&lifecycle), Arc::clone(&connections));
        lifecycle.request_stop();
        let shard = thread::spawn(move || {
            early.mark_drained();
            left.fetch_sub(1, Ordering::Relaxed);
        });
        serve_until_stopped(&lifecycle, &wakeups[1], &connections);
        shard.join().unwrap();
    });
}
