//! What people install: the package `ringlog` in `packaging/ringlog`, which `cargo install` finds, and the Debian package that
//! `packaging/debian/build` makes of it. `cargo xtask deb` builds the latter; a part of `cargo xtask test` installs both and uses
//! them.

use crate::cargo::CI;
use crate::check::run;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const MANIFEST: &str = "packaging/ringlog/Cargo.toml";
/// Unpacked, in bytes: above what it has, so that growth is noticed. QUIC, TLS and the console keep it from the goal of 15 MB.
const SIZE_MAX: u64 = 20_000_000;
/// Who runs a broker that was installed without a package, where the tests are root: nobody.
const NOBODY: &str = "65534";

/// `cargo xtask deb`: builds the program as `cargo install` does, and packs it.
pub(crate) fn deb(root: &Path) -> Result<(), String> {
    let target = root.join("target/package");
    let build = ["build", "--release", "--locked", "--manifest-path", MANIFEST];
    run(root, "cargo", &build, &[("CARGO_TARGET_DIR", &text(&target))])?;
    let program = target.join("release/ringlog");
    let size = fs::metadata(&program).map_err(|error| format!("the program: {error}"))?.len();
    if size > SIZE_MAX {
        return Err(format!("the program has {size} bytes, and {SIZE_MAX} are allowed"));
    }
    println!("{}", pack(root, &program, &root.join("target/debian"), "9")?);
    Ok(())
}

/// Gives the package `ringlog` the versions of dependencies that everything else here has.
pub(crate) fn lock(root: &Path) -> Result<(), String> {
    let own = root.join(MANIFEST).with_file_name("Cargo.lock");
    fs::copy(root.join("Cargo.lock"), &own).map_err(|error| format!("{}: {error}", own.display()))?;
    // It leaves out what the package does not need.
    let list = ["metadata", "--format-version", "1", "--manifest-path", MANIFEST];
    output(Command::new("cargo").args(list).current_dir(root)).map(drop)
}

/// Makes the Debian package of a program that was built, and says where it is. `level` is how much work goes into making it small.
fn pack(root: &Path, program: &Path, folder: &Path, level: &str) -> Result<String, String> {
    let mut build = Command::new(root.join("packaging/debian/build"));
    let build = build.args([program, folder]).env("DPKG_DEB_COMPRESSOR_LEVEL", level);
    Ok(output(build)?.trim().to_owned())
}

/// Installs both outside the checkout, as of the last commit, and uses them. The profile is the one of all tests: to optimise the
/// program once more would take longer than everything else here.
pub(crate) fn install_and_use(root: &Path) -> Result<(), String> {
    let place = PathBuf::from(output(Command::new("mktemp").args(["-d", "-t", "ringlog-installed-XXXXXX"]))?.trim());
    let used = install_into(root, &place);
    let _ = fs::remove_dir_all(&place);
    used
}

fn install_into(root: &Path, place: &Path) -> Result<(), String> {
    let target = root.join("target/package");
    let url = format!("file://{}", root.display());
    let install = ["install", "--quiet", "--locked", "--git", &url, "ringlog", "--profile", CI, "--root", &text(place)];
    // What the tests' build has made already is taken from there.
    let build = text(&root.join("target"));
    run(place, "cargo", &install, &[("CARGO_TARGET_DIR", &text(&target)), ("CARGO_BUILD_BUILD_DIR", &build)])?;
    let is_root = output(Command::new("id").arg("-u"))?.trim() == "0";
    let program = place.join("bin/ringlog");
    let data = place.join("data");
    fs::create_dir(&data).map_err(|error| format!("{}: {error}", data.display()))?;
    if is_root {
        run(place, "chmod", &["-R", "a+rX", "."], &[])?;
        run(place, "chown", &[NOBODY, "data"], &[])?;
    }
    let user = is_root.then_some(NOBODY);
    main_job(&program, user, &["--listen", "127.0.0.1:0", "--data-dir", &text(&data)])?;
    println!("the package `ringlog` is installed by cargo and works");
    if !is_root || Command::new("dpkg-shlibdeps").arg("--version").output().is_err() {
        println!("the Debian package is not tried: that takes root and Debian's dpkg-dev");
        return Ok(());
    }
    if output(Command::new("dpkg-query").args(["--show", "ringlog"])).is_ok() {
        println!("the Debian package is not tried: it is installed here, and in use perhaps");
        return Ok(());
    }
    let package = pack(root, &program, place, "0")?;
    let had_user = output(Command::new("getent").args(["passwd", "ringlog"])).is_ok();
    let used = run(place, "dpkg", &["--install", &package], &[]).and_then(|()| use_package());
    let purged = run(place, "dpkg", &["--purge", "ringlog"], &[]);
    used.and(purged)?;
    if !had_user {
        run(place, "userdel", &["ringlog"], &[])?;
    }
    println!("the Debian package is installed, works and is gone again");
    Ok(())
}

