//! One shard's transactional ids: loads them, appends each state change to `__transaction_state`, and responds once it
//! is durable.
//!
//! Kafka rejects a request while a record for its transactional id is being written. Here the request is evaluated
//! against the newest record, durable or not, and the response waits until that record is durable. Each record holds
//! the full state, so a failed write does not invalidate later ones.

use super::decide::{Decision, DecisionContext, decide};
use super::limits::{
    DEFER_MS, HELD_MAX, HOLD_MS, ID_BYTES, ID_BYTES_MAX, PARTITION_BYTES, PARTITION_COPY_BYTES, WRITE_WAIT_MS,
};
use super::markers::PendingMarkers;
use super::operation::{Filter, TxnOperation, TxnOutcome, TxnRequest, TxnResult};
use super::record;
use super::settings::TxnSettings;
use super::state::{State, Transaction, TxnId, assert_transition};
use crate::Now;
use crate::controller::producer_ids::Block;
use crate::coordinator::Load;
use crate::group::effects::append_error;
use crate::group::memory::{Charge, LongIdBudget};
use crate::group::offsets::TopicPartition;
use crate::memory::{MemoryLimit, Pool};
use crate::metadata::hash;
use crate::partition::request::ReplyTo;
use protocol::ErrorCode;
use protocol::batch::{BatchView, Limits};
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
    /// Distinguishes these markers from those of the id's other transactions, and of earlier coordinator epochs.
    pub(crate) round: u64,
    /// The id's partition of `__transaction_state`. Its leader epoch is the coordinator epoch.
    pub(crate) state_partition: i32,
    pub(crate) producer_id: i64,
    pub(crate) epoch: i16,
    pub(crate) is_commit: bool,
    /// The wall-clock time of the prepare record. It becomes a commit marker's timestamp.
    pub(crate) decided_ms: i64,
    /// The transaction's protocol version: see [`Transaction::version`].
    pub(crate) version: i16,
    pub(crate) partitions: Vec<TopicPartition>,
}

/// A state change that is not durable yet.
#[derive(Debug)]
struct Write {
    /// `None` until the record is submitted to the log. Until then, a newer state replaces it.
    token: Option<u64>,
    /// The record is deferred until this time, in monotonic milliseconds. 0 if it is not deferred.
    due_ms: u64,
    /// `None` is a tombstone, which removes the transactional id.
    state: Option<Transaction>,
    /// The responses to send once the record is durable.
    responses: Vec<(ReplyTo, TxnResult)>,
}

/// The state of one transactional id.
#[derive(Debug)]
pub(super) struct Entry {
    /// Its partition of `__transaction_state`.
    pub(super) partition: i32,
    /// The state in its last durable record, which is below the high watermark. Markers are sent only for this state.
    pub(super) durable: Option<Transaction>,
    /// Oldest first. Only the last one may still be unsubmitted.
    writes: VecDeque<Write>,
    /// When the ongoing transaction times out, in monotonic milliseconds.
    pub(super) abort_ms: u64,
    /// Set while the durable state is `PrepareCommit` or `PrepareAbort`.
    pub(super) pending_markers: Option<Box<PendingMarkers>>,
    _id_charge: Charge,
    charge: Charge,
    /// The partitions' part of `charge`.
    partition_charge: Charge,
}

impl Entry {
    fn new(
        id: &str,
        partition: i32,
        durable: Option<Transaction>,
        pools: [&Pool; 2],
        long_ids: &LongIdBudget,
    ) -> Box<Self> {
        let (writes, _id_charge) = (VecDeque::new(), long_ids.charge(id));
        let [charge, partition_charge] = pools.map(|pool| pool.charge(0));
        let mut entry = Box::new(Entry {
            partition,
            durable,
            writes,
            abort_ms: 0,
            pending_markers: None,
            _id_charge,
            charge,
            partition_charge,
        });
        entry.recharge(id);
        entry
    }

    /// Updates the memory accounting. It must follow every change of `durable` or `writes`.
    fn recharge(&mut self, id: &str) {
        let states = self.durable.iter().chain(self.writes.iter().filter_map(|write| write.state.as_ref()));
        let (largest, total) =
            states.map(|it| it.partitions.len()).fold((0, 0), |(largest, total), len| (len.max(largest), total + len));
        self.partition_charge.resize(largest * PARTITION_BYTES + (total - largest) * PARTITION_COPY_BYTES);
        self.charge.resize(ID_BYTES + id.len() + self.partition_charge.bytes());
    }

