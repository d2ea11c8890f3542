//! The ringlog binary: command line, boot, the one loop.
//!
//! Reading order: [`boot`] tells the story of a start, [`shards`] brings the threads up, [`recover`] opens the logs, and
//! [`shard`] is the loop that then runs. What requests mean is the `broker` crate's; how bytes get to disk is the engine's.

pub mod args;
pub mod boot;
pub mod budget;
pub mod cluster;
pub mod cold;
pub mod commands;
pub mod config;
pub mod counts;
pub mod driver;
mod ensemble;
mod first_topics;
pub mod first_users;
mod help;
mod journal_dirs;
mod kafka_bootstrap;
pub mod links;
pub mod live;
pub mod logging;
pub mod machine;
pub mod metrics;
pub mod output;
pub mod peer_log;
pub mod place;
pub mod recover;
pub mod renewal;
pub mod report;
pub mod safekeeping;
pub mod scripts;
pub mod service;
pub mod shard;
pub mod shards;
pub mod stages;
pub mod store;
pub mod sys;
mod transports;
pub mod version;
pub mod zookeeper;

pub use ::dump::{self, verify};
pub use migrate::hand_back;
pub use node_storage::{data_dir, identity, kafka_folder, log_dirs, metadata_log, stopped};
pub use transports::{endpoints, listen, quic};

#[doc(hidden)]
mod compat;
#[doc(hidden)]
pub use compat::in_root::*;
