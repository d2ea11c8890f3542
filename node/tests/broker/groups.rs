//! Group limits, offset expiry and deletion, configured with Kafka's setting names, through the real binary. If this
//! breaks, an operator's setting is ignored, or offsets are wrongly kept or deleted.

use crate::common::groups::{GROUP_MAX_SIZE_REACHED, MEMBER_ID_REQUIRED, REBALANCE_IN_PROGRESS};
use crate::common::{Broker, Client, Join, output, program, temp_dir, timing, until};
use std::time::{Duration, Instant};

const GROUP_ID_NOT_FOUND: i16 = 69;
const NON_EMPTY_GROUP: i16 = 68;
const GROUP_SUBSCRIBED_TO_TOPIC: i16 = 86;
const INVALID_SESSION_TIMEOUT: i16 = 26;

/// The subscription metadata of a consumer of topic `t`.
const SUBSCRIPTION_TO_T: &[u8] = b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff";

/// Measures how long the first JoinGroup of a group takes.
fn first_join(broker: &Broker) -> Duration {
    let mut client = broker.client_with_topic("t", 1);
    // Create `__consumer_offsets` first, so that its creation is not measured.
    client.commit_with_retries("warm", "t", 1);
    let begin = Instant::now();
    assert_eq!(client.join(&Join::of("g")).error, 0);
    begin.elapsed()
}

/// The broker's effective `group.initial.rebalance.delay.ms`.
fn initial_delay_ms(broker: &Broker) -> u64 {
    let args = ["configs", "describe", "broker", "1", "--all", "-b", &broker.address.to_string()];
    let (_, text, _) = output(&mut program(&args));
    let row = text.lines().find_map(|line| line.strip_prefix("group.initial.rebalance.delay.ms "));
    row.and_then(|row| row.split_whitespace().next()?.parse().ok()).unwrap_or_else(|| panic!("no delay in {text}"))
}

#[test]
fn the_first_member_waits_for_others_only_where_there_is_a_properties_file() {
    let broker = Broker::fresh(&[]);
    assert_eq!(initial_delay_ms(&broker), 0);
    timing::report("first-join", "no properties file", first_join(&broker));

    let file = temp_dir();
    let path = file.path().join("server.properties");
    std::fs::write(&path, "num.partitions=1\n").expect("a file");
    let broker = Broker::fresh(&[path.to_str().expect("text")]);
    assert_eq!(initial_delay_ms(&broker), 3_000, "Kafka's default");
    let waited = first_join(&broker);
    // Load only lengthens the wait. The broker rounds its clock down to a millisecond.
    assert!(waited.as_millis() >= 2_999, "{waited:?}");
    timing::report("delayed-join", "properties file", waited);
}

#[test]
fn group_max_size_limits_the_members() {
    let broker = Broker::fresh(&["--override", "group.max.size=2"]);
    let mut members: Vec<Client> = (0..3).map(|_| broker.client()).collect();
    let (one, generation) = members[0].join_as_only_member(&Join::of("g"));
    let id_required = members[1].join_once(&Join::of("g"));
    let second = Join { member: &id_required.member, ..Join::of("g") };
    members[1].send_join(&second);
    until(|| members[0].heartbeat("g", &one, None, generation) == REBALANCE_IN_PROGRESS, "a rebalance");
    members[0].send_join(&Join { member: &one, ..Join::of("g") });
    let (first, second) = (members[0].joined(), members[1].joined());
    assert_eq!((first.error, second.error, first.generation), (0, 0, second.generation));
    let third = members[2].join(&Join::of("g"));
    assert_eq!(third.error, GROUP_MAX_SIZE_REACHED, "{third:?}");
    assert_eq!(members[0].leave("g", &one), 0);
    members[2].send_join(&Join::of("g"));
    assert_eq!(members[2].joined().error, MEMBER_ID_REQUIRED, "there is room again");
}

#[test]
fn session_timeouts_outside_the_limits_are_rejected() {
    let (min, max) = ("group.min.session.timeout.ms=100", "group.max.session.timeout.ms=2000");
    let broker = Broker::fresh(&["--override", min, "--override", max]);
    let mut client = broker.client();
    for (session_timeout_ms, error) in [(99, INVALID_SESSION_TIMEOUT), (2_001, INVALID_SESSION_TIMEOUT), (-1, 26)] {
        let joined = client.join(&Join { session_timeout_ms, ..Join::of("g") });
        assert_eq!(joined.error, error, "{session_timeout_ms} ms: {joined:?}");
    }

    // A static member joins with one request, so the session cannot expire halfway.
    let joined = client.join(&Join { session_timeout_ms: 100, instance: Some("i"), ..Join::of("g") });
    assert_eq!(joined.error, 0);
    until(|| client.delete_groups(&["g"])[0].1 != NON_EMPTY_GROUP, "the silent member's session expires");
    assert_eq!(client.heartbeat("g", &joined.member, Some("i"), joined.generation), 25, "UNKNOWN_MEMBER_ID");
}

