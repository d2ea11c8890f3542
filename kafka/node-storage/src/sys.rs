//! File locks and free space.

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use std::fs::File;
use std::io;
use std::path::Path;

/// The bytes available to an unprivileged user on the file system of `path`.
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    let stat = nix::sys::statvfs::statvfs(path)?;
    Ok(stat.blocks_available().saturating_mul(stat.fragment_size()))
}

/// The inodes available to an unprivileged user. `None` for a file system that does not count them.
pub(crate) fn free_inodes(path: &Path) -> io::Result<Option<u64>> {
    let stat = nix::sys::statvfs::statvfs(path)?;
    Ok((stat.files() > 0).then(|| stat.files_available()))
}

/// The process that holds a conflicting lock.
#[derive(Debug)]
pub struct HeldBy {
    /// Its process id, if the kernel knows it.
    pub pid: Option<i32>,
}

/// Locks the whole file as Java's `FileChannel.tryLock` does, with a POSIX record lock; `flock` would not conflict with
/// Kafka's lock. It lasts until the process exits or closes any descriptor of the file.
pub fn lock_whole(file: &File) -> io::Result<Result<(), HeldBy>> {
    match fcntl(file, FcntlArg::F_SETLK(&whole_file_lock())) {
        Ok(_) => Ok(Ok(())),
        Err(Errno::EACCES | Errno::EAGAIN) => Ok(Err(HeldBy { pid: lock_holder(file) })),
        Err(error) => Err(error.into()),
    }
}

/// The pid of the other process that has locked the file with [`lock_whole`], if the kernel reports one.
pub fn lock_holder(file: &File) -> Option<i32> {
    held_by(file)?.pid
}

/// Returns the holder if another process has locked the file. One in another PID namespace has no pid here.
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
