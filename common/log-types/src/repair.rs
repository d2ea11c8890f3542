//! The exchange between a log that is being repaired and its owner, which fetches batches from other replicas.

use crate::Shortage;
use records::batch::{AbortedTransaction, ProducerBatch};
use std::io;
use std::ops::Range;
use std::path::Path;

/// In place of a supplier's leader epoch: the owner knows that the batches are from this log's own history.
pub const SAME_HISTORY: i32 = i32::MIN;

/// Which batches a repair accepts in place of the lost ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairPolicy {
    /// Only the same bytes.
    Identical,
    /// In a compacted log, also what another replica's compaction has left of them. No deleted key reappears, provided
    /// that both replicas kept their tombstones from the other's first dirty offset on.
    AnyCompaction,
}

/// The owner's transaction state, from which a salvage recreates the markers that it loses.
#[derive(Clone, Debug, Default)]
pub struct KnownTransactions {
    /// The lists are complete below this offset: any other transaction that began there was committed.
    pub upto: i64,
    /// The aborted transactions.
    pub aborted: Vec<AbortedTransaction>,
    /// The producer id and first offset of each open transaction.
    pub open: Vec<(i64, i64)>,
}

/// A request or a report from a repair pass to the log's owner.
#[derive(Clone, Debug)]
pub enum RepairEvent {
    /// The pass waits until the owner supplies these batches from another replica, or reports that none has them.
    Wanted {
        /// The offsets to fetch. Any prefix will do.
        offsets: Range<i64>,
        /// The leader epoch of the batch after them, or -1.
        next_epoch: i32,
    },
    /// A log that was read-only since startup has been recovered again. Its end offset may have changed.
    Reopened {
        /// The newest producer snapshot, with the offset that it covers up to.
        snapshot: Option<(i64, Vec<u8>)>,
        /// The producers' batches after the snapshot.
        batches: Vec<ProducerBatch>,
    },
    /// A salvage has discarded this many offsets.
    GaveUp(u64),
    /// The pass has ended. The log may need another one.
    Ended(Result<(), RepairError>),
}

/// Why a repair pass has left damage.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RepairError {
    /// The log was busy, or the system was short of a resource. A later pass may succeed.
    #[error("{0}")]
    Interrupted(String),
    /// The owner supplied no batch for this offset.
    #[error("no running replica has offset {0} intact")]
    NoCopy(i64),
    /// The supplied batches are not the lost ones, or the disk has failed.
    #[error("{0}")]
    Failed(String),
}

impl RepairError {
    /// Classifies an I/O error on `file`. For the engine only.
    #[doc(hidden)]
    pub fn of_io(file: &Path, error: &io::Error) -> RepairError {
        let message = format!("{}: {error}", file.display());
        if Shortage::of(error).is_some() { RepairError::Interrupted(message) } else { RepairError::Failed(message) }
    }

    /// Another operation on the log has interrupted the pass. For the engine only.
    #[doc(hidden)]
    pub fn log_changed() -> RepairError {
        RepairError::Interrupted("the log is being truncated, moved or closed, or its disk is full".to_owned())
    }
}
