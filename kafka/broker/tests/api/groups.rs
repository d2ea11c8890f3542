//! Classic groups through the protocol, on one shard and on several: every version of every API, responses merged from
//! all shards, and durability across a power cut. If this breaks, consumers cannot join, or resume from the wrong
//! offset.

use crate::calls::{Calls, encoded, with_topic};
use broker::ConnId;
use broker::testing::{World, fetch, settings_with};
use protocol::messages::api_versions::ApiVersionsRequest;
use protocol::messages::delete_groups::DeleteGroupsRequest;
use protocol::messages::describe_groups::DescribeGroupsRequest;
use protocol::messages::find_coordinator::FindCoordinatorRequest;
use protocol::messages::heartbeat::HeartbeatRequest;
use protocol::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use protocol::messages::leave_group::{LeaveGroupRequest, MemberIdentity};
use protocol::messages::list_groups::ListGroupsRequest;
use protocol::messages::offset_commit::OffsetCommitRequest;
use protocol::messages::offset_delete::{OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use protocol::{ErrorCode, Uuid};

const NONE: i16 = ErrorCode::None as i16;

/// Brokers of one and of three shards, with `__consumer_offsets`. They hold the heartbeats of clients that tolerate it.
fn worlds() -> impl Iterator<Item = World> {
    [(1, 1), (3, 2), (3, 3)].into_iter().map(|(shards, seed)| {
        let mut world = World::with(shards, seed, settings_with(&[("group.heartbeat.hold.ms", "5000")]));
        world.topic("__consumer_offsets", 7, &[]);
        world
    })
}

fn worlds_with_topic(partitions: i32) -> impl Iterator<Item = (World, ConnId, Uuid)> {
    worlds().map(move |world| with_topic(world, partitions))
}

fn join_request(group: &str, member: &str) -> JoinGroupRequest<'static> {
    JoinGroupRequest {
        group_id: group.to_owned().into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 60_000,
        member_id: member.to_owned().into(),
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "range".into(), metadata: b"\0\0\0\0\0\0"[..].into() }],
        ..JoinGroupRequest::default()
    }
}

/// Joins as the only member of a group, in generation 1. Returns the member id.
#[expect(clippy::unwrap_used, reason = "a test helper")]
fn join_alone(world: &mut World, conn: ConnId, group: &str, version: i16) -> String {
    let mut member = String::new();
    if version >= 4 {
        let id_required = world.call(conn, version, &join_request(group, ""));
        assert_eq!(id_required.error_code, ErrorCode::MemberIdRequired.code());
        member = id_required.member_id.into_owned();
    }
    let seq = world.submit(conn, encoded(version, &join_request(group, &member)));
    assert_eq!(world.outcome(conn, seq), None, "the join waits for company");
    world.advance(3_000);
    let joined = world.response::<JoinGroupRequest>(conn, version, seq).unwrap();
    assert_eq!((joined.error_code, joined.generation_id, &joined.leader), (NONE, 1, &joined.member_id));
    assert_eq!(joined.members.len(), 1);
    joined.member_id.into_owned()
}

fn assign(world: &mut World, conn: ConnId, group: &str, member: &str, version: i16) {
    let request = SyncGroupRequest {
        group_id: group.into(),
        generation_id: 1,
        member_id: member.into(),
        assignments: vec![SyncGroupRequestAssignment { member_id: member.into(), assignment: b"mine"[..].into() }],
        ..SyncGroupRequest::default()
    };
    let synced = world.call(conn, version, &request);
    assert_eq!((synced.error_code, &*synced.assignment), (NONE, &b"mine"[..]));
}

/// As [`join_alone`], and completes the rebalance.
fn stable_member(world: &mut World, conn: ConnId, group: &str) -> String {
    let member = join_alone(world, conn, group, 9);
    assign(world, conn, group, &member, 5);
    member
}

