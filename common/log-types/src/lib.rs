//! The types that the storage engine and the broker share. Neither of those crates depends on the other.
//!
//! This crate is internal and unsupported. Use the paths that `engine` and `broker` re-export.

mod batches;
mod compaction;
mod config;
mod damage;
mod error;
mod event;
mod ids;
mod offsets;
mod repair;
mod segment;
mod shortage;

pub use batches::{Append, BatchMetadata, ReadRange};
pub use compaction::CompactionTerms;
pub use config::{Durability, LogConfig};
pub use damage::Damage;
pub use error::{AppendError, FollowerAppendError};
pub use event::StorageEvent;
pub use ids::{LeaderEpoch, LogId, Offset};
pub use offsets::{LogBounds, LogOffsets};
pub use repair::{KnownTransactions, RepairError, RepairEvent, RepairPolicy, SAME_HISTORY};
pub use segment::SegmentInfo;
pub use shortage::Shortage;
