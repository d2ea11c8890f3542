//! Broker processes: starts them on their CPUs with a new directory, reads their CPU time and memory, kills them, and
//! restarts them on the same data. [`rigs::process`] does the launching, as for the tests.

use super::{Contender, ControlGroup, Peer, kafka, nats, ringlog};
use crate::placement::CpuList;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use protocol::client::Incoming;
use rigs::process::Process;
use security::client::Protection;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The clock ticks per second in /proc/PID/stat, which Linux's ABI fixes at 100.
const TICKS_PER_S: f64 = 100.0;

/// The prefix of a broker's temporary directory. The id of the benchmark process follows.
const DIR_PREFIX: &str = "ringlog-bench-";

/// How long a broker may take to listen, in seconds. After a kill, Kafka scans every active segment.
const LISTEN_TIMEOUT_S: u64 = 600;

/// The programs.
#[derive(Clone, Debug)]
pub struct Tools {
    /// The Ringlog binary.
    pub ringlog: PathBuf,
    /// Its `--io`.
    pub io: String,
    /// The directory with Kafka's jars.
    pub kafka_libs: PathBuf,
    /// How Kafka is tuned.
    pub kafka: KafkaTuning,
    /// nats-server.
    pub nats: PathBuf,
}

/// Kafka's heap and threads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KafkaTuning {
    /// Heap in MiB.
    pub heap_mib: u64,
    /// `num.network.threads`, if not chosen by the CPU count.
    pub network_threads: Option<u32>,
    /// `num.io.threads`, if not chosen by the CPU count.
    pub io_threads: Option<u32>,
}

impl Default for KafkaTuning {
    fn default() -> KafkaTuning {
        KafkaTuning { heap_mib: 2048, network_threads: None, io_threads: None }
    }
}

/// How one broker is started.
#[derive(Clone, Copy, Debug)]
pub struct Setup<'a> {
    /// The system to start.
    pub contender: Contender,
    /// The programs.
    pub tools: &'a Tools,
    /// The CPUs that it gets.
    pub cpus: &'a CpuList,
    /// The parent of its temporary directory.
    pub parent: &'a Path,
    /// Broker settings under Kafka's names; JetStream has none of them.
    pub properties: &'a [(String, String)],
    /// The cgroup that limits its memory or disk.
    pub group: Option<&'a ControlGroup>,
    /// Kafka's heap.
    pub kafka_heap_mib: u64,
}

/// Why a broker could not be measured.
#[derive(Debug, thiserror::Error)]
pub enum BrokerError {
    /// A program could not be started.
    #[error("starting {what}: {error}")]
    Start {
        /// Which program.
        what: String,
        /// The cause.
        error: io::Error,
    },
    /// The process exited, or did not listen in time.
    #[error("{what} does not listen after {seconds} s; its output is in {log}")]
    NotListening {
        /// Which program.
        what: String,
        /// How long it was waited for.
        seconds: u64,
        /// Where its output went.
        log: String,
    },
    /// A file could not be written or read.
    #[error("{path}: {error}")]
    File {
        /// The file's path.
        path: String,
        /// The cause.
        error: io::Error,
    },
}

impl BrokerError {
    pub(super) fn file(path: &Path, error: io::Error) -> BrokerError {
        BrokerError::File { path: path.display().to_string(), error }
    }
}

/// A running broker. Dropping it kills the process and removes its directory.
#[derive(Debug)]
pub struct Broker {
    // Its directory is deleted too, so a graceful shutdown would gain nothing.
    gateway: Option<Process>,
    child: Process,
    args: Vec<String>,
    what: &'static str,
    /// Where it listens.
    pub address: SocketAddr,
    /// What its listener requires of a client.
    pub(crate) protection: Protection,
    /// Its data; removed on drop.
    dir: tempfile::TempDir,
}

/// What a broker process has used so far.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// User and system time in seconds, all threads.
    pub cpu_s: f64,
    /// The CPU time of its gateway, if it has one.
    pub gateway_cpu_s: Option<f64>,
    /// Resident memory in bytes.
    pub resident: u64,
}

impl Broker {
    /// Starts a broker with a directory of its own and waits until it listens.
    pub fn start(setup: &Setup<'_>) -> Result<Broker, BrokerError> {
        let dir = create_broker_dir(setup.parent)?;
        let address = free_address()?;
        let program = match setup.contender.peer {
            Peer::Kafka => kafka::command(setup, dir.path(), address)?,
            Peer::Nats => nats::command(setup, dir.path(), address)?,
            _ => ringlog::command(setup, dir.path(), address),
        };
        let args = confined(program, setup.cpus, setup.group);
        let mut broker = Broker::launch(args, setup.contender.name(), address, dir)?;
        broker.wait_for_port()?;
        Ok(broker)
    }

