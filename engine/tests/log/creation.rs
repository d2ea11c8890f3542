//! The creation of logs and segments in the journal. If these break, a first write waits for its directory's flushes again, or a crash
//! loses a new log, or brings back one that was removed.

use crate::recorder::quiet;
use crate::rig::{DATA, Rig, block_on, has_journal, new_log, recover_all, small, world};
use engine::internal::recover_each;
use engine::io::sim::{OpKind, SimWorld};
use engine::log::{Durability, LogConfig, LogId, LogLimits, ShutdownError, StorageEvent, scan_data_dir};
use std::path::Path;

const JOURNAL: &str = "/data/.ringlog/journal-0.rjnl";

fn limits() -> LogLimits {
    LogLimits { journal_flushes_min: 2, journal_bytes: 4 << 20, idle_ms: 600_000, ..quiet() }
}

/// Writes to the log `t-0` until the journal is in use.
fn warm_up(rig: &mut Rig) -> LogId {
    let id = rig.find_or_create(0, &small());
    while rig.set().flush_stats().journaled == 0 {
        rig.write(id, 1, 100);
    }
    id
}

fn warmed_up(seed: u64) -> (SimWorld, Rig, LogId) {
    let world = world(seed);
    let mut rig = Rig::simulated(&world, &small(), limits());
    let id = warm_up(&mut rig);
    (world, rig, id)
}

fn is_named(world: &SimWorld, partition: i32) -> bool {
    world.read_file(format!("/data/t-{partition}/partition.metadata")).is_ok()
}

fn assert_recovered(rig: &mut Rig, dir_name: &str, end: i64) {
    let id = *rig.logs.get(dir_name).unwrap_or_else(|| panic!("{dir_name} is gone"));
    assert_eq!((rig.set().offsets(id).end, rig.set().is_unwritable(id)), (end, false), "{dir_name}: {:?}", rig.reports);
    rig.check_whole(id);
}

/// A process that has just acknowledged the first record of the logs `t-1` to `t-100`.
fn after_first_writes(seed: u64) -> (SimWorld, Rig) {
    let (world, mut rig, _) = warmed_up(seed);
    let ids = Vec::from_iter((1..=100).map(|partition| rig.find_or_create(partition, &small())));
    ids.iter().for_each(|id| rig.append_many(*id, 1, 1, 300));
    ids.iter().for_each(|id| rig.until_durable(*id));
    (world, rig)
}

#[test]
fn a_first_write_does_not_wait_for_its_directory_and_survives_a_crash() {
    for (seed, end) in (0..6).zip([SimWorld::crash, SimWorld::kill].into_iter().cycle()) {
        let (world, rig) = after_first_writes(seed);
        let named = (1..=100).filter(|partition| is_named(&world, *partition)).count();
        assert!(named < 70, "{named} logs had their names already");

        // The second crash shows that the replay has flushed what it created or found.
        let mut rig = rig.restart_after(end, &world).restart_after(SimWorld::crash, &world);
        (1..=100).for_each(|partition| assert_recovered(&mut rig, &format!("t-{partition}"), 1));
    }
}

#[test]
fn a_crash_during_the_replay_loses_no_new_log() {
    let (world, rig) = after_first_writes(1);
    world.crash();
    drop(rig);
    for turns in (10..200).step_by(13) {
        let io = engine::shard::Io::new(Box::new(world.restart()));
        let _ = block_on(&io, turns, recover_all(io.clone(), DATA.into()));
        world.crash();
        io.abandon_tasks();
    }

    let mut rig = Rig::simulated(&world, &small(), limits());
    (1..=100).for_each(|partition| assert_recovered(&mut rig, &format!("t-{partition}"), 1));
}

#[test]
fn startup_retries_when_it_runs_out_of_file_descriptors() {
    // The first few files are opened one at a time.
    for nth in (20..1500).step_by(97) {
        let (world, rig) = after_first_writes(1);
        world.crash();
        drop(rig);

        let io = engine::shard::Io::new(Box::new(world.restart()));
        world.faults(|faults| faults.fail_nth(OpKind::Open, nth, libc::EMFILE));
        let start = |io: engine::shard::Io| async move {
            let found = scan_data_dir(&io, Path::new(DATA)).await.map_err(|error| error.to_string())?;
            let logs = recover_each(&io, 32, &found.logs).await;
            Ok(found.logs.iter().zip(logs).filter(|(found, log)| found.uid.is_some() && log.is_ok()).count())
        };
        assert_eq!(block_on(&io, 200_000, start(io.clone())), Ok(101), "open {nth}");
    }
}

