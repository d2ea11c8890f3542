//! Loads a journal's file for recovery. Most of a journal that never grew is a hole, which takes no memory here.

use super::block::Link;
use crate::log::files::{OpenFile, read_mode};
use crate::log::limits::{
    BLOCK_BYTES, JOURNAL_BYTES_MAX, JOURNAL_REGIONS, JOURNAL_TRAILER_BYTES, JOURNAL_UNIT, READ_BYTES,
};
use crate::log::tasks;
use crate::mem::Buf;
use crate::shard::{Io, side_by_side};
use std::io;
use std::path::Path;

/// The contents of a journal.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::log) struct Image {
    /// Without a trailer.
    pub(super) file_bytes: u64,
    /// Trailing zeros may be missing. A file of a length that no journal has is one region.
    pub(super) regions: Vec<Vec<u8>>,
}

impl Image {
    pub(in crate::log) fn of(file: &[u8]) -> Image {
        let file_bytes = without_trailer(file.len() as u64);
        let file = &file[..file_bytes as usize];
        let region_bytes = if is_journal_length(file_bytes) { file.len() / JOURNAL_REGIONS } else { file.len() };
        Image { file_bytes, regions: file.chunks(region_bytes.max(1)).map(<[u8]>::to_vec).collect() }
    }

    /// Reads the journal at `path`, or the one that the link there leads to.
    pub(in crate::log) async fn load(io: &Io, path: &Path) -> io::Result<Image> {
        let image = Image::read(io, path).await?;
        let Some(Link { target }) = image.regions.first().and_then(|file| Link::decode(file)) else { return Ok(image) };
        Image::read(io, &target).await.map_err(|error| {
            let message = format!(
                "the journal of this log directory is {}, and may hold acknowledged records: {error}. Mount its device there. \
                 If that is lost, see \"Journal on a second device\" in docs/data-folders.md",
                target.display()
            );
            io::Error::new(error.kind(), message)
        })
    }

    pub(in crate::log) fn bytes_in_use(&self) -> u64 {
        self.regions.iter().map(|region| region.len() as u64).sum()
    }

    pub(super) fn has_journal_length(&self) -> bool {
        is_journal_length(self.file_bytes)
    }

    async fn read(io: &Io, path: &Path) -> io::Result<Image> {
        let file = OpenFile::open(io, path, read_mode(io)).await?;
        let file_bytes = without_trailer(file.len);
        if !is_journal_length(file_bytes) || file_bytes > JOURNAL_BYTES_MAX {
            return tasks::read_whole(io, path, JOURNAL_BYTES_MAX).await.map(|file| Image::of(&file));
        }

        let stride = file_bytes / JOURNAL_REGIONS as u64;
        let regions = (0..JOURNAL_REGIONS as u64).map(|number| read_region(&file, number * stride, stride as usize));
        let regions = side_by_side(JOURNAL_REGIONS / 2, regions).await.into_iter().collect::<io::Result<_>>()?;
        Ok(Image { file_bytes, regions })
    }
}

fn is_journal_length(bytes: u64) -> bool {
    bytes.is_multiple_of(JOURNAL_UNIT)
}

fn without_trailer(bytes: u64) -> u64 {
    let has_trailer = bytes > JOURNAL_UNIT && bytes % JOURNAL_UNIT == JOURNAL_TRAILER_BYTES;
    if has_trailer { bytes - JOURNAL_TRAILER_BYTES } else { bytes }
}

async fn read_region(file: &OpenFile, offset: u64, len: usize) -> io::Result<Vec<u8>> {
    const ZEROS: [u8; BLOCK_BYTES as usize] = [0; _];

    let mut region = Vec::new();
    for at in (0..len).step_by(READ_BYTES) {
        let wanted = READ_BYTES.min(len - at);
        let buf = file.read(offset + at as u64, Buf::with_capacity(wanted)).await?;
        let piece = buf.as_slice().get(..wanted).ok_or(io::ErrorKind::UnexpectedEof)?;
        if piece.chunks(ZEROS.len()).any(|block| *block != ZEROS) {
            region.resize(at, 0);
            region.extend_from_slice(piece);
        }
    }

    // A block's checksum may end in zeros that lie in the next piece.
    region.resize(len.min(region.len() + ZEROS.len()), 0);
    Ok(region)
}
