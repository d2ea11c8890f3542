//! Recovery of compaction's segment swaps: interrupted, finished, with leftovers of an earlier pass, without an index,
//! and with an older checkpoint. If this breaks, recovery could undo a swap whose inputs are gone, or serve half of
//! one.

use crate::compaction::{Model, append_key, boot, config, often, read_all, settled};
use crate::rig::{Rig, UID, new_log, world, write_topic_id};
use engine::io::sim::SimWorld;
use engine::log::{LogConfig, LogId, LogLimits};
use records::batch::BatchBuilder;

/// A partition directory as Kafka leaves it before compaction: four segments of two batches each, all with one key.
fn write_kafka_partition(world: &SimWorld) -> Vec<Vec<u8>> {
    let batch = |offset: i64| {
        let mut builder = BatchBuilder::new().position(offset, 7);
        builder.append(1000 + offset, Some(b"k"), Some(&[offset as u8; 50]), &[]);
        builder.build()
    };
    write_topic_id(world, UID);
    for base in [0, 2, 4, 6] {
        world.write_file(segment(base, ""), &[batch(base), batch(base + 1)].concat()).unwrap();
    }
    (0..8).map(batch).collect()
}

fn segment(base: i64, suffix: &str) -> String {
    format!("/data/t-0/{base:020}.log{suffix}")
}

fn append_one(rig: &mut Rig, id: LogId) -> Result<(), engine::internal::AppendError> {
    let base_offset = rig.set().offsets(id).end;
    let mut builder = BatchBuilder::new().position(base_offset, 7);
    builder.append(1000, Some(b"new"), Some(b"value"), &[]);
    rig.append_batch(id, &builder.build(), 7).map(drop)
}

fn offsets_after(world: &SimWorld) -> (Vec<i64>, Vec<String>, bool) {
    let (mut rig, id) = boot(world, LogLimits { clean_backoff_ms: None, ..often() }).with_log("t-0");
    let is_read_only = append_one(&mut rig, id).is_err();
    let seen = read_all(&mut rig, id).records.into_keys().filter(|offset| *offset < 8).collect();
    (seen, rig.reports.clone(), is_read_only)
}

#[test]
fn kafkas_interrupted_swap_is_finished_or_undone() {
    let with = |files: &[(&str, i64, Vec<u8>)]| {
        let world = world(6);
        write_kafka_partition(&world);
        for (suffix, base, bytes) in files {
            world.write_file(segment(*base, suffix), bytes).unwrap();
        }
        offsets_after(&world)
    };
    let batches = write_kafka_partition(&world(6));
    // The segments at 2 and 4 became one, of which one record is left.
    let compacted = batches[5].clone();
    let (seen, reports, read_only) = with(&[(".swap", 2, compacted.clone()), (".cleaned", 6, batches[6].clone())]);
    assert_eq!((seen, read_only), (vec![0, 1, 5, 6, 7], false), "finished: {reports:?}");
    assert!(reports.iter().any(|report| report.contains("2..6 is finished")), "{reports:?}");
    let (seen, reports, read_only) = with(&[(".cleaned", 2, compacted.clone())]);
    assert_eq!((seen, read_only), ((0..8).collect(), false), "undone: {reports:?}");
    let (seen, reports, read_only) = with(&[(".cleaned", 2, batches[2].clone()), (".swap", 4, compacted.clone())]);
    assert_eq!((seen, read_only), ((0..8).collect(), false), "a split that was not finished: {reports:?}");
    let torn = compacted[..compacted.len() - 9].to_vec();
    let (seen, reports, read_only) = with(&[(".swap", 2, torn)]);
    assert_eq!((seen, read_only), ((0..8).collect(), true), "corrupt: {reports:?}");
}

#[test]
fn recovery_finishes_a_swap_that_was_interrupted_at_any_step() {
    let batches = write_kafka_partition(&world(7));
    let compacted = batches[5].clone();
    for gone in [false, true] {
        let world = world(7);
        write_kafka_partition(&world);
        world.write_file(segment(2, ".swap"), &compacted).unwrap();
        if gone {
            world.remove_file(segment(4, "")).unwrap();
        }
        let (seen, reports, read_only) = offsets_after(&world);
        assert_eq!((seen, read_only), (vec![0, 1, 5, 6, 7], false), "{gone}: {reports:?}");
        // A second startup has nothing to do.
        let (seen, reports, _) = offsets_after(&world);
        assert_eq!(seen, [0, 1, 5, 6, 7]);
        assert!(!reports.iter().any(|report| report.contains("finished")), "{reports:?}");
    }
}

