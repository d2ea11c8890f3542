//! The simulator's commands: a campaign for CI, and the proof that planted bugs are caught.

use crate::cargo::{PLANTED, debug_binary};
use crate::check::run;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;

/// The quick tier runs the same seeds every time, so a failure comes from the change. `testing/sim/tests/seeds` has more.
const QUICK: &[&[&str]] = &[
    &["--seeds", "4", "--seconds", "6"],
    // A search by time while a full disk has the log truncated.
    &["--seed", "2000064", "--seeds", "1", "--seconds", "5"],
    // A kill before a truncation is flushed, and a power cut after the restart.
    &["--logs", "--seed", "2004400", "--seeds", "1"],
    &["--nodes", "--seed", "1", "--seeds", "1", "--seconds", "8", "--twice"],
    &["--nodes", "--seed", "3", "--seeds", "1", "--seconds", "8", "--twice"],
    &[
        "--nodes",
        "--seed",
        "2",
        "--seconds",
        "6",
        "--links",
        "tcp",
        "--only",
        "groups,operator,power-cut,partitions,balancer",
    ],
    &["--nodes", "--garbled", "--seeds", "4", "--seconds", "8"],
    &["--nodes", "--regions", "--seeds", "2", "--seconds", "8"],
    &["--nodes", "--seed", "1", "--seconds", "8", "--only", "rules,kill,partitions"],
    &["--seed", "1", "--seconds", "8", "--clients", "3", "--only", "share-groups,idempotent,power-cut,kill"],
    &["--nodes", "--seconds", "8", "--links", "tcp", "--only", "share-groups,elections,power-cut,transactions"],
    &["--nodes", "--seed", "1", "--seconds", "3", "--links", "tcp", "--only", "corrupt-tails"],
    &["--nodes", "--seed", "1", "--seconds", "4", "--links", "tcp", "--only", "lost-segments"],
    &["--nodes", "--seed", "1", "--seconds", "2", "--links", "tcp", "--only", "bad-blocks"],
    &["--nodes", "--seed", "3", "--seconds", "3", "--links", "tcp", "--only", "lost-disks"],
    &["--nodes", "--seed", "1", "--seconds", "2", "--links", "tcp", "--only", "damaged-target"],
    &["--nodes", "--seed", "1", "--seconds", "2", "--links", "tcp", "--only", "lost-tail"],
    &["--nodes", "--seed", "1", "--seconds", "2", "--links", "tcp", "--only", "damaged-last-copy"],
    &["--nodes", "--seed", "1", "--seconds", "2", "--links", "tcp", "--only", "damaged-voters"],
    &["--nodes", "--seed", "1", "--seconds", "2", "--links", "tcp", "--only", "unlinked-metadata"],
    // A hanging disk, and a full one.
    &["--nodes", "--seed", "4", "--seconds", "3", "--links", "tcp", "--only", "sick-node"],
    &["--nodes", "--seed", "10", "--seconds", "3", "--links", "tcp", "--only", "sick-node"],
    &["--nodes", "--seed", "4", "--seconds", "2", "--links", "tcp", "--only", "slow-flushes"],
    &["--nodes", "--seed", "2", "--seconds", "2", "--links", "tcp", "--only", "slow-dns"],
    &["--nodes", "--seed", "2", "--seconds", "2", "--links", "tcp", "--only", "wrong-clock,idempotent,commits"],
    &["--tiered", "--seconds", "3", "--clients", "2", "--only", "consumers,retention,power-cut,flaky-bucket"],
    &["--nodes", "--tiered", "--seconds", "3", "--links", "tcp", "--only", "transactions,reassignments,bucket-outage"],
];

const FULL: &[&[&str]] = &[
    &["--seeds", "100"],
    &["--nodes", "--seeds", "500"],
    &["--nodes", "--garbled", "--seeds", "100"],
    &["--nodes", "--regions", "--seeds", "50"],
    &["--tiered", "--seeds", "25"],
    &["--nodes", "--tiered", "--seeds", "50"],
    &["--nodes", "--zones", "--seeds", "100"],
];

