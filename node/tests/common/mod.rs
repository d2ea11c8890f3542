//! Runs the real binary on a free port with its own log directory, and provides a small Kafka client for it.
#![allow(dead_code, unreachable_pub, reason = "each test file uses its part")]

mod admin;
mod client;
pub mod counts;
pub mod faulty;
pub mod groups;
pub mod memory;
pub mod timing;
pub mod witness;

pub use client::{Client, batch_of};
#[allow(unused_imports, reason = "each test binary takes what it needs")]
pub use groups::Join;

use nix::sys::signal::Signal;
use rigs::node::Node;
use rigs::ports::Reservation;
use rigs::process::Process;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fmt::Debug;
use std::fs::File;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

/// Hang timeout: far longer than anything takes on a busy machine.
pub const HANG_TIMEOUT: Duration = Duration::from_secs(60);

pub const CORRUPT_MESSAGE: i16 = 2;
/// Kafka also returns this for a group whose offsets cannot be read or written, so that the client looks up the
/// coordinator again.
pub const NOT_COORDINATOR: i16 = 16;
pub const KAFKA_STORAGE_ERROR: i16 = 56;

const DRIVER_NAMES: [&str; 4] = ["posix", "uring", "tokio-uring", "glommio"];

/// All drivers, for tests of the most basic functions.
pub const EVERY_DRIVER: Drivers = Drivers::All;

/// The drivers that `--io auto` may select. The engine's tests check that all four behave alike, so most tests here
/// need not run four times. `RINGLOG_DRIVERS=uring,glommio` selects others, and `RINGLOG_DRIVERS=all` all four.
pub const DRIVERS: Drivers = Drivers::Selected;

/// Drivers to run a test on. Without io_uring only `posix` remains, and a skip is recorded.
pub enum Drivers {
    All,
    Selected,
}

impl IntoIterator for Drivers {
    type Item = &'static str;
    type IntoIter = std::vec::IntoIter<&'static str>;

    fn into_iter(self) -> Self::IntoIter {
        let wish = match self {
            Drivers::All => "all".to_owned(),
            Drivers::Selected => std::env::var("RINGLOG_DRIVERS").unwrap_or_else(|_| "posix,uring".to_owned()),
        };
        let wished = |driver: &&str| wish == "all" || wish.split(',').any(|name| name == *driver);
        let mut drivers: Vec<_> = DRIVER_NAMES.into_iter().filter(wished).collect();
        assert!(!drivers.is_empty(), "RINGLOG_DRIVERS={wish} names none of {DRIVER_NAMES:?}");
        drivers.retain(|driver| *driver == "posix" || skips::require(skips::Need::IoUring));
        drivers.into_iter()
    }
}

/// A running broker; killed when dropped.
pub struct Broker {
    node: Node,
    /// The address of its client listener.
    pub address: SocketAddr,
    /// What it printed until it was ready.
    pub started: Vec<String>,
    /// Lines that it logs.
    log: Receiver<String>,
    /// Its log directory, unless the test owns that.
    data: Option<tempfile::TempDir>,
}

/// The binary under test: the one that `RINGLOG_BIN` names, or that of this build.
pub fn binary() -> PathBuf {
    let path = std::env::var_os("RINGLOG_BIN").unwrap_or_else(|| env!("CARGO_BIN_EXE_ringlog").into());
    std::fs::canonicalize(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The binary with these arguments only.
pub fn program(args: &[&str]) -> Command {
    let mut command = isolated(binary());
    command.args(args);
    command
}

/// A command without the test's input, and without the variables that configure a broker.
pub fn isolated(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    skips::isolate(&mut command).stdin(Stdio::null());
    command
}

/// Runs a command to its end. Returns its exit code, stdout and stderr.
pub fn output(command: &mut Command) -> (i32, String, String) {
    let run = command.output().expect("it starts");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (run.status.code().expect("no signal"), text(&run.stdout), text(&run.stderr))
}

/// Runs a command that must succeed. Returns its stdout.
#[track_caller]
pub fn succeeds(command: &mut Command) -> String {
    let (code, stdout, stderr) = output(command);
    assert_eq!(code, 0, "{command:?}: {stderr}");
    stdout
}

#[track_caller]
pub fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in\n{text}");
    }
}

