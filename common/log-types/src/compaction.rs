//! The producer and transaction state that a compaction pass needs from the log's owner.

use records::batch::AbortedTransaction;

/// The input of one compaction pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompactionTerms {
    /// The last stable offset. Records from this offset on are not compacted.
    pub upto: i64,
    /// The last offset of each producer's last batch. These batches are kept even when empty, for their sequence
    /// numbers.
    pub last_batches: Vec<i64>,
    /// The aborted transactions. Their records are removed, and supersede no other record. Their markers are kept,
    /// because Fetch responses still list them; the owner forgets them once the first dirty offset has passed them.
    pub aborted: Vec<AbortedTransaction>,
}
