//! What a replica does when an unclean election picks it although recovery found its log damaged.
//!
//! Its [repair](super::repair) asks the running replicas once more. It then gives up the batches that are still unreadable, and leads
//! with the rest. If that keeps failing it resigns, and the next unclean election picks another replica.

use super::Partitions;
use super::state::{Health, Partition};
use crate::metadata::image::RECOVERING;
use crate::metadata::{MetadataImage, PartitionImage};
use crate::replication::repair::Status;
use crate::store::Store;

/// Attempts per replica and broker run. Each may bring more damage to light.
const SALVAGES_MAX: u8 = 3;

impl<S: Store> Partitions<S> {
    /// Salvages the damaged replicas that were elected, each in place of its next repair pass.
    pub(crate) fn salvage_elected(&mut self, image: &MetadataImage) {
        for key in &self.repairing {
            let state = image.topic_by_id(key.topic).and_then(|topic| topic.partition(key.index));
            let (Some(state), Some(partition)) = (state, self.by_key.get_mut(key)) else { continue };
            let lost = unreadable_offsets(&self.store, partition);
            let Some(lost) = lost.filter(|_| is_elected_uncleanly(image, state, self.settings.node_id)) else {
                continue;
            };

            // The election has made a pass due at once, which comes first.
            let Some(repair) = partition.repair.as_mut().filter(|it| it.due_ms > Some(self.now_ms)) else { continue };
            tracing::warn!(
                "{}-{} won an unclean election with a damaged log, and gives up {lost} offset(s) that no running replica could supply",
                partition.name,
                key.index
            );
            if partition.salvages == 0 {
                self.records_set_aside += lost.unsigned_abs();
            }
            partition.salvages += 1;
            repair.begin();
            self.store.salvage(partition.log);
        }
    }

    /// Whether this damaged replica keeps the leadership that an unclean election gave it.
    pub(super) fn is_salvaging(
        &self,
        partition: &Partition<S::Chunk>,
        image: &MetadataImage,
        state: &PartitionImage,
    ) -> bool {
        let is_busy = || partition.is_repairing() || partition.repair.as_ref().is_some_and(|it| it.due_ms.is_none());
        partition.health == Health::Fenced
            && is_elected_uncleanly(image, state, self.settings.node_id)
            && (is_busy() || unreadable_offsets(&self.store, partition).is_some())
    }
}

/// How many offsets the replica would give up in order to lead, if it can lead only so.
pub(super) fn unreadable_offsets<S: Store>(store: &S, partition: &Partition<S::Chunk>) -> Option<i64> {
    let is_stuck = matches!(partition.repair.as_ref()?.status, Status::Stalled | Status::Failed | Status::Lost);
    let may_salvage = is_stuck && partition.health == Health::Fenced && partition.salvages < SALVAGES_MAX;
    may_salvage.then(|| store.unreadable_offsets(partition.log)).flatten()
}

/// A controller that does not compare logs elects a damaged replica by accident.
fn is_elected_uncleanly(image: &MetadataImage, state: &PartitionImage, me: i32) -> bool {
    state.leader == me && state.leader_recovery_state == RECOVERING && image.compares_logs(state)
}
