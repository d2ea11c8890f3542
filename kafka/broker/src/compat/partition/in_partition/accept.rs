//! Validation of a record set, in the form that release 0.3 had.

pub use crate::partition::produce::validate::{AppendRules, batch_sequence as sequenced};

use super::ask::Failure;
use crate::partition::produce::validate::{ValidatedBatch, Validation, validate};
use crate::partition::producers::{BatchSequence, Producers, RetainedBatch};
use protocol::batch::Depth;
use std::borrow::Cow;

/// A record set that may be appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Accepted<'a> {
    /// Exactly one batch, whose base offset is not assigned yet.
    pub bytes: Cow<'a, [u8]>,
    /// The last record's offset, relative to the base offset.
    pub last_offset_delta: i32,
    /// The largest timestamp, in milliseconds.
    pub max_timestamp: i64,
    /// The log append time if the topic uses it, otherwise -1.
    pub append_time_ms: i64,
    /// The producer id, epoch and sequence numbers, if the producer is idempotent.
    pub sequenced: Option<BatchSequence>,
    /// The batch belongs to a transaction.
    pub is_transactional: bool,
}

/// The result of validating a record set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict<'a> {
    /// It may be appended.
    Append(Accepted<'a>),
    /// It is a duplicate of this batch.
    Repeated(RetainedBatch),
}

/// Validates `records` as of `now_ms`.
pub fn accept<'a>(
    records: &'a [u8],
    zstd_allowed: bool,
    rules: &AppendRules,
    producers: &Producers,
    now_ms: i64,
) -> Result<Verdict<'a>, Failure> {
    Ok(match validate(records, Depth::Deep, zstd_allowed, rules, producers, now_ms)? {
        Validation::Append(batch) => {
            let ValidatedBatch {
                bytes,
                last_offset_delta,
                max_timestamp,
                append_time_ms,
                sequence: sequenced,
                is_transactional,
            } = batch;
            Verdict::Append(Accepted {
                bytes,
                last_offset_delta,
                max_timestamp,
                append_time_ms,
                sequenced,
                is_transactional,
            })
        }
        Validation::Duplicate(original) => Verdict::Repeated(original),
    })
}
