//! `cargo xtask rigs`: real faults against the real binary, and controls which show that the rigs detect data loss.
//!
//! `testing/rigs` defines the faults and the checks after them.

use crate::cargo::{PLANTED_NODE, debug_binary};
use crate::check::{run, step};
use crate::test::skipped;
use crate::{packages, programs};
use skips::Need;
use std::path::{Path, PathBuf};

/// Each file system that power is cut on.
const FILE_SYSTEMS: [(&str, Need); 2] = [("ext4", Need::LoopExt4), ("xfs", Need::LoopXfs)];
/// A planted bug that loses acknowledged records in any fault.
const EARLY: &str = "engine: acknowledge before the write";
/// A planted bug that loses them only in power cuts.
const UNFLUSHED: &str = "engine: skip the data sync";
/// A planted bug must be detected within this many faults.
const CONTROL_TIMES: &str = "60";

/// A few faults of each kind, and the controls.
pub(crate) fn short(root: &Path) -> Result<(), String> {
    crate::test::test(root, &["rigs", "rigs' controls"])
}

/// The figures of testing/README.md: a thousand kills, five hundred cuts on each file system, on a release build.
pub(crate) fn long(root: &Path) -> Result<(), String> {
    run(root, "cargo", &["build", "--quiet", "--release", "-p", "node", "-p", "rigs"], &[])?;
    let [program, node] = ["rigs", "ringlog"].map(|name| root.join("target/release").join(name));
    Rigs { root, program: program.clone(), node }.faults("1000", "500", "500")?;
    build_planted(root)?;
    Rigs { root, program, node: planted_node(root) }.controls()
}

/// A few faults of each kind against the debug build.
pub(crate) fn faults(root: &Path) -> Result<(), String> {
    Rigs { root, program: debug_binary(root, "rigs"), node: debug_binary(root, "ringlog") }.faults("15", "8", "5")
}

/// More of them against the installed binary.
pub(crate) fn on_release(root: &Path) -> Result<(), String> {
    Rigs { root, program: debug_binary(root, "rigs"), node: packages::installed(root) }.faults("50", "25", "15")
}

/// A node that acknowledges too early must be caught by the same rigs.
pub(crate) fn controls(root: &Path) -> Result<(), String> {
    Rigs { root, program: debug_binary(root, "rigs"), node: planted_node(root) }.controls()
}

/// Builds the node with planted bugs, in a separate directory.
pub(crate) fn build_planted(root: &Path) -> Result<(), String> {
    PLANTED_NODE.cargo(root, &programs::build_broker_args(), &[])
}

fn planted_node(root: &Path) -> PathBuf {
    root.join("target").join(PLANTED_NODE.name).join("debug/ringlog")
}

struct Rigs<'a> {
    root: &'a Path,
    program: PathBuf,
    /// The binary under test.
    node: PathBuf,
}

impl Rigs<'_> {
    fn faults(&self, kills: &str, cuts: &str, kills_without_flush: &str) -> Result<(), String> {
        self.start(&[], &["kill", "--times", kills])?;
        for (fs, need) in FILE_SYSTEMS {
            self.start(&[need], &["powercut", "--fs", fs, "--times", cuts])?;
        }
        self.start(&[], &["kill", "--times", kills_without_flush, "--durability", "none"])
    }

    fn controls(&self) -> Result<(), String> {
        let control = |needs: &[Need], fault: &[&str], bug: &str| {
            self.start(needs, &[fault, &["--times", CONTROL_TIMES, "--planted", bug, "--expect-loss"]].concat())
        };
        control(&[], &["kill"], EARLY)?;
        for (fs, need) in FILE_SYSTEMS {
            control(&[need], &["powercut", "--fs", fs], EARLY)?;
            control(&[need], &["powercut", "--fs", fs], UNFLUSHED)?;
        }
        Ok(())
    }

    fn start(&self, needs: &[Need], args: &[&str]) -> Result<(), String> {
        let name = format!("rigs {}", args.join(" "));
        let [program, node] = [&self.program, &self.node].map(|path| path.display().to_string());
        // Its own directory: the rigs remove what earlier runs left in theirs.
        let directory = self.root.join("target/rigs").display().to_string();
        std::fs::create_dir_all(&directory).map_err(|error| format!("{directory}: {error}"))?;
        let args = [args, &["--dir", &directory]].concat();
        let rig = || run(self.root, &program, &args, &[("RINGLOG_BIN", &node)]);
        skipped::unless_met(&name, &[needs, &[Need::IoUring]].concat(), || step(&name, rig))
    }
}
