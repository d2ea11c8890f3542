//! A directory as a bucket, which several processes can share. An object is a file with the same path and bytes.
//!
//! ```text
//!  ROOT/KEY                 an object
//!  ROOT/.ringlog/tmp/…      objects that are being written; each is renamed into place once it is durable
//!  ROOT/.ringlog/lock-NN    serializes the changes to some of the keys, and has the last version given to any of them
//! ```
//!
//! An object's version is its modification time, which each write sets above all earlier ones of that key.
//!
//! The first write creates the root. Once a client has seen `.ringlog`, a root without it is an outage and not an empty
//! bucket: it was moved, or its file system was unmounted.

use crate::host::BLOCKING_THREADS_MAX;
use crate::settings::is_relative_path;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::fs::{self, File, Metadata, TryLockError};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tiering::bucket::{Bucket, BucketError, Call, Condition, Listed, Object, Version};
use tokio::sync::Semaphore;

const PRIVATE_DIR: &str = ".ringlog";
const TEMPORARY_DIR: &str = ".ringlog/tmp";

/// The number of lock files. All processes must agree on it.
const LOCKS: u32 = 64;

/// How long a write waits for its lock. The holder may be a process that is suspended.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// A temporary file of this age was left by a crash. A younger one may belong to another process.
const ABANDONED_AFTER: Duration = Duration::from_secs(3600);

/// The resolutions of file systems' timestamps, in nanoseconds, from the finest to the coarsest.
const TIME_RESOLUTIONS_NS: [u64; 4] = [1, 1_000, 10_000_000, 2_000_000_000];

pub(crate) struct DirectoryBucket {
    directory: Arc<Directory>,
    /// Calls wait here for a thread, and not in tokio's queue, where an abandoned one would keep its body in memory.
    threads: Arc<Semaphore>,
}

impl DirectoryBucket {
    pub(crate) fn new(root: PathBuf) -> DirectoryBucket {
        let directory = Arc::new(Directory { root, is_created: AtomicBool::new(false) });
        DirectoryBucket { directory, threads: Arc::new(Semaphore::new(BLOCKING_THREADS_MAX)) }
    }

    fn call<T: Send + 'static>(
        &self,
        access: Access,
        work: impl FnOnce(&Directory) -> io::Result<T> + Send + 'static,
    ) -> Call<T> {
        let (directory, threads) = (Arc::clone(&self.directory), Arc::clone(&self.threads));
        Box::pin(async move {
            let permit = threads.acquire_owned().await;
            let task = tokio::task::spawn_blocking(move || {
                let _permit = permit;
                directory.run(access, work)
            });
            task.await.unwrap_or_else(|error| Err(BucketError::Unknown(error.to_string())))
        })
    }
}

impl Bucket for DirectoryBucket {
    fn put(&self, key: &str, body: Bytes, condition: Condition) -> Call<Version> {
        let key = key.to_owned();
        let call = self.call(Access::Write, move |directory| directory.put(&key, &body, &condition));
        Box::pin(async { call.await?.ok_or(BucketError::ConditionFailed) })
    }

    fn get(&self, key: &str, range: Option<Range<u64>>) -> Call<Object> {
        let key = key.to_owned();
        let call = self.call(Access::Read, move |directory| directory.get(&key, range));
        Box::pin(async { call.await?.ok_or(BucketError::Missing) })
    }

    fn list(&self, directory: &str) -> Call<Vec<Listed>> {
        let prefix = directory.trim_end_matches('/').to_owned();
        self.call(Access::Read, move |directory| directory.list(prefix))
    }

    fn delete(&self, keys: Vec<String>) -> Call<()> {
        self.call(Access::Write, move |directory| directory.delete(&keys))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Read,
    Write,
}

/// The blocking operations.
struct Directory {
    root: PathBuf,
    is_created: AtomicBool,
}

impl Directory {
    fn run<T>(&self, access: Access, work: impl FnOnce(&Directory) -> io::Result<T>) -> Result<T, BucketError> {
        // A read must leave nothing in the place of a bucket that is away.
        if access == Access::Read
            && !self.is_created.load(Ordering::Acquire)
            && !fs::exists(self.root.join(PRIVATE_DIR)).map_err(|error| self.error(&error))?
        {
            return work(self).map_err(|error| self.error(&error));
        }
        self.create_once().map_err(|error| self.error(&error))?;

        // A missing file means a missing object only if the bucket was there before and after.
        self.check_presence()?;
        let result = work(self);
        self.check_presence()?;
        result.map_err(|error| self.error(&error))
    }

