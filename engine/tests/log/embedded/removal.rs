//! Truncation and topic deletion, also across crashes: what was removed stays removed, and nothing else is lost.

use super::{assert_error, names, on_faulty_disk, open, open_new, spawn_this_test, topic, until, values};
use engine::{Engine, Error, Retention, Start, Wait};
use faultfs::{Fault, FaultFs, OpKind};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

/// Makes the test the writer, in this directory.
const WRITER_DIR: &str = "RINGLOG_TEST_REMOVAL_DIR";
const NO_TOPICS: [&str; 2] = [".lock", ".ringlog"];

#[test]
fn truncation_is_exact_and_offsets_continue() {
    let (dir, engine, partition) = open_new();
    partition.submit(&["a", "b", "c"]).wait().unwrap().wait().unwrap();
    assert_error!(partition.truncate_before(4).wait(), Error::OffsetOutOfRange { offset: 4, .. });
    for offset in [2, 2, 0] {
        partition.truncate_before(offset).wait().unwrap();
    }
    assert_error!(partition.get(1).wait(), Error::OffsetOutOfRange { .. });
    drop(engine);

    let (engine, partition) = open(&dir);
    assert_eq!((partition.offsets().wait().unwrap(), values(&partition, 2)), (2..3, vec!["c".to_owned()]));
    partition.truncate_before(3).wait().unwrap();
    drop(engine);

    let (engine, partition) = open(&dir);
    assert_eq!(engine.findings(), []);
    assert_eq!(partition.append("d").wait().unwrap(), 3);
}

#[test]
fn a_reader_that_a_snapshot_overtakes_before_its_first_record_gets_the_snapshot() {
    let (_dir, _engine, partition) = open_new();
    partition.append("event").wait().unwrap();
    for _ in 0..50 {
        // The first poll asks for the end offset. Unless the shard responds at once, the fetch follows the truncation.
        let mut reader = partition.read(Start::Earliest);
        let is_waiting = pin!(reader.recv()).poll(&mut Context::from_waker(Waker::noop())).is_pending();

        let snapshot = partition.append("snapshot").wait().unwrap();
        partition.truncate_before(snapshot).wait().unwrap();
        if is_waiting {
            reader.next().expect("the partition was never empty").unwrap();
        }
    }
}

#[test]
fn truncation_frees_the_active_segment() {
    let (dir, _engine, partition) = open_new();
    partition.append(vec![7; 100_000]).wait().unwrap();
    partition.truncate_before(1).wait().unwrap();
    until(|| !dir.path().join("t-0/00000000000000000000.log").exists());
    assert_eq!(partition.append("a").wait().unwrap(), 1);
}

#[test]
fn an_acknowledged_truncation_survives_a_power_cut() {
    on_faulty_disk(|disk| {
        let (engine, partition) = open(disk.path());
        partition.submit(&["a", "b"]).wait().unwrap().wait().unwrap();
        partition.truncate_before(1).wait().unwrap();
        crash(disk, engine);
        assert_eq!(open(disk.path()).1.offsets().wait().unwrap(), 1..2);
    });
}

#[test]
fn a_truncation_without_its_checkpoint_is_not_acknowledged() {
    on_faulty_disk(|disk| {
        let (engine, partition) = open(disk.path());
        partition.append("a").wait().unwrap();
        let failing = disk.inject(OpKind::Rename, "*.rckp*", Fault::Fails(libc::EIO));
        assert_error!(partition.truncate_before(1).wait(), Error::TruncationNotDurable { .. });

        disk.lift(failing);
        partition.truncate_before(1).wait().unwrap();
        crash(disk, engine);
        assert_eq!(open(disk.path()).1.offsets().wait().unwrap(), 1..1);
    });
}

#[test]
fn a_deleted_topics_handles_fail_and_its_name_is_free() {
    let (dir, engine, partition) = open_new();
    let (old, other) = (topic(&engine), engine.topic("other", 1).wait().unwrap());
    partition.append("old").wait().unwrap();
    other.partitions()[0].append("kept").wait().unwrap();
    let mut tail = partition.tail(1);
    assert!(tail.recv().wait_timeout(Duration::ZERO).is_none());

    assert!(engine.delete_topic("t").wait().unwrap() && !engine.delete_topic("t").wait().unwrap());
    assert_eq!(names(dir.path()), [".lock", ".ringlog", "other-0"]);
    assert_eq!(topic(&engine).partitions()[0].append("new").wait().unwrap(), 0);
    other.set_retention(Retention::bytes(1 << 30)).wait().unwrap();

    assert_error!(tail.recv().wait(), Error::TopicDeleted { .. });
    assert_error!(partition.append("a").wait(), Error::TopicDeleted { .. });
    assert_error!(partition.truncate_before(0).wait(), Error::TopicDeleted { .. });
    assert_error!(old.set_retention(Retention::bytes(0)).wait(), Error::TopicDeleted { .. });
    engine.close().wait().unwrap();

    let (engine, partition) = open(&dir);
    let other = engine.topic("other", 1).wait().unwrap();
    assert_eq!([values(&partition, 0), values(&other.partitions()[0], 0)], [["new"], ["kept"]]);
    assert_eq!(other.retention().wait().unwrap(), Retention::bytes(1 << 30));
}

