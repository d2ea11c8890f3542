//! Validates the record set of one partition in a Produce request, version 3 and later.
//!
//! The rules are those of `ProduceRequest.validateRecords`, `UnifiedLog.analyzeAndValidateRecords` and `LogValidator`
//! in Kafka 4.3.1, for batches that are appended without recompression. The broker checks producer epochs, sequences
//! and authorization.
//!
//! Deviations: trailing bytes are rejected even if they are too few for a batch (Kafka trims them), and a transactional
//! batch without a producer id is rejected (Kafka appends it). A wrong maximum timestamp in the header is not an error:
//! after a deep check, [`Validated::max_timestamp`] has the correct one, which the caller writes to the header.

use crate::compress::Codec;

use super::fields::Fields;
use super::header::TimestampType;
use super::{BatchError, BatchView, Limits, check};

/// How much of a batch is validated.
///
/// Kafka validates every record. Only a deep check rejects records that are malformed or exceed the limit on
/// decompressed size. `benches/batch.rs` measures its cost, which for a compressed batch is mostly decompression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Validates the header and the checksum, and trusts the producer that the records are well formed.
    Shallow,
    /// Also validates every record. Decompression is streamed, so memory use does not grow with the batch.
    Deep,
}

/// The inclusive range of timestamps that a topic accepts, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampWindow {
    /// The earliest accepted.
    pub earliest_ms: i64,
    /// The latest accepted.
    pub latest_ms: i64,
}

impl TimestampWindow {
    /// The window of `message.timestamp.before.max.ms` and `message.timestamp.after.max.ms` around `now_ms`.
    #[must_use]
    #[inline]
    pub fn around(now_ms: i64, before_max_ms: i64, after_max_ms: i64) -> Self {
        TimestampWindow {
            earliest_ms: now_ms.saturating_sub(before_max_ms),
            latest_ms: now_ms.saturating_add(after_max_ms),
        }
    }

    fn check(&self, got_ms: i64) -> Result<(), BatchError> {
        let TimestampWindow { earliest_ms, latest_ms } = *self;
        if got_ms == super::NO_TIMESTAMP || (earliest_ms..=latest_ms).contains(&got_ms) {
            return Ok(());
        }
        Err(BatchError::Timestamp { got_ms, earliest_ms, latest_ms })
    }
}

/// What the topic and the request allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProduceRules {
    /// `max.message.bytes`, compared with the size of the batch as received.
    pub batch_bytes_max: usize,
    /// The accepted timestamps; `None` where the topic uses LogAppendTime or accepts all.
    pub timestamp_window: Option<TimestampWindow>,
    /// Whether the topic is compacted, so that every record needs a key. Only a deep check can tell.
    pub keys_required: bool,
    /// Whether zstd may be used: from Produce 7 on (KIP-110).
    pub zstd_allowed: bool,
    /// How much of the batch to validate.
    pub depth: Depth,
    /// Limits on the cost of a deep check.
    pub limits: Limits,
}

impl ProduceRules {
    /// Rules that limit only the batch size, checked to `depth`.
    #[must_use]
    #[inline]
    pub fn new(batch_bytes_max: usize, depth: Depth) -> Self {
        ProduceRules {
            batch_bytes_max,
            timestamp_window: None,
            keys_required: false,
            zstd_allowed: true,
            depth,
            limits: Limits::for_batches_of(batch_bytes_max),
        }
    }
}

/// A batch that may be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validated<'a> {
    /// The batch.
    pub batch: BatchView<'a>,
    /// The largest timestamp, in milliseconds: from the records after a deep check, otherwise from the header.
    pub max_timestamp: i64,
}

/// Checks the record set of one partition. The error names its Kafka code: [`BatchError::kafka_error`].
pub fn validate_produce<'a>(bytes: &'a [u8], rules: &ProduceRules) -> Result<Validated<'a>, BatchError> {
    if bytes.is_empty() {
        return Err(BatchError::Empty);
    }
    let (batch, rest) = BatchView::parse_inline(bytes)?;
    if !rest.is_empty() {
        return Err(BatchError::NotOneBatch { extra_bytes: rest.len() });
    }
    check_request(&batch, rules)?;
    batch.check_crc()?;
    check_origin(&batch)?;
    check_counts(&batch)?;
    check_producer(&batch)?;
    let max_timestamp = match rules.depth {
        Depth::Shallow => check_timestamps(&batch, rules)?,
        Depth::Deep => check_records(&batch, rules)?,
    };
    Ok(Validated { batch, max_timestamp })
}

