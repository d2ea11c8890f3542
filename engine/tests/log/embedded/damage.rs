//! Damage is reported by `open` or by a read, and affects neither other partitions nor retention.

use super::{assert_error, names, on_faulty_disk, open, open_new, topic, until, values};
use engine::{Engine, Error, FindingKind, Partition, Retention, Start, Wait};
use faultfs::{Fault, OpKind};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

const BATCHES: u64 = 4;
const BATCH_RECORDS: usize = 3;

#[test]
fn a_tail_that_recovery_drops_is_reported_once() {
    // A wrong checksum, and zeros in place of a batch's header.
    for (skip_bytes, bytes) in [(100, &[0xFF][..]), (0, &[0; 100])] {
        let (dir, batch_bytes) = filled();
        forget_shutdown(dir.path());
        overwrite(&segment(dir.path(), 0), 2 * batch_bytes + skip_bytes, bytes);

        let (engine, partition) = open(&dir);
        assert!(matches!(only_finding(&engine), FindingKind::TailDropped { end: 6, .. }));
        assert_eq!(partition.append("a").wait().unwrap(), 6);
        drop(engine);
        assert_eq!(open(&dir).0.findings(), []);
    }
}

#[test]
fn a_lost_checkpoint_is_reported_once_for_every_partition() {
    let losses: [fn(PathBuf); 2] = [|file| fs::write(file, "").unwrap(), |file| fs::remove_file(file).unwrap()];
    for lose in losses {
        let (dir, _) = filled();
        let private = dir.path().join(".ringlog");
        for name in names(&private).iter().filter(|name| name.ends_with(".rckp")) {
            lose(private.join(name));
        }

        let (engine, _) = open(&dir);
        let found = Vec::from_iter(engine.findings().iter().map(|it| (it.partition, it.kind.clone())));
        assert_eq!(found, [0, 1].map(|partition| (partition, FindingKind::CheckpointLost)));
        drop(engine);
        assert_eq!(open(&dir).0.findings(), []);
    }
}

#[test]
fn the_error_for_an_unreadable_checkpoint_names_it() {
    let (dir, _) = filled();
    let checkpoint = dir.path().join(".ringlog/floor-merged.rckp");
    fs::remove_file(&checkpoint).unwrap();
    fs::create_dir(&checkpoint).unwrap();

    let Err(Error::Io { path, .. }) = Engine::open(&dir).wait() else { panic!("expected an I/O error") };
    assert!(path.ends_with(".ringlog/floor-merged.rckp"), "{}", path.display());
}

#[test]
fn preallocated_space_is_no_finding() {
    let (dir, batch_bytes) = filled();
    forget_shutdown(dir.path());
    overwrite(&segment(dir.path(), 0), BATCHES * batch_bytes, &[0; 10_000]);
    assert_eq!(open(&dir).0.findings(), []);
}

#[test]
fn missing_oldest_segments_are_reported() {
    let (dir, _) = filled_with_a_segment_per_batch();
    fs::remove_file(segment(dir.path(), 0)).unwrap();

    let (engine, partition) = open(&dir);
    assert!(matches!(only_finding(&engine), FindingKind::OldestMissing { offsets, .. } if offsets == (0..3)));
    assert_eq!(partition.append("a").wait().unwrap(), 12);
}

#[test]
fn a_reader_locates_damage_and_skips_exactly_that() {
    // In a batch's records, and in its length.
    for skip_bytes in [100, 8] {
        let (dir, batch_bytes) = filled();
        overwrite(&segment(dir.path(), 0), batch_bytes + skip_bytes, &[0xFF]);

        let (_engine, partition) = open(&dir);
        let mut reader = partition.read(0);
        assert_eq!(reader.by_ref().take(3).map(Result::unwrap).count(), 3);
        let Some(Err(Error::Corrupt { file, position, offset, .. })) = reader.next() else { panic!("no damage") };
        assert!(file.unwrap().ends_with("t-0/00000000000000000000.log"));
        assert_eq!((position, offset), (Some(batch_bytes), Some(3)));

        assert_eq!(reader.skip_damage().wait().unwrap(), 3..6);
        assert_eq!(reader.skip_damage().wait().unwrap(), 6..6);
        assert_eq!(Vec::from_iter(reader.map(|record| record.unwrap().offset)), Vec::from_iter(6..12));
    }
}

#[test]
fn a_reader_from_a_time_skips_damage_before_that_time() {
    let (dir, engine, partition) = open_new();
    for value in ["damaged", "too early"] {
        partition.append(value).wait().unwrap();
    }
    let time = partition.get(1).wait().unwrap().timestamp + Duration::from_millis(1);
    until(|| SystemTime::now() > time);
    partition.append("wanted").wait().unwrap();
    drop(engine);
    overwrite(&segment(dir.path(), 0), 70, &[0xFF]);

    let (_engine, partition) = open(&dir);
    let mut reader = partition.read(Start::Time(time));
    assert_error!(reader.recv().wait(), Error::Corrupt { offset: Some(0), .. });
    assert_eq!(reader.skip_damage().wait().unwrap(), 0..1);
    assert_eq!(Vec::from_iter(reader.map(|record| record.unwrap().offset)), [2]);
}

