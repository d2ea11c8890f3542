//! The marker files that record new segments of replicated logs until a checkpoint covers them, so that recovery
//! notices the loss of such a segment.

use crate::io::OpenMode;
use crate::log::disk::open_file::OpenFile;
use crate::log::disk::{file_ops, names};
use crate::shard::Io;
use std::path::{Path, PathBuf};

const PREFIX: &str = "new-segment-";

/// The path of the marker for the segment with the base offset `base`.
pub(crate) fn path(log_dir: &Path, topic_id: [u8; 16], partition: i32, base: i64) -> PathBuf {
    names::private(log_dir).join(format!("{PREFIX}{}-{partition}-{base}", names::hex(&topic_id)))
}

/// Creates a marker durably. The segment is safe without it, so a failure does not fail the append.
pub(crate) async fn create(io: &Io, marker: Option<&Path>) {
    let Some(path) = marker else { return };
    let created = match OpenFile::open(io, path, OpenMode::Write).await.map(drop) {
        Ok(()) => file_ops::sync_dir(io, names::parent(path)).await,
        failed => failed,
    };
    if let Err(error) = created {
        tracing::debug!(file = %path.display(), %error, "a new segment has no marker");
    }
}

/// The topic id, partition and base offset in a marker's name.
pub(crate) fn parse(name: &str) -> Option<([u8; 16], i32, i64)> {
    let mut parts = name.strip_prefix(PREFIX)?.split('-');
    let topic_id = u128::from_str_radix(parts.next()?, 16).ok()?.to_be_bytes();
    Some((topic_id, parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}
