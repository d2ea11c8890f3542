//! SyncGroup: from the leader's assignment to a Stable group. A bug here gives a partition two consumers, or none.

use super::consumers::id_of;
use super::*;
use crate::config::resource::ResourceType;
use crate::metadata::record;

#[test]
fn an_assignment_is_sent_only_once_it_is_durable() {
    let mut s = Scene::new();
    let ids = s.formed(2);
    s.disk(Disk::Stalled);
    let follower = s.sync(&ids[1], 1, &[]);
    let leader = s.sync(&ids[0], 1, &[(&ids[0], b"one"), (&ids[1], b"two"), ("stranger", b"three")]);
    assert!(s.is_waiting(follower) && s.is_waiting(leader));
    assert_eq!(s.state(), "CompletingRebalance");
    s.disk(Disk::Fine);
    assert_eq!(&*s.synced(leader).assignment, b"one");
    let reply = s.synced(follower);
    assert_eq!((reply.error, &*reply.assignment), (ErrorCode::None, &b"two"[..]));
    assert_eq!((reply.protocol_type.as_deref(), reply.protocol.as_deref()), (Some("consumer"), Some("range")));
    assert_eq!(s.state(), "Stable");
}

#[test]
fn a_stable_group_returns_the_assignment_again() {
    let mut s = Scene::new();
    let ids = s.stable(2);
    assert_eq!(&*s.sync_now(&ids[1], 1, &[]).assignment, [1]);
}

#[test]
fn a_member_that_the_leader_left_out_gets_nothing() {
    let mut s = Scene::new();
    let ids = s.formed(2);
    let follower = s.sync(&ids[1], 1, &[]);
    s.sync(&ids[0], 1, &[(&ids[0], b"all")]);
    let reply = s.synced(follower);
    assert_eq!((reply.error, reply.assignment.len()), (ErrorCode::None, 0));
}

#[test]
fn invalid_syncs_are_refused() {
    let mut s = Scene::new();
    assert_eq!(s.sync_now("a", 1, &[]).error, ErrorCode::UnknownMemberId);
    let ids = s.formed(1);
    let base = SyncRequest {
        group: "g".into(),
        generation: 1,
        member: ids[0].as_str().into(),
        instance: None,
        protocol_type: Some("consumer".into()),
        protocol: Some("range".into()),
        assignments: Vec::new(),
    };
    let table = [
        (SyncRequest { generation: 0, ..base.clone() }, ErrorCode::IllegalGeneration),
        (SyncRequest { member: "x".into(), ..base.clone() }, ErrorCode::UnknownMemberId),
        (SyncRequest { instance: Some("i".into()), ..base.clone() }, ErrorCode::UnknownMemberId),
        (SyncRequest { protocol_type: Some("connect".into()), ..base.clone() }, ErrorCode::InconsistentGroupProtocol),
        (SyncRequest { protocol: Some("sticky".into()), ..base.clone() }, ErrorCode::InconsistentGroupProtocol),
        (SyncRequest { group: "".into(), ..base.clone() }, ErrorCode::InvalidGroupId),
        (base, ErrorCode::None),
    ];
    for (request, error) in table {
        let ticket = s.sync_with(request);
        assert_eq!(s.synced(ticket).error, error);
    }
}

#[test]
fn a_rebalance_sends_waiting_syncs_back_to_joining() {
    let mut s = Scene::new();
    let ids = s.formed(2);
    let follower = s.sync(&ids[1], 1, &[]);
    s.enter(Join::new());
    assert_eq!(s.synced(follower).error, ErrorCode::RebalanceInProgress);
    assert_eq!(s.sync_now(&ids[0], 1, &[]).error, ErrorCode::RebalanceInProgress);
}

#[test]
fn an_assignment_that_becomes_durable_after_the_next_rebalance_began_is_dropped() {
    let mut s = Scene::new();
    let ids = s.formed(1);
    s.disk(Disk::Stalled);
    let sync = s.sync(&ids[0], 1, &[(&ids[0], b"old")]);
    let rejoin = s.join(Join::new().member(&ids[0]).protocols(&[("range", b"new")]));
    assert_eq!(s.synced(sync).error, ErrorCode::RebalanceInProgress);
    assert_eq!(s.joined(rejoin).generation, 2);
    s.disk(Disk::Fine);
    assert_eq!(s.state(), "CompletingRebalance");
}

