//! Frees the blocks of large deleted files gradually.
//!
//! Unlinking a gigabyte at once can stall every group commit on its disk for most of a second, above all with the
//! `discard` mount option. The file is therefore unlinked while an open descriptor keeps its blocks, and one thread per
//! file truncates it in small steps. If the process ends first, the kernel frees the rest.

use super::fs::is_on_local_disk;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// A smaller file is freed at once.
const GRADUAL_BYTES_MIN: u64 = 4 << 20;

/// The maximum number of files that are freed gradually at a time, since each holds a descriptor. Further files are
/// freed at once.
const FILES_MAX: usize = 64;

/// With less than 1 / `FREE_DIVISOR` of the disk free, files are freed at once, because space matters more than
/// latency.
const FREE_DIVISOR: u64 = 10;

/// The base rate at which blocks are freed. The total rate rises by this amount for every [`FILES_PER_RATE`] files in
/// the backlog.
const BYTES_PER_S: f64 = 200e6;
const FILES_PER_RATE: f64 = 16.0;

const STEP_PAUSE: Duration = Duration::from_millis(2);

/// The number of files that are being freed, across all shards. They share the total rate.
static BACKLOG: AtomicUsize = AtomicUsize::new(0);

/// Unlinks a file. Its blocks may be freed later, which takes about 5 s for a single 1 GB file.
pub(super) fn unlink(path: &Path) -> io::Result<()> {
    let held = open_for_reclaim(path);
    std::fs::remove_file(path)?;
    let Some(file) = held.filter(is_last_reference) else { return Ok(()) };

    BACKLOG.fetch_add(1, Ordering::Relaxed);
    let reclaim = move || {
        // Closing the file frees whatever is left.
        let _ = shrink(&file);
        BACKLOG.fetch_sub(1, Ordering::Relaxed);
    };
    if std::thread::Builder::new().name("disk-reclaim".to_owned()).spawn(reclaim).is_err() {
        BACKLOG.fetch_sub(1, Ordering::Relaxed);
    }
    Ok(())
}

/// Opens a file that is worth freeing gradually.
fn open_for_reclaim(path: &Path) -> Option<File> {
    let metadata = path.symlink_metadata().ok()?;
    if !metadata.is_file() || metadata.len() < GRADUAL_BYTES_MIN || BACKLOG.load(Ordering::Relaxed) >= FILES_MAX {
        return None;
    }
    let file = OpenOptions::new().write(true).custom_flags(libc::O_NOFOLLOW).open(path).ok()?;
    // NFS and FUSE keep an open file under a hidden name, which would stop the removal of its directory.
    (is_on_local_disk(file.as_raw_fd()) && has_free_space(&file)).then_some(file)
}

fn has_free_space(file: &File) -> bool {
    // SAFETY: all zeros is a valid statvfs.
    let mut stat: libc::statvfs = unsafe { std::mem::zeroed() };
    // SAFETY: the kernel fills a struct that we own.
    let is_known = unsafe { libc::fstatvfs(file.as_raw_fd(), &raw mut stat) } == 0;
    is_known && stat.f_bavail >= stat.f_blocks / FREE_DIVISOR
}

/// Whether the unlinked `file` has no other hard link and no other open descriptor. A backup may have either.
fn is_last_reference(file: &File) -> bool {
    file.metadata().is_ok_and(|metadata| metadata.nlink() == 0) && try_lease(file).is_ok()
}

/// Whether the file may have another link, or be open elsewhere. That cannot be checked on a network file system, so
/// the result is true there.
pub(super) fn is_shared(path: &Path) -> bool {
    let is_open = |file: File| {
        !is_on_local_disk(file.as_raw_fd())
            || try_lease(&file).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    };
    let has_link = path.symlink_metadata().is_ok_and(|metadata| metadata.is_symlink() || metadata.nlink() > 1);
    has_link || File::open(path).is_ok_and(is_open)
}

/// Takes and releases a write lease, which the kernel grants only if the file has no other open descriptor.
fn try_lease(file: &File) -> io::Result<()> {
    // SAFETY: a call without pointers on a descriptor that `file` holds open.
    let control =
        |command: i32, argument: i32| super::check(unsafe { libc::fcntl(file.as_raw_fd(), command, argument) });
    // An open that races with the lease would send SIGIO, which terminates the process. SIGURG is ignored by default.
    const F_SETSIG: i32 = 10;
    control(F_SETSIG, libc::SIGURG)?;
    control(libc::F_SETLEASE, libc::F_WRLCK)?;
    control(libc::F_SETLEASE, libc::F_UNLCK).map(drop)
}

fn shrink(file: &File) -> io::Result<()> {
    let (mut len, mut last) = (file.metadata()?.len(), Instant::now());
    while len > 0 && has_free_space(file) {
        let backlog = BACKLOG.load(Ordering::Relaxed);
        std::thread::sleep(STEP_PAUSE * backlog as u32);
        let elapsed = std::mem::replace(&mut last, Instant::now()).elapsed();
        len = next_len(len, elapsed, backlog);
        file.set_len(len)?;
    }
    Ok(())
}

/// The file's length after the next truncation. The step is proportional to the time since the last one, so a busy disk
/// gets larger steps rather than a lower rate.
fn next_len(len: u64, elapsed: Duration, backlog: usize) -> u64 {
    let step = elapsed.as_secs_f64() * BYTES_PER_S * (1.0 + backlog as f64 / FILES_PER_RATE) / backlog as f64;
    let len = len.saturating_sub(step as u64);
    // Truncating in the middle of a block would cause a write to zero the rest of it.
    len - len % crate::mem::BLOCK as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_with_another_link_or_reader_is_never_truncated() {
        let dir = tempfile::tempdir().unwrap();
        let (path, link) = (dir.path().join("segment"), dir.path().join("backup"));
        let file = File::create(&path).unwrap();
        std::fs::hard_link(&path, &link).unwrap();
        std::fs::remove_file(&path).unwrap();
        assert!(!is_last_reference(&file));

        let reader = File::open(&link).unwrap();
        std::fs::remove_file(&link).unwrap();
        assert!(!is_last_reference(&file));
        drop(reader);
        assert!(is_last_reference(&file) || !is_on_local_disk(file.as_raw_fd()));
    }

    #[test]
    fn a_file_is_unlinked_at_once_and_a_symbolic_link_is_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let (path, link) = (dir.path().join("segment"), dir.path().join("link"));
        File::create(&path).unwrap().set_len(GRADUAL_BYTES_MIN).unwrap();
        std::os::unix::fs::symlink(&path, &link).unwrap();
        assert!(open_for_reclaim(&link).is_none());
        unlink(&path).unwrap();
        assert_eq!(unlink(&path).unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn steps_are_small_and_grow_with_the_backlog() {
        let step = |backlog: usize| (1 << 30) - next_len(1 << 30, STEP_PAUSE * backlog as u32, backlog);
        assert_eq!([step(1) >> 10, step(FILES_MAX) >> 10], [416, 1956]);
        assert_eq!(next_len(5000, STEP_PAUSE, 1), 0);
    }
}
