//! A log's basic operations on every driver. If this breaks, records are lost or invented without any crash.

use crate::rig::{
    Rig, UID, limits, new_log, on_a_log_with, on_a_new_log, on_every_driver, small, stored_batch, verify, world,
    write_topic_id,
};
use engine::io::sim::SimWorld;
use engine::log::{Durability, LogConfig, LogLimits, LogSet, Read, ShardDir, StorageEvent};
use std::path::Path;

#[test]
fn append_read_reopen() {
    on_a_new_log(|mut rig, id, reboot| {
        for n in 0..200 {
            rig.append(id, 1 + n % 5, 70 + (n as usize * 997) % 9000).unwrap();
            if n % 7 == 0 {
                rig.turn();
            }
        }
        rig.until_durable(id);
        rig.check_whole(id);
        let (segments, end) = (rig.set().segments(id).len(), rig.set().offsets(id).end);
        assert!(segments > 5, "{segments} segments");
        rig.shutdown();

        let mut rig = reboot();
        assert!(rig.reports.is_empty(), "{:?}", rig.reports);
        let id = rig.logs["t-0"];
        assert_eq!((rig.set().offsets(id).end, rig.set().segments(id).len()), (end, segments));
        rig.check_whole(id);
        rig.write_many(id, 50, 2, 3000);
        rig.check_whole(id);
        rig.shutdown();
    });
}

#[test]
fn a_killed_process_loses_nothing_that_was_durable() {
    on_every_driver(|driver, data| {
        let mut end = 0;
        for round in 0..3 {
            let mut rig = Rig::boot(driver(), data, &small(), limits());
            let id = if round == 0 { rig.create("t-0", small()) } else { rig.logs["t-0"] };
            assert_eq!(rig.set().offsets(id).end, end, "round {round}: {:?}", rig.reports);
            rig.check_whole(id);
            for n in 0..60 {
                rig.append(id, 1, 500 + 100 * n).unwrap();
            }
            rig.until_durable(id);
            end = rig.set().offsets(id).end;
            // Dropped without a shutdown: files keep their reserved space, nothing is marked clean.
        }
    });
}

#[test]
fn reads_honour_their_limits() {
    on_a_new_log(|mut rig, id, _| {
        rig.append_many(id, 20, 3, 1000);
        let mut bases = |from, max, upto, one| match rig.set().read(id, from, max, upto, one) {
            Read::Bytes(slices) => verify(&slices).into_iter().map(|(base, _)| base).collect(),
            Read::End => vec![-1],
            Read::OutOfRange => vec![-2],
            Read::Disk(_) => vec![-3],
        };
        assert_eq!(bases(4, 2500, i64::MAX, false), [3, 6]);
        assert_eq!(bases(4, 100, i64::MAX, true), [3]);
        assert_eq!(bases(4, 100, i64::MAX, false), [-1]);
        assert_eq!(bases(0, 1 << 20, 9, true), [0, 3, 6]);
        assert_eq!(bases(0, 1 << 20, 10, true), [0, 3, 6]);
        assert_eq!(bases(60, 1 << 20, i64::MAX, true), [-1]);
        assert_eq!(bases(61, 1 << 20, i64::MAX, true), [-2]);
        assert_eq!(bases(-1, 1 << 20, i64::MAX, true), [-2]);
    });
}

