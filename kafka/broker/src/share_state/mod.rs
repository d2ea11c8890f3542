//! The durable state of share partitions (KIP-932): the share coordinator, which keeps it in `__share_group_state`, and its client.
//!
//! ```text
//! partition leader ──┐             ┌─ this or another shard ─────────────┐
//!                    ├─ Persister ─┤                                     ├─ ShareCoordinator ─ StateLog
//! group coordinator ─┘             └─ another broker, APIs 83 to 87 ─────┘
//! ```
//! Acquisition locks are not durable, and belong to the partition's leader. Membership is in `group::share`.
//!
//! | Hazard | Protection |
//! |---|---|
//! | A replaced partition leader writes | Its successor's read has stored a higher leader epoch |
//! | A leader writes state from before an offset reset | The reset has raised the state epoch. Kafka 4.3 keeps the epoch |
//! | A leader writes the state of a deleted group of the same name | Initialized state accepts no write until a leader has read it |
//! | A replaced share coordinator responds | It commits a record before it serves a read, or rejects an uninitialized share partition |
//! | A write arrives late or twice | For each offset the higher delivery count wins, then the higher state. Unlike in Kafka 4.3, the start offset never decreases |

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
