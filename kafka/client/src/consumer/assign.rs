//! The assignors with which the leader of a classic group distributes partitions. Their results are compatible with
//! Kafka's, so any client can lead a mixed group.

pub(super) use crate::admin::groups::plan::PartitionKey;
use protocol::btree::CollectBTree;
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// A partition assignment strategy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    /// Each member gets a consecutive range of each topic's partitions.
    Range,
    /// Partitions are assigned to the members in turn.
    RoundRobin,
    /// Balances the partitions with as few moves as possible. A partition is revoked before it is reassigned (KIP-429).
    CooperativeSticky,
}

/// A member's subscription, from its JoinGroup request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Subscriber {
    pub(crate) id: String,
    /// The instance id of a static member.
    pub(crate) instance: Option<String>,
    pub(crate) topics: Vec<String>,
    pub(crate) owned: Vec<PartitionKey>,
    /// The generation in which it was assigned the `owned` partitions.
    pub(crate) generation: i32,
}

/// Each member's partitions.
pub(crate) type Assignment = BTreeMap<String, Vec<PartitionKey>>;

impl Assignor {
    /// The name on the wire.
    pub fn name(self) -> &'static str {
        match self {
            Assignor::Range => "range",
            Assignor::RoundRobin => "roundrobin",
            Assignor::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// Looks up an assignor by its protocol name, or by the name of Kafka's class.
    pub fn by_name(name: &str) -> Option<Self> {
        let class = name.trim().rsplit('.').next().unwrap_or_default();
        let all = [Assignor::Range, Assignor::RoundRobin, Assignor::CooperativeSticky];
        let classes = ["RangeAssignor", "RoundRobinAssignor", "CooperativeStickyAssignor"];
        all.into_iter().zip(classes).find(|(it, known)| it.name() == class || *known == class).map(|(it, _)| it)
    }

    /// Assigns the partitions. `counts` has the partition count of each existing topic, sorted by topic.
    pub(crate) fn assign(self, members: &[Subscriber], counts: &[(&str, i32)]) -> Assignment {
        let mut members: Vec<&Subscriber> = members.iter().collect();
        // Static members first, by the id that survives a restart, so that restarts move nothing.
        crate::sort::by_key(&mut members, |member| {
            (member.instance.is_none(), member.instance.clone(), member.id.clone())
        });
        match self {
            Assignor::Range => range(&members, counts),
            Assignor::RoundRobin => round_robin(&members, counts),
            Assignor::CooperativeSticky => withhold_unrevoked(&members, sticky(&members, counts)),
        }
    }
}

fn empty(members: &[&Subscriber]) -> Assignment {
    members.iter().map(|member| (member.id.clone(), Vec::new())).collect_map()
}

fn is_subscribed(member: &Subscriber, topic: &str) -> bool {
    member.topics.iter().any(|wanted| wanted == topic)
}

fn range(members: &[&Subscriber], counts: &[(&str, i32)]) -> Assignment {
    let mut assignment = empty(members);
    for &(topic, count) in counts {
        let subscribers: Vec<_> = members.iter().filter(|member| is_subscribed(member, topic)).collect();
        let Ok(len) = i32::try_from(subscribers.len()) else { continue };
        if len == 0 {
            continue;
        }
        let mut next = 0;
        for (at, subscriber) in (0..).zip(subscribers) {
            let share = count / len + i32::from(at < count % len);
            let places = (next..next + share).map(|partition| (topic.to_owned(), partition));
            assignment.entry(subscriber.id.clone()).or_default().extend(places);
            next += share;
        }
    }
    assignment
}

fn round_robin(members: &[&Subscriber], counts: &[(&str, i32)]) -> Assignment {
    let mut assignment = empty(members);
    let mut next = 0;
    for &(topic, count) in counts {
        if !members.iter().any(|member| is_subscribed(member, topic)) {
            continue;
        }
        for partition in 0..count {
            while !is_subscribed(members[next % members.len()], topic) {
                next += 1;
            }
            let id = members[next % members.len()].id.clone();
            assignment.entry(id).or_default().push((topic.to_owned(), partition));
            next += 1;
        }
    }
    assignment
}

/// Keeps owned partitions, gives unassigned ones to the least loaded member, and then moves single partitions until no
/// move improves the balance.
fn sticky(members: &[&Subscriber], counts: &[(&str, i32)]) -> Assignment {
    let mut assignment = empty(members);
    let mut unassigned: BTreeSet<PartitionKey> = counts
        .iter()
        .filter(|(topic, _)| members.iter().any(|member| is_subscribed(member, topic)))
        .flat_map(|&(topic, count)| (0..count).map(move |partition| (topic.to_owned(), partition)))
        .collect_set();
    // The claim with the newest generation wins. An older claim comes from a member that missed a rebalance.
    let mut claims: Vec<_> = members.iter().flat_map(|member| member.owned.iter().map(move |p| (*member, p))).collect();
    crate::sort::by_key(&mut claims, |(member, _)| std::cmp::Reverse(member.generation));
    for (member, place) in claims {
        if is_subscribed(member, &place.0) && unassigned.remove(place) {
            assignment.entry(member.id.clone()).or_default().push(place.clone());
        }
    }
    for place in unassigned {
        let subscribers = members.iter().filter(|member| is_subscribed(member, &place.0));
        if let Some(least) = subscribers.min_by_key(|member| assignment[&member.id].len()) {
            assignment.entry(least.id.clone()).or_default().push(place);
        }
    }
    while let Some((from, to, place)) = balancing_move(members, &assignment) {
        assignment.entry(from).or_default().retain(|other| *other != place);
        assignment.entry(to).or_default().push(place);
    }
    assignment.values_mut().for_each(|places| crate::sort::ascending(places));
    assignment
}

/// A move that evens out two members. Each move lowers the sum of the squared loads, so the balancing terminates.
fn balancing_move(members: &[&Subscriber], assignment: &Assignment) -> Option<(String, String, PartitionKey)> {
    let mut from: Vec<_> = assignment.iter().collect();
    crate::sort::by_key(&mut from, |(_, places)| std::cmp::Reverse(places.len()));
    for (id, places) in from {
        for place in places.iter().rev() {
            let subscribers = members.iter().filter(|member| is_subscribed(member, &place.0) && member.id != *id);
            let Some(least) = subscribers.min_by_key(|member| assignment[&member.id].len()) else { continue };
            if assignment[&least.id].len() + 1 < places.len() {
                return Some((id.clone(), least.id.clone(), place.clone()));
            }
        }
    }
    None
}

/// Withholds each partition that another member still owns. That member revokes it and triggers a second rebalance.
fn withhold_unrevoked(members: &[&Subscriber], mut assignment: Assignment) -> Assignment {
    for member in members {
        let owned: HashSet<&PartitionKey> = member.owned.iter().collect();
        for (id, places) in &mut assignment {
            if *id != member.id {
                places.retain(|place| !owned.contains(place));
            }
        }
    }
    assignment
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: &str, topics: &[&str]) -> Subscriber {
        let topics = topics.iter().map(|topic| (*topic).to_owned()).collect();
        Subscriber { id: id.to_owned(), topics, ..Subscriber::default() }
    }

