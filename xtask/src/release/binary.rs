//! The binary of a release: built with the profile `dist`, linked against an old glibc, and checked for what it needs at run time.

use super::{Release, at, remove, write};
use crate::check::step;
use crate::packages::{MANIFEST, output, read};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The glibc of Debian 11 and Ubuntu 20.04.
const GLIBC_MAX: [u32; 3] = [2, 31, 0];
/// What the Debian package's dependencies and the image provide: glibc's libraries, and the unwinder.
const LIBRARIES: [&str; 8] =
    ["ld-linux", "libc.so", "libdl.so", "libm.so", "libpthread.so", "librt.so", "libutil.so", "libgcc_s.so"];

pub(super) const NEEDS_CONDA: &str = "needs micromamba, mamba or conda, to install a C compiler with an old glibc";

/// One architecture, as different tools name it.
pub(super) struct Architecture {
    /// In Debian and in OCI images.
    pub(super) name: &'static str,
    rust: &'static str,
    conda: &'static str,
}

impl Architecture {
    fn tool(&self, toolchain: &Path, name: &str) -> PathBuf {
        toolchain.join(format!("bin/{}-conda-linux-gnu-{name}", self.rust))
    }
}

pub(super) fn architecture() -> Result<Architecture, String> {
    match std::env::consts::ARCH {
        rust @ "x86_64" => Ok(Architecture { name: "amd64", rust, conda: "linux-64" }),
        rust @ "aarch64" => Ok(Architecture { name: "arm64", rust, conda: "linux-aarch64" }),
        other => Err(format!("releases are built on x86_64 and aarch64, not on {other}")),
    }
}

pub(super) fn build(release: &Release<'_>) -> Result<PathBuf, String> {
    let root = release.root;
    let architecture = architecture()?;
    let triple = format!("{}-unknown-linux-gnu", architecture.rust);
    let variable = triple.replace('-', "_");
    let toolchain = install_toolchain(root, &architecture)?;
    let tool = |name: &str| architecture.tool(&toolchain, name);

    // These replace the caller's flags, which may select this machine's CPU. Panic messages get no local paths.
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from).or_else(|| Some(std::env::home_dir()?.join(".cargo")));
    let flags = [
        format!("--remap-path-prefix={}=ringlog", root.display()),
        format!("--remap-path-prefix={}=cargo", home.ok_or("set CARGO_HOME")?.display()),
    ];

    let target = root.join("target/dist");
    let mut cargo = Command::new("cargo");
    cargo.args(["build", "--locked", "--profile", "dist", "--manifest-path", MANIFEST, "--target", &triple]);
    cargo.current_dir(root).env("CARGO_TARGET_DIR", &target).env_remove("CFLAGS");
    cargo.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f")).env("SOURCE_DATE_EPOCH", release.source_date.to_string());
    cargo.env(format!("CARGO_TARGET_{}_LINKER", variable.to_uppercase()), tool("gcc"));
    cargo.env(format!("CC_{variable}"), tool("gcc")).env(format!("AR_{variable}"), tool("ar"));
    step("binary", || output(&mut cargo).map(drop))?;

    let binary = target.join(triple).join("dist/ringlog");
    check_version(release, &binary)?;
    check_portable(&dynamic_linking(&binary)?).map_err(|reason| format!("{} {reason}", binary.display()))?;
    Ok(binary)
}

/// A binary that was built elsewhere, usually against this machine's glibc.
pub(super) fn given(release: &Release<'_>, path: &Path) -> Result<PathBuf, String> {
    let binary = fs::canonicalize(path).map_err(at(path))?;
    check_version(release, &binary)?;
    if let Err(reason) = check_portable(&dynamic_linking(&binary)?) {
        eprintln!("warning: {} {reason}; do not publish these artifacts", binary.display());
    }
    Ok(binary)
}

/// A program that installs packages from conda-forge.
pub(super) fn conda() -> Option<&'static str> {
    ["micromamba", "mamba", "conda"].into_iter().find(|name| Command::new(name).arg("--version").output().is_ok())
}

