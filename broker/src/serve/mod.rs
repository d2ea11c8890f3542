//! What drives the machines of one shard: takes inputs apart, asks the shards that own what a request is about, gathers,
//! answers.
//!
//! [`broker`] is the loop's side, [`message`] what shards say to each other, [`gather`] collects the parts of one request.
//! `partitions` drives the partitions, [`groups`] the coordinator, [`controller_host`] the controller; `follow_image` does
//! what newer metadata says. [`cluster`] drives all that speaks to other nodes.

pub(crate) mod broker;
pub(crate) mod cluster;
pub(crate) mod controller_host;
pub mod effects;
mod follow_image;
pub(crate) mod gather;
pub(crate) mod group_answers;
pub(crate) mod group_gather;
pub(crate) mod groups;
pub(crate) mod leaving;
pub(crate) mod log_dirs;
pub mod message;
pub(crate) mod metadata_snapshots;
mod partitions;
mod respond;
