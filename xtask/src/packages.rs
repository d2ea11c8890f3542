//! What users install: the package `ringlog` in `packaging/ringlog`, which `cargo install` finds, and the Debian
//! package that `packaging/debian/build` makes of it. `cargo xtask deb` builds the latter. The quick test tier compiles
//! the former, and the full tier installs it. The artifacts that are published are in `release`.

use crate::check::run;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

pub(crate) const MANIFEST: &str = "packaging/ringlog/Cargo.toml";
/// In bytes: a little above the installed binary's size, so that growth is noticed.
const SIZE_MAX: u64 = 43_000_000;
/// In both manifests, the release profile's settings follow this line, up to the end of the file.
const SHARED_PROFILE: &str = "# `cargo xtask fix` copies the rest of the workspace's manifest to packaging/ringlog.\n";

/// `cargo xtask deb`: builds the program as `cargo install` does, and packs it.
pub(crate) fn deb(root: &Path) -> Result<(), String> {
    install(root)?;
    let mut build = Command::new(root.join("packaging/debian/build"));
    build.arg(installed(root)).arg(root.join("target/debian")).env("DPKG_DEB_COMPRESSOR_LEVEL", "9");
    print!("{}", output(&mut build)?);
    Ok(())
}

/// Runs `cargo install` on the working tree, into the build directory.
fn install(root: &Path) -> Result<(), String> {
    let target = text(&root.join("target/package"));
    let install = ["install", "--locked", "--path", "packaging/ringlog", "--root", &target];
    run(root, "cargo", &install, &[("CARGO_TARGET_DIR", &target)])
}

/// The full tier's build. A user's build has no size limit.
pub(crate) fn install_within_size(root: &Path) -> Result<(), String> {
    install(root)?;
    let size = fs::metadata(installed(root)).map_err(|error| format!("the program: {error}"))?.len();
    if size > SIZE_MAX { Err(format!("the program has {size} bytes, and {SIZE_MAX} are allowed")) } else { Ok(()) }
}

/// Compiles what `cargo install --locked` does, with its lock file, features and profile, but generates no code.
pub(crate) fn compile(root: &Path) -> Result<(), String> {
    let target = text(&root.join("target/package-check"));
    let check = ["check", "--quiet", "--locked", "--release", "--manifest-path", MANIFEST];
    // Build scripts still compile their C libraries, which are never linked.
    run(root, "cargo", &check, &[("CARGO_TARGET_DIR", &target), ("CFLAGS", "-O0")])
}

/// The binary that users get.
pub(crate) fn installed(root: &Path) -> PathBuf {
    root.join("target/package/bin/ringlog")
}

/// Gives the package `ringlog` the workspace's release profile and dependency versions.
pub(crate) fn sync_manifest(root: &Path) -> Result<(), String> {
    fs::write(root.join(MANIFEST), synced_manifest(root)?).map_err(|error| format!("{MANIFEST}: {error}"))?;
    let lock = root.join(MANIFEST).with_file_name("Cargo.lock");
    fs::copy(root.join("Cargo.lock"), &lock).map_err(|error| format!("{}: {error}", lock.display()))?;
    resolve(root, &[])
}

/// Fails if `cargo install --locked` would use another profile or other dependencies than the workspace.
pub(crate) fn check_manifest(root: &Path) -> Result<(), String> {
    let (ours, theirs) = (read(root, "Cargo.lock")?, read(root, "packaging/ringlog/Cargo.lock")?);
    let same_versions = theirs.lines().filter(|line| line.starts_with("checksum")).all(|line| ours.contains(line));
    if same_versions && read(root, MANIFEST)? == synced_manifest(root)? && resolve(root, &["--locked"]).is_ok() {
        return Ok(());
    }
    Err("packaging/ringlog is out of date; run `cargo xtask fix`".to_owned())
}

fn synced_manifest(root: &Path) -> Result<String, String> {
    let (workspace, package) = (read(root, "Cargo.toml")?, read(root, MANIFEST)?);
    match (package.split_once(SHARED_PROFILE), workspace.split_once(SHARED_PROFILE)) {
        (Some((own, _)), Some((_, shared))) => Ok([own, SHARED_PROFILE, shared].concat()),
        _ => Err(format!("Cargo.toml and {MANIFEST} must both have the line {SHARED_PROFILE}")),
    }
}

/// Updates the package's lock file, which drops what the package does not need.
fn resolve(root: &Path, options: &[&str]) -> Result<(), String> {
    let tree = ["tree", "--quiet", "--depth", "0", "--manifest-path", MANIFEST];
    output(Command::new("cargo").args(tree).args(options).current_dir(root)).map(drop)
}

pub(crate) fn read(root: &Path, name: &str) -> Result<String, String> {
    fs::read_to_string(root.join(name)).map_err(|error| format!("{name}: {error}"))
}

/// What a program prints; an error unless it succeeds.
pub(crate) fn output(command: &mut Command) -> Result<String, String> {
    let output = command.stderr(Stdio::inherit()).output().map_err(|error| format!("{command:?}: {error}"))?;
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() { Ok(stdout) } else { Err(format!("{command:?} ended with {}", output.status)) }
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use skips::Need;

    const THROWAWAY_ROOT: [Need; 2] = [Need::NetworkNamespace, Need::Program { name: "ip", package: "iproute2" }];

    #[test]
    fn a_throwaway_root_leaves_the_machine_unchanged() {
        if !THROWAWAY_ROOT.into_iter().all(skips::require) {
            return;
        }
        // Under /var, like the package's log directory.
        let directory = tempfile::tempdir_in("/var/tmp").unwrap();
        let (old, new) = (text(&directory.path().join("old")), text(&directory.path().join("new")));
        fs::write(&old, "records").unwrap();

        let script = format!("rm -f old {old} && install -D /dev/null {new} && test ! -e /run/systemd");
        let program = text(&crate::root().join("packaging/throwaway-root"));
        run(directory.path(), &program, &[&text(directory.path()), "sh", "-c", &script], &[]).unwrap();
        assert_eq!(fs::read_to_string(old).unwrap(), "records");
        assert!(!Path::new(&new).exists());
    }
}
