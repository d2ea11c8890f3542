//! The effect of individual topic settings on a log's files. If this breaks, a setting is accepted and ignored.

use crate::rig::{Rig, limits, new_log, on_every_driver, small};
use engine::io::Op;
use engine::log::{Durability, LogConfig, LogId, LogLimits, StorageEvent};

/// Bytes of each segment's file, oldest first.
fn file_lengths(rig: &mut Rig, dir_name: &str) -> Vec<u64> {
    let (io, path) = (rig.io.clone(), rig.data.join(dir_name));
    let entries = rig.run(async move {
        let done = io.call(Op::List { path, entries: Vec::new() }).await;
        let Op::List { entries, .. } = done.op else { unreachable!("a completion returns its op") };
        entries
    });
    let mut segments: Vec<_> = entries.into_iter().filter(|entry| entry.name.ends_with(".log")).collect();
    segments.sort_by(|one, other| one.name.cmp(&other.name));
    segments.into_iter().map(|entry| entry.len).collect()
}

/// Batches of each segment whose batches have one record each.
fn batches(rig: &mut Rig, id: LogId) -> Vec<i64> {
    rig.set().segments(id).iter().map(|(base, end, _)| end - base).collect()
}

/// 27 batches of 1,000 bytes, with such timestamps.
fn fill(rig: &mut Rig, id: LogId, timestamp: impl Fn(i64) -> i64) {
    (0..27).for_each(|n| _ = rig.append_at(id, 1, 1000, timestamp(n)).unwrap());
    rig.until_durable(id);
}

#[test]
fn a_segment_is_rolled_when_an_index_of_kafkas_would_be_full() {
    on_every_driver(|driver, data| {
        let mut rig = Rig::boot(driver(), data, &small(), limits());
        // 120 bytes hold ten time index entries, one of them reserved for the roll, or fifteen offset index entries.
        let config = LogConfig { segment_index_bytes: 120, index_interval_bytes: 900, segment_ms: i64::MAX, ..small() };
        let (rising, same) = (rig.create("rising-0", config.clone()), rig.create("same-0", config.clone()));
        let roomy = rig.create("roomy-0", LogConfig { segment_index_bytes: 10 << 20, ..config.clone() });
        let sparse = rig.create("sparse-0", LogConfig { index_interval_bytes: 1000, ..config.clone() });
        let none = rig.create("none-0", LogConfig { segment_index_bytes: 4, ..config.clone() });
        for id in [rising, roomy, sparse, none] {
            fill(&mut rig, id, |n| 1000 + n);
        }
        fill(&mut rig, same, |_| 1000);
        assert_eq!(batches(&mut rig, rising), [10, 10, 7]);
        assert_eq!(batches(&mut rig, same), [16, 11]);
        assert_eq!(batches(&mut rig, roomy), [27]);
        assert_eq!(batches(&mut rig, sparse), [19, 8], "an entry for every other batch");
        assert_eq!(batches(&mut rig, none), [1; 27], "one batch is always taken");
        rig.shutdown();

        let (mut rig, rising) = Rig::boot(driver(), data, &config, limits()).with_log("rising-0");
        (0..10).for_each(|n| _ = rig.append_at(rising, 1, 1000, 2000 + n).unwrap());
        assert_eq!(batches(&mut rig, rising), [10, 10, 10, 7], "a restart knows how full they are");
        rig.set().set_config(rising, LogConfig { segment_index_bytes: 60, ..config.clone() });
        rig.append_at(rising, 1, 1000, 3000).unwrap();
        assert_eq!(batches(&mut rig, rising), [10, 10, 10, 7, 1], "a smaller limit applies at once");
        rig.check_whole(rising);
        rig.shutdown();
    });
}

#[test]
fn preallocate_reserves_the_whole_segment_and_later_trims_it() {
    on_every_driver(|driver, data| {
        for durability in [Durability::Fsync, Durability::None] {
            let dir_name = if durability == Durability::Fsync { "t-0" } else { "u-0" };
            let mut rig = Rig::boot(driver(), data, &small(), limits());
            let config = LogConfig { segment_bytes: 256 << 10, preallocate: true, durability, ..small() };
            let id = rig.create(dir_name, config.clone());
            rig.write(id, 1, 1000);
            assert_eq!(file_lengths(&mut rig, dir_name), [256 << 10]);
            rig.append_many(id, 270, 1, 1000);
            rig.until_event("the first segment to be closed", |event| {
                matches!(event, StorageEvent::SegmentSealed { .. })
            });
            rig.until_durable(id);
            assert_eq!(file_lengths(&mut rig, dir_name), [262_000, 256 << 10], "{durability:?}");
            rig.shutdown();

            let mut rig = Rig::boot(driver(), data, &config, limits());
            let id = rig.logs[dir_name];
            assert_eq!((rig.set().offsets(id).end, rig.reports.len()), (271, 0), "{:?}", rig.reports);
            assert_eq!(file_lengths(&mut rig, dir_name), [262_000, 9_000], "a clean stop closes, too");
            rig.append(id, 1, 1000).unwrap();
            rig.until("its space", |rig| file_lengths(rig, dir_name) == [262_000, 256 << 10]);
            rig.check_whole(id);
            rig.shutdown();
        }
    });
}

#[test]
fn preallocate_reserves_less_on_a_nearly_full_disk() {
    let config = LogConfig { segment_bytes: 64 << 20, preallocate: true, ..small() };
    let (world, mut rig, id) = new_log(3, config, LogLimits { journal_bytes: 0, ..limits() });
    world.faults(|faults| faults.capacity = 8 << 20);
    rig.write_many(id, 100, 1, 1000);
    rig.check_whole(id);
    assert!(!rig.events.iter().any(|event| matches!(event, StorageEvent::NonDurableDropped { .. })));
}
