//! A follower's operations on a log: appends at the leader's offsets and epochs, truncation among offset gaps, and full
//! truncation. If this breaks, recovery could drop acknowledged batches after a gap, give one the wrong offset, or
//! restore truncated ones.

use crate::rig::{Rig, UID, limits, on_a_new_log, small, unscrubbed, world, write_topic_id};
use engine::internal::{AppendError, FollowerAppendError};
use engine::io::sim::{OpKind, SimWorld};
use engine::log::{LogConfig, LogId, LogLimits, ReadError};
use records::batch::{BatchBuilder, BatchView};

/// Offset and leader epoch of a batch of one record.
type OffsetAndEpoch = (i64, i32);

/// Gaps within a segment, across a power of 256, and beyond an index's relative offsets.
const BATCHES: [OffsetAndEpoch; 8] = [(0, 1), (1, 1), (10, 1), (20, 3), (30, 3), (300, 5), (3 << 30, 5), (1 << 62, 6)];

/// A batch of `len` bytes, at least 200. Keys repeat every ten offsets.
fn batch((offset, epoch): OffsetAndEpoch, len: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new().position(offset, epoch);
    builder.append(1000, Some(&[(offset % 10) as u8]), Some(&vec![offset as u8 ^ epoch as u8; len - 71]), &[]);
    let bytes = builder.build();
    assert_eq!(bytes.len(), len);
    bytes
}

fn offer(rig: &mut Rig, id: LogId, bytes: &[u8]) -> Result<(), FollowerAppendError> {
    rig.set().append_as_follower(id, &BatchView::parse(bytes).unwrap().0).map(drop)
}

fn follow(rig: &mut Rig, id: LogId, batches: &[OffsetAndEpoch]) {
    batches.iter().for_each(|&offset_and_epoch| offer(rig, id, &batch(offset_and_epoch, 200)).unwrap());
    rig.until_durable(id);
}

/// Every batch of the log, each compared with the bytes that its offset and epoch imply.
fn held(rig: &mut Rig, id: LogId) -> Vec<OffsetAndEpoch> {
    rig.map_batches(id, |view| {
        let offset_and_epoch = (view.base_offset(), view.leader_epoch());
        assert!(view.bytes() == batch(offset_and_epoch, view.size_bytes()), "{offset_and_epoch:?}");
        offset_and_epoch
    })
}

fn boot(world: &SimWorld) -> (Rig, LogId) {
    let limits = LogLimits { clean_backoff_ms: Some(5), scrub_interval_ms: 0, ..limits() };
    let mut rig = Rig::simulated(world, &small(), limits);
    let id = rig.find_or_create(0, &small());
    (rig, id)
}

/// A log of these batches, all covered by a checkpoint.
fn log_of(seed: u64, batches: &[OffsetAndEpoch]) -> (SimWorld, Rig, LogId) {
    let world = world(seed);
    let (mut rig, id) = boot(&world);
    follow(&mut rig, id, batches);
    rig.pass(100);
    (world, rig, id)
}

fn after_power_cut(world: &SimWorld, rig: Rig) -> (Rig, LogId) {
    world.crash();
    drop(rig);
    boot(world)
}

fn findings(rig: &mut Rig) -> usize {
    let (io, data) = (rig.io.clone(), rig.data.clone());
    rig.run(async move { engine::log::verify(&io, &data).await }).unwrap().findings.len()
}

