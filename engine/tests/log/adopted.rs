//! Compaction of the transactions that Kafka left in a log. Aborted records are removed and supersede nothing. A marker
//! is removed once its transaction has no records and the owner no longer lists it. If this breaks, a key's last
//! committed value could be lost, or a consumer could skip committed records.

use crate::compaction::{append_key, boot, often, read_all};
use crate::rig::{Rig, UID, world, write_topic_id};
use engine::io::sim::SimWorld;
use engine::log::{LogId, LogLimits, ReadError};
use records::batch::{AbortedTransaction, BatchBuilder, ControlRecord, iter_batches};

fn in_transaction(offset: i64, producer: i64, value: &str) -> Vec<u8> {
    let mut builder = BatchBuilder::new().producer(producer, 0, 0).transactional().position(offset, 7);
    builder.append(1000, Some(b"k"), Some(value.as_bytes()), &[]);
    builder.build()
}

fn marker(offset: i64, producer: i64, marker: ControlRecord) -> Vec<u8> {
    let mut builder = BatchBuilder::new().producer(producer, 0, -1).transactional().control().position(offset, 7);
    builder.append(1000, Some(&marker.encode_key()), Some(&[0; 6]), &[]);
    builder.build()
}

/// Key `k` has a committed value at 0 and an aborted one at 2.
fn write_kafka_partition(world: &SimWorld) {
    write_topic_id(world, UID);
    let first =
        [in_transaction(0, 7, "committed"), marker(1, 7, ControlRecord::Commit), in_transaction(2, 8, "aborted")];
    world.write_file("/data/t-0/00000000000000000000.log", &first.concat()).unwrap();
    let second =
        [marker(3, 8, ControlRecord::Abort), in_transaction(4, 9, "aborted too"), marker(5, 9, ControlRecord::Abort)];
    world.write_file("/data/t-0/00000000000000000003.log", &second.concat()).unwrap();
}

/// Offsets of all markers below `upto`.
fn markers(rig: &mut Rig, id: LogId, upto: i64) -> Vec<i64> {
    let (mut at, mut found) = (0, Vec::new());
    while at < upto {
        let slices = match rig.fetch(id, at, 1 << 20) {
            // A compaction pass may be running during the read.
            Err(ReadError::STALE_PLAN) => continue,
            read => read.unwrap(),
        };
        for batch in slices.iter().flat_map(|slice| iter_batches(slice)).map(Result::unwrap) {
            at = batch.next_offset();
            found.extend(batch.is_control().then_some(batch.base_offset()));
        }
    }
    found
}

#[test]
fn markers_are_removed_once_their_transactions_have_no_records() {
    let world = world(3);
    write_kafka_partition(&world);
    let (mut rig, id) = boot(&world, often()).with_log("t-0");
    let churn = |rig: &mut Rig| {
        (0..20).for_each(|n| _ = append_key(rig, id, &format!("x{n}"), Some(&[b'v'; 400])));
        rig.pass(20);
    };
    rig.aborted =
        [(8, 2, 3), (9, 4, 5)].map(|(producer_id, first, last)| AbortedTransaction { producer_id, first, last }).into();
    (0..30).for_each(|_| churn(&mut rig));
    assert!(rig.set().first_dirty_offset(id) > 5);
    assert_eq!(markers(&mut rig, id, 6), [1, 3, 5], "the aborted transactions are still listed for consumers");
    rig.aborted.clear();
    rig.set().set_peers_first_dirty(id, 6);
    (0..30).for_each(|_| churn(&mut rig));
    assert_eq!(markers(&mut rig, id, 6), [1, 3, 5], "another replica has compacted less");
    rig.set().set_peers_first_dirty(id, i64::MAX);
    // A record of the committed transaction remains, so its marker stays.
    for round in 0.. {
        assert!(round < 200, "markers at {:?}", markers(&mut rig, id, 6));
        churn(&mut rig);
        if markers(&mut rig, id, 6) == [1] {
            break;
        }
    }
    let seen = read_all(&mut rig, id);
    let values: Vec<_> = seen.records.values().filter(|(key, _)| key == b"k").map(|(_, value)| value.clone()).collect();
    assert_eq!(values, [Some(b"committed".to_vec())]);
}

#[test]
fn a_snapshot_from_before_the_full_scan_is_discarded() {
    let world = world(4);
    write_kafka_partition(&world);
    let after_a_snapshot = |is_checked: bool| {
        let (mut rig, id) =
            boot(&world, LogLimits { clean_backoff_ms: None, checkpoint_ms: 1, ..often() }).with_log("t-0");
        append_key(&mut rig, id, "x", Some(b"v"));
        rig.set().write_snapshot(id, 6, b"state".to_vec());
        rig.pass(100);
        drop(rig);
        world.kill();
        if !is_checked {
            world.remove_file("/data/t-0/ringlog.checked").unwrap();
        }
        boot(&world, LogLimits { clean_backoff_ms: None, ..often() }).recovered["t-0"].clone()
    };
    assert_eq!(after_a_snapshot(true), (Some((6, b"state".to_vec())), vec![]));
    assert_eq!(after_a_snapshot(false), (None, vec![0, 1, 2, 3, 4, 5]));
}

/// The owner takes a higher first dirty offset as evidence of a pass, and forgets the aborted transactions below it.
#[test]
fn kafkas_first_dirty_offset_does_not_rise_with_the_log() {
    let world = world(5);
    write_kafka_partition(&world);
    world.write_file("/data/cleaner-offset-checkpoint", b"0\n1\nt 0 1000\n").unwrap();
    let first_dirty = [0, 1].map(|_| {
        let (mut rig, id) =
            boot(&world, LogLimits { clean_backoff_ms: None, checkpoint_ms: 1, ..often() }).with_log("t-0");
        append_key(&mut rig, id, "x", Some(b"v"));
        rig.pass(100);
        let first_dirty = rig.set().first_dirty_offset(id);
        drop(rig);
        world.kill();
        first_dirty
    });
    assert_eq!(first_dirty, [6, 0]);
}
