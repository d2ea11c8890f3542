//! ConsumerGroupHeartbeat, request by request: the responses, the errors, and what survives a restart.

use super::consumers::{Beat, Client, SESSION, id_of, partition_record};
use super::*;
use crate::config::resource::ResourceType;
use crate::group::consumer::heartbeat::ConsumerHeartbeat;
use crate::group::consumer::partitions::PartitionSet;
use crate::metadata::record;
use std::collections::BTreeSet;

#[test]
fn one_member_gets_everything_at_once() {
    let mut s = Scene::with_topics(&[("t", 3)]);
    let reply = s.beat_now(Beat::join("a")).unwrap();
    assert_eq!((reply.epoch, reply.interval_ms), (2, 5_000));
    assert_eq!(reply.assignment, Some(PartitionSet::from([(id_of("t"), BTreeSet::from([0, 1, 2]))])));
    assert_eq!(s.beat_now(Beat::at("a", 2)).unwrap().assignment, None, "an unchanged assignment is not sent");
    assert_eq!(s.consumer_state(), "Stable");
    let written = s.log.len();
    (0..10).for_each(|_| _ = s.beat_now(Beat::at("a", 2)));
    assert_eq!(s.log.len(), written, "a heartbeat that changes nothing writes nothing");
}

#[test]
fn a_second_member_waits_until_the_first_has_revoked() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    let mut clients = [Client::new("a"), Client::new("b")];
    clients[0].cycle(&mut s);
    clients[1].cycle(&mut s);
    assert_eq!(clients[1].count(), 0);
    assert_eq!(s.consumer_state(), "Reconciling");
    clients[1].cycle(&mut s);
    assert_eq!(clients[1].count(), 0, "the first has not been asked to revoke yet");
    clients[0].cycle(&mut s);
    assert_eq!(clients[0].count(), 2, "it must revoke two partitions");
    clients[1].cycle(&mut s);
    assert_eq!(clients[1].count(), 0, "the revocation is not acknowledged yet");
    s.settle(&mut clients);
    assert_eq!(clients.each_ref().map(Client::count), [2, 2]);
    assert_eq!(s.consumer_state(), "Stable");
}

#[test]
fn a_leaving_members_partitions_go_to_the_others() {
    let mut s = Scene::with_topics(&[("t", 5)]);
    let mut clients = s.settled(&["a", "b", "c"]);
    let gone = clients.remove(1);
    assert_eq!(s.beat_now(Beat::at(&gone.id, -1)).unwrap().epoch, -1);
    assert_eq!(s.beat_now(Beat::at(&gone.id, gone.epoch)), Err(ErrorCode::UnknownMemberId));
    s.settle(&mut clients);
    assert_eq!(clients.iter().map(Client::count).sum::<usize>(), 5);
    for client in clients {
        s.beat_now(Beat::at(&client.id, -1)).unwrap();
    }
    assert_eq!(s.consumer_state(), "Empty");
}

#[test]
fn a_member_is_fenced_after_its_session_timeout() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    let mut clients = s.settled(&["a", "b"]);
    s.wait(SESSION - 1);
    clients[0].cycle(&mut s);
    s.wait(1);
    assert_eq!(s.beat_now(clients[1].beat()), Err(ErrorCode::UnknownMemberId));
    clients.pop();
    s.settle(&mut clients);
    assert_eq!(clients[0].count(), 2);
}

#[test]
fn a_member_that_does_not_revoke_in_time_is_fenced() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    let mut first = Client::new("a");
    first.cycle(&mut s);
    let mut second = Client::new("b");
    second.cycle(&mut s);
    first.cycle(&mut s);
    for _ in 0..7 {
        assert_eq!(second.count(), 0);

        // It keeps sending heartbeats, but does not revoke.
        _ = s.beat_now(Beat::at("a", first.epoch));
        second.cycle(&mut s);
        s.wait(REBALANCE_MS as u64 / 6);
    }
    assert_eq!(s.beat_now(Beat::at("a", first.epoch)), Err(ErrorCode::UnknownMemberId));
    second.cycle(&mut s);
    assert_eq!(second.count(), 2);
}

