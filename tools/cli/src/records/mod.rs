//! Deleting records from the front of partitions: `ringlog delete-records`, and in [`kafka`] `kafka-delete-records`.

pub mod kafka;
mod own;
mod plan;

pub use own::{DeleteRecordsArgs, run};

use crate::client::Error;
use crate::failure::Failure;
use protocol::ErrorCode;

/// The failure of one partition of `topic`. A DeleteRecords response has no error message, so the causes are named here.
fn partition_failure(topic: &str, error: Error) -> Failure {
    if !matches!(error, Error::Refused { code: ErrorCode::PolicyViolation, .. }) {
        return Failure::from(error);
    }
    Failure::from(error)
        .hint(format!(
            "a compacted topic needs `delete` in cleanup.policy, which also enables retention: \
             ringlog configs set topic {topic} cleanup.policy=compact,delete"
        ))
        .hint("a follower region is read-only: delete the records in the primary")
}
