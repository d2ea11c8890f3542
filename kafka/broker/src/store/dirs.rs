//! The storage operations on log directories (`log.dirs`): placing logs, moving them between directories (KIP-113), and
//! keeping removed records in stray directories.

use super::interface::Direct;
use crate::log_dirs::DirId;
use log_types::LogId;
use protocol::strays::StrayReason;

/// The log directories, as one shard uses them.
pub trait DirStorage<Route = Direct> {
    // Placement

    /// The log directory that holds the log, and its future replica if it is being moved.
    fn location(&self, log: LogId) -> LogLocation;

    /// Whether a directory with this partition's name exists but cannot be read. No log may be created in its place.
    fn has_unreadable_dir(&self, topic: &str, partition: i32) -> bool;

    /// Replaces the set of cordoned directories (KIP-1066), which [`DirChoice::Any`] avoids.
    fn set_cordoned_dirs(&mut self, dirs: &[DirId]);

    /// Records that a log directory has failed. No log is created in it or moved to it from now on.
    fn mark_dir_offline(&mut self, dir: DirId);

    // Moves

    /// Moves the log to another log directory in the background, while appends and reads continue.
    ///
    /// A move to a different directory that is in progress is cancelled. Naming the log's current directory only
    /// cancels it.
    fn move_log(&mut self, log: LogId, to: DirId) -> Result<(), MoveRefused>;

    /// Throttles the moves of all shards together. `None` restores the rate at startup.
    fn set_move_rate(&mut self, bytes_per_s: Option<u64>);

    // Stray directories

    /// Closes the log and renames its directory to a stray directory, which an operator can inspect or delete.
    /// [`StorageEvent::DirRenamed`](super::StorageEvent::DirRenamed) follows.
    fn rename_to_stray(&mut self, log: LogId);

    /// Makes the truncation that was just requested move the removed records to a stray directory. Returns that
    /// directory, or `None` if the truncation removes nothing.
    fn keep_truncated(&mut self, log: LogId) -> Option<String>;

    /// Sets the reason that the names of this log's future stray directories record.
    fn set_stray_reason(&mut self, log: LogId, reason: StrayReason);
}

/// The log directory for a new log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DirChoice {
    /// Storage chooses one.
    #[default]
    Any,
    /// This one, if it is online.
    Dir(DirId),
    /// None: the log may already exist in a directory that cannot be read. The new log has no files and rejects
    /// appends.
    Offline,
}

/// Where a log is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogLocation {
    /// Its log directory, if that is known.
    pub dir: Option<DirId>,
    /// The copy that a move is writing.
    pub future: Option<FutureReplica>,
}

/// The copy of a log that is being moved to another log directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FutureReplica {
    /// The destination.
    pub dir: DirId,
    /// The size of the batches copied so far.
    pub size_bytes: u64,
    /// Its log end offset.
    pub end: i64,
}

/// A log cannot be moved because it, or the destination, is offline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the log or its new directory is offline")]
pub struct MoveRefused;
