//! The names and types that `partition` had up to release 0.3.

mod convert;
pub(crate) mod in_partition;
mod producers;

pub(crate) mod in_producers {
    pub use crate::partition::producers::{
        ActiveProducer as Active, BatchSequence as Sequenced, RetainedBatch as Remembered,
    };
}

pub(crate) mod in_transactions {
    pub use crate::partition::transactions::OpenTransaction as Open;
}
