//! The journal: small batches of many logs become durable in one file. No crash loses a batch, restores a removed one,
//! or replays one to the wrong position.

use crate::crash::{hot, run};
use crate::rig::{DATA, Rig, has_journal, limits, on_every_driver, small, world};
use engine::io::sim::{Chance, OpKind, SimWorld};
use engine::log::{Durability, LogConfig, LogId, LogLimits, StorageEvent};
use std::path::Path;

const LOGS: usize = 3;

/// A journal that is created at the second small commit, and is so small that it wraps constantly.
fn journaling(limits: LogLimits) -> LogLimits {
    LogLimits { journal_flushes_min: 2, journal_bytes: 128 << 10, ..limits }
}

/// As [`journaling`], with room for everything that a test writes.
fn roomy(limits: LogLimits) -> LogLimits {
    LogLimits { journal_bytes: 4 << 20, ..journaling(limits) }
}

/// Without checkpoints, the scrub or idle work, whose I/O would be counted or take an injected fault.
fn quiet() -> LogLimits {
    LogLimits { checkpoint_ms: 60_000, scrub_interval_ms: 0, idle_ms: 60_000, ..limits() }
}

fn logs(rig: &mut Rig, config: &LogConfig) -> Vec<LogId> {
    (0..LOGS).map(|n| rig.find_or_create(n as i32, config)).collect()
}

/// Small batches into every log until a journal is in use.
fn warm_up(rig: &mut Rig, ids: &[LogId]) {
    for _ in 0..40 {
        for &id in ids {
            rig.write(id, 1, 300);
        }
    }
}

/// A process on a new simulated disk whose logs have had `rounds` of [`warm_up`].
fn warmed_up(seed: u64, config: &LogConfig, limits: LogLimits, rounds: usize) -> (SimWorld, Rig, Vec<LogId>) {
    let world = world(seed);
    let mut rig = Rig::simulated(&world, config, limits);
    let ids = logs(&mut rig, config);
    (0..rounds).for_each(|_| warm_up(&mut rig, &ids));
    (world, rig, ids)
}

#[test]
fn small_batches_of_many_logs_share_a_write() {
    let config = LogConfig { preallocate: true, ..small() };
    let (world, mut rig, ids) = warmed_up(1, &config, roomy(quiet()), 1);
    assert!(has_journal(&world));
    let before = rig.set().disk_work();
    for &id in &ids {
        rig.append(id, 1, 300).unwrap();
    }
    for &id in &ids {
        rig.until_durable(id);
    }
    let after = rig.set().disk_work();
    let counts =
        [after.journal_blocks - before.journal_blocks, after.writes - before.writes, after.flushes - before.flushes];
    assert_eq!(counts, [1, 0, 0], "one write for {LOGS} logs, and no flush");
    world.crash();
    let mut rig = Rig::simulated(&world, &config, limits());
    for (n, id) in logs(&mut rig, &config).into_iter().enumerate() {
        assert_eq!(rig.set().offsets(id).end, 41, "log {n}");
        rig.check_whole(id);
    }
    assert!(!has_journal(&world), "all of it is in its segments");
}

#[test]
fn journaled_batches_are_read_from_memory_and_written_back_when_the_log_is_idle() {
    let (_world, mut rig, ids) = warmed_up(2, &small(), journaling(limits()), 1);
    ids.iter().for_each(|&id| rig.check_whole(id));
    rig.pass(200);
    assert_eq!(rig.set().tail_cache_bytes(), 0, "idle logs give their memory back");
    ids.iter().for_each(|&id| rig.check_whole(id));
}

#[test]
fn a_recreated_log_gets_no_records_of_the_earlier_one() {
    for seed in 1..=8 {
        let config = LogConfig { preallocate: true, ..small() };
        let (world, mut rig, ids) = warmed_up(seed, &config, roomy(limits()), 1);
        rig.set().delete(ids[0]);
        let id = rig.create("t-0", config.clone());
        rig.set().supersede(id);
        rig.until("it takes a batch", |rig| rig.append(id, 7, 20_000).is_ok());
        rig.until_durable(id);
        world.crash();
        let (mut rig, id) = Rig::simulated(&world, &config, limits()).with_log("t-0");
        assert_eq!((rig.set().offsets(id).end, rig.set().is_unwritable(id)), (7, false), "seed {seed}");
        rig.check_whole(id);
    }
}

