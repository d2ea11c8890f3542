//! The process of one node of a local cluster: a child of this command, or one that the user has restarted.
//!
//! The file `pid` is for the user and is never read, because another program may have that id by now. A process that is
//! not a child is identified by its lock on the node's log directory.

use super::at;
use super::layout::NodeFiles;
use crate::args::Cli;
use crate::metrics::TOKEN_FILE;
use crate::scripts::{READY, command_line, program, read_log_since};
use crate::sys;
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use cli::process;
use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::net::TcpStream;
use std::process::Child;
use std::time::Duration;

/// How many lines of a failed node's log are shown.
const LAST_LINES: usize = 5;
/// How long a node's console may take to respond.
const CONSOLE_TIMEOUT: Duration = Duration::from_secs(5);

/// One node. Call `start`, then `is_ready` until it is true, and `poll_change` while it serves. To stop it, call
/// `terminate`, poll `runs`, and call `finish`.
pub(super) struct Process {
    pub files: NodeFiles,
    state: State,
    /// Where the lines of this run begin in the log.
    log_position: u64,
}

enum State {
    Child(Child),
    External { pid: i32 },
    Ended,
}

impl Process {
    /// Starts the node, unless it runs.
    pub(super) fn start(files: NodeFiles, io: &mut Io<'_>) -> Result<Process, Failure> {
        let log = OpenOptions::new().create(true).append(true).open(&files.log).map_err(at(&files.log))?;
        let log_position = log.metadata().map_err(at(&files.log))?.len();
        let state = match serving(&files) {
            Some(pid) => {
                io.notice(format!(
                    "node {} is already running as process {pid}, with the settings it started with",
                    files.id
                ));
                State::External { pid }
            }
            None => {
                let mut command = program()?;
                command
                    .arg("start")
                    .arg(&files.properties)
                    .stdout(log.try_clone().map_err(at(&files.log))?)
                    .stderr(log);
                // In a session of its own it does not get the terminal's Ctrl-C as well as our signal.
                State::Child(sys::spawn_in_session(&mut command).map_err(at(&files.properties))?)
            }
        };
        let mut process = Process { files, state: State::Ended, log_position };
        process.enter(state);
        Ok(process)
    }

    pub(super) fn pid(&self) -> Option<i32> {
        match &self.state {
            State::Child(child) => Some(child.id().cast_signed()),
            State::External { pid } => Some(*pid),
            State::Ended => None,
        }
    }

    pub(super) fn runs(&mut self) -> bool {
        match &mut self.state {
            State::Child(child) => matches!(child.try_wait(), Ok(None)),
            // A stopping node releases its lock before it exits, so the lock does not show this.
            State::External { pid } => as_broker(*pid).is_some() || process::is_exiting(*pid),
            State::Ended => false,
        }
    }

    /// Whether clients can connect; an error if the node has exited.
    pub(super) fn is_ready(&mut self) -> Result<bool, Failure> {
        if !self.runs() {
            return Err(Failure::failed(format!("node {} did not start; {}", self.files.id, self.log_tail())));
        }
        Ok(matches!(self.state, State::External { .. }) || self.log_text().lines().any(|line| line.starts_with(READY)))
    }

    /// Returns a message if the node has exited or has been restarted since the last call.
    pub(super) fn poll_change(&mut self) -> Option<String> {
        let id = self.files.id;
        if self.runs() {
            return None;
        }
        let how = match &mut self.state {
            State::Child(child) => child.wait().map_or_else(|_| String::new(), |status| format!(" ({status})")),
            State::External { .. } => String::new(),
            State::Ended => {
                let pid = serving(&self.files)?;
                self.enter(State::External { pid });
                return Some(format!("node {id} runs again, as process {pid}"));
            }
        };
        self.enter(State::Ended);
        Some(format!("node {id} has exited{how}; `ringlog start {}` restarts it", self.files.properties.display()))
    }

    /// Sends the node SIGTERM.
    pub(super) fn terminate(&mut self) {
        if !self.runs() {
            self.enter(serving(&self.files).map_or(State::Ended, |pid| State::External { pid }));
        }
        // `finish` reports a node that keeps running.
        let _ = self.pid().map(sys::terminate);
    }

    /// Kills the node if it still runs.
    pub(super) fn finish(&mut self) -> Outcome {
        let id = self.files.id;
        let killed = self.pid().filter(|_| self.runs()).map(sys::kill).transpose();
        let killed = killed.map_err(|error| Failure::failed(format!("node {id} cannot be stopped: {error}")))?;
        let status = if let State::Child(child) = &mut self.state { child.wait().ok() } else { None };
        self.enter(State::Ended);
        match (killed, status.filter(|status| !status.success())) {
            (Some(()), _) => Err(Failure::failed(format!("node {id} did not stop and was killed"))),
            (None, Some(status)) => {
                Err(Failure::failed(format!("node {id} exited with {status}; {}", self.log_tail())))
            }
            (None, None) => Ok(()),
        }
    }

    /// Where the log is, and its last lines.
    pub(super) fn log_tail(&self) -> String {
        let log_text = self.log_text();
        let last = log_text.lines().skip(log_text.lines().count().saturating_sub(LAST_LINES));
        last.fold(format!("its log is {}", self.files.log.display()), |text, line| text + "\n  " + line)
    }

    /// The URL of `console` or `metrics`, as its last start has printed it.
    pub(super) fn url(&self, name: &str) -> Option<String> {
        let prefix = format!("  {name} ");
        Some(self.log_text().lines().filter_map(|line| line.strip_prefix(&prefix)).next_back()?.trim().to_owned())
    }

    /// The token that allows changes in its console, unless the console authenticates its users or has `admin.token`. A
    /// node keeps the token out of its log, and writes it to a file on request.
    pub(super) fn console_token(&self) -> Option<String> {
        let url = self.url("console")?;
        let address = url.strip_prefix("http://")?.trim_end_matches('/');
        let mut stream = TcpStream::connect(address).ok()?;
        stream.set_read_timeout(Some(CONSOLE_TIMEOUT)).ok()?;
        stream.write_all(format!("GET /api/token-file HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes()).ok()?;

        let response = std::io::read_to_string(stream).ok()?;
        response.split(' ').nth(1).filter(|status| *status == "200")?;
        Some(fs::read_to_string(self.files.data.join(TOKEN_FILE)).ok()?.trim().to_owned())
    }

    fn log_text(&self) -> String {
        // A deleted log counts as empty.
        read_log_since(&self.files.log, self.log_position).unwrap_or_default()
    }

    fn enter(&mut self, state: State) {
        self.state = state;
        // A full disk is no reason to stop the other nodes.
        let _ = match self.pid() {
            Some(pid) => fs::write(&self.files.pid, format!("{pid}\n")),
            None => fs::remove_file(&self.files.pid),
        };
    }
}

/// The broker that has locked the node's log directory. Commands such as `verify` lock it too, and are ignored.
fn serving(files: &NodeFiles) -> Option<i32> {
    as_broker(sys::lock_holder(&File::open(files.data.join(".lock")).ok()?)?)
}

/// The process, if its command line starts a broker.
fn as_broker(pid: i32) -> Option<i32> {
    Cli::served_by(command_line(pid)?).map(|_| pid)
}
