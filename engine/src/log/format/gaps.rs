//! Where a batch may lie that leaves a gap before it, and the file that tells a start of such batches. `engine/design/storage.md` has
//! the reasons; `scan` holds a segment against the same rule.

use super::index::SegmentIndex;
use crate::io::OpenMode;
use crate::log::disk::open_file::OpenFile;
use crate::log::disk::{file_ops, names};
use crate::shard::Io;
use std::io;
use std::path::Path;

/// Whether the segment of `index` may go on at `base_offset`, which is above its end.
pub(crate) fn allows_gap(index: &SegmentIndex, base_offset: i64) -> bool {
    let takes_gaps = index.begins_with_gap() || marks::planted!("engine: put a gap into any segment");
    // A torn write may turn the leading bytes of a base offset into zeros. What is left must lie below the end.
    let shows_a_tear = significant_bytes(base_offset) == significant_bytes(index.end_offset)
        || marks::planted!("engine: let a torn base offset pass for a gap");
    index.batches == 0 || (takes_gaps && shows_a_tear)
}

/// Makes `ringlog.gaps` in a log's folder, durably. One that is there may be a killed process's, and not durable yet.
pub(crate) async fn create_gaps_file(io: &Io, dir: &Path) -> io::Result<()> {
    if marks::planted!("engine: forget that a log has gaps") {
        return Ok(());
    }
    drop(OpenFile::open(io, &dir.join(names::GAPS), OpenMode::Write).await?);
    file_ops::sync_dir(io, dir).await
}

fn significant_bytes(offset: i64) -> u32 {
    (i64::BITS - offset.leading_zeros()).div_ceil(u8::BITS)
}
