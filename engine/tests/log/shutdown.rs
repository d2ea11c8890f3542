//! A clean shutdown waits as long as it makes progress. If this breaks, a node with much to flush stops like a killed
//! one, or one with a stuck disk never stops.

use crate::rig::{Rig, limits, small, world};
use engine::io::sim::SimFaults;
use engine::log::ShutdownError;

/// The timeout of each step of the shutdown.
const STEP_TIMEOUT_MS: u64 = 100;

/// Shuts down a set of many written logs on such a disk. Returns the result and the duration in milliseconds.
fn end(disk: impl FnOnce(&mut SimFaults)) -> (Result<(), ShutdownError>, u64) {
    let world = world(7);
    let mut rig = Rig::simulated(&world, &small(), limits());
    for number in 0..300 {
        let id = rig.create(&format!("t-{number}"), small());
        rig.append(id, 1, 1000).unwrap();
    }
    world.faults(disk);
    let begin = rig.io.now();
    let ended = rig.set.take().unwrap().shutdown(begin.plus_millis(STEP_TIMEOUT_MS), |_| {});
    rig.io.abandon_tasks();
    (ended, (rig.io.now().0 - begin.0) / 1_000_000)
}

#[test]
fn shutdown_waits_for_a_slow_disk_while_it_makes_progress() {
    let (ended, took_ms) = end(|faults| faults.disk_latency_ns = 4_000_000..8_000_000);
    assert!(ended.is_ok(), "{ended:?} after {took_ms} ms");
    assert!(took_ms > 2 * STEP_TIMEOUT_MS, "{took_ms} ms prove nothing");
}

#[test]
fn shutdown_does_not_wait_for_a_stuck_disk() {
    let (ended, took_ms) = end(|faults| faults.disk_stuck_until = engine::time::Mono(u64::MAX / 2));
    assert!(matches!(ended, Err(ShutdownError::Stuck)), "{ended:?}");
    assert!((STEP_TIMEOUT_MS..3 * STEP_TIMEOUT_MS).contains(&took_ms), "{took_ms} ms");
}
