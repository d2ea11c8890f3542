//! Interoperability with Kafka's controllers in one quorum. If these tests fail, the two disagree about the protocol.

mod controller;
mod host;

use std::net::TcpListener;
use std::time::{Duration, Instant};

use self::controller::Controller;
use self::host::{Host, call, loopback};
use crate::support::*;

/// A JVM on a busy machine can pause for seconds.
const LONG_TIMEOUTS: Timeouts = Timeouts {
    election_ms: 4000,
    election_backoff_ms_max: 4000,
    fetch_ms: 10_000,
    request_ms: 10_000,
    retry_backoff_ms: 100,
};
/// A metadata record that Kafka applies and that changes nothing.
const NO_OP: [u8; 4] = [1, 20, 0, 0];

#[test]
#[ignore = "full tier: starts Kafka controllers"]
fn observes_joins_leads_and_leaves() {
    if !controller::is_available() {
        return;
    }
    let ((listener, our_port), port, late_port) = (listen(), listen().1, listen().1);
    let bootstrap = format!("controller.quorum.bootstrap.servers={},{}", loopback(port), loopback(our_port));
    let mut kafka = Controller::start(1, port, &bootstrap, &["--standalone"]);
    wait_until("Kafka has a snapshot", || kafka.files(".checkpoint").len() > 1);

    let config = Config { bootstrap_servers: vec![loopback(port)], fetch_bytes_max: 150, ..config_at(2, our_port) };
    let ours = Host::start(listener, config, Files::default());
    follow(&ours, &kafka);
    let files = ours.on(|node, _| node.files.clone());
    assert!(files.chunk_count > 2 && kafka.files(".checkpoint").contains(files.snapshots.values().next().unwrap()));

    change(port, &add_voter_at(key(2), &loopback(our_port)));
    change(port, &remove_voter(kafka.key()));
    lead(&ours, &kafka);
    change(our_port, &add_voter_at(kafka.key(), &loopback(port)));
    lead(&ours, &kafka);

    // A second Kafka controller starts from one of our snapshots.
    let snapshot = ours.on(|node, now| node.compact(now).map(|id| node.files.snapshots[&id].clone())).unwrap();
    let mut late = Controller::start(3, late_port, &bootstrap, &["--no-initial-controllers"]);
    wait_until("Kafka has our snapshot", || late.files(".checkpoint").contains(&snapshot));
    wait_until("Kafka has started from it", || late.log().contains("Kafka Server started"));
    lead(&ours, &late);

    ours.on(|node, now| node.quorum.resign(now));
    follow(&ours, &kafka);
    change(port, &remove_voter(key(2)));
    follow(&ours, &kafka);
    check_quorum_state(&ours, &kafka);
    kafka.assert_no_errors();
    late.assert_no_errors();
}

#[test]
#[ignore = "full tier: starts Kafka controllers"]
fn static_voters_elect_each_other_and_truncate_divergent_logs() {
    if !controller::is_available() {
        return;
    }
    let ((listener, our_port), port) = (listen(), listen().1);
    let voters = format!("controller.quorum.voters=1@{},2@{}", loopback(port), loopback(our_port));
    let voter = |id, port| Voter {
        key: ReplicaKey { id, ..key(0) },
        endpoints: config_at(id, port).endpoints,
        kraft_versions: 0..=0,
    };
    let config = Config {
        static_voters: VoterSet::new(vec![voter(1, port), voter(2, our_port)]).unwrap(),
        ..config_at(2, our_port)
    };
    let start = |election_ms, files| {
        let timeouts = Timeouts { election_ms, ..LONG_TIMEOUTS };
        Host::start(listener.try_clone().unwrap(), Config { timeouts, ..config.clone() }, files)
    };
    let mut kafka = Controller::start(1, port, &voters, &[]);
    let ours = start(600_000, Files::default());
    follow(&ours, &kafka);
    check_quorum_state(&ours, &kafka);

    // Each time, the node restarts with a batch that Kafka never had. The first is in Kafka's epoch, and is truncated.
    let with_batch = |ours: Host, later_by| {
        let mut files = ours.on(|node, _| node.files.clone());
        let bytes = batch(files.end_offset(), files.state.epoch + later_by, 0, &vec![NO_OP.to_vec(); 1000]);
        files.run(DiskOp::Append(bytes));
        files
    };
    let ours = start(600_000, with_batch(ours, 0));
    follow(&ours, &kafka);
    assert!(ours.on(|node, _| node.values.len()) < 1000);

    // The second is in a later epoch, so Kafka votes for our node and truncates what it has written meanwhile.
    let files = with_batch(ours, 1);
    let size_bytes = kafka.files(".log").concat().len();
    wait_until("Kafka writes alone", || kafka.files(".log").concat().len() > size_bytes);
    let ours = start(1500, files);
    lead(&ours, &kafka);
    assert!(kafka.log().contains("Truncated to offset"));

    ours.on(|node, now| node.quorum.shut_down(now));
    follow(&ours, &kafka);
    kafka.assert_no_errors();
}

fn listen() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

fn config_at(id: i32, port: u16) -> Config {
    Config {
        endpoints: Endpoints::new([(LISTENER, "127.0.0.1", port)]).unwrap(),
        timeouts: LONG_TIMEOUTS,
        ..config(id)
    }
}

/// Waits until Kafka is the leader, and its new records are committed on our node.
fn follow(ours: &Host, kafka: &Controller) {
    wait_until("Kafka leads", || ours.on(|node, _| node.quorum.leader().leader_id == Some(1) && node.committed > 0));
    let committed = ours.on(|node, _| node.committed);
    wait_until("Kafka's records are committed", || ours.on(|node, _| node.committed > committed + 3));
    check_logs(ours, kafka);
}

/// Waits until our node is the leader, and checks that Kafka replicates what it appends.
fn lead(ours: &Host, kafka: &Controller) {
    wait_until("we lead", || ours.on(|node, _| node.leads()));
    let end_offset = ours.on(|node, now| node.append(now, &[NO_OP.to_vec(), NO_OP.to_vec()])).unwrap();
    wait_until("our records are committed", || ours.on(|node, _| node.committed >= end_offset));
    check_logs(ours, kafka);
}

fn check_logs(ours: &Host, kafka: &Controller) {
    let (log, alarms) = ours.on(|node, _| (node.files.log.clone(), node.alarms.clone()));
    let log: Vec<u8> = log.into_iter().flat_map(|batch| batch.bytes).collect();
    wait_until("Kafka's log holds ours", || kafka.files(".log").concat().windows(log.len()).any(|part| part == log));
    assert_eq!(alarms, []);
}

fn check_quorum_state(ours: &Host, kafka: &Controller) {
    let text = String::from_utf8(kafka.files("quorum-state").concat()).unwrap();
    let state: QuorumState = text.parse().unwrap();
    assert_eq!(ours.on(|node, _| state.text(node.quorum.kraft_version(), node.quorum.voters())), text);
}

/// Changes the voters, and retries while the leader is busy, as an operator would.
fn change(port: u16, request: &Request<'_>) {
    wait_until("the voters change", || {
        call(&loopback(port), request.clone(), |response| match response.unwrap() {
            response if response.error() == ErrorCode::None => true,
            response if response.error() == ErrorCode::RequestTimedOut => false,
            response => panic!("{response:?}"),
        })
    });
}

fn wait_until(what: &str, holds: impl Fn() -> bool) {
    let started = Instant::now();
    while !holds() {
        assert!(started.elapsed() < Duration::from_secs(90), "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(100));
    }
    println!("{what}, after {} ms", started.elapsed().as_millis());
}
