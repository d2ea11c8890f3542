//! Compares the public items of every library crate with release 0.3's, using cargo-semver-checks.
//!
//! Left to itself, that tool would build all dependencies once per crate and side. So it is given rustdoc's JSON, which is generated
//! with the dependencies in `target/`. It does not compare the types of parameters and fields, nor follow re-exports across crates.

use super::{clear, output_of};
use crate::cargo::{CURRENT_API, RELEASED_API, Variant};
use crate::check::command;
use crate::layering;
use crate::test::skipped;
use serde_json::Value;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

const RELEASE: &str = "884f4a16";
const TOOL: &str = ".cache/semver/bin/cargo-semver-checks";

/// The members that only test, measure or build the product.
const TEST_SUPPORT: &[&str] = &["testing/", "bench", "loom-tests", "xtask", "transport/examples/"];

/// The types that a crate now re-exports from another one, which the tool would report as removed. For those from
/// `log-types`, a test in `node/src/compat/store.rs` checks their paths and shapes instead.
const REEXPORTED: &[(&str, &str)] = &[
    ("console", "Listener"),
    (
        "broker",
        "CompactionTerms Durability KnownTransactions LogId LogOffsets ReadRange RepairError RepairEvent RepairPolicy",
    ),
    (
        "engine",
        "Append CompactionTerms Damage Durability KnownTransactions LogConfig LogId LogOffsets RepairError RepairEvent \
         RepairPolicy",
    ),
];

/// JSON output is unstable. Only rustdoc is told to allow it, because build scripts that see the variable would run again.
const RUSTDOC: &str = "#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc \"$@\"\n";
const RUSTDOC_FLAGS: &str =
    "-Zunstable-options --output-format=json --document-private-items --document-hidden-items --cap-lints=allow";

/// Fails if a change would need a new major version.
pub(crate) fn check(root: &Path) -> Result<(), String> {
    if !root.join(TOOL).exists() {
        return skipped::record("public API", "needs cargo-semver-checks (install.sh --full)");
    }
    if output_of(command(root, "git").args(["cat-file", "-e", RELEASE])).is_err() {
        return skipped::record("public API", "needs release 0.3 (a clone with its history)");
    }

    let sources = check_out_release(root)?;
    let crates = libraries(&sources)?;
    let released = document(root, &sources, RELEASED_API, &crates)?;
    let current = document(root, &copy_unhidden(root)?, CURRENT_API, &crates)?;
    for (name, types) in REEXPORTED {
        hide_types(&released.join(format!("{name}.json")), types)?;
    }

    let mut broken = Vec::new();
    for name in crates {
        let file = format!("{}.json", name.replace('-', "_"));
        let mut tool = command(root, &root.join(TOOL).display().to_string());
        tool.args(["semver-checks", "--release-type=minor"]);
        tool.arg("--baseline-rustdoc").arg(released.join(&file)).arg("--current-rustdoc").arg(current.join(&file));
        if !tool.status().map_err(|error| format!("{TOOL}: {error}"))?.success() {
            broken.push(name);
        }
    }
    if broken.is_empty() { Ok(()) } else { Err(format!("not compatible with release 0.3: {}", broken.join(", "))) }
}

/// Makes the structs and enums named in `types` private in a crate's rustdoc JSON, so that they are not compared.
fn hide_types(file: &Path, types: &str) -> Result<(), String> {
    let text = fs::read_to_string(file).map_err(|error| format!("{}: {error}", file.display()))?;
    let mut json: Value = serde_json::from_str(&text).map_err(|error| format!("{}: {error}", file.display()))?;

    for item in json["index"].as_object_mut().into_iter().flat_map(|index| index.values_mut()) {
        let is_type = item["inner"].get("struct").or(item["inner"].get("enum")).is_some();
        if is_type && types.split(' ').any(|name| item["name"] == name) {
            item["visibility"] = "crate".into();
        }
    }
    fs::write(file, json.to_string()).map_err(|error| format!("{}: {error}", file.display()))
}

fn check_out_release(root: &Path) -> Result<PathBuf, String> {
    let sources = root.join("target").join(RELEASED_API.name).join("sources");
    let archive = sources.join("sources.tar");
    clear(&sources)?;
    output_of(command(root, "git").args(["archive", RELEASE, "--output"]).arg(&archive))?;
    output_of(command(&sources, "tar").arg("-xf").arg(&archive))?;
    Ok(sources)
}

/// Copies this checkout without its `#[doc(hidden)]` attributes. The released forms are hidden but still compile, whereas the
/// tool takes a hidden item for a removed one.
fn copy_unhidden(root: &Path) -> Result<PathBuf, String> {
    let sources = root.join("target").join(CURRENT_API.name).join("sources");
    clear(&sources)?;
    let listing = output_of(command(root, "git").args(["ls-files", "--cached", "--others", "--exclude-standard"]))?;

    for name in listing.lines().filter(|name| root.join(name).is_file()) {
        let (from, to) = (root.join(name), sources.join(name));
        let copy = || {
            fs::create_dir_all(to.parent().unwrap_or(&sources))?;
            if from.extension().is_some_and(|extension| extension == "rs") {
                fs::write(&to, fs::read_to_string(&from)?.replace("#[doc(hidden)]", "").replace("#![doc(hidden)]", ""))
            } else {
                fs::copy(&from, &to).map(drop)
            }
        };
        copy().map_err(|error| format!("{name}: {error}"))?;
    }
    Ok(sources)
}

/// The names of a workspace's library crates. Packages are named as their directories.
fn libraries(workspace: &Path) -> Result<Vec<String>, String> {
    let mut members = layering::members(workspace)?;
    members.retain(|member| !TEST_SUPPORT.iter().any(|prefix| member.starts_with(prefix)));
    Ok(members.iter().filter_map(|member| member.rsplit('/').next()).map(str::to_owned).collect())
}

/// Writes a JSON file for each of the crates of `workspace`, and returns their directory.
fn document(root: &Path, workspace: &Path, side: Variant, crates: &[String]) -> Result<PathBuf, String> {
    let home = root.join("target").join(side.name);
    let (json, rustdoc) = (home.join("doc"), home.join("rustdoc"));
    clear(&json)?;
    let written = fs::write(&rustdoc, RUSTDOC);
    let written = written.and_then(|()| fs::set_permissions(&rustdoc, fs::Permissions::from_mode(0o755)));
    written.map_err(|error| format!("{}: {error}", rustdoc.display()))?;

    let manifest = format!("--manifest-path={}", workspace.join("Cargo.toml").display());
    let mut args = vec!["doc", "--locked", "--lib", "--no-deps", "--features=transport/conformance", &manifest];
    args.extend(crates.iter().flat_map(|name| ["-p", name]));
    side.cargo(root, &args, &[("RUSTDOC", &rustdoc.display().to_string()), ("RUSTDOCFLAGS", RUSTDOC_FLAGS)])?;
    Ok(json)
}
