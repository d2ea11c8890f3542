//! Flipped bits, and files that Ringlog did not write. Corruption below the recovery point is reported with its
//! position, and is never served or truncated. Kafka's files in a partition directory are tolerated.

use crate::rig::{DATA, Rig, UID, limits, new_log, small, stored_batch, verify, write_topic_id};
use engine::internal::AppendError;
use engine::io::sim::SimWorld;
use engine::log::{LogConfig, ReadError};
use std::path::Path;

fn boot(world: &SimWorld) -> Rig {
    let mut rig = Rig::simulated(world, &small(), limits());
    rig.tolerates_damage = true;
    rig
}

/// A world with a log of 100 batches of 1,000 bytes, whose recovery point is known, stopped without a shutdown or with
/// one.
fn written(clean: bool) -> SimWorld {
    let (world, mut rig, id) = new_log(5, small(), limits());
    rig.write_many(id, 100, 1, 1000);
    rig.pass(100);
    if clean {
        rig.shutdown();
    } else {
        world.crash();
    }
    world
}

/// The log says which batch is bad, serves the others, and takes no appends.
fn check_corruption(world: &SimWorld, bad: i64) {
    let (mut rig, id) = boot(world).with_log("t-0");
    assert_eq!(rig.set().offsets(id).end, 100, "{:?}", rig.reports);
    for at in (0..100).filter(|&at| at != bad) {
        let slices = rig.fetch(id, at, 500).unwrap();
        assert_eq!(verify(&slices), [(at, at)]);
    }
    match rig.fetch(id, bad, 500) {
        Err(ReadError::Corrupt { base_offset, .. }) => assert_eq!(base_offset, bad),
        other => panic!("batch {bad}: {other:?}"),
    }
}

#[test]
fn a_flipped_bit_below_the_recovery_point_is_reported_and_never_served() {
    let world = written(false);
    world.flip_bit("/data/t-0/00000000000000000065.log", 10_500, 3).unwrap();
    check_corruption(&world, 75);
    let (mut rig, id) = boot(&world).with_log("t-0");
    assert_eq!(rig.reports, ["ReadOnly byte 10000, offset 75: the checksum does not match"]);
    assert_eq!(rig.append(id, 1, 100), Err(AppendError::Unwritable));
}

#[test]
fn a_flipped_bit_in_a_sealed_segment_is_found_by_the_read() {
    for clean in [false, true] {
        let world = written(clean);
        world.flip_bit("/data/t-0/00000000000000000000.log", 30_100, 0).unwrap();
        check_corruption(&world, 30);
    }
}

/// Base offset and leader epoch lie outside the batch's checksum; magic and length decide how it is read at all.
#[test]
fn no_flipped_header_bit_is_served() {
    let world = written(true);
    let intact = world.read_file("/data/t-0/00000000000000000000.log").unwrap();
    for bit in 0..17 * 8 {
        let mut bad = intact.clone();
        bad[30_000 + bit / 8] ^= 1 << (bit % 8);
        world.write_file("/data/t-0/00000000000000000000.log", &bad).unwrap();
        let (mut rig, id) = boot(&world).with_log("t-0");
        for at in 28..40 {
            match rig.fetch(id, at, 500) {
                Ok(slices) => assert!(at != 30 && verify(&slices) == [(at, at)], "bit {bit}: {at}"),
                Err(ReadError::Corrupt { .. }) if at > 35 => panic!("bit {bit}: {at} could be read"),
                // The batches after it are found through the next index entry, 4 KiB later.
                Err(ReadError::Corrupt { position, .. }) => assert!(at >= 30 && position >= 30_000, "bit {bit}: {at}"),
                Err(other) => panic!("bit {bit}: {other}"),
            }
        }
        rig.shutdown();
    }
}

/// A log with ten batches that Kafka wrote and ten of Ringlog's in the same segment, stopped without a shutdown.
fn adopted() -> SimWorld {
    let world = SimWorld::new(7);
    let first: Vec<u8> = (0..10).flat_map(|base| stored_batch(base, 1, 1000, 1000)).collect();
    world.write_file("/data/t-0/00000000000000000000.log", &first).unwrap();
    write_topic_id(&world, UID);
    let (mut rig, id) = boot(&world).with_log("t-0");
    rig.write_many(id, 10, 1, 1000);
    rig.pass(100);
    world.crash();
    world
}

