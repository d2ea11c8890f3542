//! Offsets in transactions (KIP-98, KIP-447). They are staged when their record is durable, and count from their producer's COMMIT
//! marker on; a partition that is being read and one that is served go the same way.

use super::coordinator::Coordinator;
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

impl Coordinator {
    /// The producer's next marker in that partition of `__consumer_offsets` is about this offset.
    pub(super) fn note_staged(&mut self, partition: i32, producer_id: i64, group: &GroupId, at: &TopicPartition) {
        self.staged.entry((partition, producer_id)).or_default().entry(group.clone()).or_default().insert(at.clone());
    }

    /// A marker of the producer is committed.
    pub(crate) fn end_transaction(&mut self, partition: i32, producer_id: i64, is_commit: bool) {
        for (id, staged) in self.staged.remove(&(partition, producer_id)).unwrap_or_default() {
            // One that is being deleted comes back if that fails.
            for group in
                self.groups.get_mut(&id).into_iter().chain(self.deleting.values_mut().filter(|group| group.id == id))
            {
                staged.iter().for_each(|at| group.offsets.end_transaction(at, producer_id, is_commit));
            }
        }
    }
}
