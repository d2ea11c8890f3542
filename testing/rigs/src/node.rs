//! Finds, configures, starts and waits for the `ringlog` binary. The tests of `node` and `bench` use this too.

use crate::process::Process;
use crate::sys;
use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Longest that a start may take, recovery included.
pub const START_MAX: Duration = Duration::from_secs(30);
/// Lines of its log that a report shows.
const LOG_LINES_MAX: usize = 200;
/// The environment variable with the binary's path, for when it is not next to the rig's own.
pub const BINARY_VARIABLE: &str = "RINGLOG_BIN";

/// How a node is started.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    /// The binary.
    pub binary: PathBuf,
    /// `fsync`, `interval` or `none`.
    pub durability: String,
    /// The value of `--io`.
    pub io: &'static str,
    /// Cores to use.
    pub shards: u64,
    /// A bug to plant, in a binary built for it.
    pub planted: Option<String>,
}

/// A started process; killed when dropped.
#[derive(Debug)]
pub struct Node {
    /// The process itself.
    pub process: Process,
    /// Its stdout as far as [`Node::ready`] has read it, the ready line included.
    pub banner: Vec<String>,
    lines: Receiver<String>,
    log: Arc<Mutex<VecDeque<String>>>,
}

/// Why a node is not serving.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The binary could not be run, which is a problem of the rig.
    #[error("{binary}: {error}; build it with `cargo build -p node`, or name another with {BINARY_VARIABLE}")]
    Spawn {
        /// The binary.
        binary: PathBuf,
        /// The OS error.
        error: std::io::Error,
    },
    /// The process exited, or did not become ready.
    #[error("{what}; its log ends with:\n{log}")]
    NotReady {
        /// What happened.
        what: String,
        /// The end of its log.
        log: String,
    },
}

/// The binary that `BINARY_VARIABLE` names, or else the one in the nearest directory above this program. Cargo puts a
/// test at `PROFILE/build/PACKAGE/HASH/out`, and the binaries in `PROFILE`.
pub fn find_binary() -> Option<PathBuf> {
    if let Some(named) = std::env::var_os(BINARY_VARIABLE) {
        return Some(named.into());
    }
    let me = std::env::current_exe().ok()?;
    me.ancestors().skip(1).take(5).map(|dir| dir.join("ringlog")).find(|path| path.is_file())
}

/// The properties that make node `id` a broker and controller of a cluster with a static quorum. Ringlog and Kafka both
/// accept them. The addresses are indexed by node id.
pub fn cluster_properties(id: usize, brokers: &[SocketAddr], controllers: &[SocketAddr], log_dir: &Path) -> String {
    let voters = Vec::from_iter(controllers.iter().enumerate().map(|(id, address)| format!("{id}@{address}")));
    format!(
        "node.id={id}\nprocess.roles=broker,controller\ncontroller.quorum.voters={}\n\
         listeners=PLAINTEXT://{},CONTROLLER://{}\ncontroller.listener.names=CONTROLLER\n\
         log.dirs={}\nmin.insync.replicas=2\n",
        voters.join(","),
        brokers[id],
        controllers[id],
        log_dir.display(),
    )
}

impl Node {
    /// Starts the process with `data` as its data directory, and does not wait for it.
    pub fn spawn(options: &NodeOptions, data: &Path) -> Result<Node, NodeError> {
        let mut command = Command::new(&options.binary);
        skips::isolate(&mut command);
        command.args(["--listen", "127.0.0.1:0", "--io", options.io, "--shards", &options.shards.to_string()]);
        command.arg("--data-dir").arg(data);
        for property in [
            format!("durability={}", options.durability),
            "log.retention.check.interval.ms=20".to_owned(),
            "group.initial.rebalance.delay.ms=0".to_owned(),
            "offsets.topic.num.partitions=4".to_owned(),
        ] {
            command.args(["--override", &property]);
        }
        if let Some(bug) = &options.planted {
            command.env("RINGLOG_PLANTED", bug);
        }
        sys::kill_on_parent_exit(&mut command);
        Node::launch(command, |_| {})
    }

    /// Starts any command that prints a ready line, and does not wait for it. `on_log` gets each line of its stderr.
    pub fn launch(mut command: Command, on_log: impl Fn(&str) + Send + 'static) -> Result<Node, NodeError> {
        let spawned = Process::spawn(&mut command, Stdio::piped(), Stdio::piped());
        let mut process = spawned.map_err(|error| NodeError::Spawn { binary: command.get_program().into(), error })?;

        let log = Arc::new(Mutex::new(VecDeque::new()));
        let (tail, (to_lines, lines)) = (Arc::clone(&log), channel());
        drain(process.0.stdout.take(), move |line| drop(to_lines.send(line)));
        drain(process.0.stderr.take(), move |line| {
            on_log(&line);
            keep(&tail, line);
        });
        Ok(Node { process, banner: Vec::new(), lines, log })
    }

    /// Waits for the ready line, and returns the first address in it.
    pub fn ready(&mut self, timeout: Duration) -> Result<SocketAddr, NodeError> {
        let end = Instant::now() + timeout;
        let what = loop {
            let line = match self.lines.recv_timeout(end.saturating_duration_since(Instant::now())) {
                Ok(line) => line,
                Err(RecvTimeoutError::Timeout) => break format!("not ready after {} s", timeout.as_secs()),
                Err(RecvTimeoutError::Disconnected) => {
                    break format!("it exited during startup with {:?}", self.process.0.wait());
                }
            };
            let address = line.strip_prefix("ready: ").and_then(address_in);
            self.banner.push(line);
            if let Some(address) = address {
                return Ok(address);
            }
        };
        Err(NodeError::NotReady { what, log: self.log() })
    }

    /// The end of its log.
    pub fn log(&self) -> String {
        let lines = self.log.lock().unwrap_or_else(PoisonError::into_inner);
        lines.iter().map(|line| format!("    {line}\n")).collect()
    }
}

/// Reads a pipe to its end on a new thread, so that the process never blocks on it.
fn drain(pipe: Option<impl Read + Send + 'static>, each: impl FnMut(String) + Send + 'static) {
    if let Some(pipe) = pipe {
        std::thread::spawn(move || BufReader::new(pipe).lines().map_while(Result::ok).for_each(each));
    }
}

fn keep(log: &Mutex<VecDeque<String>>, line: String) {
    let mut lines = log.lock().unwrap_or_else(PoisonError::into_inner);
    lines.push_back(line);
    if lines.len() > LOG_LINES_MAX {
        lines.pop_front();
    }
}

/// The address in a line like `Kafka clients can connect to 127.0.0.1:9092`.
fn address_in(line: &str) -> Option<SocketAddr> {
    line.split(|c: char| c.is_whitespace() || c == ',').find_map(|word| word.trim_start_matches("quic://").parse().ok())
}
