//! What the real drivers share: system call wrappers, thread pools for blocking calls, descriptor tables, timers and
//! wake-ups. Waiting for completions differs by driver, and is in each driver's own module.

pub(super) mod clock;
pub(super) mod datagrams;
pub(super) mod disk_client;
pub(super) mod driver;
pub(super) mod files;
pub(super) mod fs;
pub(super) mod nic;
pub(crate) mod pool;
mod reclaim;
pub(super) mod ring_op;
pub(super) mod ring_sockets;
pub(super) mod rings;
pub(super) mod shared_datagrams;
pub(super) mod slots;
pub(super) mod socket;
pub(super) mod splice;
pub(super) mod timers;
pub(super) mod vectors;
pub(super) mod wake;

use std::io;

/// Converts a system call's return value, taking the error from errno.
pub(super) fn check(rc: impl Into<i64>) -> io::Result<usize> {
    let rc = rc.into();
    if rc < 0 { Err(io::Error::last_os_error()) } else { Ok(rc as usize) }
}

/// Retries a call on EINTR.
pub(super) fn retry_on_eintr<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match call() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

/// The result of a non-blocking call; `None` if it would block.
pub(super) fn unless_blocked<T>(result: io::Result<T>) -> Option<io::Result<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => None,
        result => Some(result),
    }
}

/// Converts a byte count for a completion. A shard's memory limits keep ops far below 4 GiB.
pub(super) fn count(bytes: usize) -> u32 {
    #[expect(clippy::expect_used, reason = "no shard holds 4 GiB in one op")]
    u32::try_from(bytes).expect("an op moves less than 4 GiB")
}
