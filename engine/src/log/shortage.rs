//! Errors that pass: the system is short of something for the moment, and nothing that was stored depends on it. What is asked of a
//! log meanwhile is refused; it goes on when there is enough again, without a restart.
//!
//! A failed flush is never one of them, whatever its reason: see [`FlushFailed`](crate::io::FlushFailed).

use std::io;

/// What the system has too little of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Shortage {
    /// Space, inodes, or what a quota leaves of them.
    #[error("the disk is full")]
    Room,
    /// Descriptors, of this process or of the whole system.
    #[error("too many files are open")]
    Files,
    /// Memory, or whatever else a system call needs for itself.
    #[error("the system is short of memory")]
    Memory,
}

impl Shortage {
    /// What `error` says is missing; none where it says something worse.
    pub fn of(error: &io::Error) -> Option<Shortage> {
        if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) {
            return Some(Shortage::Room);
        }
        match error.raw_os_error()? {
            libc::EMFILE | libc::ENFILE => Some(Shortage::Files),
            libc::ENOMEM | libc::EAGAIN | libc::EINTR => Some(Shortage::Memory),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::flush_failed;

    #[test]
    fn a_failed_flush_never_passes() {
        for (code, shortage) in [
            (libc::ENOSPC, Some(Shortage::Room)),
            (libc::EDQUOT, Some(Shortage::Room)),
            (libc::EMFILE, Some(Shortage::Files)),
            (libc::ENFILE, Some(Shortage::Files)),
            (libc::ENOMEM, Some(Shortage::Memory)),
            (libc::EIO, None),
            (libc::EROFS, None),
        ] {
            let error = || io::Error::from_raw_os_error(code);
            assert_eq!(Shortage::of(&error()), shortage, "{}", error());
            assert_eq!(Shortage::of(&flush_failed(error())), None, "{}", error());
        }
    }
}
