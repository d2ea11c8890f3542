//! Emptying a log, so that it begins at another offset. It waits for its turn as a truncation does (`truncate.rs`), and reads nothing.
//!
//! ```text
//!   checkpoint: nothing is promised ─> files go, youngest first ─> checkpoint: the new offset ─> Truncated
//! ```

use super::LogSet;
use super::failure::Trouble;
use super::outcome::Result as Outcome;
use super::truncate::pause_if_short;
use crate::log::config::LogId;
use crate::log::dirs::{partition_dir, stray_segments};
use crate::log::disk::file_ops;
use crate::log::disk::names::{self, FileKind};
use crate::log::event::{AppendError, LogEvent};
use crate::log::format::epochs::Epochs;
use crate::log::shortage::Shortage;
use crate::log::state::{Compaction, Cut, Health, Log, Obsolete};
use crate::log::write::writer::SegmentWriter;
use crate::shard::Io;
use std::io;
use std::path::Path;

/// A step of emptying. Each begins with a checkpoint, and can be done again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The log is empty at its old start, and its files go.
    Remove,
    /// It is empty at the new one.
    Begin,
}

impl LogSet {
    /// Removes all batches, snapshots and epochs, durably; the log then starts and ends at `offset`, which is not negative and may
    /// lie above or below what it had (Kafka's `truncateFullyAndStartAt`). `Truncated` says when, and `StartMoved` follows if the
    /// start rose. A crash before that leaves the same, or a prefix of the old log; on a full disk, a suffix. Appends are busy
    /// meanwhile.
    ///
    /// A log that takes no appends now says why, and nothing happens, unless it only waits for space: emptying frees some.
    pub fn truncate_fully_and_start_at(&mut self, id: LogId, offset: i64) -> Result<(), AppendError> {
        assert!(offset >= 0, "a log cannot begin at {offset}");
        let log = self.log_mut(id).ok_or(AppendError::Deleted)?;
        if !matches!(log.health, Health::Short { lack, .. } if lack.shortage == Shortage::Room) {
            log.accepts()?;
        }
        (log.empty_at, log.missing_start) = (Some(offset), None);
        log.health = Health::Truncating { to: log.start, why: Cut::Asked, started: false };
        log.stop_compaction();
        self.mark_dirty(id);
        Ok(())
    }

    /// Nothing is in flight, and the journal brings nothing back: forgets everything in memory.
    pub(super) fn start_emptying(&mut self, id: LogId, log: &mut Log) {
        let Health::Truncating { started, .. } = &mut log.health else { return };
        *started = true;
        LogSet::restart_relocation(log);
        self.held -= log.tail.reset(Vec::new());
        self.unwritten -= log.writers.iter_mut().map(SegmentWriter::discard_unwritten).sum::<u64>();
        self.forget_cached(id);
        // Their old batches may lie above the new start, where a start would take them for new ones.
        if !marks::planted!("engine: recycle the files of a log that was emptied") {
            self.unlink_all(log.take_spares());
        }
        log.segments.drain(..).for_each(|segment| segment.alive.set(false));
        log.writers.clear();
        log.unsealed.1.clear();
        log.snapshots.clear();
        (log.obsolete, log.compaction) = (Obsolete::default(), Compaction::default());
        log.epochs = Epochs::default();
        log.lower_end(log.start);
        self.start_step(id, log, Step::Remove);
    }

    pub(super) fn emptying(&mut self, id: LogId, step: Step, result: io::Result<()>) {
        let Some(log) = self.log_mut(id) else { return };
        let (&Health::Truncating { to: old_start, why, .. }, Some(offset)) = (&log.health, log.empty_at) else {
            return;
        };
        let next = match (result, step) {
            (Err(error), _) if Shortage::of(&error).is_some() => step,
            (Err(error), _) => return self.fence(id, &Trouble::at_segment("empty the log", offset, error)),
            (Ok(()), Step::Remove) => {
                (log.start, log.durable, log.end, log.has_folder) = (offset, offset, offset, true);
                Step::Begin
            }
            (Ok(()), Step::Begin) => {
                (log.empty_at, log.snapshot) = (None, None);
                self.after_cut(id, why, offset);
                return self.events.extend((offset > old_start).then_some(LogEvent::StartMoved { id, start: offset }));
            }
        };
        let Some(mut log) = self.logs[id.0 as usize].take() else { return };
        self.start_step(id, &mut log, next);
        self.logs[id.0 as usize] = Some(log);
    }

    fn start_step(&self, id: LogId, log: &mut Log, step: Step) {
        let is_skipped = match step {
            Step::Remove => marks::planted!("engine: empty a log whose records are still promised"),
            Step::Begin => marks::planted!("engine: forget where an emptied log begins"),
        };
        let checkpoint = self.checkpoint_job(log.name.data_dir(), Some(log), false).filter(|_| !is_skipped);
        let (io, dir, stray) = (self.io.clone(), log.name.dir.clone(), log.aside.clone());
        let Log { uid, partition, has_folder, .. } = *log;
        self.start_on(id, log, async move {
            let done = async {
                if let Some(checkpoint) = checkpoint {
                    let written = checkpoint.run(&io).await;
                    let is_full = written.as_ref().is_err_and(|error| Shortage::of(error) == Some(Shortage::Room));
                    if is_full && step == Step::Remove && has_folder && stray.is_none() {
                        remove_all_but_newest(&io, &dir).await?;
                    }
                    written?;
                }
                // A start finds logs by their folders.
                if !has_folder {
                    partition_dir::create_partition_dir(&io, &dir, &uid, partition).await?;
                }
                if step == Step::Remove { remove_contents(&io, &dir, stray.as_deref()).await } else { Ok(()) }
            };
            let result = done.await;
            pause_if_short(&io, &result).await;
            Outcome::Emptying { step, result }
        });
    }
}

/// Makes room for the checkpoint. As in retention, segments that go oldest first need none.
async fn remove_all_but_newest(io: &Io, dir: &Path) -> io::Result<()> {
    let mut bases = names::offsets(&file_ops::list(io, dir).await?, FileKind::Segment);
    bases.pop();
    for base in bases {
        remove_segment(io, dir, base).await?;
    }
    Ok(())
}

/// Durably, so that a crash leaves no gap.
async fn remove_segment(io: &Io, dir: &Path, base: i64) -> io::Result<()> {
    for path in names::kafka_indexes(dir, base).into_iter().chain([names::index(dir, base), names::segment(dir, base)])
    {
        file_ops::unlink(io, &path).await?;
    }
    file_ops::sync_dir(io, dir).await
}

/// Removes the segments and all that speaks of them. Goes by the folder: it may still hold segments that left the log earlier.
async fn remove_contents(io: &Io, dir: &Path, stray: Option<&Path>) -> io::Result<()> {
    let entries = file_ops::list(io, dir).await?;
    for entry in &entries {
        let kind = FileKind::of(&entry.name);
        if matches!(kind, FileKind::Snapshot(_) | FileKind::KafkaEpochs) || names::is_kafka_snapshot(&entry.name) {
            file_ops::unlink(io, &dir.join(&entry.name)).await?;
        }
    }
    file_ops::sync_dir(io, dir).await?;
    for base in names::offsets(&entries, FileKind::Segment).into_iter().rev() {
        if let Some(stray) = stray {
            stray_segments::preserve_segment(io, &names::segment(dir, base), stray).await?;
        }
        remove_segment(io, dir, base).await?;
    }
    for name in [names::COMPACTED, names::GAPS] {
        file_ops::unlink(io, &dir.join(name)).await?;
    }
    file_ops::sync_dir(io, dir).await
}
