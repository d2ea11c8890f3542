//! The registry's bounds. Those on a schema's text are in `schemas::limits`.

use std::time::Duration;

/// The size of a request's body.
pub(crate) const BODY_BYTES_MAX: usize = 2 << 20;
/// The number of JSON values in a request's body. Parsed, each takes up to fifty times its size.
pub(crate) const BODY_VALUES_MAX: usize = 20_000;
/// The size of the records of one change, which form one batch. It leaves room below the default `max.message.bytes`.
pub(crate) const BATCH_BYTES_MAX: usize = 1_000_000;
/// The size of a subject's name, with its context.
pub(crate) const SUBJECT_BYTES_MAX: usize = 1024;
/// The size of all contexts that have ever had a schema. They are in the mark, which every batch ends with.
pub(crate) const CONTEXTS_BYTES_MAX: usize = 32 << 10;
/// The number of missing `CONTEXT` records that one change adds.
pub(crate) const CONTEXT_RECORDS_MAX: usize = 32;
/// The number of threads that parse or compare schemas at once.
pub(crate) const PARSES_MAX: usize = 2;
/// The memory of the cache of parsed schemas, unless the node's limit leaves less.
pub(crate) const CACHE_BYTES_MAX: usize = 16 << 20;
/// The number of ids that are skipped after a possible loss of records. It must exceed the number of ids that were lost.
pub(crate) const ID_BLOCK: i32 = 100_000;
/// How long a write is repeated after conflicts, unknown outcomes and failed catch-ups.
pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long after the start of a catch-up a lookup may succeed without another. Deletions and settings take this much longer.
pub(crate) const LEASE: Duration = Duration::from_millis(25);
/// The size of a body that is parsed on the thread that serves all connections.
pub(crate) const INLINE_BODY_BYTES_MAX: usize = 16 << 10;
/// The number of versions with one id that are authorized on that thread.
pub(crate) const INLINE_HOLDERS_MAX: usize = 256;
/// The age at which a state is reloaded, since compaction may have removed tombstones that it has not seen. It is far below the
/// default `delete.retention.ms`.
pub(crate) const STATE_AGE_MAX: Duration = Duration::from_secs(3600);

/// The comparisons for one verdict on schemas with ambiguous references. A change that needs more is incompatible.
pub(crate) const READING_PAIRS_MAX: usize = 256;
