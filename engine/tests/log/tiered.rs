//! What tiered storage needs of the engine: retention that waits for uploads, and the remote state file. If this breaks,
//! a segment is deleted before it is uploaded, or a replica forgets the records that only the bucket has.

use crate::rig::{Rig, limits, new_log, small, unscrubbed};
use engine::internal::RetentionHold;
use engine::io::sim::{OpKind, SimFaults, SimWorld};
use engine::log::{Durability, LogConfig, LogId, LogLimits, StorageEvent};

const CHECK_MS: u64 = 100;

fn expiring_log() -> (SimWorld, Rig, LogId) {
    let config = LogConfig { retention_ms: 1, ..small() };
    let (world, mut rig, id) = new_log(1, config, LogLimits { retention_check_ms: CHECK_MS, ..limits() });
    rig.set().set_retention_hold(id, RetentionHold::Upload, 0);
    (world, rig, id)
}

fn store(rig: &mut Rig, id: LogId, bytes: &[u8]) {
    rig.set().write_remote_state(id, bytes.to_vec());
    rig.until("the remote state", |rig| rig.set().remote_state(id).unwrap_or_default() == bytes);
}

#[test]
fn an_expired_active_segment_is_rolled_but_stays_until_it_is_uploaded() {
    let (_world, mut rig, id) = expiring_log();
    rig.append_at(id, 3, 100, 1).unwrap();
    rig.until_event("the hold", |event| *event == StorageEvent::UploadHoldReached { id });
    rig.pass(3 * CHECK_MS);
    let segments = Vec::from_iter(rig.set().describe_segments(id).iter().map(|it| (it.base, it.end, it.is_active)));
    assert_eq!(segments, [(0, 3, false), (3, 3, true)]);

    rig.set().set_retention_hold(id, RetentionHold::Upload, 3);
    rig.pass(2 * CHECK_MS);
    assert_eq!(rig.set().offsets(id).start, 3);
}

#[test]
fn a_future_timestamp_keeps_no_uploaded_segment() {
    let (_world, mut rig, id) = expiring_log();
    while rig.set().describe_segments(id).len() < 2 {
        rig.append_at(id, 1, 4000, i64::MAX / 2).unwrap();
        rig.until_durable(id);
    }
    let uploaded_end = rig.set().describe_segments(id)[0].end;
    rig.set().set_retention_hold(id, RetentionHold::Upload, uploaded_end);
    rig.pass(3 * CHECK_MS);
    assert_eq!(rig.set().offsets(id).start, uploaded_end);
}

#[test]
fn the_snapshot_that_replaces_deleted_segments_survives_a_power_failure_without_fsync() {
    for seed in 0..8 {
        let config = LogConfig { durability: Durability::None, retention_bytes: 1, ..small() };
        let (world, mut rig, id) = new_log(seed, config, LogLimits { retention_check_ms: CHECK_MS, ..limits() });
        rig.set().set_retention_hold(id, RetentionHold::Upload, 0);
        while rig.set().describe_segments(id).len() < 2 {
            rig.write(id, 1, 4000);
        }
        rig.write_many(id, 3, 1, 4000);

        // The snapshot covers records of the active segment.
        let (uploaded_end, end) = (rig.set().describe_segments(id)[0].end, rig.set().offsets(id).end);
        rig.set().write_snapshot(id, end, b"state".to_vec());
        rig.set().set_retention_hold(id, RetentionHold::Upload, uploaded_end);
        rig.until("local retention", |rig| rig.set().offsets(id).start == uploaded_end);
        rig.pass(CHECK_MS);

        let rig = rig.restart_after(SimWorld::crash, &world);
        assert_eq!(rig.recovered["t-0"].0, Some((end, b"state".to_vec())), "seed {seed}");
    }
}

/// The change does not flush the earlier batches at once. If their flush fails, the snapshot must never be written.
#[test]
fn a_snapshot_after_a_change_to_fsync_waits_for_the_flush_of_earlier_batches() {
    for flush_fails in [false, true] {
        let config = LogConfig { durability: Durability::None, ..small() };
        let (world, mut rig, id) = new_log(1, config, LogLimits { idle_ms: 60_000, ..unscrubbed() });
        rig.set().set_retention_hold(id, RetentionHold::Upload, 0);
        rig.write(id, 1, 5000);
        rig.pass_and_finish(100);

        if flush_fails {
            world.faults(|faults| faults.fail_nth(OpKind::SyncData, 1, libc::EIO));
        }
        rig.set().set_config(id, small());
        rig.set().write_snapshot(id, 1, b"state".to_vec());
        rig.pass_and_finish(100);

        assert_eq!(rig.set().is_unwritable(id), flush_fails);
        let has_snapshot = world.read_file("/data/t-0/00000000000000000001.rsnap").is_ok();
        assert_eq!(has_snapshot, !flush_fails, "the flush fails: {flush_fails}");
    }
}

#[test]
fn the_remote_state_of_an_empty_log_survives_a_full_truncation_and_a_power_failure() {
    let (world, mut rig, id) = new_log(1, small(), limits());
    rig.set().write_remote_state(id, b"superseded".to_vec());
    store(&mut rig, id, b"state");
    rig.until_event("its acknowledgement", |event| *event == StorageEvent::RemoteStateDurable { id });
    rig.set().truncate_fully_and_start_at(id, 500).unwrap();
    rig.until_truncated();

    let (mut rig, id) = rig.restart_after(SimWorld::crash, &world).with_log("t-0");
    assert_eq!(rig.set().offsets(id).start, 500);
    assert_eq!(rig.set().remote_state(id), Some(&b"state"[..]));

    store(&mut rig, id, b"");
    let (mut rig, id) = rig.restart_after(SimWorld::crash, &world).with_log("t-0");
    assert_eq!(rig.set().remote_state(id), None);
}

