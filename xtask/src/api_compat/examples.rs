//! Type-checks release 0.3's examples, and the restored paths of release 0.1, as a user's crate against today's libraries.
//!
//! Cargo resolves the user's manifest, which checks its version requirements and features. It would then build every dependency again
//! with other features, so rustc is called directly, with the libraries that the tests have already built.

use super::{clear, output_of};
use crate::check::command;
use crate::programs;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// `git archive 884f4a16 engine/examples transport/examples/transport-unix | gzip -9n`
const ARCHIVE: &str = "testing/clients/released/884f4a16-examples.tar.gz";
const ARCHIVE_CRC: u32 = 0x0cef_9a03;
const OLD_PATHS: &str = "testing/clients/released/paths_0_1.rs";

/// The roots of the archive's crates, with their options. The library comes before its users.
const CRATES: &[(&str, &[&str])] = &[
    ("engine/examples/quickstart.rs", &[]),
    ("engine/examples/async_tail.rs", &[]),
    ("engine/examples/crash_and_resume.rs", &[]),
    ("transport/examples/transport-unix/src/lib.rs", &["--crate-type=lib", "--crate-name=transport_unix"]),
    ("transport/examples/transport-unix/src/main.rs", &["--extern=transport_unix"]),
    ("transport/examples/transport-unix/tests/unix/main.rs", &["--extern=transport_unix", "--test"]),
];

/// The user's manifest, in `target/released-examples`. `cargo add --git` records these version requirements.
const MANIFEST: &str = r#"
[workspace]

[package]
name = "user"
edition = "2024"

[lib]
path = "transport/examples/transport-unix/src/lib.rs"

[dependencies]
broker = { version = "0.1.0", path = "../../kafka/broker" }
cli = { version = "0.1.0", path = "../../tools/cli" }
engine = { version = "0.1.0", path = "../../engine" }
node = { version = "0.1.0", path = "../../node" }
protocol = { version = "0.1.0", path = "../../kafka/protocol" }
requests = { version = "0.1.0", path = "../../testing/requests" }
transport = { version = "0.1.0", path = "../../transport", features = ["conformance"] }
transport-quic = { version = "0.1.0", path = "../../transport-quic" }
transport-tcp = { version = "0.1.0", path = "../../transport-tcp" }
nix = "0.32"
socket2 = "0.6"
tempfile = "3"
tokio = "1"
"#;

/// Fails if one of them no longer compiles.
pub(crate) fn check(root: &Path) -> Result<(), String> {
    let user = root.join("target/released-examples");
    clear(&user)?;
    unpack(&root.join(ARCHIVE), &user)?;

    let messages = output_of(command(root, "cargo").args(programs::build_broker_args()).arg("--message-format=json"))?;
    let artifacts: Vec<Value> = messages.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    let externs = resolve(root, &user)?.lines().skip(1).map(|line| as_extern(line, &artifacts)).collect::<Vec<_>>();
    let externs = externs.into_iter().collect::<Result<Vec<_>, _>>()?;

    // Cargo gives each crate its own output directory.
    let files = artifacts.iter().filter_map(|it| it["filenames"].as_array()).flatten().filter_map(Value::as_str);
    let dirs = BTreeSet::from_iter(files.filter_map(|file| Path::new(file).parent()));
    let search_paths = Vec::from_iter(dirs.iter().map(|dir| format!("-Ldependency={}", dir.display())));

    let examples = CRATES.iter().map(|(source, options)| (user.join(source), *options));
    for (source, options) in examples.chain([(root.join(OLD_PATHS), &["--crate-type=lib"][..])]) {
        let mut rustc = command(root, "rustc");
        rustc.args(["--edition=2024", "--emit=metadata", "--cap-lints=allow"]).args(&search_paths);
        rustc.arg("--out-dir").arg(&user).arg("-L").arg(&user).args(&externs).args(options).arg(&source);
        // The transport's tests name their binary at compile time.
        rustc.env("CARGO_BIN_EXE_ringlog-unix", "ringlog-unix");

        if !rustc.status().map_err(|error| format!("rustc: {error}"))?.success() {
            return Err(format!("{} compiled with its release; restore what it uses", source.display()));
        }
        println!("{} compiles", source.strip_prefix(root).unwrap_or(&source).display());
    }
    Ok(())
}

