//! The one error type of the library API.

use super::limits::TOPIC_NAME_BYTES_MAX;
use crate::internal::Shortage;
use crate::log::{DataDirError, ReadError};
use std::fmt::Display;
use std::io;
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};

/// The result of an engine operation.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an operation failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant's summary explains its fields")]
pub enum Error {
    /// Another [`Engine`](crate::Engine), in this or another process, has the directory open.
    #[error("{path} is already open, in this or another process; close it there first")]
    AlreadyOpen { path: PathBuf },
    /// The directory belongs to a Ringlog or Kafka broker, running or not.
    #[error("{path} is a broker's log directory; use a Kafka client, or choose another directory")]
    BrokerDirectory { path: PathBuf },
    /// The directory has files, but no catalog of an engine.
    #[error(
        "{path} is not empty and has no .ringlog/catalog; choose an empty directory, or if this is a copy, include .ringlog in it"
    )]
    NotEmpty { path: PathBuf },
    /// The engine's directory has an entry that the engine did not create, under a name that it would use or delete.
    #[error("{path} has a name that the engine reserves; move it out of the directory")]
    ForeignEntry { path: PathBuf },
    /// The directory was created with another number of shards.
    #[error("{path} was created with a shard count of {stored}, not {requested}; pass that count, or leave it unset")]
    ShardCountMismatch { path: PathBuf, stored: usize, requested: usize },
    /// [`IoMode::Uring`](crate::IoMode::Uring) cannot be used here.
    #[error("io_uring is unavailable: {reason}; IoMode::Posix works without it")]
    UringUnavailable { reason: String },
    /// The argument or option `name` is outside its range.
    #[error("{name} is {value}, but must be in {allowed:?}")]
    InvalidArgument { name: &'static str, value: usize, allowed: RangeInclusive<usize> },
    /// The name breaks Kafka's rules for topics.
    #[error(
        "invalid topic name {name:?}: use 1 to {TOPIC_NAME_BYTES_MAX} ASCII letters, digits, '.', '_' or '-', \
         other than \".\", \"..\" and \"__cluster_metadata\""
    )]
    InvalidTopicName { name: String },
    /// The topic was created with another number of partitions.
    #[error("topic {topic} was created with a partition count of {stored}, not {requested}; pass that count")]
    PartitionCountMismatch { topic: String, stored: usize, requested: usize },
    /// The batch has no records.
    #[error("a batch needs at least one record")]
    EmptyBatch,
    /// The record or batch takes more than `max` bytes, counting 16 bytes of framing per record, 4 per key and 9 per header.
    #[error("the append takes {bytes} bytes with its framing, and the limit is {max}; split it")]
    TooLarge { bytes: usize, max: usize },
    /// The batch was not stored, because it would have begun at `actual`. The records before that offset can be read.
    #[error("{partition} continues at offset {actual}, not at {expected}; read the new records, then retry")]
    #[non_exhaustive]
    OffsetConflict { partition: String, expected: u64, actual: u64 },
    /// Retention or truncation has deleted `offset`, or it is beyond the end of the partition.
    #[error("offset {offset} is out of range: {partition} has offsets {available:?}")]
    OffsetOutOfRange { partition: String, offset: u64, available: Range<u64> },
    /// Disk space, inodes or a quota ran out. Nothing was stored, and the operation works again once there is space.
    #[error("{path}: the disk is full; free some space or lower the retention, then retry")]
    DiskFull { path: PathBuf },
    /// File descriptors or kernel memory ran out. The batch was not stored, and appends work again once there are enough.
    #[error("{path}: {reason}; retry, and raise the limit (ulimit -n for open files) if this persists")]
    ResourceExhausted { path: PathBuf, reason: String },
    /// A write failed, or recovery found corruption. The partition takes no appends until it is reopened intact.
    #[error("{partition} is read-only: {reason}; fix the cause, then reopen the engine")]
    #[non_exhaustive]
    ReadOnly { partition: String, reason: String },
    /// Recovery could not read the partition's files, and has left them for a later open.
    #[error("{partition} is unreadable: {reason}; fix the cause, then reopen the engine")]
    #[non_exhaustive]
    Unreadable { partition: String, reason: String },
    /// The engine was opened with [`Builder::read_only`](crate::Builder::read_only).
    #[error("the engine was opened read-only; reopen it without read_only() to change anything")]
    OpenedReadOnly,
    /// The handle's topic was deleted. A new topic of the same name has new handles.
    #[error("topic {topic} was deleted; open it again to create a new one")]
    #[non_exhaustive]
    TopicDeleted { topic: String },
    /// The topic is deleted for good, but some of its files remain. Its name is reserved until an open has removed them.
    #[error("topic {topic} is deleted, but not all of its files: {reason}; fix the cause, then reopen the engine")]
    #[non_exhaustive]
    DeletionIncomplete { topic: String, reason: String },
    /// The records can no longer be read, but a crash may bring them back, because the checkpoint cannot be written.
    #[error("the truncation of {partition} is not durable, because the disk is full or failing; fix that, then retry")]
    #[non_exhaustive]
    TruncationNotDurable { partition: String },
    /// Stored data is damaged or missing. It is never returned or overwritten.
    ///
    /// Where they are known, `file` and the byte `position` locate the damage, and `offset` is the record that could not be read.
    /// [`Reader::skip_damage`](crate::Reader::skip_damage) moves past it.
    #[error("corrupt data: {reason}")]
    #[non_exhaustive]
    Corrupt { reason: String, file: Option<PathBuf>, position: Option<u64>, offset: Option<u64> },
    /// Any other error from the operating system.
    #[error("{path}: {error}")]
    Io {
        path: PathBuf,
        #[source]
        error: io::Error,
    },
    /// An [`Ack`](crate::Ack) was polled again after it had resolved. This says nothing about the batch.
    #[error("this Ack has already returned its result; keep that result instead of waiting again")]
    AlreadyResolved,
    /// The [`Engine`](crate::Engine) was closed or dropped, or one of its threads panicked.
    #[error("the engine is closed; keep the Engine alive while its topics and partitions are in use")]
    Closed,
}

