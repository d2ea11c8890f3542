//! Runs repair passes. In a pass, storage scans the damaged segments and requests each unreadable range. This module fetches the range
//! from a peer, checks that the batches are safe to use, and supplies them to storage.
//!
//! - A peer may be stale, so leader epochs must prove that each batch is the lost one
//!   (`engine/src/log/maintenance/repair/fetch.rs`).
//! - If the others have compacted the range differently, or run Kafka or a release before 0.3, the whole replica is
//!   copied again.

use super::bucket::Reader;
use super::{FetchPurpose, RepairFetch, Repairs, isr_can_spare};
use crate::io::{LeaderEpoch, Now, Offset, Timer};
use crate::limits::REPAIRS_AT_ONCE;
use crate::metadata::{MetadataImage, PartitionImage};
use crate::partition::PartitionKey;
use crate::partition::lifecycle::{RecoveredLog, recover_producers};
use crate::partition::remote::initial_snapshot;
use crate::partition::replica::Partition;
use crate::partition::replica::purgatory::Waiter;
use crate::partition::replica::status::Health;
use crate::partition::replicas::{Change, FollowUp};
use crate::partition::request::FetchHint;
use crate::replication::repair::{BUCKET, MissingRange, PeerFailure, Repair, Status};
use crate::store::{RepairError, RepairEvent, RepairPolicy, Storage};
use protocol::ErrorCode;
use protocol::batch::{ProducerBatch, iter_batches};
use protocol::internal::fetch::FetchOffsets;
use protocol::messages::fetch::PartitionData;
use protocol::strays::{Cause, StrayReason};

/// The longest backoff of a salvage. The partition is offline until it has succeeded.
const SALVAGE_RETRY_MS_MAX: u64 = 10_000;