fn commit_request<'a>(group: &'a str, topic: (&'a str, Uuid), partition: i32, offset: i64) -> OffsetCommitRequest<'a> {
    let mut request = requests::offset_commit(group, topic.0, partition, offset);
    request.topics[0].topic_id = topic.1;
    let committed = &mut request.topics[0].partitions[0];
    (committed.committed_leader_epoch, committed.committed_metadata) = (0, Some("m".into()));
    request
}

/// Commits offsets. Returns the first partition's error code.
fn commit(world: &mut World, conn: ConnId, version: i16, request: OffsetCommitRequest<'_>) -> i16 {
    let response = world.call(conn, version, &request);
    response.topics[0].partitions[0].error_code
}

/// What a group committed for partition 0 of a topic.
fn committed(world: &mut World, conn: ConnId, group: &str, topic: (&str, Uuid), version: i16) -> i64 {
    if version < 8 {
        let response = world.call(conn, version, &requests::offset_fetch(group, topic.0, 0));
        let partition = &response.topics[0].partitions[0];
        assert_eq!((response.error_code, partition.error_code), (NONE, NONE));
        partition.committed_offset
    } else {
        let topics =
            vec![OffsetFetchRequestTopics { name: topic.0.into(), topic_id: topic.1, partition_indexes: vec![0] }];
        let group = OffsetFetchRequestGroup { group_id: group.into(), topics: Some(topics), ..Default::default() };
        let response = world.call(conn, version, &OffsetFetchRequest { groups: vec![group], ..Default::default() });
        let partition = &response.groups[0].topics[0].partitions[0];
        assert_eq!((response.groups[0].error_code, partition.error_code), (NONE, NONE));
        partition.committed_offset
    }
}

#[test]
fn the_member_lifecycle_works_in_every_version() {
    for (mut world, conn, id) in worlds_with_topic(1) {
        for version in 0..=10 {
            let group = format!("group-{version}");
            let member = join_alone(&mut world, conn, &group, version.min(9));
            assign(&mut world, conn, &group, &member, version.min(5));
            let beat = world.call(conn, version.min(4), &heartbeat(&group, &member));
            assert_eq!(beat.error_code, NONE);
            let offset = 100 + i64::from(version);
            let request = OffsetCommitRequest {
                generation_id_or_member_epoch: 1,
                member_id: member.clone().into(),
                ..commit_request(&group, ("t", id), 0, offset)
            };
            assert_eq!(commit(&mut world, conn, version.max(2), request), NONE, "OffsetCommit {version}");
            assert_eq!(committed(&mut world, conn, &group, ("t", id), version.max(1)), offset);
            let mut leave = LeaveGroupRequest { group_id: group.clone().into(), ..LeaveGroupRequest::default() };
            if version < 3 {
                leave.member_id = member.into();
            } else {
                leave.members.push(MemberIdentity { member_id: member.into(), ..MemberIdentity::default() });
            }
            let left = world.call(conn, version.min(5), &leave);
            assert_eq!(left.error_code, NONE);
            assert!(left.members.iter().all(|m| m.error_code == NONE));
        }
    }
}

#[test]
fn two_members_on_two_connections_share_a_group() {
    for mut world in worlds() {
        let shards = world.brokers.len();
        let (one, two) = (world.connect(0), world.connect(shards - 1));
        let first = stable_member(&mut world, one, "g");
        let id_required = world.call(two, 9, &join_request("g", ""));
        let second = world.send(two, encoded(9, &join_request("g", &id_required.member_id)));
        let rejoin = world.submit(one, encoded(9, &join_request("g", &first)));
        let leader = world.response::<JoinGroupRequest>(one, 9, rejoin).unwrap();
        let follower = world.response::<JoinGroupRequest>(two, 9, second).unwrap();
        assert_eq!((leader.generation_id, follower.generation_id), (2, 2));
        assert_eq!((leader.members.len(), follower.members.len()), (2, 0));
    }
}

#[test]
fn offsets_survive_a_power_cut_and_another_number_of_shards() {
    for (mut world, conn, id) in worlds_with_topic(1) {
        for group in 0..20 {
            let name = format!("g{group}");
            for offset in [1, 2, 10 + group] {
                assert_eq!(commit(&mut world, conn, 8, commit_request(&name, ("t", id), 0, offset)), NONE);
            }
        }
        world.restart(2);
        let conn = world.connect(1);
        for group in 0..20 {
            assert_eq!(committed(&mut world, conn, &format!("g{group}"), ("t", id), 8), 10 + group);
        }
    }
}

#[test]
fn a_coordinator_resumes_loading_after_a_read_error() {
    let (mut world, conn, id) = with_topic(World::new(1, 1), 1);
    let offsets = world.topic("__consumer_offsets", 1, &[]);
    assert_eq!(commit(&mut world, conn, 8, commit_request("g", ("t", id), 0, 5)), NONE);

    world.restart_unreadable(offsets, 0);
    let conn = world.connect(0);
    world.advance(3_000);
    let listed = world.call(conn, 5, &ListGroupsRequest::default());
    assert_eq!(listed.error_code, ErrorCode::CoordinatorLoadInProgress.code());

    world.brokers[0].store_mut().spoiled.clear();
    world.advance(1_000);
    assert_eq!(committed(&mut world, conn, "g", ("t", id), 8), 5);

    // A lasting error takes only this partition out of service.
    world.restart_unreadable(offsets, 0);
    (0..301).for_each(|_| world.advance(1_000));
    let conn = world.connect(0);
    assert_eq!(world.call(conn, 5, &ListGroupsRequest::default()).error_code, NONE);
}

#[test]
fn a_commit_waits_for_the_disk() {
    for (mut world, conn, id) in worlds_with_topic(1) {
        world.flushes = false;
        let seq = world.submit(conn, encoded(8, &commit_request("g", ("t", id), 0, 5)));
        assert_eq!(world.outcome(conn, seq), None);
        let other = world.connect(0);
        assert_eq!(committed(&mut world, other, "g", ("t", id), 8), -1);

        // On the committing connection, the read waits for the commit.
        let request = OffsetFetchRequest { group_id: "g".into(), topics: None, ..Default::default() };
        let read = world.submit(conn, encoded(7, &request));
        assert_eq!(world.outcome(conn, read), None);
        world.flush();
        world.run();
        let offsets = world.response::<OffsetFetchRequest>(conn, 7, read).unwrap();
        assert_eq!(offsets.topics[0].partitions[0].committed_offset, 5);
        let response = world.response::<OffsetCommitRequest>(conn, 8, seq).unwrap();
        assert_eq!(response.topics[0].partitions[0].error_code, NONE);
        assert_eq!(committed(&mut world, conn, "g", ("t", id), 8), 5);
    }
}

#[test]
fn topics_that_do_not_exist_cannot_be_committed() {
    for (mut world, conn, id) in worlds_with_topic(1) {
        let (unknown, unknown_id) = (ErrorCode::UnknownTopicOrPartition.code(), ErrorCode::UnknownTopicId.code());
        let table = [
            (8, ("nope", Uuid::ZERO), 0, unknown),
            (8, ("t", Uuid::ZERO), 1, unknown),
            (10, ("", Uuid([9; 16])), 0, unknown_id),
            (10, ("", id), 1, unknown),
            (10, ("", id), 0, NONE),
        ];
        for (version, topic, partition, code) in table {
            let request = commit_request("g", topic, partition, 1);
            assert_eq!(commit(&mut world, conn, version, request), code, "{version} {topic:?} {partition}");
        }
    }
}

#[test]
fn several_groups_are_fetched_at_once_with_all_their_offsets() {
    for (mut world, conn, id) in worlds_with_topic(2) {
        for group in ["a", "b", "c"] {
            commit(&mut world, conn, 8, commit_request(group, ("t", id), 0, 1));
            commit(&mut world, conn, 8, commit_request(group, ("t", id), 1, 2));
        }
        for version in 8..=10 {
            let groups = ["c", "nobody", "a"].map(|group| OffsetFetchRequestGroup {
                group_id: group.into(),
                topics: None,
                ..OffsetFetchRequestGroup::default()
            });
            let request = OffsetFetchRequest { groups: groups.into(), ..OffsetFetchRequest::default() };
            let response = world.call(conn, version, &request);
            let found: Vec<(&str, usize)> = response
                .groups
                .iter()
                .map(|g| (&*g.group_id, g.topics.iter().map(|t| t.partitions.len()).sum()))
                .collect();
            assert_eq!(found, [("c", 2), ("nobody", 0), ("a", 2)]);
            let topic = &response.groups[0].topics[0];
            assert!(if version < 10 { &*topic.name == "t" } else { topic.topic_id == id });
        }
        let request = OffsetFetchRequest { group_id: "b".into(), topics: None, ..OffsetFetchRequest::default() };
        let response = world.call(conn, 7, &request);
        assert_eq!(response.topics[0].partitions.len(), 2);
    }
}

#[test]
fn lists_and_descriptions_cover_all_shards() {
    for (mut world, conn, id) in worlds_with_topic(1) {
        stable_member(&mut world, conn, "live");
        for group in 0..10 {
            commit(&mut world, conn, 8, commit_request(&format!("simple{group}"), ("t", id), 0, 1));
        }
        for version in 0..=5 {
            let list = world.call(conn, version, &ListGroupsRequest::default());
            assert_eq!((list.error_code, list.groups.len()), (NONE, 11));
        }
        let stable = ListGroupsRequest { states_filter: vec!["Stable".into()], ..ListGroupsRequest::default() };
        let list = world.call(conn, 5, &stable);
        let listed: Vec<_> = list.groups.iter().map(|g| (&*g.group_id, &*g.group_state, &*g.group_type)).collect();
        assert_eq!(listed, [("live", "Stable", "classic")]);
        for version in 0..=6 {
            let request = DescribeGroupsRequest {
                groups: vec!["simple3".into(), "live".into(), "nobody".into()],
                include_authorized_operations: false,
            };
            let response = world.call(conn, version, &request);
            let states: Vec<_> = response.groups.iter().map(|g| (&*g.group_state, g.error_code)).collect();
            let missing = if version < 6 { NONE } else { ErrorCode::GroupIdNotFound.code() };
            assert_eq!(states, [("Empty", NONE), ("Stable", NONE), ("Dead", missing)]);
            let live = &response.groups[1];
            assert_eq!((&*live.protocol_type, &*live.protocol_data), ("consumer", "range"));
            let described = &live.members[0];
            assert_eq!((&*described.client_id, &*described.client_host), ("test", "/127.0.0.1"));
            assert_eq!(&*described.member_assignment, b"mine");
        }
    }
}

#[test]
fn groups_and_offsets_are_deleted() {
    for (mut world, conn, id) in worlds_with_topic(1) {
        for group in ["a", "b"] {
            commit(&mut world, conn, 8, commit_request(group, ("t", id), 0, 1));
        }
        join_alone(&mut world, conn, "live", 9);
        for version in 0..=2 {
            let name = ["a", "b", "a"][version as usize];
            let request = DeleteGroupsRequest { groups_names: vec![name.into(), "live".into()] };
            let response = world.call(conn, version, &request);
            let codes: Vec<_> = response.results.iter().map(|r| (&*r.group_id, r.error_code)).collect();
            let first = if version < 2 { NONE } else { ErrorCode::GroupIdNotFound.code() };
            assert_eq!(codes, [(name, first), ("live", ErrorCode::NonEmptyGroup.code())]);
        }
        commit(&mut world, conn, 8, commit_request("c", ("t", id), 0, 1));
        let request = OffsetDeleteRequest {
            group_id: "c".into(),
            topics: vec![OffsetDeleteRequestTopic {
                name: "t".into(),
                partitions: vec![OffsetDeleteRequestPartition { partition_index: 0 }],
            }],
        };
        let response = world.call(conn, 0, &request);
        assert_eq!((response.error_code, response.topics[0].partitions[0].error_code), (NONE, NONE));
        world.restart(1);
        let conn = world.connect(0);
        for group in ["a", "b", "c"] {
            assert_eq!(committed(&mut world, conn, group, ("t", id), 8), -1);
        }
    }
}

#[test]
fn the_coordinator_is_the_broker_as_the_client_reached_it() {
    for mut world in worlds() {
        let conn = world.connect(0);
        for version in 0..=6 {
            let request = FindCoordinatorRequest {
                key: if version < 4 { "g".into() } else { "".into() },
                key_type: 0,
                coordinator_keys: if version < 4 { Vec::new() } else { vec!["g".into(), "h".into()] },
            };
            let response = world.call(conn, version, &request);
            if version < 4 {
                let found = (response.error_code, response.node_id, &*response.host, response.port);
                assert_eq!(found, (NONE, 1, "127.0.0.1", 9092));
                assert!(version == 0 || response.error_message.as_deref() == Some("NONE"));
            } else {
                let keys: Vec<_> = response.coordinators.iter().map(|c| (&*c.key, c.node_id, c.error_code)).collect();
                assert_eq!(keys, [("g", 1, NONE), ("h", 1, NONE)]);
            }
        }
        for (key_type, version, error) in [(2, 3, ErrorCode::InvalidRequest), (9, 3, ErrorCode::InvalidRequest)] {
            let request = FindCoordinatorRequest { key: "x".into(), key_type, coordinator_keys: Vec::new() };
            let response = world.call(conn, version, &request);
            assert_eq!((response.error_code, response.node_id), (error.code(), -1));
        }
        let request = FindCoordinatorRequest { key_type: 9, coordinator_keys: vec!["x".into()], ..Default::default() };
        let response = world.call(conn, 6, &request);
        assert_eq!(response.coordinators[0].error_code, ErrorCode::InvalidRequest.code());
    }
}

#[test]
fn without_the_offsets_topic_there_is_no_coordinator() {
    let mut world = World::new(2, 1);
    let conn = world.connect(0);
    let response = world.call(conn, 9, &join_request("g", ""));
    assert_eq!(response.error_code, ErrorCode::NotCoordinator.code());
    let response = world.call(conn, 5, &ListGroupsRequest::default());
    assert_eq!((response.error_code, response.groups.len()), (NONE, 0));
}

#[test]
fn clients_can_fetch_the_offsets_topic() {
    for (mut world, conn, id) in worlds_with_topic(1) {
        for offset in 0..3 {
            commit(&mut world, conn, 8, commit_request("group", ("t", id), 0, offset));
        }
        // 98629247, the hash of "group", modulo 7.
        let parts = fetch(&mut world, conn, &[("__consumer_offsets", 98_629_247 % 7, 0)]);
        assert_eq!((parts[0].high_watermark, &parts[0].batches), (3, &vec![0, 1, 2]));
    }
}

#[test]
fn deleting_a_topic_deletes_its_offsets() {
    for (mut world, conn, id) in worlds_with_topic(1) {
        commit(&mut world, conn, 8, commit_request("g", ("t", id), 0, 5));
        world.change(&[broker::metadata::record::remove_topic(id)]);
        world.topic("t", 1, &[]);
        assert_eq!(committed(&mut world, conn, "g", ("t", Uuid::ZERO), 8), -1);
    }
}

/// Connects and sends ApiVersions with this client software name, as clients do first.
fn connect_as(world: &mut World, shard: usize, software: &str) -> ConnId {
    let conn = world.connect(shard);
    let request = ApiVersionsRequest { client_software_name: software.into(), client_software_version: "1".into() };
    world.call(conn, 3, &request);
    conn
}

fn heartbeat<'a>(group: &'a str, member: &'a str) -> HeartbeatRequest<'a> {
    HeartbeatRequest { group_id: group.into(), generation_id: 1, member_id: member.into(), ..Default::default() }
}

#[test]
fn a_heartbeat_is_held_on_any_shard_until_a_request_or_a_rebalance() {
    for mut world in worlds() {
        for shard in 0..world.brokers.len() {
            let group = format!("g{shard}");
            let (conn, other) = (connect_as(&mut world, shard, "apache-kafka-java"), world.connect(0));
            let member = stable_member(&mut world, conn, &group);
            let beat = world.submit(conn, encoded(4, &heartbeat(&group, &member)));
            world.advance(3_000);
            assert_eq!(world.outcome(conn, beat), None, "there is nothing to report");
            // A later request on the connection releases the heartbeat, because its response cannot overtake the
            // heartbeat's.
            let committed = world.call(conn, 8, &commit_request(&group, ("none", Uuid::ZERO), 0, 1));
            assert_eq!(committed.topics.len(), 1);
            let heartbeat_response = world.response::<HeartbeatRequest>(conn, 4, beat).unwrap();
            assert_eq!(heartbeat_response.error_code, NONE);
            // Send both together, so that the second arrives before the first is held.
            let beat = world.send(conn, encoded(4, &heartbeat(&group, &member)));
            let next = world.submit(conn, encoded(4, &heartbeat(&group, &member)));
            assert_eq!(world.response::<HeartbeatRequest>(conn, 4, beat).unwrap().error_code, NONE);
            assert_eq!(world.outcome(conn, next), None);
            // A rebalance releases the heartbeat as soon as it begins.
            let id_required = world.call(other, 9, &join_request(&group, ""));
            world.submit(other, encoded(9, &join_request(&group, &id_required.member_id)));
            let heartbeat_response = world.response::<HeartbeatRequest>(conn, 4, next).unwrap();
            assert_eq!(heartbeat_response.error_code, ErrorCode::RebalanceInProgress.code());
        }
    }
}

#[test]
fn heartbeats_of_other_clients_are_not_held() {
    for mut world in worlds() {
        for software in [None, Some("kafkajs"), Some("sarama"), Some("apache-kafka-java.")] {
            let group = format!("g{software:?}");
            let conn = match software {
                Some(name) => connect_as(&mut world, 0, name),
                None => world.connect(0),
            };
            let member = stable_member(&mut world, conn, &group);
            let heartbeat_response = world.call(conn, 4, &heartbeat(&group, &member));
            assert_eq!(heartbeat_response.error_code, NONE, "{software:?}");
        }
    }
}

#[test]
fn a_disconnect_disables_the_hold_and_shutdown_releases_it() {
    for mut world in worlds() {
        let shards = world.brokers.len();
        let conn = connect_as(&mut world, shards - 1, "apache-kafka-java");
        let member = stable_member(&mut world, conn, "g");
        world.submit(conn, encoded(4, &heartbeat("g", &member)));
        world.disconnect(conn);
        world.run();
        let conn = connect_as(&mut world, 0, "apache-kafka-java");
        let heartbeat_response = world.call(conn, 4, &heartbeat("g", &member));
        assert_eq!(heartbeat_response.error_code, NONE, "it may be one that waits for a shorter time only");
        let member = stable_member(&mut world, conn, "h");
        let beat = world.submit(conn, encoded(4, &heartbeat("h", &member)));
        assert_eq!(world.outcome(conn, beat), None);
        world.stop();
        assert_eq!(world.response::<HeartbeatRequest>(conn, 4, beat).unwrap().error_code, NONE);
    }
}
