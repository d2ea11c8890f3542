//! Creates and locks a log directory, and checks that it is writable, before any log in it is opened.

use crate::checkpoints::PRIVATE;
use crate::{inode_reserve, sys};
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// The lock file, with the same name as Kafka's.
const LOCK: &str = ".lock";
/// Marks a partition directory that only Ringlog has written.
pub(crate) const ORIGIN: &str = "ringlog.origin";
/// Replaces [`ORIGIN`] if another broker created the log or appended to it.
const ADOPTED: &str = "ringlog.adopted";
/// Marks an adopted log that has been read in full once.
const CHECKED: &str = "ringlog.checked";
/// Marks a log directory that was first used by a later release than f56da71. That release accepted batches that
/// Kafka's consumers cannot read, and set its own limits on the topics that it took over.
pub const NOT_BY_FIRST: &str = ".ringlog/not-by-first-release";
/// Reserves space for starting on a full disk; see [`settle_reserve`]. Retention also frees it when needed.
const RESERVE: &str = "reserve";
/// Several times what a start has to write.
const RESERVE_BYTES: usize = 256 << 10;
/// Kafka's clean shutdown file. Ringlog removes it at startup, so it shows that Kafka used the directory last.
pub const KAFKA_WAS_HERE: &str = ".kafka_cleanshutdown";

/// Locked for as long as a driver may still write, see [`DataDir::running`].
const RUNNING: &str = "running";
/// How long to wait for the kernel to finish the I/O of a killed process, in milliseconds.
const PREDECESSOR_MS: u64 = 5_000;

/// A log directory that this process keeps locked until the value is dropped.
#[derive(Debug)]
pub struct DataDir {
    /// The absolute path.
    pub path: PathBuf,
    /// Whether the directory was empty or missing.
    pub is_new: bool,
    /// Held by every driver. An `io_uring` ring can keep writing briefly after its process is killed, and the lock on
    /// this file lasts as long as that ring. So the next holder knows that no old write is pending. It is separate
    /// from `.lock`, whose POSIX lock is released when any of its descriptors is closed.
    pub running: Arc<File>,
    /// Set if the directory is new.
    attempt: Option<Attempt>,
    /// It had data, and [`PRIVATE`] was created by this process.
    is_adopted: bool,
    /// Declared last, so that the lock is released after the other fields are dropped.
    _lock: File,
}

/// Cleans up a new log directory when dropped, unless startup has succeeded.
#[derive(Debug)]
struct Attempt {
    /// The log directory.
    path: PathBuf,
    /// The directories that were created for it, innermost first.
    made: Vec<PathBuf>,
    is_kept: AtomicBool,
}

impl Drop for Attempt {
    fn drop(&mut self) {
        if self.is_kept.load(Ordering::Relaxed) {
            return;
        }
        // Errors are ignored, because the startup error matters more. Directories with other files remain.
        let _ = fs::remove_dir_all(self.path.join(PRIVATE));
        let _ = fs::remove_file(self.path.join("meta.properties"));
        let _ = fs::remove_file(self.path.join(LOCK));
        let _ = self.made.iter().try_for_each(fs::remove_dir);
    }
}

/// Why a log directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// A file system operation failed.
    #[error("log directory {path}: cannot {what}: {error}. {hint}")]
    Unusable {
        /// The log directory.
        path: PathBuf,
        /// The operation that failed.
        what: String,
        /// The I/O error.
        error: io::Error,
        /// What the operator can do.
        hint: &'static str,
    },
    /// Another process holds the lock.
    #[error(
        "log directory {path} is in use by {holder} (it holds {path}/.lock). Stop it, or choose another directory with --data-dir"
    )]
    InUse {
        /// The log directory.
        path: PathBuf,
        /// A description of that process, with its pid if known.
        holder: String,
    },
    /// The directory has logs that Ringlog wrote, but no `.ringlog` directory.
    #[error(
        "log directory {path}: {log} was written by ringlog, according to its marker, but {path}/{PRIVATE} is \
         missing, which records what was acknowledged. Copying with `cp -r OLD/* NEW/` leaves it out: copy the \
         directory whole, with `cp -a OLD/. NEW/`. If Kafka has served this directory since, start it there and stop \
         it cleanly first; its logs are then taken over"
    )]
    Incomplete {
        /// The log directory.
        path: PathBuf,
        /// One of the logs.
        log: String,
    },
    /// A killed process still has writes in flight.
    #[error(
        "log directory {path}: the kernel is still finishing writes of a process that has exited ({PREDECESSOR_MS} \
         ms waited). Start again in a moment; if this persists, the disk is stuck"
    )]
    Unfinished {
        /// The log directory.
        path: PathBuf,
    },
}

