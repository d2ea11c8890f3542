//! The broker's interface to storage, and the types in it.
//!
//! The interface is synchronous and does no I/O: a call changes state in memory, and storage reports what has become
//! durable later, as a [`StorageEvent`]. The `node` crate implements it with the engine's logs. It has three parts: `log`
//! (appends, reads, truncation, retention and compaction), `repair` and `dirs` (log directories). The types that the
//! engine also uses come from `log_types`.

pub(crate) mod dirs;
pub(crate) mod interface;
pub(crate) mod log;
pub(crate) mod repair;

pub use dirs::MoveRefused;
pub(crate) use dirs::{DirChoice, LogLocation};
pub use interface::Chunk;
pub(crate) use interface::Storage;
pub use log::StoreRead;
pub(crate) use log::{LogStorage, NewLog, ReadFault, append_error_message};
pub(crate) use log_types::{AppendError, BatchMetadata, FollowerAppendError, LogConfig, SegmentInfo, Shortage};
pub use log_types::{
    CompactionTerms, Durability, KnownTransactions, LogId, LogOffsets, ReadRange, RepairError, RepairEvent,
    RepairPolicy, StorageEvent,
};

#[doc(hidden)]
pub use crate::compat::store::*;
