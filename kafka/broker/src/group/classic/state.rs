//! A group of the classic protocol: its members and where it is in a rebalance. A state holds only what is valid in it; which
//! state follows which is decided in `rebalance`, `join`, `sync` and `leave`.
//!
//! ```text
//!            first member                       everybody joined, or time is up
//!   Empty ────────────────▶ PreparingRebalance ────────────────────────────────▶ CompletingRebalance
//!     ▲                       │    ▲      ▲                                         │          │
//!     └── nobody (re)joined ──┘    │      └── member joins, leaves or times out ────┘          │ leader's assignment
//!                                  └── member joins, leaves or times out ── Stable ◀───────────┘ is durable
//! ```
//! *Dead* is the state of a group that is not there; no value stands for it.

use super::member::{Member, Protocol};
use crate::group::effects::{Continuation, Pending, timeout_ms};
use crate::group::ids::{GroupId, Incarnation, InstanceId, MemberId};
use crate::group::memory::{Charge, LongIds};
use crate::group::modern::find_member;
use crate::group::state::{CONSUMER, Group};
use crate::group::subscription::topics_of;
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// Where a group is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum State {
    /// No members; maybe offsets.
    #[default]
    Empty,
    /// Members are expected to (re)join.
    PreparingRebalance {
        /// Set while a group that was empty waits for company.
        initial: Option<InitialDelay>,
    },
    /// The generation is formed; the leader owes the assignment.
    CompletingRebalance {
        /// What it agreed on.
        current: Generation,
        /// Whether the leader sent the assignment, so that its record is being written.
        is_storing_assignment: bool,
    },
    /// The assignment is durable.
    Stable(Generation),
}

/// `group.initial.rebalance.delay.ms` at work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InitialDelay {
    /// Length of the delay that is running.
    pub(crate) delay_ms: u64,
    /// What may still be waited after it.
    pub(crate) remaining_ms: u64,
    /// Whether a member arrived since it began, which extends it.
    pub(crate) has_new_member: bool,
}

/// What a generation agreed on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Generation {
    /// The protocol every member supports.
    pub(crate) protocol: Arc<str>,
    /// Members that did not send SyncGroup yet.
    pub(crate) pending_sync: BTreeSet<MemberId>,
}

/// What a group has that the classic protocol governs.
#[derive(Debug, Default)]
pub(crate) struct ClassicGroup {
    /// As its [`Group`] has it.
    pub(crate) id: GroupId,
    /// As its [`Group`] has it.
    pub(crate) incarnation: Incarnation,
    /// As its [`Group`] has it.
    pub(crate) partition: i32,
    /// Of the first member; none while nobody was one.
    pub(crate) protocol_type: Option<Arc<str>>,
    _protocol_type_charge: Charge,
    /// Grows with every completed join phase, also the one that empties the group.
    pub(crate) generation: i32,
    /// Who joined. Ordered, so that every choice among members is reproducible.
    pub(crate) members: BTreeMap<MemberId, Member>,
    /// Invariant: exactly the members with an instance, by it.
    pub(crate) static_members: HashMap<InstanceId, MemberId>,
    /// Ids handed out with MEMBER_ID_REQUIRED. Invariant: disjoint from `members`.
    pub(crate) pending_members: BTreeMap<MemberId, Charge>,
    /// Invariant: a member, unless there is none.
    pub(crate) leader: Option<MemberId>,
    /// Where it is.
    pub(crate) state: State,
    /// Since when it is there, in milliseconds of the wall clock; unknown after old records.
    pub(crate) state_since_wall_ms: Option<i64>,
}

impl ClassicGroup {
    /// What `group` is in the classic protocol before anybody joined.
    pub(crate) fn new(group: &Group, state_since_wall_ms: Option<i64>) -> Self {
        Self {
            id: group.id.clone(),
            incarnation: group.incarnation,
            partition: group.partition,
            state_since_wall_ms,
            ..Self::default()
        }
    }

    /// What is remembered of an append of this group.
    pub(crate) fn pending(&self, then: Continuation) -> Pending {
        Pending { group: self.id.clone(), incarnation: self.incarnation, then }
    }

    /// Enters a state.
    pub(crate) fn enter(&mut self, state: State, wall_ms: i64) {
        self.state = state;
        self.state_since_wall_ms = Some(wall_ms);
    }

    /// What the current generation agreed on; none between generations.
    pub(crate) fn generation_mut(&mut self) -> Option<&mut Generation> {
        match &mut self.state {
            State::CompletingRebalance { current, .. } | State::Stable(current) => Some(current),
            State::Empty | State::PreparingRebalance { .. } => None,
        }
    }

    /// The protocol of the current generation.
    pub(crate) fn protocol(&self) -> Option<&Arc<str>> {
        match &self.state {
            State::CompletingRebalance { current, .. } | State::Stable(current) => Some(&current.protocol),
            State::Empty | State::PreparingRebalance { .. } => None,
        }
    }

    /// Whether it is being rebalanced and members may still join.
    pub(crate) fn is_preparing(&self) -> bool {
        matches!(self.state, State::PreparingRebalance { .. })
    }

