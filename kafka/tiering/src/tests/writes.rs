//! Uploads with unknown outcomes, competing leaders and unsuitable stores. A failure here loses or leaks objects.

use super::rig::{Rig, THIRD_OF_BLOCK, append, base_offsets, batch, extent, history, partition, summary};
use super::world::{Fault::*, LATENCY_MS, World};
use crate::clock::Clock;
use crate::request::{Failure, Operation, Request};
use futures_util::future::join;
use std::sync::atomic::Ordering::Relaxed;

#[test]
fn an_append_costs_two_writes() {
    let rig = Rig::new();
    assert_eq!(rig.resume(3, 0..9, &[(3, 0)]).unwrap().summary.sequence, 0);
    rig.append(3, 0..2).unwrap();
    assert_eq!(rig.world.take_calls(), ["get manifest", "put extent", "put manifest", "list"]);

    let summary = rig.append(3, 2..5).unwrap();
    assert_eq!(rig.world.take_calls(), ["put extent", "put manifest"]);
    assert_eq!((summary.sequence, summary.offsets.clone(), summary.max_timestamp), (2, 0..5, 40));
    assert_eq!(summary.size_bytes, 5 * batch(0, 0, 1).len() as u64);
    assert_eq!(summary, rig.other_broker().describe());
}

#[test]
fn concurrent_uploads_commit_in_order_with_one_write() {
    let rig = Rig::new();
    rig.append(0, 0..1).unwrap();
    rig.world.take_calls();

    rig.world.inject("put extent", &[Slow(200), Slow(100), Slow(50), Slow(900)]);
    let results = rig.run_all((1..5).map(|offset| append(0, extent(offset..offset + 1, 0, 1))));
    let ends: Vec<i64> = results.into_iter().map(|result| summary(result.unwrap()).offsets.end).collect();
    assert_eq!(ends, [4, 4, 4, 5]);
    assert_eq!(rig.world.take_calls()[4..], ["put manifest", "put manifest"]);
}

#[test]
fn a_manifest_write_takes_effect_once_whatever_its_outcome() {
    for fault in [LoseResponse, Error, Race, Hang, LandLate] {
        let rig = Rig::new();
        rig.world.inject("put manifest", &[fault]);
        assert_eq!(rig.append(0, 0..2).unwrap().sequence, 1, "{fault:?}");
        rig.world.inject("put manifest", &[fault]);
        let summary = rig.append(0, 2..4).unwrap();
        rig.world.land_late_writes();
        assert_eq!((summary.sequence, &summary), (2, &rig.describe()), "{fault:?}");
    }
}

#[test]
fn an_abandoned_upload_is_deleted_only_if_its_write_did_not_land() {
    for lands in [true, false] {
        let rig = Rig::new();
        rig.append(0, 0..2).unwrap();
        rig.world.inject("put manifest", &[LandLate; 3]);
        assert!(matches!(rig.append(0, 2..4), Err(Failure::Unavailable(_))));
        assert_eq!(rig.resume(0, 0..9, &[(0, 0)]).unwrap().offset, 2);

        if lands {
            rig.world.land_late_writes();
            assert_eq!(rig.append(0, 2..4), Err(Failure::Conflict));
        } else {
            rig.append(0, 2..4).unwrap();
            rig.world.land_late_writes();
        }
        assert_eq!(rig.append(0, 4..6).unwrap().offsets, 0..6);
        assert_eq!(rig.keys(".extent").len(), 3);
        assert_eq!(base_offsets(&rig.other_broker().read(2).unwrap().batches), [2, 3]);
    }
}

#[test]
fn a_hung_upload_fails_its_successors_and_stalls_nothing() {
    let rig = Rig::new();
    rig.world.inject("put extent", &[Hang, Slow(1), Hang, Hang]);
    let results = rig.run_all([append(0, extent(0..2, 0, 1)), append(0, extent(2..4, 0, 1))]);
    assert!(results.iter().all(|result| matches!(result, Err(Failure::Unavailable(_)))));
    assert!(rig.world.now_ms() < 40_000);
    assert_eq!(rig.counters.put.failures.load(Relaxed), 3);

    assert_eq!(rig.append(0, 0..2).unwrap().offsets, 0..2);
    assert_eq!(rig.append(0, 2..5).unwrap().offsets, 0..5);
    assert_eq!(rig.keys(".extent").len(), 2);
}

#[test]
fn a_dropped_request_leaves_the_queue() {
    let rig = Rig::new();
    let (first, second) = (rig.submit(append(0, extent(0..9, 0, 1))), rig.submit(append(0, extent(0..2, 0, 1))));
    let drop_first = async {
        rig.world.sleep_until(rig.world.now_ms() + 10 * LATENCY_MS).await;
        drop(first);
    };
    assert_eq!(summary(rig.world.run(join(second, drop_first)).0.unwrap()).offsets, 0..2);
}

