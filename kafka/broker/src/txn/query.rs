//! The queries for a transaction coordinator, and their results.

use super::state::{State, Transaction, TxnId};
use crate::group::consumer::pattern::Pattern;
use crate::group::offsets::TopicPartition;
use protocol::ErrorCode;
use std::collections::BTreeSet;
use std::sync::Arc;

/// One question.
#[derive(Clone, Debug)]
pub(crate) enum TxnQuery {
    /// Of the id's producer, or on its behalf.
    Request(TxnId, TxnRequest),
    Describe(TxnId),
    /// About all ids of a shard.
    List(Arc<Filter>),
}

/// What may change an id's state.
#[derive(Clone, Debug)]
pub(crate) enum TxnRequest {
    /// A producer begins, or wants its epoch raised.
    Init {
        timeout_ms: i32,
        /// Producer id and epoch that it has.
        current: Option<(i64, i16)>,
    },
    /// Partitions are to be in its transaction.
    Add {
        producer: (i64, i16),
        partitions: Vec<TopicPartition>,
        version: i16,
    },
    /// Whether they are.
    Verify {
        producer: (i64, i16),
        partitions: Vec<TopicPartition>,
    },
    End {
        producer: (i64, i16),
        is_commit: bool,
        version: i16,
    },
}

/// Which ids are listed. A list that is empty, or what is `None`, lets all pass.
#[derive(Debug, Default)]
pub(crate) struct Filter {
    /// `Some` and empty where none of the names was a state.
    pub(crate) states: Option<Vec<State>>,
    pub(crate) producer_ids: Vec<i64>,
    /// The transaction began more than so many milliseconds ago.
    pub(crate) duration_ms: Option<i64>,
    pub(crate) pattern: Option<Pattern>,
    /// A shard with older metadata does not know yet what it coordinates.
    pub(crate) metadata_version: i64,
}

/// The answer to a [`TxnQuery`].
pub(crate) type TxnResult = Result<TxnOutcome, ErrorCode>;

/// What went well.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TxnOutcome {
    /// The id and epoch to go on with.
    Producer(i64, i16),
    /// All but these are in the transaction.
    Missing(BTreeSet<TopicPartition>),
    /// Those that were described or listed.
    Transactions(Vec<(TxnId, Transaction)>),
}

impl TxnOutcome {
    /// What an answer to [`TxnRequest::Add`] or [`TxnRequest::Verify`] means for one partition.
    pub(crate) fn of_partition(answer: &TxnResult, topic: &str, partition: i32) -> Result<(), ErrorCode> {
        match answer {
            Ok(TxnOutcome::Missing(missing))
                if !missing.is_empty() && missing.contains(&TopicPartition { topic: topic.into(), partition }) =>
            {
                Err(ErrorCode::TransactionAbortable)
            }
            other => other.as_ref().map(drop).map_err(|code| *code),
        }
    }
}
