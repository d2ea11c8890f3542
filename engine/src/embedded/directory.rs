//! The directory of an embedded engine: ownership, locks and the catalog file. Everything here blocks, on the control thread.

use super::catalog::{Catalog, TopicEntry};
use super::limits::{PREDECESSOR_TIMEOUT, RESERVE_BYTES};
use super::shard::Disk;
use super::{Error, Finding, Result, strays};
use crate::io::host::set_lock;
use crate::io::overlay::{Overlay, OverlayDriver};
use crate::io::posix::PosixDriver;
use crate::io::uring::Ring;
use crate::log::{self, CATALOG, DataDir};
use crate::shard::Io;
use std::cell::Cell;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

const LOCK: &str = ".lock";
const PRIVATE: &str = ".ringlog";
const RUNNING: &str = ".ringlog/running";
/// Ends the name of a directory that recovery removes.
const DELETE_SUFFIX: &str = "-delete";
/// What a new directory may contain.
const HARMLESS: [&str; 7] = [LOCK, PRIVATE, "lost+found", ".gitkeep", ".keep", ".gitignore", ".DS_Store"];

/// A directory that this engine has locked, until it is dropped.
pub(super) struct Directory {
    /// Absolute, because the application may change its working directory.
    pub(super) path: PathBuf,
    mode: Mode,
    io: Io,
    /// Retention may be using the space of the reserve.
    is_reserve_released: Cell<bool>,
    /// A read-only copy may lack the lock file.
    _lock: Option<Lock>,
}

enum Mode {
    /// `running` is for [`Driver::hold`](crate::io::Driver::hold).
    ReadWrite { running: Arc<File> },
    /// What recovery changes goes to the overlay.
    ReadOnly(Overlay),
}

impl Directory {
    pub(super) fn open(path: &Path) -> Result<Directory> {
        let path = create(path).map_err(|error| Error::io(path, error))?;
        let failed = |error| Error::io(&path, error);

        // The first check keeps our lock file out of a foreign directory. The second cannot race with a starting broker.
        check_owner(&path)?;
        let lock = Lock::acquire(&path)?;
        check_owner(&path)?;

        create(&path.join(PRIVATE)).map_err(failed)?;
        let running = Arc::new(File::create(path.join(RUNNING)).map_err(failed)?);
        wait_for_predecessor(|| running.try_lock()).map_err(failed)?;

        let io = Io::new(Box::new(PosixDriver::new().map_err(failed)?));
        let mode = Mode::ReadWrite { running };
        Ok(Directory { path, mode, io, is_reserve_released: Cell::new(false), _lock: Some(lock) })
    }

    pub(super) fn open_read_only(path: &Path) -> Result<Directory> {
        let path = fs::canonicalize(path).map_err(|error| Error::io(path, error))?;
        let failed = |error| Error::io(&path, error);

        check_owner(&path)?;
        let catalog = path.join(CATALOG);
        fs::metadata(&catalog).map_err(|error| Error::io(&catalog, error))?;
        let lock = Lock::acquire_shared(&path)?;
        if let Some(running) = open_if_exists(&path.join(RUNNING)).map_err(failed)? {
            wait_for_predecessor(|| running.try_lock_shared()).and_then(|()| running.unlock()).map_err(failed)?;
        }

        let overlay = Overlay::default();
        let io = Io::new(Box::new(OverlayDriver::new(overlay.clone()).map_err(failed)?));
        Ok(Directory { path, mode: Mode::ReadOnly(overlay), io, is_reserve_released: Cell::new(false), _lock: lock })
    }

    pub(super) fn is_read_only(&self) -> bool {
        matches!(self.mode, Mode::ReadOnly(_))
    }

    /// A shard's way to this directory.
    pub(super) fn disk(&self, ring: Option<Ring>) -> Disk {
        match (&self.mode, ring) {
            (Mode::ReadOnly(overlay), _) => Disk::ReadOnly(overlay.clone()),
            (Mode::ReadWrite { running }, Some(ring)) => {
                Disk::Uring { ring: Box::new(ring), running: Arc::clone(running) }
            }
            (Mode::ReadWrite { .. }, None) => Disk::Posix,
        }
    }

