//! The file operations of a move between log directories.
//!
//! | Step | After a crash, recovery |
//! |---|---|
//! | `<to>/t-0.<id>-future/` is created, and filled while appends continue | Deletes it |
//! | It is flushed, gets a *moved* marker, and is renamed to `<to>/t-0/` | Keeps `<from>/t-0/` as the log |
//! | `<from>/t-0/` is renamed to `<from>/t-0.<id>-delete/` | Keeps `<to>/t-0/` as the log |
//! | The marker is deleted | Has nothing to do |
//!
//! Nothing is appended from the moment that the last bytes are copied until the old directory is durably renamed. So
//! while both directories have the log's name, they have the same records.

use crate::io::{Op, OpenMode};
use crate::log::dirs::active_marker::ActiveMarker;
use crate::log::dirs::partition_dir;
use crate::log::disk::checkpoint_writer::CheckpointJob;
use crate::log::disk::open_file::{OpenFile, read_mode, write_mode};
use crate::log::disk::{file_ops, names};
use crate::log::format::check::{CheckProgress, SegmentCheck};
use crate::log::format::gaps;
use crate::log::format::index::SegmentIndex;
use crate::log::format::scan::read_at;
use crate::log::limits::{BLOCK_BYTES, INDEX_BYTES_MAX, STATE_BYTES_MAX};
use crate::mem::{Buf, Slice};
use crate::shard::Io;
use records::batch::layout::HEADER_LEN;
use std::io;
use std::path::{Path, PathBuf};

/// The files that identify a log and record its origin. They never change during a move.
const IDENTITY_FILES: [&str; 5] =
    [names::ORIGIN, names::ADOPTED, names::PARTITION_METADATA, names::KAFKA_EPOCHS, names::CHECKED];

/// Creates the future log's directory `to`, with the identity files. `from` is the log's directory, if it has one.
pub(super) async fn create_future_dir(
    io: &Io,
    from: Option<&Path>,
    to: &Path,
    topic_id: &[u8; 16],
    partition: i32,
) -> io::Result<()> {
    file_ops::remove_dir_all(io, to).await?;
    let Some(from) = from else { return partition_dir::create_partition_dir(io, to, topic_id, partition).await };
    file_ops::make_dir(io, to).await?;
    for name in IDENTITY_FILES {
        copy_small(io, &from.join(name), &to.join(name), STATE_BYTES_MAX).await?;
    }
    file_ops::sync_dir(io, names::parent(to)).await
}

/// Copies a small file if it exists, and flushes the copy, but not its directory.
async fn copy_small(io: &Io, from: &Path, to: &Path, max: u64) -> io::Result<()> {
    let Some(bytes) = file_ops::if_exists(file_ops::read_whole(io, from, max).await)? else { return Ok(()) };
    let file = file_ops::write_new(io, to, bytes).await?;
    file_ops::sync_data(io, &file).await
}

/// A job that copies the next batches of a segment.
pub(super) struct CopyJob {
    pub(super) from: PathBuf,
    pub(super) to: PathBuf,
    /// Its position is the end of the copy. Only batches that it has verified are copied.
    pub(super) check: SegmentCheck,
}

impl CopyJob {
    /// Copies about `bytes` of whole batches. Returns the check, advanced to their end.
    pub(super) async fn run(self, io: &Io, bytes: usize) -> io::Result<SegmentCheck> {
        let CopyJob { from, to, mut check } = self;
        let start = check.position();
        let at = start - start % BLOCK_BYTES;
        let skip = (start - at) as usize;
        let source = OpenFile::open(io, &from, read_mode(io)).await?;

        let mut wanted = HEADER_LEN;
        let buf = loop {
            let left = usize::try_from(check.left()).unwrap_or(usize::MAX);
            let len = (skip + wanted.max(bytes).min(left)).next_multiple_of(BLOCK_BYTES as usize);
            let buf = read_at(&source, at, len).await?;
            let progress = check.feed(buf.as_slice().get(skip..).unwrap_or_default());
            if let Some(damage) = check.damage() {
                return Err(invalid(format!("{}: {damage}", from.display())));
            }
            match progress {
                CheckProgress::More(needed) if check.position() == start && buf.len() < len.min(skip + needed) => {
                    let (position, end) = (check.position(), check.position() + check.left());
                    return Err(invalid(format!("{}: nothing at byte {position}, expected {end}", from.display())));
                }
                CheckProgress::More(needed) if check.position() == start => wanted = needed,
                CheckProgress::More(_) | CheckProgress::Done => break buf,
            }
        };

        let target = OpenFile::open(io, &to, write_mode(io)).await?;
        let bufs = vec![whole_blocks(buf, (check.position() - at) as usize)];
        io.call(Op::WriteV { file: target.id, at, bufs }).await.result?;
        Ok(check)
    }
}

