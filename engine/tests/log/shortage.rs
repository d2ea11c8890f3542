//! Transient errors: running out of file descriptors, inodes, disk space or memory. The affected operation fails, other
//! logs are unaffected, and every log resumes without a restart. A failed flush is never transient, whatever its error
//! code.

use crate::rig::{DATA, Rig, has_journal, new_log, small, unscrubbed, verify, world};
use engine::internal::{AppendError, RetentionHold, Shortage};
use engine::io::sim::{OpKind, SimFaults, SimWorld};
use engine::log::{Durability, LogConfig, LogId, LogLimits, Read, ReadError, StorageEvent};
use libc::{EDQUOT, EMFILE, ENFILE, ENOMEM, ENOSPC};

const TRANSIENT_ERRORS: [i32; 5] = [ENOMEM, ENFILE, EMFILE, ENOSPC, EDQUOT];

fn boot(world: &SimWorld, limits: LogLimits) -> Rig {
    Rig::simulated(world, &small(), limits)
}

/// Creates a log with the partition number in its name, by which journal records are attributed.
fn create(rig: &mut Rig, name: &str, config: LogConfig) -> LogId {
    let partition = name.rsplit('-').next().and_then(|number| number.parse().ok());
    let id = rig.create_partition(name, partition.unwrap(), config);
    rig.logs.insert(name.to_owned(), id);
    id
}

/// Appends to various logs, also past segment ends. Appends may be rejected.
fn try_all(rig: &mut Rig, ids: &[LogId], rounds: usize) {
    for round in 0..rounds {
        for &id in ids {
            match rig.append(id, 1, 900 + round * 37 % 3000) {
                Ok(_) | Err(AppendError::Exhausted(_) | AppendError::Busy) => {}
                Err(refused) => panic!("{id:?} refuses permanently: {refused}; {:?}", rig.events),
            }
        }
        rig.turn();
    }
}

/// Checks that every log takes appends and is complete, and that none went offline.
fn everything_works(rig: &mut Rig, ids: &[LogId], case: &str) {
    // No segment is deleted during the read.
    ids.iter().for_each(|&id| rig.set().set_config(id, small()));
    rig.pass(5_000);
    for &id in ids {
        for _ in 0..90 {
            rig.append(id, 1, 1000).unwrap_or_else(|refused| panic!("{case}: {id:?}: {refused}; {:?}", rig.events));
            rig.turn();
        }
        rig.until_durable(id);
        rig.check_whole(id);
    }
    let unwritable = rig.events.iter().find(|event| matches!(event, StorageEvent::Unwritable { .. }));
    assert_eq!(unwritable, None, "{case}");
}

/// Every acknowledged record survives a power cut.
fn survives_a_crash(world: &SimWorld, mut rig: Rig, names: &[&str], case: &str) {
    let ids: Vec<LogId> = names.iter().map(|name| rig.logs[*name]).collect();
    let ends: Vec<i64> = ids.iter().map(|&id| rig.set().offsets(id).durable).collect();
    world.crash();
    drop(rig);
    let mut rig = boot(world, unscrubbed());
    for (name, end) in names.iter().zip(ends) {
        let id = rig.logs[*name];
        let found = rig.set().offsets(id);
        assert!(found.end >= end, "{case}: {name}: durable {end}, found {found:?} {:?}", rig.reports);
        rig.check_whole(id);
    }
}

#[test]
fn a_log_resumes_after_any_shortage_without_a_restart() {
    for code in TRANSIENT_ERRORS {
        for journal_flushes_min in [2, u32::MAX] {
            let case = format!("errno {code}, journal from {journal_flushes_min} flushes on");
            let world = world(code as u64);
            let mut rig = boot(&world, LogLimits { journal_flushes_min, journal_bytes: 128 << 10, ..unscrubbed() });
            let old = ["a-1", "b-2"].map(|name| create(&mut rig, name, small()));
            try_all(&mut rig, &old, 150);
            old.iter().for_each(|id| rig.until_durable(*id));
            world.faults(|faults| faults.short_of = code);
            let new = ["c-3", "d-4"].map(|name| create(&mut rig, name, small()));
            let all = [old, new].concat();
            try_all(&mut rig, &all, 100);
            rig.pass(3_000);
            assert!(matches!(rig.append(new[0], 1, 100), Err(AppendError::Exhausted(_))), "{case}");
            world.faults(|faults| faults.short_of = 0);
            everything_works(&mut rig, &all, &case);
            survives_a_crash(&world, rig, &["a-1", "b-2", "c-3", "d-4"], &case);
        }
    }
}

