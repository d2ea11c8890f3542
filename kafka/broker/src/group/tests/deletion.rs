//! Deletion of groups and offsets: on request, with their topic, and by expiry (KIP-211, 496). A bug here makes
//! consumers start from the beginning, or lets offsets outlive their topic.

use super::*;
use crate::group::delete::{OffsetDeleteReply, OffsetDeleteTopic};

const WEEK_MS: u64 = 7 * DAY_MS;

impl Scene {
    fn delete(&mut self) -> RequestTicket {
        self.submit(|coordinator, now, ticket| coordinator.delete_group(now, ticket, &"g".into()))
    }

    #[track_caller]
    fn deleted(&mut self, ticket: RequestTicket) -> ErrorCode {
        match self.replies.remove(&ticket) {
            Some(Reply::Deleted(error)) => error,
            other => panic!("expected a response to DeleteGroups, got {other:?}"),
        }
    }

    #[track_caller]
    pub(super) fn delete_now(&mut self) -> ErrorCode {
        let ticket = self.delete();
        self.deleted(ticket)
    }

    #[track_caller]
    fn delete_offset(&mut self, topic: &str, partition: i32) -> OffsetDeleteReply {
        let topics = vec![OffsetDeleteTopic { name: topic.into(), partitions: vec![(partition, ErrorCode::None)] }];
        let ticket =
            self.submit(|coordinator, now, ticket| coordinator.delete_offsets(now, ticket, &"g".into(), topics));
        match self.replies.remove(&ticket) {
            Some(Reply::OffsetsDeleted(reply)) => reply,
            other => panic!("expected a response to OffsetDelete, got {other:?}"),
        }
    }
}

#[test]
fn an_empty_group_is_deleted_durably_with_its_offsets() {
    let mut s = Scene::new();
    s.commit("", -1, 5);
    assert_eq!((s.delete_now(), s.state()), (ErrorCode::None, "Dead"));
    s.restart();
    assert_eq!((s.state(), s.committed(0)), ("Dead", None));
    assert_eq!(s.delete_now(), ErrorCode::GroupIdNotFound);
}

#[test]
fn a_group_with_members_is_not_deleted() {
    let mut s = Scene::new();
    s.stable(1);
    assert_eq!(s.delete_now(), ErrorCode::NonEmptyGroup);
}

#[test]
fn a_deletion_that_cannot_be_stored_brings_the_group_back() {
    let mut s = Scene::new();
    s.commit("", -1, 5);
    s.disk(Disk::Stalled);
    let ticket = s.delete();
    let commit = s.commit("", -1, 6);
    s.disk(Disk::Failing(ErrorCode::KafkaStorageError));
    assert_eq!(s.deleted(ticket), ErrorCode::NotCoordinator);
    assert_eq!(s.committed_as(commit), ErrorCode::NotCoordinator);
    assert_eq!(s.committed(0), Some(5));
}

#[test]
fn a_deletion_also_covers_offsets_that_are_being_written() {
    let mut s = Scene::new();
    s.commit_with(commit_request("", -1, &[("t", 1, 1)]));
    s.disk(Disk::Stalled);
    let commit = s.commit("", -1, 5);
    let delete = s.delete();
    s.disk(Disk::Fine);
    assert_eq!((s.committed_as(commit), s.deleted(delete)), (ErrorCode::None, ErrorCode::None));
    s.restart();
    assert_eq!((s.committed(0), s.committed(1), s.state()), (None, None, "Dead"));
}

#[test]
fn offsets_of_unsubscribed_topics_can_be_deleted() {
    let mut s = Scene::new();
    s.commit_with(commit_request("", -1, &[("t", 0, 1), ("u", 0, 2)]));
    s.stable(1);
    assert_eq!(s.delete_offset("t", 0).topics[0].partitions, [(0, ErrorCode::GroupSubscribedToTopic)]);
    assert_eq!(s.delete_offset("u", 0).topics[0].partitions, [(0, ErrorCode::None)]);
    assert_eq!(s.delete_offset("never", 0).topics[0].partitions, [(0, ErrorCode::None)]);
    let all = s.coordinator.committed_offsets(&"g".into());
    assert_eq!(all.len(), 1);
}

#[test]
fn offset_delete_needs_a_group_with_known_subscriptions() {
    let mut s = Scene::new();
    assert_eq!(s.delete_offset("t", 0).error, ErrorCode::GroupIdNotFound);
    s.enter(Join::new().protocol_type("connect"));
    assert_eq!(s.delete_offset("t", 0).error, ErrorCode::NonEmptyGroup);
}

#[test]
fn deleting_a_topic_deletes_its_offsets() {
    let mut s = Scene::new();
    s.commit_with(commit_request("", -1, &[("t", 0, 1), ("t", 1, 1), ("u", 0, 2)]));
    s.coordinator.on_topic_deleted(s.now, "t");
    s.pump();
    s.restart();
    assert_eq!(s.coordinator.committed_offsets(&"g".into()).len(), 1);
}

#[test]
fn offsets_of_a_simple_group_expire_a_week_after_the_last_commit() {
    let mut s = Scene::new();
    s.commit("", -1, 1);
    s.wait(WEEK_MS - DAY_MS);
    s.commit_with(commit_request("", -1, &[("t", 1, 2)]));
    s.wait(2 * DAY_MS);
    assert_eq!((s.committed(0), s.committed(1)), (None, Some(2)));
    s.wait(WEEK_MS);
    assert_eq!(s.state(), "Dead");
    s.restart();
    assert_eq!(s.state(), "Dead");
}

