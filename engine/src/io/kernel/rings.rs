//! Serializes the creation of rings, and registers files with them. For that it also finds the descriptors of the rings
//! that tokio-uring and glommio create but do not expose.
//!
//! Every driver creates its rings under one lock, so any ring that appears in `/proc/self/fd` meanwhile is that
//! driver's.

use super::check;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Mutex;

/// Held while rings are created.
static CREATION_LOCK: Mutex<()> = Mutex::new(());

/// The link target of a ring in `/proc/self/fd`.
#[cfg(any(test, feature = "tokio-uring", feature = "glommio"))]
const RING: &str = "anon_inode:[io_uring]";

/// The maximum number of attempts to create and identify a driver's rings.
#[cfg(any(test, feature = "tokio-uring", feature = "glommio"))]
const ATTEMPTS_MAX: usize = 10;

/// Runs `create` while no other thread creates rings.
pub(in crate::io) fn exclusively<T>(create: impl FnOnce() -> T) -> T {
    // The lock guards no data, so poisoning is harmless.
    let _guard = CREATION_LOCK.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    create()
}

/// Runs `create`, and returns the rings that appeared meanwhile.
#[cfg(any(test, feature = "tokio-uring", feature = "glommio"))]
fn with_new_rings<T>(create: impl FnOnce() -> T) -> (T, Vec<RawFd>) {
    let (before, created, mut after) = exclusively(|| (rings(), create(), rings()));
    after.retain(|ring| !before.contains(ring));
    (created, after)
}

/// Runs `create`, which creates `count` rings, and returns their descriptors, or none if they cannot be identified. If
/// another thread closes a ring meanwhile, a new ring may reuse its descriptor number and not appear to be new, so
/// `create` is retried.
#[cfg(any(test, feature = "tokio-uring", feature = "glommio"))]
pub(in crate::io) fn create_and_find<T, E>(
    count: usize,
    create: impl Fn() -> Result<T, E>,
) -> Result<(T, Vec<RawFd>), E> {
    let mut attempts = 0;
    loop {
        let (created, rings) = with_new_rings(&create);
        let created = created?;
        attempts += 1;
        if rings.len() == count {
            return Ok((created, rings));
        }
        if attempts == ATTEMPTS_MAX {
            return Ok((created, Vec::new()));
        }
    }
}

/// The descriptors of all rings; empty if /proc cannot be read.
#[cfg(any(test, feature = "tokio-uring", feature = "glommio"))]
fn rings() -> Vec<RawFd> {
    let Ok(entries) = std::fs::read_dir("/proc/self/fd") else { return Vec::new() };
    let is_ring = |path: &std::path::Path| std::fs::read_link(path).is_ok_and(|target| target.as_os_str() == RING);
    entries
        .flatten()
        .filter(|entry| is_ring(&entry.path()))
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .collect()
}

/// Keeps `files` open for as long as `ring` lives in the kernel, which may be longer than this process.
pub(in crate::io) fn hold(ring: RawFd, files: &[impl AsRawFd]) -> io::Result<()> {
    /// IORING_REGISTER_FILES.
    const REGISTER_FILES: u32 = 2;
    let files: Vec<RawFd> = files.iter().map(AsRawFd::as_raw_fd).collect();
    let count = files.len() as u32;
    // SAFETY: the kernel reads `count` descriptors from the slice and keeps no pointer to it.
    let rc = unsafe { libc::syscall(libc::SYS_io_uring_register, ring, REGISTER_FILES, files.as_ptr(), count) };
    check(rc).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Serializes the tests. Each opens and closes rings outside `CREATION_LOCK`, which the other test would see.
    static SERIAL: Mutex<()> = Mutex::new(());

    #[test]
    fn finds_its_ring_while_others_close() {
        if !skips::require(skips::Need::IoUring) {
            return;
        }
        let _serial = SERIAL.lock();
        let other = std::cell::Cell::new(io_uring::IoUring::new(2).ok());
        let (ring, found) = create_and_find(1, || {
            drop(other.take());
            io_uring::IoUring::new(2)
        })
        .expect("the first one worked");
        assert_eq!(found, [ring.as_raw_fd()]);
    }

    #[test]
    fn finds_only_the_new_rings() {
        if !skips::require(skips::Need::IoUring) {
            return;
        }
        let _serial = SERIAL.lock();
        let other = io_uring::IoUring::new(2).expect("io_uring is available");
        let (ring, found) = with_new_rings(|| io_uring::IoUring::new(2).expect("the first one worked"));
        assert_eq!(found, [ring.as_raw_fd()]);
        assert!(!found.contains(&other.as_raw_fd()));
        hold(found[0], &[0, 1]).expect("any open file can be registered");
        hold(found[0], &[0]).expect_err("once");
    }
}