/// The [`output`] of `ringlog verify`.
pub fn verify(data: &Path) -> (i32, String, String) {
    output(program(&["verify"]).arg(data))
}

/// Like [`ringlog`], but never runs as root, which is exempt from permissions and most limits.
pub fn unprivileged(data: &Path, args: &[&str]) -> Command {
    const NOBODY: u32 = 65534;
    static BINARY: LazyLock<File> = LazyLock::new(|| File::open(binary()).expect("it is readable"));

    let plain = ringlog(data, args);
    // The test created `data`, so its owner is the current user.
    if data.metadata().expect("it exists").uid() != 0 {
        return plain;
    }

    // The checkout may be in root's home directory, which other users cannot enter.
    let mut command = isolated(format!("/proc/self/fd/{}", BINARY.as_raw_fd()));
    command.arg0("ringlog").args(plain.get_args()).uid(NOBODY).gid(NOBODY);
    command
}

/// The binary with a free port and `data` as its log directory.
pub fn ringlog(data: &Path, args: &[&str]) -> Command {
    ringlog_at("127.0.0.1:0", data, args)
}

/// As [`ringlog`], listening at `address`.
pub fn ringlog_at(address: &str, data: &Path, args: &[&str]) -> Command {
    // The installed binary lacks the two drivers that exist for comparison, so these always run on this build.
    let compares = args.iter().any(|arg| ["tokio-uring", "glommio"].contains(arg));
    let mut command = isolated(if compares { env!("CARGO_BIN_EXE_ringlog").into() } else { binary() });
    command.args(["--listen", address, "--data-dir"]).arg(data).args(args);
    command
}

/// A reserved port, with its address as an argument or a property takes it.
pub fn reserve() -> (Reservation, String) {
    let reservation = Reservation::bind().expect("a free port");
    let address = reservation.address().to_string();
    (reservation, address)
}

/// A log directory whose broker served `work` and was stopped cleanly.
pub fn written_by(work: impl FnOnce(&Broker)) -> tempfile::TempDir {
    let data = temp_dir();
    let broker = Broker::start(data.path(), &[]);
    work(&broker);
    broker.stop();
    data
}

/// Starts a broker on `data`, reads partition 0 of `topic`, and stops the broker.
pub fn read_back(data: &Path, args: &[&str], topic: &str) -> Vec<String> {
    let broker = Broker::start(data, args);
    let values = broker.client().fetch_all(topic, 0);
    broker.stop();
    values
}

impl Broker {
    /// Starts one and waits until it is ready.
    pub fn start(data: &Path, args: &[&str]) -> Broker {
        Broker::spawn(ringlog(data, args))
    }

    /// Starts one on an empty log directory, which is removed with it.
    pub fn fresh(args: &[&str]) -> Broker {
        Broker::owning(temp_dir(), args)
    }

    /// Starts one on `data`, which is removed with it.
    pub fn owning(data: tempfile::TempDir, args: &[&str]) -> Broker {
        let mut broker = Broker::start(data.path(), args);
        broker.data = Some(data);
        broker
    }

    /// Starts `command` and waits until it is ready.
    pub fn spawn(command: Command) -> Broker {
        memory::disable_huge_pages();
        let (to_log, log) = channel();
        let on_log = move |line: &str| {
            eprintln!("ringlog: {line}");
            let _ = to_log.send(line.to_owned());
        };
        let mut node = Node::launch(command, on_log).expect("the binary starts");
        let address = node.ready(HANG_TIMEOUT).unwrap_or_else(|error| panic!("{error}it printed {:#?}", node.banner));
        Broker { address, started: node.banner.clone(), node, log, data: None }
    }

    /// A new connection.
    pub fn client(&self) -> Client {
        Client::connect(self.address)
    }

    /// A new connection that has created a topic.
    #[track_caller]
    pub fn client_with_topic(&self, name: &str, partitions: i32) -> Client {
        let mut client = self.client();
        assert_eq!(client.create_topic(name, partitions), 0, "creating {name}");
        client
    }

    /// A new connection that has created a topic of one partition, and has produced one batch to it.
    #[track_caller]
    pub fn client_with_batch(&self, topic: &str, values: &[&str]) -> Client {
        let mut client = self.client();
        client.seed_topic(topic, 1, values);
        client
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.node.process.pid()
    }

