//! What drives the machines of one shard: takes inputs apart, asks the shards that own what a request is about, gathers,
//! answers.
//!
//! [`broker`] is the loop's side, [`message`] what shards say to each other, [`gather`] collects the parts of one request, and
//! `queries` the answers of coordinators.
//! Produce requests wait in [`pending_produces`], and their responses leave through [`response_buffer`].
//! `login` and `users` find out who a connection is, `throttle` holds it to its quotas, `connections` ends it.
//! `partitions` drives the partitions, [`controller_host`] the controller; `coordinators` hosts what [`groups`] and
//! `transactions` drive. `follow_image` does what newer metadata says. [`cluster`] drives all that speaks to other nodes.

pub(crate) mod admin_log;
pub mod api;
mod apply_metadata;
mod authentication;
pub(crate) mod broker;
pub(crate) mod bundle;
pub(crate) mod cluster;
mod connections;
pub(crate) mod controller_host;
mod coordinators;
mod corrupt_batches;
mod deadlines;
pub mod effects;
pub(crate) mod group_queries;
pub(crate) mod group_responses;
pub(crate) mod groups;
mod hanging_transactions;
pub mod idle_fetches;
mod keystores;
mod local_configs;
pub(crate) mod log_dirs;
mod lost_coordinator;
mod memory_usage;
mod metrics;
mod partitions;
pub(crate) mod pending_produces;
pub(crate) mod pending_requests;
mod producer_ids;
mod queries;
mod respond;
pub(crate) mod response_buffer;
mod response_memory;
mod scram_users;
pub(crate) mod shard_message;
pub(crate) mod share_state;
pub mod shares;
pub(crate) mod strays;
pub(crate) mod throttle;
mod transactions;

#[doc(hidden)]
pub use crate::compat::in_serve::*;
