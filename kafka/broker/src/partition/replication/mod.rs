//! Replication of a shard's partitions, as leader and as follower.
//!
//! `crate::replication` has the rules that need no log, such as a leader's view of its followers. `crate::fetcher` sends the
//! followers' fetches, and `cluster/replica_check.rs` the requests to the controller.

mod checkpoint;
pub(super) mod follower;
mod high_watermark;
mod leader;
mod quiescence;
pub(crate) mod replacement;
pub(super) mod reports;
mod role;
