//! Online migration between the protocols (`group.consumer.migration.policy`). A classic group of consumers is upgraded
//! when a member of the consumer protocol joins, and downgraded when the last such member leaves. An empty group simply
//! takes the protocol of its next member.
//!
//! There are two differences from Kafka. First, librdkafka's sticky assignors send user data with their assignments.
//! Such groups are upgraded here, whereas Kafka 4.3.1 refuses. Second, a static classic member that replaces the last
//! member of the consumer protocol causes a rebalance, which Kafka skips. Only the leader of a classic group watches
//! for new partitions, and without a rebalance no member knows that it is the leader.

use super::member::{Classic, ConsumerMember, MemberMetadata, sorted_names};
use super::partitions::{self, PartitionSet};
use super::records;
use super::state::ConsumerGroup;
use crate::group::classic::member::Member;
use crate::group::classic::state::{ClassicGroup, Generation, State};
use crate::group::coordinator::GroupCoordinator;
use crate::group::effects::{GroupContext, Reply};
use crate::group::ids::GroupId;
use crate::group::limits::ASSIGNED_PARTITION_BYTES;
use crate::group::modern::{DeferredReply, GroupError, MemberState, ModernGroup, cancel_timers};
use crate::group::records::{GroupRecord, group_metadata};
use crate::group::state::{CONSUMER, Group, GroupKind};
use crate::group::timers::Timer;
use crate::metadata::MetadataImage;
use protocol::messages::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicPartition as NamedPartitions,
};
use protocol::{DecodeError, ErrorCode, Reader, Writer};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The newest known version of the embedded consumer protocol. Later versions only add fields at the end.
const EMBEDDED_VERSION_MAX: i16 = 3;

/// The client-side assignors whose user data an upgrade can safely drop.
const CLIENT_ASSIGNORS: [&str; 4] = ["range", "roundrobin", "sticky", "cooperative-sticky"];

/// A classic member, as a consumer group sees it.
struct UpgradedMember {
    metadata: MemberMetadata,
    /// Its last assignment, or `reported` if it has none.
    assigned: PartitionSet,
    /// What it owned when it last joined.
    reported: PartitionSet,
}

impl GroupCoordinator {
    /// Replaces a classic group that has members by the result of [`ClassicGroup::to_consumer_group`].
    /// Returns the records to append.
    pub(super) fn upgrade_classic_group(&mut self, id: &GroupId, mut state: ConsumerGroup) -> Vec<GroupRecord> {
        tracing::info!(group = %id, members = state.members.len(), "the group changes to the consumer protocol");
        state.charge_all_to(&self.cx.memory);
        let group_records = records::all_records(id, &state);
        let mut records = self.create_or_replace_group(id, Box::new(state));
        records.extend(group_records);

        // Tearing down the classic group has cancelled its members' session timers, so start them again.
        if let Some(state) = self.groups.get(id).and_then(Group::consumer) {
            state.members.keys().for_each(|member| state.restart_session(&mut self.cx, id, member));
        }
        records
    }
}

impl ClassicGroup {
    /// Builds the equivalent consumer group, without changing this one.
    pub(super) fn to_consumer_group(&self, cx: &mut GroupContext) -> Result<ConsumerGroup, GroupError> {
        let settings = &cx.settings.consumer;
        if !settings.migration.upgrades {
            return Err(self.cannot_upgrade("online upgrade is disabled"));
        } else if !self.has_consumer_protocol_type() {
            return Err(self.cannot_upgrade("the group does not use the consumer embedded protocol"));
        } else if self.members.len() > settings.members_max {
            return Err(self.cannot_upgrade("the group size exceeds the consumer group maximum size"));
        }

        // The classic generation becomes the group epoch, the assignment epoch and every member epoch, so the members'
        // next requests are still valid.
        let epoch = self.generation.max(0);
        let mut state = ConsumerGroup { epoch, assignment_epoch: epoch, ..ConsumerGroup::default() };
        let mut reports = Vec::new();
        for (id, member) in &self.members {
            let UpgradedMember { metadata, assigned, reported } = self.upgraded_member(member, &cx.image)?;
            let assigned = self.unowned(cx, &state, &assigned)?;
            state.put_metadata(id, metadata);
            if let Some(member) = state.members.get_mut(id) {
                member.epoch = epoch;
                member.previous_epoch = epoch;
            }
            state.targets.insert(id.clone(), Arc::new(assigned.clone()));
            state.set_assignment(id, assigned, PartitionSet::new());
            reports.push((id, reported));
        }

        // A partition that a cooperative rebalance is moving is in no assignment, but its last owner may still consume it.
        for (id, reported) in reports {
            let revoking = self.unowned(cx, &state, &reported)?;
            if let Some(member) = state.members.get_mut(id).filter(|_| !revoking.is_empty()) {
                member.state = MemberState::UnrevokedPartitions;
                let assigned = member.assigned.clone();
                state.set_assignment(id, assigned, revoking);
            }
        }
        Ok(state)
    }

