//! Builds the shard's [high watermark checkpoint](crate::replication::checkpoint) incrementally.

use crate::partition::table::Subscriber;
use crate::partition::{PartitionKey, Partitions};
use crate::replication::checkpoint::HighWatermarks;
use crate::replication::report::ReportedCompleteness;
use crate::store::Storage;

impl<S: Storage> Partitions<S> {
    /// Whether [`Partitions::high_watermark_checkpoint`] may differ from its last result.
    pub(crate) fn has_checkpoint_changes(&self) -> bool {
        !self.table.changed(Subscriber::Checkpoint).is_empty()
    }

    /// The current contents of the checkpoint.
    pub(crate) fn high_watermark_checkpoint(&mut self) -> &HighWatermarks {
        let mut checkpoint = std::mem::take(&mut self.checkpoint);
        while let Some(key) = self.table.pop_changed(Subscriber::Checkpoint) {
            self.table.subscribe(Subscriber::Checkpoint, &key);
            checkpoint.remove(key);
            self.add_to_checkpoint(key, &mut checkpoint);
        }

        if self.table.is_cross_checked() {
            let mut full = HighWatermarks::default();
            self.recovered.keys().chain(self.table.keys()).for_each(|key| self.add_to_checkpoint(*key, &mut full));
            assert_eq!(checkpoint, full, "the checkpoint has missed a change");
        }
        self.checkpoint = checkpoint;
        &self.checkpoint
    }

    fn add_to_checkpoint(&self, key: PartitionKey, checkpoint: &mut HighWatermarks) {
        self.recovered.carry_over_checkpoint(key, checkpoint);

        // A sole replica needs no entry, because all of its durable records are committed.
        let Some(partition) = self.table.get(&key).filter(|it| it.metadata.is_replicated()) else { return };
        checkpoint.insert(key, partition.metadata.leader_epoch(), partition.offsets.high_watermark());
        if partition.status.reported_completeness() == ReportedCompleteness::Suspect {
            checkpoint.mark_suspect(key);
        }
        if partition.status.is_partial_copy() {
            checkpoint.mark_partial_copy(key);
        }
        if let Some(epoch) = partition.repair.data_loss_epoch() {
            checkpoint.mark_salvaged(key, epoch);
        }
    }
}