impl<S: Storage> Repairs<'_, S> {
    /// Starts the passes that are due. Returns the fetches to send.
    pub(super) fn start_passes(&mut self, image: &MetadataImage, timer: &mut Timer) -> Vec<RepairFetch> {
        let (me, mut fetches) = (self.replicas.settings.node_id, Vec::new());
        let scheduled = self.state.scheduled.iter().filter_map(|key| self.replicas.table.get(key));
        let mut running = scheduled.filter(|partition| partition.repair.is_pass_running()).count();
        for &key in &self.state.scheduled {
            let Some(state) = image.partition(key) else { continue };
            if self.replicas.table.get(&key).is_some_and(Partition::awaits_salvage_checkpoint) {
                continue;
            }
            let Some(partition) = self.replicas.table.get_mut(&key) else { continue };
            let Some(repair) = &mut partition.repair.progress else { continue };

            let alive = state.replicas.iter().filter(|id| image.is_unfenced(**id));
            let broker_epochs = alive.fold(0, |sum: i64, id| sum.wrapping_add(image.broker_epoch(*id)));
            repair.update_peers((state.partition_epoch, broker_epochs));

            if running < REPAIRS_AT_ONCE
                && !marks::injected_bug!("follower: copy a damaged replica again instead of repairing it")
                && repair.due_ms().is_some_and(|ms| timer.is_due(ms))
            {
                if repair.is_search_due() {
                    self.state.bucket.forget(key, Reader::Pass);
                }
                let may_replace = isr_can_spare(state, me) && !self.state.was_replaced(key);
                start_pass(self.replicas.store, partition, may_replace);
                running += 1;
            }

            // Find a peer for the range that storage waits for, or report that there is none.
            while let Some(range) = partition.repair.progress.as_ref().and_then(|repair| repair.range_to_fetch()) {
                let mut peers = peers_by_preference(state, me);
                peers.extend(partition.repairs_from_bucket(&range).then_some(BUCKET));
                let Some(repair) = &mut partition.repair.progress else { break };

                self.state.fetch_id += 1;
                match repair.next_peer(&peers, self.state.fetch_id) {
                    None => self.replicas.store.report_batches_unavailable(partition.log),
                    Some(BUCKET) => {
                        partition.repair.bucket_peer.get_or_insert_default().fetch_id = Some(self.state.fetch_id);
                    }
                    Some(peer) if !image.sends_replica_reports(peer) => {
                        repair.record_failure(peer, PeerFailure::Unusable)
                    }
                    Some(peer) if !image.is_unfenced(peer) => repair.record_failure(peer, PeerFailure::Unavailable),
                    Some(peer) => {
                        let purpose = FetchPurpose::Range { id: self.state.fetch_id, next_epoch: range.next_epoch };
                        fetches.push(RepairFetch { key, peer, offset: range.offsets.start, purpose });
                    }
                }
            }
        }
        fetches
    }

    pub(super) fn handle_range_response(&mut self, fetch: RepairFetch, id: u64, response: Option<&PartitionData<'_>>) {
        let Some(range) = self.repair_mut(fetch.key).and_then(|repair| repair.range_of_fetch(id)) else { return };
        let result = response.ok_or(PeerFailure::Unavailable).and_then(|it| self.supply_batches(fetch, &range, it));
        let Some(repair) = self.repair_mut(fetch.key) else { return };
        match result {
            Ok(()) => repair.record_success(),
            Err(failure) => repair.record_failure(fetch.peer, failure),
        }
    }

    /// Handles storage's repair events, up to the next end of a pass. Returns that pass's partition and result.
    pub(in crate::partition) fn poll_ended_pass(
        &mut self,
        now: Now,
        image: &MetadataImage,
    ) -> Option<(PartitionKey, Result<(), RepairError>)> {
        while let Some((log, event)) = self.replicas.store.poll_repair() {
            let Some(key) = self.replicas.table.key_of(log) else { continue };
            match event {
                RepairEvent::Wanted { offsets, next_epoch } => {
                    if let Some(repair) = self.repair_mut(key) {
                        repair.request_range(MissingRange { offsets, next_epoch });
                    }
                }
                RepairEvent::Reopened { snapshot, batches } => self.handle_log_reopened(now, key, snapshot, batches),
                RepairEvent::GaveUp(count) => self.replicas.counters.stray_records += count,
                RepairEvent::Ended(result) => {
                    self.handle_pass_ended(key, image.partition(key).map(|state| state.leader), &result);
                    return Some((key, result));
                }
            }
        }
        None
    }

    /// Offers a peer's batches to storage. See `read_for_repair` for the meaning of the response's fields.
    fn supply_batches(
        &mut self,
        fetch: RepairFetch,
        range: &MissingRange,
        response: &PartitionData<'_>,
    ) -> Result<(), PeerFailure> {
        let partition = self.replicas.table.get(&fetch.key).ok_or(PeerFailure::Unavailable)?;
        let records = response.records.bytes().unwrap_or_default();
        if response.error_code == ErrorCode::OffsetOutOfRange.code() {
            let start = response.log_start_offset;
            return Err(if start > range.offsets.start {
                PeerFailure::StartsAt(start)
            } else {
                PeerFailure::EndsBefore
            });
        } else if records.is_empty() {
            return Err(PeerFailure::Unavailable);
        }

        // This replica has forgotten the aborted transactions that were compacted or deleted here.
        let first_dirty = self.replicas.store.first_dirty_offset(partition.log);
        let forgotten_end = first_dirty.max(partition.offsets.local_start().0).min(range.offsets.end);
        let own_epoch = partition
            .last_epoch(self.replicas.store)
            .max(partition.repair.data_loss_epoch().unwrap_or(LeaderEpoch::NONE));
        let is_peer_salvaged = FetchHint::decode_data_loss_epoch(response).is_some_and(|epoch| epoch > own_epoch);

        let result = if is_peer_salvaged && partition.status.health() == Health::Unwritable {
            Err("its log has been salvaged, so this replica has to be copied again".to_owned())
        } else if would_expose_aborted(partition, response, forgotten_end) {
            Err("they include an aborted transaction that this replica has no record of".to_owned())
        } else {
            self.replicas.store.supply_batches(partition.log, records, response.diverging_epoch.epoch.max(-1))
        };
        result.map_err(|reason| {
            let RepairFetch { key, peer, .. } = fetch;
            tracing::info!(
                "{}-{}: the batches of broker {peer} cannot be used for the repair: {reason}",
                partition.name,
                key.index
            );
            let peer_log_end = FetchOffsets::decode_repair_log_end(response);
            if peer_log_end < range.offsets.end { PeerFailure::Partial } else { PeerFailure::Unusable }
        })
    }

    fn handle_pass_ended(&mut self, key: PartitionKey, leader: Option<i32>, result: &Result<(), RepairError>) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        partition.count_failed_salvage(result);
        partition.repair.bucket_peer = None;
        self.state.bucket.retry(key, Reader::Pass);
        let is_salvage = partition.is_salvage_enabled();
        let (is_tiered, is_backed_up) = (partition.tiered().is_some(), partition.is_backed_up());
        let Some(repair) = &mut partition.repair.progress else { return };

        // An unwritable replica does not keep waiting for records that its leader does not have either.
        let old_status = repair.status();
        repair.end(result, leader.filter(|_| partition.status.health() == Health::Unwritable), self.replicas.now_ms);
        if is_salvage {
            repair.retry_by(self.replicas.now_ms + SALVAGE_RETRY_MS_MAX);
        }

        // If no peer has the oldest missing records, give those up, and start over with the ones that a peer does have.
        let missing_start = partition.offsets.lost_segments_start();
        let no_copy = if let Err(RepairError::NoCopy(offset)) = result { Some(Offset(*offset)) } else { None };
        let is_start_lost = match missing_start.zip(no_copy) {
            // No operator can give up a gap between the tiers, so a backup that cannot fill all of it must not keep it open.
            Some((start, offset)) if is_tiered && is_backed_up => {
                repair.disregard_unusable_bucket();
                (start..partition.offsets.local_start()).contains(&offset)
            }
            Some((start, offset)) => offset == start,
            None => false,
        };
        if let Some(oldest) = repair.oldest_peer_offset().filter(|_| is_start_lost) {
            if is_tiered {
                self.replicas.follow_up(FollowUp::Report(key, Change::PeersStartAt(Offset(oldest))));
            } else {
                **repair = Repair::new();
                self.replicas.advance_lost_segments_start(key, Offset(oldest));
            }
        } else if let Some(error) = result.as_ref().err().filter(|_| repair.status() != old_status) {
            let advice = if repair.status() == Status::Blocked {
                "If the disk is full, free the space of two segments"
            } else {
                "Start any of its replicas that are down. If its directory was replaced by an older copy, stop the node and put the \
                 original back. Otherwise `ringlog skip-corrupt` gives up only the corrupt or missing batches; \
                 kafka-delete-records would delete all earlier records too"
            };
            let copy =
                if is_backed_up { ". `ringlog restore --topic NAME --as COPY` copies what the backup has" } else { "" };
            tracing::error!(
                "{}-{} is damaged and not repaired yet: {error}. The repair is retried. {advice}{copy}",
                partition.name,
                key.index
            );
        }

        self.replicas.request_replica_check();
        self.replicas.mark_follower_changed(key);

        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        if partition.offsets.lost_segments_start().is_some()
            && self.replicas.store.missing_start(partition.log).is_none()
        {
            partition.offsets.resolve_lost_segments_start(self.replicas.store.offsets(partition.log));
        }
        if !self.replicas.store.needs_repair(partition.log) {
            partition.repair.progress = None;
            self.state.scheduled.remove(&key);
            self.state.bucket.forget(key, Reader::Pass);
            if partition.status.health() == Health::Damaged {
                tracing::info!("{}-{} is repaired", partition.name, key.index);
                partition.status.finish_repair();
                partition.disk.clear_read_failure();
                partition.repair.source_check = None;
                self.replicas.counters.repairs_completed += u64::from(result.is_ok());
                let needs_reload = partition.status.wants_handover() && partition.has_bucket_replica();
                self.state.to_reload.extend(needs_reload.then_some(key));
            }
        }

        // A coordinator may have been waiting for its log to be complete.
        for owner in partition.purgatory.take_replays() {
            self.replicas.follow_up(FollowUp::Complete(key, Waiter::Replay(owner)));
        }
    }

    /// Storage has run recovery on an unwritable log again, and may have found records that the damage had hidden.
    fn handle_log_reopened(
        &mut self,
        now: Now,
        key: PartitionKey,
        snapshot: Option<(i64, Vec<u8>)>,
        batches: Vec<ProducerBatch>,
    ) {
        let Some(partition) = self.replicas.table.get_mut(&key).filter(|it| it.status.health() == Health::Unwritable)
        else {
            return;
        };
        let (log, topic) = (partition.log, partition.name.to_string());
        let snapshot = snapshot.or_else(|| initial_snapshot(self.replicas.store, log));
        let found = RecoveredLog { log, topic, topic_id: key.topic, partition: key.index, snapshot, batches };
        let Ok(producers) = recover_producers(&found, self.replicas.store.first_dirty_offset(log), now.wall_ms) else {
            return;
        };

        partition.repair.is_rebuilding = false;
        partition.offsets.reload_after_recovery(self.replicas.store.offsets(log));
        partition.producers.replace(producers);
        partition.producers.transactions.advance_high_watermark(partition.offsets.high_watermark().0);
        partition
            .snapshots
            .handle_recovery(found.snapshot.map(|(offset, _)| Offset(offset)), partition.offsets.local_start());
        partition.status.handle_recovery(partition.offsets.log_end());
        partition.reload_remote_state(self.replicas.store);
        self.replicas.follow_up(FollowUp::Report(key, Change::Recovered));
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        if !self.replicas.store.is_unwritable(log) {
            partition.status.mark_writable();
            // After a crash, the backup may have later records than the checkpoint that the repair has reached.
            if partition.is_only_backed_up_leader() && !partition.is_skipping() && !partition.status.is_catching_up() {
                self.begin_catch_up(key, "was repaired");
            }
        }
    }

    fn repair_mut(&mut self, key: PartitionKey) -> Option<&mut Repair> {
        self.replicas.table.get_mut(&key)?.repair.progress.as_deref_mut()
    }
}

