//! Copying a log's files into another data folder, and the switch to the copy: each a sequence of file operations that owns nothing
//! of the set. When which is due is `set/relocate.rs`.
//!
//! ```text
//!   <to>/t-0.<id>-future/    made, filled while appends go on           a crash: removed at the start, and begun again
//!   <to>/t-0/  marked        everything durable, then renamed           a crash: t-0 in the old folder is the log
//!   <from>/t-0.<id>-delete/  renamed                                    a crash: the copy is the log
//!   <to>/t-0/  unmarked
//! ```
//! Nothing is appended from the moment the last bytes are copied until the log's old folder has its deleted name, durably. So as
//! long as both folders have the log's name they hold the same.

use crate::io::{Op, OpenMode};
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

/// Small files that say whose log it is, and what another broker knew of it.
const SMALL_FILES: [&str; 5] =
    [names::ORIGIN, names::ADOPTED, names::PARTITION_METADATA, names::KAFKA_EPOCHS, names::CHECKED];
/// As [`SMALL_FILES`], but it may change until the log stands still.
const CHANGING: &str = names::COMPACTED;

/// Makes an empty folder for the copy, with the files that say whose log it is. `from` is the log's folder, if it has one.
pub(crate) async fn begin(io: &Io, from: Option<&Path>, to: &Path, uid: &[u8; 16], partition: i32) -> io::Result<()> {
    file_ops::remove_dir_all(io, to).await?;
    let Some(from) = from else { return partition_dir::create_partition_dir(io, to, uid, partition).await };
    file_ops::make_dir(io, to).await?;
    for name in SMALL_FILES {
        copy_small(io, &from.join(name), &to.join(name), STATE_BYTES_MAX).await?;
    }
    file_ops::sync_dir(io, names::parent(to)).await
}

/// Copies a small file durably, but for its name; one that is not there is fine.
async fn copy_small(io: &Io, from: &Path, to: &Path, max: u64) -> io::Result<()> {
    let Some(bytes) = file_ops::if_exists(file_ops::read_whole(io, from, max).await)? else { return Ok(()) };
    let file = file_ops::write_new(io, to, bytes).await?;
    file_ops::sync_data(io, &file).await
}

/// Some of a segment, to be copied.
pub(crate) struct CopyJob {
    pub(crate) from: PathBuf,
    pub(crate) to: PathBuf,
    /// Stands at the end of what the copy has, and knows how far it may go. Only what it has passed is copied.
    pub(crate) check: SegmentCheck,
}

