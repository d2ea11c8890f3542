//! A disk that fails reads or returns wrong bytes. The client gets an error, keeps its connection, and gets the records
//! once the disk recovers. Other partitions are unaffected, and corrupt bytes are never served.
//!
//! Needs root and `/dev/fuse`, for a file system that fails on demand; counts as a skip without.

use crate::common::faulty::FaultyDisk;
use crate::common::{Broker, CORRUPT_MESSAGE, KAFKA_STORAGE_ERROR, NOT_COORDINATOR, refused, ringlog};
use faultfs::{Fault, OpKind};
use libc::EIO;

/// Starts a broker with two topics whose records are on disk but not in memory.
fn cold(disk: &FaultyDisk, driver: &str) -> Broker {
    let broker = disk.start(driver);
    let mut client = broker.client();
    for topic in ["hurt", "well"] {
        assert_eq!(client.create_topic(topic, 1), 0);
        client.produce_each(topic, 0..3, |offset| ["a", "b", "c"][offset as usize].to_owned());
    }
    broker.stop();
    disk.start(driver)
}

/// A fetch of `hurt` fails with `error` while `fault` lasts, on a connection on which everything else works.
fn check_fetch_error(fault: Fault, error: i16) {
    for (driver, disk) in FaultyDisk::for_each_driver() {
        let broker = cold(&disk, driver);
        let mut client = broker.client();
        let rule = disk.faults.inject(OpKind::Read, "data/hurt-0/*.log", fault);
        for _ in 0..3 {
            assert_eq!(client.fetch("hurt", 0, 0), (error, Vec::new()), "{driver}");
        }
        assert!(disk.faults.struck(rule) >= 3, "{driver}: each was tried");
        assert_eq!(client.fetch_all("well", 0), ["a", "b", "c"], "{driver}");
        assert_eq!(client.produce("well", 0, &["d"]), (0, 3), "{driver}");
        assert_eq!(client.list_offset("hurt", 0, -1), (0, 3), "{driver}");
        disk.faults.lift(rule);
        assert_eq!(client.fetch_all("hurt", 0), ["a", "b", "c"], "{driver}: once the disk reads again");
        assert_eq!(client.produce("hurt", 0, &["d"]), (0, 3), "{driver}: a read that fails harms no write");
        broker.stop();
    }
}

#[test]
fn a_failed_read_returns_an_error_and_succeeds_later() {
    check_fetch_error(Fault::Fails(EIO), KAFKA_STORAGE_ERROR);
}

#[test]
fn a_flipped_bit_is_never_served() {
    check_fetch_error(Fault::Flips { at: 65, bit: 3 }, CORRUPT_MESSAGE);
}

/// A short read is continued. The test uses the driver that the broker selects on FUSE; see `on_fuse` in
/// `node/src/driver.rs`.
#[test]
fn a_short_read_is_finished() {
    let Some(disk) = FaultyDisk::mount() else { return };
    let broker = cold(&disk, "auto");
    let rule = disk.faults.inject(OpKind::Read, "data/*", Fault::Short(100));
    assert_eq!(broker.client().fetch_all("hurt", 0), ["a", "b", "c"]);
    broker.stop();
    let broker = disk.start("auto");
    assert_eq!(broker.client().fetch_all("hurt", 0), ["a", "b", "c"], "at a start, too");
    assert!(disk.faults.struck(rule) > 10, "{} reads", disk.faults.struck(rule));
    broker.stop();
}

