//! The state of one transactional id (Kafka's `TransactionMetadata`), and its valid transitions.

use crate::group::offsets::TopicPartition;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A transactional id.
pub(crate) type TxnId = Arc<str>;

/// From this `transaction.version` on, every commit and abort bumps the producer epoch (KIP-890).
pub(crate) const TRANSACTION_VERSION_2: i16 = 2;

/// The value of an absent producer id.
pub(crate) const NO_PRODUCER: i64 = -1;

/// Kafka's transaction states, in the order of their numeric ids. This coordinator never enters or writes the last two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Empty,
    Ongoing,
    /// The transaction is committed once this record is durable, even if no partition has its marker yet.
    PrepareCommit,
    PrepareAbort,
    CompleteCommit,
    CompleteAbort,
    Dead,
    PrepareEpochFence,
}

impl State {
    /// All states, in the order of their numeric ids.
    pub(crate) const ALL: [State; 8] = {
        use State::*;
        [Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit, CompleteAbort, Dead, PrepareEpochFence]
    };

    /// The name that Kafka's tools show.
    pub(crate) fn name(self) -> String {
        format!("{self:?}")
    }

    /// Whether the outcome is decided, but some partitions may still lack their marker.
    pub(crate) fn is_prepared(self) -> bool {
        matches!(self, State::PrepareCommit | State::PrepareAbort)
    }
}

/// An id's producer and its latest transaction: one record of `__transaction_state`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Transaction {
    pub(crate) producer_id: i64,
    pub(crate) epoch: i16,
    /// The previous producer id, which ran out of epochs. A producer that has missed the response with its new producer
    /// id still sends the previous id when it retries.
    pub(crate) previous_producer_id: i64,
    /// The producer id that replaces `producer_id` once this transaction is complete, or [`NO_PRODUCER`].
    pub(crate) next_producer_id: i64,
    /// The previous epoch, while its producer may not have received the current one. Otherwise -1. It is not stored.
    pub(crate) last_epoch: i16,
    pub(crate) timeout_ms: i32,
    pub(crate) state: State,
    pub(crate) partitions: BTreeSet<TopicPartition>,
    /// Wall clock, milliseconds. Within an epoch it never decreases, and it increases with each commit, so that a
    /// region failover can tell the commits of one epoch apart (`region/cut/evidence.rs`).
    pub(crate) updated_ms: i64,
    /// Wall clock, milliseconds; -1 before the first transaction.
    pub(crate) started_ms: i64,
    /// The version of the transaction protocol that the client uses: see [`TRANSACTION_VERSION_2`].
    pub(crate) version: i16,
}

impl Transaction {
    /// Producer id and epoch once this transaction is complete.
    pub(crate) fn next_producer(&self) -> (i64, i16) {
        if self.next_producer_id == NO_PRODUCER { (self.producer_id, self.epoch) } else { (self.next_producer_id, 0) }
    }

    /// The state that follows a prepared one, once every partition has its marker.
    pub(super) fn completed(&self, now_ms: i64) -> Transaction {
        assert!(self.state.is_prepared(), "only a prepared transaction completes, not {:?}", self.state);
        let (producer_id, epoch) = self.next_producer();
        let is_new = producer_id != self.producer_id;
        Transaction {
            producer_id,
            epoch,
            previous_producer_id: if is_new { self.producer_id } else { NO_PRODUCER },
            next_producer_id: NO_PRODUCER,
            last_epoch: if is_new { -1 } else { self.last_epoch },
            state: if self.state == State::PrepareCommit { State::CompleteCommit } else { State::CompleteAbort },
            partitions: BTreeSet::new(),
            updated_ms: now_ms.max(self.updated_ms),
            ..*self
        }
    }
}

/// Asserts that the coordinator may replace an id's newest state `old` by `new`. `None` is an unknown id.
///
/// `old` may have been loaded from a log that Kafka wrote, so `old` itself is not validated: only the transition from
/// `old` to `new` is checked.
pub(super) fn assert_transition(old: Option<&Transaction>, new: Option<&Transaction>) {
    use State::*;
    let (from, to) = (old.map(|it| it.state), new.map(|it| it.state));
    let is_valid = match from {
        None => matches!(to, None | Some(Empty)),
        Some(Empty | CompleteCommit | CompleteAbort) => {
            to == from || matches!(to, None | Some(Empty | Ongoing | PrepareAbort))
        }
        Some(Ongoing) => matches!(to, Some(Ongoing | PrepareCommit | PrepareAbort)),
        Some(PrepareCommit) => to == Some(CompleteCommit),
        Some(PrepareAbort) => to == Some(CompleteAbort),
        Some(Dead | PrepareEpochFence) => false,
    };
    assert!(is_valid, "a transaction goes from {from:?} to {to:?}");

    // The markers must reach every partition that may have the transaction's records, with a producer id and epoch that
    // the partition accepts.
    if let (Some(Ongoing), Some(old), Some(new)) = (from, old, new) {
        assert_eq!(new.producer_id, old.producer_id, "an open transaction keeps its producer id");
        assert!(new.epoch >= old.epoch, "the epoch of an open transaction falls from {} to {}", old.epoch, new.epoch);
        assert!(new.partitions.is_superset(&old.partitions), "an open transaction keeps its partitions");
    }
}
