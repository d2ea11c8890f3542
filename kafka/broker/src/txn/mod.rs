//! The coordinator of transactions (KIP-98, KIP-890): a pure machine over the partitions of `__transaction_state` that one shard leads.
//! [`service`] is its interface, [`remote`] its requests to other brokers; `kafka/broker/design/transactions.md` has the whole picture.
//!
//! [`state`] is what is known of one transactional id, [`record`] that as Kafka's bytes. [`decide`] says what a request makes of it.
//! [`coordinator`] writes that down and answers, [`ending`] sees a decided transaction to its end. `query` has its requests and results.

pub(crate) mod coordinator;
mod decide;
mod ending;
pub(crate) mod limits;
mod memory;
pub(crate) mod query;
pub(crate) mod record;
pub(crate) mod remote;
pub(crate) mod service;
pub(crate) mod settings;
pub(crate) mod state;

#[doc(hidden)]
pub use crate::compat::in_txn::*;
