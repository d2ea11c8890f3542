//! Reconciliation: a member's next step from its current assignment to its target. The member first revokes partitions,
//! then acknowledges that, and then gets the partitions that no other member owns. These are pure functions;
//! `rebalance` calls them and stores the result.

use super::member::ConsumerMember;
use super::partitions::{self, PartitionSet};
use crate::group::modern::MemberState;
use protocol::Uuid;

/// A member's next state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NextAssignment {
    /// The member epoch.
    pub(crate) epoch: i32,
    /// The member's reconciliation state.
    pub(crate) state: MemberState,
    /// The partitions that the member may consume.
    pub(crate) assigned: PartitionSet,
    /// The partitions that it must revoke.
    pub(crate) revoking: PartitionSet,
}

/// The member's next state, or `None` if it stays the same. `owned` is what the member reports, if anything. `is_free`
/// tells whether a partition has no owner.
pub(crate) fn next_assignment(
    member: &ConsumerMember,
    target_epoch: i32,
    target: &PartitionSet,
    owned: Option<&PartitionSet>,
    is_free: impl Fn(Uuid, i32) -> bool,
) -> Option<NextAssignment> {
    let epoch = match member.state {
        MemberState::Stable if member.epoch == target_epoch => return None,
        MemberState::UnrevokedPartitions if still_owns(owned, &member.revoking) => return None,
        // The member has acknowledged its revocation, so its epoch increases by one, even if it must revoke more
        // partitions next. The guard excludes a revocation that `unsubscribe` started: such a member may already have
        // the target's epoch, and must not pass it.
        MemberState::UnrevokedPartitions if member.epoch < target_epoch => member.epoch + 1,
        MemberState::UnrevokedPartitions | MemberState::Stable | MemberState::UnreleasedPartitions => member.epoch,
    };
    let next = compute_next_assignment(member, epoch, target_epoch, target, owned, is_free);
    assert_eq!(
        next.state == MemberState::UnrevokedPartitions,
        !next.revoking.is_empty(),
        "a member is UnrevokedPartitions exactly while it has partitions to revoke"
    );
    assert!(
        next.state == MemberState::UnrevokedPartitions || next.epoch == target_epoch,
        "only a revocation keeps a member from the target epoch"
    );
    debug_assert!(partitions::is_subset(&next.assigned, target), "a member is assigned only its target");
    let is_same = next.epoch == member.epoch
        && next.state == member.state
        && next.assigned == member.assigned
        && next.revoking == member.revoking;
    (!is_same).then_some(next)
}

/// Revokes the topics that a member no longer subscribes to, without changing its epoch. It applies when
/// [`next_assignment`] returns `None`.
pub(crate) fn unsubscribe(
    member: &ConsumerMember,
    owned: Option<&PartitionSet>,
    is_unsubscribed: impl Fn(&Uuid) -> bool,
) -> Option<NextAssignment> {
    let topics = Vec::from_iter(member.assigned.keys().filter(|topic| is_unsubscribed(topic)));
    if topics.is_empty() {
        return None;
    }

    let (mut assigned, mut revoking) = (member.assigned.clone(), member.revoking.clone());
    for topic in topics {
        revoking.entry(*topic).or_default().extend(assigned.remove(topic).unwrap_or_default());
    }
    Some(match still_owns(owned, &revoking) {
        true => NextAssignment { epoch: member.epoch, state: MemberState::UnrevokedPartitions, assigned, revoking },
        false => NextAssignment { epoch: member.epoch, state: member.state, assigned, revoking: PartitionSet::new() },
    })
}

/// Compares the member's assignment with its target. `epoch` is the epoch that the member stays in if it has to revoke
/// partitions first.
fn compute_next_assignment(
    member: &ConsumerMember,
    epoch: i32,
    target_epoch: i32,
    target: &PartitionSet,
    owned: Option<&PartitionSet>,
    is_free: impl Fn(Uuid, i32) -> bool,
) -> NextAssignment {
    let mut assigned = PartitionSet::new();
    let mut revoking = PartitionSet::new();
    for (topic, partition) in partitions::iter(&member.assigned) {
        let stays = partitions::contains(target, topic, partition);
        partitions::insert(if stays { &mut assigned } else { &mut revoking }, topic, partition);
    }

    // Until the member has revoked these partitions, it gets neither new partitions nor the target's epoch.
    if !revoking.is_empty() && still_owns(owned, &revoking) {
        return NextAssignment { epoch, state: MemberState::UnrevokedPartitions, assigned, revoking };
    }

    // The member gets the target partitions that have no owner now. It gets the others in later heartbeats, as their
    // owners release them.
    let mut waits = false;
    for (topic, partition) in partitions::iter(target) {
        if partitions::contains(&member.assigned, topic, partition) {
            continue;
        }
        if is_free(topic, partition) {
            partitions::insert(&mut assigned, topic, partition);
        } else {
            waits = true;
        }
    }
    let state = if waits { MemberState::UnreleasedPartitions } else { MemberState::Stable };
    NextAssignment { epoch: target_epoch, state, assigned, revoking: PartitionSet::new() }
}