#[test]
fn a_truncation_waits_for_the_remote_state() {
    for is_full in [false, true] {
        let (_world, mut rig, id) = new_log(1, small(), limits());
        (0..3).for_each(|_| rig.write(id, 1, 100));
        if is_full {
            rig.set().truncate_fully_and_start_at(id, 500).unwrap();
        } else {
            rig.set().truncate_suffix(id, 1);
        }

        rig.set().write_remote_state(id, b"state".to_vec());
        rig.until("the truncation", |rig| rig.set().offsets(id).end != 3);
        assert_eq!(rig.set().remote_state(id), Some(&b"state"[..]), "{is_full}");
    }
}

#[test]
fn a_first_append_may_coincide_with_the_first_remote_state() {
    for turns in 0..12 {
        let (world, mut rig, id) = new_log(turns, small(), limits());
        rig.set().write_remote_state(id, b"state".to_vec());
        rig.turns(turns);
        rig.write(id, 1, 100);
        rig.until("the remote state", |rig| rig.set().remote_state(id).is_some());

        let (mut rig, id) = rig.restart_after(SimWorld::crash, &world).with_log("t-0");
        assert_eq!(rig.read_all(id), [(0, 0)], "{turns} turns");
        assert_eq!(rig.set().remote_state(id), Some(&b"state"[..]), "{turns} turns");
    }
}

/// A follower appends nothing until this write is durable, so the write cannot wait for a segment file.
#[test]
fn the_remote_state_is_written_after_a_full_disk_has_dropped_the_first_append() {
    for restarts in [false, true] {
        let (world, mut rig, id) = new_log(1, small(), unscrubbed());
        world.faults(|faults| faults.short_of = libc::ENOSPC);
        rig.append(id, 1, 100).unwrap();
        rig.until_event("the drop", |event| matches!(event, StorageEvent::NonDurableDropped { from: 0, .. }));
        world.faults(SimFaults::end_all);
        rig.until_event("free space", |event| *event == StorageEvent::AppendsResumed { id });

        store(&mut rig, id, b"state");
        let start = if restarts { 500 } else { 0 };
        if restarts {
            rig.set().truncate_fully_and_start_at(id, start).unwrap();
            rig.until_truncated();
        }
        rig.write(id, 1, 100);

        let (mut rig, id) = rig.restart_after(SimWorld::crash, &world).with_log("t-0");
        assert_eq!(rig.read_all(id), [(start, start)]);
        assert_eq!(rig.set().remote_state(id), Some(&b"state"[..]));
    }
}

/// Two logs of about ten segments, which never expire. The first has the older records.
fn logs_on_a_full_volume() -> (SimWorld, Rig, [LogId; 2]) {
    let config = LogConfig { file_delete_delay_ms: 3_600_000, ..small() };
    let (world, mut rig, old) = new_log(1, config.clone(), LogLimits { retention_check_ms: 3_600_000, ..unscrubbed() });
    let new = rig.create("new-0", config);
    for (id, timestamp) in [(old, 1_000), (new, 2_000)] {
        rig.set().set_retention_hold(id, RetentionHold::Upload, 0);
        for _ in 0..160 {
            rig.append_at(id, 1, 4000, timestamp).unwrap();
            rig.until_durable(id);
        }
    }
    rig.pass(200);
    (world, rig, [old, new])
}

#[test]
fn a_nearly_full_volume_evicts_the_oldest_uploaded_segments_until_it_has_space() {
    let (world, mut rig, ids) = logs_on_a_full_volume();
    ids.iter().for_each(|id| rig.set().set_retention_hold(*id, RetentionHold::Upload, 160));
    rig.pass(2_000);
    assert_eq!(ids.map(|id| rig.set().offsets(id).start), [0, 0]);

    // About two segments are missing from 8 % of free space.
    let used_bytes = world.used_bytes();
    world.faults(|faults| faults.capacity = (used_bytes - 100_000) * 100 / 92);
    rig.pass(3_000);
    let [old_start, new_start] = ids.map(|id| rig.set().offsets(id).start);
    assert!((1..100).contains(&old_start) && new_start == 0, "{old_start} {new_start}");
    assert!(world.used_bytes() <= used_bytes - 100_000);
}

#[test]
fn eviction_deletes_nothing_that_is_held_and_asks_for_its_upload() {
    let (world, mut rig, [tiered, plain]) = logs_on_a_full_volume();
    rig.set().set_retention_hold(plain, RetentionHold::Upload, i64::MAX);
    let used_bytes = world.used_bytes();
    world.faults(|faults| faults.capacity = used_bytes);
    rig.until_event("the hold", |event| *event == StorageEvent::UploadHoldReached { id: tiered });
    rig.pass(2_000);
    assert_eq!(rig.set().offsets(tiered).start, 0);

    let uploaded_end = rig.set().describe_segments(tiered)[0].end;
    rig.set().set_retention_hold(tiered, RetentionHold::Upload, uploaded_end + 1);
    rig.pass(2_000);
    assert_eq!([tiered, plain].map(|id| rig.set().offsets(id).start), [uploaded_end, 0]);
}