    /// `None` in a new directory.
    pub(super) fn load_catalog(&self) -> Result<Option<Catalog>> {
        let path = self.path.join(CATALOG);
        match fs::read(&path) {
            Ok(file) => Catalog::decode(&file).map(Some).map_err(|reason| Error::corrupt_file(&path, reason)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::io(&path, error)),
        }
    }

    pub(super) fn store_catalog(&self, catalog: &Catalog) -> Result<()> {
        if self.is_read_only() {
            return Err(Error::OpenedReadOnly);
        }
        self.run_with_reserve(|io| {
            let (path, file) = (self.path.join(CATALOG), catalog.encode());
            async move { log::replace(&io, &path, file).await.map_err(|error| Error::io(&path, error)) }
        })
    }

    /// Replays the journals and lists the logs. The findings are the stray directories.
    pub(super) fn scan(&self, catalog: &Catalog) -> Result<(DataDir, Vec<Finding>)> {
        // The scan removes every directory with this suffix, so they must all be ours.
        let is_ours = |path: &Path| catalog.deleted.iter().any(|topic| name_ends_with(path, &delete_suffix(topic)));
        if let Some(path) = self.entries_ending_with(DELETE_SUFFIX)?.into_iter().find(|path| !is_ours(path)) {
            return Err(Error::ForeignEntry { path });
        }

        self.run_with_reserve(|io| strays::scan(io, self.path.clone(), catalog.topics.clone()))
    }

    /// Checks that a new topic's partitions can have their directories.
    pub(super) fn check_unused(&self, topic: &str, partitions: usize) -> Result<()> {
        let mut paths = (0..partitions).map(|index| self.path.join(format!("{topic}-{index}")));
        paths.find(|path| path.symlink_metadata().is_ok()).map_or(Ok(()), |path| Err(Error::ForeignEntry { path }))
    }

    /// Durably removes what is left of a deleted topic's directories.
    pub(super) fn remove_partitions(&self, topic: &TopicEntry) -> Result<()> {
        let sync =
            || File::open(&self.path).and_then(|dir| dir.sync_all()).map_err(|error| Error::io(&self.path, error));

        // Renaming comes first, because the scan refuses a partition that has lost its topic id but not its segments.
        let suffix = delete_suffix(topic);
        for index in 0..topic.partitions {
            let path = self.path.join(format!("{}-{index}", topic.name));
            if path.symlink_metadata().is_ok() {
                fs::rename(&path, self.path.join(format!("{index}{suffix}")))
                    .map_err(|error| Error::io(&path, error))?;
            }
        }
        sync()?;

        let is_of_topic = |path: &PathBuf| name_ends_with(path, &suffix) || strays::partition_of(topic, path).is_some();
        for path in list(&self.path)?.into_iter().filter(is_of_topic) {
            fs::remove_dir_all(&path).map_err(|error| Error::io(&path, error))?;
        }
        sync()
    }

    pub(super) fn new_topic_id(&self) -> u128 {
        u128::from(self.io.random()) << 64 | u128::from(self.io.random())
    }

    /// On a full disk, a shard releases the reserve to delete a log's last segment.
    pub(super) fn expect_release(&self) {
        self.is_reserve_released.set(true);
    }

    /// Restores a released reserve, unless retention may still need its space. Returns whether it remains released.
    pub(super) fn poll_reserve(&self) -> bool {
        if self.is_reserve_released.get() && self.free_bytes().is_ok_and(|free| free >= 2 * RESERVE_BYTES as u64) {
            self.restore_reserve();
        }
        self.is_reserve_released.get()
    }

    pub(super) fn restore_reserve(&self) {
        self.is_reserve_released.set(false);
        let reserve = log::names::reserve(&self.path);
        if !self.is_read_only() && !fs::metadata(&reserve).is_ok_and(|file| file.len() == RESERVE_BYTES as u64) {
            // A partial reserve is better than none.
            let _ = fs::write(&reserve, vec![0xA5; RESERVE_BYTES]);
        }
    }

    fn entries_ending_with(&self, suffix: &str) -> Result<Vec<PathBuf>> {
        let paths = list(&self.path)?.into_iter();
        Ok(paths.filter(|path| name_ends_with(path, suffix)).collect())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let (io, path) = (self.io.clone(), self.path.clone());
        self.io.block_on(async move { log::free_bytes(&io, &path).await }, drop)
    }

