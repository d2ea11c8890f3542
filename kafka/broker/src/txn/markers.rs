//! Completes prepared transactions. Markers are resent until every partition has committed one.

use super::coordinator::{Markers, TxnCoordinator, TxnOutput};
use super::limits::{RETRY_MS_MAX, RETRY_MS_MIN};
use super::state::{State, TxnId};
use crate::Now;
use crate::group::offsets::TopicPartition;
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use std::collections::BTreeSet;

/// The progress of a prepared transaction's markers.
#[derive(Debug)]
pub(super) struct PendingMarkers {
    /// See [`Markers::marker_sequence`].
    marker_sequence: u64,
    /// Partitions whose marker is not known to be committed.
    pub(super) unacknowledged: BTreeSet<TopicPartition>,
    /// Those of them that have no marker in flight.
    unsent: Vec<TopicPartition>,
    backoff_ms: u64,
    /// When the next retry is due, in monotonic milliseconds.
    pub(super) retry_ms: Option<u64>,
    has_warned: bool,
}

impl TxnCoordinator {
    /// Starts to send the id's markers, if its durable state is a prepared one. `should_send` is false only for a
    /// bug that the simulator injects.
    pub(super) fn start_markers(&mut self, id: &TxnId, should_send: bool) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        let Some(prepared) = entry.durable_state.as_ref().filter(|it| it.state.is_prepared()) else { return };

        // Give these markers a new sequence number, so that late results of earlier markers are ignored.
        self.last_token += 1;
        let unsent: Vec<_> = prepared.partitions.iter().filter(|_| should_send).cloned().collect();
        let unacknowledged = unsent.iter().cloned().collect_set();
        entry.pending_markers = Some(Box::new(PendingMarkers {
            marker_sequence: self.last_token,
            unacknowledged,
            unsent,
            backoff_ms: 0,
            retry_ms: None,
            has_warned: false,
        }));
        self.send_markers_or_complete(id);
    }

    /// Sends the markers that are not in flight, or completes the transaction if all are committed.
    pub(super) fn send_markers_or_complete(&mut self, id: &TxnId) {
        // Return if CompleteCommit or CompleteAbort is already being written.
        let Some(entry) = self.entries.get_mut(id).filter(|entry| !entry.is_writing()) else { return };
        let (Some(prepared), Some(progress)) = (&entry.durable_state, &mut entry.pending_markers) else { return };
        assert!(
            prepared.state.is_prepared(),
            "markers are sent only for a durable prepare record, not {:?}",
            prepared.state
        );
        if progress.unacknowledged.is_empty() {
            // No response waits for the CompleteCommit or CompleteAbort record: if it is lost, the next coordinator
            // only sends the markers again. So its write is deferred, and the requests that wait for this transaction
            // proceed at once.
            let complete = prepared.completed(self.now.wall_ms);
            self.write_deferred(id, Some(complete));
            return self.retry_held_requests(id);
        }
        self.outputs.push_back(TxnOutput::WriteMarkers(Markers {
            id: id.clone(),
            marker_sequence: progress.marker_sequence,
            state_partition: entry.partition,
            producer_id: prepared.producer_id,
            epoch: prepared.epoch,
            is_commit: prepared.state == State::PrepareCommit,
            prepared_ms: prepared.updated_ms,
            version: prepared.version,
            partitions: std::mem::take(&mut progress.unsent),
        }));
    }

    /// Handles one partition's result of a [`TxnOutput::WriteMarkers`], or the failure to get one.
    pub(crate) fn handle_marker_result(
        &mut self,
        now: Now,
        id: &TxnId,
        marker_sequence: u64,
        topic_partition: &TopicPartition,
        result: Result<(), ErrorCode>,
    ) {
        self.now = now;

        // Ignore a result of earlier markers, or a duplicate.
        let progress = self.entries.get_mut(id).and_then(|entry| entry.pending_markers.as_mut());
        let Some(progress) = progress.filter(|progress| {
            progress.marker_sequence == marker_sequence && progress.unacknowledged.contains(topic_partition)
        }) else {
            return;
        };

        // INVALID_PRODUCER_EPOCH counts as success: a partition that has seen a later producer epoch has already ended
        // this transaction. Any other error is retried without limit, because the commit or abort can no longer be
        // undone.
        if matches!(result, Ok(()) | Err(ErrorCode::InvalidProducerEpoch))
            || marks::injected_bug!("coordinator: send each marker once")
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
}
