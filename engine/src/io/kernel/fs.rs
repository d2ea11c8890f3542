//! Disk ops as blocking system calls, which the thread pools run.

use super::{check, count, reclaim, retry_on_eintr, vectors};
use crate::io::{DirEntry, FileId, Op, OpenMode, flush_failed};
use crate::mem::{Buf, Slice};
use std::ffi::CString;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// The outcome of a disk op.
pub(in crate::io) struct Outcome {
    pub(in crate::io) result: io::Result<u32>,
    /// The file that an [`Op::Open`] opened.
    pub(in crate::io) opened: Option<OwnedFd>,
    /// Direct I/O was rejected, and buffered I/O was used instead.
    pub(in crate::io) is_direct_io_rejected: bool,
}

/// Runs a disk op to completion. `fd` is the descriptor of the op's file, if it has one.
pub(in crate::io) fn perform(op: &mut Op, fd: RawFd) -> Outcome {
    let mut is_direct_io_rejected = false;
    let mut opened = None;
    let result = match op {
        Op::Open { path, mode, len } => open(path, *mode, &mut is_direct_io_rejected).and_then(|file| {
            *len = file_len(file.as_raw_fd())?;
            opened = Some(file);
            Ok(0)
        }),
        Op::Read { at, buf, .. } => read(fd, *at, buf, &mut is_direct_io_rejected),
        Op::ReadSmall { path, max, bytes } => read_small(path, *max).map(|read| {
            *bytes = read;
            0
        }),
        Op::WriteV { at, bufs, .. } => write(fd, *at, bufs, 0, &mut is_direct_io_rejected),
        Op::WriteSynced { at, bufs, .. } => {
            write(fd, *at, bufs, 0, &mut is_direct_io_rejected).and_then(|count| sync_data(fd).map(|_| count))
        }
        Op::SyncData { .. } => sync_data(fd),
        // SAFETY: a call without pointers on a descriptor that the driver holds open.
        Op::Allocate { at, len, .. } => retry_call(|| unsafe { libc::fallocate(fd, 0, *at as i64, *len as i64) }),
        // SAFETY: as above.
        Op::SetLen { len, .. } => retry_call(|| unsafe { libc::ftruncate(fd, *len as i64) }),
        Op::Rename { from, to } => std::fs::rename(from, to).map(|()| 0),
        Op::RenameNew { from, to } => rename_new(from, to).map(|_| u32::from(super::reclaim::is_shared(to))),
        Op::Unlink { path } => reclaim::unlink(path).map(|()| 0),
        Op::MakeDir { path } => make_dir(path),
        Op::RemoveDir { path } => remove_dir(path).map(|()| 0),
        Op::SyncDir { path } => {
            std::fs::File::open(path).and_then(|dir| dir.sync_all().map_err(flush_failed)).map(|()| 0)
        }
        Op::List { path, entries } => list(path).map(|found| {
            *entries = found;
            0
        }),
        Op::FreeSpace { path, free, total } => free_space(path).map(|(usable, all)| {
            (*free, *total) = (usable, all);
            0
        }),
        other => unreachable!("{other:?} is not a disk operation"),
    };
    Outcome { result, opened, is_direct_io_rejected }
}

/// The open file that a disk op names.
pub(in crate::io) fn file_of(op: &Op) -> Option<FileId> {
    match *op {
        Op::Read { file, .. }
        | Op::WriteV { file, .. }
        | Op::WriteSynced { file, .. }
        | Op::SyncData { file }
        | Op::Allocate { file, .. }
        | Op::SetLen { file, .. }
        | Op::Close { file } => Some(file),
        _ => None,
    }
}

/// The path that a disk op names.
pub(super) fn path_of(op: &Op) -> Option<&Path> {
    match op {
        Op::Open { path, .. }
        | Op::ReadSmall { path, .. }
        | Op::Rename { from: path, .. }
        | Op::RenameNew { from: path, .. }
        | Op::Unlink { path }
        | Op::MakeDir { path }
        | Op::RemoveDir { path }
        | Op::SyncDir { path }
        | Op::List { path, .. }
        | Op::FreeSpace { path, .. } => Some(path),
        _ => None,
    }
}

/// As [`perform`], for a write to a file for which [`supports_dsync`] is true. A synchronous write uses RWF_DSYNC
/// instead of a separate fdatasync.
pub(in crate::io) fn perform_dsync_write(op: &Op, fd: RawFd) -> Outcome {
    let (Op::WriteV { at, bufs, .. } | Op::WriteSynced { at, bufs, .. }) = op else {
        unreachable!("{op:?} is not a write")
    };
    let flags = if matches!(op, Op::WriteSynced { .. }) { libc::RWF_DSYNC } else { 0 };
    let mut is_direct_io_rejected = false;
    let result = write(fd, *at, bufs, flags, &mut is_direct_io_rejected);
    // After a fallback to buffered I/O, the error may have come from the flush.
    let result = result.map_err(|error| if is_direct_io_rejected && flags != 0 { flush_failed(error) } else { error });
    Outcome { result, opened: None, is_direct_io_rejected }
}

