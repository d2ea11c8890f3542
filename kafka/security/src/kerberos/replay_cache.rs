//! One replay cache of a listener, which its threads use in turn.
//!
//! The library has no timeout, so a disk that hangs keeps the thread that uses its cache. Taking turns limits that to one
//! thread for each cache, and the others go on to the next cache.

use super::lock;
use std::path::PathBuf;
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The replay cache's file in a log directory.
const FILE: &str = ".kerberos-replay-cache";
/// A cache is skipped once a call has taken this long. Another cache does not know its tickets, so a slow disk must not
/// suffice; and the clients that wait have 30 s to log in.
const STALL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct ReplayCache {
    /// The library's name for it.
    name: String,
    /// When the call in progress began.
    busy_since: Mutex<Option<Instant>>,
    freed: Condvar,
}

impl ReplayCache {
    /// The caches in the order of preference. The last is the library's default.
    pub(super) fn all(log_dirs: &[PathBuf]) -> Vec<ReplayCache> {
        let files = log_dirs.iter().map(|dir| format!("file2:{}", dir.join(FILE).display()));
        let names = files.chain(["dfl:".to_owned()]);
        names.map(|name| ReplayCache { name, busy_since: Mutex::default(), freed: Condvar::new() }).collect()
    }

    /// Waits for its turn, and calls `work` with the cache's name. Returns `None` if an earlier call hangs.
    pub(super) fn with<T>(&self, work: impl FnOnce(&str) -> T) -> Option<T> {
        let mut busy_since = lock(&self.busy_since);
        while let Some(since) = *busy_since {
            let left = STALL.checked_sub(since.elapsed())?;
            busy_since = self.freed.wait_timeout(busy_since, left).unwrap_or_else(PoisonError::into_inner).0;
        }
        *busy_since = Some(Instant::now());
        drop(busy_since);

        let result = work(&self.name);
        *lock(&self.busy_since) = None;
        self.freed.notify_one();
        Some(result)
    }
}
