//! The group coordinator for every group type: a pure state machine and its record formats. [`service`] is its
//! interface to the shard. Requests are decoded and responses encoded in `api`.
//!
//! To follow a rebalance, start with [`coordinator`], and then read [`classic`] or [`consumer`]. What consumer, share
//! and streams groups have in common is in [`modern`].
//!
//! A *shard* is one of the broker's event loop threads. It owns a subset of the partitions, and has a coordinator of
//! its own. Unlike in Kafka, coordinator state has memory limits: a `Pool` is one such limit, and a `Charge` is a
//! reservation of bytes from it that is released on drop.
//!
//! In this module a record is *durable* once the high watermark of its `__consumer_offsets` partition has passed it, as
//! with acks=all. In the `raft` crate, by contrast, the word means flushed to the local disk.
//!
//! The `marks` macros are hooks for the simulator. `marks::reached!` is a coverage marker, and has no effect on
//! behaviour. `marks::injected_bug!` is false in a normal build: the simulator enables it, to check that its tests find
//! the bug that the string describes.

pub(crate) mod classic;
pub(crate) mod commit;
pub(crate) mod consumer;
pub(crate) mod coordinator;
pub(crate) mod delete;
pub(crate) mod describe;
pub(crate) mod effects;
mod expiry;
mod fetch;
mod hold;
pub(crate) mod ids;
pub(crate) mod limits;
mod load;
pub(crate) mod memory;
pub(crate) mod modern;
pub(crate) mod offsets;
pub(crate) mod query;
pub(crate) mod records;
mod replay;
pub(crate) mod service;
pub(crate) mod settings;
pub(crate) mod share;
mod state;
pub(crate) mod streams;
mod subscription;
mod timers;
pub(crate) mod transactional;

#[cfg(feature = "testing")]
pub(crate) use {
    coordinator::GroupCoordinator, records::DecodedRecord, settings::GroupSettings, subscription::topics_of,
};

#[doc(hidden)]
pub use crate::compat::in_group::*;

#[cfg(test)]
mod tests;
