//! Heartbeats that wait for news, through the real binary over sockets, with connections and groups on either of two shards. If this
//! breaks, members hear of a rebalance only with their next heartbeat, or the broker keeps clients from what they want to send.

use crate::common::groups::REBALANCE_IN_PROGRESS;
use crate::common::{Broker, Client, Join, timing, until};
use std::time::{Duration, Instant};

/// Longer than any wait that a test sees, if heartbeats wait as long as they may.
const HOLD: &str = "group.heartbeat.hold.ms=20000";

/// Hang timeout for a heartbeat. It has to be below the longest hold, which ends every wait.
const HANG: Duration = Duration::from_secs(18);

fn start(hold: &str) -> Broker {
    Broker::fresh(&["--shards", "2", "--override", hold])
}

/// A member of a group of its own, as the Java client says that it is, whose heartbeats may wait.
fn member<'a>(broker: &Broker, group: &'a str) -> (Client, Join<'a>, String, i32) {
    let mut client = broker.client();
    client.introduce("apache-kafka-java");
    let join = Join { session_timeout_ms: 90_000, ..Join::of(group) };
    let (member, generation) = client.settle_in(&join);
    client.stream.set_read_timeout(Some(HANG)).expect("not zero");
    (client, join, member, generation)
}

#[test]
fn a_rebalance_is_heard_of_when_it_begins_and_a_request_behind_ends_the_wait() {
    let broker = start(HOLD);
    assert_eq!(broker.client().create_topic("t", 1), 0);
    for group in ["a", "b", "c", "d", "e", "f"] {
        let (mut client, join, id, generation) = member(&broker, group);
        let begin = Instant::now();
        client.send_heartbeat(group, &id, None, generation);
        client.send_heartbeat(group, &id, None, generation);
        assert_eq!(client.heard(), 0, "the second one ends the wait of the first");
        let mut other = broker.client();
        let told = other.join_once(&join);
        other.send_join(&Join { member: &told.member, ..join });
        assert_eq!(client.heard(), REBALANCE_IN_PROGRESS, "{group}");
        timing::report("rebalance-noticed", "held heartbeat", begin.elapsed());
    }
}

#[test]
fn a_stop_waits_for_no_heartbeat() {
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
        assert_eq!(client.heard(), 0, "answered, not cut off");
    }
    assert!(broker.wait().success());
}

#[test]
fn switched_off_every_heartbeat_is_answered_at_once() {
    let broker = start("group.heartbeat.hold.ms=0");
    let (mut client, _, id, generation) = member(&broker, "g");
    let begin = Instant::now();
    (0..3).for_each(|_| assert_eq!(client.heartbeat("g", &id, None, generation), 0));
    timing::report("heartbeats", "three without a hold", begin.elapsed());
}
