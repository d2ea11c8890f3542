//! Startup is fast: immediate on an empty log directory, and without reading records when there are many partitions. If
//! this breaks, a restart is an outage that grows with the data. `bench timing` checks the times.

use crate::common::{Broker, files_with_extension, flip, temp_dir, timing, written_by};
use std::fs;

/// The bytes that the process has read through system calls, including page cache hits.
fn bytes_read(broker: &Broker) -> u64 {
    let text = fs::read_to_string(format!("/proc/{}/io", broker.pid())).expect("Linux counts it");
    let count = text.lines().find_map(|line| line.strip_prefix("rchar: "));
    count.and_then(|count| count.parse().ok()).expect("a number")
}

#[test]
fn an_empty_broker_starts_and_stops() {
    let data = temp_dir();
    timing::measure("start", "empty", || Broker::start(data.path(), &[])).stop();
}

#[test]
fn many_partitions_open_after_a_stop_and_after_a_kill() {
    let data = temp_dir();
    let broker = Broker::start(data.path(), &[]);
    broker.client().seed_topic("many", 200, &["a", "b"]);
    drop(broker);
    for round in 0..3 {
        for (at, (case, signal)) in [("after a kill", "TERM"), ("after a stop", "KILL")].into_iter().enumerate() {
            // The first start follows the kill above, and each later one follows the previous iteration's signal.
            let mut broker = timing::measure("restart", case, || Broker::start(data.path(), &[]));
            assert_eq!(broker.client().fetch_all("many", 199)[..2], ["a", "b"]);
            assert_eq!(broker.client().produce("many", 7, &["c"]), (0, 2 + 2 * round + at as i64));
            broker.signal(signal);
            broker.wait();
        }
    }
}

#[test]
fn a_clean_start_reads_no_records() {
    let data = temp_dir();
    // The posix driver reads with ordinary system calls, which the kernel counts.
    let args = ["--io", "posix", "--shards", "1"];
    let broker = Broker::start(data.path(), &args);
    let value = "x".repeat(900_000);
    broker.client_with_topic("large", 1).produce_each("large", 0..32, |_| value.clone());
    broker.stop();
    for _ in 0..2 {
        let broker = Broker::start(data.path(), &args);
        let read = bytes_read(&broker);
        assert!(read < 2_000_000, "{read} bytes read for a log of {} bytes", 32 * value.len());
        broker.stop();
    }
}

#[test]
fn the_metadata_of_a_clean_stop_is_one_snapshot() {
    let data = written_by(|broker| {
        let mut client = broker.client();
        for topic in 0..30 {
            assert_eq!(client.create_topic(&format!("t{topic}"), 1), 0);
        }
    });
    let home = data.path().join("__cluster_metadata-0");
    let snapshots = || files_with_extension(&home, "checkpoint").pop();
    let mut first = snapshots().expect("a clean stop writes it");
    let mut topics = 30;
    // The newest snapshot must lag the log, so that the rest is replayed. A running broker may write a snapshot at any
    // time, hence the retries.
    let is_behind = (0..20).any(|_| {
        let broker = Broker::start(data.path(), &[]);
        assert_eq!(broker.client().create_topic(&format!("t{topics}"), 1), 0);
        broker.kill();
        topics += 1;
        let newest = snapshots().expect("there was one");
        std::mem::replace(&mut first, newest.clone()) == newest
    });
    assert!(is_behind, "each kill found a new snapshot");
    let has_all = |broker: &Broker| {
        let ready = broker.started.last().expect("it is ready");
        assert!(ready.ends_with(&format!("({topics} topics, {topics} partitions)")), "{ready}");
    };
    let broker = Broker::start(data.path(), &[]);
    has_all(&broker);
    broker.stop();
    assert!(snapshots() > Some(first));
    // A corrupt snapshot only costs a longer replay.
    let newest = snapshots().expect("two are kept");
    flip(&newest, newest.metadata().expect("it is there").len() as usize / 2, 1);
    let broker = Broker::start(data.path(), &[]);
    has_all(&broker);
    broker.stop();
}