/// Starts the next pass: a salvage, an operator's skip, or a plain repair. `may_replace` says that a new copy of the log is possible.
fn start_pass<S: Storage>(store: &mut S, partition: &mut Partition<S::Chunk>, may_replace: bool) {
    let log = partition.log;
    if partition.is_salvage_enabled() {
        store.set_stray_reason(log, StrayReason { cause: Cause::Salvaged, offset: 0 });
        store.start_salvage(log, partition.known_transactions());
    } else if let Some((known, accepted)) = partition.pending_skip() {
        store.set_stray_reason(log, StrayReason { cause: Cause::Skipped, offset: 0 });
        store.skip_damage(log, known, accepted);
    } else if partition.repair.status() == Some(Status::Failed) && !may_replace {
        // This is the last resort, because logs that Kafka or an older release has compacted may not be safe to mix.
        store.start_repair(log, RepairPolicy::AnyCompaction);
    } else {
        store.start_repair(log, RepairPolicy::Identical);
    }
    partition.repair.progress.iter_mut().for_each(|repair| repair.begin());
}

/// The other replicas, starting with those that are least likely to be stale.
fn peers_by_preference(state: &PartitionImage, me: i32) -> Vec<i32> {
    let mut peers = Vec::new();
    for id in state.isr.iter().chain(state.eligible_leader_replicas.iter().flatten()).chain(&state.replicas) {
        if *id != me && !peers.contains(id) {
            peers.push(*id);
        }
    }
    peers
}

/// Whether the response has aborted records below `end` that this replica would serve as committed.
fn would_expose_aborted<C>(partition: &Partition<C>, response: &PartitionData<'_>, end: i64) -> bool {
    let mut aborted = response.aborted_transactions.clone().unwrap_or_default();
    let transactions = &partition.producers.transactions;
    let batches = iter_batches(response.records.bytes().unwrap_or_default()).map_while(Result::ok);
    for batch in batches.filter(|batch| batch.is_transactional() && batch.base_offset() < end) {
        let (producer_id, offset) = (batch.header().producer_id, batch.base_offset());
        let Some(index) = aborted.iter().position(|it| it.producer_id == producer_id && it.first_offset <= offset)
        else {
            continue;
        };

        if batch.is_control() {
            aborted.remove(index);
        } else if batch.record_count() > 0
            && transactions.aborted_in_range(offset, batch.next_offset()).iter().all(|it| it.producer_id != producer_id)
        {
            return true;
        }
    }
    false
}
