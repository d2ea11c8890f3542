//! Cross-builds the broker for arm64, and runs a produce, a kill, a restart and a consume under qemu-user.
//!
//! qemu-user has no io_uring, and keeps the host's memory ordering, so this tests neither.

use crate::check::{run, step};
use crate::test::skipped;
use skips::Need;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const TARGET: &str = "aarch64-unknown-linux-gnu";
const GCC: &str = "aarch64-linux-gnu-gcc";
const QEMU: &str = "qemu-aarch64";
/// Where Debian's cross packages put the C library.
const SYSROOT: &str = "/usr/aarch64-linux-gnu";
const TOOLS: [Need; 2] =
    [Need::Program { name: GCC, package: "gcc-aarch64-linux-gnu" }, Need::Program { name: QEMU, package: "qemu-user" }];

/// Names another build directory than `target/arm64`.
pub(crate) const TARGET_DIR: &str = "RINGLOG_ARM64_TARGET_DIR";

const PAGE_SIZES: [usize; 3] = [4 << 10, 16 << 10, 64 << 10];
/// Only catches hangs.
const TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) fn check(root: &Path) -> Result<(), String> {
    // The oldest supported Rust, so that this build checks `rust-version` too.
    let version = env!("CARGO_PKG_RUST_VERSION");
    let conda = root.join(format!(".cache/rust-{version}-arm64"));
    run(root, "bash", &["testing/arm64/install.sh", &text(&conda), version], &[])?;

    skipped::unless_met("arm64", &TOOLS, || {
        let Some(toolchain) = toolchain(&conda) else {
            let reason = format!("needs `rustup target add {TARGET}`, or micromamba and conda-forge's Rust {version}");
            return skipped::record("arm64", &reason);
        };
        let directory = root.join(std::env::var_os(TARGET_DIR).unwrap_or_else(|| "target/arm64".into()));
        step("cross build", || build(root, &toolchain, &directory))?;

        for page_bytes in PAGE_SIZES {
            let qemu = Qemu { binary: directory.join(TARGET).join("debug/ringlog"), page_bytes };
            let name = format!("arm64 with {} KiB pages", page_bytes >> 10);
            if qemu.has_page_size()? {
                step(&name, || survives_a_kill(&qemu, &directory.join("run")))?;
            } else {
                skipped::record(&name, "needs a qemu-user whose -p option sets the page size")?;
            }
        }
        Ok(())
    })
}

/// The directory with a `cargo` and a `rustc` that have the target. It is empty for those on the `PATH`.
fn toolchain(conda: &Path) -> Option<PathBuf> {
    let libraries = stdout(Command::new("rustc").args(["--print", "target-libdir", "--target", TARGET]));
    if libraries.is_ok_and(|path| Path::new(path.trim()).is_dir()) {
        return Some(PathBuf::new());
    }
    conda.join("installed").exists().then(|| conda.join("bin"))
}

fn build(root: &Path, toolchain: &Path, directory: &Path) -> Result<(), String> {
    let (cargo, rustc, directory) = (text(&toolchain.join("cargo")), text(&toolchain.join("rustc")), text(directory));
    run(root, &rustc, &["--version"], &[])?;

    let env = [
        ("RUSTC", &*rustc),
        ("CARGO_TARGET_DIR", &*directory),
        ("CARGO_INCREMENTAL", "0"),
        ("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER", GCC),
        // conda-forge's rustc would link build scripts with conda's own compiler.
        ("CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_LINKER", "cc"),
    ];
    run(root, &cargo, &["build", "--locked", "--package", "node", "--bin", "ringlog", "--target", TARGET], &env)
}

