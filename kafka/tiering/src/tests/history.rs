//! Who may renew a history, and what a new one takes from the old.

use super::rig::{Rig, partition, summary};
use super::world::Fault;
use crate::bucket::Condition;
use crate::clock::Clock;
use crate::history::{Renewal, Token, Verdict};
use crate::keys;
use crate::request::{Failure, Operation, Request};
use crate::task::{Reply, Task};
use futures_util::future::join;

const INTERVAL_MS: u64 = 1_000;
const COPY_FROM_BEFORE_THE_UPGRADE: u64 = 3;

/// The token at `offset` of the history `name`.
fn token(name: u64, offset: i64) -> Token {
    Token { offset, random: name }
}

fn renewal(written: Option<Token>, next: Token, is_confirmed: bool) -> Task {
    let may_adopt = next.random != COPY_FROM_BEFORE_THE_UPGRADE;
    Task::RenewHistory(Renewal {
        may_adopt,
        directory: "cluster".into(),
        written,
        next,
        interval_ms: INTERVAL_MS,
        is_confirmed,
        has_controller: true,
    })
}

fn verdict(reply: Result<Reply, Failure>) -> Result<Verdict, Failure> {
    reply.map(|reply| if let Reply::History(verdict) = reply { verdict } else { panic!("{reply:?}") })
}

/// The result, and whether it took a watch.
fn renew(rig: &Rig, task: Task) -> (Result<Verdict, Failure>, bool) {
    let started_ms = rig.world.now_ms();
    (verdict(rig.world.run(rig.service.handle_task(task))), rig.world.now_ms() - started_ms > 2 * INTERVAL_MS)
}

/// A bucket with the token 20 of history 1, written from place 7.
fn renewed() -> Rig {
    let rig = Rig::new();
    rig.service.set_place(7);
    assert_eq!(renew(&rig, renewal(None, token(1, 20), false)), (Ok(Verdict::Renewed), false));
    rig
}

#[test]
fn only_a_cluster_that_knows_the_token_or_a_later_one_renews_it() {
    use Verdict::{Foreign, Renewed};
    for (written, next, is_confirmed, place, expected) in [
        // The running cluster, before and after its report.
        (Some(token(1, 10)), token(1, 20), true, 8, (Renewed, false)),
        (Some(token(1, 20)), token(1, 30), true, 8, (Renewed, false)),
        // A restart in the same place, and a move.
        (Some(token(1, 20)), token(1, 30), false, 7, (Renewed, false)),
        (Some(token(1, 20)), token(1, 30), false, 8, (Renewed, true)),
        // An older copy of the bucket, and a wiped cluster with the same id.
        (Some(token(1, 40)), token(1, 50), true, 8, (Renewed, true)),
        (None, token(2, 5), false, 8, (Renewed, true)),
        // A rollback, also in the same place, and a cluster that another has displaced.
        (Some(token(1, 5)), token(1, 10), false, 8, (Foreign, false)),
        (Some(token(1, 5)), token(1, 10), false, 7, (Foreign, false)),
        (Some(token(1, 10)), token(2, 20), true, 8, (Foreign, false)),
        (None, token(COPY_FROM_BEFORE_THE_UPGRADE, 5), false, 7, (Foreign, false)),
    ] {
        let rig = renewed().other_broker();
        let before = rig.world.store().object(&keys::history("cluster"));
        rig.service.set_place(place);
        let (found, has_watched) = renew(&rig, renewal(written, next, is_confirmed));
        assert_eq!((found, has_watched), (Ok(expected.0), expected.1), "{written:?} {next} {is_confirmed} {place}");
        assert_eq!(rig.world.store().object(&keys::history("cluster")) == before, expected.0 == Foreign);
    }
}

