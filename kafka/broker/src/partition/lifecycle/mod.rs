//! How partitions come and go, what recovery found of them, and what storage reports.

pub(crate) mod configs;
mod log_dirs;
mod strays;

use crate::partition::produce::validate::AppendRules;

use crate::io::{Now, Offset};
use crate::partition::producers::Producers;
use crate::partition::replica::{Health, Partition, Role};
use crate::partition::replication::follower::Follower;
use crate::partition::{PartitionKey, Partitions, snapshot};
use crate::replication::report::Condition;
use crate::store::{CompactionTerms, DirChoice, Durability, LogConfig, LogId, NewLog, Storage, StoreEvent};
use protocol::Uuid;
use protocol::batch::ProducerBatch;
use protocol::strays::Cause;
use std::sync::Arc;

/// A log that recovery found, for [`Broker::adopt`](crate::Broker::adopt).
#[derive(Clone, Debug)]
pub struct RecoveredLog {
    /// The open log.
    pub log: LogId,
    /// The topic's name, as the folder has it.
    pub topic: String,
    /// The topic's id as the files have it.
    pub topic_id: Uuid,
    /// The partition.
    pub partition: i32,
    /// The newest usable state that `Storage::write_snapshot` kept, with the offset that it covers up to.
    pub snapshot: Option<(i64, Vec<u8>)>,
    /// All batches with a producer id from the snapshot's offset on, or from the log's start.
    pub batches: Vec<ProducerBatch>,
}

/// A recovered log that the metadata image has not named yet.
#[derive(Debug)]
pub(in crate::partition) struct Adopted {
    log: LogId,
    /// The topic's name when its folder was made.
    topic: String,
    producers: Producers,
    /// The offset that the snapshot they came from covers up to.
    snapshot: Option<i64>,
    is_offline: bool,
}

impl Adopted {
    fn of(log: LogId, topic: &str) -> Adopted {
        Adopted { log, topic: topic.to_owned(), producers: Producers::default(), snapshot: None, is_offline: false }
    }
}

impl<S: Storage> Partitions<S> {
    /// Takes over a log that recovery found.
    pub(crate) fn add_recovered_log(&mut self, now: Now, found: &RecoveredLog) {
        let key = PartitionKey { topic: found.topic_id, index: found.partition };
        let mut adopted = Adopted::of(found.log, &found.topic);

        match recover_producers(found, self.store.first_dirty_offset(found.log), now.wall_ms) {
            Ok(producers) => adopted.producers = producers,
            // Without it aborted records would be served as committed.
            Err(error) => {
                let RecoveredLog { topic, partition, .. } = found;
                tracing::error!("{topic}-{partition} is offline: {error}. Remove its .rsnap files and start again");
                adopted.is_offline = true;
            }
        }
        adopted.snapshot = found.snapshot.as_ref().map(|(upto, _)| *upto);
        self.adopted.insert(key, adopted);
        self.by_key.announce(key);
    }

    /// Takes over a log that recovery found and could not read.
    pub(crate) fn add_unreadable_log(&mut self, log: LogId, topic: &str, key: PartitionKey) {
        self.adopted.insert(key, Adopted { is_offline: true, ..Adopted::of(log, topic) });
        self.by_key.announce(key);
    }

    pub(crate) fn mark_log_suspect(&mut self, key: PartitionKey) {
        self.checkpointed.mark_suspect(key);
    }

    /// Logs that were adopted and not opened yet, with the names that their topics had.
    pub(crate) fn adopted(&self) -> impl Iterator<Item = (PartitionKey, &str)> {
        self.adopted.iter().map(|(key, adopted)| (*key, &*adopted.topic))
    }

    /// The ids of the same logs.
    pub(crate) fn recovered_log_ids(&self) -> impl Iterator<Item = LogId> {
        self.adopted.values().map(|adopted| adopted.log)
    }

    /// Whether recovery found the log of a partition that was not opened yet.
    pub(crate) fn has_recovered_log(&self, key: &PartitionKey) -> bool {
        self.adopted.contains_key(key)
    }

    /// Gives up an adopted log; what becomes of its files is the caller's to say.
    pub(crate) fn disown(&mut self, key: &PartitionKey) -> Option<LogId> {
        self.by_key.announce(*key);
        self.adopted.remove(key).map(|adopted| adopted.log)
    }