/// The program as the unit starts it, by the package's own user, with its own settings but for the port, which may be taken here.
fn use_package() -> Result<(), String> {
    main_job(
        Path::new("/usr/bin/ringlog"),
        Some("ringlog"),
        &["/etc/ringlog/server.properties", "--listen", "127.0.0.1:0"],
    )?;
    for file in ["/usr/share/man/man1/ringlog.1.gz", "/usr/share/bash-completion/completions/ringlog"] {
        fs::metadata(file).map_err(|error| format!("{file}: {error}"))?;
    }
    if Command::new("systemd-analyze").arg("--version").output().is_ok() {
        run(Path::new("/"), "systemd-analyze", &["verify", "/lib/systemd/system/ringlog.service"], &[])?;
    }
    // What the test wrote; a package leaves records alone.
    run(Path::new("/"), "find", &["/var/lib/ringlog", "-mindepth", "1", "-delete"], &[])
}

/// Starts a broker, writes a record, reads it and stops the broker.
fn main_job(program: &Path, user: Option<&str>, args: &[&str]) -> Result<(), String> {
    let mut command = match user {
        None => Command::new(program),
        Some(user) => {
            let mut command = Command::new("setpriv");
            command.args(["--reuid", user, "--regid", user, "--clear-groups"]).arg(program);
            command
        }
    };
    let mut broker =
        command.args(args).current_dir("/").stdout(Stdio::piped()).spawn().map_err(|error| error.to_string())?;
    let said = broker.stdout.take().ok_or("the broker has no output")?;
    let used = use_broker(program, &mut BufReader::new(said));
    let stopped = run(Path::new("/"), "kill", &[&broker.id().to_string()], &[]);
    let ended = broker.wait().map_err(|error| error.to_string())?;
    used.and(stopped)?;
    if ended.success() { Ok(()) } else { Err(format!("{} ended with {ended}", program.display())) }
}

fn use_broker(program: &Path, said: &mut impl BufRead) -> Result<(), String> {
    const RECORD: &str = "installed and used\n";
    let ready = said.lines().map_while(Result::ok).find_map(|line| Some(line.strip_prefix("ready: ")?.to_owned()));
    let ready = ready.ok_or("the broker does not start")?;
    let address = ready.split_whitespace().find(|word| word.contains("127.0.0.1:"));
    let address = address.ok_or("the broker names no address")?.trim_end_matches(|c: char| !c.is_ascii_digit());
    let client = |args: &[&str]| {
        let mut command = Command::new(program);
        command.args(args).args(["-b", address]);
        command
    };
    let mut writer =
        client(&["produce", "greetings"]).stdin(Stdio::piped()).spawn().map_err(|error| error.to_string())?;
    let mut input = writer.stdin.take().ok_or("the producer has no input")?;
    input.write_all(RECORD.as_bytes()).map_err(|error| error.to_string())?;
    drop(input);
    writer.wait().map_err(|error| error.to_string())?;
    let read = output(&mut client(&["consume", "greetings", "--exit"]))?;
    if read == RECORD { Ok(()) } else { Err(format!("{RECORD:?} was written, and {read:?} read")) }
}

/// What a program prints; an error unless it succeeds.
fn output(command: &mut Command) -> Result<String, String> {
    let output = command.stderr(Stdio::inherit()).output().map_err(|error| format!("{command:?}: {error}"))?;
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() { Ok(said) } else { Err(format!("{command:?} ended with {}", output.status)) }
}

fn text(path: &Path) -> String {
    path.display().to_string()
}
