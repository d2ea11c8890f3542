//! Members that leave, and static members that come back.

use super::member::{Current, StreamsMember};
use super::records;
use super::state::StreamsGroup;
use crate::group::effects::GroupContext;
use crate::group::ids::{GroupId, MemberId};
use crate::group::modern::{GroupUpdate, JOIN_EPOCH, MemberState, STATIC_LEAVE_EPOCH, cancel_timers};
use crate::group::timers::Timer;

impl StreamsGroup {
    /// Removes a member permanently, which releases its tasks.
    pub(super) fn remove_member(&mut self, update: &mut GroupUpdate<'_>, id: &MemberId) {
        if self.erase(update, id).is_none() {
            return;
        }
        self.bump_epoch(update);

        if self.members.is_empty() {
            self.shutdown_requester = None;
            self.update_memory_charge(&update.cx.memory);

            // No heartbeat is left to compute the empty assignment.
            self.assignment_epoch = self.metadata.epoch;
            self.assigned_wall_ms = 0;
            update.records.push(records::assignment_epoch(update.group, self));
        }
    }

    /// A static member shuts down. It keeps its assigned tasks until its session times out.
    pub(super) fn leave_static(&mut self, update: &mut GroupUpdate<'_>, id: &MemberId) {
        let assigned = self.members[id].current.assigned.clone();
        let mut away =
            Current { epoch: STATIC_LEAVE_EPOCH, state: MemberState::Stable, assigned, ..Current::default() };
        // Its successor starts again at epoch 0.
        away.active_since = away.actives().map(|task| (task.clone(), JOIN_EPOCH)).collect();

        update.cx.timers.cancel(Timer::Rebalance(update.group.clone(), id.clone()));
        update.records.push(records::current_assignment(update.group, id, &away));
        self.put_current(id, away);
    }

    /// A static member comes back, usually under a new id, and inherits its tasks.
    pub(super) fn replace(&mut self, update: &mut GroupUpdate<'_>, old: &MemberId, new: &MemberId) {
        let Some(StreamsMember { metadata, current, target, .. }) = self.erase(update, old) else { return };
        self.members.insert(new.clone(), StreamsMember { target, ..StreamsMember::default() });
        self.put_metadata(new, metadata);
        self.put_current(new, Current { epoch: JOIN_EPOCH, previous_epoch: JOIN_EPOCH, ..(*current).clone() });
        update.records.extend(records::whole_member(update.group, new, &self.members[new]));
    }

    fn erase(&mut self, update: &mut GroupUpdate<'_>, id: &MemberId) -> Option<StreamsMember> {
        let member = self.take_member(id)?;
        cancel_timers(update.cx, update.group, id);
        update.records.extend(records::TYPES.member_tombstones(update.group, id));
        Some(member)
    }
}

pub(super) fn restart_session(cx: &mut GroupContext, group: &GroupId, id: &MemberId) {
    cx.set_timer(Timer::Session(group.clone(), id.clone()), cx.group_config_u64(group, "streams.session.timeout.ms"));
}