#[test]
fn retention_deletes_damage_and_the_partition_recovers() {
    let (dir, batch_bytes) = filled_with_a_segment_per_batch();
    fs::remove_file(segment(dir.path(), 3)).unwrap();

    let (engine, partition) = open(&dir);
    assert!(matches!(only_finding(&engine), FindingKind::Damaged { offsets, .. } if offsets == (3..6)));
    assert_error!(partition.append("a").wait(), Error::ReadOnly { .. });
    topic(&engine).set_retention(Retention::bytes(2 * batch_bytes)).wait().unwrap();
    assert_eq!(partition.offsets().wait().unwrap(), 6..12);
    until(|| !segment(dir.path(), 0).exists());
    drop(engine);

    let (engine, partition) = open(&dir);
    assert_eq!(engine.findings(), []);
    assert_eq!(partition.append("a").wait().unwrap(), 12);
}

#[test]
fn a_damaged_partition_is_writable_again_once_it_is_truncated_and_reopened() {
    let damages: [fn(&Path, u64); 3] = [
        |dir, batch_bytes| overwrite(&segment(dir, 0), 3 * batch_bytes + 100, &[0xFF]),
        |dir, _| fs::write(segment(dir, 0), "cut short").unwrap(),
        |dir, _| fs::remove_dir_all(dir.join("t-0")).unwrap(),
    ];
    for damage in damages {
        let (dir, batch_bytes) = filled();
        damage(dir.path(), batch_bytes);
        let (engine, partition) = open(&dir);
        assert!(matches!(only_finding(&engine), FindingKind::Damaged { .. }));
        partition.truncate_before(12).wait().unwrap();
        drop(engine);

        assert_eq!(open(&dir).1.append("a").wait().unwrap(), 12);
        let (engine, partition) = open(&dir);
        assert_eq!(engine.findings(), []);
        assert_eq!(values(&partition, 12), ["a"]);
    }
}

#[test]
fn an_unreadable_partition_fails_alone_and_loses_nothing() {
    for (kind, pattern) in [(OpKind::Open, "t-0/*"), (OpKind::Read, "t-0/*.log")] {
        on_faulty_disk(|disk| {
            open(disk.path()).1.append("a").wait().unwrap();
            let failing = disk.inject(kind, pattern, Fault::Fails(libc::EIO));

            let (engine, partition) = open(disk.path());
            assert_eq!(only_finding(&engine), FindingKind::Unreadable);
            assert_error!(partition.read(0).recv().wait(), Error::Unreadable { .. });
            assert_error!(partition.append("b").wait(), Error::Unreadable { .. });
            topic(&engine).partitions()[1].append("c").wait().unwrap();
            engine.close().wait().unwrap();

            disk.lift(failing);
            assert_eq!(values(&open(disk.path()).1, 0), ["a"]);
        });
    }
}

/// A closed directory whose first partition has equal batches, and the size of one.
fn filled() -> (tempfile::TempDir, u64) {
    let (dir, _engine, partition) = open_new();
    (dir, fill(&partition))
}

/// As [`filled`]. Segments take half of the size limit, which holds three of these batches and most of the fourth.
fn filled_with_a_segment_per_batch() -> (tempfile::TempDir, u64) {
    let (dir, engine, partition) = open_new();
    topic(&engine).set_retention(Retention::bytes(230_000)).wait().unwrap();
    (dir, fill(&partition))
}

fn fill(partition: &Partition) -> u64 {
    for _ in 0..BATCHES {
        partition.submit(&vec![vec![7; 20_000]; BATCH_RECORDS]).wait().unwrap().wait().unwrap();
    }
    partition.size_bytes().wait().unwrap() / BATCHES
}

/// Leaves the directory as a crash before the shards' first checkpoints would.
fn forget_shutdown(dir: &Path) {
    for (parent, suffix) in [(dir.join(".ringlog"), ".rckp"), (dir.join("t-0"), ".ridx")] {
        for name in names(&parent).iter().filter(|name| name.ends_with(suffix) && !name.contains("merged")) {
            fs::remove_file(parent.join(name)).unwrap();
        }
    }
}

fn segment(dir: &Path, base_offset: u64) -> PathBuf {
    dir.join(format!("t-0/{base_offset:020}.log"))
}

fn overwrite(file: &Path, position: u64, bytes: &[u8]) {
    File::options().write(true).open(file).unwrap().write_all_at(bytes, position).unwrap();
}

#[track_caller]
fn only_finding(engine: &Engine) -> FindingKind {
    let [finding] = engine.findings() else { panic!("expected one finding, got {:?}", engine.findings()) };
    assert_eq!((&*finding.topic, finding.partition), ("t", 0));
    finding.kind.clone()
}
