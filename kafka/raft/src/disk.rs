//! The operations that the host does on files, and their queue.
//!
//! One operation is out at a time. So the host keeps no order, and a read never meets a cut.

use std::collections::VecDeque;

use crate::limits::DISK_QUEUE_MAX;
use crate::log::OffsetAndEpoch;

/// Work on the folder `__cluster_metadata-0`. All but `Append`, `WriteSnapshot` and `DeleteBefore` are durable when the
/// host reports them done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskOp {
    /// Replace `quorum-state` by this text: write another file, flush it, rename it, flush the folder.
    SaveState(String),
    /// Add these whole batches to the log's end, as they are.
    Append(Vec<u8>),
    /// Make all of the log durable.
    Flush,
    /// Cut the log back to this offset, at which a batch ends.
    Truncate(i64),
    /// Empty the log and let it start at this offset; older snapshots may go.
    Reset(i64),
    /// Segments and snapshots that end below this offset may go.
    DeleteBefore(i64),
    /// Read whole batches, flushed or not: the first one whatever its size, further ones while they fit.
    Read {
        /// Where a batch of the log begins.
        offset: i64,
        /// What must hold them.
        bytes_max: usize,
    },
    /// Read exactly these bytes of a snapshot.
    ReadSnapshot {
        /// Which one.
        id: OffsetAndEpoch,
        /// From where.
        position: u64,
        /// How many.
        size_bytes: usize,
    },
    /// Write into the one unfinished snapshot, which a start ignores.
    WriteSnapshot {
        /// The file's size so far, or 0 to drop it and begin another.
        position: u64,
        /// The next piece.
        bytes: Vec<u8>,
    },
    /// Flush the unfinished snapshot, give it the name of this id, flush the folder.
    FinishSnapshot(OffsetAndEpoch),
}

/// Operations in order, each with what its completion means to the machine.
#[derive(Debug)]
pub(crate) struct DiskQueue<T> {
    waiting: VecDeque<(DiskOp, T)>,
    out: Option<T>,
    done_count: u64,
    /// What `done_count` will be once the last `SaveState` is done.
    saved_at_count: u64,
    /// The same for the last operation that is no read.
    written_at_count: u64,
}

impl<T> DiskQueue<T> {
    pub(crate) fn new() -> Self {
        DiskQueue { waiting: VecDeque::new(), out: None, done_count: 0, saved_at_count: 0, written_at_count: 0 }
    }

    pub(crate) fn push(&mut self, op: DiskOp, then: T) {
        if matches!((&op, self.waiting.back()), (DiskOp::SaveState(_), Some((DiskOp::SaveState(_), _)))) {
            // The later state keeps every promise of the earlier one.
            self.waiting.pop_back();
        }
        let count = self.done_count + u64::from(self.out.is_some()) + self.waiting.len() as u64 + 1;
        match op {
            DiskOp::Read { .. } | DiskOp::ReadSnapshot { .. } => {}
            DiskOp::SaveState(_) => (self.saved_at_count, self.written_at_count) = (count, count),
            _ => self.written_at_count = count,
        }
        self.waiting.push_back((op, then));
    }

    /// The next operation, unless one is out.
    pub(crate) fn start(&mut self) -> Option<DiskOp> {
        if self.out.is_some() {
            return None;
        }
        let (op, then) = self.waiting.pop_front()?;
        self.out = Some(then);
        Some(op)
    }

    pub(crate) fn finish(&mut self) -> T {
        let Some(then) = self.out.take() else { panic!("the host reported a disk operation that was not out") };
        self.done_count += 1;
        then
    }

    pub(crate) fn is_saving_state(&self) -> bool {
        self.done_count < self.saved_at_count
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.done_count < self.written_at_count
    }

    pub(crate) fn is_full(&self) -> bool {
        self.waiting.len() >= DISK_QUEUE_MAX
    }
}
