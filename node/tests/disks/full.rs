//! A disk that fills up. Producers get an error, acknowledged records stay readable, offset commits use the remaining
//! space, and everything resumes without a restart once space is freed.
//!
//! Needs root, for a file system of its own on a loop device; counts as a skip without.

use crate::common::{Broker, Client, DRIVERS, KAFKA_STORAGE_ERROR, succeeds};
use loopdisk::{Disk, FileSystem};
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

const DISK_BYTES: u64 = 64 << 20;
/// The space left free beside the ballast, which is less than the growing log needs.
const LEFT_BYTES: u64 = 3 << 20;

/// A small file system, or `None` with a skip recorded.
fn mount() -> Option<Disk> {
    skips::require(skips::Need::LoopExt4)
        .then(|| Disk::make_sized(&std::env::temp_dir(), FileSystem::Ext4, DISK_BYTES).expect("a loop device"))
}

/// Fills the disk up to [`LEFT_BYTES`].
fn add_ballast(disk: &Disk) -> PathBuf {
    let path = disk.path().join("ballast");
    let space = nix::sys::statvfs::statvfs(disk.path()).expect("it is mounted");
    let bytes = space.blocks_available() * space.fragment_size() - LEFT_BYTES;
    succeeds(Command::new("fallocate").arg("-l").arg(bytes.to_string()).arg(&path));
    path
}

/// Produces values of 200 KB until one is rejected. Returns that error code.
fn fill(client: &mut Client, topic: &str, acknowledged: &mut Vec<String>) -> i16 {
    for _ in 0..200 {
        let value = format!("{}{}", acknowledged.len(), "x".repeat(200_000));
        match client.produce(topic, 0, &[&value]) {
            (0, offset) => assert_eq!(offset, acknowledged.len() as i64),
            (error, offset) => {
                assert_eq!(offset, -1);
                return error;
            }
        }
        acknowledged.push(value);
    }
    panic!("40 MB fit into {LEFT_BYTES} bytes");
}

fn use_up_space(ballast: &Path) {
    let mut file = fs::OpenOptions::new().append(true).open(ballast).expect("ours");
    while file.write_all(&[0; 4096]).is_ok() {}
}

fn read_back(data: &Path, driver: &str, acknowledged: &[String], small: &[&str]) {
    let broker = Broker::start(data, &["--io", driver]);
    let mut client = broker.client();
    assert!(client.fetch_all("grows", 0) == acknowledged, "{driver}: after a restart");
    assert_eq!(client.fetch_all("small", 0), small, "{driver}: after a restart");
    broker.stop();
}

#[test]
fn a_full_disk_rejects_appends_until_space_is_freed() {
    for driver in DRIVERS {
        let Some(disk) = mount() else { return };
        let data = disk.path().join("data");
        // Other shards learn that the disk is full only after that is logged.
        let broker = Broker::start(&data, &["--io", driver, "--shards", "1"]);
        let mut client = broker.client_with_topic("grows", 1);
        assert_eq!(client.create_topic("small", 1), 0);
        let mut idempotent = protocol::batch::BatchBuilder::new().producer(7, 0, 0);
        idempotent.append(1_700_000_000_000, None, Some(b"before"), &[]);
        let idempotent = idempotent.build();
        assert_eq!(client.produce_batch("small", 0, &idempotent), (0, 0));
        let ballast = add_ballast(&disk);

        let mut acknowledged = Vec::new();
        assert_eq!(fill(&mut client, "grows", &mut acknowledged), KAFKA_STORAGE_ERROR, "{driver}");
        assert!(acknowledged.len() > 2, "{driver}: {} batches went into {LEFT_BYTES} bytes", acknowledged.len());

        // A failed write may have come before the watchdog's probe, and left more than the reserve free.
        use_up_space(&ballast);
        assert!(broker.logged("is nearly full").contains("WARN"));
        assert!(client.fetch_all("grows", 0) == acknowledged, "{driver}: while the disk is full");
        assert_eq!(client.produce("small", 0, &["while full"]), (KAFKA_STORAGE_ERROR, -1), "{driver}");
        assert_eq!(client.produce_batch("small", 0, &idempotent), (0, 0), "{driver}: a duplicate needs no space");
        assert_eq!(client.fetch_all("small", 0), ["before"], "{driver}");

        fs::remove_file(ballast).expect("ours");
        let next = acknowledged.len() as i64;
        assert_eq!(client.produce_with_retries("grows", 0, "healed"), next, "{driver}: no offset is skipped");
        acknowledged.push("healed".to_owned());
        assert!(client.fetch_all("grows", 0) == acknowledged, "{driver}: once there is room");
        assert_eq!(client.produce_with_retries("small", 0, "after"), 1, "{driver}");
        // Kill the broker: acknowledged records must not depend on a clean shutdown, which a busy disk can delay.
        broker.kill();
        read_back(&data, driver, &acknowledged, &["before", "after"]);
    }
}