    /// The highest producer id in the logs that were adopted and not opened yet.
    pub(crate) fn highest_producer_id(&self) -> Option<i64> {
        self.adopted.values().filter_map(|adopted| adopted.producers.highest_id()).max()
    }

    /// From now on, logs keep what followers need, and damaged ones are repaired.
    pub(crate) fn enable_replication(&mut self) {
        if std::mem::replace(&mut self.has_peers, true) {
            return;
        }
        for key in Vec::from_iter(self.by_key.keys().copied()) {
            self.store.mark_replicated(self.by_key[&key].log);
            self.store.set_replication_hold(self.by_key[&key].log, self.by_key[&key].retained_from());
            self.by_key.announce(key);
            self.note_damage(key);
        }
    }

    /// Opens a partition: with the log that recovery found, or with a new one as `spec` says.
    pub(crate) fn open(
        &mut self,
        key: PartitionKey,
        name: Arc<str>,
        spec: &NewLog,
        rules: AppendRules,
        leader_epoch: i32,
    ) {
        if self.has_peers || self.has_recovered_log(&key) {
            self.by_key.announce(key);
        }
        let adopted = self.adopted.remove(&key);
        let log = match &adopted {
            Some(adopted) => {
                self.store.set_config(adopted.log, &spec.config);
                adopted.log
            }
            None => self.store.create(spec),
        };
        let partition = self
            .by_key
            .insert(key, Partition::new(name, log, rules, leader_epoch, self.store.offsets(log).to_offsets()));
        if let Some(adopted) = adopted {
            partition.producers = adopted.producers;
            partition.snapshots.kept = adopted.snapshot;
            partition.is_offline = adopted.is_offline;
        } else {
            partition.is_offline = spec.dir == DirChoice::Offline;
        }

        partition.salvage_epoch = self.checkpointed.take_salvage_epoch(key).map(|epoch| epoch.0);
        partition.is_partial_copy = self.checkpointed.take_partial_copy(key);
        let (Offset(checkpointed), was_suspect) = self.checkpointed.take(key);
        let checkpointed = if marks::planted!("follower: take its whole log for committed at a start") {
            i64::MAX
        } else {
            checkpointed
        };
        partition.high_watermark = checkpointed.min(partition.offsets.durable).max(partition.offsets.start);
        partition.role = Role::Follower(Follower::default());
        if self.has_peers {
            self.store.mark_replicated(log);
            self.store.set_replication_hold(log, partition.retained_from());
        }
        // A clean shutdown says nothing about an unflushed log: a crash may have come before it.
        let is_flushed = spec.config.durability == Durability::Fsync;
        if was_suspect || self.has_crashed || !is_flushed || checkpointed > partition.offsets.end {
            partition.condition = Condition::Suspect;
        }

        if self.store.missing_start(log).is_some()
            && (!self.has_peers || marks::planted!("follower: overlook missing oldest segments"))
        {
            self.store.set_missing_start(log, None);
        }
        partition.missing_start = self.store.missing_start(log);
        if let Some(missing) = partition.missing_start {
            marks::reached!("follower: a log lacked its oldest segments");
            tracing::warn!(
                "{}-{}: the segment files with offsets {missing} to {} are missing. They are replicated again if another \
                 broker has them",
                partition.name,
                key.index,
                partition.offsets.start - 1
            );
        }
        if partition.is_offline {
            partition.health = Health::OutOfService;
        } else if self.store.is_fenced(log) {
            partition.health = Health::Fenced;
        }
        if partition.health != Health::Good {
            self.unusable.insert(key);
        }

        partition.producers.charge_to(&self.producer_memory.pool);
        partition.producers.transactions.settle(partition.high_watermark);
        partition.producers.trim_aborted(partition.intended_start(), self.store.first_dirty_offset(log));
        self.by_log.insert(log, key);
        self.note_damage(key);
    }

    /// Gives a partition these settings from now on.
    pub(crate) fn configure(&mut self, key: &PartitionKey, settings: &LogConfig, rules: AppendRules) {
        let Some(partition) = self.by_key.get_mut(key) else { return };
        partition.rules = rules;
        if !marks::planted!("broker: keep the settings of logs as they were") {
            self.store.set_config(partition.log, settings);
        }
    }