#[test]
fn old_data_is_read_from_disk() {
    on_a_log_with(small(), LogLimits { tail_cache_bytes: 32 << 10, ..limits() }, |mut rig, id, _| {
        for n in 0..300 {
            rig.append(id, 2, 100 + (n * 331) % 4000).unwrap();
            if n % 10 == 0 {
                rig.until_durable(id);
            }
        }
        rig.until_durable(id);
        assert!(rig.set().tail_cache_bytes() <= 160 << 10, "{} bytes held", rig.set().tail_cache_bytes());
        assert!(matches!(rig.set().read(id, 0, 1000, i64::MAX, true), Read::Disk(_)));
        rig.check_whole(id);
        for from in [0, 1, 77, 300, 301, 598, 599] {
            let slices = rig.fetch(id, from, 5000).unwrap();
            let (base, last) = verify(&slices)[0];
            assert!(base <= from && from <= last, "offset {from} is in {base}..={last}");
        }
        // A batch that does not fit is not skipped for a smaller one, least of all one in the next segment.
        for from in (0..550).step_by(7) {
            let Read::Disk(plan) = rig.set().read(id, from, 90, i64::MAX, false) else { continue };
            let task = rig.set().read_disk(plan);
            assert!(rig.run(task).unwrap().is_empty(), "a batch of more than 90 bytes for {from}");
            let Read::Disk(plan) = rig.set().read(id, from, 2000, i64::MAX, false) else { continue };
            let task = rig.set().read_disk(plan);
            let found = rig.run(task).unwrap();
            let bases = verify(&found);
            assert!(bases.first().is_none_or(|(base, last)| (*base..=*last).contains(&from)), "{from}: {bases:?}");
        }
        // An idle log holds no chunk, and continues at its end.
        rig.until("the idle log to release its tail", |rig| rig.set().tail_cache_bytes() == 0);
        rig.write(id, 1, 700);
        rig.check_whole(id);
    });
}

#[test]
fn a_timestamp_finds_its_batch() {
    let little = LogLimits { tail_cache_bytes: 16 << 10, ..limits() };
    on_a_log_with(LogConfig { segment_ms: i64::MAX, ..small() }, little, |mut rig, id, _| {
        for n in 0..150_i64 {
            rig.append_at(id, 2, 1500, 1_000_000 + 10 * n).unwrap();
            rig.until_durable(id);
        }
        for (timestamp, base) in [(0, 0), (1_000_000, 0), (1_000_001, 2), (1_000_755, 152), (1_001_490, 298)] {
            let task = rig.set().lookup_timestamp(id, timestamp);
            let hit = rig.run(task).unwrap().unwrap();
            assert_eq!(hit.base_offset, base, "timestamp {timestamp}");
            assert!(hit.max_timestamp >= timestamp);
        }
        let task = rig.set().lookup_timestamp(id, 1_001_491);
        assert!(rig.run(task).unwrap().is_none());
        assert_eq!(rig.set().max_timestamp(id), Some((1_001_490, 299)));
        rig.set().advance_log_start(id, 100);
        let task = rig.set().lookup_timestamp(id, 0);
        assert_eq!(rig.run(task).unwrap().unwrap().base_offset, 100);
    });
}

#[test]
fn a_truncated_suffix_can_be_rewritten() {
    on_a_new_log(|mut rig, id, reboot| {
        for to in [250, 101, 37, 0] {
            while rig.set().offsets(id).end < 300 {
                rig.append(id, 3, 2500).unwrap();
            }
            rig.set().truncate_suffix(id, to);
            rig.until_truncated();
            let end = rig.set().offsets(id).end;
            assert!(end <= to && to < end + 3, "truncated to {to}, ends at {end}");
            rig.events.clear();
            rig.check_whole(id);
        }
        rig.write_many(id, 30, 3, 2500);
        drop(rig);
        let (mut rig, id) = reboot().with_log("t-0");
        assert_eq!(rig.set().offsets(id).end, 90, "{:?}", rig.reports);
        rig.check_whole(id);
    });
}

#[test]
fn delete_records_moves_the_start_and_frees_whole_segments() {
    on_a_new_log(|mut rig, id, reboot| {
        rig.write_many(id, 200, 1, 2000);
        let before = rig.set().segments(id).len();
        rig.until("seals", |rig| {
            rig.events.iter().filter(|e| matches!(e, StorageEvent::SegmentSealed { .. })).count() == before - 1
        });
        rig.set().advance_log_start(id, 150);
        assert_eq!(rig.set().offsets(id).start, 150);
        assert!(matches!(rig.set().read(id, 149, 1, i64::MAX, true), Read::OutOfRange));
        assert!(rig.set().segments(id).len() < before);
        rig.check_whole(id);
        rig.pass_and_finish(300);
        drop(rig);
        let (mut rig, id) = reboot().with_log("t-0");
        assert_eq!(rig.set().offsets(id).start, 150, "the start survives");
        rig.check_whole(id);
    });
}

