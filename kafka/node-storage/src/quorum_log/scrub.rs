//! Rereads the metadata log in the background. Otherwise only a start would find corruption, when the copy in memory is gone.
//!
//! A pass runs beside the log's writes, so it only yields suspects. [`QuorumLog::confirm_corruption`] reads those again while the log
//! is idle. A corrupt file is then replaced like a [lost](super::lost_files) one.

use super::read::check_snapshot;
use super::segment::{Segment, has_valid_epochs};
use super::{QuorumLog, id_of};
use crate::metadata_log;
use broker::metadata::snapshot::SnapshotId;
use engine::io::{Op, OpenMode};
use engine::mem::Buf;
use engine::shard::Io;
use std::io;
use std::path::Path;

const READ_BYTES: usize = 256 << 10;

/// The names of the segments and snapshots in `dir` that seem corrupt.
pub async fn scrub(io: &Io, dir: &Path, bytes_per_s: u64) -> Vec<String> {
    let mut suspects = Vec::new();
    for entry in metadata_log::list(io, dir).await.unwrap_or_default() {
        if corruption(io, dir, &entry.name, entry.len, bytes_per_s).await.is_some() {
            suspects.push(entry.name);
        }
    }
    suspects
}

impl QuorumLog {
    /// Reports a suspect of [`scrub`] if it is corrupt. [`QuorumLog::leave_lost_files`] then replaces it.
    pub async fn confirm_corruption(&mut self, name: String) {
        let segment = self.segments.iter_mut().find(|it| metadata_log::segment_name(it.base) == name);
        let written = segment.as_ref().map_or(0, |it| it.size_bytes);
        let Some(what) = corruption(&self.io, &self.dir, &name, written, u64::MAX).await else { return };
        let path = self.dir.join(&name);

        // A private log keeps older files only as a fallback.
        if let Some(segment) = segment {
            segment.is_lost = true;
        } else if let Some(id) = SnapshotId::of_file(&name).filter(|id| self.snapshots.contains(id)) {
            self.corrupt_snapshots.insert(id);
        } else {
            return tracing::error!("{}: {what}. A newer snapshot covers this file. Check the disk", path.display());
        }
        self.has_lost_files = true;
        tracing::error!("{}: {what}. The metadata log is restored from memory. Check the disk", path.display());
    }
}

/// Beyond `written` bytes, a segment may have the zeros that release 19c43844 preallocated.
async fn corruption(io: &Io, dir: &Path, name: &str, written: u64, bytes_per_s: u64) -> Option<String> {
    let snapshot = SnapshotId::of_file(name);
    let base = metadata_log::segment_base(name).or(snapshot.map(|id| id.end_offset))?;
    let bytes = match read(io, &dir.join(name), bytes_per_s).await {
        Ok(bytes) => bytes,
        Err(error) => return (error.raw_os_error() == Some(libc::EIO)).then(|| error.to_string()),
    };
    if let Some(id) = snapshot {
        return check_snapshot(id_of(&id), &bytes).err().map(|error| format!("corrupt snapshot: {error}"));
    }

    let valid = Segment::new(base).note(&bytes);
    if (valid as u64) < written || bytes[valid..].iter().any(|byte| *byte != 0) {
        return Some(format!("the batch at byte {valid} is corrupt"));
    }
    (!has_valid_epochs(&bytes[..valid])).then(|| "a batch has a corrupt leader epoch".to_owned())
}

/// Bypasses the page cache, which would hide what the device holds.
async fn read(io: &Io, path: &Path, bytes_per_s: u64) -> io::Result<Vec<u8>> {
    let mode = if io.caps().direct { OpenMode::ReadDirect } else { OpenMode::Read };
    let (file, mut bytes) = (super::open(io, path.to_owned(), mode).await?, Vec::new());
    loop {
        let done = io.call(Op::Read { file, at: bytes.len() as u64, buf: Buf::with_capacity(READ_BYTES) }).await;
        let Op::Read { buf, .. } = done.op else { unreachable!("a completion returns its op") };
        bytes.extend_from_slice(buf.as_slice());
        io.sleep_until(io.now().plus_millis(buf.len() as u64 * 1000 / bytes_per_s.max(1))).await;

        if done.result.is_err() || buf.len() < READ_BYTES {
            io.detach(Op::Close { file });
            return done.result.map(|_| bytes);
        }
    }
}
