//! The transaction coordinator (KIP-98, KIP-890): a state machine without I/O, for the partitions of
//! `__transaction_state` that one shard leads. The design is in `kafka/broker/design/transactions.md`.
//!
//! A *shard* is one of the broker's event loop threads. It owns a subset of the partitions, and has a coordinator of
//! its own. Unlike in Kafka, coordinator state has memory limits: a `Pool` is one such limit, and a `Charge` is a
//! reservation of bytes from it that is released on drop.
//!
//! In this module a record is *durable* once the high watermark of its partition has passed it, as with acks=all. In
//! the `raft` crate, by contrast, the word means flushed to the local disk.
//!
//! A commit takes these steps:
//!
//! 1. EndTxn arrives as an [`operation`], which [`service`] passes to the [`coordinator`] ([`requests`]).
//! 2. [`decide`] validates it against the transactional id's [`state`], and returns the next state, `PrepareCommit`.
//! 3. [`writes`] appends that as a [`record`], and responds once it is durable. The transaction is now committed.
//! 4. [`markers`] sends a marker to each of its partitions, through [`remote`] if another broker leads it. The leader
//!    appends the marker in `partition/produce/txn_markers.rs`, and responds once the high watermark has passed it.
//! 5. When every partition has responded, the state is `CompleteCommit`, and the next transaction may begin. Unlike in Kafka,
//!    that record's append is deferred, and the next transaction's first record may replace it.
//!
//! `serve/transactions.rs` connects the coordinator to the rest of the broker. The result of step 3 returns to the
//! client's shard as `ShardMessage::TxnResult` (`serve/shard_message.rs`). In step 4, a local partition's result
//! returns through `handle_partition_response` (`serve/pending_requests.rs`). The coordinator learns that a record is
//! durable through `deliver_append_results` (`serve/partitions.rs`).
//!
//! The `marks` macros are hooks for the simulator. `marks::reached!` is a coverage marker, and has no effect on
//! behaviour. `marks::injected_bug!` is false in a normal build: the simulator enables it, to check that its tests find
//! the bug that the string describes.

pub(crate) mod coordinator;
mod decide;
mod entry;
pub(crate) mod limits;
mod load;
mod markers;
mod memory;
pub(crate) mod operation;
pub(crate) mod record;
pub(crate) mod remote;
mod requests;
pub(crate) mod service;
pub(crate) mod settings;
pub(crate) mod state;
mod timers;
mod writes;

#[doc(hidden)]
pub use crate::compat::in_txn::*;
