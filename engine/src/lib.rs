//! Ringlog's storage engine: durable, partitioned, append-only logs inside your process.
//!
//! ```
//! use engine::{Engine, Retention, Wait};
//! # let dir = tempfile::tempdir()?;
//!
//! let engine = Engine::open(&dir).wait()?;
//! let topic = engine.topic("orders", 4).wait()?;
//! topic.set_retention(Retention::bytes(1 << 30)).wait()?;
//!
//! let partition = topic.partition(0)?;
//! let offset = partition.append("hello").wait()?; // Durable once this returns.
//! for record in partition.read(offset) {
//!     assert_eq!(record?.value, b"hello");
//! }
//! engine.close().wait()?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Start with [`Engine`], [`Topic`] and [`Partition`]. Every operation is a future that runs on any executor, and [`Wait`] blocks on
//! it without one. The crate's `README.md` lists the guarantees and limits.
//!
//! # The modules
//!
//! Applications need none of them. They are the layer that this API and the broker are both built on: [`time`] and [`mem`] are the
//! vocabulary, [`io`] is the one interface to the kernel, [`mailbox`] carries messages between cores, [`shard`] runs tasks, and [`log`]
//! stores the records. Nothing here knows Kafka's requests; the record batch format comes from the `records` crate.

mod sync;

pub mod time;

mod histogram;

pub mod mem;

pub mod io;

pub mod mailbox;

pub mod shard;

pub mod log;

#[doc(hidden)]
pub mod internal;

mod compat;

#[cfg(feature = "embedded")]
mod embedded;

#[cfg(feature = "embedded")]
pub use embedded::{
    Ack, Builder, Engine, Error, Finding, FindingKind, Header, IoMode, NewRecord, Partition, Reader, Record, Result,
    Retention, Start, Topic, Wait,
};

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