/// Stops the process after each turn of `truncate`, by a power cut and by a kill. The recovered log must be a prefix
/// of the original that reaches at least `keeps`, or have the start and end `done`. Batches that are then appended must
/// survive a power cut.
fn at_every_step(
    make: impl Fn(u64) -> (SimWorld, Rig, LogId),
    truncate: impl Fn(&mut Rig, LogId),
    keeps: i64,
    done: (i64, i64),
) {
    for seed in 0..1000 {
        let (world, mut rig, id) = make(seed);
        let (start, before) = (rig.set().offsets(id).start, held(&mut rig, id));
        truncate(&mut rig, id);
        rig.turns(seed / 2);
        let was_reported = rig.has_truncated();
        if seed % 2 == 0 {
            world.crash()
        } else {
            world.kill()
        }
        drop(rig);
        let (mut rig, id) = boot(&world);
        let (offsets, mut found) = (rig.set().offsets(id), held(&mut rig, id));
        let is_half_done = !was_reported && offsets.start == start && offsets.end >= keeps;
        assert!(is_half_done || (offsets.start, offsets.end) == done, "seed {seed}: {offsets:?}");
        assert!(before.starts_with(&found), "seed {seed}: {found:?}");
        let others = [(offsets.end, 9), (offsets.end + 1, 9)];
        follow(&mut rig, id, &others);
        found.extend(others);
        let (mut rig, id) = after_power_cut(&world, rig);
        assert_eq!((held(&mut rig, id), findings(&mut rig)), (found, 0), "seed {seed}");
        if was_reported {
            return;
        }
    }
    panic!("the truncation never completed");
}

#[test]
fn batches_keep_their_offsets_and_epochs_on_every_driver() {
    on_a_new_log(|mut rig, id, reboot| {
        follow(&mut rig, id, &BATCHES);
        rig.shutdown();
        let (mut rig, id) = reboot().with_log("t-0");
        assert_eq!(held(&mut rig, id), BATCHES);
        assert_eq!(rig.set().epochs(id).unwrap().entries(), [(1, 0), (3, 20), (5, 300), (6, 1 << 62)]);
        rig.shutdown();
    });
}

#[test]
fn a_gap_costs_neither_a_segment_nor_a_flush() {
    let cost = |stride: i64| {
        let (world, mut rig, id) = log_of(1, &[(1000, 1)]);
        let batches: Vec<OffsetAndEpoch> = (1..=1000).map(|n| (1000 + n * stride, 1)).collect();
        let before = world.completions();
        batches.chunks(100).for_each(|fetched| follow(&mut rig, id, fetched));
        (rig.set().segments(id).len(), world.completions() - before)
    };
    let (without, with) = (cost(1), cost(7));
    assert!(
        with.0 == without.0 && with.1 < without.1 + 40,
        "segments and operations: {with:?}, without gaps {without:?}"
    );
}

#[test]
fn only_a_gap_creates_the_gaps_file() {
    let (world, mut rig, id) = log_of(1, &BATCHES[..2]);
    assert!(world.read_file("/data/t-0/ringlog.gaps").is_err());
    follow(&mut rig, id, &BATCHES[2..3]);
    assert!(world.read_file("/data/t-0/ringlog.gaps").is_ok());
}

#[test]
fn invalid_batches_are_rejected_without_effect() {
    let (_world, mut rig, id) = log_of(1, &BATCHES[..4]);
    let mut corrupt = batch((30, 3), 200);
    corrupt[100] ^= 1;
    for (bytes, error) in [
        (corrupt, FollowerAppendError::Checksum),
        (batch((20, 3), 200), FollowerAppendError::BelowEnd { got: 20, end: 21 }),
        (batch((30, 2), 200), FollowerAppendError::OlderEpoch { got: 2, last: 3 }),
    ] {
        assert_eq!(offer(&mut rig, id, &bytes), Err(error));
    }
    assert_eq!(held(&mut rig, id), BATCHES[..4]);
    rig.set().truncate_fully_and_start_at(id, 0).unwrap();
    assert_eq!(offer(&mut rig, id, &batch((30, 3), 200)), Err(AppendError::Busy.into()));
    assert_eq!(rig.set().truncate_to_epoch_end(id, 1, 5), Err(AppendError::Busy));
}

