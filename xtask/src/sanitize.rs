//! `cargo xtask sanitize` and `miri`: test buffers, mailboxes and drivers under the sanitizers and Miri. These need
//! optional toolchain components. The command tries once to install a missing one with rustup; if that fails, it exits
//! with installation instructions.

use crate::cargo::ADDRESS;
use crate::check::{run, step};
use crate::test::skipped;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Arguments of `cargo test`: buffers, mailboxes and executor; conformance of the kernel drivers; mailbox stress.
const TESTS: &[&[&str]] = &[
    &["--lib", "--", "mem::", "mailbox::", "shard::", "log::chunk"],
    &["--test", "drivers", "--", "--skip", "::sim::"],
    &["--test", "stress", "--test", "scripts"],
];

/// The subset for Miri, which lacks io_uring and is hundreds of times slower.
const MIRI_TESTS: &[&[&str]] =
    &[&["-p", "engine", "--lib", "--", "mem::", "mailbox::", "log::chunk"], &["-p", "loom-tests", "--test", "stress"]];

/// A file of the component `rust-src`, relative to the sysroot.
const STD_SOURCE: &str = "lib/rustlib/src/rust/library/std/src/lib.rs";

/// Both sanitizers, or the named one.
pub(crate) fn sanitize(root: &Path, only: Option<&str>) -> Result<(), String> {
    match only {
        None => address(root).and_then(|()| thread(root)),
        Some("address") => address(root),
        Some("thread") => thread(root),
        Some(name) => Err(format!("no sanitizer is called {name}; there are address and thread")),
    }
}

/// Instruments the workspace's crates and the generic code that they instantiate. The C allocator is checked globally.
pub(crate) fn address(root: &Path) -> Result<(), String> {
    // A dropped driver deliberately leaks the buffers that the kernel still holds.
    let leaks = ("ASAN_OPTIONS", "detect_leaks=0");
    step("address sanitizer", || under(&[], |args| ADDRESS.cargo(root, args, &[leaks])))
}

/// ThreadSanitizer needs a rebuilt standard library, so that its accesses are instrumented too, and so that the fence
/// in reference counting, which the sanitizer cannot see, becomes a load.
fn thread(root: &Path) -> Result<(), String> {
    source_of_std(&[])?;
    let target = root.join("target/thread-sanitizer").display().to_string();
    let env = [
        // Enables the unstable flag without switching to another toolchain.
        ("RUSTC_BOOTSTRAP", "1"),
        ("RUSTFLAGS", "-Zsanitizer=thread"),
        ("CARGO_TARGET_DIR", target.as_str()),
        ("TSAN_OPTIONS", "halt_on_error=1"),
    ];
    // With an explicit target, the flags do not apply to build scripts and procedural macros.
    let host = crate::fuzz::host()?;
    step("thread sanitizer", || under(&["--target", &host, "-Zbuild-std"], |args| run(root, "cargo", args, &env)))
}

fn under(how: &[&str], cargo: impl Fn(&[&str]) -> Result<(), String>) -> Result<(), String> {
    // Always select both packages. With only one, cargo would resolve other features and rebuild the engine.
    let test = ["test", "--quiet", "-p", "engine", "-p", "loom-tests"];
    TESTS.iter().try_for_each(|tests| cargo(&[&test, how, tests].concat()))
}

/// Runs the buffer and mailbox tests in Miri, which checks provenance, initialization and data races.
pub(crate) fn miri(root: &Path) -> Result<(), String> {
    let miri = || Command::new("cargo").args(["+nightly", "miri", "--version"]).output();
    component(&sysroot(&["+nightly"])?, "miri", || miri().is_ok_and(|output| output.status.success()))?;
    source_of_std(&["+nightly"])?;
    let target = root.join("target/miri").display().to_string();
    // Isolation forbids the clock, with which tests bound their waits.
    let env = [("MIRIFLAGS", "-Zmiri-disable-isolation"), ("CARGO_TARGET_DIR", target.as_str())];
    MIRI_TESTS.iter().try_for_each(|tests| run(root, "cargo", &[&["+nightly", "miri", "test"], *tests].concat(), &env))
}

/// For the full tier, which does not change the toolchain.
pub(crate) fn thread_if_installed(root: &Path) -> Result<(), String> {
    if sysroot(&[])?.join(STD_SOURCE).exists() {
        return thread(root);
    }
    skipped::record("thread sanitizer", "needs the standard library's source (rustup component add rust-src)")
}

/// For the full tier, which does not change the toolchain.
pub(crate) fn miri_if_installed(root: &Path) -> Result<(), String> {
    // Unlike `rustc +nightly`, this never downloads a missing toolchain.
    let nightly = Command::new("rustup").args(["run", "nightly", "rustc", "--print", "sysroot"]).output();
    let nightly = nightly.map(|output| PathBuf::from(String::from_utf8_lossy(&output.stdout).trim()));
    if nightly.is_ok_and(|sysroot| sysroot.join("bin/miri").exists() && sysroot.join(STD_SOURCE).exists()) {
        return miri(root);
    }
    skipped::record("miri", "needs miri (rustup toolchain install nightly --component miri,rust-src)")
}

/// The sysroot of the toolchain that these `rustc` arguments select. The directory is named after the toolchain.
fn sysroot(rustc: &[&str]) -> Result<PathBuf, String> {
    let output = Command::new("rustc").args(rustc).args(["--print", "sysroot"]).output();
    let output = output.map_err(|error| format!("rustc: {error}; is it installed?"))?;
    if output.status.success() {
        return Ok(PathBuf::from(String::from_utf8_lossy(&output.stdout).trim()));
    }
    let why = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(format!("cannot run here: `rustc {} --print sysroot` says: {why}", rustc.join(" ")))
}

fn source_of_std(rustc: &[&str]) -> Result<(), String> {
    let sysroot = sysroot(rustc)?;
    component(&sysroot, "rust-src", || sysroot.join(STD_SOURCE).exists())
}

/// Installs a component with rustup if it is missing.
fn component(sysroot: &Path, name: &str, is_there: impl Fn() -> bool) -> Result<(), String> {
    if is_there() {
        return Ok(());
    }
    let toolchain = sysroot.file_name().unwrap_or_default().to_string_lossy();
    let add = ["component", "add", name, "--toolchain", &toolchain];
    eprintln!("{name} of {toolchain} is not installed; asking rustup for it");
    let installed = Command::new("rustup").args(add).output();
    if is_there() {
        return Ok(());
    }
    let why =
        installed.map_or_else(|error| error.to_string(), |out| String::from_utf8_lossy(&out.stderr).trim().to_owned());
    Err(format!("cannot run here: {toolchain} has no {name}, and `rustup {}` did not install it: {why}", add.join(" ")))
}
