//! Handles operations: the coordinator responds to a request, writes the state that `decide` returns for it, or holds
//! the request until it can be evaluated.
//!
//! Kafka rejects a request while a record for its transactional id is being written. Here the request is evaluated
//! against the newest record, durable or not, and the response waits until that record is durable. Each record holds
//! the full state, so a failed write does not invalidate later ones.

use super::coordinator::{TxnCoordinator, TxnOutput};
use super::decide::{Decision, DecisionContext, decide};
use super::limits::{HELD_MAX, HOLD_MS, ID_BYTES_MAX};
use super::operation::{Filter, TxnOperation, TxnOutcome, TxnRequest, TxnResult};
use super::state::{State, Transaction, TxnId};
use crate::Now;
use crate::controller::producer_ids::Block;
use crate::memory::MemoryLimit;
use crate::partition::request::ReplyTo;
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use std::collections::{BTreeSet, VecDeque};

/// A request, with the time until which it may wait for the previous transaction to complete, or for producer ids.
#[derive(Debug)]
pub(super) struct PendingTxnRequest {
    pub(super) reply_to: ReplyTo,
    request: TxnRequest,
    pub(super) until_ms: u64,
}

impl TxnCoordinator {
    /// Handles an operation. Its result comes as [`TxnOutput::OperationResult`].
    pub(crate) fn handle_operation(&mut self, now: Now, reply_to: ReplyTo, operation: TxnOperation) {
        self.now = now;
        let response = match operation {
            TxnOperation::Request(id, _) | TxnOperation::Describe(id) if id.is_empty() || id.len() > ID_BYTES_MAX => {
                Err(ErrorCode::InvalidRequest)
            }
            TxnOperation::Request(id, request) => {
                return self
                    .handle_request(&id, PendingTxnRequest { reply_to, request, until_ms: now.mono_ms + HOLD_MS });
            }
            TxnOperation::Describe(id) => self.partition_for(&id).and_then(|_| {
                let txn =
                    self.entries.get(&id).and_then(|entry| match (&entry.durable_state, &entry.pending_markers) {
                        // As in Kafka, a prepared transaction lists only the partitions that still need a marker.
                        (Some(prepared), Some(pending_markers)) => {
                            Some(Transaction { partitions: pending_markers.unacknowledged.clone(), ..*prepared })
                        }
                        (durable_state, _) => durable_state.clone(),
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
            let Some(it) = &entry.durable_state else { return false };
            filter.states.as_ref().is_none_or(|states| states.contains(&it.state))
                && (producer_ids.is_empty() || producer_ids.contains(&it.producer_id))
                && filter.duration_ms.is_none_or(|ms| self.now.wall_ms.saturating_sub(it.started_ms) > ms)
                && filter.pattern.as_ref().is_none_or(|pattern| pattern.matches(id))
        });
        let listed = wanted.into_iter().filter_map(|id| self.entries[&id].durable_state.clone().map(|it| (id, it)));
        Ok(TxnOutcome::Transactions(listed.collect()))
    }

    /// Evaluates a request against the id's newest state. The request then fails, is held, or gets its response once
    /// that state is durable.
    fn handle_request(&mut self, id: &TxnId, pending: PendingTxnRequest) {
        if let Err(code) = self.partition_for(id).and_then(|_| self.check_memory_limit(id, &pending.request)) {
            return self.outputs.push_back(TxnOutput::OperationResult(pending.reply_to, Err(code)));
        }

        // Fail at once if an earlier append for this id has timed out and is still in flight, because this response
        // would have to wait for that append.
        let entry = self.entries.get(id);
        let oldest = entry.and_then(|entry| entry.writes.front()?.token);
        if oldest.is_some_and(|token| !self.append_deadlines.contains_key(&token)) {
            return self
                .outputs
                .push_back(TxnOutput::OperationResult(pending.reply_to, Err(ErrorCode::CoordinatorNotAvailable)));
        }

        // The next transaction must not begin until every partition has the previous one's marker.
        let txn = entry.and_then(|entry| entry.newest_state());
        if txn.is_some_and(|txn| txn.state.is_prepared()) {
            marks::reached!("coordinator: a request waited for the end of a transaction");
            return self.hold_request(id, pending);
        }

        // `decide` changes no state, except that it may allocate a producer id.
        let context = &mut DecisionContext {
            settings: &self.settings,
            producer_ids: &mut self.producer_ids,
            now_ms: self.now.wall_ms,
        };
        let response = match decide(txn, &pending.request, context) {
            Decision::Respond(response) => {
                // This response needs no state change, but a deposed (zombie) coordinator could compute it from stale
                // state. An error is fatal to a producer, and a producer treats a successful EndTxn as final. So the
                // unchanged state is written again, and the response waits for that record, which a deposed coordinator
                // cannot commit. Two responses skip this leadership check: a successful AddPartitionsToTxn or
                // verification, because a write for each would cost too much, and INVALID_TRANSACTION_TIMEOUT, because
                // it does not depend on the state.
                let skips_leadership_check = matches!(response, Ok(TxnOutcome::Added))
                    || matches!(&response, Ok(TxnOutcome::Verified { missing }) if missing.is_empty())
                    || response == Err(ErrorCode::InvalidTransactionTimeout);
                if self.settings.may_be_zombie
                    && !skips_leadership_check
                    // The simulator's injected bug responds from cached state, without confirming leadership.
                    && !marks::injected_bug!("coordinator: skip the leadership check")
                {
                    self.write_state(id, txn.cloned());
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
                    let consequence = "a transaction cannot add partitions until memory is free";
                    self.memory.warn(self.now.mono_ms, MemoryLimit::Transactions, consequence);
                    let refusal = Err(ErrorCode::CoordinatorNotAvailable);
                    return self.outputs.push_back(TxnOutput::OperationResult(pending.reply_to, refusal));
                }
                self.write_state(id, Some(next));
                Ok(outcome)
            }
            Decision::AbortFirst(next) => {
                assert_eq!(next.state, State::PrepareAbort, "the request waits for an abort to complete");
                self.write_state(id, Some(next));
                return self.hold_request(id, pending);
            }
            Decision::NeedsProducerId => {
                self.request_producer_ids();
                return self.hold_request(id, pending);
            }
        };

        // The response depends on the newest state, so it waits until that is durable. For EndTxn, that state is
        // PrepareCommit or PrepareAbort.
        match self.entries.get_mut(id).and_then(|entry| entry.writes.back_mut()) {
            Some(write) if !marks::injected_bug!("coordinator: respond before the record is durable") => {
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
    fn hold_request(&mut self, id: &TxnId, pending: PendingTxnRequest) {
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
    pub(super) fn retry_held_requests(&mut self, id: &TxnId) {
        for pending in self.take_held(id) {
            self.handle_request(id, pending);
        }
    }

    pub(super) fn fail_held_requests(&mut self, id: &TxnId, code: ErrorCode) {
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

    /// Keeps a block of producer ids if the coordinator has requested one. Otherwise returns the block to the caller.
    /// If `block` is `None`, the held requests time out with a retriable error.
    pub(crate) fn handle_producer_id_block(&mut self, now: Now, block: Option<Block>) -> Option<Block> {
        if !std::mem::take(&mut self.is_requesting_ids) {
            return block;
        }
        (self.now, self.producer_ids) = (now, block?);
        self.held.keys().cloned().collect::<Vec<_>>().iter().for_each(|id| self.retry_held_requests(id));
        None
    }
}
