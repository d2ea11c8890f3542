//! A node's static configuration. In order of precedence, it comes from flags, `--override`, environment variables
//! (with a properties file, by default only in a container), the properties file, and defaults. The `broker` crate has
//! the table of keys.
//!
//! Loading prints and changes nothing. It reads the file, the certificates that it names and the log directories'
//! identity. Warnings are returned as notices, and an error fails the start.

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
pub(crate) mod membership;
pub mod notice;
pub(crate) mod providers;
mod raw;
mod remote_storage;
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

/// The transports of every client listener; at least one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Transports {
    /// TCP on the listener's port.
    pub tcp: bool,
    /// QUIC on the UDP port with the same number.
    pub quic: bool,
}

/// The validated configuration of a node.
#[derive(Clone, Debug)]
pub struct Config {
    /// The quorum and replication settings; `None` for a node that has no listener for other nodes.
    pub cluster: Option<ClusterSettings>,
    /// The client listeners; at least one, unless the node is a dedicated controller.
    pub listeners: Vec<Listener>,
    /// The transports of those listeners.
    pub transports: Transports,
    /// TLS over TCP, and SASL.
    pub security: listener_security::Security,
    /// The QUIC TLS settings of each listener; empty without QUIC.
    pub tls: Vec<tls::Tls>,
    /// The TLS between nodes, if they connect over QUIC.
    pub link_tls: Option<tls::LinkTls>,
    /// The log directories; at least one. The first is the default for the metadata log.
    pub data_dirs: Vec<PathBuf>,
    /// A properties file was given, or the environment configures listeners.
    pub is_set_up: bool,
    /// Environment variables configure the listeners, as in Kafka's container images. A tool such as Testcontainers may
    /// then be waiting for Kafka's startup log lines.
    pub is_in_kafkas_place: bool,
    /// The id to give a new cluster.
    pub cluster_id: Option<String>,
    /// `is_set_up` is false, and no `log.retention.*` setting was given.
    pub is_retention_unknown: bool,
    /// An explicit `node.id` or `broker.id`.
    pub node_id: Option<i32>,
    /// `socket.request.max.bytes`.
    pub request_bytes_max: usize,
    /// `connections.max.idle.ms`; `None` keeps idle connections indefinitely.
    pub idle_ms: Option<u64>,
    /// `max.connections`.
    pub connections_max: usize,
    /// `max.connections.per.ip`, if it is set.
    pub connections_per_ip_max: Option<usize>,
    /// `max.connections.per.ip.overrides`.
    pub connections_per_ip_overrides: HashMap<IpAddr, usize>,
    /// `socket.listen.backlog.size`, if it is set. The default is the system's maximum.
    pub listen_backlog: Option<i32>,
    /// `core.endpoints`.
    pub core_endpoints: bool,
    /// The metrics and console listeners.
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
    /// Every key that was set, including unknown ones, for [`broker::BrokerSettings`].
    pub statics: Values,
    /// The warnings, and the settings without effect.
    pub notices: Vec<Notice>,
}

impl Config {
    /// Whether the metadata log is shared, which means that other nodes can replicate it. Otherwise a new one is
    /// private, and this node is its only voter.
    pub(crate) fn shares_metadata_log(&self) -> bool {
        self.cluster.as_ref().is_some_and(ClusterSettings::has_quorum_address)
    }

    /// This node's controller listener.
    pub(crate) fn controller(&self) -> Option<&ControllerListener> {
        self.cluster.as_ref()?.controller.as_ref()
    }
}
