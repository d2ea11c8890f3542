//! The arguments, results and errors of a [`LogSet`](super::LogSet)'s appends and reads, and the events that it
//! reports.

use crate::mem::Lease;
use std::path::PathBuf;

pub use log_types::{Append, AppendError, FollowerAppendError, LogOffsets, StorageEvent};

/// Like [`Append`], for a batch that was received in place in the log's tail cache, so that it need not be copied.
#[derive(Debug)]
pub struct LeasedAppend {
    /// The part of the tail cache that holds exactly this batch.
    pub lease: Lease,
    /// The offset of its first record, which must be the log end offset.
    pub base_offset: i64,
    /// The offset of its last record.
    pub last_offset: i64,
    /// The epoch of the leader that appends it.
    pub leader_epoch: i32,
    /// The largest timestamp in the batch, in milliseconds, or -1.
    pub max_timestamp: i64,
    /// The offset of the record with that timestamp if the caller knows it, otherwise `last_offset`.
    pub offset_of_max_timestamp: i64,
}

/// The fields that [`Append`] and [`LeasedAppend`] have in common, and the batch's size in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchSummary {
    pub(crate) len: usize,
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) max_timestamp: i64,
    pub(crate) offset_of_max_timestamp: i64,
}

/// The bytes of a batch that is being appended.
#[derive(Debug)]
pub(crate) enum BatchBytes<'a> {
    /// In the caller's memory, from where they are copied.
    Borrowed(&'a [u8]),
    /// In the log's tail cache. They are copied only if the lease is no longer at its end.
    Leased(Lease),
}

impl BatchBytes<'_> {
    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            BatchBytes::Borrowed(bytes) => bytes,
            BatchBytes::Leased(lease) => lease.as_slice(),
        }
    }
}

impl From<&Append<'_>> for BatchSummary {
    fn from(append: &Append<'_>) -> BatchSummary {
        let Append { bytes, base_offset, last_offset, leader_epoch, max_timestamp, offset_of_max_timestamp } = *append;
        let len = bytes.len();
        BatchSummary { len, base_offset, last_offset, leader_epoch, max_timestamp, offset_of_max_timestamp }
    }
}

impl From<&LeasedAppend> for BatchSummary {
    fn from(append: &LeasedAppend) -> BatchSummary {
        BatchSummary {
            len: append.lease.as_slice().len(),
            base_offset: append.base_offset,
            last_offset: append.last_offset,
            leader_epoch: append.leader_epoch,
            max_timestamp: append.max_timestamp,
            offset_of_max_timestamp: append.offset_of_max_timestamp,
        }
    }
}

/// The location of an appended batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendInfo {
    /// The base offset of the segment.
    pub segment: i64,
    /// The batch's position in the segment file.
    pub position: u64,
    /// Whether the log rolled a new segment for the batch.
    pub rolled: bool,
}

/// Why a read from disk failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// A batch on disk is corrupt. It is not returned.
    #[error("{file}: batch at byte {position} with base offset {base_offset}: {reason}")]
    Corrupt {
        /// The segment file.
        file: PathBuf,
        /// The batch's position in the file.
        position: u64,
        /// The base offset in its header, or the offset that was expected there.
        base_offset: i64,
        /// The check that failed.
        reason: String,
    },
    /// The device or the file system returned an error.
    #[error("{file}: {message}")]
    Io {
        /// The file.
        file: PathBuf,
        /// The operating system's error message.
        message: String,
    },
    /// The plan is stale: compaction or repair replaced its segment, or retention, truncation or deletion removed it.
    /// The records may still exist, so plan the read again.
    #[error("the segment is gone")]
    Gone,
}

impl ReadError {
    /// The segment changed after the read was planned. Plan the read again: its records may still exist.
    pub const STALE_PLAN: ReadError = ReadError::Gone;
}
