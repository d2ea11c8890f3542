//! A disk that fails writes and flushes. Only the affected log goes offline, and its producers get an error. No lost
//! record is acknowledged, the failed operation is not retried, and a restart serves everything that was acknowledged.
//!
//! Needs root and `/dev/fuse`, for a file system that fails on demand; counts as a skip without.

use crate::common::faulty::FaultyDisk;
use crate::common::{Broker, Client, KAFKA_STORAGE_ERROR, until};
use faultfs::{Fault, OpKind};
use libc::EIO;

/// The number of concurrent producers when a group commit fails.
const PRODUCERS: usize = 8;

/// Creates two topics with a record each.
pub(crate) fn two_topics(broker: &Broker) -> Client {
    let mut client = broker.client();
    for topic in ["hurt", "well"] {
        client.seed_topic(topic, 1, &["first"]);
    }
    client
}

/// The affected log rejects appends and still serves what it acknowledged. Everything else keeps working.
fn assert_only_that_log_is_fenced(broker: &Broker, driver: &str, what: &str) {
    let mut client = broker.client();
    for _ in 0..3 {
        assert_eq!(client.produce("hurt", 0, &["refused"]), (KAFKA_STORAGE_ERROR, -1), "{driver}: {what}");
    }
    assert_eq!(client.fetch_all("hurt", 0), ["first"], "{driver}: {what}: what was acknowledged is read");
    assert_eq!(client.list_offset("hurt", 0, -1), (0, 1), "{driver}: {what}");
    let (error, offset) = client.produce("well", 0, &["on and on"]);
    assert!(error == 0 && offset > 0, "{driver}: {what}: the other log goes on, got {error}");
    assert_eq!(client.create_topic(&format!("after-{what}"), 1), 0, "{driver}: {what}");
}

/// After a restart the log has what was acknowledged and takes appends again.
fn assert_restart_recovers(disk: &FaultyDisk, broker: Broker, driver: &str, what: &str) {
    broker.kill();
    disk.faults.lift_all();
    let broker = disk.start(driver);
    let mut client = broker.client();
    let read = client.fetch_all("hurt", 0);
    assert!(read.first().is_some_and(|value| value == "first"), "{driver}: {what}: {read:?}");
    assert!(read[1..].iter().all(|value| value == "lost"), "{driver}: {what}: {read:?} was never refused");
    assert_eq!(client.produce("hurt", 0, &["again"]), (0, read.len() as i64), "{driver}: {what}");
    broker.stop();
}

/// Injects a fault into the next operation of this kind on the log `hurt`, and produces to it.
fn check_fault(kind: OpKind, fault: Fault, what: &str) {
    for (driver, disk) in FaultyDisk::for_each_driver() {
        let broker = disk.start(driver);
        let mut client = two_topics(&broker);
        let rule = disk.faults.inject_once(kind, "data/hurt-0/*.log", fault);
        assert_eq!(client.produce("hurt", 0, &["lost"]), (KAFKA_STORAGE_ERROR, -1), "{driver}: {what}");
        assert_eq!(disk.faults.struck(rule), 1, "{driver}: {what}");
        let line = broker.logged("fenced");
        assert!(line.contains("ERROR") && line.contains("hurt-0"), "{line}");
        assert_only_that_log_is_fenced(&broker, driver, what);
        assert_eq!(disk.faults.struck(rule), 1, "{driver}: {what} was not tried again");
        assert_restart_recovers(&disk, broker, driver, what);
    }
}

#[test]
fn a_flush_that_fails_fences_its_log() {
    check_fault(OpKind::Sync, Fault::LosesUnsynced(EIO), "flush");
}

#[test]
fn a_write_that_fails_fences_its_log() {
    check_fault(OpKind::Write, Fault::Fails(EIO), "write");
}

#[test]
fn a_write_that_fails_half_way_fences_its_log() {
    check_fault(OpKind::Write, Fault::Torn(EIO), "torn");
}

