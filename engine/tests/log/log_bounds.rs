//! The log start and end offsets when truncation, DeleteRecords, full disks and crashes coincide. If this breaks, an
//! acknowledged record ends up below the recovered log start offset, or after a hole.

use crate::rig::{Rig, limits, new_log, small, stored_batch, world};
use engine::io::sim::SimWorld;
use engine::log::{Durability, LogConfig, LogLimits, LogOffsets, StorageEvent};
use std::path::Path;

/// Deleted segments are recycled, and no periodic checkpoint interferes.
fn recycling() -> LogLimits {
    LogLimits { spare_rate_min: 0, checkpoint_ms: 60_000, ..limits() }
}

fn boot(world: &SimWorld, config: &LogConfig) -> Rig {
    Rig::simulated(world, config, recycling())
}

fn at(start: i64, end: i64) -> LogOffsets {
    LogOffsets { start, durable: end, end }
}

#[test]
fn the_log_start_does_not_advance_past_a_pending_truncation() {
    let (world, mut rig, id) = new_log(1, small(), recycling());
    rig.write_many(id, 20, 1, 4000);
    rig.append_many(id, 1, 1, 4000);
    rig.set().truncate_suffix(id, 9);
    rig.set().advance_log_start(id, 12);
    rig.until_truncated();
    assert_eq!(rig.set().offsets(id), at(9, 9));
    rig.write_many(id, 2, 1, 100);
    assert_eq!(rig.read_all(id), [(9, 9), (10, 10)]);
    rig.shutdown();
    let (mut rig, id) = boot(&world, &small()).with_log("t-0");
    assert_eq!(rig.set().offsets(id), at(9, 11));
}

#[test]
fn a_log_start_inside_a_truncated_batch_is_lowered_durably() {
    for seed in 0..8 {
        let (world, mut rig, id) = new_log(seed, small(), recycling());
        rig.write_many(id, 20, 3, 1000);
        rig.set().advance_log_start(id, 58);
        // The new log start offset is checkpointed.
        rig.pass(50);
        rig.set().truncate_suffix(id, 59);
        rig.until_truncated();
        assert_eq!(rig.set().offsets(id), at(57, 57));
        rig.write_many(id, 2, 1, 100);
        let (mut rig, id) = rig.restart_after(SimWorld::kill, &world).with_log("t-0");
        assert_eq!((rig.set().offsets(id), rig.reports.clone()), (at(57, 59), Vec::new()), "seed {seed}");
        assert_eq!(rig.read_all(id), [(57, 57), (58, 58)]);
    }
}

#[test]
fn an_interrupted_truncation_leaves_the_log_start_at_or_below_the_end() {
    for turns in 0..40 {
        let (world, mut rig, id) = new_log(turns, small(), recycling());
        rig.write_many(id, 20, 3, 1000);
        rig.set().advance_log_start(id, 58);
        rig.pass(50);
        rig.set().truncate_suffix(id, 59);
        rig.turns(turns);
        let (mut rig, id) = rig.restart_after(SimWorld::crash, &world).with_log("t-0");
        let end = rig.set().offsets(id).end;
        assert!(end == 57 || end == 60, "{turns} turns: {end} {:?}", rig.reports);
        rig.write(id, 1, 100);
        let (mut rig, id) = rig.restart_after(SimWorld::kill, &world).with_log("t-0");
        assert_eq!(rig.read_all(id).last(), Some(&(end, end)), "{turns} turns: {:?}", rig.reports);
    }
}

#[test]
fn segments_after_a_lost_tail_are_dropped_although_an_old_index_matches() {
    let (world, mut rig, id) = new_log(1, small(), recycling());
    rig.write_many(id, 10, 1, 1000);
    // The clean stop writes an index of the active segment.
    rig.shutdown();
    drop(boot(&world, &small()));
    let later = stored_batch(14, 1, 1000, 1000);
    world.write_file("/data/t-0/00000000000000000014.log", &later).unwrap();
    world.kill();
    let (mut rig, id) = boot(&world, &small()).with_log("t-0");
    assert_eq!(rig.set().offsets(id), at(0, 10), "{:?}", rig.reports);
    assert_eq!(rig.recovered["t-0"].1.len(), 10);
    rig.write_many(id, 2, 1, 100);
    rig.check_whole(id);
}

#[test]
fn segment_files_are_created_in_order() {
    let config = LogConfig { segment_bytes: 16 << 10, ..small() };
    for turns in 0..60 {
        let (world, mut rig, id) = new_log(turns, config.clone(), recycling());
        rig.write_many(id, 12, 1, 4000);
        rig.pass(50);
        rig.set().set_config(id, LogConfig { retention_bytes: 0, ..config.clone() });
        rig.until("retention", |rig| rig.set().offsets(id).start == 12);
        rig.set().set_config(id, config.clone());
        rig.pass(200);
        rig.append_many(id, 16, 1, 4000);
        rig.turns(turns);
        let durable = rig.set().offsets(id).durable;
        let (mut rig, id) = rig.restart_after(SimWorld::crash, &world).with_log("t-0");
        let offsets = rig.set().offsets(id);
        assert!(offsets.start == 12 && offsets.end >= durable, "{turns} turns: {offsets:?} {:?}", rig.reports);
        rig.check_whole(id);
    }
}

