//! The 61-byte batch header, decoded without validation.
//!
//! Recovery and `dump-log` use this type because they must inspect invalid headers. For a validated batch, use
//! [`BatchView`](super::BatchView).

use crate::compress::Codec;

use super::layout::{self, HEADER_LEN};
use super::{MAGIC, NO_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, NO_TIMESTAMP};

/// Kafka's timestamp type: whether the producer or the broker set the timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TimestampType {
    /// The producer set a timestamp on each record.
    CreateTime,
    /// The broker set one timestamp for the whole batch, stored as its maximum timestamp.
    LogAppendTime,
}

/// The attributes of a batch: the codec in bits 0 to 2, then one bit per flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub struct Attributes(pub i16);

impl Attributes {
    const CODEC_MASK: i16 = 0x07;
    /// Set when the timestamp type is LogAppendTime.
    pub const LOG_APPEND_TIME: i16 = 0x08;
    /// Set when the batch belongs to a transaction.
    pub const TRANSACTIONAL: i16 = 0x10;
    /// Set when the records are control records.
    pub const CONTROL: i16 = 0x20;
    /// Set when the base timestamp holds the time from which compaction may drop tombstones and markers (KIP-534).
    pub const DELETE_HORIZON: i16 = 0x40;

    /// The codec, or its number if it is unknown.
    #[inline]
    pub fn codec(self) -> Result<Codec, u8> {
        let id = (self.0 & Self::CODEC_MASK) as u8;
        Codec::from_id(id).ok_or(id)
    }

    /// The same flags with another codec.
    #[must_use]
    pub fn with_codec(self, codec: Codec) -> Self {
        Attributes(self.0 & !Self::CODEC_MASK | i16::from(codec.id()))
    }

    /// The timestamp type.
    #[must_use]
    pub fn timestamp_type(self) -> TimestampType {
        if self.has(Self::LOG_APPEND_TIME) { TimestampType::LogAppendTime } else { TimestampType::CreateTime }
    }

    /// Whether any of these bits is set.
    #[must_use]
    pub fn has(self, bits: i16) -> bool {
        self.0 & bits != 0
    }
}

/// An unvalidated batch header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record.
    pub base_offset: i64,
    /// Bytes that follow the length field.
    pub batch_length: i32,
    /// Epoch of the leader that appended the batch, or -1 before it is appended.
    pub leader_epoch: i32,
    /// Format version.
    pub magic: i8,
    /// CRC-32C of the bytes from the attributes on.
    pub crc: u32,
    /// Codec and flags.
    pub attributes: Attributes,
    /// Offset of the last record minus the base offset.
    pub last_offset_delta: i32,
    /// The base of the records' timestamp deltas, in milliseconds. It is also the delete horizon if that flag is set.
    pub base_timestamp: i64,
    /// Largest timestamp, in milliseconds. With LogAppendTime, the append time.
    pub max_timestamp: i64,
    /// Producer id, -1 without idempotence.
    pub producer_id: i64,
    /// Producer epoch, -1 without idempotence.
    pub producer_epoch: i16,
    /// Sequence of the first record, -1 without idempotence.
    pub base_sequence: i32,
    /// Number of records.
    pub record_count: i32,
}

impl BatchHeader {
    /// A new batch at offset 0, without records or a producer. The caller sets its length and checksum.
    pub const EMPTY: BatchHeader = BatchHeader {
        base_offset: 0,
        batch_length: 0,
        leader_epoch: NO_LEADER_EPOCH,
        magic: MAGIC,
        crc: 0,
        attributes: Attributes(0),
        last_offset_delta: -1,
        base_timestamp: NO_TIMESTAMP,
        max_timestamp: NO_TIMESTAMP,
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        base_sequence: NO_SEQUENCE,
        record_count: 0,
    };

