//! A borrowed batch with a validated header.
//!
//! Parsing validates the length, the magic, the codec, and the consistency of counts and offsets. It does not verify
//! the checksum ([`BatchView::check_crc`]) or the records: those take a pass over the bytes, which the caller may
//! already have made.

use crate::compress::Codec;
use crate::crc::crc32c;

use super::header::{Attributes, BatchHeader, TimestampType};
use super::layout::{self, HEADER_LEN};
use super::limits::{Limits, RECORD_LEN_MIN};
use super::records::Records;
use super::{BatchError, MAGIC};

/// One whole batch, borrowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchView<'a> {
    bytes: &'a [u8],
    header: BatchHeader,
    codec: Codec,
}

impl<'a> BatchView<'a> {
    /// Parses the first batch of `bytes`, and returns it with the remaining bytes.
    ///
    /// Compacted batches are accepted: they have fewer records than offsets, possibly none.
    pub fn parse(bytes: &'a [u8]) -> Result<(Self, &'a [u8]), BatchError> {
        Self::parse_inline(bytes)
    }

    /// For the produce path, where returning the view through memory costs as much as parsing it.
    #[inline(always)]
    pub(super) fn parse_inline(bytes: &'a [u8]) -> Result<(Self, &'a [u8]), BatchError> {
        let size = size_of_first(bytes)?;
        let Some((batch, rest)) = bytes.split_at_checked(size) else {
            return Err(BatchError::Truncated { needed: size, got: bytes.len() });
        };
        let Some(head) = batch.first_chunk::<HEADER_LEN>() else {
            return Err(BatchError::Length { got: (size - layout::LENGTH_PREFIX_LEN) as i32 });
        };
        let header = BatchHeader::decode(head);
        let codec = header.attributes.codec().map_err(|got| BatchError::UnknownCodec { got })?;
        let view = BatchView { bytes: batch, header, codec };
        view.check_counts()?;
        Ok((view, rest))
    }

    /// Verifies the checksum.
    #[inline]
    pub fn check_crc(&self) -> Result<(), BatchError> {
        let computed = crc32c(&self.bytes[layout::ATTRIBUTES..]);
        if computed == self.header.crc { Ok(()) } else { Err(BatchError::Crc { stored: self.header.crc, computed }) }
    }