/// Leaves `work`, with the broker's output, only after a failure.
fn survives_a_kill(qemu: &Qemu, work: &Path) -> Result<(), String> {
    let failed = |error| format!("{}: {error}", work.display());
    let _ = fs::remove_dir_all(work);
    fs::create_dir_all(work).map_err(failed)?;

    // The last record needs a buffer above the largest size class, which is mapped and unmapped by pages.
    let mut records: String = (0..2000).map(|n| format!("record {n}\n")).collect();
    records += &format!("{}\n", "x".repeat(5_000_001));
    let input = work.join("records");
    fs::write(&input, &records).map_err(failed)?;

    let broker = Broker::start(qemu, work)?;
    qemu.run(&["topics", "create", "orders", "--partitions", "1", "-b", &broker.address])?;
    qemu.run(&["produce", "orders", &text(&input), "-b", &broker.address])?;
    drop(broker);

    let broker = Broker::start(qemu, work)?;
    let consumed = qemu.run(&["consume", "orders", "--exit", "-b", &broker.address])?;
    if consumed != records {
        return Err(format!(
            "{} bytes were consumed, which differ from the {} produced",
            consumed.len(),
            records.len()
        ));
    }
    drop(broker);
    fs::remove_dir_all(work).map_err(failed)
}

struct Qemu {
    binary: PathBuf,
    page_bytes: usize,
}

impl Qemu {
    fn options(&self) -> Vec<String> {
        let mut options = vec!["-L".to_owned(), SYSROOT.to_owned()];
        if self.page_bytes != PAGE_SIZES[0] {
            options.extend(["-p".to_owned(), self.page_bytes.to_string()]);
        }
        options
    }

    /// Whether programs see the page size. Newer releases of qemu ignore or refuse the option.
    fn has_page_size(&self) -> Result<bool, String> {
        let mut command = Command::new(QEMU);
        command.args(self.options()).args(["-E", "LD_SHOW_AUXV=1"]).arg(&self.binary).arg("--version");
        let shown = stdout(&mut command);
        if self.page_bytes == PAGE_SIZES[0] {
            return shown.map(|_| true);
        }

        let is_page_size =
            |line: &str| line.strip_prefix("AT_PAGESZ:").is_some_and(|it| it.trim().parse() == Ok(self.page_bytes));
        Ok(shown.is_ok_and(|shown| shown.lines().any(is_page_size)))
    }

    /// Runs a command of `ringlog`, and returns its output.
    fn run(&self, args: &[&str]) -> Result<String, String> {
        let mut command = Command::new("timeout");
        stdout(command.arg(TIMEOUT.as_secs().to_string()).arg(QEMU).args(self.options()).arg(&self.binary).args(args))
    }
}

/// Gets SIGKILL when dropped.
struct Broker {
    process: Child,
    address: String,
}

impl Broker {
    fn start(qemu: &Qemu, work: &Path) -> Result<Broker, String> {
        let log = work.join("broker.log");
        let failed = |error| format!("{}: {error}", log.display());
        let output = File::create(&log).map_err(failed)?;

        let mut command = Command::new(QEMU);
        command.args(qemu.options()).arg(&qemu.binary).args(["--listen", "127.0.0.1:0", "--shards", "2", "--data-dir"]);
        command.arg(work.join("data")).stdin(Stdio::null()).stderr(output.try_clone().map_err(failed)?).stdout(output);
        for setting in ["admin.listener=", "metrics.listener=", "message.max.bytes=8000000"] {
            command.args(["--override", setting]);
        }
        let process = command.spawn().map_err(|error| format!("{QEMU}: {error}"))?;

        let (mut broker, deadline) = (Broker { process, address: String::new() }, Instant::now() + TIMEOUT);
        loop {
            let logged = fs::read_to_string(&log).map_err(failed)?;
            if let Some(address) = ready_address(&logged) {
                broker.address = address.to_owned();
                return Ok(broker);
            }
            if Instant::now() > deadline || broker.process.try_wait().map_err(failed)?.is_some() {
                return Err(format!("the broker did not become ready:\n{logged}"));
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn ready_address(output: &str) -> Option<&str> {
    let (line, _) = output.split_once("ready: ")?.1.split_once('\n')?;
    line.split([' ', ',']).find(|word| word.starts_with("127.0.0.1:"))
}

fn stdout(command: &mut Command) -> Result<String, String> {
    let output = command.stdin(Stdio::null()).output().map_err(|error| format!("{command:?}: {error}"))?;
    if !output.status.success() {
        return Err(format!("{command:?} ended with {}: {}", output.status, String::from_utf8_lossy(&output.stderr)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn text(path: &Path) -> String {
    path.display().to_string()
}
