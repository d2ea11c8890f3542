//! One pass over a log, in steps that each end with a value: read the dirty part into the keys, then write each group of
//! segments anew. Nothing of the log is changed here; what a step has written lies beside it until the set agrees.

use super::choose::joins;
use super::filter::{Filter, Stuck};
use super::output::Output;
use super::source_reader::SourceReader;
use super::throttle::Throttle;
use crate::log::config::LogConfig;
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::disk::{file_ops, names};
use crate::log::format::cleaner_checkpoint::CleanerCheckpoint;
use crate::log::format::index::{SegmentIndex, read_index};
use crate::log::limits::CLEAN_SEGMENTS_MAX;
use crate::shard::Io;
use crate::time::{Mono, Wall};
use records::batch::{BatchError, Thinned};
use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// Why a log was not cleaned.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CleanError {
    /// Its segments left service, or the shard ends.
    #[error("aborted: the log changed during compaction")]
    Stopped,
    /// The device or file system answered with an error.
    #[error("{file}: {error}")]
    Io { file: PathBuf, error: io::Error },
    /// What is stored is not what was written.
    #[error("{file}: byte {position}: {reason}")]
    Damaged { file: PathBuf, position: u64, reason: String },
    /// A batch whose checksum is right holds no records.
    #[error("{file}: batch with base offset {base_offset}: {error}")]
    Batch { file: PathBuf, base_offset: i64, error: BatchError },
}

/// A sealed segment to be cleaned.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) base: i64,
    /// Exclusive end.
    pub(crate) end: i64,
    pub(crate) bytes: u64,
    pub(crate) path: PathBuf,
    /// False once the file is out of service.
    pub(crate) alive: Rc<Cell<bool>>,
    /// When it was begun.
    pub(crate) created: Wall,
}

/// What a pass did so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Done {
    pub(crate) bytes_before: u64,
    pub(crate) bytes_after: u64,
    pub(crate) keys: usize,
}

/// A pass over a log; it travels with its steps.
pub(crate) struct Pass {
    pub(crate) dir: PathBuf,
    pub(crate) config: LogConfig,
    /// Oldest first, as far as the pass may reach.
    pub(crate) sources: Vec<Source>,
    /// What has never been cleaned begins here.
    pub(crate) from: i64,
    /// The keys know every record below; set by [`Pass::learn`].
    pub(crate) upto: i64,
    /// What is remembered while the pass lasts.
    pub(crate) mark: CleanerCheckpoint,
    /// The first source that is still to do.
    pub(crate) cursor: usize,
    /// The last batch of the source before the cursor, without records, if none of them stays.
    pub(crate) border: Option<Vec<u8>>,
    pub(crate) began: Mono,
    pub(crate) filter: Filter,
    pub(crate) throttle: Throttle,
    pub(crate) done: Done,
}

/// What takes the place of a group.
pub(crate) struct Cleaned {
    pub(crate) sources: Vec<Source>,
    pub(crate) index: SegmentIndex,
    /// The new file, open for reading whatever it is called meanwhile.
    pub(crate) file: Rc<OpenFile>,
}

impl Pass {
    /// Reads the dirty part; it ends where the memory for keys does.
    pub(crate) async fn learn(&mut self, io: &Io) -> Result<(), CleanError> {
        self.upto = self.learn_dirty(io).await?;
        self.filter.learned(io, self.upto).await;
        Ok(())
    }

    /// What the keys know ends at the offset that is returned.
    async fn learn_dirty(&mut self, io: &Io) -> Result<i64, CleanError> {
        let Pass { from, sources, filter, throttle, .. } = self;
        let mut upto = *from;
        for source in sources.iter().filter(|source| source.end > *from) {
            let mut reader = SourceReader::open(io, source).await?;
            while reader.fill(io, throttle).await? {
                while let Some(batch) = reader.next()? {
                    let full = filter.learn(io, throttle, &batch).await;
                    if let Some(at) = full.map_err(|stuck| failed(source, batch.base_offset(), stuck))? {
                        return Ok(at);
                    }
                    throttle.pause(io, batch.size_bytes()).await?;
                }
            }
            upto = source.end;
        }
        Ok(upto)
    }

    /// True when every segment that the keys know something of is written.
    pub(crate) fn is_done(&self) -> bool {
        self.sources.get(self.cursor).is_none_or(|next| next.base >= self.upto)
    }

    /// Writes what stays of the segments from the cursor on into one; the cursor moves behind them. `None` where that is
    /// everything, as it was.
    pub(crate) async fn clean(&mut self, io: &Io) -> Result<Option<Cleaned>, CleanError> {
        let Some(first) = self.sources.get(self.cursor) else { return Ok(None) };
        let path = names::cleaned(&self.dir, first.base);
        match self.write(io, &path).await {
            Ok(Some((sources, index))) => {
                self.done.bytes_before += sources.iter().map(|source| source.bytes).sum::<u64>();
                self.done.bytes_after += index.bytes;
                let opened = OpenFile::open(io, &path, read_mode(io)).await;
                let file = opened.map_err(|error| CleanError::Io { file: path, error })?;
                Ok(Some(Cleaned { sources, index, file }))
            }
            Ok(None) => {
                file_ops::unlink(io, &path).await.map_err(|error| CleanError::Io { file: path, error })?;
                Ok(None)
            }
            Err(error) => {
                // A leftover is removed by the next pass or the next start.
                let _ = file_ops::unlink(io, &path).await;
                Err(error)
            }
        }
    }

