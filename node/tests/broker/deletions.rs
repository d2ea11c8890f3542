//! A deleted topic stays deleted however the broker stops, and its name and space are freed. If this breaks, deleted
//! records reappear, or a recreated topic accepts no records.

use crate::common::{Broker, files_with_extension, program, read_back, retry, succeeds, temp_dir};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Removes deleted files without delay.
const NO_DELETE_DELAY: [&str; 2] = ["--override", "log.segment.delete.delay.ms=0"];

/// The entries of the log directory whose names start with the topic's.
fn entries_of_topic(data: &Path, topic: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(data).expect("it exists").map(|entry| entry.expect("readable").path());
    let cut = topic.get(..150).unwrap_or(topic);
    entries.filter(|path| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(cut))).collect()
}

fn until_gone(data: &Path, topic: &str) {
    retry("its directories go", || entries_of_topic(data, topic).pop().map_or(Ok(()), Err));
}

/// The deletion is durable, but a crash has left the partition directories untouched.
#[test]
fn startup_removes_what_a_crash_left_of_a_deleted_topic() {
    let (data, aside) = (temp_dir(), temp_dir());
    // With an id and `-delete` appended, the second name would exceed the file name limit.
    let names = ["t".to_owned(), "l".repeat(249)];
    for is_old in [false, true] {
        let mut broker = Broker::start(data.path(), &NO_DELETE_DELAY);
        for name in &names {
            broker.client_with_batch(name, &["old"]);
        }
        if is_old {
            // A clean shutdown records the logs in a checkpoint.
            broker.stop();
            broker = Broker::start(data.path(), &NO_DELETE_DELAY);
        }
        for name in &names {
            let dir_name = format!("{name}-0");
            succeeds(Command::new("cp").arg("-r").args([data.path().join(&dir_name), aside.path().join(&dir_name)]));
            assert_eq!(broker.client().delete_topic(name), 0);
            until_gone(data.path(), name);
        }
        broker.kill();
        // A snapshot taken after the directories were removed rightly omits the deletion. The log still has it.
        let snapshots = files_with_extension(&data.path().join("__cluster_metadata-0"), "checkpoint");
        snapshots.iter().for_each(|path| fs::remove_file(path).expect("it is there"));
        for name in &names {
            let dir_name = format!("{name}-0");
            fs::rename(aside.path().join(&dir_name), data.path().join(&dir_name)).expect("one file system");
        }
        let broker = Broker::start(data.path(), &NO_DELETE_DELAY);
        for name in &names {
            until_gone(data.path(), name);
            assert_eq!(broker.client().create_topic(name, 1), 0, "the name is free");
            assert_eq!(broker.client().produce(name, 0, &["new"]), (0, 0));
        }
        broker.stop();
        let broker = Broker::start(data.path(), &NO_DELETE_DELAY);
        for name in &names {
            assert_eq!(broker.client().fetch_all(name, 0), ["new"]);
            assert_eq!(broker.client().delete_topic(name), 0);
            until_gone(data.path(), name);
        }
        broker.stop();
    }
}

/// Partitions in a log directory that is offline when their topic is deleted are removed once it is back, however many
/// restarts later.
#[test]
fn a_deletion_is_remembered_until_every_log_directory_was_online() {
    let home = temp_dir();
    let home = fs::canonicalize(home.path()).expect("it exists");
    let (a, b, away) = (home.join("a"), home.join("b"), home.join("away"));
    let dirs = format!("log.dirs={},{}", a.display(), b.display());
    let args = ["--listen", "127.0.0.1:0", "--shards", "1", "--override", &dirs];
    let start = || Broker::spawn(program(&[&args[..], &NO_DELETE_DELAY].concat()));
    let broker = start();
    broker.client().seed_topic("t", 4, &["old"]);
    broker.stop();
    assert!(!entries_of_topic(&a, "t-").is_empty() && !entries_of_topic(&b, "t-").is_empty(), "partitions lie in both");
    fs::rename(&b, &away).expect("one file system");
    fs::write(&b, "a disk that has failed").expect("writable");
    let broker = start();
    assert_eq!(broker.client().delete_topic("t"), 0);
    until_gone(&a, "t-");
    broker.stop();
    start().stop();
    fs::remove_file(&b).expect("it is there");
    fs::rename(&away, &b).expect("one file system");
    let broker = start();
    until_gone(&b, "t-");
    broker.client().seed_topic("t", 4, &["new"]);
    broker.stop();
}

/// An unknown partition directory that appeared after startup is neither written to by a new topic nor removed.
#[test]
fn a_conflicting_partition_directory_is_renamed_to_stray() {
    let data = temp_dir();
    let broker = Broker::start(data.path(), &[]);
    let unknown = data.path().join("t-0");
    fs::create_dir(&unknown).expect("new");
    fs::write(unknown.join("partition.metadata"), "").expect("new");
    fs::write(unknown.join("00000000000000000000.log"), "somebody's records").expect("new");
    broker.client_with_batch("t", &["new"]);
    let message = broker.logged("predates its topic and has no topic id");
    let aside = entries_of_topic(data.path(), "t-0.");
    let [aside] = &aside[..] else { panic!("{aside:?}") };
    assert!(message.contains(&aside.display().to_string()) && aside.to_string_lossy().ends_with("-stray"), "{message}");
    broker.stop();
    assert_eq!(read_back(data.path(), &[], "t"), ["new"]);
    assert_eq!(fs::read(aside.join("00000000000000000000.log")).expect("it is kept"), b"somebody's records");
}

#[test]
fn startup_removes_a_half_created_partition_directory_unless_it_has_a_segment() {
    let data = temp_dir();
    Broker::start(data.path(), &[]).stop();
    let segment = "b-0/00000000000000000000.log";
    for file in ["a-0/ringlog.origin", "a-0/partition.metadata.rtmp", "b-0/ringlog.origin", segment] {
        let path = data.path().join(file);
        fs::create_dir_all(path.parent().expect("a directory")).expect("writable");
        fs::write(path, "").expect("writable");
    }

    Broker::start(data.path(), &[]).stop();
    assert!(!data.path().join("a-0").exists());
    assert!(data.path().join(segment).exists());
}