    /// The state against which requests are evaluated. It may not be durable yet.
    pub(super) fn newest(&self) -> Option<&Transaction> {
        self.writes.back().map_or(&self.durable, |write| &write.state).as_ref()
    }

    pub(super) fn is_writing(&self) -> bool {
        !self.writes.is_empty()
    }
}

/// A request, with the time until which it may wait for the previous transaction to complete, or for producer ids.
#[derive(Debug)]
pub(super) struct PendingTxnRequest {
    pub(super) reply_to: ReplyTo,
    request: TxnRequest,
    pub(super) until_ms: u64,
}

/// The transaction coordinator of one shard.
///
/// Load each partition that the shard leads with [`TxnCoordinator::begin_load`], `replay` and `finish_load`. Then, in
/// each turn of the event loop, pass in operations, call [`TxnCoordinator::handle_timers`] if
/// [`TxnCoordinator::next_deadline`] has passed, and drain [`TxnCoordinator::poll`]. Every operation gets exactly one
/// result.
#[derive(Debug, Default)]
pub(crate) struct TxnCoordinator {
    pub(crate) settings: TxnSettings,
    /// The partition count of `__transaction_state`, or 0 if that topic does not exist.
    pub(crate) partition_count: i32,
    /// The time of the current call.
    pub(super) now: Now,
    pub(super) partitions: BTreeMap<i32, Load>,
    /// Its order is random, so iterate with [`TxnCoordinator::ids_where`].
    pub(super) entries: HashMap<TxnId, Box<Entry>>,
    /// The memory budget for oversized transactional id strings.
    pub(super) long_ids: LongIdBudget,
    /// The shard's share of `transaction.state.bytes.max`.
    pub(crate) memory: Pool,
    /// Counts the partitions' part of `memory`.
    pub(super) partition_memory: Pool,
    /// The waiting requests of each id, in order of arrival.
    pub(super) held: BTreeMap<TxnId, VecDeque<PendingTxnRequest>>,
    /// The deadline of each held request, in monotonic milliseconds.
    pub(super) hold_timers: BTreeSet<(u64, TxnId)>,
    /// When each id's failed markers or completion are retried, in monotonic milliseconds.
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
    /// Ids with a deferred record, and when it is due, in monotonic milliseconds.
    pub(super) deferred: VecDeque<(u64, TxnId)>,
    /// The id of each append in flight, by token.
    appends: FxHashMap<u64, TxnId>,
    /// The deadline of each append in flight, by token, in monotonic milliseconds. An append that has timed out has
    /// none.
    pub(super) append_deadlines: BTreeMap<u64, u64>,
    /// The last token given to an append or to a round of markers.
    pub(super) last_token: u64,
    pub(super) outputs: VecDeque<TxnOutput>,
}

impl TxnCoordinator {
    /// Creates a coordinator without partitions.
    pub(crate) fn new(settings: TxnSettings) -> TxnCoordinator {
        TxnCoordinator { settings, ..TxnCoordinator::default() }
    }

    /// This shard has become a partition's leader. [`TxnCoordinator::replay`] its whole log, then call
    /// [`TxnCoordinator::finish_load`].
    pub(crate) fn begin_load(&mut self, partition: i32) {
        self.partitions.insert(partition, Load::Reading);
    }

    /// Applies the next batch of a partition that is loading.
    ///
    /// An error takes the partition out of service: skipping a record could reissue an old producer epoch, or abort a
    /// committed transaction.
    pub(crate) fn replay(&mut self, partition: i32, batch: &BatchView<'_>) -> Result<(), String> {
        if batch.is_control() || self.partitions.get(&partition) != Some(&Load::Reading) {
            return Ok(());
        }
        let mut read = || -> Result<(), Box<dyn std::error::Error>> {
            for stored in batch.records(&Limits::default())?.iter() {
                let stored = stored?;
                match record::decode(stored.key.unwrap_or_default(), stored.value)? {
                    Some((id, None)) => drop(self.entries.remove(&id)),
                    Some((id, durable)) => {
                        let entry =
                            Entry::new(&id, partition, durable, [&self.memory, &self.partition_memory], &self.long_ids);
                        self.entries.insert(id, entry);
                    }
                    None => {}
                }
            }
            Ok(())
        };
        read().map_err(|error| error.to_string()).inspect_err(|_| self.fail_load(partition))
    }

