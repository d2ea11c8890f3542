//! Replaces a group of segments by their cleaned file, with Kafka's file names for the steps.
//!
//! | Step | After a crash, recovery |
//! |---|---|
//! | `<base>.log.cleaned` is written and flushed | Deletes it |
//! | It is durably renamed to `<base>.log.swap` | Takes the remaining steps |
//! | The indexes and segments in its range are durably deleted | Takes the remaining step |
//! | It is durably renamed to `<base>.log` | Has nothing to do |
//!
//! The file's last batch shows where its range ends. Indexes are deleted first, because they describe bytes that are
//! about to change. That includes Kafka's indexes, in case the directory is handed back to Kafka.

use crate::log::disk::{file_ops, names};
use crate::shard::Io;
use std::io;
use std::path::Path;

/// Once this has succeeded, recovery would complete the swap.
pub(crate) async fn commit(io: &Io, dir: &Path, base: i64) -> io::Result<()> {
    if marks::injected_bug!("engine: remove what compaction read before its swap is durable") {
        return Ok(());
    }
    file_ops::rename(io, &names::cleaned(dir, base), &names::swap(dir, base)).await?;
    file_ops::sync_dir(io, dir).await
}

/// Undoes a [`commit`] that has failed.
pub(crate) async fn undo(io: &Io, dir: &Path, base: i64) -> io::Result<()> {
    file_ops::unlink(io, &names::cleaned(dir, base)).await?;
    file_ops::unlink(io, &names::swap(dir, base)).await?;
    file_ops::sync_dir(io, dir).await
}

/// Completes a committed swap, and can be repeated. `others` are the base offsets of the replaced segments after the
/// first.
pub(crate) async fn finish(io: &Io, dir: &Path, base: i64, others: &[i64]) -> io::Result<()> {
    for &segment in [base].iter().chain(others) {
        file_ops::unlink(io, &names::index(dir, segment)).await?;
        for path in names::kafka_indexes(dir, segment) {
            file_ops::unlink(io, &path).await?;
        }
    }
    for &other in others {
        file_ops::unlink(io, &names::segment(dir, other)).await?;
    }
    file_ops::sync_dir_with_retry(io, dir).await?;
    if marks::injected_bug!("engine: remove what compaction read before its swap is durable") {
        file_ops::rename(io, &names::cleaned(dir, base), &names::swap(dir, base)).await?;
    }
    file_ops::rename(io, &names::swap(dir, base), &names::segment(dir, base)).await?;
    file_ops::sync_dir_with_retry(io, dir).await
}