#[test]
fn a_log_that_switches_off_fsync_can_be_truncated_while_it_has_journal_records() {
    let config = LogConfig { preallocate: true, segment_bytes: 1 << 20, ..small() };
    let (_world, mut rig, ids) = warmed_up(1, &config, roomy(limits()), 3);
    rig.set().set_config(ids[0], LogConfig { durability: Durability::None, ..config });
    rig.set().truncate_suffix(ids[0], 119);
    rig.pass(500);
    assert!(rig.has_truncated());
}

/// Cuts the power while the journal has records, and lets `inject_fault` make the next startup fail. The function
/// that it returns undoes that, and a second startup must then find all records.
fn check_failed_startup<Undo: FnOnce(&SimWorld)>(seed: u64, inject_fault: impl FnOnce(&SimWorld) -> Undo) {
    let config = LogConfig { preallocate: true, segment_bytes: 1 << 20, ..small() };
    let (world, _rig, _) = warmed_up(seed, &config, roomy(limits()), 3);
    world.crash();
    assert!(has_journal(&world));
    let undo = inject_fault(&world);
    let _failed = Rig::try_boot(Box::new(world.restart()), Path::new(DATA), &config, limits());
    world.kill();
    world.faults(|faults| faults.end_all());
    undo(&world);
    let mut rig = Rig::simulated(&world, &config, limits());
    for id in logs(&mut rig, &config) {
        assert_eq!(rig.set().offsets(id).end, 120, "seed {seed}");
    }
}

#[test]
fn a_read_error_at_startup_keeps_the_journal() {
    for nth in 1..=12 {
        check_failed_startup(nth, |world| {
            world.faults(|faults| faults.fail_nth(OpKind::List, nth, libc::EIO));
            |_| ()
        });
        check_failed_startup(nth, |world| {
            world.faults(|faults| faults.set_odds(Chance::ReadError, 300_000));
            |_| ()
        });
    }
}

#[test]
fn a_directory_without_a_topic_id_at_startup_keeps_the_journal() {
    check_failed_startup(1, |world| {
        let name = world.read_file("/data/t-1/partition.metadata").unwrap();
        world.remove_file("/data/t-1/partition.metadata").unwrap();
        world.remove_file("/data/t-1/ringlog.origin").unwrap();
        move |world| world.write_file("/data/t-1/partition.metadata", &name).unwrap()
    });
}

#[test]
fn a_file_of_a_newer_release_is_refused_and_the_journal_is_kept() {
    for path in ["/data/.ringlog/journal-0.rjnl", "/data/.ringlog/floor-merged.rckp", "/data/t-1/ringlog.compacted"] {
        let config = LogConfig { preallocate: true, segment_bytes: 1 << 20, ..small() };
        let (world, _rig, _) = warmed_up(1, &config, roomy(limits()), 3);
        world.crash();

        let original = world.read_file(path);
        let newer = match original.as_deref() {
            Ok(journal) if path.ends_with(".rjnl") => [&journal[..8], &[9], &journal[9..]].concat(),
            _ => engine::log::testing::sealed(2, Some(9), b"newer"),
        };
        world.write_file(path, &newer).unwrap();

        let refusal = Rig::try_boot(Box::new(world.restart()), Path::new(DATA), &config, limits()).err().expect(path);
        assert!(refusal.contains("unknown format version 9"), "{path}: {refusal}");
        assert!(world.read_file(path).unwrap() == newer && has_journal(&world), "{path}");

        world.kill();
        original.map_or_else(|_| world.remove_file(path), |bytes| world.write_file(path, &bytes)).unwrap();
        let mut rig = Rig::simulated(&world, &config, limits());
        for id in logs(&mut rig, &config) {
            assert_eq!(rig.set().offsets(id).end, 120, "{path}");
        }
    }
}

