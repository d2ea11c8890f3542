//! Offset gaps on a follower: a batch that is fetched from a compacted log may start above the log end offset. This
//! module has the rules for appending it, and creates the `ringlog.gaps` file that makes recovery expect such gaps.
//! `engine/design/storage.md` has the reasons, and `scan` checks the same rules.

use super::index::SegmentIndex;
use crate::io::OpenMode;
use crate::log::disk::open_file::OpenFile;
use crate::log::disk::{file_ops, names};
use crate::shard::Io;
use std::io;
use std::path::Path;

/// Whether the segment of `index` may continue at `base_offset`, which is above its end offset. If not, it has to be
/// rolled.
pub(crate) fn allows_gap(index: &SegmentIndex, base_offset: i64) -> bool {
    let takes_gaps = index.begins_with_gap() || marks::injected_bug!("engine: write a gap into any segment");
    // A torn write may zero the leading bytes of a base offset. The result must be below the end offset, so that it
    // cannot pass for a gap.
    let is_torn_write_detectable = significant_bytes(base_offset) == significant_bytes(index.end_offset)
        || marks::injected_bug!("engine: treat a torn base offset as a gap");
    index.batches == 0 || (takes_gaps && is_torn_write_detectable)
}

/// Durably creates `ringlog.gaps` in a partition directory. An existing one is flushed too, because a killed process
/// may have left it.
pub(crate) async fn create_gaps_file(io: &Io, dir: &Path) -> io::Result<()> {
    if marks::injected_bug!("engine: forget that a log has gaps") {
        return Ok(());
    }
    drop(OpenFile::open(io, &dir.join(names::GAPS), OpenMode::Write).await?);
    file_ops::sync_dir(io, dir).await
}

fn significant_bytes(offset: i64) -> u32 {
    (i64::BITS - offset.leading_zeros()).div_ceil(u8::BITS)
}
