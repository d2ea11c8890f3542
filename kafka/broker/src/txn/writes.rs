//! Appends each state change to `__transaction_state`, and releases its responses once it is durable.

use super::coordinator::{TxnCoordinator, TxnOutput};
use super::entry::{Entry, Write};
use super::limits::{DEFER_MS, WRITE_WAIT_MS};
use super::record;
use super::state::{State, Transaction, TxnId, assert_transition};
use crate::Now;
use crate::group::effects::append_error;
use protocol::ErrorCode;

impl TxnCoordinator {
    /// Makes `state` the id's newest state, and queues its record for [`TxnCoordinator::poll`].
    pub(super) fn write_state(&mut self, id: &TxnId, state: Option<Transaction>) {
        self.queue_state_record(id, state, 0);
        self.unsubmitted.push_back(id.clone());
    }

    /// Like [`TxnCoordinator::write_state`], but defers a record that no response waits for. The id's next record may
    /// replace it, which saves a flush.
    pub(super) fn write_deferred(&mut self, id: &TxnId, state: Option<Transaction>) {
        assert!(
            state.as_ref().is_some_and(|it| matches!(it.state, State::CompleteCommit | State::CompleteAbort)),
            "only a completion record is deferred"
        );
        let due_ms = self.now.mono_ms + DEFER_MS;
        self.queue_state_record(id, state, due_ms);
        self.deferred.push_back((due_ms, id.clone()));
    }

    fn queue_state_record(&mut self, id: &TxnId, state: Option<Transaction>, due_ms: u64) {
        let Ok(partition) = self.partition_for(id) else { return };
        let entry = self.entries.entry(id.clone()).or_insert_with(|| {
            Entry::new(id, partition, None, [&self.memory, &self.partition_memory], &self.oversized_names)
        });
        assert_transition(entry.newest_state(), state.as_ref());

        // The timeout runs from the transaction's first partition. Adding more does not extend it.
        let is_open = |state: &&Transaction| state.state == State::Ongoing;
        if let Some(begun) = state.as_ref().filter(is_open).filter(|_| entry.newest_state().filter(is_open).is_none()) {
            entry.timeout_deadline_ms = self.now.mono_ms + u64::from(begun.timeout_ms.unsigned_abs());
        }

        // Each record holds the full state, so an unsubmitted one is replaced. Its responses then wait for the new
        // state.
        match entry.writes.back_mut() {
            Some(write @ Write { token: None, .. }) => (write.state, write.due_ms) = (state, due_ms),
            _ => entry.writes.push_back(Write { token: None, due_ms, state, responses: Vec::new() }),
        }
        let previous = entry.writes.iter().nth_back(1);
        assert!(previous.is_none_or(|write| write.token.is_some()), "records are submitted in order");
        entry.update_memory_charge(id);
    }

    /// False if [`Self::poll`] is sure to return `None`.
    #[inline]
    pub(crate) fn may_have_output(&self) -> bool {
        !self.outputs.is_empty() || !self.unsubmitted.is_empty()
    }

    /// Returns the next action. Records are submitted only after all other outputs, so that all changes to an id since
    /// the last call share one record.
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

    /// Fails the responses that wait for an append that has timed out, because later responses on their connections are
    /// blocked behind those responses. The record stays in flight, and may still become durable.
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

    /// Handles the result of a [`TxnOutput::Append`]. On success the record is durable. After an error it will never
    /// take effect while this shard coordinates its id.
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
            (entry.durable_state, entry.pending_markers) = (state, None);
        }
        entry.update_memory_charge(&id);
        if entry.writes.is_empty() {
            entry.writes.shrink_to_fit();
            if entry.durable_state.is_none() {
                self.entries.remove(&id);
            }
        }

        // Once PrepareCommit or PrepareAbort is durable, send the markers. If the append of CompleteCommit or
        // CompleteAbort has failed, retry it here, because no client request will.
        match result {
            Ok(()) => self.start_markers(&id, true),
            Err(code) => {
                self.fail_held_requests(&id, code);
                self.retry_later(&id);
            }
        }
    }
}