#[test]
fn a_deletion_that_stops_at_any_step_leaves_all_or_nothing() {
    let steps = [
        (OpKind::Rename, "*catalog*", false),
        (OpKind::Rename, "t-*", true),
        (OpKind::Rename, "t-1", true),
        (OpKind::Unlink, "*.log", true),
        (OpKind::RemoveDir, "*", true),
    ];
    for (kind, pattern, is_deleted) in steps {
        on_faulty_disk(|disk| {
            let (engine, _) = open(disk.path());
            for partition in topic(&engine).partitions() {
                partition.append("a").wait().unwrap();
            }
            disk.inject(kind, pattern, Fault::Fails(libc::EROFS));
            let error = engine.delete_topic("t").wait().unwrap_err();
            assert_eq!(matches!(error, Error::DeletionIncomplete { .. }), is_deleted, "{pattern}: {error}");
            assert_eq!(engine.topic("t", 2).wait().is_err(), is_deleted, "the name is reserved");
            crash(disk, engine);

            let engine = Engine::open(disk.path()).wait().unwrap();
            assert_eq!(names(disk.path()) == NO_TOPICS, is_deleted, "{pattern}");
            for partition in topic(&engine).partitions() {
                assert_eq!(values(partition, 0).len(), usize::from(!is_deleted), "{pattern}");
            }
        });
    }
}

#[test]
fn kill_9_during_truncation_and_deletion() {
    if let Some(dir) = std::env::var_os(WRITER_DIR) {
        return cycle_until_killed(dir.as_ref());
    }

    // The last kills come late enough for the journal to be in use.
    for (round, steps) in [1, 2, 2, 2, 3, 4, 5, 46, 47].into_iter().enumerate() {
        let dir = tempfile::tempdir().unwrap();
        let (step, generation) = kill_writer_after(steps, Duration::from_millis(round as u64), dir.path());
        let engine = Engine::open(&dir).wait().unwrap();
        let Some(topic) = engine.find_topic("t").wait().unwrap() else {
            assert_ne!(step, "filled");
            assert_eq!(names(dir.path()), NO_TOPICS);
            continue;
        };

        for partition in topic.partitions() {
            let offsets = partition.offsets().wait().unwrap();
            let is_possible = match step.as_str() {
                "filled" => [0..4, 2..4].contains(&offsets),
                "truncated" => offsets == (2..4),
                _ => offsets.start == 0,
            };
            assert!(is_possible, "{partition:?} has {offsets:?} after {step}");
            let expected = (generation + u32::from(step == "deleted")).to_string();
            assert!(values(partition, offsets.start).iter().all(|value| *value == expected));
        }
    }
}

/// Stops all writes at once, as a power cut does, and takes back what was not flushed.
fn crash(disk: &FaultFs, engine: Engine) {
    use OpKind::{Allocate, Create, RemoveDir, Rename, SetLen, Sync, SyncDir, Unlink, Write};
    for kind in [Create, Write, Sync, Allocate, SetLen, Rename, Unlink, RemoveDir, SyncDir] {
        disk.inject(kind, "*", Fault::Fails(libc::EROFS));
    }
    drop(engine);
    disk.cut_power().unwrap();
    disk.lift_all();
}

/// Returns the last step that the writer completed, and its generation of the topic. Any `delay` gives a valid result.
fn kill_writer_after(steps: usize, delay: Duration, dir: &Path) -> (String, u32) {
    let mut writer = spawn_this_test(WRITER_DIR, dir);
    let mut completed = Vec::new();
    for line in BufReader::new(writer.stdout.take().unwrap()).lines().map(Result::unwrap) {
        let Some((step, generation)) = line.split_once("done ").and_then(|it| it.1.split_once(' ')) else { continue };
        completed.push((step.to_owned(), generation.parse().unwrap()));
        if completed.len() == steps {
            std::thread::sleep(delay);
            writer.kill().unwrap();
        }
    }
    assert_eq!(writer.wait().unwrap().code(), None, "the writer exited by itself");
    completed.pop().unwrap()
}

fn cycle_until_killed(dir: &Path) {
    let engine = Engine::builder().shards(2).open(dir).wait().unwrap();
    for generation in 0..u32::MAX {
        let topic = engine.topic("t", 4).wait().unwrap();
        for partition in topic.partitions().iter().cycle().take(16) {
            partition.append(generation.to_string()).wait().unwrap();
        }
        println!("done filled {generation}");

        for partition in topic.partitions() {
            partition.truncate_before(2).wait().unwrap();
        }
        println!("done truncated {generation}");

        engine.delete_topic("t").wait().unwrap();
        println!("done deleted {generation}");
    }
}
