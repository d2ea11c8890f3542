//! Repair by range: a damaged log gets its lost batches from a replica, takes only the right ones, and survives a crash at any step.

use crate::rig::{DATA, Rig, batch, limits, small, stored_batch, unscrubbed, world};
use engine::internal::RetentionHold;
use engine::io::sim::SimWorld;
use engine::log::{
    KnownTransactions, LogConfig, LogId, LogLimits, RepairError, RepairEvent, RepairPolicy, StorageEvent,
};
use records::batch::{BatchBuilder, Marker, iter_batches};
use std::ops::Range;
use std::path::Path;

/// Batches of one record and 1,000 bytes, in segments at 0, 65, 130 and 195.
const END: i64 = 230;

fn segment(base: i64) -> String {
    format!("/data/t-0/{base:020}.log")
}

fn boot(world: &SimWorld, config: &LogConfig) -> Rig {
    let limits = LogLimits { scrub_interval_ms: 0, clean_backoff_ms: None, ..limits() };
    Rig::simulated(world, config, limits)
}

fn written(config: &LogConfig) -> (SimWorld, Rig, LogId) {
    let world = world(5);
    let mut rig = boot(&world, config);
    let id = rig.create("t-0", config.clone());
    rig.write_many(id, END as usize, 1, 1000);
    rig.set().write_snapshot(id, 195, b"state".to_vec());
    rig.pass(300);
    (world, rig, id)
}

/// [`written`], after a power cut.
fn crashed() -> SimWorld {
    let (world, rig, _) = written(&small());
    drop(rig);
    world.crash();
    world
}

/// [`written`], after a clean shutdown.
fn stopped() -> SimWorld {
    let (world, rig, _) = written(&small());
    rig.shutdown();
    world
}

fn after_power_cut(world: &SimWorld, rig: Rig, config: &LogConfig) -> Rig {
    drop(rig);
    world.crash();
    boot(world, config)
}

fn stored(offsets: impl Iterator<Item = i64>, timestamp: i64) -> Vec<u8> {
    offsets.flat_map(|offset| stored_batch(offset, 1, 1000, timestamp)).collect()
}

fn healthy(from: i64) -> Vec<u8> {
    stored(from..END.min(from + 20), 1000)
}

fn zero(world: &SimWorld, base: i64, positions: Range<usize>) {
    let bytes = world.read_file(segment(base)).unwrap();
    for position in positions {
        for bit in (0..8).filter(|bit| bytes[position] >> bit & 1 == 1) {
            world.flip_bit(segment(base), position as u64, bit).unwrap();
        }
    }
}

/// Serves a pass from `replica` for at most so many turns. Returns its result, with the offsets that were fetched from.
fn serve(
    rig: &mut Rig,
    id: LogId,
    turns: usize,
    replica: impl Fn(i64) -> Vec<u8>,
) -> Option<Result<Vec<i64>, RepairError>> {
    let mut fetched = Vec::new();
    for _ in 0..turns {
        match rig.set().poll_repair() {
            Some((_, RepairEvent::Wanted { offsets, .. })) => {
                fetched.push(offsets.start);
                if rig.set().supply(id, &replica(offsets.start), 7).is_err() {
                    rig.set().supply_nothing(id);
                }
            }
            Some((_, RepairEvent::Ended(result))) => return Some(result.map(|()| fetched)),
            _ => rig.turn(),
        }
    }
    None
}

fn pass(
    rig: &mut Rig,
    id: LogId,
    policy: RepairPolicy,
    replica: impl Fn(i64) -> Vec<u8>,
) -> Result<Vec<i64>, RepairError> {
    rig.set().repair(id, policy);
    serve(rig, id, 100_000, replica).unwrap()
}

fn heal(rig: &mut Rig, id: LogId) {
    (0..END).step_by(5).for_each(|offset| _ = rig.fetch(id, offset, 1));
    for _ in 0..4 {
        pass(rig, id, RepairPolicy::Identical, healthy).unwrap();
    }
    assert!(!rig.set().needs_repair(id) && !rig.set().is_unwritable(id));
    assert_eq!(rig.read_all(id).len() as i64, END);
}