impl DataDir {
    /// Creates the directory if it is missing, and locks it.
    pub fn open(path: &Path) -> Result<DataDir, DataDirError> {
        let unusable = |what: &str, error: io::Error| {
            let hint = hint(&error);
            DataDirError::Unusable { path: path.to_owned(), what: what.to_owned(), error, hint }
        };
        let missing: Vec<&Path> =
            path.ancestors().take_while(|dir| !dir.as_os_str().is_empty() && !dir.exists()).collect();
        fs::create_dir_all(path).map_err(|error| match path.symlink_metadata() {
            Ok(there) if there.is_symlink() && !path.exists() => DataDirError::Unusable {
                path: path.to_owned(),
                what: "follow its link".to_owned(),
                error,
                hint: "The link target does not exist: is the disk mounted?",
            },
            _ => unusable("create it", error),
        })?;
        let made: Vec<PathBuf> = missing.into_iter().filter_map(|dir| fs::canonicalize(dir).ok()).collect();
        let path = fs::canonicalize(path).map_err(|error| unusable("resolve it", error))?;
        if path.join(engine::log::CATALOG).exists() {
            return Err(DataDirError::Unusable {
                path,
                what: "serve it".to_owned(),
                error: io::Error::other("it belongs to an application that embeds the storage engine"),
                hint: "Choose another directory with --data-dir",
            });
        }
        let unidentified = |error| unusable("identify its logs", error);
        if let Some(log) = orphans(&path).map_err(unidentified)?.into_iter().next() {
            return Err(DataDirError::Incomplete { path, log });
        }
        if !path.join(PRIVATE).exists() {
            mark_adopted(&path).map_err(unidentified)?;
        }
        let is_new = is_empty(&path).map_err(unidentified)?;
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .read(true)
            .write(true)
            .open(path.join(LOCK))
            .map_err(|error| unusable("write its .lock file", error))?;
        if let Err(held) = sys::lock_whole(&lock).map_err(|error| unusable("lock its .lock file", error))? {
            let holder = held.pid.map_or("another process".to_owned(), |pid| format!("process {pid}"));
            return Err(DataDirError::InUse { path, holder });
        }
        if !is_at(&lock, &path.join(LOCK)).map_err(|error| unusable("inspect its .lock file", error))? {
            return Err(DataDirError::InUse { path, holder: "another start".to_owned() });
        }
        let attempt = is_new.then(|| Attempt { path: path.clone(), made, is_kept: AtomicBool::new(false) });
        if let Err(error) = inode_reserve::release(&path) {
            tracing::debug!(folder = %path.display(), %error, "no reserved inodes were released");
        }
        let is_ours = path.join(PRIVATE).exists();
        fs::create_dir_all(path.join(PRIVATE)).map_err(|error| unusable("create its .ringlog directory", error))?;
        if !is_ours {
            File::create(path.join(NOT_BY_FIRST))
                .map_err(|error| unusable("write .ringlog/not-by-first-release", error))?;
        }
        let running = File::create(path.join(PRIVATE).join(RUNNING))
            .map_err(|error| unusable("write .ringlog/running", error))?;
        match predecessor(|| running.try_lock()) {
            Predecessor::Ended => {}
            Predecessor::Unfinished => return Err(DataDirError::Unfinished { path }),
            Predecessor::Unknown(error) => tracing::warn!(
                folder = %path.display(), %error,
                "its file system does not support file locks, so pending writes of a recently killed process cannot \
                 be detected"
            ),
        }
        // Startup needs the reserve only if the disk is full.
        let private = path.join(PRIVATE);
        if let Err(error) = sys::free_bytes(&private).and_then(|free| settle_reserve(&private, free)) {
            tracing::debug!(folder = %path.display(), %error, "no space is reserved for starting on a full disk");
        }
        Ok(DataDir { path, is_new, running: Arc::new(running), attempt, is_adopted: !is_new && !is_ours, _lock: lock })
    }

