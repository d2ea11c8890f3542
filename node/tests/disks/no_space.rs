//! Unexpected ENOSPC: a write or flush that fails although its space was preallocated, and a disk that repeatedly fills
//! up and empties under load. Producers get a retriable error, nothing acknowledged is lost, and the broker recovers
//! without a restart. `full` tests the same on a real file system, where preallocation holds.
//!
//! Needs root and `/dev/fuse`, for a file system that fails on demand; counts as a skip without.

use crate::common::faulty::FaultyDisk;
use crate::common::{DRIVERS, KAFKA_STORAGE_ERROR};
use faultfs::{Fault, OpKind};
use libc::ENOSPC;

#[test]
fn an_append_without_space_is_rejected_and_succeeds_later() {
    for driver in DRIVERS {
        for kind in [OpKind::Write, OpKind::Allocate] {
            let Some(disk) = FaultyDisk::mount() else { return };
            let broker = disk.start(driver);
            let mut client = broker.client_with_batch("hurt", &["first"]);
            let rule = disk.faults.inject(kind, "data/hurt-0/*", Fault::Fails(ENOSPC));
            // The value exceeds the preallocated space, so the append needs both an allocation and a write.
            let large = "x".repeat(300_000);
            assert_eq!(client.produce("hurt", 0, &[&large]), (KAFKA_STORAGE_ERROR, -1), "{driver}, {kind:?}");
            assert!(broker.logged("disk full").contains("WARN"));
            assert_eq!(client.fetch_all("hurt", 0), ["first"], "{driver}, {kind:?}");
            disk.faults.lift(rule);
            assert_eq!(client.produce_with_retries("hurt", 0, &large), 1, "{driver}, {kind:?}: no offset is skipped");
            let broker = disk.restart_after_power_cut(broker, driver);
            assert!(broker.client().fetch_all("hurt", 0) == ["first".to_owned(), large], "{driver}, {kind:?}");
            broker.stop();
        }
    }
}

/// The disk repeatedly fills up and is freed while a client produces. The log holds exactly what was acknowledged,
/// before and after a power cut.
#[test]
fn filling_and_emptying_loses_nothing() {
    for (driver, disk) in FaultyDisk::for_each_driver() {
        let broker = disk.start(driver);
        let mut client = broker.client_with_topic("grows", 1);
        let mut acknowledged = Vec::new();
        for round in 0..4 {
            disk.faults.set_room(Some(600_000));
            let full = (0..100).find(|count| {
                let value = format!("{round}-{count}-{}", "x".repeat(100_000));
                let (error, offset) = client.produce("grows", 0, &[&value]);
                if error == 0 {
                    assert_eq!(offset, acknowledged.len() as i64, "{driver}");
                    acknowledged.push(value);
                }
                error != 0
            });
            assert!(full.is_some(), "{driver}: 10 MB went into 600,000 bytes");
            disk.faults.set_room(None);
            let value = format!("{round}-healed");
            let offset = client.produce_with_retries("grows", 0, &value);
            assert_eq!(offset, acknowledged.len() as i64, "{driver}: no offset is skipped");
            acknowledged.push(value);
        }
        println!("{driver}: {} acknowledged", acknowledged.len());
        assert!(client.fetch_all("grows", 0) == acknowledged, "{driver}");
        let broker = disk.restart_after_power_cut(broker, driver);
        assert!(broker.client().fetch_all("grows", 0) == acknowledged, "{driver}: after a power cut");
        broker.stop();
    }
}
