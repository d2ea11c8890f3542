//! Failing I/O operations. A later success must never hide a failed write or flush. A full disk must lose no
//! acknowledged record, affect no other log, and be transient.

use crate::rig::{Rig, limits, new_log, small, unscrubbed, world};
use engine::internal::{AppendError, Shortage};
use engine::io::sim::{OpKind, SimFaults, SimWorld};
use engine::log::{Durability, LogConfig, LogId, LogLimits, StorageEvent};
use libc::{EIO, ENOSPC};

fn boot(world: &SimWorld) -> Rig {
    Rig::simulated(world, &small(), unscrubbed())
}

/// Appends until the log rejects a batch, or `appends` times.
fn fill(rig: &mut Rig, id: LogId, appends: usize) -> Option<AppendError> {
    for n in 0..appends {
        if let Err(refused) = rig.append(id, 1, 700 + n % 3000) {
            return Some(refused);
        }
        rig.turn();
    }
    None
}

#[test]
fn the_nth_op_fails_and_nothing_durable_is_lost() {
    for kind in [OpKind::WriteV, OpKind::SyncData, OpKind::Open, OpKind::SetLen, OpKind::SyncDir, OpKind::Rename] {
        for nth in [1, 2, 3, 5, 9, 17] {
            let world = world(nth);
            let mut rig = boot(&world);
            let (bad, good) = (rig.create("bad-0", small()), rig.create("good-0", small()));
            world.faults(|faults| faults.fail_nth(kind, nth, EIO));
            fill(&mut rig, bad, 150);
            rig.pass(100);
            let acknowledged = rig.set().offsets(bad).durable;
            let unwritable = rig.events.iter().any(|event| matches!(event, StorageEvent::Unwritable { .. }));
            if unwritable {
                assert_eq!(rig.append(bad, 1, 100), Err(AppendError::Unwritable), "{kind:?} {nth}");
            }
            // A fault that has not been injected by now must not hit the other log.
            world.faults(|faults| *faults = SimFaults::default());
            rig.write(good, 1, 100);
            let mut rig = rig.restart_after(SimWorld::crash, &world);
            let after = rig.logs.get("bad-0").map_or(0, |&id| rig.set.as_ref().unwrap().offsets(id).end);
            assert!(
                after >= acknowledged,
                "{kind:?} {nth}: durable {acknowledged}, recovered {after} {:?}",
                rig.reports
            );
            if let Some(&id) = rig.logs.get("bad-0") {
                rig.check_whole(id);
                rig.write(id, 1, 100);
            }
        }
    }
}

#[test]
fn after_a_failed_flush_reads_stop_at_the_durable_offset() {
    for (synced_writes, kind) in [(false, OpKind::SyncData), (true, OpKind::WriteV)] {
        let (world, mut rig, id) = new_log(1, small(), LogLimits { synced_writes, ..unscrubbed() });
        fill(&mut rig, id, 20);
        rig.until_durable(id);
        let durable = rig.set().offsets(id).durable;
        world.faults(|faults| faults.fail_nth(kind, 1, EIO));
        rig.append(id, 1, 5000).unwrap();
        rig.until_event("the log is unwritable", |event| matches!(event, StorageEvent::Unwritable { .. }));
        rig.pass(100);
        assert_eq!(rig.set().offsets(id).durable, durable);
        assert_eq!(rig.read_all(id).last(), Some(&(durable - 1, durable - 1)));
        assert_eq!(rig.append(id, 1, 100), Err(AppendError::Unwritable));
    }
}

#[test]
fn a_log_resumes_after_a_full_disk_without_a_restart() {
    for seed in 0..8 {
        let world = world(seed);
        let mut rig = boot(&world);
        let (a, b) = (rig.create("a-0", small()), rig.create("b-0", small()));
        rig.write(b, 1, 100);
        world.faults(|faults| faults.capacity = (300 << 10) + seed * 4096);
        let refused = fill(&mut rig, a, 2000);
        assert_eq!(refused, Some(AppendError::Exhausted(Shortage::DiskSpace)));
        rig.until_event("rejection", |event| matches!(event, StorageEvent::NonDurableDropped { .. }));
        rig.until_durable(a);
        let offsets = rig.set().offsets(a);
        assert!(rig.events.contains(&StorageEvent::NonDurableDropped {
            id: a,
            from: offsets.end,
            shortage: Shortage::DiskSpace
        }));
        rig.check_whole(a);
        // The other log can still use the space that it has preallocated.
        rig.write(b, 1, 100);
        rig.pass(3000);
        assert_eq!(rig.append(a, 1, 100), Err(AppendError::Exhausted(Shortage::DiskSpace)), "still full");
        world.faults(|faults| faults.capacity = 64 << 20);
        rig.until_event("appends to resume", |event| *event == StorageEvent::AppendsResumed { id: a });
        assert_eq!(fill(&mut rig, a, 100), None);
        rig.until_durable(a);
        rig.check_whole(a);
        let end = rig.set().offsets(a).end;
        let (mut rig, a) = rig.restart_after(SimWorld::crash, &world).with_log("a-0");
        assert_eq!(rig.set().offsets(a).end, end, "seed {seed}: {:?}", rig.reports);
        rig.check_whole(a);
    }
}

