//! The command line: Ringlog's commands and its versions of Kafka's tools, both built on the [`client`] crate.
//!
//! Each area (`topics`, `configs`, …) has Ringlog's command in `own` and Kafka's tool in `kafka`. Results go to
//! standard output and diagnostics to standard error. [`exit`] has the exit codes.
//!
//! ```text
//! node's main ─► applet::run_as_called (by argv[0])  ─► Applet::run ─┐
//!            └─► command::Command (clap, `ringlog …`) ─► run ────────┴─► topics · configs · … ─► client
//! ```
//!
//! This crate reaches brokers only through the wire protocol. Starting a broker, and the tools that read its files,
//! such as `dump-log` and `verify`, are in `node`, whose binary dispatches to this crate.
//!
//! Control characters in names and settings are escaped, also by Kafka's tools. Records as text, and an `--export` that
//! is redirected, stay raw.

pub mod acls;
pub mod applet;
mod backup;
pub mod brokers;
pub mod cluster;
pub mod command;
mod compat;
pub mod complete;
pub mod completions;
pub mod configs;
pub mod console;
pub mod duration;
pub mod elsewhere;
pub mod groups;
mod in_bucket;
pub mod io;
pub mod links;
pub mod log_dirs;
pub mod manuals;
pub mod mirror;
pub mod offsets;
pub mod options;
pub mod process;
pub mod records;
pub mod region;
mod registry;
pub mod skip_corrupt;
pub mod strays;
pub mod table;
pub mod topics;
pub mod transactions;
pub mod usage;
mod watch;
mod zones;
pub mod zookeeper;

/// For the `ringlog` binary only. It can change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::backup::BackupArgs;
    pub use crate::cluster::features::initial::InitialLevelArgs;
    pub use crate::registry::{ConfluentApplet, RegistryCommand};
    pub use crate::zones::ZonesArgs;
}

pub use ::client::progress;
pub use ::client::{self, exit, failure, java, lag as status, properties, suggest, topic_filter};
pub use command::Command;
pub use console::base64;