fn invalid(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

/// The first `len` bytes, padded with zeros to whole blocks.
fn whole_blocks(mut buf: Buf, len: usize) -> Slice {
    buf.truncate(len);
    let padding = len.next_multiple_of(BLOCK_BYTES as usize) - len;
    buf.fill_zero(padding);
    buf.freeze()
}

/// Completes the copy of a sealed segment, all of which `check` has verified: compares it with the original's index,
/// and copies that.
pub(super) async fn complete_segment(
    io: &Io,
    from: &Path,
    to: &Path,
    base: i64,
    check: &SegmentCheck,
) -> io::Result<()> {
    let index = names::index(from, base);
    let known = SegmentIndex::from_file(&file_ops::read_whole(io, &index, INDEX_BYTES_MAX).await?);
    let known = known.map_err(|error| invalid(format!("{}: {error}", index.display())))?;
    if !check.agrees(&known) {
        return Err(invalid(format!("{}: its batch headers do not match the sealed index", index.display())));
    }
    trim_and_flush(io, &names::segment(to, base), check.position()).await?;
    copy_small(io, &index, &names::index(to, base), INDEX_BYTES_MAX).await
}

/// Removes the padding from a segment's copy, and flushes it.
async fn trim_and_flush(io: &Io, path: &Path, len: u64) -> io::Result<()> {
    let file = OpenFile::open(io, path, OpenMode::Write).await?;
    file_ops::set_len(io, &file, len).await?;
    if marks::injected_bug!("engine: leave a moved log unflushed in its new directory") {
        return Ok(());
    }
    file_ops::sync_data(io, &file).await
}

/// Completes a future log that has all batches, while appends are paused.
pub(super) struct FinalizeJob {
    pub(super) topic_id: [u8; 16],
    /// The log's directory.
    pub(super) from: PathBuf,
    /// The future log's directory.
    pub(super) future_dir: PathBuf,
    /// The base offsets of all segments.
    pub(super) segments: Vec<i64>,
    /// The base offset and size of each segment whose copy is not trimmed and flushed yet.
    pub(super) incomplete: Vec<(i64, u64)>,
    /// The offsets of the producer snapshots.
    pub(super) snapshots: Vec<i64>,
}

impl FinalizeJob {
    /// Afterwards, the future log durably has exactly the log's files, and the *moved* marker.
    pub(super) async fn run(self, io: &Io) -> io::Result<()> {
        for &(base, bytes) in &self.incomplete {
            trim_and_flush(io, &names::segment(&self.future_dir, base), bytes).await?;
        }
        for name in [names::COMPACTED, names::REMOTE_STATE] {
            copy_small(io, &self.from.join(name), &self.future_dir.join(name), STATE_BYTES_MAX).await?;
        }
        if has_gaps(io, &self.from).await? && !marks::injected_bug!("engine: move a log without its gaps file") {
            gaps::create_gaps_file(io, &self.future_dir).await?;
        }
        for &upto in &self.snapshots {
            let name = |dir: &Path| names::snapshot(dir, upto);
            copy_small(io, &name(&self.from), &name(&self.future_dir), STATE_BYTES_MAX).await?;
        }

        self.remove_stale_segments(io).await?;
        if let Some(&base) = self.segments.last() {
            ActiveMarker { topic_id: self.topic_id, base }.place(io, &self.future_dir, None).await;
        }
        let marker = self.future_dir.join(names::MOVED);
        drop(OpenFile::open(io, &marker, OpenMode::Write).await?);
        file_ops::sync_dir(io, &self.future_dir).await
    }

    /// Deletes the copies of segments that retention or compaction has removed meanwhile.
    async fn remove_stale_segments(&self, io: &Io) -> io::Result<()> {
        for entry in file_ops::list(io, &self.future_dir).await? {
            let base = match names::FileKind::of(&entry.name) {
                names::FileKind::Segment(base) | names::FileKind::Index(base) => base,
                _ => continue,
            };
            if !self.segments.contains(&base) {
                file_ops::unlink(io, &self.future_dir.join(entry.name)).await?;
            }
        }
        Ok(())
    }
}

async fn has_gaps(io: &Io, dir: &Path) -> io::Result<bool> {
    Ok(file_ops::if_exists(OpenFile::open(io, &dir.join(names::GAPS), OpenMode::Read).await)?.is_some())
}

/// Replaces the log by its future log.
pub(super) struct SwitchJob {
    /// A checkpoint of the destination that includes the log.
    pub(super) checkpoint: CheckpointJob,
    /// The log's directory.
    pub(super) from: PathBuf,
    /// The `-delete` name of the log's old directory.
    pub(super) deleted: PathBuf,
    /// The future log's directory.
    pub(super) future_dir: PathBuf,
    /// Its name after the switch.
    pub(super) to: PathBuf,
    /// The log's spare files in its old log directory.
    pub(super) spares: Vec<PathBuf>,
}

/// Why a switch has failed.
#[derive(Debug)]
pub(crate) enum SwitchError {
    /// The log is still in its old directory.
    Undone {
        error: io::Error,
        /// The copy still has the log's name too. Recovery recognizes it by its marker.
        leaves_duplicate: bool,
    },
    /// It is unknown which directory has the log's name on disk.
    Unknown(io::Error),
}

impl SwitchJob {
    pub(super) async fn run(self, io: &Io) -> Result<(), SwitchError> {
        let SwitchJob { checkpoint, from, deleted, future_dir, to, spares } = self;
        // This comes first, because checkpoints must be written in the order in which they were captured. Without it,
        // recovery would mistake the copy for a log that another broker wrote.
        checkpoint.run(io).await.map_err(undone)?;
        // An earlier move away from this log directory may have left a directory of that name.
        file_ops::remove_dir_all(io, &deleted).await.map_err(undone)?;
        file_ops::rename(io, &future_dir, &to).await.map_err(undone)?;
        if let Err(error) = file_ops::sync_dir_with_retry(io, names::parent(&to)).await {
            return Err(undo(io, &to, &future_dir, error).await);
        }

        match file_ops::rename(io, &from, &deleted).await {
            // The log was never written to, and has no directory.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(undo(io, &to, &future_dir, error).await),
            Ok(()) => file_ops::sync_dir_with_retry(io, names::parent(&from)).await.map_err(SwitchError::Unknown)?,
        }

        file_ops::unlink(io, &to.join(names::MOVED)).await.map_err(SwitchError::Unknown)?;
        file_ops::sync_dir_with_retry(io, &to).await.map_err(SwitchError::Unknown)?;
        for spare in &spares {
            // If this fails, the next startup removes the file.
            let _ = file_ops::unlink(io, spare).await;
        }
        Ok(())
    }
}

fn undone(error: io::Error) -> SwitchError {
    SwitchError::Undone { error, leaves_duplicate: false }
}

/// Gives the copy its `-future` name back. If that fails, recovery recognizes it by its marker.
async fn undo(io: &Io, to: &Path, future_dir: &Path, error: io::Error) -> SwitchError {
    let leaves_duplicate = rename_durably(io, to, future_dir).await.is_err();
    SwitchError::Undone { error, leaves_duplicate }
}

/// Renames a directory within its log directory.
async fn rename_durably(io: &Io, from: &Path, to: &Path) -> io::Result<()> {
    file_ops::rename(io, from, to).await?;
    file_ops::sync_dir_with_retry(io, names::parent(to)).await
}

/// Whether `dir` is the copy of an unfinished move. If the log has another directory too, that one is the log.
pub(crate) async fn is_moved_copy(io: &Io, dir: &Path) -> io::Result<bool> {
    Ok(file_ops::list(io, dir).await?.iter().any(|entry| entry.name == names::MOVED))
}

/// Removes the copy of an unfinished move. It is renamed first, so that a crash leaves nothing that looks like a log.
pub(crate) async fn remove_copy(io: &Io, dir: &Path, topic_id: &[u8; 16]) -> io::Result<()> {
    let deleted = names::deleted_dir(dir, topic_id);
    rename_durably(io, dir, &deleted).await?;
    file_ops::remove_dir_all(io, &deleted).await
}
