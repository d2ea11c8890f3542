//! Flips one bit at a time, in every 4 KiB of every file of a node that was stopped or killed. A flip in live bytes
//! must be detected by startup, `ringlog verify`, the scrub or a read, with its file and offsets, and must never reach
//! a consumer. A flip in unused space must have no effect.
//!
//! The full tier takes every batch header and some blocks of each large file, the quick tier a sample of those.
//! `RINGLOG_FLIPS=1 cargo test --release -p node --test bit_flips` takes every block of every file, `RINGLOG_FLIPS=16`
//! sixteen bits of each.

#![allow(clippy::expect_used, clippy::unwrap_used, reason = "a broken set-up should fail its test")]

#[path = "../common/mod.rs"]
mod common;
mod look;
mod written;

use engine::io::sim::Rng;
use look::{DATA, LogState, Observation, look, names, verify, world};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use written::{End, File, written};

const BLOCK: usize = 4096;
/// The number of blocks sampled per file, unless `RINGLOG_FLIPS` selects all.
const BLOCKS_PER_FILE: usize = 12;
/// The quick tier takes one in this many of those blocks, and of the batch headers.
const QUICK_ONE_IN: usize = 8;
const SPARE: &str = ".ringlog/spare";
/// Space that is reserved for starting on a full disk.
const RESERVE: &str = ".ringlog/reserve";
/// Written by the disk watchdog, and read only by a node with a shared metadata log.
const PROBE: &str = ".ringlog/disk-probe";

/// What a byte is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Use {
    /// Part of the batch with this base offset.
    Batch(i64),
    /// Part of a file that is derived from others or has a copy.
    Private,
    /// Nothing depends on it.
    Nothing,
}

#[derive(Debug, Default)]
struct Tally {
    flips: u64,
    start: u64,
    verify: u64,
    scrub: u64,
    read: u64,
    unaffected: u64,
}

/// Classifies a byte of a file, using the state of the intact log directory.
fn use_of(truth: &Observation, file: &File, at: usize) -> Use {
    let path = Path::new(DATA).join(&file.path);
    let name = path.file_name().unwrap().to_string_lossy().into_owned();
    let dir = path.parent().unwrap();
    if dir.ends_with(SPARE) || path.ends_with(RESERVE) || path.ends_with(PROBE) || name.ends_with(".deleted") {
        return Use::Nothing;
    }
    let Some(base) = name.strip_suffix(".log") else { return Use::Private };
    let base: i64 = base.parse().expect("a segment");
    let seen = &truth.logs[dir];
    let (_, end, _) = *seen.segments.iter().find(|&&(of, _, _)| of == base).expect("recovery knows it");
    let mut position = 0;
    for (&offset, batch) in seen.batches.range(base..end) {
        position += batch.len();
        if at < position {
            return Use::Batch(offset);
        }
    }
    Use::Nothing
}

/// The files of the same log, and the log directory's own files that describe it.
fn neighbours(files: &[File], file: &File) -> Vec<File> {
    let dir = file.path.parent().unwrap();
    let is_top_level = |dir: &Path| dir.as_os_str().is_empty() || dir.ends_with(".ringlog");
    if is_top_level(dir) {
        return files.iter().filter(|other| !other.path.starts_with(SPARE)).cloned().collect();
    }
    let is_log = !dir.starts_with(SPARE);
    let is_one = |other: &&File| {
        let parent = other.path.parent().unwrap();
        is_top_level(parent) || other.path == file.path || (is_log && parent == dir)
    };
    files.iter().filter(is_one).cloned().collect()
}

/// The part of the truth that a world with these files can show.
fn part_of(truth: &Observation, files: &[File]) -> BTreeMap<PathBuf, LogState> {
    let is_there = |dir: &Path| files.iter().any(|file| Path::new(DATA).join(&file.path).parent() == Some(dir));
    truth.logs.iter().filter(|(dir, _)| is_there(dir)).map(|(dir, seen)| (dir.clone(), seen.clone())).collect()
}

/// Checks that every served batch is as written. Returns the number of batches that were not served.
fn check_served(truth: &BTreeMap<PathBuf, LogState>, got: &Observation, what: &str) -> usize {
    let mut missing = 0;
    for (dir, seen) in truth {
        let served = &got.logs.get(dir).unwrap_or_else(|| panic!("{what}: {} is gone", dir.display())).batches;
        for (offset, bytes) in served {
            assert!(seen.batches.get(offset) == Some(bytes), "{what}: wrong bytes served at {offset} of {dir:?}");
        }
        missing += seen.batches.keys().filter(|offset| !served.contains_key(offset)).count();
    }
    missing
}

