//! Reads the snapshot of a log that is not open, without changing anything.

use crate::log::disk::file_ops;
use crate::log::disk::names::{self, FileKind};
use crate::log::format::envelope::{self, Kind};
use crate::log::limits::STATE_BYTES_MAX;
use crate::shard::Io;
use std::io;
use std::path::Path;

/// The offset and contents of the newest valid snapshot in `dir`.
pub async fn read_snapshot(io: &Io, dir: &Path) -> io::Result<Option<(i64, Vec<u8>)>> {
    let entries = file_ops::list(io, dir).await?;
    let mut newest = None;
    let mut snapshots = names::offsets(entries.iter().filter(|entry| !entry.is_dir), FileKind::Snapshot);
    while newest.is_none()
        && let Some(upto) = snapshots.pop()
    {
        let file = file_ops::read_whole(io, &names::snapshot(dir, upto), STATE_BYTES_MAX).await?;
        let state = envelope::decode(Kind::Snapshot, &file).ok().and_then(|payload| payload.split_first_chunk::<8>());
        newest = state.filter(|(at, _)| i64::from_le_bytes(**at) == upto).map(|(_, state)| (upto, state.to_vec()));
    }
    Ok(newest)
}
