//! Removes the files of a log's segments below its log start offset: it recycles a few, and gives the others Kafka's
//! `.deleted` suffix.
//!
//! A checkpoint with the new log start offset is made durable first. Recovery then knows that any segment left below it
//! is obsolete, whichever removals a crash has undone.

use crate::io::Op;
use crate::log::disk::checkpoint_writer::SharedCheckpoint;
use crate::log::disk::{file_ops, names};
use crate::log::shortage::Shortage;
use crate::log::state::{Log, ObsoleteSegment};
use crate::shard::Io;
use std::io;
use std::path::PathBuf;

/// A file is recycled only if the free space is this many times its size, because space for records comes first.
const RECYCLE_FREE_SPACE_FACTOR: u64 = 16;

/// The removal of one log's obsolete segments.
pub(crate) struct SegmentRemoval {
    dir: PathBuf,
    log_dir: PathBuf,
    /// Oldest first.
    segments: Vec<ObsoleteSegment>,
    /// The segment after them has no file yet, so afterwards only a checkpoint records the log end offset.
    leaves_no_file: bool,
    /// One path for each file that may be recycled.
    recycle_paths: Vec<PathBuf>,
    checkpoint: SharedCheckpoint,
}

/// The result of a [`SegmentRemoval`].
#[derive(Default)]
pub(crate) struct Removed {
    pub(crate) recycled: Vec<PathBuf>,
    /// The segments that still have their files, because of a resource shortage.
    pub(crate) remaining: Vec<ObsoleteSegment>,
    /// The log directory's reserve file was deleted to free space. The retry must run before another program uses that
    /// space.
    pub(crate) has_released_reserve: bool,
}

impl SegmentRemoval {
    /// Takes over the log's obsolete segments. `checkpoint` must have the log's current log start offset.
    pub(crate) fn begin(log: &mut Log, recycle_paths: Vec<PathBuf>, checkpoint: SharedCheckpoint) -> Self {
        let obsolete = &mut log.retention.obsolete;
        assert!(obsolete.removal_recycles.replace(recycle_paths.len()).is_none(), "a log has one removal at a time");
        let segments = std::mem::take(&mut obsolete.segments);

        let first_base = log.segments.front().map(|segment| segment.base);
        SegmentRemoval {
            dir: log.name.dir.clone(),
            log_dir: log.name.data_dir().to_owned(),
            segments,
            leaves_no_file: log.writers.iter().any(|writer| Some(writer.base) == first_base && !writer.is_created()),
            recycle_paths,
            checkpoint,
        }
    }

    /// Removes the segments. Also returns the `.deleted` files, which are to be unlinked after `file.delete.delay.ms`.
    pub(crate) async fn run(&self, io: &Io) -> (Removed, Vec<PathBuf>) {
        let (mut removed, mut deleted) = (Removed::default(), Vec::new());
        let checkpointed = self.checkpoint.run(io).await;

        // The disk may be too full even for a checkpoint. None is needed if the segments are removed oldest first, with
        // a directory sync after each.
        let syncs_each = checkpointed.as_ref().is_err_and(|error| Shortage::of(error) == Some(Shortage::DiskSpace));
        if let Err(error) = checkpointed
            && !syncs_each
        {
            self.postpone(&self.segments, &error, &mut removed);
            return (removed, deleted);
        }

        let mut recycle_paths = if self.has_space_to_recycle(io).await { self.recycle_paths.iter() } else { [].iter() };
        for (at, segment) in self.segments.iter().enumerate() {
            if syncs_each && self.leaves_no_file && at + 1 == self.segments.len() {
                // The last file must stay until a checkpoint records the log end offset. Delete the reserve file, so
                // that the retry has space for that checkpoint.
                removed.has_released_reserve =
                    io.call(Op::Unlink { path: names::reserve(&self.log_dir) }).await.result.is_ok()
                        && file_ops::sync_dir(io, &names::private(&self.log_dir)).await.is_ok();
                removed.remaining.push(*segment);
                break;
            }

            let recycle_to = if segment.recyclable_bytes > 0 { recycle_paths.next() } else { None };
            match (self.remove_segment(io, segment.base, recycle_to, syncs_each).await, recycle_to) {
                (Ok(is_recycled), Some(path)) => removed.recycled.extend(is_recycled.then(|| path.clone())),
                (Ok(_), None) => deleted.push(names::deleted(&names::segment(&self.dir, segment.base))),
                (Err(error), _) => {
                    self.postpone(&self.segments[at..], &error, &mut removed);
                    break;
                }
            }
        }
        (removed, deleted)
    }

    /// Returns whether the file was recycled.
    async fn remove_segment(&self, io: &Io, base: i64, recycle_to: Option<&PathBuf>, syncs: bool) -> io::Result<bool> {
        // The index is removed first, so that a crash never leaves it without its segment.
        let segment = names::segment(&self.dir, base);
        file_ops::unlink(io, &names::index(&self.dir, base)).await?;
        if let Some(path) = recycle_to {
            file_ops::create_private_dirs(io, &self.log_dir).await?;
            return file_ops::recycle(io, &segment, path).await;
        }

        // The file is missing if an earlier attempt got this far.
        file_ops::if_exists(file_ops::rename(io, &segment, &names::deleted(&segment)).await)?;
        if syncs {
            file_ops::sync_dir(io, &self.dir).await?;
        }
        Ok(false)
    }

    async fn has_space_to_recycle(&self, io: &Io) -> bool {
        if self.recycle_paths.is_empty() {
            return false;
        }
        let largest = self.segments.iter().map(|segment| segment.recyclable_bytes).max().unwrap_or(0);
        file_ops::free_bytes(io, &self.log_dir).await.is_ok_and(|free| free / RECYCLE_FREE_SPACE_FACTOR >= largest)
    }

    /// Postpones the removal of `segments`: until a retry after a resource shortage, and until the next startup after
    /// any other error.
    fn postpone(&self, segments: &[ObsoleteSegment], error: &io::Error, removed: &mut Removed) {
        let log = self.dir.display();
        if Shortage::of(error).is_some() {
            tracing::debug!(%log, %error, "removed segments stay on disk for now");
            removed.remaining = segments.to_vec();
        } else {
            tracing::warn!(%log, count = segments.len(), %error, "removed segments stay on disk until the next start");
        }
    }
}
