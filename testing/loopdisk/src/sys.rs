//! The system calls that std lacks.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;

/// `FS_IOC_SHUTDOWN` of ext4 and `XFS_IOC_GOINGDOWN`: `_IOR('X', 125, __u32)`.
const SHUTDOWN: libc::Ioctl = 0x8004_587d;
/// Skips the journal flush, so that anything not yet on the device is lost.
const NO_LOG_FLUSH: u32 = 2;

/// Whether this process may mount.
pub fn is_root() -> bool {
    // SAFETY: the call takes nothing and cannot fail.
    unsafe { libc::geteuid() == 0 }
}

/// Cuts the file system that holds `path` off from its device, as a power cut would: nothing more is written.
pub fn cut_power(path: &Path) -> io::Result<()> {
    let dir = File::open(path)?;
    let how = NO_LOG_FLUSH;
    // SAFETY: the descriptor is open, and the kernel reads one u32, which lives across the call.
    let result = unsafe { libc::ioctl(dir.as_raw_fd(), SHUTDOWN, &raw const how) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
