//! File system operations as async functions over the shard's [`Io`], including those that take several steps: atomic
//! replacement, recursive removal, and retries.

use super::names;
use super::open_file::OpenFile;
use crate::io::{DirEntry, Op, OpenMode};
use crate::log::limits::{BLOCK_BYTES, DESCRIPTOR_TIMEOUT_MS, OPEN_RETRY_MS, ZERO_BYTES};
use crate::log::shortage::Shortage;
use crate::mem::{Buf, Slice};
use crate::shard::{Io, OpFuture, join_bounded};
use std::io;
use std::path::Path;
use std::rc::Rc;

/// Files up to this size are read in one go, in bytes.
const SMALL_BYTES: u64 = 64 << 10;

pub(crate) async fn make_dir(io: &Io, path: &Path) -> io::Result<()> {
    io.call(Op::MakeDir { path: path.to_owned() }).await.result.map(drop)
}

pub(crate) async fn sync_dir(io: &Io, path: &Path) -> io::Result<()> {
    join_all(start_sync_dir(io, path)).await
}

pub(crate) fn start_sync_dir(io: &Io, path: &Path) -> Option<OpFuture> {
    let skipped = marks::injected_bug!("engine: skip the directory sync");
    (!skipped).then(|| io.call(Op::SyncDir { path: path.to_owned() }))
}

/// Waits for all of the concurrent `ops`, and returns the first error.
pub(crate) async fn join_all(ops: impl IntoIterator<Item = OpFuture>) -> io::Result<()> {
    let mut result = Ok(());
    for op in ops {
        let done = op.await;
        result = result.and(done.result.map(drop));
    }
    result
}

/// As [`sync_dir`], for a step that cannot be rolled back: it retries for as long as a shortage prevents opening the
/// directory.
pub(crate) async fn sync_dir_with_retry(io: &Io, path: &Path) -> io::Result<()> {
    retry_on_shortage(io, OPEN_RETRY_MS, async || sync_dir(io, path).await).await
}

/// Retries `step` every `pause_ms` for as long as it fails with a [`Shortage`]. It must be idempotent.
pub(crate) async fn retry_on_shortage<T>(
    io: &Io,
    pause_ms: u64,
    mut step: impl AsyncFnMut() -> io::Result<T>,
) -> io::Result<T> {
    loop {
        match step().await {
            Err(error) if Shortage::of(&error).is_some() => io.sleep_until(io.now().plus_millis(pause_ms)).await,
            result => return result,
        }
    }
}

/// Runs `step` for all `items`, `concurrency` at a time. Those that ran out of file descriptors are then retried one by
/// one for a while, because other shards may be doing the same. `cause` extracts the I/O error from a step's error.
pub(crate) async fn for_each_file<I, T, E>(
    io: &Io,
    concurrency: usize,
    items: &[I],
    step: impl AsyncFn(&I) -> Result<T, E>,
    cause: impl Fn(&E) -> Option<&io::Error>,
) -> Vec<Result<T, E>> {
    let lacks_descriptor = |error: &E| cause(error).and_then(Shortage::of) == Some(Shortage::FileDescriptors);
    let mut results = join_bounded(concurrency, items.iter().map(|item| step(item))).await;

    let mut pauses_left = DESCRIPTOR_TIMEOUT_MS / OPEN_RETRY_MS;
    for (item, result) in items.iter().zip(&mut results) {
        while pauses_left > 0 && result.as_ref().is_err_and(lacks_descriptor) {
            *result = Box::pin(step(item)).await;
            if result.as_ref().is_err_and(lacks_descriptor) {
                pauses_left -= 1;
                io.sleep_until(io.now().plus_millis(OPEN_RETRY_MS)).await;
            }
        }
    }
    results
}

/// The entries of a directory.
pub(crate) async fn list(io: &Io, path: &Path) -> io::Result<Vec<DirEntry>> {
    let done = io.call(Op::List { path: path.to_owned(), entries: Vec::new() }).await;
    done.result?;
    let Op::List { entries, .. } = done.op else { unreachable!("a completion returns its op") };
    Ok(entries)
}

/// The usable bytes of the file system that holds `path`.
pub(crate) async fn free_bytes(io: &Io, path: &Path) -> io::Result<u64> {
    Ok(volume_space(io, path).await?.free_bytes)
}

/// The usable and the total size of a file system.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct VolumeSpace {
    pub(crate) free_bytes: u64,
    pub(crate) total_bytes: u64,
}

pub(crate) async fn volume_space(io: &Io, path: &Path) -> io::Result<VolumeSpace> {
    let done = io.call(Op::FreeSpace { path: path.to_owned(), free: 0, total: 0 }).await;
    done.result?;
    let Op::FreeSpace { free, total, .. } = done.op else { unreachable!("a completion returns its op") };
    Ok(VolumeSpace { free_bytes: free, total_bytes: total })
}