#[test]
fn a_torn_base_offset_is_never_accepted() {
    for seed in 0..100 {
        let (world, mut rig, id) = log_of(seed, &[(2, 1)]);
        // Seven bytes of the next base offset would lie in this sector, and 0x0107 without them is 7.
        offer(&mut rig, id, &batch((4, 1), 305)).unwrap();
        rig.until_durable(id);
        offer(&mut rig, id, &batch((0x0107, 1), 200)).unwrap();
        (0..=seed % 2).for_each(|_| rig.turn());
        let (mut rig, id) = after_power_cut(&world, rig);
        let found = held(&mut rig, id);
        assert!(found.len() >= 2 && [(2, 1), (4, 1), (0x0107, 1)].starts_with(&found), "seed {seed}: {found:?}");
    }
}

#[test]
fn a_corrupt_base_offset_below_the_checkpoint_is_not_served() {
    let batches = [(10, 1), (20, 1), (30, 1)];
    for (at, bit) in (0..3).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
        let (world, rig, _) = log_of(1, &batches);
        world.flip_bit("/data/t-0/00000000000000000000.log", at * 200 + 7, bit).unwrap();
        let (mut rig, id) = after_power_cut(&world, rig);
        assert!(matches!(rig.fetch(id, 0, 1 << 20), Err(ReadError::Corrupt { .. })), "batch {at}, bit {bit}");
        assert!(findings(&mut rig) > 0 && rig.set().offsets(id).end == 31, "batch {at}, bit {bit}");
    }
}

#[test]
fn a_read_rejects_a_base_offset_outside_its_gap_and_a_corrupt_epoch() {
    // Offset 20 becomes 52, or 2^54 more; epoch 1 becomes 0, 5, or negative.
    for (byte, bit) in [(7, 5), (1, 6), (15, 0), (15, 2), (12, 7)] {
        let (world, mut rig, id) = log_of(1, &[(10, 1), (20, 1), (30, 1), (90, 1)]);
        rig.pass(60_000);
        world.flip_bit("/data/t-0/00000000000000000000.log", 200 + byte, bit).unwrap();
        assert!(matches!(rig.fetch(id, 11, 1 << 20), Err(ReadError::Corrupt { position: 200, .. })), "byte {byte}");
    }
}

#[test]
fn compaction_does_not_checksum_a_corrupt_header_as_valid() {
    let (world, mut rig, id) = log_of(1, &[(10, 1), (20, 1), (31, 1), (1 << 40, 1)]);
    let path = "/data/t-0/00000000000000000000.log";
    // Offset 20 becomes 22, which fits its gap.
    world.flip_bit(path, 207, 1).unwrap();
    let corrupted = world.read_file(path).unwrap();
    rig.set().set_config(id, LogConfig { compact_policy: true, ..small() });
    rig.pass(200);
    assert!(world.read_file(path).unwrap() == corrupted);
    world.flip_bit(path, 207, 1).unwrap();
    rig.pass(5_000);
    assert_eq!(held(&mut rig, id), [(20, 1), (31, 1), (1 << 40, 1)]);
}

#[test]
fn a_missing_segment_is_not_mistaken_for_a_gap() {
    let (world, rig, _) = log_of(1, &BATCHES);
    world.remove_file("/data/t-0/00000000000000000002.log").unwrap();
    let (rig, _) = after_power_cut(&world, rig);
    assert!(rig.reports.iter().any(|report| report.contains("a segment is missing")), "{:?}", rig.reports);
}

#[test]
fn an_epoch_ends_where_either_log_says() {
    // The log start, an epoch and its end offset on the leader; then the expected start, end and last epoch.
    for (start, epoch, leader_end, expected) in [
        (0, 1, 999, (0, 11, Some(1))),
        (0, 2, 999, (0, 11, Some(1))),
        (0, 3, 25, (0, 21, Some(3))),
        (0, 3, 31, (0, 31, Some(3))),
        (0, 9, 999, (0, 301, Some(5))),
        (0, 0, 999, (0, 0, None)),
        (25, 1, 999, (25, 25, None)),
        (25, 3, 22, (22, 22, None)),
    ] {
        let (world, mut rig, id) = log_of(1, &BATCHES[..6]);
        rig.set().advance_log_start(id, start);
        rig.set().truncate_to_epoch_end(id, epoch, leader_end).unwrap();
        rig.until_truncated();
        let (mut rig, id) = after_power_cut(&world, rig);
        let (offsets, last) =
            (rig.set().offsets(id), rig.set().epochs(id).unwrap().entries().last().map(|last| last.0));
        assert_eq!((offsets.start, offsets.end, last), expected, "epoch {epoch} ends at {leader_end}");
    }
}

