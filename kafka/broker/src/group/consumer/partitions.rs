//! Sets of partitions by topic id, which represent assignments.

use protocol::Uuid;
use std::collections::{BTreeMap, BTreeSet};

/// Partition indexes by topic id. Invariant, kept by [`insert`]: no inner set is empty.
pub(crate) type PartitionSet = BTreeMap<Uuid, BTreeSet<i32>>;

/// Adds one partition.
pub(crate) fn insert(partitions: &mut PartitionSet, topic: Uuid, partition: i32) {
    partitions.entry(topic).or_default().insert(partition);
}

/// The set of these partitions.
pub(crate) fn collect(partitions: impl Iterator<Item = (Uuid, i32)>) -> PartitionSet {
    let mut all = PartitionSet::new();
    partitions.for_each(|(topic, partition)| insert(&mut all, topic, partition));
    all
}

/// Whether the set contains a partition.
pub(crate) fn contains(partitions: &PartitionSet, topic: Uuid, partition: i32) -> bool {
    partitions.get(&topic).is_some_and(|of| of.contains(&partition))
}

/// Every partition, in order.
pub(crate) fn iter(partitions: &PartitionSet) -> impl Iterator<Item = (Uuid, i32)> {
    partitions.iter().flat_map(|(topic, of)| of.iter().map(move |partition| (*topic, *partition)))
}

/// Whether all of `part` is in `whole`.
pub(crate) fn is_subset(part: &PartitionSet, whole: &PartitionSet) -> bool {
    iter(part).all(|(topic, partition)| contains(whole, topic, partition))
}
