//! Limits on the cost of reading one batch.

/// The fewest bytes one record takes: length, attributes, two deltas, null key, null value, no headers, one byte each.
pub const RECORD_LEN_MIN: usize = 7;

/// The fewest bytes one record header takes: an empty key and a null value.
pub const RECORD_HEADER_LEN_MIN: usize = 2;

/// The default limit on the decompressed size of one batch: 128 MiB. A batch of the default `max.message.bytes` (1 MiB)
/// reaches it at a compression ratio of 128, which real data does not achieve.
pub const DECOMPRESSED_BYTES_MAX: usize = 128 << 20;

/// Decompressed bytes allowed per byte of `max.message.bytes`. A batch that exceeds this gets MESSAGE_TOO_LARGE, and
/// the Java producer then splits it.
pub const DECOMPRESSED_PER_BYTE: usize = 32;

/// The caller's limits for reading one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Decompression fails once its output exceeds this size.
    pub decompressed_bytes_max: usize,
}

impl Limits {
    /// The limits for a topic whose `max.message.bytes` is `batch_bytes_max`. Decompression blocks the shard's thread,
    /// so its output is bounded in proportion.
    #[must_use]
    #[inline]
    pub fn for_batches_of(batch_bytes_max: usize) -> Limits {
        let in_proportion = batch_bytes_max.saturating_mul(DECOMPRESSED_PER_BYTE);
        Limits { decompressed_bytes_max: in_proportion.min(DECOMPRESSED_BYTES_MAX) }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Limits { decompressed_bytes_max: DECOMPRESSED_BYTES_MAX }
    }
}
