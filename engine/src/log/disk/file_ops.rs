//! Sequences of file operations that take several steps: making folders and segments, naming, atomic replacement,
//! removal. Each is one async function over the shard's [`Io`] and owns nothing of the log set.

use super::names;
use super::open_file::OpenFile;
use crate::io::{DirEntry, Op, OpenMode};
use crate::log::limits::{BLOCK_BYTES, DESCRIPTOR_TIMEOUT_MS, OPEN_RETRY_MS};
use crate::log::shortage::Shortage;
use crate::mem::{Buf, Slice};
use crate::shard::{Io, OpFuture, side_by_side};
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
    let skipped = marks::planted!("engine: skip the folder sync");
    (!skipped).then(|| io.call(Op::SyncDir { path: path.to_owned() }))
}

/// Waits for ops that run side by side; the first error counts.
pub(crate) async fn join_all(ops: impl IntoIterator<Item = OpFuture>) -> io::Result<()> {
    let mut ended = Ok(());
    for op in ops {
        let result = op.await.result;
        ended = ended.and(result.map(drop));
    }
    ended
}

/// As [`sync_dir`], where there is no way back: waits as long as the folder cannot even be opened.
pub(crate) async fn sync_dir_with_retry(io: &Io, path: &Path) -> io::Result<()> {
    retry_on_shortage(io, OPEN_RETRY_MS, async || sync_dir(io, path).await).await
}

/// Does `step` until the system has what it needs for it, every `pause_ms`. It must bear to be begun again.
pub(crate) async fn retry_on_shortage<T>(
    io: &Io,
    pause_ms: u64,
    mut step: impl AsyncFnMut() -> io::Result<T>,
) -> io::Result<T> {
    loop {
        match step().await {
            Err(error) if Shortage::of(&error).is_some() => io.sleep_until(io.now().plus_millis(pause_ms)).await,
            ended => return ended,
        }
    }
}

/// Runs `step` for all `items`, `at_once` at a time. Those that found no descriptor are then repeated one by one, for a while: other
/// shards may be doing the same. `cause` finds the system's error in a step's.
pub(crate) async fn for_each_file<I, T, E>(
    io: &Io,
    at_once: usize,
    items: &[I],
    step: impl AsyncFn(&I) -> Result<T, E>,
    cause: impl Fn(&E) -> Option<&io::Error>,
) -> Vec<Result<T, E>> {
    let lacks_descriptor = |error: &E| cause(error).and_then(Shortage::of) == Some(Shortage::Files);
    let mut results = side_by_side(at_once, items.iter().map(|item| step(item))).await;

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

/// What a folder holds.
pub(crate) async fn list(io: &Io, path: &Path) -> io::Result<Vec<DirEntry>> {
    let done = io.call(Op::List { path: path.to_owned(), entries: Vec::new() }).await;
    done.result?;
    let Op::List { entries, .. } = done.op else { unreachable!("a completion returns its op") };
    Ok(entries)
}

/// The usable bytes of the file system that holds `path`.
pub(crate) async fn free_bytes(io: &Io, path: &Path) -> io::Result<u64> {
    let done = io.call(Op::FreeSpace { path: path.to_owned(), free: 0, total: 0 }).await;
    done.result?;
    let Op::FreeSpace { free, .. } = done.op else { unreachable!("a completion returns its op") };
    Ok(free)
}

pub(crate) async fn rename(io: &Io, from: &Path, to: &Path) -> io::Result<()> {
    io.call(Op::Rename { from: from.to_owned(), to: to.to_owned() }).await.result.map(drop)
}

/// Gives a segment its name. There may be one of that name: somebody put it back while the log was in use.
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

/// Removes a file; one that is not there is fine.
pub async fn unlink(io: &Io, path: &Path) -> io::Result<()> {
    if_exists(io.call(Op::Unlink { path: path.to_owned() }).await.result).map(drop)
}

pub(crate) async fn sync_data(io: &Io, file: &OpenFile) -> io::Result<()> {
    io.call(Op::SyncData { file: file.id }).await.result.map(drop)
}

pub(crate) async fn set_len(io: &Io, file: &OpenFile, len: u64) -> io::Result<()> {
    io.call(Op::SetLen { file: file.id, len }).await.result.map(drop)
}

/// Makes a new file so long. True where its file system only lengthens it and promises no space.
pub(crate) async fn allocate(io: &Io, file: &OpenFile, len: u64) -> io::Result<bool> {
    match io.call(Op::Allocate { file: file.id, at: 0, len }).await.result {
        Err(error) if is_unsupported(&error) => set_len(io, file, len).await.map(|()| true),
        allocated => allocated.map(|_| false),
    }
}

/// The file system has no such call: ext3, NFS before 4.2 and many in user space cannot reserve space.
pub(crate) fn is_unsupported(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::ENOSYS))
}

/// Replaces `path` by `bytes` so that a crash leaves the old file or the new one. A failure leaves the old one and nothing beside it.
pub async fn replace(io: &Io, path: &Path, bytes: Vec<u8>) -> io::Result<()> {
    let temporary = names::temporary(path);
    let replaced = replace_by(io, &temporary, path, bytes).await;
    if replaced.is_err() {
        // It is the first error that counts; a start removes what stays.
        let _ = unlink(io, &temporary).await;
    }
    replaced
}

