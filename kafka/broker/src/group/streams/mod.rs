//! Streams groups (KIP-1071): the coordinator knows the topology of a Kafka Streams application, has its internal
//! topics created, and assigns its tasks. Storage, timers and epoch checks are in [`modern`](super::modern).
//!
//! ```text
//! topology + topics ──▶ layout ──┐
//! members, group configs ────────┴─▶ group epoch ──sticky──▶ target assignment ──reconcile──▶ each member's tasks
//! ```

mod admission;
mod advance;
mod creation;
pub(crate) mod describe;
pub(crate) mod endpoints;
pub(crate) mod heartbeat;
pub(crate) mod layout;
pub(crate) mod member;
mod membership;
mod offsets;
mod reconcile;
pub(crate) mod records;
mod replay;
pub(crate) mod request;
pub(super) mod state;
pub(crate) mod status;
pub(crate) mod sticky;
pub(crate) mod tasks;
pub(crate) mod topology;

/// Kafka's name of the group type.
pub(crate) const TYPE: &str = "streams";
