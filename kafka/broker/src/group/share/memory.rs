//! The memory of share groups themselves, without their members. A share group never expires, so it has a budget of its
//! own: unused groups must not lock out the members of other groups.

use super::state::{ShareGroup, StateTopic};
use crate::group::effects::GroupContext;
use crate::group::ids::GroupId;
use crate::group::limits::{SHARE_PARTITION_BYTES, SHARE_TOPIC_BYTES};
use crate::group::modern::GroupError;
use crate::io::PartitionKey;
use protocol::ErrorCode;
use protocol::btree::CollectBTree;

impl ShareGroup {
    /// A group that is loaded from the log is charged even beyond the budget.
    pub(super) fn update_memory_charge(&mut self, cx: &GroupContext, id: &GroupId) {
        self.charge = cx.share_memory.charge(self.bytes(id));
    }

    fn bytes(&self, id: &GroupId) -> usize {
        let partitions = |topic: &StateTopic| topic.initializing.len() + topic.initialized.len();
        let topics = self.topics.values().map(|topic| SHARE_TOPIC_BYTES + SHARE_PARTITION_BYTES * partitions(topic));
        id.as_str().len() + topics.sum::<usize>()
    }
}

/// Whether the group may have state for these partitions as well. `state` is `None` for a new group.
pub(super) fn check_room(
    cx: &GroupContext,
    id: &GroupId,
    state: Option<&ShareGroup>,
    partitions: impl Iterator<Item = PartitionKey>,
) -> Result<(), GroupError> {
    let topic = |key: &PartitionKey| state.and_then(|state| state.topics.get(&key.topic));
    let is_new = |key: &PartitionKey| {
        topic(key).is_none_or(|it| !it.initialized.contains(&key.index) && !it.initializing.contains(&key.index))
    };
    let added = Vec::from_iter(partitions.filter(is_new));
    let added_topics = added.iter().filter(|key| topic(key).is_none()).map(|key| key.topic).collect_set();

    let before = state.map_or(id.as_str().len(), |state| state.bytes(id));
    let after = before + SHARE_TOPIC_BYTES * added_topics.len() + SHARE_PARTITION_BYTES * added.len();
    if cx.share_memory.has_room_for(after, state.map(|state| &state.charge)) {
        return Ok(());
    }
    let message =
        "Share groups have reached their memory limit. Delete unused share groups, or raise group.members.bytes.max.";
    Err(GroupError::new(ErrorCode::GroupMaxSizeReached, message))
}