async fn replace_by(io: &Io, temporary: &Path, path: &Path, bytes: Vec<u8>) -> io::Result<()> {
    let file = write_new(io, temporary, bytes).await?;
    if !marks::planted!("engine: rename before the sync") {
        sync_data(io, &file).await?;
    }
    drop(file);
    rename(io, temporary, path).await?;
    sync_dir(io, names::parent(path)).await
}

/// A whole file of at most `max` bytes. `InvalidData` for a larger one.
pub async fn read_whole(io: &Io, path: &Path, max: u64) -> io::Result<Vec<u8>> {
    let done = io.call(Op::ReadSmall { path: path.to_owned(), max: max.min(SMALL_BYTES), bytes: Vec::new() }).await;
    let Op::ReadSmall { bytes, .. } = done.op else { unreachable!("a completion returns its op") };
    match done.result {
        // It takes a while, and others must not wait behind it.
        Err(error) if error.kind() == io::ErrorKind::FileTooLarge => {}
        read => return read.map(|_| bytes),
    }
    let file = OpenFile::open(io, path, OpenMode::Read).await?;
    if file.len > max {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("{} bytes, at most {max} expected", file.len)));
    }
    let mut bytes = Vec::with_capacity(file.len as usize);
    while (bytes.len() as u64) < file.len {
        let room = (file.len as usize - bytes.len()).min(crate::log::limits::ZERO_BYTES);
        let buf = file.read(bytes.len() as u64, Buf::with_capacity(room)).await?;
        if buf.is_empty() {
            break;
        }
        bytes.extend_from_slice(buf.as_slice());
    }
    Ok(bytes)
}

/// Shows a file to `visit` from front to back, `piece` bytes at a time. It says how many bytes it is done with; what it leaves comes
/// again in front of the next ones. The answer is how many bytes it left at the end. `InvalidData` where it is done with none of a piece.
pub async fn read_through(
    io: &Io,
    path: &Path,
    piece: usize,
    mut visit: impl FnMut(&[u8]) -> io::Result<usize>,
) -> io::Result<u64> {
    let file = OpenFile::open(io, path, OpenMode::Read).await?;
    let (mut at, mut bytes) = (0, Vec::new());
    loop {
        let room = (piece - bytes.len()).min(crate::log::limits::ZERO_BYTES);
        let buf = file.read(at, Buf::with_capacity(room)).await?;
        at += buf.len() as u64;
        bytes.extend_from_slice(buf.as_slice());
        if bytes.len() < piece && !buf.is_empty() {
            continue;
        }
        let used = visit(&bytes)?;
        bytes.drain(..used);
        if buf.is_empty() {
            return Ok(bytes.len() as u64);
        }
        if used == 0 {
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("no complete batch in {piece} bytes")));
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

/// Creates a file of `reserved` bytes without a flush, and says whether they are only its length, as [`allocate`] does. Leaves nothing
/// behind when it fails.
pub(crate) async fn create_allocated(io: &Io, path: &Path, reserved: u64) -> io::Result<(Rc<OpenFile>, bool)> {
    let file = OpenFile::open(io, path, create_mode(io)).await?;
    match allocate(io, &file, reserved).await {
        Ok(lacks_fallocate) => Ok((file, lacks_fallocate)),
        Err(error) => {
            drop(file);
            // The first error is the one to report; a leftover is found at the next start.
            let _ = unlink(io, path).await;
            Err(error)
        }
    }
}

/// Moves a deleted segment to the spare files, durably. False if it was removed instead, because a backup may still use its contents.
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

/// Makes the private folders of a data folder.
pub(crate) async fn create_private_dirs(io: &Io, data: &Path) -> io::Result<()> {
    make_dir(io, &names::private(data)).await?;
    make_dir(io, &names::spares(data)).await?;
    sync_dir(io, &names::private(data)).await?;
    sync_dir(io, data).await
}

/// Cuts a segment to `len` bytes, durably. A file that ends there already is lengthened within its block first: the length
/// that a crash took back may have left its bytes in that block, where growing would show them again.
pub(crate) async fn truncate(io: &Io, path: &Path, len: u64) -> io::Result<()> {
    let file = OpenFile::open(io, path, OpenMode::Write).await?;
    let block_end = len.next_multiple_of(BLOCK_BYTES);
    if file.len <= len && len < block_end {
        set_len(io, &file, block_end).await?;
    }
    set_len(io, &file, len).await?;
    sync_data(io, &file).await
}

/// Removes a folder and all that is in it; one that is not there is fine.
pub(crate) async fn remove_dir_all(io: &Io, folder: &Path) -> io::Result<()> {
    let mut folders = vec![folder.to_owned()];
    while let Some(inner) = folders.last().cloned() {
        let Some(entries) = if_exists(list(io, &inner).await)? else { return Ok(()) };
        for entry in entries {
            let path = inner.join(entry.name);
            // A link goes, and what it leads to stays: that may be anybody's.
            if entry.is_dir && !entry.is_link { folders.push(path) } else { unlink(io, &path).await? }
        }
        if folders.last() == Some(&inner) {
            // Two logs of one partition leave under the same name, and both make room for it.
            if_exists(io.call(Op::RemoveDir { path: inner }).await.result)?;
            folders.pop();
        }
    }
    sync_dir(io, names::parent(folder)).await
}