    /// Returns `.ringlog` if it was just created in another broker's log directory. Kafka does not start while it
    /// exists.
    pub fn adoption(&self) -> Option<PathBuf> {
        self.is_adopted.then(|| self.path.join(PRIVATE))
    }

    /// Call this once startup is accepted. Keeps a newly created directory, and reserves inodes for the next start.
    pub fn keep(&self) {
        reserve_inodes(&self.path);
        if let Some(attempt) = &self.attempt {
            attempt.is_kept.store(true, Ordering::Relaxed);
        }
    }
}

/// Whether `path` still refers to `file`. A failed startup removes the lock file that it created.
fn is_at(file: &File, path: &Path) -> io::Result<bool> {
    let ours = file.metadata()?;
    match fs::metadata(path) {
        Ok(there) => Ok((there.dev(), there.ino()) == (ours.dev(), ours.ino())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Whether the directory is empty, apart from `lost+found`.
fn is_empty(path: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(path)? {
        if entry?.file_name() != "lost+found" {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The state of the process that used the directory before.
#[derive(Debug)]
enum Predecessor {
    /// It has no writes in flight.
    Ended,
    /// It still has writes in flight after the timeout.
    Unfinished,
    /// The file system does not support file locks.
    Unknown(io::Error),
}

/// Returns the logs in `data` that Ringlog has served, if `.ringlog` is missing. Returns none if Kafka used the
/// directory last, because the logs are then Kafka's.
pub fn orphans(data: &Path) -> io::Result<Vec<String>> {
    if data.join(PRIVATE).exists() || data.join(KAFKA_WAS_HERE).exists() { Ok(Vec::new()) } else { marked(data) }
}

/// Whether a broker has ever used `path` as a log directory.
pub fn is_data_folder(path: &Path) -> bool {
    let is_log = |entry: fs::DirEntry| engine::log::is_partition_dir(&entry.file_name().to_string_lossy());
    let has_logs = || fs::read_dir(path).into_iter().flatten().flatten().any(is_log);
    path.join("meta.properties").exists() || path.join(PRIVATE).exists() || has_logs()
}

/// The names of the partition directories that have a Ringlog marker file.
fn marked(data: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(data)? {
        let entry = entry?;
        let (dir, name) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
        if engine::log::is_partition_dir(&name) && [ORIGIN, ADOPTED].iter().any(|mark| dir.join(mark).exists()) {
            names.push(name);
        }
    }
    Ok(names)
}

/// Marks the logs that Ringlog served before Kafka did as adopted, and removes their stale indexes.
fn mark_adopted(data: &Path) -> io::Result<()> {
    for name in marked(data)? {
        let dir = data.join(name);
        for file in fs::read_dir(&dir)? {
            let file = file?.path();
            // These files do not reflect what Kafka has appended or compacted since.
            if file.extension().is_some_and(|kind| kind == "ridx") || file.ends_with(CHECKED) {
                fs::remove_file(file)?;
            }
        }
        if dir.join(ORIGIN).exists() {
            fs::rename(dir.join(ORIGIN), dir.join(ADOPTED))?;
        }
    }
    Ok(())
}

/// Creates the reserve if the disk has space, and frees it if the disk is full. Other programs can fill the disk
/// completely, and startup has to write before retention or an operator can free space.
fn settle_reserve(private: &Path, free_bytes: u64) -> io::Result<()> {
    let path = private.join(RESERVE);
    if free_bytes < RESERVE_BYTES as u64 {
        match fs::remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            removed => removed?,
        }
        // Some file systems reuse freed blocks only after an fsync.
        return File::open(private)?.sync_all();
    }
    keep_reserve(private, free_bytes)
}

fn keep_reserve(private: &Path, free_bytes: u64) -> io::Result<()> {
    let path = private.join(RESERVE);
    if free_bytes > 16 * RESERVE_BYTES as u64 && !path.exists() {
        let mut file = File::create(&path)?;
        file.write_all(&vec![0xA5; RESERVE_BYTES])?;
        return file.sync_all();
    }
    Ok(())
}

/// How often a running broker refills the space and inode reserves for its next start.
const REFILL_INTERVAL: Duration = Duration::from_secs(60);

/// Refills the reserves of these log directories periodically. It uses its own thread, because a disk may hang.
pub fn keep_reserves(data: Vec<PathBuf>) -> io::Result<()> {
    let look = move || loop {
        thread::sleep(REFILL_INTERVAL);
        data.iter().for_each(|data| refill_reserves(data));
    };
    thread::Builder::new().name("reserve".to_owned()).spawn(look).map(drop)
}

fn reserve_inodes(data: &Path) {
    if let Err(error) = inode_reserve::fill(data) {
        tracing::debug!(folder = %data.display(), %error, "no inodes are reserved for the next start");
    }
}

/// Refills the reserves, which an earlier start may have used up.
fn refill_reserves(data: &Path) {
    reserve_inodes(data);
    let private = data.join(PRIVATE);
    if let Err(error) = sys::free_bytes(&private).and_then(|free| keep_reserve(&private, free)) {
        tracing::debug!(folder = %data.display(), %error, "no space is reserved for starting on a full disk");
    }
}

/// Waits for the lock that the last process's drivers hold until the kernel is done with them.
fn predecessor(mut try_lock: impl FnMut() -> Result<(), TryLockError>) -> Predecessor {
    let begin = Instant::now();
    loop {
        match try_lock() {
            Ok(()) => return Predecessor::Ended,
            Err(TryLockError::Error(error)) if error.kind() != io::ErrorKind::Interrupted => {
                return Predecessor::Unknown(error);
            }
            Err(_) if begin.elapsed() > Duration::from_millis(PREDECESSOR_MS) => return Predecessor::Unfinished,
            Err(_) => std::thread::sleep(Duration::from_millis(2)),
        }
    }
}

fn hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            "Give the user that runs ringlog write permission, or choose another directory with --data-dir"
        }
        io::ErrorKind::ReadOnlyFilesystem => {
            "The file system is mounted read-only; choose another directory with --data-dir"
        }
        io::ErrorKind::NotADirectory | io::ErrorKind::AlreadyExists => {
            "A file is in the way; remove it, or choose another directory with --data-dir"
        }
        io::ErrorKind::StorageFull => {
            "The file system is full; free some space or inodes (df, df -i), or choose another directory with --data-dir"
        }
        _ if error.raw_os_error() == Some(libc::EMFILE) => "Raise the limit on open files (ulimit -n)",
        _ => "Choose another directory with --data-dir",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_embedded_engines_directory_is_rejected_untouched() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join(PRIVATE)).unwrap();
        fs::write(dir.path().join(engine::log::CATALOG), "").unwrap();

        let error = DataDir::open(dir.path()).unwrap_err().to_string();
        assert!(error.contains("embeds the storage engine"), "{error}");
        assert!(!dir.path().join(LOCK).exists());
    }

    #[test]
    fn a_missing_directory_is_created_and_locked() {
        let temp = tempfile::tempdir().expect("a temporary directory");
        let dir = DataDir::open(&temp.path().join("a/b")).expect("it can be made");
        assert!(dir.path.join(".lock").is_file() && dir.path.join(".ringlog").is_dir());
    }

    #[test]
    fn a_new_directory_is_removed_unless_it_is_kept() {
        let temp = tempfile::tempdir().expect("a temporary directory");
        let path = temp.path().join("a/b");
        let start = || DataDir::open(&path).expect("it can be made");
        drop(start());
        assert!(!temp.path().join("a").exists(), "nothing is left");
        fs::create_dir_all(path.parent().expect("it has one")).expect("writable");
        drop(start());
        assert!(temp.path().join("a").exists() && !path.exists(), "what was there stays");
        let dir = start();
        fs::write(path.join("of others"), "x").expect("writable");
        drop(dir);
        let left: Vec<_> = fs::read_dir(&path).expect("it stays").map(|entry| entry.expect("an entry")).collect();
        assert!(left.len() == 1 && left[0].file_name() == "of others", "{left:?}");
        fs::remove_file(path.join("of others")).expect("it is there");
        start().keep();
        drop(start());
        assert!(path.join(PRIVATE).exists(), "it was served once");
    }

    #[test]
    fn a_lock_that_is_held_is_waited_for_and_one_that_cannot_be_is_not() {
        let mut asked = 0;
        let held_twice = || {
            asked += 1;
            if asked < 3 { Err(TryLockError::WouldBlock) } else { Ok(()) }
        };
        assert!(matches!(predecessor(held_twice), Predecessor::Ended));
        assert_eq!(asked, 3);
        let unsupported = || Err(TryLockError::Error(io::ErrorKind::Unsupported.into()));
        assert!(matches!(predecessor(unsupported), Predecessor::Unknown(_)));
    }

    #[test]
    fn our_logs_without_the_private_directory_are_refused_unless_kafka_has_run_since() {
        let temp = tempfile::tempdir().expect("a temporary directory");
        let log = temp.path().join("t-0");
        fs::create_dir(&log).expect("writable");
        fs::write(log.join(ORIGIN), "sealed").expect("writable");
        fs::write(log.join("00000000000000000000.ridx"), "old").expect("writable");
        let error = DataDir::open(temp.path()).expect_err("a copy without its hidden part").to_string();
        assert!(error.contains("t-0 was written by ringlog") && error.contains("/.ringlog is missing"), "{error}");
        assert!(!temp.path().join(".lock").exists() && !temp.path().join(PRIVATE).exists(), "nothing is made");
        fs::write(temp.path().join(KAFKA_WAS_HERE), "").expect("writable");
        DataDir::open(temp.path()).expect("it is Kafka's");
        let names = fs::read_dir(&log).expect("it is there").map(|entry| entry.expect("an entry").file_name());
        assert_eq!(names.collect::<Vec<_>>(), [ADOPTED]);
        fs::remove_dir_all(temp.path().join(PRIVATE)).expect("it was made");
        fs::remove_file(temp.path().join(KAFKA_WAS_HERE)).expect("it is there");
        let error = DataDir::open(temp.path()).expect_err("the same for a log that Kafka began").to_string();
        assert!(error.contains("t-0 was written by ringlog"), "{error}");
    }

    #[test]
    fn a_full_disk_gets_its_reserve_back() {
        let temp = tempfile::tempdir().expect("a temporary directory");
        let reserve = temp.path().join(RESERVE);
        settle_reserve(temp.path(), 1 << 30).expect("there is room");
        assert_eq!(fs::metadata(&reserve).expect("it is there").len(), RESERVE_BYTES as u64);
        settle_reserve(temp.path(), 1 << 20).expect("neither room nor need");
        assert!(reserve.exists());
        for _ in 0..2 {
            settle_reserve(temp.path(), 0).expect("nothing is written");
            assert!(!reserve.exists());
        }
        settle_reserve(temp.path(), 1 << 20).expect("it would be most of what is left");
        assert!(!reserve.exists());
        fs::create_dir(temp.path().join(PRIVATE)).expect("writable");
        refill_reserves(temp.path());
        assert!(temp.path().join(PRIVATE).join(RESERVE).exists(), "a running broker makes it again");
    }

    #[test]
    fn a_link_to_a_disk_that_is_not_there_is_no_file_in_the_way() {
        let temp = tempfile::tempdir().expect("a temporary directory");
        std::os::unix::fs::symlink(temp.path().join("disk"), temp.path().join("data")).expect("writable");
        let error = DataDir::open(&temp.path().join("data")).expect_err("it leads nowhere").to_string();
        assert!(error.contains("is the disk mounted?") && !error.contains("remove"), "{error}");
    }

    #[test]
    fn a_file_in_the_way_is_named() {
        let temp = tempfile::tempdir().expect("a temporary directory");
        let path = temp.path().join("file");
        fs::write(&path, "x").expect("writable");
        let error = DataDir::open(&path).expect_err("it is a file").to_string();
        assert!(error.contains("file") && error.contains("A file is in the way"), "{error}");
    }
}