/// A flipped bit in the unsealed segment must neither lose the later batches nor change the log end offset.
#[test]
fn no_flipped_header_bit_below_the_recovery_point_truncates_later_batches() {
    for (at, (world, path, begins, count)) in [
        (written(false), "/data/t-0/00000000000000000065.log", 65, 35),
        (adopted(), "/data/t-0/00000000000000000000.log", 0, 20),
    ]
    .into_iter()
    .enumerate()
    {
        let intact = world.read_file(path).unwrap();
        let end = begins + count;
        for (bad, phase) in [(begins + 5, at), (end - 1, at + 2)] {
            let header = 1000 * (bad - begins) as usize;
            for bit in (phase..61 * 8).step_by(4) {
                let mut bytes = intact.clone();
                bytes[header + bit / 8] ^= 1 << (bit % 8);
                world.write_file(path, &bytes).unwrap();
                let (mut rig, id) = boot(&world).with_log("t-0");
                let label = format!("{path}: batch {bad}, byte {}, bit {}: {:?}", bit / 8, bit % 8, rig.reports);
                let len = 1000 * count as usize;
                let is_kept = world.read_file(path).unwrap().get(..len) == bytes.get(..len);
                assert!(is_kept, "{label}: the file was changed");
                assert_eq!(rig.set().offsets(id).end, end, "{label}");
                assert_eq!(rig.append(id, 1, 100), Err(AppendError::Unwritable), "{label}");
                for at in begins..end {
                    match rig.fetch(id, at, 500) {
                        Ok(slices) => assert!(at != bad && verify(&slices) == [(at, at)], "{label}: {at}"),
                        // Only the checkpoint can detect a corrupt leader epoch, and it cannot tell which batch has it.
                        Err(ReadError::Corrupt { .. }) => {
                            assert!(at >= bad || (12..16).contains(&(bit / 8)), "{label}: {at}");
                        }
                        Err(other) => panic!("{label}: {at}: {other}"),
                    }
                }
            }
        }
    }
}

#[test]
fn a_flipped_last_batch_is_found_at_a_clean_start() {
    for (at, reason) in
        [(34_500, "the checksum does not match"), (34_007, "base offset"), (34_015, "leader epoch 6, expected 7")]
    {
        let world = written(true);
        world.flip_bit("/data/t-0/00000000000000000065.log", at, 0).unwrap();
        let (mut rig, id) = boot(&world).with_log("t-0");
        let [report] = &rig.reports[..] else { panic!("{:?}", rig.reports) };
        assert!(report.starts_with("ReadOnly byte 34000, offset 99: ") && report.contains(reason), "{report}");
        assert_eq!(rig.set().offsets(id).end, 100);
        assert_eq!(rig.append(id, 1, 100), Err(AppendError::Unwritable));
        assert!(matches!(rig.fetch(id, 99, 500), Err(ReadError::Corrupt { .. })));
    }
}

/// Only the checkpoint has the end offset of a log without records.
#[test]
fn offsets_are_not_reused_when_a_checkpoint_is_corrupt() {
    let world = written(false);
    let (mut rig, id) = boot(&world).with_log("t-0");
    let config = LogConfig { retention_ms: 0, ..small() };
    rig.set().set_config(id, config);
    rig.pass(500);
    assert_eq!((rig.set().segments(id).len(), rig.set().offsets(id).start), (1, 100));
    rig.shutdown();
    assert!(world.read_file("/data/t-0/00000000000000000065.log").is_err(), "no segment is left");
    let len = world.read_file("/data/.ringlog/floor-0.rckp").unwrap().len() as u64;
    for at in [0, 5, 20, 40, 80, 90, 120, len / 2 + 16, len - 1] {
        world.flip_bit("/data/.ringlog/floor-0.rckp", at, 2).unwrap();
        let (mut rig, id) = boot(&world).with_log("t-0");
        assert_eq!(rig.set().offsets(id).end, 100, "byte {at}");
        rig.shutdown();
    }
}

/// Until its segment has an index, only the checkpoint protects it.
#[test]
fn a_leader_epoch_that_is_corrupted_after_a_crash_is_detected() {
    let world = written(false);
    world.flip_bit("/data/t-0/00000000000000000065.log", 20_015, 3).unwrap();
    let io = engine::shard::Io::new(Box::new(world.restart()));
    let task_io = io.clone();
    let verified = io.block_on(async move { engine::log::verify(&task_io, Path::new(DATA)).await }, |_| {}).unwrap();
    let [finding] = &verified.findings[..] else { panic!("{verified:?}") };
    assert!(finding.file.ends_with("00000000000000000065.log") && finding.offsets == Some(65..100), "{finding}");
    io.abandon_tasks();
    drop(io);
    let (mut rig, id) = boot(&world).with_log("t-0");
    let [report] = &rig.reports[..] else { panic!("{:?}", rig.reports) };
    assert!(report.starts_with("ReadOnly byte 0, offset 65: a leader epoch is not what"), "{report}");
    assert!(matches!(rig.fetch(id, 85, 500), Err(ReadError::Corrupt { .. })));
    assert_eq!(verify(&rig.fetch(id, 64, 500).unwrap()), [(64, 64)]);
}