#[test]
fn offsets_of_a_group_expire_a_week_after_its_last_member_left() {
    let mut s = Scene::new();
    let ids = s.stable(1);
    s.commit(&ids[0], 1, 1);
    for _ in 0..(2 * WEEK_MS / 9_000) {
        s.wait(9_000);
        s.heartbeat(&ids[0], 1).unwrap();
    }
    assert_eq!(s.committed(0), Some(1));
    s.leave(&[(&ids[0], None)]).unwrap().remove(0).unwrap();
    s.wait(WEEK_MS - DAY_MS);
    assert_eq!(s.committed(0), Some(1));
    s.wait(2 * DAY_MS);
    assert_eq!((s.committed(0), s.state()), (None, "Dead"));
}

#[test]
fn a_stable_consumer_group_loses_old_offsets_of_topics_it_no_longer_reads() {
    let mut s = Scene::new();
    let ids = s.stable(1);
    s.commit_with(commit_request(&ids[0], 1, &[("t", 0, 1), ("u", 0, 2)]));
    for _ in 0..(8 * DAY_MS / 9_000) {
        s.wait(9_000);
        s.heartbeat(&ids[0], 1).unwrap();
    }
    let all = s.coordinator.committed_offsets(&"g".into());
    assert_eq!(all.iter().map(|(t, ..)| &**t).collect::<Vec<_>>(), ["t"]);
}

#[test]
fn a_commit_can_override_the_retention() {
    let mut s = Scene::new();
    let mut request = commit_request("", -1, &[("t", 0, 1)]);
    request.retention_ms = Some(DAY_MS as i64);
    s.commit_with(request);
    s.restart();
    s.wait(DAY_MS - 1);
    assert_eq!(s.committed(0), Some(1));
    s.wait(3_600_000);
    assert_eq!(s.committed(0), None);
}

#[test]
fn an_unused_group_expires() {
    let mut s = Scene::new();
    s.join(Join::new());
    assert_eq!(s.state(), "Empty");
    s.wait(2 * 600_000);
    assert_eq!(s.state(), "Dead");
}

/// Settings with which a hundred tombstones take several batches.
fn small_batches() -> Scene {
    Scene::with(|settings| settings.batch_bytes_max = 500)
}

fn commit_many(s: &mut Scene, topic: &str, count: i32) {
    for partition in 0..count {
        s.commit_with(commit_request("", -1, &[(topic, partition, 1)]));
    }
}

#[test]
fn a_group_deletion_can_span_several_batches() {
    let mut s = small_batches();
    commit_many(&mut s, "t", 100);
    assert_eq!(s.delete_now(), ErrorCode::None);
    s.restart();
    assert_eq!((s.state(), s.coordinator.committed_offsets(&"g".into()).len()), ("Dead", 0));
}

#[test]
fn a_partly_failed_deletion_restores_the_remaining_offsets() {
    let mut s = small_batches();
    commit_many(&mut s, "t", 100);
    s.disk(Disk::Stalled);
    let ticket = s.delete();

    // The first batch fails, and the others succeed.
    let (token, records) = s.waiting.pop_front().unwrap();
    s.coordinator.appended(s.now, token, Err(ErrorCode::KafkaStorageError));
    s.disk(Disk::Fine);
    assert_eq!(s.deleted(ticket), ErrorCode::CoordinatorNotAvailable);
    let left = s.coordinator.committed_offsets(&"g".into());
    assert_eq!(left.len(), records.len());
    s.restart();
    assert_eq!(s.coordinator.committed_offsets(&"g".into()), left);
    assert_eq!(s.delete_now(), ErrorCode::None);
}

#[test]
fn the_tombstones_of_a_deleted_topic_can_span_several_batches() {
    let mut s = small_batches();
    commit_many(&mut s, "t", 100);
    commit_many(&mut s, "u", 1);
    s.coordinator.on_topic_deleted(s.now, "t");
    s.pump();
    s.restart();
    assert_eq!(s.coordinator.committed_offsets(&"g".into()).len(), 1);
}

#[test]
fn expiry_can_span_several_batches() {
    let mut s = small_batches();
    commit_many(&mut s, "t", 100);
    s.wait(WEEK_MS - DAY_MS);
    commit_many(&mut s, "u", 1);
    s.wait(2 * DAY_MS);
    assert_eq!(s.coordinator.committed_offsets(&"g".into()).len(), 1);
    s.wait(WEEK_MS);
    assert_eq!(s.state(), "Dead");
}

#[test]
fn a_group_whose_deletion_fails_with_its_partition_does_not_come_back() {
    let mut s = Scene::new();
    s.commit("", -1, 5);
    s.disk(Disk::Stalled);
    let ticket = s.delete();
    s.coordinator.unload(s.now, 0);
    s.disk(Disk::Failing(ErrorCode::NotLeaderOrFollower));
    assert_eq!(s.deleted(ticket), ErrorCode::NotCoordinator);
    s.coordinator.begin_load(0);
    s.coordinator.finish_load(s.now, 0);
    assert_eq!(s.committed(0), None, "the reloaded log does not have the offset");
}