impl CopyJob {
    /// Copies whole batches, about `bytes`, each of them verified. Returns the check where they end.
    pub(crate) async fn run(self, io: &Io, bytes: usize) -> io::Result<SegmentCheck> {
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
            let fed = check.feed(buf.as_slice().get(skip..).unwrap_or_default());
            if let Some(damage) = check.damage() {
                return Err(invalid(format!("{}: {damage}", from.display())));
            }
            match fed {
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

/// The first `len` bytes, and zeros up to the end of their block.
fn whole_blocks(mut buf: Buf, len: usize) -> Slice {
    buf.truncate(len);
    let padding = len.next_multiple_of(BLOCK_BYTES as usize) - len;
    buf.fill_zero(padding);
    buf.freeze()
}

/// Completes the copy of a sealed segment: `check` has passed all of it, and the index of the original agrees.
pub(crate) async fn finish_segment(io: &Io, from: &Path, to: &Path, base: i64, check: &SegmentCheck) -> io::Result<()> {
    let index = names::index(from, base);
    let known = SegmentIndex::from_file(&file_ops::read_whole(io, &index, INDEX_BYTES_MAX).await?);
    let known = known.map_err(|error| invalid(format!("{}: {error}", index.display())))?;
    if !check.agrees(&known) {
        return Err(invalid(format!("{}: its batch headers do not match the sealed index", index.display())));
    }
    cut(io, &names::segment(to, base), check.position()).await?;
    copy_small(io, &index, &names::index(to, base), INDEX_BYTES_MAX).await
}

/// Takes the padding off a segment's copy and makes the rest durable.
async fn cut(io: &Io, path: &Path, len: u64) -> io::Result<()> {
    let file = OpenFile::open(io, path, OpenMode::Write).await?;
    file_ops::set_len(io, &file, len).await?;
    if marks::planted!("engine: leave a moved log unflushed in its new folder") {
        return Ok(());
    }
    file_ops::sync_data(io, &file).await
}

/// The last things to do for a copy that has all batches of its log, which stands still.
pub(crate) struct ReadyJob {
    /// The log's folder.
    pub(crate) from: PathBuf,
    /// The copy's folder.
    pub(crate) future: PathBuf,
    /// Base offsets of all segments.
    pub(crate) segments: Vec<i64>,
    /// Those among them that are not sealed, and their bytes.
    pub(crate) open: Vec<(i64, u64)>,
    /// Offsets of the snapshots.
    pub(crate) snapshots: Vec<i64>,
}

impl ReadyJob {
    /// Everything of the log is in the copy afterwards, durably, and nothing else; and it is marked as one.
    pub(crate) async fn run(self, io: &Io) -> io::Result<()> {
        for &(base, bytes) in &self.open {
            cut(io, &names::segment(&self.future, base), bytes).await?;
        }
        copy_small(io, &self.from.join(CHANGING), &self.future.join(CHANGING), STATE_BYTES_MAX).await?;
        if has_gaps(io, &self.from).await? && !marks::planted!("engine: move a log without the word of its gaps") {
            gaps::create_gaps_file(io, &self.future).await?;
        }
        for &upto in &self.snapshots {
            let name = |dir: &Path| names::snapshot(dir, upto);
            copy_small(io, &name(&self.from), &name(&self.future), STATE_BYTES_MAX).await?;
        }
        self.remove_strangers(io).await?;
        let mark = self.future.join(names::MOVED);
        drop(OpenFile::open(io, &mark, OpenMode::Write).await?);
        file_ops::sync_dir(io, &self.future).await
    }

    /// Copies of segments that left the log meanwhile.
    async fn remove_strangers(&self, io: &Io) -> io::Result<()> {
        for entry in file_ops::list(io, &self.future).await? {
            let base = match names::FileKind::of(&entry.name) {
                names::FileKind::Segment(base) | names::FileKind::Index(base) => base,
                _ => continue,
            };
            if !self.segments.contains(&base) {
                file_ops::unlink(io, &self.future.join(entry.name)).await?;
            }
        }
        Ok(())
    }
}

async fn has_gaps(io: &Io, dir: &Path) -> io::Result<bool> {
    Ok(file_ops::if_exists(OpenFile::open(io, &dir.join(names::GAPS), OpenMode::Read).await)?.is_some())
}

/// The copy takes the log's place.
pub(crate) struct SwitchJob {
    /// What is promised of the log in its new folder; durable before the log is there.
    pub(crate) checkpoint: CheckpointJob,
    /// The log's folder.
    pub(crate) from: PathBuf,
    /// What its old folder is called afterwards.
    pub(crate) deleted: PathBuf,
    /// The copy's folder.
    pub(crate) future: PathBuf,
    /// What it is called afterwards.
    pub(crate) to: PathBuf,
    /// Ready-made files of the log in its old data folder.
    pub(crate) spares: Vec<PathBuf>,
}

/// Why a move did not end well.
#[derive(Debug)]
pub(crate) enum SwitchError {
    /// The log is where it was.
    Undone {
        error: io::Error,
        /// The copy kept the log's name, too; its mark tells a start that it is one.
        leaves_copy: bool,
    },
    /// Nobody can say which folder has the log's name on the device: a start finds out.
    Unknown(io::Error),
}

impl SwitchJob {
    pub(crate) async fn run(self, io: &Io) -> Result<(), SwitchError> {
        let SwitchJob { checkpoint, from, deleted, future, to, spares } = self;
        // At once: checkpoints are written in the order in which they were composed. Without it the copy would look like a log
        // that another broker wrote.
        checkpoint.run(io).await.map_err(undone)?;
        // An earlier move away from here may not have been cleared up.
        file_ops::remove_dir_all(io, &deleted).await.map_err(undone)?;
        file_ops::rename(io, &future, &to).await.map_err(undone)?;
        if let Err(error) = file_ops::sync_dir_with_retry(io, names::parent(&to)).await {
            return Err(undo(io, &to, &future, error).await);
        }
        match file_ops::rename(io, &from, &deleted).await {
            // It was never written.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(undo(io, &to, &future, error).await),
            Ok(()) => file_ops::sync_dir_with_retry(io, names::parent(&from)).await.map_err(SwitchError::Unknown)?,
        }
        file_ops::unlink(io, &to.join(names::MOVED)).await.map_err(SwitchError::Unknown)?;
        file_ops::sync_dir_with_retry(io, &to).await.map_err(SwitchError::Unknown)?;
        for spare in &spares {
            // A start removes it.
            let _ = file_ops::unlink(io, spare).await;
        }
        Ok(())
    }
}

fn undone(error: io::Error) -> SwitchError {
    SwitchError::Undone { error, leaves_copy: false }
}

/// The copy gives the log's name up again; its mark says the same to a start if that fails.
async fn undo(io: &Io, to: &Path, future: &Path, error: io::Error) -> SwitchError {
    let leaves_copy = name(io, to, future).await.is_err();
    SwitchError::Undone { error, leaves_copy }
}

/// Renames a folder within its data folder, durably.
async fn name(io: &Io, from: &Path, to: &Path) -> io::Result<()> {
    file_ops::rename(io, from, to).await?;
    file_ops::sync_dir_with_retry(io, names::parent(to)).await
}

/// Whether a log's folder is the copy of a move that did not end: then, if there is another folder of the log, that is the log.
pub(crate) async fn is_moved_copy(io: &Io, dir: &Path) -> io::Result<bool> {
    Ok(file_ops::list(io, dir).await?.iter().any(|entry| entry.name == names::MOVED))
}

/// Removes the copy of a move that did not end; a crash in the middle leaves nothing that looks like a log.
pub(crate) async fn remove_copy(io: &Io, dir: &Path, uid: &[u8; 16]) -> io::Result<()> {
    let deleted = names::deleted_dir(dir, uid);
    name(io, dir, &deleted).await?;
    file_ops::remove_dir_all(io, &deleted).await
}
