//! File locks and free space.

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use std::fs::File;
use std::io;
use std::path::Path;

/// Bytes that an ordinary user may still write where `path` is.
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    let stat = nix::sys::statvfs::statvfs(path)?;
    Ok(stat.blocks_available().saturating_mul(stat.fragment_size()))
}

/// Likewise for inodes. `None` for a file system that does not count them.
pub(crate) fn free_inodes(path: &Path) -> io::Result<Option<u64>> {
    let stat = nix::sys::statvfs::statvfs(path)?;
    Ok((stat.files() > 0).then(|| stat.files_available()))
}

/// Who holds a lock that we wanted.
#[derive(Debug)]
pub struct HeldBy {
    /// Its process id, if the kernel knows it.
    pub pid: Option<i32>,
}

/// Takes the whole file for this process, as Java's `FileChannel.tryLock` does: a POSIX record lock, which `flock` would
/// not meet. It lasts until the process ends or closes any descriptor of the file.
pub fn lock_whole(file: &File) -> io::Result<Result<(), HeldBy>> {
    match fcntl(file, FcntlArg::F_SETLK(&whole_file_lock())) {
        Ok(_) => Ok(Ok(())),
        Err(Errno::EACCES | Errno::EAGAIN) => Ok(Err(HeldBy { pid: lock_holder(file) })),
        Err(error) => Err(error.into()),
    }
}

/// The other process that has taken the file with [`lock_whole`], if the kernel knows of one.
pub fn lock_holder(file: &File) -> Option<i32> {
    held_by(file)?.pid
}

/// Whether another process has taken the file. One in another container has no number here.
pub fn held_by(file: &File) -> Option<HeldBy> {
    let mut holder = whole_file_lock();
    let asked = fcntl(file, FcntlArg::F_GETLK(&mut holder));
    let is_held = asked.is_ok() && i32::from(holder.l_type) != libc::F_UNLCK;
    is_held.then_some(HeldBy { pid: Some(holder.l_pid).filter(|pid| *pid > 0) })
}

fn whole_file_lock() -> libc::flock {
    let (l_type, l_whence) = (libc::F_WRLCK as libc::c_short, libc::SEEK_SET as libc::c_short);
    libc::flock { l_type, l_whence, l_start: 0, l_len: 0, l_pid: 0 }
}