    /// Whether a partition is open.
    pub(crate) fn is_open(&self, key: &PartitionKey) -> bool {
        self.by_key.get(key).is_some()
    }

    /// Deletes a partition with its log, which is returned: it leaves its name later ([`StoreEvent::Left`]). Whoever waits is
    /// told.
    pub(crate) fn remove(&mut self, key: &PartitionKey) -> Option<LogId> {
        self.close(*key).inspect(|log| self.store.delete(*log))
    }

    /// As [`Partitions::remove`], for a replica that a reassignment has removed by `leader_epoch`. Its files stay if it may have
    /// records that an unclean election has lost, or if no remaining replica was verified to be [intact](crate::partition::repair::reassignment).
    pub(crate) fn remove_reassigned(&mut self, key: PartitionKey, leader_epoch: i32) -> Option<LogId> {
        let partition = self.by_key.get(&key)?;
        // The election and the removal take a leader epoch each.
        let may_have_missed_election =
            leader_epoch.saturating_sub(partition.agreed_epoch) >= 2 || partition.health == Health::Outdated;
        if !(may_have_missed_election || partition.is_being_added) || partition.offsets.start == partition.offsets.end {
            return self.remove(&key);
        }

        let cause = if partition.is_being_added {
            "was being added by a reassignment that is cancelled or redirected, which verifies no other replica"
        } else {
            "was reassigned before its log was compared with the leader's"
        };
        tracing::warn!("{}-{} {cause}; the directory is kept, and ends in -stray", partition.name, key.index);
        let label = partition.stray_label(&self.store, Cause::Reassigned, 0);
        self.close(key).inspect(|log| self.keep_as_stray(*log, label))
    }

    /// As [`Partitions::remove`], but the files stay, under another name. The partition is to be opened with a new log.
    pub(crate) fn set_aside_replica(&mut self, key: PartitionKey) -> Option<LogId> {
        let partition = self.by_key.get(&key)?;
        let (is_outdated, label) =
            (partition.health == Health::Outdated, partition.stray_label(&self.store, Cause::Replaced, 0));
        if is_outdated { &mut self.renewing } else { &mut self.replaced }.insert(key);
        self.checkpointed.mark_partial_copy(key);
        self.needs_checkpoint = true;
        self.close(key).inspect(|log| self.keep_as_stray(*log, label))
    }

    fn close(&mut self, key: PartitionKey) -> Option<LogId> {
        self.dismiss(key, self.absent());
        self.fire_idle_watches(&key);
        let partition = self.by_key.remove(&key)?;
        self.by_log.remove(&partition.log);
        self.repairing.remove(&key);
        self.unusable.remove(&key);
        Some(partition.log)
    }

    /// Storage found something out about a partition's log.
    pub(crate) fn handle_store_event(&mut self, now: Now, key: PartitionKey, event: StoreEvent) {
        match event {
            StoreEvent::Durable { upto, .. } => self.durable(key, upto),
            StoreEvent::Fenced { .. } => self.fenced(now, key),
            StoreEvent::Rejected { from, why, .. } => self.rejected(key, from, why),
            StoreEvent::StartMoved { start, .. } => self.start_moved(key, start),
            StoreEvent::Sealed { .. } => self.sealed(key),
            StoreEvent::Uncompacted { .. } => self.compaction_due(key),
            StoreEvent::Truncated { .. } => self.truncated(key),
            StoreEvent::Damaged { .. } => self.note_damage(key),
            // It is not this partition's any more.
            StoreEvent::Left { .. } => {}
        }
    }

