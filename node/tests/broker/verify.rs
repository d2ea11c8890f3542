//! `ringlog verify`, startup, fetches and the scrub agree about a flipped bit, through the real binary. Without this,
//! an operator with a suspect disk could only wait for a consumer to fail.

use crate::common::{
    Broker, CORRUPT_MESSAGE, assert_contains, contents, files, flip, output, program, refused, reserve, ringlog,
    ringlog_at, succeeds, temp_dir, verify, written_by,
};
use std::fs;
use std::path::PathBuf;

const SEGMENT: &str = "t-0/00000000000000000000.log";

/// Returns a cleanly closed log directory with five batches of one record in `t-0`, and the position of each batch.
fn written() -> (tempfile::TempDir, Vec<usize>) {
    let data = written_by(|broker| broker.client_with_topic("t", 1).produce_each("t", 0..5, |n| format!("value {n}")));
    let bytes = fs::read(data.path().join(SEGMENT)).expect("it is there");
    let mut positions = vec![0];
    while let Some(length) = bytes.get(positions[positions.len() - 1] + 8..).and_then(|rest| rest.first_chunk::<4>()) {
        positions.push(positions[positions.len() - 1] + 12 + u32::from_be_bytes(*length) as usize);
    }
    (data, positions)
}

#[test]
fn verify_handles_an_intact_a_missing_and_a_locked_directory() {
    let (data, _) = written();
    let (code, text, message) = verify(data.path());
    assert_eq!((code, message.as_str(), text.lines().count()), (0, "", 1), "{text}");
    assert!(text.contains(": 0 findings in 3 logs, ") && text.trim_end().ends_with(" MB/s"), "{text}");
    let before = contents(data.path());
    verify(data.path());
    assert_eq!(contents(data.path()), before, "nothing is changed");

    let (code, _, message) = verify(&data.path().join("nowhere"));
    assert!(code == 2 && message.contains("nowhere: cannot be listed"), "{code}: {message}");
    let broker = Broker::start(data.path(), &[]);
    let (code, text, message) = verify(data.path());
    assert_eq!((code, text.as_str()), (2, ""));
    assert!(message.contains(&format!("in use by process {}", broker.pid())), "{message}");
    broker.stop();
}

#[test]
fn corrupt_records_are_reported_and_never_served() {
    // Corrupt the body, the base offset and the leader epoch. The batch CRC does not cover the last two.
    for at in [65, 7, 13] {
        let (data, positions) = written();
        flip(&data.path().join(SEGMENT), positions[2] + at, 4);
        let (code, text, _) = verify(data.path());
        let named = format!("{SEGMENT}: byte {}, offsets 2 to 2: ", positions[2]);
        assert_eq!(code, 1, "{text}");
        assert_contains(&text, &[&named, "What to do: these records are not served"]);
        let broker = Broker::start(data.path(), &[]);
        let message = broker.logged(SEGMENT);
        assert!(message.contains("offset 2"), "byte {at}: the start says {message}");
        let mut client = broker.client();
        assert_eq!(client.fetch("t", 0, 0), (0, vec!["value 0".to_owned(), "value 1".to_owned()]), "byte {at}");
        assert_eq!(client.fetch("t", 0, 2), (CORRUPT_MESSAGE, Vec::new()), "byte {at}");
        broker.stop();
    }
}

#[test]
fn a_missing_topic_id_file_is_left_to_the_next_start() {
    let (data, _) = written();
    fs::remove_file(data.path().join("t-0/partition.metadata")).expect("ours");
    let (code, text, _) = verify(data.path());
    assert!(code == 1 && text.contains(": 1 finding in ") && text.contains("next start"), "{text}");
    Broker::start(data.path(), &[]).stop();
    assert_eq!(verify(data.path()).0, 0);
}

/// Replicates the topic `t` of the stopped node with these `log.dirs` to a second broker.
fn replicate(log_dirs: &str) {
    let [(_a, listen), (_b, controller), (_c, other)] = [reserve(), reserve(), reserve()];
    let mut first = program(&["--listen", &listen, "--controller", &controller]);
    for setting in [log_dirs, "log.retention.ms=-1", "balancer.disk.low.percent=100", "balancer.disk.high.percent=100"]
    {
        first.args(["--override", setting]);
    }
    let (first, data) = (Broker::spawn(first), temp_dir());
    let second = Broker::spawn(ringlog_at(&other, data.path(), &["--node-id", "2", "--join", &controller]));
    succeeds(&mut program(&["topics", "set-replication-factor", "t", "2", "-b", &listen]));
    second.stop();
    first.stop();
}

