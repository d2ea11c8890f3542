//! The state transition that each request causes: Kafka's checks in Kafka's order, as functions without I/O.
//!
//! A transaction is *decided* once it is in PrepareCommit or PrepareAbort. None of these functions is called in the
//! states PrepareCommit and PrepareAbort. Kafka returns CONCURRENT_TRANSACTIONS in those states, but here the request
//! waits for the transaction to complete.

use super::operation::{TxnOutcome, TxnRequest, TxnResult};
use super::settings::TxnSettings;
use super::state::{NO_PRODUCER, State, TRANSACTION_VERSION_2, Transaction};
use crate::controller::producer_ids::Block;
use crate::group::offsets::TopicPartition;
use protocol::ErrorCode;
use protocol::btree::CollectBTree;

/// The inputs of a decision, besides the request and the id's state.
pub(super) struct DecisionContext<'a> {
    pub(super) settings: &'a TxnSettings,
    pub(super) producer_ids: &'a mut Block,
    /// Wall clock, milliseconds.
    pub(super) now_ms: i64,
}

/// What the coordinator does with a request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// Respond without changing the state.
    Respond(TxnResult),
    /// Write this state, and respond once it is durable.
    Write(Transaction, TxnOutcome),
    /// Write this `PrepareAbort` state, and evaluate the request again once the abort is complete.
    AbortFirst(Transaction),
    /// Evaluate the request again once this shard has obtained a new block of producer ids.
    NeedsProducerId,
}

/// `txn` is the id's newest state, or `None` for an unknown id.
pub(super) fn decide(txn: Option<&Transaction>, request: &TxnRequest, context: &mut DecisionContext<'_>) -> Decision {
    assert!(txn.is_none_or(|it| !it.state.is_prepared()), "a request never changes a prepared transaction");
    let decided = match (request, txn) {
        (&TxnRequest::Init { timeout_ms, current }, _) => init_producer_id(txn, timeout_ms, current, context),
        (_, None) => Err(ErrorCode::InvalidProducerIdMapping),
        (TxnRequest::Add { producer, partitions, version }, Some(txn)) => {
            txn.check_producer(*producer).map(|()| add_partitions(txn, partitions, *version, context.now_ms))
        }
        (TxnRequest::Verify { producer, partitions }, Some(txn)) => txn.check_producer(*producer).map(|()| {
            let missing = partitions
                .iter()
                .filter(|topic_partition| txn.state != State::Ongoing || !txn.partitions.contains(topic_partition));
            Decision::Respond(Ok(TxnOutcome::Verified { missing: missing.cloned().collect_set() }))
        }),
        (&TxnRequest::End { producer, is_commit, version }, Some(txn)) => {
            end_txn(txn, producer, is_commit, version, context)
        }
    };
    decided.unwrap_or_else(|code| Decision::Respond(Err(code)))
}

/// InitProducerId. `current` is the producer id and epoch of a producer that requests an epoch bump (KIP-360).
fn init_producer_id(
    txn: Option<&Transaction>,
    timeout_ms: i32,
    current: Option<(i64, i16)>,
    context: &mut DecisionContext<'_>,
) -> Result<Decision, ErrorCode> {
    if !(1..=context.settings.timeout_ms_max).contains(&timeout_ms) {
        return Err(ErrorCode::InvalidTransactionTimeout);
    }

    // A producer with an old epoch is fenced, unless it is retrying after the response with its new epoch was lost.
    if let (Some(txn), Some(current)) = (txn, current)
        && current != (txn.producer_id, txn.epoch)
    {
        let is_retry = current == (txn.producer_id, txn.last_epoch) || txn.has_replaced(current, context.settings);
        if !is_retry || txn.state == State::Ongoing {
            return Err(ErrorCode::ProducerFenced);
        }
        if txn.epoch <= context.settings.epoch_max {
            return Ok(Decision::Respond(Ok(TxnOutcome::Producer(txn.producer_id, txn.epoch))));
        }
    }

    // The previous producer's transaction must be aborted before the new one gets an epoch.
    if let Some(ongoing) = txn.filter(|txn| txn.state == State::Ongoing) {
        return Ok(fence_and_abort(ongoing, context).map_or(Decision::NeedsProducerId, Decision::AbortFirst));
    }
    // A request without a producer id and epoch comes from a new producer instance. The previous epoch is then not
    // remembered, so that the old instance cannot obtain the new epoch by retrying InitProducerId.
    let previous = txn.and(current);

    // Bump the epoch. A new id, or one whose epochs are exhausted, gets a new producer id.
    let (producer_id, epoch) = match txn {
        Some(txn) if txn.epoch < context.settings.epoch_max => (txn.producer_id, txn.epoch + 1),
        _ => match context.producer_ids.take() {
            Some(producer_id) => (producer_id, 0),
            None => return Ok(Decision::NeedsProducerId),
        },
    };
    let next = Transaction {
        producer_id,
        epoch,
        previous_producer_id: previous.map(|(id, _)| id).filter(|id| *id != producer_id).unwrap_or(NO_PRODUCER),
        next_producer_id: NO_PRODUCER,
        last_epoch: previous.filter(|(id, _)| *id == producer_id).map_or(-1, |(_, epoch)| epoch),
        timeout_ms,
        state: State::Empty,
        partitions: Default::default(),
        updated_ms: context.now_ms,
        started_ms: -1,
        version: 0,
    };
    Ok(Decision::Write(next, TxnOutcome::Producer(producer_id, epoch)))
}