    fn start_moved(&mut self, key: PartitionKey, start: i64) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        if partition.missing_start.take().is_some() {
            // A repair pass that is still running may have restored the start.
            partition.offsets.start = self.store.offsets(partition.log).start;
            partition.repair.iter_mut().for_each(|repair| repair.retry_now());
        }
        partition.offsets.start = partition.offsets.start.max(start);
        partition.producers.trim_aborted(partition.offsets.start, self.store.first_dirty_offset(partition.log));
        if self.has_peers {
            self.store.set_replication_hold(partition.log, partition.retained_from());
        }
        // A fetch that waits below the new start has to learn that its offset is gone.
        self.wake(key);
    }

    fn sealed(&mut self, key: PartitionKey) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        let end = partition.offsets.end;
        if partition.snapshots.kept == Some(end) || partition.is_truncating || partition.is_offline {
            return;
        }
        partition.take_snapshot();
        if end <= partition.offsets.durable {
            partition.keep_snapshot(&mut self.store);
        }
    }

    /// What is below the last stable offset may be compacted; a producer's last batch stays, for its sequence numbers.
    pub(in crate::partition) fn compact(&mut self, key: PartitionKey, peers_first_dirty: i64) {
        if !self.permits_expiry {
            return;
        }
        // Of one that is offline it is unknown what was aborted.
        let Some(partition) = self.by_key.get_mut(&key).filter(|partition| !partition.is_offline) else { return };
        // A read that is out may bring records that the last pass has removed.
        if !self.disk.is_fetching(key) {
            partition.producers.trim_aborted(partition.offsets.start, self.store.first_dirty_offset(partition.log));
        }
        let last_batches = partition.producers.last_offsets().collect();
        let aborted = partition.producers.transactions.aborted_for_compaction().into_iter();
        let aborted = aborted.filter(|_| !marks::planted!("partition: let compaction count aborted records")).collect();
        let upto = partition.compactable_end(&self.baselines, self.now_ms);
        self.store.set_peers_first_dirty_offset(partition.log, peers_first_dirty);
        self.store.compact(partition.log, CompactionTerms { upto, last_batches, aborted });
    }

    /// Keeps every partition's producer state, so that the next start need not read the logs.
    pub(crate) fn write_producer_snapshots(&mut self) {
        let keys: Vec<_> = self.by_key.keys().copied().collect();
        for key in keys {
            self.sealed(key);
        }
    }

    /// From now on producers are looked at for being silent.
    pub(crate) fn start(&mut self, now: Now) {
        self.producers_checked_ms = now.mono_ms;
        self.clock_jumps.note(now);
    }

    /// Forgets producers that were silent too long, now and then. `expiration_ms` is asked only when it is time to look.
    pub(crate) fn expire_producers(&mut self, now: Now, expiration_ms: impl FnOnce() -> Option<i64>) {
        if now.mono_ms < self.producers_checked_ms + self.settings.producer_id_expiration_check_interval_ms {
            return;
        }
        self.producers_checked_ms = now.mono_ms;
        self.warn_of_late_transactions(now);
        self.early_batches.expire(now.mono_ms);
        let Some(expiration_ms) = expiration_ms().filter(|_| self.permits_expiry && self.baselines.permits_expiry())
        else {
            return;
        };
        // Producers that were seen before the clock was set forward look older than they are.
        if self.clock_jumps.note(now).is_some_and(|age_ms| self.has_peers && age_ms < expiration_ms.unsigned_abs()) {
            return;
        }
        self.by_key.update_all(|partition| partition.producers.expire(now.wall_ms, expiration_ms));
    }
}

/// The producers as of the log's end: the snapshot, and the batches behind it. `first_dirty` is `Storage::first_dirty_offset`.
pub fn recover_producers(
    found: &RecoveredLog,
    first_dirty: i64,
    now_ms: i64,
) -> Result<Producers, snapshot::SnapshotError> {
    let (mut producers, from) = match &found.snapshot {
        Some((upto, state)) => (snapshot::decode(state)?, *upto),
        None => (Producers::default(), 0),
    };
    // What the batches show is there, whatever was compacted.
    producers.transactions.trim(0, first_dirty);
    if marks::planted!("partition: forget the aborted transactions at a start") {
        producers.transactions.aborted.clear();
    }
    if !(marks::planted!("broker: forget the batches behind a snapshot") && from > 0) {
        found
            .batches
            .iter()
            .filter(|it| it.header.base_offset >= from)
            .for_each(|batch| producers.learn(batch, now_ms));
    }
    if found.snapshot.is_none() {
        producers.note_history(producers.last_offsets().max().map_or(0, |last| last + 1));
    }
    Ok(if marks::planted!("broker: forget the producers at a start") { Producers::default() } else { producers })
}
