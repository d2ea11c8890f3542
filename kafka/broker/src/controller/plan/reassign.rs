//! Partition reassignment (KIP-455). The new replicas are added here, and [`elect`] removes the old ones once the new
//! ones are in sync.

use super::{Plan, Rejection, place};
use crate::controller::elect::{self, Election};
use crate::metadata::PartitionImage;
use crate::metadata::image::{directory_of, was_in_sync};
use protocol::ErrorCode;

impl Plan {
    /// Starts to reassign a partition to `target`. It replaces a reassignment in progress.
    pub fn reassign(&mut self, old: &PartitionImage, target: &[i32]) -> Result<(), Rejection> {
        let target = self.check_manual(vec![target.to_vec()], None)?.concat();
        self.check_not_leaving(target.iter().filter(|id| !old.replicas.contains(id)))?;
        let is_new = |id: &i32| !old.replicas.contains(id) || old.adding_replicas.contains(id);
        let dropped = self.abandoned_replicas(old, &target);
        let kept = |ids: &[i32]| ids.iter().copied().filter(|id| !dropped.contains(id)).collect::<Vec<_>>();
        let mut removing_replicas = kept(&old.replicas);
        removing_replicas.retain(|id| !target.contains(id));
        let replicas = [&target[..], &removing_replicas].concat();
        if replicas == old.replicas && removing_replicas == old.removing_replicas {
            return Ok(());
        }
        let directory = |id: &i32| {
            let first = place::first_directory(&self.image, *id)?;
            Some(if old.replicas.contains(id) { directory_of(old, *id) } else { first })
        };
        let wanted = PartitionImage {
            adding_replicas: target.into_iter().filter(is_new).collect(),
            directories: replicas.iter().filter_map(directory).collect(),
            isr: if marks::injected_bug!("controller: treat new replicas as in sync") {
                replicas.clone()
            } else {
                kept(&old.isr)
            },
            removing_replicas,
            replicas,
            ..old.clone()
        };
        self.change_partition(old, wanted, Election::ONLINE);
        Ok(())
    }

    /// The replicas that the reassignment in progress was adding, and that neither `target` nor the ISR needs.
    ///
    /// Kafka keeps them and counts them as original replicas from then on, so a cancellation raises the replication factor.
    fn abandoned_replicas(&self, old: &PartitionImage, target: &[i32]) -> Vec<i32> {
        let min_isr = self.image.topic_by_id(old.topic_id).map_or(1, |topic| topic.min_isr(old));
        let mut abandoned: Vec<i32> = old.adding_replicas.iter().copied().filter(|id| !target.contains(id)).collect();
        if old.isr.iter().filter(|id| !abandoned.contains(id)).count() < min_isr.max(1) {
            abandoned.retain(|id| elect::is_dispensable(old, *id));
        }
        abandoned
    }

    /// Cancels a reassignment, unless only its new replicas have all committed records.
    pub fn cancel_reassignment(&mut self, old: &PartitionImage) -> Result<(), Rejection> {
        if old.adding_replicas.is_empty() && old.removing_replicas.is_empty() {
            return Err(ErrorCode::NoReassignmentInProgress.into());
        }
        let mut wanted = old.clone();
        elect::end_reassignment(&mut wanted, &old.adding_replicas);
        if !wanted.replicas.iter().any(|id| was_in_sync(old, *id)) {
            let message = "Only the new replicas have all records: cancel when one of the old ones is in sync again";
            return Err(Rejection::new(ErrorCode::InvalidReplicaAssignment, message));
        }
        self.change_partition(old, wanted, Election::ONLINE);
        Ok(())
    }
}