/// AddPartitionsToTxn and AddOffsetsToTxn. The first partition begins the transaction.
fn add_partitions(txn: &Transaction, partitions: &[TopicPartition], version: i16, now_ms: i64) -> Decision {
    let is_ongoing = txn.state == State::Ongoing;
    if is_ongoing && partitions.iter().all(|topic_partition| txn.partitions.contains(topic_partition)) {
        return Decision::Respond(Ok(TxnOutcome::Added));
    }
    let next = Transaction {
        last_epoch: -1,
        state: State::Ongoing,
        partitions: txn.partitions.iter().filter(|_| is_ongoing).chain(partitions).cloned().collect_set(),
        updated_ms: now_ms.max(txn.updated_ms),
        started_ms: if is_ongoing { txn.started_ms } else { now_ms },
        version,
        ..*txn
    };
    Decision::Write(next, TxnOutcome::Added)
}

/// EndTxn. The response is sent once the prepare record is durable, without waiting for the markers.
fn end_txn(
    txn: &Transaction,
    producer: (i64, i16),
    is_commit: bool,
    version: i16,
    context: &mut DecisionContext<'_>,
) -> Result<Decision, ErrorCode> {
    let bumps_epoch = version >= TRANSACTION_VERSION_2;
    let completed = if is_commit { State::CompleteCommit } else { State::CompleteAbort };
    let confirm_retry = Decision::Respond(Ok(TxnOutcome::Producer(txn.producer_id, txn.epoch)));

    // With transaction version 2, EndTxn bumps the epoch, so a retry carries the previous epoch or producer id.
    let is_retry =
        producer == (txn.producer_id, txn.epoch.wrapping_sub(1)) || txn.has_replaced(producer, context.settings);
    // The previous epoch alone does not prove a retry, because the InitProducerId of a new producer instance also bumps
    // the epoch. InitProducerId resets `version` and `last_epoch`, so `was_bumped` is then false, and `check_producer`
    // fences the old instance.
    let was_bumped = txn.version >= TRANSACTION_VERSION_2 || (txn.last_epoch >= 0 && txn.last_epoch == producer.1);
    if bumps_epoch && is_retry && was_bumped {
        return match txn.state {
            state if state == completed && txn.epoch <= context.settings.epoch_max => Ok(confirm_retry),
            State::CompleteCommit => Err(ErrorCode::InvalidTxnState),
            // This includes a commit that arrives after the transaction has timed out and been aborted. It gets
            // PRODUCER_FENCED, because INVALID_TXN_STATE would be fatal to the application (KAFKA-20785).
            _ => Err(ErrorCode::ProducerFenced),
        };
    }
    txn.check_producer(producer)?;
    match txn.state {
        // With replication between regions, a failover makes this cluster read-only. The cluster that takes over aborts
        // all open transactions, so this cluster must not commit any.
        State::Ongoing if is_commit && context.settings.is_read_only => {
            return Ok(fence_and_abort(txn, context).map_or(Decision::NeedsProducerId, Decision::AbortFirst));
        }
        State::Ongoing => {}
        // With transaction version 2, an abort is valid without an ongoing transaction: the producer's requests may
        // still be in flight, and the epoch bump fences them.
        _ if bumps_epoch && !is_commit => {}
        // A retried EndTxn before transaction version 2, where ending a transaction does not bump the epoch.
        state if state == completed && !bumps_epoch => return Ok(confirm_retry),
        _ => return Err(ErrorCode::InvalidTxnState),
    }

    // The response carries the producer id and epoch for the next transaction.
    Ok(prepare_commit_or_abort(txn, is_commit, version, bumps_epoch, context).map_or(
        Decision::NeedsProducerId,
        |next| {
            let (producer_id, epoch) = next.next_producer();
            Decision::Write(next, TxnOutcome::Producer(producer_id, epoch))
        },
    ))
}