fn check_request(batch: &BatchView<'_>, rules: &ProduceRules) -> Result<(), BatchError> {
    if batch.codec() == Codec::Zstd && !rules.zstd_allowed {
        return Err(BatchError::CodecNotAllowed { got: Codec::Zstd.id() });
    }
    if batch.base_offset() != 0 {
        return Err(BatchError::BaseOffset { got: batch.base_offset() });
    }
    if batch.size_bytes() > rules.batch_bytes_max {
        return Err(BatchError::TooLarge { got_bytes: batch.size_bytes(), max_bytes: rules.batch_bytes_max });
    }
    Ok(())
}

fn check_origin(batch: &BatchView<'_>) -> Result<(), BatchError> {
    if batch.is_control() {
        return Err(BatchError::ControlFromClient);
    }
    if batch.timestamp_type() == TimestampType::LogAppendTime {
        return Err(BatchError::LogAppendTimeFromClient);
    }
    Ok(())
}

fn check_counts(batch: &BatchView<'_>) -> Result<(), BatchError> {
    let (records, last_offset_delta) = (batch.record_count(), batch.last_offset_delta());
    if records > 0 && last_offset_delta == records - 1 {
        return Ok(());
    }
    Err(BatchError::Counts { records, last_offset_delta, base_offset: batch.base_offset() })
}

fn check_producer(batch: &BatchView<'_>) -> Result<(), BatchError> {
    let consistent = if batch.has_producer_id() {
        batch.producer_epoch() >= 0 && batch.base_sequence() >= 0
    } else {
        !batch.is_transactional()
    };
    if consistent {
        return Ok(());
    }
    Err(BatchError::Sequence {
        producer_id: batch.producer_id(),
        producer_epoch: batch.producer_epoch(),
        base_sequence: batch.base_sequence(),
    })
}

/// Checks the two timestamps in the header: the maximum, and the base, which every client sets to the first record's.
fn check_timestamps(batch: &BatchView<'_>, rules: &ProduceRules) -> Result<i64, BatchError> {
    if let Some(window) = &rules.timestamp_window {
        window.check(batch.base_timestamp())?;
        window.check(batch.max_timestamp())?;
    }
    Ok(batch.max_timestamp())
}

/// Validates every record and returns the largest timestamp.
fn check_records(batch: &BatchView<'_>, rules: &ProduceRules) -> Result<i64, BatchError> {
    let base_timestamp = batch.base_timestamp();
    let mut max_timestamp = super::NO_TIMESTAMP;
    check::each_record(batch, &rules.limits, |index: i32, fields: &Fields<()>| {
        let timestamp = base_timestamp.wrapping_add(fields.timestamp_delta);
        max_timestamp = max_timestamp.max(timestamp);
        check_record(index, fields, timestamp, rules)
    })?;
    Ok(max_timestamp)
}

/// Checks one record against the topic's key and timestamp rules.
pub(super) fn check_record<T>(
    index: i32,
    fields: &Fields<T>,
    timestamp: i64,
    rules: &ProduceRules,
) -> Result<(), BatchError> {
    if rules.keys_required && fields.key.is_none() {
        return Err(BatchError::KeyMissing { index });
    }
    rules.timestamp_window.as_ref().map_or(Ok(()), |window| window.check(timestamp))
}

/// Lists the first `most` records that violate the topic's rules, each with its error, for the response's
/// `RecordErrors` (KIP-467). Call it after [`validate_produce`] has rejected the batch for such a record.
#[must_use]
pub fn refused_records(bytes: &[u8], rules: &ProduceRules, most: usize) -> Vec<(i32, BatchError)> {
    let mut refused = Vec::new();
    let Ok((batch, _)) = BatchView::parse(bytes) else { return refused };
    // If a later record is malformed, the errors found so far are still returned.
    let _ = check::each_record(&batch, &rules.limits, |index: i32, fields: &Fields<()>| {
        let timestamp = batch.base_timestamp().wrapping_add(fields.timestamp_delta);
        if let Err(error) = check_record(index, fields, timestamp, rules) {
            refused.push((index, error));
        }
        if refused.len() < most { Ok(()) } else { Err(BatchError::Empty) }
    });
    refused
}
