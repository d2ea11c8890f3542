//! Counts of the calls to the bucket, which other threads export as metrics.

use std::sync::atomic::AtomicU64;

/// What the service has sent to the bucket since it started.
#[derive(Debug, Default)]
pub struct Counters {
    /// Writes.
    pub put: CallCounters,
    /// Reads.
    pub get: CallCounters,
    /// Listings.
    pub list: CallCounters,
    /// Deletions, each of up to 1,000 objects.
    pub delete: CallCounters,
    /// The size of all successful writes.
    pub uploaded_bytes: AtomicU64,
    /// The size of all successful reads.
    pub downloaded_bytes: AtomicU64,
}

/// The counts of one kind of call.
#[derive(Debug, Default)]
pub struct CallCounters {
    /// Attempts, including retries.
    pub requests: AtomicU64,
    /// Attempts that timed out, failed or were refused. A missing key or a failed condition is no failure.
    pub failures: AtomicU64,
}

impl Counters {
    /// Each kind of call with its metric label.
    pub fn by_operation(&self) -> [(&'static str, &CallCounters); 4] {
        [("put", &self.put), ("get", &self.get), ("list", &self.list), ("delete", &self.delete)]
    }
}