    fn owning(mut member: Subscriber, generation: i32, owned: &[(&str, i32)]) -> Subscriber {
        member.owned = owned.iter().map(|&(topic, partition)| (topic.to_owned(), partition)).collect();
        member.generation = generation;
        member
    }

    fn check(assignor: Assignor, members: &[Subscriber], counts: &[(&str, i32)], expect: &str) {
        let assignment = assignor.assign(members, counts);
        let text =
            |places: &Vec<PartitionKey>| places.iter().map(|(t, p)| format!("{t}{p}")).collect::<Vec<_>>().join(" ");
        let got: Vec<_> = assignment.iter().map(|(id, places)| format!("{id}: {}", text(places))).collect();
        assert_eq!(got.join(", "), expect);
    }

    #[test]
    fn range_assigns_consecutive_partitions_of_each_topic() {
        let members = [member("b", &["x", "y"]), member("a", &["x", "y"])];
        check(Assignor::Range, &members, &[("x", 3), ("y", 3)], "a: x0 x1 y0 y1, b: x2 y2");
        let members = [member("b", &["x"]), member("a", &["x", "y"]), member("c", &[])];
        check(Assignor::Range, &members, &[("x", 3), ("y", 1)], "a: x0 x1 y0, b: x2, c: ");
    }

    #[test]
    fn static_members_come_first() {
        let mut fixed = member("z", &["x"]);
        fixed.instance = Some("one".to_owned());
        check(Assignor::Range, &[member("a", &["x"]), fixed], &[("x", 3)], "a: x2, z: x0 x1");
    }

