//! A FUSE file system over an ordinary directory, with faults that a test toggles while a real program runs on it:
//! syncs that fail, falsely succeed or lose data, torn and short writes, a full disk, read errors, flipped bits, and
//! slow or stuck operations. It sits below io_uring and direct I/O, which interposed libraries and tracers cannot
//! intercept.
//!
//! The kernel caches nothing, so every read and write reaches it. It tracks each file's content at its last sync, so
//! that a failed sync can drop data as a page cache does, and [`FaultFs::cut_power`] can discard unsynced data. It
//! deliberately omits the loss of directory entries on power failure (the simulated disk and loop devices cover that),
//! hard and symbolic links, extended attributes and writable memory maps. The kernel handles locks.
//!
//! Needs Linux, root and `/dev/fuse`.

// Elsewhere the engine's build script stops the build, with the only message.
#![cfg(target_os = "linux")]

mod file;
mod rules;
mod serve;
mod tree;

pub use rules::{Fault, OpKind, RuleId};

use serve::{Core, Served};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A mounted file system; unmounted when dropped.
pub struct FaultFs {
    core: Arc<Core>,
    point: PathBuf,
    session: Option<fuser::BackgroundSession>,
}

/// Why mounting failed, with a message for the person running the tests.
#[derive(Debug)]
pub struct MountError {
    point: PathBuf,
    error: io::Error,
}

impl std::fmt::Display for MountError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (point, error) = (self.point.display(), &self.error);
        write!(f, "cannot mount on {point}: {error}; it needs root and /dev/fuse")
    }
}

impl std::error::Error for MountError {}

impl FaultFs {
    /// Mounts the directory `backing` at `point`, which is created if missing.
    pub fn mount(backing: &Path, point: &Path) -> Result<FaultFs, MountError> {
        let core = Arc::new(Core::new(backing.to_owned()));
        let served = Served(Arc::clone(&core));
        let mounted = std::fs::create_dir_all(point)
            .and_then(|()| fuser::spawn_mount(served, point, &fuser::Config::default()))
            .map_err(|error| MountError { point: point.to_owned(), error })?;
        Ok(FaultFs { core, point: point.to_owned(), session: Some(mounted) })
    }

    /// Where it is mounted.
    pub fn path(&self) -> &Path {
        &self.point
    }

    /// Injects `fault` into every operation of this kind on paths that match `pattern`, until the rule is lifted. Paths
    /// are relative to the mount point; `*` matches any characters.
    pub fn inject(&self, kind: OpKind, pattern: &str, fault: Fault) -> RuleId {
        self.core.rules.add(kind, pattern, fault, None)
    }

    /// As [`FaultFs::inject`], for the next such operation only.
    pub fn inject_once(&self, kind: OpKind, pattern: &str, fault: Fault) -> RuleId {
        self.core.rules.add(kind, pattern, fault, Some(1))
    }

    /// Removes a rule and resumes the operations that it blocked.
    pub fn lift(&self, rule: RuleId) {
        self.core.rules.lift(rule);
    }

    /// Removes all rules.
    pub fn lift_all(&self) {
        self.core.rules.lift_all();
    }

    /// How many operations a rule has affected. Remains available after the rule is lifted.
    pub fn struck(&self, rule: RuleId) -> u64 {
        self.core.rules.struck(rule)
    }

    /// Limits the total growth of files to `bytes`, after which the disk is full. `None` removes the limit.
    pub fn set_room(&self, bytes: Option<u64>) {
        self.core.room.set(bytes);
    }

    /// Simulates a power failure: every file reverts to its last sync. No program may be using the file system.
    pub fn cut_power(&self) -> io::Result<()> {
        self.core.cut_power()
    }
}

impl Drop for FaultFs {
    fn drop(&mut self) {
        // A stuck operation would keep its process, and therefore the mount, alive.
        self.lift_all();
        if let Some(session) = self.session.take()
            && session.umount_and_join().is_err()
        {
            // A file is still open: unmount lazily, when it is closed.
            let _ = std::process::Command::new("umount").arg("-l").arg(&self.point).status();
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn errno(code: i32) -> io::Error {
    io::Error::from_raw_os_error(code)
}
