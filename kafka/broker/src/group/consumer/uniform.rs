//! The `uniform` assignor. It is as balanced as the subscriptions allow, and sticky: no partition moves needlessly.
//!
//! If all members subscribe to the same topics, each has a quota and one pass is enough. Otherwise each free partition
//! goes to its least loaded subscriber, and partitions then move between members whose loads differ by at least two,
//! until there is no such pair.

use super::assignor::Spec;
use super::partitions::{self, PartitionSet};
use protocol::Uuid;
use protocol::btree::CollectBTree;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::rc::Rc;

/// A topic id and a partition index.
type TopicIdPartition = (Uuid, i32);

pub(super) fn assign(spec: &Spec) -> Vec<PartitionSet> {
    let Some(first) = spec.members.first() else { return Vec::new() };
    let is_same =
        spec.members.iter().all(|member| Rc::ptr_eq(&member.topics, &first.topics) || member.topics == first.topics);
    if is_same { homogeneous(spec) } else { heterogeneous(spec) }
}

/// The partitions that each member may keep from its previous target, and the set of all of them. After corruption or
/// an upgrade from a classic group, two members may claim the same partition. The first one keeps it.
fn kept(spec: &Spec) -> (Vec<Vec<TopicIdPartition>>, HashSet<TopicIdPartition>) {
    let mut taken = HashSet::new();
    let of = |member: &super::assignor::SpecMember, taken: &mut HashSet<(Uuid, i32)>| -> Vec<(Uuid, i32)> {
        let is_assignable = |(topic, partition): &(Uuid, i32)| {
            spec.topics.get(topic).is_some_and(|count| (0..*count).contains(partition))
                && member.topics.binary_search(topic).is_ok()
        };
        partitions::iter(&member.previous_target)
            .filter(is_assignable)
            .filter(|partition| taken.insert(*partition))
            .collect()
    };
    let kept = spec.members.iter().map(|member| of(member, &mut taken)).collect();
    (kept, taken)
}

fn homogeneous(spec: &Spec) -> Vec<PartitionSet> {
    let total: usize = spec.topics.values().map(|count| usize::try_from(*count).unwrap_or(0)).sum();
    let quota = total / spec.members.len();
    let mut extra_slots = total % spec.members.len();
    let (mut kept, mut taken) = kept(spec);

    // Trim members to the quota. If the partitions do not divide evenly, members that already have more than the quota
    // keep one extra partition, so that fewer partitions move.
    for own in &mut kept {
        let keeps_one_more = own.len() > quota && extra_slots > 0;
        extra_slots -= usize::from(keeps_one_more);
        for partition in own.drain((quota + usize::from(keeps_one_more)).min(own.len())..) {
            taken.remove(&partition);
        }
    }
    let mut free = free(spec, &taken);
    for own in &mut kept {
        if own.len() < quota {
            own.extend(free.by_ref().take(quota - own.len()));
        }
    }

    // The partitions that are still unassigned go, one each, to members that have no extra partition yet.
    for own in kept.iter_mut().filter(|own| own.len() == quota) {
        own.extend(free.by_ref().take(1));
    }
    kept.into_iter().map(|own| partitions::collect(own.into_iter())).collect()
}

fn free<'a>(spec: &'a Spec, taken: &'a HashSet<(Uuid, i32)>) -> impl Iterator<Item = (Uuid, i32)> + 'a {
    let all = spec.topics.iter().flat_map(|(topic, count)| (0..*count).map(move |partition| (*topic, partition)));
    all.filter(|partition| !taken.contains(partition))
}

/// A topic, with the partitions of each of its subscribers.
struct Topic {
    id: Uuid,
    /// Partitions by member. Invariant: a key for each subscriber.
    by_member: BTreeMap<usize, BTreeSet<i32>>,
}

fn heterogeneous(spec: &Spec) -> Vec<PartitionSet> {
    let (kept, taken) = kept(spec);
    let mut loads: Vec<usize> = kept.iter().map(Vec::len).collect();
    let mut topics = topics_of(spec, &kept);

    // Start with the topics that have the fewest subscribers, because the others can then even out the load.
    topics.sort_unstable_by_key(|topic| (topic.by_member.len(), topic.id));
    for topic in &mut topics {
        let count = spec.topics.get(&topic.id).copied().unwrap_or(0);
        let free: Vec<i32> = (0..count).filter(|partition| !taken.contains(&(topic.id, *partition))).collect();
        spread(topic, &free, &mut loads);
    }

    // Every move reduces the sum of the squared loads, so the loop terminates.
    loop {
        let mut moved = false;
        topics.iter_mut().for_each(|topic| moved |= balance(topic, &mut loads));
        if !moved {
            break;
        }
    }
    let mut all = vec![PartitionSet::new(); spec.members.len()];
    for topic in topics {
        for (member, assigned) in topic.by_member.into_iter().filter(|(_, assigned)| !assigned.is_empty()) {
            all[member].insert(topic.id, assigned);
        }
    }
    all
}

fn topics_of(spec: &Spec, kept: &[Vec<(Uuid, i32)>]) -> Vec<Topic> {
    let mut topics: BTreeMap<Uuid, Topic> = BTreeMap::new();
    for (index, member) in spec.members.iter().enumerate() {
        for id in member.topics.iter() {
            let topic = topics.entry(*id).or_insert_with(|| Topic { id: *id, by_member: BTreeMap::new() });
            topic.by_member.insert(index, BTreeSet::new());
        }
    }
    for (index, own) in kept.iter().enumerate() {
        for (id, partition) in own {
            if let Some(assigned) = topics.get_mut(id).and_then(|topic| topic.by_member.get_mut(&index)) {
                assigned.insert(*partition);
            }
        }
    }
    topics.into_values().collect()
}

/// Gives each partition to the subscriber with the least load.
fn spread(topic: &mut Topic, free: &[i32], loads: &mut [usize]) {
    let mut order: BTreeSet<(usize, usize)> =
        topic.by_member.keys().map(|member| (loads[*member], *member)).collect_set();
    for partition in free {
        let Some((load, member)) = order.pop_first() else { return };
        if let Some(assigned) = topic.by_member.get_mut(&member) {
            assigned.insert(*partition);
        }
        loads[member] = load + 1;
        order.insert((load + 1, member));
    }
}

/// Moves partitions of the topic while one of their owners has at least two more than another subscriber. Returns
/// whether any moved.
fn balance(topic: &mut Topic, loads: &mut [usize]) -> bool {
    let mut order: BTreeSet<(usize, usize)> =
        topic.by_member.keys().map(|member| (loads[*member], *member)).collect_set();
    let mut givers: BTreeSet<(usize, usize)> = topic
        .by_member
        .iter()
        .filter(|(_, assigned)| !assigned.is_empty())
        .map(|(member, _)| (loads[*member], *member))
        .collect_set();
    let mut moved = false;
    while let (Some(&(most, giver)), Some(&(least, taker))) = (givers.last(), order.first()) {
        if most < least + 2 {
            break;
        }
        let Some(partition) = topic.by_member.get_mut(&giver).and_then(BTreeSet::pop_last) else { break };
        if let Some(assigned) = topic.by_member.get_mut(&taker) {
            assigned.insert(partition);
        }
        for (member, before, after) in [(giver, most, most - 1), (taker, least, least + 1)] {
            loads[member] = after;
            order.remove(&(before, member));
            order.insert((after, member));
            givers.remove(&(before, member));
            if topic.by_member.get(&member).is_some_and(|assigned| !assigned.is_empty()) {
                givers.insert((after, member));
            }
        }
        moved = true;
    }
    moved
}