    /// Starts the process; it does not listen yet.
    pub(super) fn launch(
        args: Vec<String>,
        what: &'static str,
        address: SocketAddr,
        dir: tempfile::TempDir,
    ) -> Result<Broker, BrokerError> {
        let child = spawn(&args, &dir.path().join("output.log"), what)?;
        Ok(Broker { child, gateway: None, args, what, address, protection: Protection::default(), dir })
    }

    /// Starts a gateway on `cpus` in front of the broker. `address` is the gateway's from then on.
    pub fn start_gateway(&mut self, tools: &Tools, cpus: &CpuList) -> Result<(), BrokerError> {
        let upstream = format!("quic://{}", self.address);
        self.address = free_address()?;
        let (program, listen) = (tools.ringlog.display().to_string(), self.address.to_string());
        let state = self.dir().join("gateway").display().to_string();
        let args = [&program, "gateway", "--state-dir", &state, "--listen", &listen, "--upstream", &upstream]
            .map(str::to_owned);
        self.gateway =
            Some(spawn(&confined(args.into(), cpus, None), &self.dir.path().join("gateway.log"), "the gateway")?);
        self.wait_for_port()
    }

    /// Sends SIGKILL and restarts at once. Returns the new process's start time, without waiting for it to listen.
    pub fn kill_and_restart(&mut self) -> Result<Instant, BrokerError> {
        self.child.kill();
        let begin = Instant::now();
        self.child = spawn(&self.args, &self.log(), self.what)?;
        Ok(begin)
    }

    /// Waits until the broker listens. Fails if it exits or times out.
    pub fn wait_for_port(&mut self) -> Result<(), BrokerError> {
        let begin = Instant::now();
        if self.child.wait_for_port(self.address, Duration::from_secs(LISTEN_TIMEOUT_S)) {
            return Ok(());
        }
        let kept = std::env::temp_dir().join(format!("{}-output.log", self.what.replace(' ', "-")));
        fs::copy(self.log(), &kept).map_err(|e| BrokerError::file(&kept, e))?;
        let seconds = begin.elapsed().as_secs();
        Err(BrokerError::NotListening { what: self.what.into(), seconds, log: kept.display().to_string() })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.pid()
    }

    /// Whether the process has not ended.
    pub fn is_running(&mut self) -> bool {
        self.child.exit_status().is_none()
    }

    /// Sends a signal, unless the process has exited and its pid may have been reused.
    pub fn signal(&mut self, signal: Signal) {
        self.child.signal_if_running(signal);
    }

    /// The file with its output, across restarts.
    pub fn log(&self) -> PathBuf {
        self.dir.path().join("output.log")
    }

    /// The temporary directory with its configuration and data.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// As [`Usage::cpu_s`], to the nanosecond.
    pub fn cpu_s(&self) -> f64 {
        let clock = nix::time::clock_getcpuclockid(Pid::from_raw(self.pid() as i32));
        clock.and_then(nix::time::clock_gettime).map_or(0.0, |time| Duration::from(time).as_secs_f64())
    }

    /// CPU time and memory up to now. Zero once the process is gone.
    pub fn usage(&self) -> Usage {
        Usage {
            cpu_s: cpu_s(&self.child),
            gateway_cpu_s: self.gateway.as_ref().map(cpu_s),
            resident: self.status_bytes("VmRSS:"),
        }
    }

    /// The peak resident memory since the process started, in bytes.
    pub fn peak_resident(&self) -> u64 {
        self.status_bytes("VmHWM:")
    }

    /// Sends one request on a new connection, and returns the response without its length prefix.
    pub(crate) fn request(&self, request: &[u8]) -> io::Result<Vec<u8>> {
        let mut stream = crate::load::connect(self.address, &self.protection)?;
        stream.send(request.to_vec())?;
        Incoming::default().read(&mut stream)
    }

    fn status_bytes(&self, field: &str) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid())).unwrap_or_default();
        let kib =
            status.lines().find_map(|line| line.strip_prefix(field)?.split_whitespace().next()?.parse::<u64>().ok());
        kib.unwrap_or(0) * 1024
    }
}

pub(crate) fn cpu_s(process: &Process) -> f64 {
    stat_cpu_s(&fs::read_to_string(format!("/proc/{}/stat", process.0.id())).unwrap_or_default())
}

