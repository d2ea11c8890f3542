//! Subscriptions that Kafka accepts are accepted, and take effect when they do there. If this breaks, consumers fail in
//! `poll`, or read other topics than on Kafka.

#![expect(clippy::unwrap_used, reason = "a failure in a helper should fail its test")]

use crate::calls::{Calls, code, consumer_join};
use broker::ConnId;
use broker::testing::World;
use protocol::ErrorCode;
use protocol::messages::consumer_group_heartbeat::TopicPartitions;
use protocol::messages::{ConsumerGroupHeartbeatRequest as Heartbeat, ConsumerGroupHeartbeatResponse};

fn world_with(topics: &[&str]) -> (World, ConnId) {
    let mut world = World::new(1, 1);
    ["__consumer_offsets"].iter().chain(topics).for_each(|name| _ = world.topic(name, 1, &[]));
    let conn = world.connect(0);
    (world, conn)
}

/// The names of the assigned topics, sorted and separated by spaces.
fn assigned(world: &World, response: &ConsumerGroupHeartbeatResponse<'_>) -> String {
    let name = |it: &TopicPartitions| &*world.brokers[0].image().topic_by_id(it.topic_id).unwrap().name;
    let mut names = Vec::from_iter(response.assignment.as_ref().unwrap().topic_partitions.iter().map(name));
    names.sort_unstable();
    names.join(" ")
}

#[test]
fn patterns_mean_what_they_do_in_re2() {
    let (mut world, conn) = world_with(&["a", "b", "a.b", "a-b", "axb", "a1"]);
    let list = Vec::from_iter((0..1_000).map(|number| format!(r"shop\.inventory\.table_{number:04}"))).join("|") + "|b";
    for (group, (pattern, topics)) in [
        (r"\Qa.\E.*", "a.b"),
        (r"\Qa.b", "a.b"),
        (r"a[\d-.]b", "a-b a.b"),
        (r"a[^\w]b", "a-b a.b"),
        (r"a[--.]b", "a-b a.b"),
        (r"{env}\..*|b", "b"),
        (r"a{,1}|b{1}", "b"),
        (r"\pL{1,200}", "a axb b"),
        (r"a\p{^L}", "a1"),
        (r"[a[b]", "a b"),
        (r"[]a]", "a"),
        (r"[a&&b]", "a b"),
        (r"[[:^alpha:]b]", "b"),
        (r"\141|\x62", "a b"),
        (r"a\<|a\b\.b", "a.b"),
        (r"(?P<1st>a)(?i:X)(b)", "axb"),
        (list.as_str(), "b"),
    ]
    .into_iter()
    .enumerate()
    {
        let group = group.to_string();
        let subscribed_topic_regex = Some(pattern.into());
        let response = world.call(conn, 1, &Heartbeat { subscribed_topic_regex, ..consumer_join(&group, "m") });
        assert_eq!(response.error_message, None, "{pattern:.40}");
        assert_eq!(assigned(&world, &response), topics, "{pattern:.40}");
    }

    for pattern in
        ["(", "a)(b", "[a", r"(a)\1", "(?=a)b", "(?<!a)b>", "a{2,1}", r"a\", r"\p{Nothing}", "((a{99}){99}){99}"]
    {
        let request = Heartbeat { subscribed_topic_regex: Some(pattern.into()), ..consumer_join("g", "m") };
        assert_eq!(code(world.call(conn, 1, &request).error_code), ErrorCode::InvalidRegularExpression, "{pattern}");
    }
}

#[test]
fn a_subscription_is_accepted_if_it_fits_a_record() {
    let (mut world, conn) = world_with(&[]);
    for (count, expected) in [(18_000, ErrorCode::None), (19_000, ErrorCode::InvalidRequest)] {
        let subscribed_topic_names = Some((0..count).map(|number| format!("{number:056}").into()).collect());
        let response = world.call(conn, 1, &Heartbeat { subscribed_topic_names, ..consumer_join("g", "m") });
        assert_eq!(code(response.error_code), expected, "{count}");
    }
}

#[test]
fn an_unsubscribed_topic_is_revoked_before_the_next_assignment() {
    let (mut world, conn) = world_with(&["a", "b", "c"]);
    let heartbeat = |world: &mut World, member_epoch, topics: &str, owned: &str| {
        let id = |name| world.brokers[0].image().topic(name).unwrap().id;
        let owned = owned.split_whitespace().map(|name| TopicPartitions { topic_id: id(name), partitions: vec![0] });
        let request = Heartbeat {
            member_epoch,
            subscribed_topic_names: Some(topics.split_whitespace().map(Into::into).collect()),
            topic_partitions: Some(owned.collect()),
            ..consumer_join("g", "m")
        };
        let response = world.call(conn, 1, &request);
        format!("{}: {}", response.member_epoch, assigned(world, &response))
    };

    assert_eq!(heartbeat(&mut world, 0, "a b", ""), "2: a b");
    assert_eq!(heartbeat(&mut world, 2, "b", "a b"), "2: b");
    assert_eq!(heartbeat(&mut world, 2, "c", "a b"), "2: ");
    assert_eq!(heartbeat(&mut world, 2, "c", ""), "2: ");
    world.advance(1_000);
    assert_eq!(heartbeat(&mut world, 2, "c", ""), "4: c");
}