#[test]
fn invalid_heartbeats_are_refused() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    let join = || Beat::join("a");
    let change = |change: fn(&mut ConsumerHeartbeat)| {
        let mut beat = join();
        change(&mut beat.0);
        beat
    };
    for (row, (beat, error)) in [
        (change(|b| b.group = "".into()), ErrorCode::InvalidRequest),
        (change(|b| b.member = "".into()), ErrorCode::InvalidRequest),
        (change(|b| b.instance = Some("".into())), ErrorCode::InvalidRequest),
        (change(|b| b.rack = Some(" ".into())), ErrorCode::InvalidRequest),
        (change(|b| b.rebalance_timeout_ms = -1), ErrorCode::InvalidRequest),
        (change(|b| b.owned = None), ErrorCode::InvalidRequest),
        (
            change(|b| b.owned = Some(PartitionSet::from([(id_of("t"), BTreeSet::from([0]))]))),
            ErrorCode::InvalidRequest,
        ),
        (change(|b| b.subscribed_topic_names = None), ErrorCode::InvalidRequest),
        (change(|b| b.epoch = -3), ErrorCode::InvalidRequest),
        (change(|b| b.epoch = -2), ErrorCode::InvalidRequest),
        (change(|b| b.assignor = Some("best".into())), ErrorCode::UnsupportedAssignor),
        (change(|b| b.regex = Some("(".into())), ErrorCode::InvalidRegularExpression),
        (change(|b| b.rack = Some("x".repeat(40_000).into())), ErrorCode::InvalidRequest),
        (change(|b| b.subscribed_topic_names = Some(vec!["x".repeat(1 << 20).into()])), ErrorCode::InvalidRequest),
        (Beat::at("a", 1), ErrorCode::GroupIdNotFound),
        (Beat::at("a", -1), ErrorCode::GroupIdNotFound),
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(s.beat_now(beat), Err(error), "row {row}");
    }
    assert_eq!(s.consumer_state(), "none", "none of them made a group");
    let mut old = join();
    old.0.version = 0;
    old.0.member = "".into();
    assert_eq!(s.beat_now(old).unwrap().member.as_str().len(), 22, "version 0 may ask for an id");
}

#[test]
pub(super) fn epochs_are_fenced() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    let clients = s.settled(&["a", "b"]);
    let current = clients[0].epoch;
    assert_eq!(s.beat_now(Beat::at("a", current + 1)), Err(ErrorCode::FencedMemberEpoch));
    assert_eq!(s.beat_now(Beat::at("a", current - 1)), Err(ErrorCode::FencedMemberEpoch));

    // It missed the response with the new epoch, which is accepted as long as it owns only assigned partitions.
    let missed = s.beat_now(Beat::at("a", current - 1).owns(&clients[0].owned)).unwrap();
    assert_eq!(missed.epoch, current);
    assert_eq!(s.beat_now(Beat::at("a", current - 1).owns(&clients[1].owned)), Err(ErrorCode::FencedMemberEpoch));
}

#[test]
fn a_rejoin_does_not_acknowledge_a_revocation() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    let mut clients = [Client::new("a"), Client::new("b")];
    clients[0].cycle(&mut s);
    clients[1].cycle(&mut s);
    clients[0].cycle(&mut s);

    // A delayed join from before its assignment, which reports no owned partitions.
    s.beat_now(Beat::join("a")).unwrap();
    clients[1].cycle(&mut s);
    assert_eq!(clients[1].count(), 0);
    s.settle(&mut clients);
    assert_eq!(clients[1].count(), 1);
}

#[test]
fn a_static_member_returns_to_its_assignment() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    let mut clients = [Client::new("a"), Client::new("b")];
    clients[0].instance = Some("i");
    s.settle(&mut clients);
    let assigned = clients[0].owned.clone();
    assert_eq!(s.beat_now(Beat::join("a2").instance("i")), Err(ErrorCode::UnreleasedInstanceId));
    assert_eq!(s.beat_now(Beat::at("a", -2).instance("i")).unwrap().epoch, -2);
    s.restart();
    let epoch = clients[1].epoch;
    let back = s.beat_now(Beat::join("a2").instance("i")).unwrap();
    assert_eq!(back.assignment, Some(assigned));
    assert_eq!(s.beat_now(Beat::at("a", 2).instance("i")), Err(ErrorCode::FencedInstanceId));
    assert_eq!(s.beat_now(Beat::at("z", 2).instance("none")), Err(ErrorCode::UnknownMemberId));
    clients[1].cycle(&mut s);
    assert_eq!(clients[1].epoch, epoch, "the other member is not affected");
}

