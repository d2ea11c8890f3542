//! A streams group, and the operations that keep its indexes consistent.

use super::creation::Creation;
use super::endpoints::Endpoints;
use super::layout::Layout;
use super::member::{Current, Metadata, StreamsMember};
use super::tasks::{Role, Task};
use super::topology::Topology;
use super::{TYPE, records};
use crate::group::ids::{GroupId, InstanceId, MemberId};
use crate::group::limits::{STREAMS_TASK_BYTES, TASK_PARTITION_BYTES};
use crate::group::memory::{Charge, MemberMemory};
use crate::group::modern::{GroupUpdate, INITIAL_EPOCH, ModernGroup, OffsetRules, PersistenceState};
use crate::group::records::GroupRecord;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// A topology epoch that stands for none.
pub(super) const NO_TOPOLOGY: i32 = -1;

#[derive(Debug, Default)]
pub(crate) struct StreamsGroup {
    pub(super) metadata: GroupMetadata,
    /// The group epoch that the targets are for. Invariant: at most the group epoch.
    pub(super) assignment_epoch: i32,
    /// When the targets were computed; 0 if never.
    pub(super) assigned_wall_ms: i64,
    /// When the initial rebalance delay ends, in monotonic milliseconds.
    pub(super) delayed_until_ms: u64,
    /// The topology of the first member. It is `None` only if its record was lost.
    pub(super) topology: Option<Arc<Topology>>,
    pub(super) layout: Option<Arc<Layout>>,
    /// `GroupContext::topics_version` when `layout` was last verified.
    pub(super) checked_topics_version: Option<u64>,
    pub(super) members: BTreeMap<MemberId, StreamsMember>,
    /// Invariant: exactly the members with an instance id.
    pub(super) static_members: HashMap<InstanceId, MemberId>,
    /// Invariant: exactly what the members hold, assigned or being revoked. At most one holder of a task is active.
    holders: HashMap<Task, Vec<(MemberId, Role)>>,
    /// The first member that requested a shutdown of the application. As in Kafka it is not persisted.
    pub(super) shutdown_requester: Option<MemberId>,
    pub(super) endpoints: Endpoints,
    pub(super) creation: Creation,
    /// The memory of the topology and the tasks.
    pub(super) charge: Charge,
    persistence: PersistenceState,
}

/// The group epoch and the inputs of an assignment, other than members, that it stands for; one record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupMetadata {
    pub(super) epoch: i32,
    pub(super) metadata_hash: i64,
    /// The topology's epoch if all its topics fit. Persisted, so that a loaded group is not reported as NotReady.
    pub(super) validated_topology_epoch: i32,
    pub(super) config: AssignmentConfig,
    /// The stored and the failed epoch of Kafka's topology description plugin, preserved for a hand-back.
    pub(super) description_epochs: (i32, i32),
}

/// The group configs whose change causes a new assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct AssignmentConfig {
    pub(super) standbys: usize,
    /// Comma-separated client tags that every member should have.
    pub(super) rack_tags: String,
}

impl Default for GroupMetadata {
    fn default() -> Self {
        GroupMetadata {
            epoch: INITIAL_EPOCH,
            metadata_hash: 0,
            validated_topology_epoch: NO_TOPOLOGY,
            config: AssignmentConfig::default(),
            description_epochs: (NO_TOPOLOGY, NO_TOPOLOGY),
        }
    }
}

impl StreamsGroup {
    /// A group that has never had a member.
    pub(crate) fn initial() -> Self {
        StreamsGroup { assignment_epoch: INITIAL_EPOCH, ..StreamsGroup::default() }
    }

    /// The topology and its layout, if tasks can be assigned.
    pub(super) fn ready(&self) -> Option<(&Topology, &Layout)> {
        self.topology.as_deref().zip(self.layout.as_deref().filter(|layout| layout.is_ready()))
    }

    /// Adds a member or replaces its metadata.
    pub(super) fn put_metadata(&mut self, id: &MemberId, metadata: Arc<Metadata>) {
        let before = std::mem::replace(&mut self.members.entry(id.clone()).or_default().metadata, metadata.clone());
        if let Some(instance) = before.instance.as_ref().filter(|it| self.static_members.get(*it) == Some(id)) {
            self.static_members.remove(instance);
        }
        self.static_members.extend(metadata.instance.clone().map(|instance| (instance, id.clone())));

        if before.endpoint != metadata.endpoint {
            self.endpoints.invalidate();
        }
    }

