//! Completes or fails the operations in a partition's purgatory, as their records become durable or are lost.
//!
//! The high watermark, for which `acks=all` waits, advances in `replication/high_watermark.rs`.

use super::{AppendQueues, storage_error};
use crate::io::{Now, Offset};
use crate::partition::replica::Partition;
use crate::partition::replica::purgatory::{QueuedAppend, Waiter};
use crate::partition::replica::status::Health;
use crate::partition::request::{Acks, PartitionResponse, ProduceError, ProduceResult, ReplyTo};
use crate::partition::{PartitionKey, Partitions};
use crate::store::{AppendError, Storage};
use protocol::ErrorCode;

impl AppendQueues {
    /// Acknowledges a produce whose records end at `end` if they already satisfy `acks`. Otherwise it waits in the purgatory.
    #[inline(always)]
    pub(super) fn acknowledge_or_delay<C>(
        &mut self,
        partition: &mut Partition<C>,
        reply_to: ReplyTo,
        acks: Acks,
        end: Offset,
        result: ProduceResult,
    ) {
        debug_assert!(result.base_offset <= end.0, "{}: {result:?} begins above its end {end}", partition.name);
        match acks {
            _ if marks::injected_bug!("broker: acknowledge before durability") => {
                self.acknowledged.push_back((reply_to, result));
            }
            // Followers lag by a download, even for direct batches, so every election would lose what only the leader has.
            Acks::Leader if partition.metadata.is_relayed() && end > partition.offsets.high_watermark() => {
                partition.purgatory.await_commit(end, Waiter::RelayedProduce(reply_to, result));
            }
            Acks::Leader if end > partition.offsets.durable() => {
                partition.purgatory.await_durable(end, Waiter::Produce(reply_to, result));
            }
            Acks::All if end > partition.offsets.high_watermark() => {
                partition.purgatory.await_commit(end, Waiter::Produce(reply_to, result));
            }
            Acks::None | Acks::Leader | Acks::All => self.acknowledged.push_back((reply_to, result)),
        }
    }

    /// Acknowledges the produces among `ready`. Returns the other waiters, which are rare, for [`Partitions::complete_waiter`].
    #[inline]
    pub(in crate::partition) fn acknowledge_produces(&mut self, ready: impl Iterator<Item = Waiter>) -> Vec<Waiter> {
        let mut others = Vec::new();
        for waiter in ready {
            match waiter {
                Waiter::Produce(reply_to, result) => self.acknowledged.push_back((reply_to, result)),
                other => others.push(other),
            }
        }
        others
    }
}

impl<S: Storage> Partitions<S> {
    /// The next successful produce. Failures come from [`Partitions::poll`].
    #[inline]
    pub(crate) fn poll_acknowledged(&mut self) -> Option<(ReplyTo, ProduceResult)> {
        self.appends.acknowledged.pop_front()
    }

    /// Handles storage's report that the local log is durable up to `durable`: flushed or only written, depending on
    /// the topic's `durability` config. In this module, *durable* refers to the local log, and *committed* means below
    /// the high watermark.
    pub(in crate::partition) fn handle_durable(&mut self, key: PartitionKey, durable: Offset) {
        let Some(partition) = self.table.get_mut(&key) else { return };
        if durable <= partition.offsets.durable() {
            return;
        }
        partition.offsets.advance_durable(durable);
        partition.disk.clear_append_failure();
        partition.snapshots.write_if_durable(&mut self.store, partition.log, durable);

        // A follower reports its new durable offset in a fetch, which `Fetchers::drive` sends.
        if !partition.status.is_leader() {
            self.changed_followers.insert(key);
        }
        for waiter in self.appends.acknowledge_produces(partition.purgatory.drain_durable(durable)) {
            self.complete_waiter(key, waiter);
        }
        self.maybe_advance_high_watermark(key);
    }

    /// Storage ran out of a resource, such as disk space, and has dropped the records from `log_end` on. None of them
    /// was acknowledged.
    pub(crate) fn handle_records_dropped(&mut self, key: PartitionKey, log_end: Offset, cause: AppendError) {
        let Some(partition) = self.table.get_mut(&key) else { return };
        partition.offsets.drop_non_durable(log_end);
        partition.truncate_derived_state(log_end);

        if !partition.status.is_leader() {
            partition.disk.record_append_failure();
            self.needs_replica_check = true;
            self.changed_followers.insert(key);
        } else if partition.metadata.is_replicated()
            && !marks::injected_bug!("leader: keep leading after storage dropped records")
        {
            // Followers fetch records before they are durable on the leader, so they may have the dropped ones. New
            // records at those offsets in the same leader epoch would make the logs diverge.
            partition.status.step_down();
            self.needs_replica_check = true;
        }

        for waiter in partition.purgatory.take_waiters_above(log_end) {
            match waiter {
                Waiter::Produce(reply_to, _) | Waiter::RelayedProduce(reply_to, _) => {
                    self.fail_produce(reply_to, storage_error(cause));
                }
                waiter => self.fail_waiter(waiter, ErrorCode::KafkaStorageError),
            }
        }
    }

