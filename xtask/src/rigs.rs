//! `cargo xtask rigs`: faults that are real, against the real binary, and the proof that the rigs would notice.
//!
//! What the faults are and what is checked after them is in `sim/rigs`.

use crate::cargo::{CI, PLANTED_NODE, Variant, binaries};
use crate::check::{run, step};
use crate::programs;
use std::path::Path;
use std::process::Command;

/// Each file system that power is cut on.
const FILE_SYSTEMS: [&str; 2] = ["ext4", "xfs"];
/// Loses what was acknowledged in any fault.
const EARLY: &str = "engine: acknowledge before the write";
/// Loses it in power cuts only.
const UNFLUSHED: &str = "engine: skip the data sync";
/// Most faults that a planted bug may survive unseen.
const CONTROL_TIMES: &str = "60";
/// With which the rigs say that this machine cannot have such faults.
const NOT_HERE: i32 = 77;

/// A few faults of each kind, and the controls, as CI has them.
pub(crate) fn short(root: &Path) -> Result<(), String> {
    programs::build_some(root, &["disks", "short"], &[])?;
    faults(root)?;
    build_planted(root)?;
    controls(root)
}

/// The figures of docs/durability.md: a thousand kills, five hundred cuts on each file system, on a release build.
pub(crate) fn long(root: &Path) -> Result<(), String> {
    run(root, "cargo", &["build", "--quiet", "--release", "-p", "node", "-p", "rigs"], &[])?;
    let rigs = Rigs { root, profile: "release" };
    rigs.faults("1000", "500", "500")?;
    build_planted(root)?;
    rigs.controls()
}

/// A few faults of each kind against the broker that CI has built.
pub(crate) fn faults(root: &Path) -> Result<(), String> {
    Rigs { root, profile: CI }.faults("15", "8", "5")
}

/// A node that acknowledges too early must be caught by the same rigs.
pub(crate) fn controls(root: &Path) -> Result<(), String> {
    Rigs { root, profile: CI }.controls()
}

/// The node with planted bugs, in a folder of its own.
pub(crate) fn build_planted(root: &Path) -> Result<(), String> {
    let env = PLANTED_NODE.env(root)?;
    let env: Vec<_> = env.iter().map(|(name, value)| (*name, value.as_str())).collect();
    programs::build_some(root, &["disks"], &env)
}

struct Rigs<'a> {
    root: &'a Path,
    profile: &'static str,
}

impl Rigs<'_> {
    fn faults(&self, kills: &str, cuts: &str, kills_without_flush: &str) -> Result<(), String> {
        step("kill -9", || self.start(None, &["kill", "--times", kills]))?;
        for fs in FILE_SYSTEMS {
            step(&format!("power cuts on {fs}"), || self.start(None, &["powercut", "--fs", fs, "--times", cuts]))?;
        }
        step("kill -9, durability=none", || {
            self.start(None, &["kill", "--times", kills_without_flush, "--durability", "none"])
        })
    }

    fn controls(&self) -> Result<(), String> {
        let control = |what: &[&str], bug: &str| {
            let expect = ["--times", CONTROL_TIMES, "--planted", bug, "--expect-loss"];
            let args = [what, &expect].concat();
            step(&format!("negative control, {}, {bug}", what.join(" ")), || self.start(Some(PLANTED_NODE), &args))
        };
        control(&["kill"], EARLY)?;
        for fs in FILE_SYSTEMS {
            control(&["powercut", "--fs", fs], EARLY)?;
            control(&["powercut", "--fs", fs], UNFLUSHED)?;
        }
        Ok(())
    }

    /// Runs the rigs against a node, of the product or of a variant. What cannot be done on this machine is said and passed over.
    fn start(&self, node: Option<Variant>, args: &[&str]) -> Result<(), String> {
        // The planted node is always CI's.
        let profile = if node.is_some() { CI } else { self.profile };
        let node = binaries(self.root, node, profile).join("ringlog");
        let program = binaries(self.root, None, self.profile).join("rigs");
        let mut command = Command::new(&program);
        command.args(args).env("RINGLOG_BIN", node).current_dir(self.root);
        let status = command.status().map_err(|error| format!("{}: {error}", program.display()))?;
        match status.code() {
            Some(0) => Ok(()),
            Some(NOT_HERE) => {
                eprintln!("== passed over: this machine cannot do it, see above");
                Ok(())
            }
            _ => Err(format!("`rigs {}` ended with {status}", args.join(" "))),
        }
    }
}