    #[test]
    fn round_robin_deals_in_turn() {
        let members = [member("a", &["x", "y"]), member("b", &["y"])];
        check(Assignor::RoundRobin, &members, &[("x", 2), ("y", 3)], "a: x0 x1 y1, b: y0 y2");
    }

    #[test]
    fn sticky_moves_few_partitions_and_only_after_revocation() {
        let first = owning(member("a", &["x"]), 1, &[("x", 0), ("x", 1), ("x", 2), ("x", 3)]);
        let members = [first, member("b", &["x"])];
        // In the first rebalance, a revokes two partitions. In the second, b gets them.
        check(Assignor::CooperativeSticky, &members, &[("x", 4)], "a: x0 x1, b: ");
        let members = [owning(member("a", &["x"]), 2, &[("x", 0), ("x", 1)]), member("b", &["x"])];
        check(Assignor::CooperativeSticky, &members, &[("x", 4)], "a: x0 x1, b: x2 x3");
    }

    #[test]
    fn a_partition_that_two_members_claim_is_withheld_from_both() {
        let members = [owning(member("a", &["x"]), 1, &[("x", 0)]), owning(member("b", &["x"]), 2, &[("x", 0)])];
        // b's claim is newer, but it gets the partition only after a has revoked it.
        check(Assignor::CooperativeSticky, &members, &[("x", 1)], "a: , b: ");
    }

    #[test]
    fn every_partition_has_one_owner_for_any_subscriptions() {
        let mut seed = 1_u64;
        let mut next = |below: u64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 33) % below
        };
        for _ in 0..200 {
            let topics = ["x", "y", "z"];
            let members: Vec<_> = (0..=next(4))
                .map(|n| member(&n.to_string(), &topics[usize::try_from(next(3)).expect("small")..]))
                .collect();
            let counts = topics.map(|topic| (topic, i32::try_from(next(7)).expect("small")));
            for assignor in [Assignor::Range, Assignor::RoundRobin, Assignor::CooperativeSticky] {
                let mut all: Vec<_> = assignor.assign(&members, &counts).into_values().flatten().collect();
                all.sort();
                let wanted = |topic: &str| members.iter().any(|member| is_subscribed(member, topic));
                let expect: Vec<_> = counts
                    .iter()
                    .filter(|(topic, _)| wanted(topic))
                    .flat_map(|&(topic, count)| (0..count).map(move |p| (topic.to_owned(), p)))
                    .collect();
                assert_eq!(all, expect, "{assignor:?}");
            }
        }
    }

    #[test]
    fn names() {
        let class = "org.apache.kafka.clients.consumer.CooperativeStickyAssignor";
        assert_eq!(Assignor::by_name(class), Some(Assignor::CooperativeSticky));
        assert_eq!(Assignor::by_name("range"), Some(Assignor::Range));
        assert_eq!(Assignor::by_name("com.acme.Mine"), None);
    }
}