#[test]
fn only_the_lost_batches_are_fetched_and_appends_continue() {
    let (world, mut rig, id) = written(&small());
    world.flip_bit(segment(0), 30_500, 1).unwrap();
    world.flip_bit(segment(0), 40_015, 3).unwrap();
    zero(&world, 195, 8_192..12_288);
    assert!(rig.fetch(id, 30, 1).is_err() && rig.fetch(id, 205, 1).is_err());

    rig.set().repair(id, RepairPolicy::Identical);
    rig.append(id, 1, 1000).unwrap();
    assert_eq!(serve(&mut rig, id, 100_000, healthy), Some(Ok(vec![30, 40, 203])));
    assert!(!rig.set().needs_repair(id));
    assert_eq!(world.read_file(segment(0)).unwrap(), stored(0..65, 1000));
    rig.append(id, 1, 1000).unwrap();
    rig.check_whole(id);
}

#[test]
fn a_log_without_a_source_serves_what_follows_its_damaged_ranges() {
    let world = crashed();
    zero(&world, 195, 5_000..6_100);
    let (mut rig, id) = boot(&world, &small()).with_log("t-0");
    assert!(rig.fetch(id, 202, 1).is_err());

    assert_eq!(pass(&mut rig, id, RepairPolicy::Identical, |_| Vec::new()), Err(RepairError::NoCopy(200)));
    assert!(rig.fetch(id, 201, 1).is_err());
    assert_eq!(&rig.fetch(id, 202, 1).unwrap()[0][..], stored(202..203, 1000));
    heal(&mut rig, id);
}

#[test]
fn a_reopened_log_commits_to_the_journal_of_its_own_log_directory() {
    let world = crashed();
    zero(&world, 195, 5_000..6_100);
    // This directory sorts first.
    world.write_file("/another/.keep", b"").unwrap();
    let rig = Rig::try_boot_beside(&["/another"], Box::new(world.restart()), Path::new(DATA), &small(), unscrubbed());
    let (mut rig, id) = rig.unwrap().with_log("t-0");
    heal(&mut rig, id);

    rig.until("journaled commits", |rig| {
        rig.write(id, 1, 100);
        rig.set().flush_stats().journaled >= 3
    });
    let acknowledged = rig.set().offsets(id).durable;
    assert!(!world.fs_list().iter().any(|(path, _)| path.starts_with("/another") && path.ends_with("journal-0.rjnl")));

    let (mut rig, id) = after_power_cut(&world, rig, &small()).with_log("t-0");
    assert_eq!(rig.read_all(id).len() as i64, acknowledged);
}

#[test]
fn a_lost_segment_is_verified_by_a_next_one_that_is_damaged_too() {
    let world = stopped();
    for lost in [segment(65), segment(130).replace(".log", ".ridx")] {
        world.remove_file(lost).unwrap();
    }
    zero(&world, 130, 0..100);
    let (mut rig, id) = boot(&world, &small()).with_log("t-0");

    for _ in 0..2 {
        _ = pass(&mut rig, id, RepairPolicy::Identical, |from| stored(from..130, 1000));
    }
    assert_eq!(world.read_file(segment(65)).unwrap(), stored(65..130, 1000));
    heal(&mut rig, id);
}

#[test]
fn a_salvaged_log_remembers_that_an_epoch_may_begin_in_its_damaged_range() {
    let world = stopped();
    // Epoch 6 ends at offset 30, and the first two batches of epoch 7 are lost.
    (0..30).for_each(|offset| world.flip_bit(segment(0), offset * 1000 + 15, 0).unwrap());
    zero(&world, 0, 30_000..32_000);
    world.remove_file(segment(0).replace(".log", ".ridx")).unwrap();
    let (mut rig, id) = boot(&world, &small()).with_log("t-0");

    assert!(pass(&mut rig, id, RepairPolicy::Identical, |_| Vec::new()).is_err());
    assert_eq!(rig.set().unreadable_offsets(id), Some(2));
    rig.set().salvage(id, Default::default());
    assert_eq!(serve(&mut rig, id, 100_000, |_| Vec::new()), Some(Ok(vec![30, 31])));

    let salvaged = world.read_file(segment(0)).unwrap();
    assert_eq!((&salvaged[30_000..30_008], salvaged[30_015]), (&30_i64.to_be_bytes()[..], 7));
    assert_eq!(salvaged[30_061..], stored(32..65, 1000));
    assert!(!rig.set().is_unwritable(id));
}

