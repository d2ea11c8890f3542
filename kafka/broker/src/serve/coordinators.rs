//! The host of every coordinator that lives in an internal topic: it finds the shard of a name, loads a partition when this broker
//! begins to lead it and unloads it when that ends, and appends the coordinator's records.

use crate::io::{ReadFault, ShardId};
use crate::metadata::{Coordinated, MetadataImage, features};
use crate::partition::ask::Enlisting;
use crate::partition::replay::ReplayOf;
use crate::{Broker, CallBack, PartitionKey, Store};
use protocol::Uuid;
use protocol::batch::BatchView;

impl<S: Store> Broker<S> {
    /// The shard that coordinates a name, if this broker does; `None` as long as the topic does not exist.
    pub(crate) fn shard_coordinating(&self, kind: Coordinated, name: &str) -> Option<ShardId> {
        kind.home(&self.image, name).map(|home| self.image.owner(home.topic_id, home.partition_id, self.shards))
    }

    /// This shard has a newer image than `old`, and has yet to open and close partitions.
    pub(super) fn coordinators_follow_image(&mut self, old: &MetadataImage) {
        self.groups_follow_image(old);
        self.note_contested(old);
        let coordinator = &mut self.transactions.coordinator;
        coordinator.partition_count = Coordinated::Transactions.partition_count(&self.image);
        coordinator.settings.level = self.image.features().get(features::TRANSACTION_VERSION).copied().unwrap_or(0);
        coordinator.take_read_only(self.image.region_role().is_read_only());
    }

    /// This broker has begun or ceased to lead a partition of `topic`.
    pub(super) fn coordinate(&mut self, topic: &str, key: PartitionKey) {
        let Some(kind) = Coordinated::ALL.into_iter().find(|kind| kind.topic() == topic) else { return };
        let leads = self.partitions.leads(&key);
        match (kind, leads) {
            (Coordinated::Groups, true) => self.groups.coordinator.begin_load(key.index),
            (Coordinated::Groups, false) => self.groups.coordinator.unload(self.now, key.index),
            (Coordinated::Transactions, true) => self.transactions.coordinator.begin_load(key.index),
            (Coordinated::Transactions, false) => self.transactions.coordinator.unload(key.index),
        }
        if leads {
            let from = if marks::planted!("leader: coordinate without reading the commits") { i64::MAX } else { 0 };
            self.partitions.start_replay(key, ReplayOf::Coordinator(kind, key.index), from);
        }
        self.drain_groups();
    }

    /// One batch of a partition that is being loaded.
    pub(super) fn coordinator_replayed(&mut self, kind: Coordinated, partition: i32, batch: &BatchView<'_>) {
        let (outcome, meaning) = match kind {
            Coordinated::Groups => (self.groups.coordinator.replay_batch(partition, batch), "passed over"),
            Coordinated::Transactions => (
                self.transactions.coordinator.replay(partition, batch),
                "cannot be read; the partition's transactional ids are not served",
            ),
        };
        if let Err(error) = outcome {
            tracing::error!(partition, offset = batch.base_offset(), error, "records of {} {meaning}", kind.topic());
        }
    }

    /// The replay of a partition ended. One that could not be read is not served: what it says is unknown, not absent.
    pub(super) fn coordinator_replay_done(&mut self, kind: Coordinated, partition: i32, result: Result<(), ReadFault>) {
        match (kind, &result) {
            (Coordinated::Groups, Ok(())) => self.groups.coordinator.finish_load(self.now, partition),
            (Coordinated::Groups, Err(_)) => self.groups.coordinator.unload(self.now, partition),
            (Coordinated::Transactions, Ok(())) => self.transactions.coordinator.finish_load(self.now, partition),
            (Coordinated::Transactions, Err(_)) => self.transactions.coordinator.fail_load(partition),
        }
        if let Err(fault) = result {
            let whose = if kind == Coordinated::Groups { "groups" } else { "transactional ids" };
            tracing::error!(partition, ?fault, "{} cannot be read; its {whose} are not served", kind.topic());
        }
        self.drain_groups();
    }

    /// A partition of a coordinator's topic; without that topic one that is open nowhere.
    pub(super) fn coordinator_key(&self, kind: Coordinated, index: i32) -> PartitionKey {
        PartitionKey { topic: self.image.topic(kind.topic()).map_or(Uuid::ZERO, |topic| topic.id), index }
    }

    /// Appends a coordinator's records; `then` is called back exactly once.
    pub(super) fn append_for(
        &mut self,
        kind: Coordinated,
        partition: i32,
        batch: Vec<u8>,
        enlisting: Option<Enlisting>,
        then: CallBack,
    ) {
        self.partitions.append_then(self.now, self.coordinator_key(kind, partition), batch, enlisting, then);
    }
}