#[test]
fn a_start_survives_a_power_cut_once_there_is_no_previous_one() {
    for seed in 0..10 {
        let (world, mut rig, id) = new_log(seed, small(), limits());
        rig.write_many(id, 10, 1, 100);
        rig.set().advance_log_start(id, 4);
        // The second move comes while the first one's checkpoint is being written.
        rig.turns(1 + seed);
        rig.set().advance_log_start(id, 7);
        assert!(rig.set().checkpointed_log_start(id).is_some_and(|start| start <= 4));

        rig.until("the checkpoint", |rig| rig.set().checkpointed_log_start(id).is_none());
        assert_eq!(rig.set().poll_checkpointed_start(), Some(id));
        let (mut rig, id) = rig.restart_after(SimWorld::crash, &world).with_log("t-0");
        assert_eq!(rig.set().offsets(id).start, 7, "seed {seed}");
    }
}

#[test]
fn delete_records_frees_segments_that_were_not_sealed_yet() {
    on_a_new_log(|mut rig, id, _| {
        rig.write_many(id, 20, 1, 2000);

        // This batch rolls the segment, and no turn passes before the start moves.
        rig.append(id, 1, 40_000).unwrap();
        rig.set().advance_log_start(id, 20);
        assert_eq!(rig.set().segments(id).len(), 2);
        rig.until("the first segment to go", |rig| rig.set().segments(id).len() == 1);
        rig.until_durable(id);
        rig.check_whole(id);
    });
}

#[test]
fn retention_by_bytes_and_by_time() {
    on_every_driver(|driver, data| {
        let mut rig = Rig::boot(driver(), data, &small(), limits());
        let wall = rig.io.wall().0;
        let by_bytes = rig.create("bytes-0", LogConfig { retention_bytes: 150 << 10, ..small() });
        let by_time = rig.create("time-0", LogConfig { retention_ms: 3_600_000, ..small() });
        for n in 0..300_i64 {
            rig.append_at(by_bytes, 1, 2000, wall).unwrap();
            let old = if n < 150 { wall - 7_200_000 } else { wall };
            rig.append_at(by_time, 1, 2000, old).unwrap();
        }
        rig.until("retention", |rig| {
            rig.set().size_bytes(by_bytes) < 215 << 10 && rig.set().offsets(by_time).start > 100
        });
        assert!(rig.set().size_bytes(by_bytes) >= 150 << 10);
        assert!(rig.set().offsets(by_time).start <= 150, "nothing young is removed");
        rig.check_whole(by_bytes);
        rig.check_whole(by_time);
        rig.shutdown();
        let mut rig = Rig::boot(driver(), data, &small(), limits());
        let (by_bytes, by_time) = (rig.logs["bytes-0"], rig.logs["time-0"]);
        rig.check_whole(by_bytes);
        rig.check_whole(by_time);
    });
}

#[test]
fn a_log_whose_records_are_all_old_keeps_its_end() {
    on_a_log_with(LogConfig { retention_ms: 1000, ..small() }, limits(), |mut rig, id, reboot| {
        (0..50).for_each(|_| _ = rig.append_at(id, 1, 2000, 5).unwrap());
        rig.until("all old segments to go", |rig| rig.set().offsets(id).start == 50);
        rig.pass_and_finish(300);
        rig.append_at(id, 1, 2000, i64::MAX).unwrap();
        rig.until_durable(id);
        assert_eq!(rig.read_all(id), [(50, 50)]);
        rig.shutdown();
        let (mut rig, id) = reboot().with_log("t-0");
        assert_eq!((rig.set().offsets(id).start, rig.set().offsets(id).end), (50, 51));
    });
}

#[test]
fn a_deleted_log_frees_its_directory_name_at_once() {
    on_a_new_log(|mut rig, old, reboot| {
        rig.append_many(old, 40, 1, 5000);
        rig.turn();
        rig.set().delete(old);
        let new = rig.create("t-0", small());
        rig.write(new, 1, 5000);
        rig.until_event("removal", |event| *event == StorageEvent::Deleted { id: old });
        rig.check_whole(new);
        rig.shutdown();
        let (mut rig, id) = reboot().with_log("t-0");
        assert_eq!((rig.set().offsets(id).end, rig.logs.len()), (1, 1));
    });
}