#[test]
fn a_salvage_drops_only_batches_that_no_replica_has() {
    let world = stopped();
    world.remove_file(segment(65)).unwrap();
    let (mut rig, id) = boot(&world, &small()).with_log("t-0");

    let is_intact = |offset: &i64| !(65..76).contains(offset) && *offset != 100;
    rig.set().salvage(id, Default::default());
    serve(&mut rig, id, 100_000, |from| stored((from..END).take_while(is_intact), 1000)).unwrap().unwrap();

    let files = rig.set().segments(id).into_iter().flat_map(|(base, ..)| world.read_file(segment(base)).unwrap());
    let salvaged: Vec<u8> = files.skip(65_000).collect();
    assert_eq!(salvaged[61..][..24_000], stored(76..100, 1000));
    assert_eq!(salvaged[61 + 24_000 + 61..], stored(101..END, 1000));
    assert!(!rig.set().is_unwritable(id));
}

#[test]
fn the_end_of_a_log_that_was_idle_between_a_crash_and_a_clean_stop_is_repaired() {
    let world = crashed();
    boot(&world, &small()).shutdown();
    zero(&world, 195, 33_000..35_000);

    let (mut rig, id) = boot(&world, &small()).with_log("t-0");
    heal(&mut rig, id);
}

#[test]
fn a_damaged_log_learns_the_epochs_after_its_damaged_ranges() {
    let (world, mut rig, id) = written(&small());
    rig.append_batch(id, &batch(END, 1, 1000, 1000), 8).unwrap();
    rig.pass(300);
    drop(rig);
    world.crash();
    zero(&world, 195, 5_000..6_100);
    let (mut rig, id) = boot(&world, &small()).with_log("t-0");

    assert!(pass(&mut rig, id, RepairPolicy::Identical, |_| Vec::new()).is_err());
    assert_eq!(rig.set().end_offset_for_epoch(id, 8), Some((8, END + 1)));
}

/// Deletion, logrotate's `create`, and a copy that takes the file's place.
const REPLACEMENTS: [fn(&SimWorld); 3] = [
    |world| world.remove_file(segment(195)).unwrap(),
    |world| world.remove_file(segment(195)).and_then(|()| world.write_file(segment(195), b"")).unwrap(),
    |world| {
        let copy = world.read_file(segment(195)).unwrap();
        world.remove_file(segment(195)).and_then(|()| world.write_file(segment(195), &copy)).unwrap();
    },
];

/// Keeps the active segment's descriptor open for longer than a check takes to come.
fn trickle(rig: &mut Rig, id: LogId) {
    for _ in 0..60 {
        rig.append(id, 1, 200).unwrap();
        rig.pass(20);
    }
}

#[test]
fn a_lost_active_segment_is_restored_from_its_descriptor() {
    // It is noticed by the periodic check, or when it rolls.
    let loads: [fn(&mut Rig, LogId); 2] = [trickle, |rig, id| rig.append_many(id, 40, 1, 1000)];
    for (replace, load) in REPLACEMENTS.into_iter().flat_map(|replace| loads.map(|load| (replace, load))) {
        let (world, mut rig, id) = written(&small());
        rig.write(id, 1, 1000);
        replace(&world);
        load(&mut rig, id);
        rig.pass(300);
        let end = rig.set().offsets(id).durable;

        let mut rig = after_power_cut(&world, rig, &small());
        assert!(end > END + 25 && !rig.set().is_unwritable(id));
        assert_eq!(rig.read_all(id).len() as i64, end);
    }
}

#[test]
fn a_shutdown_restores_a_lost_active_segment() {
    let (world, mut rig, id) = written(&small());
    rig.write(id, 1, 1000);
    world.remove_file(segment(195)).unwrap();
    rig.shutdown();
    assert_eq!(world.read_file(segment(195)).unwrap(), stored(195..=END, 1000));
}

#[test]
fn a_replica_writes_on_without_its_file_and_a_restart_knows_of_the_damage() {
    let (world, mut rig, id) = written(&small());
    rig.tolerates_damage = true;
    rig.set().mark_replicated(id);
    world.remove_file(segment(195)).unwrap();
    rig.append(id, 1, 1000).unwrap();
    rig.pass(1_500);
    assert!(rig.set().needs_repair(id) && !rig.set().is_unwritable(id));

    let mut rig = after_power_cut(&world, rig, &small());
    pass(&mut rig, id, RepairPolicy::Identical, healthy).unwrap();
    assert_eq!(world.read_file(segment(195)).unwrap(), stored(195..=END, 1000));
}

#[test]
fn a_truncated_active_segment_is_rolled_and_repaired() {
    let (world, mut rig, id) = written(&small());
    rig.tolerates_damage = true;
    rig.write(id, 1, 1000);
    // This is what a truncation looks like once the file has grown again.
    zero(&world, 195, 0..32_768);
    trickle(&mut rig, id);

    assert_eq!(rig.set().suspect_logs(), [id]);
    pass(&mut rig, id, RepairPolicy::Identical, healthy).unwrap();
    rig.check_whole(id);
}

