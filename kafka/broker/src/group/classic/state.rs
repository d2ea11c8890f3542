//! A classic group: its members and its rebalance state. Each state holds only the data that is valid in it. The
//! transitions are in `rebalance`, `join`, `sync` and `leave`.
//!
//! ```text
//!            first member                       all joined, or rebalance timeout
//!   Empty ────────────────▶ PreparingRebalance ────────────────────────────────▶ CompletingRebalance
//!     ▲                       │    ▲      ▲                                         │          │
//!     └── no members remain ──┘    │      └── member joins, leaves or times out ────┘          │ leader's assignment
//!                                  └── member joins, leaves or times out ── Stable ◀───────────┘ is durable
//! ```
//! There is no variant for Kafka's *Dead* state. A dead group is one that does not exist.

use super::member::{Member, Protocol};
use crate::group::effects::{Continuation, PendingAppend, timeout_ms};
use crate::group::ids::{GroupId, Incarnation, InstanceId, MemberId};
use crate::group::memory::{Charge, OversizedNameBudget};
use crate::group::modern::find_member;
use crate::group::state::{CONSUMER, Group};
use crate::group::subscription::topics_of;
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// The rebalance state of a classic group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum State {
    /// The group has no members, but may have offsets.
    #[default]
    Empty,
    /// The join phase: the group waits for its members to join or rejoin.
    PreparingRebalance {
        /// Set during the initial delay of a group that was Empty.
        initial: Option<InitialDelay>,
    },
    /// The sync phase: the new generation has begun, and the group waits for the leader's assignment.
    CompletingRebalance {
        /// The new generation.
        current: Generation,
        /// The leader has sent the assignment, and its record is being written.
        is_storing_assignment: bool,
    },
    /// The assignment is durable.
    Stable(Generation),
}

/// The progress of `group.initial.rebalance.delay.ms`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InitialDelay {
    /// The length of the current delay.
    pub(crate) delay_ms: u64,
    /// How much of the rebalance timeout is left for extensions.
    pub(crate) remaining_ms: u64,
    /// A member has joined during the current delay, which extends it.
    pub(crate) has_new_member: bool,
}

/// The state that exists only while the group has a generation with members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Generation {
    /// The selected protocol, which every member supports.
    pub(crate) protocol: Arc<str>,
    /// The members that have not sent SyncGroup yet.
    pub(crate) pending_sync: BTreeSet<MemberId>,
}

/// The membership state of a classic group.
#[derive(Debug, Default)]
pub(crate) struct ClassicGroup {
    /// A copy of the same field of its [`Group`].
    pub(crate) id: GroupId,
    /// A copy of the same field of its [`Group`].
    pub(crate) incarnation: Incarnation,
    /// A copy of the same field of its [`Group`].
    pub(crate) partition: i32,
    /// Set by the first member. It is `None` if the group has never had one.
    pub(crate) protocol_type: Option<Arc<str>>,
    _protocol_type_charge: Charge,
    /// Incremented by every completed join phase, including one that leaves the group empty.
    pub(crate) generation: i32,
    /// Ordered, so that every choice among members is deterministic. Invariant: empty in the state Empty.
    pub(crate) members: BTreeMap<MemberId, Member>,
    /// Invariant: exactly the members that have an instance id, keyed by it.
    pub(crate) static_members: HashMap<InstanceId, MemberId>,
    /// The ids that were sent with MEMBER_ID_REQUIRED and have not joined yet. Invariant: disjoint from `members`.
    pub(crate) pending_members: BTreeMap<MemberId, Charge>,
    /// Invariant: one of `members`, and `None` only if there are none.
    pub(crate) leader: Option<MemberId>,
    /// The rebalance state.
    pub(crate) state: State,
    /// When the group entered its state, in wall-clock milliseconds. Old record versions do not have this.
    pub(crate) state_since_wall_ms: Option<i64>,
}

impl ClassicGroup {
    /// Creates the Empty classic state of `group`.
    pub(crate) fn new(group: &Group, state_since_wall_ms: Option<i64>) -> Self {
        Self {
            id: group.id.clone(),
            incarnation: group.incarnation,
            partition: group.partition,
            state_since_wall_ms,
            ..Self::default()
        }
    }