/// On a full disk, clients can still read, commit offsets into preallocated space, and free space by deleting a topic.
#[test]
fn a_full_disk_accepts_offset_commits_and_recovers_after_a_deletion() {
    for driver in DRIVERS {
        let Some(disk) = mount() else { return };
        let data = disk.path().join("data");
        let broker = Broker::start(&data, &["--io", driver, "--override", "log.segment.delete.delay.ms=0"]);
        let mut client = broker.client();
        for topic in ["grows", "small", "doomed"] {
            assert_eq!(client.create_topic(topic, 1), 0);
        }
        client.produce_each("doomed", 0..40, |_| "x".repeat(200_000));
        assert_eq!(client.produce("small", 0, &["before"]), (0, 0));
        client.commit_with_retries("group", "small", 1);
        add_ballast(&disk);
        let mut acknowledged = Vec::new();
        assert_eq!(fill(&mut client, "grows", &mut acknowledged), KAFKA_STORAGE_ERROR, "{driver}");
        assert_eq!(client.commit("group", "small", 2), 0, "{driver}: in the space that its log has");
        assert_eq!(client.committed("group", "small"), (0, 2), "{driver}");
        assert_eq!(client.delete_topic("doomed"), 0, "{driver}: a deletion needs no room to speak of");
        let next = acknowledged.len() as i64;
        assert_eq!(client.produce_with_retries("grows", 0, "healed"), next, "{driver}: the deletion made room");
        acknowledged.push("healed".to_owned());
        broker.kill();
        let broker = Broker::start(&data, &["--io", driver]);
        let mut client = broker.client();
        assert!(client.fetch_all("grows", 0) == acknowledged, "{driver}");
        assert_eq!(client.committed_with_retries("group", "small"), 2, "{driver}");
        broker.stop();
    }
}

/// The topic's local retention is longer than the disk can hold, and its files are deleted with the default delay.
#[test]
fn uploaded_segments_make_room_before_a_producer_is_refused() {
    let Some(disk) = mount() else { return };
    let bucket = crate::common::temp_dir();
    let url = format!("remote.log.storage.url=file://{}", bucket.path().display());
    let broker = Broker::start(&disk.path().join("data"), &["--shards", "1", "--override", &url]);
    let mut client = broker.client();
    let settings = [("remote.storage.enable", "true"), ("segment.bytes", "1048576"), ("retention.ms", "-1")];
    assert_eq!(client.create_topic_with("tiered", 1, &settings), 0);

    let has_room = || {
        let space = nix::sys::statvfs::statvfs(disk.path()).expect("it is mounted");
        space.blocks_available() * 100 >= space.blocks() * 7
    };
    let value = |offset: i64| format!("{offset}{}", "x".repeat(200_000));
    let count = (DISK_BYTES / 200_000) as i64;
    for offset in 0..count {
        // A disk this small has room for only a moment's writes, so the producer must not outrun the uploads.
        crate::common::until(has_room, "eviction");
        assert_eq!(client.produce("tiered", 0, &[&value(offset)]), (0, offset));
    }

    assert!(broker.logged("ahead of their local retention").contains("WARN"));
    let segments = crate::common::files_with_extension(&disk.path().join("data/tiered-0"), "log");
    assert!(segments.len() > 10, "more was evicted than necessary: {segments:?}");
    for offset in [0, count / 2, count - 1] {
        crate::common::until(|| client.fetch("tiered", 0, offset).1.first() == Some(&value(offset)), "a record");
    }
    broker.stop();
}

/// The broker crashes after a write that did not fit. It restarts on the still full disk and serves what was
/// acknowledged.
#[test]
fn a_kill_while_the_disk_is_full_loses_nothing_acknowledged() {
    for driver in DRIVERS {
        let Some(disk) = mount() else { return };
        let data = disk.path().join("data");
        let broker = Broker::start(&data, &["--io", driver]);
        let mut client = broker.client_with_topic("grows", 1);
        client.seed_topic("small", 1, &["before"]);
        let ballast = add_ballast(&disk);
        let mut acknowledged = Vec::new();
        assert_eq!(fill(&mut client, "grows", &mut acknowledged), KAFKA_STORAGE_ERROR, "{driver}");
        broker.kill();
        let broker = Broker::start(&data, &["--io", driver]);
        let mut client = broker.client();
        assert!(client.fetch_all("grows", 0) == acknowledged, "{driver}: a start on a full disk");
        fs::remove_file(ballast).expect("ours");
        let next = acknowledged.len() as i64;
        assert_eq!(client.produce_with_retries("grows", 0, "healed"), next, "{driver}");
        acknowledged.push("healed".to_owned());
        broker.stop();
        read_back(&data, driver, &acknowledged, &["before"]);
    }
}

/// Topic creation must be durable before its response, so it also fails on a full disk, and succeeds later.
#[test]
fn topic_creation_fails_on_a_full_disk_and_succeeds_afterwards() {
    for driver in DRIVERS {
        let Some(disk) = mount() else { return };
        let broker = Broker::start(&disk.path().join("data"), &["--io", driver]);
        let mut client = broker.client_with_topic("grows", 1);
        let ballast = add_ballast(&disk);
        assert_eq!(fill(&mut client, "grows", &mut Vec::new()), KAFKA_STORAGE_ERROR, "{driver}");
        use_up_space(&ballast);
        let refused = (0..400).map(|i| client.create_topic(&format!("t{i}"), 50)).find(|error| *error != 0);
        assert_eq!(refused, Some(KAFKA_STORAGE_ERROR), "{driver}");
        fs::remove_file(ballast).expect("ours");
        crate::common::until(|| client.create_topic("afterwards", 1) == 0, &format!("{driver}: a topic is created"));
        assert_eq!(client.produce_with_retries("afterwards", 0, "x"), 0, "{driver}");
        broker.kill();
    }
}
