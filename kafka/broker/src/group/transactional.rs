//! Transactional offsets (KIP-98, KIP-447). They are pending once their record is durable, and become visible with
//! their producer's COMMIT marker. Loading and active partitions use the same code.
//!
//! A partition's offset counts as stable again (KIP-447) once a later non-transactional commit supersedes its pending
//! transactional offset, which can then no longer take effect.

use super::coordinator::GroupCoordinator;
use super::ids::GroupId;
use super::offsets::TopicPartition;
use crate::partition::request::TxnVerification;

/// The transaction that offsets are committed in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InTransaction {
    pub(crate) producer_id: i64,
    pub(crate) epoch: i16,
    pub(crate) txn_verification: TxnVerification,
}

impl GroupCoordinator {
    /// Records that the producer's next marker in this partition of `__consumer_offsets` applies to this offset.
    pub(super) fn track_pending_offset(
        &mut self,
        partition: i32,
        producer_id: i64,
        group: &GroupId,
        at: &TopicPartition,
    ) {
        self.pending_transactional_offsets
            .entry((partition, producer_id))
            .or_default()
            .entry(group.clone())
            .or_default()
            .insert(at.clone());
    }

    /// Applies a producer's COMMIT or ABORT marker, once it is durable, to that producer's pending transactional
    /// offsets.
    pub(crate) fn end_transaction(&mut self, partition: i32, producer_id: i64, is_commit: bool) {
        for (id, partitions) in self.pending_transactional_offsets.remove(&(partition, producer_id)).unwrap_or_default()
        {
            // A group that is being deleted needs the marker too, because it is restored if the deletion fails.
            for group in
                self.groups.get_mut(&id).into_iter().chain(self.deleting.values_mut().filter(|group| group.id == id))
            {
                partitions.iter().for_each(|at| group.offsets.end_transaction(at, producer_id, is_commit));
            }
        }
    }
}
