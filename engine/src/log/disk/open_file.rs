//! Open files, which are closed when their last reference is dropped, and a bounded cache of those that are open for
//! reading.

use crate::io::{FileId, Op, OpenMode};
use crate::log::config::LogId;
use crate::mem::Buf;
use crate::shard::Io;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::rc::Rc;

/// An open file. Every operation in flight on it must hold a clone of its `Rc`.
pub(crate) struct OpenFile {
    io: Io,
    pub(crate) id: FileId,
    /// The file's length when it was opened.
    pub(crate) len: u64,
}

impl std::fmt::Debug for OpenFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OpenFile").field("id", &self.id).field("len", &self.len).finish_non_exhaustive()
    }
}

impl OpenFile {
    pub(crate) async fn open(io: &Io, path: &Path, mode: OpenMode) -> io::Result<Rc<OpenFile>> {
        let done = io.call(Op::Open { path: path.to_owned(), mode, len: 0 }).await;
        let id = FileId(done.result?);
        let Op::Open { len, .. } = done.op else { unreachable!("a completion returns its op") };
        Ok(Rc::new(OpenFile { io: io.clone(), id, len }))
    }

    /// Fills the spare capacity of `buf` from the position `at`. The read is short only at the end of the file.
    pub(crate) async fn read(&self, at: u64, buf: Buf) -> io::Result<Buf> {
        let done = self.io.call(Op::Read { file: self.id, at, buf }).await;
        done.result?;
        let Op::Read { buf, .. } = done.op else { unreachable!("a completion returns its op") };
        Ok(buf)
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        self.io.detach(Op::Close { file: self.id });
    }
}

/// How this shard opens segments for writing.
pub(crate) fn write_mode(io: &Io) -> OpenMode {
    if io.caps().direct { OpenMode::WriteDirect } else { OpenMode::Write }
}

/// How this shard opens segments for reading: with direct I/O where it is supported, so that a read returns what is on
/// the disk.
pub(crate) fn read_mode(io: &Io) -> OpenMode {
    if io.caps().direct { OpenMode::ReadDirect } else { OpenMode::Read }
}

/// An LRU cache of the segment files that are open for reading.
pub(crate) struct ReadFileCache {
    max: usize,
    clock: u64,
    open: BTreeMap<(LogId, i64), (u64, Rc<OpenFile>)>,
}

impl ReadFileCache {
    pub(crate) fn new(max: usize) -> ReadFileCache {
        ReadFileCache { max, clock: 0, open: BTreeMap::new() }
    }

    pub(crate) fn find(&mut self, log: LogId, segment: i64) -> Option<Rc<OpenFile>> {
        self.clock += 1;
        let (used, file) = self.open.get_mut(&(log, segment))?;
        *used = self.clock;
        Some(Rc::clone(file))
    }

    pub(crate) fn put(&mut self, log: LogId, segment: i64, file: &Rc<OpenFile>) {
        self.clock += 1;
        if self.open.len() >= self.max {
            let oldest = self.open.iter().min_by_key(|(_, (used, _))| *used).map(|(key, _)| *key);
            oldest.and_then(|key| self.open.remove(&key));
        }
        self.open.insert((log, segment), (self.clock, Rc::clone(file)));
    }

    pub(crate) fn forget(&mut self, log: LogId, segment: i64) {
        self.open.remove(&(log, segment));
    }

    pub(crate) fn forget_log(&mut self, log: LogId) {
        self.open.retain(|&(owner, _), _| owner != log);
    }

    /// Closes all files. Returns whether there were any.
    pub(crate) fn clear(&mut self) -> bool {
        !std::mem::take(&mut self.open).is_empty()
    }
}
