//! A member's next step towards its target, as a pure function: it revokes first, and then gets what others have
//! released.
//!
//! As in Kafka 4.4, a task that only changes its role stays with the member throughout, so the client keeps its state
//! stores open. The exception is in [`Promotion`].

use super::member::Current;
use super::tasks::{Role, Task, Tasks};
use crate::group::modern::MemberState;

/// How a member's standby task becomes active. Each client gets the behavior of the Kafka release that it belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Promotion {
    /// Kafka 4.3: the member revokes the standby, and gets the active task with the heartbeat after the one that
    /// reports that.
    AfterRevocation,
    /// Kafka 4.4: the standby keeps replicating until its promotion is granted.
    InPlace,
}

impl Promotion {
    pub(super) fn of(heartbeat_version: i16) -> Self {
        if heartbeat_version == 0 { Promotion::AfterRevocation } else { Promotion::InPlace }
    }
}

/// The member's next assignment, or `None` if it stays. `owned` is what the member reports, if anything. `is_free` says
/// whether the other members leave room for a task in a role.
pub(super) fn next(
    current: &Current,
    target_epoch: i32,
    target: &Tasks,
    owned: Option<&Tasks>,
    promotion: Promotion,
    is_free: impl Fn(&Task, Role) -> bool,
) -> Option<Current> {
    let revocation_epoch = match current.state {
        MemberState::Stable if current.epoch == target_epoch => return None,
        MemberState::UnrevokedPartitions if is_revoking(current, owned) => return None,
        // A completed revocation is a step of its own, even if another follows.
        MemberState::UnrevokedPartitions => current.epoch.saturating_add(1),
        MemberState::Stable | MemberState::UnreleasedPartitions => current.epoch,
    };

    let mut next = Current { epoch: revocation_epoch, state: MemberState::UnrevokedPartitions, ..Current::default() };
    for (task, &role) in &current.assigned {
        let kept = match target.get(task).copied() {
            Some(Role::Active) if role != Role::Active => (promotion == Promotion::InPlace).then_some(role),
            wanted => wanted,
        };
        next.assigned.extend(kept.map(|kept| (task.clone(), kept)));
        if kept.is_none_or(|kept| role == Role::Active && kept != role) {
            next.revoking.insert(task.clone(), role);
        }
    }

    if !is_revoking(&next, owned) {
        next = Current { epoch: target_epoch, assigned: next.assigned, ..Current::default() };
        for (task, &role) in target {
            let must_wait =
                promotion == Promotion::AfterRevocation && current.revoking.get(task) == Some(&Role::Standby);
            if next.assigned.get(task) == Some(&role) || (!must_wait && is_free(task, role)) {
                next.assigned.insert(task.clone(), role);
            } else {
                next.state = MemberState::UnreleasedPartitions;
            }
        }
    }

    let since = |task: &Task| current.active_since.get(task).copied().unwrap_or(target_epoch);
    next.active_since = next.actives().map(|task| (task.clone(), since(task))).collect();
    next.previous_epoch = if next.epoch == current.epoch { current.previous_epoch } else { current.epoch };
    (next != *current).then_some(next)
}

/// Whether the member may still run a task that it must revoke: it does unless it reports otherwise.
fn is_revoking(current: &Current, owned: Option<&Tasks>) -> bool {
    let runs =
        |task| owned.is_none_or(|owned| owned.get(task).is_some_and(|role| current.assigned.get(task) != Some(role)));
    current.revoking.keys().any(runs)
}
