//! The memory of a consumer group's assignment, which counts against `group.members.bytes.max`.
//!
//! A member is refused if the topics that it adds to the group do not fit. But topics also appear and grow without a
//! request, so each assignment reserves its memory too. If that reservation fails, the group keeps assigning the
//! partitions that it has already reserved, and the new partitions stay unassigned until memory is free.

use super::member::MemberMetadata;
use super::partitions;
use super::state::ConsumerGroup;
use super::subscriptions::matching_topics;
use crate::Client;
use crate::group::effects::GroupContext;
use crate::group::ids::GroupId;
use crate::group::limits::{ASSIGNED_PARTITION_BYTES, ASSIGNED_TOPIC_BYTES, CONSUMER_GROUP_BYTES, MATCHED_TOPIC_BYTES};
use crate::group::memory::{Charge, MemberMemory};
use crate::group::modern::{GroupError, ModernGroup, partition_count};
use crate::memory::MemoryLimit;
use crate::pattern::Pattern;
use protocol::Uuid;
use protocol::btree::CollectBTree;
use security::acl::GROUP_PREFIX;
use std::collections::{BTreeMap, BTreeSet};

/// The partitions that a group may assign, and the memory that is reserved for them.
#[derive(Debug, Default)]
pub(super) struct Reservation {
    /// The number of partitions by topic.
    pub(super) topics: BTreeMap<Uuid, i32>,
    /// Their memory once they are assigned, in bytes.
    bytes: usize,
    /// The reservation may not cover all subscribed partitions.
    is_partial: bool,
    charge: Charge,
}

/// Refuses a subscription if the topics that it adds to the group do not fit. `state` is `None` for a new group.
pub(super) fn check_subscription(
    cx: &mut GroupContext,
    group: &GroupId,
    state: Option<&ConsumerGroup>,
    metadata: &MemberMetadata,
    principal: Option<&Client>,
) -> Result<(), GroupError> {
    let new_pattern = metadata.pattern().filter(|text| state.is_none_or(|state| !state.patterns.contains_key(*text)));
    let matched = new_pattern.and_then(|text| matching_topics(&cx.image, &Pattern::new(text).ok()?, principal));
    let matched = matched.unwrap_or_default();

    let names = metadata.subscribed_topic_names.iter().filter(|name| !matched.contains(*name)).chain(&matched);
    let added = names.filter(|name| state.is_none_or(|state| !state.is_subscribed_to(name)));
    let counts = added.filter_map(|name| cx.image.topic(name)).map(|topic| partition_count(topic));
    let members = state.map_or(0, |state| state.members.len()) + 1;
    let bytes = assignment_bytes(counts, members) + matched.len() * MATCHED_TOPIC_BYTES;
    if cx.memory.pool.has_room(bytes) { Ok(()) } else { Err(cx.out_of_member_memory(group)) }
}

fn assignment_bytes(partition_counts: impl Iterator<Item = i32>, members: usize) -> usize {
    let counts = partition_counts.map(|count| count.unsigned_abs() as usize);
    counts.map(|count| count * ASSIGNED_PARTITION_BYTES + count.min(members) * ASSIGNED_TOPIC_BYTES).sum()
}

impl ConsumerGroup {
    /// Reserves memory for the subscribed partitions, before the next target assignment. If they do not fit, keeps only
    /// the partitions that were already reserved.
    pub(super) fn reserve_memory(&mut self, cx: &mut GroupContext) {
        let wanted = self.subscribed_partitions(cx);
        if self.has_room_for(cx, &wanted) {
            (self.reservation.topics, self.reservation.is_partial) = (wanted, false);
        } else {
            let reserved = |(id, count): (&Uuid, &i32)| Some((*id, *self.reservation.topics.get(id)?.min(count)));
            self.reservation.topics = wanted.iter().filter_map(reserved).collect_map();
            self.reservation.is_partial = self.reservation.topics != wanted;
        }
        if self.reservation.is_partial {
            let consequence = "new partitions of a consumer group stay unassigned";
            cx.memory.pool.warn(cx.now.mono_ms, MemoryLimit::Members, consequence);
        }

        self.reservation.bytes = assignment_bytes(self.reservation.topics.values().copied(), self.members.len());
        self.update_memory_charge(&cx.memory);
    }

