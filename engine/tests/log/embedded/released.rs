//! A directory that release 0.3 wrote with `testing/clients/released/embedded.rs`. If this breaks, an application that updates the
//! library loses its topics, their retention or their records.

use super::values;
use engine::{Engine, Retention, Topic, Wait};
use std::process::Command;
use std::time::Duration;

const ARCHIVE: &str = "../testing/clients/released/884f4a16-embedded.tar.gz";

#[test]
fn a_directory_of_release_0_3_opens_whole_and_takes_appends() {
    let temp = tempfile::tempdir().unwrap();
    assert!(Command::new("tar").args(["-xf", ARCHIVE, "-C"]).arg(temp.path()).status().unwrap().success());

    for count in [100, 101] {
        let engine = Engine::open(temp.path().join("data")).wait().unwrap();
        let topics = engine.topics().wait().unwrap();
        let shapes: Vec<_> = topics.iter().map(|topic| (topic.name(), topic.partitions().len())).collect();
        assert_eq!(shapes, [("empty", 1), ("bounded", 1), ("orders", 16)]);

        assert_eq!(topics[0].partitions()[0].offsets().wait().unwrap(), 0..0);
        check_bounded(&topics[1]);
        for (index, partition) in topics[2].partitions().iter().enumerate() {
            let order = |offset| format!("order {index} {offset}");
            assert_eq!(values(partition, 0), Vec::from_iter((0..count).map(order)));
            assert_eq!(partition.append(order(count)).wait().unwrap(), count);
        }
        engine.close().wait().unwrap();
    }
}

fn check_bounded(topic: &Topic) {
    let retention = Retention::bytes(256 << 10).or_age(Duration::from_secs(1 << 32));
    assert_eq!(topic.retention().wait().unwrap(), retention);

    let (partition, kept) = (&topic.partitions()[0], 64..100);
    assert_eq!(partition.offsets().wait().unwrap(), kept);
    assert!(values(partition, kept.start) == Vec::from_iter(kept.map(|offset| format!("{offset:8000}"))));
}
