//! Repairs a shard's damaged replicas by range, from any peer that has the records.
//!
//! | damage | while the [repair](crate::replication::repair) is active | stalled | failed |
//! |---|---|---|---|
//! | found in service | keeps its role; reads of the range get a retriable error | they get CORRUPT_MESSAGE | copied again, if the ISR can spare it |
//! | [oldest segments](crate::partition::repair::missing_start) | a follower stays out of the ISR | it may join; reads of the range keep waiting | the same |
//! | found by recovery | out of service; stays eligible, and elections wait for it | elections do not wait | copied again |

pub(super) mod inspection;
mod missing_start;
pub(super) mod peer_compaction;
pub(super) mod reassignment;
pub(super) mod salvage;
pub(super) mod source_check;

use crate::io::{Now, Offset, Timer};
use crate::limits::REPAIRS_AT_ONCE;
use crate::metadata::{MetadataImage, PartitionImage};
use crate::partition::lifecycle::{RecoveredLog, recover_producers};
use crate::partition::replica::{Health, Partition, Role, Waiter};
use crate::partition::{PartitionKey, Partitions};
use crate::replication::repair::{MissingRange, PeerFailure, Repair, Status};
use crate::replication::report::Condition;
use crate::store::{RepairError, RepairEvent, RepairPolicy, Storage};
use protocol::ErrorCode;
use protocol::batch::{ProducerBatch, iter_batches};
use protocol::messages::fetch::PartitionData;
use protocol::strays::{Cause, Label};

/// The partition is offline until its salvage has succeeded.
const SALVAGE_RETRY_MS_MAX: u64 = 10_000;

/// One fetch with the replica id of repairs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RepairFetch {
    pub(crate) key: PartitionKey,
    pub(crate) peer: i32,
    pub(crate) offset: i64,
    pub(crate) purpose: FetchPurpose,
}

/// What a [`RepairFetch`] is for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FetchPurpose {
    /// The batches of a hole. `id` numbers the fetch, and `next_epoch` is that of [`MissingRange`].
    Range { id: u64, next_epoch: i32 },
    /// See [`source_check`](crate::partition::repair::source_check).
    SourceCheck { leader_epoch: i32 },
    /// See [`peer_compaction`](crate::partition::repair::peer_compaction).
    FirstDirty,
}

impl<S: Storage> Partitions<S> {
    /// Schedules a repair of each log in which storage has met an unreadable batch.
    pub(crate) fn schedule_repairs(&mut self) {
        for log in self.store.logs_with_read_errors() {
            self.key_of(log).into_iter().for_each(|key| self.note_damage(key));
        }
    }

    /// Schedules a repair, if there may be a peer to repair from.
    pub(in crate::partition) fn note_damage(&mut self, key: PartitionKey) {
        if self.has_peers {
            self.schedule_repair(key);
        }
    }