#[test]
fn a_later_leader_fences_the_earlier_one() {
    let old = Rig::new();
    old.append(1, 0..2).unwrap();
    let new = old.other_broker();
    assert_eq!(new.resume(2, 0..9, &[(1, 0), (2, 2)]).unwrap().producers, b"2");
    let summary = new.append(2, 2..4).unwrap();
    assert_eq!(summary.epochs, history(&[(1, 0), (2, 2)]));

    assert_eq!(old.append(1, 2..4), Err(Failure::Fenced));
    assert_eq!(old.append(1, 4..6), Err(Failure::Fenced));
    assert_eq!(old.trim(1, Some(2), 0), Err(Failure::Fenced));
    assert_eq!(old.resume(1, 0..2, &[(1, 0)]).unwrap_err(), Failure::Fenced);
    assert_eq!((new.describe(), new.keys(".extent").len()), (summary, 2));
}

#[test]
fn a_fenced_leader_keeps_an_upload_that_its_successor_built_on() {
    let old = Rig::new();
    let new = old.other_broker();
    old.append(1, 0..2).unwrap();
    old.world.inject("put manifest", &[LoseResponse]);
    old.world.inject("get manifest", &[Slow(5000)]);

    let succeed = async {
        new.world.sleep_until(new.world.now_ms() + 1000).await;
        new.submit(append(2, extent(4..6, 2, 1))).await
    };
    let (fenced, appended) = old.world.run(join(old.submit(append(1, extent(2..4, 1, 1))), succeed));
    assert_eq!((fenced.unwrap_err(), summary(appended.unwrap()).offsets), (Failure::Fenced, 0..6));
    assert_eq!(base_offsets(&new.read(2).unwrap().batches), [2, 3]);
}

#[test]
fn an_append_never_continues_what_another_leader_put_in_its_predecessors_place() {
    let old = Rig::new();
    let new = old.other_broker();
    new.resume(2, 0..4, &[(2, 0)]).unwrap();
    old.append(1, 0..2).unwrap();

    new.world.inject("put extent", &[Slow(1), Slow(5000)]);
    let results = new.run_all([append(2, extent(0..2, 2, 1)), append(2, extent(2..4, 2, 1))]);
    assert!(results.iter().all(|result| matches!(result, Err(Failure::Conflict))));
}

#[test]
fn the_sweep_deletes_only_what_can_never_be_committed() {
    let old = Rig::new();
    old.fill(150);
    old.trim(0, Some(4), 0).unwrap();
    old.world.inject("put manifest", &[LandLate; 3]);
    old.append(0, 300..302).unwrap_err();
    let foreign = format!("{}notes.txt", crate::keys::partition_directory(&partition()));
    old.world.store().put_now(&foreign, "mine".into(), &crate::bucket::Condition::None).unwrap();

    // The second extent is stored, but not yet listed, when the first write sweeps.
    let new = old.other_broker();
    new.world.inject("put extent", &[Slow(1), Slow(70)]);
    new.world.inject("list", &[Slow(500)]);
    let results = new.run_all([append(1, extent(300..302, 1, 1)), append(1, extent(302..304, 1, 1))]);
    assert!(results.iter().all(Result::is_ok));
    assert_eq!(new.world.take_calls().iter().filter(|call| *call == "list").count(), 1);

    new.world.land_late_writes();
    assert_eq!(["extent", "page", "txt"].map(|suffix| new.keys(suffix).len()), [152, 1, 1]);
    assert_eq!(base_offsets(&new.read(302).unwrap().batches), [302, 303]);
}

#[test]
fn a_divergence_cuts_the_manifest_inside_an_extent() {
    let old = Rig::new();
    old.run(append(1, extent(0..9, 1, THIRD_OF_BLOCK))).unwrap();
    let before = old.append(1, 9..12).unwrap();
    old.read(4).unwrap();

    let new = old.other_broker();
    let resumed = new.resume(2, 0..20, &[(1, 0), (2, 5)]).unwrap();
    let kept_bytes = 5 * batch(0, 0, THIRD_OF_BLOCK).len() as u64;
    assert_eq!((resumed.offset, resumed.producers.len(), resumed.summary.max_timestamp), (5, 0, 40));
    assert_eq!(resumed.summary.size_bytes, kept_bytes);
    assert_eq!(resumed.summary.set_aside_bytes, before.size_bytes - kept_bytes);

    let after = new.append(2, 5..7).unwrap();
    assert_eq!(after.epochs, history(&[(1, 0), (2, 5)]));
    old.run(Operation::Read { offset: 0, min_sequence: after.sequence }).unwrap();
    let block = old.read(4).unwrap();
    assert_eq!((block.offsets, base_offsets(&block.batches)), (3..5, vec![3, 4]));
    assert_eq!(old.read(5).unwrap().batches, extent(5..7, 2, 1).batches);
    assert_eq!(old.resumed(Operation::FindFollowerStart { at_least: Some(3) }).unwrap().producers, b"7");

    // Neither retention nor a sweep deletes what is set aside. Disabling does.
    new.trim(3, Some(7), 0).unwrap();
    new.trim(4, Some(7), 5000).unwrap();
    assert_eq!(new.keys(".extent").len(), 2);
    new.trim(4, None, 5000).unwrap();
    new.trim(4, None, 9000).unwrap();
    assert_eq!(new.keys(".extent").len(), 0);
}