#[test]
fn a_moved_log_ends_up_in_the_last_requested_directory() {
    let [here, there] = ["/data", "/data2"].map(Path::new);
    // The cancellation arrives at each step of the move, and a new move at some steps of the cancellation.
    for turns in 0..150 {
        for renewed_after in [None, Some(1), Some(3)] {
            let world = world(1);
            world.write_file("/data2/.keep", &[]).unwrap();
            let mut rig = Rig::simulated(&world, &small(), limits());
            let dirs = [here, there].map(|path| ShardDir { path: path.to_owned(), incarnation: 1 });
            *rig.set() = LogSet::new(rig.io.clone(), limits(), 0, dirs.to_vec());
            let id = rig.create("t-0", small());
            rig.write(id, 1, 100);

            rig.set().relocate(id, there).unwrap();
            rig.turns(turns);
            let has_moved = rig.set().future_log(id).is_none();
            rig.set().relocate(id, here).unwrap();
            if let Some(turns) = renewed_after {
                rig.turns(turns);
                rig.set().relocate(id, there).unwrap();
            }
            rig.pass(2_000);
            let home = if renewed_after.is_some() { there } else { here };
            assert!(world.read_file(home.join("t-0/partition.metadata")).is_ok(), "{turns} {renewed_after:?}");
            if has_moved {
                return;
            }
        }
    }
    panic!("the move never ended");
}

#[test]
fn a_moved_log_keeps_no_segment_below_its_start() {
    let [here, there] = ["/data", "/data2"].map(Path::new);
    // DeleteRecords arrives at each step of the move.
    for turns in 0..500 {
        let world = world(1);
        world.write_file("/data2/.keep", &[]).unwrap();
        let mut rig = Rig::simulated(&world, &small(), limits());
        let dirs = [here, there].map(|path| ShardDir { path: path.to_owned(), incarnation: 1 });
        *rig.set() = LogSet::new(rig.io.clone(), limits(), 0, dirs.to_vec());
        let id = rig.create("t-0", small());
        rig.write_many(id, 2, 1, 40_000);
        rig.pass(100);

        rig.set().relocate(id, there).unwrap();
        rig.turns(turns);
        let has_moved = rig.set().future_log(id).is_none();
        rig.set().advance_log_start(id, 1);
        rig.pass(1_000);

        let files = world.fs_list().into_iter().map(|(path, _)| path);
        let segments = Vec::from_iter(files.filter(|path| path.extension().is_some_and(|it| it == "log")));
        assert_eq!(segments, [there.join("t-0/00000000000000000001.log")], "after {turns} turns");
        if has_moved {
            return;
        }
    }
    panic!("the move never ended");
}

#[test]
fn recovery_returns_a_snapshot_and_the_batches_after_it() {
    on_a_new_log(|mut rig, id, reboot| {
        for n in 0..60 {
            rig.append(id, 1, 4000).unwrap();
            if n % 20 == 10 {
                rig.until_durable(id);
                let upto = rig.set().offsets(id).end;
                rig.set().write_snapshot(id, upto, format!("state at {upto}").into_bytes());
                rig.pass_and_finish(20);
            }
        }
        rig.until_durable(id);
        drop(rig);
        let rig = reboot();
        let (snapshot, later_batches) = &rig.recovered["t-0"];
        assert_eq!(snapshot.as_ref().unwrap(), &(51, b"state at 51".to_vec()));
        assert_eq!(*later_batches, (51..60).collect::<Vec<i64>>());
        rig.shutdown();
        let rig = reboot();
        assert_eq!(rig.recovered["t-0"].1, (51..60).collect::<Vec<i64>>(), "after a clean start too");
    });
}

