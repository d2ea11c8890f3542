//! The simulator's commands: a campaign for CI, and the proof that planted bugs are caught.

use crate::cargo::PLANTED;
use crate::check::run;
use crate::test;
use std::path::Path;

/// Seeds of CI's campaign: the same ones each time, so that what fails there failed because of the change. `sim/tests/seeds/cluster.rs` runs
/// more of them, QUIC among them, in short.
const BRIEF_SEEDS: &str = "4";

/// Clusters cost more: a few short ones, each twice to see that a seed repeats its run.
const BRIEF_NODES: &[&str] = &["--nodes", "--seeds", "3", "--seconds", "8", "--twice"];
/// The same with nonsense between the nodes.
const BRIEF_GARBLED: &[&str] = &["--nodes", "--garbled", "--seeds", "4", "--seconds", "8"];
/// Two regions that change their parts.
const BRIEF_REGIONS: &[&str] = &["--nodes", "--regions", "--seeds", "2", "--seconds", "8"];

/// Logins and access rules while nodes end and fall behind.
const BRIEF_RULES: &[&str] = &["--nodes", "--seed", "1", "--seconds", "8", "--only", "rules,kill,partitions"];

/// Far more than they need, on a machine that does other things too: all of them are to be run.
const BRIEF_MINUTES: &str = "20";

/// A campaign of so many minutes on all cores.
pub(crate) fn campaign(root: &Path, minutes: &str) -> Result<(), String> {
    run(root, "cargo", &["run", "--quiet", "--release", "-p", "sim", "--", "--minutes", minutes], &[])
}

/// The first seeds, by the simulator that CI has built.
pub(crate) fn brief(root: &Path) -> Result<(), String> {
    run(root, &test::program(root, "sim"), BRIEF_RULES, &[])?;
    [&["--seeds", BRIEF_SEEDS], BRIEF_NODES, BRIEF_GARBLED, BRIEF_REGIONS].into_iter().try_for_each(|options| {
        run(root, &test::program(root, "sim"), &[&["--minutes", BRIEF_MINUTES], options].concat(), &[])
    })
}

/// Plants every bug whose name contains `name`.
pub(crate) fn planted(root: &Path, name: &str, rest: &[&str]) -> Result<(), String> {
    let env = PLANTED.env(root)?;
    let env: Vec<_> = env.iter().map(|(name, value)| (*name, value.as_str())).collect();
    let args = [&["run", "--quiet", "--release", "-p", "sim", "--", "--planted", name], rest].concat();
    run(root, "cargo", &args, &env)
}
