//! A disk that fails writes and flushes: exactly the log that was hit goes out of service, its producers are told, nothing
//! is acknowledged that was lost, nothing is tried again as if it could have worked, and a restart serves everything that
//! was acknowledged.
//!
//! Needs root and `/dev/fuse`, for a file system that fails on demand; counts as a skip without.

use crate::common::faulty::FaultyDisk;
use crate::common::{Broker, Client, KAFKA_STORAGE_ERROR, until};
use faultfs::{Fault, OpKind};
use libc::EIO;

/// Producers side by side when a group commit fails.
const PRODUCERS: usize = 8;

/// Creates two topics with a record each.
pub(crate) fn two_topics(broker: &Broker) -> Client {
    let mut client = broker.client();
    for topic in ["hurt", "well"] {
        client.seed_topic(topic, 1, &["first"]);
    }
    client
}

/// The log that was hit refuses and still serves what it acknowledged; everything else goes on.
fn is_fenced_alone(broker: &Broker, driver: &str, what: &str) {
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
fn heals_by_restart(disk: &FaultyDisk, broker: Broker, driver: &str, what: &str) {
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

/// Injects a fault into the next such operation of the log `hurt`, and produces into it.
fn hit_by(kind: OpKind, fault: Fault, what: &str) {
    for (driver, disk) in FaultyDisk::for_each_driver() {
        let broker = disk.start(driver);
        let mut client = two_topics(&broker);
        let rule = disk.faults.inject_once(kind, "data/hurt-0/*.log", fault);
        assert_eq!(client.produce("hurt", 0, &["lost"]), (KAFKA_STORAGE_ERROR, -1), "{driver}: {what}");
        assert_eq!(disk.faults.struck(rule), 1, "{driver}: {what}");
        let line = broker.logged("fenced");
        assert!(line.contains("ERROR") && line.contains("hurt-0"), "{line}");
        is_fenced_alone(&broker, driver, what);
        assert_eq!(disk.faults.struck(rule), 1, "{driver}: {what} was not tried again");
        heals_by_restart(&disk, broker, driver, what);
    }
}

#[test]
fn a_flush_that_fails_fences_its_log() {
    hit_by(OpKind::Sync, Fault::LosesUnsynced(EIO), "flush");
}

#[test]
fn a_write_that_fails_fences_its_log() {
    hit_by(OpKind::Write, Fault::Fails(EIO), "write");
}

#[test]
fn a_write_that_fails_half_way_fences_its_log() {
    hit_by(OpKind::Write, Fault::Torn(EIO), "torn");
}

/// A short write is no failure: what is missing is written. With the driver that the broker chooses itself on such a file
/// system, for io_uring gets this wrong there, inside the kernel: see `on_fuse` in `node/src/driver.rs`.
#[test]
fn a_short_write_is_finished() {
    let Some(disk) = FaultyDisk::mount() else { return };
    let broker = disk.start("auto");
    assert!(broker.logged("user space").contains("WARN"), "the operator is told");
    let mut client = two_topics(&broker);
    let rule = disk.faults.inject(OpKind::Write, "data/hurt-0/*.log", Fault::Short(4096));
    let value = "x".repeat(100_000);
    assert_eq!(client.produce("hurt", 0, &[&value]), (0, 1));
    assert!(disk.faults.struck(rule) > 20, "{} writes", disk.faults.struck(rule));
    let broker = disk.restart_after_power_cut(broker, "auto");
    assert!(broker.client().fetch_all("hurt", 0) == ["first".to_owned(), value], "durable as promised");
    broker.stop();
}

/// What one producer was told: value and offset of what was acknowledged, until the first refusal.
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

/// Many producers share the flush that fails, and those before it: none is told more than is there after a power cut.
#[test]
fn nobody_of_a_group_commit_is_told_what_is_lost() {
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
        let told: Vec<_> =
            producers.into_iter().flat_map(|producer| producer.join().expect("it was refused")).collect();
        assert!(told.len() > PRODUCERS, "{driver}: only {} records", told.len());
        let broker = disk.restart_after_power_cut(broker, driver);
        let read = broker.client().fetch_all("hurt", 0);
        for (value, offset) in &told {
            assert_eq!(read.get(*offset as usize), Some(value), "{driver}: acknowledged at {offset}");
        }
        broker.stop();
    }
}

/// The control of all of the above: a disk that lies about its flushes loses acknowledged records, and these tests see it.
#[test]
fn a_lying_disk_is_seen_to_lose() {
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
