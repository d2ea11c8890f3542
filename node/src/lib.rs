//! The `ringlog` binary: command line, configuration, startup, and the shards' event loop.
//!
//! Reading order: [`boot`] starts a node, [`shards`] runs one thread per shard, [`recover`] opens the logs, and
//! [`shard`] is the event loop. The `broker` crate handles Kafka requests, and the `engine` crate stores the logs.

pub mod args;
mod authenticator;
mod banner;
pub mod boot;
pub mod budget;
mod cache_memory;
pub mod cluster;
pub mod commands;
pub mod config;
mod counters;
mod credential_reload;
mod disk_reads;
pub mod driver;
mod ensemble;
mod entry;
mod failure;
mod format_state;
mod help;
mod initial_topics;
mod initial_users;
mod journal_dirs;
mod kafka_bootstrap;
mod kerberos;
mod lifecycle;
mod log_throttle;
pub mod logging;
pub mod machine;
mod mailboxes;
pub mod metrics;
pub mod output;
mod reconfig;
pub mod recover;
mod remote_storage;
mod request_kinds;
mod schema_registry;
pub mod scripts;
mod security_checks;
pub mod shard;
mod shard_settings;
pub mod shards;
mod start_args;
pub mod store;
pub mod sys;
mod systemd;
mod transports;
mod version;
mod zero_copy;
pub mod zookeeper;

pub use ::dump::{self, verify};
pub use migrate::hand_back;
pub use node_storage::{data_dir, identity, kafka_folder, log_dirs, metadata_log, stopped};
pub use transports::{endpoints, listen, quic};

#[doc(hidden)]
pub mod internal;

#[doc(hidden)]
mod compat;
#[doc(hidden)]
pub use compat::in_root::*;