    /// Decodes the fields. Any bytes are accepted.
    #[must_use]
    #[inline]
    pub fn decode(bytes: &[u8; HEADER_LEN]) -> Self {
        BatchHeader {
            base_offset: i64::from_be_bytes(field(bytes, layout::BASE_OFFSET)),
            batch_length: i32::from_be_bytes(field(bytes, layout::BATCH_LENGTH)),
            leader_epoch: i32::from_be_bytes(field(bytes, layout::LEADER_EPOCH)),
            magic: i8::from_be_bytes(field(bytes, layout::MAGIC)),
            crc: u32::from_be_bytes(field(bytes, layout::CRC)),
            attributes: Attributes(i16::from_be_bytes(field(bytes, layout::ATTRIBUTES))),
            last_offset_delta: i32::from_be_bytes(field(bytes, layout::LAST_OFFSET_DELTA)),
            base_timestamp: i64::from_be_bytes(field(bytes, layout::BASE_TIMESTAMP)),
            max_timestamp: i64::from_be_bytes(field(bytes, layout::MAX_TIMESTAMP)),
            producer_id: i64::from_be_bytes(field(bytes, layout::PRODUCER_ID)),
            producer_epoch: i16::from_be_bytes(field(bytes, layout::PRODUCER_EPOCH)),
            base_sequence: i32::from_be_bytes(field(bytes, layout::BASE_SEQUENCE)),
            record_count: i32::from_be_bytes(field(bytes, layout::RECORD_COUNT)),
        }
    }

    /// The 61 bytes of these fields.
    #[must_use]
    pub fn encode(&self) -> [u8; HEADER_LEN] {
        let mut bytes = [0; HEADER_LEN];
        put(&mut bytes, layout::BASE_OFFSET, self.base_offset.to_be_bytes());
        put(&mut bytes, layout::BATCH_LENGTH, self.batch_length.to_be_bytes());
        put(&mut bytes, layout::LEADER_EPOCH, self.leader_epoch.to_be_bytes());
        put(&mut bytes, layout::MAGIC, self.magic.to_be_bytes());
        put(&mut bytes, layout::CRC, self.crc.to_be_bytes());
        put(&mut bytes, layout::ATTRIBUTES, self.attributes.0.to_be_bytes());
        put(&mut bytes, layout::LAST_OFFSET_DELTA, self.last_offset_delta.to_be_bytes());
        put(&mut bytes, layout::BASE_TIMESTAMP, self.base_timestamp.to_be_bytes());
        put(&mut bytes, layout::MAX_TIMESTAMP, self.max_timestamp.to_be_bytes());
        put(&mut bytes, layout::PRODUCER_ID, self.producer_id.to_be_bytes());
        put(&mut bytes, layout::PRODUCER_EPOCH, self.producer_epoch.to_be_bytes());
        put(&mut bytes, layout::BASE_SEQUENCE, self.base_sequence.to_be_bytes());
        put(&mut bytes, layout::RECORD_COUNT, self.record_count.to_be_bytes());
        bytes
    }

    /// Size of the whole batch in bytes, or `None` if the length field is invalid.
    #[must_use]
    pub fn size_bytes(&self) -> Option<usize> {
        let size = usize::try_from(self.batch_length).ok()?.checked_add(layout::LENGTH_PREFIX_LEN)?;
        (size >= HEADER_LEN).then_some(size)
    }

    /// Offset of the last record. Saturates if the fields are invalid.
    #[must_use]
    pub fn last_offset(&self) -> i64 {
        self.base_offset.saturating_add(i64::from(self.last_offset_delta))
    }

    /// The offset after the last record. Saturates if the fields are invalid.
    #[must_use]
    pub fn next_offset(&self) -> i64 {
        self.last_offset().saturating_add(1)
    }
}

/// The `N` bytes at `at`, a constant of `layout`.
pub(super) fn field<const N: usize>(bytes: &[u8; HEADER_LEN], at: usize) -> [u8; N] {
    let mut field = [0; N];
    field.copy_from_slice(&bytes[at..at + N]);
    field
}

/// Writes a field at `at`, a constant of `layout`.
pub(super) fn put<const N: usize>(bytes: &mut [u8], at: usize, field: [u8; N]) {
    bytes[at..at + N].copy_from_slice(&field);
}
