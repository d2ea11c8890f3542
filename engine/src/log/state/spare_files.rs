//! Files that a busy log keeps ready for its next segments, so that a roll need not wait for the file system.

use crate::log::write::new_segment::SpareFile;
use crate::time::Mono;
use std::path::PathBuf;

#[derive(Default)]
pub(crate) struct SpareFiles {
    next: NextFile,
    /// The earliest time of the next attempt to prepare a file. Immediate retries would starve a truncation, which
    /// waits until the log has no tasks.
    retry_at: Mono,
    /// The files of segments that retention has deleted.
    recycled: Vec<PathBuf>,
}

/// The open, preallocated file for the next segment.
#[derive(Default)]
enum NextFile {
    #[default]
    Absent,
    Preparing,
    Ready(SpareFile),
}

impl SpareFiles {
    pub(crate) fn may_prepare(&self, now: Mono) -> bool {
        matches!(self.next, NextFile::Absent) && self.retry_at <= now
    }

    pub(crate) fn begin_preparing(&mut self) {
        assert!(matches!(self.next, NextFile::Absent), "a log prepares one file at a time");
        self.next = NextFile::Preparing;
    }

    pub(crate) fn finish_preparing(&mut self, file: SpareFile) {
        self.next = NextFile::Ready(file);
    }

    pub(crate) fn fail_preparing(&mut self, retry_at: Mono) {
        (self.next, self.retry_at) = (NextFile::Absent, retry_at);
    }

    pub(crate) fn take_prepared(&mut self) -> Option<SpareFile> {
        match std::mem::take(&mut self.next) {
            NextFile::Ready(file) => Some(file),
            unready => {
                self.next = unready;
                None
            }
        }
    }

    pub(crate) fn recycled_count(&self) -> usize {
        self.recycled.len()
    }

    pub(crate) fn add_recycled(&mut self, paths: Vec<PathBuf>) {
        self.recycled.extend(paths);
    }

    /// The file of one of the log's own deleted segments. Its old batches end below any new base offset.
    pub(crate) fn take_recycled(&mut self) -> Option<PathBuf> {
        let path = self.recycled.pop()?;
        marks::reached!("engine: a file was recycled");
        Some(path)
    }

    /// Gives up all spare files, and returns their paths for deletion.
    pub(crate) fn take_all(&mut self) -> Vec<PathBuf> {
        let prepared = self.take_prepared().map(|file| file.path);
        self.recycled.drain(..).chain(prepared).collect()
    }
}
