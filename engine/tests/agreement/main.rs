//! Checks the simulated disk against real ones. The same operations must give the same results, errors, contents and
//! listings on the simulated disk, io_uring and plain system calls. After a power cut at any point, a real ext4 or xfs
//! must be in a state that the simulated disk allows. The simulator's crash tests rely on this.
//!
//! The power cut is `FS_IOC_SHUTDOWN` without flushing the journal, on a file system on a loop device; it needs root, and
//! for xfs `mkfs.xfs`. What is missing counts as a skip, and the rest runs.
//!
//! `RINGLOG_AGREEMENT_SEEDS=200` tries that many sequences, from `RINGLOG_AGREEMENT_FIRST` on, instead of a few;
//! `cargo xtask agreement 200` is the same.
#![allow(clippy::expect_used, reason = "a test that cannot go on fails")]

mod plan;
mod runner;
mod shared_flush;

use engine::io::Driver;
use engine::io::posix::PosixDriver;
use engine::io::sim::SimWorld;
use engine::io::uring::UringDriver;
use loopdisk::{Disk, FileSystem};
use plan::{Step, plan};
use runner::{Runner, read_tree};
use std::path::Path;

/// The default number of sequences, which takes seconds.
const SEEDS: u64 = 4;
/// The default number of sequences without power cuts, which take milliseconds each.
const SEEDS_WITHOUT_CUT: u64 = 150;
/// Where the operations happen on a simulated disk.
const SIM_ROOT: &str = "/r";

/// The seeds of this run, `few` unless the environment says how many.
fn seeds(few: u64) -> std::ops::Range<u64> {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let first = number("RINGLOG_AGREEMENT_FIRST").unwrap_or(0);
    first..first + number("RINGLOG_AGREEMENT_SEEDS").unwrap_or(few)
}

/// A simulated disk after these operations, and their results.
fn simulated(seed: u64, steps: &[Step]) -> (SimWorld, Vec<String>) {
    let world = SimWorld::new(seed);
    world.write_file(Path::new(SIM_ROOT).join(plan::KEEP), b"").expect("an empty disk takes it");
    let mut runner = Runner::new(Box::new(world.driver()), SIM_ROOT);
    let results = steps.iter().map(|step| runner.perform(step)).collect();
    (world, results)
}

/// A real driver. Callers alternate `uring`, so that both are tested.
fn real_driver(uring: bool) -> Box<dyn Driver> {
    if uring && skips::require(skips::Need::IoUring) {
        Box::new(UringDriver::new().expect("io_uring is available"))
    } else {
        Box::new(PosixDriver::new().expect("epoll is everywhere"))
    }
}

/// Runs the same steps in a real directory with the same initial contents as the simulated one.
fn real(root: &Path, uring: bool, steps: &[Step]) -> Vec<String> {
    std::fs::create_dir(root).expect("new");
    let kept = std::fs::File::create(root.join(plan::KEEP)).expect("new");
    nix::unistd::syncfs(kept).expect("the file system is healthy");
    let mut runner = Runner::new(real_driver(uring), root);
    steps.iter().map(|step| runner.perform(step)).collect()
}

fn listed(steps: &[Step]) -> String {
    steps.iter().enumerate().map(|(at, step)| format!("{at:3} {step:?}\n")).collect()
}

/// Compares the results step by step.
fn assert_same_results(what: &str, steps: &[Step], real: &[String], simulated: &[String]) {
    for (at, (real, simulated)) in real.iter().zip(simulated).enumerate() {
        let done = &steps[..=at];
        assert_eq!(
            real,
            simulated,
            "{what}: step {at}; left is the kernel's, right the simulator's. Steps:\n{}",
            listed(done)
        );
    }
}

#[test]
fn real_and_simulated_disks_give_the_same_results() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("cargo gives tests a directory");
    for seed in seeds(SEEDS_WITHOUT_CUT) {
        let steps = plan(seed);
        let (world, expected) = simulated(seed, &steps);
        for uring in [false, true] {
            let root = dir.path().join(format!("{seed}-{uring}"));
            let results = real(&root, uring, &steps);
            assert_same_results(&format!("seed {seed}, uring {uring}"), &steps, &results, &expected);
            assert_eq!(
                read_tree(&root),
                runner::read_simulated_tree(&world),
                "seed {seed}, uring {uring}: at the end. Steps:\n{}",
                listed(&steps)
            );
        }
    }
}

/// The smallest disk of its kind, or `None` with a skip recorded.
fn mount(kind: FileSystem) -> Option<Disk> {
    let (need, size_bytes) = match kind {
        FileSystem::Ext4 => (skips::Need::LoopExt4, 32 << 20),
        FileSystem::Xfs => (skips::Need::LoopXfs, 320 << 20),
    };
    let parent = Path::new(env!("CARGO_TARGET_TMPDIR"));
    skips::require(need).then(|| Disk::make_sized(parent, kind, size_bytes).expect("the machine can mount it"))
}

/// Cuts the power after every prefix of every sequence, and returns the number of cuts.
fn cut_everywhere(kind: FileSystem) -> Option<u64> {
    let disk = mount(kind)?;
    let mut cuts = 0;
    for seed in seeds(SEEDS) {
        let steps = plan(seed);
        for upto in 0..=steps.len() {
            let steps = &steps[..upto];
            let (world, expected) = simulated(seed, steps);
            let name = format!("{seed}-{upto}");
            let uring = (seed + upto as u64).is_multiple_of(2);
            let what = format!("{kind:?}, seed {seed}, cut after {upto} steps, uring {uring}");
            let root = disk.path().join(&name);
            let results = real(&root, uring, steps);
            assert_same_results(&what, steps, &results, &expected);
            disk.cut_power().and_then(|()| disk.power_up()).expect("its journal is good");
            if let Err(why) = world.allows(&read_tree(&root)) {
                panic!("{what}: the simulated disk does not allow what is there: {why}. Steps:\n{}", listed(steps));
            }
            std::fs::remove_dir_all(&root).expect("ours");
            cuts += 1;
        }
    }
    println!("{kind:?}: {cuts} power cuts, each left a state that the simulated disk allows");
    Some(cuts)
}

#[test]
fn what_a_power_cut_leaves_on_ext4_is_allowed() {
    assert_ne!(cut_everywhere(FileSystem::Ext4), Some(0));
}

#[test]
fn what_a_power_cut_leaves_on_xfs_is_allowed() {
    assert_ne!(cut_everywhere(FileSystem::Xfs), Some(0));
}

/// Negative control: without its syncs, the real disk must fail the check against a simulated disk that did sync.
#[test]
fn the_check_detects_missing_syncs() {
    let Some(disk) = mount(FileSystem::Ext4) else { return };
    let steps = plan::one_durable_file();
    let root = disk.path().join("control");
    let (synced, _) = simulated(0, &steps);
    let results = real(&root, false, &steps[..steps.len() - plan::SYNCS]);
    assert!(results.iter().all(|outcome| outcome.starts_with("ok")), "{results:?}");
    disk.cut_power().and_then(|()| disk.power_up()).expect("its journal is good");
    let why = synced.allows(&read_tree(&root)).expect_err("without its syncs the file is not what it must be");
    println!("as it should be: {why}");
}
