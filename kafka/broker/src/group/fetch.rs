//! OffsetFetch: the durable offsets of a group. Topic ids and request versions are handled by the API layer.

use super::coordinator::GroupCoordinator;
use super::ids::{GroupId, MemberId};
use super::offsets::{Committed, TopicPartition};
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use std::collections::BTreeSet;
use std::sync::Arc;

impl GroupCoordinator {
    /// The durable offset of one partition; `None` when there is none, or no such group.
    ///
    /// Call [`GroupCoordinator::check_active`] for the group first.
    pub(crate) fn committed_offset(&self, group: &GroupId, topic: &str, partition: i32) -> Option<&Committed> {
        self.groups.get(group)?.offsets.find(topic, partition)
    }

    /// All durable offsets of a group, by topic and partition.
    ///
    /// Call [`GroupCoordinator::check_active`] for the group first.
    pub(crate) fn committed_offsets(&self, group: &GroupId) -> Vec<(Arc<str>, i32, Committed)> {
        let Some(group) = self.groups.get(group) else { return Vec::new() };
        group
            .offsets
            .iter()
            .map(|(topic, partition, committed)| (topic.clone(), partition, committed.clone()))
            .collect()
    }

    /// The offsets of a group that a transaction may be about to replace.
    pub(crate) fn unstable_offsets(&self, group: &GroupId) -> BTreeSet<TopicPartition> {
        let group =
            self.groups.get(group).filter(|_| !marks::injected_bug!("coordinator: report staged offsets as stable"));
        group.into_iter().flat_map(|group| group.offsets.unstable()).collect_set()
    }

    /// Validates the member and epoch that an OffsetFetch names, if it names any.
    pub(crate) fn check_fetch(&self, group: &GroupId, reader: Option<(MemberId, i32)>) -> Result<(), ErrorCode> {
        let rules = self.groups.get(group).and_then(|group| group.kind.modern()?.offset_rules());
        rules.zip(reader).map_or(Ok(()), |(rules, (member, epoch))| rules.check_fetch(&member, epoch))
    }

    /// Checks that this coordinator can serve the group now.
    ///
    /// Fails with NOT_COORDINATOR if the group's partition of `__consumer_offsets` is not on this shard, and with
    /// COORDINATOR_LOAD_IN_PROGRESS while it is loading. Fails with INVALID_GROUP_ID for an unknown group whose id is
    /// too long for the remaining memory.
    pub(crate) fn check_active(&self, group: &GroupId) -> Result<(), ErrorCode> {
        self.check_partition(self.partition_of(group))?;
        let fits = self.cx.oversized_names.has_room_for(group.as_str()) || self.groups.contains_key(group);
        if fits { Ok(()) } else { Err(ErrorCode::InvalidGroupId) }
    }

    /// Like [`GroupCoordinator::check_active`], for membership requests, which need a non-empty group id.
    pub(crate) fn check_group_id_and_active(&self, group: &GroupId) -> Result<(), ErrorCode> {
        if group.as_str().is_empty() { Err(ErrorCode::InvalidGroupId) } else { self.check_active(group) }
    }
}