    /// Whether partitions that were left unassigned for lack of memory can be assigned now.
    pub(super) fn unassigned_partitions_now_fit(&mut self, cx: &GroupContext) -> bool {
        if !self.reservation.is_partial || self.epoch != self.assignment_epoch {
            return false;
        }
        let wanted = self.subscribed_partitions(cx);
        self.reservation.is_partial =
            wanted.iter().any(|(id, count)| self.reservation.topics.get(id).is_none_or(|reserved| reserved < count));
        self.reservation.is_partial && self.has_room_for(cx, &wanted)
    }

    /// Reserves memory for the partitions that are already assigned, even beyond the limit. Called after a load or a
    /// conversion.
    pub(super) fn reserve_assigned(&mut self, memory: &MemberMemory) {
        let mut topics = BTreeMap::<Uuid, i32>::new();
        let targets = self.targets.values().flat_map(|target| partitions::iter(target));
        for (topic, index) in targets.chain(self.owners.keys().copied()) {
            let count = topics.entry(topic).or_default();
            *count = index.saturating_add(1).max(*count);
        }

        // The leader of a classic group may have assigned arbitrarily high partition indexes, so limit the estimate by
        // the number of partitions that are really assigned.
        let count: usize = self.targets.values().flat_map(|target| target.values()).map(BTreeSet::len).sum();
        let bytes_max = count * (ASSIGNED_PARTITION_BYTES + ASSIGNED_TOPIC_BYTES);
        let bytes = assignment_bytes(topics.values().copied(), self.members.len()).min(bytes_max);
        self.reservation = Reservation { topics, bytes, is_partial: true, charge: Charge::default() };
        self.update_memory_charge(memory);
    }

    /// Updates the memory that the group counts against the limit. Partitions that are no longer reserved count until
    /// their owners have revoked them.
    pub(super) fn update_memory_charge(&mut self, memory: &MemberMemory) {
        if self.members.is_empty() {
            self.reservation = Reservation::default();
            return;
        }
        if self.owners.len() < self.owners.capacity() / 4 {
            self.owners.shrink_to_fit();
        }

        let matched: usize = self.patterns.values().map(|resolved| resolved.topics.len()).sum();
        let assignment = self.reservation.bytes.max(self.owners.len() * ASSIGNED_PARTITION_BYTES);
        let own = CONSUMER_GROUP_BYTES + self.principal_bytes();
        self.reservation.charge = memory.pool.charge(own + assignment + matched * MATCHED_TOPIC_BYTES);
    }

    /// The memory of the principal's OAuth groups, which may outlive its connection.
    pub(super) fn principal_bytes(&self) -> usize {
        let names = self.principal.iter().flat_map(|client| client.groups().names());
        names.map(|name| size_of::<String>() + GROUP_PREFIX.len() + name.len()).sum()
    }

    /// Frees the group's maps after the last member has left. The group may stay in memory for days, until its offsets
    /// expire.
    pub(super) fn shrink(&mut self) {
        (self.members, self.principal) = (BTreeMap::new(), None);
        self.static_members.shrink_to_fit();
        self.targets.shrink_to_fit();
        self.owners.shrink_to_fit();
        self.subscribed_topic_names.shrink_to_fit();
    }

    fn subscribed_partitions(&self, cx: &GroupContext) -> BTreeMap<Uuid, i32> {
        let topics = self.topic_names().into_iter().filter_map(|name| cx.image.topic(name));
        topics.map(|topic| (topic.id, partition_count(topic))).collect_map()
    }

    fn has_room_for(&self, cx: &GroupContext, topics: &BTreeMap<Uuid, i32>) -> bool {
        let bytes = assignment_bytes(topics.values().copied(), self.members.len());
        cx.memory.pool.fits_with_reserve(bytes.saturating_sub(self.reservation.bytes))
    }
}
