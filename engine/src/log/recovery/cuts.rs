//! What a crash left of a truncation, beside the segments: these are a prefix of the log at every step, and the table deals with them.

use super::RecoverHints;
use crate::log::compact::mark::Mark;
use crate::log::tasks;
use crate::shard::Io;
use std::io;
use std::path::Path;

/// Makes it safe to append to a log that was found to end at `end`. Returns the mark of its compaction from now on.
pub(super) async fn settle(
    io: &Io,
    dir: &Path,
    hints: &RecoverHints,
    mark: Option<Mark>,
    end: i64,
) -> io::Result<Option<Mark>> {
    // A replay of the journal would pass over what is appended below the mark.
    if let Some(mark) = mark.filter(|mark| mark.gaps_below > end) {
        let lowered = Mark { gaps_below: end, first_dirty: mark.first_dirty.min(end) };
        return lowered.write(io, dir).await.map(|()| Some(lowered));
    }
    // A killed process may have removed or replaced files that a power cut would still bring back.
    let may_be_cut = hints.recovery_point.is_some_and(|promised| promised < end)
        || hints.promises_nothing()
        || mark.is_some_and(|mark| mark.gaps_below == end);
    if may_be_cut && !hints.clean {
        tasks::sync_dir(io, dir).await?;
    }
    Ok(mark)
}
