//! What a start comes to: flags, then `--override`, then variables of the environment (unless a file disables them), then the
//! properties file, then defaults. Which keys there are and what becomes of each is a table of the `broker` crate; here they get
//! their file and line.
//!
//! Nothing is printed and nothing is read but the file, the certificates that it names and whose the data folder is:
//! notices are returned, an error stops the start.

mod bitnami;
pub(crate) mod cluster;
pub mod console;
pub mod environment;
mod error;
mod expected;
mod ineffective;
pub mod listener_security;
pub mod listeners;
mod load;
mod log_dirs;
pub mod notice;
pub(crate) mod providers;
mod raw;
mod validate;
pub(crate) mod zookeeper;

pub use crate::transports::quic_tls as tls;
pub use cli::properties;
pub use environment::Environment;
pub use error::ConfigError;
pub use log_dirs::read_by_kafka;
pub(crate) use log_dirs::shell_syntax;
pub use notice::{Level, Notice, Origin};
pub(crate) use raw::RawConfig;

#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use crate::compat::in_config::*;

use broker::config::Values;
use broker::settings::{ClusterSettings, ControllerListener};
use listeners::Listener;
use load::{core_endpoints, node_id};
use raw::{is_tls_or_sasl_key, redacted};
use std::collections::HashMap;
use std::net::IpAddr;
use std::path::PathBuf;

/// What every listener is served over; at least one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Transports {
    /// Its TCP port.
    pub tcp: bool,
    /// The UDP port of the same number.
    pub quic: bool,
}

/// Everything that a start needs to know.
#[derive(Clone, Debug)]
pub struct Config {
    /// The quorum and replication settings; `None` for a node that has no listener for other nodes.
    pub cluster: Option<ClusterSettings>,
    /// Where to listen for clients; at least one, unless the node is only a controller.
    pub listeners: Vec<Listener>,
    /// Over what.
    pub transports: Transports,
    /// TLS over TCP, and logins.
    pub security: listener_security::Security,
    /// For each listener, where QUIC is served.
    pub tls: Vec<tls::Tls>,
    /// Where the links between nodes run over QUIC.
    pub link_tls: Option<tls::LinkTls>,
    /// Data folders, the first is the default; at least one.
    pub data_dirs: Vec<PathBuf>,
    /// A file says who is served, or the environment does: this is a broker that somebody set up.
    pub is_set_up: bool,
    /// The environment describes a broker, as for Kafka's images: somebody may wait for what these print.
    pub is_in_kafkas_place: bool,
    /// What a new cluster is to be called.
    pub cluster_id: Option<String>,
    /// Nobody set this broker up, nor said a word about how long records are kept.
    pub is_retention_unknown: bool,
    /// An explicit `node.id` or `broker.id`.
    pub node_id: Option<i32>,
    /// `socket.request.max.bytes`.
    pub request_bytes_max: usize,
    /// `connections.max.idle.ms`; `None` keeps idle connections for ever.
    pub idle_ms: Option<u64>,
    /// `max.connections`.
    pub connections_max: usize,
    /// `max.connections.per.ip`; `None` where nobody chose.
    pub connections_per_ip_max: Option<usize>,
    /// `max.connections.per.ip.overrides`.
    pub connections_per_ip_overrides: HashMap<IpAddr, usize>,
    /// `socket.listen.backlog.size`; `None` where nobody chose, which is as many as the system allows.
    pub listen_backlog: Option<i32>,
    /// `core.endpoints`.
    pub core_endpoints: bool,
    /// What operators see over HTTP.
    pub console: console::Plan,
    /// `zookeeper.listener`.
    pub zookeeper: Option<crate::zookeeper::Plan>,
    /// `log.retention.check.interval.ms`.
    pub retention_check_ms: u64,
    /// `log.scrub.interval.ms`, 0 for never.
    pub scrub_interval_ms: u64,
    /// `log.scrub.bytes.per.second`, of all shards.
    pub scrub_bytes_per_s: u64,
    /// `replica.alter.log.dirs.io.max.bytes.per.second`, of all shards.
    pub relocate_bytes_per_s: u64,
    /// `log.cleaner.backoff.ms`.
    pub clean_backoff_ms: u64,
    /// `log.cleaner.dedupe.buffer.size`, of all shards.
    pub clean_keys_bytes: u64,
    /// `log.cleaner.io.max.bytes.per.second`, of all shards.
    pub clean_bytes_per_s: u64,
    /// Every key that was set and that the broker knows, for [`broker::BrokerSettings`].
    pub statics: Values,
    /// What the operator is told.
    pub notices: Vec<Notice>,
}

impl Config {
    /// Whether the metadata log is opened to a quorum. Otherwise a new one is private, and this node is its only voter.
    pub(crate) fn shares_metadata_log(&self) -> bool {
        self.cluster.as_ref().is_some_and(ClusterSettings::has_quorum_address)
    }

    /// This node's controller listener.
    pub(crate) fn controller(&self) -> Option<&ControllerListener> {
        self.cluster.as_ref()?.controller.as_ref()
    }
}