#[test]
fn a_cluster_node_is_advised_to_replicate_instead_of_restoring() {
    let (data, positions) = written();
    replicate(&format!("log.dirs={}", data.path().display()));
    flip(&data.path().join(SEGMENT), positions[2] + 65, 4);
    let (code, text, _) = verify(data.path());
    assert!(code == 1 && text.contains("offsets 2 to 2") && text.contains("What to do: start the node"), "{text}");
    assert!(!text.contains("back from a"), "{text}");

    fs::remove_dir_all(data.path().join("t-0")).expect("ours");
    assert_contains(&verify(data.path()).1, &["offsets 0 to 4", "What to do: start the node"]);
    let (code, _, error) = output(program(&["accept-loss"]).arg(data.path().join("t-0")));
    assert!(code == 2 && error.contains("another broker has a replica"), "{error}");
}

#[test]
fn every_log_directory_of_a_cluster_node_gets_that_advice() {
    let parent = temp_dir();
    let dirs = ["a", "b"].map(|name| parent.path().join(name));
    let listed = format!("log.dirs={},{}", dirs[0].display(), dirs[1].display());
    let broker = Broker::spawn(program(&["--listen", "127.0.0.1:0", "--override", &listed]));
    broker.client().seed_topic("t", 2, &["value"]);
    broker.stop();

    replicate(&listed);
    let is_segment = |path: &PathBuf| path.to_string_lossy().contains("/b/t-") && path.ends_with(&SEGMENT[4..]);
    fs::remove_file(files(&dirs[1]).into_iter().find(is_segment).expect("a partition")).expect("ours");
    let (code, text, _) = verify(&dirs[1]);
    assert!(code == 1 && text.contains("What to do: start the node") && !text.contains("accept-loss"), "{text}");
}

#[test]
fn a_consumer_that_times_out_at_a_corrupt_batch_fails() {
    let (data, positions) = written();
    flip(&data.path().join(SEGMENT), positions[2] + 65, 4);
    let broker = Broker::start(data.path(), &[]);
    let run = |line: &str| {
        let address = ["--bootstrap-server".to_owned(), broker.address.to_string()];
        let (code, _, message) = output(program(&[]).args(line.split(' ')).args(address));
        (code, message.contains("t-0 cannot be read at offset 2"))
    };
    assert_eq!(run("consume t --timeout 3000"), (1, true));
    assert_eq!(run("consume t --offset end --timeout 100"), (0, false));
    // Kafka's own tool exits with 0 too.
    let of_kafka = "kafka-console-consumer --topic t --partition 0 --offset earliest --timeout-ms 3000";
    assert_eq!(run(of_kafka), (0, true));
    broker.stop();
}

#[test]
fn corrupt_auxiliary_files_are_reported_and_repaired_or_refused() {
    let (data, _) = written();
    let find = |suffix: &str| -> PathBuf {
        let found = files(data.path()).into_iter().find(|path| path.to_string_lossy().ends_with(suffix));
        found.unwrap_or_else(|| panic!("no {suffix}"))
    };
    for name in ["t-0/partition.metadata", "t-0/ringlog.origin", SEGMENT.replace(".log", ".ridx").as_str(), "-0.rckp"] {
        let path = find(name);
        flip(&path, 33, 4);
        let (code, text, _) = verify(data.path());
        assert!(code == 1 && text.starts_with(&path.display().to_string()), "{name}: {text}");
        let broker = Broker::start(data.path(), &[]);
        broker.logged(&path.display().to_string());
        assert_eq!(broker.client().fetch_all("t", 0).len(), 5, "{name}");
        broker.stop();
        assert_eq!(verify(data.path()).0, 0, "{name} is repaired");
    }
    let path = find("meta.properties");
    let text = fs::read(&path).expect("it is there");
    flip(&path, 14, 4);
    let (code, message, _) = verify(data.path());
    assert!(code == 1 && message.contains("meta.properties: byte 14: differs from its copy"), "{message}");
    assert_contains(&refused(ringlog(data.path(), &[])), &["byte 14 has changed since the last start"]);
    fs::write(&path, text).expect("ours");
    Broker::start(data.path(), &[]).stop();
}

#[test]
fn the_scrub_of_a_running_node_finds_it_too() {
    let (data, positions) = written();
    let args = ["--override", "log.scrub.interval.ms=100"];
    let broker = Broker::start(data.path(), &args);
    assert_eq!(broker.client().fetch_all("t", 0).len(), 5);
    flip(&data.path().join(SEGMENT), positions[1] + 65, 4);
    let line = broker.logged("these records are not served");
    assert!(line.contains(SEGMENT) && line.contains("offsets 1..2"), "{line}");
    flip(&data.path().join(SEGMENT), positions[1] + 65, 4);
    assert_eq!(broker.client().fetch("t", 0, 1), (CORRUPT_MESSAGE, Vec::new()), "it was bad once");
    assert_eq!(broker.client().produce("t", 0, &["more"]), (0, 5));
    broker.stop();
}
