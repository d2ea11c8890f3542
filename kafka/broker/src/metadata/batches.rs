//! Encodes metadata records as consecutive batches, for files that are written in one piece: snapshots and a log's
//! first segment.

use super::record;
use protocol::Writer;
use protocol::batch::BatchBuilder;
use protocol::metadata_record::{MetadataRecord, QuorumRecord};

/// Ringlog's metadata records have no timestamp, because the controller has no clock.
pub const NO_TIMESTAMP: i64 = -1;

/// A batch is closed once it exceeds this size, which is far below the 8 MiB that Kafka reads at once.
const BATCH_BYTES: usize = 1 << 20;

/// A buffer of batches with one epoch and contiguous offsets.
pub(crate) struct Batches {
    pub(crate) bytes: Vec<u8>,
    next: i64,
    epoch: i32,
    timestamp_ms: i64,
}

impl Batches {
    pub(crate) fn new(base_offset: i64, epoch: i32, timestamp_ms: i64) -> Self {
        Self { bytes: Vec::new(), next: base_offset, epoch, timestamp_ms }
    }

    /// Adds one control batch.
    pub(crate) fn control(&mut self, records: &[QuorumRecord<'_>]) {
        let mut builder = BatchBuilder::new().position(self.next, self.epoch).control();
        for record in records {
            let mut w = Writer::new();
            #[expect(clippy::expect_used, reason = "each names its own version")]
            record.encode(&mut w).expect("a control record can be written");
            #[expect(clippy::expect_used, reason = "nothing external was put into it")]
            let value = w.into_bytes().expect("the bytes are all here");
            builder.append(self.timestamp_ms, Some(&record.key()), Some(&value), &[]);
        }
        self.add(builder);
    }

    /// Adds the records in as many batches as needed, using the record versions of `metadata.version` `level`.
    pub(crate) fn data<'a>(&mut self, records: impl IntoIterator<Item = MetadataRecord<'a>>, level: i16) {
        let mut rest = records.into_iter().peekable();
        while rest.peek().is_some() {
            let mut builder = BatchBuilder::new().position(self.next, self.epoch);
            while let Some(record) = rest.next_if(|_| builder.plain_size_bytes() <= BATCH_BYTES) {
                builder.append(self.timestamp_ms, None, Some(&record::encode(&record, level)), &[]);
            }
            self.add(builder);
        }
    }

    fn add(&mut self, builder: BatchBuilder) {
        self.next += i64::from(builder.record_count());
        self.bytes.extend(builder.build());
    }
}
