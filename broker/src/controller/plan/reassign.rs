//! Moving replicas to other brokers (KIP-455): the new ones are added here, and [`elect`] drops the old ones once the new are in sync.

use super::{Plan, Rejection, place};
use crate::controller::elect::{self, Election};
use crate::metadata::PartitionImage;
use crate::metadata::image::directory_of;
use protocol::ErrorCode;

impl Plan {
    /// Begins to move a partition to `target`, in place of a move that is under way.
    pub fn reassign(&mut self, old: &PartitionImage, target: &[i32]) -> Result<(), Rejection> {
        let target = self.check_manual(vec![target.to_vec()], None)?.concat();
        let is_new = |id: &i32| !old.replicas.contains(id) || old.adding_replicas.contains(id);
        let removing_replicas: Vec<i32> = old.replicas.iter().copied().filter(|id| !target.contains(id)).collect();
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
            isr: if marks::planted!("controller: take new replicas for in sync") {
                replicas.clone()
            } else {
                old.isr.clone()
            },
            removing_replicas,
            replicas,
            ..old.clone()
        };
        self.change_partition(old, wanted, Election::AsNeeded);
        Ok(())
    }

    /// Gives a move up.
    pub fn cancel_reassignment(&mut self, old: &PartitionImage) -> Result<(), Rejection> {
        if old.adding_replicas.is_empty() && old.removing_replicas.is_empty() {
            return Err(ErrorCode::NoReassignmentInProgress.into());
        }
        let mut wanted = old.clone();
        elect::end_reassignment(&mut wanted, &old.adding_replicas);
        if !old.isr.iter().chain(old.eligible_leader_replicas.iter().flatten()).any(|id| wanted.replicas.contains(id)) {
            let message = "Only the new replicas have all records: cancel when one of the old ones is in sync again";
            return Err(Rejection::new(ErrorCode::InvalidReplicaAssignment, message));
        }
        self.change_partition(old, wanted, Election::AsNeeded);
        Ok(())
    }
}