/// Flushes the whole file system of `fd`, which [supports that](supports_shared_sync).
///
/// `syncfs` also reports failed write-backs of any file's dirty pages, which are no failure of direct writes. The first
/// call can get one from as long ago as the mount, so after `is_first`, an error only makes the caller flush each file.
pub(super) fn perform_shared_sync(fd: RawFd, is_first: bool) -> Outcome {
    // Each descriptor reports each such error, unless it was opened after another had. So a segment's own would not do.
    let result = std::fs::File::open(format!("/proc/self/fd/{fd}")).and_then(|file| {
        // SAFETY: a call without pointers on a descriptor that is open until the end of this closure.
        check_status(unsafe { libc::syncfs(file.as_raw_fd()) }).map_err(|error| match error.raw_os_error() {
            Some(libc::EIO | libc::EROFS) if !is_first => flush_failed(error),
            _ => error,
        })?;
        // XFS flushes the device's cache only if its log is dirty, and `syncfs` may not report a file system's shutdown.
        sync_data(fd)
    });
    Outcome { result, opened: None, is_direct_io_rejected: false }
}

/// Whether `fd` is on ext4 or XFS. On Btrfs and F2FS, `syncfs` can succeed although another file's writes are not
/// durable, and it does not reach a FUSE server.
pub(super) fn supports_shared_sync(fd: RawFd) -> bool {
    file_system(fd).is_some_and(|kind| [libc::EXT4_SUPER_MAGIC, libc::XFS_SUPER_MAGIC].contains(&kind))
}

/// File systems that are known to make an RWF_DSYNC write durable before it completes.
const DSYNC_FILE_SYSTEMS: [libc::c_long; 4] =
    [libc::EXT4_SUPER_MAGIC, libc::XFS_SUPER_MAGIC, libc::BTRFS_SUPER_MAGIC, libc::F2FS_SUPER_MAGIC];

/// Whether a direct write with RWF_DSYNC is as durable as a write and a flush on the file system of `fd`. FUSE accepts
/// the flag without flushing, so only known file systems are trusted. Buffered files always use two calls, so that a
/// flush error can be distinguished from a write error.
pub(in crate::io) fn supports_dsync(fd: RawFd) -> bool {
    // SAFETY: a call without pointers.
    let is_direct =
        check(unsafe { libc::fcntl(fd, libc::F_GETFL) }).is_ok_and(|flags| flags as i32 & libc::O_DIRECT != 0);
    is_direct && is_on_local_disk(fd)
}

/// Whether the device under `fd` makes a write durable without a separate flush: it has no volatile cache, or it
/// supports FUA.
pub(super) fn needs_no_flush(fd: RawFd) -> bool {
    let Ok(device) = device(fd) else { return false };
    let device = format!("/sys/dev/block/{}:{}", libc::major(device), libc::minor(device));
    // A disk partition has no `queue` directory in sysfs, so also look in that of its parent disk.
    let read = |name: &str| {
        ["queue", "../queue"].iter().find_map(|queue| std::fs::read(format!("{device}/{queue}/{name}")).ok())
    };
    read("write_cache").is_some_and(|mode| mode == b"write through\n") || read("fua").is_some_and(|fua| fua == b"1\n")
}

/// Whether `fd` is on ext4, XFS, Btrfs or F2FS.
pub(super) fn is_on_local_disk(fd: RawFd) -> bool {
    file_system(fd).is_some_and(|kind| DSYNC_FILE_SYSTEMS.contains(&kind))
}

fn file_system(fd: RawFd) -> Option<libc::c_long> {
    // SAFETY: all zeros is a valid statfs.
    let mut stat: libc::statfs = unsafe { std::mem::zeroed() };
    // SAFETY: the kernel fills the struct we own.
    check(unsafe { libc::fstatfs(fd, &raw mut stat) }).ok()?;
    // The field is unsigned in musl.
    let kind: libc::c_long = stat.f_type as _;
    Some(kind)
}

fn check_status(rc: i32) -> io::Result<u32> {
    check(rc).map(|_| 0)
}

fn c_path(path: &Path) -> io::Result<CString> {
    CString::new(path.as_os_str().as_bytes()).map_err(|_| io::Error::from_raw_os_error(libc::EINVAL))
}

