//! The first pass over a journal, which locates its blocks without keeping their batches. A journal may be larger than
//! the memory that the process is restarted with.

use super::block::{Block, CREATION_LEN_MAX, Link, RecordHeader, RecordKind};
use crate::log::disk::file_ops;
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::limits::{
    BLOCK_BYTES, JOURNAL_BLOCK_MAX, JOURNAL_BYTES_MAX, JOURNAL_REGIONS, JOURNAL_TRAILER_BYTES, JOURNAL_UNIT, READ_BYTES,
};
use crate::mem::Buf;
use crate::shard::{Io, join_bounded};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The maximum length of a link file, which holds a header and a path.
const LINK_BYTES_MAX: u64 = 2 * BLOCK_BYTES;

/// The largest block length that the scan accepts from an unverified header. It is well above the largest block that
/// any release writes.
const CLAIMED_BYTES_MAX: u64 = 2 * JOURNAL_BLOCK_MAX;

/// The locations of a journal's blocks.
#[derive(Debug)]
pub(crate) struct BlockIndex {
    /// The path of the journal itself, never that of a link to it.
    pub(crate) path: PathBuf,
    /// The file's length, without a trailer.
    pub(crate) file_bytes: u64,
    /// A file with an invalid length counts as a single region.
    pub(crate) regions: Vec<Region>,
    /// The operator has accepted the loss of corrupt blocks, so every intact block is replayed.
    pub(crate) ignores_corruption: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Region {
    /// The consecutive blocks from the start of the region.
    pub(crate) run: Vec<IndexedBlock>,
    /// The valid blocks after those: stale blocks from before the ring wrapped, or blocks after a corrupt one.
    pub(crate) detached: Vec<IndexedBlock>,
    pub(crate) unknown: Vec<UnknownBlock>,
    /// The region's range in the file, and the position up to which it is scanned.
    range: Range<u64>,
    scanned: u64,
}

/// A valid block, and where it is.
#[derive(Debug)]
pub(crate) struct IndexedBlock {
    pub(crate) block: Block,
    /// Its range in the file.
    pub(crate) range: Range<u64>,
    pub(crate) controls: Vec<Control>,
}

/// A journal record that affects how others are replayed: an invalidation, a creation or a cancellation. It is
/// unrelated to Kafka's control records.
#[derive(Debug)]
pub(crate) struct Control {
    /// Its index among the records of its block.
    pub(crate) index: usize,
    pub(crate) header: RecordHeader,
    /// Enough of its contents to decode a creation.
    pub(crate) prefix: Vec<u8>,
}

/// Bytes that look like a block of another format version.
#[derive(Debug)]
pub(crate) struct UnknownBlock {
    pub(crate) version: u16,
    pub(crate) nonce: u64,
    pub(crate) starts_region: bool,
}

impl BlockIndex {
    /// Indexes a journal that is in memory.
    pub(crate) fn of(file: &[u8]) -> BlockIndex {
        let file_bytes = without_trailer(file.len() as u64);
        let scan = |range: Range<u64>| {
            let mut region = Region::new(range.clone());
            region.scan(&file[range.start as usize..range.end as usize]);
            region
        };
        BlockIndex {
            path: PathBuf::new(),
            file_bytes,
            regions: regions(file_bytes).map(scan).collect(),
            ignores_corruption: false,
        }
    }

    /// Reads the journal at `path`, or the one that the link there leads to.
    pub(crate) async fn load(io: &Io, path: &Path) -> io::Result<BlockIndex> {
        let Some(Link { target }) = link(io, path).await? else { return BlockIndex::read(io, path).await };
        BlockIndex::read(io, &target).await.map_err(|error| {
            let message = format!(
                "the journal of this log directory is {}, and may hold acknowledged records: {error}. Mount its device there. \
                 If that is lost, see \"Lost journal device\" in docs/recovery.md",
                target.display()
            );
            io::Error::new(error.kind(), message)
        })
    }

    /// Makes a replay skip the corrupt blocks instead of failing.
    pub(crate) fn ignoring_corruption(self) -> BlockIndex {
        BlockIndex { ignores_corruption: true, ..self }
    }

    pub(crate) fn bytes_in_use(&self) -> u64 {
        self.regions.iter().flat_map(|region| &region.run).map(IndexedBlock::bytes).sum()
    }

    /// The size that the ring had at least. All regions grow together, so the longest run shows it.
    pub(crate) fn ring_bytes_min(&self) -> u64 {
        let runs = self.regions.iter().filter_map(|region| Some(region.run.last()?.range.end - region.range.start));
        (runs.max().unwrap_or(0) * JOURNAL_REGIONS as u64).min(self.file_bytes)
    }

    pub(crate) fn has_journal_length(&self) -> bool {
        is_journal_length(self.file_bytes)
    }

