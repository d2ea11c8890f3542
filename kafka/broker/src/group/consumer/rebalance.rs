//! The three steps of a rebalance, which run on every heartbeat: bump the group epoch if something has changed, compute
//! the target assignment if the group epoch is ahead of the assignment epoch, and reconcile the member with its target.
//! The first two do their work once per change, and not once per heartbeat.

use super::assignor::{Assignor, Spec, SpecMember};
use super::member::ConsumerMember;
use super::partitions::PartitionSet;
use super::reconcile;
use super::records;
use super::state::ConsumerGroup;
use crate::group::effects::timeout_ms;
use crate::group::ids::{InstanceId, MemberId};
use crate::group::modern::{GroupUpdate, MemberState};
use crate::group::timers::Timer;
use protocol::Uuid;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

impl ConsumerGroup {
    /// Runs the three steps, after the member's metadata has been updated. Returns whether its assigned partitions
    /// changed.
    pub(super) fn update_target_and_reconcile(
        &mut self,
        update: &mut GroupUpdate<'_>,
        id: &MemberId,
        subscription_changed: bool,
        owned: Option<&PartitionSet>,
    ) -> bool {
        // The target assignment is stale if the subscriptions or their topics have changed, or if partitions that were
        // left out for lack of memory now fit.
        if self.refresh_topics(update, subscription_changed)
            || subscription_changed
            || self.unassigned_partitions_now_fit(update.cx)
        {
            self.bump_epoch(update);
        }
        self.assign_if_due(update);

        // Only this member is reconciled. Each of the others is reconciled on its own heartbeat, so there is no
        // group-wide barrier.
        self.reconcile(update, id, owned)
    }

    /// Bumps the group epoch, which marks the target assignment as stale.
    pub(super) fn bump_epoch(&mut self, update: &mut GroupUpdate<'_>) {
        self.epoch = self.epoch.saturating_add(1);
        update.records.push(records::group_epoch(update.group, self));
        tracing::debug!(group = %update.group, epoch = self.epoch, "the group epoch was bumped");
    }

    /// Computes the target assignment if the group epoch is ahead of the assignment epoch. Within
    /// `consumer.assignment.interval.ms` of the previous assignment, this function sets a timer instead, so that
    /// several changes share one assignment (KIP-1263).
    pub(super) fn assign_if_due(&mut self, update: &mut GroupUpdate<'_>) {
        if self.epoch == self.assignment_epoch || self.members.is_empty() {
            return;
        }
        let interval_ms = update.cx.group_config_u64(update.group, "consumer.assignment.interval.ms");
        if update.is_assignment_due(self.assigned_wall_ms, interval_ms) {
            self.compute_target_assignment(update);
        }
    }

    fn compute_target_assignment(&mut self, update: &mut GroupUpdate<'_>) {
        // Reserve memory for the subscribed partitions (`memory.rs`). Partitions that do not fit the memory limit are
        // not passed to the assignor.
        self.reserve_memory(update.cx);
        let assignor = self.assignor(update.cx.settings.consumer.default_assignor());
        let targets = assignor.assign(&self.assignment_spec(update));
        assert_eq!(targets.len(), self.members.len(), "the assignor returns one target per member");

        // Write only the targets that changed, which with a sticky assignor are few.
        let ids: Vec<MemberId> = self.members.keys().cloned().collect();
        for (id, target) in ids.into_iter().zip(targets) {
            let is_same = self.targets.get(&id).map_or(target.is_empty(), |before| **before == target);
            if !is_same {
                update.records.push(records::target_assignment(update.group, &id, &target));
                self.targets.insert(id, Arc::new(target));
            }
        }

        // The record with the assignment epoch comes last, so that the log never has the new epoch without its targets.
        self.assignment_epoch = self.epoch;
        self.assigned_wall_ms = update.cx.now.wall_ms;
        update.records.push(records::assignment_epoch(update.group, self));
        tracing::info!(
            group = %update.group, epoch = self.epoch, members = self.members.len(), assignor = assignor.name(), "partitions assigned"
        );
    }

    /// The server-side assignor that most members prefer, or the default if no member names one. The first by name wins
    /// a tie.
    pub(super) fn assignor(&self, default: Assignor) -> Assignor {
        let mut votes: BTreeMap<Arc<str>, usize> = BTreeMap::new();
        for name in self.members.values().filter_map(|member| member.metadata.assignor.clone()) {
            *votes.entry(name).or_default() += 1;
        }
        let most = votes.values().max().copied();
        let winner = votes.iter().find(|(_, count)| Some(**count) == most);
        winner.and_then(|(name, _)| Assignor::named(name)).unwrap_or(default)
    }

