//! A read-only view of a Kafka cluster's znodes, served over ZooKeeper's client protocol.
//!
//! [`Server`] is a state machine without I/O: it takes a [`Cluster`], client bytes and the time, and returns bytes. The
//! `node` crate owns the sockets and builds the `Cluster` from the metadata.
//!
//! A node serves its local metadata, which lags slightly and is stale while the node is isolated. Rapid changes may be
//! merged. After a restart it accepts no sessions until it has found the controller.

pub mod client;
mod cluster;
mod connection;
mod layout;
pub mod limits;
mod notice;
mod request;
mod server;
mod tree;
mod watches;
mod wire;
mod words;

pub use cluster::{Broker, Cluster, Configs, Endpoint, Mode, Partition, Topic};
pub use layout::{Chroot, ChrootError};
pub use notice::{Notice, Reason};
pub use server::{ConnectionId, Server, Wants};
