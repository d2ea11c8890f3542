//! Transient errors, after which a log resumes without a restart.
//!
//! A failed flush is never transient, whatever its error code: see [`FlushFailed`](crate::io::FlushFailed).

pub use log_types::Shortage;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::flush_failed;
    use std::io;

    #[test]
    fn a_failed_flush_is_never_transient() {
        for (code, shortage) in [
            (libc::ENOSPC, Some(Shortage::DiskSpace)),
            (libc::EDQUOT, Some(Shortage::DiskSpace)),
            (libc::EMFILE, Some(Shortage::FileDescriptors)),
            (libc::ENFILE, Some(Shortage::FileDescriptors)),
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