    /// Those of `claimed` that have no owner in `state`. The claims come from clients and may overlap, so the first one counts.
    fn unowned(
        &self,
        cx: &mut GroupContext,
        state: &ConsumerGroup,
        claimed: &PartitionSet,
    ) -> Result<PartitionSet, GroupError> {
        let unowned = partitions::collect(partitions::iter(claimed).filter(|it| !state.owners.contains_key(it)));
        let count = state.owners.len() + partitions::iter(&unowned).count();
        let fits = cx.memory.pool.fits_with_reserve(count * ASSIGNED_PARTITION_BYTES);
        if fits { Ok(unowned) } else { Err(cx.out_of_member_memory(&self.id)) }
    }

    fn cannot_upgrade(&self, reason: &str) -> GroupError {
        let message = format!("Cannot upgrade classic group {} to consumer group because {reason}.", self.id);
        GroupError::new(ErrorCode::GroupIdNotFound, message)
    }

    fn upgraded_member(&self, member: &Member, image: &MetadataImage) -> Result<UpgradedMember, GroupError> {
        let malformed = |_| self.cannot_upgrade("the embedded consumer protocol is malformed");

        // A consumer group uses a member's first protocol. The member's SyncGroup names the selected one.
        let mut protocols = member.protocols.clone();
        protocols.sort_by_key(|p| Some(&p.name) != self.protocol());
        let protocol = protocols.first();
        let subscription = subscription(protocol.map_or(&[][..], |p| &p.metadata)).map_err(malformed)?;
        let reported = ids_of(&subscription.owned_partitions, image);
        let mut assigned = reported.clone();
        if !member.assignment.is_empty() {
            let assignment = assignment(&member.assignment).map_err(malformed)?;
            let is_known = protocol.is_some_and(|p| CLIENT_ASSIGNORS.contains(&&*p.name));
            if !is_known && assignment.user_data.as_ref().is_some_and(|data| !data.is_empty()) {
                return Err(self.cannot_upgrade(
"an unsupported custom assignor is in use. Please refer to the documentation or switch to a default \
                     assignor before re-attempting the upgrade"));
            }
            assigned = ids_of(&assignment.assigned_partitions, image);
        }
        let metadata = MemberMetadata {
            instance: member.instance.clone(),
            rack: subscription.rack_id.as_deref().map(Arc::from),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            subscribed_topic_names: sorted_names(subscription.topics.iter().map(|name| &**name)),
            regex: None,
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            assignor: None,
            classic: Some(Classic {
                session_timeout_ms: member.session_timeout_ms,
                protocols: protocols.clone().into(),
            }),
        };
        Ok(UpgradedMember { metadata, assigned, reported })
    }
}

impl Group {
    /// Stores the records of a member's departure. If only classic members remain and the policy allows it, the group
    /// is downgraded.
    pub(crate) fn store_and_maybe_downgrade(
        &mut self,
        cx: &mut GroupContext,
        mut records: Vec<GroupRecord>,
        mut deferred: Option<DeferredReply>,
    ) {
        let members_max = cx.settings.members_max;
        let should_downgrade = cx.settings.consumer.migration.downgrades
            && self.consumer().is_some_and(|state| state.is_all_classic() && state.members.len() <= members_max);
        if !should_downgrade {
            return self.store(cx, records, deferred);
        }
        records.extend(self.downgrade_to_classic(cx));
        // The SyncGroup that follows this JoinGroup is validated against the classic group.
        if let (Some(DeferredReply { reply: Reply::Join(joined), .. }), Some(classic)) = (&mut deferred, self.classic())
        {
            joined.generation = classic.generation;
            joined.protocol = classic.protocol().cloned();
        }
        self.store(cx, records, deferred);

        // A rebalance makes one member the leader, which then assigns the partitions and watches for new ones.
        if let Some(classic) = self.classic_mut() {
            classic.prepare_rebalance(cx, "the last member that uses the consumer protocol has left");
        }
    }

