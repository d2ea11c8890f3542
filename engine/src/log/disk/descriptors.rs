//! Descriptors belong to the process, but each shard keeps its own files open. One that finds none asks all to close their idle files.

use crate::io::Waker;
use crate::log::sharing::lock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

/// Shared by all shards.
#[derive(Default)]
pub(crate) struct Descriptors {
    requests: AtomicU64,
    shards: Mutex<Vec<Arc<dyn Waker>>>,
}

impl Descriptors {
    pub(crate) fn join(&self, shard: Arc<dyn Waker>) {
        lock(&self.shards).push(shard);
    }

    /// Has every shard close its idle files in its next turn.
    pub(crate) fn request(&self) {
        self.requests.fetch_add(1, Ordering::Release);
        lock(&self.shards).iter().for_each(|shard| shard.wake());
    }

    /// How many requests there have been.
    pub(crate) fn requests(&self) -> u64 {
        self.requests.load(Ordering::Acquire)
    }
}
