//! Kafka's semantics as a state machine: one [`Broker`] per shard, which takes inputs and returns effects.
//!
//! A shard is one thread, which owns some of the node's connections and partitions. [`serve`] describes the path of a
//! request, and [`Broker`] the order of calls.
//!
//! This crate has no clock, I/O or threads: the time is passed with each call, effects are returned as values, and
//! storage is a synchronous trait (see [`store`]). The host, which is the `node` crate, provides sockets, files and the
//! mailboxes between shards.

pub mod io;
pub mod limits;
pub mod settings;
pub mod store;

pub mod access;
mod backup;
pub mod client;
pub mod cluster;
pub mod config;
pub mod connections;
pub mod controller;
mod coordinator;
pub mod cores;
pub mod counters;
mod fetcher;
pub mod group;
pub mod hand_back;
pub mod log_dirs;
pub mod loggers;
mod membership;
mod memory;
pub mod metadata;
pub mod partition;
mod pattern;
pub mod quota;
pub mod random;
mod region;
mod relay;
pub mod replication;
pub mod request;
pub mod serve;
mod share;
mod share_state;
pub mod txn;

#[cfg(feature = "testing")]
#[expect(clippy::expect_used, reason = "a failure in a test helper fails the test")]
pub mod testing;

pub use client::Client;
pub use connections::MovedState;
pub use io::{ConnId, Now, Origin, PartitionKey, ShardId};
pub use partition::lifecycle::RecoveredLog;
pub use partition::produce::internal::AppendCallback;
pub use request::{Disconnect, Header, Request};
pub use serve::api;
pub use serve::broker::Broker;
pub use serve::host::Control;
pub use serve::response_buffer::Responses;
pub use settings::BrokerSettings;
pub(crate) use store::Storage;
pub use store::{Chunk, LogId};

#[doc(hidden)]
pub mod internal;

#[doc(hidden)]
mod compat;
#[doc(hidden)]
pub use compat::in_root::*;
