//! Heartbeats: how tasks move, which members are fenced, and what the responses contain.

use super::*;
use crate::group::tests::consumers::{SESSION, id_of};

#[test]
fn an_active_task_moves_only_after_its_revocation() {
    let mut scene = Scene::for_streams(2);
    let ([mut a], mut b) = (scene.converge([Thread::new("a")]), Thread::new("b"));
    assert_eq!((a.epoch, a.partitions(Role::Active)), (2, vec![0, 1]));

    b.beat(&mut scene);
    a.beat(&mut scene);
    b.beat(&mut scene);
    assert_eq!((a.epoch, a.owned.len(), b.epoch, b.owned.len()), (2, 1, 3, 0));
    assert_eq!(scene.streams_group().state, "Reconciling");

    a.beat(&mut scene);
    b.beat(&mut scene);
    assert_eq!((a.epoch, b.partitions(Role::Active)), (3, vec![1]));

    let records = scene.log.len();
    assert_eq!((a.beat(&mut scene).tasks, b.beat(&mut scene).tasks), (None, None));
    assert_eq!(scene.log.len(), records, "a stable group writes nothing");
}

#[test]
fn a_task_changes_its_role_in_place() {
    let mut scene = Scene::for_streams(2);
    scene.set_streams("num.standby.replicas", "1");
    let ([mut a], mut b) = (scene.converge([Thread::new("a")]), Thread::new("b"));
    b.beat(&mut scene);
    a.beat(&mut scene);
    assert_eq!(a.partitions(Role::Standby), [1]);

    let [mut a, b] = scene.converge([a, b]);
    scene.streams(b.at_epoch(-1)).unwrap();
    a.beat(&mut scene);
    assert_eq!(a.partitions(Role::Active), [0, 1]);
}

#[test]
fn a_version_0_client_revokes_a_standby_before_its_promotion() {
    let mut scene = Scene::for_streams(2);
    scene.set_streams("num.standby.replicas", "1");
    let [mut a, b] = scene.converge([Thread { is_legacy: true, ..Thread::new("a") }, Thread::new("b")]);
    scene.streams(b.at_epoch(-1)).unwrap();

    for active in [vec![0], vec![0], vec![0, 1]] {
        a.beat(&mut scene);
        assert_eq!((a.partitions(Role::Active), a.partitions(Role::Standby)), (active, vec![]));
    }
}

#[test]
fn a_lost_assignment_is_repeated_and_other_epochs_are_fenced() {
    let mut scene = Scene::for_streams(2);
    let [mut a, b] = scene.converge(["a", "b"].map(Thread::new));
    scene.streams(b.at_epoch(-1)).unwrap();
    scene.streams(a.request()).unwrap();

    a.has_reported = false;
    assert_eq!(scene.streams(a.at_epoch(a.epoch - 1)), Err(ErrorCode::FencedMemberEpoch));
    assert_eq!(scene.streams(a.at_epoch(a.epoch + 2)), Err(ErrorCode::FencedMemberEpoch));
    assert_eq!(scene.streams(b.request()), Err(ErrorCode::UnknownMemberId));
    a.beat(&mut scene);
    assert_eq!(a.partitions(Role::Active), [0, 1]);

    a.owned.insert(task(2), Role::Active);
    assert_eq!(scene.streams(a.request()), Err(ErrorCode::InvalidRequest));
}

#[test]
fn members_that_do_not_revoke_or_fall_silent_are_removed_also_after_a_restart() {
    let mut scene = Scene::for_streams(2);
    let ([a], mut b) = (scene.converge([Thread::new("a")]), Thread::new("b"));
    for _ in 0..2 {
        b.beat(&mut scene);
        if scene.streams(a.request()).unwrap().tasks.is_some() {
            scene.restart();
        }
        scene.wait(REBALANCE_MS as u64 / 2);
    }
    b.beat(&mut scene);
    assert_eq!(b.partitions(Role::Active), [0, 1]);

    scene.restart();
    scene.wait(SESSION);
    assert_eq!(scene.streams_group().state, "Empty");
}

#[test]
fn assignments_wait_for_the_initial_delay_and_the_interval() {
    let mut scene = Scene::with_topics(&[("t", 2), ("log", 2)]);
    let [mut a, mut b] = ["a", "b"].map(Thread::new);
    for (thread, delay_ms) in [(&mut a, 3_000), (&mut b, 1_000)] {
        assert_eq!(codes(&thread.beat(&mut scene)), [StatusCode::AssignmentDelayed]);
        scene.wait(delay_ms - 1);
        assert_eq!(scene.streams_group().state, "Assigning");
        scene.wait(1);
        assert_eq!(scene.streams_group().state, "Reconciling");
        assert_eq!(codes(&thread.beat(&mut scene)), []);
    }
}

