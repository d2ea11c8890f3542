//! The operations for a transaction coordinator, and their results.

use super::state::{State, Transaction, TxnId};
use crate::group::offsets::TopicPartition;
use crate::pattern::Pattern;
use protocol::ErrorCode;
use std::collections::BTreeSet;
use std::sync::Arc;

/// An operation for one shard's coordinator.
#[derive(Clone, Debug)]
pub(crate) enum TxnOperation {
    /// A request from the id's producer, or from a partition's leader on its behalf.
    Request(TxnId, TxnRequest),
    Describe(TxnId),
    /// ListTransactions, over all ids of the shard.
    List(Arc<Filter>),
}

/// A request that may change an id's state. `producer` is a producer id and epoch, and `version` that of the
/// transaction protocol.
#[derive(Clone, Debug)]
pub(crate) enum TxnRequest {
    /// InitProducerId: a producer starts, or requests an epoch bump.
    Init {
        timeout_ms: i32,
        /// The producer's current id and epoch, if it has any.
        current: Option<(i64, i16)>,
    },
    /// AddPartitionsToTxn or AddOffsetsToTxn: adds partitions to the transaction.
    Add { producer: (i64, i16), partitions: Vec<TopicPartition>, version: i16 },
    /// Checks that partitions are in the ongoing transaction, without adding them (KIP-890).
    Verify { producer: (i64, i16), partitions: Vec<TopicPartition> },
    /// EndTxn: commits or aborts the transaction.
    End { producer: (i64, i16), is_commit: bool, version: i16 },
}

/// The filters of ListTransactions. A filter that is `None` or empty matches every id, except as noted.
#[derive(Debug, Default)]
pub(crate) struct Filter {
    /// `Some` and empty if none of the requested names is a state. It then matches no id.
    pub(crate) states: Option<Vec<State>>,
    pub(crate) producer_ids: Vec<i64>,
    /// Matches transactions that began more than this many milliseconds ago.
    pub(crate) duration_ms: Option<i64>,
    pub(crate) pattern: Option<Pattern>,
    /// A shard that has not applied the metadata log up to this offset fails the operation, because it may not know all
    /// its partitions of `__transaction_state` yet.
    pub(crate) metadata_offset: i64,
}

/// The result of a [`TxnOperation`].
pub(crate) type TxnResult = Result<TxnOutcome, ErrorCode>;

/// The result of a successful operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TxnOutcome {
    /// The producer id and epoch to use from now on.
    Producer(i64, i16),
    /// All requested partitions are now in the transaction.
    Added,
    /// The result of a verification. `missing` has the requested partitions that are not in the transaction.
    Verified { missing: BTreeSet<TopicPartition> },
    /// The transactions that were described or listed.
    Transactions(Vec<(TxnId, Transaction)>),
}

impl TxnOutcome {
    /// One partition's part of the result of a [`TxnRequest::Add`] or [`TxnRequest::Verify`].
    pub(crate) fn of_partition(result: &TxnResult, topic: &str, partition: i32) -> Result<(), ErrorCode> {
        match result {
            Ok(TxnOutcome::Verified { missing })
                if !missing.is_empty() && missing.contains(&TopicPartition { topic: topic.into(), partition }) =>
            {
                Err(ErrorCode::TransactionAbortable)
            }
            other => other.as_ref().map(drop).map_err(|code| *code),
        }
    }
}
