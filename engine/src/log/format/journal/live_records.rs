//! Selects the records of a journal that have to be replayed, in order, and detects the loss of a block that was
//! durable. The records are read one window of blocks at a time.

use super::block::{Block, Creation, HEADER_LEN, RecordHeader, RecordKind};
use super::block_index::{BlockIndex, IndexedBlock, read_pieces};
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::limits::REPLAY_WINDOW_BYTES;
use crate::shard::Io;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::io;
use std::ops::Range;
use std::path::Path;

/// Topic id and partition.
type LogKey = ([u8; 16], i32);

/// The order of records: their block's sequence, and their index in it.
type Ordinal = (u64, usize);

/// The records of a journal that have to be replayed.
#[derive(Debug)]
pub(crate) struct LiveRecords<'a> {
    path: &'a Path,
    /// Oldest first.
    blocks: Vec<&'a IndexedBlock>,
    /// The last invalidation of each log.
    invalidations: HashMap<LogKey, Ordinal>,
    /// The creation records that are neither cancelled nor invalidated, oldest first.
    pub(crate) creations: Vec<(RecordHeader, Creation<'a>)>,
}

/// Consecutive live blocks, in memory and verified.
pub(crate) struct Window {
    bytes: Vec<u8>,
    /// The sequence number of each block, and the range of its records in `bytes`.
    blocks: Vec<(u64, Range<usize>)>,
}

/// A block that was durable is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JournalDamage {
    /// Where it was expected.
    pub(crate) position: u64,
    /// Its sequence number.
    pub(crate) sequence: u64,
}

/// The version of a block in an unknown format, which [`read_journal`] would mistake for the end of the journal.
pub(crate) fn unknown_version(file: &BlockIndex) -> Option<u16> {
    let first_blocks = file.regions.iter().filter_map(|region| region.run.first());
    let nonces = Vec::from_iter(first_blocks.map(|found| found.block.nonce));

    // Inside a region, this could be a producer's bytes, which must not be able to block startup.
    let mut unknown = file.regions.iter().flat_map(|region| &region.unknown);
    unknown.find(|block| block.starts_region || nonces.contains(&block.nonce)).map(|block| block.version)
}

/// The live records of `file`. They end at the first missing block, which counts as corruption if a later block records
/// it as durable.
pub(crate) fn read_journal(file: &BlockIndex) -> Result<LiveRecords<'_>, JournalDamage> {
    if !file.has_journal_length() {
        return Err(JournalDamage { position: file.file_bytes, sequence: 0 });
    }
    let mut runs = Vec::from_iter(file.regions.iter().map(|region| &region.run[..]).filter(|run| !run.is_empty()));
    let Some(newest) = runs.iter().copied().flatten().map(|found| found.block).max_by_key(|block| block.sequence)
    else {
        return LiveRecords::of(&file.path, Vec::new());
    };
    runs.retain(|run| run[0].block.nonce == newest.nonce);
    runs.sort_by_key(|run| run[0].block.sequence);
    let detached = file.regions.iter().flat_map(|region| &region.detached).map(|found| &found.block);
    let detached = detached.filter(|block| block.nonce == newest.nonce);

    // The newest blocks record where replay starts (`needed`), and up to which block none may be missing (`durable`).
    let needed = runs.last().and_then(|run| run.last()).map_or(0, |found| found.block.needed);
    let needed = detached.clone().map(|block| block.needed).fold(needed, u64::max);
    let in_runs = runs.iter().copied().flatten();
    let durable = in_runs.clone().map(|found| &found.block).chain(detached).map(|block| block.durable).max();

    let (mut blocks, mut next) = (Vec::new(), needed);
    for found in in_runs.filter(|found| found.block.sequence >= needed) {
        if found.block.sequence != next {
            break;
        }
        blocks.push(found);
        next += 1;
    }
    if next <= durable.unwrap_or(0) {
        return Err(JournalDamage { position: blocks.last().map_or(0, |last| last.range.end), sequence: next });
    }
    LiveRecords::of(&file.path, blocks)
}