    /// Converts to a classic group with the current members. Returns the records to append.
    fn downgrade_to_classic(&mut self, cx: &mut GroupContext) -> Vec<GroupRecord> {
        let Some(state) = self.kind.take::<ConsumerGroup>() else { return Vec::new() };
        debug_assert!(state.is_all_classic(), "a downgrade keeps every member");
        tracing::info!(group = %self.id, members = state.members.len(), "the group changes to the classic protocol");
        let mut records = records::group_tombstones(&self.id, &state);
        cx.timers.cancel(Timer::Assign(self.id.clone()));
        let mut classic = ClassicGroup::new(self, None);

        // The generation continues from the group epoch, so that it does not go backwards.
        classic.generation = state.epoch;
        for (id, member) in &state.members {
            cancel_timers(cx, &self.id, id);
            if let Some(classic_metadata) = &member.metadata.classic {
                let mut member = classic_member(member, classic_metadata, &cx.image);
                member.charge_to(id, &cx.memory);
                classic.add(id.clone(), member, &CONSUMER.into());
            }
        }
        let protocol = classic.select_protocol().unwrap_or_else(|| "".into());
        classic.transition_to(State::Stable(Generation { protocol, pending_sync: BTreeSet::new() }), cx.now.wall_ms);
        classic.members.keys().for_each(|id| classic.restart_session(cx, id));
        records.push(group_metadata(&classic, &classic.assignments()));
        self.kind = GroupKind::Classic(Box::new(classic));
        records
    }

    /// An empty consumer or streams group becomes a classic group when a classic member joins.
    pub(super) fn become_classic(&mut self, cx: &mut GroupContext) {
        let generation = self.consumer().map_or(0, |state| state.epoch);
        let GroupKind::Modern(state) = &mut self.kind else { return };
        if !state.is_empty() || state.offset_rules().is_none() {
            return;
        }

        let mut records = state.all_tombstones(&self.id);
        cx.timers.cancel(Timer::Assign(self.id.clone()));
        let mut classic = ClassicGroup::new(self, Some(cx.now.wall_ms));
        classic.protocol_type = Some(CONSUMER.into());
        classic.generation = generation;
        records.push(group_metadata(&classic, &Default::default()));
        self.kind = GroupKind::Classic(Box::new(classic));
        self.store(cx, records, None);
    }
}

fn classic_member(member: &ConsumerMember, classic: &Classic, image: &MetadataImage) -> Member {
    Member {
        instance: member.metadata.instance.clone(),
        client_id: member.metadata.client_id.clone(),
        client_host: member.metadata.client_host.clone(),
        rebalance_timeout_ms: member.metadata.rebalance_timeout_ms,
        session_timeout_ms: classic.session_timeout_ms,
        protocols: classic.protocols.to_vec(),
        assignment: assignment_bytes(member, classic, image),
        ..Member::default()
    }
}

/// Encodes a classic member's assignment, in the version of its subscription.
pub(super) fn assignment_bytes(member: &ConsumerMember, classic: &Classic, image: &MetadataImage) -> Arc<[u8]> {
    let version =
        classic.protocols.first().and_then(|p| p.metadata.first_chunk::<2>()).map_or(0, |v| i16::from_be_bytes(*v));
    let named = member.assigned.iter().filter_map(|(topic, set)| {
        Some(NamedPartitions {
            topic: (*image.topic_by_id(*topic)?.name).into(),
            partitions: set.iter().copied().collect(),
        })
    });
    let value = ConsumerProtocolAssignment { assigned_partitions: named.collect(), user_data: None };
    let version = version.clamp(0, EMBEDDED_VERSION_MAX);
    crate::group::records::prefixed(version, |w: &mut Writer| value.encode(w, version)).into()
}

/// Decodes a consumer's subscription from its protocol metadata.
pub(super) fn subscription(bytes: &[u8]) -> Result<ConsumerProtocolSubscription<'_>, DecodeError> {
    let mut r = Reader::new(bytes);
    let version = r.i16()?.clamp(0, EMBEDDED_VERSION_MAX);
    ConsumerProtocolSubscription::decode(&mut r, version)
}

fn assignment(bytes: &[u8]) -> Result<ConsumerProtocolAssignment<'_>, DecodeError> {
    let mut r = Reader::new(bytes);
    let version = r.i16()?.clamp(0, EMBEDDED_VERSION_MAX);
    ConsumerProtocolAssignment::decode(&mut r, version)
}

/// Converts topic names to ids, and skips topics that do not exist.
pub(super) fn ids_of(named: &[NamedPartitions<'_>], image: &MetadataImage) -> PartitionSet {
    let known = named.iter().filter_map(|it| Some((image.topic(&it.topic)?.id, &it.partitions)));
    partitions::collect(known.flat_map(|(topic, indexes)| indexes.iter().map(move |&index| (topic, index))))
}