fn open(path: &Path, mode: OpenMode, is_direct_io_rejected: &mut bool) -> io::Result<OwnedFd> {
    let (flags, direct) = match mode {
        OpenMode::Read => (libc::O_RDONLY, 0),
        OpenMode::ReadDirect => (libc::O_RDONLY, libc::O_DIRECT),
        OpenMode::Write => (libc::O_RDWR | libc::O_CREAT, 0),
        OpenMode::WriteDirect => (libc::O_RDWR | libc::O_CREAT, libc::O_DIRECT),
        OpenMode::CreateDirect => (libc::O_RDWR | libc::O_CREAT | libc::O_EXCL, libc::O_DIRECT),
    };
    match open_with(path, flags | direct) {
        // A file system without direct I/O may have created the file before failing, so the retry omits O_EXCL.
        Err(error) if direct != 0 && error.raw_os_error() == Some(libc::EINVAL) => {
            *is_direct_io_rejected = true;
            open_with(path, flags & !libc::O_EXCL)
        }
        result => result,
    }
}

fn open_with(path: &Path, flags: i32) -> io::Result<OwnedFd> {
    let path = c_path(path)?;
    // SAFETY: the path is a C string that lives across the call.
    let fd = retry_on_eintr(|| check(unsafe { libc::open(path.as_ptr(), flags | libc::O_CLOEXEC, 0o644) }))?;
    // SAFETY: the kernel just gave us this descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(fd as RawFd) })
}

/// Opens an O_TMPFILE file in `dir`.
#[cfg(feature = "glommio")]
pub(in crate::io) fn open_unnamed(dir: &Path) -> io::Result<OwnedFd> {
    open_with(dir, libc::O_TMPFILE | libc::O_RDWR)
}

/// The device that an open file is on.
pub(in crate::io) fn device(fd: RawFd) -> io::Result<u64> {
    // SAFETY: all zeros is a valid stat.
    let mut stat: libc::stat = unsafe { std::mem::zeroed() };
    // SAFETY: the kernel fills the struct we own.
    check(unsafe { libc::fstat(fd, &raw mut stat) })?;
    Ok(stat.st_dev)
}

fn file_len(fd: RawFd) -> io::Result<u64> {
    // SAFETY: all zeros is a valid stat.
    let mut stat: libc::stat = unsafe { std::mem::zeroed() };
    // SAFETY: the kernel fills the struct we own.
    check(unsafe { libc::fstat(fd, &raw mut stat) })?;
    if stat.st_mode & libc::S_IFMT == libc::S_IFDIR {
        return Err(io::Error::from_raw_os_error(libc::EISDIR));
    }
    Ok(stat.st_size as u64)
}

fn read(fd: RawFd, at: u64, buf: &mut Buf, is_direct_io_rejected: &mut bool) -> io::Result<u32> {
    let len_before = buf.len();
    while buf.spare_len() > 0 {
        let offset = (at + (buf.len() - len_before) as u64) as i64;
        // SAFETY: the spare capacity is ours and writable for its whole length.
        let rc = unsafe { libc::pread(fd, buf.spare_ptr().cast(), buf.spare_len(), offset) };
        match check(rc as i64) {
            Ok(0) => break,
            // SAFETY: the kernel wrote that many bytes.
            Ok(read_bytes) => unsafe { buf.advance(read_bytes) },
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            // A direct read cannot continue at an unaligned position, so the previous short read was the end of the
            // file.
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) && buf.len() > len_before => break,
            // The device's block size is larger than `BLOCK`.
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) && disable_direct(fd)? => {
                *is_direct_io_rejected = true
            }
            Err(error) => return Err(error),
        }
    }
    Ok(count(buf.len() - len_before))
}

fn read_small(path: &Path, max: u64) -> io::Result<Vec<u8>> {
    let file = std::fs::File::from(open_with(path, libc::O_RDONLY)?);
    let len = file_len(file.as_raw_fd())?;
    let mut bytes = Vec::with_capacity(len.min(max) as usize);
    // The file may have grown since `fstat`.
    io::Read::read_to_end(&mut io::Read::take(file, max + 1), &mut bytes)?;
    if bytes.len() as u64 > max { Err(io::Error::from_raw_os_error(libc::EFBIG)) } else { Ok(bytes) }
}

/// Calls fdatasync. It is never retried, even after EINTR, because a second call would not report a write-back error
/// that the first one consumed.
fn sync_data(fd: RawFd) -> io::Result<u32> {
    // SAFETY: a call without pointers on a descriptor that the driver holds open.
    check_status(unsafe { libc::fdatasync(fd) }).map_err(flush_failed)
}