#[test]
fn offsets_expire_and_the_empty_group_with_them() {
    let data = temp_dir();
    let broker = Broker::start(data.path(), &["--override", "offsets.retention.check.interval.ms=100"]);
    let mut client = broker.client_with_topic("t", 1);
    client.commit_with_retries("keeps", "t", 7);
    client.commit_with_retries("ends", "t", 6);
    assert_eq!(client.commit_with_retention("ends", "t", 8, 3_600_000), 0);
    assert_eq!(client.committed("ends", "t"), (0, 8));
    assert_eq!(client.commit_with_retention("ends", "t", 9, 300), 0);
    until(|| client.committed("ends", "t") == (0, -1), "an offset that ends");
    until(|| client.delete_groups(&["ends"]) == [("ends".to_owned(), GROUP_ID_NOT_FOUND)], "a group that ends with it");
    assert_eq!(client.committed("keeps", "t"), (0, 7));
    // The expiry is durable: replaying the log does not bring the offset back.
    broker.kill();
    let broker = Broker::start(data.path(), &[]);
    let mut client = broker.client();
    assert_eq!(client.committed_with_retries("ends", "t"), -1);
    assert_eq!(client.committed_with_retries("keeps", "t"), 7);
}

#[test]
fn offset_fetch_serves_several_groups_at_once() {
    let broker = Broker::fresh(&["--shards", "2"]);
    let mut client = broker.client_with_topic("t", 1);
    let groups = ["a", "b", "c", "d", "e", "f"];
    for (n, group) in groups.iter().enumerate() {
        client.commit_with_retries(group, "t", n as i64);
    }
    for require_stable in [false, true] {
        let got = client.offsets_of(&["f", "nobody", "a", "b", "c", "d", "e"], require_stable);
        let offset = |n: i64| vec![("t".to_owned(), n)];
        let expect = [("f", 5), ("a", 0), ("b", 1), ("c", 2), ("d", 3), ("e", 4)];
        for (group, n) in expect {
            assert!(got.contains(&(group.to_owned(), 0, offset(n))), "{group} in {got:?}");
        }
        assert!(got.contains(&("nobody".to_owned(), 0, Vec::new())), "{got:?}");
    }
}

#[test]
fn groups_and_offsets_in_use_are_not_deleted() {
    let broker = Broker::fresh(&[]);
    let mut client = broker.client();
    assert_eq!((client.create_topic("t", 1), client.create_topic("other", 1)), (0, 0));
    client.commit_with_retries("simple", "t", 3);
    let (member, generation) = client.join_as_only_member(&Join { metadata: SUBSCRIPTION_TO_T, ..Join::of("g") });
    for topic in ["t", "other"] {
        assert_eq!(client.commit_as(("g", &member, generation), None, topic, 5), 0);
    }
    assert_eq!(client.delete_offset("nobody", "t"), (GROUP_ID_NOT_FOUND, 0));
    assert_eq!(client.delete_offset("g", "t"), (0, GROUP_SUBSCRIBED_TO_TOPIC));
    assert_eq!(client.delete_offset("g", "other"), (0, 0));
    assert_eq!((client.committed("g", "t"), client.committed("g", "other")), ((0, 5), (0, -1)));
    let outcomes = client.delete_groups(&["g", "nobody", "simple"]);
    let expect = [("g", NON_EMPTY_GROUP), ("nobody", GROUP_ID_NOT_FOUND), ("simple", 0)];
    assert_eq!(outcomes, expect.map(|(group, error)| (group.to_owned(), error)));
    assert_eq!(client.leave("g", &member), 0);
    assert_eq!(client.commit("g", "t", 6), 0, "an empty group is anybody's");
    assert_eq!(client.delete_offset("g", "t"), (0, 0));
    assert_eq!(client.delete_groups(&["g"]), [("g".to_owned(), 0)]);
    assert_eq!(client.committed("g", "t"), (0, -1));
}
