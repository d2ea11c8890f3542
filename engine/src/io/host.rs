//! System calls on a log directory that std lacks, and that are made before a driver exists.

use super::kernel::check;
use std::ffi::CString;
use std::io;
use std::mem::MaybeUninit;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Whether `path` is on a FUSE file system. io_uring must not write there, because it writes the remainder of a short
/// direct write at the wrong file offset.
pub fn is_fuse(path: &Path) -> io::Result<bool> {
    let path = CString::new(path.as_os_str().as_bytes())?;
    let mut stat = MaybeUninit::<libc::statfs>::zeroed();
    // SAFETY: the path is a C string and `stat` a struct of the right size; both live across the call.
    check(unsafe { libc::statfs(path.as_ptr(), stat.as_mut_ptr()) })?;
    // SAFETY: zeroed is a valid statfs, a plain struct of integers; the kernel has filled it.
    let stat = unsafe { stat.assume_init() };
    // The field is unsigned in musl.
    let kind: libc::c_long = stat.f_type as _;
    Ok(kind == libc::FUSE_SUPER_MAGIC)
}

/// Sets an open file description (OFD) lock on a whole file, or fails with `WouldBlock`. `kind` is `F_WRLCK`, `F_RDLCK`
/// or `F_UNLCK`.
///
/// Unlike `flock`, it conflicts with a broker's POSIX lock. Unlike that lock, it also excludes other descriptors of
/// this process.
#[cfg(feature = "embedded")]
pub(crate) fn set_lock(file: &std::fs::File, kind: libc::c_int) -> io::Result<()> {
    use std::os::fd::AsRawFd;

    // SAFETY: all fields of flock are integers. Zeros select the whole file.
    let mut lock: libc::flock = unsafe { MaybeUninit::zeroed().assume_init() };
    lock.l_type = kind as libc::c_short;
    // SAFETY: the kernel reads `lock`, which lives across the call; the descriptor is open.
    check(unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_SETLK, &raw mut lock) }).map(drop)
}
