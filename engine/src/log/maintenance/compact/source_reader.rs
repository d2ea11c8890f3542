//! Reads the batches of a sealed segment in order, and verifies each before it returns it.

use super::pass::{CleanError, Source};
use super::throttle::Throttle;
use crate::log::disk::names;
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::format::index::{SegmentIndex, chain_header_crc, read_index};
use crate::log::format::scan::{Parsed, parse_batch, read_at};
use crate::log::limits::{BLOCK_BYTES, READ_BYTES};
use crate::mem::Buf;
use crate::shard::Io;
use records::batch::BatchView;
use records::batch::layout::HEADER_LEN;
use std::path::PathBuf;
use std::rc::Rc;

/// Calling order: [`SourceReader::fill`], then [`SourceReader::next`] until it returns `None`, and so on.
pub(super) struct SourceReader {
    file: Rc<OpenFile>,
    path: PathBuf,
    limit: u64,
    position: u64,
    /// The lowest base offset that the next batch may have.
    expected: i64,
    /// The offset after the segment's last record.
    end: i64,
    /// The chained checksum of the batch headers so far, and that of all headers according to the index.
    header_crc: u32,
    sealed_header_crc: Option<u32>,
    buf: Option<Buf>,
    buf_at: u64,
    /// Capacity for two of the largest batches so far.
    read_bytes_min: usize,
    /// The file position at which the last read was meant to end.
    read_end: u64,
    /// A batch was returned since the last read.
    has_advanced: bool,
}

impl SourceReader {
    pub(super) async fn open(io: &Io, source: &Source) -> Result<SourceReader, CleanError> {
        let failed = |error| CleanError::Io { file: source.path.clone(), error };
        let file = OpenFile::open(io, &source.path, read_mode(io)).await.map_err(failed)?;
        let index = names::index(names::parent(&source.path), source.base);
        let index = read_index(io, &index).await;
        let matches_source =
            |it: &SegmentIndex| (it.base_offset, it.end_offset, it.bytes) == (source.base, source.end, source.bytes);
        Ok(SourceReader {
            header_crc: 0,
            sealed_header_crc: index.filter(matches_source).map(|index| index.header_crc),
            file,
            path: source.path.clone(),
            limit: source.bytes,
            position: 0,
            expected: source.base,
            end: source.end,
            buf: None,
            buf_at: 0,
            read_bytes_min: 0,
            read_end: 0,
            has_advanced: true,
        })
    }

    /// Reads the next part of the file. Returns false at the end of the segment.
    pub(super) async fn fill(&mut self, io: &Io, throttle: &mut Throttle) -> Result<bool, CleanError> {
        if self.position >= self.limit {
            // Otherwise the new segment's index would make the corrupt header look valid.
            if self.sealed_header_crc.is_some_and(|sealed| sealed != self.header_crc) {
                return Err(self.damaged("a base offset or a leader epoch before it does not match the sealed index"));
            }
            return Ok(false);
        }
        if !self.has_advanced && self.read_end >= self.limit.min(self.file.len) {
            return Err(self.damaged("the file ends inside a batch"));
        }

        let at = self.position - self.position % BLOCK_BYTES;
        let remaining = (self.limit - at).next_multiple_of(BLOCK_BYTES);
        let [len_min, len] =
            [self.read_bytes_min, self.read_bytes_min.max(READ_BYTES)].map(|len| (len as u64).min(remaining) as usize);
        let (permit, len) = throttle.acquire(io, len_min, len).await?;
        self.read_end = at + len as u64;
        self.buf = None;
        let failed = |error| CleanError::Io { file: self.path.clone(), error };
        self.buf = Some(read_at(&self.file, at, len).await.map_err(failed)?);
        drop(permit);
        throttle.reset_time_slice(io);
        self.buf_at = at;
        self.has_advanced = false;
        Ok(true)
    }

    /// The next batch, if it is completely in the buffer.
    pub(super) fn next(&mut self) -> Result<Option<BatchView<'_>>, CleanError> {
        let Some(buf) = &self.buf else { return Ok(None) };
        let skip = (self.position - self.buf_at) as usize;
        let remaining = self.limit - self.position;
        let bytes = buf.as_slice().get(skip..).unwrap_or_default();
        if remaining == 0 {
            return Ok(None);
        }
        if bytes.len() < HEADER_LEN {
            return Ok(None);
        }

        match parse_batch(bytes, remaining, self.expected, true) {
            Parsed::Partial(needed) => {
                let twice = (2 * needed).next_multiple_of(BLOCK_BYTES as usize) + BLOCK_BYTES as usize;
                self.read_bytes_min = self.read_bytes_min.max(twice);
                Ok(None)
            }
            Parsed::Bad(stop) => {
                let (file, position) = (self.path.clone(), self.position);
                Err(CleanError::Damaged { file, position, reason: stop.to_string() })
            }
            Parsed::Batch(view) if view.next_offset() > self.end => {
                Err(self.damaged("the batch extends past the end of its segment"))
            }
            Parsed::Batch(view) => {
                self.header_crc =
                    bytes.first_chunk().map_or(self.header_crc, |header| chain_header_crc(self.header_crc, header));
                self.position += view.size_bytes() as u64;
                self.expected = view.next_offset();
                self.has_advanced = true;
                Ok(Some(view))
            }
        }
    }

    fn damaged(&self, reason: &str) -> CleanError {
        CleanError::Damaged { file: self.path.clone(), position: self.position, reason: reason.to_owned() }
    }
}