#[test]
fn batches_written_before_a_full_disk_are_durable_only_once_flushed() {
    for seed in 0..12 {
        let (world, mut rig, id) = new_log(seed, small(), recycling());
        rig.write(id, 1, 100);
        world.faults(|faults| faults.capacity = (200 << 10) + seed * 4096);
        while rig.append(id, 1, 3000).is_ok() {
            rig.turn();
        }
        rig.until_event("rejection", |event| matches!(event, StorageEvent::NonDurableDropped { .. }));
        let durable = rig.set().offsets(id).durable;
        world.crash();
        drop(rig);
        world.faults(|faults| faults.capacity = 64 << 20);
        let (mut rig, id) = boot(&world, &small()).with_log("t-0");
        let end = rig.set().offsets(id).end;
        assert!(end >= durable, "seed {seed}: durable {durable}, recovered {end} {:?}", rig.reports);
    }
}

#[test]
fn older_segments_are_still_sealed_after_a_truncation() {
    for seed in 0..12 {
        let (_world, mut rig, id) = new_log(seed, small(), recycling());
        rig.append_many(id, 20, 1, 4000);
        rig.set().truncate_suffix(id, 18);
        rig.until_truncated();
        rig.until_durable(id);
        rig.set().advance_log_start(id, 18);
        rig.pass(50);
        assert_eq!(rig.set().segments(id).len(), 1, "seed {seed}: the older segment is removed");
    }
}

#[test]
fn a_log_start_above_the_durable_offset_is_not_checkpointed() {
    let config = LogConfig { durability: Durability::None, ..small() };
    for seed in 0..12 {
        let (world, mut rig, id) = new_log(seed, config.clone(), recycling());
        rig.write_many(id, 10, 1, 1000);
        rig.set().advance_log_start(id, 9);
        rig.pass(50);
        let (mut rig, id) = rig.restart_after(SimWorld::crash, &world).with_log("t-0");
        rig.write(id, 1, 100);
        let end = rig.set().offsets(id).end;
        let (mut rig, id) = rig.restart_after(SimWorld::kill, &world).with_log("t-0");
        assert_eq!(rig.read_all(id).last(), Some(&(end - 1, end - 1)), "seed {seed}: {:?}", rig.reports);
    }
}

#[test]
fn retention_does_not_race_the_last_checkpoint_of_a_clean_shutdown() {
    for seed in 0..30 {
        let world = world(seed);
        world.faults(|faults| faults.disk_latency_ns = 100_000..20_000_000);
        let config = LogConfig { segment_bytes: 16 << 10, ..small() };
        let limits = LogLimits { retention_check_ms: 1 + seed % 15, ..limits() };
        let mut rig = Rig::simulated(&world, &config, limits);
        let id = rig.create("t-0", config.clone());
        rig.write_many(id, 40, 1, 4000);
        // Retention becomes due during the shutdown.
        let old = rig.io.wall().0 - 1000 + seed as i64;
        rig.set().set_config(id, LogConfig { retention_ms: old, ..config.clone() });
        let before = rig.set().offsets(id);
        rig.shutdown();
        let (mut rig, id) = boot(&world, &config).with_log("t-0");
        assert_eq!(rig.set().offsets(id), before, "seed {seed}");
        rig.check_whole(id);
    }
}

#[test]
fn recovery_keeps_an_idle_logs_preallocated_space_if_it_is_zeroed() {
    let segment = Path::new("/data/t-0/00000000000000000000.log");
    let (world, mut rig, mut id) = new_log(3, small(), limits());
    let len = || world.fs_list().into_iter().find(|(path, _)| path == segment).map(|(_, len)| len);
    let start = || Rig::simulated(&world, &small(), limits()).with_log("t-0");
    rig.write_many(id, 3, 1, 100);
    rig.pass(100);
    let reserved = len().unwrap();
    assert!(reserved > 8192, "{reserved} bytes are reserved");
    for end in 3..6 {
        world.kill();
        (rig, id) = start();
        assert_eq!((len(), rig.set().offsets(id)), (Some(reserved), at(0, end)), "nothing was truncated");
        rig.check_whole(id);
        rig.write(id, 1, 100);
        rig.pass(100);
    }
    // Foreign bytes there could be mistaken for the log's next batch.
    world.kill();
    world.flip_bit(segment, 8000, 3).unwrap();
    (rig, id) = start();
    assert_eq!(len(), Some(600), "it was truncated");
    rig.check_whole(id);
    // A segment that a clean shutdown has trimmed is truncated again before it grows, which clears its last block.
    rig.shutdown();
    (rig, id) = start();
    assert_eq!(len(), Some(600));
    rig.write(id, 1, 100);
    world.crash();
    (rig, id) = start();
    assert_eq!(rig.set().offsets(id), at(0, 7));
    rig.check_whole(id);
}
