//! A disk that is a hundred times slower than usual, or hangs. Requests that need no disk are served normally, only
//! durable records are acknowledged, and a shutdown can be forced.
//!
//! Needs root and `/dev/fuse`, for a file system that is slow on demand; counts as a skip without.

use crate::common::faulty::FaultyDisk;
use crate::common::{Broker, Client, program, succeeds, timing};
use faultfs::{Fault, OpKind};
use std::time::{Duration, Instant};

/// The latency of a disk operation: a hundred times the usual 0.2 ms.
const SLOW: Duration = Duration::from_millis(20);

fn two_topics(broker: &Broker) -> Client {
    let mut client = crate::errors::two_topics(broker);
    client.commit_with_retries("group", "well", 1);
    client
}

/// Times a request that does not wait for the disk. While a flush is held, any response at all proves that.
fn timed<T>(what: &str, act: impl FnOnce() -> T) -> T {
    timing::measure("response", what, act)
}

/// Checks the requests that are served from memory.
fn assert_served_from_memory(client: &mut Client, driver: &str) {
    timed("metadata", || assert_eq!(client.metadata("hurt"), (0, vec![0]), "{driver}"));
    timed("a fetch", || assert_eq!(client.fetch("hurt", 0, 0), (0, vec!["first".to_owned()]), "{driver}"));
    timed("an offset", || assert_eq!(client.list_offset("hurt", 0, -1), (0, 1), "{driver}: nothing more is durable"));
    timed("a committed offset", || assert_eq!(client.committed("group", "well"), (0, 1), "{driver}"));
}

#[test]
fn a_slow_disk_is_only_slow() {
    for (driver, disk) in FaultyDisk::for_each_driver() {
        let broker = disk.start(driver);
        let mut client = two_topics(&broker);
        for kind in [OpKind::Write, OpKind::Sync, OpKind::Allocate, OpKind::Open, OpKind::Create, OpKind::Read] {
            disk.faults.inject(kind, "data/*", Fault::Slow(SLOW));
        }
        assert_served_from_memory(&mut client, driver);
        for offset in 1..6 {
            let begin = Instant::now();
            assert_eq!(client.produce("hurt", 0, &["slow"]), (0, offset), "{driver}");
            assert!(begin.elapsed() >= 2 * SLOW, "{driver}: acknowledged before it was written and flushed");
        }
        assert_eq!(client.create_topic("made-slowly", 1), 0, "{driver}");
        client.commit_with_retries("group", "well", 2);
        broker.kill();
        disk.faults.lift_all();
        disk.faults.cut_power().expect("the underlying directory works");
        let broker = disk.start(driver);
        assert_eq!(broker.client().fetch_all("hurt", 0), ["first", "slow", "slow", "slow", "slow", "slow"], "{driver}");
        assert_eq!(broker.client().committed_with_retries("group", "well"), 2, "{driver}");
        broker.stop();
    }
}

/// A flush of one log hangs. Other logs keep working, except with the drivers that exist for comparison.
#[test]
fn a_stuck_flush_blocks_only_its_own_log() {
    for (driver, disk) in FaultyDisk::for_each_driver() {
        let broker = disk.start(driver);
        let mut client = two_topics(&broker);
        let rule = disk.faults.inject(OpKind::Sync, "data/hurt-0/*.log", Fault::Stuck);
        let mut producer = broker.client();
        let waiting = std::thread::spawn(move || producer.produce("hurt", 0, &["stuck"]));
        disk.await_fault(rule);
        assert_served_from_memory(&mut client, driver);
        if ["uring", "posix"].contains(&driver) {
            timed("another log", || assert_eq!(client.produce("well", 0, &["second"]), (0, 1)));
            timed("a new topic", || assert_eq!(client.create_topic("new", 1), 0));
        }
        assert!(!waiting.is_finished(), "{driver}: it is not durable, so it is not acknowledged");
        disk.faults.lift(rule);
        assert_eq!(waiting.join().expect("a response"), (0, 1), "{driver}: once the disk is back");
        assert_eq!(client.fetch_all("hurt", 0), ["first", "stuck"], "{driver}");
        broker.stop();
    }
}

/// Everything on the disk hangs except writes. With io_uring, FUSE executes writes inside the submitting call and so
/// blocks the shard, which no file system on a block device does. Shutdown logs what it waits for, and a second signal
/// ends the process as soon as the kernel releases it.
#[test]
fn a_shutdown_on_a_stuck_disk_can_be_forced() {
    for (driver, disk) in FaultyDisk::for_each_driver() {
        let mut broker = disk.start(driver);
        let mut client = two_topics(&broker);
        let stuck = disk.faults.inject(OpKind::Sync, "data/*", Fault::Stuck);
        let mut producer = broker.client();
        let send = std::thread::spawn(move || producer.produce_or_closed("hurt", 0, &["stuck"]));
        disk.await_fault(stuck);
        // Any earlier, and the write could get stuck before it reaches its flush.
        for kind in [OpKind::Create, OpKind::Open, OpKind::Allocate] {
            disk.faults.inject(kind, "data/*", Fault::Stuck);
        }
        assert_served_from_memory(&mut client, driver);
        let begin = Instant::now();
        broker.signal("TERM");
        assert!(!broker.logged("still stopping").contains(": 0 logs"), "{driver}: the line names no cause");
        timing::report("stop-logged", &format!("{driver}, first signal"), begin.elapsed());
        let begin = Instant::now();
        broker.signal("TERM");
        broker.logged("the next start verifies the logs");
        timing::report("stop-logged", &format!("{driver}, second signal"), begin.elapsed());
        disk.faults.lift_all();
        assert!(!broker.wait().success(), "{driver}: it was no clean stop");
        timing::report("forced-exit", driver, begin.elapsed());
        assert_eq!(send.join().expect("no panic"), None, "{driver}: it was never acknowledged");
        let broker = disk.start(driver);
        let read = broker.client().fetch_all("hurt", 0);
        assert!(read == ["first"] || read == ["first", "stuck"], "{driver}: {read:?}");
        assert_eq!(broker.client().produce("hurt", 0, &["after"]), (0, read.len() as i64), "{driver}");
        broker.stop();
    }
}

#[test]
fn a_hanging_journal_device_counts_as_a_hanging_log_directory() {
    let Some(disk) = FaultyDisk::mount() else { return };
    let broker = Broker::fresh(&["--override", &format!("log.journal.dirs={}", disk.faults.path().display())]);
    let upgrade = ["upgrade", "--feature", "ringlog.version=2"];
    succeeds(program(&["kafka-features", "--bootstrap-server", &broker.address.to_string()]).args(upgrade));

    let rule = disk.faults.inject(OpKind::Sync, "*", Fault::Stuck);
    assert!(broker.logged(" hangs: ").contains("ERROR"));
    disk.faults.lift(rule);
    broker.stop();
}
