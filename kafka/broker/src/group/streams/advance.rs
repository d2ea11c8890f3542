//! The three steps of a heartbeat: bump the group epoch, compute the target assignment, and reconcile the member.

use super::reconcile::Promotion;
use super::state::StreamsGroup;
use super::status::{Status, StatusCode};
use super::sticky::{self, Candidate};
use super::tasks::{Role, Task, Tasks};
use super::{reconcile, records};
use crate::group::effects::{GroupContext, timeout_ms};
use crate::group::ids::{GroupId, MemberId};
use crate::group::modern::{GroupUpdate, MemberState};
use crate::group::timers::Timer;
use std::sync::Arc;

impl StreamsGroup {
    pub(super) fn bump_epoch(&mut self, update: &mut GroupUpdate<'_>) {
        self.metadata.epoch = self.metadata.epoch.saturating_add(1);
        update.records.push(records::group_metadata(update.group, &self.metadata));
    }

    /// Computes the targets if they are stale. If that has to wait, sets a timer and returns the reason.
    pub(super) fn update_targets(&mut self, update: &mut GroupUpdate<'_>) -> Option<Status> {
        if self.assignment_epoch == self.metadata.epoch || self.members.is_empty() {
            return None;
        }

        let delayed = |cause| {
            Some(StatusCode::AssignmentDelayed.with(format!("Assignment delayed due to the configured {cause}.")))
        };
        if update.cx.now.mono_ms < self.delayed_until_ms {
            update.cx.timers.set(Timer::Assign(update.group.clone()), self.delayed_until_ms);
            return delayed("initial rebalance delay");
        }
        let interval_ms = update.cx.group_config_u64(update.group, "streams.assignment.interval.ms");
        if !update.is_assignment_due(self.assigned_wall_ms, interval_ms) {
            return delayed("assignment interval");
        }

        self.assign(update);
        None
    }

    fn assign(&mut self, update: &mut GroupUpdate<'_>) {
        let tasks = self.tasks();
        let candidates = self.members.values().map(|member| Candidate {
            process: &member.metadata.process,
            before: &member.target,
            offsets: &member.offsets,
        });
        let targets = sticky::assign(&candidates.collect::<Vec<_>>(), &tasks);
        assert_eq!(targets.len(), self.members.len(), "the assignor returns one target per member");

        for ((id, member), target) in self.members.iter_mut().zip(targets) {
            if *member.target != target {
                update.records.push(records::target_assignment(update.group, id, &target));
                member.target = Arc::new(target);
            }
        }

        self.assignment_epoch = self.metadata.epoch;
        self.assigned_wall_ms = update.cx.now.wall_ms;
        update.records.push(records::assignment_epoch(update.group, self));
        tracing::info!(
            group = %update.group, epoch = self.assignment_epoch, members = self.members.len(), tasks = tasks.len(), "tasks assigned"
        );
    }

    /// All tasks in order, each with its number of standbys. A group that is not ready has none.
    fn tasks(&self) -> Vec<(Task, usize)> {
        let Some((topology, layout)) = self.ready() else { return Vec::new() };
        let mut tasks = Vec::with_capacity(layout.task_count());
        for (id, &index) in &topology.by_id {
            let is_stateless = topology.subtopologies[index].changelogs.is_empty();
            let standbys = if is_stateless { 0 } else { self.metadata.config.standbys };
            tasks.extend(
                (0..layout.task_counts[index]).map(|partition| (Task { subtopology: id.clone(), partition }, standbys)),
            );
        }
        tasks
    }

    /// Moves a member towards its target as far as possible. Returns whether its assigned tasks changed.
    pub(super) fn reconcile(
        &mut self,
        update: &mut GroupUpdate<'_>,
        id: &MemberId,
        owned: Option<&Tasks>,
        promotion: Promotion,
    ) -> bool {
        let member = &self.members[id];
        // A task is active once in the group, and a process can lock its state directory only once.
        let is_free = |task: &Task, wanted| {
            !self.other_holders(task, id).any(|(holder, role)| {
                (*role == Role::Active && wanted == Role::Active)
                    || self.members[holder].metadata.process == member.metadata.process
            })
        };
        let Some(next) =
            reconcile::next(&member.current, self.assignment_epoch, &member.target, owned, promotion, is_free)
        else {
            return false;
        };

        let has_changed = next.assigned != member.current.assigned;
        update.records.push(records::current_assignment(update.group, id, &next));
        self.put_current(id, next);
        self.watch_revocation(update.cx, update.group, id);
        has_changed
    }

    /// Starts the rebalance timeout of a member that must revoke tasks, and cancels that of any other.
    pub(super) fn watch_revocation(&self, cx: &mut GroupContext, group: &GroupId, id: &MemberId) {
        let (member, timer) = (&self.members[id], Timer::Rebalance(group.clone(), id.clone()));
        match member.current.state {
            MemberState::UnrevokedPartitions => cx.set_timer(timer, timeout_ms(member.metadata.rebalance_timeout_ms)),
            MemberState::Stable | MemberState::UnreleasedPartitions => cx.timers.cancel(timer),
        }
    }
}