    /// Storage accepts no more appends after an I/O error. The durable records stay readable.
    pub(in crate::partition) fn handle_log_unwritable(&mut self, now: Now, key: PartitionKey) {
        let Some(partition) = self.table.get_mut(&key) else { return };
        partition.snapshots.discard_pending();
        for waiter in partition.purgatory.take_waiters() {
            self.fail_waiter(waiter, ErrorCode::KafkaStorageError);
        }

        self.degrade(key, Health::Unwritable);
        // Retrying the blocked appends makes them fail, since the log is unwritable.
        self.retry_blocked_appends_of(now, key);
    }

    /// Completes a waiter whose records are durable or committed, as it required.
    pub(in crate::partition) fn complete_waiter(&mut self, key: PartitionKey, waiter: Waiter) {
        match waiter {
            Waiter::Produce(reply_to, result) | Waiter::RelayedProduce(reply_to, result) => {
                self.appends.acknowledged.push_back((reply_to, result));
            }
            Waiter::TxnMarker(reply_to) => self.respond(reply_to, PartitionResponse::WriteTxnMarker(Ok(()))),
            Waiter::Internal(callback) => self.appends.internal_results.push_back((callback, Ok(()))),
            Waiter::Replay(owner) => self.start_replay(key, owner, 0),
            Waiter::ListOffsets(reply_to, params, offset) => self.search_timestamp_from(reply_to, key, &params, offset),
        }
    }

    /// Fails everything that waits at a partition which this broker no longer leads, or is closing.
    pub(in crate::partition) fn fail_delayed_operations(&mut self, key: PartitionKey, code: ErrorCode) {
        let Some(partition) = self.table.get_mut(&key) else { return };
        self.appends.blocked.remove(&key);
        if self.replays.cancel(partition.log) {
            self.disk_reads.cancel_replay(partition.log);
        }

        let aborted = partition.purgatory.take_all();
        for waiter in aborted.waiters {
            self.fail_waiter(waiter, code);
        }
        for append in aborted.appends {
            self.fail_queued_append(append, code.into());
        }
        for reply_to in aborted.fetches {
            self.fail_fetch(reply_to, code);
        }
        self.delayed_fetches.wake_parked(&aborted.parked_fetches, key);
        for reply_to in aborted.delete_records {
            self.respond(reply_to, PartitionResponse::DeleteRecords(Err(code)));
        }
    }

    pub(in crate::partition) fn fail_produce(&mut self, reply_to: ReplyTo, error: ProduceError) {
        self.respond(reply_to, PartitionResponse::Produce(Err(error)));
    }

    pub(super) fn fail_queued_append(&mut self, append: QueuedAppend<S::Chunk>, error: ProduceError) {
        match append {
            QueuedAppend::Produce(reply_to, _) => self.fail_produce(reply_to, error),
            QueuedAppend::Internal(_, _, callback) => {
                self.appends.internal_results.push_back((callback, Err(error.code)));
            }
            QueuedAppend::TxnMarker(reply_to, ..) => {
                self.respond(reply_to, PartitionResponse::WriteTxnMarker(Err(error.code)));
            }
        }
    }

    fn fail_waiter(&mut self, waiter: Waiter, code: ErrorCode) {
        match waiter {
            Waiter::Produce(reply_to, _) | Waiter::RelayedProduce(reply_to, _) => {
                self.fail_produce(reply_to, code.into());
            }
            Waiter::TxnMarker(reply_to) => self.respond(reply_to, PartitionResponse::WriteTxnMarker(Err(code))),
            Waiter::Internal(callback) => self.appends.internal_results.push_back((callback, Err(code))),
            // A coordinator was waiting to load this log. No response is needed, because the next leader's coordinator
            // loads it.
            Waiter::Replay(_) => {}
            Waiter::ListOffsets(reply_to, ..) => self.respond(reply_to, PartitionResponse::ListOffsets(Err(code))),
        }
    }
}
