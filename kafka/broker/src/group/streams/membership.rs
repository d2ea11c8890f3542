//! Members that leave, and static members that come back.

use super::member::{Current, StreamsMember};
use super::records;
use super::state::StreamsGroup;
use crate::group::effects::Effects;
use crate::group::ids::{GroupId, MemberId};
use crate::group::modern::{JOINS, LEFT_FOR_NOW, Progress, Turn, cancel_timers};
use crate::group::timers::Timer;

impl StreamsGroup {
    /// A member is gone for good, and its tasks are free.
    pub(super) fn remove_member(&mut self, turn: &mut Turn<'_>, id: &MemberId) {
        if self.erase(turn, id).is_none() {
            return;
        }
        self.bump_epoch(turn);

        if self.members.is_empty() {
            self.shutdown_requester = None;
            self.recharge(&turn.fx.memory);

            // No heartbeat is left to compute the empty assignment.
            self.assignment_epoch = self.metadata.epoch;
            self.assigned_wall_ms = 0;
            turn.records.push(records::assignment_epoch(turn.group, self));
        }
    }

    /// A static member shuts down. It keeps its assigned tasks until its session times out.
    pub(super) fn leave_for_now(&mut self, turn: &mut Turn<'_>, id: &MemberId) {
        let assigned = self.members[id].current.assigned.clone();
        let mut away = Current { epoch: LEFT_FOR_NOW, progress: Progress::Stable, assigned, ..Current::default() };
        // Its successor starts again at epoch 0.
        away.active_since = away.actives().map(|task| (task.clone(), JOINS)).collect();

        turn.fx.timers.cancel(Timer::Rebalance(turn.group.clone(), id.clone()));
        turn.records.push(records::current(turn.group, id, &away));
        self.put_current(id, away);
    }

    /// A static member comes back, usually under a new id, and inherits its tasks.
    pub(super) fn replace(&mut self, turn: &mut Turn<'_>, old: &MemberId, new: &MemberId) {
        let Some(StreamsMember { metadata, current, target, .. }) = self.erase(turn, old) else { return };
        self.members.insert(new.clone(), StreamsMember { target, ..StreamsMember::default() });
        self.put_metadata(new, metadata);
        self.put_current(new, Current { epoch: JOINS, previous_epoch: JOINS, ..(*current).clone() });
        turn.records.extend(records::whole_member(turn.group, new, &self.members[new]));
    }

    fn erase(&mut self, turn: &mut Turn<'_>, id: &MemberId) -> Option<StreamsMember> {
        let member = self.take(id)?;
        cancel_timers(turn.fx, turn.group, id);
        turn.records.extend(records::TYPES.member_tombstones(turn.group, id));
        Some(member)
    }
}

pub(super) fn restart_session(fx: &mut Effects, group: &GroupId, id: &MemberId) {
    fx.set_timer(Timer::Session(group.clone(), id.clone()), fx.group_number(group, "streams.session.timeout.ms"));
}