/// A snapshot below the log start offset misses the batches that retention has deleted since.
#[test]
fn a_snapshot_below_the_first_segment_is_not_returned() {
    on_a_new_log(|mut rig, id, reboot| {
        for n in 0..60 {
            rig.append(id, 1, 4000).unwrap();
            if n == 10 {
                rig.until_durable(id);
                rig.set().write_snapshot(id, 11, b"state at 11".to_vec());
                rig.pass_and_finish(20);
            }
        }
        rig.until_durable(id);
        rig.set().advance_log_start(id, 50);
        rig.pass_and_finish(200);
        drop(rig);
        let mut rig = reboot();
        let (snapshot, later_batches) = &rig.recovered["t-0"];
        assert!(
            snapshot.is_none() && later_batches[0] > 11 && later_batches[0] <= 50,
            "{snapshot:?} {later_batches:?}"
        );
        let id = rig.logs["t-0"];
        rig.set().write_snapshot(id, 60, b"state at 60".to_vec());
        rig.pass_and_finish(20);
        rig.shutdown();
        let rig = reboot();
        assert_eq!(rig.recovered["t-0"], (Some((60, b"state at 60".to_vec())), Vec::new()));
    });
}

#[test]
fn leader_epochs_survive_a_restart() {
    on_a_new_log(|mut rig, id, reboot| {
        rig.write_many(id, 60, 1, 4000);
        assert_eq!(rig.set().end_offset_for_epoch(id, 9), Some((7, 60)));
        assert_eq!(rig.set().end_offset_for_epoch(id, 6), None);
        rig.shutdown();
        let (mut rig, id) = reboot().with_log("t-0");
        assert_eq!(rig.set().epochs(id).unwrap().entries(), [(7, 0)]);
    });
}

#[test]
fn weaker_durability_is_reported_after_the_write() {
    on_every_driver(|driver, data| {
        for durability in [Durability::None, Durability::Interval { ms: 20 }] {
            let config = LogConfig { durability, ..small() };
            let mut rig = Rig::boot(driver(), data, &config, limits());
            let dir = format!("{}-0", if durability == Durability::None { "none" } else { "interval" });
            let id = rig.create(&dir, config.clone());
            rig.write_many(id, 100, 1, 4000);
            rig.check_whole(id);
            rig.shutdown();
            let mut rig = Rig::boot(driver(), data, &config, limits());
            let id = rig.logs[&dir];
            assert_eq!(rig.set().offsets(id).end, 100);
            rig.check_whole(id);
            rig.shutdown();
        }
    });
}

#[test]
fn a_batch_larger_than_a_segment_and_a_chunk() {
    on_a_new_log(|mut rig, id, reboot| {
        for bytes in [100, 6 << 20, 100, 300 << 10, 100] {
            rig.append(id, 1, bytes).unwrap();
        }
        rig.until_durable(id);
        rig.check_whole(id);
        drop(rig);
        let (mut rig, id) = reboot().with_log("t-0");
        assert_eq!(rig.read_all(id).len(), 5);
    });
}

#[test]
fn files_are_what_kafka_reads() {
    on_a_new_log(|mut rig, id, _| {
        let dir = rig.data.join("t-0");
        rig.write_many(id, 3, 2, 1000);
        rig.shutdown();
        let read = |name: &str| std::fs::read(dir.join(name));
        if let Ok(bytes) = read("00000000000000000000.log") {
            let expected = [0, 2, 4].map(|base| stored_batch(base, 2, 1000, 1000)).concat();
            assert_eq!(bytes, expected, "batches back to back, nothing after them");
            let metadata = String::from_utf8(read("partition.metadata").unwrap()).unwrap();
            assert_eq!(metadata, format!("version: 0\ntopic_id: {}\n", engine::log::base64_url(&UID)));
        }
    });
}

#[test]
fn a_segment_that_an_operator_restored_is_not_overwritten() {
    let (world, mut rig, id) = new_log(3, small(), limits());
    let (segment, yesterday) = (format!("/data/t-0/{:020}.log", 0), b"records of yesterday");
    write_topic_id(&world, UID);
    world.write_file(&segment, yesterday).unwrap();
    rig.append(id, 1, 100).unwrap();
    rig.until_event("the log is unwritable", |event| matches!(event, StorageEvent::Unwritable { .. }));
    assert_eq!(world.read_file(&segment).unwrap(), yesterday);
}
