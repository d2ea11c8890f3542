//! Disk space held back for the metadata log, so that a node with a full disk still votes and learns of deleted topics.
//!
//! The space is released in small steps, because partitions and other programs compete for whatever is free.

use engine::io::{FileId, Op, OpenMode};
use engine::shard::Io;
use engine::time::Mono;
use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};

/// In the log directory. Its content is never read.
pub(crate) const FILE: &str = ".ringlog/metadata-reserve";
const STEP_BYTES: u64 = 16 << 10;
const BYTES_MIN: u64 = 256 << 10;
/// About 100,000 leader changes.
const BYTES_MAX: u64 = 8 << 20;
/// The reserve grows only to this fraction of the free space, so it never fills a disk itself.
const FREE_DIVISOR: u64 = 16;
const REFILL_INTERVAL_MS: u64 = 10_000;

pub(crate) struct Reserve {
    io: Io,
    data: PathBuf,
    file: FileId,
    size_bytes: Cell<u64>,
    target_bytes: u64,
    refill_at: Cell<Mono>,
    has_warned: Cell<bool>,
}

impl Reserve {
    /// Opens the reserve of the log directory `data`. It aims to hold the records between two snapshots.
    pub(super) async fn open(io: &Io, data: &Path, bytes_between_snapshots: Option<usize>) -> io::Result<Reserve> {
        let done = io.call(Op::Open { path: data.join(FILE), mode: OpenMode::Write, len: 0 }).await;
        let Op::Open { len, .. } = done.op else { unreachable!("a completion returns its op") };
        Ok(Reserve {
            io: io.clone(),
            data: data.to_owned(),
            file: FileId(done.result?),
            size_bytes: Cell::new(len),
            target_bytes: bytes_between_snapshots.map_or(BYTES_MAX, |bytes| (bytes as u64).clamp(BYTES_MIN, BYTES_MAX)),
            refill_at: Cell::new(io.now()),
            has_warned: Cell::new(false),
        })
    }

    /// Frees one step; false if nothing is left.
    pub(super) async fn release(&self) -> bool {
        if self.size_bytes.get() == 0 {
            return false;
        }
        if !self.has_warned.replace(true) {
            tracing::warn!(
                "{} is full: the metadata log is using its reserve of {} KiB, and a node with peers exits if that runs out. Free space",
                self.data.display(),
                self.size_bytes.get() >> 10
            );
        }

        self.size_bytes.update(|bytes| bytes.saturating_sub(STEP_BYTES));
        self.io.call(Op::SetLen { file: self.file, len: self.size_bytes.get() }).await.result.is_ok()
    }

    /// Grows towards the target, if the disk has room. A failure only leaves the reserve smaller.
    pub(super) async fn refill(&self) {
        if self.size_bytes.get() >= self.target_bytes || self.io.now() < self.refill_at.get() {
            return;
        }
        self.refill_at.set(self.io.now().plus_millis(REFILL_INTERVAL_MS));

        let done = self.io.call(Op::FreeSpace { path: self.data.clone(), free: 0, total: 0 }).await;
        let (Ok(_), Op::FreeSpace { free, .. }) = (done.result, done.op) else { return };
        let len = self.target_bytes.min(free / FREE_DIVISOR);
        if len > self.size_bytes.get()
            && self.io.call(Op::Allocate { file: self.file, at: 0, len }).await.result.is_ok()
        {
            self.size_bytes.set(len);
            self.has_warned.set(false);
        }
    }
}
