//! Putting a cleaned file in the place of the segments that it was made of, with Kafka's names for the steps:
//!
//! ```text
//!   <base>.log.cleaned   written, flushed          a crash: removed, nothing happened
//!   <base>.log.swap      renamed, durably          a crash: the rest is done by the next start
//!                        indexes and segments in its range removed, durably
//!   <base>.log           renamed, durably
//! ```
//! The last batch of the file says where its range ends. An index goes before its segment: it would vouch for bytes that are
//! not there any more. So would Kafka's, if the folder went back to it.

use crate::log::disk::{file_ops, names};
use crate::shard::Io;
use std::io;
use std::path::Path;

/// The point of no return.
pub(crate) async fn commit(io: &Io, dir: &Path, base: i64) -> io::Result<()> {
    if marks::planted!("engine: remove what compaction read before its swap is durable") {
        return Ok(());
    }
    file_ops::rename(io, &names::cleaned(dir, base), &names::swap(dir, base)).await?;
    file_ops::sync_dir(io, dir).await
}

/// Takes back what [`commit`] began.
pub(crate) async fn undo(io: &Io, dir: &Path, base: i64) -> io::Result<()> {
    file_ops::unlink(io, &names::cleaned(dir, base)).await?;
    file_ops::unlink(io, &names::swap(dir, base)).await?;
    file_ops::sync_dir(io, dir).await
}

/// The rest, which can be repeated: `others` are the segments in its range but for the first.
pub(crate) async fn finish(io: &Io, dir: &Path, base: i64, others: &[i64]) -> io::Result<()> {
    for &of in [base].iter().chain(others) {
        file_ops::unlink(io, &names::index(dir, of)).await?;
        for path in names::kafka_indexes(dir, of) {
            file_ops::unlink(io, &path).await?;
        }
    }
    for &other in others {
        file_ops::unlink(io, &names::segment(dir, other)).await?;
    }
    file_ops::sync_dir_with_retry(io, dir).await?;
    if marks::planted!("engine: remove what compaction read before its swap is durable") {
        file_ops::rename(io, &names::cleaned(dir, base), &names::swap(dir, base)).await?;
    }
    file_ops::rename(io, &names::swap(dir, base), &names::segment(dir, base)).await?;
    file_ops::sync_dir_with_retry(io, dir).await
}