    pub(crate) async fn read(io: &Io, path: &Path) -> io::Result<BlockIndex> {
        let file = OpenFile::open(io, path, read_mode(io)).await?;
        let file_bytes = without_trailer(file.len);
        if file_bytes > JOURNAL_BYTES_MAX {
            let message = format!("{} bytes, at most {JOURNAL_BYTES_MAX} expected", file.len);
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }

        let regions = regions(file_bytes).map(|range| Region::read(&file, range));
        let regions = join_bounded(JOURNAL_REGIONS / 2, regions).await.into_iter().collect::<io::Result<_>>()?;
        Ok(BlockIndex { path: path.to_owned(), file_bytes, regions, ignores_corruption: false })
    }
}

impl IndexedBlock {
    pub(crate) fn bytes(&self) -> u64 {
        self.range.end - self.range.start
    }
}

impl Region {
    fn new(range: Range<u64>) -> Region {
        Region { scanned: range.start, range, ..Region::default() }
    }

    async fn read(file: &OpenFile, range: Range<u64>) -> io::Result<Region> {
        let (mut region, mut unscanned) = (Region::new(range.clone()), Vec::new());
        let scan = |piece: &[u8]| {
            unscanned.extend_from_slice(piece);
            let done = region.scan(&unscanned);
            unscanned.drain(..done);
        };
        read_pieces(file, range, scan).await?;
        Ok(region)
    }

    /// Scans `bytes`, which start at `self.scanned`, and returns how many it has consumed. It leaves an incomplete
    /// block at the end.
    fn scan(&mut self, bytes: &[u8]) -> usize {
        let mut done = 0;
        while done < bytes.len() {
            let (rest, bytes_left) = (&bytes[done..], self.range.end - self.scanned);
            // A producer's bytes can look like a header, with any length.
            let len = Block::claimed_len(rest).filter(|len| *len <= bytes_left.min(CLAIMED_BYTES_MAX));
            if len.is_some_and(|len| len > rest.len() as u64) {
                break;
            }

            let step = self.index_block(rest, len.and_then(|_| Block::decode(rest))).min(rest.len() as u64);
            self.scanned += step;
            done += step as usize;
        }
        done
    }

    /// Indexes whatever starts at `self.scanned`, and returns the distance to the next position at which a block may
    /// start.
    fn index_block(&mut self, bytes: &[u8], decoded: Option<(Block, &[u8], u64)>) -> u64 {
        let Some((block, records, len)) = decoded else {
            let starts_region = self.scanned == self.range.start;
            let unknown = Block::of_unknown_version(bytes);
            self.unknown.extend(unknown.map(|(version, nonce)| UnknownBlock { version, nonce, starts_region }));
            return BLOCK_BYTES;
        };

        let continues_run = self.run.last().map_or(self.scanned == self.range.start, |last| {
            last.range.end == self.scanned
                && last.block.nonce == block.nonce
                && last.block.sequence.checked_add(1) == Some(block.sequence)
        });
        let controls =
            RecordHeader::records(records).enumerate().filter(|(_, (header, _))| header.kind != RecordKind::Batches);
        let controls = controls.map(|(index, (header, bytes))| {
            let prefix = bytes[..bytes.len().min(CREATION_LEN_MAX)].to_vec();
            Control { index, header, prefix }
        });
        let found = IndexedBlock { block, range: self.scanned..self.scanned + len, controls: controls.collect() };
        if !continues_run {
            self.detached.push(found);
            return BLOCK_BYTES;
        }
        self.run.push(found);
        len
    }
}

/// Reads the file at `path` as a link. `None` if it is not one.
pub(crate) async fn link(io: &Io, path: &Path) -> io::Result<Option<Link>> {
    if OpenFile::open(io, path, read_mode(io)).await?.len > LINK_BYTES_MAX {
        return Ok(None);
    }
    file_ops::read_whole(io, path, LINK_BYTES_MAX).await.map(|file| Link::decode(&file))
}

/// Reads `range`, which starts at a block boundary, and passes it to `visit` piece by piece.
pub(crate) async fn read_pieces(file: &OpenFile, range: Range<u64>, mut visit: impl FnMut(&[u8])) -> io::Result<()> {
    for at in range.clone().step_by(READ_BYTES) {
        let wanted = READ_BYTES.min((range.end - at) as usize);
        let buf = file.read(at, Buf::with_capacity(wanted.next_multiple_of(BLOCK_BYTES as usize))).await?;
        visit(buf.as_slice().get(..wanted).ok_or(io::ErrorKind::UnexpectedEof)?);
    }
    Ok(())
}

fn regions(file_bytes: u64) -> impl Iterator<Item = Range<u64>> {
    let count = if is_journal_length(file_bytes) { JOURNAL_REGIONS as u64 } else { 1 };
    let stride = file_bytes / count;
    (0..count).map(move |number| number * stride..(number + 1) * stride)
}

fn is_journal_length(bytes: u64) -> bool {
    bytes.is_multiple_of(JOURNAL_UNIT)
}

fn without_trailer(bytes: u64) -> u64 {
    let has_trailer = bytes > JOURNAL_UNIT && bytes % JOURNAL_UNIT == JOURNAL_TRAILER_BYTES;
    if has_trailer { bytes - JOURNAL_TRAILER_BYTES } else { bytes }
}
