//! Completes prepared transactions, and runs the coordinator's timers.
//!
//! Markers are resent until every partition has committed one. The timers abort transactions that have timed out, and
//! expire idle transactional ids.

use super::coordinator::{Markers, TxnCoordinator, TxnOutput};
use super::decide::{DecisionContext, fence};
use super::limits::{RETRY_MS_MAX, RETRY_MS_MIN};
use super::state::{State, TxnId};
use crate::Now;
use crate::coordinator::Load;
use crate::group::offsets::TopicPartition;
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use std::collections::BTreeSet;

/// The progress of a prepared transaction's markers.
#[derive(Debug)]
pub(super) struct PendingMarkers {
    /// See [`Markers::round`].
    round: u64,
    /// Partitions whose marker is not known to be committed.
    pub(super) unacknowledged: BTreeSet<TopicPartition>,
    /// Those of them that have no marker in flight.
    unsent: Vec<TopicPartition>,
    backoff_ms: u64,
    /// When the next retry is due, in monotonic milliseconds.
    retry_ms: Option<u64>,
    has_warned: bool,
}

impl TxnCoordinator {
    /// Starts to send the id's markers, if its durable state is a prepared one. `sends` is false only for a planted
    /// bug.
    pub(super) fn start_markers(&mut self, id: &TxnId, sends: bool) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        let Some(prepared) = entry.durable.as_ref().filter(|it| it.state.is_prepared()) else { return };

