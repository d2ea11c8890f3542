//! A consumer group as ConsumerGroupDescribe shows it.

use super::partitions::PartitionSet;
use crate::group::coordinator::GroupCoordinator;
use crate::group::ids::GroupId;
use crate::group::modern::ModernGroup;
use crate::group::state::Group;
use protocol::ErrorCode;
use std::sync::Arc;

use super::member::ConsumerMember;
use crate::group::ids::MemberId;

/// Kafka's name for the group type.
pub(crate) const TYPE: &str = "consumer";

/// The full description of a group.
#[derive(Clone, Debug)]
pub(crate) struct DescribedConsumerGroup {
    /// Kafka's name for the group's state.
    pub(crate) state: &'static str,
    /// The group epoch.
    pub(crate) epoch: i32,
    /// The epoch of the target assignment.
    pub(crate) assignment_epoch: i32,
    /// The name of the assignor that would be used now.
    pub(crate) assignor: &'static str,
    /// Sorted by member id, each with its target assignment.
    pub(crate) members: Vec<(MemberId, ConsumerMember, Arc<PartitionSet>)>,
}

impl GroupCoordinator {
    /// Describes a consumer group. Returns `Ok(None)` if no consumer group has that id.
    pub(crate) fn describe_consumer(&self, group: &GroupId) -> Result<Option<DescribedConsumerGroup>, ErrorCode> {
        self.check_active(group)?;
        let default = self.cx.settings.consumer.default_assignor();
        let state = self.groups.get(group).and_then(Group::consumer);
        let nothing = Arc::new(PartitionSet::new());
        Ok(state.map(|state| DescribedConsumerGroup {
            state: state.state_name(),
            epoch: state.epoch,
            assignment_epoch: state.assignment_epoch,
            assignor: state.assignor(default).name(),
            members: state
                .members
                .iter()
                .map(|(id, member)| (id.clone(), member.clone(), state.targets.get(id).unwrap_or(&nothing).clone()))
                .collect(),
        }))
    }
}
