//! Released methods of a partition's producer state and transactions.

use crate::partition::producers::{BatchSequence, Producers};
use crate::partition::transactions::{OpenTransaction, Transactions};
use protocol::batch::{AbortedTransaction, ProducerBatch};

#[doc(hidden)]
impl Producers {
    /// Whether `batch` would overtake its producer's first batch.
    #[deprecated(note = "producer state is internal to the broker")]
    pub fn doubts(&self, batch: &BatchSequence) -> bool {
        self.overtakes_first_batch(batch)
    }

    /// Applies the log's next batch.
    #[deprecated(note = "use `broker::partition::lifecycle::recover_producers`")]
    pub fn learn(&mut self, batch: &ProducerBatch, now_ms: i64) {
        self.apply_batch(batch, now_ms);
    }

    /// Forgets the batches from offset `from` on.
    #[deprecated(note = "producer state is internal to the broker")]
    pub fn forget_from(&mut self, from: i64) {
        self.truncate_to(from);
    }
}

#[doc(hidden)]
impl Transactions {
    /// The producer's open transaction.
    #[deprecated(note = "use `Transactions::open_transaction`")]
    pub fn open_of(&self, producer_id: i64) -> Option<OpenTransaction> {
        self.open_transaction(producer_id)
    }

    /// Makes the transactions whose markers are below the high watermark stable.
    #[deprecated(note = "producer state is internal to the broker")]
    pub fn settle(&mut self, high_watermark: i64) {
        self.advance_high_watermark(high_watermark);
    }

    /// The aborted transactions that overlap the offsets `from..upto`.
    #[deprecated(note = "use `Transactions::aborted_in_range`")]
    pub fn touching(&self, from: i64, upto: i64) -> Vec<AbortedTransaction> {
        self.aborted_in_range(from, upto)
    }
}
