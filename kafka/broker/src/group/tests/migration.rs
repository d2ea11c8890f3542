//! Online migration between the classic and the consumer protocol.

use super::consumers::{Beat, Client, SESSION, id_of, partition_record};
use super::*;
use crate::group::consumer::partitions::PartitionSet;
use protocol::Writer;
use protocol::messages::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicPartition as Named,
};
use std::collections::BTreeSet;

/// What a consumer that reads `t` sends in JoinGroup.
fn subscription(owned: &[i32]) -> Vec<u8> {
    let value = ConsumerProtocolSubscription {
        topics: vec!["t".into()],
        owned_partitions: vec![Named { topic: "t".into(), partitions: owned.to_vec() }],
        ..Default::default()
    };
    let mut writer = Writer::from_vec(vec![0, 1]);
    value.encode(&mut writer, 1).unwrap();
    writer.into_bytes().unwrap()
}

fn assignment(partitions: &[i32]) -> Vec<u8> {
    let assigned_partitions = vec![Named { topic: "t".into(), partitions: partitions.to_vec() }];
    let mut writer = Writer::from_vec(vec![0, 1]);
    ConsumerProtocolAssignment { assigned_partitions, user_data: None }.encode(&mut writer, 1).unwrap();
    writer.into_bytes().unwrap()
}

fn read(bytes: &[u8]) -> Vec<i32> {
    let mut r = protocol::Reader::new(bytes);
    let version = r.i16().unwrap();
    let value = ConsumerProtocolAssignment::decode(&mut r, version).unwrap();
    value.assigned_partitions.iter().flat_map(|topic| topic.partitions.clone()).collect()
}

fn join(owned: &[i32]) -> Join {
    Join::new().protocols(&[("range", &subscription(owned))])
}

/// A Stable classic group of one member that has all four partitions of `t`.
pub(super) fn classic(s: &mut Scene) -> String {
    let JoinReply { member: id, generation, .. } = s.join_alone(join(&[]));
    assert_eq!(generation, 1);
    assert_eq!(read(&s.sync_now(&id, 1, &[(&id, &assignment(&[0, 1, 2, 3]))]).assignment), [0, 1, 2, 3]);
    id
}

/// The classic member gets REBALANCE_IN_PROGRESS, rejoins with `owned`, and syncs. Returns its generation and
/// assignment.
fn rejoin(s: &mut Scene, id: &str, generation: i32, owned: &[i32]) -> (i32, Vec<i32>) {
    assert_eq!(s.heartbeat(id, generation), Err(ErrorCode::RebalanceInProgress));
    let joined = s.join_now(join(owned).member(id));
    assert_eq!((joined.error, &*joined.leader), (ErrorCode::None, ""), "there is no leader");
    let synced = s.sync_now(id, joined.generation, &[]);
    assert_eq!(synced.error, ErrorCode::None);
    (joined.generation, read(&synced.assignment))
}

#[test]
fn a_group_is_upgraded_and_downgraded_online() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    let old = classic(&mut s);

    // A member of the consumer protocol upgrades the group. The classic member keeps its partitions until it revokes
    // them.
    let mut new = Client::new("n");
    new.cycle(&mut s);
    assert_eq!((s.consumer_state(), s.state(), new.count()), ("Reconciling", "Dead", 0));
    let (generation, assigned) = rejoin(&mut s, &old, 1, &[0, 1, 2, 3]);
    assert_eq!(assigned.len(), 2, "it gets the partitions that it keeps");
    new.cycle(&mut s);
    assert_eq!(new.count(), 0, "the revocation is not acknowledged yet");
    s.restart();
    let (generation, assigned) = rejoin(&mut s, &old, generation, &assigned);
    assert_eq!(assigned.len(), 2);
    new.cycle(&mut s);
    assert_eq!(new.count(), 2);
    assert_eq!(s.heartbeat(&old, generation), Ok(()));
    assert_eq!(s.consumer_state(), "Stable");
    assert_eq!(s.commit_now(&old, generation, 7), ErrorCode::None);

    // The last member of the consumer protocol leaves. The group is downgraded, keeps its offsets, and rebalances.
    s.beat_now(Beat::at("n", -1)).unwrap();
    assert_eq!((s.consumer_state(), s.state()), ("none", "PreparingRebalance"));
    assert_eq!(s.committed(0), Some(7));
    let described = s.coordinator.describe(&"g".into()).unwrap().unwrap();
    assert_eq!(described.members.len(), 1);
    let generation = generation.max(3) + 1;
    let joined = s.join_now(join(&assigned).member(&old));
    assert!(joined.generation >= generation - 1, "generations go on");
    assert_eq!(joined.leader, old);
    s.restart();
    assert_eq!(s.consumer_state(), "none");
    assert_eq!(s.committed(0), Some(7));
}

