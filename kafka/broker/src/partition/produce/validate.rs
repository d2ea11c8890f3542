//! Validates a produced record set, like Kafka's `LogValidator`. This is a pure function: nothing is stored here.
//!
//! A batch is appended as it was received, with three exceptions, each of which copies it:
//! - `message.timestamp.type` is LogAppendTime;
//! - the largest timestamp in its header is not that of its records;
//! - `compression.type` differs from the producer's codec.

use crate::config::TopicSettings;
use crate::config::topic_settings::{CompressionType, TimestampType};
use crate::limits::RECORD_ERRORS_MAX;
use crate::partition::producers::{BatchSequence, Producers, RetainedBatch, SequenceError};
use crate::partition::request::ProduceError;
use protocol::ErrorCode;
use protocol::batch::{
    BatchError, BatchView, Depth, Limits, NO_TIMESTAMP, ProduceRules, TimestampWindow, Validated, recompress,
    refused_records, set_log_append_time, set_max_timestamp, validate_produce,
};
use protocol::compress::Codec;
use std::borrow::Cow;

/// The topic configuration that applies to appends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendRules {
    /// `max.message.bytes`.
    pub batch_bytes_max: usize,
    /// `segment.bytes`: no batch can be larger.
    pub segment_bytes: usize,
    /// `message.timestamp.before.max.ms`.
    pub before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub after_max_ms: i64,
    /// `message.timestamp.type` is LogAppendTime.
    pub log_append_time: bool,
    /// Every record needs a key: the topic is compacted.
    pub keys_required: bool,
    /// `delete.retention.ms`: the minimum time for which compaction keeps tombstones and transaction markers.
    pub delete_retention_ms: i64,
    /// Recompress to this codec and level; `None` keeps the producer's.
    pub codec: Option<(Codec, Option<i32>)>,
    /// The topic accepts batches only from `ringlog mirror`, not from producers.
    pub is_mirrored: bool,
}

impl AppendRules {
    pub(crate) fn of(settings: &TopicSettings) -> AppendRules {
        let codec = match settings.compression_type {
            CompressionType::Producer => None,
            CompressionType::Uncompressed => Some((Codec::None, None)),
            CompressionType::Gzip => {
                Some((Codec::Gzip, Some(settings.compression_gzip_level).filter(|level| *level >= 0)))
            }
            CompressionType::Snappy => Some((Codec::Snappy, None)),
            CompressionType::Lz4 => Some((Codec::Lz4, Some(settings.compression_lz4_level))),
            CompressionType::Zstd => Some((Codec::Zstd, Some(settings.compression_zstd_level))),
        };
        AppendRules {
            batch_bytes_max: settings.max_message_bytes.unsigned_abs() as usize,
            segment_bytes: settings.segment_bytes.unsigned_abs() as usize,
            before_max_ms: settings.message_timestamp_before_max_ms,
            after_max_ms: settings.message_timestamp_after_max_ms,
            log_append_time: settings.message_timestamp_type == TimestampType::LogAppendTime,
            keys_required: settings.cleanup_policy.compact,
            delete_retention_ms: settings.delete_retention_ms,
            codec,
            is_mirrored: settings.is_mirrored,
        }
    }

    /// Whether the topic's `cleanup.policy` includes `compact`.
    #[inline]
    pub(crate) fn is_compacted(&self) -> bool {
        self.keys_required
    }
}

impl Default for AppendRules {
    fn default() -> Self {
        AppendRules {
            batch_bytes_max: 1_048_588,
            segment_bytes: 1 << 30,
            before_max_ms: i64::MAX,
            after_max_ms: 3_600_000,
            log_append_time: false,
            keys_required: false,
            delete_retention_ms: 86_400_000,
            codec: None,
            is_mirrored: false,
        }
    }
}

/// A record set that may be appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ValidatedBatch<'a> {
    /// Exactly one batch, whose base offset is not assigned yet.
    pub(crate) bytes: Cow<'a, [u8]>,
    /// The last record's offset, relative to the base offset.
    pub(crate) last_offset_delta: i32,
    /// The largest timestamp, in milliseconds.
    pub(crate) max_timestamp: i64,
    /// The log append time if the topic uses it, otherwise -1.
    pub(crate) append_time_ms: i64,
    /// The producer id, epoch and sequence numbers, if the producer is idempotent.
    pub(crate) sequence: Option<BatchSequence>,
    /// The batch belongs to a transaction.
    pub(crate) is_transactional: bool,
}

