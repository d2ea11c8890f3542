//! Opens, configures and removes the replicas of a shard.
//!
//! At startup, `recovery` holds the logs that were found on disk. `serve::apply_metadata` then opens each partition
//! that the metadata assigns to this broker, with its recovered log or a new one. `strays` handles the logs that are
//! not assigned.

pub(crate) mod configs;
mod log_dirs;
pub(super) mod recovery;
mod storage_events;
mod strays;

pub use recovery::{RecoveredLog, recover_producers};

use super::produce::validate::AppendRules;
use super::replica::Partition;
use super::replica::offsets::ReplicaOffsets;
use super::replica::status::{Completeness, Health, ReplicaStatus};
use super::replicas::Change;
use super::{PartitionKey, Partitions};
use crate::io::{LeaderEpoch, Offset};
use crate::metadata::{MetadataImage, TopicImage};
use crate::store::{DirChoice, Durability, LogId, NewLog, Storage};
use protocol::strays::Cause;
use std::sync::Arc;

impl<S: Storage> Partitions<S> {
    /// Opens a partition as a follower, with its recovered log or else with a new one. [`Partitions::apply_partition_state`] must
    /// follow.
    pub(crate) fn open(
        &mut self,
        image: &MetadataImage,
        key: PartitionKey,
        topic: &TopicImage,
        new_log: &NewLog,
        rules: AppendRules,
        leader_epoch: i32,
    ) {
        if self.has_peers || self.has_recovered_log(&key) {
            self.table.announce(key);
        }
        let recovered = self.recovered.take_log(&key);
        let (log, has_load_failed) = match &recovered {
            Some(recovered) => {
                self.store.set_config(recovered.log, &new_log.config);
                (recovered.log, recovered.has_load_failed)
            }
            None => (self.store.create(new_log), new_log.dir == DirChoice::Offline),
        };

        let health = if has_load_failed {
            Health::LoadFailed
        } else if self.store.is_unwritable(log) {
            Health::Unwritable
        } else {
            Health::Healthy
        };

        // A log without fsync is suspect even after a clean shutdown, because an earlier crash may have lost its tail.
        let (bounds, checkpoint) = (self.store.offsets(log), self.recovered.take_checkpoint(key));
        let is_suspect = checkpoint.is_suspect
            || new_log.config.durability != Durability::Fsync
            || checkpoint.high_watermark > Offset(bounds.end);
        let completeness = Completeness::Unconfirmed { is_suspect, is_partial_copy: checkpoint.is_partial_copy };

        // Without peers, every durable record is committed.
        let lost_start = self.store.missing_start(log).filter(|_| self.has_peers).map(Offset);
        let offsets = ReplicaOffsets::with_lost_segments(bounds, checkpoint.high_watermark, lost_start);
        let status = ReplicaStatus::new(health, completeness);
        let partition = self.table.insert(
            key,
            Partition::new(Arc::clone(&topic.name), log, rules, LeaderEpoch(leader_epoch), status, offsets),
        );
        partition.repair.restore_data_loss_epoch(checkpoint.data_loss_epoch);
        if let Some(recovered) = recovered {
            partition.producers = recovered.producers;
            partition.snapshots.handle_recovery(recovered.snapshot_offset, partition.offsets.local_start());
        }
        self.report(key, Change::Opened { image, topic, health });

        let Some(partition) = self.table.get_mut(&key) else { return };
        if self.has_peers {
            self.store.mark_replicated(log);
            partition.update_replication_hold(&mut self.store);
        }

        // Without peers or a backup, lost segments cannot be restored.
        if self.store.missing_start(log).is_some()
            && (!(self.has_peers || partition.is_backed_up())
                || marks::injected_bug!("follower: ignore missing oldest segments"))
        {
            self.store.set_missing_start(log, None);
            partition.offsets.set_lost_segments_start(None);
        }
        partition.load_missing_start(&self.store, key.index);

        partition.producers.charge_to(&self.producer_memory.pool);
        partition.producers.transactions.advance_high_watermark(partition.offsets.high_watermark().0);
        partition
            .producers
            .trim_aborted(partition.offsets.local_start_before_loss().0, self.store.first_dirty_offset(log));
        self.report(key, Change::MayBeDamaged);
    }

    /// The metadata lists another broker. From now on, logs retain what followers need, and damaged logs are repaired.
    pub(crate) fn enable_replication(&mut self) {
        if std::mem::replace(&mut self.has_peers, true) {
            return;
        }
        for key in Vec::from_iter(self.table.keys().copied()) {
            let partition = &self.table[&key];
            self.store.mark_replicated(partition.log);
            partition.update_replication_hold(&mut self.store);
            self.table.announce(key);
            self.report(key, Change::MayBeDamaged);
        }
    }

    /// Removes a replica whose topic was deleted, or that was reassigned to another broker.
    pub(crate) fn apply_removal(&mut self, image: &MetadataImage, key: PartitionKey) {
        match image.partition(key) {
            Some(state) => self.remove_reassigned(key, LeaderEpoch(state.leader_epoch)),
            None => self.delete(key),
        }
    }

    /// Closes a replica and keeps its log as a stray directory. The caller opens the partition again, with a new log.
    pub(crate) fn set_aside_replica(&mut self, key: PartitionKey) {
        let Some(partition) = self.table.get(&key) else { return };
        let reason = partition.stray_reason(&self.store, Cause::Replaced, Offset(0));
        self.report(key, Change::Replaced(partition.status.health()));
        self.recovered.mark_partial_copy(key);
        self.needs_checkpoint = true;

        if let Some(log) = self.close(key) {
            self.keep_as_stray(log, reason);
        }
    }

    /// Removes a replica that was reassigned to another broker; `leader_epoch` is the partition's current epoch. Its
    /// files are kept if it may have records that an unclean election has lost, or if no remaining replica was
    /// [verified](super::repair::reassignment).
    fn remove_reassigned(&mut self, key: PartitionKey, leader_epoch: LeaderEpoch) {
        let Some(partition) = self.table.get(&key) else { return };
        // The removal bumps the leader epoch once, so a second bump may have been an election.
        let may_have_missed_election = leader_epoch.0.saturating_sub(partition.status.matched_epoch().0) >= 2
            || partition.status.health() == Health::NeedsMoveToStray;
        let is_being_added = partition.metadata.is_being_added();
        if !(may_have_missed_election || is_being_added) || partition.offsets.is_empty() {
            return self.delete(key);
        }

        let reason = if is_being_added {
            "was being added by a reassignment that is cancelled or redirected, which verifies no other replica"
        } else {
            "was reassigned before its log was compared with the leader's"
        };
        tracing::warn!("{}-{} {reason}; the directory is kept, and ends in -stray", partition.name, key.index);
        let reason = partition.stray_reason(&self.store, Cause::Reassigned, Offset(0));
        if let Some(log) = self.close(key) {
            self.keep_as_stray(log, reason);
        }
    }

    fn delete(&mut self, key: PartitionKey) {
        if let Some(log) = self.close(key) {
            self.store.delete(log);
        }
    }

    /// Fails the partition's delayed operations, and removes it from the table. The caller decides what becomes of the
    /// returned log.
    fn close(&mut self, key: PartitionKey) -> Option<LogId> {
        self.fail_delayed_operations(key, self.not_open_error());
        self.fire_idle_watches(&key);
        let partition = self.table.remove(&key)?;
        self.report(key, Change::Closed { remote_id: partition.remote.as_ref().map(|remote| remote.id()) });
        Some(partition.log)
    }
}
