//! The tasks of a compaction pass. Each owns the [`Pass`] while it runs, and returns it in a [`Step`].

use super::pass::{CleanError, CleanedGroup, Pass};
use super::swap;
use crate::log::device::KeyMemoryTicket;
use crate::log::disk::file_ops;
use crate::log::disk::names::{self, FileKind};
use crate::log::format::cleaner_checkpoint::CleanerCheckpoint;
use crate::log::format::index::SegmentIndex;
use crate::log::limits::SHORTAGE_RETRY_MS;
use crate::shard::Io;
use std::io;
use std::path::{Path, PathBuf};

/// How far a pass has come.
pub(crate) enum Step {
    /// The offset map is built, or a group needed no change. The next group can be cleaned.
    Ready(Box<Pass>),
    /// A group is written to a `.cleaned` file.
    Cleaned(Box<Pass>, Box<CleanedGroup>),
    /// That file is durably renamed to `.swap`, so recovery would complete the swap.
    Committed(Box<Pass>, Box<CleanedGroup>),
    /// The group's old files are deleted, and the new segment has its final name.
    Renamed { pass: Box<Pass>, base: i64, has_index_file: bool },
    /// The new first dirty offset is durable.
    Finished(Box<Pass>),
    /// The pass ends with the log intact, and is retried later.
    Failed(CleanError),
    /// A swap could be neither completed nor undone.
    SwapFailed { base: i64, error: io::Error },
}

/// Waits for memory, and builds the offset map.
pub(super) async fn begin(io: &Io, mut pass: Box<Pass>, ticket: KeyMemoryTicket) -> Step {
    if let Err(error) = pass.throttle.wait_for_memory(io, ticket).await {
        return Step::Failed(error);
    }
    if let Err(error) = remove_leftovers(io, &pass.dir).await {
        return Step::Failed(CleanError::Io { file: pass.dir.clone(), error });
    }
    if let Err(error) = pass.build_offset_map(io).await {
        return Step::Failed(error);
    }

    // Recovery must know where offsets may have gaps before the first one is on disk.
    if marks::injected_bug!("engine: forget where compaction leaves gaps") {
        return Step::Ready(pass);
    }
    match write_checkpoint(io, &pass.dir, pass.checkpoint).await {
        Ok(()) => Step::Ready(pass),
        Err(error) => Step::Failed(error),
    }
}

/// Removes the `.cleaned` files of earlier passes. Recovery would take a later `.swap` file for part of a segment split
/// that Kafka did not finish, and delete it although the segments that it replaces are gone.
async fn remove_leftovers(io: &Io, dir: &Path) -> io::Result<()> {
    for entry in file_ops::list(io, dir).await? {
        if let FileKind::Cleaned(_) = FileKind::of(&entry.name) {
            file_ops::unlink(io, &dir.join(entry.name)).await?;
        }
    }
    Ok(())
}

/// Cleans the next group of segments. After the last, records the new first dirty offset instead.
pub(super) async fn clean_next_group(io: &Io, mut pass: Box<Pass>) -> Step {
    if !pass.is_done() {
        return match pass.clean_group(io).await {
            Ok(Some(group)) => Step::Cleaned(pass, Box::new(group)),
            Ok(None) => Step::Ready(pass),
            Err(error) => Step::Failed(error),
        };
    }

    pass.filter.free_memory(io).await;
    match write_checkpoint(io, &pass.dir, CleanerCheckpoint { first_dirty: pass.upto, ..pass.checkpoint }).await {
        Ok(()) => Step::Finished(pass),
        Err(error) => Step::Failed(error),
    }
}

/// Deletes the `.cleaned` file of a group that is outdated.
pub(super) async fn abandon(io: &Io, pass: Box<Pass>, group: Box<CleanedGroup>) -> Step {
    // If this fails, the next pass or the next startup removes the file.
    let _ = file_ops::unlink(io, &names::cleaned(&pass.dir, group.offsets().start)).await;
    Step::Failed(CleanError::Stopped)
}

pub(super) async fn commit(io: &Io, pass: Box<Pass>, group: Box<CleanedGroup>) -> Step {
    let base = group.offsets().start;
    let Err(error) = swap::commit(io, &pass.dir, base).await else { return Step::Committed(pass, group) };

    // The rename may have happened despite the error, and recovery would then complete the swap.
    match file_ops::retry_on_shortage(io, SHORTAGE_RETRY_MS, async || swap::undo(io, &pass.dir, base).await).await {
        Ok(()) => Step::Failed(CleanError::Io { file: names::swap(&pass.dir, base), error }),
        Err(_) => Step::SwapFailed { base, error },
    }
}

/// Completes a committed swap. `others` are the base offsets of the group's segments after the first.
pub(super) async fn rename(io: &Io, pass: Box<Pass>, base: i64, others: &[i64], index: &SegmentIndex) -> Step {
    if let Err(error) = swap::finish(io, &pass.dir, base, others).await {
        return Step::SwapFailed { base, error };
    }
    let has_index_file = write_index(io, names::index(&pass.dir, base), index).await;
    Step::Renamed { pass, base, has_index_file }
}

/// Writes the index of a rewritten segment, and returns whether that succeeded. Without it, recovery scans the segment.
pub(crate) async fn write_index(io: &Io, path: PathBuf, index: &SegmentIndex) -> bool {
    let written = match index.to_file() {
        Ok(file) => file_ops::replace(io, &path, file).await,
        Err(error) => Err(error),
    };
    if let Err(error) = &written {
        tracing::warn!(file = %path.display(), %error, "index not written: the next start reads the segment");
    }
    written.is_ok()
}

async fn write_checkpoint(io: &Io, dir: &Path, checkpoint: CleanerCheckpoint) -> Result<(), CleanError> {
    checkpoint.write(io, dir).await.map_err(|error| CleanError::Io { file: dir.join(names::COMPACTED), error })
}
