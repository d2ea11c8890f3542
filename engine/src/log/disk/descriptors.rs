//! The file descriptor limit is process-wide, but each shard keeps its own files open. A shard that runs out of
//! descriptors uses this module to make all shards close their idle files.

use crate::io::Waker;
use crate::log::sharing::lock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

/// A counter of requests to close idle files, which all shards share.
#[derive(Default)]
pub(crate) struct Descriptors {
    requests: AtomicU64,
    shards: Mutex<Vec<Arc<dyn Waker>>>,
}

impl Descriptors {
    pub(crate) fn join(&self, shard: Arc<dyn Waker>) {
        lock(&self.shards).push(shard);
    }

    /// Makes every shard close its idle files in its next event loop iteration.
    pub(crate) fn request(&self) {
        self.requests.fetch_add(1, Ordering::Release);
        lock(&self.shards).iter().for_each(|shard| shard.wake());
    }

    /// How many requests there have been.
    pub(crate) fn requests(&self) -> u64 {
        self.requests.load(Ordering::Acquire)
    }
}