#[test]
fn truncation_into_a_gap_survives_a_crash_at_every_step() {
    at_every_step(|seed| log_of(seed, &BATCHES), |rig, id| rig.set().truncate_suffix(id, 25), 21, (0, 21));
}

#[test]
fn full_truncation_survives_a_crash_at_every_step() {
    let starting_in_a_gap = |seed| {
        let (world, mut rig, id) = log_of(seed, &BATCHES[..6]);
        rig.set().advance_log_start(id, 15);
        rig.pass(100);
        (world, rig, id)
    };
    for at in [0, 1000] {
        at_every_step(
            starting_in_a_gap,
            |rig, id| rig.set().truncate_fully_and_start_at(id, at).unwrap(),
            15,
            (at, at),
        );
    }
}

/// Compacted here, too: of the keys 0, 1 and 2 the newest records stay.
fn compacted(seed: u64) -> (SimWorld, Rig, LogId) {
    let batches = [(0, 1), (1, 1), (10, 1), (11, 1), (12, 1), (22, 1), (1 << 40, 1), (1 << 41, 1)];
    let (world, mut rig, id) = log_of(seed, &batches);
    rig.set().set_config(id, LogConfig { compact_policy: true, ..small() });
    rig.pass(200);
    assert_eq!(held(&mut rig, id), [(10, 1), (11, 1), (22, 1), (1 << 40, 1), (1 << 41, 1)]);
    rig.set().set_config(id, small());
    (world, rig, id)
}

#[test]
fn truncation_into_a_compacted_range_survives_a_crash_at_every_step() {
    at_every_step(compacted, |rig, id| rig.set().truncate_suffix(id, 15), 12, (0, 12));
}

/// Two segments of one batch each, at 0 and at 50.
fn kafkas_log(seed: u64) -> (SimWorld, Rig, LogId) {
    let world = SimWorld::new(seed);
    write_topic_id(&world, UID);
    for base in [0, 50] {
        world.write_file(format!("/data/t-0/{base:020}.log"), &batch((base, 1), 200)).unwrap();
    }
    let (rig, id) = boot(&world);
    (world, rig, id)
}

#[test]
fn a_power_cut_leaves_no_hole_in_an_adopted_log() {
    let batches = [(0, 1), (50, 1), (51, 1), (60, 1)];
    for seed in 0..80 {
        let (world, mut rig, id) = kafkas_log(seed);
        rig.pass(100);
        offer(&mut rig, id, &batch(batches[2], 200)).unwrap();
        offer(&mut rig, id, &batch(batches[3], 200)).unwrap();
        rig.turns(seed / 3);
        let (mut rig, id) = after_power_cut(&world, rig);
        let found = held(&mut rig, id);
        assert!(batches.starts_with(&found), "seed {seed}: {found:?}");
        follow(&mut rig, id, &batches[found.len()..]);
    }
}

#[test]
fn a_truncation_may_fall_between_two_of_kafkas_segments() {
    let (world, mut rig, id) = kafkas_log(1);
    rig.set().truncate_suffix(id, 30);
    rig.until_truncated();
    follow(&mut rig, id, &[(50, 2)]);
    let (mut rig, id) = after_power_cut(&world, rig);
    assert_eq!(held(&mut rig, id), [(0, 1), (50, 2)]);
}