#[test]
fn either_identity_file_restores_the_other() {
    for name in ["partition.metadata", "ringlog.origin"] {
        let world = written(true);
        let path = format!("/data/t-0/{name}");
        let intact = world.read_file(&path).unwrap();
        for bit in 0..intact.len() * 8 {
            world.flip_bit(&path, bit as u64 / 8, bit as u8 % 8).unwrap();
            let (mut rig, id) = boot(&world).with_log("t-0");
            assert_eq!(rig.uids["t-0"], UID, "{name} bit {bit}");
            assert_eq!(rig.set().offsets(id).end, 100);
            let [report] = &rig.reports[..] else { panic!("{name} bit {bit}: {:?}", rig.reports) };
            assert!(report.starts_with("Rebuild"), "{name} bit {bit}: {report}");
            rig.shutdown();
            assert_eq!(world.read_file(&path).unwrap(), intact, "{name} bit {bit} is repaired");
        }
    }
}

#[test]
fn files_of_older_versions_get_checksums_at_the_next_startup() {
    let world = written(true);
    world.write_file("/data/t-0/ringlog.origin", b"").unwrap();
    let rig = boot(&world);
    assert_eq!(rig.reports, [""; 0]);
    rig.shutdown();
    world.flip_bit("/data/t-0/partition.metadata", 25, 1).unwrap();
    let rig = boot(&world);
    assert_eq!((rig.reports.len(), rig.uids["t-0"]), (1, UID), "{:?}", rig.reports);
}

#[test]
fn a_bad_header_below_the_recovery_point_keeps_the_end() {
    let world = written(false);
    world.flip_bit("/data/t-0/00000000000000000065.log", 10_016, 7).unwrap();
    let (mut rig, id) = boot(&world).with_log("t-0");
    assert_eq!(rig.set().offsets(id).end, 100, "{:?}", rig.reports);
    assert!(matches!(rig.fetch(id, 75, 500), Err(ReadError::Corrupt { .. })));
    assert_eq!(verify(&rig.fetch(id, 74, 500).unwrap()), [(74, 74)]);
    assert_eq!(rig.append(id, 1, 100), Err(AppendError::Unwritable));
}

#[test]
fn a_lost_or_corrupt_index_is_rebuilt() {
    for clean in [false, true] {
        let world = written(clean);
        world.flip_bit("/data/t-0/00000000000000000000.ridx", 40, 1).unwrap();
        let (mut rig, id) = boot(&world).with_log("t-0");
        rig.check_whole(id);
        assert!(rig.append(id, 1, 100).is_ok());
    }
}

/// A power cut during a truncation can leave such an index, which would be applied to the next segment with its base
/// offset.
#[test]
fn an_index_without_its_segment_is_removed() {
    let world = written(false);
    let index = world.read_file("/data/t-0/00000000000000000000.ridx").unwrap();
    world.write_file("/data/t-0/00000000000000099999.ridx", &index).unwrap();
    let (mut rig, id) = boot(&world).with_log("t-0");
    assert!(world.read_file("/data/t-0/00000000000000099999.ridx").is_err());
    rig.check_whole(id);
}

#[test]
fn a_directory_that_kafka_wrote_opens_and_serves() {
    let world = SimWorld::new(6);
    let first: Vec<u8> = (0..10).flat_map(|base| stored_batch(base, 1, 900, 50)).collect();
    let second = stored_batch(20, 1, 900, 60);
    world.write_file("/data/k-0/00000000000000000000.log", &first).unwrap();
    world.write_file("/data/k-0/00000000000000000020.log", &second).unwrap();
    for name in [
        "00000000000000000000.index",
        "00000000000000000000.timeindex",
        "00000000000000000000.txnindex",
        "00000000000000000020.snapshot",
        "00000000000000000000.log.swap",
        "00000000000000000000.log.cleaned",
        "00000000000000000000.log.deleted",
    ] {
        world.write_file(format!("/data/k-0/{name}"), b"whatever").unwrap();
    }
    world.write_file("/data/k-0/leader-epoch-checkpoint", b"0\n1\n7 0\n").unwrap();
    world.write_file("/data/.kafka_cleanshutdown", b"{}").unwrap();
    world.write_file("/data/log-start-offset-checkpoint", b"0\n1\nk 0 4\n").unwrap();
    world.write_file("/data/lost+found/x", b"").unwrap();
    world.write_file("/data/other-0.abc-stray/x", b"").unwrap();
    let (mut rig, id) = boot(&world).with_log("k-0");
    assert_eq!(rig.logs.len(), 1);
    let offsets = rig.set().offsets(id);
    assert_eq!((offsets.start, offsets.end), (4, 21), "a gap that compaction left is no damage");
    let seen = rig.read_all(id);
    assert_eq!((seen.first(), seen.last()), (Some(&(4, 4)), Some(&(20, 20))));
    assert_eq!(rig.set().epochs(id).unwrap().entries(), [(7, 4)]);
    rig.write(id, 1, 900);
    assert_eq!(rig.read_all(id).last(), Some(&(21, 21)));
    assert!(world.read_file("/data/k-0/00000000000000000000.index").is_ok(), "Kafka's files stay");
    assert!(world.read_file("/data/.kafka_cleanshutdown").is_err(), "Kafka has to verify its indexes if it comes back");
}

