//! Replays the journals into the segments at startup, before the segments are scanned.
//!
//! Replay is idempotent. A record says which bytes belong at which position, and no other bytes are ever written there
//! unless the record was invalidated first.

use super::orphans::{LogKey, MissingSegments};
use crate::io::{Op, OpenMode};
use crate::log::dirs::active_marker::ActiveMarker;
use crate::log::disk::open_file::OpenFile;
use crate::log::disk::{file_ops, names};
use crate::log::format::cleaner_checkpoint;
use crate::log::format::index::read_index;
use crate::log::format::journal::block_index::{BlockIndex, link};
use crate::log::format::journal::live_records::{JournalDamage, LiveRecords, read_journal, salvage};
use crate::log::format::versions::check_journal_version;
use crate::log::limits::ZERO_BYTES;
use crate::log::recovery::DataDirError;
use crate::log::recovery::chain::Marked;
use crate::log::shortage::Shortage;
use crate::log::write::journal::spare;
use crate::mem::Slice;
use crate::shard::Io;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::{Path, PathBuf};

/// How many logs are written and flushed concurrently. Many concurrent flushes take little longer than a single one.
const REPLAY_CONCURRENCY: usize = 64;

/// The positions and batches of each segment's records, by base offset. The positions ascend, unless the log was
/// truncated and rewritten.
type Segments<'a> = BTreeMap<i64, Vec<(u64, &'a [u8])>>;

/// Indexes and verifies a journal, without changing anything.
pub(crate) async fn load(io: &Io, path: PathBuf) -> Result<(PathBuf, BlockIndex), DataDirError> {
    let file = BlockIndex::load(io, &path).await;
    let file = file.and_then(|file| check_journal_version(&path, &file).map(|()| file));
    let file = file.map_err(|error| DataDirError::Io { path: path.clone(), error })?;
    live_records(&path, &file)?;
    Ok((path, file))
}

/// Whether the journal at `path` is corrupt, or is a link to one that is missing or on a failed device.
pub(crate) async fn is_lost(io: &Io, path: &Path) -> io::Result<bool> {
    let target = link(io, path).await?.map(|link| link.target);
    // Another user, or a later attempt, may be able to read it.
    let is_transient =
        |error: &io::Error| error.kind() == io::ErrorKind::PermissionDenied || Shortage::of(error).is_some();
    match (BlockIndex::read(io, target.as_deref().unwrap_or(path)).await, &target) {
        (Ok(file), _) => check_journal_version(path, &file).map(|()| read_journal(&file).is_err()),
        (Err(error), Some(_)) if !is_transient(&error) => Ok(true),
        (Err(error), _) => Err(error),
    }
}

/// The records to replay. Fails for a corrupt journal, because the lost part may have held acknowledged records.
pub(crate) fn live_records<'a>(path: &Path, file: &'a BlockIndex) -> Result<LiveRecords<'a>, DataDirError> {
    let damaged =
        |JournalDamage { position, sequence }| DataDirError::Journal { path: path.to_owned(), position, sequence };
    let live = if file.ignores_corruption { salvage(file) } else { read_journal(file) };
    live.map_err(damaged)
}

/// Durably writes the records of `journals` to the segments of `logs`, and returns the segments that are missing.
/// `unknown` has the directories without a known topic id, keyed by partition. The replay fails if a record of a
/// missing log could belong to one of them.
///
/// It keeps `window_bytes` of a journal in memory at a time. Each window costs a flush of the segments that it has
/// records for.
pub(crate) async fn replay(
    io: &Io,
    journals: &[(PathBuf, BlockIndex)],
    logs: &HashMap<([u8; 16], i32), PathBuf>,
    unknown: &HashMap<i32, PathBuf>,
    window_bytes: usize,
) -> Result<MissingSegments, DataDirError> {
    let mut missing_segments = MissingSegments::new();
    for (path, file) in journals {
        let live = live_records(path, file)?;
        let (mut records, mut placed) = (0_usize, 0);
        for blocks in live.windows(window_bytes) {
            let window = live.read(io, blocks).await.map_err(|error| DataDirError::Io { path: path.clone(), error })?;
            let mut by_log: BTreeMap<(&PathBuf, LogKey), Segments<'_>> = BTreeMap::new();
            for (header, bytes) in live.records(&window) {
                records += 1;
                let log = (header.topic_id, header.partition);
                if let Some(dir) = logs.get(&log) {
                    by_log
                        .entry((dir, log))
                        .or_default()
                        .entry(header.base)
                        .or_default()
                        .push((header.position, bytes));
                } else if let Some(dir) = unknown.get(&header.partition) {
                    return Err(DataDirError::Unplaced { dir: dir.clone(), journal: path.clone() });
                } else {
                    missing_segments.insert((log, header.base));
                }
            }

            let by_log = Vec::from_iter(by_log);
            let replay_one = async |((dir, log), segments): &((&PathBuf, LogKey), Segments<'_>)| {
                replay_log(io, dir, log.0, segments).await
            };
            let results =
                file_ops::for_each_file(io, REPLAY_CONCURRENCY, &by_log, replay_one, DataDirError::cause).await;
            for (((_, log), _), replayed) in by_log.iter().zip(results) {
                let (count, missing) = replayed?;
                placed += count;
                missing_segments.extend(missing.into_iter().map(|base| (*log, base)));
            }
        }
        if placed > 0 {
            marks::reached!("engine: the journal was replayed into its segments");
        }
        tracing::info!(journal = %path.display(), records, placed, "journal replayed into segments");
    }
    Ok(missing_segments)
}