pub(crate) async fn rename(io: &Io, from: &Path, to: &Path) -> io::Result<()> {
    io.call(Op::Rename { from: from.to_owned(), to: to.to_owned() }).await.result.map(drop)
}

/// Renames a file, and fails if `to` exists, as when an operator has restored a segment while the log was in use.
/// Returns whether the file has a hard link or is open.
pub(crate) async fn rename_new(io: &Io, from: &Path, to: &Path) -> io::Result<bool> {
    let result = io.call(Op::RenameNew { from: from.to_owned(), to: to.to_owned() }).await.result;
    result.map(|shared| shared > 0).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => io::Error::new(
            error.kind(),
            format!("{} already exists, and is left unchanged. Move it away, and start the broker again", to.display()),
        ),
        _ => error,
    })
}

/// Turns `NotFound` into `None`.
pub(crate) fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Removes a file. A missing file is not an error.
pub async fn unlink(io: &Io, path: &Path) -> io::Result<()> {
    if_exists(io.call(Op::Unlink { path: path.to_owned() }).await.result).map(drop)
}

pub(crate) async fn sync_data(io: &Io, file: &OpenFile) -> io::Result<()> {
    io.call(Op::SyncData { file: file.id }).await.result.map(drop)
}

pub(crate) async fn set_len(io: &Io, file: &OpenFile, len: u64) -> io::Result<()> {
    io.call(Op::SetLen { file: file.id, len }).await.result.map(drop)
}

/// Preallocates `len` bytes of a new file. Returns true if the file system cannot preallocate, and the file was only
/// extended.
pub(crate) async fn allocate(io: &Io, file: &OpenFile, len: u64) -> io::Result<bool> {
    match io.call(Op::Allocate { file: file.id, at: 0, len }).await.result {
        Err(error) if is_unsupported(&error) => set_len(io, file, len).await.map(|()| true),
        allocated => allocated.map(|_| false),
    }
}

/// Whether the file system lacks the operation. ext3, NFS before 4.2 and many FUSE file systems cannot preallocate.
pub(crate) fn is_unsupported(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::ENOSYS))
}

/// Atomically and durably replaces the contents of `path` with `bytes`. A crash leaves the old file or the new one, and
/// a failure leaves no temporary file.
pub async fn replace(io: &Io, path: &Path, bytes: Vec<u8>) -> io::Result<()> {
    let temporary = names::temporary(path);
    let replaced = write_and_rename(io, &temporary, path, bytes).await;
    if replaced.is_err() {
        // The first error is the one to report. Startup removes any leftover.
        let _ = unlink(io, &temporary).await;
    }
    replaced
}

async fn write_and_rename(io: &Io, temporary: &Path, path: &Path, bytes: Vec<u8>) -> io::Result<()> {
    let file = write_new(io, temporary, bytes).await?;
    if !marks::injected_bug!("engine: rename before the sync") {
        sync_data(io, &file).await?;
    }
    drop(file);
    rename(io, temporary, path).await?;
    sync_dir(io, names::parent(path)).await
}

/// Reads a whole file of at most `max` bytes. A larger one fails with `InvalidData`.
pub async fn read_whole(io: &Io, path: &Path, max: u64) -> io::Result<Vec<u8>> {
    let done = io.call(Op::ReadSmall { path: path.to_owned(), max: max.min(SMALL_BYTES), bytes: Vec::new() }).await;
    let Op::ReadSmall { bytes, .. } = done.op else { unreachable!("a completion returns its op") };
    match done.result {
        // A large file is read in several operations, so that others do not queue behind it.
        Err(error) if error.kind() == io::ErrorKind::FileTooLarge => {}
        read => return read.map(|_| bytes),
    }
    let file = OpenFile::open(io, path, OpenMode::Read).await?;
    if file.len > max {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("{} bytes, at most {max} expected", file.len)));
    }
    let mut bytes = Vec::with_capacity(file.len as usize);
    while (bytes.len() as u64) < file.len {
        let len = (file.len as usize - bytes.len()).min(ZERO_BYTES);
        let buf = file.read(bytes.len() as u64, Buf::with_capacity(len)).await?;
        if buf.is_empty() {
            break;
        }
        bytes.extend_from_slice(buf.as_slice());
    }
    Ok(bytes)
}

