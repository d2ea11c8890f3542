//! The systems under test.
//!
//! [`contender`] lists them with their durability. [`ringlog`], [`kafka`] and [`nats`] build their command lines,
//! [`process`] manages the processes, and [`group`] limits their resources. [`cluster`] starts three nodes, and
//! [`regions`] starts those at both ends of a WAN link.

pub mod cluster;
pub mod contender;
pub mod group;
pub mod kafka;
pub mod nats;
pub mod process;
pub(crate) mod rabbitmq;
pub(crate) mod redis;
pub mod regions;
pub mod ringlog;
pub mod tls;

pub use contender::{Class, Contender, Peer};
pub use group::ControlGroup;
pub use process::{Broker, BrokerError, Setup, Tools, Usage};
