//! A share group: its members, and the partitions that have state in the share coordinator.

use super::records;
use crate::group::consumer::partitions::PartitionSet;
use crate::group::effects::GroupContext;
use crate::group::ids::{GroupId, InstanceId, MemberId};
use crate::group::limits::ASSIGNED_TOPIC_BYTES;
use crate::group::memory::{Charge, MemberMemory};
use crate::group::modern::{GroupUpdate, INITIAL_EPOCH, ModernGroup, NO_TOPICS_HASH, OffsetRules, PersistenceState};
use crate::group::records::GroupRecord;
use crate::group::timers::Timer;
use protocol::Uuid;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Kafka's name of the group type.
pub(crate) const TYPE: &str = "share";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberMetadata {
    pub(crate) rack: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
    /// The subscription, sorted.
    pub(crate) topics: Arc<[Arc<str>]>,
}

impl MemberMetadata {
    /// Approximate memory, with the assignment that the subscription can lead to. So an assignment never needs to be
    /// refused.
    pub(super) fn bytes(&self) -> usize {
        let texts = self.topics.iter().chain(&self.rack).chain([&self.client_id, &self.client_host]);
        texts.map(|text| text.len() + 2 * size_of::<Arc<str>>()).sum::<usize>()
            + self.topics.len() * ASSIGNED_TOPIC_BYTES
    }

    pub(super) fn subscribes_to(&self, topic: &str) -> bool {
        self.topics.binary_search_by(|name| (**name).cmp(topic)).is_ok()
    }
}

/// The assignment that a member was last sent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) partitions: PartitionSet,
}

#[derive(Debug, Default)]
pub(super) struct ShareMember {
    pub(super) metadata: MemberMetadata,
    pub(super) target: PartitionSet,
    pub(super) current: Assignment,
    pub(super) charge: Charge,
}

/// A topic for which the share coordinator may have state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StateTopic {
    pub(super) name: Arc<str>,
    /// Recorded before the share coordinator is called, so that deleting the group leaves no state behind.
    pub(super) initializing: BTreeSet<i32>,
    pub(super) initialized: BTreeSet<i32>,
    pub(super) is_deleting: bool,
}

#[derive(Debug, Default)]
pub(crate) struct ShareGroup {
    /// Grows with every change of members, subscriptions, topics and start offsets.
    pub(super) epoch: i32,
    pub(super) metadata_hash: i64,
    /// The group epoch of the targets. Invariant: at most `epoch`.
    pub(super) assignment_epoch: i32,
    pub(super) assigned_wall_ms: i64,
    pub(super) members: BTreeMap<MemberId, ShareMember>,
    pub(super) topics: BTreeMap<Uuid, StateTopic>,
    /// The value of `topics_version` when subscriptions, topics and targets were last compared; `None` forces a
    /// comparison.
    pub(super) checked_topics_version: Option<u64>,
    /// The token of the [change](super::change) in progress.
    pub(super) change: Option<u64>,
    /// No initialization is attempted before this, in monotonic milliseconds; `None` if none is needed.
    pub(super) initialize_ms: Option<u64>,
    pub(super) persistence: PersistenceState,
    /// The memory of its id and `topics`.
    pub(super) charge: Charge,
}

impl ShareGroup {
    pub(crate) fn initial() -> Self {
        ShareGroup {
            epoch: INITIAL_EPOCH,
            assignment_epoch: INITIAL_EPOCH,
            metadata_hash: NO_TOPICS_HASH,
            ..Self::default()
        }
    }
}

pub(super) fn restart_session(cx: &mut GroupContext, group: &GroupId, id: &MemberId) {
    cx.set_timer(Timer::Session(group.clone(), id.clone()), cx.group_config_u64(group, "share.session.timeout.ms"));
}

impl ModernGroup for ShareGroup {
    fn type_name(&self) -> &'static str {
        TYPE
    }

    fn state_name(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    fn member_ids(&self) -> Box<dyn Iterator<Item = &MemberId> + '_> {
        Box::new(self.members.keys())
    }

    fn charge_of(&self, id: &MemberId, _: Option<&InstanceId>) -> Option<&Charge> {
        self.members.get(id).map(|member| &member.charge)
    }

    fn charge_all_to(&mut self, memory: &MemberMemory) {
        self.members.values_mut().for_each(|member| member.charge = memory.charge(member.metadata.bytes()));
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        self.members.values().any(|member| member.metadata.subscribes_to(topic))
    }

    fn fence(&mut self, update: &mut GroupUpdate<'_>, id: &MemberId) {
        update.cx.timers.cancel(Timer::Session(update.group.clone(), id.clone()));
        self.members.remove(id);
        if self.members.is_empty() {
            // An empty map keeps its first node.
            self.members = BTreeMap::new();
        }
        self.persistence.mark_removed(id);
        update.records.extend(records::TYPES.member_tombstones(update.group, id));
        self.bump_epoch(update);
    }

    fn assign_if_due(&mut self, update: &mut GroupUpdate<'_>) {
        if self.epoch > self.assignment_epoch {
            self.try_assign(update);
        }
    }

    fn persistence(&mut self) -> &mut PersistenceState {
        &mut self.persistence
    }

    fn all_records(&self, group: &GroupId) -> Vec<GroupRecord> {
        records::all_records(group, self)
    }

    fn member_tombstones(&self, group: &GroupId, id: &MemberId) -> Vec<GroupRecord> {
        records::TYPES.member_tombstones(group, id).into()
    }

    fn tombstones(&self, group: &GroupId) -> Vec<GroupRecord> {
        assert!(self.members.is_empty(), "a share group is never converted, and only deleted when empty");
        records::group_tombstones(group).into()
    }

    fn offset_rules(&self) -> Option<&dyn OffsetRules> {
        None
    }
}