#[test]
fn a_log_that_kafka_closed_cleanly_is_never_truncated() {
    let path = "/data/t-0/00000000000000000000.log";
    for (bit, is_closed) in [(8 * 500, true), (8 * 500, false), (8 * 4, true), (8 * 10 + 1, true), (8 * 11, true)] {
        let world = SimWorld::new(8);
        let mut bytes: Vec<u8> = (0..10).flat_map(|base| stored_batch(base, 1, 1000, 1000)).collect();
        bytes[5_000 + bit / 8] ^= 1 << (bit % 8);
        world.write_file(path, &bytes).unwrap();
        write_topic_id(&world, UID);
        if is_closed {
            world.write_file("/data/.kafka_cleanshutdown", b"{}").unwrap();
        }
        let (mut rig, id) = boot(&world).with_log("t-0");
        let is_kept = world.read_file(path).unwrap() == bytes;
        assert_eq!(is_kept, is_closed, "bit {bit}: {:?}", rig.reports);
        if is_closed {
            assert_eq!(rig.append(id, 1, 100), Err(AppendError::Unwritable), "bit {bit}: {:?}", rig.reports);
            assert_eq!(verify(&rig.fetch(id, 4, 500).unwrap()), [(4, 4)]);
        }
        if is_closed && bit == 8 * 500 {
            assert_eq!(verify(&rig.fetch(id, 9, 500).unwrap()), [(9, 9)], "the batches after it are served");
        }
    }
}

#[test]
fn a_legacy_message_that_cannot_be_converted_is_reported() {
    let world = SimWorld::new(7);
    let mut old = vec![0; 100];
    old[16] = 1;
    old[11] = 88;
    world.write_file("/data/k-0/00000000000000000000.log", &old).unwrap();
    let (mut rig, id) = boot(&world).with_log("k-0");
    let [report] = &rig.reports[..] else { panic!("{:?}", rig.reports) };
    assert!(report.starts_with("ReadOnly byte 0: message 0: CRC-32 "), "{report}");
    assert!(report.ends_with("; messages of format 0 or 1 stay as they are, and are not served"), "{report}");
    assert_eq!(rig.append(id, 1, 100), Err(AppendError::Unwritable));
}

/// An adopted log has preallocated space after its end, too.
#[test]
fn a_flipped_bit_after_the_log_end_changes_nothing() {
    let kept = stored_batch(0, 1, 900, 50);
    for bit in 0..70 * 8 {
        let world = SimWorld::new(9);
        let mut file = [&kept[..], &[0; 5000]].concat();
        file[kept.len() + bit / 8] ^= 1 << (bit % 8);
        world.write_file("/data/k-0/00000000000000000000.log", &file).unwrap();
        let (mut rig, id) = boot(&world).with_log("k-0");
        assert!(rig.reports.iter().all(|report| report.starts_with("Cut byte 900, offset 1: ")), "{:?}", rig.reports);
        assert_eq!(rig.read_all(id), [(0, 0)], "bit {bit}");
        rig.append(id, 1, 500).unwrap();
    }
}

#[test]
fn an_invalid_journal_fails_startup_and_is_not_modified() {
    let world = SimWorld::new(8);
    world.write_file("/data/.ringlog/journal-0.rjnl", b"records").unwrap();
    let before = world.fs_list();
    let refused = Rig::try_boot(Box::new(world.restart()), Path::new(DATA), &small(), limits()).err().unwrap();
    assert!(refused.contains("journal-0.rjnl"), "{refused}");
    assert_eq!(world.fs_list(), before);
}
