//! Reads batches at arbitrary positions of a file that may be missing, truncated or partly unreadable.

use super::RepairError;
use crate::log::disk::file_ops::if_exists;
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::format::scan::read_at;
use crate::log::limits::{BLOCK_BYTES, READ_BYTES, REPAIR_BAD_BLOCKS_MAX, REPAIR_BATCH_BYTES_MAX};
use crate::log::maintenance::compact::throttle::Throttle;
use crate::log::shortage::Shortage;
use crate::shard::Io;
use records::batch::layout::{HEADER_LEN, MAGIC};
use records::batch::{BatchHeader, BatchView};
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;

/// A buffered part of a segment file. Blocks that the device cannot read appear as zeros.
pub(crate) struct Window {
    pub(super) io: Io,
    pub(super) throttle: Throttle,
    path: PathBuf,
    file: Option<Rc<OpenFile>>,
    /// Position of `buffer` in the file.
    position: u64,
    buffer: Vec<u8>,
    bad_blocks: u32,
}

impl Window {
    pub(super) async fn open(io: Io, throttle: Throttle, path: PathBuf) -> Result<Window, RepairError> {
        let (file, position, buffer, bad_blocks) = Default::default();
        let mut window = Window { io, throttle, path: PathBuf::new(), file, position, buffer, bad_blocks };
        window.switch(path).await.map(|()| window)
    }

    /// Continues with another file.
    pub(super) async fn switch(&mut self, path: PathBuf) -> Result<(), RepairError> {
        let opened = OpenFile::open(&self.io, &path, read_mode(&self.io)).await;
        self.file = if_exists(opened).map_err(|error| RepairError::of_io(&path, &error))?;
        (self.path, self.position, self.buffer) = (path, 0, Vec::new());
        Ok(())
    }

    /// The size that the header at `position` gives, if it is plausible and its base offset is among `bases`.
    pub(super) async fn claimed_size(
        &mut self,
        position: u64,
        bases: &Range<i64>,
    ) -> Result<Option<usize>, RepairError> {
        Ok(claimed_size(self.bytes(position, HEADER_LEN).await?, bases))
    }

    pub(super) fn file_len(&self) -> u64 {
        self.file.as_ref().map_or(0, |file| file.len)
    }

    /// The batch at `position`, if its checksum matches and its base offset is among `bases`.
    pub(super) async fn batch(
        &mut self,
        position: u64,
        bases: &Range<i64>,
    ) -> Result<Option<BatchView<'_>>, RepairError> {
        let Some(size) = self.claimed_size(position, bases).await? else { return Ok(None) };
        if position + size as u64 > self.file_len() {
            return Ok(None);
        }
        self.throttle.yield_if_due(&self.io, size).await?;
        let parsed = BatchView::parse(self.bytes(position, size).await?).ok();
        Ok(parsed.map(|(batch, _)| batch).filter(|batch| batch.check_crc().is_ok()))
    }

    /// The next position after the corrupt batch at `position` where a batch may begin, or the end of the file.
    pub(super) async fn skip(&mut self, mut position: u64, bases: &Range<i64>) -> Result<u64, RepairError> {
        // Record values can look like batches, so the batch's own length is tried before a search.
        if let Some(size) = self.claimed_size(position, bases).await?
            && self.batch(position + size as u64, bases).await?.is_some()
        {
            return Ok(position + size as u64);
        }

        position += 1;
        while position + HEADER_LEN as u64 <= self.file_len() {
            self.throttle.yield_if_due(&self.io, BLOCK_BYTES as usize).await?;
            let bytes = self.bytes(position, BLOCK_BYTES as usize + HEADER_LEN).await?;
            match bytes.windows(HEADER_LEN).position(|header| claimed_size(header, bases).is_some()) {
                Some(found) => return Ok(position + found as u64),
                None => position += BLOCK_BYTES,
            }
        }
        Ok(self.file_len())
    }

    /// `len` bytes, or fewer at the end of the file.
    async fn bytes(&mut self, position: u64, len: usize) -> Result<&[u8], RepairError> {
        let end = (position + len as u64).min(self.file_len());
        if end <= position {
            return Ok(&[]);
        }
        if position < self.position || end > self.position + self.buffer.len() as u64 {
            self.position = position - position % BLOCK_BYTES;
            self.buffer.clear();
            for piece in (self.position..end).step_by(READ_BYTES) {
                self.read(piece).await?;
            }
        }
        Ok(&self.buffer[(position - self.position) as usize..(end - self.position) as usize])
    }

    /// Appends [`READ_BYTES`] to the buffer, or the rest of the file. After an error, the blocks are read one by one.
    async fn read(&mut self, mut position: u64) -> Result<(), RepairError> {
        let Some(file) = &self.file else { unreachable!("a missing file has no bytes to read") };
        let (end, mut step) = (file.len.min(position + READ_BYTES as u64), READ_BYTES);
        let _permit = self.throttle.acquire(&self.io, READ_BYTES, READ_BYTES).await?;
        while position < end {
            match read_at(file, position, step).await {
                Ok(read) => self.buffer.extend_from_slice(read.as_slice()),
                Err(error) if Shortage::of(&error).is_some() || self.bad_blocks == REPAIR_BAD_BLOCKS_MAX => {
                    return Err(RepairError::of_io(&self.path, &error));
                }
                Err(_) if step == READ_BYTES => {
                    step = BLOCK_BYTES as usize;
                    continue;
                }
                Err(_) => self.bad_blocks += 1,
            }
            position = end.min(position + step as u64);
            self.buffer.resize((position - self.position) as usize, 0);
        }
        Ok(())
    }
}

/// The size that a plausible batch header gives.
fn claimed_size(bytes: &[u8], bases: &Range<i64>) -> Option<usize> {
    let header = BatchHeader::decode(bytes.first_chunk::<HEADER_LEN>().filter(|raw| raw[MAGIC] == 2)?);
    let is_plausible = bases.contains(&header.base_offset)
        && header.last_offset_delta >= 0
        && (0..=header.last_offset_delta.saturating_add(1)).contains(&header.record_count);
    header.size_bytes().filter(|size| is_plausible && *size <= REPAIR_BATCH_BYTES_MAX)
}
