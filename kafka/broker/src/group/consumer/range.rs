//! The `range` assignor. Each topic is split into one contiguous range per subscriber, the longer ranges first. All
//! topics use the same order of subscribers, so topics with equal partition counts are co-partitioned. As in Kafka, the
//! result depends only on the subscriptions, and static members are ordered by their instance ids.

use super::assignor::{Spec, SpecMember};
use super::partitions::{self, PartitionSet};
use protocol::Uuid;
use std::collections::BTreeMap;

pub(super) fn assign(spec: &Spec) -> Vec<PartitionSet> {
    let mut order: Vec<usize> = (0..spec.members.len()).collect();
    order.sort_unstable_by_key(|index| (sort_key(&spec.members[*index]), *index));
    let mut subscribers: BTreeMap<Uuid, Vec<usize>> = BTreeMap::new();
    for index in order {
        for topic in spec.members[index].topics.iter() {
            subscribers.entry(*topic).or_default().push(index);
        }
    }
    let mut all = vec![PartitionSet::new(); spec.members.len()];
    for (topic, subscribers) in subscribers {
        let count = spec.topics.get(&topic).copied().unwrap_or(0);
        split_into_ranges(count, subscribers.len(), |at, partition| {
            partitions::insert(&mut all[subscribers[at]], topic, partition)
        });
    }
    all
}

/// Static members come first, so that dynamic ones do not shift their positions.
fn sort_key(member: &SpecMember) -> (bool, &str) {
    (!member.is_static, &member.name)
}

fn split_into_ranges(count: i32, parts: usize, mut give: impl FnMut(usize, i32)) {
    let count = usize::try_from(count).unwrap_or(0);
    let mut next = 0;
    for at in 0..parts {
        let length = count / parts + usize::from(at < count % parts);
        for _ in 0..length {
            give(at, next);
            next += 1;
        }
    }
}