/// A log that is unreadable at startup does not affect other logs, and loses nothing.
#[test]
fn a_log_that_cannot_be_read_at_the_start_harms_no_other() {
    for (driver, disk) in FaultyDisk::for_each_driver() {
        cold(&disk, driver).kill();
        let rule = disk.faults.inject(OpKind::Read, "data/hurt-0/*.log", Fault::Fails(EIO));
        let broker = disk.start(driver);
        disk.await_fault(rule);
        let mut client = broker.client();
        assert_eq!(client.fetch_all("well", 0), ["a", "b", "c"], "{driver}");
        assert_eq!(client.produce("well", 0, &["d"]), (0, 3), "{driver}");
        assert_eq!(client.produce("hurt", 0, &["d"]), (KAFKA_STORAGE_ERROR, -1), "{driver}");
        for offset in [0, 3, 1000] {
            assert_eq!(client.fetch("hurt", 0, offset), (KAFKA_STORAGE_ERROR, Vec::new()), "{driver}: from {offset}");
        }
        assert_eq!(client.list_offset("hurt", 0, -1), (KAFKA_STORAGE_ERROR, -1), "{driver}: unknown, not empty");
        disk.faults.lift_all();
        assert_eq!(client.fetch("hurt", 0, 0).0, KAFKA_STORAGE_ERROR, "{driver}: until a restart has verified it");
        broker.stop();
        let broker = disk.start(driver);
        assert_eq!(broker.client().fetch_all("hurt", 0), ["a", "b", "c"], "{driver}: nothing was touched");
        assert_eq!(broker.client().produce("hurt", 0, &["d"]), (0, 3), "{driver}");
        broker.stop();
    }
}

/// Offsets that cannot be read are unknown, not absent: a group that started from nothing would read everything again.
#[test]
fn groups_whose_offsets_cannot_be_read_are_not_served() {
    for (driver, disk) in FaultyDisk::for_each_driver() {
        let broker = cold(&disk, driver);
        broker.client().commit_with_retries("group", "well", 2);
        broker.kill();
        // The fault fires once. Later reads would succeed, and must not make a partial load look complete.
        let rule = disk.faults.inject_once(OpKind::Read, "data/__consumer_offsets-*.log", Fault::Fails(EIO));
        let broker = disk.start(driver);
        assert_eq!(disk.faults.struck(rule), 1, "{driver}");
        let mut client = broker.client();
        assert_eq!(client.committed("group", "well"), (NOT_COORDINATOR, -1), "{driver}");
        assert_eq!(client.commit("group", "well", 3), NOT_COORDINATOR, "{driver}");
        assert_eq!(client.fetch_all("well", 0), ["a", "b", "c"], "{driver}");
        broker.stop();
        let broker = disk.start(driver);
        assert_eq!(broker.client().committed_with_retries("group", "well"), 2, "{driver}");
        broker.stop();
    }
}

/// The metadata must be read before anything is served: guessing the topics would replace full logs with empty ones.
#[test]
fn a_start_without_its_metadata_is_refused() {
    for (driver, disk) in FaultyDisk::for_each_driver() {
        cold(&disk, driver).kill();
        let rule = disk.faults.inject(OpKind::Read, "data/__cluster_metadata-0/*.log", Fault::Fails(EIO));
        let message = refused(ringlog(&disk.data(), &["--io", driver]));
        assert!(message.contains("Input/output error") && disk.faults.struck(rule) > 0, "{driver}: {message}");
        disk.faults.lift(rule);
        assert_eq!(disk.read_back(driver, "hurt"), ["a", "b", "c"], "{driver}: nothing was touched");
    }
}

/// If a partition directory's topic id cannot be read, that partition rejects appends and all others are served.
#[test]
fn an_unreadable_partition_directory_affects_no_other() {
    for (driver, disk) in FaultyDisk::for_each_driver() {
        cold(&disk, driver).kill();
        let rule = disk.faults.inject(OpKind::Read, "data/hurt-0/*", Fault::Fails(EIO));
        let broker = disk.start(driver);
        assert_eq!(broker.client().produce("hurt", 0, &["d"]).0, KAFKA_STORAGE_ERROR, "{driver}");
        assert_eq!(broker.client().produce("well", 0, &["d"]).0, 0, "{driver}");
        assert!(disk.faults.struck(rule) > 0, "{driver}");
        broker.stop();
        disk.faults.lift(rule);
        assert_eq!(disk.read_back(driver, "hurt"), ["a", "b", "c"], "{driver}: nothing was touched");
    }
}
