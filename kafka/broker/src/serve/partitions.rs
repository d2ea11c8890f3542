//! Connects the shard's partitions to the rest of the broker: passes them recovered logs and storage events, and routes
//! their results to the requests and coordinators that wait for them.

use crate::api::k00_produce;
use crate::metadata::CoordinatorType;
use crate::partition::PartitionOutput;
use crate::partition::lifecycle::RecoveredLog;
use crate::partition::produce::internal::AppendCallback;
use crate::partition::replay::ReplayOf;
use crate::partition::request::PartitionResponse;
use crate::serve::host::Effect;
use crate::serve::pending_produces::ProduceStatus;
use crate::store::{LogId, Storage, StorageEvent};
use crate::{Broker, PartitionKey};
use protocol::Uuid;
use protocol::batch::iter_batches;

impl<S: Storage> Broker<S> {
    /// Whether the [`Effect::ReadDisk`] with this ticket must return nothing rather than wait for memory. That is so if
    /// it follows another read of the same fetch on this shard, which may hold that memory.
    pub fn must_not_wait_for_memory(&self, ticket: u64) -> bool {
        self.partitions.must_not_wait_for_memory(ticket)
    }

    /// Adds a log that recovery found. Call it for each of this shard's logs before [`Broker::start`].
    pub fn adopt(&mut self, recovered: &RecoveredLog) {
        self.partitions.add_recovered_log(self.now, recovered);
    }

    /// Marks a log as possibly missing its end, because recovery truncated it or found its newest segment gone. What
    /// looked like a torn write may have been a corrupt batch that was acknowledged.
    pub fn note_truncated(&mut self, key: PartitionKey) {
        self.partitions.mark_log_suspect(key);
    }

    /// Records an unclean shutdown. A restored snapshot of a running broker looks the same, so any log may be missing
    /// its end. Call it before [`Broker::start`].
    #[doc(hidden)]
    pub fn note_crash(&mut self) {
        self.partitions.mark_all_logs_suspect();
    }

    /// Adds a log that recovery could not read. Until a restart can read it, its clients get KAFKA_STORAGE_ERROR, as
    /// for an offline log directory. Call it before [`Broker::start`].
    pub fn adopt_unreadable(&mut self, log: LogId, topic: &str, topic_id: Uuid, partition: i32) {
        self.partitions.add_unreadable_log(log, topic, PartitionKey { topic: topic_id, index: partition });
    }

    /// The highest producer id in the recovered logs that have not been matched to a partition in the metadata yet.
    pub fn highest_producer_id(&self) -> Option<i64> {
        self.partitions.highest_producer_id()
    }

    /// The storage of this shard.
    pub fn store(&self) -> &S {
        self.partitions.store()
    }

    /// The storage of this shard.
    pub fn store_mut(&mut self) -> &mut S {
        self.partitions.store_mut()
    }

    /// Appends a batch that the broker itself has built to a partition of this shard. `callback` gets the result
    /// exactly once, and never during this call.
    pub fn append_then(&mut self, target: PartitionKey, batch: Vec<u8>, callback: AppendCallback) {
        self.partitions.append_internal(self.now, target, batch, None, callback);
    }

    /// Routes the partitions' outputs: results to their requests, and disk reads to the host.
    #[inline]
    pub(crate) fn drain_partitions(&mut self) {
        if self.partitions.may_have_output() {
            self.route_partition_outputs();
        }
    }

    /// Not inlined: an append that waits to become durable produces no output, so the Produce path rarely gets here.
    #[inline(never)]
    fn route_partition_outputs(&mut self) {
        self.drain_acknowledged();
        while let Some(output) = self.partitions.poll() {
            match output {
                PartitionOutput::Response(reply_to, response) => self.send_partition_response(reply_to, response),
                PartitionOutput::ReadDisk { ticket, log, range, may_be_empty } => {
                    self.effects.push_back(Effect::ReadDisk { ticket, log, range, may_be_empty });
                }
                PartitionOutput::FindTimestamp { ticket, log, timestamp } => {
                    self.effects.push_back(Effect::FindTimestamp { ticket, log, timestamp });
                }
                PartitionOutput::VerifyTransaction(request) => {
                    self.coordinators.transactions.verifications.push(request)
                }
                PartitionOutput::Replay(ReplayOf::Coordinator(kind, partition), batches) => {
                    iter_batches(&batches)
                        .flatten()
                        .for_each(|batch| self.coordinators.of(kind).replay(partition, &batch));
                }
                PartitionOutput::ReplayDone(ReplayOf::Coordinator(kind, partition), result) => {
                    match result {
                        Ok(()) => self.coordinators.of(kind).finish_load(self.now, partition),
                        Err(fault) => self.coordinators.of(kind).fail_load(self.now, partition, &fault),
                    }
                    self.drain_coordinator(kind);
                }
                PartitionOutput::Replay(ReplayOf::Controller, _)
                | PartitionOutput::ReplayDone(ReplayOf::Controller, _) => {}
            }
        }
        self.drain_acknowledged();
    }

    /// Reports successful appends to the shards that hold their requests.
    fn drain_acknowledged(&mut self) {
        while let Some((reply_to, produced)) = self.partitions.poll_acknowledged() {
            if reply_to.shard == self.shard {
                k00_produce::resolve(self, reply_to, ProduceStatus::Acknowledged(produced));
            } else {
                self.send_partition_response(reply_to, PartitionResponse::Produce(Ok(produced)));
            }
        }
    }

    /// Passes the results of the broker's own appends to the coordinators that made them.
    pub(super) fn deliver_append_results(&mut self) {
        while let Some((callback, result)) = self.partitions.poll_internal_append() {
            match callback {
                AppendCallback::Group(token) => self.coordinator_appended(CoordinatorType::Groups, token, result),
                AppendCallback::Marker { partition, producer_id, is_commit } if result.is_ok() => {
                    self.coordinators.groups.coordinator.end_transaction(partition, producer_id, is_commit)
                }
                AppendCallback::Marker { .. } => {}
                AppendCallback::Transaction(token) => {
                    self.coordinator_appended(CoordinatorType::Transactions, token, result)
                }
                AppendCallback::ShareState(token) => {
                    self.coordinator_appended(CoordinatorType::ShareState, token, result)
                }
                AppendCallback::Controller(_) => {}
            }
        }
    }

    /// Passes a storage event, such as a new durable offset, to its partition.
    pub(crate) fn dispatch_storage_event(&mut self, event: &StorageEvent) {
        let Some(key) = self.partitions.key_of(event.log()) else { return };

        self.partitions.handle_storage_event(self.now, key, event);
        self.drain_partitions();

        // The event may have freed memory.
        self.retry_blocked();
    }

    /// Retries the appends for which storage was busy, and the replays whose reads failed.
    pub(crate) fn retry_blocked(&mut self) {
        self.partitions.retry_replays(self.now);
        self.partitions.retry_blocked_appends(self.now);
        self.drain_partitions();
    }

    /// Writes every partition's producer state snapshot before a clean shutdown, so that the next start need not scan
    /// the logs.
    pub fn snapshot_producer_state(&mut self) {
        self.partitions.write_producer_snapshots();
    }
}