/// Installs the packages of `packaging/toolchain.txt` into `.cache/`, unless they are there.
fn install_toolchain(root: &Path, architecture: &Architecture) -> Result<PathBuf, String> {
    let packages = read(root, "packaging/toolchain.txt")?.replace("PLATFORM", architecture.conda);
    let prefix = root.join(".cache/release-toolchain");
    if read(&prefix, "installed").is_ok_and(|installed| installed == packages) {
        return Ok(prefix);
    }

    let mut create = Command::new(conda().ok_or_else(|| format!("`cargo xtask release` {NEEDS_CONDA}"))?);
    create.args(["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge", "--prefix"]);
    create.arg(&prefix).args(packages.lines().filter(|line| !line.starts_with('#')));
    remove(&prefix)?;
    step("toolchain", || output(&mut create).map(drop))?;

    // This file makes GCC add the prefix to each binary's RPATH. Without it, GCC uses its built-in specs.
    let specs = output(Command::new(architecture.tool(&prefix, "gcc")).arg("-print-file-name=specs"))?;
    let specs = Path::new(specs.trim());
    if specs.is_absolute() {
        fs::remove_file(specs).map_err(at(specs))?;
    }

    write(&prefix.join("installed"), &packages)?;
    Ok(prefix)
}

fn check_version(release: &Release<'_>, binary: &Path) -> Result<(), String> {
    let reported = output(Command::new(binary).arg("--version"))?;
    if reported.split_whitespace().take(2).eq(["ringlog", &release.version]) {
        return Ok(());
    }
    Err(format!("{} is `{}`, but {MANIFEST} has version {}", binary.display(), reported.trim(), release.version))
}

fn dynamic_linking(binary: &Path) -> Result<String, String> {
    output(Command::new("readelf").args(["--dynamic", "--version-info", "--wide"]).arg(binary).env("LC_ALL", "C"))
}

/// Checks readelf's output for anything that a system with the oldest supported glibc lacks.
fn check_portable(readelf: &str) -> Result<(), String> {
    if readelf.contains("(RPATH)") || readelf.contains("(RUNPATH)") {
        return Err("searches a directory of the build machine for libraries".to_owned());
    }

    let mut libraries = readelf.lines().filter_map(|line| line.split_once("Shared library: [")?.1.strip_suffix(']'));
    if let Some(library) = libraries.find(|name| !LIBRARIES.iter().any(|known| name.starts_with(known))) {
        return Err(format!("needs {library}, which the packages do not provide"));
    }

    let versions = readelf.lines().filter_map(|line| line.split_once("Name: GLIBC_")?.1.split_whitespace().next());
    // A version that is no number, such as GLIBC_ABI_DT_RELR, counts as too new.
    let numbers = |version: &str| version.split('.').map(|part| part.parse().unwrap_or(u32::MAX)).collect::<Vec<_>>();
    let newest = versions.max_by_key(|version| numbers(version)).ok_or("is not linked against glibc")?;
    if numbers(newest).as_slice() > GLIBC_MAX.as_slice() {
        return Err(format!("needs GLIBC_{newest}, which glibc {}.{} does not have", GLIBC_MAX[0], GLIBC_MAX[1]));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PORTABLE: &str = "
 0x0000000000000001 (NEEDED)             Shared library: [libgcc_s.so.1]
 0x0000000000000001 (NEEDED)             Shared library: [libc.so.6]
  0x0010:   Name: GCC_4.2.0  Flags: none  Version: 9
  0x0020:   Name: GLIBC_2.4  Flags: none  Version: 3
  0x0030:   Name: GLIBC_2.31  Flags: none  Version: 2
";

    #[test]
    fn a_binary_may_need_only_what_glibc_2_31_has() {
        assert_eq!(check_portable(PORTABLE), Ok(()));
        for (line, reason) in [
            ("  0x0040:   Name: GLIBC_2.32  Flags: WEAK  Version: 4", "needs GLIBC_2.32,"),
            ("  0x0040:   Name: GLIBC_ABI_DT_RELR  Flags: none  Version: 4", "needs GLIBC_ABI_DT_RELR,"),
            (" 0x0000000000000001 (NEEDED)             Shared library: [libcrypto.so.3]", "needs libcrypto.so.3,"),
            (" 0x000000000000000f (RPATH)              Library rpath: [/opt/lib]", "searches a directory"),
        ] {
            assert!(check_portable(&format!("{PORTABLE}{line}")).unwrap_err().starts_with(reason), "{line}");
        }
        assert!(check_portable("There is no dynamic section in this file.").is_err());
    }
}