/// Kafka's compaction can leave a gap before an empty active segment. The backup journal would skip the offsets of an
/// empty read.
#[test]
fn a_read_from_a_gap_finds_a_batch_that_is_not_written_yet() {
    let world = SimWorld::new(1);
    write_topic_id(&world, UID);
    world.write_file("/data/t-0/00000000000000000000.log", &batch((0, 1), 200)).unwrap();
    world.write_file("/data/t-0/00000000000000000050.log", b"").unwrap();
    let (mut rig, id) = boot(&world);
    assert_eq!(rig.set().offsets(id).end, 50);

    // The read is planned before the next turn, while only the tail cache has the batch.
    let unwritten = batch((50, 1), 200);
    offer(&mut rig, id, &unwritten).unwrap();
    let slices = rig.fetch(id, 1, 1 << 20).unwrap();
    assert_eq!(Vec::from_iter(slices.iter().map(|slice| slice.to_vec())), [unwritten]);
}

#[test]
fn a_read_from_a_gap_does_not_skip_to_a_segment_that_is_written_first() {
    let world = SimWorld::new(1);
    write_topic_id(&world, UID);
    world.write_file("/data/t-0/00000000000000000000.log", &batch((0, 1), 200)).unwrap();
    world.write_file("/data/t-0/00000000000000000050.log", b"").unwrap();
    let limits = LogLimits { write_bytes_max: 8 << 10, writes_in_flight_max: 1, journal_bytes: 0, ..unscrubbed() };
    let (mut rig, id) = Rig::simulated(&world, &small(), limits).with_log("t-0");

    // The first batch takes 64 writes in sequence. The second starts a new segment, and takes one.
    rig.append(id, 1, 512 << 10).unwrap();
    assert!(rig.append(id, 1, 200).unwrap().rolled);
    rig.until("durable", |rig| {
        let slices = rig.fetch(id, 1, 1 << 20).unwrap();
        assert_eq!(BatchView::parse(&slices[0]).unwrap().0.base_offset(), 50);
        rig.set().offsets(id).durable == 52
    });
}

#[test]
fn full_truncation_completes_despite_a_shortage_at_any_step() {
    for (batches, nth) in [&BATCHES[..3], &[]].into_iter().flat_map(|batches| (1..=4).map(move |nth| (batches, nth))) {
        let (world, mut rig, id) = log_of(1, batches);
        world.faults(|faults| faults.fail_nth(OpKind::Open, nth, libc::EMFILE));
        rig.set().truncate_fully_and_start_at(id, 77).unwrap();
        rig.until_truncated();
        world.faults(|faults| faults.end_all());
        let (mut rig, id) = after_power_cut(&world, rig);
        let offsets = rig.set().offsets(id);
        assert_eq!((offsets.start, offsets.end), (77, 77), "open {nth}");
    }
}

#[test]
fn an_append_after_a_gap_survives_a_shortage_at_any_step() {
    for nth in 1..=5 {
        let (world, mut rig, id) = log_of(1, &[]);
        world.faults(|faults| faults.fail_nth(OpKind::Open, nth, libc::ENOSPC));
        follow(&mut rig, id, &BATCHES[2..5]);
        rig.pass(3000);
        let kept = held(&mut rig, id).len();
        follow(&mut rig, id, &BATCHES[2 + kept..5]);
        let (mut rig, id) = after_power_cut(&world, rig);
        assert_eq!(held(&mut rig, id), BATCHES[2..5], "open {nth}");
    }
}

/// As a recycled file may hold it, in the value of an old record.
#[test]
fn recovery_truncates_a_gap_in_a_segment_that_began_without_one() {
    let batches = [(1 << 40, 1), ((1 << 40) + 1, 1)];
    let (world, rig, _) = log_of(1, &batches);
    world.crash();
    drop(rig);
    let bytes = [batch(batches[1], 200), batch(((1 << 40) + 9, 1), 200)].concat();
    world.write_file(format!("/data/t-0/{:020}.log", batches[1].0), &bytes).unwrap();
    let (mut rig, id) = boot(&world);
    assert_eq!(held(&mut rig, id), batches);
}
