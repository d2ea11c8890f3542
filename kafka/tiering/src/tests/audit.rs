//! What an audit finds among a partition's objects, and the upload that replaces a damaged extent.

use super::rig::{GRACE_MS, Rig, THIRD_OF_BLOCK, append, base_offsets, extent, partition};
use super::world::Fault;
use crate::audit::{Audit, Audited, Damage, DamageKind};
use crate::bucket::Condition;
use crate::manifest::{Entry, Extent, Manifest};
use crate::request::Operation;
use std::ops::Range;

fn audit(rig: &Rig, round: u64, suspects: &[i64]) -> Vec<Damage> {
    let (mut from, mut all) = (0, Vec::new());
    while from < i64::MAX {
        let step = Audit::Extents { partition: partition(), from, min_sequence: 1, round, suspects: suspects.to_vec() };
        let Ok(Audited::Extents { end, damage }) = rig.world.run(rig.service.audit(step)) else { panic!("{from}") };
        all.extend(damage);
        from = end;
    }
    all
}

fn findings(rig: &Rig) -> Vec<(DamageKind, Range<i64>)> {
    audit(rig, 0, &[]).into_iter().map(|damage| (damage.kind, damage.offsets)).collect()
}

#[test]
fn a_missing_object_is_found_without_a_listing_although_it_is_cached() {
    for (suffix, index, kind, offsets) in [
        (".extent", 7, DamageKind::Extent, 14..16),
        (".extent", 149, DamageKind::Extent, 298..300),
        (".page", 0, DamageKind::Page, 0..256),
        ("manifest", 0, DamageKind::MissingManifest, 0..i64::MAX),
    ] {
        let rig = Rig::new();
        rig.fill(150);
        rig.read(offsets.start).unwrap();
        rig.world.take_calls();
        assert_eq!(findings(&rig), []);
        assert!(rig.world.take_calls().iter().all(|call| call.starts_with("get")));

        rig.world.store().delete_now(&rig.keys(suffix)[index..=index]);
        assert_eq!(findings(&rig), [(kind, offsets)]);
    }
}

#[test]
fn a_refused_object_is_a_finding_and_the_audit_continues() {
    let rig = Rig::new();
    rig.fill(6);
    rig.world.store().delete_now(&rig.keys(".extent")[5..]);
    rig.world.inject("get extent", &[Fault::Refuse]);
    assert_eq!(findings(&rig), [(DamageKind::Refused, 0..2), (DamageKind::Extent, 10..12)]);
}

#[test]
fn consecutive_rounds_find_a_corrupt_block_and_later_ones_read_it_again() {
    let rig = Rig::new();
    rig.run(append(0, extent(0..9, 0, THIRD_OF_BLOCK))).unwrap();
    let key = &rig.keys(".extent")[0];
    let mut bytes = rig.world.store().object(key).unwrap().to_vec();
    bytes[4 * THIRD_OF_BLOCK] ^= 1;
    rig.world.store().put_now(key, bytes.into(), &Condition::None).unwrap();

    let found = Vec::from_iter((0..3).flat_map(|round| audit(&rig, round, &[])));
    assert_eq!(found.len(), 1);
    assert_eq!(audit(&rig, 0, &[found[0].offset]), found);
}

#[test]
fn a_rewrite_replaces_an_extent_anywhere_in_a_page() {
    for index in [0, 7, 127, 149] {
        let (rig, start) = (Rig::new(), 2 * index as i64);
        rig.fill(150);
        rig.world.store().delete_now(&rig.keys(".extent")[index..=index]);
        rig.run(Operation::Rewrite { leader_epoch: 3, now_ms: 9, extent: extent(start..start + 2, 0, 1) }).unwrap();
        assert_eq!(crate::keys::writer_epoch(&rig.keys(".extent")[index]), Some(0), "earlier restore points need it");
        assert_eq!((findings(&rig), base_offsets(&rig.read(start).unwrap().batches)), (vec![], vec![start, start + 1]));
    }
}

#[test]
fn the_extents_of_a_lost_manifest_become_garbage_of_the_new_one() {
    for leader_epoch in [0, 1] {
        let old = Rig::new();
        old.fill(3);
        let key = crate::keys::manifest(&partition());
        let manifest = || Manifest::decode(&old.world.store().object(&key).unwrap(), &partition()).unwrap();
        let undated = |entry: &Entry| Extent { uploaded_ms: 0, ..entry.as_extent().unwrap().clone() };
        let lost = Vec::from_iter(manifest().entries.iter().map(undated));
        old.world.store().delete_now(std::slice::from_ref(&key));

        // Neither this leader's sweep nor its successor's deletes them.
        let new = old.other_broker();
        new.run(Operation::Append { leader_epoch, log_start: 5, now_ms: 0, extent: extent(5..7, 0, 1) }).unwrap();
        new.append(2, 7..9).unwrap();
        assert_eq!(Vec::from_iter(manifest().garbage.iter().map(|it| undated(&it.entry))), lost);
        assert_eq!(new.keys(".extent").len(), 5);

        for (now_ms, extent_count) in [(0, 5), (GRACE_MS as i64, 2)] {
            new.trim(2, Some(5), now_ms).unwrap();
            assert_eq!(new.keys(".extent").len(), extent_count);
        }
    }
}