#[test]
fn any_single_operation_may_hit_a_shortage() {
    let kinds =
        [OpKind::Open, OpKind::Allocate, OpKind::Rename, OpKind::MakeDir, OpKind::SetLen, OpKind::Read, OpKind::List];
    for kind in kinds {
        for code in [EMFILE, ENOSPC, ENOMEM] {
            for nth in [1, 2, 3, 4, 6, 9, 13, 20] {
                let case = format!("{kind:?} number {nth} fails with errno {code}");
                let world = world(nth);
                let mut rig = boot(&world, LogLimits { spare_rate_min: 0, ..unscrubbed() });
                let config = LogConfig { retention_bytes: 100 << 10, ..small() };
                let ids = ["a-1", "b-2"].map(|name| create(&mut rig, name, config.clone()));
                world.faults(|faults| faults.fail_nth(kind, nth, code));
                try_all(&mut rig, &ids, 200);
                world.faults(|faults| *faults = SimFaults::default());
                everything_works(&mut rig, &ids, &case);
            }
        }
    }
}

/// A spare file is written while it is being renamed, and may be full before the rename fails.
#[test]
fn a_full_segment_whose_file_cannot_be_created_is_dropped() {
    for (kind, nth) in [OpKind::Open, OpKind::Rename].into_iter().flat_map(|kind| (1..=4).map(move |nth| (kind, nth))) {
        let (world, mut rig, id) = new_log(nth, small(), unscrubbed());
        let is_prepared = (0..1_000).any(|_| {
            rig.append(id, 1, 1000).unwrap();
            rig.pass(5);
            world.fs_list().iter().any(|(path, _)| path.extension().is_some_and(|suffix| suffix == "next"))
        });
        assert!(is_prepared, "a busy log has its next file ready");
        rig.pass(20);
        world.faults(|faults| faults.fail_nth(kind, nth, EMFILE));
        rig.append_many(id, small().segment_bytes as usize * 2 / 1000, 1, 1000);
        everything_works(&mut rig, &[id], &format!("{kind:?} number {nth}"));
    }
}

/// This holds for `ENOSPC` too: the data that the flush covered may be lost.
#[test]
fn a_failed_flush_is_not_transient() {
    for code in [ENOSPC, EDQUOT, ENOMEM] {
        let world = world(7);
        let mut rig = boot(&world, LogLimits { synced_writes: false, checkpoint_ms: 60_000, ..unscrubbed() });
        let (bad, good) = (create(&mut rig, "bad-1", small()), create(&mut rig, "good-2", small()));
        try_all(&mut rig, &[bad, good], 10);
        rig.until_durable(bad);
        rig.until_durable(good);
        let durable = rig.set().offsets(bad).durable;
        world.faults(|faults| faults.fail_nth(OpKind::SyncData, 1, code));
        rig.append(bad, 1, 5000).unwrap();
        rig.until_event("the log is unwritable", |event| matches!(event, StorageEvent::Unwritable { .. }));
        rig.pass(60_000);
        assert_eq!(rig.append(bad, 1, 100), Err(AppendError::Unwritable), "errno {code}: until a restart");
        assert_eq!(rig.set().offsets(bad).durable, durable);
        rig.write(good, 1, 100);
        world.kill();
        drop(rig);
        let (mut rig, bad) = boot(&world, unscrubbed()).with_log("bad-1");
        assert!(rig.set().offsets(bad).end >= durable);
        rig.write(bad, 1, 100);
        rig.check_whole(bad);
    }
}

/// ext3, NFS before 4.2, many file systems in user space.
#[test]
fn a_file_system_without_fallocate_works() {
    let world = world(5);
    world.faults(|faults| faults.is_without_allocate = true);
    let mut rig = boot(&world, LogLimits { journal_flushes_min: 2, journal_bytes: 128 << 10, ..unscrubbed() });
    let ids = ["a-1", "b-2"].map(|name| create(&mut rig, name, small()));
    try_all(&mut rig, &ids, 200);
    ids.iter().for_each(|id| rig.until_durable(*id));
    assert!(!has_journal(&world), "filling segments behind it could meet a full disk");
    // No space is preallocated, so it is the writes that find the disk full.
    world.faults(|faults| faults.fail_nth(OpKind::WriteV, 1, ENOSPC));
    try_all(&mut rig, &ids, 20);
    everything_works(&mut rig, &ids, "no allocate");
    survives_a_crash(&world, rig, &["a-1", "b-2"], "no allocate");
}

fn spares(world: &SimWorld) -> usize {
    let files = world.fs_list();
    files.iter().filter(|(path, _)| path.starts_with("/data/.ringlog/spare")).count()
}

