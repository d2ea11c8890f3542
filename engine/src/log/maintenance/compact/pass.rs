//! One compaction pass over a log: it builds the offset map from the dirty records, and then rewrites each group of
//! segments.
//!
//! It writes only `.cleaned` files. The cleaner decides whether they replace the log's segments.

use super::choose::{DirtyRange, fits_in_group};
use super::filter::{Filter, FilterError};
use super::output::Output;
use super::source_reader::SourceReader;
use super::throttle::Throttle;
use crate::log::config::LogConfig;
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::disk::{file_ops, names};
use crate::log::format::cleaner_checkpoint::CleanerCheckpoint;
use crate::log::format::index::{SegmentIndex, read_index};
use crate::log::limits::CLEAN_SEGMENTS_MAX;
use crate::log::state::{Log, Segment};
use crate::shard::Io;
use crate::time::{Mono, Wall};
use records::batch::{BatchError, Thinned};
use std::cell::Cell;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// Why a pass has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CleanError {
    /// The log needs its files for something else, or the shard is shutting down.
    #[error("aborted: the log changed during compaction")]
    Stopped,
    #[error("{file}: {error}")]
    Io { file: PathBuf, error: io::Error },
    /// A segment is corrupt.
    #[error("{file}: byte {position}: {reason}")]
    Damaged { file: PathBuf, position: u64, reason: String },
    /// A batch has a valid checksum and malformed records.
    #[error("{file}: batch with base offset {base_offset}: {error}")]
    Batch { file: PathBuf, base_offset: i64, error: BatchError },
}

/// A sealed segment to be cleaned.
#[derive(Clone, Debug)]
pub(super) struct Source {
    pub(super) base: i64,
    /// The offset after its last record.
    pub(super) end: i64,
    pub(super) bytes: u64,
    pub(super) path: PathBuf,
    /// See [`Segment::is_live`].
    pub(super) is_live: Rc<Cell<bool>>,
    pub(super) created: Wall,
}

/// The statistics that are logged at the end of a pass.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PassStats {
    pub(super) bytes_before: u64,
    pub(super) bytes_after: u64,
    pub(super) keys: usize,
}

/// The state of a pass, which its running task owns.
pub(crate) struct Pass {
    pub(super) dir: PathBuf,
    config: LogConfig,
    /// The cleanable segments, oldest first.
    sources: Vec<Source>,
    /// The first dirty offset.
    pub(super) from: i64,
    /// The offset map covers the dirty records below this offset. [`Pass::build_offset_map`] sets it.
    pub(super) upto: i64,
    /// The cleaner checkpoint that is in force during the pass.
    pub(super) checkpoint: CleanerCheckpoint,
    /// The index of the next source to clean.
    cursor: usize,
    /// The last batch of the previous source without its records, if all of those are removed.
    empty_last_batch: Option<Vec<u8>>,
    pub(super) started_at: Mono,
    pub(super) filter: Filter,
    pub(super) throttle: Throttle,
    pub(super) stats: PassStats,
}

/// The new segment for a group of consecutive sources.
pub(crate) struct CleanedGroup {
    pub(super) sources: Vec<Source>,
    pub(super) index: SegmentIndex,
    /// Open for reading, so that reads do not depend on its name during the swap.
    pub(super) file: Rc<OpenFile>,
}

impl CleanedGroup {
    /// The offsets of the segments that it replaces.
    pub(super) fn offsets(&self) -> Range<i64> {
        let (Some(first), Some(last)) = (self.sources.first(), self.sources.last()) else {
            unreachable!("a group has at least one segment")
        };
        first.base..last.end
    }
}

impl Pass {
    pub(super) fn new(log: &Log, dirty: &DirtyRange, filter: Filter, throttle: Throttle, now: Mono) -> Pass {
        let source = |segment: &Segment| Source {
            base: segment.base,
            end: segment.end,
            bytes: segment.bytes,
            path: segment.path.clone(),
            is_live: Rc::clone(&segment.is_live),
            created: segment.created,
        };
        Pass {
            dir: log.name.dir.clone(),
            config: log.config.clone(),
            sources: log.segments.iter().take(dirty.segments).map(source).collect(),
            from: dirty.from,
            upto: dirty.from,
            checkpoint: log.cleaner_checkpoint,
            cursor: 0,
            empty_last_batch: None,
            started_at: now,
            filter,
            throttle,
            stats: PassStats::default(),
        }
    }