/// Whether the member may still own any of these partitions. It does unless it reports otherwise.
fn still_owns(owned: Option<&PartitionSet>, revoking: &PartitionSet) -> bool {
    if marks::injected_bug!("broker: treat a partition as revoked before its owner confirms") {
        return false;
    }
    owned.is_none_or(|owned| partitions::iter(owned).any(|(topic, p)| partitions::contains(revoking, topic, p)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: Uuid = Uuid([1; 16]);

    fn set(partitions: &[i32]) -> PartitionSet {
        partitions::collect(partitions.iter().map(|partition| (TOPIC, *partition)))
    }

    fn member(epoch: i32, state: MemberState, assigned: &[i32], revoking: &[i32]) -> ConsumerMember {
        ConsumerMember { epoch, state, assigned: set(assigned), revoking: set(revoking), ..Default::default() }
    }

    fn state(epoch: i32, state: MemberState, assigned: &[i32], revoking: &[i32]) -> Option<NextAssignment> {
        Some(NextAssignment { epoch, state, assigned: set(assigned), revoking: set(revoking) })
    }

    #[test]
    fn next_assignment_covers_every_reconciliation_transition() {
        use MemberState::{Stable, UnreleasedPartitions, UnrevokedPartitions};
        let nothing: Option<&[i32]> = None;

        // The member; the target epoch and partitions; what it reports as owned; what others own; the next state.
        let table = [
            (member(2, Stable, &[1], &[]), (2, &[1][..]), nothing, &[][..], None),
            (member(1, Stable, &[], &[]), (2, &[1, 2]), nothing, &[], state(2, Stable, &[1, 2], &[])),
            (member(1, Stable, &[1, 2], &[]), (2, &[1]), nothing, &[], state(1, UnrevokedPartitions, &[1], &[2])),
            (member(1, Stable, &[1, 2], &[]), (2, &[1]), Some(&[1][..]), &[], state(2, Stable, &[1], &[])),
            (member(1, UnrevokedPartitions, &[1], &[2]), (2, &[1]), nothing, &[], None),
            (member(1, UnrevokedPartitions, &[1], &[2]), (2, &[1]), Some(&[1, 2]), &[], None),
            (member(1, UnrevokedPartitions, &[1], &[2]), (2, &[1]), Some(&[1]), &[], state(2, Stable, &[1], &[])),
            (
                member(1, UnrevokedPartitions, &[1], &[2]),
                (3, &[3]),
                Some(&[1]),
                &[],
                state(2, UnrevokedPartitions, &[], &[1]),
            ),
            (member(1, Stable, &[], &[]), (2, &[1]), nothing, &[1], state(2, UnreleasedPartitions, &[], &[])),
            (member(1, Stable, &[], &[]), (2, &[1, 2]), nothing, &[1], state(2, UnreleasedPartitions, &[2], &[])),
            (member(2, UnreleasedPartitions, &[2], &[]), (2, &[1, 2]), nothing, &[1], None),
            (member(2, UnreleasedPartitions, &[2], &[]), (2, &[1, 2]), nothing, &[], state(2, Stable, &[1, 2], &[])),
            (
                member(2, UnreleasedPartitions, &[2], &[]),
                (3, &[1]),
                nothing,
                &[],
                state(2, UnrevokedPartitions, &[], &[2]),
            ),
        ];
        for (row, (before, (epoch, target), owned, held, after)) in table.into_iter().enumerate() {
            let owned = owned.map(set);
            assert_eq!(
                next_assignment(&before, epoch, &set(target), owned.as_ref(), |_, p| !held.contains(&p)),
                after,
                "row {row}"
            );
        }
    }
}