/// Retention deletes many segments of many busy logs at once. A few files are recycled, and the others are removed.
#[test]
fn retention_frees_disk_space() {
    let world = world(6);
    let mut rig = boot(&world, LogLimits { spare_rate_min: 0, idle_ms: 2_000, ..unscrubbed() });
    let names: Vec<String> = (0..12).map(|n| format!("t-{n}")).collect();
    let ids: Vec<LogId> = (0..12).map(|n| rig.create_partition(&names[n as usize], n, small())).collect();
    try_all(&mut rig, &ids, 400);
    ids.iter().for_each(|id| rig.until_durable(*id));
    let before = world.used_bytes();
    ids.iter().for_each(|id| rig.set().set_config(*id, LogConfig { retention_bytes: 64 << 10, ..small() }));
    rig.pass(400);
    // Eight recycled files for all logs, plus each log's spare file for its next segment.
    let kept = spares(&world);
    assert!((1..=8 + ids.len()).contains(&kept), "{kept} files wait for later segments");
    assert!(world.used_bytes() < before / 3, "{} of {before} bytes are still there", world.used_bytes());
    rig.pass(10_000);
    assert_eq!(spares(&world), 0, "idle logs need none");
    everything_works(&mut rig, &ids, "after retention");
}

#[test]
fn offsets_continue_after_retention_has_emptied_a_log_on_a_full_disk() {
    let (world, mut rig, id) = new_log(1, small(), LogLimits { retention_check_ms: 100, ..unscrubbed() });
    rig.write(id, 22, 3000);
    world.faults(|faults| faults.short_of = ENOSPC);
    rig.set().set_config(id, LogConfig { retention_ms: 0, ..small() });
    rig.pass(3_000);
    assert_eq!(rig.set().offsets(id).start, 22);
    world.kill();
    world.faults(SimFaults::end_all);
    let (mut rig, id) = boot(&world, unscrubbed()).with_log("t-0");
    assert_eq!(rig.set().offsets(id).end, 22);
}

#[test]
fn the_last_segment_is_deleted_from_a_disk_without_a_free_byte() {
    let (world, mut rig, id) = new_log(1, small(), LogLimits { retention_check_ms: 100, ..unscrubbed() });
    rig.write(id, 22, 3000);
    world.write_file("/data/.ringlog/reserve", &[1; 256 << 10]).unwrap();
    rig.pass(5_000);
    // Another program takes whatever the segment's trimming frees.
    let capacity = world.used_bytes() - (64 << 10);
    world.faults(|faults| faults.capacity = capacity);

    rig.set().set_config(id, LogConfig { retention_ms: 0, ..small() });
    rig.until("the reserve's release", |_| world.read_file("/data/.ringlog/reserve").is_err());
    rig.pass(200);
    assert!(world.read_file("/data/t-0/00000000000000000000.log").is_err(), "{:?}", world.fs_list());
    world.crash();
    let (mut rig, id) = boot(&world, unscrubbed()).with_log("t-0");
    assert_eq!(rig.set().offsets(id).end, 22);
}

#[test]
fn a_clean_shutdown_during_a_shortage_keeps_the_log_start_offset() {
    let (world, mut rig, id) = new_log(1, LogConfig { durability: Durability::None, ..small() }, unscrubbed());
    rig.write_many(id, 10, 1, 1000);
    world.faults(|faults| faults.short_of = ENOSPC);
    try_all(&mut rig, &[id], 100);
    assert_eq!(rig.append(id, 1, 100), Err(AppendError::Exhausted(Shortage::DiskSpace)));

    let end = rig.set().offsets(id).durable;
    rig.set().advance_log_start(id, end - 1);
    world.faults(SimFaults::end_all);
    rig.shutdown();
    world.crash();
    let (mut rig, id) = boot(&world, unscrubbed()).with_log("t-0");
    let found = rig.set().offsets(id);
    assert_eq!((found.start, found.end), (end - 1, end));
}

/// A tiered log on a full disk, whose first segment is uploaded and whose snapshot is not written yet. Also returns
/// that segment's end offset.
fn tiered_log_on_a_full_disk(is_suspended: bool) -> (SimWorld, Rig, LogId, i64) {
    let config = LogConfig { durability: Durability::None, retention_bytes: 1, ..small() };
    let (world, mut rig, id) = new_log(1, config, LogLimits { retention_check_ms: 100, ..unscrubbed() });
    rig.set().set_retention_hold(id, RetentionHold::Upload, 0);
    while rig.set().describe_segments(id).len() < 2 {
        rig.write(id, 1, 4000);
    }
    rig.write_many(id, 3, 1, 4000);
    world.write_file("/data/.ringlog/reserve", &[1; 256 << 10]).unwrap();
    rig.pass(200);

    world.faults(|faults| faults.short_of = ENOSPC);
    if is_suspended {
        try_all(&mut rig, &[id], 100);
        rig.pass(2_000);
        assert_eq!(rig.append(id, 1, 100), Err(AppendError::Exhausted(Shortage::DiskSpace)));
    }

    let (uploaded_end, durable) = (rig.set().describe_segments(id)[0].end, rig.set().offsets(id).durable);
    rig.set().write_snapshot(id, durable, b"state".to_vec());
    rig.set().set_retention_hold(id, RetentionHold::Upload, uploaded_end);
    (world, rig, id, uploaded_end)
}

