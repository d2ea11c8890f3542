//! A log directory that Kafka wrote opens: its topics are served under their ids, nothing is deleted, and appends
//! continue. Without this, migrating to Ringlog would mean copying every record.

use crate::common::{Broker, assert_contains, files, refused, ringlog, temp_dir, written_by};
use std::fs;
use std::path::Path;

/// Reduces a log directory to what Kafka would have written: segments, `partition.metadata`, `meta.properties`, a
/// leader epoch checkpoint, a metadata log, and entries that are not logs.
fn as_kafka_left_it(data: &Path) {
    fs::remove_dir_all(data.join(".ringlog")).expect("ours");
    for path in files(data) {
        let name = path.file_name().expect("a file").to_string_lossy().into_owned();
        let is_kafkas = name.ends_with(".log") || name == "partition.metadata" || name == "meta.properties";
        if !is_kafkas {
            fs::remove_file(&path).expect("ours");
        }
    }
    fs::write(data.join("old-0/leader-epoch-checkpoint"), "0\n1\n4 0\n").expect("writable");
    fs::create_dir_all(data.join("__cluster_metadata-0")).expect("writable");
    fs::write(data.join("__cluster_metadata-0/00000000000000000000.log"), "not ours to read").expect("writable");
    // Ringlog's metadata log has the same topic id.
    let known = "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ\n";
    fs::write(data.join("__cluster_metadata-0/partition.metadata"), known).expect("writable");
    fs::create_dir_all(data.join("lost+found")).expect("writable");
}

#[test]
fn topics_of_kafka_are_served() {
    let data = written_by(|broker| broker.client().seed_topic("old", 2, &["a", "b"]));
    as_kafka_left_it(data.path());
    for round in 0..2i64 {
        let broker = Broker::start(data.path(), &["--shards", "2"]);
        let log = broker.log_so_far().join("\n");
        assert_eq!(
            log.contains("__cluster_metadata-0 cannot be read, so settings of topics are not"),
            round == 0,
            "{log}"
        );
        let mut client = broker.client();
        assert_eq!(client.metadata("old"), (0, vec![0, 1]));
        for partition in 0..2 {
            assert_eq!(client.produce("old", partition, &["c"]), (0, 2 + round));
            let all = client.fetch_all("old", partition);
            assert_eq!(all[..3], ["a", "b", "c"], "round {round}");
        }
        broker.stop();
    }
    let kafkas = data.path().join("__cluster_metadata-0/00000000000000000000.log");
    assert_eq!(fs::read(kafkas).expect("left alone"), b"not ours to read");
}

#[test]
fn an_interrupted_takeover_is_completed_by_the_next_start() {
    let data = written_by(|broker| drop(broker.client_with_batch("old", &["a"])));
    let metadata = fs::read_to_string(data.path().join("old-0/partition.metadata")).expect("it is there");
    let id = metadata.lines().last().and_then(|line| line.split_once(": ")).expect("topic_id: …").1;
    // The checkpoint has the log, but the metadata lacks it, as when the first start is interrupted before it creates
    // the topics.
    for name in [".ringlog/cluster", "__cluster_metadata-0"] {
        fs::remove_dir_all(data.path().join(name)).expect("ours");
    }
    fs::remove_file(data.path().join(".ringlog/metadata-from-0")).expect("ours");
    let pending = data.path().join(".ringlog/take-over");
    fs::write(&pending, format!("{id}\n")).expect("writable");
    let broker = Broker::start(data.path(), &[]);
    assert_eq!(broker.client().metadata("old"), (0, vec![0]));
    assert_eq!(broker.client().produce("old", 0, &["b"]), (0, 1));
    assert!(!pending.exists(), "it is done");
    broker.stop();
}

#[test]
fn a_node_id_of_another_broker_is_refused() {
    let data = temp_dir();
    fs::write(data.path().join("meta.properties"), "version=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\nnode.id=7\n")
        .expect("new");
    let text = refused(ringlog(data.path(), &["--override", "node.id=8"]));
    assert_contains(&text, &["node.id is 7", "meta.properties"]);
    let broker = Broker::start(data.path(), &[]);
    assert_contains(&broker.started.join("\n"), &["node 7 of cluster MkU3OEVBNTcwNTJENDM2Qg"]);
    broker.stop();
}