    /// Runs a task that must work on a full disk, because opening and lowering the retention are how an application frees space.
    fn run_with_reserve<T: 'static, F>(&self, task: impl Fn(Io) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>> + 'static,
    {
        let reserve = log::names::reserve(&self.path);
        let mut result = self.io.block_on(task(self.io.clone()), drop);
        if matches!(result, Err(Error::DiskFull { .. })) && !self.is_read_only() && fs::remove_file(&reserve).is_ok() {
            // Some file systems reuse the blocks only after a flush.
            sync_parent(&reserve).map_err(|error| Error::io(&reserve, error))?;
            result = self.io.block_on(task(self.io.clone()), drop);
        }

        if !self.is_reserve_released.get() {
            self.restore_reserve();
        }
        result
    }
}

struct Lock(File);

impl Lock {
    fn acquire(dir: &Path) -> Result<Lock> {
        let file = File::create(dir.join(LOCK));
        file.and_then(|file| Lock::set(file, libc::F_WRLCK)).map_err(|error| Lock::error(dir, error))
    }

    fn acquire_shared(dir: &Path) -> Result<Option<Lock>> {
        let file = open_if_exists(&dir.join(LOCK));
        let locked = file.and_then(|file| file.map(|file| Lock::set(file, libc::F_RDLCK)).transpose());
        locked.map_err(|error| Lock::error(dir, error))
    }

    fn set(file: File, kind: libc::c_int) -> io::Result<Lock> {
        set_lock(&file, kind).map(|()| Lock(file))
    }

    fn error(dir: &Path, error: io::Error) -> Error {
        match error.kind() {
            io::ErrorKind::WouldBlock => Error::AlreadyOpen { path: dir.to_owned() },
            _ => Error::io(&dir.join(LOCK), error),
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing is not enough: a child process that the application is spawning shares the descriptor until it calls exec.
        let _ = set_lock(&self.0, libc::F_UNLCK);
    }
}

/// Durably creates a directory and its missing parents, and returns its canonical path.
fn create(path: &Path) -> io::Result<PathBuf> {
    let path = std::path::absolute(path)?;
    let missing: Vec<&Path> = path.ancestors().take_while(|dir| !dir.exists()).collect();
    fs::create_dir_all(&path).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => io::Error::from_raw_os_error(libc::ENOTDIR),
        _ => error,
    })?;
    missing.into_iter().try_for_each(sync_parent)?;
    fs::canonicalize(path)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(path))?.sync_all()
}

fn open_if_exists(path: &Path) -> io::Result<Option<File>> {
    match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some),
    }
}

fn list(dir: &Path) -> Result<Vec<PathBuf>> {
    let paths = fs::read_dir(dir).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    paths.map_err(|error| Error::io(dir, error))
}

fn name_ends_with(path: &Path, suffix: &str) -> bool {
    path.as_os_str().as_encoded_bytes().ends_with(suffix.as_bytes())
}

/// How the names of a deleted topic's directories end, as in a broker.
fn delete_suffix(topic: &TopicEntry) -> String {
    format!(".{:032x}{DELETE_SUFFIX}", topic.id)
}

/// Recovery deletes what looks like its own leftovers, so it must never run among foreign files.
fn check_owner(path: &Path) -> Result<()> {
    let failed = |error| Error::io(path, error);
    if path.join("meta.properties").try_exists().map_err(failed)? {
        return Err(Error::BrokerDirectory { path: path.to_owned() });
    }

    let has_catalog = path.join(CATALOG).try_exists().map_err(failed)?;
    if !has_catalog && !list(path)?.iter().all(|entry| HARMLESS.iter().any(|name| entry.ends_with(name))) {
        return Err(Error::NotEmpty { path: path.to_owned() });
    }
    Ok(())
}

/// The rings of a killed process go on writing for a moment, and keep `running` locked until they are done.
fn wait_for_predecessor(try_lock: impl Fn() -> Result<(), TryLockError>) -> io::Result<()> {
    let deadline = Instant::now() + PREDECESSOR_TIMEOUT;
    while Instant::now() < deadline {
        match try_lock() {
            Ok(()) => return Ok(()),
            Err(TryLockError::WouldBlock) => thread::sleep(Duration::from_millis(2)),
            Err(TryLockError::Error(error)) => return Err(error),
        }
    }
    Err(io::Error::new(
        io::ErrorKind::TimedOut,
        "the kernel is still finishing the previous owner's writes; retry later",
    ))
}
