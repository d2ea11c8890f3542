//! Detects that a segment file was deleted, truncated or replaced while in use, and restores it from the open
//! descriptor.
//!
//! Writes and flushes keep succeeding after `rm`, `truncate` or logrotate, so records would be acknowledged that no
//! restart can find. `LogSet` checks active segments periodically, and every segment when it is sealed.

use super::writer::BatchEnd;
use crate::log::dirs::stray_segments;
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::disk::{file_ops, names};
use crate::log::format::index::SegmentIndex;
use crate::log::format::scan::{ScanLimits, read_at, scan_segment};
use crate::log::limits::BLOCK_BYTES;
use crate::shard::Io;
use records::batch::BatchHeader;
use records::batch::layout::HEADER_LEN;
use std::io;
use std::path::Path;

/// What the file at a segment's path must contain.
#[derive(Debug, Default)]
pub(crate) struct ExpectedFile {
    pub(crate) len_min: u64,
    /// The starts of some written batches. A file that was truncated and has grown again lacks the first, and an older
    /// copy lacks the last.
    pub(crate) batches: Vec<BatchEnd>,
}

impl ExpectedFile {
    /// Whether the file at `path` is missing or does not match. Any other error says nothing about the file, and is
    /// left for the next write to report.
    pub(crate) async fn is_lost_at(&self, io: &Io, path: &Path) -> bool {
        let is_lost = match self.matches(io, path).await {
            Ok(matches) => !matches,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        is_lost && !marks::injected_bug!("node: ignore an unlinked segment")
    }

    async fn matches(&self, io: &Io, path: &Path) -> io::Result<bool> {
        let file = OpenFile::open(io, path, read_mode(io)).await?;
        for start in &self.batches {
            let skipped = (start.position % BLOCK_BYTES) as usize;
            let len = (skipped + HEADER_LEN).next_multiple_of(BLOCK_BYTES as usize);
            let read = read_at(&file, start.position - skipped as u64, len).await?.freeze();
            let header = read.get(skipped..).and_then(<[u8]>::first_chunk).map(BatchHeader::decode);
            if !header.is_some_and(|header| header.magic == 2 && header.base_offset >= start.offset) {
                return Ok(false);
            }
        }
        Ok(file.len >= self.len_min)
    }
}

/// Copies the file that `written` has open to `path`, if it contains all batches of `index`. Returns whether it did.
pub(crate) async fn restore(io: &Io, written: &OpenFile, path: &Path, index: &SegmentIndex) -> io::Result<bool> {
    // `written.len` is the length from when the file was opened, so the copy is verified instead of the original.
    let temporary = names::temporary(path);
    let restored = async {
        stray_segments::copy(io, written, 0..index.bytes, &temporary).await?;
        let copy = OpenFile::open(io, &temporary, read_mode(io)).await?;
        let empty = SegmentIndex::new(index.base_offset);
        let found = scan_segment(io, &copy, empty, &ScanLimits::default(), |_, _| {}).await?.index;
        if (found.bytes, found.header_crc) != (index.bytes, index.header_crc) {
            return Ok(false);
        }
        file_ops::rename(io, &temporary, path).await?;
        file_ops::sync_dir_with_retry(io, names::parent(path)).await.map(|()| true)
    };
    let restored = restored.await;
    // If this fails, the next startup removes the temporary file.
    let _ = file_ops::unlink(io, &temporary).await;
    restored
}

/// The error with which a log that has lost a file becomes unwritable.
pub(crate) fn error() -> io::Error {
    let message = "the file was deleted, truncated or replaced while in use. To free space, use kafka-delete-records or retention";
    io::Error::new(io::ErrorKind::NotFound, message)
}
