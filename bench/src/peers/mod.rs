//! Who is measured. [`contender`] names systems and what their acknowledgement means; [`ringlog`], [`kafka`] and [`nats`]
//! say how each is started; [`process`] starts, measures, kills and restarts them; [`group`] bounds their memory;
//! [`cluster`] starts three that belong together, [`regions`] those at the ends of a long line.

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
