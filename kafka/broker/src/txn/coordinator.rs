//! The coordinator of one shard's transactional ids: its fields and its outputs. Its behaviour is in `load`,
//! `requests`, `writes`, `markers` and `timers`.

use super::entry::Entry;
use super::operation::TxnResult;
use super::requests::PendingTxnRequest;
use super::settings::TxnSettings;
use super::state::TxnId;
use crate::Now;
use crate::controller::producer_ids::Block;
use crate::coordinator::LoadState;
use crate::group::memory::OversizedNameBudget;
use crate::group::offsets::TopicPartition;
use crate::memory::Pool;
use crate::metadata::hash;
use crate::partition::request::ReplyTo;
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

/// An action that the shard performs for the coordinator.
#[derive(Debug)]
pub(crate) enum TxnOutput {
    OperationResult(ReplyTo, TxnResult),
    /// Append to a partition of `__transaction_state`, then call [`TxnCoordinator::appended`].
    Append {
        partition: i32,
        batch: Vec<u8>,
        token: u64,
    },
    /// Send transaction markers, then call [`TxnCoordinator::handle_marker_result`] for each partition.
    WriteMarkers(Markers),
    /// Get a block of producer ids, then call [`TxnCoordinator::handle_producer_id_block`].
    RequestProducerIds,
}

/// The markers to send for one transaction.
#[derive(Clone, Debug)]
pub(crate) struct Markers {
    pub(crate) id: TxnId,
    /// A sequence number for this transaction's set of markers. It distinguishes the results of these markers from late
    /// results of the id's earlier transactions or of earlier coordinator epochs.
    pub(crate) marker_sequence: u64,
    /// The id's partition of `__transaction_state`. Its leader epoch is the coordinator epoch.
    pub(crate) state_partition: i32,
    pub(crate) producer_id: i64,
    pub(crate) epoch: i16,
    pub(crate) is_commit: bool,
    /// The wall-clock time of the PrepareCommit or PrepareAbort record. It becomes a commit marker's timestamp.
    pub(crate) prepared_ms: i64,
    /// The transaction's protocol version: see [`version`](super::state::Transaction::version).
    pub(crate) version: i16,
    pub(crate) partitions: Vec<TopicPartition>,
}

/// The transaction coordinator of one shard.
///
/// Load each partition that the shard leads with [`TxnCoordinator::begin_load`], `replay` and `finish_load`. Then, in
/// each iteration of the event loop, pass in operations, call [`TxnCoordinator::handle_timers`] if
/// [`TxnCoordinator::next_deadline`] has passed, and drain [`TxnCoordinator::poll`]. Every operation gets exactly one
/// result.
#[derive(Debug, Default)]
pub(crate) struct TxnCoordinator {
    pub(crate) settings: TxnSettings,
    /// The partition count of `__transaction_state`, or 0 if that topic does not exist.
    pub(crate) partition_count: i32,
    /// The time of the current call.
    pub(super) now: Now,
    pub(super) partitions: BTreeMap<i32, LoadState>,
    /// The state of each transactional id. The map's order is random, so iterate with [`TxnCoordinator::ids_where`].
    pub(super) entries: HashMap<TxnId, Box<Entry>>,
    /// The separate memory limit for transactional ids of more than 512 bytes.
    pub(super) oversized_names: OversizedNameBudget,
    /// The memory limit of this coordinator: the shard's share of `transaction.state.bytes.max`.
    pub(crate) memory: Pool,
    /// The part of `memory` that the partition sets of transactions use.
    pub(super) partition_memory: Pool,
    /// The requests of each id that wait for its previous transaction to complete, or for a block of producer ids, in
    /// order of arrival.
    pub(super) held: BTreeMap<TxnId, VecDeque<PendingTxnRequest>>,
    /// The deadline of each held request, in monotonic milliseconds.
    pub(super) hold_timers: BTreeSet<(u64, TxnId)>,
    /// When each id's failed markers, or its failed CompleteCommit or CompleteAbort record, are retried, in monotonic
    /// milliseconds.
    pub(super) retry_timers: BTreeSet<(u64, TxnId)>,
    /// The next scan for timed-out transactions, in monotonic milliseconds.
    pub(super) next_abort_scan_ms: u64,
    /// The next scan for expired ids, in monotonic milliseconds.
    pub(super) next_expiration_scan_ms: u64,
    /// The producer ids that are left to assign.
    pub(crate) producer_ids: Block,
    /// A request for a block of producer ids is in flight.
    pub(super) is_requesting_ids: bool,
    /// Ids with a record that [`TxnCoordinator::poll`] has yet to submit.
    pub(super) unsubmitted: VecDeque<TxnId>,
    /// Ids whose CompleteCommit or CompleteAbort record is deferred, and when that record is due, in monotonic
    /// milliseconds.
    pub(super) deferred: VecDeque<(u64, TxnId)>,
    /// The id of each append in flight, by token.
    pub(super) appends: FxHashMap<u64, TxnId>,
    /// The deadline of each append in flight, by token, in monotonic milliseconds. An append that has timed out has
    /// none.
    pub(super) append_deadlines: BTreeMap<u64, u64>,
    /// The counter from which append tokens and [`Markers::marker_sequence`] are assigned.
    pub(super) last_token: u64,
    pub(super) outputs: VecDeque<TxnOutput>,
}

impl TxnCoordinator {
    /// Creates a coordinator without partitions.
    pub(crate) fn new(settings: TxnSettings) -> TxnCoordinator {
        TxnCoordinator { settings, ..TxnCoordinator::default() }
    }

