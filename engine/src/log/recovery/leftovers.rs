//! Finishes what a crash has interrupted in a partition directory, apart from its segments: directory changes that are
//! not durable, and a cleaner checkpoint that a truncation had yet to lower.

use crate::log::dirs::recover_hints::RecoverHints;
use crate::log::disk::file_ops;
use crate::log::format::cleaner_checkpoint::CleanerCheckpoint;
use crate::shard::Io;
use std::io;
use std::ops::Range;
use std::path::Path;

/// Makes it safe to append to a log whose last segment has the offsets `last`. Returns its cleaner checkpoint, lowered
/// if necessary.
pub(crate) async fn finish(
    io: &Io,
    dir: &Path,
    hints: &RecoverHints,
    checkpoint: Option<CleanerCheckpoint>,
    last: Range<i64>,
) -> io::Result<Option<CleanerCheckpoint>> {
    let end = last.end;
    // Journal replay would skip records that are appended below `gaps_below`.
    if let Some(checkpoint) = checkpoint.filter(|checkpoint| checkpoint.gaps_below > end) {
        let lowered = CleanerCheckpoint { gaps_below: end, first_dirty: checkpoint.first_dirty.min(end) };
        return lowered.write(io, dir).await.map(|()| Some(lowered));
    }

    // A killed process may have created, removed or replaced files, which a power failure could still undo.
    let was_idle = hints.recovery_point == Some(end)
        && !last.is_empty()
        && !hints.covers_no_batch()
        && checkpoint.is_none_or(|checkpoint| checkpoint.gaps_below < end);
    if !hints.clean && !was_idle && !marks::injected_bug!("engine: skip the directory sync after a kill") {
        file_ops::sync_dir(io, dir).await?;
    }
    Ok(checkpoint)
}
