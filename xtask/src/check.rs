//! `cargo xtask check` and `quick`: the checks to run during development, cheapest first. Neither modifies the sources.
//! The additional checks of CI are in `test/tiers.rs`.

use crate::{codegen, layering, packages, release, test, tidy};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

/// Format, text rules, layers, generated code, clippy, every Rust test, the models under loom, shards under shuttle.
pub(crate) fn check(root: &Path) -> Result<(), String> {
    test::test(root, &["text", "clippy", "examples", "tests", "loom", "shuttle"])
}

/// Skips the slow checks. The only tests that it runs are the unit tests of the edited crates.
pub(crate) fn quick(root: &Path) -> Result<(), String> {
    text(root)?;
    step("clippy", || clippy(root))?;
    let crates = edited(root)?;
    if crates.is_empty() {
        return Ok(());
    }
    let mut args = vec!["test", "--quiet", "--lib", "--bins", "--no-fail-fast"];
    crates.iter().for_each(|name| args.extend(["-p", name.as_str()]));
    let names: Vec<_> = crates.iter().map(String::as_str).collect();
    step(&format!("unit tests of {}", names.join(", ")), || run(root, "cargo", &args, &[]))
}

/// The crates with files that git sees as changed since the last commit; if there are none, those of the last commit.
fn edited(root: &Path) -> Result<BTreeSet<String>, String> {
    let members = layering::members(root)?;
    let of = |args: &[&str]| -> Result<BTreeSet<String>, String> {
        let output =
            Command::new("git").args(args).current_dir(root).output().map_err(|error| format!("git: {error}"))?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        // Crates can be nested, so a file belongs to the one with the longest matching path.
        let owner = |file: &str| {
            let dirs = members.iter().filter(|member| file.starts_with(&format!("{member}/")));
            dirs.max_by_key(|member| member.len()).and_then(|member| member.rsplit('/').next()).map(str::to_owned)
        };
        Ok(text.lines().filter_map(owner).collect())
    };
    let mut now = of(&["diff", "--name-only", "HEAD"])?;
    now.append(&mut of(&["ls-files", "--others", "--exclude-standard"])?);
    if now.is_empty() { of(&["diff", "--name-only", "HEAD~1", "HEAD"]) } else { Ok(now) }
}

/// Format and every rule that needs no compiler.
pub(crate) fn text(root: &Path) -> Result<(), String> {
    step("format", || run(root, "cargo", &["fmt", "--all", "--check"], &[]))?;
    step("tidy", || tidy::check(root))?;
    step("layers", || layering::check(root))?;
    step("package manifest", || packages::check_manifest(root))?;
    step("versions", || release::check_versions(root))?;
    step("generated code", || codegen::check(root))
}

/// Runs clippy on all targets of the workspace.
pub(crate) fn clippy(root: &Path) -> Result<(), String> {
    let all = ["clippy", "--quiet", "--workspace", "--all-targets", "--", "-D", "warnings"];
    run(root, "cargo", &all, &[])
}

/// Applies the automatic fixes for what `check` would report.
pub(crate) fn fix(root: &Path) -> Result<(), String> {
    codegen::write(root)?;
    packages::sync_manifest(root)?;
    run(root, "cargo", &["fmt", "--all"], &[])
}

/// Writes the tables of settings on their page in `docs/`.
pub(crate) fn write_settings_page(root: &Path) -> Result<(), String> {
    let test = ["test", "--quiet", "--workspace", "--test", "api", "settings_page"];
    run(root, "cargo", &test, &[("RINGLOG_WRITE_DOCS", "1")])
}

/// Runs a step, printing its name and duration.
pub(crate) fn step(name: &str, what: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
    eprintln!("== {name}");
    let start = Instant::now();
    what().map_err(|reason| format!("{reason}\n== {name}: failed"))?;
    eprintln!("== {name}: {:.1} s", start.elapsed().as_secs_f64());
    Ok(())
}

/// A command in `root`. If it is cargo, it builds in `target/`, where the other commands look for binaries.
pub(crate) fn command(root: &Path, program: &str) -> Command {
    let mut command = Command::new(program);
    command.current_dir(root).env("CARGO_TARGET_DIR", root.join("target")).env_remove("CARGO_BUILD_TARGET");
    command
}

pub(crate) fn run(root: &Path, program: &str, args: &[&str], env: &[(&str, &str)]) -> Result<(), String> {
    let status = command(root, program)
        .args(args)
        .envs(env.iter().copied())
        .status()
        .map_err(|error| format!("{program}: {error}; is it installed?"))?;
    if status.success() { Ok(()) } else { Err(format!("`{program} {}` ended with {status}", args.join(" "))) }
}
