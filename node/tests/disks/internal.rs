//! Disk failures in the broker's internal files: the metadata log, committed offsets and checkpoints. Requests that
//! need them fail with an error that clients know, other requests succeed, and a restart has everything that was
//! acknowledged.
//!
//! Needs root and `/dev/fuse`, for a file system that fails on demand; counts as a skip without.

use crate::common::faulty::FaultyDisk;
use crate::common::{KAFKA_STORAGE_ERROR, NOT_COORDINATOR};
use faultfs::{Fault, OpKind};
use libc::EIO;

#[test]
fn a_metadata_log_that_fails_refuses_changes_only() {
    for (driver, disk) in FaultyDisk::for_each_driver() {
        let broker = disk.start(driver);
        let mut client = broker.client_with_batch("before", &["a"]);
        let setting = [("message.max.bytes", "2000000")];
        assert_eq!(client.set_broker_configs("", &setting), 0, "{driver}");
        let rule = disk.faults.inject_once(OpKind::Sync, "data/__cluster_metadata-0/*.log", Fault::LosesUnsynced(EIO));
        assert_eq!(client.create_topic("lost", 1), KAFKA_STORAGE_ERROR, "{driver}");
        assert_eq!(disk.faults.struck(rule), 1, "{driver}");
        assert_eq!(client.create_topic("refused", 1), KAFKA_STORAGE_ERROR, "{driver}: it is fenced");
        assert_eq!(client.delete_topic("before"), KAFKA_STORAGE_ERROR, "{driver}");
        assert_eq!(
            client.set_broker_configs("", &setting),
            KAFKA_STORAGE_ERROR,
            "{driver}: the lost write may undo it"
        );
        assert_ne!(client.metadata("lost").0, 0, "{driver}: it was refused, so it is not there");
        assert_eq!(client.produce("before", 0, &["b"]), (0, 1), "{driver}: records need no metadata");
        assert_eq!(client.fetch_all("before", 0), ["a", "b"], "{driver}");
        broker.kill();
        let broker = disk.start(driver);
        let mut client = broker.client();
        assert_eq!(client.fetch_all("before", 0), ["a", "b"], "{driver}: a restart heals");
        assert_eq!(client.create_topic("after", 1), 0, "{driver}");
        assert_eq!(client.create_topic("lost", 1), 0, "{driver}: nothing of it was kept");
        broker.stop();
    }
}

#[test]
fn offsets_that_cannot_be_written_are_refused_and_the_last_ones_stay() {
    for (driver, disk) in FaultyDisk::for_each_driver() {
        let broker = disk.start(driver);
        let mut client = broker.client_with_batch("t", &["a", "b"]);
        client.commit_with_retries("group", "t", 1);
        let rule = disk.faults.inject_once(OpKind::Sync, "data/__consumer_offsets-*.log", Fault::LosesUnsynced(EIO));
        assert_eq!(client.commit("group", "t", 2), NOT_COORDINATOR, "{driver}");
        assert_eq!(disk.faults.struck(rule), 1, "{driver}");
        assert_eq!(client.commit("group", "t", 2), NOT_COORDINATOR, "{driver}: it is fenced");
        assert_eq!(client.committed("group", "t"), (0, 1), "{driver}: the acknowledged offset is returned");
        client.commit_with_retries("another-group", "t", 2);
        assert_eq!(client.produce("t", 0, &["c"]), (0, 2), "{driver}");
        broker.kill();
        let broker = disk.start(driver);
        let mut client = broker.client();
        assert_eq!(client.committed_with_retries("group", "t"), 1, "{driver}");
        assert_eq!(client.committed_with_retries("another-group", "t"), 2, "{driver}");
        client.commit_with_retries("group", "t", 3);
        assert_eq!(client.committed("group", "t"), (0, 3), "{driver}");
        broker.stop();
    }
}

/// Checkpoints speed up startup and expose corruption. Without them, startup verifies everything.
#[test]
fn checkpoints_that_cannot_be_written_cost_nothing_but_time() {
    for (driver, disk) in FaultyDisk::for_each_driver() {
        let broker = disk.start(driver);
        let mut client = broker.client_with_topic("t", 1);
        for kind in [OpKind::Write, OpKind::Create, OpKind::Rename] {
            disk.faults.inject(kind, "data/.ringlog/*floor*", Fault::Fails(EIO));
        }
        assert_eq!(client.produce("t", 0, &["a"]), (0, 0), "{driver}");
        broker.signal("TERM");
        broker.logged("not stopped cleanly");
        drop(broker);
        disk.faults.lift_all();
        assert_eq!(disk.read_back(driver, "t"), ["a"], "{driver}");
    }
}
