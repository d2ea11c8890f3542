//! Rebuilds a consumer group from its records.

use super::partitions::{self, PartitionSet};
use super::records::{self, ASSIGNMENT_EPOCH, CURRENT, EPOCH, MEMBER, PATTERN, TARGET};
use super::state::{ConsumerGroup, Owner};
use crate::group::effects::{GroupContext, timeout_ms};
use crate::group::ids::{GroupId, MemberId};
use crate::group::modern::records::ModernRecord;
use crate::group::modern::{MemberState, Replay};
use crate::group::records::versioned;
use crate::group::timers::Timer;
use protocol::messages::consumer_group_records::*;
use protocol::{DecodeError, Uuid};
use std::sync::Arc;

impl Replay for ConsumerGroup {
    fn replay(&mut self, record: ModernRecord<'_>) -> Result<(), DecodeError> {
        let ModernRecord { kind, member: id, mut key, value, .. } = record;
        match kind {
            EPOCH => {
                let value = versioned(value, ConsumerGroupMetadataValue::decode)?.unwrap_or_default();
                (self.epoch, self.metadata_hash) = (value.epoch, value.metadata_hash);
            }
            MEMBER => match versioned(value, ConsumerGroupMemberMetadataValue::decode)? {
                Some(value) => self.put_metadata(&id, records::decode_metadata(&value)?),
                None => _ = self.remove_member(&id),
            },
            ASSIGNMENT_EPOCH => {
                let value = versioned(value, ConsumerGroupTargetAssignmentMetadataValue::decode)?.unwrap_or_default();
                (self.assignment_epoch, self.assigned_wall_ms) = (value.assignment_epoch, value.assignment_timestamp);
            }
            TARGET => match versioned(value, ConsumerGroupTargetAssignmentMemberValue::decode)? {
                Some(value) => _ = self.targets.insert(id, Arc::new(records::decode_target(&value))),
                None => _ = self.targets.remove(&id),
            },
            CURRENT if marks::injected_bug!("broker: forget assignments at startup") => {}
            CURRENT => match versioned(value, ConsumerGroupCurrentMemberAssignmentValue::decode)? {
                Some(value) => self.replay_current(&id, &value),
                None => self.set_assignment(&id, PartitionSet::new(), PartitionSet::new()),
            },
            PATTERN => {
                let text = Arc::<str>::from(&*key.string(false)?);
                match versioned(value, ConsumerGroupRegularExpressionValue::decode)? {
                    Some(value) => _ = self.patterns.insert(text, records::decode_pattern(&value)),
                    None => _ = self.patterns.remove(&text),
                }
            }
            _ => unreachable!("{kind} is not a record of consumer groups"),
        }
        Ok(())
    }

    /// Completes the load: restores the invariants, and restarts the sessions and rebalance timeouts.
    fn finish_replay(&mut self, cx: &mut GroupContext, group: &GroupId) {
        // The log may have only some batches of an update, so drop the targets and regular expressions that belong to
        // no member.
        self.targets.retain(|id, _| self.members.contains_key(id));
        let has = |text: &Arc<str>| self.members.values().any(|member| member.metadata.pattern() == Some(text));
        self.patterns.retain(|text, _| has(text));
        for text in self.members.values().filter_map(|member| member.metadata.pattern()) {
            self.patterns.entry(text.clone()).or_default();
        }
        self.assignment_epoch = self.assignment_epoch.min(self.epoch);

        // Topics may have changed while the group had no coordinator. This value matches no `topics_version`, so the
        // first heartbeat checks the topics again.
        self.checked_topics_version = u64::MAX;
        for (id, member) in &self.members {
            self.restart_session(cx, group, id);
            if member.state == MemberState::UnrevokedPartitions && !member.is_classic() {
                let timer = Timer::Rebalance(group.clone(), id.clone());
                cx.set_timer(timer, timeout_ms(member.metadata.rebalance_timeout_ms));
            }
        }
    }
}

impl ConsumerGroup {
    fn replay_current(&mut self, id: &MemberId, value: &ConsumerGroupCurrentMemberAssignmentValue) {
        let assigned = records::decode_partitions_with_epochs(&value.assigned_partitions, value.member_epoch);
        let revoking = records::decode_partitions_with_epochs(&value.partitions_pending_revocation, value.member_epoch);
        self.set_assignment(id, PartitionSet::new(), PartitionSet::new());
        for &(partition, assignment_epoch) in assigned.iter().chain(&revoking) {
            self.replay_owner(id, partition, assignment_epoch);
        }

        let member = self.members.entry(id.clone()).or_default();
        member.epoch = value.member_epoch;
        member.previous_epoch = value.previous_member_epoch;
        member.state = MemberState::from(value.state);
        member.assigned = partitions::collect(assigned.into_iter().map(|(partition, _)| partition));
        member.revoking = partitions::collect(revoking.into_iter().map(|(partition, _)| partition));
    }

    /// If the log gives a partition to two members, the later record wins. This happens if the append of the record in
    /// which the first member released the partition failed.
    fn replay_owner(&mut self, id: &MemberId, partition: (Uuid, i32), assignment_epoch: i32) {
        let before = self.owners.insert(partition, Owner { member: id.clone(), assignment_epoch });
        let Some(other) = before.filter(|owner| owner.member != *id) else { return };
        if let Some(member) = self.members.get_mut(&other.member) {
            for set in [&mut member.assigned, &mut member.revoking] {
                if let Some(of) = set.get_mut(&partition.0) {
                    of.remove(&partition.1);
                }
                set.retain(|_, of| !of.is_empty());
            }
        }
    }
}