    /// Does nothing unless storage knows of anything to repair.
    pub(in crate::partition) fn schedule_repair(&mut self, key: PartitionKey) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        if partition.repair.is_none() && partition.health <= Health::Fenced && self.store.needs_repair(partition.log) {
            (partition.repair, self.needs_review) = (Some(Box::new(Repair::new())), true);
            self.repairing.insert(key);
            self.worsen(key, Health::Damaged);
        }
    }

    /// Handles storage's events and begins the passes that are due. Returns the fetches to send.
    pub(crate) fn drive_repairs(&mut self, now: Now, image: &MetadataImage, timer: &mut Timer) -> Vec<RepairFetch> {
        while let Some((log, event)) = self.store.poll_repair() {
            let Some(key) = self.key_of(log) else { continue };
            match event {
                RepairEvent::Wanted { offsets, next_epoch } => {
                    if let Some(repair) = self.repair_mut(key) {
                        repair.request_range(MissingRange { offsets, next_epoch });
                    }
                }
                RepairEvent::Reopened { snapshot, batches } => self.reopened(now, key, snapshot, batches),
                RepairEvent::GaveUp(count) => self.records_set_aside += count,
                RepairEvent::Ended(result) => {
                    self.repair_ended(key, image.partition(key).map(|state| state.leader), &result);
                    self.rescue_pass_ended(key, &result);
                }
            }
        }

        let repairs = self.repairing.iter().filter_map(|key| self.by_key.get(key)?.repair.as_ref());
        let (mut running, mut fetches) = (repairs.filter(|repair| repair.due_ms().is_none()).count(), Vec::new());
        let me = self.settings.node_id;
        for &key in &self.repairing {
            let Some(state) = image.partition(key) else { continue };
            if self.by_key.get(&key).is_some_and(Partition::awaits_salvage_epoch) {
                continue;
            }
            let is_next = |it: &&Partition<_>| {
                it.gives_up_batches() && it.repair.as_ref().is_some_and(|it| it.due_ms().is_some())
            };
            let salvage = self.by_key.get(&key).filter(is_next).map(Partition::known_transactions);
            let skip = self.by_key.get(&key).and_then(Partition::due_skip);
            let Some(Partition { repair: Some(repair), log, .. }) = self.by_key.get_mut(&key) else { continue };

            let alive = state.replicas.iter().filter(|id| image.is_alive(**id));
            let version =
                (state.partition_epoch, alive.fold(0, |sum: i64, id| sum.wrapping_add(image.broker_epoch(*id))));
            repair.update_peers(version);
            let is_skipped = marks::planted!("follower: copy a damaged replica again instead of repairing it");
            if running < REPAIRS_AT_ONCE && !is_skipped && repair.due_ms().is_some_and(|ms| timer.is_due(ms)) {
                // Logs that Kafka or an older release has compacted may not be safe to mix, so a new copy comes first.
                let may_copy = isr_can_spare(state, me) && !self.replaced.contains(&key);
                let is_last_resort = repair.status() == Status::Failed && !may_copy;
                match (salvage, skip) {
                    (Some(known), _) => {
                        self.store.set_stray_label(*log, Label { cause: Cause::Salvaged, offset: 0 });
                        self.store.start_salvage(*log, known);
                    }
                    (None, Some((known, accepted))) => {
                        self.store.set_stray_label(*log, Label { cause: Cause::Skipped, offset: 0 });
                        self.store.skip_damage(*log, known, &accepted);
                    }
                    (None, None) if is_last_resort => self.store.start_repair(*log, RepairPolicy::AnyCompaction),
                    (None, None) => self.store.start_repair(*log, RepairPolicy::Identical),
                }
                repair.begin();
                running += 1;
            }

            while let Some(wanted) = repair.range_to_fetch() {
                self.repair_fetches += 1;
                match repair.next_peer(&peers(state, me), self.repair_fetches) {
                    None => self.store.report_batches_unavailable(*log),
                    Some(peer) if !image.sends_reports(peer) => repair.record_failure(peer, PeerFailure::Unusable),
                    Some(peer) if !image.is_alive(peer) => repair.record_failure(peer, PeerFailure::Unavailable),
                    Some(peer) => {
                        let purpose = FetchPurpose::Range { id: self.repair_fetches, next_epoch: wanted.next_epoch };
                        fetches.push(RepairFetch { key, peer, offset: wanted.offsets.start, purpose });
                    }
                }
            }
        }
        fetches
    }

    /// Takes the response to a fetch, or `None` if there was none.
    pub(crate) fn handle_repair_response(&mut self, fetch: RepairFetch, response: Option<&PartitionData<'_>>) {
        match fetch.purpose {
            FetchPurpose::Range { id, .. } => self.range_fetched(fetch, id, response),
            FetchPurpose::SourceCheck { .. } => self.source_fetched(fetch, response),
            FetchPurpose::FirstDirty => self.first_dirty_fetched(fetch.key, response),
        }
    }

    fn range_fetched(&mut self, fetch: RepairFetch, id: u64, response: Option<&PartitionData<'_>>) {
        let Some(wanted) = self.repair_mut(fetch.key).and_then(|repair| repair.range_of_fetch(id)) else { return };
        let supplied =
            response.ok_or(PeerFailure::Unavailable).and_then(|response| self.supply(fetch, &wanted, response));
        let Some(repair) = self.repair_mut(fetch.key) else { return };
        match supplied {
            Ok(()) => repair.record_success(),
            Err(refusal) => repair.record_failure(fetch.peer, refusal),
        }
    }

    fn supply(
        &mut self,
        fetch: RepairFetch,
        wanted: &MissingRange,
        response: &PartitionData<'_>,
    ) -> Result<(), PeerFailure> {
        let partition = self.by_key.get(&fetch.key).ok_or(PeerFailure::Unavailable)?;
        let records = response.records.bytes().unwrap_or_default();
        if response.error_code == ErrorCode::OffsetOutOfRange.code() {
            let start = response.log_start_offset;
            return Err(if start > wanted.offsets.start {
                PeerFailure::StartsAt(start)
            } else {
                PeerFailure::EndsBefore
            });
        } else if records.is_empty() {
            return Err(PeerFailure::Unavailable);
        }

        let forgotten_below =
            self.store.first_dirty_offset(partition.log).max(partition.offsets.start).min(wanted.offsets.end);
        let last_epoch = partition.last_epoch(&self.store);
        let is_salvaged_since = response.preferred_read_replica > last_epoch.max(partition.salvage_epoch.unwrap_or(-1));
        let supplied = if is_salvaged_since && partition.health == Health::Fenced {
            Err("its log has been salvaged, so this replica has to be copied again".to_owned())
        } else if would_expose_aborted(partition, response, forgotten_below) {
            Err("they include an aborted transaction that this replica has no record of".to_owned())
        } else {
            self.store.supply_batches(partition.log, records, response.diverging_epoch.epoch)
        };
        supplied.map_err(|reason| {
            let RepairFetch { key, peer, .. } = fetch;
            tracing::info!(
                "{}-{}: the batches of broker {peer} cannot be used for the repair: {reason}",
                partition.name,
                key.index
            );
            if response.last_stable_offset < wanted.offsets.end { PeerFailure::Partial } else { PeerFailure::Unusable }
        })
    }

    fn repair_ended(&mut self, key: PartitionKey, leader: Option<i32>, result: &Result<(), RepairError>) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        // After a resignation the next election may pick an empty replica, so a salvage waits for disk space.
        let has_failed = matches!(result, Err(RepairError::Failed(_) | RepairError::NoCopy(_)));
        partition.failed_salvages += u8::from(has_failed && partition.gives_up_batches());
        let is_salvage = partition.gives_up_batches();
        let Some(repair) = &mut partition.repair else { return };
        self.needs_review = true;
        self.progressed_followers.insert(key);

        // A replica that is out of service does not wait for records that its leader does without.
        let before = repair.status();
        repair.end(result, leader.filter(|_| partition.health == Health::Fenced), self.now_ms);
        if is_salvage {
            repair.retry_by(self.now_ms + SALVAGE_RETRY_MS_MAX);
        }
        let is_start_lost =
            matches!(result, Err(RepairError::NoCopy(offset)) if Some(*offset) == partition.missing_start);
        if let Some(oldest) = repair.oldest_peer_offset().filter(|_| is_start_lost) {
            **repair = Repair::new();
            self.raise_missing_start(key, oldest);
        } else if let Some(error) = result.as_ref().err().filter(|_| repair.status() != before) {
            let advice = if repair.status() == Status::Blocked {
                "If the disk is full, free the space of two segments"
            } else {
                "Start any of its replicas that are down. Otherwise `ringlog skip-corrupt` gives up only the corrupt batches; \
                 kafka-delete-records would delete all earlier records too"
            };
            tracing::error!(
                "{}-{} is damaged and not repaired yet: {error}. The repair is retried. {advice}",
                partition.name,
                key.index
            );
        }

        let Some(partition) = self.by_key.get_mut(&key) else { return };
        if partition.missing_start.is_some() && self.store.missing_start(partition.log).is_none() {
            (partition.missing_start, partition.offsets.start) = (None, self.store.offsets(partition.log).start);
        }
        let replays: Vec<_> =
            partition.pending.iter().map(|it| it.waiter.clone()).filter(|it| matches!(it, Waiter::Replay(_))).collect();
        partition.pending.retain(|it| !matches!(it.waiter, Waiter::Replay(_)));
        if !self.store.needs_repair(partition.log) {
            partition.repair = None;
            self.repairing.remove(&key);
            if partition.health == Health::Damaged {
                tracing::info!("{}-{} is repaired", partition.name, key.index);
                (partition.health, partition.refused_by_disk) = (Health::Good, false);
                partition.source_check = None;
                self.repairs_completed += u64::from(result.is_ok());
            }
        }

        // A coordinator waits for the start of its log.
        replays.into_iter().for_each(|waiter| self.release(key, waiter));
    }

    /// Storage has recovered the log again, and may have found records that the damage had hidden.
    fn reopened(&mut self, now: Now, key: PartitionKey, snapshot: Option<(i64, Vec<u8>)>, batches: Vec<ProducerBatch>) {
        let Some(partition) = self.by_key.get_mut(&key).filter(|it| it.health == Health::Fenced) else { return };
        let (log, topic) = (partition.log, partition.name.to_string());
        let found = RecoveredLog { log, topic, topic_id: key.topic, partition: key.index, snapshot, batches };
        let Ok(producers) = recover_producers(&found, self.store.first_dirty_offset(log), now.wall_ms) else { return };

        let offsets = self.store.offsets(log).to_offsets();
        (partition.offsets, partition.inherited_end) = (offsets, offsets.end);
        partition.producers.replace(producers);
        partition.snapshots.kept = found.snapshot.map(|(upto, _)| upto);
        partition.snapshots.taken = None;
        partition.high_watermark = partition.high_watermark.clamp(offsets.start, offsets.durable);
        partition.producers.transactions.settle(partition.high_watermark);
        // The same fault may have hit the end of the log, where it looks like a torn write.
        partition.condition = Condition::Suspect;
        if let Role::Leader(leader) = &mut partition.role {
            leader.handle_truncation(Offset(offsets.end));
        }
        if !self.store.is_fenced(log) {
            partition.health = Health::Damaged;
        }
    }

    fn repair_mut(&mut self, key: PartitionKey) -> Option<&mut Repair> {
        self.by_key.get_mut(&key)?.repair.as_deref_mut()
    }
}