#[test]
fn a_member_cannot_take_over_the_instance_id_of_another() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    let mut clients = [Client::new("a"), Client::new("b")];
    clients[0].instance = Some("i");
    s.settle(&mut clients);
    assert_eq!(s.beat_now(Beat::at("a", -2).instance("i")).unwrap().epoch, -2);
    let written = s.log.len();
    assert_eq!(s.beat_now(Beat::join("b").instance("i")), Err(ErrorCode::InvalidRequest));
    assert_eq!(s.log.len(), written, "a refused join changes nothing");

    // Both assignments are intact.
    let back = s.beat_now(Beat::join("a2").instance("i")).unwrap();
    assert_eq!(back.assignment, Some(clients[0].owned.clone()));
    assert!(!clients[1].cycle(&mut s), "the other member is not affected");
}

#[test]
fn a_static_member_may_come_back_under_its_own_id() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    let mut clients = [Client::new("a"), Client::new("b")];
    clients[0].instance = Some("i");
    clients[0].cycle(&mut s);
    assert_eq!(s.beat_now(Beat::at("a", -2).instance("i")).unwrap().epoch, -2);
    clients[1].cycle(&mut s);

    // Its target has shrunk, but it owns nothing, so it has nothing to revoke.
    let back = s.beat_now(Beat::join("a").instance("i")).unwrap();
    assert_eq!((back.epoch, back.assignment.map(|all| all[&id_of("t")].len())), (3, Some(2)));
    clients[1].cycle(&mut s);
    assert_eq!(clients[1].count(), 2);
}

#[test]
fn a_group_is_listed_by_type_and_state() {
    let mut s = Scene::with_topics(&[("t", 1)]);
    s.beat_now(Beat::join("a")).unwrap();
    s.restart();
    let list = |states: &[&str], types: &[&str]| {
        let listed = s.coordinator.list(states, types).unwrap();
        listed.iter().map(|g| format!("{} {} {}", g.protocol_type, g.group_type, g.state)).collect::<Vec<_>>()
    };
    assert_eq!(list(&[], &[]), ["consumer consumer Stable"]);
    assert_eq!(list(&["stable"], &["Consumer"]).len(), 1);
    assert!(list(&["Empty"], &[]).is_empty() && list(&[], &["classic"]).is_empty());
}

#[test]
fn a_static_member_that_does_not_come_back_is_fenced() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    let mut clients = [Client::new("a")];
    clients[0].instance = Some("i");
    s.settle(&mut clients);
    s.beat_now(Beat::at("a", -2).instance("i")).unwrap();
    s.wait(SESSION);
    assert_eq!(s.consumer_state(), "Empty");
    assert!(s.beat_now(Beat::join("a2").instance("i")).is_ok());
}

#[test]
fn patterns_follow_the_topics() {
    let mut s = Scene::with_topics(&[("logs-a", 1), ("other", 1)]);
    let reply = s.beat_now(Beat::join("a").names(&[]).regex("logs-.*")).unwrap();
    assert_eq!(reply.assignment.unwrap().keys().copied().collect::<Vec<_>>(), [id_of("logs-a")]);
    s.add_topic("logs-b", 2);
    s.wait(1_000);
    let reply = s.beat_now(Beat::at("a", reply.epoch)).unwrap();
    assert_eq!(reply.assignment.map(|all| all.len()), Some(2));
    s.restart();
    let reply = s.beat_now(Beat::at("a", reply.epoch).regex("other")).unwrap();
    let changed = reply.clone();
    assert_eq!(changed.assignment.unwrap().len(), 0, "the revocation comes first");
    let reply = s.beat_now(Beat::at("a", reply.epoch).owns(&PartitionSet::new())).unwrap();
    assert_eq!(reply.assignment.unwrap().keys().copied().collect::<Vec<_>>(), [id_of("other")]);
    let reply = s.beat_now(Beat::at("a", reply.epoch).regex("")).unwrap();
    assert_eq!(reply.assignment.map(|all| all.len()), Some(0));
}

#[test]
fn an_expanded_or_deleted_topic_is_reassigned() {
    let mut s = Scene::with_topics(&[("t", 1)]);
    let mut clients = s.settled(&["a"]);
    s.change_topics(&[partition_record("t", 1)]);
    s.settle(&mut clients);
    assert_eq!(clients[0].count(), 2);
    s.change_topics(&[record::remove_topic(id_of("t"))]);
    s.settle(&mut clients);
    assert_eq!(clients[0].count(), 0);
    let epoch = clients[0].epoch;
    s.add_topic("other", 1);
    s.settle(&mut clients);
    assert_eq!(clients[0].epoch, epoch, "that one is of no interest");
}