/// A short write is not a failure: the remainder is written. The test uses the driver that the broker selects on FUSE,
/// because the kernel's io_uring mishandles short writes there. See `on_fuse` in `node/src/driver.rs`.
#[test]
fn a_short_write_is_finished() {
    let Some(disk) = FaultyDisk::mount() else { return };
    let broker = disk.start("auto");
    assert!(broker.logged("user space").contains("WARN"), "the operator is warned");
    let mut client = two_topics(&broker);
    let rule = disk.faults.inject(OpKind::Write, "data/hurt-0/*.log", Fault::Short(4096));
    let value = "x".repeat(100_000);
    assert_eq!(client.produce("hurt", 0, &[&value]), (0, 1));
    assert!(disk.faults.struck(rule) > 20, "{} writes", disk.faults.struck(rule));
    let broker = disk.restart_after_power_cut(broker, "auto");
    assert!(broker.client().fetch_all("hurt", 0) == ["first".to_owned(), value], "durable as promised");
    broker.stop();
}

/// Produces until the first error. Returns the value and offset of each acknowledged record.
fn produce_until_refused(mut client: Client, name: usize) -> Vec<(String, i64)> {
    let mut acknowledged = Vec::new();
    for count in 0..5_000 {
        let value = format!("{name}-{count}");
        match client.produce("hurt", 0, &[&value]) {
            (0, offset) => acknowledged.push((value, offset)),
            refused => {
                assert_eq!(refused, (KAFKA_STORAGE_ERROR, -1));
                return acknowledged;
            }
        }
    }
    panic!("the flush never failed");
}

/// Many producers share the failing flush and the earlier ones. Every acknowledged record survives a power cut.
#[test]
fn a_failed_group_commit_acknowledges_no_lost_record() {
    for (driver, disk) in FaultyDisk::for_each_driver() {
        let broker = disk.start(driver);
        two_topics(&broker);
        let producers: Vec<_> = (0..PRODUCERS)
            .map(|name| {
                let client = broker.client();
                std::thread::spawn(move || produce_until_refused(client, name))
            })
            .collect();
        let mut client = broker.client();
        until(|| client.list_offset("hurt", 0, -1).1 > 10 * PRODUCERS as i64, "the producers are under way");
        disk.faults.inject_once(OpKind::Sync, "data/hurt-0/*.log", Fault::LosesUnsynced(EIO));
        let acked: Vec<_> =
            producers.into_iter().flat_map(|producer| producer.join().expect("it was refused")).collect();
        assert!(acked.len() > PRODUCERS, "{driver}: only {} records", acked.len());
        let broker = disk.restart_after_power_cut(broker, driver);
        let read = broker.client().fetch_all("hurt", 0);
        for (value, offset) in &acked {
            assert_eq!(read.get(*offset as usize), Some(value), "{driver}: acknowledged at {offset}");
        }
        broker.stop();
    }
}

/// The control for the tests above: a disk that ignores flushes loses acknowledged records, and the tests detect that.
#[test]
fn data_loss_on_a_disk_that_ignores_flushes_is_detected() {
    for (driver, disk) in FaultyDisk::for_each_driver() {
        let broker = disk.start(driver);
        let mut client = two_topics(&broker);
        disk.faults.inject(OpKind::Sync, "data/hurt-0/*.log", Fault::Lies);
        assert_eq!(client.produce("hurt", 0, &["acknowledged"]), (0, 1), "{driver}");
        assert_eq!(client.produce("well", 0, &["acknowledged"]), (0, 1), "{driver}");
        let broker = disk.restart_after_power_cut(broker, driver);
        assert_eq!(broker.client().fetch_all("hurt", 0), ["first"], "{driver}: the disk lied");
        assert_eq!(broker.client().fetch_all("well", 0), ["first", "acknowledged"], "{driver}: it did not lie here");
        broker.stop();
    }
}