    /// Adds a member. The first one is the leader and decides the protocol type.
    pub(crate) fn add(&mut self, id: MemberId, member: Member, protocol_type: &Arc<str>) {
        if self.members.is_empty() {
            self.protocol_type = Some(protocol_type.clone());
        }
        if let Some(instance) = &member.instance {
            let old = self.static_members.insert(instance.clone(), id.clone());
            assert!(old.is_none(), "an instance has one member");
        }
        self.pending_members.remove(&id);
        self.leader.get_or_insert_with(|| id.clone());
        self.members.insert(id, member);
    }

    /// The protocol type is charged to the group, which keeps it after its last member has left.
    pub(crate) fn charge_protocol_type(&mut self, long_ids: &LongIds) {
        self._protocol_type_charge = long_ids.charge(self.protocol_type.as_deref().unwrap_or_default());
    }

    /// Takes a member, or an expected one, out. A lost leader is replaced by any other member.
    pub(crate) fn remove(&mut self, id: &MemberId) -> Option<Member> {
        self.pending_members.remove(id);
        if let Some(current) = self.generation_mut() {
            current.pending_sync.remove(id);
        }
        let member = self.members.remove(id)?;
        if let Some(instance) = &member.instance {
            self.static_members.remove(instance);
        }
        if self.leader.as_ref() == Some(id) {
            self.leader = self.members.keys().next().cloned();
        }
        // Empty maps keep their capacity, and the group's offsets may keep it for days.
        if self.members.is_empty() {
            (self.members, self.static_members) = Default::default();
        }
        Some(member)
    }

    /// The member with this instance id, or else this member id: the one whose metadata a JoinGroup would replace.
    pub(crate) fn member_for(&self, id: &MemberId, instance: Option<&InstanceId>) -> Option<&Member> {
        self.members.get(instance.and_then(|instance| self.static_members.get(instance)).unwrap_or(id))
    }

    /// Checks that a request is from a member of the group (KIP-345 for those with an instance).
    pub(crate) fn check_member(&self, id: &MemberId, instance: Option<&InstanceId>) -> Result<(), ErrorCode> {
        find_member(&self.id, &self.members, &self.static_members, id, instance)
            .map(drop)
            .map_err(|refused| refused.error)
    }

    /// Whether `id` leads.
    pub(crate) fn is_leader(&self, id: &MemberId) -> bool {
        self.leader.as_ref() == Some(id)
    }

    /// Members whose JoinGroup waits.
    pub(crate) fn joined_count(&self) -> usize {
        self.members.values().filter(|m| m.awaits_join()).count()
    }

    /// Whether the join phase has nobody left to wait for.
    pub(crate) fn all_joined(&self) -> bool {
        self.pending_members.is_empty() && self.members.values().all(Member::awaits_join)
    }

    /// The longest rebalance timeout of its members, in milliseconds.
    pub(crate) fn rebalance_timeout_ms(&self) -> u64 {
        let longest = self.members.values().map(|m| m.rebalance_timeout_ms).max();
        timeout_ms(longest.unwrap_or(0))
    }

    /// Whether a member with these protocols fits in.
    pub(crate) fn supports_protocols(&self, protocol_type: &str, protocols: &[Protocol]) -> bool {
        if self.is_empty() {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(|p| self.members.values().all(|m| m.supports(&p.name)))
    }

    /// The protocol with the most votes among those that everybody supports. A tie goes to the one that the leader
    /// prefers; in Kafka it depends on a hash map.
    pub(crate) fn select_protocol(&self) -> Option<Arc<str>> {
        let leader = self.members.get(self.leader.as_ref()?)?;
        let common = leader.protocols.iter().map(|p| p.name.clone());
        let candidates = common.filter(|p| self.members.values().all(|m| m.supports(p))).collect_set();
        let mut votes: BTreeMap<Arc<str>, usize> = BTreeMap::new();
        for vote in self.members.values().filter_map(|m| m.vote(&candidates)) {
            *votes.entry(vote).or_default() += 1;
        }
        let most = votes.values().max()?;
        let winners = |name: &Arc<str>| votes.get(name) == Some(most);
        leader.protocols.iter().map(|p| &p.name).find(|name| winners(name)).cloned()
    }

    /// Kafka's name of its state.
    pub(crate) fn state_name(&self) -> &'static str {
        match self.state {
            State::Empty => "Empty",
            State::PreparingRebalance { .. } => "PreparingRebalance",
            State::CompletingRebalance { .. } => "CompletingRebalance",
            State::Stable(_) => "Stable",
        }
    }

    /// Whether it is Empty.
    pub(crate) fn is_empty(&self) -> bool {
        self.state == State::Empty
    }

    /// Whether its members are consumers.
    pub(crate) fn has_consumer_protocol_type(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }

    /// Whether a member reads the topic. Members whose subscriptions cannot be read count as reading every topic.
    pub(crate) fn reads(&self, topic: &str) -> bool {
        let reads = |member: &Member| {
            let topics = self.protocol().and_then(|protocol| topics_of(&member.metadata(protocol)));
            topics.is_none_or(|topics| topics.iter().any(|it| it == topic))
        };
        self.has_consumer_protocol_type() && self.members.values().any(reads)
    }
}