#[test]
fn a_log_that_filled_the_disk_can_be_emptied() {
    for seed in 0..16 {
        let (world, mut rig, id) = new_log(seed, small(), unscrubbed());
        world.faults(|faults| faults.capacity = (2 << 20) + seed * 4096);
        assert_eq!(fill(&mut rig, id, 4000), Some(AppendError::Exhausted(Shortage::DiskSpace)));
        rig.until_event("rejection", |event| matches!(event, StorageEvent::NonDurableDropped { .. }));

        rig.set().truncate_fully_and_start_at(id, 9000).unwrap();
        rig.until_event("the reset", |event| *event == StorageEvent::Truncated { id, end: 9000 });
        assert_eq!(fill(&mut rig, id, 100), None, "seed {seed}");
        rig.until_durable(id);
        rig.check_whole(id);
    }
}

#[test]
fn a_log_can_be_emptied_on_a_disk_that_others_have_filled() {
    let (world, mut rig, id) = new_log(1, small(), unscrubbed());
    assert_eq!(fill(&mut rig, id, 400), None);
    rig.pass_and_finish(300);
    let used = world.used_bytes();
    world.faults(|faults| faults.capacity = used);

    rig.set().truncate_fully_and_start_at(id, 9000).unwrap();
    rig.until_event("the reset", |event| *event == StorageEvent::Truncated { id, end: 9000 });
    assert_eq!(fill(&mut rig, id, 100), None);
    rig.until_durable(id);
    rig.check_whole(id);
}

#[test]
fn one_retention_check_frees_an_expired_active_segment() {
    let limits = LogLimits { retention_check_ms: 10_000, ..unscrubbed() };
    let (_world, mut rig, id) = new_log(1, LogConfig { retention_ms: 1000, ..small() }, limits);
    rig.append_at(id, 1, 2000, 5).unwrap();
    rig.until_durable(id);

    rig.until("retention", |rig| rig.set().offsets(id).start == 1);
    rig.pass(1_000);
    assert_eq!(rig.set().size_bytes(id), 0);
    assert_eq!(rig.set().segments(id).len(), 1);
}

#[test]
fn a_write_that_finds_no_space_is_a_full_disk_too() {
    let (world, mut rig, id) = new_log(3, LogConfig { durability: Durability::None, ..small() }, unscrubbed());
    fill(&mut rig, id, 30);
    rig.until_durable(id);
    let durable = rig.set().offsets(id).durable;
    world.faults(|faults| faults.fail_nth(OpKind::WriteV, 1, ENOSPC));
    fill(&mut rig, id, 10);
    rig.until_event("appends to resume", |event| matches!(event, StorageEvent::AppendsResumed { .. }));
    assert!(rig.set().offsets(id).end >= durable);
    assert_eq!(fill(&mut rig, id, 30), None);
    rig.until_durable(id);
    rig.check_whole(id);
}

#[test]
fn memory_is_bounded_while_the_disk_is_slow() {
    let world = world(4);
    world.faults(|faults| faults.disk_latency_ns = 50_000_000..60_000_000);
    let little = LogLimits { unwritten_bytes_max: 256 << 10, tail_cache_bytes: 64 << 10, ..limits() };
    let mut rig = Rig::simulated(&world, &small(), little);
    let id = rig.create("t-0", small());
    let refused = (0..1000).find_map(|_| rig.append(id, 1, 2000).err());
    assert_eq!(refused, Some(AppendError::Busy));
    assert!(rig.set().tail_cache_bytes() < 600 << 10, "{} bytes held", rig.set().tail_cache_bytes());
    rig.until_durable(id);
    rig.write(id, 1, 100);
    rig.check_whole(id);
}

#[test]
fn a_deleted_log_frees_its_name_after_a_transient_error() {
    let (world, mut rig, id) = new_log(1, small(), unscrubbed());
    rig.write(id, 1, 5000);
    rig.pass(5000);
    world.faults(|faults| faults.fail_nth(OpKind::Rename, 1, EIO));
    rig.set().delete(id);
    rig.until_event("the rename", |event| *event == StorageEvent::DirRenamed { id });
}

/// A log whose only batch was acknowledged from the page cache. The flush after its change to `durability=fsync` has
/// failed, and a checkpoint has followed.
fn fail_to_flush_the_page_cache(seed: u64) -> (SimWorld, Rig) {
    let config = LogConfig { durability: Durability::None, ..small() };
    let (world, mut rig, id) = new_log(seed, config, LogLimits { idle_ms: 60_000, ..unscrubbed() });
    rig.write(id, 1, 5000);
    rig.pass_and_finish(100);

    world.faults(|faults| faults.fail_nth(OpKind::SyncData, 1, EIO));
    rig.set().set_config(id, small());
    rig.until_event("the log is unwritable", |event| matches!(event, StorageEvent::Unwritable { .. }));

    let other = rig.create_partition("t-1", 1, small());
    rig.write(other, 1, 100);
    rig.pass_and_finish(100);
    (world, rig)
}

#[test]
fn a_change_of_durability_does_not_checkpoint_unflushed_batches() {
    for seed in 0..16 {
        let (world, rig) = fail_to_flush_the_page_cache(seed);
        let (mut rig, id) = rig.restart_after(SimWorld::crash, &world).with_log("t-0");
        rig.write(id, 1, 100);
        rig.check_whole(id);
    }
}

#[test]
fn batches_that_are_recovered_after_a_failed_flush_survive_a_power_cut() {
    for seed in 0..16 {
        let (world, rig) = fail_to_flush_the_page_cache(seed);
        let (mut rig, id) = rig.restart_after(SimWorld::kill, &world).with_log("t-0");
        let end = rig.set().offsets(id).end;

        let (mut rig, id) = rig.restart_after(SimWorld::crash, &world).with_log("t-0");
        assert_eq!(rig.set().offsets(id).end, end, "seed {seed}: {:?}", rig.reports);
        rig.check_whole(id);
    }
}
