//! Coordinator lookup: each key maps to one partition of an internal topic, whose leader is the key's coordinator.

use super::{MetadataImage, OFFSETS_TOPIC, PartitionImage, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use crate::io::{PartitionKey, ShardId};
use crate::metadata::hash;
use protocol::Uuid;

/// The kinds of coordinators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CoordinatorType {
    /// By group id.
    Groups,
    /// By transactional id.
    Transactions,
    /// By share partition, as `group:topicId:partition`.
    ShareState,
}

impl CoordinatorType {
    /// Every kind.
    pub const KINDS: &[CoordinatorType] =
        &[CoordinatorType::Groups, CoordinatorType::Transactions, CoordinatorType::ShareState];

    /// The internal topic that stores the coordinator's records.
    pub fn topic(self) -> &'static str {
        match self {
            CoordinatorType::Groups => OFFSETS_TOPIC,
            CoordinatorType::Transactions => TRANSACTIONS_TOPIC,
            CoordinatorType::ShareState => SHARE_STATE_TOPIC,
        }
    }

    /// Partitions of that topic; 0 as long as it does not exist.
    pub fn partition_count(self, image: &MetadataImage) -> i32 {
        image.topic(self.topic()).map_or(0, |topic| i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX))
    }

    /// The internal topic's partition for a coordinator key; `None` as long as the topic does not exist.
    pub fn partition_for<'a>(self, image: &'a MetadataImage, key: &str) -> Option<&'a PartitionImage> {
        let count = Some(self.partition_count(image)).filter(|count| *count > 0)?;
        image.topic(self.topic())?.partition(hash::partition_of(key, count))
    }

    /// The shard that coordinates a key, if this broker does; `None` as long as the topic does not exist.
    pub(crate) fn shard(self, image: &MetadataImage, key: &str, shards: u16) -> Option<ShardId> {
        self.partition_for(image, key)
            .map(|state_partition| image.owner(state_partition.topic_id, state_partition.partition_id, shards))
    }
}

impl MetadataImage {
    /// For an unknown topic, a partition that is open nowhere.
    pub(crate) fn partition_key(&self, topic: &str, index: i32) -> PartitionKey {
        PartitionKey { topic: self.topic(topic).map_or(Uuid::ZERO, |topic| topic.id), index }
    }
}
