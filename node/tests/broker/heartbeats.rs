//! Held heartbeats, through the real binary, with connections and groups on either of two shards. If this breaks,
//! members learn of a rebalance only with their next heartbeat, or a held heartbeat blocks the client's next request.

use crate::common::groups::REBALANCE_IN_PROGRESS;
use crate::common::{Broker, Client, Join, timing, until};
use std::time::{Duration, Instant};

/// The hold is longer than any wait that a test accepts.
const HOLD: &str = "group.heartbeat.hold.ms=20000";

/// Hang timeout for a heartbeat. It has to be below the longest hold, which ends every wait.
const HANG: Duration = Duration::from_secs(18);

fn start(hold: &str) -> Broker {
    Broker::fresh(&["--shards", "2", "--override", hold])
}

/// Joins a group as its only member. It identifies as the Java client, whose heartbeats the broker may hold.
fn member<'a>(broker: &Broker, group: &'a str) -> (Client, Join<'a>, String, i32) {
    let mut client = broker.client();
    client.announce_software("apache-kafka-java");
    let join = Join { session_timeout_ms: 90_000, ..Join::of(group) };
    let (member, generation) = client.join_as_only_member(&join);
    client.stream.set_read_timeout(Some(HANG)).expect("not zero");
    (client, join, member, generation)
}

#[test]
fn a_rebalance_or_a_pipelined_request_releases_a_held_heartbeat() {
    let broker = start(HOLD);
    assert_eq!(broker.client().create_topic("t", 1), 0);
    for group in ["a", "b", "c", "d", "e", "f"] {
        let (mut client, join, id, generation) = member(&broker, group);
        let begin = Instant::now();
        client.send_heartbeat(group, &id, None, generation);
        client.send_heartbeat(group, &id, None, generation);
        assert_eq!(client.heartbeat_response(), 0, "the second one ends the wait of the first");
        let mut other = broker.client();
        let id_required = other.join_once(&join);
        other.send_join(&Join { member: &id_required.member, ..join });
        assert_eq!(client.heartbeat_response(), REBALANCE_IN_PROGRESS, "{group}");
        timing::report("rebalance-noticed", "held heartbeat", begin.elapsed());
    }
}

#[test]
fn shutdown_releases_held_heartbeats() {
    let mut broker = start(HOLD);
    let mut members = ["a", "b", "c"].map(|group| member(&broker, group));
    let requests = || broker.counts(2).iter().map(|counts| counts["requests"]).sum::<u64>();
    let before = requests();
    for (client, join, id, generation) in &mut members {
        client.send_heartbeat(join.group, id, None, *generation);
    }
    until(|| requests() == before + 3, "the heartbeats arrive");

    broker.signal("TERM");
    for (client, ..) in &mut members {
        assert_eq!(client.heartbeat_response(), 0, "a response, not a disconnect");
    }
    assert!(broker.wait().success());
}

#[test]
fn without_a_hold_heartbeats_return_immediately() {
    let broker = start("group.heartbeat.hold.ms=0");
    let (mut client, _, id, generation) = member(&broker, "g");
    let begin = Instant::now();
    (0..3).for_each(|_| assert_eq!(client.heartbeat("g", &id, None, generation), 0));
    timing::report("heartbeats", "three without a hold", begin.elapsed());
}
