//! Consumer groups (KIP-848). The coordinator computes the assignment, and moves each member towards it through
//! heartbeats. A partition is revoked from one member before it is assigned to the next. Offsets, deletion and expiry
//! are in the parent module. Classic members of a consumer group are in `classic`, and the conversion between the two
//! group types is in `migrate`.
//!
//! ```text
//! subscriptions, topics ──change──▶ group epoch ──assignor──▶ target assignment ──heartbeats──▶ each member's assignment
//! ```
//! The group epoch identifies one set of members, subscriptions and topics. The assignment epoch is the group epoch of
//! the last target assignment. A member epoch is the assignment epoch that the member has reached.
//!
//! To follow a rebalance, read [`heartbeat`], then [`rebalance`], then [`reconcile`].

pub(crate) mod assignor;
pub(crate) mod classic;
pub(crate) mod describe;
pub(crate) mod heartbeat;
pub(crate) mod member;
pub(crate) mod membership;
mod memory;
pub(crate) mod migrate;
pub(crate) mod offsets;
pub(crate) mod partitions;
mod range;
pub(crate) mod rebalance;
pub(crate) mod reconcile;
pub(crate) mod records;
pub(crate) mod replay;
pub(crate) mod settings;
pub(crate) mod state;
mod subscriptions;
mod uniform;
