//! Starts, signals and waits for a child process, which does not outlive its owner even if that panics.
//!
//! Every broker of the rigs, of `node`'s tests and of `bench` runs in a [`Process`]. [`Node`](crate::node::Node) adds
//! what only `ringlog` has: its ready line.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs::File;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(5);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(200);

/// A child process that is killed when dropped.
#[derive(Debug)]
pub struct Process(pub Child);

impl Process {
    /// Starts `command` without input, and with these streams as its stdout and stderr.
    pub fn spawn(command: &mut Command, stdout: impl Into<Stdio>, stderr: impl Into<Stdio>) -> io::Result<Process> {
        command.stdin(Stdio::null()).stdout(stdout).stderr(stderr).spawn().map(Process)
    }

    /// Starts `command`, and appends its output to the file `log`. Unlike a pipe, that needs no reader thread, which
    /// would disturb a measurement.
    pub fn spawn_with_log(command: &mut Command, log: &Path) -> io::Result<Process> {
        let with_path = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", log.display()));
        let file = File::options().create(true).append(true).open(log).map_err(with_path)?;
        Process::spawn(command, file.try_clone()?, file)
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.0.id()
    }

    /// Its exit status, if it has exited.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().ok().flatten()
    }

    /// Waits until it accepts connections at `address`. Returns false if it exits or times out.
    #[must_use]
    pub fn wait_for_port(&mut self, address: SocketAddr, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline && self.exit_status().is_none() {
            if TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok() {
                return true;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        false
    }

    /// Waits until it exits. Returns `None` if it times out.
    pub fn wait_for_exit(&mut self, timeout: Duration) -> Option<ExitStatus> {
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline && self.exit_status().is_none() {
            std::thread::sleep(POLL_INTERVAL);
        }
        self.exit_status()
    }

    /// Sends a signal. The caller must not have seen its exit status: after that, another process may have its id.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(kill(Pid::from_raw(self.pid() as i32), signal)?)
    }

    /// Sends a signal, unless it has exited.
    pub fn signal_if_running(&mut self, signal: Signal) {
        if self.exit_status().is_none() {
            let _ = self.signal(signal);
        }
    }

    /// Sends SIGKILL, unless it has exited, and reaps it.
    pub fn kill(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ports::Reservation;
    use std::os::unix::process::ExitStatusExt;

    const HANG_TIMEOUT: Duration = Duration::from_secs(60);

    #[test]
    fn the_log_has_both_streams_of_every_start() {
        let dir = tempfile::tempdir().unwrap();
        let (log, port) = (dir.path().join("log"), Reservation::bind().unwrap());
        for _ in 0..2 {
            let mut process =
                Process::spawn_with_log(Command::new("sh").args(["-c", "echo out; echo err >&2"]), &log).unwrap();
            assert!(!process.wait_for_port(port.address(), HANG_TIMEOUT));
            assert!(process.exit_status().unwrap().success());
        }
        assert_eq!(std::fs::read_to_string(log).unwrap(), "out\nerr\nout\nerr\n");
    }

    #[test]
    fn a_wait_times_out_until_a_signal_ends_the_process() {
        let mut process = Process::spawn(Command::new("sleep").arg("60"), Stdio::null(), Stdio::null()).unwrap();
        assert_eq!(process.wait_for_exit(POLL_INTERVAL), None);

        process.signal_if_running(Signal::SIGKILL);
        assert_eq!(process.wait_for_exit(HANG_TIMEOUT).unwrap().signal(), Some(Signal::SIGKILL as i32));
    }
}