#[test]
fn a_log_can_be_truncated_after_its_journal_has_failed() {
    let config = LogConfig { preallocate: true, ..small() };
    let (world, mut rig, ids) = warmed_up(1, &config, roomy(quiet()), 1);
    assert!(has_journal(&world));
    world.faults(|faults| faults.fail_nth(OpKind::WriteV, 1, libc::EIO));
    rig.append(ids[0], 1, 300).unwrap();
    rig.pass(100);
    assert!(!has_journal(&world));
    rig.set().truncate_suffix(ids[1], 30);
    rig.until_event("the truncation", |event| matches!(event, StorageEvent::Truncated { end: 30, .. }));
    world.crash();
    let mut rig = Rig::simulated(&world, &config, limits());
    let ends: Vec<i64> = logs(&mut rig, &config).into_iter().map(|id| rig.set().offsets(id).end).collect();
    assert_eq!(ends, [41, 30, 40]);
}

#[test]
fn a_truncation_does_not_wait_for_a_journal_that_an_unwritable_log_keeps_full() {
    let config = LogConfig { preallocate: true, segment_bytes: 1 << 20, ..small() };
    let (world, mut rig, ids) = warmed_up(1, &config, journaling(quiet()), 1);
    // More logs than the journal has blocks.
    let others = Vec::from_iter((10..50).map(|n| rig.create_partition(&format!("t-{n}"), n, config.clone())));
    (0..3).for_each(|_| others.iter().for_each(|&id| rig.write(id, 1, 300)));
    rig.pass(100);
    rig.write(ids[0], 1, 300);
    // A large batch bypasses the journal.
    world.faults(|faults| faults.fail_nth(OpKind::WriteV, 1, libc::EIO));
    rig.append(ids[0], 1, 100_000).unwrap();
    rig.pass(100);
    assert!(rig.set().is_unwritable(ids[0]));

    (0..100).for_each(|_| rig.write(ids[1], 1, 300));
    rig.set().truncate_suffix(ids[1], 30);
    rig.pass(500);
    assert!(rig.has_truncated(), "appends have left the remaining room");

    for &id in &others {
        rig.set().truncate_suffix(id, 1);
        rig.pass(100);
        assert!(
            rig.set().is_unwritable(id) || rig.append(id, 1, 300).is_ok(),
            "it is truncated, or its owner is notified"
        );
    }
    assert!(rig.set().is_unwritable(others[39]));
}

#[test]
fn a_log_whose_deletion_is_interrupted_by_a_clean_shutdown_is_intact() {
    let config = LogConfig { preallocate: true, segment_bytes: 1 << 20, ..small() };
    let (world, mut rig, ids) = warmed_up(1, &config, roomy(limits()), 3);
    world.faults(|faults| faults.fail_nth(OpKind::List, 1, libc::EMFILE));
    rig.set().delete(ids[0]);
    rig.shutdown();
    let (mut rig, id) = Rig::simulated(&world, &config, limits()).with_log("t-0");
    assert_eq!((rig.set().offsets(id).end, rig.set().is_unwritable(id)), (120, false));
}

#[test]
fn a_clean_stop_leaves_no_journal() {
    on_every_driver(|driver, data| {
        let config = small();
        let mut rig = Rig::boot(driver(), data, &config, journaling(limits()));
        let ids = logs(&mut rig, &config);
        warm_up(&mut rig, &ids);
        rig.shutdown();
        let mut rig = Rig::boot(driver(), data, &config, limits());
        for id in logs(&mut rig, &config) {
            assert_eq!(rig.set().offsets(id).end, 40);
            rig.check_whole(id);
        }
        assert!(rig.reports.is_empty(), "{:?}", rig.reports);
        assert!(!data.join(".ringlog/journal-0.rjnl").exists());
    });
}

#[test]
fn a_power_cut_at_any_moment_keeps_durable_records_and_restores_no_removed_ones() {
    let mut used = 0;
    for seed in 0..16 {
        for turns in (150..450).step_by(27).chain([900]) {
            used += u32::from(run(seed, turns, LOGS, &journaling(hot()), SimWorld::crash));
        }
    }
    assert!(used > 50, "only {used} runs had a journal");
}

#[test]
fn a_kill_at_any_moment_keeps_durable_records_and_restores_no_removed_ones() {
    for seed in 100..104 {
        for turns in (150..400).step_by(31) {
            run(seed, turns, LOGS, &journaling(hot()), SimWorld::kill);
        }
    }
}