    /// Adds a member or replaces its current assignment.
    pub(super) fn put_current(&mut self, id: &MemberId, current: Current) {
        let member = self.members.entry(id.clone()).or_default();
        for (task, _) in member.current.held() {
            let Some(holders) = self.holders.get_mut(task) else { continue };
            holders.retain(|(holder, _)| holder != id);
            if holders.is_empty() {
                self.holders.remove(task);
            }
        }

        for (task, &role) in current.held() {
            let holders = self.holders.entry(task.clone()).or_default();
            let is_taken = || holders.iter().any(|(holder, role)| holder != id && *role == Role::Active);
            assert!(role != Role::Active || !is_taken(), "{task:?} is active on one member");
            holders.push((id.clone(), role));
        }

        if member.metadata.endpoint.is_some() && member.current.assigned != current.assigned {
            self.endpoints.invalidate();
        }
        member.current = Arc::new(current);
    }

    /// Removes a member and everything that refers to it.
    pub(super) fn take_member(&mut self, id: &MemberId) -> Option<StreamsMember> {
        let member = self.members.get(id)?.clone();
        self.put_metadata(id, Arc::default());
        self.put_current(id, Current::default());
        self.members.remove(id);
        self.persistence.mark_removed(id);

        // An empty group is no longer charged for its tasks.
        if self.members.is_empty() {
            self.holders.shrink_to_fit();
            self.members = BTreeMap::new();
        }
        Some(member)
    }

    /// The members other than `id` that hold a task.
    pub(super) fn other_holders(&self, task: &Task, id: &MemberId) -> impl Iterator<Item = &(MemberId, Role)> {
        self.holders.get(task).into_iter().flatten().filter(move |(holder, _)| holder != id)
    }

    /// Updates the charge for the topology and the tasks.
    pub(super) fn update_memory_charge(&mut self, memory: &MemberMemory) {
        let layout = self.layout.as_deref().filter(|_| !self.members.is_empty());
        let bytes = self.topology.as_ref().map_or(0, |topology| group_bytes(topology, layout, &self.metadata.config));
        self.charge = memory.charge(bytes);
    }
}

/// Estimated bytes of a group with all its tasks assigned.
pub(super) fn group_bytes(topology: &Topology, layout: Option<&Layout>, config: &AssignmentConfig) -> usize {
    let per_replica = |it: &Layout| it.task_count() * STREAMS_TASK_BYTES + it.task_partitions * TASK_PARTITION_BYTES;
    topology.bytes + layout.map_or(0, per_replica) * (1 + config.standbys)
}

impl ModernGroup for StreamsGroup {
    fn type_name(&self) -> &'static str {
        TYPE
    }

    fn state_name(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else if self.topology.as_ref().is_none_or(|it| it.epoch != self.metadata.validated_topology_epoch) {
            "NotReady"
        } else if self.metadata.epoch > self.assignment_epoch {
            "Assigning"
        } else if self.members.values().all(|member| member.current.has_reached(self.assignment_epoch)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    fn member_ids(&self) -> Box<dyn Iterator<Item = &MemberId> + '_> {
        Box::new(self.members.keys())
    }

    fn charge_of(&self, id: &MemberId, instance: Option<&InstanceId>) -> Option<&Charge> {
        self.members.get(instance.and_then(|it| self.static_members.get(it)).unwrap_or(id)).map(|member| &member.charge)
    }

    fn charge_all_to(&mut self, memory: &MemberMemory) {
        self.members.iter_mut().for_each(|(id, member)| member.charge_to(id, memory));
        self.update_memory_charge(memory);
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        !self.members.is_empty() && self.topology.as_ref().is_some_and(|it| it.readers.contains_key(topic))
    }

    fn fence(&mut self, update: &mut GroupUpdate<'_>, id: &MemberId) {
        self.remove_member(update, id);
    }

    fn assign_if_due(&mut self, update: &mut GroupUpdate<'_>) {
        self.update_targets(update);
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
        records::group_tombstones(group, self)
    }

    fn offset_rules(&self) -> Option<&dyn OffsetRules> {
        Some(self)
    }
}