    async fn write(&mut self, io: &Io, path: &Path) -> Result<Option<(Vec<Source>, SegmentIndex)>, CleanError> {
        self.throttle.check()?;
        let base = self.sources[self.cursor].base;
        let mut out = Output::create(io, path.to_owned(), base, self.config.index_interval_bytes).await?;
        let (from, mut epochs) = (self.cursor, Vec::new());
        let mut changed = false;
        while let Some(source) = self.next_source(from, &out).cloned() {
            self.cursor += 1;
            // An empty batch at a border is not needed where the segment goes on.
            self.border = None;
            add_epochs(&mut epochs, io, &source).await;
            changed |= self.copy(io, &source, &mut out).await?;
        }
        if let Some(border) = self.border.take() {
            out.append(&border);
        }
        if !changed && self.cursor == from + 1 {
            return Ok(None);
        }
        let mut index = out.finish(io, &mut self.throttle).await?;
        index.epochs = with_noted(epochs, &index.epochs);
        Ok(Some((self.sources[from..self.cursor].to_vec(), index)))
    }

    /// The segment at the cursor, if what is being written may take it over.
    fn next_source(&self, from: usize, out: &Output) -> Option<&Source> {
        let next = self.sources.get(self.cursor).filter(|next| next.base < self.upto)?;
        let base = self.sources[from].base;
        let joins = || {
            joins(base, out.bytes(), &(next.base..next.end), next.bytes, &self.config)
                && out.indexes_take(next.bytes, &self.config)
        };
        let taken = self.cursor - from;
        (taken == 0 || (taken < CLEAN_SEGMENTS_MAX && joins())).then_some(next)
    }

    /// Copies what stays of a segment; true when that is not all of it.
    async fn copy(&mut self, io: &Io, source: &Source, out: &mut Output) -> Result<bool, CleanError> {
        let mut changed = false;
        let mut reader = SourceReader::open(io, source).await?;
        while reader.fill(io, &mut self.throttle).await? {
            while let Some(batch) = reader.next()? {
                let kept = self.filter.thin(io, &mut self.throttle, &batch).await;
                let kept = kept.map_err(|stuck| failed(source, batch.base_offset(), stuck))?;
                match kept {
                    Thinned::All => out.append(batch.bytes()),
                    Thinned::Rebuilt => out.append(self.filter.rebuilt()),
                    // The last of a file stays, and readers expect one record in a marker.
                    Thinned::Nothing if batch.is_control() && batch.next_offset() == source.end => {
                        out.append(batch.bytes());
                        continue;
                    }
                    Thinned::Nothing if batch.next_offset() == source.end => {
                        self.filter.empty(&batch);
                        self.border = Some(self.filter.rebuilt().to_vec());
                        // Left where it is, the next pass would find the same.
                        changed |= batch.record_count() > 0;
                        continue;
                    }
                    Thinned::Nothing => {}
                }
                changed |= kept != Thinned::All;
                self.throttle.pause(io, batch.size_bytes()).await?;
            }
            out.flush(io, &mut self.throttle).await?;
        }
        Ok(changed)
    }
}

fn failed(source: &Source, base_offset: i64, stuck: Stuck) -> CleanError {
    match stuck {
        Stuck::Batch(error) => CleanError::Batch { file: source.path.clone(), base_offset, error },
        Stuck::Clean(error) => error,
    }
}

/// Adds the leader epochs that a segment's index knows.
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

/// Where an epoch began is known of the old indexes, though the batch it began with may be gone. One of them may be missing, so
/// what the batches that stay say counts as well: each is held against these epochs when it is read.
fn with_noted(mut known: Vec<(i32, i64)>, noted: &[(i32, i64)]) -> Vec<(i32, i64)> {
    for &(epoch, offset) in noted {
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
    fn epochs_of_old_indexes_come_first_and_none_of_the_batches_is_left_out() {
        let known = vec![(1, 0), (3, 20), (4, 30)];
        assert_eq!(
            with_noted(known.clone(), &[(1, 5), (2, 10), (4, 31), (5, 40)]),
            [(1, 0), (2, 10), (3, 20), (4, 30), (5, 40)]
        );
        assert_eq!(with_noted(known.clone(), &[]), known);
        assert_eq!(
            with_noted(known, &[(3, 15)]),
            [(1, 0), (3, 15), (4, 30)],
            "it began in the segment without an index"
        );
        assert_eq!(with_noted(Vec::new(), &[(2, 10)]), [(2, 10)]);
    }
}