#[test]
fn the_assignor_is_voted_for() {
    let mut s = Scene::with_topics(&[("t", 4), ("u", 4)]);
    let beat = |id: &str| Beat::join(id).names(&["t", "u"]);
    s.beat_now(beat("a").assignor("range")).unwrap();
    let described = |s: &Scene| s.coordinator.describe_consumer(&"g".into()).unwrap().unwrap().assignor;
    assert_eq!(described(&s), "range");
    s.beat_now(beat("b").assignor("uniform")).unwrap();
    s.beat_now(beat("c").assignor("uniform")).unwrap();
    assert_eq!(described(&s), "uniform");
}

#[test]
fn a_static_member_that_returns_with_another_assignor_causes_a_new_assignment() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    let epoch = |s: &Scene| s.coordinator.describe_consumer(&"g".into()).unwrap().unwrap().assignment_epoch;
    s.beat_now(Beat::join("a").instance("i")).unwrap();
    let first = epoch(&s);
    for (old, new, assignor, bumps) in [("a", "b", "uniform", 0), ("b", "c", "range", 1)] {
        s.beat_now(Beat::at(old, -2).instance("i")).unwrap();
        s.beat_now(Beat::join(new).instance("i").assignor(assignor)).unwrap();
        assert_eq!(epoch(&s), first + bumps, "{assignor}");
    }
}

#[test]
pub(super) fn commits_need_the_epoch_in_which_the_partition_was_assigned() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    s.settled(&["a"]);
    let mut commit = commit_request("a", 2, &[("t", 0, 5)]);
    commit.version = 9;
    let commit_error = |s: &mut Scene, commit: &CommitRequest| s.commit_with_now(commit.clone());
    assert_eq!(commit_error(&mut s, &commit), ErrorCode::None);
    s.add_topic("u", 1);
    s.beat_now(Beat::at("a", 2).names(&["t", "u"])).unwrap();
    assert_eq!(commit_error(&mut s, &commit), ErrorCode::None, "it has had it since then");
    commit.topics[0].name = "u".into();
    assert_eq!(commit_error(&mut s, &commit), ErrorCode::StaleMemberEpoch, "this one it has had since epoch 3");
    commit.generation = 9;
    assert_eq!(commit_error(&mut s, &commit), ErrorCode::StaleMemberEpoch);
    commit.member = "z".into();
    assert_eq!(commit_error(&mut s, &commit), ErrorCode::UnknownMemberId);
    commit.group = "nobody".into();
    assert_eq!(commit_error(&mut s, &commit), ErrorCode::GroupIdNotFound);
    let mut old = commit_request("a", 3, &[("t", 0, 5)]);
    old.version = 8;
    assert_eq!(commit_error(&mut s, &old), ErrorCode::UnsupportedVersion);
    let reader = |epoch| s.coordinator.check_fetch(&"g".into(), Some(("a".into(), epoch)));
    assert_eq!((reader(3), reader(2)), (Ok(()), Err(ErrorCode::StaleMemberEpoch)));
}

#[test]
fn responses_wait_until_their_records_are_durable() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    s.disk(Disk::Stalled);
    let join = s.beat(Beat::join("a"));
    assert!(s.is_waiting(join));

    // It retries on another connection. That response depends on the same records, so it waits too.
    let again = s.beat(Beat::join("a"));
    assert!(s.is_waiting(again));
    s.disk(Disk::Fine);
    assert_eq!(s.beat_reply(join).unwrap().epoch, 2);
    assert_eq!(s.beat_reply(again).unwrap().epoch, 2);
}

#[test]
fn the_group_is_rewritten_after_a_failed_append() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    let mut clients = s.settled(&["a"]);
    s.disk(Disk::Failing(ErrorCode::KafkaStorageError));
    assert_eq!(s.beat_now(Beat::join("b")), Err(ErrorCode::NotCoordinator));
    s.disk(Disk::Fine);
    clients[0].cycle(&mut s);
    s.restart();
    let mut both = [clients[0].clone(), Client::new("b")];
    s.settle(&mut both);
    assert_eq!(both.each_ref().map(Client::count), [1, 1]);
}