/// Nothing but the batches may differ.
fn check_facts(truth: &BTreeMap<PathBuf, LogState>, got: &Observation, what: &str) {
    for (dir, seen) in truth {
        let got = &got.logs[dir];
        assert_eq!((got.uid, got.start, got.end), (seen.uid, seen.start, seen.end), "{what}: {dir:?}");
    }
}

fn flip_everything(log_dir: &[File], end: End, seed: u64, one_in: usize) -> Tally {
    let truth = look(&world(log_dir), None);
    let before = verify(&world(log_dir));
    assert_eq!(before.findings, [], "nothing is corrupt yet");
    assert!(truth.refused.is_empty() && truth.scrubbed.is_empty());
    let asked: Option<u64> = std::env::var("RINGLOG_FLIPS").ok().and_then(|count| count.parse().ok());
    let mut rng = Rng::new(seed);
    let mut tally = Tally::default();
    for file in log_dir {
        let stride = if asked.is_some() { 1 } else { (file.bytes.len() / BLOCK / BLOCKS_PER_FILE).max(1) * one_in };
        let blocks = (0..file.bytes.len()).step_by(BLOCK * stride);
        for block in blocks.flat_map(|block| (0..asked.unwrap_or(1)).map(move |_| block)) {
            let len = (file.bytes.len() - block).min(BLOCK) as u64;
            let (at, bit) = (block + rng.below(len) as usize, rng.below(8) as u8);
            flip(log_dir, &truth, file, (at, bit), end, &mut tally);
        }
    }
    tally
}

/// Flips bits in the header fields that a scan of the batches relies on: the twelve bytes of base offset and leader
/// epoch, which the CRC does not cover, and the last offset delta.
fn flip_headers(log_dir: &[File], end: End, seed: u64, one_in: usize) -> Tally {
    let truth = look(&world(log_dir), None);
    let mut rng = Rng::new(seed);
    let mut tally = Tally::default();
    for file in log_dir.iter().filter(|file| file.path.extension().is_some_and(|is| is == "log")) {
        let path = Path::new(DATA).join(&file.path);
        let Some(seen) = path.parent().and_then(|dir| truth.logs.get(dir)) else { continue };
        let base: i64 = path.file_stem().unwrap().to_string_lossy().parse().expect("a segment");
        let (_, end_offset, _) = *seen.segments.iter().find(|&&(of, _, _)| of == base).expect("recovery knows it");
        let mut position = 0;
        for (index, (_, batch)) in seen.batches.range(base..end_offset).enumerate() {
            // Base offset is 0 to 7, leader epoch 12 to 15, last offset delta 23 to 26.
            for at in [rng.below(8), 12 + rng.below(4), 23 + rng.below(4)] {
                if index.is_multiple_of(one_in) {
                    flip(log_dir, &truth, file, (position + at as usize, rng.below(8) as u8), end, &mut tally);
                }
            }
            position += batch.len();
        }
    }
    tally
}

