//! Streams groups through the protocol. If this breaks, an application waits for internal topics that are never
//! created, or gets topics that its ACLs forbid.

#![expect(clippy::unwrap_used, reason = "a failure in a helper should fail its test")]

use crate::calls::create_acl;
use crate::setting_effects::Node;
use protocol::ErrorCode;
use protocol::messages::StreamsGroupTopologyDescriptionUpdateRequest;
use protocol::messages::streams_group_describe_v1::StreamsGroupDescribeRequest;
use protocol::messages::streams_group_heartbeat_v1::*;
use security::acl::{Operation, Permission, Resource};

const AUTHORIZER: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("allow.everyone.if.no.acl.found", "true"),
];

/// Joins with a topology that reads `t` and has the changelog `log`.
fn join(cleanup_policy: &'static str) -> StreamsGroupHeartbeatRequest<'static> {
    let topic_configs = vec![KeyValue { key: "cleanup.policy".into(), value: cleanup_policy.into() }];
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["t".into()],
        state_changelog_topics: vec![TopicInfo { name: "log".into(), topic_configs, ..Default::default() }],
        ..Default::default()
    };
    StreamsGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "a".into(),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    }
}

fn describe() -> StreamsGroupDescribeRequest<'static> {
    StreamsGroupDescribeRequest { group_ids: vec!["g".into(), "g".into()], ..Default::default() }
}

/// The statuses that remain once the group has had time to create its topics.
fn statuses(node: &mut Node, request: &StreamsGroupHeartbeatRequest<'static>) -> String {
    assert_eq!(node.call(0, request).error_code, 0);
    (0..5).for_each(|_| node.world.advance(1_000));
    node.call(1, request).status.unwrap().iter().map(|it| &*it.status_detail).collect()
}

/// The errors of a heartbeat and of a describe request.
fn errors(node: &mut Node) -> [ErrorCode; 2] {
    let codes = [node.call(1, &join("compact")).error_code, node.call(0, &describe()).groups[0].error_code];
    codes.map(|code| code.try_into().unwrap())
}

/// The first ACL of a resource denies all other operations.
fn allow(node: &mut Node, principal: &str, operation: Operation, resource: Resource, name: &str) {
    let acl = create_acl(Permission::Allow, principal, operation, resource, name);
    assert_eq!(node.call(3, &acl).results[0].error_code, 0);
}

#[test]
fn internal_topics_are_created_and_described() {
    let mut node = Node::start(&[("auto.create.topics.enable", "false")]);
    let task_offsets = Some(vec![TaskOffset { subtopology_id: "0".into(), partition: 0, offset: 7 }]);
    assert_eq!(statuses(&mut node, &StreamsGroupHeartbeatRequest { task_offsets, ..join("compact") }), "");
    assert!(node.topic("log").cleanup_policy.compact);

    let response = node.call(1, &StreamsGroupDescribeRequest { include_topology_description: true, ..describe() });
    let [group] = &response.groups[..] else { panic!("a group is described once") };
    assert_eq!(
        (&*group.group_state, group.assignor_name.as_deref(), group.topology_description_status),
        ("Stable", Some("sticky"), 1)
    );
    assert_eq!(group.topology.clone().unwrap().subtopologies.unwrap()[0].state_changelog_topics[0].partitions, 1);
    assert_eq!(group.members[0].assignment.active_tasks[0].partitions, [0]);
    assert_eq!(group.members[0].task_offsets[0].offset, 7);

    let update = StreamsGroupTopologyDescriptionUpdateRequest { group_id: "g".into(), ..Default::default() };
    assert_eq!(node.call(0, &update).error_code, ErrorCode::UnsupportedVersion.code());
}

#[test]
fn members_learn_why_a_topic_was_not_created() {
    let status = statuses(&mut Node::start(&[]), &join("never"));
    assert!(status.contains("Internal topics are missing: log; Creation failed: log (Invalid value never"), "{status}");
}

#[test]
fn the_clients_acls_apply() {
    let mut node = Node::start(&AUTHORIZER);
    allow(&mut node, "User:alice", Operation::Describe, Resource::Topic, "log");
    allow(&mut node, "User:alice", Operation::Alter, Resource::Cluster, "kafka-cluster");
    assert!(statuses(&mut node, &join("compact")).ends_with("; Unauthorized to CREATE on topics log."));
    allow(&mut node, "User:alice", Operation::Create, Resource::Topic, "log");
    assert_eq!(statuses(&mut node, &join("compact")), "");

    allow(&mut node, "User:bob", Operation::Read, Resource::Topic, "t");
    assert_eq!(errors(&mut node), [ErrorCode::TopicAuthorizationFailed; 2]);
    allow(&mut node, "User:bob", Operation::Read, Resource::Group, "g");
    assert_eq!(errors(&mut node), [ErrorCode::GroupAuthorizationFailed; 2]);
}

#[test]
fn the_brokers_settings_apply() {
    let mut node = Node::start(&[("group.coordinator.rebalance.protocols", "classic,consumer")]);
    assert_eq!(errors(&mut node), [ErrorCode::UnsupportedVersion; 2]);

    let mut node = Node::start(&[
        ("group.streams.max.size", "1"),
        ("group.streams.heartbeat.interval.ms", "7000"),
        ("group.streams.task.offset.interval.ms", "77000"),
        ("group.streams.acceptable.recovery.lag", "7"),
    ]);
    let it = node.call(1, &join("compact"));
    assert_eq!((it.heartbeat_interval_ms, it.task_offset_interval_ms, it.acceptable_recovery_lag), (7_000, 77_000, 7));
    let second = StreamsGroupHeartbeatRequest { member_id: "b".into(), ..join("compact") };
    assert_eq!(node.call(1, &second).error_code, ErrorCode::GroupMaxSizeReached.code());
}
