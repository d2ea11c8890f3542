//! The read cache borrows free memory and returns it. If this breaks, a replay reads the disk again, or a broker keeps
//! memory that the machine needs.

use crate::recorder::{Recorded, boot_sharing, quiet};
use crate::rig::{Rig, verify};
use engine::internal::{Devices, FlushPolicy};
use engine::io::sim::SimWorld;
use engine::log::{LogConfig, LogId, LogLimits};

const BATCH: usize = 100_000;
const BATCHES: i64 = 200;
/// The cache's own share, a quarter of the tail caches' limit.
const OWN_BYTES: usize = 2 << 20;

struct Fixture {
    rig: Rig,
    id: LogId,
    devices: Devices,
    recording: Recorded,
}

/// A log of 20 MB in several segments, of which at most 8 MiB are in the tail cache. Extents expire after 6 s.
fn filled(limit_bytes: usize) -> Fixture {
    let config = LogConfig { segment_bytes: 6 << 20, retention_ms: -1, ..LogConfig::default() };
    let limits = LogLimits { tail_cache_bytes: 4 * OWN_BYTES, idle_ms: 1000, journal_bytes: 0, ..quiet() };
    let devices = Devices::new(1, FlushPolicy::default());
    devices.cache_budget().set_limit(limit_bytes);
    let (mut rig, recording) = boot_sharing(&SimWorld::new(1), &devices, &config, limits);
    let id = rig.create("t-0", config);
    (0..BATCHES).for_each(|_| rig.write(id, 1, BATCH));
    Fixture { rig, id, devices, recording }
}

impl Fixture {
    /// Fetches all of `offsets`, and returns the bytes that this has read from disk.
    fn consume(&mut self, offsets: std::ops::Range<i64>) -> usize {
        self.recording.take();
        let mut next = offsets.start;
        while next < offsets.end {
            let batches = verify(&self.rig.fetch(self.id, next, 5 * BATCH).unwrap());
            assert!(!batches.is_empty() && batches.iter().map(|batch| batch.0).eq(next..next + batches.len() as i64));
            next += batches.len() as i64;
        }
        self.recording.take().direct_reads.iter().sum()
    }

    fn borrowed_bytes(&self) -> usize {
        self.devices.cache_budget().borrowed_bytes()
    }
}

#[test]
fn a_second_pass_reads_the_disk_only_without_free_memory() {
    for (limit_bytes, reads_again) in [(0, true), (64 << 20, false)] {
        let mut log = filled(limit_bytes);
        assert_eq!(log.rig.set().read_cache_bytes(), 0, "nothing is kept for a log without consumers");
        assert!(log.consume(0..BATCHES) > 10_000_000);

        // The log becomes idle, and gives up its tail cache.
        log.rig.pass(3000);
        assert_eq!(log.rig.set().tail_cache_bytes(), 0);
        let read_bytes = log.consume(0..BATCHES);
        assert_eq!(read_bytes > 0, reads_again, "{read_bytes} bytes with a limit of {limit_bytes}");
        assert_eq!(log.rig.set().read_held_bytes(), 0);
    }
}

#[test]
fn a_lagging_consumer_finds_what_left_the_tail_cache_after_its_last_fetch() {
    let mut log = filled(64 << 20);
    log.consume(0..BATCHES);
    (0..BATCHES).for_each(|_| log.rig.write(log.id, 1, BATCH));
    assert!(log.rig.set().tail_cache_bytes() <= 4 * OWN_BYTES);
    assert_eq!(log.consume(BATCHES..2 * BATCHES), 0);
}

#[test]
fn with_cache_on_write_the_first_pass_reads_no_disk_and_an_idle_shard_still_returns_everything() {
    let mut log = filled(64 << 20);
    log.devices.cache_budget().cache_on_write();
    (0..BATCHES).for_each(|_| log.rig.write(log.id, 1, BATCH));
    assert_eq!(log.consume(BATCHES..2 * BATCHES), 0);
    (0..4).for_each(|_| log.rig.pass(3000));
    assert_eq!((log.borrowed_bytes(), log.rig.set().read_cache_bytes()), (0, 0));
}

#[test]
fn the_cache_stays_within_its_limit_and_follows_it_down() {
    let mut log = filled(6 << 20);
    log.consume(0..BATCHES);
    assert!((4 << 20..=6 << 20).contains(&log.borrowed_bytes()), "{}", log.borrowed_bytes());

    for limit_bytes in [1 << 20, 0] {
        log.devices.cache_budget().set_limit(limit_bytes);
        log.rig.pass(300);
        assert!(log.borrowed_bytes() <= limit_bytes && log.rig.set().read_cache_bytes() <= OWN_BYTES + limit_bytes);
    }
    log.consume(0..BATCHES);
}

#[test]
fn an_idle_shard_returns_everything() {
    let mut log = filled(64 << 20);
    log.consume(0..BATCHES);
    assert!(log.borrowed_bytes() > 8 << 20);
    (0..3).for_each(|_| log.rig.pass(3000));
    assert_eq!((log.borrowed_bytes(), log.rig.set().read_cache_bytes()), (0, 0));
}

#[test]
fn a_truncation_frees_the_extents_of_its_log() {
    let mut log = filled(64 << 20);
    log.consume(0..BATCHES);
    log.rig.set().truncate_suffix(log.id, 10);
    log.rig.pass(300);
    assert_eq!((log.borrowed_bytes(), log.rig.set().read_cache_bytes()), (0, 0));
}