    /// Sends a signal by name, e.g. `TERM`.
    pub fn signal(&self, name: &str) {
        let signal: Signal = format!("SIG{name}").parse().expect("a signal's name");
        self.node.process.signal(signal).expect("it is our child");
    }

    /// Waits for its end.
    pub fn wait(&mut self) -> ExitStatus {
        wait(&mut self.node.process)
    }

    /// Shuts it down with SIGTERM, which must succeed.
    pub fn stop(mut self) {
        self.signal("TERM");
        let status = self.wait();
        assert!(status.success(), "ended with {status}");
    }

    /// Kills it with SIGKILL.
    pub fn kill(mut self) {
        self.node.process.kill();
    }

    /// The next log line that contains `text`.
    pub fn logged(&self, text: &str) -> String {
        let end = Instant::now() + HANG_TIMEOUT;
        loop {
            let left = end.saturating_duration_since(Instant::now());
            let line = self.log.recv_timeout(left).unwrap_or_else(|_| panic!("nothing logged with {text:?}"));
            if line.contains(text) {
                return line;
            }
        }
    }

    /// The warnings so far, except those of every first start and of every start on a machine without io_uring.
    pub fn configuration_warnings(&self) -> Vec<String> {
        let is_expected = |line: &str| line.contains("io_uring") || line.contains("creating a new cluster");
        self.log_so_far().into_iter().filter(|line| line.contains("WARN") && !is_expected(line)).collect()
    }

    /// Everything logged so far.
    pub fn log_so_far(&self) -> Vec<String> {
        // Lines pass through a thread on either side of the pipe. One that is requested now arrives after all earlier
        // ones.
        self.signal("USR1");
        let lines =
            std::iter::repeat_with(|| self.logged("")).take_while(|line| !line.contains("counters of shard 0:"));
        lines.filter(|line| !line.contains("counters of shard ")).collect()
    }
}

/// Polls until `condition` holds.
pub fn until(mut condition: impl FnMut() -> bool, what: &str) {
    retry(what, || condition().then_some(()).ok_or(()));
}

/// Repeats `attempt` until it succeeds. A timeout reports the last failure.
pub fn retry<T, E: Debug>(what: &str, mut attempt: impl FnMut() -> Result<T, E>) -> T {
    let end = Instant::now() + HANG_TIMEOUT;
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(last) => assert!(Instant::now() < end, "timed out: {what}: {last:?}"),
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Runs a command that must exit with a failure. Returns its stderr.
pub fn refused(mut command: Command) -> String {
    let mut child = Process::spawn(&mut command, Stdio::piped(), Stdio::piped()).expect("the binary starts");
    let status = wait(&mut child);
    let text = std::io::read_to_string(child.0.stderr.take().expect("piped")).expect("it is text");
    assert!(!status.success(), "it started");
    text
}

/// Waits for the end of a process, which must not hang.
pub fn wait(process: &mut Process) -> ExitStatus {
    process.wait_for_exit(HANG_TIMEOUT).expect("the process ends")
}

/// A temporary directory that is removed on drop.
pub fn temp_dir() -> tempfile::TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

/// A temporary directory on tmpfs, if the system has one. It keeps the disk out of latency measurements: on a shared
/// disk, a flush sometimes takes half a second.
pub fn tmpfs_dir() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").unwrap_or_else(|_| temp_dir())
}

/// Flips the bits of `mask` in one byte. It writes in place, so that a running broker never sees an empty file.
pub fn flip(path: &Path, at: usize, mask: u8) {
    let file = File::options().read(true).write(true).open(path).expect("it is there");
    let mut byte = [0];
    file.read_exact_at(&mut byte, at as u64).expect("it is so long");
    file.write_all_at(&[byte[0] ^ mask], at as u64).expect("ours");
}

/// The files below `dir` that have this extension, sorted. Segments and snapshots sort by offset.
pub fn files_with_extension(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let mut paths = files(dir);
    paths.retain(|path| path.extension() == Some(extension.as_ref()));
    paths.sort();
    paths
}

/// The bytes of every file, by its path below `data`.
pub fn contents(data: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let read = |path: PathBuf| {
        let bytes = std::fs::read(&path).expect("readable");
        (path.strip_prefix(data).expect("below it").to_owned(), bytes)
    };
    files(data).into_iter().map(read).collect()
}

/// Every file below `dir`.
pub fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).expect("it exists").map(|entry| entry.expect("readable").path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}