/// Aborts an ongoing transaction, and fences its producer with an epoch bump. Returns `None` if that needs a new
/// producer id and none is available.
pub(super) fn fence_and_abort(ongoing: &Transaction, context: &mut DecisionContext<'_>) -> Option<Transaction> {
    assert_eq!(ongoing.state, State::Ongoing, "only an open transaction is aborted by the coordinator");
    let bumps_epoch = !marks::injected_bug!("coordinator: abort without raising the epoch");
    let version =
        if context.settings.feature_level >= TRANSACTION_VERSION_2 && bumps_epoch { TRANSACTION_VERSION_2 } else { 0 };
    prepare_commit_or_abort(ongoing, false, version, bumps_epoch, context)
}

/// The `PrepareCommit` or `PrepareAbort` state. Returns `None` if it needs a new producer id and none is available.
fn prepare_commit_or_abort(
    txn: &Transaction,
    is_commit: bool,
    version: i16,
    bumps_epoch: bool,
    context: &mut DecisionContext<'_>,
) -> Option<Transaction> {
    assert!(!txn.state.is_prepared(), "the outcome of a transaction is decided once");
    assert!(!is_commit || txn.state == State::Ongoing, "only an open transaction commits, not {:?}", txn.state);

    // If the producer id has run out of epochs, the markers still use that producer id, with its last epoch. The next
    // producer id takes effect once the transaction is complete.
    let is_exhausted = version >= TRANSACTION_VERSION_2 && txn.epoch >= context.settings.epoch_max;
    if is_exhausted {
        marks::reached!("coordinator: a producer ran out of epochs");
    }
    Some(Transaction {
        epoch: txn.epoch.saturating_add(bumps_epoch.into()),
        next_producer_id: if is_exhausted { context.producer_ids.take()? } else { NO_PRODUCER },
        last_epoch: if bumps_epoch { txn.epoch } else { -1 },
        state: if is_commit { State::PrepareCommit } else { State::PrepareAbort },
        partitions: txn.partitions.clone(),
        // This time becomes the commit markers' timestamp. A region failover identifies a commit by producer id, epoch
        // and that timestamp (`region/cut/evidence.rs`), so two commits in one epoch need different times.
        updated_ms: if bumps_epoch {
            context.now_ms
        } else {
            context.now_ms.max(txn.updated_ms.saturating_add(is_commit.into()))
        },
        started_ms: if txn.state == State::Ongoing { txn.started_ms } else { context.now_ms },
        version,
        ..*txn
    })
}

impl Transaction {
    fn check_producer(&self, (producer_id, epoch): (i64, i16)) -> Result<(), ErrorCode> {
        if producer_id != self.producer_id {
            // A request with the previous producer id, which was replaced when it ran out of epochs, comes from a
            // fenced producer.
            let is_previous = producer_id == self.previous_producer_id && producer_id != NO_PRODUCER;
            return Err(if is_previous { ErrorCode::ProducerFenced } else { ErrorCode::InvalidProducerIdMapping });
        }
        // The highest epoch is reserved for fencing, and is never given to a producer.
        if epoch == self.epoch && epoch != i16::MAX { Ok(()) } else { Err(ErrorCode::ProducerFenced) }
    }

    /// Whether the current producer id has just replaced the given one, whose epochs were exhausted.
    fn has_replaced(&self, (producer_id, epoch): (i64, i16), settings: &TxnSettings) -> bool {
        producer_id != NO_PRODUCER
            && producer_id == self.previous_producer_id
            && epoch >= settings.epoch_max
            && self.epoch == 0
    }
}