#[test]
fn a_repeated_recovery_still_reports_that_it_truncated_the_log() {
    for (kind, nth) in [OpKind::Open, OpKind::SyncDir].into_iter().flat_map(|kind| (1..8).map(move |nth| (kind, nth))) {
        let (world, mut rig, id) = new_log(1, small(), quiet());
        rig.write_many(id, 2, 1, 300);
        world.crash();
        drop(rig);
        let segment = "/data/t-0/00000000000000000000.log";
        let mut bytes = world.read_file(segment).unwrap();
        bytes[500] ^= 1;
        world.write_file(segment, &bytes).unwrap();

        let io = engine::shard::Io::new(Box::new(world.restart()));
        let scan = |io: engine::shard::Io| async move { Ok(scan_data_dir(&io, Path::new(DATA)).await.unwrap()) };
        let found = block_on(&io, 10_000, scan(io.clone())).unwrap();
        world.faults(|faults| faults.fail_nth(kind, nth, libc::EMFILE));
        let open =
            |io: engine::shard::Io| async move { Ok(recover_each(&io, 1, &found.logs).await.remove(0).unwrap()) };
        assert!(block_on(&io, 10_000, open(io.clone())).unwrap().was_truncated(), "{kind:?} {nth}");
    }
}

#[test]
fn shutdown_retries_when_it_runs_out_of_file_descriptors() {
    for nth in 1..10 {
        let (world, mut rig, _) = new_log(1, small(), quiet());
        for partition in 1..=5 {
            let id = rig.find_or_create(partition, &small());
            rig.write(id, 1, 300);
        }
        world.faults(|faults| faults.fail_nth(OpKind::Open, nth, libc::EMFILE));
        rig.shutdown();
    }
}

#[test]
fn shutdown_does_not_wait_for_space_to_finish_creating_a_log() {
    let (world, mut rig) = after_first_writes(1);
    world.faults(|faults| faults.fail_nth(OpKind::Rename, 1, libc::ENOSPC));
    let deadline = rig.io.now().plus_millis(10_000);
    assert!(matches!(rig.set.take().unwrap().shutdown(deadline, |_| {}), Err(ShutdownError::Fenced)));

    let mut rig = rig.restart_after(SimWorld::crash, &world);
    (1..=100).for_each(|partition| assert_recovered(&mut rig, &format!("t-{partition}"), 1));
}

#[test]
fn a_log_that_cannot_write_its_identity_leaves_no_directory() {
    let (world, mut rig, _) = warmed_up(1);
    world.faults(|faults| (1..=2).for_each(|nth| faults.fail_nth(OpKind::WriteV, nth, libc::ENOSPC)));
    let id = rig.find_or_create(1, &small());
    rig.append(id, 1, 300).unwrap();
    rig.until_event("the refusal", |event| matches!(event, StorageEvent::NonDurableDropped { .. }));
    assert!(!world.fs_list().iter().any(|(path, _)| path.starts_with("/data/t-1")));
}

#[test]
fn a_clean_shutdown_finishes_creating_every_new_log() {
    let (world, rig) = after_first_writes(1);
    rig.shutdown();
    assert!(!has_journal(&world) && (1..=100).all(|partition| is_named(&world, partition)));

    world.crash();
    let mut rig = Rig::simulated(&world, &small(), limits());
    (1..=100).for_each(|partition| assert_recovered(&mut rig, &format!("t-{partition}"), 1));
}

#[test]
fn the_first_batch_of_a_rolled_log_goes_to_the_journal() {
    for seed in 0..20 {
        let (world, mut rig, id) = warmed_up(seed);
        let to_segment = rig.set().flush_stats().to_segment;
        while rig.set().segments(id).len() < 2 {
            rig.write(id, 1, 3000);
        }
        assert_eq!(rig.set().flush_stats().to_segment, to_segment);

        let end = rig.set().offsets(id).end;
        assert_recovered(&mut rig.restart_after(SimWorld::crash, &world), "t-0", end);
    }
}

#[test]
fn a_journal_in_the_format_of_older_releases_takes_no_creation() {
    for is_allowed in [false, true] {
        let world = world(1);
        let mut rig = Rig::simulated(&world, &small(), limits());
        rig.set().allow_journaled_creation(is_allowed);
        warm_up(&mut rig);
        // The format belongs to the file.
        rig.set().allow_journaled_creation(true);

        let (id, to_segment) = (rig.find_or_create(1, &small()), rig.set().flush_stats().to_segment);
        rig.write(id, 1, 300);
        assert_eq!(rig.set().flush_stats().to_segment - to_segment, u64::from(!is_allowed));
        let older_releases_read_it = world.read_file(JOURNAL).unwrap().len().is_multiple_of(32 << 10);
        assert_eq!(older_releases_read_it, !is_allowed);
    }
}