    /// The ids that pass a filter, sorted so that the coordinator is deterministic.
    pub(super) fn ids_where(&self, is_wanted: impl Fn(&str, &Entry) -> bool) -> BTreeSet<TxnId> {
        self.entries.iter().filter(|(id, entry)| is_wanted(id, entry)).map(|(id, _)| id.clone()).collect_set()
    }

    /// The id's partition of `__transaction_state`. Fails unless this shard leads it and has loaded it.
    pub(super) fn partition_for(&self, id: &str) -> Result<i32, ErrorCode> {
        let partition = (self.partition_count > 0).then(|| hash::partition_of(id, self.partition_count));
        let (&partition, load) =
            partition.and_then(|it| self.partitions.get_key_value(&it)).ok_or(ErrorCode::NotCoordinator)?;
        load.check().map(|()| partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::txn::limits::{DEFER_MS, HOLD_MS};
    use crate::txn::operation::{TxnOperation, TxnRequest};
    use crate::txn::state::State;
    use crate::{BrokerSettings, ShardId};

    const REPLY_TO: ReplyTo = ReplyTo { shard: ShardId(0), request_id: 0, slot: 0 };

    /// The coordinator of a single, empty partition.
    fn loaded() -> TxnCoordinator {
        let mut it = TxnCoordinator::new(TxnSettings::of(&BrokerSettings::default()));
        it.partition_count = 1;
        it.begin_load(0);
        it.finish_load(Now::default(), 0);
        it
    }

    #[test]
    fn an_error_response_waits_for_the_leadership_check() {
        let outcomes = [
            (Ok(()), ErrorCode::InvalidProducerIdMapping),
            (Err(ErrorCode::NotLeaderOrFollower), ErrorCode::NotCoordinator),
        ];
        for (appended, expected) in outcomes {
            let (mut it, now) = (loaded(), Now::default());
            it.settings.may_be_zombie = true;
            let end = TxnRequest::End { producer: (7, 0), is_commit: true, version: 2 };
            it.handle_operation(now, REPLY_TO, TxnOperation::Request("id".into(), end));
            let Some(TxnOutput::Append { token, .. }) = it.poll() else { panic!("it responded without writing") };
            assert!(it.poll().is_none());
            it.appended(now, token, appended);
            assert!(
                matches!(it.poll(), Some(TxnOutput::OperationResult(_, Err(code))) if code == expected),
                "{appended:?}"
            );
        }
    }

    #[test]
    fn oversized_ids_have_a_separate_memory_limit() {
        let (mut it, now) = (loaded(), Now::default());
        let init = |it: &mut TxnCoordinator, id: &str| {
            it.producer_ids = Block::starting(0);
            let request = TxnOperation::Request(id.into(), TxnRequest::Init { timeout_ms: 1_000, current: None });
            it.handle_operation(now, REPLY_TO, request);
            loop {
                match it.poll() {
                    Some(TxnOutput::Append { token, .. }) => it.appended(now, token, Ok(())),
                    Some(TxnOutput::OperationResult(_, response)) => return response.err(),
                    other => panic!("{other:?}"),
                }
            }
        };

        let long = |number: usize| format!("{number:x<30000}");
        let refused = (0..2_000).find_map(|number| init(&mut it, &long(number)));
        assert_eq!(refused, Some(ErrorCode::TransactionalIdAuthorizationFailed));
        assert_eq!(init(&mut it, &long(0)), None, "a known id");
        assert_eq!(init(&mut it, "short"), None);

        it.unload(0);
        assert!(it.oversized_names.has_room_for(&long(0)));
    }

    #[test]
    fn the_next_transaction_replaces_the_deferred_completion_record() {
        let mut it = loaded();
        let (now, id): (_, TxnId) = (Now::default(), "id".into());
        let topic_partition = TopicPartition { topic: "t".into(), partition: 0 };
        // Performs all outputs, and returns the number of records appended.
        let drain_outputs = |it: &mut TxnCoordinator, now| {
            let mut records = 0;
            while let Some(output) = it.poll() {
                records += usize::from(matches!(output, TxnOutput::Append { .. }));
                match output {
                    TxnOutput::Append { token, .. } => it.appended(now, token, Ok(())),
                    TxnOutput::WriteMarkers(markers) => {
                        it.handle_marker_result(now, &id, markers.marker_sequence, &topic_partition, Ok(()))
                    }
                    TxnOutput::RequestProducerIds => _ = it.handle_producer_id_block(now, Some(Block::starting(0))),
                    TxnOutput::OperationResult(_, response) => assert!(response.is_ok(), "{response:?}"),
                }
            }
            records
        };
        let add =
            |epoch| TxnRequest::Add { producer: (0, epoch), partitions: vec![topic_partition.clone()], version: 2 };
        let end = |epoch| TxnRequest::End { producer: (0, epoch), is_commit: true, version: 2 };
        for request in [TxnRequest::Init { timeout_ms: 1_000, current: None }, add(0), end(0), add(1), end(1)] {
            it.handle_operation(now, REPLY_TO, TxnOperation::Request(id.clone(), request));
            assert_eq!(drain_outputs(&mut it, now), 1);
        }
        let later = Now { mono_ms: DEFER_MS, ..now };
        it.handle_timers(later);
        assert_eq!(drain_outputs(&mut it, later), 1);
        assert_eq!(it.entries[&id].durable_state.as_ref().map(|it| it.state), Some(State::CompleteCommit));
        assert!(it.next_deadline() > Some(HOLD_MS), "the request that waited for a producer id has left a timer");
    }
}
