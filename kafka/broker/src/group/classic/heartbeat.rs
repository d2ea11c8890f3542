//! Heartbeat: keeps a member's session alive. Its response is how the member learns of a rebalance.

use super::state::ClassicGroup;
use crate::Now;
use crate::group::coordinator::GroupCoordinator;
use crate::group::ids::{GroupId, InstanceId, MemberId};
use crate::group::state::GroupKind;
use protocol::ErrorCode;

/// A Heartbeat request.
#[derive(Clone, Debug)]
pub(crate) struct HeartbeatRequest {
    /// The group id.
    pub(crate) group: GroupId,
    /// The generation of the member's last JoinGroup response.
    pub(crate) generation: i32,
    /// The member id.
    pub(crate) member: MemberId,
    /// The `group.instance.id` of a static member.
    pub(crate) instance: Option<InstanceId>,
}

impl GroupCoordinator {
    /// Handles Heartbeat.
    pub(crate) fn heartbeat(&mut self, now: Now, request: &HeartbeatRequest) -> Result<(), ErrorCode> {
        self.cx.now = now;
        let outcome = self.check_heartbeat(request);

        // REBALANCE_IN_PROGRESS goes to a valid member, which must not time out while it prepares to rejoin.
        if matches!(outcome, Ok(()) | Err(ErrorCode::RebalanceInProgress))
            && let Some(group) = self.groups.get(&request.group)
        {
            if let Some(classic) = group.classic() {
                classic.restart_session(&mut self.cx, &request.member);
            } else if let Some(state) = group.consumer() {
                state.restart_session(&mut self.cx, &group.id, &request.member);
            }
        }
        outcome
    }

    /// The result of a heartbeat in the group's current state. It does not restart the session.
    pub(in crate::group) fn check_heartbeat(&mut self, request: &HeartbeatRequest) -> Result<(), ErrorCode> {
        match self.check_group_id_and_active(&request.group) {
            // While the coordinator is loading, heartbeats succeed, as in Kafka. The member cannot be validated yet,
            // and an error would only cause a needless rebalance.
            Err(ErrorCode::CoordinatorLoadInProgress) => return Ok(()),
            other => other?,
        }
        let group = self.groups.get_mut(&request.group).ok_or(ErrorCode::UnknownMemberId)?;
        match &group.kind {
            GroupKind::OffsetsOnly => Err(ErrorCode::UnknownMemberId),
            GroupKind::Classic(classic) => classic.check_heartbeat(request),
            GroupKind::Modern(_) => group.check_classic_heartbeat(&mut self.cx, request),
        }
    }
}

impl ClassicGroup {
    fn check_heartbeat(&self, request: &HeartbeatRequest) -> Result<(), ErrorCode> {
        self.check_member(&request.member, request.instance.as_ref())?;
        if request.generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }

        // Only in PreparingRebalance must the member rejoin. In CompletingRebalance it already has the new generation.
        if self.is_preparing() { Err(ErrorCode::RebalanceInProgress) } else { Ok(()) }
    }
}
