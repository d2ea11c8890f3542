//! What an administrator sees of a classic group while it is rebalanced: tools that show lag by owner read it all the time.

use super::*;

/// State, and what each member is shown with.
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
    // Once a generation ends without an assignment nobody has one.
    s.leave(&[(&second, None)]).unwrap();
    assert_eq!(shown(&s), ("PreparingRebalance", vec![Vec::new()]), "generation {generation}");
}