    /// Starts to serve a partition that has been replayed. Prepared transactions get their markers, and ongoing ones
    /// keep the rest of their timeout.
    pub(crate) fn finish_load(&mut self, now: Now, partition: i32) {
        self.now = now;
        let Some(load @ Load::Reading) = self.partitions.get_mut(&partition) else { return };
        *load = Load::Done;
        let mut prepared = BTreeSet::new();
        for (id, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.partition == partition) {
            let Some(txn) = &entry.durable else { continue };

            // The log has wall-clock times, but timers run on the monotonic clock.
            let elapsed_ms = now.wall_ms.saturating_sub(txn.started_ms).max(0);
            entry.abort_ms = now.mono_ms + i64::from(txn.timeout_ms).saturating_sub(elapsed_ms).max(0).unsigned_abs();
            prepared.extend(txn.state.is_prepared().then(|| id.clone()));
        }

        // The log does not record which markers the previous coordinator delivered, so all are sent again.
        for id in &prepared {
            marks::reached!("coordinator: a decided transaction was found at startup");
            self.start_markers(id, !marks::planted!("coordinator: send no markers after a restart"));
        }
    }

    /// Takes a partition that cannot be read out of service.
    pub(crate) fn fail_load(&mut self, partition: i32) {
        self.unload(partition);
        self.partitions.insert(partition, Load::Failed);
    }

    /// This shard no longer leads a partition. Waiting requests fail with NOT_COORDINATOR.
    pub(crate) fn unload(&mut self, partition: i32) {
        self.partitions.remove(&partition);
        let unloaded = self.ids_where(|_, entry| entry.partition == partition);
        let unloaded = unloaded.iter().filter_map(|id| self.entries.remove(id));
        for (reply_to, _) in unloaded.flat_map(|entry| entry.writes).flat_map(|write| write.responses) {
            self.outputs.push_back(TxnOutput::OperationResult(reply_to, Err(ErrorCode::NotCoordinator)));
        }

        // A request that waits for producer ids may have no entry, so held requests are found by their ids.
        let orphans: Vec<TxnId> = self.held.keys().filter(|id| self.partition_for(id).is_err()).cloned().collect();
        orphans.iter().for_each(|id| self.fail_held(id, ErrorCode::NotCoordinator));
    }

    /// The ids that pass a filter, sorted so that the coordinator is deterministic.
    pub(super) fn ids_where(&self, is_wanted: impl Fn(&str, &Entry) -> bool) -> BTreeSet<TxnId> {
        self.entries.iter().filter(|(id, entry)| is_wanted(id, entry)).map(|(id, _)| id.clone()).collect_set()
    }

    /// The id's partition of `__transaction_state`. Fails unless this shard leads it and has loaded it.
    fn partition_for(&self, id: &str) -> Result<i32, ErrorCode> {
        let partition = (self.partition_count > 0).then(|| hash::partition_of(id, self.partition_count));
        let (&partition, load) =
            partition.and_then(|it| self.partitions.get_key_value(&it)).ok_or(ErrorCode::NotCoordinator)?;
        load.check().map(|()| partition)
    }

    /// Handles an operation. Its result comes as [`TxnOutput::OperationResult`].
    pub(crate) fn handle_operation(&mut self, now: Now, reply_to: ReplyTo, operation: TxnOperation) {
        self.now = now;
        let response = match operation {
            TxnOperation::Request(id, _) | TxnOperation::Describe(id) if id.is_empty() || id.len() > ID_BYTES_MAX => {
                Err(ErrorCode::InvalidRequest)
            }
            TxnOperation::Request(id, request) => {
                return self.serve(&id, PendingTxnRequest { reply_to, request, until_ms: now.mono_ms + HOLD_MS });
            }
            TxnOperation::Describe(id) => self.partition_for(&id).and_then(|_| {
                let txn = self.entries.get(&id).and_then(|entry| match (&entry.durable, &entry.pending_markers) {
                    // As in Kafka, a prepared transaction lists only the partitions that still need a marker.
                    (Some(prepared), Some(pending_markers)) => {
                        Some(Transaction { partitions: pending_markers.unacknowledged.clone(), ..*prepared })
                    }
                    (durable, _) => durable.clone(),
                });
                txn.map(|txn| TxnOutcome::Transactions(vec![(id, txn)])).ok_or(ErrorCode::TransactionalIdNotFound)
            }),
            TxnOperation::List(filter) => self.list(&filter),
        };
        self.outputs.push_back(TxnOutput::OperationResult(reply_to, response));
    }

