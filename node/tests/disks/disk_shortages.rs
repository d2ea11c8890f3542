//! A real node on a file system that runs out of file descriptors or inodes, or cannot preallocate, temporarily or
//! permanently. A flush that fails with ENOSPC is not such a shortage: the data that it covered may be lost.
//!
//! Needs root and `/dev/fuse`, for a file system that fails on demand; counts as a skip without.

use crate::common::faulty::FaultyDisk;
use crate::common::{DRIVERS, KAFKA_STORAGE_ERROR, refused, ringlog};
use faultfs::{Fault, OpKind};
use libc::{EIO, EMFILE, ENOSPC, EOPNOTSUPP};
use std::time::Duration;

#[test]
fn a_failed_file_creation_is_retried() {
    for driver in DRIVERS {
        for errno in [EMFILE, ENOSPC] {
            let Some(disk) = FaultyDisk::mount() else { return };
            let broker = disk.start(driver);
            let mut client = broker.client();
            assert_eq!((client.create_topic("hurt", 1), client.create_topic("well", 1)), (0, 0));
            let rule = disk.faults.inject(OpKind::Create, "data/hurt-0/*", Fault::Fails(errno));
            assert_eq!(client.produce("hurt", 0, &["x"]), (KAFKA_STORAGE_ERROR, -1), "{driver}, errno {errno}");
            assert_eq!(client.produce("well", 0, &["x"]), (0, 0), "{driver}: the other log goes on");
            disk.faults.lift(rule);
            assert_eq!(client.produce_with_retries("hurt", 0, "x"), 0, "{driver}, errno {errno}: without a restart");
            let log = broker.log_so_far();
            assert_eq!(log.iter().filter(|line| line.contains("appends are refused")).count(), 1, "{log:#?}");
            assert!(log.iter().all(|line| !line.contains("ERROR")), "{log:#?}");
            broker.kill();
        }
    }
}

#[test]
fn a_flush_that_fails_with_enospc_fences_its_log_until_restart() {
    for (driver, disk) in FaultyDisk::for_each_driver() {
        let broker = disk.start(driver);
        let mut client = broker.client_with_batch("hurt", &["first"]);
        let rule = disk.faults.inject_once(OpKind::Sync, "data/hurt-0/*.log", Fault::LosesUnsynced(ENOSPC));
        assert_eq!(client.produce("hurt", 0, &["lost"]), (KAFKA_STORAGE_ERROR, -1), "{driver}");
        assert_eq!(disk.faults.struck(rule), 1);
        assert!(broker.logged("fenced").contains("ERROR"));
        // Wait longer than recovery from a full disk takes.
        std::thread::sleep(Duration::from_millis(2500));
        assert_eq!(client.produce("hurt", 0, &["refused"]), (KAFKA_STORAGE_ERROR, -1), "{driver}: until a restart");
        broker.kill();
        let broker = disk.start(driver);
        assert_eq!(broker.client().fetch_all("hurt", 0), ["first"], "{driver}");
        assert_eq!(broker.client().produce("hurt", 0, &["again"]), (0, 1), "{driver}");
        broker.stop();
    }
}

/// ext3, NFS before 4.2 and many other file systems lack `fallocate`.
#[test]
fn preallocation_is_optional() {
    for (driver, disk) in FaultyDisk::for_each_driver() {
        disk.faults.inject(OpKind::Allocate, "*", Fault::Fails(EOPNOTSUPP));
        let broker = disk.start(driver);
        let mut client = broker.client_with_topic("t", 1);
        let large = "x".repeat(300_000);
        assert_eq!(client.produce("t", 0, &["first"]), (0, 0), "{driver}");
        assert_eq!(client.produce("t", 0, &[&large]), (0, 1), "{driver}");
        let broker = disk.restart_after_power_cut(broker, driver);
        assert!(broker.client().fetch_all("t", 0) == ["first".to_owned(), large], "{driver}");
        assert_eq!(broker.client().produce("t", 0, &["last"]), (0, 2), "{driver}");
        broker.stop();
    }
}

/// Whatever prevents a broker from writing its first metadata records, startup fails with an error message.
#[test]
fn a_start_that_cannot_write_its_metadata_fails_with_an_error() {
    for (kind, errno) in [(OpKind::Create, EIO), (OpKind::Sync, EIO), (OpKind::Create, EMFILE), (OpKind::Write, ENOSPC)]
    {
        let Some(disk) = FaultyDisk::mount() else { return };
        disk.faults.inject(kind, "data/__cluster_metadata-0/*", Fault::Fails(errno));
        let text = refused(ringlog(&disk.data(), &["--io", "posix"]));
        assert!(text.contains("the metadata cannot be used"), "{kind:?}, errno {errno}: {text}");
        disk.faults.lift_all();
        disk.start("posix").stop();
    }
}