/// Durably removes journals whose records are no longer needed.
pub(crate) async fn remove(io: &Io, journals: Vec<(PathBuf, BlockIndex)>) -> Result<(), DataDirError> {
    for (path, file) in journals {
        // Of a journal on another device, only the link is here.
        let bytes = if file.path == path { file.ring_bytes_min() } else { 0 };
        spare::retire(io, &path, bytes, file.file_bytes)
            .await
            .map_err(|error| DataDirError::Io { path: path.clone(), error })?;
    }
    Ok(())
}

/// Replays the records of one log. Returns how many were written, and the base offsets of the segments that are
/// missing.
async fn replay_log(
    io: &Io,
    dir: &Path,
    topic_id: [u8; 16],
    segments: &Segments<'_>,
) -> Result<(usize, Vec<i64>), DataDirError> {
    let compacted = compacted_below(io, dir).await;
    let compacted = compacted.map_err(|error| DataDirError::Io { path: dir.join(names::COMPACTED), error })?;
    let (mut placed, mut missing) = (0, Vec::new());
    for (&base, records) in segments {
        let segment = names::segment(dir, base);
        let failed = |error| DataDirError::Io { path: segment.clone(), error };
        let (mut compacted, mut sealed) = (compacted, sealed_bytes(io, &names::index(dir, base)).await);
        if compacted > base || sealed > 0 {
            // Another copy's index or cleaner checkpoint says nothing about this copy's active segment.
            let marked = Marked::of(&ActiveMarker::all(&file_ops::list(io, dir).await.map_err(failed)?), topic_id);
            if marked.is_mixed() && marked.own.contains(&base) {
                sealed = 0;
                // If a copy has later segments, this one may really have been compacted.
                compacted = if marked.own.last() == Some(&base) { i64::MIN } else { compacted };
            }
        }
        let records = Vec::from_iter(records.iter().copied().filter(|(_, bytes)| !is_below(bytes, compacted)));
        match replay_segment(io, &segment, sealed, &records).await.map_err(failed)? {
            Some(count) => placed += count,
            // Compaction has merged it into another.
            None if records.is_empty() => {}
            None => missing.push(base),
        }
    }
    Ok((placed, missing))
}

/// Durably writes `records` to a segment, except those within its `sealed` bytes. Returns how many, or `None` if the
/// segment is missing.
async fn replay_segment(io: &Io, segment: &Path, sealed: u64, records: &[(u64, &[u8])]) -> io::Result<Option<usize>> {
    match OpenFile::open(io, segment, OpenMode::Read).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => drop(opened?),
    }
    let wanted = records.iter().filter(|(position, bytes)| position + bytes.len() as u64 > sealed);
    let wanted: Vec<_> = wanted.copied().collect();
    if wanted.is_empty() {
        return Ok(Some(0));
    }
    let file = OpenFile::open(io, segment, OpenMode::Write).await?;
    for (at, bytes) in merge_adjacent(&wanted) {
        io.call(Op::WriteV { file: file.id, at, bufs: vec![Slice::from(bytes)] }).await.result?;
    }
    if !marks::injected_bug!("engine: remove the journal before its segments are flushed") {
        file_ops::sync_data(io, &file).await?;
    }
    Ok(Some(wanted.len()))
}

/// The offset below which the log was sealed and then compacted, so that the positions in journal records no longer
/// apply.
async fn compacted_below(io: &Io, dir: &Path) -> io::Result<i64> {
    let found = cleaner_checkpoint::load(io, dir).await?.and_then(Result::ok);
    Ok(found.map_or(i64::MIN, |found| found.checkpoint.gaps_below))
}

/// Whether the batches of a record start below `offset`.
fn is_below(batches: &[u8], offset: i64) -> bool {
    if marks::injected_bug!("engine: replay the journal over compacted batches") {
        return false;
    }
    batches.first_chunk().is_some_and(|base| i64::from_be_bytes(*base) < offset)
}

async fn sealed_bytes(io: &Io, index: &Path) -> u64 {
    read_index(io, index).await.map_or(0, |index| index.bytes)
}

/// Merges adjacent records into one write each.
fn merge_adjacent(records: &[(u64, &[u8])]) -> Vec<(u64, Vec<u8>)> {
    let mut writes: Vec<(u64, Vec<u8>)> = Vec::new();
    for &(at, bytes) in records {
        match writes.last_mut() {
            Some((begin, write)) if *begin + write.len() as u64 == at && write.len() < ZERO_BYTES => {
                write.extend_from_slice(bytes);
            }
            _ => writes.push((at, bytes.to_vec())),
        }
    }
    writes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_records_become_one_write() {
        let records: [(u64, &[u8]); 4] = [(0, b"ab"), (2, b"c"), (9, b"j"), (3, b"d")];
        let expected = [(0, b"abc".to_vec()), (9, b"j".to_vec()), (3, b"d".to_vec())];
        assert_eq!(merge_adjacent(&records), expected);
    }
}