#[test]
fn a_response_fails_if_an_earlier_append_that_it_builds_on_has_failed() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    s.settled(&["a"]);
    s.disk(Disk::Stalled);
    let (first, second) = (s.beat(Beat::join("b")), s.beat(Beat::join("c")));
    let (token, _) = s.waiting.pop_front().unwrap();
    s.coordinator.appended(s.now, token, Err(ErrorCode::KafkaStorageError));
    s.disk(Disk::Fine);
    assert_eq!(s.beat_reply(first), Err(ErrorCode::NotCoordinator));
    assert_eq!(
        s.beat_reply(second),
        Err(ErrorCode::NotCoordinator),
        "its group epoch counts the member that the log lacks"
    );
    s.beat_now(Beat::join("c")).unwrap();
}

#[test]
fn a_member_is_asked_to_report_again_if_it_must_revoke_a_partition_that_it_never_received() {
    let mut s = Scene::with_topics(&[("t", 1), ("u", 1)]);
    let [a] = <[Client; 1]>::try_from(s.settled(&["a"])).unwrap();
    let lost = s.beat_now(a.beat().names(&["t", "u"])).unwrap();
    assert!(lost.epoch > a.epoch);

    let retried = s.beat_now(a.beat().names(&["t"])).unwrap();
    assert_eq!((retried.epoch, retried.assignment.as_ref()), (lost.epoch, Some(&a.owned)));
    assert_eq!(s.consumer_state(), "Reconciling");

    // Its assignment has not changed, so Kafka's client omits it until it gets an error.
    assert_eq!(s.beat_now(Beat::at("a", retried.epoch)), Err(ErrorCode::CoordinatorLoadInProgress));
    s.beat_now(Beat::at("a", retried.epoch).owns(&a.owned)).unwrap();
    assert_eq!(s.consumer_state(), "Stable");
}

#[test]
fn a_restart_keeps_members_and_their_assignments() {
    let mut s = Scene::with_topics(&[("t", 5)]);
    let mut clients = vec![Client::new("a"), Client::new("b"), Client::new("c")];
    clients[0].instance = Some("i");
    s.settle(&mut clients);
    let before = clients.iter().map(|c| (c.epoch, c.owned.clone())).collect::<Vec<_>>();
    s.restart();
    assert_eq!(s.consumer_state(), "Stable");
    s.settle(&mut clients);
    assert_eq!(clients.iter().map(|c| (c.epoch, c.owned.clone())).collect::<Vec<_>>(), before);
    s.wait(SESSION);
    assert_eq!(s.consumer_state(), "Empty", "sessions run after a restart");
    s.restart();
    assert_eq!(s.consumer_state(), "Empty");
}

#[test]
fn only_an_empty_consumer_group_can_be_deleted() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    s.beat_now(Beat::join("a")).unwrap();
    assert_eq!(s.delete_now(), ErrorCode::NonEmptyGroup);
    s.beat_now(Beat::at("a", -1)).unwrap();
    assert_eq!(s.delete_now(), ErrorCode::None);
    s.restart();
    assert_eq!((s.consumer_state(), s.state()), ("none", "Dead"));
}

#[test]
fn a_full_consumer_group_refuses_new_members() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    s.coordinator.cx.settings.consumer.members_max = 1;
    s.beat_now(Beat::join("a")).unwrap();
    assert_eq!(s.beat_now(Beat::join("b")), Err(ErrorCode::GroupMaxSizeReached));
    assert!(s.beat_now(Beat::join("a")).is_ok(), "a current member may rejoin");
}

#[test]
fn changes_are_collected_for_the_assignment_interval() {
    let mut s = Scene::with_topics(&[("t", 3)]);
    s.set_assignment_interval(1_000);
    assert_eq!(s.beat_now(Beat::join("a")).unwrap().assignment.unwrap().len(), 1);
    assert_eq!(s.beat_now(Beat::join("b")).unwrap().epoch, 2, "there is no newer target yet");
    assert_eq!(s.beat_now(Beat::join("c")).unwrap().epoch, 2);
    assert_eq!(s.consumer_state(), "Assigning");
    s.wait(1_000);
    assert_eq!(s.consumer_state(), "Reconciling");
    assert_eq!(s.beat_now(Beat::at("b", 2)).unwrap().epoch, 4);
}