#[test]
fn a_classic_member_joins_a_consumer_group() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    let mut new = Client::new("n");
    new.cycle(&mut s);
    let pending = s.join_now(join(&[]));
    assert_eq!(pending.error, ErrorCode::MemberIdRequired);
    let joined = s.join_now(join(&[]).member(&pending.member));
    assert_eq!(joined.error, ErrorCode::None);
    assert!(read(&s.sync_now(&pending.member, joined.generation, &[]).assignment).is_empty());
    assert_eq!(s.heartbeat(&pending.member, joined.generation), Ok(()), "there is nothing for it yet");
    new.cycle(&mut s);
    new.cycle(&mut s);
    let (_, assigned) = rejoin(&mut s, &pending.member, joined.generation, &[]);
    assert_eq!(assigned.len(), 2);
    assert_eq!(s.leave(&[(&pending.member, None)]), Ok(vec![Ok(())]));
    new.cycle(&mut s);
    assert_eq!(new.count(), 4);
    assert_eq!(s.leave(&[("n", None)]), Ok(vec![Ok(())]), "LeaveGroup removes members of either protocol");
}

#[test]
fn a_classic_member_that_does_not_rejoin_is_fenced() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    let old = classic(&mut s);
    let mut new = Client::new("n");
    new.cycle(&mut s);
    for _ in 0..14 {
        _ = s.heartbeat(&old, 1);
        new.cycle(&mut s);
        s.wait(REBALANCE_MS as u64 / 12);
    }
    new.cycle(&mut s);
    assert_eq!(new.count(), 4);
    assert_eq!(s.heartbeat(&old, 1), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn a_member_that_upgrades_the_group_under_its_classic_id_has_a_session() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    let id = classic(&mut s);
    s.beat_now(Beat::join(&id)).unwrap();
    s.wait(SESSION);
    assert_eq!(s.consumer_state(), "Empty");
}

#[test]
fn an_upgrade_fails_a_waiting_join() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    classic(&mut s);
    let (_, waits) = s.enter(join(&[]));
    assert!(s.is_waiting(waits));
    s.beat_now(Beat::join("n")).unwrap();
    assert_eq!(s.joined(waits).error, ErrorCode::RebalanceInProgress);
}

#[test]
fn the_policy_and_unsupported_protocols_prevent_a_migration() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    s.coordinator.cx.settings.consumer.migration.upgrades = false;
    classic(&mut s);
    assert_eq!(s.beat_now(Beat::join("n")), Err(ErrorCode::GroupIdNotFound));
    assert_eq!(s.state(), "Stable");

    let mut s = Scene::with_topics(&[("t", 4)]);
    assert_eq!(s.join_alone(Join::new().protocol_type("connect")).error, ErrorCode::None);
    assert_eq!(s.beat_now(Beat::join("n")), Err(ErrorCode::GroupIdNotFound), "not a group of consumers");

    let mut s = Scene::with_topics(&[("t", 4)]);
    assert_eq!(s.join_alone(Join::new().protocols(&[("range", b"\0\x01\x7f")])).error, ErrorCode::None);
    assert_eq!(s.beat_now(Beat::join("n")), Err(ErrorCode::GroupIdNotFound), "its subscriptions cannot be read");

    let mut s = Scene::with_topics(&[("t", 4)]);
    s.coordinator.cx.settings.consumer.migration.downgrades = false;
    let old = classic(&mut s);
    s.beat_now(Beat::join("n")).unwrap();
    s.beat_now(Beat::at("n", -1)).unwrap();
    assert_ne!(s.consumer_state(), "none");
    assert_eq!(s.heartbeat(&old, 1), Err(ErrorCode::RebalanceInProgress), "it stays a consumer group");
}

