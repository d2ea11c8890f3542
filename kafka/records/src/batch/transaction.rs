//! Transactions as a log has them (KIP-98): a producer's batches count or do not by the next marker of that producer.
//!
//! ```text
//!   offset     10          11          12          13           14
//!              data of 7   data of 8   data of 7   ABORT of 7   data of 8          7: aborted, 10..=13
//!                                                                                  8: open since 11
//! ```

use super::{Attributes, BatchBuilder, BatchHeader, BatchView, ControlRecord, EndTxnMarker, Limits};

/// What the one record of a marker may unpack to.
const MARKER_LIMITS: Limits = Limits { decompressed_bytes_max: 4096 };

/// The end of a transaction in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// The transaction's records count.
    pub is_commit: bool,
    /// Leader epoch of the coordinator that decided.
    pub coordinator_epoch: i32,
}

impl Marker {
    /// The producer of a marker with which a mirror passes over records that its source has deleted. It ends all open transactions, whose
    /// own markers may have been among them. Their records are deleted before.
    pub const GAP_PRODUCER_ID: i64 = i64::MAX;

    /// What a batch says, if it is a marker.
    #[must_use]
    pub fn of(batch: &BatchView<'_>) -> Option<Marker> {
        if !batch.is_control() || !batch.is_transactional() {
            return None;
        }
        let records = batch.records(&MARKER_LIMITS).ok()?;
        let record = records.iter().next()?.ok()?;
        let is_commit = match ControlRecord::decode_key(record.key?).ok()? {
            ControlRecord::Commit => true,
            ControlRecord::Abort => false,
            _ => return None,
        };
        let value = record.value.and_then(|value| EndTxnMarker::decode(value).ok());
        Some(Marker { is_commit, coordinator_epoch: value.map_or(-1, |value| value.coordinator_epoch) })
    }

    /// The batch that says it, at offset 0.
    #[must_use]
    pub fn to_batch(self, producer_id: i64, producer_epoch: i16, timestamp_ms: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new().producer(producer_id, producer_epoch, -1).transactional().control();
        let key = if self.is_commit { ControlRecord::Commit } else { ControlRecord::Abort }.encode_key();
        let value = EndTxnMarker { coordinator_epoch: self.coordinator_epoch }.encode();
        builder.append(timestamp_ms, Some(&key), Some(&value), &[]);
        builder.build()
    }
}

/// All of a batch that says something of its producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerBatch {
    /// Its header.
    pub header: BatchHeader,
    /// If it is one.
    pub marker: Option<Marker>,
}

impl ProducerBatch {
    /// `None` for a batch without a producer id.
    #[must_use]
    pub fn of(batch: &BatchView<'_>) -> Option<ProducerBatch> {
        batch.has_producer_id().then(|| ProducerBatch { header: *batch.header(), marker: Marker::of(batch) })
    }

    /// Whether it has records of a transaction. One that compaction emptied hides nothing, and its marker may be gone by right.
    #[must_use]
    pub fn has_transactional_records(&self) -> bool {
        let attributes = self.header.attributes;
        attributes.has(Attributes::TRANSACTIONAL)
            && !attributes.has(Attributes::CONTROL)
            && self.header.record_count > 0
    }
}

/// A transaction whose records count for nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// Whose it was.
    pub producer_id: i64,
    /// Offset of its first record.
    pub first: i64,
    /// Offset of the marker that ended it.
    pub last: i64,
}
