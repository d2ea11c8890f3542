//! LeaveGroup: a member leaves, or an administrator removes static members by their instance ids (KIP-345).
//!
//! Unlike in Kafka, if the group becomes empty, the response does not wait for the group's metadata record. Should that
//! record be lost, the member reappears after a restart and then times out.

use super::state::ClassicGroup;
use crate::Now;
use crate::group::coordinator::GroupCoordinator;
use crate::group::effects::GroupContext;
use crate::group::ids::{GroupId, InstanceId, MemberId};
use crate::group::timers::Timer;
use protocol::ErrorCode;

/// One member to be removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberIdentity {
    /// Empty if the request names only the instance id.
    pub(crate) member: MemberId,
    /// The `group.instance.id` of a static member.
    pub(crate) instance: Option<InstanceId>,
}

impl GroupCoordinator {
    /// Handles LeaveGroup. Returns the result of each member in order, or an error for the whole request.
    pub(crate) fn leave(
        &mut self,
        now: Now,
        group: &GroupId,
        leaving: &[MemberIdentity],
    ) -> Result<Vec<Result<(), ErrorCode>>, ErrorCode> {
        self.cx.now = now;
        self.check_group_id_and_active(group)?;
        self.holds.mark_changed(group);
        let Some(group) = self.groups.get_mut(group) else {
            return Ok(vec![Err(ErrorCode::UnknownMemberId); leaving.len()]);
        };
        Ok(match group.classic_mut() {
            Some(classic) => classic.leave(&mut self.cx, leaving),
            None => group.classic_leave(&mut self.cx, leaving),
        })
    }
}

impl ClassicGroup {
    fn leave(&mut self, cx: &mut GroupContext, leaving: &[MemberIdentity]) -> Vec<Result<(), ErrorCode>> {
        let outcomes: Vec<_> = leaving.iter().map(|leaving| self.leave_member(cx, leaving)).collect();

        // One rebalance covers all the members that have left. An Empty group can only have lost pending members, and
        // stays Empty.
        if outcomes.iter().any(Result::is_ok) && !self.is_empty() {
            self.prepare_or_complete_rebalance(cx, "a member left");
        }
        outcomes
    }

    /// Removes a static member by its instance id alone, a pending member, or a current member.
    fn leave_member(&mut self, cx: &mut GroupContext, leaving: &MemberIdentity) -> Result<(), ErrorCode> {
        if leaving.member.as_str().is_empty() {
            let known = leaving.instance.as_ref().and_then(|i| self.static_members.get(i));
            let id = known.cloned().ok_or(ErrorCode::UnknownMemberId)?;
            self.evict_member(cx, &id);
        } else if self.pending_members.remove(&leaving.member).is_some() {
            cx.timers.cancel(Timer::Session(self.id.clone(), leaving.member.clone()));
        } else {
            self.check_member(&leaving.member, leaving.instance.as_ref())?;
            self.evict_member(cx, &leaving.member);
        }
        Ok(())
    }
}