/// Too long for the quick tier.
const REGRESSIONS: &[&[&str]] = &[
    // A fetch that needs several disk reads, and a group member with a large lag.
    &["--seed", "266", "--seeds", "1"],
    &["--seed", "697781497", "--seeds", "1"],
    // A full disk refuses a producer's first batch, and takes its second.
    &["--seed", "1", "--seeds", "1"],
    // A region creates its shadow topics again, and an old checkpoint still has their logs.
    &["--nodes", "--regions", "--seed", "123"],
    // Groups and large batches through several disasters.
    &["--nodes", "--seed", "2", "--seeds", "1", "--seconds", "8", "--twice"],
    // A leader becomes unreachable twice within a minute.
    &["--nodes", "--seed", "950008"],
    // The metadata log has lost its partition.metadata, and a journal has records of a deleted topic.
    &["--nodes", "--seed", "1005247"],
    // An isolated controller is asked to delete an ACL that its successor has created.
    &["--nodes", "--seed", "1010005"],
    // The followers of a new controller all take a snapshot, at 2 s per flush.
    &["--nodes", "--seed", "1011373"],
    // A pre-vote is rejected, and segments roll during the first commits, at 2 s per flush.
    &["--nodes", "--seed", "37", "--seconds", "2", "--only", "slow-flushes,kill"],
    // A consumer fetches from a follower whose oldest segment is being restored.
    &["--nodes", "--seed", "2000212"],
    // A metadata segment is deleted while it is being opened.
    &["--nodes", "--seed", "2002028"],
    // All nodes lose power during a partition's first write, which one of the two that return has kept.
    &["--nodes", "--seed", "4211021"],
    // A power cut follows a producer snapshot of records that are not flushed, and local retention.
    &["--tiered", "--seed", "5000329", "--seconds", "10"],
    // The due segments of an idle follower end in its leaders' active ones.
    &["--nodes", "--tiered", "--seed", "10", "--only", "tiered,reassignments,elections,transactions,bucket-outage"],
    // An audit reads through the smallest block cache while the producers continue.
    &["--nodes", "--tiered", "--seed", "5001001", "--seconds", "10"],
    // The only voter stores three snapshots while a follower's read of an older one is queued.
    &["--nodes", "--zones", "--seed", "8020796"],
    // A journal fails while unwritable logs on several shards have records in it.
    &[
        "--nodes",
        "--seed",
        "4320055",
        "--seconds",
        "5",
        "--clients",
        "1",
        "--links",
        "tcp",
        "--only",
        "careless,yesterday,power-cut,disk-errors,reassignments,throttles,transactions,balancer,share-groups",
    ],
];

const RUN_RELEASE: &[&str] = &["run", "--quiet", "--release", "-p", "sim", "--"];

/// A campaign of so many minutes on all cores.
pub(crate) fn campaign(root: &Path, minutes: &str) -> Result<(), String> {
    run(root, "cargo", &[RUN_RELEASE, &["--minutes", minutes]].concat(), &[])
}

/// Fixed seeds, on the debug build.
pub(crate) fn brief(root: &Path) -> Result<(), String> {
    let simulator = debug_binary(root, "sim").display().to_string();
    QUICK.iter().try_for_each(|options| run(root, &simulator, options, &[]))
}

/// New seeds. They share the optimized build of the planted bugs, none of which is enabled.
pub(crate) fn fresh_seeds(root: &Path) -> Result<(), String> {
    REGRESSIONS.iter().try_for_each(|options| run_planted_build(root, options))?;

    let first = fresh_seed();
    FULL.iter().try_for_each(|options| run_planted_build(root, &[*options, &["--seed", &first]].concat()))
}

/// Draws a seed and prints it, so that a failure can be reproduced.
pub(crate) fn fresh_seed() -> String {
    let seed = RandomState::new().hash_one(()) % 1_000_000_000;
    println!("seed: {seed}");
    seed.to_string()
}

/// Plants each bug in turn, for a fixed number of runs.
pub(crate) fn all_planted(root: &Path) -> Result<(), String> {
    planted(root, "", &["--runs", "600"])
}

/// Plants every bug whose name contains `name`.
pub(crate) fn planted(root: &Path, name: &str, rest: &[&str]) -> Result<(), String> {
    run_planted_build(root, &[&["--planted", name], rest].concat())
}

fn run_planted_build(root: &Path, options: &[&str]) -> Result<(), String> {
    PLANTED.cargo(root, &[RUN_RELEASE, options].concat(), &[])
}
