//! Invokes cargo for `cargo xtask test`, with one profile and one target directory so that nothing is built twice.
//!
//! Variant builds (planted bugs, loom, shuttle, the address sanitizer) get their flags from a rustc wrapper that cargo
//! applies only to workspace crates. They therefore share all dependencies with the regular build. Cargo keeps their
//! crates separate, and their linked binaries go to a separate directory.

use crate::check::run;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// A build of the workspace with additional compiler flags.
#[derive(Clone, Copy)]
pub(crate) struct Variant {
    /// The variant's directory in `target/`.
    pub(crate) name: &'static str,
    flags: &'static str,
}

/// Includes the planted bugs that the simulator and the rigs must detect. Each is inactive unless explicitly enabled.
pub(crate) const PLANTED: Variant = Variant { name: "planted", flags: "--cfg planted" };
/// The same for a short-lived node. Unoptimized, because optimizing would take longer than the run.
pub(crate) const PLANTED_NODE: Variant = Variant { name: "planted", flags: "--cfg planted -Copt-level=0" };
/// Uses loom's atomics, cells and reference counts.
pub(crate) const LOOM: Variant = Variant { name: "loom", flags: "--cfg loom -Copt-level=0" };
/// Uses shuttle's equivalents.
pub(crate) const SHUTTLE: Variant = Variant { name: "shuttle", flags: "--cfg shuttle -Copt-level=0" };
/// Checks every memory access in the workspace's crates.
pub(crate) const ADDRESS: Variant =
    Variant { name: "address-sanitizer", flags: "-Zsanitizer=address --cfg asan -Copt-level=0" };
/// The sources of the previous release. Without a flag of their own, cargo would mistake their crates for this checkout's.
pub(crate) const RELEASED_API: Variant = Variant { name: "released-api", flags: "--cap-lints allow --cfg released" };
/// This checkout's side of the comparison with those.
pub(crate) const CURRENT_API: Variant = Variant { name: "current-api", flags: "--cap-lints allow" };

impl Variant {
    /// Runs cargo for this build. `more_env` adds to the variables that select it.
    pub(crate) fn cargo(self, root: &Path, args: &[&str], more_env: &[(&str, &str)]) -> Result<(), String> {
        let target = root.join("target");
        let paths = [self.wrapper(&target)?, target.join(self.name), target];
        let [wrapper, own, shared] = paths.map(|path| path.display().to_string());
        let env =
            [("RUSTC_WORKSPACE_WRAPPER", &*wrapper), ("CARGO_BUILD_BUILD_DIR", &*shared), ("CARGO_TARGET_DIR", &*own)];
        run(root, "cargo", args, &[&env, more_env].concat())
    }

    /// The wrapper's name encodes its flags, because cargo distinguishes builds by that name.
    fn wrapper(self, target: &Path) -> Result<PathBuf, String> {
        let dir = target.join("wrappers");
        let path = dir.join(self.flags.replace(' ', "-"));
        // -Z flags are unstable. RUSTC_BOOTSTRAP enables them without switching to another toolchain.
        let unstable = if self.flags.contains("-Z") { "env RUSTC_BOOTSTRAP=1 " } else { "" };
        let text = format!("#!/bin/sh\nexec {unstable}\"$@\" {}\n", self.flags);
        if fs::read_to_string(&path).is_ok_and(|there| there == text) {
            return Ok(path);
        }
        let written = fs::create_dir_all(&dir)
            .and_then(|()| fs::write(&path, text))
            .and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(0o755)));
        written.map(|()| path.clone()).map_err(|error| format!("{}: {error}", path.display()))
    }
}

/// A binary of the debug build.
pub(crate) fn debug_binary(root: &Path, name: &str) -> PathBuf {
    root.join("target/debug").join(name)
}