#[test]
fn group_configs_override_the_broker_within_its_bounds() {
    let mut s = Scene::new();
    let keys = ["consumer.session.timeout.ms", "consumer.heartbeat.interval.ms", "consumer.assignment.interval.ms"];
    for (key, value) in keys.into_iter().zip(["50000", "1"]) {
        s.change_topics(&[record::config(ResourceType::Group, "g", key, Some(value))]);
    }
    assert_eq!(keys.map(|key| s.coordinator.cx.group_config_u64(&"g".into(), key)), [50_000, 5_000, 1_000]);
}

#[test]
fn a_leave_whose_append_failed_survives_a_restart() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    let mut clients = s.settled(&["a", "b"]);
    s.disk(Disk::Failing(ErrorCode::KafkaStorageError));
    assert_eq!(s.beat_now(Beat::at("b", -1)), Err(ErrorCode::NotCoordinator));
    s.disk(Disk::Fine);
    s.settle(&mut clients[..1]);
    assert_eq!(clients[0].count(), 2);
    s.restart();
    assert_eq!(s.beat_now(Beat::at("b", clients[1].epoch)), Err(ErrorCode::UnknownMemberId));
    s.settle(&mut clients[..1]);
    assert_eq!(clients[0].count(), 2);
}

#[test]
fn an_administrator_removes_members_by_instance_or_member_id() {
    for identity in [("", Some("i")), ("a", Some("i")), ("a", None)] {
        let mut s = Scene::with_topics(&[("t", 2)]);
        let first = s.beat_now(Beat::join("a").instance("i")).unwrap();
        let wrong = s.leave(&[("other", Some("i")), ("", Some("other"))]);
        assert_eq!(wrong, Ok(vec![Err(ErrorCode::FencedInstanceId), Err(ErrorCode::UnknownMemberId)]));

        assert_eq!(s.leave(&[identity]), Ok(vec![Ok(())]));
        s.restart();
        assert_eq!(s.consumer_state(), "Empty");
        assert_eq!(s.beat_now(Beat::join("b").instance("i")).unwrap().assignment, first.assignment);
    }
}

#[test]
fn a_member_without_topics_stays_in_the_initial_epoch_until_one_matches() {
    let mut s = Scene::with_topics(&[]);
    assert_eq!(s.beat_now(Beat::join("a").names(&[]).regex("t.*")).unwrap().epoch, 1);
    s.restart();
    assert_eq!(s.beat_now(Beat::at("a", 1)).unwrap().epoch, 1);

    s.add_topic("t", 1);
    s.wait(1_000);
    let reply = s.beat_now(Beat::at("a", 1)).unwrap();
    assert_eq!((reply.epoch, reply.assignment.unwrap().len()), (2, 1));
}

#[test]
fn a_pattern_gets_partitions_of_a_topic_that_another_member_saw_first() {
    let mut s = Scene::with_topics(&[]);
    s.wait(1_000);
    let mut clients = [Client::new("a"), Client::new("b")];
    clients[1].apply(&s.beat_now(Beat::join("b").names(&[]).regex("t.*")).unwrap());
    s.add_topic("other", 1);
    s.settle(&mut clients);

    // Patterns have just been matched, so only the subscription by name sees the topic at once.
    s.add_topic("t", 2);
    s.settle(&mut clients);
    assert_eq!(clients.each_ref().map(Client::count), [2, 0]);
    s.wait(1_000);
    s.settle(&mut clients);
    assert_eq!(clients.each_ref().map(Client::count), [1, 1]);
}

#[test]
fn the_brokers_assignment_interval_is_dynamic() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    s.set_assignment_interval(3_000);
    s.beat_now(Beat::join("a")).unwrap();
    s.beat_now(Beat::join("b")).unwrap();
    s.wait(2_999);
    assert_eq!(s.consumer_state(), "Assigning");
    s.wait(1);
    assert_eq!(s.consumer_state(), "Reconciling");
}

#[test]
fn a_dynamic_assignment_interval_is_bounded_for_every_group_type() {
    let mut s = Scene::new();
    for group_type in ["consumer", "share", "streams"] {
        let key = format!("{group_type}.assignment.interval.ms");
        s.change_topics(&[record::config(ResourceType::Broker, "", &format!("group.{key}"), Some("99999"))]);
        assert_eq!(s.coordinator.cx.group_config_u64(&"g".into(), &key), 15_000, "{key}");
    }
}