/// The result for a valid record set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Validation<'a> {
    Append(ValidatedBatch<'a>),
    /// The producer has retried this batch, which is already in the log.
    Duplicate(RetainedBatch),
}

/// Checks the batch's format, checksum, size, timestamps and sequence numbers. `depth` says whether compressed records are checked too.
#[inline]
pub(crate) fn validate<'a>(
    records: &'a [u8],
    depth: Depth,
    zstd_allowed: bool,
    rules: &AppendRules,
    producers: &Producers,
    now_ms: i64,
) -> Result<Validation<'a>, ProduceError> {
    validate_with(records, depth, zstd_allowed, rules, producers, now_ms, validate_produce)
}

/// Like [`validate`], with `check_batch` in place of [`validate_produce`].
#[inline(always)]
pub(super) fn validate_with<'a>(
    records: &'a [u8],
    depth: Depth,
    zstd_allowed: bool,
    rules: &AppendRules,
    producers: &Producers,
    now_ms: i64,
    check_batch: impl FnOnce(&'a [u8], &ProduceRules) -> Result<Validated<'a>, BatchError>,
) -> Result<Validation<'a>, ProduceError> {
    let window = TimestampWindow::around(now_ms, rules.before_max_ms, rules.after_max_ms);
    let checks = ProduceRules {
        timestamp_window: (!rules.log_append_time).then_some(window),
        keys_required: rules.is_compacted(),
        zstd_allowed,
        ..ProduceRules::new(rules.batch_bytes_max, depth)
    };
    let valid = check_batch(records, &checks).map_err(|error| error_with_records(records, &error, &checks))?;
    let batch = valid.batch;
    if batch.size_bytes() > rules.segment_bytes {
        let message = format!("a batch of {} bytes exceeds a segment of {}", batch.size_bytes(), rules.segment_bytes);
        return Err(ProduceError::new(ErrorCode::RecordListTooLarge, message));
    }

    let sequence = batch_sequence(&batch);
    if let Some(sequence) = &sequence
        && let Some(original) = producers.check(sequence).map_err(|error| sequence_error(&error))?
    {
        return Ok(Validation::Duplicate(original));
    }

    let bytes = bytes_to_append(&batch, rules, valid.max_timestamp, now_ms)?;
    let append_time_ms = if rules.log_append_time { now_ms } else { NO_TIMESTAMP };
    Ok(Validation::Append(ValidatedBatch {
        bytes,
        last_offset_delta: batch.last_offset_delta(),
        max_timestamp: if rules.log_append_time { now_ms } else { valid.max_timestamp },
        append_time_ms,
        sequence,
        is_transactional: batch.is_transactional(),
    }))
}

/// The producer id, epoch and sequence numbers of a batch, if it has a producer id.
#[inline]
pub fn batch_sequence(batch: &BatchView<'_>) -> Option<BatchSequence> {
    batch.has_producer_id().then(|| BatchSequence {
        producer_id: batch.producer_id(),
        epoch: batch.producer_epoch(),
        first: batch.base_sequence(),
        last: batch.last_sequence(),
    })
}

/// The batch as received, or a copy if it must be recompressed or its timestamp must be set.
#[inline(always)]
fn bytes_to_append<'a>(
    batch: &BatchView<'a>,
    rules: &AppendRules,
    max_timestamp: i64,
    now_ms: i64,
) -> Result<Cow<'a, [u8]>, ProduceError> {
    let mut bytes = match rules.codec {
        Some((codec, level)) if codec != batch.codec() => {
            let limits = Limits::for_batches_of(rules.batch_bytes_max);
            let recompressed = recompress(batch, codec, level, max_timestamp, rules.batch_bytes_max, &limits);
            Cow::Owned(recompressed.map_err(|error| batch_error(&error))?)
        }
        _ => Cow::Borrowed(batch.bytes()),
    };

    // Recompression has already corrected the largest timestamp.
    if rules.log_append_time {
        set_log_append_time(bytes.to_mut(), now_ms);
    } else if batch.max_timestamp() != max_timestamp
        && matches!(bytes, Cow::Borrowed(_))
        && !marks::injected_bug!("broker: trust a producer's largest timestamp")
    {
        set_max_timestamp(bytes.to_mut(), max_timestamp);
    }
    Ok(bytes)
}

