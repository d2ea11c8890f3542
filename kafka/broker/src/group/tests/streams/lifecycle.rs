//! Offsets, loading, conversion, expiry and deletion.

use super::*;
use crate::group::delete::OffsetDeleteTopic;
use crate::group::tests::consumers::Beat;

fn commit(scene: &mut Scene, member: &str, epoch: i32, partition: i32) -> ErrorCode {
    scene.commit_with_now(CommitRequest { version: 9, ..commit_request(member, epoch, &[("t", partition, 7)]) })
}

fn listed(scene: &Scene) -> Vec<(&'static str, &'static str)> {
    scene.coordinator.list(&[], &[]).unwrap().iter().map(|it| (it.group_type, it.state)).collect()
}

#[test]
fn an_old_epoch_commits_only_tasks_that_were_held_since() {
    let mut scene = Scene::for_streams(2);
    let [a, b] = scene.converge(["a", "b"].map(Thread::new));
    scene.streams(b.at_epoch(-1)).unwrap();
    assert_eq!(scene.converge([a])[0].epoch, 4);
    scene.restart();

    let table = [
        ("a", 4, 1, ErrorCode::None),
        ("a", 2, 0, ErrorCode::None),
        ("a", 2, 1, ErrorCode::StaleMemberEpoch),
        ("a", 5, 0, ErrorCode::StaleMemberEpoch),
        ("b", 3, 1, ErrorCode::UnknownMemberId),
        ("", -1, 0, ErrorCode::UnknownMemberId),
    ];
    for (member, epoch, partition, expected) in table {
        assert_eq!(commit(&mut scene, member, epoch, partition), expected, "{member} {epoch} {partition}");
    }
    assert_eq!(scene.coordinator.check_fetch(&"g".into(), Some(("a".into(), 3))), Err(ErrorCode::StaleMemberEpoch));
}

#[test]
fn a_task_that_starts_after_its_release_cannot_commit() {
    let mut scene = Scene::for_streams(2);
    let [mut a, mut b] = ["a", "b"].map(Thread::new);
    a.beat(&mut scene);
    b.beat(&mut scene);

    // `a` is granted both tasks, but still reports its previous, empty assignment.
    let epoch = scene.streams(Thread { owned: Tasks::new(), ..a }.request()).unwrap().epoch;
    b.beat(&mut scene);
    assert_eq!((b.epoch, b.partitions(Role::Active)), (epoch, vec![1]));

    assert_eq!(commit(&mut scene, "a", epoch, 1), ErrorCode::StaleMemberEpoch);
    assert_eq!(commit(&mut scene, "a", epoch, 0), ErrorCode::None);
    assert_eq!(commit(&mut scene, "b", epoch, 1), ErrorCode::None);
}

#[test]
fn a_response_waits_for_its_records() {
    let mut scene = Scene::for_streams(1);
    scene.disk(Disk::Stalled);
    let (ticket, _) = scene.send_streams(Thread::new("a").request()).unwrap();
    assert!(scene.is_waiting(ticket));
    scene.disk(Disk::Failing(ErrorCode::NotEnoughReplicas));
    assert_eq!(scene.streams_reply(ticket), Err(ErrorCode::CoordinatorNotAvailable.into()));
}

/// KAFKA-20254 and KAFKA-19661.
#[test]
fn a_stable_group_loads_as_stable_whichever_record_is_first() {
    for group_type in ["streams", "consumer"] {
        let mut scene = Scene::for_streams(2);
        match group_type {
            "streams" => _ = Thread::new("a").beat(&mut scene),
            _ => _ = scene.beat_now(Beat::join("a")).unwrap(),
        }
        assert_eq!(commit(&mut scene, "a", 2, 0), ErrorCode::None);

        scene.compact_log();
        for _ in 0..scene.log.len() {
            scene.log.rotate_right(1);
            scene.restart();
            assert_eq!((listed(&scene), scene.committed(0)), (vec![(group_type, "Stable")], Some(7)));
        }
    }
}

#[test]
fn only_empty_groups_convert_between_classic_and_streams() {
    let mut scene = Scene::for_streams(1);
    let classic = scene.stable(1).remove(0);
    scene.commit(&classic, 1, 7);
    assert_eq!(scene.streams(Thread::new("a").request()), Err(ErrorCode::GroupIdNotFound));
    scene.leave(&[(&classic, None)]).unwrap();

    let [a] = scene.converge([Thread::new("a")]);
    scene.restart();
    assert_eq!((listed(&scene), scene.committed(0)), (vec![("streams", "Stable")], Some(7)));
    assert_eq!(scene.join_now(Join::new()).error, ErrorCode::InconsistentGroupProtocol);

    scene.streams(a.at_epoch(-1)).unwrap();
    assert_eq!(scene.beat_now(Beat::join("c")), Err(ErrorCode::GroupIdNotFound));
    scene.stable(1);
    scene.restart();
    assert_eq!((listed(&scene), scene.committed(0)), (vec![("classic", "Stable")], Some(7)));
}

#[test]
fn offsets_of_a_running_application_cannot_be_deleted() {
    let mut scene = Scene::for_streams(1);
    let [a] = scene.converge([Thread::new("a")]);
    commit(&mut scene, "a", 2, 0);
    for left in [Some(7), None] {
        let ticket = scene.ticket();
        let topics = vec![OffsetDeleteTopic { name: "t".into(), partitions: vec![(0, ErrorCode::None)] }];
        scene.coordinator.delete_offsets(scene.now, ticket, &"g".into(), topics);
        _ = scene.streams(a.at_epoch(-1));
        assert_eq!(scene.committed(0), left);
    }
}

#[test]
fn an_abandoned_group_expires_and_leaves_nothing() {
    let mut scene = Scene::for_streams(1);
    scene.converge([Thread::new("a")]);
    commit(&mut scene, "a", 2, 0);
    scene.wait(6 * DAY_MS);
    assert_eq!(listed(&scene), [("streams", "Empty")]);
    scene.wait(2 * DAY_MS);
    assert_eq!((listed(&scene), scene.coordinator.cx.memory.used()), (vec![], 0));

    scene.restart();
    assert_eq!(listed(&scene), []);
    scene.compact_log();
    let left: Vec<_> = scene.log.iter().map(|record| (record.key[1], record.value.is_some())).collect();
    assert_eq!(left, [22, 21, 19, 1, 20, 17, 23].map(|kind| (kind, false)), "tombstones in Kafka's order");
}
