//! Salvage: what a replica does when an unclean election picks it, although recovery found its log damaged.
//!
//! Its repair tries the running replicas once more. It then gives up the batches that are still unreadable, and leads with the rest.
//! If that keeps failing it resigns, and the next unclean election picks another replica.
//!
//! A salvage changes a log below its end, where truncation by leader epoch finds no difference. So each replica has a *data loss epoch*:
//! the leader epoch in which its log, or the log that it copied, was last salvaged. A follower whose data loss epoch differs from its
//! leader's sets its log aside, and with it the records that were given up. The epoch is durable before the salvage begins, or a
//! crash could hide the change.

use super::{RepairState, Repairs};
use crate::io::LeaderEpoch;
use crate::metadata::image::RECOVERING;
use crate::metadata::{MetadataImage, PartitionImage};
use crate::partition::replica::Partition;
use crate::partition::replica::status::Health;
use crate::replication::checkpoint::HighWatermarks;
use crate::replication::repair::Status;
use crate::store::{KnownTransactions, RepairError, Storage};

/// The number of salvage passes that may fail. The count is per replica, and is reset when the broker restarts.
const FAILURES_MAX: u8 = 3;

#[derive(Debug, Default)]
pub(super) struct Salvage {
    epoch: Option<LeaderEpoch>,
    /// The data loss epoch in the last checkpoint that became durable during a repair.
    checkpointed_epoch: Option<LeaderEpoch>,
    failures: u8,
}

impl RepairState {
    #[inline]
    pub(in crate::partition) fn data_loss_epoch(&self) -> Option<LeaderEpoch> {
        self.salvage.epoch
    }

    /// Takes the data loss epoch from the checkpoint of the last run.
    pub(in crate::partition) fn restore_data_loss_epoch(&mut self, epoch: Option<LeaderEpoch>) {
        self.salvage.epoch = epoch;
    }
}

impl<S: Storage> Repairs<'_, S> {
    /// Turns the further repair passes of damaged replicas that have won an unclean election into salvages.
    pub(crate) fn start_salvages(&mut self, image: &MetadataImage) {
        for key in &self.state.scheduled {
            let (Some(state), Some(partition)) = (image.partition(*key), self.replicas.table.get_mut(key)) else {
                continue;
            };
            let Some(lost) = partition.offsets_lost_by_salvage(self.replicas.store) else { continue };
            if partition.is_salvage_enabled() || !is_elected_uncleanly(image, state, self.replicas.settings.node_id) {
                continue;
            }

            // The election has made a plain repair pass due at once, which must end first.
            let Some(repair) = partition.repair.progress.as_mut().filter(|it| it.due_ms() > Some(self.replicas.now_ms))
            else {
                continue;
            };
            tracing::warn!(
                "{}-{} won an unclean election with a damaged log, and discards those of its {lost} unreadable \
                 offset(s) that no running replica can supply",
                partition.name,
                key.index
            );
            repair.retry_now();
            partition.repair.salvage.epoch = Some(partition.metadata.leader_epoch());
            self.replicas.request_checkpoint();
        }
    }

    /// The high watermark checkpoint with these contents is durable.
    pub(crate) fn handle_checkpoint_written(&mut self, bytes: &[u8]) {
        let mut checkpoint = HighWatermarks::default();
        if self.state.scheduled.is_empty() || checkpoint.read(bytes).is_err() {
            return;
        }
        for key in &self.state.scheduled {
            let Some(partition) = self.replicas.table.get_mut(key) else { continue };
            partition.repair.salvage.checkpointed_epoch = checkpoint.take_data_loss_epoch(*key);
        }
    }
}

impl<C> Partition<C> {
    /// Whether this unwritable replica on broker `me` keeps the leadership that an unclean election gave it.
    pub(in crate::partition) fn is_salvaging(
        &self,
        store: &impl Storage,
        image: &MetadataImage,
        state: &PartitionImage,
        me: i32,
    ) -> bool {
        self.status.health() == Health::Unwritable
            && is_elected_uncleanly(image, state, me)
            && (self.is_repairing()
                || self.repair.is_pass_running()
                || self.is_salvage_enabled()
                || self.offsets_lost_by_salvage(store).is_some())
    }

    /// The number of offsets that the replica would give up in order to lead, if a salvage is its only way to do so.
    pub(in crate::partition) fn offsets_lost_by_salvage(&self, store: &impl Storage) -> Option<i64> {
        let is_stuck = matches!(self.repair.status()?, Status::Stalled | Status::Failed | Status::Lost);
        let may_salvage =
            is_stuck && self.status.health() == Health::Unwritable && self.repair.salvage.failures < FAILURES_MAX;
        may_salvage.then(|| store.unreadable_offsets(self.log)).flatten()
    }

    /// Adopts the leader's data loss epoch. Returns false instead if the logs may differ, although their leader epochs match up to
    /// `last_epoch`.
    pub(in crate::partition) fn adopt_data_loss_epoch(
        &mut self,
        leader_loss_epoch: Option<LeaderEpoch>,
        last_epoch: LeaderEpoch,
    ) -> bool {
        let own = &mut self.repair.salvage.epoch;
        let newest = leader_loss_epoch.max(*own);
        if self.offsets.is_locally_empty() {
            *own = leader_loss_epoch;
        } else if Some(last_epoch) >= newest {
            // A batch of that epoch is appended only to a salvaged log, so any difference comes from a lost checkpoint.
            *own = newest;
        } else if leader_loss_epoch != *own {
            return marks::injected_bug!("follower: keep batches that its leader has given up");
        }
        true
    }

    /// Whether its repair passes are salvages.
    pub(super) fn is_salvage_enabled(&self) -> bool {
        self.repair.salvage.epoch == Some(self.metadata.leader_epoch())
            && self.status.is_leader()
            && self.status.health() == Health::Unwritable
            && self.repair.salvage.failures < FAILURES_MAX
    }

    /// Whether its salvage must wait for its epoch to be durable. The checkpoint has only replicated partitions.
    pub(super) fn awaits_salvage_checkpoint(&self) -> bool {
        let Salvage { epoch, checkpointed_epoch, .. } = self.repair.salvage;
        self.is_salvage_enabled() && self.metadata.is_replicated() && checkpointed_epoch != epoch
    }

    /// Counts a pass that has ended. An interruption, such as a full disk, does not count as a failure: after a
    /// resignation, the next election might pick an empty replica.
    pub(super) fn count_failed_salvage(&mut self, result: &Result<(), RepairError>) {
        if matches!(result, Err(RepairError::Failed(_) | RepairError::NoCopy(_))) && self.is_salvage_enabled() {
            self.repair.salvage.failures += 1;
        }
    }

    /// The transactions that storage needs in order to replace lost markers. They are reliable only up to the producer snapshot,
    /// because the batches that recovery read after it may have lacked markers.
    pub(super) fn known_transactions(&self) -> KnownTransactions {
        let transactions = &self.producers.transactions;
        KnownTransactions {
            upto: self.snapshots.written().map_or(0, |offset| offset.0),
            aborted: transactions.aborted().collect(),
            open: transactions.open().map(|(producer_id, open)| (producer_id, open.first)).collect(),
        }
    }
}

/// A controller that does not compare logs elects a damaged replica only by accident, so its elections do not count.
fn is_elected_uncleanly(image: &MetadataImage, state: &PartitionImage, me: i32) -> bool {
    state.leader == me && state.leader_recovery_state == RECOVERING && image.compares_logs(state)
}
