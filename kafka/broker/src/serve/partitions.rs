//! Driving the partitions of this shard: what they want done, and who hears of their own appends and replays.

use crate::api::k00_produce;
use crate::metadata::Coordinated;
use crate::partition::PartitionOutput;
use crate::partition::lifecycle::RecoveredLog;
use crate::partition::produce::internal::AppendCallback;
use crate::partition::replay::ReplayOf;
use crate::partition::request::PartitionResponse;
use crate::serve::effects::Effect;
use crate::serve::pending_produces::ProduceStatus;
use crate::store::{LogId, Store, StoreEvent};
use crate::{Broker, PartitionKey};
use protocol::Uuid;
use protocol::batch::iter_batches;

impl<S: Store> Broker<S> {
    /// Whether the [`Effect::ReadDisk`] with this ticket follows another read of the same fetch on this shard. Such a read must
    /// return nothing rather than wait for memory, which its own fetch may hold.
    pub fn is_read_optional(&self, ticket: u64) -> bool {
        self.partitions.is_read_optional(ticket)
    }

    /// Takes over a log that recovery found. Call it for all of this shard's logs before [`Broker::start`].
    pub fn adopt(&mut self, found: &RecoveredLog) {
        self.partitions.add_recovered_log(self.now, found);
    }

    /// Says that a log may lack its end: recovery missed its newest segment, or truncated it. What looked like a torn write may have been
    /// a corrupt, acknowledged batch.
    pub fn note_truncated(&mut self, key: PartitionKey) {
        self.partitions.mark_log_suspect(key);
    }

    /// Says that the log directories were not shut down cleanly. A restored snapshot of a running broker looks the same, so any
    /// log may lack its end. Call it as [`Broker::adopt`].
    #[doc(hidden)]
    pub fn note_crash(&mut self) {
        self.partitions.has_crashed = !marks::planted!("follower: trust a log after a crash");
    }

    /// Takes over a log that recovery found and could not read: its clients get KAFKA_STORAGE_ERROR (56), as for an offline
    /// log folder of Kafka's, until a start that can. Call it as [`Broker::adopt`].
    pub fn adopt_unreadable(&mut self, log: LogId, topic: &str, topic_id: Uuid, partition: i32) {
        self.partitions.add_unreadable_log(log, topic, PartitionKey { topic: topic_id, index: partition });
    }

    /// The highest producer id in the logs that were adopted and not named yet.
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

    /// Appends one batch of our own to a partition of this shard. `then` is called back exactly once, never from inside this
    /// call.
    pub fn append_then(&mut self, target: PartitionKey, batch: Vec<u8>, then: AppendCallback) {
        self.partitions.append_internal(self.now, target, batch, None, then);
    }

    /// Carries out what the partitions want done.
    #[inline]
    pub(crate) fn drain_partitions(&mut self) {
        if self.partitions.may_have_output() {
            self.act_on_partitions();
        }
    }

    /// Not inlined, because an append that waits for the disk leaves nothing to do.
    #[inline(never)]
    fn act_on_partitions(&mut self) {
        self.drain_acknowledged();
        while let Some(output) = self.partitions.poll() {
            match output {
                PartitionOutput::Response(ticket, tell) => self.send_partition_response(ticket, tell),
                PartitionOutput::ReadDisk { ticket, log, range, may_be_empty } => {
                    self.effects.push_back(Effect::ReadDisk { ticket, log, range, may_be_empty });
                }
                PartitionOutput::FindTime { ticket, log, timestamp } => {
                    self.effects.push_back(Effect::FindTime { ticket, log, timestamp });
                }
                PartitionOutput::VerifyTransaction(question) => self.coordinators.transactions.questions.push(question),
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
        while let Some((ticket, produced)) = self.partitions.poll_acknowledged() {
            if ticket.shard == self.shard {
                k00_produce::resolve(self, ticket, ProduceStatus::Appended(produced));
            } else {
                self.send_partition_response(ticket, PartitionResponse::Produce(Ok(produced)));
            }
        }
    }

    /// Tells the askers of our own appends how they ended.
    pub(super) fn deliver_append_results(&mut self) {
        while let Some((then, result)) = self.partitions.poll_internal_append() {
            match then {
                AppendCallback::Group(token) => self.coordinator_appended(Coordinated::Groups, token, result),
                AppendCallback::Marker { partition, producer_id, is_commit } if result.is_ok() => {
                    self.coordinators.groups.coordinator.end_transaction(partition, producer_id, is_commit)
                }
                AppendCallback::Marker { .. } => {}
                AppendCallback::Transaction(token) => {
                    self.coordinator_appended(Coordinated::Transactions, token, result)
                }
                AppendCallback::ShareState(token) => self.coordinator_appended(Coordinated::ShareState, token, result),
                AppendCallback::Controller(_) => {}
            }
        }
    }

    /// Storage found something out.
    pub(super) fn handle_store_event(&mut self, event: StoreEvent) {
        let Some(key) = self.partitions.key_of(event.log()) else { return };

        self.partitions.handle_store_event(self.now, key, event);
        self.drain_partitions();
        self.retry_parked();
    }

    /// Tries again what storage had no memory for, or could not read.
    pub(super) fn retry_parked(&mut self) {
        self.partitions.retry_replays(self.now);
        self.partitions.retry_blocked_appends(self.now);
        self.drain_partitions();
    }

    /// Before a clean end: keeps every partition's producer state, so that the next start need not read the
    /// logs.
    pub fn snapshot_producer_state(&mut self) {
        self.partitions.write_producer_snapshots();
    }
}