impl<C> Partition<C> {
    /// Whether a repair is expected to end soon.
    pub(in crate::partition) fn is_repairing(&self) -> bool {
        self.is_replicated && self.repair.as_ref().is_some_and(|repair| repair.status() == Status::Active)
    }

    /// Whether another replica can probably serve the records that this one cannot.
    pub(in crate::partition) fn cannot_repair_itself(&self) -> bool {
        self.repair.as_ref().is_some_and(|repair| matches!(repair.status(), Status::Blocked | Status::Failed))
    }

    /// Whether a repair may still succeed.
    pub(in crate::partition) fn awaits_repair(&self) -> bool {
        self.repair.as_ref().is_some_and(|repair| !matches!(repair.status(), Status::Failed | Status::Lost))
            && !marks::planted!("follower: copy a damaged replica again instead of repairing it")
    }
}

/// Whether the replica `me` may be copied again. Its leader may have undiscovered damage, which needs a further copy to repair.
pub(in crate::partition) fn isr_can_spare(state: &PartitionImage, me: i32) -> bool {
    let others = state.isr.iter().filter(|id| **id != me).count();
    others >= state.replicas.len().saturating_sub(1).clamp(1, 2)
}

/// The other replicas, those first that are least likely to be stale.
fn peers(state: &PartitionImage, me: i32) -> Vec<i32> {
    let mut peers = Vec::new();
    for id in state.isr.iter().chain(state.eligible_leader_replicas.iter().flatten()).chain(&state.replicas) {
        if *id != me && !peers.contains(id) {
            peers.push(*id);
        }
    }
    peers
}

/// Whether the response has aborted records below `upto` that this replica would serve as committed.
fn would_expose_aborted<C>(partition: &Partition<C>, response: &PartitionData<'_>, upto: i64) -> bool {
    let (mut aborted, transactions) =
        (response.aborted_transactions.clone().unwrap_or_default(), &partition.producers.transactions);
    let batches = iter_batches(response.records.bytes().unwrap_or_default()).map_while(Result::ok);
    for batch in batches.filter(|batch| batch.is_transactional() && batch.base_offset() < upto) {
        let (producer_id, offset) = (batch.header().producer_id, batch.base_offset());
        let Some(at) = aborted.iter().position(|it| it.producer_id == producer_id && it.first_offset <= offset) else {
            continue;
        };
        if batch.is_control() {
            aborted.remove(at);
        } else if batch.record_count() > 0
            && transactions.touching(offset, batch.next_offset()).iter().all(|it| it.producer_id != producer_id)
        {
            return true;
        }
    }
    false
}