    /// The records, decompressed within `limits` if necessary. The checksum is not verified.
    pub fn records(&self, limits: &Limits) -> Result<Records<'a>, BatchError> {
        Records::open(self, limits)
    }

    /// Calls `visit` with the offset and timestamp (in milliseconds) of each record, in order. Compressed records are
    /// streamed, so memory use is bounded.
    pub fn each_timestamp(&self, limits: &Limits, visit: impl FnMut(i64, i64)) -> Result<(), BatchError> {
        super::check::each_timestamp(self, limits, visit)
    }

    /// The largest record timestamp, in milliseconds. It comes from the header, unless that is below the base timestamp:
    /// some producers leave it unset, and release 0.1 stored it unchanged. In that case the records are scanned. The
    /// base timestamp itself does not count, because compaction may have removed its record.
    #[must_use]
    pub fn largest_timestamp(&self) -> i64 {
        let BatchHeader { base_timestamp, max_timestamp, record_count, .. } = self.header;
        let is_unset = max_timestamp < base_timestamp
            && record_count > 0
            && self.timestamp_type() == TimestampType::CreateTime
            && self.delete_horizon_ms().is_none();
        if !is_unset {
            return max_timestamp;
        }
        let mut largest = max_timestamp;
        let read = self.each_timestamp(&Limits::default(), |_, timestamp| largest = largest.max(timestamp));
        if read.is_ok() { largest } else { base_timestamp }
    }

    /// Whether any record's timestamp is at least `timestamp`, regardless of the header. False if the records cannot be
    /// read.
    #[must_use]
    pub fn reaches_timestamp(&self, timestamp: i64) -> bool {
        if self.max_timestamp() >= timestamp || self.timestamp_type() == TimestampType::LogAppendTime {
            return self.max_timestamp() >= timestamp && self.record_count() > 0;
        }
        let mut reaches = false;
        let read = self.each_timestamp(&Limits::default(), |_, found| reaches |= found >= timestamp);
        reaches && read.is_ok()
    }

    #[inline]
    fn check_counts(&self) -> Result<(), BatchError> {
        let BatchHeader { base_offset, last_offset_delta, record_count, .. } = self.header;
        let fits = base_offset >= 0
            && last_offset_delta >= 0
            && record_count >= 0
            && i64::from(record_count) <= i64::from(last_offset_delta) + 1
            && base_offset.checked_add(i64::from(last_offset_delta) + 1).is_some();
        let justified = self.codec != Codec::None || record_count as usize <= self.body().len() / RECORD_LEN_MIN;
        if fits && justified {
            return Ok(());
        }
        Err(BatchError::Counts { records: record_count, last_offset_delta, base_offset })
    }

    /// The whole batch, header included.
    #[must_use]
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// The encoded records, which may be compressed.
    #[must_use]
    #[inline]
    pub fn body(&self) -> &'a [u8] {
        &self.bytes[HEADER_LEN..]
    }

    /// The header's fields.
    #[must_use]
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Bytes of the whole batch, header included.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Offset of the first record.
    #[must_use]
    pub fn base_offset(&self) -> i64 {
        self.header.base_offset
    }

    /// The last offset of the batch, even if compaction has removed that record.
    #[must_use]
    pub fn last_offset(&self) -> i64 {
        self.header.last_offset()
    }

    /// The offset after the last offset.
    #[must_use]
    pub fn next_offset(&self) -> i64 {
        self.header.next_offset()
    }

    /// The last offset minus the base offset.
    #[must_use]
    pub fn last_offset_delta(&self) -> i32 {
        self.header.last_offset_delta
    }

    /// Epoch of the leader that appended the batch, or -1 before it is appended.
    #[must_use]
    pub fn leader_epoch(&self) -> i32 {
        self.header.leader_epoch
    }

    /// The checksum in the header.
    #[must_use]
    pub fn crc(&self) -> u32 {
        self.header.crc
    }

    /// Codec and flags.
    #[must_use]
    pub fn attributes(&self) -> Attributes {
        self.header.attributes
    }

    /// The codec of the records.
    #[must_use]
    pub fn codec(&self) -> Codec {
        self.codec
    }

    /// The timestamp type.
    #[must_use]
    pub fn timestamp_type(&self) -> TimestampType {
        self.header.attributes.timestamp_type()
    }

    /// Whether the batch belongs to a transaction.
    #[must_use]
    pub fn is_transactional(&self) -> bool {
        self.header.attributes.has(Attributes::TRANSACTIONAL)
    }

    /// Whether the records are control records.
    #[must_use]
    pub fn is_control(&self) -> bool {
        self.header.attributes.has(Attributes::CONTROL)
    }

    /// The time in milliseconds from which compaction may remove the batch's tombstones and markers, if set (KIP-534).
    #[must_use]
    pub fn delete_horizon_ms(&self) -> Option<i64> {
        self.header.attributes.has(Attributes::DELETE_HORIZON).then_some(self.header.base_timestamp)
    }

    /// The base of the records' timestamp deltas, in milliseconds.
    #[must_use]
    pub fn base_timestamp(&self) -> i64 {
        self.header.base_timestamp
    }

    /// Largest timestamp, milliseconds.
    #[must_use]
    pub fn max_timestamp(&self) -> i64 {
        self.header.max_timestamp
    }

    /// Producer id, -1 without idempotence.
    #[must_use]
    pub fn producer_id(&self) -> i64 {
        self.header.producer_id
    }

    /// Producer epoch, -1 without idempotence.
    #[must_use]
    pub fn producer_epoch(&self) -> i16 {
        self.header.producer_epoch
    }

    /// Sequence of the first record, -1 without idempotence.
    #[must_use]
    pub fn base_sequence(&self) -> i32 {
        self.header.base_sequence
    }

    /// Sequence of the last record. Sequences wrap to 0 after `i32::MAX` (Kafka's
    /// `DefaultRecordBatch.incrementSequence`).
    #[must_use]
    #[inline]
    pub fn last_sequence(&self) -> i32 {
        match self.header.base_sequence {
            sequence if sequence < 0 => sequence,
            sequence => ((i64::from(sequence) + i64::from(self.header.last_offset_delta)) & i64::from(i32::MAX)) as i32,
        }
    }

    /// Whether the producer is idempotent.
    #[must_use]
    pub fn has_producer_id(&self) -> bool {
        self.header.producer_id >= 0
    }

    /// Number of records.
    #[must_use]
    pub fn record_count(&self) -> i32 {
        self.header.record_count
    }
}

/// The size of the first batch in `bytes`. The magic is checked first, because legacy formats have shorter headers.
#[inline]
fn size_of_first(bytes: &[u8]) -> Result<usize, BatchError> {
    let Some(prefix) = bytes.first_chunk::<{ layout::CRC }>() else {
        return Err(BatchError::Truncated { needed: HEADER_LEN, got: bytes.len() });
    };
    let [.., a, b, c, d, _, _, _, _, magic] = *prefix;
    let length = i32::from_be_bytes([a, b, c, d]);
    let size = usize::try_from(length).ok().and_then(|length| length.checked_add(layout::LENGTH_PREFIX_LEN));
    match size {
        // In every format, a valid length extends at least past the magic byte.
        Some(size) if size >= layout::CRC => match magic as i8 {
            MAGIC => Ok(size),
            got => Err(BatchError::Magic { got }),
        },
        _ => Err(BatchError::Length { got: length }),
    }
}
