//! The changes that a broker makes to a batch in place. All other bytes stay as the producer sent them.

use crate::crc::crc32c;

use super::header::{Attributes, put};
use super::layout::{self, HEADER_LEN};

/// Assigns the base offset and the leader epoch. The checksum does not cover these twelve bytes, so it stays valid.
///
/// # Panics
/// If `batch` is shorter than a header, which a parsed batch never is.
#[inline]
pub fn patch(batch: &mut [u8], base_offset: i64, leader_epoch: i32) {
    assert!(batch.len() >= HEADER_LEN, "{} bytes are no batch", batch.len());
    put(batch, layout::BASE_OFFSET, base_offset.to_be_bytes());
    put(batch, layout::LEADER_EPOCH, leader_epoch.to_be_bytes());
}

/// Applies `message.timestamp.type=LogAppendTime`: sets the flag and the maximum timestamp, and recomputes the checksum
/// in one pass over the batch. The records keep their timestamp deltas, which readers then ignore.
///
/// # Panics
/// If `batch` is shorter than a header, which a parsed batch never is.
pub fn set_log_append_time(batch: &mut [u8], now_ms: i64) {
    assert!(batch.len() >= HEADER_LEN, "{} bytes are no batch", batch.len());
    // The flag is in the low byte of the attributes.
    batch[layout::ATTRIBUTES + 1] |= Attributes::LOG_APPEND_TIME as u8;
    put(batch, layout::MAX_TIMESTAMP, now_ms.to_be_bytes());
    seal(batch);
}

/// Corrects the header's maximum timestamp, as Kafka's `LogValidator` does, and recomputes the checksum.
///
/// # Panics
/// If `batch` is shorter than a header, which a parsed batch never is.
pub fn set_max_timestamp(batch: &mut [u8], max_timestamp: i64) {
    assert!(batch.len() >= HEADER_LEN, "{} bytes are no batch", batch.len());
    put(batch, layout::MAX_TIMESTAMP, max_timestamp.to_be_bytes());
    seal(batch);
}

/// Replaces the producer id and recomputes the checksum.
///
/// # Panics
/// If `batch` is shorter than a header, which a parsed batch never is.
pub fn set_producer_id(batch: &mut [u8], producer_id: i64) {
    assert!(batch.len() >= HEADER_LEN, "{} bytes are no batch", batch.len());
    put(batch, layout::PRODUCER_ID, producer_id.to_be_bytes());
    seal(batch);
}

/// Writes the length and the checksum of a batch whose records were replaced.
pub(super) fn finish(batch: &mut [u8]) {
    let length = (batch.len() - layout::LENGTH_PREFIX_LEN) as i32;
    put(batch, layout::BATCH_LENGTH, length.to_be_bytes());
    seal(batch);
}

/// Computes the checksum and writes it to the header.
pub fn seal(batch: &mut [u8]) {
    let crc = crc32c(&batch[layout::ATTRIBUTES..]);
    put(batch, layout::CRC, crc.to_be_bytes());
}
