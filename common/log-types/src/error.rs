//! Why storage rejects an append.

use crate::Shortage;

/// Why an append or a truncation was rejected. The log is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// The log is unwritable after a failed write or fsync, or because recovery found corruption. It stays so until
    /// recovery runs again, at a restart or in a repair.
    #[error("the log was fenced after an I/O error")]
    Unwritable,
    /// A system resource is exhausted. Appends resume once it is available.
    #[error("{0}")]
    Exhausted(Shortage),
    /// The shard's limit on unwritten bytes is reached, the log is being truncated, or it is switching to its copy in
    /// another log directory. Retry in a later iteration of the event loop.
    #[error("the log is busy")]
    Busy,
    /// The log was deleted.
    #[error("the log is deleted")]
    Deleted,
}

/// Why a follower's append of a fetched batch was rejected. The log is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FollowerAppendError {
    /// The log accepts no appends at present.
    #[error(transparent)]
    Refused(#[from] AppendError),
    /// The batch's CRC is wrong.
    #[error("the checksum does not match")]
    Checksum,
    /// The batch starts below the log end offset.
    #[error("base offset {got}, the log ends at {end}")]
    BelowEnd {
        /// The batch's base offset.
        got: i64,
        /// The log end offset.
        end: i64,
    },
    /// The log has batches of a later leader epoch, so it has diverged from the leader's.
    #[error("leader epoch {got}, the log has reached {last}")]
    OlderEpoch {
        /// The batch's leader epoch.
        got: i32,
        /// The log's latest leader epoch.
        last: i32,
    },
}