        // A new round makes the results of earlier markers stale.
        self.last_token += 1;
        let unsent: Vec<_> = prepared.partitions.iter().filter(|_| sends).cloned().collect();
        let unacknowledged = unsent.iter().cloned().collect_set();
        entry.pending_markers = Some(Box::new(PendingMarkers {
            round: self.last_token,
            unacknowledged,
            unsent,
            backoff_ms: 0,
            retry_ms: None,
            has_warned: false,
        }));
        self.send_markers_or_complete(id);
    }

    /// Sends the markers that are not in flight, or completes the transaction if all are committed.
    fn send_markers_or_complete(&mut self, id: &TxnId) {
        // A record that follows the prepare record means that the transaction has already been completed in memory.
        let Some(entry) = self.entries.get_mut(id).filter(|entry| !entry.is_writing()) else { return };
        let (Some(prepared), Some(progress)) = (&entry.durable, &mut entry.pending_markers) else { return };
        assert!(prepared.state.is_prepared(), "markers are sent only for a durable decision, not {:?}", prepared.state);
        if progress.unacknowledged.is_empty() {
            // No response waits for this record: if it is lost, the next coordinator only sends the markers again. So
            // it is deferred, and the held requests proceed at once.
            let complete = prepared.completed(self.now.wall_ms);
            self.write_later(id, Some(complete));
            return self.serve_held(id);
        }
        self.outputs.push_back(TxnOutput::WriteMarkers(Markers {
            id: id.clone(),
            round: progress.round,
            state_partition: entry.partition,
            producer_id: prepared.producer_id,
            epoch: prepared.epoch,
            is_commit: prepared.state == State::PrepareCommit,
            decided_ms: prepared.updated_ms,
            version: prepared.version,
            partitions: std::mem::take(&mut progress.unsent),
        }));
    }

    /// Handles one partition's result of a [`TxnOutput::WriteMarkers`], or the failure to get one.
    pub(crate) fn handle_marker_result(
        &mut self,
        now: Now,
        id: &TxnId,
        round: u64,
        topic_partition: &TopicPartition,
        result: Result<(), ErrorCode>,
    ) {
        self.now = now;

        // Ignore a result from an earlier round, or a duplicate.
        let progress = self.entries.get_mut(id).and_then(|entry| entry.pending_markers.as_mut());
        let Some(progress) =
            progress.filter(|progress| progress.round == round && progress.unacknowledged.contains(topic_partition))
        else {
            return;
        };

        // A partition that has a later producer epoch already has this marker. Any other error is retried without
        // limit, because the outcome is decided.
        if matches!(result, Ok(()) | Err(ErrorCode::InvalidProducerEpoch))
            || marks::planted!("coordinator: send each marker once")
        {
            progress.unacknowledged.remove(topic_partition);
            if progress.unacknowledged.is_empty() {
                self.send_markers_or_complete(id);
            }
        } else {
            marks::reached!("coordinator: a marker was sent again");
            if let Err(code) = result
                && progress.backoff_ms == RETRY_MS_MAX
                && !std::mem::replace(&mut progress.has_warned, true)
            {
                let TopicPartition { topic, partition } = topic_partition;
                tracing::warn!(
                    "the transaction of {id:?} cannot end until {topic}-{partition} accepts its marker: {code}"
                );
            }
            progress.unsent.push(topic_partition.clone());
            self.retry_later(id);
        }
    }

    /// Schedules a retry with exponential backoff, after a marker or the completion record has failed.
    pub(super) fn retry_later(&mut self, id: &TxnId) {
        let progress = self.entries.get_mut(id).and_then(|entry| entry.pending_markers.as_mut());
        if let Some(progress) = progress.filter(|progress| progress.retry_ms.is_none()) {
            progress.backoff_ms = (progress.backoff_ms * 2).clamp(RETRY_MS_MIN, RETRY_MS_MAX);
            self.retry_timers.insert((*progress.retry_ms.insert(self.now.mono_ms + progress.backoff_ms), id.clone()));
        }
    }

    /// When [`TxnCoordinator::handle_timers`] is next due, in monotonic milliseconds.
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        let scan_ms = (!self.entries.is_empty()).then_some(self.next_abort_scan_ms.min(self.next_expiration_scan_ms));
        let timers = self.hold_timers.first().into_iter().chain(self.retry_timers.first());
        timers
            .map(|(ms, _)| *ms)
            .chain(scan_ms)
            .chain(self.deferred.front().map(|(ms, _)| *ms))
            .chain(self.append_deadlines.values().next().copied())
            .min()
    }

    /// Acts on every deadline that has passed.
    pub(crate) fn handle_timers(&mut self, now: Now) {
        self.now = now;
        self.expire_appends();

        // Submit the completion records that no later transaction has replaced.
        while let Some((_, id)) = self.deferred.pop_front_if(|(ms, _)| *ms <= now.mono_ms) {
            self.unsubmitted.push_back(id);
        }

        // Fail held requests with a retriable error. A request without an entry has been waiting for producer ids.
        while let Some(id) = pop_due(&mut self.hold_timers, now) {
            if let Some(held) = self.held.get_mut(&id) {
                while let Some(pending) = held.pop_front_if(|pending| pending.until_ms <= now.mono_ms) {
                    let is_known = self.entries.contains_key(&id);
                    let code =
                        if is_known { ErrorCode::ConcurrentTransactions } else { ErrorCode::CoordinatorLoadInProgress };
                    self.outputs.push_back(TxnOutput::QueryResult(pending.reply_to, Err(code)));
                }
                if held.is_empty() {
                    self.held.remove(&id);
                }
            }
        }

        // A retry timer may outlive its round, so the round's own deadline decides.
        while let Some(id) = pop_due(&mut self.retry_timers, now) {
            let progress = self.entries.get_mut(&id).and_then(|entry| entry.pending_markers.as_mut());
            if progress.is_some_and(|progress| progress.retry_ms.take_if(|ms| *ms <= now.mono_ms).is_some()) {
                self.send_markers_or_complete(&id);
            }
        }

        // As in Kafka, timeouts and expiration are periodic scans, and not a timer for each id.
        if self.next_abort_scan_ms <= now.mono_ms {
            self.next_abort_scan_ms = now.mono_ms + self.settings.abort_interval_ms;
            self.abort_timed_out();
        }
        if self.next_expiration_scan_ms <= now.mono_ms {
            self.next_expiration_scan_ms = now.mono_ms + self.settings.expiration_interval_ms;
            if !self.settings.is_expiry_suspended {
                self.expire_idle_ids();
            }
        }
    }

    /// A region that becomes read-only aborts its ongoing transactions at once, so that their markers are among its
    /// last records.
    pub(crate) fn apply_read_only(&mut self, is_read_only: bool) {
        if !std::mem::replace(&mut self.settings.is_read_only, is_read_only) && is_read_only {
            self.next_abort_scan_ms = 0;
        }
    }

    fn abort_timed_out(&mut self) {
        let due = self.ids_where(|_, entry| {
            // The maximum timeout marks a two-phase commit, which an external coordinator decides (KIP-939).
            entry.newest().is_some_and(|it| it.state == State::Ongoing && it.timeout_ms != i32::MAX)
                && (entry.abort_ms < self.now.mono_ms || self.settings.is_read_only)
                && self.partitions.get(&entry.partition) == Some(&Load::Done)
        });
        for id in due {
            let entry = &self.entries[&id];
            let Some(ongoing) = entry.newest() else { continue };
            if entry.abort_ms < self.now.mono_ms {
                tracing::info!(
                    "the transaction of {id:?} is aborted: its transaction.timeout.ms of {} has expired",
                    ongoing.timeout_ms
                );
            } else {
                tracing::info!("the transaction of {id:?} is aborted: this region is read-only");
            }

            // If the abort needs a new producer id and none is available, the next scan tries again.
            let context = &mut DecisionContext {
                settings: &self.settings,
                producer_ids: &mut self.producer_ids,
                now_ms: self.now.wall_ms,
            };
            let aborted = fence(ongoing, context);
            marks::reached!("coordinator: a transaction timed out");
            if aborted.is_some() { self.write(&id, aborted) } else { self.request_producer_ids() }
        }
    }

    /// Writes a tombstone for each id that has been idle for `transactional.id.expiration.ms`.
    fn expire_idle_ids(&mut self) {
        let expired = self.ids_where(|_, entry| {
            entry.newest().is_some_and(|it| {
                matches!(it.state, State::Empty | State::CompleteCommit | State::CompleteAbort)
                    && self.now.wall_ms.saturating_sub(it.updated_ms) >= self.settings.expiration_ms
            })
        });
        expired.iter().for_each(|id| self.write(id, None));
    }
}

fn pop_due(timers: &mut BTreeSet<(u64, TxnId)>, now: Now) -> Option<TxnId> {
    timers.first().filter(|(ms, _)| *ms <= now.mono_ms)?;
    timers.pop_first().map(|(_, id)| id)
}
