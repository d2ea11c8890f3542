//! How cargo is called for what `cargo xtask test` runs: one profile and one folder for all of it, so that nothing is built twice.
//!
//! Builds that differ from the product by a flag (planted bugs, loom, shuttle, the address sanitizer) get the flag through a wrapper
//! around rustc that cargo calls for the workspace's own crates only. So they share all dependencies with the product; cargo keeps
//! their crates apart from the product's, and what they link lies in a folder of its own.

use crate::check::run;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// A build of the workspace with more flags than the product has.
#[derive(Clone, Copy)]
pub(crate) struct Variant {
    /// Its folder in `target/`.
    pub(crate) name: &'static str,
    flags: &'static str,
}

/// Has the bugs that the simulator and the rigs must notice. One of them is there when it is switched on, never by itself.
pub(crate) const PLANTED: Variant = Variant { name: "planted", flags: "--cfg planted" };
/// The same for a node that lives for seconds. Like those below it is not optimized, which would take longer than it runs.
pub(crate) const PLANTED_NODE: Variant = Variant { name: "planted", flags: "--cfg planted -Copt-level=0" };
/// Atomics, cells and counts are loom's.
pub(crate) const LOOM: Variant = Variant { name: "loom", flags: "--cfg loom -Copt-level=0" };
/// They are shuttle's.
pub(crate) const SHUTTLE: Variant = Variant { name: "shuttle", flags: "--cfg shuttle -Copt-level=0" };
/// Every access of our crates to memory is checked.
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

    /// The wrapper's name says its flags, because cargo tells builds apart by the name.
    fn wrapper(self, target: &Path) -> Result<PathBuf, String> {
        let folder = target.join("wrappers");
        let path = folder.join(self.flags.replace(' ', "-"));
        // A flag with -Z is no stable one; the compiler is the project's all the same, not another version.
        let unstable = if self.flags.contains("-Z") { "env RUSTC_BOOTSTRAP=1 " } else { "" };
        let text = format!("#!/bin/sh\nexec {unstable}\"$@\" {}\n", self.flags);
        if fs::read_to_string(&path).is_ok_and(|there| there == text) {
            return Ok(path);
        }
        let written = fs::create_dir_all(&folder)
            .and_then(|()| fs::write(&path, text))
            .and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(0o755)));
        written.map(|()| path.clone()).map_err(|error| format!("{}: {error}", path.display()))
    }
}

/// A binary of the debug build.
pub(crate) fn debug_binary(root: &Path, name: &str) -> PathBuf {
    root.join("target/debug").join(name)
}
