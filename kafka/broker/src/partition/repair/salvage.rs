//! What a replica does when an unclean election picks it although recovery found its log damaged.
//!
//! Its [repair](crate::partition::repair) asks the running replicas once more. It then gives up the batches that are still unreadable, and leads
//! with the rest. If that keeps failing it resigns, and the next unclean election picks another replica.
//!
//! A salvage changes a log below its end, where truncation by leader epoch finds no difference. So each replica has a *salvage epoch*:
//! the leader epoch in which the log that it copies was last salvaged. A follower that has another one than its leader sets its log
//! aside, and with it the records that were given up. The epoch is durable before the salvage begins, or a crash could hide the change.

use crate::metadata::image::RECOVERING;
use crate::metadata::{MetadataImage, PartitionImage};
use crate::partition::Partitions;
use crate::partition::replica::{Health, Partition, Role};
use crate::replication::checkpoint::HighWatermarks;
use crate::replication::repair::Status;
use crate::store::{KnownTransactions, Storage};

/// Per replica and broker run.
const FAILED_SALVAGES_MAX: u8 = 3;

impl<S: Storage> Partitions<S> {
    /// Turns the further repair passes of elected, damaged replicas into salvages.
    pub(crate) fn start_salvages(&mut self, image: &MetadataImage) {
        for key in &self.repairing {
            let (Some(state), Some(partition)) = (image.partition(*key), self.by_key.get_mut(key)) else { continue };
            let lost = unreadable_offsets(&self.store, partition).filter(|_| !partition.gives_up_batches());
            let Some(lost) = lost.filter(|_| is_elected_uncleanly(image, state, self.settings.node_id)) else {
                continue;
            };

            // The election has made a pass due at once, which comes first.
            let Some(repair) = partition.repair.as_mut().filter(|it| it.due_ms() > Some(self.now_ms)) else { continue };
            tracing::warn!(
                "{}-{} won an unclean election with a damaged log, and discards those of its {lost} unreadable \
                 offset(s) that no running replica can supply",
                partition.name,
                key.index
            );
            repair.retry_now();
            partition.salvage_epoch = Some(partition.leader_epoch);
            self.needs_checkpoint = true;
        }
    }

    /// The checkpoint with these bytes is durable.
    pub(crate) fn handle_checkpoint_written(&mut self, bytes: &[u8]) {
        let mut stored = HighWatermarks::default();
        if self.repairing.is_empty() || stored.read(bytes).is_err() {
            return;
        }
        for key in &self.repairing {
            let Some(partition) = self.by_key.get_mut(key) else { continue };
            partition.stored_salvage_epoch = stored.take_salvage_epoch(*key).map(|epoch| epoch.0);
        }
    }

    /// Whether this damaged replica keeps the leadership that an unclean election gave it.
    pub(in crate::partition) fn is_salvaging(
        &self,
        partition: &Partition<S::Chunk>,
        image: &MetadataImage,
        state: &PartitionImage,
    ) -> bool {
        let is_busy = || partition.is_repairing() || partition.repair.as_ref().is_some_and(|it| it.due_ms().is_none());
        partition.health == Health::Fenced
            && is_elected_uncleanly(image, state, self.settings.node_id)
            && (is_busy() || partition.gives_up_batches() || unreadable_offsets(&self.store, partition).is_some())
    }
}

impl<C> Partition<C> {
    /// Whether its repair passes are salvages.
    pub(in crate::partition) fn gives_up_batches(&self) -> bool {
        self.salvage_epoch == Some(self.leader_epoch)
            && matches!(self.role, Role::Leader(_))
            && self.health == Health::Fenced
            && self.failed_salvages < FAILED_SALVAGES_MAX
    }

    /// Whether its salvage may not begin yet. The checkpoint has only replicated partitions.
    pub(in crate::partition) fn awaits_salvage_epoch(&self) -> bool {
        self.gives_up_batches() && self.is_replicated && self.stored_salvage_epoch != self.salvage_epoch
    }

    /// What recovery read after the snapshot may have lacked markers.
    pub(in crate::partition) fn known_transactions(&self) -> KnownTransactions {
        let transactions = &self.producers.transactions;
        KnownTransactions {
            upto: self.snapshots.kept.unwrap_or(0),
            aborted: transactions.aborted().collect(),
            open: transactions.open().map(|(producer_id, open)| (producer_id, open.first)).collect(),
        }
    }

    /// Takes over the leader's salvage epoch, unless the logs may differ. They agree in their epochs, up to `last_epoch`.
    pub(in crate::partition) fn adopt_salvage_epoch(&mut self, leaders: Option<i32>, last_epoch: i32) -> bool {
        let newest = leaders.max(self.salvage_epoch);
        if self.offsets.start == self.offsets.end {
            self.salvage_epoch = leaders;
        } else if Some(last_epoch) >= newest {
            // Such a batch is appended only to a salvaged log, so any difference comes from a lost checkpoint.
            self.salvage_epoch = newest;
        } else if leaders != self.salvage_epoch {
            return marks::planted!("follower: keep batches that its leader has given up");
        }
        true
    }
}

/// How many offsets the replica would give up in order to lead, if it can lead only so.
pub(in crate::partition) fn unreadable_offsets<S: Storage>(store: &S, partition: &Partition<S::Chunk>) -> Option<i64> {
    let is_stuck = matches!(partition.repair.as_ref()?.status(), Status::Stalled | Status::Failed | Status::Lost);
    let may_salvage = is_stuck && partition.health == Health::Fenced && partition.failed_salvages < FAILED_SALVAGES_MAX;
    may_salvage.then(|| store.unreadable_offsets(partition.log)).flatten()
}

/// A controller that does not compare logs elects a damaged replica by accident.
fn is_elected_uncleanly(image: &MetadataImage, state: &PartitionImage, me: i32) -> bool {
    state.leader == me && state.leader_recovery_state == RECOVERING && image.compares_logs(state)
}
