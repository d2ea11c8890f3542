//! Batch validation errors, and the Kafka error code for each.
//!
//! The codes are those of Kafka's `Errors`. They are repeated here because this crate does not depend on `protocol`.

use crate::compress::CompressError;

use super::layout::HEADER_LEN;

const UNKNOWN_SERVER_ERROR: i16 = -1;
pub(super) const CORRUPT_MESSAGE: i16 = 2;
pub(super) const MESSAGE_TOO_LARGE: i16 = 10;
pub(super) const INVALID_TIMESTAMP: i16 = 32;
pub(super) const UNSUPPORTED_COMPRESSION_TYPE: i16 = 76;
pub(super) const INVALID_RECORD: i16 = 87;

/// Why bytes are not an acceptable record batch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The input ends inside the batch. At the end of a fetch response or a log, this is a partial batch, not
    /// corruption.
    #[error("the batch needs {needed} bytes and {got} are there")]
    Truncated {
        /// Bytes required, as far as the available part of the header shows.
        needed: usize,
        /// Bytes available.
        got: usize,
    },
    /// The length field is smaller than a header, or negative.
    #[error("batch length {got}, at least {} expected", HEADER_LEN - super::layout::LENGTH_PREFIX_LEN)]
    Length {
        /// The length field.
        got: i32,
    },
    /// A format that is not magic 2.
    #[error("magic {got}, expected 2")]
    Magic {
        /// The magic byte.
        got: i8,
    },
    /// The checksum does not match the bytes.
    #[error("CRC-32C {computed:#010x}, the batch says {stored:#010x}")]
    Crc {
        /// The checksum in the header.
        stored: u32,
        /// The checksum of the bytes.
        computed: u32,
    },
    /// The attributes name a codec that does not exist.
    #[error("unknown compression type {got}")]
    UnknownCodec {
        /// The codec's number.
        got: u8,
    },
    /// A codec that the version of the request does not allow (KIP-110: zstd from Produce 7 on).
    #[error("compression type {got} is not allowed in this version of the request")]
    CodecNotAllowed {
        /// The codec's number.
        got: u8,
    },
    /// The record count, last offset delta and base offset are inconsistent.
    #[error("{records} records with last offset delta {last_offset_delta} from offset {base_offset}")]
    Counts {
        /// The record count.
        records: i32,
        /// The last offset delta.
        last_offset_delta: i32,
        /// The base offset.
        base_offset: i64,
    },
    /// A produced record set that does not hold exactly one batch.
    #[error("a produced record set holds exactly one batch; {extra_bytes} bytes follow the first")]
    NotOneBatch {
        /// Bytes after the first batch.
        extra_bytes: usize,
    },
    /// A produced record set with no bytes.
    #[error("the record set is empty")]
    Empty,
    /// A produced batch must have base offset 0.
    #[error("base offset {got}, expected 0 from a client")]
    BaseOffset {
        /// The base offset.
        got: i64,
    },
    /// Only brokers may write control batches.
    #[error("clients may not write control batches")]
    ControlFromClient,
    /// The producer id, epoch and base sequence are inconsistent.
    #[error("producer id {producer_id}, epoch {producer_epoch}, base sequence {base_sequence} do not belong together")]
    Sequence {
        /// The producer id.
        producer_id: i64,
        /// The producer epoch.
        producer_epoch: i16,
        /// The base sequence.
        base_sequence: i32,
    },
    /// The batch is larger than the topic allows.
    #[error("batch of {got_bytes} bytes, the topic allows {max_bytes}")]
    TooLarge {
        /// The whole batch, header included.
        got_bytes: usize,
        /// `max.message.bytes`.
        max_bytes: usize,
    },
    /// A timestamp outside the window that the topic allows around now.
    #[error("timestamp {got_ms} ms is out of range: {}", violated_bound(*got_ms, *earliest_ms, *latest_ms))]
    Timestamp {
        /// The timestamp.
        got_ms: i64,
        /// The earliest allowed.
        earliest_ms: i64,
        /// The latest allowed.
        latest_ms: i64,
    },
    /// A client set the LogAppendTime flag, which only the broker may set.
    #[error("clients may not write batches with LogAppendTime")]
    LogAppendTimeFromClient,
    /// The records do not decompress.
    #[error(transparent)]
    Compression(#[from] CompressError),
    /// A record, or the sequence of records, is malformed.
    #[error("record {index}: {reason}")]
    Record {
        /// The index of the record in the batch.
        index: i32,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// A record without a key for a compacted topic.
    #[error("record {index} has no key, which a compacted topic requires")]
    KeyMissing {
        /// The index of the record in the batch.
        index: i32,
    },
}

/// Names only the bound that a timestamp violates: the other one is usually unlimited.
fn violated_bound(got_ms: i64, earliest_ms: i64, latest_ms: i64) -> String {
    if got_ms < earliest_ms {
        format!("message.timestamp.before.max.ms allows {earliest_ms} ms or later")
    } else {
        format!("message.timestamp.after.max.ms allows {latest_ms} ms or earlier")
    }
}

impl BatchError {
    /// The error code for the partition response, as Kafka 4.3.1 chooses it in `ProduceRequest`, `UnifiedLog` and
    /// `LogValidator`.
    ///
    /// There are two deviations. An unknown codec is UNSUPPORTED_COMPRESSION_TYPE, where Kafka returns
    /// UNKNOWN_SERVER_ERROR. Exceeding the limit on decompressed size, which Kafka does not have, is MESSAGE_TOO_LARGE.
    #[must_use]
    pub fn kafka_error(&self) -> i16 {
        match self {
            BatchError::Length { .. } | BatchError::Crc { .. } => CORRUPT_MESSAGE,
            // Kafka rejects magic 0 and 1 from Produce v3 on, and treats any other magic as corruption.
            BatchError::Magic { got: 0 | 1 } => INVALID_RECORD,
            BatchError::Magic { .. } => CORRUPT_MESSAGE,
            BatchError::Compression(CompressError::TooLarge { .. }) | BatchError::TooLarge { .. } => MESSAGE_TOO_LARGE,
            // Not CORRUPT_MESSAGE, which is retriable: producers would resend the same bytes repeatedly.
            BatchError::Compression(_) => UNKNOWN_SERVER_ERROR,
            BatchError::UnknownCodec { .. } | BatchError::CodecNotAllowed { .. } => UNSUPPORTED_COMPRESSION_TYPE,
            BatchError::Timestamp { .. } | BatchError::LogAppendTimeFromClient => INVALID_TIMESTAMP,
            BatchError::Truncated { .. }
            | BatchError::Counts { .. }
            | BatchError::NotOneBatch { .. }
            | BatchError::Empty
            | BatchError::BaseOffset { .. }
            | BatchError::ControlFromClient
            | BatchError::Sequence { .. }
            | BatchError::Record { .. }
            | BatchError::KeyMissing { .. } => INVALID_RECORD,
        }
    }

    /// Whether the input is only incomplete, so that more bytes could make it a valid batch.
    #[must_use]
    pub fn is_partial(&self) -> bool {
        matches!(self, BatchError::Truncated { .. })
    }
}