    /// Reads the dirty records into the offset map, until that is full.
    pub(super) async fn build_offset_map(&mut self, io: &Io) -> Result<(), CleanError> {
        self.upto = self.map_dirty_records(io).await?;
        self.filter.finish_map(io, self.upto).await;
        self.stats.keys = self.filter.key_count();
        Ok(())
    }

    /// Returns the offset after the last record in the map.
    async fn map_dirty_records(&mut self, io: &Io) -> Result<i64, CleanError> {
        let Pass { from, sources, filter, throttle, .. } = self;
        let mut upto = *from;
        for source in sources.iter().filter(|source| source.end > *from) {
            let mut reader = SourceReader::open(io, source).await?;
            while reader.fill(io, throttle).await? {
                while let Some(batch) = reader.next()? {
                    let full = filter.map_batch(io, throttle, &batch).await;
                    if let Some(at) = full.map_err(|error| failed(source, batch.base_offset(), error))? {
                        return Ok(at);
                    }
                    throttle.yield_if_due(io, batch.size_bytes()).await?;
                }
            }
            upto = source.end;
        }
        Ok(upto)
    }

    /// Whether every segment that the offset map reaches into has been cleaned.
    pub(super) fn is_done(&self) -> bool {
        self.sources.get(self.cursor).is_none_or(|next| next.base >= self.upto)
    }

    /// Cleans the next group of segments into one `.cleaned` file. `None` if the group is a single segment that loses
    /// nothing.
    pub(super) async fn clean_group(&mut self, io: &Io) -> Result<Option<CleanedGroup>, CleanError> {
        let Some(first) = self.sources.get(self.cursor) else { return Ok(None) };
        let path = names::cleaned(&self.dir, first.base);
        match self.write_group(io, &path).await {
            Ok(Some((sources, index))) => {
                self.stats.bytes_before += sources.iter().map(|source| source.bytes).sum::<u64>();
                self.stats.bytes_after += index.bytes;
                let opened = OpenFile::open(io, &path, read_mode(io)).await;
                let file = opened.map_err(|error| CleanError::Io { file: path, error })?;
                Ok(Some(CleanedGroup { sources, index, file }))
            }
            Ok(None) => {
                file_ops::unlink(io, &path).await.map_err(|error| CleanError::Io { file: path, error })?;
                Ok(None)
            }
            Err(error) => {
                // If this fails, the next pass or the next startup removes the file.
                let _ = file_ops::unlink(io, &path).await;
                Err(error)
            }
        }
    }

    async fn write_group(&mut self, io: &Io, path: &Path) -> Result<Option<(Vec<Source>, SegmentIndex)>, CleanError> {
        self.throttle.check_stopped()?;
        let base = self.sources[self.cursor].base;
        let mut out = Output::create(io, path.to_owned(), base, self.config.index_interval_bytes).await?;

        let (from, mut epochs) = (self.cursor, Vec::new());
        let mut is_changed = false;
        while let Some(source) = self.next_source(from, &out).cloned() {
            self.cursor += 1;
            // Only the last batch of the whole group has to be kept without records.
            self.empty_last_batch = None;
            add_epochs(&mut epochs, io, &source).await;
            is_changed |= self.clean_segment(io, &source, &mut out).await?;
        }
        if let Some(empty_last_batch) = self.empty_last_batch.take() {
            out.append(&empty_last_batch);
        }

        if !is_changed && self.cursor == from + 1 {
            return Ok(None);
        }
        let mut index = out.finish(io, &mut self.throttle).await?;
        index.epochs = merge_epochs(epochs, &index.epochs);
        Ok(Some((self.sources[from..self.cursor].to_vec(), index)))
    }