#[test]
fn a_snapshot_of_a_running_cluster_sees_it_renew() {
    for (next, expected) in [(token(1, 30), Err(Failure::Conflict)), (token(1, 40), Ok(Verdict::Foreign))] {
        let original = renewed();
        let clone = original.other_broker().service.handle_task(renewal(Some(token(1, 20)), token(1, 30), false));
        let meanwhile = async {
            original.world.sleep_until(original.world.now_ms() + INTERVAL_MS).await;
            original.service.handle_task(renewal(Some(token(1, 20)), next, true)).await
        };
        let (clone, original) = original.world.run(join(clone, meanwhile));
        assert_eq!((verdict(clone), verdict(original)), (expected, Ok(Verdict::Renewed)));
    }
}

#[test]
fn a_damaged_token_is_replaced_and_a_lost_response_is_no_outage() {
    let rig = renewed();
    let task = || renewal(Some(token(1, 20)), token(1, 30), true);
    rig.world.store().put_now(&keys::history("cluster"), "damaged".into(), &Condition::None).unwrap();
    rig.world.inject("put", &[Fault::LoseResponse]);
    assert_eq!(renew(&rig, task()).0, Err(Failure::Conflict));
    assert_eq!(renew(&rig, task()).0, Ok(Verdict::Renewed));
}

#[test]
fn an_outdated_broker_does_not_replace_a_token_that_it_could_not_read() {
    let (rig, key) = (renewed(), keys::history("cluster"));
    let intact = rig.world.store().object(&key).unwrap();
    rig.world.store().put_now(&key, "damaged".into(), &Condition::None).unwrap();

    let outdated = rig.service.handle_task(renewal(Some(token(1, 5)), token(1, 10), true));
    let keeper = async {
        rig.world.sleep_until(rig.world.now_ms() + INTERVAL_MS).await;
        rig.world.store().put_now(&key, intact.clone(), &Condition::None).unwrap();
    };
    assert_eq!(verdict(rig.world.run(join(outdated, keeper)).0), Err(Failure::Conflict));
    assert_eq!(rig.world.store().object(&key), Some(intact));
}

#[test]
fn a_broker_without_a_controller_renews_its_token_but_restores_no_lost_one() {
    let key = keys::history("cluster");
    let isolated = || {
        let Task::RenewHistory(renewal) = renewal(Some(token(1, 10)), token(1, 20), true) else { unreachable!() };
        Task::RenewHistory(Renewal { has_controller: false, ..renewal })
    };
    assert_eq!(renew(&renewed(), isolated()).0, Ok(Verdict::Renewed));

    for contents in [None, Some("damaged")] {
        let rig = Rig::new();
        contents.iter().for_each(|it| _ = rig.world.store().put_now(&key, (*it).into(), &Condition::None).unwrap());
        assert_eq!(renew(&rig, isolated()).0, Err(Failure::Conflict));
        assert_eq!(rig.world.store().object(&key), contents.map(Into::into));
        assert_eq!(renew(&rig, renewal(Some(token(1, 40)), token(1, 50), true)).0, Ok(Verdict::Renewed));
    }
}

#[test]
fn a_fork_has_the_shared_extents_and_no_older_sequence() {
    let rig = Rig::new();
    rig.fill(150);
    let fork = |random, end| {
        let mut forked = partition();
        forked.topic.cluster_id = keys::fork_directory("cluster", random).into();
        let offsets = rig.world.run(rig.service.fork_manifest(&partition(), &forked.topic.cluster_id, 5..end)).unwrap();
        let summary = summary(rig.request(Request::Partition(forked, Operation::Describe)).unwrap());
        assert_eq!((&summary.offsets, summary.set_aside_bytes), (&offsets, 0));
        (offsets, summary.sequence)
    };

    let sequence = rig.describe().sequence;
    for (end, expected) in [(400, 0..300), (290, 0..290), (11, 0..11), (0, 0..0)] {
        assert_eq!(fork(end as u32, end), (expected, sequence));
    }
    let sequence = rig.trim(0, Some(6), 0).unwrap().sequence;
    assert_eq!(fork(2, 290), (0..0, sequence), "the new history still has offset 5");
    rig.request(Request::DeleteTopic { topic: partition().topic, partition_count: 1 }).unwrap();
    assert!(matches!(fork(1, 10), (offsets, later) if offsets.is_empty() && later > sequence));
}