#[test]
fn a_corrupt_swap_after_a_finished_one_leaves_the_log_readable() {
    let world = world(7);
    let batches = write_kafka_partition(&world);
    world.write_file(segment(2, ".swap"), &batches[5]).unwrap();
    world.write_file(segment(6, ".swap"), &batches[7][..batches[7].len() - 9]).unwrap();
    let (seen, reports, read_only) = offsets_after(&world);
    assert_eq!((seen, read_only), (vec![0, 1, 5, 6, 7], true), "{reports:?}");
}

/// Appends a batch of two records: one of a key of its own, and a large one of a key that all batches share.
fn append_pair(rig: &mut Rig, id: LogId, leader_epoch: i32) -> i64 {
    let (base, wall) = (rig.set().offsets(id).end, rig.io.wall().0);
    let mut builder = BatchBuilder::new().position(base, leader_epoch);
    builder.append(wall, Some(format!("own {base}").as_bytes()), Some(b"small"), &[]);
    builder.append(wall, Some(b"shared"), Some(&[base as u8; 2_500]), &[]);
    rig.append_batch(id, &builder.build(), leader_epoch).unwrap();
    rig.until_durable(id);
    base
}

#[test]
fn leader_epochs_survive_a_pass_with_or_without_indexes() {
    // Without the scrubber, which would rebuild the lost index.
    let limits = LogLimits { scrub_interval_ms: 1 << 40, ..often() };
    let (world, mut rig, id) = new_log(8, LogConfig { compact_policy: false, ..config() }, limits);
    for batch in 0..12 {
        append_pair(&mut rig, id, 7 + batch / 3);
    }
    rig.pass(100);
    let segments = rig.set().segments(id);
    let lost = segments[1].0;
    // This is the state after a full disk has prevented writing the index.
    world.remove_file(format!("/data/t-0/{lost:020}.ridx")).unwrap();
    rig.set().set_config(id, config());
    rig.pass(300);
    assert!(rig.set().segments(id).len() < segments.len(), "segments were joined");
    assert_eq!(rig.map_batches(id, |view| view.leader_epoch()), [7, 7, 7, 8, 8, 8, 9, 9, 9, 10, 10, 10]);
}

#[test]
fn leftovers_of_an_earlier_pass_do_not_undo_a_later_one() {
    for turns in 0..30 {
        let (world, mut rig, id) = new_log(9, LogConfig { compact_policy: false, ..config() }, often());
        let mut model = Model::default();
        settled(&mut rig, id, &mut model, 120, 200);
        // Its removal failed. Only when Kafka splits a segment does such a file below a swap mean that the swap must be
        // undone.
        world.write_file(segment(1, ".cleaned"), b"half").unwrap();
        rig.set().set_config(id, config());
        rig.pass(3);
        rig.turns(8 * turns);
        world.crash();
        let (mut rig, id) = boot(&world, LogLimits { clean_backoff_ms: None, ..often() }).with_log("t-0");
        model.check(&mut rig, id, &format!("after {turns}"));
    }
}

#[test]
fn a_checkpoint_from_before_a_pass_does_not_report_its_output_as_corrupt() {
    let mut finished = 0;
    for turns in 30..90 {
        let (world, mut rig, id) = new_log(10, config(), LogLimits { checkpoint_ms: 1_000, ..often() });
        for key in ["old", "stays"] {
            append_key(&mut rig, id, key, Some(&[1; 10]));
        }
        rig.until_durable(id);
        // The checkpoint has the header checksum up to here, the end of a batch that survives compaction.
        rig.pass(1_100);
        for _ in 0..4 {
            append_key(&mut rig, id, "old", Some(&[1; 5_000]));
        }
        rig.until_durable(id);
        rig.turns(turns);
        world.crash();
        let (mut rig, id) = boot(&world, LogLimits { clean_backoff_ms: None, ..often() }).with_log("t-0");
        let read_only = rig.reports.iter().any(|report| report.contains("ReadOnly"));
        assert!(!read_only, "after {turns} turns: {:?}", rig.reports);
        finished += usize::from(rig.reports.iter().any(|report| report.contains("is finished")));
        append_key(&mut rig, id, "new", Some(&[1; 10]));
    }
    assert!(finished > 0, "no crash came between a replacement and its index");
}