#[test]
fn a_restart_knows_of_a_truncated_segment_that_has_grown_again() {
    for has_older_index in [false, true] {
        let (world, mut rig, mut id) = written(&small());
        if has_older_index {
            rig.shutdown();
            (rig, id) = boot(&world, &small()).with_log("t-0");
        }
        rig.tolerates_damage = true;
        rig.write(id, 1, 1000);
        zero(&world, 195, 0..32_768);
        trickle(&mut rig, id);

        // With this snapshot, startup does not read the segment for its producers.
        let end = rig.set().offsets(id).durable;
        rig.set().write_snapshot(id, end, b"state".to_vec());
        rig.pass(300);

        let (mut rig, id) = after_power_cut(&world, rig, &small()).with_log("t-0");
        assert!(rig.set().needs_repair(id), "{has_older_index}");
        pass(&mut rig, id, RepairPolicy::Identical, healthy).unwrap();
        assert_eq!(rig.read_all(id).len() as i64, end);
    }
}

#[test]
fn an_idle_log_that_loses_its_active_segment_is_repaired_or_unwritable() {
    for (replace, is_replicated) in REPLACEMENTS[..2].iter().flat_map(|replace| [(replace, true), (replace, false)]) {
        let (world, mut rig, id) = written(&small());
        rig.tolerates_damage = true;
        if is_replicated {
            rig.set().mark_replicated(id);
        }
        replace(&world);
        rig.pass(1_500);

        assert_eq!((rig.set().needs_repair(id), rig.set().is_unwritable(id)), (is_replicated, !is_replicated));
        if is_replicated {
            heal(&mut rig, id);
        }
    }
}

#[test]
fn a_retention_hold_does_not_make_a_log_replicated() {
    for hold in [RetentionHold::Replication, RetentionHold::Upload] {
        let (world, mut rig, id) = written(&small());
        rig.tolerates_damage = true;
        rig.set().set_retention_hold(id, hold, 0);
        REPLACEMENTS[0](&world);
        rig.pass(1_500);

        assert!(rig.set().is_unwritable(id) && !rig.set().needs_repair(id), "{hold:?}");
    }
}

#[test]
#[expect(deprecated, reason = "tests a released method")]
fn retain_from_marks_a_log_as_replicated_unless_it_retains_nothing() {
    for (offset, is_replicated) in [(END, true), (i64::MAX, false)] {
        let (world, mut rig, id) = written(&small());
        rig.tolerates_damage = true;
        rig.set().retain_from(id, 0);
        rig.set().retain_from(id, offset);
        REPLACEMENTS[0](&world);
        rig.pass(1_500);

        assert_eq!((rig.set().needs_repair(id), rig.set().is_unwritable(id)), (is_replicated, !is_replicated));
    }
}

#[test]
fn nothing_is_acknowledged_into_a_file_that_reopening_has_created() {
    let (world, mut rig, id) = written(&small());
    world.remove_file(segment(195)).unwrap();
    rig.append(id, 1, 1000).unwrap();
    rig.pass(1_500);
    assert!(rig.set().is_unwritable(id));
    assert_eq!(rig.set().offsets(id).durable, END);
}

#[test]
fn other_batches_are_refused_and_change_nothing() {
    let (world, mut rig, id) = written(&small());
    world.flip_bit(segment(65), 500, 1).unwrap();
    assert!(rig.fetch(id, 65, 1).is_err());
    let before = world.fs_list();

    let result = pass(&mut rig, id, RepairPolicy::AnyCompaction, |from| stored(from..END, 2000));
    assert!(matches!(result, Err(RepairError::Failed(_))), "{result:?}");
    rig.pass(100);
    assert_eq!(world.fs_list(), before);
    assert!(rig.fetch(id, 65, 1).is_err());
}

#[test]
fn another_compaction_is_taken_only_on_request() {
    let config = LogConfig { compact_policy: true, ..small() };
    let (world, mut rig, id) = written(&config);
    zero(&world, 0, 60_000..65_000);
    assert!(rig.fetch(id, 60, 1).is_err());

    let compacted = |from| stored([61, 70].into_iter().filter(|offset| *offset >= from), 1000);
    assert!(pass(&mut rig, id, RepairPolicy::Identical, compacted).is_err());
    pass(&mut rig, id, RepairPolicy::AnyCompaction, compacted).unwrap();

    let (mut rig, id) = after_power_cut(&world, rig, &config).with_log("t-0");
    assert!(!rig.set().is_unwritable(id));
    assert_eq!(rig.read_all(id)[59..63], [(59, 59), (61, 61), (64, 64), (65, 65)]);
}