/// The records of a corrupt journal's intact blocks that are still needed, including those after the corruption.
pub(crate) fn salvage(file: &BlockIndex) -> Result<LiveRecords<'_>, JournalDamage> {
    let newest = file.regions.iter().flat_map(|region| &region.run).max_by_key(|found| found.block.sequence);
    let all = file.regions.iter().flat_map(|region| region.run.iter().chain(&region.detached));
    let mut blocks = Vec::from_iter(all.filter(|found| newest.is_some_and(|it| it.block.nonce == found.block.nonce)));

    let needed = blocks.iter().map(|found| found.block.needed).max().unwrap_or(0);
    blocks.retain(|found| found.block.sequence >= needed);
    blocks.sort_by_key(|found| found.block.sequence);
    LiveRecords::of(&file.path, blocks)
}

impl<'a> LiveRecords<'a> {
    fn of(path: &'a Path, blocks: Vec<&'a IndexedBlock>) -> Result<LiveRecords<'a>, JournalDamage> {
        let (mut invalidations, mut creations, mut uncancelled) = (HashMap::new(), Vec::new(), HashSet::new());
        let segment_of = |header: &RecordHeader| (header.topic_id, header.partition, header.base);
        for &found in &blocks {
            for control in &found.controls {
                let (header, ordinal) = (control.header, (found.block.sequence, control.index));
                match header.kind {
                    RecordKind::Batches => {}
                    RecordKind::Invalidation if marks::injected_bug!("engine: ignore journal invalidations") => {}
                    RecordKind::Invalidation => {
                        marks::reached!("engine: journal records were invalidated");
                        invalidations.insert((header.topic_id, header.partition), ordinal);
                    }
                    RecordKind::Creation => {
                        let damage = JournalDamage { position: found.range.end, sequence: found.block.sequence };
                        let (creation, _) = Creation::decode(&control.prefix).ok_or(damage)?;
                        creations.push((ordinal, header, creation));
                        uncancelled.insert(segment_of(&header));
                    }
                    RecordKind::Cancellation => _ = uncancelled.remove(&segment_of(&header)),
                }
            }
        }

        let live = LiveRecords { path, blocks, invalidations, creations: Vec::new() };
        creations.retain(|(ordinal, header, _)| {
            uncancelled.contains(&segment_of(header)) && !live.is_invalidated(header, *ordinal)
        });
        Ok(LiveRecords {
            creations: creations.into_iter().map(|(_, header, creation)| (header, creation)).collect(),
            ..live
        })
    }

    /// The logs that have live batches.
    pub(crate) async fn logs(&self, io: &Io) -> io::Result<BTreeSet<LogKey>> {
        let mut logs = BTreeSet::new();
        for blocks in self.windows(REPLAY_WINDOW_BYTES) {
            let window = self.read(io, blocks).await?;
            logs.extend(self.records(&window).map(|(header, _)| (header.topic_id, header.partition)));
        }
        Ok(logs)
    }

    /// The blocks in groups of at most `bytes_max`, or of one block if that is larger.
    pub(crate) fn windows(&self, bytes_max: usize) -> Vec<&[&'a IndexedBlock]> {
        let (mut windows, mut rest) = (Vec::new(), &self.blocks[..]);
        while !rest.is_empty() {
            let mut bytes = 0;
            let fitting = rest.iter().take_while(|found| {
                bytes += found.bytes();
                bytes <= bytes_max as u64
            });
            let (window, later) = rest.split_at(fitting.count().max(1));
            windows.push(window);
            rest = later;
        }
        windows
    }

    pub(crate) async fn read(&self, io: &Io, blocks: &[&IndexedBlock]) -> io::Result<Window> {
        let file = OpenFile::open(io, self.path, read_mode(io)).await?;
        let mut bytes = Vec::with_capacity(blocks.iter().map(|found| found.bytes() as usize).sum());
        for adjacent in blocks.chunk_by(|first, second| first.range.end == second.range.start) {
            let range = adjacent[0].range.start..adjacent[adjacent.len() - 1].range.end;
            read_pieces(&file, range, |piece| bytes.extend_from_slice(piece)).await?;
        }
        Window::verified(blocks, bytes)
    }

    /// The live batches in `window`, each with the header that says where it belongs.
    pub(crate) fn records<'w>(&self, window: &'w Window) -> impl Iterator<Item = (RecordHeader, &'w [u8])> {
        window.blocks.iter().flat_map(move |(sequence, records)| {
            RecordHeader::records(&window.bytes[records.clone()]).enumerate().filter_map(
                move |(index, (header, bytes))| {
                    let batches = match header.kind {
                        RecordKind::Batches => bytes,
                        RecordKind::Creation => Creation::decode(bytes)?.1,
                        RecordKind::Invalidation | RecordKind::Cancellation => return None,
                    };
                    (!self.is_invalidated(&header, (*sequence, index))).then_some((header, batches))
                },
            )
        })
    }

    fn is_invalidated(&self, header: &RecordHeader, ordinal: Ordinal) -> bool {
        self.invalidations.get(&(header.topic_id, header.partition)).is_some_and(|invalidation| ordinal < *invalidation)
    }
}