fn unpack(archive: &Path, into: &Path) -> Result<(), String> {
    let mut crc = flate2::Crc::new();
    crc.update(&fs::read(archive).map_err(|error| format!("{}: {error}", archive.display()))?);
    if crc.sum() != ARCHIVE_CRC {
        return Err(format!("{ARCHIVE} was changed; restore it, and make the libraries fit the examples"));
    }
    output_of(command(into, "tar").arg("-xzf").arg(archive)).map(drop)
}

/// The user's crate and its direct dependencies, one `NAME vVERSION … [FEATURES]` a line, at the workspace's locked versions.
fn resolve(root: &Path, user: &Path) -> Result<String, String> {
    let written = fs::write(user.join("Cargo.toml"), MANIFEST);
    let written = written.and_then(|()| fs::copy(root.join("Cargo.lock"), user.join("Cargo.lock")));
    written.map_err(|error| format!("{}: {error}", user.display()))?;

    let tree = ["tree", "--quiet", "--offline", "--depth=1", "--prefix=none", "--format={p} [{f}]"];
    let tree = output_of(command(user, "cargo").args(tree))?;
    // The tests enable this feature for themselves, so the examples would compile even if users lost it.
    if !tree.lines().any(|line| line.starts_with("engine ") && line.split(['[', ',', ']']).any(|it| it == "embedded")) {
        return Err("`embedded` must stay a default feature of `engine`".to_owned());
    }
    Ok(tree)
}

/// The `--extern` option for a line of [`resolve`], from cargo's messages.
fn as_extern(dependency: &str, artifacts: &[Value]) -> Result<String, String> {
    let (name, rest) = dependency.split_once(" v").ok_or_else(|| format!("cargo tree printed {dependency:?}"))?;
    let (name, version) = (name.replace('-', "_"), rest.split(' ').next().unwrap_or(rest));
    let is_wanted = |artifact: &&Value| {
        let built = artifact["package_id"].as_str().and_then(|id| id.rsplit(['#', '@']).next());
        artifact["target"]["name"] == name && built == Some(version)
    };

    let files = artifacts.iter().filter(is_wanted).filter_map(|artifact| artifact["filenames"].as_array()).flatten();
    let mut files = files.filter_map(Value::as_str).map(PathBuf::from);
    let library = files.find(|file| file.extension().is_some_and(|extension| extension == "rlib"));
    let library = library.ok_or_else(|| format!("the broker's build does not include {name} {version}"))?;
    Ok(format!("--extern={name}={}", library.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_changed_archive_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let changed = directory.path().join("changed.tar.gz");
        fs::write(&changed, [fs::read(crate::root().join(ARCHIVE)).unwrap(), vec![0]].concat()).unwrap();
        assert!(unpack(&changed, directory.path()).unwrap_err().contains("was changed"));
    }

    #[test]
    fn the_resolved_version_is_linked() {
        let built = |id, file| json!({ "package_id": id, "target": { "name": "a_b" }, "filenames": ["x.rmeta", file] });
        let artifacts = [built("registry+url#a-b@0.2.0", "new.rlib"), built("path+file:///a-b#0.1.0", "old.rlib")];

        assert_eq!(as_extern("a-b v0.1.0 (/a-b) []", &artifacts).unwrap(), "--extern=a_b=old.rlib");
        assert_eq!(as_extern("a-b v0.2.0 [std]", &artifacts).unwrap(), "--extern=a_b=new.rlib");
        assert!(as_extern("a-b v0.3.0 []", &artifacts).is_err());
    }
}
