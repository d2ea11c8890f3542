//! A partition's folder may be a symbolic link, as administrators leave one who move a partition to a larger disk. If this breaks, such
//! a partition looks empty.

use crate::common::{Broker, EVERY_DRIVER, folder, succeeds, until, verify};
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

#[test]
fn a_linked_partition_is_served_and_deleted() {
    // In memory, where there is some: another file system than the data folder's.
    let (data, elsewhere) = (folder(), crate::common::memory_folder());
    let (link, place) = (data.path().join("t-0"), elsewhere.path().join("t-0"));
    let settings = [("segment.bytes", "1048576"), ("file.delete.delay.ms", "0")];
    for driver in EVERY_DRIVER {
        let args = ["--io", driver, "--override", "log.segment.delete.delay.ms=0"];
        let broker = Broker::start(data.path(), &args);
        assert_eq!(broker.client().create_topic_with("t", 1, &settings), 0);
        assert_eq!(broker.client().produce("t", 0, &["a", "b"]), (0, 0));
        broker.stop();
        succeeds(Command::new("mv").arg(&link).arg(&place));
        symlink(&place, &link).expect("free");
        let (code, said, _) = verify(data.path());
        assert!(code == 0 && said.contains(" 0 findings in 3 logs"), "{driver}: {said}");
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
        assert!(crate::common::files(&place).len() > 5, "segments roll there");
        let broker = Broker::start(data.path(), &args);
        assert_eq!(broker.client().delete_topic("t"), 0);
        let is_gone = || fs::symlink_metadata(&link).is_err() && crate::common::files(&place).is_empty();
        until(is_gone, &format!("{driver}: the link and its files go"));
        broker.stop();
        // As with Kafka, the folder that the link stood for is the administrator's.
        fs::remove_dir(&place).expect("it is left, and empty");
    }
}

#[test]
fn a_link_to_nothing_is_named() {
    let data = folder();
    symlink(data.path().join("nowhere"), data.path().join("u-0")).expect("new");
    fs::write(data.path().join("v-0"), "a file").expect("new");
    let broker = Broker::start(data.path(), &[]);
    let said = broker.log_so_far().join("\n");
    assert!(said.contains("u-0 has a partition's name and is a link that does not point to a directory"), "{said}");
    assert!(said.contains("v-0 has a partition's name and is not a directory"), "{said}");
    broker.stop();
}
