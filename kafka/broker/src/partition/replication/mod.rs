//! Applies the rules of `crate::replication` to the replicas of a shard.

pub(super) mod follower;
mod leader;
mod reports;
mod review;
pub(crate) mod role;
