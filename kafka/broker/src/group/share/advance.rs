//! The steps of a heartbeat: the group epoch, the target assignment, and the member's own assignment. Epochs are bumped
//! exactly when they are in Kafka.

use super::assignor::{self, Topic};
use super::records;
use super::state::{Assignment, ShareGroup};
use crate::group::ids::MemberId;
use crate::group::modern::{GroupUpdate, ModernGroup, hash_topics, partition_count};
use crate::io::PartitionKey;
use crate::metadata::MetadataImage;
use protocol::btree::CollectBTree;
use std::collections::BTreeSet;

impl ShareGroup {
    /// Returns whether the member's partitions have changed.
    pub(super) fn advance(&mut self, update: &mut GroupUpdate<'_>, id: &MemberId, subscription_changed: bool) -> bool {
        // Compare the subscriptions with the topics only if either may have changed.
        let mut is_stale = subscription_changed;
        if self.checked_topics_version.replace(update.cx.topics_version) != Some(update.cx.topics_version) || is_stale {
            let lacks_state = !self.uninitialized(&update.cx.image).is_empty();
            self.initialize_ms = lacks_state.then_some(self.initialize_ms.unwrap_or(0));
            is_stale = is_stale
                || hash_topics(&update.cx.image, self.subscribed()) != self.metadata_hash
                || (self.epoch == self.assignment_epoch && self.has_unassigned(&update.cx.image));
        }
        if is_stale {
            self.bump_epoch(update);
        }
        self.assign_if_due(update);

        // Nothing needs to be revoked first, so the member takes its target in one step.
        let epoch = self.assignment_epoch;
        let Some(member) = self.members.get_mut(id).filter(|it| is_stale || it.current.epoch != epoch) else {
            return false;
        };

        // The target may be older than the subscription.
        let mut partitions = member.target.clone();
        partitions
            .retain(|id, _| update.cx.image.topic_by_id(*id).is_some_and(|it| member.metadata.subscribes_to(&it.name)));
        let has_changed = partitions != member.current.partitions;

        let previous_epoch =
            if member.current.epoch == epoch { member.current.previous_epoch } else { member.current.epoch };
        member.current = Assignment { epoch, previous_epoch, partitions };
        update.records.push(records::current_assignment(update.group, id, &member.current));
        has_changed
    }

    pub(super) fn bump_epoch(&mut self, update: &mut GroupUpdate<'_>) {
        self.epoch = self.epoch.saturating_add(1);
        self.metadata_hash = hash_topics(&update.cx.image, self.subscribed());
        update.records.push(records::group_epoch(update.group, self));

        // No heartbeat will compute the empty assignment (KAFKA-20442).
        if self.members.is_empty() {
            self.assignment_epoch = self.epoch;
            update.records.push(records::assignment_epoch(update.group, self));
        }
    }

    pub(super) fn try_assign(&mut self, update: &mut GroupUpdate<'_>) {
        let interval_ms = update.cx.group_config_u64(update.group, "share.assignment.interval.ms");
        if !update.is_assignment_due(self.assigned_wall_ms, interval_ms) {
            return;
        }

        let before = Vec::from_iter(self.members.values().map(|member| &member.target));
        let targets = assignor::assign(&self.assignable(&update.cx.image), &before);
        assert_eq!(targets.len(), self.members.len(), "the assignor returns one target per member");

        // An assignment that changes nothing would make the partitions that are being initialized wait another
        // interval.
        if interval_ms > 0 && self.change.is_some() && targets.iter().eq(before) {
            return;
        }

        for ((id, member), target) in self.members.iter_mut().zip(targets) {
            if member.target != target {
                update.records.push(records::target_assignment(update.group, id, &target));
                member.target = target;
            }
        }

        (self.assignment_epoch, self.assigned_wall_ms) = (self.epoch, update.cx.now.wall_ms);
        update.records.push(records::assignment_epoch(update.group, self));
        tracing::info!(group = %update.group, epoch = self.epoch, members = self.members.len(), "share partitions assigned");
    }

    /// Subscribed partitions without state.
    pub(super) fn uninitialized(&self, image: &MetadataImage) -> Vec<PartitionKey> {
        let keys = partitions_of(image, self.subscribed().into_iter());
        keys.filter(|key| self.topics.get(&key.topic).is_none_or(|it| !it.initialized.contains(&key.index))).collect()
    }

    fn subscribed(&self) -> BTreeSet<&str> {
        self.members.values().flat_map(|member| member.metadata.topics.iter()).map(|name| &**name).collect_set()
    }

    /// The initialized partitions of topics that exist and have subscribers.
    fn assignable(&self, image: &MetadataImage) -> Vec<Topic<'_>> {
        let topics = self.topics.iter().filter_map(|(id, topic)| {
            let name = &image.topic_by_id(*id)?.name;
            let subscribers = self.members.values().enumerate().filter(|(_, it)| it.metadata.subscribes_to(name));
            Some(Topic {
                id: *id,
                partitions: &topic.initialized,
                subscribers: subscribers.map(|(index, _)| index).collect(),
            })
        });
        topics.filter(|topic| !topic.subscribers.is_empty() && !topic.partitions.is_empty()).collect()
    }

    fn has_unassigned(&self, image: &MetadataImage) -> bool {
        self.assignable(image).iter().any(|topic| {
            let assigned = self.members.values().filter_map(|member| member.target.get(&topic.id)).flatten();
            assigned.copied().collect_set() != *topic.partitions
        })
    }
}

/// The partitions of those topics that exist.
pub(super) fn partitions_of<'a>(
    image: &MetadataImage,
    topics: impl Iterator<Item = &'a str>,
) -> impl Iterator<Item = PartitionKey> {
    let topics = topics.filter_map(|name| image.topic(name));
    topics.flat_map(|it| (0..partition_count(it)).map(|index| PartitionKey { topic: it.id, index }))
}
