//! The I/O operations of the write path. They are submitted without a task, and complete in [`LogSet::handle`].

use super::LogSet;
use crate::io::{FileId, Op, OpCompletion, Owner, Token};
use crate::log::config::LogId;
use crate::log::disk::open_file::OpenFile;
use crate::log::disk::scheduler::InFlight;
use crate::shard::Io;
use std::io;
use std::ops::Range;
use std::rc::Rc;

/// Counters of a set's disk writes since it was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskWork {
    /// Writes to segments.
    pub writes: u64,
    /// The bytes of those writes.
    pub written_bytes: u64,
    /// Flushes of segments that were not part of a write. One that many segments share counts once.
    pub flushes: u64,
    /// Blocks written to journals, each with its flush.
    pub journal_blocks: u64,
    /// The bytes of those blocks.
    pub journal_bytes: u64,
    /// Writes and flushes that failed.
    pub failures: u64,
    /// A gauge: the bytes that are appended and not yet written.
    pub unwritten_bytes: u64,
}

/// The purpose of a pending operation. `base` is a segment's base offset; `range` and `upto` are byte positions in its
/// file.
#[derive(Debug)]
pub(super) enum LogOp {
    Write {
        id: LogId,
        base: i64,
        range: Range<u64>,
    },
    Flush {
        id: LogId,
        base: i64,
        upto: u64,
    },
    /// One flush for many segments in this log directory.
    SharedFlush {
        dir: usize,
    },
    Preallocate {
        id: LogId,
        base: i64,
        upto: u64,
    },
    /// `_file` keeps the journal open until the write has completed.
    JournalWrite {
        dir: usize,
        sequence: u64,
        _file: Rc<OpenFile>,
    },
}

/// The operations in flight, by the payload of their tokens.
#[derive(Default)]
pub(super) struct PendingOps {
    slots: Vec<Option<(LogOp, Option<InFlight>)>>,
    free: Vec<usize>,
    work: DiskWork,
}

impl PendingOps {
    /// `group_commit` is present if an acknowledgement waits for the operation. It times this local write or flush.
    pub(super) fn submit(&mut self, io: &Io, purpose: LogOp, group_commit: Option<InFlight>, op: Op) {
        io.submit(self.insert(purpose, group_commit), op);
    }

    /// Returns false if the driver cannot flush `files` together.
    pub(super) fn submit_shared_flush(&mut self, io: &Io, dir: usize, files: &[FileId]) -> bool {
        let token = self.insert(LogOp::SharedFlush { dir }, None);
        let is_submitted = io.with_driver(|driver| driver.submit_shared_sync(token, files));
        if !is_submitted {
            self.remove(token);
        }
        is_submitted
    }

    fn insert(&mut self, purpose: LogOp, group_commit: Option<InFlight>) -> Token {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[slot] = Some((purpose, group_commit));
        Token::new(Owner::Log, slot as u64)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.len() == self.free.len()
    }

    fn remove(&mut self, token: Token) -> (LogOp, Option<InFlight>) {
        let slot = token.payload() as usize;
        let Some(pending) = self.slots.get_mut(slot).and_then(Option::take) else {
            panic!("op {slot} of the log set completed twice")
        };
        self.free.push(slot);
        pending
    }

    fn complete(&mut self, token: Token, result: &io::Result<u32>) -> (LogOp, Option<InFlight>) {
        let (purpose, group_commit) = self.remove(token);
        match (&purpose, result) {
            (LogOp::Preallocate { .. }, _) => {}
            (_, Err(_)) => self.work.failures += 1,
            (LogOp::Write { range, .. }, Ok(_)) => {
                self.work.writes += 1;
                self.work.written_bytes += range.end - range.start;
            }
            (LogOp::Flush { .. } | LogOp::SharedFlush { .. }, Ok(_)) => self.work.flushes += 1,
            (LogOp::JournalWrite { .. }, Ok(bytes)) => {
                self.work.journal_blocks += 1;
                self.work.journal_bytes += u64::from(*bytes);
            }
        }
        (purpose, group_commit)
    }
}

impl LogSet {
    /// Handles a completion of `Owner::Log`. Call [`LogSet::poll`] next, and then poll for the resulting events.
    pub fn handle(&mut self, done: OpCompletion) {
        let (purpose, group_commit) = self.ops.complete(done.token, &done.result);
        let bytes = done.result.as_ref().map_or(0, |bytes| *bytes as usize);
        let latency = group_commit.map(|group_commit| group_commit.end(self.io.now(), bytes));
        if let Some(latency) = latency {
            self.stats.latency.record(latency);
        }

        let id = match purpose {
            LogOp::Write { id, base, range } => {
                if let Some(latency) = latency {
                    self.linger_after_flush(id, || latency);
                }
                self.handle_write(id, base, range, done.result);
                id
            }
            LogOp::Flush { id, base, upto } => {
                self.handle_flush(id, base, upto, done.result);
                id
            }
            LogOp::Preallocate { id, base, upto } => {
                self.handle_preallocation(id, base, upto, done.result);
                id
            }
            LogOp::SharedFlush { dir } => return self.handle_shared_flush(dir, done.result),
            LogOp::JournalWrite { dir, sequence, .. } => {
                return self.dirs[dir].handle_journal_write(sequence, done.result.map(|_| latency.unwrap_or_default()));
            }
        };
        self.queue_log(id);
    }

    /// The disk writes of all logs.
    pub fn disk_work(&self) -> DiskWork {
        DiskWork { unwritten_bytes: self.memory.unwritten_bytes(), ..self.ops.work }
    }
}
