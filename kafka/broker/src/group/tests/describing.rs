//! DescribeGroups during a classic rebalance. Tools that show consumer lag by owner poll it constantly.

use super::*;

/// The group's state, and the assignment of each member.
fn shown(s: &Scene) -> (&'static str, Vec<Vec<u8>>) {
    let group = s.coordinator.describe(&"g".into()).unwrap().unwrap();
    (group.state, group.members.iter().map(|member| member.assignment.to_vec()).collect())
}

#[test]
fn members_keep_their_last_assignment_during_a_rebalance() {
    let mut s = Scene::new();
    let id = s.stable(1).remove(0);
    let (state, before) = shown(&s);
    assert!(state == "Stable" && before.len() == 1 && !before[0].is_empty());
    let (second, joined) = s.enter(Join::new());
    let (state, during) = shown(&s);
    assert_eq!(state, "PreparingRebalance");
    assert!(during.contains(&before[0]) && during.contains(&Vec::new()), "{during:?}");
    let rejoined = s.join(Join::new().member(&id));
    s.joined(joined);
    let generation = s.joined(rejoined).generation;
    let (state, during) = shown(&s);
    assert_eq!(state, "CompletingRebalance");
    assert!(during.contains(&before[0]) && during.contains(&Vec::new()), "{during:?}");

    // A generation that ends without an assignment clears those of all members.
    s.leave(&[(&second, None)]).unwrap();
    assert_eq!(shown(&s), ("PreparingRebalance", vec![Vec::new()]), "generation {generation}");
}