#[test]
fn a_deleted_log_does_not_come_back() {
    for seed in 0..20 {
        let (world, mut rig, _) = warmed_up(seed);
        let id = rig.find_or_create(1, &small());
        rig.write(id, 1, 300);
        rig.set().delete(id);
        rig.until_event("the rename", |event| matches!(event, StorageEvent::DirRenamed { .. }));
        assert!(!rig.restart_after(SimWorld::crash, &world).logs.contains_key("t-1"), "seed {seed}");
    }
}

#[test]
fn deleting_new_logs_waits_neither_for_their_creation_nor_for_journal_space() {
    let (world, limits) = (world(1), LogLimits { journal_bytes: 128 << 10, ..limits() });
    let mut rig = Rig::simulated(&world, &small(), limits);
    warm_up(&mut rig);
    let ids = Vec::from_iter((1..=100).map(|partition| rig.find_or_create(partition, &small())));
    ids.iter().for_each(|id| rig.append_many(*id, 1, 1, 3000));
    rig.until("a full journal", |rig| rig.set().flush_stats().journaled >= 40);

    ids.iter().for_each(|id| rig.set().delete(*id));
    rig.until("all have left", |rig| {
        rig.events.iter().filter(|it| matches!(it, StorageEvent::DirRenamed { .. })).count() == 100
    });
    assert_eq!(Vec::from_iter(rig.restart_after(SimWorld::kill, &world).logs.keys()), ["t-0"]);
}

#[test]
fn a_segment_that_was_rolled_without_a_flush_holds_back_the_next_once_flushes_are_required() {
    for seed in 0..40 {
        let (world, mut rig, _) = warmed_up(seed);
        let id = rig.find_or_create(1, &LogConfig { durability: Durability::None, ..small() });
        rig.write(id, 1, 64_000);
        rig.set().set_config(id, small());
        rig.write(id, 1, 3000);
        assert_recovered(&mut rig.restart_after(SimWorld::crash, &world), "t-1", 2);
    }
}

#[test]
fn a_lost_segment_is_not_replaced_by_the_part_that_the_journal_has() {
    let (world, mut rig, _) = warmed_up(1);
    let id = rig.find_or_create(1, &small());
    rig.write(id, 1, 300);
    rig.set().set_config(id, LogConfig { segment_bytes: 1 << 20, ..small() });
    rig.write(id, 1, 200_000);

    world.crash();
    drop(rig);
    let segment = "/data/t-1/00000000000000000000.log";
    world.remove_file(segment).unwrap();
    let _rig = Rig::simulated(&world, &small(), limits());
    assert!(world.read_file(segment).is_err());
}

#[test]
fn an_acknowledged_first_batch_survives_any_failure_to_create_its_log() {
    let faults = [
        (OpKind::Open, libc::EMFILE),
        (OpKind::Rename, libc::ENOSPC),
        (OpKind::Rename, libc::EIO),
        (OpKind::SyncData, libc::EIO),
        (OpKind::SyncDir, libc::EIO),
        (OpKind::WriteV, libc::EIO),
    ];
    for ((kind, errno), nth) in faults.into_iter().flat_map(|fault| (1..=3).map(move |nth| (fault, nth))) {
        let (world, mut rig, _) = warmed_up(nth);
        let id = rig.find_or_create(1, &small());
        let journaled = rig.set().flush_stats().journaled;
        rig.append(id, 1, 300).unwrap();
        rig.until("the plan", |rig| rig.set().flush_stats().journaled > journaled);

        world.faults(|faults| faults.fail_nth(kind, nth, errno));
        rig.pass(3000);
        world.faults(|faults| faults.end_all());
        let is_unwritable = rig.set().is_unwritable(id);
        assert!(!is_unwritable || errno == libc::EIO, "a shortage is transient: {kind:?} {nth}");
        if !is_unwritable {
            rig.write(id, 1, 300);
        }

        let durable = rig.set().offsets(id).durable;
        let mut rig = rig.restart_after(SimWorld::crash, &world);
        assert_recovered(&mut rig, "t-1", durable.max(1));
    }
}
