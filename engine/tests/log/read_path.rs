//! Reads of records that have left the tail cache: how many disk operations they take, and that no cache serves corrupt
//! or truncated records.

use crate::recorder::{Recorded, boot, quiet};
use crate::rig::{Rig, verify};
use engine::io::sim::SimWorld;
use engine::log::{LogConfig, LogId, LogLimits, ReadError, StorageEvent};

const BATCH: usize = 10_000;
const FETCH: usize = 10 * BATCH;
const FIRST_SEGMENT: &str = "/data/t-0/00000000000000000000.log";

/// A log of `batches` records that are only on disk, with a read cache of 2 MiB that keeps them for 96 ms.
fn cold(world: &SimWorld, batches: usize, per_segment: usize) -> (Rig, LogId, Recorded) {
    let config = LogConfig { segment_bytes: (per_segment * BATCH) as u64, retention_ms: -1, ..LogConfig::default() };
    let limits = LogLimits { tail_cache_bytes: 8 << 20, idle_ms: 16, journal_bytes: 0, ..quiet() };
    let (mut rig, _) = boot(world, &config, limits.clone());
    let id = rig.create("t-0", config.clone());
    rig.write_many(id, batches, 1, BATCH);
    rig.shutdown();
    let (rig, recording) = boot(world, &config, limits);
    let id = rig.logs["t-0"];
    (rig, id, recording)
}

/// Fetches once, and returns the next offset.
fn fetch(rig: &mut Rig, id: LogId, from: i64) -> Result<i64, ReadError> {
    let batches = verify(&rig.fetch(id, from, FETCH)?);
    assert!(batches.iter().map(|batch| batch.0).eq(from..from + batches.len() as i64));
    Ok(from + batches.len() as i64)
}

fn consume(rig: &mut Rig, id: LogId, upto: i64) {
    (0..upto).step_by(10).for_each(|from| assert_eq!(fetch(rig, id, from).unwrap(), from + 10));
}

#[test]
fn consumers_that_are_close_together_share_their_reads() {
    for seed in 1..=6 {
        let (mut rig, id, recording) = cold(&SimWorld::new(seed), 500, 1000);
        for from in (0..500).step_by(10) {
            (0..4).for_each(|_| assert_eq!(fetch(&mut rig, id, from).unwrap(), from + 10));
        }
        let read: usize = recording.take().direct_reads.iter().sum();
        assert!((500 * BATCH..550 * BATCH).contains(&read), "seed {seed}: {read} bytes");
        assert_eq!(rig.set().read_held_bytes(), 0, "the cache takes nothing from the budget of fetches");
    }
}

#[test]
fn a_sequential_consumer_does_not_wait_for_the_disk() {
    let world = SimWorld::new(1);
    let (mut rig, id, _) = cold(&world, 300, 1000);
    world.faults(|faults| faults.disk_latency_ns = 1_000_000..1_000_001);
    consume(&mut rig, id, 20);
    for from in (20..300).step_by(10) {
        rig.pass(3);
        let began = world.now();
        fetch(&mut rig, id, from).unwrap();
        assert!(world.now() < began.plus_millis(1), "offset {from}");
    }
}

#[test]
fn a_replay_after_the_cache_has_expired_is_read_from_the_device_and_verified_again() {
    let world = SimWorld::new(1);
    let (mut rig, id, recording) = cold(&world, 101, 100);
    for _ in 0..2 {
        consume(&mut rig, id, 100);
        let pass = recording.take();
        assert!(pass.direct_reads.iter().sum::<usize>() >= 100 * BATCH && pass.page_cache_bytes == 0, "{pass:?}");
        rig.pass(150);
    }

    world.flip_bit(FIRST_SEGMENT, 5000, 1).unwrap();
    assert!(matches!(fetch(&mut rig, id, 0), Err(ReadError::Corrupt { .. })));
}

#[test]
fn a_corrupt_batch_that_was_read_ahead_is_not_served() {
    // The base offset, the length, the leader epoch, and a record.
    for byte in [7, 10, 15, 5000] {
        let world = SimWorld::new(1);
        let (mut rig, id, _) = cold(&world, 101, 100);
        world.flip_bit(FIRST_SEGMENT, (45 * BATCH + byte) as u64, 1).unwrap();
        consume(&mut rig, id, 40);
        assert_eq!(fetch(&mut rig, id, 40).unwrap(), 45, "byte {byte}");
        assert!(matches!(fetch(&mut rig, id, 45), Err(ReadError::Corrupt { .. })), "byte {byte}");
        assert_eq!(fetch(&mut rig, id, 46).unwrap(), 56, "byte {byte}");
    }
}

#[test]
fn truncated_records_are_not_served_from_the_cache() {
    let (mut rig, id, _) = cold(&SimWorld::new(1), 50, 1000);
    consume(&mut rig, id, 50);
    // The second truncation empties the tail, so that the new records come from the disk.
    for to in [20, 40] {
        rig.set().truncate_suffix(id, to);
        rig.until_event("the truncation", |event| matches!(event, StorageEvent::Truncated { end, .. } if *end == to));
        (0..30).for_each(|_| _ = rig.append_at(id, 1, BATCH, 2000).unwrap());
        rig.until_durable(id);
    }
    let slices = rig.fetch(id, 25, 1).unwrap();
    assert_eq!(records::batch::BatchView::parse(&slices[0]).unwrap().0.max_timestamp(), 2000);
}

#[test]
fn readers_of_many_segments_load_each_index_once() {
    let (mut rig, id, recording) = cold(&SimWorld::new(1), 101, 1);
    (0..300).for_each(|n| _ = fetch(&mut rig, id, n % 100).unwrap());
    assert_eq!(recording.take().index_loads, 100);
}

#[test]
fn polling_one_offset_does_not_hide_damage_for_ever() {
    let world = SimWorld::new(1);
    let (mut rig, id, _) = cold(&world, 50, 1000);
    fetch(&mut rig, id, 0).unwrap();
    world.flip_bit(FIRST_SEGMENT, 5000, 1).unwrap();
    let is_noticed = (0..6).any(|_| {
        rig.pass(20);
        matches!(fetch(&mut rig, id, 0), Err(ReadError::Corrupt { .. }))
    });
    assert!(is_noticed);
}

#[test]
fn large_fetches_are_read_ahead_in_larger_steps() {
    let (world, config) = (SimWorld::new(1), LogConfig { retention_ms: -1, ..LogConfig::default() });
    cold(&world, 1200, 2000).0.shutdown();
    let (mut rig, recording) = boot(&world, &config, LogLimits { tail_cache_bytes: 256 << 20, ..quiet() });
    let id = rig.logs["t-0"];
    for from in (0..1200).step_by(100) {
        assert_eq!(verify(&rig.fetch(id, from, 100 * BATCH).unwrap()).len(), 100);
    }
    let reads = recording.take().direct_reads;
    assert!(reads.len() <= 8 && reads.iter().all(|bytes| *bytes <= 4 << 20), "{reads:?}");
}