    fn assignment_spec(&self, update: &GroupUpdate<'_>) -> Spec {
        let image = &update.cx.image;
        let topics = self.reservation.topics.clone();
        let nothing = Arc::new(PartitionSet::new());
        let of = |((id, member), topics): ((&MemberId, &ConsumerMember), _)| SpecMember {
            name: member.metadata.instance.as_ref().map_or(id.as_str(), InstanceId::as_str).into(),
            is_static: member.metadata.instance.is_some(),
            topics,
            previous_target: self.targets.get(id).unwrap_or(&nothing).clone(),
        };
        Spec { members: self.members.iter().zip(self.topics_by_member(image)).map(of).collect(), topics }
    }

    /// Moves a member towards its target as far as is possible now. Returns whether its assigned partitions changed.
    pub(super) fn reconcile(
        &mut self,
        update: &mut GroupUpdate<'_>,
        id: &MemberId,
        owned: Option<&PartitionSet>,
    ) -> bool {
        let Some(member) = self.members.get(id) else { return false };
        let nothing = PartitionSet::new();
        let mut target = Cow::Borrowed(self.targets.get(id).map_or(&nothing, |target| &**target));

        // While the next target assignment is deferred (KIP-1263), the member's target may still have topics that it no
        // longer subscribes to.
        let is_unsubscribed = |topic: &Uuid| {
            update.cx.image.topic_by_id(*topic).is_some_and(|topic| !self.subscribes(&member.metadata, &topic.name))
        };
        let is_stale = self.epoch > self.assignment_epoch;
        if is_stale && target.keys().any(is_unsubscribed) {
            target.to_mut().retain(|topic, _| !is_unsubscribed(topic));
        }

        // A partition is assigned only once its previous owner has acknowledged the revocation, or has been removed.
        let is_free = |topic, partition| {
            !self.owners.contains_key(&(topic, partition))
                || marks::injected_bug!("broker: assign a partition that another member holds")
        };
        let next = reconcile::next_assignment(member, self.assignment_epoch, &target, owned, is_free);

        // A member that cannot move towards its target yet must still revoke the topics that it no longer subscribes
        // to.
        let may_have_unsubscribed = is_stale || member.state == MemberState::UnrevokedPartitions;
        let next =
            next.or_else(|| may_have_unsubscribed.then(|| reconcile::unsubscribe(member, owned, is_unsubscribed))?);
        let Some(next) = next else { return false };
        if next.state == MemberState::UnreleasedPartitions {
            marks::reached!("broker: a member waited for another to revoke partitions");
        }
        let is_classic = member.is_classic();
        let assignment_changed = next.assigned != member.assigned;
        let rebalance_ms = timeout_ms(member.metadata.rebalance_timeout_ms);
        if let Some(member) = self.members.get_mut(id) {
            // The previous member epoch stays valid in case this response is lost.
            if member.epoch != next.epoch {
                member.previous_epoch = member.epoch;
            }
            member.epoch = next.epoch;
            member.state = next.state;
        }
        self.set_assignment(id, next.assigned, next.revoking);
        self.update_memory_charge(&update.cx.memory);
        update.records.extend(records::current_assignment(update.group, id, self));

        // A member that does not revoke in time blocks the next owner, so it is fenced. Classic members have their
        // deadlines for JoinGroup and SyncGroup instead.
        let timer = Timer::Rebalance(update.group.clone(), id.clone());
        match next.state {
            _ if is_classic => {}
            MemberState::UnrevokedPartitions => update.cx.set_timer(timer, rebalance_ms),
            MemberState::Stable | MemberState::UnreleasedPartitions => update.cx.timers.cancel(timer),
        }
        assignment_changed
    }

    /// Whether the member's target has partitions that other members still own.
    pub(super) fn waits_for_others(&self, id: &MemberId, member: &ConsumerMember) -> bool {
        let target = self.targets.get(id);
        let missing = target.into_iter().flat_map(|target| super::partitions::iter(target));
        missing
            .filter(|(topic, partition)| !super::partitions::contains(&member.assigned, *topic, *partition))
            .any(|partition| self.owners.contains_key(&partition))
    }
}