#[test]
fn an_assignment_that_cannot_be_stored_starts_over() {
    for (disk, expected) in [
        (ErrorCode::KafkaStorageError, ErrorCode::NotCoordinator),
        (ErrorCode::NotEnoughReplicas, ErrorCode::CoordinatorNotAvailable),
    ] {
        let mut s = Scene::new();
        let ids = s.formed(2);
        let follower = s.sync(&ids[1], 1, &[]);
        s.disk(Disk::Failing(disk));
        assert_eq!(s.sync_now(&ids[0], 1, &[(&ids[0], b"x")]).error, expected);
        assert_eq!(s.synced(follower).error, expected);
        assert_eq!(s.state(), "PreparingRebalance");
    }
}

#[test]
fn an_assignment_above_the_maximum_batch_size_is_refused() {
    let mut s = Scene::with(|settings| settings.batch_bytes_max = 1_000);
    let ids = s.formed(1);
    assert_eq!(s.sync_now(&ids[0], 1, &[(&ids[0], &[0; 2_000])]).error, ErrorCode::UnknownServerError);
}

#[test]
fn max_message_bytes_of_the_offsets_topic_limits_a_batch() {
    let offsets =
        |max: Option<&str>| record::config(ResourceType::Topic, "__consumer_offsets", "max.message.bytes", max);
    let mut s = Scene::new();
    s.change_topics(&[record::topic("__consumer_offsets", id_of("offsets"))]);
    let ids = s.formed(1);

    // Larger than the default maximum batch size, as the assignment of a Connect group with many tasks can be.
    let large = vec![7; 2 << 20];
    assert_eq!(s.sync_now(&ids[0], 1, &[(&ids[0], &large)]).error, ErrorCode::UnknownServerError);
    s.change_topics(&[offsets(Some("4000000"))]);
    assert_eq!(s.join_now(Join::new().member(&ids[0])).generation, 2);
    assert_eq!(s.sync_now(&ids[0], 2, &[(&ids[0], &large)]).assignment.len(), large.len());
    s.change_topics(&[offsets(Some("100"))]);
    assert_eq!(s.commit_now(&ids[0], 2, 1), ErrorCode::InvalidCommitOffsetSize);
}

#[test]
fn the_first_of_two_assignments_from_the_leader_counts() {
    let mut s = Scene::new();
    let ids = s.formed(1);
    s.disk(Disk::Stalled);
    let first = s.sync(&ids[0], 1, &[(&ids[0], b"first")]);
    let second = s.sync(&ids[0], 1, &[(&ids[0], b"second")]);
    assert_eq!(s.synced(first).error, ErrorCode::RebalanceInProgress);
    s.disk(Disk::Fine);
    assert_eq!(&*s.synced(second).assignment, b"first");
}

#[test]
fn members_that_never_sync_are_removed_after_the_rebalance_timeout() {
    let mut s = Scene::new();
    let ids = s.formed(2);
    let follower = s.sync(&ids[1], 1, &[]);
    for _ in 0..6 {
        s.wait(9_000);
        assert_eq!(s.heartbeat(&ids[0], 1), Ok(()));
    }
    s.wait(6_000);
    assert_eq!(s.synced(follower).error, ErrorCode::RebalanceInProgress);
    assert_eq!(s.heartbeat(&ids[0], 1), Err(ErrorCode::UnknownMemberId));
    assert_eq!(s.heartbeat(&ids[1], 1), Err(ErrorCode::RebalanceInProgress));
}

#[test]
fn a_session_does_not_expire_while_its_sync_waits() {
    let mut s = Scene::new();
    let ids = s.formed(2);
    let follower = s.sync(&ids[1], 1, &[]);
    for _ in 0..3 {
        s.wait(9_000);
        assert_eq!(s.heartbeat(&ids[0], 1), Ok(()));
    }
    assert!(s.is_waiting(follower));
    s.sync(&ids[0], 1, &[]);
    assert_eq!(s.synced(follower).error, ErrorCode::None);
    s.wait(SESSION_MS as u64 - 1);
    assert_eq!(s.heartbeat(&ids[1], 1), Ok(()));
}

#[test]
fn a_repeated_assignment_lasts_for_a_whole_session() {
    let mut s = Scene::new();
    let ids = s.stable(1);
    s.wait(SESSION_MS as u64 - 1);
    assert_eq!(s.sync_now(&ids[0], 1, &[]).error, ErrorCode::None);
    s.wait(SESSION_MS as u64 - 1);
    assert_eq!(s.heartbeat(&ids[0], 1), Ok(()));
}