/// User and system seconds in the `stat` of a process or thread.
pub(crate) fn stat_cpu_s(stat: &str) -> f64 {
    // The command in parentheses may contain spaces. utime and stime are the 12th and 13th fields after it.
    let after: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks = |i: usize| after.get(i).and_then(|t| t.parse::<f64>().ok()).unwrap_or(0.0);
    (ticks(11) + ticks(12)) / TICKS_PER_S
}

/// Wraps a command to run on `cpus` and in `group`. Each wrapper execs the next, so the pid stays the same.
pub(super) fn confined(program: Vec<String>, cpus: impl ToString, group: Option<&ControlGroup>) -> Vec<String> {
    let mut args = Vec::new();
    if let Some(group) = group {
        let enter = format!("echo $$ > '{}' && exec \"$@\"", group.procs().display());
        args.extend(["sh".to_owned(), "-c".to_owned(), enter, "sh".to_owned()]);
    }
    // The child is killed when its parent dies, for whatever reason.
    args.extend(["setpriv", "--pdeathsig", "KILL", "taskset", "-c", &cpus.to_string()].map(str::to_owned));
    args.extend(program);
    args
}

/// A command for `program`, confined to `cpus`.
pub(crate) fn pinned(cpus: impl ToString, program: impl AsRef<OsStr>) -> Command {
    let args = confined(Vec::new(), cpus, None);
    let mut command = Command::new(&args[0]);
    command.args(&args[1..]).arg(program);
    command
}

/// Creates a broker's directory, with a name that [`remove_stale_dirs`] recognizes.
pub(super) fn create_broker_dir(parent: &Path) -> Result<tempfile::TempDir, BrokerError> {
    let prefix = format!("{DIR_PREFIX}{}-", std::process::id());
    tempfile::Builder::new().prefix(&prefix).tempdir_in(parent).map_err(|e| BrokerError::file(parent, e))
}

/// Runs a program to completion. The error has its stderr.
pub(super) fn run_tool(what: &str, program: &str, args: &[&str]) -> Result<(), BrokerError> {
    let failed = |error| BrokerError::Start { what: what.into(), error };
    let output = Command::new(program).args(args).stdin(Stdio::null()).output().map_err(failed)?;
    if output.status.success() {
        return Ok(());
    }
    Err(failed(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned())))
}

/// Removes the broker directories that killed benchmark processes left behind.
pub fn remove_stale_dirs(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let name = name.to_string_lossy();
        let pid = name.strip_prefix(DIR_PREFIX).and_then(|rest| rest.split('-').next()?.parse::<u32>().ok());
        if pid.is_some_and(|pid| !Path::new(&format!("/proc/{pid}")).exists()) {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

fn spawn(args: &[String], log: &Path, what: &str) -> Result<Process, BrokerError> {
    Process::spawn_with_log(Command::new(&args[0]).args(&args[1..]), log)
        .map_err(|error| BrokerError::Start { what: what.into(), error })
}

/// A loopback address that was free a moment ago.
pub(super) fn free_address() -> Result<SocketAddr, BrokerError> {
    Ok(free_addresses(1)?[0])
}

/// Distinct loopback addresses that were free a moment ago.
pub(super) fn free_addresses(count: usize) -> Result<Vec<SocketAddr>, BrokerError> {
    rigs::ports::free_addresses(count).map_err(|e| BrokerError::file(Path::new("free ports on 127.0.0.1"), e))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_confined_command_runs_as_the_process_that_was_started() {
        let args = confined(vec!["sh".into(), "-c".into(), "echo $$".into()], 0, None);
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("out");
        let mut child = spawn(&args, &log, "echo").unwrap();
        assert!(child.0.wait().unwrap().success());
        assert_eq!(fs::read_to_string(log).unwrap().trim(), child.0.id().to_string());
    }

    #[test]
    fn only_directories_of_exited_processes_are_removed() {
        let parent = tempfile::tempdir().unwrap();
        let mine = format!("{DIR_PREFIX}{}-abc", std::process::id());
        // Linux's process ids are all below 4194999.
        for name in [&mine, "ringlog-bench-4194999-abc", "ringlog-bench-notes", "data"] {
            fs::create_dir(parent.path().join(name)).unwrap();
        }
        remove_stale_dirs(parent.path());
        let mut left: Vec<String> =
            fs::read_dir(parent.path()).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
        left.sort();
        assert_eq!(left, ["data".to_owned(), mine, "ringlog-bench-notes".to_owned()]);
    }
}