impl Error {
    pub(super) fn io(path: &Path, error: io::Error) -> Error {
        let path = path.to_owned();
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Error::DiskFull { path },
            _ => Error::Io { path, error },
        }
    }

    pub(super) fn shortage(path: &Path, shortage: Shortage) -> Error {
        let path = path.to_owned();
        match shortage {
            Shortage::DiskSpace => Error::DiskFull { path },
            Shortage::FileDescriptors | Shortage::Memory => {
                Error::ResourceExhausted { path, reason: shortage.to_string() }
            }
        }
    }

    pub(super) fn scan(error: DataDirError) -> Error {
        let reason = error.to_string();
        let (file, position) = match error {
            DataDirError::Io { path, error } => return Error::io(&path, error),
            DataDirError::Journal { path, position, .. } => (path, Some(position)),
            DataDirError::Unplaced { dir, .. } | DataDirError::Twice { second: dir, .. } => (dir, None),
        };
        Error::Corrupt { reason, file: Some(file), position, offset: None }
    }

    pub(super) fn read(error: ReadError, offset: Option<u64>) -> Error {
        let reason = error.to_string();
        let (file, position) = match error {
            ReadError::Io { file, message } => return Error::io(&file, io::Error::other(message)),
            ReadError::Corrupt { file, position, .. } => (Some(file), Some(position)),
            ReadError::STALE_PLAN => (None, None),
        };
        Error::Corrupt { reason, file, position, offset }
    }

    pub(super) fn corrupt_file(file: &Path, cause: impl Display) -> Error {
        let reason = format!("{}: {cause}", file.display());
        Error::Corrupt { reason, file: Some(file.to_owned()), position: None, offset: None }
    }

    pub(super) fn corrupt_at(partition: &str, offset: u64, cause: impl Display) -> Error {
        let reason = format!("{partition}, offset {offset}: {cause}");
        Error::Corrupt { reason, file: None, position: None, offset: Some(offset) }
    }
}

pub(super) fn check_range(name: &'static str, value: usize, allowed: RangeInclusive<usize>) -> Result<()> {
    if allowed.contains(&value) { Ok(()) } else { Err(Error::InvalidArgument { name, value, allowed }) }
}
