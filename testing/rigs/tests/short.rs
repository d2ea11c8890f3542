//! A few faults of each kind against this build's binary: every acknowledged record survives, once and in order. The
//! long runs and the negative controls are `cargo xtask rigs`.

#![allow(clippy::expect_used, reason = "a broken set-up should fail its test")]

use rigs::disk::FileSystem;
use rigs::node::{NodeOptions, find_binary};
use rigs::run::{RunOptions, run};
use rigs::trial::{Fault, TrialOptions};
use skips::Need;
use std::time::Duration;

fn check(fault: Fault, durability: &str, times: u64) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let binary = find_binary().expect("the binary `ringlog` is built: run `cargo build -p node`");
    let io = if skips::require(Need::IoUring) { None } else { Some("posix") };
    let node = NodeOptions { binary, durability: durability.into(), io: "auto", shards: 1, planted: None };
    let options = RunOptions {
        trial: TrialOptions { fault, dir: dir.path().to_owned(), node, io, keep: None },
        times,
        seed: 20_261_125,
        time_max: Duration::from_secs(3600),
        until_loss: false,
    };
    let summary = run(&options, |line| println!("{line}")).expect("the rig works");
    assert!(summary.is_clean(), "{summary}");
    assert!(summary.faults == times && summary.checked > 0, "it proved nothing: {summary}");
    let left: Vec<_> = std::fs::read_dir(dir.path()).expect("it is there").flatten().collect();
    assert!(left.is_empty(), "left behind: {left:?}");
}

#[test]
fn kill_9() {
    check(Fault::Kill, "fsync", 5);
}

#[test]
fn kill_9_without_fsync() {
    check(Fault::Kill, "none", 4);
}

#[test]
fn power_cut_on_ext4() {
    if skips::require(Need::LoopExt4) {
        check(Fault::PowerCut(FileSystem::Ext4), "fsync", 4);
    }
}

#[test]
fn power_cut_on_xfs() {
    if skips::require(Need::LoopXfs) {
        check(Fault::PowerCut(FileSystem::Xfs), "fsync", 4);
    }
}