#[test]
fn a_static_member_restarts_without_a_rebalance() {
    let mut scene = Scene::for_streams(2);
    let instance = |id| Thread { instance: Some("i"), ..Thread::new(id) };
    let [old, _] = scene.converge([instance("a1"), Thread::new("b")]);
    let mut new = instance("a2");
    assert_eq!(scene.streams(new.request()), Err(ErrorCode::UnreleasedInstanceId));

    assert_eq!(scene.streams(old.at_epoch(-2)).unwrap().epoch, -2);
    assert_eq!(scene.streams(instance("b").request()), Err(ErrorCode::InvalidRequest));
    scene.restart();
    new.beat(&mut scene);
    assert_eq!((new.epoch, &new.owned), (old.epoch, &old.owned));

    scene.restart();
    assert_eq!(scene.streams(old.request()), Err(ErrorCode::FencedInstanceId));
    assert_eq!((scene.streams_group().state, scene.streams_group().members.len()), ("Stable", 2));
}

#[test]
fn members_learn_of_endpoints_with_their_next_heartbeat() {
    let served = |reply: StreamsReply| -> Option<Vec<(u16, usize)>> {
        Some(reply.directory?.iter().map(|(at, it)| (at.port, it.active.get("t").map_or(0, BTreeSet::len))).collect())
    };
    let at = |id, port| Thread { port: Some(port), ..Thread::new(id) };
    let mut scene = Scene::for_streams(2);
    let [mut a, _] = scene.converge([at("a1", 1), at("a2", 1)]);
    assert_eq!(served(a.beat(&mut scene)), None);

    let mut b = at("b", 2);
    b.beat(&mut scene);
    assert_eq!(served(a.beat(&mut scene)), Some(vec![(1, 2), (2, 0)]));
    scene.streams(b.at_epoch(-1)).unwrap();
    assert_eq!(served(a.beat(&mut scene)), Some(vec![(1, 2)]));

    // A new coordinator restarts the endpoint epoch, and may reach the one that a member has.
    for _ in 0..2 {
        scene.restart();
        assert_eq!(served(a.beat(&mut scene)), Some(vec![(1, 2)]));
    }
}

#[test]
fn a_shutdown_request_holds_until_the_group_is_empty() {
    let mut scene = Scene::for_streams(2);
    let [mut a, b] = scene.converge(["a", "b"].map(Thread::new));
    scene.streams(Request { shutdown_application: true, ..b.at_epoch(-1) }).unwrap();
    assert_eq!(codes(&a.beat(&mut scene)), [StatusCode::ShutdownApplication]);

    scene.streams(a.at_epoch(-1)).unwrap();
    assert_eq!(codes(&Thread::new("c").beat(&mut scene)), []);
}

#[test]
fn group_configs_apply_to_a_running_group() {
    let mut scene = Scene::for_streams(2);
    let threads = scene.converge(["a", "b"].map(Thread::new));
    scene.set_streams("num.standby.replicas", "1");
    scene.set_streams("heartbeat.interval.ms", "99999");
    let [mut a, _] = scene.converge(threads);
    assert_eq!(a.partitions(Role::Standby), [1]);
    assert_eq!(a.beat(&mut scene).config.unwrap().heartbeat_interval_ms, 15_000);

    scene.set_streams("rack.aware.assignment.tags", "zone");
    assert_eq!(codes(&a.beat(&mut scene)), [StatusCode::MissingClientTags]);
    let client_tags = Some(vec![wire::KeyValue { key: "zone".into(), value: "1".into() }]);
    assert_eq!(codes(&scene.streams(Request { client_tags, ..a.request() }).unwrap()), []);
}

#[test]
fn tasks_follow_a_deleted_and_recreated_source_topic() {
    let mut scene = Scene::for_streams(2);
    let [mut a] = scene.converge([Thread::new("a")]);
    scene.change_topics(&[record::remove_topic(id_of("t"))]);
    assert_eq!(codes(&a.beat(&mut scene)), [StatusCode::MissingSourceTopics]);
    assert!(a.owned.is_empty());
    for name in ["NotReady", "not_ready"] {
        assert_eq!(scene.coordinator.list(&[name], &["Streams"]).unwrap().len(), 1);
    }

    scene.add_topic("t", 2);
    assert_eq!(scene.converge([a])[0].owned.len(), 2);
}