/// Retries a call on EINTR.
fn retry_call(mut call: impl FnMut() -> i32) -> io::Result<u32> {
    retry_on_eintr(|| check_status(call()))
}

fn write(fd: RawFd, at: u64, bufs: &[Slice], flags: i32, is_direct_io_rejected: &mut bool) -> io::Result<u32> {
    let (mut done, total) = (0, vectors::total(bufs));
    let mut iovecs = Vec::with_capacity(bufs.len());
    while done < total {
        vectors::remaining(bufs, done, &mut iovecs);
        // SAFETY: the vectors point into slices that the op holds across the call.
        let rc = unsafe { libc::pwritev2(fd, iovecs.as_ptr(), iovecs.len() as i32, (at + done as u64) as i64, flags) };
        match check(rc as i64) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(wrote) => done += wrote,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) && disable_direct(fd)? => {
                *is_direct_io_rejected = true
            }
            // Emulators such as qemu-user lack pwritev2. glibc then falls back only for a write without flags.
            Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) && flags == libc::RWF_DSYNC => {
                let count = write(fd, at, bufs, 0, is_direct_io_rejected)?;
                return sync_data(fd).map(|_| count);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(count(total))
}

/// Clears O_DIRECT on `fd`. Returns false if it was not set.
pub(in crate::io) fn disable_direct(fd: RawFd) -> io::Result<bool> {
    // SAFETY: calls without pointers.
    let flags = check(unsafe { libc::fcntl(fd, libc::F_GETFL) })? as i32;
    if flags & libc::O_DIRECT == 0 {
        return Ok(false);
    }
    // SAFETY: as above.
    check(unsafe { libc::fcntl(fd, libc::F_SETFL, flags & !libc::O_DIRECT) })?;
    Ok(true)
}

/// Renames without replacing. On file systems without RENAME_NOREPLACE, it checks first, which is not atomic.
fn rename_new(from: &Path, to: &Path) -> io::Result<u32> {
    let (old, new) = (c_path(from)?, c_path(to)?);
    let (cwd, flags) = (libc::AT_FDCWD, libc::RENAME_NOREPLACE);
    // SAFETY: both paths are C strings that live across the call.
    match check_status(unsafe { libc::renameat2(cwd, old.as_ptr(), cwd, new.as_ptr(), flags) }) {
        Err(error) if matches!(error.raw_os_error(), Some(libc::EINVAL | libc::ENOSYS)) => {
            if to.symlink_metadata().is_ok() {
                return Err(io::ErrorKind::AlreadyExists.into());
            }
            std::fs::rename(from, to).map(|()| 0)
        }
        renamed => renamed,
    }
}

fn make_dir(path: &Path) -> io::Result<u32> {
    match std::fs::create_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(0),
        result => result.map(|()| 0),
    }
}

/// Removes an empty directory. For a symbolic link to a directory, it removes only the link.
fn remove_dir(path: &Path) -> io::Result<()> {
    match std::fs::remove_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotADirectory && path.is_symlink() => std::fs::remove_file(path),
        removed => removed,
    }
}

fn list(path: &Path) -> io::Result<Vec<DirEntry>> {
    let mut entries = Vec::new();
    for entry in std::fs::read_dir(path)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        // The directory entry includes the file type, which saves a `stat` for each of possibly thousands of partition
        // directories.
        let kind = entry.file_type()?;
        if kind.is_dir() {
            entries.push(DirEntry { name, is_dir: true, is_link: false, len: 0 });
            continue;
        }
        let is_link = kind.is_symlink();
        match if is_link { std::fs::metadata(entry.path()) } else { entry.metadata() } {
            Ok(found) if found.is_dir() => entries.push(DirEntry { name, is_dir: true, is_link, len: 0 }),
            Ok(found) => entries.push(DirEntry { name, is_dir: false, is_link, len: found.len() }),
            // A dangling or circular link.
            Err(_) if is_link => entries.push(DirEntry { name, is_dir: false, is_link, len: 0 }),
            // It was removed during the listing.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    entries.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    Ok(entries)
}

/// The available and the total bytes.
fn free_space(path: &Path) -> io::Result<(u64, u64)> {
    let path = c_path(path)?;
    // SAFETY: all zeros is a valid statvfs.
    let mut stat: libc::statvfs = unsafe { std::mem::zeroed() };
    // SAFETY: the path is a C string that lives across the call, and the kernel fills the struct we own.
    check(unsafe { libc::statvfs(path.as_ptr(), &raw mut stat) })?;
    Ok((stat.f_bavail * stat.f_frsize, stat.f_blocks * stat.f_frsize))
}
