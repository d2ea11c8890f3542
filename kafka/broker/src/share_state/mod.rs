//! The durable state of share partitions (KIP-932): the share coordinator, which keeps it in `__share_group_state`, and its client.
//!
//! ```text
//! partition leader ──┐             ┌─ this or another shard ─────────────┐
//!                    ├─ Persister ─┤                                     ├─ ShareCoordinator ─ StateLog
//! group coordinator ─┘             └─ another broker, APIs 83 to 87 ─────┘
//! ```
//! Acquisition locks are not durable, and belong to the partition's leader. Membership is in `group::share`.

mod batches;
pub(crate) mod coordinator;
mod limits;
mod log;
mod operation;
pub(crate) mod persister;
mod records;
pub(crate) mod wire;

pub(crate) use operation::{Operation, ShareKey, ShareState, StateBatch, StateResult, has_exact_epochs};
pub(crate) use persister::{Caller, Persister};