#[test]
fn a_second_restart_does_not_hide_a_corrupt_leader_epoch() {
    let world = crashed();
    world.flip_bit(segment(195), 34_015, 4).unwrap();
    boot(&world, &small()).pass(100);
    world.crash();

    let (mut rig, id) = boot(&world, &small()).with_log("t-0");
    assert!(rig.set().is_unwritable(id));
    heal(&mut rig, id);
}

#[test]
fn missing_oldest_segments_are_restored() {
    let world = stopped();
    [0, 65].into_iter().for_each(|base| world.remove_file(segment(base)).unwrap());
    let (mut rig, id) = boot(&world, &small()).with_log("t-0");
    rig.set().set_missing_start(id, Some(0));

    pass(&mut rig, id, RepairPolicy::Identical, healthy).unwrap();
    assert_eq!(rig.set().segments(id)[..2], [(0, 65, 65_000), (65, 130, 65_000)]);
    assert_eq!((rig.set().offsets(id).start, rig.set().missing_start(id)), (0, None));
    rig.check_whole(id);
}

#[test]
fn a_power_cut_at_any_step_leaves_a_log_that_can_be_repaired() {
    let faults: [fn(&SimWorld); 4] = [
        |world| world.flip_bit(segment(65), 500, 1).unwrap(),
        |world| zero(world, 195, 5_000..5_100),
        |world| world.write_file(segment(65), b"").unwrap(),
        |world| [65, 130].into_iter().for_each(|base| world.remove_file(segment(base)).unwrap()),
    ];
    for fault in faults {
        for turns in (0..).step_by(2) {
            let world = crashed();
            fault(&world);
            let (mut rig, id) = boot(&world, &small()).with_log("t-0");
            _ = rig.fetch(id, 65, 1);
            assert!(rig.set().needs_repair(id));

            rig.set().repair(id, RepairPolicy::Identical);
            let result = serve(&mut rig, id, turns, healthy);
            let mut rig = after_power_cut(&world, rig, &small());
            assert!(result.is_none() || !rig.set().is_unwritable(id));
            heal(&mut rig, id);
            if result.is_some() {
                break;
            }
        }
    }
}

#[test]
fn a_salvage_restores_the_commit_of_a_producer_that_its_owner_has_forgotten() {
    let (world, mut rig, id) = written(&small());
    let mut data = BatchBuilder::new().producer(7, 0, 0).transactional();
    data.append(1000, None, Some(b"committed"), &[]);
    let commit = Marker { is_commit: true, coordinator_epoch: 0 };

    // The marker is in a later segment than the records of its transaction.
    let mut offset = 0;
    for bytes in [data.build(), commit.to_batch(7, 0, 1000)] {
        offset = rig.set().offsets(id).end;
        rig.append_batch(id, &bytes, 7).unwrap();
        rig.append_many(id, 70, 1, 1000);
    }
    rig.until_durable(id);
    let (base, ..) = rig.set().segments(id).into_iter().rfind(|(base, ..)| *base <= offset).unwrap();
    rig.shutdown();
    world.flip_bit(segment(base), (offset - base) as u64 * 1000 + 70, 0).unwrap();
    world.remove_file(segment(base).replace(".log", ".ridx")).unwrap();

    let (mut rig, id) = boot(&world, &small()).with_log("t-0");
    rig.set().salvage(id, KnownTransactions { upto: offset + 70, ..Default::default() });
    serve(&mut rig, id, 100_000, |_| Vec::new()).unwrap().unwrap();
    let fetched = rig.fetch(id, offset, 1).unwrap();
    assert_eq!(Marker::of(&iter_batches(&fetched[0]).next().unwrap().unwrap()), Some(commit));
}

#[test]
fn a_truncation_can_keep_what_it_removes() {
    let (world, mut rig, id) = written(&small());
    rig.set().truncate_suffix(id, 100);
    let stray = rig.set().keep_truncated(id).unwrap();
    rig.until_event("the truncation", |event| matches!(event, StorageEvent::Truncated { end: 100, .. }));
    drop(rig);
    world.crash();

    let kept = [100, 130, 195].map(|base| world.read_file(stray.join(format!("{base:020}.log"))).unwrap()).concat();
    assert!(kept.starts_with(&stored(100..END, 1000)));
}