    fn create_once(&self) -> io::Result<()> {
        if self.is_created.load(Ordering::Acquire) {
            return Ok(());
        }

        let temporary = self.root.join(TEMPORARY_DIR);
        let new_dirs = temporary.ancestors().take_while(|dir| !dir.exists()).count();
        fs::create_dir_all(&temporary)?;
        temporary.ancestors().skip(1).take(new_dirs).try_for_each(sync_dir)?;

        // Another process may be removing the same files.
        for entry in fs::read_dir(&temporary)?.flatten() {
            let modified = entry.metadata().and_then(|metadata| metadata.modified());
            if modified.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > ABANDONED_AFTER)) {
                let _ = fs::remove_file(entry.path());
            }
        }
        self.is_created.store(true, Ordering::Release);
        Ok(())
    }

    fn check_presence(&self) -> Result<(), BucketError> {
        match if_exists(fs::metadata(self.root.join(PRIVATE_DIR))).map_err(|error| self.error(&error))? {
            Some(_) => Ok(()),
            None => Err(BucketError::Unknown(format!(
                "{} has disappeared or was emptied; move it back, or mount its file system again",
                self.root.display()
            ))),
        }
    }

    fn error(&self, error: &io::Error) -> BucketError {
        let message = format!("cannot use the directory {}: {error}", self.root.display());
        match error.kind() {
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem | ErrorKind::NotADirectory => {
                BucketError::Refused(format!(
                    "{message}. remote.log.storage.url must name a directory that this user can write to"
                ))
            }
            ErrorKind::InvalidFilename => BucketError::Refused(message),
            _ => BucketError::Unknown(message),
        }
    }

    /// The file of an object. Keys also come from manifests, so none may lead out of the bucket.
    fn path(&self, key: &str) -> io::Result<PathBuf> {
        if !is_relative_path(key) || Path::new(key).starts_with(PRIVATE_DIR) {
            return Err(io::Error::new(ErrorKind::InvalidFilename, format!("{key:?} is not a valid key")));
        }
        Ok(self.root.join(key))
    }

    /// Returns `None` if the condition does not hold.
    fn put(&self, key: &str, body: &[u8], condition: &Condition) -> io::Result<Option<Version>> {
        let path = self.path(key)?;
        let temporary = Temporary(self.root.join(TEMPORARY_DIR).join(format!("{:016x}", crate::random())));
        let mut file = File::create_new(&temporary.0)?;
        file.write_all(body)?;
        file.sync_data()?;

        let lock = self.lock(key)?;
        let current = if_exists(fs::metadata(&path))?;
        let holds = match condition {
            Condition::None => true,
            Condition::Absent => current.is_none(),
            Condition::Unchanged(expected) => current.as_ref().is_some_and(|current| version(current) == *expected),
        };
        if !holds {
            return Ok(None);
        }
        let stamped = stamp(&file, &lock, current.as_ref())?;
        file.sync_all()?;

        // Directories are created one by one, so that a root that has disappeared is not created again.
        let parents: Vec<&Path> = path.ancestors().skip(1).take(key.matches('/').count()).collect();
        for dir in parents.iter().rev() {
            match fs::create_dir(dir) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
                _ => {}
            }
        }
        fs::rename(&temporary.0, &path)?;
        drop(lock);

        self.sync_parents(&path)?;
        Ok(Some(stamped))
    }

    /// Returns `None` if the object does not exist.
    fn get(&self, key: &str, range: Option<Range<u64>>) -> io::Result<Option<Object>> {
        let path = self.path(key)?;
        let Some(mut file) = if_exists(File::open(&path))? else { return Ok(None) };
        let metadata = file.metadata()?;

        // A replica deletes segments on the strength of a manifest, whose writer may have died before it flushed the
        // rename. Ranges are read only from objects that a manifest lists, which were durable before it.
        if range.is_none() {
            self.sync_parents(&path)?;
        }

        let range = range.unwrap_or(0..u64::MAX);
        let size_bytes = range.end.min(metadata.len()).saturating_sub(range.start);
        let mut bytes = Vec::new();
        bytes.try_reserve_exact(usize::try_from(size_bytes).unwrap_or(usize::MAX))?;
        file.seek(SeekFrom::Start(range.start.min(metadata.len())))?;
        file.take(size_bytes).read_to_end(&mut bytes)?;
        Ok(Some(Object { bytes, version: version(&metadata) }))
    }

    fn list(&self, prefix: String) -> io::Result<Vec<Listed>> {
        let (mut objects, mut pending) = (Vec::new(), vec![prefix]);
        while let Some(prefix) = pending.pop() {
            for entry in if_exists(fs::read_dir(self.path(&prefix)?))?.into_iter().flatten() {
                let entry = entry?;
                let Ok(name) = entry.file_name().into_string() else { continue };
                let key = format!("{prefix}/{name}");
                match if_exists(entry.metadata())? {
                    Some(metadata) if metadata.is_dir() => pending.push(key),
                    Some(metadata) => objects.push(Listed { key, size_bytes: metadata.len() }),
                    None => {}
                }
            }
        }
        Ok(objects)
    }

    fn delete(&self, keys: &[String]) -> io::Result<()> {
        let mut changed_dirs = BTreeSet::new();
        for key in keys {
            let path = self.path(key)?;
            let _lock = self.lock(key)?;
            if if_exists(fs::remove_file(&path))?.is_some() {
                changed_dirs.extend(path.parent().map(Path::to_owned));
            }
        }
        changed_dirs.iter().try_for_each(|dir| sync_dir(dir))
    }

    /// Excludes all other changes to `key`, by any thread or process, until the file is dropped.
    fn lock(&self, key: &str) -> io::Result<File> {
        let index = key.bytes().fold(0, |hash, byte| (hash * 31 + u32::from(byte)) % LOCKS);
        let path = self.root.join(PRIVATE_DIR).join(format!("lock-{index:02}"));
        let file = File::options().read(true).write(true).create(true).truncate(false).open(&path)?;

        let deadline = Instant::now() + LOCK_TIMEOUT;
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::Error(error)) => return Err(error),
                Err(TryLockError::WouldBlock) if Instant::now() >= deadline => {
                    return Err(io::Error::other(format!("another process does not release {}", path.display())));
                }
                Err(TryLockError::WouldBlock) => std::thread::sleep(Duration::from_millis(1)),
            }
        }
    }

    /// Makes an object's name durable. Another process may have created its directories without flushing them yet.
    fn sync_parents(&self, path: &Path) -> io::Result<()> {
        path.ancestors().skip(1).take_while(|dir| dir.starts_with(&self.root)).try_for_each(sync_dir)
    }
}

