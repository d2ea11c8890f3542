//! OffsetCommit and OffsetFetch. A bug here makes consumers process records twice or skip them.

use super::*;

#[test]
fn an_offset_is_visible_and_acknowledged_once_it_is_durable() {
    let mut s = Scene::new();
    let ids = s.stable(1);
    s.disk(Disk::Stalled);
    let ticket = s.commit(&ids[0], 1, 10);
    assert!(s.is_waiting(ticket));
    assert_eq!(s.committed(0), None);
    s.disk(Disk::Fine);
    assert_eq!(s.committed_as(ticket), ErrorCode::None);
    assert_eq!(s.committed(0), Some(10));
    s.restart();
    assert_eq!(s.committed(0), Some(10));
}

#[test]
fn a_commit_that_cannot_be_stored_leaves_the_old_offset() {
    let table = [
        (ErrorCode::KafkaStorageError, ErrorCode::NotCoordinator),
        (ErrorCode::UnknownTopicOrPartition, ErrorCode::CoordinatorNotAvailable),
        (ErrorCode::MessageTooLarge, ErrorCode::InvalidCommitOffsetSize),
    ];
    for (disk, expected) in table {
        let mut s = Scene::new();
        s.commit("", -1, 10);
        s.disk(Disk::Failing(disk));
        assert_eq!(s.commit_now("", -1, 20), expected);
        assert_eq!(s.committed(0), Some(10));
    }
}

#[test]
fn a_manually_assigned_consumer_may_commit_only_to_an_empty_group() {
    let mut s = Scene::new();
    assert_eq!(s.commit_now("", -1, 7), ErrorCode::None);
    assert_eq!(s.state(), "Empty");
    s.stable(1);
    assert_eq!(s.commit_now("", -1, 8), ErrorCode::UnknownMemberId);
    assert_eq!(s.committed(0), Some(7));
}

#[test]
fn commits_with_a_wrong_member_or_generation_are_refused() {
    let mut s = Scene::new();
    assert_eq!(s.commit_now("a", 3, 1), ErrorCode::IllegalGeneration);
    let mut modern = commit_request("a", 3, &[("t", 0, 1)]);
    modern.version = 9;
    assert_eq!(s.commit_with_now(modern), ErrorCode::GroupIdNotFound);
    let ids = s.stable(1);
    for (member, generation, error) in [
        ("stranger", 1, ErrorCode::UnknownMemberId),
        (ids[0].as_str(), 0, ErrorCode::IllegalGeneration),
        (ids[0].as_str(), 2, ErrorCode::IllegalGeneration),
        (ids[0].as_str(), -1, ErrorCode::IllegalGeneration),
    ] {
        assert_eq!(s.commit_now(member, generation, 1), error, "{member} {generation}");
    }
}

#[test]
fn commits_are_accepted_in_the_join_phase_but_not_in_the_sync_phase() {
    let mut s = Scene::new();
    let ids = s.stable(2);
    let leader = s.join(Join::new().member(&ids[0]));
    assert_eq!(s.commit_now(&ids[1], 1, 5), ErrorCode::None);
    s.join(Join::new().member(&ids[1]));
    assert_eq!(s.joined(leader).generation, 2);
    assert_eq!(s.commit_now(&ids[1], 2, 6), ErrorCode::RebalanceInProgress);
}

#[test]
fn a_commit_restarts_the_session() {
    let mut s = Scene::new();
    let ids = s.stable(1);
    for offset in 0..3 {
        s.wait(9_000);
        s.commit(&ids[0], 1, offset);
    }
    assert_eq!(s.heartbeat(&ids[0], 1), Ok(()));
}

#[test]
fn each_partition_has_its_own_outcome() {
    let mut s = Scene::with(|settings| settings.offset_metadata_units_max = 3);
    let mut request = commit_request("", -1, &[("t", 0, 1), ("t", 1, 2), ("t", 2, 3)]);
    request.topics[1].partitions[0].metadata = "four".into();
    request.topics[2].partitions[0].refused = Some(ErrorCode::UnknownTopicOrPartition);
    let ticket = s.commit_with(request);
    let outcomes: Vec<_> = s.commit_reply(ticket).topics.iter().map(|t| t.partitions[0]).collect();
    let expected =
        [(0, ErrorCode::None), (1, ErrorCode::OffsetMetadataTooLarge), (2, ErrorCode::UnknownTopicOrPartition)];
    assert_eq!(outcomes, expected);
    assert_eq!((s.committed(0), s.committed(1), s.committed(2)), (Some(1), None, None));
}

/// Flexible requests allow strings of any length, but records do not. The result must be an error, not a panic.
#[test]
fn strings_too_long_for_a_record_are_refused() {
    let long = "x".repeat(32_768);
    let mut s = Scene::with(|settings| settings.offset_metadata_units_max = 100_000);
    let mut request = commit_request("", -1, &[("t", 0, 1)]);
    request.topics[0].partitions[0].metadata = long.as_str().into();
    assert_eq!(s.commit_with_now(request), ErrorCode::OffsetMetadataTooLarge);
    let mut request = commit_request("", -1, &[("t", 0, 1)]);
    request.group = long.as_str().into();
    assert_eq!(s.commit_with_now(request), ErrorCode::InvalidGroupId);
    let mut request = commit_request("", -1, &[("t", 0, 1)]);
    request.topics[0].partitions[0].metadata = long[1..].into();
    assert_eq!(s.commit_with_now(request), ErrorCode::None);
}

#[test]
fn a_commit_above_the_maximum_batch_size_is_refused() {
    let mut s = Scene::with(|settings| settings.batch_bytes_max = 500);
    let offsets: Vec<_> = (0..100).map(|p| ("t", p, 1)).collect();
    assert_eq!(s.commit_with_now(commit_request("", -1, &offsets)), ErrorCode::InvalidCommitOffsetSize);
    assert_eq!(s.committed(0), None);
    assert!(s.log.is_empty());
}

#[test]
fn all_offsets_of_a_group_can_be_listed() {
    let mut s = Scene::new();
    s.commit_with(commit_request("", -1, &[("t", 1, 11), ("s", 0, 12), ("t", 0, 13)]));
    let all = s.coordinator.committed_offsets(&"g".into());
    let all: Vec<_> = all.iter().map(|(topic, partition, c)| (&**topic, *partition, c.offset)).collect();
    assert_eq!(all, [("s", 0, 12), ("t", 0, 13), ("t", 1, 11)]);
    assert!(s.coordinator.committed_offsets(&"other".into()).is_empty());
}