    fn list(&self, filter: &Filter) -> TxnResult {
        self.partitions.values().try_for_each(|load| load.check())?;
        let producer_ids: BTreeSet<i64> = filter.producer_ids.iter().copied().collect_set();
        let wanted = self.ids_where(|id, entry| {
            let Some(it) = &entry.durable else { return false };
            filter.states.as_ref().is_none_or(|states| states.contains(&it.state))
                && (producer_ids.is_empty() || producer_ids.contains(&it.producer_id))
                && filter.duration_ms.is_none_or(|ms| self.now.wall_ms.saturating_sub(it.started_ms) > ms)
                && filter.pattern.as_ref().is_none_or(|pattern| pattern.matches(id))
        });
        let listed = wanted.into_iter().filter_map(|id| self.entries[&id].durable.clone().map(|it| (id, it)));
        Ok(TxnOutcome::Transactions(listed.collect()))
    }

    /// Evaluates a request against the id's newest state. The request then fails, is held, or gets its response once
    /// that state is durable.
    fn serve(&mut self, id: &TxnId, pending: PendingTxnRequest) {
        if let Err(code) = self.partition_for(id).and_then(|_| self.admit(id, &pending.request)) {
            return self.outputs.push_back(TxnOutput::OperationResult(pending.reply_to, Err(code)));
        }

        // Fail fast while the id's oldest append has timed out: any response would have to wait behind it.
        let entry = self.entries.get(id);
        let oldest = entry.and_then(|entry| entry.writes.front()?.token);
        if oldest.is_some_and(|token| !self.append_deadlines.contains_key(&token)) {
            return self
                .outputs
                .push_back(TxnOutput::OperationResult(pending.reply_to, Err(ErrorCode::CoordinatorNotAvailable)));
        }

        // The next transaction must not begin until every partition has the previous one's marker.
        let txn = entry.and_then(|entry| entry.newest());
        if txn.is_some_and(|txn| txn.state.is_prepared()) {
            marks::reached!("coordinator: a request waited for the end of a transaction");
            return self.hold(id, pending);
        }

        // Deciding changes no state, except that it may take a producer id.
        let context = &mut DecisionContext {
            settings: &self.settings,
            producer_ids: &mut self.producer_ids,
            now_ms: self.now.wall_ms,
        };
        let response = match decide(txn, &pending.request, context) {
            Decision::Respond(response) => {
                // An error is fatal to a producer, and a confirmed commit is final, so neither may come from a zombie
                // coordinator. Rewriting the record proves leadership, because a zombie cannot commit it. Two responses
                // are exempt: that a partition is in the ongoing transaction, which is too frequent, and an invalid
                // timeout, which does not depend on the state.
                let skips_leadership_check = matches!(response, Ok(TxnOutcome::Added))
                    || matches!(&response, Ok(TxnOutcome::Verified { missing }) if missing.is_empty())
                    || response == Err(ErrorCode::InvalidTransactionTimeout);
                if self.settings.may_be_zombie
                    && !skips_leadership_check
                    && !marks::planted!("coordinator: refuse from memory")
                {
                    self.write(id, txn.cloned());
                }
                response
            }
            Decision::Write(next, outcome) => {
                assert!(
                    matches!(next.state, State::Empty | State::Ongoing | State::PrepareCommit | State::PrepareAbort),
                    "only the markers complete a transaction, not a request"
                );
                let added = next.partitions.len().saturating_sub(txn.map_or(0, |txn| txn.partitions.len()));
                if !self.has_room_for_partitions(added) {
                    let consequence = "a transaction waits to add partitions";
                    self.memory.warn(self.now.mono_ms, MemoryLimit::Transactions, consequence);
                    let refusal = Err(ErrorCode::CoordinatorNotAvailable);
                    return self.outputs.push_back(TxnOutput::OperationResult(pending.reply_to, refusal));
                }
                self.write(id, Some(next));
                Ok(outcome)
            }
            Decision::AbortFirst(next) => {
                assert_eq!(next.state, State::PrepareAbort, "the request waits for an abort to complete");
                self.write(id, Some(next));
                return self.hold(id, pending);
            }
            Decision::NeedsProducerId => {
                self.request_producer_ids();
                return self.hold(id, pending);
            }
        };

        // The response depends on the newest state, so it waits until that is durable. For EndTxn, this is the prepare
        // record.
        match self.entries.get_mut(id).and_then(|entry| entry.writes.back_mut()) {
            Some(write) if !marks::planted!("coordinator: respond before the record is durable") => {
                // A record that a response waits for is no longer deferred.
                if std::mem::take(&mut write.due_ms) > 0 {
                    self.unsubmitted.push_back(id.clone());
                }
                write.responses.push((pending.reply_to, response))
            }
            _ => self.outputs.push_back(TxnOutput::OperationResult(pending.reply_to, response)),
        }
    }

