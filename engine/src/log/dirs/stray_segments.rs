//! Keeps the batches that a truncation removes, as segment files in a `-stray` directory. Every step is idempotent.

use crate::io::{Op, OpenMode};
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::disk::{file_ops, names};
use crate::log::limits::{BLOCK_BYTES, READ_BYTES};
use crate::mem::Buf;
use crate::shard::Io;
use std::io;
use std::ops::Range;
use std::path::Path;

/// Durably moves or copies a whole segment to `stray`, if it exists. The original may remain.
pub(crate) async fn keep_segment(io: &Io, segment: &Path, stray: &Path) -> io::Result<()> {
    let target = stray.join(segment.file_name().unwrap_or_default());
    create_dir(io, stray).await?;
    match file_ops::rename(io, segment, &target).await {
        Ok(()) => file_ops::sync_dir(io, stray).await,
        // The partition directory may be a link to another file system.
        Err(_) => keep_bytes(io, segment, 0..u64::MAX, &target).await,
    }
}

/// Durably copies these bytes of a segment, as far as they exist, to the file `target`.
pub(crate) async fn keep_bytes(io: &Io, segment: &Path, bytes: Range<u64>, target: &Path) -> io::Result<()> {
    let Some(source) = file_ops::if_exists(OpenFile::open(io, segment, read_mode(io)).await)? else { return Ok(()) };
    let stray = names::parent(target);
    create_dir(io, stray).await?;
    copy(io, &source, bytes.start..bytes.end.min(source.len), target).await?;
    file_ops::sync_dir(io, stray).await
}

/// Writes these bytes of `source`, as far as they exist, to the file `to`, and flushes it.
pub(crate) async fn copy(io: &Io, source: &OpenFile, bytes: Range<u64>, to: &Path) -> io::Result<()> {
    let copy = OpenFile::open(io, to, OpenMode::Write).await?;
    for block in (bytes.start - bytes.start % BLOCK_BYTES..bytes.end).step_by(READ_BYTES) {
        // Not `read_at`, which stops at the length that the file had when it was opened.
        let read = source.read(block, Buf::with_capacity(READ_BYTES)).await?.freeze();
        let part = bytes.start.saturating_sub(block) as usize..read.len().min((bytes.end - block) as usize);
        if !part.is_empty() {
            let at = block.saturating_sub(bytes.start);
            if let Err(error) = io.call(Op::WriteV { file: copy.id, at, bufs: vec![read.slice(part)] }).await.result {
                // A partial copy would keep a full disk full.
                file_ops::unlink(io, to).await?;
                return Err(error);
            }
        }
    }
    file_ops::sync_data(io, &copy).await
}

async fn create_dir(io: &Io, stray: &Path) -> io::Result<()> {
    file_ops::make_dir(io, stray).await?;
    file_ops::sync_dir(io, names::parent(stray)).await
}