    /// Builds the completion callback of an append: `then` runs when the append completes, on this group and not on a
    /// later group with the same id.
    pub(crate) fn append_callback(&self, then: Continuation) -> PendingAppend {
        PendingAppend { group: self.id.clone(), incarnation: self.incarnation, then }
    }

    /// Enters a state, and records the time for offset expiry.
    pub(crate) fn transition_to(&mut self, state: State, wall_ms: i64) {
        self.state = state;
        self.state_since_wall_ms = Some(wall_ms);
    }

    /// The current generation, or `None` if the group is Empty or in the join phase.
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

    /// Whether the group is in the join phase.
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
            assert!(old.is_none(), "a group.instance.id belongs to at most one member");
        }
        self.pending_members.remove(&id);
        self.leader.get_or_insert_with(|| id.clone());
        self.members.insert(id, member);
    }

    /// Counts the protocol type's memory against the group rather than a member, because the group keeps it after its
    /// last member has left.
    pub(crate) fn charge_protocol_type(&mut self, oversized_names: &OversizedNameBudget) {
        self._protocol_type_charge = oversized_names.charge(self.protocol_type.as_deref().unwrap_or_default());
    }

    /// Removes a member or pending member. If it was the leader, any other member takes over.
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
        // Free the maps. An empty map keeps its capacity, and a group without members stays in memory for days, until
        // its offsets expire.
        if self.members.is_empty() {
            (self.members, self.static_members) = Default::default();
        }
        Some(member)
    }

    /// The member with this instance id, or else this member id: the one whose metadata a JoinGroup would replace.
    pub(crate) fn member_for(&self, id: &MemberId, instance: Option<&InstanceId>) -> Option<&Member> {
        self.members.get(instance.and_then(|instance| self.static_members.get(instance)).unwrap_or(id))
    }

    /// Checks that a request comes from a member. A static member must be the current holder of its instance id
    /// (KIP-345).
    pub(crate) fn check_member(&self, id: &MemberId, instance: Option<&InstanceId>) -> Result<(), ErrorCode> {
        find_member(&self.id, &self.members, &self.static_members, id, instance)
            .map(drop)
            .map_err(|refused| refused.error)
    }

    /// Whether `id` is the leader.
    pub(crate) fn is_leader(&self, id: &MemberId) -> bool {
        self.leader.as_ref() == Some(id)
    }

    /// The number of members that have joined in this join phase.
    pub(crate) fn joined_count(&self) -> usize {
        self.members.values().filter(|m| m.has_joined()).count()
    }

    /// Whether all members have joined. A pending member is about to join, so the join phase waits for it too.
    pub(crate) fn all_joined(&self) -> bool {
        self.pending_members.is_empty() && self.members.values().all(Member::has_joined)
    }

    /// The longest rebalance timeout of its members, in milliseconds.
    pub(crate) fn rebalance_timeout_ms(&self) -> u64 {
        let longest = self.members.values().map(|m| m.rebalance_timeout_ms).max();
        timeout_ms(longest.unwrap_or(0))
    }

    /// Whether a member has the group's protocol type, and a protocol that all members support.
    pub(crate) fn supports_protocols(&self, protocol_type: &str, protocols: &[Protocol]) -> bool {
        if self.is_empty() {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(|p| self.members.values().all(|m| m.supports(&p.name)))
    }

    /// Selects the protocol with the most votes among those that all members support. The leader's preference breaks a
    /// tie, which in Kafka depends on the order of a hash map.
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

    /// Kafka's name for the group's state.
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

    /// Whether any member subscribes to the topic. A subscription that cannot be parsed counts as one to every topic.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        let is_subscribed = |member: &Member| {
            let topics = self.protocol().and_then(|protocol| topics_of(&member.metadata(protocol)));
            topics.is_none_or(|topics| topics.iter().any(|it| it == topic))
        };
        self.has_consumer_protocol_type() && self.members.values().any(is_subscribed)
    }
}
