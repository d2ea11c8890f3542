//! The scrubber finds corruption in data that no consumer reads, reports the affected offsets, and keeps them from
//! being served. It never reports a segment that is merely being appended to, rolled, recycled, truncated or deleted.
//! Every log test checks that, because the harness scrubs continuously.

use crate::rig::{Rig, limits, new_log, small, verify};
use engine::io::sim::SimWorld;
use engine::log::{LogId, LogLimits, ReadError, StorageEvent};

const SEALED: &str = "/data/t-0/00000000000000000000.log";
const ACTIVE: &str = "/data/t-0/00000000000000000065.log";

/// A log of 100 batches of 1,000 bytes with a snapshot, whose tail cache was evicted.
fn written(limits: LogLimits) -> (SimWorld, Rig, LogId) {
    let (world, mut rig, id) = new_log(11, small(), limits);
    rig.tolerates_damage = true;
    rig.write_many(id, 100, 1, 1000);
    rig.set().write_snapshot(id, 50, b"state".to_vec());
    rig.pass(200);
    (world, rig, id)
}

/// File, position, offsets and reason of everything that was found, in order.
fn found(rig: &Rig) -> Vec<(String, u64, std::ops::Range<i64>, String)> {
    let damaged = rig.events.iter().filter_map(|event| match event {
        StorageEvent::CorruptionFound { file, damage, .. } => Some((file, damage)),
        _ => None,
    });
    damaged
        .map(|(file, damage)| {
            let offsets = damage.base_offset..damage.end_offset;
            (file.display().to_string(), damage.position, offsets, damage.reason.clone())
        })
        .collect()
}

#[test]
fn a_flipped_bit_is_reported_once_and_never_served_again() {
    for (path, at, position, offset) in [
        (SEALED, 30_500, 30_000, 30),
        (ACTIVE, 10_100, 10_000, 75),
        (SEALED, 64_007, 64_000, 64),
        (ACTIVE, 34_999, 34_000, 99),
    ] {
        let (world, mut rig, id) = written(limits());
        world.flip_bit(path, at, 5).unwrap();
        rig.until("the scrub", |rig| !found(rig).is_empty());
        rig.pass(300);
        let seen = found(&rig);
        let [(file, place, offsets, _)] = &seen[..] else { panic!("{seen:?}") };
        assert_eq!((file.as_str(), *place, offsets.clone()), (path, position, offset..offset + 1));
        // The range stays unreadable even if the device later returns the original bytes.
        world.flip_bit(path, at, 5).unwrap();
        match rig.fetch(id, offset, 500) {
            Err(ReadError::Corrupt { base_offset, .. }) => assert_eq!(base_offset, offset),
            other => panic!("{other:?}"),
        }
        assert_eq!(verify(&rig.fetch(id, offset - 1, 500).unwrap()), [(offset - 1, offset - 1)]);
        rig.write(id, 1, 1000);
    }
}

#[test]
fn leader_epochs_and_auxiliary_files_are_verified() {
    for (path, at, said) in [
        (SEALED, 30_014, "leader epoch 263, expected 7"),
        ("/data/t-0/00000000000000000000.ridx", 50, "CRC-32C"),
        ("/data/t-0/00000000000000000050.rsnap", 36, "CRC-32C"),
    ] {
        let (world, mut rig, id) = written(limits());
        world.flip_bit(path, at, 0).unwrap();
        rig.until("the scrub", |rig| !found(rig).is_empty());
        let seen = found(&rig);
        assert!(seen[0].0 == path && seen[0].3.contains(said), "{seen:?}");
        let lost = !seen[0].2.is_empty();
        assert_eq!(lost, path == SEALED, "records are lost with a segment only");
        assert_eq!(rig.fetch(id, 30, 500).is_err(), lost);
    }
}

#[test]
fn the_scrubber_obeys_its_rate_limit_and_can_be_disabled() {
    let slow = LogLimits { scrub_bytes_per_s: 64 << 10, ..limits() };
    let (world, mut rig, _) = written(slow);
    // 100,000 bytes and a few files at 64 KiB/s: more than a second a pass.
    rig.pass(4000);
    world.flip_bit(SEALED, 30_500, 0).unwrap();
    let begin = rig.io.now();
    rig.until("the scrub", |rig| !found(rig).is_empty());
    rig.events.clear();
    world.flip_bit(ACTIVE, 30_500, 0).unwrap();
    rig.until("the scrub", |rig| !found(rig).is_empty());
    let took_ms = rig.io.now().since(begin).as_millis();
    assert!((500..20_000).contains(&took_ms), "{took_ms} ms");

    let (world, mut rig, _) = written(LogLimits { scrub_interval_ms: 0, ..limits() });
    world.flip_bit(SEALED, 30_500, 0).unwrap();
    rig.pass(60_000);
    assert_eq!(found(&rig), []);
}

#[test]
fn shutdown_does_not_wait_for_the_scrubber() {
    let (world, mut rig, _) = written(LogLimits { scrub_bytes_per_s: 1, ..limits() });
    rig.pass(1000);
    let begin = world.now();
    rig.shutdown();
    let took_ms = world.now().since(begin).as_millis();
    assert!(took_ms < 1000, "{took_ms} ms");
}
