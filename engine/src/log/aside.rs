//! Keeps what a truncation removes in a `-stray` directory, as segment files. Every step can be repeated.

use super::files::{OpenFile, read_mode};
use super::limits::{BLOCK_BYTES, READ_BYTES};
use super::scan::read_at;
use super::tasks;
use crate::io::{Op, OpenMode};
use crate::shard::Io;
use std::io;
use std::ops::Range;
use std::path::Path;

/// Durably puts a whole segment into `stray`, if it exists. The original may remain.
pub(super) async fn keep_segment(io: &Io, segment: &Path, stray: &Path) -> io::Result<()> {
    let kept = stray.join(segment.file_name().unwrap_or_default());
    create_dir(io, stray).await?;
    match tasks::rename(io, segment, &kept).await {
        Ok(()) => tasks::sync_dir(io, stray).await,
        // The partition directory may be a link to another file system.
        Err(_) => keep_bytes(io, segment, 0..u64::MAX, &kept).await,
    }
}

/// Durably copies these bytes of a segment, as far as they exist, to the file `kept`.
pub(super) async fn keep_bytes(io: &Io, segment: &Path, bytes: Range<u64>, kept: &Path) -> io::Result<()> {
    let source = match OpenFile::open(io, segment, read_mode(io)).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => opened?,
    };
    let stray = kept.parent().unwrap_or(Path::new("."));
    create_dir(io, stray).await?;

    let (copy, end) = (OpenFile::open(io, kept, OpenMode::Write).await?, bytes.end.min(source.len));
    for block in (bytes.start - bytes.start % BLOCK_BYTES..end).step_by(READ_BYTES) {
        let read = read_at(io, &source, block, READ_BYTES).await?.freeze();
        let part = bytes.start.saturating_sub(block) as usize..read.len().min((end - block) as usize);
        if !part.is_empty() {
            let at = block.saturating_sub(bytes.start);
            if let Err(error) = io.call(Op::WriteV { file: copy.id, at, bufs: vec![read.slice(part)] }).await.result {
                // A partial copy would keep a full disk full.
                tasks::unlink(io, kept).await?;
                return Err(error);
            }
        }
    }
    tasks::sync_data(io, &copy).await?;
    tasks::sync_dir(io, stray).await
}

async fn create_dir(io: &Io, stray: &Path) -> io::Result<()> {
    tasks::make_dir(io, stray).await?;
    tasks::sync_dir(io, stray.parent().unwrap_or(Path::new("."))).await
}
