//! Writes a new segment file for compaction, a repair or a format conversion, in whole blocks, and builds its index in
//! memory.

use super::pass::CleanError;
use super::throttle::Throttle;
use crate::io::Op;
use crate::log::config::LogConfig;
use crate::log::disk::file_ops;
use crate::log::disk::open_file::OpenFile;
use crate::log::format::index::{IndexedBatch, SegmentIndex};
use crate::log::kafka::index_files::KafkaIndexes;
use crate::log::limits::{BLOCK_BYTES, READ_BYTES};
use crate::mem::Buf;
use crate::shard::Io;
use records::batch::layout::HEADER_LEN;
use records::batch::{BatchHeader, BatchView};
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

/// The size of one write.
const WRITE_BYTES: usize = READ_BYTES;

pub(crate) struct Output {
    file: Rc<OpenFile>,
    path: PathBuf,
    /// The file position of the next write.
    at: u64,
    staged: Buf,
    /// Full buffers that have yet to be written.
    full: Vec<Buf>,
    index: SegmentIndex,
    interval_bytes: u32,
}

impl Output {
    pub(crate) async fn create(io: &Io, path: PathBuf, base: i64, interval_bytes: u32) -> Result<Output, CleanError> {
        let created = async {
            // An earlier attempt may have left the file.
            file_ops::unlink(io, &path).await?;
            OpenFile::open(io, &path, file_ops::create_mode(io)).await
        };
        let file = created.await.map_err(|error| CleanError::Io { file: path.clone(), error })?;
        let staged = Buf::with_capacity(WRITE_BYTES);
        let index = SegmentIndex::new(base);
        Ok(Output { file, path, at: 0, staged, full: Vec::new(), index, interval_bytes })
    }

    /// The size of the batches so far.
    pub(crate) fn bytes(&self) -> u64 {
        self.index.bytes
    }

    /// The chained checksum of their headers.
    pub(crate) fn header_crc(&self) -> u32 {
        self.index.header_crc
    }

    /// Whether Kafka's index files are certain to fit `bytes` more. They get at most one entry for each
    /// `index.interval.bytes`, and for each batch.
    pub(super) fn indexes_can_fit(&self, bytes: u64, config: &LogConfig) -> bool {
        let entries = bytes / u64::from(config.index_interval_bytes.max(HEADER_LEN as u32)) + 1;
        KafkaIndexes::of(&self.index).can_fit(entries, config.segment_index_bytes)
    }

    /// Buffers a batch, and adds it to the index.
    pub(crate) fn append(&mut self, batch: &[u8]) {
        let Some(raw) = batch.first_chunk() else { unreachable!("a batch has a header") };
        let header = BatchHeader::decode(raw);
        let max_timestamp = BatchView::parse(batch).map_or(header.max_timestamp, |(view, _)| view.largest_timestamp());
        let indexed = IndexedBatch { max_timestamp, ..IndexedBatch::of(raw, &header, batch.len()) };
        self.index.add_batch(&indexed, self.interval_bytes);
        let mut rest = batch;
        while !rest.is_empty() {
            let (now, later) = rest.split_at(rest.len().min(self.staged.spare_len()));
            self.staged.extend_from_slice(now);
            rest = later;
            if self.staged.spare_len() == 0 {
                self.full.push(std::mem::replace(&mut self.staged, Buf::with_capacity(WRITE_BYTES)));
            }
        }
    }

    /// Writes the full buffers.
    pub(crate) async fn flush(&mut self, io: &Io, throttle: &mut Throttle) -> Result<(), CleanError> {
        for buf in std::mem::take(&mut self.full) {
            self.write(io, throttle, buf).await?;
        }
        Ok(())
    }

    async fn write(&mut self, io: &Io, throttle: &mut Throttle, buf: Buf) -> Result<(), CleanError> {
        let mut rest = buf.freeze();
        while !rest.is_empty() {
            let (permit, len) = throttle.acquire(io, 0, rest.len()).await?;
            let op = Op::WriteV { file: self.file.id, at: self.at, bufs: vec![rest.slice(0..len)] };
            let done = io.call(op).await.result;
            drop(permit);
            throttle.reset_time_slice(io);
            done.map_err(|error| self.failed(error))?;
            self.at += len as u64;
            rest = rest.slice(len..rest.len());
        }
        Ok(())
    }

    /// Writes the rest, flushes the file, and returns its index.
    pub(crate) async fn finish(mut self, io: &Io, throttle: &mut Throttle) -> Result<SegmentIndex, CleanError> {
        self.flush(io, throttle).await?;
        let mut rest = std::mem::replace(&mut self.staged, Buf::with_capacity(0));
        if !rest.is_empty() {
            rest.fill_zero(rest.len().next_multiple_of(BLOCK_BYTES as usize) - rest.len());
            self.write(io, throttle, rest).await?;
        }
        let synced = async {
            file_ops::set_len(io, &self.file, self.index.bytes).await?;
            if marks::injected_bug!("engine: swap what compaction has not flushed") {
                return Ok(());
            }
            file_ops::sync_data(io, &self.file).await
        };
        synced.await.map_err(|error| self.failed(error))?;
        Ok(self.index)
    }

    fn failed(&self, error: io::Error) -> CleanError {
        CleanError::Io { file: self.path.clone(), error }
    }
}
