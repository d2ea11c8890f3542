//! What a migration needs from the broker's own code, which `node` implements: its configuration and its process.

#[doc(hidden)]
pub use crate::compat::in_server::*;

use client::failure::Failure;
use client::{Address, Transport};
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

/// Reads a `server.properties` and options exactly as `ringlog start` would.
pub type Load = fn(&Path, &[OsString]) -> Result<Box<dyn Server>, Failure>;

/// What stays the same while a node is replaced.
#[derive(Clone, Debug)]
pub struct ServerInfo {
    /// From `meta.properties`.
    pub node_id: i32,
    /// From `meta.properties`.
    pub cluster_id: String,
    /// Never empty.
    pub log_dirs: Vec<PathBuf>,
    /// The `--override` options, as `KEY=VALUE`.
    pub overrides: Vec<String>,
    /// Whether `--data-dir` replaces the file's log directories.
    pub has_data_dir_option: bool,
}

/// The node on this machine, running or not.
pub trait Server {
    /// Its identity and log directories.
    fn facts(&self) -> ServerInfo;
    /// The inter-broker listeners in its metadata log, then its own, and how it connects to them.
    fn way_to_brokers(&self) -> Option<(Vec<Address>, Transport)>;
    /// How it connects to controllers.
    fn way_to_controllers(&self) -> Transport;
    /// Whether Ringlog would start as a single-node cluster without `--join`.
    fn needs_join(&self) -> bool;
    /// Whether a command line starts a Ringlog broker.
    fn is_started_by(&self, command_line: &[String]) -> bool;
    /// Makes a command of root run as another user.
    fn set_user(&self, command: &mut Command, uid: u32, gid: u32) {
        command.uid(uid).gid(gid);
    }
    /// Starts a process that outlives this one's terminal.
    fn spawn_in_session(&self, command: &mut Command) -> io::Result<Child>;
    /// Starts a process that is killed when this one ends.
    fn spawn_dependent(&self, command: &mut Command) -> io::Result<Child>;
    /// Sends SIGTERM.
    fn terminate(&self, pid: i32) -> io::Result<()>;
}