/// Passes a file to `visit` from start to end, `piece_bytes` at a time.
///
/// `visit` returns how many bytes it has consumed, and gets the rest again at the start of the next piece. The result
/// is the number of bytes that it left at the end of the file. Fails with `InvalidData` if it consumes nothing of a
/// full piece.
pub async fn read_through(
    io: &Io,
    path: &Path,
    piece_bytes: usize,
    mut visit: impl FnMut(&[u8]) -> io::Result<usize>,
) -> io::Result<u64> {
    let file = OpenFile::open(io, path, OpenMode::Read).await?;
    let (mut at, mut bytes) = (0, Vec::new());
    loop {
        let len = (piece_bytes - bytes.len()).min(ZERO_BYTES);
        let buf = file.read(at, Buf::with_capacity(len)).await?;
        at += buf.len() as u64;
        bytes.extend_from_slice(buf.as_slice());
        if bytes.len() < piece_bytes && !buf.is_empty() {
            continue;
        }
        let used = visit(&bytes)?;
        bytes.drain(..used);
        if buf.is_empty() {
            return Ok(bytes.len() as u64);
        }
        if used == 0 {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("no complete batch in {piece_bytes} bytes"),
            ));
        }
    }
}

/// Writes a small file from its beginning, without a flush.
pub(crate) async fn write_new(io: &Io, path: &Path, bytes: Vec<u8>) -> io::Result<Rc<OpenFile>> {
    let file = OpenFile::open(io, path, OpenMode::Write).await?;
    // After a truncation, ext4 starts writing a file back when it is closed.
    if file.len > bytes.len() as u64 {
        set_len(io, &file, 0).await?;
    }
    io.call(Op::WriteV { file: file.id, at: 0, bufs: vec![Slice::from(bytes)] }).await.result?;
    Ok(file)
}

pub(crate) fn create_mode(io: &Io) -> OpenMode {
    if io.caps().direct { OpenMode::CreateDirect } else { OpenMode::Write }
}

/// Creates a file of `reserved` bytes, without a flush. Also returns whether the file system could not preallocate
/// them. A failure leaves no file.
pub(crate) async fn create_allocated(io: &Io, path: &Path, reserved: u64) -> io::Result<(Rc<OpenFile>, bool)> {
    let file = OpenFile::open(io, path, create_mode(io)).await?;
    match allocate(io, &file, reserved).await {
        Ok(lacks_fallocate) => Ok((file, lacks_fallocate)),
        Err(error) => {
            drop(file);
            // The first error is the one to report. Startup removes any leftover.
            let _ = unlink(io, path).await;
            Err(error)
        }
    }
}

/// Durably moves a deleted segment to the spare files. Returns false if it was removed instead, because a backup has it
/// open or hard-linked.
pub(crate) async fn recycle(io: &Io, from: &Path, to: &Path) -> io::Result<bool> {
    let is_shared = rename_new(io, from, to).await?;
    if is_shared {
        unlink(io, to).await?;
    }
    sync_parents(io, from, to).await.map(|()| !is_shared)
}

async fn sync_parents(io: &Io, from: &Path, to: &Path) -> io::Result<()> {
    sync_dir(io, names::parent(to)).await?;
    sync_dir(io, names::parent(from)).await
}

/// Durably creates `.ringlog` and `.ringlog/spare` in a log directory.
pub(crate) async fn create_private_dirs(io: &Io, log_dir: &Path) -> io::Result<()> {
    make_dir(io, &names::private(log_dir)).await?;
    make_dir(io, &names::spares(log_dir)).await?;
    sync_dir(io, &names::private(log_dir)).await?;
    sync_dir(io, log_dir).await
}

/// Durably truncates a segment file to `len` bytes.
///
/// A file that already ends there is first extended to the block boundary. A crash may have rolled back its length and
/// left later bytes in that block, which growing the file would expose again.
pub(crate) async fn truncate(io: &Io, path: &Path, len: u64) -> io::Result<()> {
    let file = OpenFile::open(io, path, OpenMode::Write).await?;
    let block_end = len.next_multiple_of(BLOCK_BYTES);
    if file.len <= len && len < block_end {
        set_len(io, &file, block_end).await?;
    }
    set_len(io, &file, len).await?;
    sync_data(io, &file).await
}

/// Durably removes a directory and its contents. A missing directory is not an error.
pub(crate) async fn remove_dir_all(io: &Io, dir: &Path) -> io::Result<()> {
    let mut pending = vec![dir.to_owned()];
    while let Some(current) = pending.last().cloned() {
        let Some(entries) = if_exists(list(io, &current).await)? else { return Ok(()) };
        for entry in entries {
            let path = current.join(entry.name);
            // A symbolic link is removed, but not its target, which may not be ours.
            if entry.is_dir && !entry.is_link { pending.push(path) } else { unlink(io, &path).await? }
        }
        if pending.last() == Some(&current) {
            // Two logs of one partition are deleted under the same name, so both may be removing this directory.
            if_exists(io.call(Op::RemoveDir { path: current }).await.result)?;
            pending.pop();
        }
    }
    sync_dir(io, names::parent(dir)).await
}
