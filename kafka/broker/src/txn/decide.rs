//! What a request makes of an id's state: Kafka's checks in Kafka's order, as pure functions. None is called while a transaction is
//! prepared, when Kafka says CONCURRENT_TRANSACTIONS: requests wait for its end.

use super::query::{TxnOutcome, TxnRequest, TxnResult};
use super::settings::TxnSettings;
use super::state::{BUMPS_SINCE, NO_PRODUCER, State, Transaction};
use crate::controller::producer_ids::Block;
use crate::group::offsets::TopicPartition;
use protocol::ErrorCode;
use protocol::btree::CollectBTree;

/// What a decision has at hand.
pub(super) struct Means<'a> {
    pub(super) settings: &'a TxnSettings,
    pub(super) ids: &'a mut Block,
    /// Wall clock, milliseconds.
    pub(super) now_ms: i64,
}

/// What is to be done.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// Nothing changes.
    Answer(TxnResult),
    /// The answer is true once this is durable.
    Write(Transaction, TxnOutcome),
    /// The transaction is aborted so, and then the request is looked at again.
    AbortFirst(Transaction),
    /// The same once there are producer ids.
    NeedsId,
}

pub(super) fn decide(known: Option<&Transaction>, request: &TxnRequest, means: &mut Means<'_>) -> Decision {
    assert!(known.is_none_or(|it| !it.state.is_prepared()), "a request never changes a decided transaction");
    let decided = match (request, known) {
        (&TxnRequest::Init { timeout_ms, current }, _) => init(known, timeout_ms, current, means),
        (_, None) => Err(ErrorCode::InvalidProducerIdMapping),
        (TxnRequest::Add { producer, partitions, version }, Some(known)) => {
            known.check_producer(*producer).map(|()| add(known, partitions, *version, means.now_ms))
        }
        (TxnRequest::Verify { producer, partitions }, Some(known)) => known.check_producer(*producer).map(|()| {
            let missing =
                partitions.iter().filter(|at| known.state != State::Ongoing || !known.partitions.contains(at));
            Decision::Answer(Ok(TxnOutcome::Missing(missing.cloned().collect_set())))
        }),
        (&TxnRequest::End { producer, is_commit, version }, Some(known)) => {
            end(known, producer, is_commit, version, means)
        }
    };
    decided.unwrap_or_else(|code| Decision::Answer(Err(code)))
}

fn init(
    known: Option<&Transaction>,
    timeout_ms: i32,
    current: Option<(i64, i16)>,
    means: &mut Means<'_>,
) -> Result<Decision, ErrorCode> {
    if !(1..=means.settings.timeout_ms_max).contains(&timeout_ms) {
        return Err(ErrorCode::InvalidTransactionTimeout);
    }
    if let (Some(known), Some(current)) = (known, current)
        && current != (known.producer_id, known.epoch)
    {
        let has_missed_it =
            current == (known.producer_id, known.last_epoch) || known.has_replaced(current, means.settings);
        if !has_missed_it || known.state == State::Ongoing {
            return Err(ErrorCode::ProducerFenced);
        }
        if known.epoch <= means.settings.epoch_max {
            return Ok(Decision::Answer(Ok(TxnOutcome::Producer(known.producer_id, known.epoch))));
        }
    }
    if let Some(open) = known.filter(|known| known.state == State::Ongoing) {
        return Ok(fence(open, means).map_or(Decision::NeedsId, Decision::AbortFirst));
    }
    // Who does not say what it has is another process, and the one before must not get the new epoch by asking again.
    let before = known.and(current);
    let (producer_id, epoch) = match known {
        Some(known) if known.epoch < means.settings.epoch_max => (known.producer_id, known.epoch + 1),
        _ => match means.ids.take() {
            Some(producer_id) => (producer_id, 0),
            None => return Ok(Decision::NeedsId),
        },
    };
    let next = Transaction {
        producer_id,
        epoch,
        previous_producer_id: before.map(|(id, _)| id).filter(|id| *id != producer_id).unwrap_or(NO_PRODUCER),
        next_producer_id: NO_PRODUCER,
        last_epoch: before.filter(|(id, _)| *id == producer_id).map_or(-1, |(_, epoch)| epoch),
        timeout_ms,
        state: State::Empty,
        partitions: Default::default(),
        updated_ms: means.now_ms,
        started_ms: -1,
        version: 0,
    };
    Ok(Decision::Write(next, TxnOutcome::Producer(producer_id, epoch)))
}

fn add(known: &Transaction, partitions: &[TopicPartition], version: i16, now_ms: i64) -> Decision {
    let is_open = known.state == State::Ongoing;
    if is_open && partitions.iter().all(|at| known.partitions.contains(at)) {
        return Decision::Answer(Ok(TxnOutcome::Missing(Default::default())));
    }
    let next = Transaction {
        last_epoch: -1,
        state: State::Ongoing,
        partitions: known.partitions.iter().filter(|_| is_open).chain(partitions).cloned().collect_set(),
        updated_ms: now_ms.max(known.updated_ms),
        started_ms: if is_open { known.started_ms } else { now_ms },
        version,
        ..*known
    };
    Decision::Write(next, TxnOutcome::Missing(Default::default()))
}

