//! Deleting records from the front of partitions: `ringlog delete-records`, and in [`kafka`] `kafka-delete-records`.

pub mod kafka;
mod own;
pub(crate) mod plan;
pub(crate) mod purge;

pub use own::{DeleteRecordsArgs, run};
