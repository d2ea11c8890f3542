//! What the registry reports to `ringlog status` and to the metrics.

/// A snapshot of one node's registry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// Whether `_schemas` has been read to its end at least once.
    pub is_loaded: bool,
    /// The offset of the next record to apply.
    pub offset: i64,
    /// The number of subjects, including soft-deleted ones.
    pub subjects: u64,
    /// The number of schema ids.
    pub schemas: u64,
    /// The records of `_schemas` that were skipped because they do not parse.
    pub skipped_records: u64,
    /// Why writes are refused, and what to do.
    pub read_only: Option<String>,
    /// Why the last catch-up failed, if it did.
    pub error: Option<String>,
    /// Totals since the node started.
    pub counters: Counters,
}

/// Totals since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// All requests.
    pub requests: u64,
    /// Responses with a 4xx status.
    pub client_errors: u64,
    /// Responses with a 5xx status.
    pub server_errors: u64,
    /// Batches appended to `_schemas`.
    pub writes: u64,
    /// Appends that lost against another writer, and were decided again.
    pub conflicts: u64,
    /// The times that `_schemas` was read again from its start, because it was truncated or recreated.
    pub reloads: u64,
}
