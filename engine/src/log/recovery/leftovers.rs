//! What a crash left half done in a log's folder, beside what the table decides of segments: names that are not durable, and a mark
//! that a truncation had yet to lower.

use crate::log::dirs::recover_hints::RecoverHints;
use crate::log::disk::file_ops;
use crate::log::format::cleaner_checkpoint::CleanerCheckpoint;
use crate::shard::Io;
use std::io;
use std::ops::Range;
use std::path::Path;

/// Makes it safe to append to a log whose last segment has the offsets `last`. Returns the mark of its compaction from now on.
pub(crate) async fn settle(
    io: &Io,
    dir: &Path,
    hints: &RecoverHints,
    mark: Option<CleanerCheckpoint>,
    last: Range<i64>,
) -> io::Result<Option<CleanerCheckpoint>> {
    let end = last.end;
    // A replay of the journal would pass over what is appended below the mark.
    if let Some(mark) = mark.filter(|mark| mark.gaps_below > end) {
        let lowered = CleanerCheckpoint { gaps_below: end, first_dirty: mark.first_dirty.min(end) };
        return lowered.write(io, dir).await.map(|()| Some(lowered));
    }
    // A killed process may have made, removed or replaced files, which a power cut would still undo.
    let was_idle = hints.recovery_point == Some(end)
        && !last.is_empty()
        && !hints.covers_no_batch()
        && mark.is_none_or(|mark| mark.gaps_below < end);
    if !hints.clean && !was_idle && !marks::planted!("engine: rely on the names that a killed process left") {
        file_ops::sync_dir(io, dir).await?;
    }
    Ok(mark)
}
