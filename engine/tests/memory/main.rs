//! Measures the memory of an idle log with a counting allocator. A shard holds thousands of logs, so any excess is
//! multiplied by the number of partitions.
//!
//! One test, because the allocator counts for the whole process.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a broken set-up should fail its test")]
#![allow(dead_code, reason = "the rig of the log tests has helpers that these tests do not use")]

mod counting;
mod replay;
#[path = "../log/rig.rs"]
mod rig;

use counting::{alive, peak_of};
use engine::io::posix::PosixDriver;
use engine::log::{LogConfig, LogId, LogLimits};
use rig::Rig;
use std::path::Path;

/// The log counts of the two shards that are compared, so that a shard's fixed overhead cancels out.
const FEW: usize = 50;
const MANY: usize = 350;

/// The memory limit of an idle log, in bytes, excluding the partial block at its end.
const IDLE_MAX: usize = 4 << 10;

/// Bytes of one record's batch.
const BATCH: usize = 170;

fn limits() -> LogLimits {
    LogLimits { idle_ms: 20, retention_check_ms: 50, checkpoint_ms: 5, scrub_interval_ms: 0, ..LogLimits::default() }
}

fn config() -> LogConfig {
    LogConfig { retention_ms: -1, ..LogConfig::default() }
}

fn boot(data: &Path) -> Rig {
    Rig::boot(Box::new(PosixDriver::new().unwrap()), data, &config(), limits())
}

/// Lets the background work of idle logs finish.
fn settle(rig: &mut Rig) {
    // In steps: one long wait could pass in a single turn of a thread that is not scheduled.
    (0..10).for_each(|_| rig.pass(limits().idle_ms));
    rig.until("idle logs to release their tails", |rig| rig.set().tail_cache_bytes() == 0);
    rig.events = Vec::new();
}

fn fill(rig: &mut Rig, logs: usize, batches: usize) {
    let name = |at: usize| format!("some.topic.name-{at}");
    let ids: Vec<_> = (0..logs).map(|at| rig.create_partition(&name(at), at as i32, config())).collect();
    for _ in 0..batches {
        ids.iter().for_each(|&id| {
            rig.append(id, 1, BATCH).unwrap();
        });
        ids.iter().for_each(|&id| rig.until_durable(id));
    }
}

/// The bytes held by `logs` logs of `batches` batches each: after writing them, and after a restart.
fn held(logs: usize, batches: usize) -> [usize; 2] {
    // Use tmpfs if available. The counts are the same, and thousands of flushes cost nothing there.
    let temp = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
    let before = alive();
    let mut rig = boot(temp.path());
    fill(&mut rig, logs, batches);
    settle(&mut rig);
    let written = alive() - before;
    drop(rig);
    engine::mem::trim();
    let before = alive();
    let mut rig = boot(temp.path());
    settle(&mut rig);
    [written, alive() - before]
}

/// Retention empties every log in one pass. Each deletion waits for a checkpoint, which has an entry per log, so a
/// checkpoint per deletion would add up to gigabytes with ten thousand logs.
fn retention_of_all_at_once() {
    let temp = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
    let mut rig = Rig::boot(Box::new(PosixDriver::new().unwrap()), temp.path(), &config(), limits());
    fill(&mut rig, MANY, 1);
    settle(&mut rig);
    let ids: Vec<_> = (0..MANY as u32).map(LogId).collect();
    let peak = peak_of(|| {
        ids.iter().for_each(|&id| rig.set().set_config(id, LogConfig { retention_ms: 1000, ..config() }));
        rig.until("retention", |rig| ids.iter().all(|&id| rig.set().offsets(id).start == 1));
        settle(&mut rig);
    });
    println!("retention of {MANY} logs: {} bytes a log at a time", peak / MANY);
    assert!(peak / MANY < 32 << 10, "{} bytes a log at a time", peak / MANY);
}

fn an_idle_log_holds_little_more_than_its_partial_block() {
    for batches in [1, 10] {
        let (few, many) = (held(FEW, batches), held(MANY, batches));
        let [written, found] = [0, 1].map(|at| (many[at] - few[at]) / (MANY - FEW));
        println!("{batches} batches: {written} bytes a log once written, {found} bytes after a start");
        let max = IDLE_MAX + batches * BATCH;
        assert!(
            written <= max && found <= max,
            "{written} and {found} bytes a log of {batches} batches, at most {max}"
        );
    }
}

#[test]
fn memory_is_bounded_for_retention_idle_logs_and_a_replay() {
    retention_of_all_at_once();
    an_idle_log_holds_little_more_than_its_partial_block();
    replay::a_replay_holds_a_small_part_of_its_journal();
}
