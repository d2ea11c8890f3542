//! The disk operations that the host executes, and their queue.
//!
//! Only one operation is outstanding at a time. So the host need not order them, and a read never races a truncation.

use std::collections::VecDeque;

use crate::limits::DISK_QUEUE_MAX;
use crate::log::OffsetAndEpoch;

/// An operation on the directory `__cluster_metadata-0`. All except `Append`, `WriteSnapshot` and `DeleteBefore` must
/// be durable when the host reports their completion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskOp {
    /// Replace `quorum-state` with this text: write a temporary file, flush it, rename it, and flush the directory.
    SaveState(String),
    /// Append these complete batches to the log, unchanged.
    Append(Vec<u8>),
    /// Make the whole log durable.
    Flush,
    /// Truncate the log to this offset, which is a batch boundary.
    Truncate(i64),
    /// Empty the log and restart it at this offset. Older snapshots may be deleted.
    Reset(i64),
    /// Segments and snapshots that end below this offset may be deleted.
    DeleteBefore(i64),
    /// Read complete batches, flushed or not: the first whatever its size, and further ones while they fit.
    Read {
        /// The base offset of the first batch.
        offset: i64,
        /// The size limit.
        bytes_max: usize,
    },
    /// Read exactly these bytes of a snapshot.
    ReadSnapshot {
        /// The snapshot id.
        id: OffsetAndEpoch,
        /// The byte position in the snapshot.
        position: u64,
        /// The number of bytes.
        size_bytes: usize,
    },
    /// Write to the partial snapshot. There is at most one, and startup ignores it.
    WriteSnapshot {
        /// The file's current size, or 0 to discard it and start a new one.
        position: u64,
        /// The next chunk.
        bytes: Vec<u8>,
    },
    /// Flush the partial snapshot, rename it after this id, and flush the directory.
    FinishSnapshot(OffsetAndEpoch),
}

/// A FIFO queue of operations, each with the action to take when it completes.
#[derive(Debug)]
pub(crate) struct DiskQueue<T> {
    waiting: VecDeque<(DiskOp, T)>,
    outstanding: Option<T>,
    done_count: u64,
    /// The value that `done_count` will have once the last `SaveState` has completed.
    last_save_state_count: u64,
    /// The value that `done_count` will have once the last queued operation other than a read has completed.
    last_write_count: u64,
}

impl<T> DiskQueue<T> {
    pub(crate) fn new() -> Self {
        DiskQueue {
            waiting: VecDeque::new(),
            outstanding: None,
            done_count: 0,
            last_save_state_count: 0,
            last_write_count: 0,
        }
    }

    pub(crate) fn push(&mut self, op: DiskOp, completion: T) {
        if matches!((&op, self.waiting.back()), (DiskOp::SaveState(_), Some((DiskOp::SaveState(_), _)))) {
            // A queued write of `quorum-state` that has not started can be dropped in favour of the new one. The new
            // state supersedes the old: it has a higher epoch, or only adds a vote or a leader.
            self.waiting.pop_back();
        }
        let count = self.done_count + u64::from(self.outstanding.is_some()) + self.waiting.len() as u64 + 1;
        match op {
            DiskOp::Read { .. } | DiskOp::ReadSnapshot { .. } => {}
            DiskOp::SaveState(_) => (self.last_save_state_count, self.last_write_count) = (count, count),
            _ => self.last_write_count = count,
        }
        self.waiting.push_back((op, completion));
    }

    /// Starts the next operation, unless one is outstanding.
    pub(crate) fn start(&mut self) -> Option<DiskOp> {
        if self.outstanding.is_some() {
            return None;
        }
        let (op, completion) = self.waiting.pop_front()?;
        self.outstanding = Some(completion);
        Some(op)
    }

    pub(crate) fn finish(&mut self) -> T {
        let Some(completion) = self.outstanding.take() else {
            panic!("the host reported a disk operation that was not outstanding")
        };
        self.done_count += 1;
        completion
    }

    pub(crate) fn is_saving_state(&self) -> bool {
        self.done_count < self.last_save_state_count
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.done_count < self.last_write_count
    }

    pub(crate) fn is_full(&self) -> bool {
        self.waiting.len() >= DISK_QUEUE_MAX
    }
}
