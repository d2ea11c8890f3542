//! A partition directory may be a symbolic link, as when an administrator has moved a partition to a larger disk. If
//! this breaks, such a partition looks empty.

use crate::common::{Broker, EVERY_DRIVER, succeeds, temp_dir, until, verify};
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

#[test]
fn a_linked_partition_is_served_and_deleted() {
    // With tmpfs, the target is on another file system than the log directory.
    let (data, elsewhere) = (temp_dir(), crate::common::tmpfs_dir());
    let (link, target) = (data.path().join("t-0"), elsewhere.path().join("t-0"));
    let settings = [("segment.bytes", "1048576"), ("file.delete.delay.ms", "0")];
    for driver in EVERY_DRIVER {
        let args = ["--io", driver, "--override", "log.segment.delete.delay.ms=0"];
        let broker = Broker::start(data.path(), &args);
        assert_eq!(broker.client().create_topic_with("t", 1, &settings), 0);
        assert_eq!(broker.client().produce("t", 0, &["a", "b"]), (0, 0));
        broker.stop();
        succeeds(Command::new("mv").arg(&link).arg(&target));
        symlink(&target, &link).expect("free");
        let (code, message, _) = verify(data.path());
        assert!(code == 0 && message.contains(" 0 findings in 3 logs"), "{driver}: {message}");
        for round in 0..2 {
            let broker = Broker::start(data.path(), &args);
            let mut client = broker.client();
            let large = "x".repeat(500_000);
            for n in 0..5 {
                assert_eq!(client.produce("t", 0, &[&large]), (0, 2 + 5 * round + n), "{driver}");
            }
            assert_eq!(client.fetch_all("t", 0)[..2], ["a", "b"], "{driver}");
            if round == 0 { broker.kill() } else { broker.stop() }
        }
        assert!(crate::common::files(&target).len() > 5, "segments roll there");
        let broker = Broker::start(data.path(), &args);
        assert_eq!(broker.client().delete_topic("t"), 0);
        let is_gone = || fs::symlink_metadata(&link).is_err() && crate::common::files(&target).is_empty();
        until(is_gone, &format!("{driver}: the link and its files go"));
        broker.stop();
        // As in Kafka, the link's target directory is left to the administrator.
        fs::remove_dir(&target).expect("it is left, and empty");
    }
}

#[test]
fn a_dangling_link_is_logged() {
    let data = temp_dir();
    symlink(data.path().join("nowhere"), data.path().join("u-0")).expect("new");
    fs::write(data.path().join("v-0"), "a file").expect("new");
    let broker = Broker::start(data.path(), &[]);
    let message = broker.log_so_far().join("\n");
    assert!(
        message.contains("u-0 has a partition's name and is a link that does not point to a directory"),
        "{message}"
    );
    assert!(message.contains("v-0 has a partition's name and is not a directory"), "{message}");
    broker.stop();
}