fn flip(log_dir: &[File], truth: &Observation, file: &File, (at, bit): (usize, u8), end: End, tally: &mut Tally) {
    let what = format!("bit {bit} of byte {at} of {}", file.path.display());
    let mut files = neighbours(log_dir, file);
    let intact = part_of(truth, &files);
    files.iter_mut().filter(|other| other.path == file.path).for_each(|other| other.bytes[at] ^= 1 << bit);
    let path = Path::new(DATA).join(&file.path);
    let world = world(&files);
    let verified = verify(&world);
    let got = look(&world, Some(truth));
    let missing = check_served(&intact, &got, &what);
    check_facts(&intact, &got, &what);
    let new_reports: Vec<_> = got.reports.difference(&truth.reports).collect();
    let by_start = new_reports.iter().any(|report| report.starts_with(&path.display().to_string()));
    let by_scrub = got.scrubbed.iter().any(|(file, _)| *file == path);
    tally.flips += 1;
    tally.start += u64::from(by_start);
    tally.verify += u64::from(!verified.findings.is_empty());
    tally.scrub += u64::from(by_scrub);
    tally.read += u64::from(missing > 0);
    match use_of(truth, file, at) {
        Use::Batch(offset) => {
            let named = verified.findings.iter().any(|finding| names(finding, &file.path, Some(offset)));
            assert!(named, "{what}: verify does not say that batch {offset} is bad: {:?}", verified.findings);
            let read = got.refused.iter().any(|(file, refused)| *file == path && *refused == offset);
            assert!(read, "{what}: batch {offset} was not refused: {:?}", got.refused);
            assert!(by_scrub || by_start, "{what}: the scrub says {:?}", got.scrubbed);
        }
        Use::Private => {
            let named = verified.findings.iter().any(|finding| names(finding, &file.path, None));
            assert!(named, "{what}: verify does not find it: {:?}", verified.findings);
            let is_older = truth.snapshots.keys().all(|(dir, upto)| path != dir.join(format!("{upto:020}.rsnap")));
            let nodes = ["meta.properties", "meta.properties.rcpy", "log-dirs"];
            let by_rest = nodes.iter().any(|name| file.path.ends_with(name));
            let is_idle = by_rest || (is_older && path.extension().is_some_and(|is| is == "rsnap"));
            assert!(by_start || is_idle, "{what}: the start says {new_reports:?}");
            assert_eq!((missing, got.refused.len()), (0, 0), "{what}: no record is concerned");
            for (key, state) in &got.snapshots {
                assert!(truth.snapshots.get(key).is_none_or(|known| known == state), "{what}: state of {key:?}");
            }
        }
        Use::Nothing => {
            assert_eq!(verified.findings, [], "{what}: nothing depends on it");
            // A flip just past the log end looks like a torn write, so recovery truncates the space that contains it.
            let is_truncation = |report: &&&String| report.contains("action: Cut,") && end == End::Killed;
            assert_eq!(
                new_reports.iter().filter(|report| !is_truncation(report)).count(),
                0,
                "{what}: the start says {new_reports:?}"
            );
            assert!(missing == 0 && got.refused.is_empty() && got.scrubbed.is_empty(), "{what}");
            tally.unaffected += 1;
        }
    }
}

/// A node may stop after retention has advanced the log start offset but before it has deleted the segments below. The
/// next start deletes them.
fn leave_out_obsolete(log_dir: &mut Vec<File>) {
    const HOT: &str = "hot-0";
    let start = look(&world(log_dir), None).logs[&Path::new(DATA).join(HOT)].start;
    let is_obsolete = |file: &mut File| {
        let base = file.path.file_stem().and_then(|stem| stem.to_str()?.parse::<i64>().ok());
        let is_of_segment = file.path.extension().is_some_and(|kind| kind == "log" || kind == "ridx");
        file.path.starts_with(HOT) && is_of_segment && base.is_some_and(|base| base < start)
    };
    for file in log_dir.extract_if(.., is_obsolete) {
        println!("{} lies below the start, {start}", file.path.display());
    }
}

fn check(end: End, seed: u64, one_in: usize) {
    let mut log_dir = written(end);
    // The node verifies the metadata log, not the engine (tests/broker/metadata_log.rs). The fence matters only to
    // older versions.
    log_dir.retain(|file| {
        !["__cluster_metadata-0", ".ringlog/metadata-flushed", ".ringlog/metadata-reserve", ".ringlog/cluster"]
            .iter()
            .any(|it| file.path.starts_with(it))
    });
    leave_out_obsolete(&mut log_dir);
    let begin = std::time::Instant::now();
    let headers = flip_headers(&log_dir, end, seed, one_in);
    println!("{end:?}, headers: {headers:?} in {:.1} s", begin.elapsed().as_secs_f64());
    let tally = flip_everything(&log_dir, end, seed, one_in);
    println!("{end:?}: {tally:?} in {:.1} s", begin.elapsed().as_secs_f64());
    assert!(tally.flips > 100 / one_in as u64 && tally.verify == tally.flips - tally.unaffected, "{tally:?}");
}

#[test]
fn of_a_stopped_node() {
    check(End::Stopped, 1, QUICK_ONE_IN);
}

#[test]
fn of_a_killed_node() {
    check(End::Killed, 2, QUICK_ONE_IN);
}

#[test]
#[ignore = "full tier: every batch header"]
fn more_of_a_stopped_node() {
    check(End::Stopped, 1, 1);
}

#[test]
#[ignore = "full tier: every batch header"]
fn more_of_a_killed_node() {
    check(End::Killed, 2, 1);
}
