//! Heartbeat: a sign of life, answered with whether the member must join again.

use super::state::ClassicGroup;
use crate::Now;
use crate::group::coordinator::Coordinator;
use crate::group::ids::{GroupId, InstanceId, MemberId};
use crate::group::state::GroupKind;
use protocol::ErrorCode;

/// A Heartbeat request.
#[derive(Clone, Debug)]
pub(crate) struct HeartbeatRequest {
    /// Which group.
    pub(crate) group: GroupId,
    /// The member's generation.
    pub(crate) generation: i32,
    /// Who.
    pub(crate) member: MemberId,
    /// Of a static member.
    pub(crate) instance: Option<InstanceId>,
}

impl Coordinator {
    /// Handles Heartbeat.
    pub(crate) fn heartbeat(&mut self, now: Now, request: &HeartbeatRequest) -> Result<(), ErrorCode> {
        self.fx.now = now;
        let outcome = self.check_heartbeat(request);
        if matches!(outcome, Ok(()) | Err(ErrorCode::RebalanceInProgress))
            && let Some(group) = self.groups.get(&request.group)
        {
            if let Some(classic) = group.classic() {
                classic.restart_session(&mut self.fx, &request.member);
            } else if let Some(state) = group.consumer() {
                state.restart_session(&mut self.fx, &group.id, &request.member);
            }
        }
        outcome
    }

    /// What a member is to be told now.
    pub(in crate::group) fn check_heartbeat(&mut self, request: &HeartbeatRequest) -> Result<(), ErrorCode> {
        match self.check_named_and_active(&request.group) {
            // Nothing is known about the member yet, and sending it away would only cause a rebalance.
            Err(ErrorCode::CoordinatorLoadInProgress) => return Ok(()),
            other => other?,
        }
        let group = self.groups.get_mut(&request.group).ok_or(ErrorCode::UnknownMemberId)?;
        match &group.kind {
            GroupKind::OffsetsOnly => Err(ErrorCode::UnknownMemberId),
            GroupKind::Classic(classic) => classic.check_heartbeat(request),
            GroupKind::Modern(_) => group.check_classic_heartbeat(&mut self.fx, request),
        }
    }
}

impl ClassicGroup {
    fn check_heartbeat(&self, request: &HeartbeatRequest) -> Result<(), ErrorCode> {
        self.check_member(&request.member, request.instance.as_ref())?;
        if request.generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        if self.is_preparing() { Err(ErrorCode::RebalanceInProgress) } else { Ok(()) }
    }
}
