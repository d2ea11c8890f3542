//! Transactions in a log (KIP-98): a producer's next marker commits or aborts its preceding transactional batches.
//!
//! ```text
//!   offset     10          11          12          13           14
//!              data of 7   data of 8   data of 7   ABORT of 7   data of 8          7: aborted, 10..=13
//!                                                                                  8: open since 11
//! ```

use super::{Attributes, BatchBuilder, BatchHeader, BatchView, ControlRecord, EndTxnMarker, Limits};

/// The limit on the decompressed size of a marker's single record.
const MARKER_LIMITS: Limits = Limits { decompressed_bytes_max: 4096 };

/// A transaction marker, which ends a transaction in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// Whether the marker is COMMIT rather than ABORT.
    pub is_commit: bool,
    /// The epoch of the transaction coordinator that wrote the marker.
    pub coordinator_epoch: i32,
}

impl Marker {
    /// The producer id of the marker that a mirror writes to skip offsets that its source has deleted. The marker ends
    /// all open transactions, because their own markers may be in the skipped range. Their records are deleted first.
    pub const GAP_PRODUCER_ID: i64 = i64::MAX;

    /// Decodes the marker, if the batch is one.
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

    /// Encodes the marker as a control batch at offset 0.
    #[must_use]
    pub fn to_batch(self, producer_id: i64, producer_epoch: i16, timestamp_ms: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new().producer(producer_id, producer_epoch, -1).transactional().control();
        let key = if self.is_commit { ControlRecord::Commit } else { ControlRecord::Abort }.encode_key();
        let value = EndTxnMarker { coordinator_epoch: self.coordinator_epoch }.encode();
        builder.append(timestamp_ms, Some(&key), Some(&value), &[]);
        builder.build()
    }
}

/// The parts of a batch that affect producer state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerBatch {
    /// Its header.
    pub header: BatchHeader,
    /// The transaction marker, if the batch is one.
    pub marker: Option<Marker>,
}

impl ProducerBatch {
    /// `None` for a batch without a producer id.
    #[must_use]
    pub fn of(batch: &BatchView<'_>) -> Option<ProducerBatch> {
        batch.has_producer_id().then(|| ProducerBatch { header: *batch.header(), marker: Marker::of(batch) })
    }

    /// Whether the batch has transactional records. A batch that compaction emptied has none, and its marker may
    /// already have been removed.
    #[must_use]
    pub fn has_transactional_records(&self) -> bool {
        let attributes = self.header.attributes;
        attributes.has(Attributes::TRANSACTIONAL)
            && !attributes.has(Attributes::CONTROL)
            && self.header.record_count > 0
    }
}

/// An aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// The producer of the transaction.
    pub producer_id: i64,
    /// Offset of its first record.
    pub first: i64,
    /// Offset of the marker that ended it.
    pub last: i64,
}