fn end(
    known: &Transaction,
    producer: (i64, i16),
    is_commit: bool,
    version: i16,
    means: &mut Means<'_>,
) -> Result<Decision, ErrorCode> {
    let bumps = version >= BUMPS_SINCE;
    let done = if is_commit { State::CompleteCommit } else { State::CompleteAbort };
    let go_on = Decision::Answer(Ok(TxnOutcome::Producer(known.producer_id, known.epoch)));
    let is_repeated =
        producer == (known.producer_id, known.epoch.wrapping_sub(1)) || known.has_replaced(producer, means.settings);
    // If the last end has not raised the epoch, it was a twin's, and the epoch is that one's too.
    let was_raised = known.version >= BUMPS_SINCE || (known.last_epoch >= 0 && known.last_epoch == producer.1);
    if bumps && is_repeated && was_raised {
        return match known.state {
            state if state == done && known.epoch <= means.settings.epoch_max => Ok(go_on),
            State::CompleteCommit => Err(ErrorCode::InvalidTxnState),
            // A commit that its timeout has beaten, too: INVALID_TXN_STATE would kill the application (KAFKA-20785).
            _ => Err(ErrorCode::ProducerFenced),
        };
    }
    known.check_producer(producer)?;
    match known.state {
        State::Ongoing if is_commit && means.settings.is_read_only => {
            return Ok(fence(known, means).map_or(Decision::NeedsId, Decision::AbortFirst));
        }
        State::Ongoing => {}
        // Its requests may still be under way, and the next epoch fences them.
        _ if bumps && !is_commit => {}
        state if state == done && !bumps => return Ok(go_on),
        _ => return Err(ErrorCode::InvalidTxnState),
    }
    Ok(prepare(known, is_commit, version, bumps, means).map_or(Decision::NeedsId, |next| {
        let (producer_id, epoch) = next.next_producer();
        Decision::Write(next, TxnOutcome::Producer(producer_id, epoch))
    }))
}

/// Aborts a transaction against its producer's will, in an epoch that it does not have. `None` without a producer id.
pub(super) fn fence(open: &Transaction, means: &mut Means<'_>) -> Option<Transaction> {
    assert_eq!(open.state, State::Ongoing, "only an open transaction is aborted against its producer");
    let bumps = !marks::planted!("coordinator: abort without raising the epoch");
    let version = if means.settings.level >= BUMPS_SINCE && bumps { BUMPS_SINCE } else { 0 };
    prepare(open, false, version, bumps, means)
}

fn prepare(
    known: &Transaction,
    is_commit: bool,
    version: i16,
    bumps: bool,
    means: &mut Means<'_>,
) -> Option<Transaction> {
    assert!(!is_commit || known.state == State::Ongoing, "only an open transaction commits, not {:?}", known.state);
    let is_exhausted = version >= BUMPS_SINCE && known.epoch >= means.settings.epoch_max;
    if is_exhausted {
        marks::reached!("coordinator: a producer ran out of epochs");
    }
    Some(Transaction {
        epoch: known.epoch.saturating_add(bumps.into()),
        next_producer_id: if is_exhausted { means.ids.take()? } else { NO_PRODUCER },
        last_epoch: if bumps { known.epoch } else { -1 },
        state: if is_commit { State::PrepareCommit } else { State::PrepareAbort },
        partitions: known.partitions.clone(),
        updated_ms: if bumps {
            means.now_ms
        } else {
            means.now_ms.max(known.updated_ms.saturating_add(is_commit.into()))
        },
        started_ms: if known.state == State::Ongoing { known.started_ms } else { means.now_ms },
        version,
        ..*known
    })
}

impl Transaction {
    fn check_producer(&self, (producer_id, epoch): (i64, i16)) -> Result<(), ErrorCode> {
        if producer_id != self.producer_id {
            // That id has had its last epoch.
            let is_old = producer_id == self.previous_producer_id && producer_id != NO_PRODUCER;
            return Err(if is_old { ErrorCode::ProducerFenced } else { ErrorCode::InvalidProducerIdMapping });
        }
        // The last epoch of all is a fence, and nobody's.
        if epoch == self.epoch && epoch != i16::MAX { Ok(()) } else { Err(ErrorCode::ProducerFenced) }
    }

    /// Whether this producer id has just taken the place of one that ran out of epochs.
    fn has_replaced(&self, (producer_id, epoch): (i64, i16), settings: &TxnSettings) -> bool {
        producer_id != NO_PRODUCER
            && producer_id == self.previous_producer_id
            && epoch >= settings.epoch_max
            && self.epoch == 0
    }
}
