//! Hosts the group, transaction and share coordinators. Each keeps its state in an internal topic: it loads a partition
//! when this broker becomes its leader, unloads it when leadership is lost, and appends records to it.

use crate::coordinator::{Append, Coordinator};
use crate::group::service::Groups;
use crate::metadata::{CoordinatorType, MetadataImage};
use crate::partition::replay::ReplayOf;
use crate::share_state::coordinator::ShareCoordinator;
use crate::txn::service::Transactions;
use crate::{Broker, PartitionKey, Storage};
use protocol::ErrorCode;

/// The coordinators of one shard.
#[derive(Debug)]
pub(crate) struct Coordinators {
    pub(crate) groups: Groups,
    pub(crate) transactions: Transactions,
    pub(crate) share_state: ShareCoordinator,
}

impl Coordinators {
    pub(super) fn of(&mut self, kind: CoordinatorType) -> &mut dyn Coordinator {
        match kind {
            CoordinatorType::Groups => &mut self.groups,
            CoordinatorType::Transactions => &mut self.transactions,
            CoordinatorType::ShareState => &mut self.share_state,
        }
    }

    pub(super) fn next_deadline(&self) -> Option<u64> {
        let Coordinators { groups, transactions, share_state } = self;
        [groups.next_deadline(), transactions.next_deadline(), share_state.next_deadline()].into_iter().flatten().min()
    }
}

impl<S: Storage> Broker<S> {
    /// Passes a new metadata image to the coordinators, before the shard opens and closes partitions for it.
    pub(super) fn apply_image_to_coordinators(&mut self, old: &MetadataImage) {
        for &kind in CoordinatorType::KINDS {
            self.coordinators.of(kind).apply_image(self.now, old, &self.image);
            self.drain_coordinator(kind);
        }
    }

    /// Called when this broker has gained or lost the leadership of a partition of `topic`.
    pub(super) fn load_or_unload_coordinator(&mut self, topic: &str, key: PartitionKey) {
        let Some(kind) = CoordinatorType::KINDS.iter().copied().find(|kind| kind.topic() == topic) else { return };
        if self.partitions.leads(&key) {
            self.coordinators.of(kind).begin_load(key.index);
            let from = if marks::injected_bug!("leader: become coordinator without loading the state partition") {
                i64::MAX
            } else {
                0
            };
            self.partitions.start_replay(key, ReplayOf::Coordinator(kind, key.index), from);
        } else {
            self.coordinators.of(kind).unload(self.now, key.index);
        }
        self.drain_coordinator(kind);
    }

    /// Appends a coordinator's records to its internal topic.
    pub(super) fn append_for(
        &mut self,
        kind: CoordinatorType,
        Append { partition, batch, txn_verification, then }: Append,
    ) {
        let key = self.image.partition_key(kind.topic(), partition);
        self.partitions.append_internal(self.now, key, batch, txn_verification, then);
    }

    pub(super) fn coordinator_appended(&mut self, kind: CoordinatorType, token: u64, result: Result<(), ErrorCode>) {
        self.coordinators.of(kind).appended(self.now, token, result);
        self.drain_coordinator(kind);
    }

    /// Performs a coordinator's outputs.
    pub(super) fn drain_coordinator(&mut self, kind: CoordinatorType) {
        match kind {
            CoordinatorType::Groups => self.drain_groups(),
            // `drive_transactions` appends the transaction coordinator's records after the shard has handled the
            // current event, so that writes are batched.
            CoordinatorType::Transactions => {}
            CoordinatorType::ShareState => self.drain_share_coordinator(),
        }
    }
}