#[test]
fn an_empty_group_takes_the_protocol_of_its_next_member() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    assert_eq!(s.commit_now("", -1, 5), ErrorCode::None);
    s.beat_now(Beat::join("n")).unwrap();
    assert_eq!((s.consumer_state(), s.committed(0)), ("Stable", Some(5)));
    s.beat_now(Beat::at("n", -1)).unwrap();
    assert_eq!(s.join_alone(join(&[])).error, ErrorCode::None);
    assert_eq!((s.consumer_state(), s.committed(0)), ("none", Some(5)));
    s.restart();
    assert_eq!((s.consumer_state(), s.committed(0)), ("none", Some(5)));
}

#[test]
fn a_static_member_changes_its_protocol_and_keeps_its_assignment() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    let joined = s.join_alone(join(&[]).instance("i"));
    let id = joined.member.clone();
    let sync = s.sync_as(&id, Some("i"), joined.generation, &[(&id, &assignment(&[0, 1, 2, 3]))]);
    s.synced(sync);

    // It restarts with the consumer protocol, which upgrades the group, and replaces its old member.
    let back = s.beat_now(Beat::join("n").instance("i")).unwrap();
    assert_eq!(back.assignment, Some(PartitionSet::from([(id_of("t"), BTreeSet::from([0, 1, 2, 3]))])));
    assert_eq!(s.heartbeat_as(&id, Some("i"), joined.generation), Err(ErrorCode::FencedInstanceId));

    // It restarts with the classic protocol, which downgrades the group.
    let ticket = s.join(join(&[]).instance("i"));
    s.wait(2 * DELAY_MS);
    assert_eq!(s.joined(ticket).error, ErrorCode::None);
    assert_eq!(s.consumer_state(), "none");
}

#[test]
fn with_migration_disabled_no_classic_member_joins() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    let policy = &mut s.coordinator.cx.settings.consumer.migration;
    (policy.upgrades, policy.downgrades) = (false, false);
    s.beat_now(Beat::join("n").instance("i")).unwrap();

    for request in [join(&[]), join(&[]).member("m"), join(&[]).instance("i"), join(&[]).instance("other")] {
        let refused = s.join_now(request);
        assert_eq!((refused.error, &*refused.member), (ErrorCode::InconsistentGroupProtocol, ""));
    }
    assert_eq!(s.consumer_state(), "Stable");
}

#[test]
fn a_classic_member_syncs_while_the_next_assignment_is_pending() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    s.set_assignment_interval(1_000);
    s.beat_now(Beat::join("n")).unwrap();
    let (id, ticket) = s.enter(join(&[]));
    assert_eq!((s.joined(ticket).generation, s.consumer_state()), (2, "Assigning"));
    assert_eq!(s.sync_now(&id, 2, &[]).error, ErrorCode::None);
}

#[test]
fn a_classic_member_rejoins_only_after_a_deferred_assignment() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    s.set_assignment_interval(1_000);
    s.beat_now(Beat::join("n")).unwrap();
    let (id, _) = s.enter(join(&[]));
    s.sync(&id, 2, &[]);

    s.wait(999);
    assert_eq!((s.heartbeat(&id, 2), s.consumer_state()), (Ok(()), "Assigning"));
    s.wait(1);
    assert_eq!(rejoin(&mut s, &id, 2, &[]).0, 3);
}

