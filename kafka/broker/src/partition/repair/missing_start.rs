//! A replica whose oldest segment files are gone, although no retention or DeleteRecords is known to have removed them.
//!
//! Followers take their log start offset from the leader, so such a replica would make all others delete the same records. Instead it
//! tells followers the old start, and [repairs](crate::partition::repair) the missing range. It gives records up only when its leader has deleted
//! them, or when all other replicas have responded that they do not have them.

use crate::partition::replica::Partition;
use crate::partition::{PartitionKey, Partitions};
use crate::replication::repair::Status;
use crate::store::Storage;

impl<S: Storage> Partitions<S> {
    /// The first offset that a replica should have and lacks.
    pub(crate) fn missing_start(&self, key: &PartitionKey) -> Option<i64> {
        self.by_key.get(key)?.missing_start
    }

    /// Gives up the missing records below `offset`.
    pub(in crate::partition) fn raise_missing_start(&mut self, key: PartitionKey, offset: i64) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        if partition.missing_start.is_some() && self.store.missing_start(partition.log).is_none() {
            // Storage has restored the start, or moved past it.
            (partition.missing_start, partition.offsets.start) = (None, self.store.offsets(partition.log).start);
            partition.repair.iter_mut().for_each(|repair| repair.retry_now());
        } else if partition.missing_start.is_some_and(|missing| missing < offset) {
            partition.missing_start = Some(offset).filter(|offset| *offset < partition.offsets.start);
            self.store.set_missing_start(partition.log, partition.missing_start);
            partition.repair.iter_mut().for_each(|repair| repair.retry_now());
            tracing::info!(
                "{}-{}: the log start offset is now {}",
                partition.name,
                key.index,
                partition.intended_start()
            );
        }
    }
}

impl<C> Partition<C> {
    /// Whether missing oldest segments may still come back. Until then nothing may skip them: not a consumer, not a coordinator, and
    /// not a follower, whose higher log start offset would delete them everywhere once it leads.
    pub(in crate::partition) fn awaits_start(&self) -> bool {
        self.missing_start.is_some()
            && self.repair.as_ref().is_some_and(|repair| match repair.status() {
                Status::Active | Status::Stalled | Status::Blocked => true,
                // Kafka and older releases do not say what they have.
                Status::Failed => self.has_reports,
                Status::Lost => false,
            })
    }

    /// The log start offset that clients are told.
    pub(in crate::partition) fn visible_start(&self) -> i64 {
        if self.awaits_start() { self.intended_start() } else { self.offsets.start }
    }

    /// Where the log would start if no segments were missing.
    pub(in crate::partition) fn intended_start(&self) -> i64 {
        self.missing_start.unwrap_or(self.offsets.start)
    }
}