impl Window {
    /// Verifies `bytes`, which are the concatenated `blocks`.
    fn verified(blocks: &[&IndexedBlock], bytes: Vec<u8>) -> io::Result<Window> {
        let (mut verified, mut at) = (Vec::with_capacity(blocks.len()), 0);
        for found in blocks {
            let sequence = found.block.sequence;
            let Some((_, records, _)) = Block::decode(&bytes[at..]).filter(|(block, _, _)| *block == found.block)
            else {
                let message = format!("block {sequence} of the journal has changed since it was first read");
                return Err(io::Error::new(io::ErrorKind::InvalidData, message));
            };
            verified.push((sequence, at + HEADER_LEN..at + HEADER_LEN + records.len()));
            at += found.bytes() as usize;
        }
        Ok(Window { bytes, blocks: verified })
    }
}

/// The live records of a journal in memory.
#[cfg(test)]
pub(crate) fn records_of(file: &[u8]) -> Result<Vec<(RecordHeader, Vec<u8>)>, JournalDamage> {
    let index = BlockIndex::of(file);
    let live = read_journal(&index)?;
    let blocks = Vec::from_iter(live.blocks.iter().map(|it| &file[it.range.start as usize..it.range.end as usize]));
    let window = Window::verified(&live.blocks, blocks.concat()).unwrap();
    let records = Vec::from_iter(live.records(&window).map(|(header, bytes)| (header, bytes.to_vec())));
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::limits::{BLOCK_BYTES, JOURNAL_REGIONS};
    use crate::mem::Slice;

    const REGION: usize = 4 * BLOCK_BYTES as usize;

    fn header(topic: u8, position: u64) -> RecordHeader {
        RecordHeader { kind: RecordKind::Batches, topic_id: [topic; 16], partition: 0, base: 0, position }
    }

    struct File {
        bytes: Vec<u8>,
    }

    impl File {
        fn new() -> File {
            File { bytes: vec![0; REGION * JOURNAL_REGIONS] }
        }

        /// Writes block `sequence` as the n-th of a region. An empty `text` makes its record an invalidation.
        fn put(&mut self, region: usize, n: usize, sequence: u64, needed: u64, text: &'static [u8]) -> &mut File {
            let block = Block { sequence, nonce: 9, needed, durable: sequence.saturating_sub(3) };
            let encoded =
                block.encode_with_records([(header(1, sequence), &[Slice::from_static(text)][..])].into_iter());
            let at = region * REGION + n * BLOCK_BYTES as usize;
            self.bytes[at..at + encoded.len()].copy_from_slice(&encoded);
            self
        }

        fn texts(&self) -> Result<String, JournalDamage> {
            records_of(&self.bytes).map(|live| live.iter().map(|(_, bytes)| str::from_utf8(bytes).unwrap()).collect())
        }
    }

    #[test]
    fn records_are_in_sequence_order_across_a_wraparound() {
        let mut file = File::new();
        file.put(7, 0, 1, 1, b"a").put(7, 1, 2, 1, b"b").put(0, 0, 3, 1, b"c").put(1, 0, 4, 1, b"d");
        assert_eq!(file.texts().as_deref(), Ok("abcd"));
        assert_eq!(File::new().texts().as_deref(), Ok(""));
    }

    #[test]
    fn blocks_that_are_flushed_to_their_segments_are_skipped() {
        let mut file = File::new();
        file.put(0, 0, 1, 1, b"a").put(0, 1, 2, 1, b"b").put(0, 2, 3, 3, b"c");
        assert_eq!(file.texts().as_deref(), Ok("c"));
    }

    #[test]
    fn blocks_of_an_earlier_cycle_are_skipped() {
        let mut file = File::new();
        file.put(0, 0, 1, 1, b"a").put(0, 1, 2, 1, b"b").put(1, 0, 3, 1, b"c");
        // The region is written again from its beginning.
        file.put(0, 0, 4, 3, b"d");
        assert_eq!(file.texts().as_deref(), Ok("cd"));
    }

    #[test]
    fn unacknowledged_last_blocks_may_be_missing() {
        let mut file = File::new();
        file.put(0, 0, 1, 1, b"a").put(0, 2, 3, 1, b"c");
        assert_eq!(file.texts().as_deref(), Ok("a"), "block 3 was written concurrently with block 2, which was lost");
    }

    #[test]
    fn a_missing_block_that_was_durable_is_damage() {
        for (region, n) in [(0, 1), (0, 3), (1, 0)] {
            let mut file = File::new();
            for sequence in 1..=8 {
                let at = sequence as usize - 1;
                file.put(at / 4, at % 4, sequence, 1, b"x");
            }
            file.bytes[region * REGION + n * BLOCK_BYTES as usize + 70] ^= 1;
            let sequence = (region * 4 + n + 1) as u64;
            let position = sequence.saturating_sub(1) * BLOCK_BYTES;
            assert_eq!(file.texts(), Err(JournalDamage { position, sequence }), "region {region}, block {n}");
        }
    }

    #[test]
    fn an_empty_record_invalidates_the_earlier_records_of_its_log() {
        let mut file = File::new();
        file.put(0, 0, 1, 1, b"a").put(0, 1, 2, 1, b"").put(0, 2, 3, 1, b"c");
        assert_eq!(file.texts().as_deref(), Ok("c"));
    }

    #[test]
    fn a_block_of_an_unknown_version_is_not_the_end() {
        for (region, n) in [(0, 0), (0, 1), (1, 0)] {
            let mut file = File::new();
            file.put(0, 0, 1, 1, b"a").put(0, 1, 2, 1, b"b").put(1, 0, 3, 1, b"c");
            assert_eq!(unknown_version(&BlockIndex::of(&file.bytes)), None);

            file.bytes[region * REGION + n * BLOCK_BYTES as usize + 8] = 2;
            assert_eq!(unknown_version(&BlockIndex::of(&file.bytes)), Some(2), "region {region}, block {n}");
        }

        let other_layout = [&b"RINGLOG\0\x07\0\x04\0"[..], &[0xff; 100]].concat();
        assert_eq!(unknown_version(&BlockIndex::of(&other_layout)), Some(7));
    }

    #[test]
    fn a_torn_or_unwritten_block_is_the_end() {
        for written in 0..BLOCK_BYTES as usize / 32 {
            let mut file = File::new();
            file.put(0, 0, 1, 1, b"a").put(1, 0, 2, 1, &[b'b'; 100]);
            file.bytes[REGION + written..].fill(0);
            assert_eq!(
                (unknown_version(&BlockIndex::of(&file.bytes)), file.texts().as_deref()),
                (None, Ok("a")),
                "{written} bytes"
            );
        }
    }

    #[test]
    fn record_bytes_that_look_like_a_newer_block_are_ignored() {
        let mut file = File::new();
        file.put(0, 0, 1, 1, b"a");
        file.bytes[BLOCK_BYTES as usize..][..12].copy_from_slice(b"RINGLOG\0\x02\0\x04\0");
        assert_eq!(unknown_version(&BlockIndex::of(&file.bytes)), None);
    }

    #[test]
    fn arbitrary_bytes_do_not_panic() {
        for len in [0, REGION * JOURNAL_REGIONS] {
            assert_eq!(records_of(&vec![0xff; len]), Ok(Vec::new()));
        }
        assert!(records_of(b"records").is_err(), "no journal of ours has that length");
    }
}
