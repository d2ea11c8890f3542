//! Transient errors: the system is out of a resource, and no stored data is affected.

use std::io;

/// The resource that is exhausted. A log rejects appends until it is available again, and needs no restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Shortage {
    /// Disk space, inodes or quota.
    #[error("the disk is full")]
    DiskSpace,
    /// File descriptors, of this process or of the whole system.
    #[error("too many files are open")]
    FileDescriptors,
    /// Memory, or another resource that the kernel needs for a system call.
    #[error("the system is short of memory")]
    Memory,
}

impl Shortage {
    /// The shortage that caused `error`, or `None` if the error is not transient.
    pub fn of(error: &io::Error) -> Option<Shortage> {
        if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) {
            return Some(Shortage::DiskSpace);
        }
        match error.raw_os_error()? {
            libc::EMFILE | libc::ENFILE => Some(Shortage::FileDescriptors),
            libc::ENOMEM | libc::EAGAIN | libc::EINTR => Some(Shortage::Memory),
            _ => None,
        }
    }
}