    /// Makes a request wait, or fails it if too many wait for this id.
    fn hold(&mut self, id: &TxnId, pending: PendingTxnRequest) {
        let held = self.held.entry(id.clone()).or_default();
        if held.len() >= HELD_MAX {
            return self
                .outputs
                .push_back(TxnOutput::OperationResult(pending.reply_to, Err(ErrorCode::ConcurrentTransactions)));
        }
        self.hold_timers.insert((pending.until_ms, id.clone()));
        held.push_back(pending);
    }

    /// Evaluates the id's held requests again, in order of arrival.
    pub(super) fn serve_held(&mut self, id: &TxnId) {
        for pending in self.take_held(id) {
            self.serve(id, pending);
        }
    }

    fn fail_held(&mut self, id: &TxnId, code: ErrorCode) {
        let held = self.take_held(id);
        self.outputs.extend(held.into_iter().map(|pending| TxnOutput::OperationResult(pending.reply_to, Err(code))));
    }

    fn take_held(&mut self, id: &TxnId) -> VecDeque<PendingTxnRequest> {
        let held = self.held.remove(id).unwrap_or_default();
        for pending in &held {
            self.hold_timers.remove(&(pending.until_ms, id.clone()));
        }
        held
    }

    pub(super) fn request_producer_ids(&mut self) {
        if !std::mem::replace(&mut self.is_requesting_ids, true) {
            self.outputs.push_back(TxnOutput::RequestProducerIds);
        }
    }

    /// Takes a block of producer ids if the coordinator has requested one, and returns it otherwise. If `block` is
    /// `None`, the held requests time out with a retriable error.
    pub(crate) fn handle_producer_id_block(&mut self, now: Now, block: Option<Block>) -> Option<Block> {
        if !std::mem::take(&mut self.is_requesting_ids) {
            return block;
        }
        (self.now, self.producer_ids) = (now, block?);
        self.held.keys().cloned().collect::<Vec<_>>().iter().for_each(|id| self.serve_held(id));
        None
    }

    /// Makes `state` the id's newest state, and has its record appended in this turn of the event loop.
    pub(super) fn write(&mut self, id: &TxnId, state: Option<Transaction>) {
        self.stage(id, state, 0);
        self.unsubmitted.push_back(id.clone());
    }

    /// Like [`TxnCoordinator::write`], but defers a record that no response waits for. The id's next record may replace
    /// it, which saves a flush.
    pub(super) fn write_later(&mut self, id: &TxnId, state: Option<Transaction>) {
        assert!(
            state.as_ref().is_some_and(|it| matches!(it.state, State::CompleteCommit | State::CompleteAbort)),
            "only a completion record is deferred"
        );
        let due_ms = self.now.mono_ms + DEFER_MS;
        self.stage(id, state, due_ms);
        self.deferred.push_back((due_ms, id.clone()));
    }

    fn stage(&mut self, id: &TxnId, state: Option<Transaction>, due_ms: u64) {
        let Ok(partition) = self.partition_for(id) else { return };
        let entry = self
            .entries
            .entry(id.clone())
            .or_insert_with(|| Entry::new(id, partition, None, [&self.memory, &self.partition_memory], &self.long_ids));
        assert_transition(entry.newest(), state.as_ref());

        // The timeout runs from the transaction's first partition. Adding more does not extend it.
        let is_open = |state: &&Transaction| state.state == State::Ongoing;
        if let Some(begun) = state.as_ref().filter(is_open).filter(|_| entry.newest().filter(is_open).is_none()) {
            entry.abort_ms = self.now.mono_ms + u64::from(begun.timeout_ms.unsigned_abs());
        }

        // Each record holds the full state, so an unsubmitted one is replaced. Its responses then wait for the new
        // state.
        match entry.writes.back_mut() {
            Some(write @ Write { token: None, .. }) => (write.state, write.due_ms) = (state, due_ms),
            _ => entry.writes.push_back(Write { token: None, due_ms, state, responses: Vec::new() }),
        }
        let previous = entry.writes.iter().nth_back(1);
        assert!(previous.is_none_or(|write| write.token.is_some()), "records are submitted in order");
        entry.recharge(id);
    }

