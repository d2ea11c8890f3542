//! The rules of replication, without logs and connections; `kafka/broker/design/cluster.md` has the reasons.
//!
//! [`leader`] knows a partition's followers, its high watermark and what its ISR should be. [`session`] is what a follower has told
//! one leader. `partition::replication::leader` and `partition::replication::follower` apply them to logs, and `serve::cluster` sends the requests.

pub(crate) mod assignment;
pub mod checkpoint;
pub(crate) mod leader;
pub(crate) mod repair;
pub(crate) mod report;
pub(crate) mod session;
pub(crate) mod throttle;
pub(crate) mod wan;
