//! A streams group as StreamsGroupDescribe shows it.

use super::layout::Layout;
use super::member::StreamsMember;
use super::state::StreamsGroup;
use super::topology::Topology;
use crate::group::coordinator::GroupCoordinator;
use crate::group::ids::{GroupId, MemberId};
use crate::group::modern::ModernGroup;
use protocol::ErrorCode;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(crate) struct DescribedStreamsGroup {
    pub(crate) state: &'static str,
    pub(crate) epoch: i32,
    pub(crate) assignment_epoch: i32,
    pub(crate) topology: Option<Arc<Topology>>,
    /// Only if the group is ready.
    pub(crate) layout: Option<Arc<Layout>>,
    /// Sorted by id.
    pub(crate) members: Vec<(MemberId, StreamsMember)>,
}

impl GroupCoordinator {
    /// `Ok(None)` if no streams group has that id.
    pub(crate) fn describe_streams(&self, group: &GroupId) -> Result<Option<DescribedStreamsGroup>, ErrorCode> {
        self.check_group_id_and_active(group)?;
        let state = self.groups.get(group).and_then(|group| group.kind.of::<StreamsGroup>());
        Ok(state.map(|state| DescribedStreamsGroup {
            state: state.state_name(),
            epoch: state.metadata.epoch,
            assignment_epoch: state.assignment_epoch,
            topology: state.topology.clone(),
            layout: state.layout.clone().filter(|layout| layout.is_ready()),
            members: state.members.iter().map(|(id, member)| (id.clone(), member.clone())).collect(),
        }))
    }
}
