//! A deleted topic stays deleted, whatever ends the broker, and its name and space are free again. If this breaks, deleted records come
//! back, or a topic that is made again takes no records.

use crate::common::{Broker, files_with_extension, folder, program, read_back, retry, succeeds};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Deleted files go at once.
const AT_ONCE: [&str; 2] = ["--override", "log.segment.delete.delay.ms=0"];

/// Everything in the data folder that is called after the topic.
fn left(data: &Path, topic: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(data).expect("it exists").map(|entry| entry.expect("readable").path());
    let cut = topic.get(..150).unwrap_or(topic);
    entries.filter(|path| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(cut))).collect()
}

fn until_gone(data: &Path, topic: &str) {
    retry("its directories go", || left(data, topic).pop().map_or(Ok(()), Err));
}

/// The deletion is durable, and a crash has left the folders as if nothing had happened to them.
#[test]
fn what_a_crash_has_left_of_a_deleted_topic_goes() {
    let (data, aside) = (folder(), folder());
    // With an id and `-delete` behind it the second would be too long for a file's name.
    let names = ["t".to_owned(), "l".repeat(249)];
    for is_old in [false, true] {
        let mut broker = Broker::start(data.path(), &AT_ONCE);
        for name in &names {
            broker.client_with_batch(name, &["old"]);
        }
        if is_old {
            // A checkpoint knows the logs.
            broker.stop();
            broker = Broker::start(data.path(), &AT_ONCE);
        }
        for name in &names {
            let folder = format!("{name}-0");
            succeeds(Command::new("cp").arg("-r").args([data.path().join(&folder), aside.path().join(&folder)]));
            assert_eq!(broker.client().delete_topic(name), 0);
            until_gone(data.path(), name);
        }
        broker.kill();
        // A snapshot that was taken once the folders were gone says nothing of them, rightly. The log does.
        let snapshots = files_with_extension(&data.path().join("__cluster_metadata-0"), "checkpoint");
        snapshots.iter().for_each(|path| fs::remove_file(path).expect("it is there"));
        for name in &names {
            let folder = format!("{name}-0");
            fs::rename(aside.path().join(&folder), data.path().join(&folder)).expect("one file system");
        }
        let broker = Broker::start(data.path(), &AT_ONCE);
        for name in &names {
            until_gone(data.path(), name);
            assert_eq!(broker.client().create_topic(name, 1), 0, "the name is free");
            assert_eq!(broker.client().produce(name, 0, &["new"]), (0, 0));
        }
        broker.stop();
        let broker = Broker::start(data.path(), &AT_ONCE);
        for name in &names {
            assert_eq!(broker.client().fetch_all(name, 0), ["new"]);
            assert_eq!(broker.client().delete_topic(name), 0);
            until_gone(data.path(), name);
        }
        broker.stop();
    }
}

/// What lies in a folder that cannot be used when its topic is deleted goes once it can, however many starts later.
#[test]
fn a_deletion_is_remembered_until_every_folder_was_there() {
    let home = folder();
    let home = fs::canonicalize(home.path()).expect("it exists");
    let (a, b, away) = (home.join("a"), home.join("b"), home.join("away"));
    let dirs = format!("log.dirs={},{}", a.display(), b.display());
    let args = ["--listen", "127.0.0.1:0", "--shards", "1", "--override", &dirs];
    let start = || Broker::spawn(program(&[&args[..], &AT_ONCE].concat()));
    let broker = start();
    broker.client().seed_topic("t", 4, &["old"]);
    broker.stop();
    assert!(!left(&a, "t-").is_empty() && !left(&b, "t-").is_empty(), "partitions lie in both");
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

/// A folder of nobody's that has appeared since the start is never written to by a topic that is made then, and never removed.
#[test]
fn a_folder_in_the_way_is_put_aside() {
    let data = folder();
    let broker = Broker::start(data.path(), &[]);
    let strange = data.path().join("t-0");
    fs::create_dir(&strange).expect("new");
    fs::write(strange.join("partition.metadata"), "").expect("new");
    fs::write(strange.join("00000000000000000000.log"), "somebody's records").expect("new");
    broker.client_with_batch("t", &["new"]);
    let said = broker.logged("predates its topic and has no topic id");
    let aside = left(data.path(), "t-0.");
    let [aside] = &aside[..] else { panic!("{aside:?}") };
    assert!(said.contains(&aside.display().to_string()) && aside.to_string_lossy().ends_with("-stray"), "{said}");
    broker.stop();
    assert_eq!(read_back(data.path(), &[], "t"), ["new"]);
    assert_eq!(fs::read(aside.join("00000000000000000000.log")).expect("it is kept"), b"somebody's records");
}

#[test]
fn startup_removes_a_half_created_partition_directory_unless_it_has_a_segment() {
    let data = folder();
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
