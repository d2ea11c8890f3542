//! Retention and trimming. A failure here deletes live records, or deletes objects that a reader still needs.

use super::rig::{GRACE_MS, Rig, batch, extent, history, summary};
use super::world::Fault::*;
use crate::request::{Failure, NewExtent, Operation, Response};
use crate::summary::RetentionLimits;

const GRACE: i64 = GRACE_MS as i64;

#[test]
fn retention_counts_each_batch_once() {
    let rig = Rig::new();
    rig.fill(150);
    rig.world.inject("put manifest", &[Error; 3]);
    rig.append(0, 300..400).unwrap_err();

    let bytes = |batch_count: u64| batch_count * batch(0, 0, 1).len() as u64;
    let plan = |expired_before_ms, size_bytes_max, untiered_bytes, tiered_end| {
        let limits = RetentionLimits { expired_before_ms, size_bytes_max, untiered_bytes, tiered_end };
        let Ok(Response::LogStart(offset)) = rig.run(Operation::PlanRetention(limits)) else { panic!() };
        offset
    };
    assert_eq!(plan(None, None, 0, 300), 0);
    assert_eq!(plan(Some(50), None, 0, 300), 4);
    assert_eq!(plan(Some(i64::MAX), None, 0, 290), 290);
    assert_eq!(plan(None, Some(bytes(400)), bytes(100), 300), 0);
    assert_eq!(plan(None, Some(bytes(131)), bytes(100), 300), 268);
    assert_eq!(plan(None, Some(bytes(390)), bytes(300), 100), 10);
}

#[test]
fn an_extent_is_deleted_after_the_manifest_write_and_the_grace_period() {
    let rig = Rig::new();
    rig.fill(3);
    rig.world.inject("put manifest", &[Error; 3]);
    rig.trim(0, Some(3), 0).unwrap_err();

    let summary = rig.trim(0, Some(3), 0).unwrap();
    assert_eq!((summary.offsets, summary.epochs), (3..6, history(&[(0, 3)])));
    assert_eq!((summary.oldest.unwrap().end, summary.garbage_due_ms), (4, Some(GRACE)));
    assert_eq!(rig.trim(0, Some(1), GRACE - 1).unwrap().sequence, summary.sequence);
    assert_eq!(rig.keys(".extent").len(), 3);

    assert_eq!(rig.trim(0, Some(3), GRACE).unwrap().garbage_due_ms, None);
    assert_eq!(rig.keys(".extent").len(), 2);
    assert_eq!(rig.append(0, 6..8).unwrap().offsets, 3..8);
}

#[test]
fn an_interrupted_trim_of_pages_leaks_nothing() {
    let rig = Rig::new();
    rig.fill(300);
    rig.trim(0, Some(10), 0).unwrap();
    let summary = rig.trim(0, Some(301), 0).unwrap();
    assert_eq!((summary.oldest.unwrap().end, summary.size_bytes), (302, 300 * batch(0, 0, 1).len() as u64));

    rig.world.inject("put manifest", &[Error; 3]);
    rig.trim(0, Some(301), GRACE).unwrap_err();
    let next = rig.other_broker();
    assert_eq!(next.trim(1, Some(301), GRACE).unwrap().garbage_due_ms, None);
    assert_eq!((next.keys(".extent").len(), next.keys(".page").len()), (150, 1));
    assert_eq!(next.read(301).unwrap().offsets, 300..302);
}

#[test]
fn uploads_continue_at_a_log_start_that_has_passed_the_tiered_end() {
    let rig = Rig::new();
    let append = |log_start, offsets| {
        rig.run(Operation::Append { leader_epoch: 0, log_start, now_ms: 0, extent: extent(offsets, 0, 1) }).map(summary)
    };
    assert_eq!(append(3, 2..5).unwrap().offsets, 3..5);
    assert_eq!(append(3, 6..8), Err(Failure::Conflict));
    assert_eq!(append(10, 11..15), Err(Failure::Conflict));

    let summary = append(10, 8..15).unwrap();
    assert_eq!((summary.offsets, summary.epochs, summary.garbage_due_ms), (10..15, history(&[(0, 10)]), Some(0)));
    assert_eq!(rig.trim(0, Some(10), 7).unwrap().garbage_due_ms, Some(7 + GRACE));
    assert_eq!(rig.keys(".extent").len(), 2);

    assert_eq!(rig.trim(0, Some(20), 7).unwrap().offsets, 20..20);
    assert_eq!(append(10, 15..25).unwrap().offsets, 20..25);
}

#[test]
fn tiering_can_be_disabled_and_enabled_again() {
    let rig = Rig::new();
    assert_eq!(rig.trim(0, None, 0).unwrap().sequence, 0);
    rig.fill(150);
    assert_eq!(rig.trim(0, None, 0).unwrap().offsets, 0..0);
    assert_eq!(rig.append(0, 0..2).unwrap().offsets, 0..2);
    rig.trim(0, Some(0), GRACE).unwrap();
    assert_eq!(rig.keys("").len(), 2);
}

#[test]
fn an_extent_without_timestamps_ages_from_its_upload() {
    // Compaction has emptied the first segment.
    let rig = Rig::new();
    let empty = NewExtent { batches: Vec::new(), ..extent(0..2, 0, 1) };
    rig.run(Operation::Append { leader_epoch: 0, log_start: 0, now_ms: 40, extent: empty }).unwrap();
    rig.append(0, 2..4).unwrap();
    assert_eq!(rig.append(0, 4..6).unwrap().oldest.unwrap().max_timestamp, 40);

    for (before_ms, expected) in [(40, 0), (41, 4)] {
        let expired_before_ms = Some(before_ms);
        let limits = RetentionLimits { expired_before_ms, size_bytes_max: None, untiered_bytes: 0, tiered_end: 6 };
        let planned = rig.run(Operation::PlanRetention(limits));
        assert!(matches!(planned, Ok(Response::LogStart(offset)) if offset == expected), "{planned:?}");
    }
}

#[test]
fn a_trim_that_removes_nothing_fences_the_earlier_leaders() {
    let rig = Rig::new();
    rig.fill(3);
    rig.trim(1, Some(0), 0).unwrap();
    assert_eq!(rig.append(0, 6..8).unwrap_err(), Failure::Fenced);
}
