//! Advances a replica's high watermark, and completes the operations that waited for it.

use crate::partition::replica::status::Role;
use crate::partition::replicas::{FollowUp, Replicas};
use crate::partition::request::PartitionResponse;
use crate::partition::{PartitionKey, PartitionOutput, Partitions};
use crate::store::Storage;

impl<S: Storage> Partitions<S> {
    /// Ends the waits for followers that do not come. A high watermark stops waiting for one that was about to join the ISR.
    /// `acks=1` stops waiting for one in the ISR after `silent_ms`, because without a controller the ISR cannot shrink.
    pub(crate) fn expire_follower_waits(&mut self, silent_ms: u64) {
        let behind = self.partitions_to_check().filter(|(_, it)| it.offsets.high_watermark() < it.offsets.durable());
        for key in behind.map(|(key, _)| *key).collect::<Vec<_>>() {
            self.maybe_advance_high_watermark(key);

            let Some(partition) = self.table.get_mut(&key) else { continue };
            if partition.leader().is_ok_and(|leader| leader.has_silent_follower(silent_ms, self.now_ms)) {
                for waiter in partition.purgatory.take_relayed_produces(partition.offsets.durable()) {
                    self.complete_waiter(key, waiter);
                }
            }
        }
    }

    /// See [`Replicas::maybe_advance_high_watermark`].
    pub(in crate::partition) fn maybe_advance_high_watermark(&mut self, key: PartitionKey) {
        self.with_replicas(|replicas| replicas.maybe_advance_high_watermark(key));
    }
}

impl<S: Storage> Replicas<'_, S> {
    /// Advances the high watermark as far as possible. On a leader that is the lowest durable offset in the ISR. On a follower it
    /// is the leader's high watermark, as far as the follower's own log is durable.
    pub(in crate::partition) fn maybe_advance_high_watermark(&mut self, key: PartitionKey) {
        let Some(partition) = self.table.get_mut(&key).filter(|partition| partition.is_serving()) else { return };
        let durable = partition.offsets.durable();
        let committed = match partition.status.role() {
            Role::Leader(leader) | Role::SteppingDown(leader) | Role::CatchingUp(leader) => {
                // DeleteRecords waits until no replica in the ISR can fall back to a lower log start offset, even after a crash.
                if partition.purgatory.has_delete_records() {
                    let checkpointed = partition.checkpointed_log_start(self.store);
                    let low_watermark =
                        leader.low_watermark(partition.offsets.log_start_before_loss().min(checkpointed));
                    self.queues.outputs.extend(partition.purgatory.drain_deleted(low_watermark).map(|reply_to| {
                        PartitionOutput::Response(reply_to, PartitionResponse::DeleteRecords(Ok(low_watermark.0)))
                    }));
                }
                leader.committed_offset(durable, self.now_ms)
            }
            Role::Follower(follower) => Some(follower.committed_offset(durable)),
        };
        let Some(high_watermark) = committed else { return self.acknowledge_under_min_isr(key) };
        if high_watermark <= partition.offsets.high_watermark() {
            return;
        }

        partition.offsets.advance_high_watermark(high_watermark);
        partition.producers.transactions.advance_high_watermark(high_watermark.0);
        partition.advance_observer_log_start(self.store);
        if self.has_peers {
            partition.update_replication_hold(self.store);
        }

        let pending_log_start = partition.poll_pending_log_start();
        for waiter in self.queues.appends.acknowledge_produces(partition.purgatory.drain_committed(high_watermark)) {
            self.follow_up(FollowUp::Complete(key, waiter));
        }
        if let Some(log_start) = pending_log_start {
            self.advance_log_start(key, log_start.0);
        }
        self.wake_fetches_for_high_watermark(key);
    }

    /// Nothing is committed under min ISR, but `acks=1` needs only the replicas that are left in the ISR.
    #[cold]
    fn acknowledge_under_min_isr(&mut self, key: PartitionKey) {
        let Some(partition) = self.table.get_mut(&key) else { return };
        let Ok(replicated) = partition.leader().map(|leader| leader.replicated_offset(partition.offsets.durable()))
        else {
            return;
        };
        for waiter in partition.purgatory.take_relayed_produces(replicated) {
            self.follow_up(FollowUp::Complete(key, waiter));
        }
    }
}
