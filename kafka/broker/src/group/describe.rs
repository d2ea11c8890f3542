//! ListGroups and DescribeGroups: groups as an administrator sees them.

use super::classic::state::State;
use super::coordinator::GroupCoordinator;
use super::ids::{GroupId, InstanceId, MemberId};
use super::state::{Group, GroupKind};
use crate::metadata::shadow::BASELINE_GROUP;
use protocol::ErrorCode;
use std::sync::Arc;

/// Kafka's name for the type of classic groups, which includes those that only store offsets.
pub(crate) const CLASSIC: &str = "classic";

/// A group as ListGroups shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListedGroup {
    /// The group id.
    pub(crate) group: GroupId,
    /// Empty for a group that has only ever stored offsets.
    pub(crate) protocol_type: Arc<str>,
    /// Kafka's name for the group's state.
    pub(crate) state: &'static str,
    /// Kafka's name for the group's type.
    pub(crate) group_type: &'static str,
}

/// The full description of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DescribedGroup {
    /// Kafka's name for the group's state.
    pub(crate) state: &'static str,
    /// Empty for a group that has only ever stored offsets.
    pub(crate) protocol_type: Arc<str>,
    /// Empty unless Stable.
    pub(crate) protocol: Arc<str>,
    /// Ordered by id.
    pub(crate) members: Vec<DescribedMember>,
}

/// The full description of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DescribedMember {
    /// The member id.
    pub(crate) member: MemberId,
    /// The `group.instance.id` of a static member.
    pub(crate) instance: Option<InstanceId>,
    /// The client id in the header of the member's JoinGroup.
    pub(crate) client_id: Arc<str>,
    /// The client's address, as `/address`.
    pub(crate) client_host: Arc<str>,
    /// Its metadata for the selected protocol. It is empty unless the group is Stable.
    pub(crate) metadata: Arc<[u8]>,
    /// Its last assignment, which it may keep consuming during a rebalance.
    pub(crate) assignment: Arc<[u8]>,
}

/// Why a group is not described.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DescribeError {
    /// No group has that id.
    NotFound,
    /// The group is of the type that the other describe API serves.
    OtherType,
    /// The request failed for this group.
    Failed(ErrorCode),
}

impl DescribeError {
    /// Kafka's error message in the API for groups of `group_type`.
    pub(crate) fn message(self, group: &GroupId, group_type: &str) -> Option<String> {
        match self {
            Self::NotFound => Some(format!("Group {group} not found.")),
            Self::OtherType => Some(format!("Group {group} is not a {group_type} group.")),
            Self::Failed(_) => None,
        }
    }
}

impl GroupCoordinator {
    /// The description of `group`, or the reason why there is none.
    pub(crate) fn description_or_error<T>(
        &self,
        group: &GroupId,
        described: Result<Option<T>, ErrorCode>,
    ) -> Result<T, DescribeError> {
        let absent = if self.groups.contains_key(group) { DescribeError::OtherType } else { DescribeError::NotFound };
        described.map_err(DescribeError::Failed)?.ok_or(absent)
    }

    /// Lists the groups on this shard that match both filters, ignoring case. An empty filter matches all.
    ///
    /// Fails with COORDINATOR_LOAD_IN_PROGRESS while any partition is loading, because the list would be incomplete.
    pub(crate) fn list(&self, states: &[&str], types: &[&str]) -> Result<Vec<ListedGroup>, ErrorCode> {
        self.partitions.values().try_for_each(|load| load.check())?;
        // Kafka lists a streams group's state as `NotReady`, but its ListGroups filter calls that state `not_ready`.
        let states: Vec<&str> =
            states.iter().map(|it| if it.eq_ignore_ascii_case("not_ready") { "NotReady" } else { it }).collect();
        let wants =
            |filter: &[&str], word: &str| filter.is_empty() || filter.iter().any(|f| f.eq_ignore_ascii_case(word));
        let groups = self.groups.values().filter(|g| wants(types, g.type_name()) && wants(&states, g.state_name()));
        Ok(groups.filter(|group| group.id.as_str() != BASELINE_GROUP).map(Group::listed).collect())
    }

    /// Describes a classic group. Returns `Ok(None)` if no classic group has that id.
    pub(crate) fn describe(&self, group: &GroupId) -> Result<Option<DescribedGroup>, ErrorCode> {
        self.check_active(group)?;
        Ok(self.groups.get(group).and_then(Group::described))
    }
}

impl Group {
    fn listed(&self) -> ListedGroup {
        ListedGroup {
            group: self.id.clone(),
            protocol_type: self.protocol_type(),
            state: self.state_name(),
            group_type: self.type_name(),
        }
    }

    fn type_name(&self) -> &'static str {
        self.kind.modern().map_or(CLASSIC, |state| state.type_name())
    }

    /// Returns `None` for a modern group.
    fn described(&self) -> Option<DescribedGroup> {
        let classic = match &self.kind {
            GroupKind::OffsetsOnly => None,
            GroupKind::Classic(classic) => Some(classic),
            GroupKind::Modern(_) => return None,
        };
        let protocol = classic.and_then(|classic| match &classic.state {
            State::Stable(current) => Some(&current.protocol),
            State::Empty | State::PreparingRebalance { .. } | State::CompletingRebalance { .. } => None,
        });
        let members = classic.into_iter().flat_map(|classic| &classic.members).map(|(id, member)| DescribedMember {
            member: id.clone(),
            instance: member.instance.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            metadata: protocol.map_or_else(|| Arc::from([]), |protocol| member.metadata(protocol)),
            assignment: member.assignment.clone(),
        });
        Some(DescribedGroup {
            state: self.state_name(),
            protocol_type: self.protocol_type(),
            protocol: protocol.cloned().unwrap_or_else(|| "".into()),
            members: members.collect(),
        })
    }
}