/// Otherwise a crash loses the producer state, and a retried batch is stored twice.
#[test]
fn local_retention_waits_for_the_snapshot_during_a_shortage() {
    for is_suspended in [false, true] {
        let (world, mut rig, id, uploaded_end) = tiered_log_on_a_full_disk(is_suspended);
        rig.pass(3_000);
        assert_eq!(rig.set().offsets(id).start, 0, "suspended: {is_suspended}");

        world.faults(SimFaults::end_all);
        rig.pass(3_000);
        assert_eq!(rig.set().offsets(id).start, uploaded_end, "suspended: {is_suspended}");
    }
}

#[test]
fn the_snapshot_that_local_retention_waits_for_is_written_on_a_full_disk() {
    let (world, mut rig, id, uploaded_end) = tiered_log_on_a_full_disk(true);
    let capacity = world.used_bytes() - (64 << 10);
    world.faults(|faults| (faults.short_of, faults.capacity) = (0, capacity));
    rig.pass(5_000);
    assert_eq!(rig.set().offsets(id).start, uploaded_end);

    let durable = rig.set().offsets(id).durable;
    world.faults(SimFaults::end_all);
    let rig = rig.restart_after(SimWorld::kill, &world);
    assert_eq!(rig.recovered["t-0"].0, Some((durable, b"state".to_vec())));
}

/// A disk without space even for a checkpoint.
#[test]
fn retention_makes_room_on_a_full_disk() {
    let world = world(8);
    let mut rig = boot(&world, unscrubbed());
    let (old, new) = (create(&mut rig, "old-1", small()), create(&mut rig, "new-2", small()));
    try_all(&mut rig, &[old], 1500);
    rig.until_durable(old);
    rig.pass(200);
    let release = rig.set().release_space(DATA.as_ref(), 1_000);
    rig.run(release);
    let used = world.used_bytes();
    world.faults(|faults| faults.capacity = used);
    try_all(&mut rig, &[new], 5);
    rig.pass(2_000);
    assert_eq!(rig.append(new, 1, 100), Err(AppendError::Exhausted(Shortage::DiskSpace)));
    rig.set().set_config(old, LogConfig { retention_bytes: 64 << 10, ..small() });
    rig.until_event("appends to resume", |event| *event == StorageEvent::AppendsResumed { id: new });
    everything_works(&mut rig, &[new], "after retention");
    survives_a_crash(&world, rig, &["old-1", "new-2"], "full disk");
}

#[test]
fn a_disk_read_waits_for_a_file_descriptor() {
    let (world, mut rig, id) = new_log(1, small(), unscrubbed());
    rig.write_many(id, 100, 1, 1000);
    rig.pass(1_000);
    let (mut rig, id) = rig.restart_after(SimWorld::kill, &world).with_log("t-0");

    world.faults(|faults| faults.short_of = EMFILE);
    let Read::Disk(plan) = rig.set().read(id, 0, 1000, i64::MAX, true) else { panic!("nothing is in memory") };
    let read = rig.set().read_disk(plan);
    let result = rig.io.spawn_for_result(read);
    rig.pass(500);
    world.faults(SimFaults::end_all);
    rig.until("the read", |_| result.borrow().is_some());
    assert_eq!(verify(&result.take().unwrap().unwrap()), [(0, 0)]);

    world.faults(|faults| faults.short_of = EMFILE);
    assert!(rig.fetch(id, 99, 1000).is_err(), "it does not wait for ever");
}

/// A full disk truncates the log of a leader, whose uploads would skip the offsets of an empty read.
#[test]
fn a_read_during_a_truncation_does_not_report_a_gap() {
    let (_world, mut rig, id) = new_log(1, small(), unscrubbed());
    rig.write_many(id, 3, 1, 100);

    rig.set().truncate_suffix(id, 2);
    rig.until("a read that must wait", |rig| match rig.set().read(id, 0, 1000, 2, true) {
        Read::Disk(plan) => plan.awaits_truncation(),
        Read::Bytes(_) => false,
        Read::End | Read::OutOfRange => panic!("the remaining batches are hidden"),
    });
    assert!(matches!(rig.fetch(id, 0, 1000), Err(ReadError::STALE_PLAN)));

    rig.until_truncated();
    assert_eq!(rig.read_all(id), [(0, 0), (1, 1)]);
}
