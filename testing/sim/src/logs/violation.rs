//! The violations that a run can detect. Each breaks a guarantee of the log.

use engine::log::ShutdownError;

/// A violated guarantee. `log` is the name of the partition's directory.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the fields are named by the message")]
pub enum Violation {
    /// Durable records are gone.
    #[error("{log}: {promised} was durable, recovered up to {end}")]
    Lost { log: String, promised: i64, end: i64 },
    /// The whole log is gone.
    #[error("{log}: {durable} was durable, the folder is gone")]
    LogLost { log: String, durable: i64 },
    /// A log exists that was deleted, or never created.
    #[error("{log}: came back after it was deleted")]
    Resurrected { log: String },
    /// The log does not end where its appends did.
    #[error("{log}: ends at {end}, only {appended} was appended")]
    Phantom { log: String, end: i64, appended: i64 },
    /// A batch was never appended at this offset, or was truncated since.
    #[error("{log}: the batch at {offset} is not the one that was appended there")]
    Changed { log: String, offset: i64 },
    /// A read returned a batch at the wrong offset, or none where one must be.
    #[error("{log}: expected a batch at {expected}, got {got:?}")]
    Hole { log: String, expected: i64, got: Option<i64> },
    /// The log start offset is above any that was requested, or decreased across a clean shutdown.
    #[error("{log}: starts at {got}, expected {expected}")]
    Start { log: String, got: i64, expected: i64 },
    /// The durable offset is above the log end, or decreased.
    #[error("{log}: durable up to {upto} reported after {durable}, the end is {end}")]
    Durable { log: String, upto: i64, durable: i64, end: i64 },
    /// A truncation ended at the wrong offset.
    #[error("{log}: cut to {got}, expected {expected}")]
    Cut { log: String, got: i64, expected: i64 },
    /// The log's list of leader epochs is not that of its batches.
    #[error("{log}: offset {offset} is of epoch {got:?}, expected {expected}")]
    Epoch { log: String, offset: i64, got: Option<i32>, expected: i32 },
    /// A read failed.
    #[error("{log}: reading {offset}: {error}")]
    Read { log: String, offset: i64, error: String },
    /// The wrong batch for a timestamp.
    #[error("{log}: timestamp {timestamp} is in {got:?}, expected {expected:?}")]
    Time { log: String, timestamp: i64, got: Option<i64>, expected: Option<i64> },
    /// A snapshot was never written, or belongs to truncated records.
    #[error("{log}: snapshot of {upto} is not one that was put")]
    Snapshot { log: String, upto: i64 },
    /// The batches recovered after the snapshot are not those of the idempotent producers.
    #[error("{log}: producers' batches from {from}: recovered {got:?}, appended {expected:?}")]
    Producers { log: String, from: i64, got: Vec<i64>, expected: Vec<i64> },
    /// The log is out of service although no disk has failed.
    #[error("{log}: out of service: {reason}")]
    OutOfService { log: String, reason: String },
    /// A log directory could not be opened.
    #[error("start failed: {0}")]
    Boot(String),
    /// An operation never completed.
    #[error("waited in vain for {0}")]
    Stuck(String),
    /// A clean stop failed.
    #[error("stop failed: {0}")]
    Shutdown(#[from] ShutdownError),
    /// Two runs of the same seed differ.
    #[error("two runs of the seed differ: traces {0:016x} and {1:016x}")]
    Nondeterministic(u64, u64),
}