/// Removes a temporary file, unless it has been renamed.
struct Temporary(PathBuf);

impl Drop for Temporary {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

/// Gives `file` a version that its key has never had, even if the key was deleted or the clock has stepped back.
fn stamp(file: &File, lock: &File, replaced: Option<&Metadata>) -> io::Result<Version> {
    let mut last = [0; 8];
    lock.read_at(&mut last, 0)?;
    let last_ns = u64::from_le_bytes(last).max(replaced.map_or(0, modified_ns));

    for resolution_ns in TIME_RESOLUTIONS_NS {
        let time_ns = since_epoch_ns(SystemTime::now()).max(last_ns.saturating_add(resolution_ns));
        file.set_modified(UNIX_EPOCH + Duration::from_nanos(time_ns))?;
        let stored = file.metadata()?;
        if modified_ns(&stored) > last_ns {
            lock.write_all_at(&modified_ns(&stored).to_le_bytes(), 0)?;
            return Ok(version(&stored));
        }
    }
    Err(io::Error::other("its file system does not store modification times, which conditional writes need"))
}

fn version(metadata: &Metadata) -> Version {
    Version { etag: Some(format!("{:x}-{:x}", modified_ns(metadata), metadata.len())), generation: None }
}

fn modified_ns(metadata: &Metadata) -> u64 {
    metadata.modified().map_or(0, since_epoch_ns)
}

fn since_epoch_ns(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as u64)
}

fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// `None` for a path that does not exist, which includes any path below an object's file.
fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        result => result.map(Some),
    }
}