#[test]
fn a_consumer_group_of_only_classic_members_rebalances_after_a_member_leaves() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    s.coordinator.cx.settings.consumer.migration.downgrades = false;
    let id = classic(&mut s);
    s.beat_now(Beat::join("n")).unwrap();
    let (generation, assigned) = rejoin(&mut s, &id, 1, &[0, 1, 2, 3]);
    let (generation, assigned) = rejoin(&mut s, &id, generation, &assigned);
    assert_eq!((s.heartbeat(&id, generation), assigned.len()), (Ok(()), 2));

    s.beat_now(Beat::at("n", -1)).unwrap();
    assert_eq!(rejoin(&mut s, &id, generation, &assigned).1, [0, 1, 2, 3]);
}

#[test]
fn replacing_the_last_consumer_member_downgrades_and_rebalances() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    classic(&mut s);
    s.beat_now(Beat::join("n").instance("i")).unwrap();

    // Its preferred assignor is not the one that the classic group can agree on.
    let metadata = subscription(&[]);
    let joined = s.join_now(Join::new().protocols(&[("sticky", &metadata), ("range", &metadata)]).instance("i"));
    assert_eq!((joined.error, joined.protocol.as_deref()), (ErrorCode::None, Some("range")));
    let ticket = s.sync_as(&joined.member, Some("i"), joined.generation, &[]);
    assert_eq!((s.synced(ticket).error, s.state()), (ErrorCode::RebalanceInProgress, "PreparingRebalance"));
}

/// Unlike a classic group, a consumer group accepts a member id that it has not handed out.
#[test]
fn a_member_id_that_fits_no_record_is_refused() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    s.beat_now(Beat::join("n")).unwrap();
    for (bytes, error) in [(32_768, ErrorCode::InvalidRequest), (32_767, ErrorCode::None)] {
        assert_eq!(s.join_now(join(&[]).member(&"x".repeat(bytes))).error, error);
    }
}

#[test]
fn a_partition_that_a_cooperative_member_is_still_revoking_gets_no_second_owner() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    let old = classic(&mut s);
    let generation = s.join_now(join(&[0, 1, 2, 3]).member(&old)).generation;
    s.sync_now(&old, generation, &[(&old, &assignment(&[0, 1]))]);

    let mut new = Client::new("n");
    for _ in 0..2 {
        new.cycle(&mut s);
        assert_eq!(new.count(), 0);
        s.restart();
    }
    assert_eq!(rejoin(&mut s, &old, generation, &[0, 1]).1, [0, 1]);
    new.cycle(&mut s);
    assert_eq!(new.count(), 2);
}

#[test]
fn a_member_syncs_with_the_protocol_that_was_selected_before_the_upgrade() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    let old = classic(&mut s);
    let metadata = subscription(&[]);
    let (id, ticket) = s.enter(Join::new().protocols(&[("sticky", &metadata), ("range", &metadata)]));
    s.join(join(&[]).member(&old));
    let JoinReply { generation, protocol, .. } = s.joined(ticket);
    assert_eq!(protocol.as_deref(), Some("range"));

    s.beat_now(Beat::join("n")).unwrap();
    let ticket = s.sync_with(SyncRequest {
        group: "g".into(),
        generation,
        member: id.as_str().into(),
        instance: None,
        protocol_type: None,
        protocol,
        assignments: Vec::new(),
    });
    assert_eq!(s.synced(ticket).error, ErrorCode::RebalanceInProgress);
}

#[test]
fn a_consumer_group_of_only_classic_members_gets_new_partitions() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    s.coordinator.cx.settings.consumer.migration.downgrades = false;
    let id = classic(&mut s);
    s.beat_now(Beat::join("n")).unwrap();
    s.beat_now(Beat::at("n", -1)).unwrap();
    let (generation, assigned) = rejoin(&mut s, &id, 1, &[0, 1, 2, 3]);
    assert_eq!(s.heartbeat(&id, generation), Ok(()));

    s.change_topics(&[partition_record("t", 4)]);
    assert_eq!(rejoin(&mut s, &id, generation, &assigned).1, [0, 1, 2, 3, 4]);
}
