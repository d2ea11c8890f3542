//! How many disk operations the write path takes. If this breaks, produce latency or write amplification has grown.

use crate::recorder::{Recorded, boot, quiet};
use crate::rig::Rig;
use engine::io::sim::SimWorld;
use engine::log::{LogConfig, LogId, LogLimits, Read};
use std::time::Duration;

const BATCH: usize = 16_000;

fn config() -> LogConfig {
    LogConfig { segment_bytes: 16 << 20, preallocate: true, retention_ms: -1, ..LogConfig::default() }
}

fn world() -> SimWorld {
    let world = SimWorld::new(1);
    world.faults(|faults| faults.disk_latency_ns = 400_000..400_001);
    world
}

/// A process with `N` empty logs.
fn start<const N: usize>(world: &SimWorld, limits: LogLimits) -> (Rig, [LogId; N], Recorded) {
    let (mut rig, recording) = boot(world, &config(), limits);
    let ids = std::array::from_fn(|n| rig.find_or_create(n as i32, &config()));
    (rig, ids, recording)
}

/// Open loop: a batch for every log, each `interval_us`.
fn produce(rig: &mut Rig, ids: &[LogId], rounds: usize, interval_us: u64) {
    for _ in 0..rounds {
        let next = rig.io.now() + Duration::from_micros(interval_us);
        ids.iter().for_each(|&id| _ = rig.append(id, 1, BATCH).unwrap());
        rig.until("the next round", |rig| rig.io.now() >= next);
    }
    ids.iter().for_each(|&id| rig.until_durable(id));
}

#[test]
fn a_steady_load_is_written_once_in_bounded_memory() {
    let world = world();
    world.advance(Duration::from_secs(1));
    let (mut rig, ids, recording) = start::<4>(&world, LogLimits { tail_cache_bytes: 256 << 20, ..quiet() });
    produce(&mut rig, &ids, 1300, 600);
    let amplification = recording.borrow().written_bytes as f64 / (4 * 1300 * BATCH) as f64;
    assert!((1.0..1.3).contains(&amplification), "{amplification}");
    assert!(rig.set().tail_cache_bytes() < 50 << 20, "{} bytes of tails", rig.set().tail_cache_bytes());
}

#[test]
fn a_backlog_of_writes_does_not_evict_what_just_became_durable() {
    let limits = LogLimits { tail_cache_bytes: 256 << 20, unwritten_bytes_max: 256 << 20, ..quiet() };
    let (mut rig, [id], _) = start(&world(), limits);
    rig.append_many(id, 60, 1, 1_000_000);
    rig.until("the first commit", |rig| rig.set().offsets(id).durable > 0);
    assert!(matches!(rig.set().read(id, 0, 1, i64::MAX, true), Read::Bytes(_)));
}

#[test]
fn a_window_of_five_requests_shares_one_flush() {
    let (mut rig, [id], _) = start(&world(), LogLimits { journal_bytes: 0, ..quiet() });
    // One request arrives per turn, as from a socket.
    rig.until("500 batches", |rig| {
        let offsets = rig.set().offsets(id);
        if offsets.end - offsets.durable < 5 {
            rig.append(id, 1, BATCH).unwrap();
        }
        offsets.durable >= 500
    });
    let writes = rig.set().disk_work().writes;
    assert!(writes < 120, "{writes} writes");
}

#[test]
fn evenly_loaded_logs_do_not_write_back_all_at_once() {
    let limits = LogLimits { journal_bytes: 32 << 20, journal_flushes_min: 2, ..quiet() };
    let (mut rig, ids, recording) = start::<20>(&world(), limits);
    produce(&mut rig, &ids, 4, 100_000);
    recording.take();
    let before = rig.set().disk_work();
    produce(&mut rig, &ids, 30, 10_000);
    assert!(rig.set().disk_work().journal_bytes - before.journal_bytes >= (20 * 30 * BATCH) as u64);
    assert!((1..=2).contains(&recording.borrow().segment_writes_max));
}

#[test]
fn a_hot_log_of_small_batches_commits_in_the_journal() {
    let limits = LogLimits { journal_bytes: 32 << 20, journal_flushes_min: 2, ..quiet() };
    let (mut rig, [id], _) = start(&world(), limits);
    // 16 MB/s. Returns how many writes went to the segment.
    let mut produce_for = |ms: u64| {
        let before = rig.set().disk_work().writes;
        for _ in 0..2 * ms {
            let next = rig.io.now() + Duration::from_micros(500);
            rig.append_many(id, 8, 1, 1_000);
            rig.until("the next round", |rig| rig.io.now() >= next);
        }
        rig.set().disk_work().writes - before
    };
    produce_for(600);
    // Commits of its own would be at least 130.
    let writes = produce_for(200);
    assert!(writes < 40, "{writes} writes");
}

#[test]
fn maintenance_reads_are_small_only_while_producers_wait() {
    let (mut rig, ids, recording) = start::<1>(&world(), LogLimits { journal_bytes: 0, ..quiet() });
    produce(&mut rig, &ids, 500, 20);
    rig.pass(200);

    let mut median_read = |is_producing: bool| {
        recording.take();
        rig.set().read_back(ids[0]);
        rig.until("the read-back", |rig| {
            if is_producing {
                rig.append(ids[0], 1, 100).unwrap();
            }
            rig.set().is_read_back(ids[0]) == Some(true)
        });
        let mut reads = recording.take().direct_reads;
        reads.sort_unstable();
        reads[reads.len() / 2]
    };
    assert_eq!([median_read(false), median_read(true)], [1 << 20, 256 << 10]);
}

#[test]
fn a_producer_that_waits_for_acknowledgements_is_not_slowed_by_others() {
    let (mut rig, ids, _) = start::<2>(&world(), LogLimits { journal_bytes: 0, ..quiet() });
    let began = rig.io.now();
    rig.until("600 paced batches", |rig| {
        let [paced, waiting] = [0, 1].map(|n| rig.set().offsets(ids[n]));
        if rig.io.now() >= began + Duration::from_micros(300 * paced.end as u64) {
            rig.append(ids[0], 1, BATCH).unwrap();
        }
        if waiting.durable == waiting.end {
            rig.append(ids[1], 1, 2 * BATCH).unwrap();
        }
        paced.end >= 600
    });
    // That is time for 450 commits.
    let commits = rig.set().offsets(ids[1]).durable;
    assert!(commits > 300, "{commits} commits");
}