#[test]
fn a_divergence_inside_a_page_keeps_every_extent() {
    let rig = Rig::new();
    rig.fill(300);
    let before = rig.trim(0, Some(10), 0).unwrap();
    let after = rig.resume(1, 0..101, &[(0, 0)]).unwrap().summary;
    assert_eq!((after.offsets, after.size_bytes + after.set_aside_bytes), (10..101, before.size_bytes));
    assert_eq!((rig.keys(".extent").len(), rig.keys(".page").len()), (300, 1));
    assert_eq!(base_offsets(&rig.other_broker().read(100).unwrap().batches), [100]);
}

#[test]
fn an_emptied_manifest_does_not_delete_what_a_later_leader_has_appended_below_its_start() {
    let rig = Rig::new();
    rig.fill(5);
    assert_eq!(rig.trim(0, Some(10), 0).unwrap().offsets, 10..10);
    assert_eq!(rig.resume(1, 0..20, &[(0, 0), (1, 10)]).unwrap().summary.offsets, 10..10);
    assert_eq!(rig.resume(1, 0..20, &[(0, 0), (1, 9)]).unwrap().summary.offsets, 0..0);
}

#[test]
fn resuming_writes_only_after_a_divergence() {
    let rig = Rig::new();
    rig.fill(5);
    let before = rig.trim(0, Some(4), 0).unwrap();
    for (log, epochs) in [(0..0, (1, 0)), (6..10, (0, 6)), (50..60, (1, 50))] {
        assert_eq!(rig.resume(1, log, &[epochs]).unwrap().summary, before);
    }

    // The manifest's log start offset must not hide the new leader's records.
    let after = rig.resume(1, 0..3, &[(1, 0)]).unwrap().summary;
    assert_eq!((after.offsets, after.set_aside_bytes), (0..0, before.size_bytes));
    assert_eq!(rig.append(1, 0..3).unwrap().offsets, 0..3);
}

#[test]
fn no_stale_leader_continues_a_deleted_topic() {
    let (leader, delete) = (Rig::new(), || Request::DeleteTopic { topic: partition().topic, partition_count: 20 });
    leader.fill(150);
    let controller = leader.other_broker();
    controller.world.inject("delete extent", &[Error; 3]);
    controller.request(delete()).unwrap_err();
    controller.request(delete()).unwrap();

    assert_eq!(leader.append(0, 300..302), Err(Failure::Fenced));
    assert_eq!(leader.other_broker().append(i32::MAX, 0..2), Err(Failure::Fenced));
    assert_eq!(leader.read(0).unwrap_err(), Failure::Fenced);
    assert_eq!((leader.keys("").len(), leader.keys("manifest").len()), (20, 20));
}

#[test]
fn nothing_is_uploaded_to_an_unsuitable_store() {
    let cases = [
        ("put probe", &[Slow(1), IgnoreCondition][..], "If-None-Match"),
        ("put probe", &[Slow(1), Slow(1), Slow(1), IgnoreCondition], "If-Match"),
        ("put probe", &[Refuse], "cannot write"),
        ("get probe", &[Refuse], "cannot read"),
        ("list probe", &[Refuse], "cannot list"),
        ("get probe", &[Slow(1), Refuse], "s3:ListBucket"),
    ];
    for (call, faults, expected) in cases {
        let rig = Rig::unprobed(&World::default());
        rig.world.inject(call, faults);
        let failure = rig.append(0, 0..2).unwrap_err();
        assert!(matches!(&failure, Failure::Refused(message) if message.contains(expected)), "{failure}");
        assert_eq!(rig.keys(""), [""; 0]);
        rig.append(0, 0..2).unwrap();
    }
}

#[test]
fn writes_share_one_probe_that_survives_transient_faults() {
    let probe_calls = |rig: &Rig| rig.world.take_calls().iter().filter(|call| call.ends_with("probe")).count();
    let rig = Rig::unprobed(&World::default());
    rig.fill(5);
    rig.append(0, 10..12).unwrap();
    assert_eq!(probe_calls(&rig), 8);

    let rig = Rig::unprobed(&World::default());
    rig.world.inject("put probe", &[LoseResponse, Race]);
    rig.append(0, 0..2).unwrap();
    assert_eq!(rig.keys("").len(), 2);
}

#[test]
fn a_damaged_last_extent_costs_only_its_producer_state() {
    let old = Rig::new();
    old.fill(2);
    let resume = || old.other_broker().resume(1, 0..9, &[(0, 0)]).map(|resumed| (resumed.offset, resumed.producers));

    old.world.inject("get extent", &[FlipBit; 4]);
    assert_eq!(resume(), Ok((4, b"4".to_vec())));
    old.world.inject("get extent", &[Error; 3]);
    assert!(matches!(resume(), Err(Failure::Unavailable(_))));

    old.world.store().delete_now(&old.keys(".extent")[1..]);
    assert_eq!(resume(), Ok((4, Vec::new())));
    assert_eq!(old.other_broker().append(1, 4..6).unwrap().offsets, 0..6);
}
