//! Kafka's semantics as a state machine: one [`Broker`] per shard, driven by [`Input`]s, answering with [`Effect`]s.
//!
//! Calling order: build with `Broker::new`, adopt what recovery found, then for every turn call `Broker::handle` for
//! each input, drain `Broker::poll_shard_effect`, and wake it again at `Broker::next_deadline` with [`Input::Tick`].
//! There is no clock, no I/O and no thread in here: time comes in with each call, effects go out as values, and storage
//! is the synchronous [`Store`] trait. Sockets, files and mailboxes are the `node` crate's.

pub mod io;
pub mod limits;
pub mod settings;
pub mod store;

pub mod access;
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
pub mod quota;
pub mod random;
mod region;
pub mod replication;
pub mod request;
pub mod serve;
mod share;
mod share_state;
pub mod txn;

#[cfg(feature = "testing")]
#[expect(clippy::expect_used, reason = "a mistake of a test ends the test")]
pub mod testing;

pub use client::Client;
pub use connections::MovedState;
pub use io::{ConnId, Now, Origin, PartitionKey, ShardId};
pub use partition::lifecycle::RecoveredLog;
pub use partition::produce::internal::AppendCallback as CallBack;
pub use request::{Disconnect, Header, Request};
pub use serve::api;
pub use serve::broker::Broker;
pub use serve::effects::{Control, Effect, Input};
pub use serve::response_buffer::Responses;
pub use settings::BrokerSettings;
pub use store::{Chunk, LogId, Store};

#[doc(hidden)]
pub mod internal;

#[doc(hidden)]
mod compat;
#[doc(hidden)]
pub use compat::in_root::*;
