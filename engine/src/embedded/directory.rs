//! The directory of an embedded engine: ownership, locks and the catalog file. Everything here blocks, on the control thread.

use super::catalog::Catalog;
use super::limits::{PREDECESSOR_TIMEOUT, RESERVE_BYTES};
use super::{Error, Result};
use crate::io::host::set_lock;
use crate::io::posix::PosixDriver;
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

/// A directory that this engine has locked, until it is dropped.
pub(super) struct Directory {
    /// Absolute, because the application may change its working directory.
    pub(super) path: PathBuf,
    /// For [`Driver::hold`](crate::io::Driver::hold).
    pub(super) running: Arc<File>,
    io: Io,
    /// Retention may be using the space of the reserve.
    is_reserve_released: Cell<bool>,
    _lock: Lock,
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
        let running = Arc::new(wait_for_predecessor(&path).map_err(failed)?);
        let io = Io::new(Box::new(PosixDriver::new().map_err(failed)?));
        Ok(Directory { path, running, io, is_reserve_released: Cell::new(false), _lock: lock })
    }

    /// `None` in a new directory.
    pub(super) fn load_catalog(&self) -> Result<Option<Catalog>> {
        let path = self.path.join(CATALOG);
        let corrupt = |reason| Error::corrupt(format!("{}: {reason}", path.display()));
        match fs::read(&path) {
            Ok(file) => Catalog::decode(&file).map(Some).map_err(corrupt),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::io(&path, error)),
        }
    }

    pub(super) fn store_catalog(&self, catalog: &Catalog) -> Result<()> {
        self.run_with_reserve(|io| {
            let (path, file) = (self.path.join(CATALOG), catalog.encode());
            async move { log::replace(&io, &path, file).await.map_err(|error| Error::io(&path, error)) }
        })
    }

    /// Replays the journals and lists the logs.
    pub(super) fn scan(&self) -> Result<DataDir> {
        self.run_with_reserve(|io| {
            let path = self.path.clone();
            async move { log::scan_data_dir(&io, &path).await.map_err(Error::scan) }
        })
    }

    /// Checks that a new topic's partitions can have their directories.
    pub(super) fn check_unused(&self, topic: &str, partitions: usize) -> Result<()> {
        let mut paths = (0..partitions).map(|index| self.path.join(format!("{topic}-{index}")));
        paths.find(|path| path.symlink_metadata().is_ok()).map_or(Ok(()), |path| Err(Error::ForeignEntry { path }))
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
        if !fs::metadata(&reserve).is_ok_and(|file| file.len() == RESERVE_BYTES as u64) {
            // A partial reserve is better than none.
            let _ = fs::write(&reserve, vec![0xA5; RESERVE_BYTES]);
        }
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
        if matches!(result, Err(Error::DiskFull { .. })) && fs::remove_file(&reserve).is_ok() {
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
        let path = dir.join(LOCK);
        match File::create(&path).and_then(|file| set_lock(&file, libc::F_WRLCK).map(|()| Lock(file))) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(Error::AlreadyOpen { path: dir.to_owned() }),
            locked => locked.map_err(|error| Error::io(&path, error)),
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

/// Recovery deletes what looks like its own leftovers, so it must never run among foreign files.
fn check_owner(path: &Path) -> Result<()> {
    let failed = |error| Error::io(path, error);
    if path.join("meta.properties").try_exists().map_err(failed)? {
        return Err(Error::BrokerDirectory { path: path.to_owned() });
    }

    let has_catalog = path.join(CATALOG).try_exists().map_err(failed)?;
    for entry in fs::read_dir(path).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        if !has_catalog && !matches!(name.to_str(), Some(LOCK | PRIVATE | "lost+found")) {
            return Err(Error::NotEmpty { path: path.to_owned() });
        }
        // A broker's name for a deleted log. This API deletes none.
        if name.to_string_lossy().ends_with("-delete") {
            return Err(Error::ForeignEntry { path: path.join(name) });
        }
    }
    Ok(())
}

/// The rings of a killed process go on writing for a moment, and keep this file locked until they are done.
fn wait_for_predecessor(dir: &Path) -> io::Result<File> {
    let running = File::create(dir.join(RUNNING))?;
    let deadline = Instant::now() + PREDECESSOR_TIMEOUT;
    while Instant::now() < deadline {
        match running.try_lock() {
            Ok(()) => return Ok(running),
            Err(TryLockError::WouldBlock) => thread::sleep(Duration::from_millis(2)),
            Err(TryLockError::Error(error)) => return Err(error),
        }
    }
    Err(io::Error::new(
        io::ErrorKind::TimedOut,
        "the kernel is still finishing the previous owner's writes; retry later",
    ))
}