    /// The segment at the cursor, if it can join the group that began with the source `from`.
    fn next_source(&self, from: usize, out: &Output) -> Option<&Source> {
        let next = self.sources.get(self.cursor).filter(|next| next.base < self.upto)?;
        let base = self.sources[from].base;
        let fits = || {
            fits_in_group(base, out.bytes(), &(next.base..next.end), next.bytes, &self.config)
                && out.indexes_can_fit(next.bytes, &self.config)
        };
        let taken = self.cursor - from;
        (taken == 0 || (taken < CLEAN_SEGMENTS_MAX && fits())).then_some(next)
    }

    /// Copies the retained records of a segment. Returns whether any batch has changed.
    async fn clean_segment(&mut self, io: &Io, source: &Source, out: &mut Output) -> Result<bool, CleanError> {
        let mut is_changed = false;
        let mut reader = SourceReader::open(io, source).await?;
        while reader.fill(io, &mut self.throttle).await? {
            while let Some(batch) = reader.next()? {
                let kept = self.filter.clean_batch(io, &mut self.throttle, &batch).await;
                let kept = kept.map_err(|error| failed(source, batch.base_offset(), error))?;
                match kept {
                    Thinned::All => out.append(batch.bytes()),
                    Thinned::Rebuilt => out.append(self.filter.rebuilt()),
                    // A segment's last batch is always kept, and consumers expect a control batch to have its record.
                    Thinned::Nothing if batch.is_control() && batch.next_offset() == source.end => {
                        out.append(batch.bytes());
                        continue;
                    }
                    Thinned::Nothing if batch.next_offset() == source.end => {
                        self.filter.remove_records(&batch);
                        self.empty_last_batch = Some(self.filter.rebuilt().to_vec());
                        // A batch that is empty already is no change, or every pass would rewrite its segment.
                        is_changed |= batch.record_count() > 0;
                        continue;
                    }
                    Thinned::Nothing => {}
                }
                is_changed |= kept != Thinned::All;
                self.throttle.yield_if_due(io, batch.size_bytes()).await?;
            }
            out.flush(io, &mut self.throttle).await?;
        }
        Ok(is_changed)
    }
}

fn failed(source: &Source, base_offset: i64, error: FilterError) -> CleanError {
    match error {
        FilterError::Batch(error) => CleanError::Batch { file: source.path.clone(), base_offset, error },
        FilterError::Interrupted(error) => error,
    }
}

/// Adds the leader epochs in a segment's index.
async fn add_epochs(epochs: &mut Vec<(i32, i64)>, io: &Io, source: &Source) {
    let dir = names::parent(&source.path);
    let index = read_index(io, &names::index(dir, source.base)).await;
    let Some(index) = index.filter(|index| index.base_offset == source.base) else { return };
    for (epoch, offset) in index.epochs {
        if epochs.last().is_none_or(|&(last, _)| epoch > last) {
            epochs.push((epoch, offset));
        }
    }
}

/// Merges the leader epochs of the old indexes with those `seen` in the retained batches.
///
/// The old indexes know where an epoch began even if its first batch is removed. But one of them may be missing, and
/// reads check every batch against the result.
fn merge_epochs(mut known: Vec<(i32, i64)>, seen: &[(i32, i64)]) -> Vec<(i32, i64)> {
    for &(epoch, offset) in seen {
        match known.binary_search_by_key(&epoch, |&(epoch, _)| epoch) {
            Ok(at) => known[at].1 = known[at].1.min(offset),
            Err(at) => known.insert(at, (epoch, offset)),
        }
    }
    known
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epochs_keep_their_old_start_offsets_and_gain_those_of_the_remaining_batches() {
        let known = vec![(1, 0), (3, 20), (4, 30)];
        assert_eq!(
            merge_epochs(known.clone(), &[(1, 5), (2, 10), (4, 31), (5, 40)]),
            [(1, 0), (2, 10), (3, 20), (4, 30), (5, 40)]
        );
        assert_eq!(merge_epochs(known.clone(), &[]), known);
        assert_eq!(
            merge_epochs(known, &[(3, 15)]),
            [(1, 0), (3, 15), (4, 30)],
            "the epoch began in a segment without an index"
        );
        assert_eq!(merge_epochs(Vec::new(), &[(2, 10)]), [(2, 10)]);
    }
}