    /// False if [`Self::poll`] is sure to return `None`.
    #[inline]
    pub(crate) fn may_have_output(&self) -> bool {
        !self.outputs.is_empty() || !self.unsubmitted.is_empty()
    }

    /// Returns the next action. Records are submitted last, so that all of a turn's changes to an id share one.
    pub(crate) fn poll(&mut self) -> Option<TxnOutput> {
        while self.outputs.is_empty() {
            let id = self.unsubmitted.pop_front()?;

            // An id may be queued more than once, or have been unloaded since.
            let Some(entry) = self.entries.get_mut(&id) else { continue };
            let Some(write @ Write { token: None, .. }) = entry.writes.back_mut() else { continue };
            if write.due_ms > self.now.mono_ms {
                assert!(write.responses.is_empty(), "no response waits for a deferred record");
                continue;
            }
            self.last_token += 1;
            write.token = Some(self.last_token);
            let batch = record::batch(&id, write.state.as_ref(), self.settings.feature_level, self.now.wall_ms);
            let earlier = self.appends.insert(self.last_token, id);
            assert!(earlier.is_none(), "each append has its own token");
            self.append_deadlines.insert(self.last_token, self.now.mono_ms + WRITE_WAIT_MS);
            return Some(TxnOutput::Append { partition: entry.partition, batch, token: self.last_token });
        }
        self.outputs.pop_front()
    }

    /// Fails the responses that wait for an append that has timed out, because later responses on their connections
    /// wait behind them. The record stays in flight, and may still become durable.
    pub(super) fn expire_appends(&mut self) {
        while let Some(late) = self.append_deadlines.first_entry().filter(|first| *first.get() <= self.now.mono_ms) {
            let entry = self.appends.get(&late.remove_entry().0).and_then(|id| self.entries.get_mut(id));
            for (reply_to, _) in
                entry.into_iter().flat_map(|entry| &mut entry.writes).flat_map(|write| write.responses.drain(..))
            {
                self.outputs.push_back(TxnOutput::OperationResult(reply_to, Err(ErrorCode::CoordinatorNotAvailable)));
            }
        }
    }

    /// Handles the result of a [`TxnOutput::Append`]. The record is durable, or will never take effect while this shard
    /// coordinates its id.
    pub(crate) fn appended(&mut self, now: Now, token: u64, result: Result<(), ErrorCode>) {
        self.now = now;
        self.append_deadlines.remove(&token);

        // The id may have been unloaded since the append, or even loaded again.
        let Some(id) = self.appends.remove(&token) else { return };
        let Some(entry) = self.entries.get_mut(&id) else { return };
        let index = entry.writes.iter().position(|write| write.token == Some(token));
        let Some(Write { state, responses, .. }) = index.and_then(|index| entry.writes.remove(index)) else { return };

        // If this is a prepare record, EndTxn gets its response here, before any marker is sent.
        let result = result.map_err(|code| append_error(code, ErrorCode::CoordinatorNotAvailable));
        self.outputs.extend(
            responses
                .into_iter()
                .map(|(reply_to, response)| TxnOutput::OperationResult(reply_to, result.and(response))),
        );
        if result.is_ok() {
            (entry.durable, entry.pending_markers) = (state, None);
        }
        entry.recharge(&id);
        if entry.writes.is_empty() {
            entry.writes.shrink_to_fit();
            if entry.durable.is_none() {
                self.entries.remove(&id);
            }
        }

        // A durable prepare record starts the markers. A failed completion is retried, since no client will request it
        // again.
        match result {
            Ok(()) => self.start_markers(&id, true),
            Err(code) => {
                self.fail_held(&id, code);
                self.retry_later(&id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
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
    fn an_error_waits_until_the_coordinator_has_proved_its_leadership() {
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
    fn long_ids_have_a_memory_limit_that_short_ones_ignore() {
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
        assert!(it.long_ids.has_room_for(&long(0)));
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
                        it.handle_marker_result(now, &id, markers.round, &topic_partition, Ok(()))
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
        assert_eq!(it.entries[&id].durable.as_ref().map(|it| it.state), Some(State::CompleteCommit));
        assert!(it.next_deadline() > Some(HOLD_MS), "the request that waited for a producer id has left a timer");
    }
}