#[cold]
fn batch_error(error: &BatchError) -> ProduceError {
    let code = ErrorCode::try_from(error.kafka_error()).unwrap_or(ErrorCode::CorruptMessage);
    let records = match error {
        BatchError::Record { index, .. } => vec![(*index, error.to_string())],
        _ => Vec::new(),
    };
    ProduceError { code, message: Some(error.to_string()), records }
}

/// Like [`batch_error`], but lists every record that breaks the topic's rules (KIP-467). As in Kafka, an invalid timestamp in any of
/// them decides the error code.
#[cold]
fn error_with_records(records: &[u8], error: &BatchError, checks: &ProduceRules) -> ProduceError {
    if !matches!(error, BatchError::Timestamp { .. } | BatchError::KeyMissing { .. }) {
        return batch_error(error);
    }
    let refused = refused_records(records, checks, RECORD_ERRORS_MAX);
    let timestamp_error =
        refused.iter().map(|(_, error)| error).find(|error| matches!(error, BatchError::Timestamp { .. }));
    let mut rejection = batch_error(timestamp_error.unwrap_or(error));
    rejection.records = refused.iter().map(|(index, error)| (*index, error.to_string())).collect();
    rejection
}

#[cold]
pub(super) fn sequence_error(error: &SequenceError) -> ProduceError {
    let code = match error {
        SequenceError::StaleEpoch { .. } => ErrorCode::InvalidProducerEpoch,
        // Never DUPLICATE_SEQUENCE_NUMBER: clients report it as success, and some reuse sequences for new records.
        SequenceError::OutOfOrder { .. } | SequenceError::Forgotten { .. } => ErrorCode::OutOfOrderSequenceNumber,
    };
    ProduceError::new(code, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::batch::BatchBuilder;

    const NOW_MS: i64 = 1_700_000_000_000;

    fn batch(timestamps: &[i64], codec: Codec) -> Vec<u8> {
        let mut builder = BatchBuilder::new().compression(codec, None).producer(7, 0, 0);
        for timestamp in timestamps {
            let headers = [protocol::batch::Header { key: b"h", value: Some(b"1") }; 2];
            builder.append(*timestamp, Some(b"key"), Some(&[b'v'; 100]), &headers);
        }
        builder.build()
    }

    fn check(bytes: &[u8], rules: AppendRules) -> Result<Validation<'_>, ErrorCode> {
        validate(bytes, Depth::Deep, true, &rules, &Producers::default(), NOW_MS).map_err(|rejection| rejection.code)
    }

    fn accepted(bytes: &[u8], rules: AppendRules) -> ValidatedBatch<'_> {
        match check(bytes, rules) {
            Ok(Validation::Append(accepted)) => accepted,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_batch_is_stored_unmodified() {
        let bytes = batch(&[NOW_MS - 5, NOW_MS], Codec::Lz4);
        let accepted = accepted(&bytes, AppendRules::default());
        assert!(matches!(accepted.bytes, Cow::Borrowed(_)));
        assert_eq!((accepted.last_offset_delta, accepted.max_timestamp, accepted.append_time_ms), (1, NOW_MS, -1));
    }

    #[test]
    fn a_wrong_largest_timestamp_is_corrected() {
        for codec in [Codec::None, Codec::Lz4] {
            for claimed in [NO_TIMESTAMP, 0, NOW_MS - 7_200_000, NOW_MS - 4, i64::MAX] {
                let mut bytes = batch(&[NOW_MS - 5, NOW_MS, NOW_MS - 3], codec);
                set_max_timestamp(&mut bytes, claimed);
                let accepted = accepted(&bytes, AppendRules::default());
                let (stored, _) = BatchView::parse(&accepted.bytes).unwrap();
                stored.check_crc().unwrap();
                assert_eq!((stored.max_timestamp(), accepted.max_timestamp), (NOW_MS, NOW_MS), "{claimed}");
                assert_eq!(stored.body(), BatchView::parse(&bytes).unwrap().0.body());
            }
        }
    }

    #[test]
    fn every_invalid_record_is_listed() {
        let late = NOW_MS + 3_600_001;
        let bytes = batch(&[NOW_MS, late, NOW_MS, late + 1], Codec::Zstd);
        let rejection =
            validate(&bytes, Depth::Deep, true, &AppendRules::default(), &Producers::default(), NOW_MS).unwrap_err();
        let indexes: Vec<i32> = rejection.records.iter().map(|(index, _)| *index).collect();
        assert_eq!((rejection.code, indexes), (ErrorCode::InvalidTimestamp, vec![1, 3]));
        let mut builder = BatchBuilder::new();
        [(NOW_MS, None), (NOW_MS, Some(&b"k"[..])), (late, Some(b"k"))].into_iter().for_each(|(timestamp, key)| {
            builder.append(timestamp, key, Some(b"v"), &[]);
        });
        let rules = AppendRules { keys_required: true, ..AppendRules::default() };
        let rejection =
            validate(&builder.build(), Depth::Deep, true, &rules, &Producers::default(), NOW_MS).unwrap_err();
        let indexes: Vec<i32> = rejection.records.iter().map(|(index, _)| *index).collect();
        assert_eq!((rejection.code, indexes), (ErrorCode::InvalidTimestamp, vec![0, 2]));
    }

    #[test]
    fn log_append_time_rewrites_a_copy() {
        let bytes = batch(&[5, 6], Codec::None);
        let rules = AppendRules { log_append_time: true, ..AppendRules::default() };
        let accepted = accepted(&bytes, rules);
        let (view, _) = BatchView::parse(&accepted.bytes).unwrap();
        view.check_crc().unwrap();
        let stamps: Vec<_> = view.records(&Limits::default()).unwrap().iter().map(|r| r.unwrap().timestamp).collect();
        assert_eq!((stamps, accepted.append_time_ms), (vec![NOW_MS, NOW_MS], NOW_MS));
    }

    #[test]
    fn recompression_keeps_records_headers_and_producer() {
        let bytes = batch(&[NOW_MS - 7, NOW_MS], Codec::None);
        let rules = AppendRules { codec: Some((Codec::Zstd, Some(3))), ..AppendRules::default() };
        let accepted = accepted(&bytes, rules);
        let (stored, _) = BatchView::parse(&accepted.bytes).unwrap();
        stored.check_crc().unwrap();
        let (sent, _) = BatchView::parse(&bytes).unwrap();
        assert_eq!(stored.codec(), Codec::Zstd);
        assert_eq!(batch_sequence(&stored), batch_sequence(&sent));
        let limits = Limits::default();
        assert_eq!(stored.records(&limits).unwrap().bytes(), sent.records(&limits).unwrap().bytes());
    }

    #[test]
    fn invalid_batches_are_rejected() {
        let good = batch(&[NOW_MS], Codec::None);
        let size = good.len();
        let mut crc = good.clone();
        crc[size - 1] ^= 1;
        let mut builder = BatchBuilder::new().producer(7, 0, 0).transactional();
        builder.append(NOW_MS, None, Some(b"v"), &[]);
        let transactional = builder.build();
        let rules = AppendRules::default();
        let table = [
            (crc.as_slice(), rules, ErrorCode::CorruptMessage),
            (&good, AppendRules { batch_bytes_max: size - 1, ..rules }, ErrorCode::MessageTooLarge),
            (&good, AppendRules { segment_bytes: size - 1, ..rules }, ErrorCode::RecordListTooLarge),
            (&batch(&[NOW_MS + 3_600_001], Codec::None), rules, ErrorCode::InvalidTimestamp),
            (
                &batch(&[NOW_MS - 11], Codec::None),
                AppendRules { before_max_ms: 10, ..rules },
                ErrorCode::InvalidTimestamp,
            ),
            (&transactional, AppendRules { keys_required: true, ..rules }, ErrorCode::InvalidRecord),
            (&[], rules, ErrorCode::InvalidRecord),
            (&[good.as_slice(), &good].concat(), rules, ErrorCode::InvalidRecord),
        ];
        for (bytes, rules, code) in table {
            assert_eq!(check(bytes, rules).unwrap_err(), code);
        }
    }
}
