//! The library API, which the crate root re-exports: threads and handles around the broker's [`LogSet`](crate::log::LogSet).
//!
//! ```text
//!  Engine, Topic ── Command ──► control thread: directory lock, catalog; starts and stops the shards
//!                                    │ Request
//!  Partition, Reader ── Request ──► shard threads: one driver and one LogSet each
//! ```
//! Every message carries a one-shot reply, which is what callers await. Callers' threads encode and decode record batches, and do no I/O.
//! The shards' mailboxes are not used, because those connect a fixed set of threads.

// What callers see.
mod builder;
mod engine;
mod error;
mod finding;
mod lookup;
mod partition;
mod reader;
mod record;
mod retention;
mod topic;
mod wait;

// The threads behind it, and their files.
mod catalog;
mod checkpoints;
mod control;
mod directory;
mod recovery;
mod shard;

// What joins the two.
mod budget;
mod limits;
mod reply;
mod strays;
mod threads;

pub use self::engine::Engine;
pub use builder::{Builder, IoMode};
pub use error::{Error, Result};
pub use finding::{Finding, FindingKind};
pub use partition::{Ack, Partition};
pub use reader::{Reader, Start};
pub use record::{Header, NewRecord, Record};
pub use retention::Retention;
pub use topic::Topic;
pub use wait::Wait;
