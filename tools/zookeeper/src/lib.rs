//! What ZooKeeper showed of a Kafka cluster, over ZooKeeper's client protocol, for reading only.
//!
//! [`Server`] is a machine: it takes a [`Cluster`], the bytes of clients and the time, and gives bytes back. The sockets, and how
//! the metadata become a `Cluster`, are in the `node` crate.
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
