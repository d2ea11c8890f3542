//! Keeps the records of a journal whose segment is missing at startup, in `-stray` directories. They may exist nowhere
//! else, even if the missing files are restored later.
//!
//! Most such records belong to deleted topics or expired segments. Only the caller, which owns the log directory, knows
//! which logs should exist.

use super::replay::live_records;
use crate::io::{Op, OpenMode};
use crate::log::dirs::strays::{self, StrayLabel};
use crate::log::disk::file_ops;
use crate::log::disk::names::{self, FileKind};
use crate::log::disk::open_file::OpenFile;
use crate::log::format::journal::block_index::BlockIndex;
use crate::log::limits::ZERO_BYTES;
use crate::log::recovery::DataDirError;
use crate::mem::Slice;
use crate::shard::Io;
use records::batch::iter_batches;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::path::PathBuf;

/// Topic id and partition.
pub type LogKey = ([u8; 16], i32);

/// The missing segments that a journal has records of, by log and base offset.
pub(crate) type MissingSegments = BTreeSet<(LogKey, i64)>;

/// The file in a `-stray` directory that receives the records of one missing segment.
struct StrayFile {
    path: PathBuf,
    len: u64,
    /// Batches that end at or below this offset are deleted, or are in the file already.
    next_offset: i64,
}

/// Returns the logs with a missing segment that retention cannot explain, and keeps only such segments in `missing`.
/// Retention deletes only the oldest segments.
pub(crate) async fn affected_logs(
    io: &Io,
    missing: &mut MissingSegments,
    logs: &HashMap<LogKey, PathBuf>,
) -> Result<Vec<LogKey>, DataDirError> {
    let mut oldest = HashMap::new();
    for (log, dir) in logs_of(missing).into_iter().filter_map(|log| Some((log, logs.get(&log)?))) {
        let entries = file_ops::list(io, dir).await.map_err(|error| DataDirError::Io { path: dir.clone(), error })?;
        oldest.extend(names::offsets(&entries, FileKind::Segment).first().map(|base| (log, *base)));
    }
    missing.retain(|(log, base)| oldest.get(log).is_none_or(|oldest| oldest < base));
    Ok(logs_of(missing))
}

fn logs_of(missing: &MissingSegments) -> Vec<LogKey> {
    let mut logs = Vec::from_iter(missing.iter().map(|(log, _)| *log));
    logs.dedup();
    logs
}

/// Durably copies the batches of the `missing` segments of the `wanted` logs, from each log's start offset on. Returns
/// the end offset of each segment's batches. A failure leaves no directory.
///
/// For each log, `wanted` gives its partition directory, its log start offset and the label of its stray directory.
pub(crate) async fn set_aside(
    io: &Io,
    journals: &[(PathBuf, BlockIndex)],
    missing: &MissingSegments,
    wanted: &BTreeMap<LogKey, (PathBuf, i64, StrayLabel)>,
    window_bytes: usize,
) -> Result<Vec<(LogKey, i64)>, DataDirError> {
    let (mut files, mut dirs) = (BTreeMap::new(), Vec::new());
    for (&log, (dir, start, label)) in wanted {
        let stray = strays::new_path(io, dir, Some(*label));
        for &(_, base) in missing.range((log, i64::MIN)..=(log, i64::MAX)) {
            files.insert((log, base), StrayFile { path: names::segment(&stray, base), len: 0, next_offset: *start });
        }
        dirs.push(stray);
    }
    if files.is_empty() {
        return Ok(Vec::new());
    }

    if let Err(error) = copy(io, journals, &mut files, window_bytes).await {
        for stray in &dirs {
            // The journal is kept, so the next startup repeats the copy.
            let _ = file_ops::remove_dir_all(io, stray).await;
        }
        return Err(error);
    }

    files.retain(|_, stray_file| stray_file.len > 0);
    for StrayFile { path, next_offset, .. } in files.values() {
        tracing::error!(
            "the journal has records up to offset {} whose segment is missing. They are set aside in {}",
            next_offset - 1,
            names::parent(path).display()
        );
    }
    Ok(files.iter().map(|((log, _), stray_file)| (*log, stray_file.next_offset)).collect())
}

async fn copy(
    io: &Io,
    journals: &[(PathBuf, BlockIndex)],
    files: &mut BTreeMap<(LogKey, i64), StrayFile>,
    window_bytes: usize,
) -> Result<(), DataDirError> {
    for (path, journal) in journals {
        let live = live_records(path, journal)?;
        for blocks in live.windows(window_bytes) {
            let window = live.read(io, blocks).await.map_err(|error| DataDirError::Io { path: path.clone(), error })?;
            let mut pending: BTreeMap<_, Vec<u8>> = BTreeMap::new();
            for (header, bytes) in live.records(&window) {
                let segment = ((header.topic_id, header.partition), header.base);
                let Some(stray_file) = files.get_mut(&segment) else { continue };
                for batch in iter_batches(bytes).map_while(Result::ok) {
                    if batch.next_offset() > stray_file.next_offset {
                        stray_file.next_offset = batch.next_offset();
                        pending.entry(segment).or_default().extend_from_slice(batch.bytes());
                    }
                }
            }

            for (segment, stray_file) in files.iter_mut() {
                let Some(bytes) = pending.remove(segment) else { continue };
                let appended = stray_file.append(io, &bytes).await;
                appended.map_err(|error| DataDirError::Io { path: stray_file.path.clone(), error })?;
            }
        }
    }
    Ok(())
}

impl StrayFile {
    async fn append(&mut self, io: &Io, bytes: &[u8]) -> io::Result<()> {
        let stray = names::parent(&self.path);
        file_ops::make_dir(io, stray).await?;
        let file = OpenFile::open(io, &self.path, OpenMode::Write).await?;
        for piece in bytes.chunks(ZERO_BYTES) {
            io.call(Op::WriteV { file: file.id, at: self.len, bufs: vec![Slice::from(piece.to_vec())] }).await.result?;
            self.len += piece.len() as u64;
        }

        file_ops::sync_data(io, &file).await?;
        file_ops::sync_dir(io, stray).await?;
        file_ops::sync_dir(io, names::parent(stray)).await
    }
}
