//! Which of a node's shards owns each partition.
//!
//! [`shard_of`] alone is even for a whole topic, but not for the part that one node leads: with two nodes of two shards, a node leads
//! every second partition, and those are all on one shard. No function of the index is even for every number of nodes, so in a cluster
//! the owners are derived from the replica assignment. They are local to the process, and no other node relies on them.

use super::{MetadataImage, TopicImage, shard_of};
use crate::io::PartitionKey;
use crate::io::ShardId;
use protocol::Uuid;
use rustc_hash::FxHashMap;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The owners of partitions. An owner never changes while the process runs, because a log cannot move between shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardMap {
    /// By partition index. Other partitions belong to [`shard_of`].
    owners: FxHashMap<Uuid, Arc<[ShardId]>>,
    /// Topics that get no further entries in `owners`, because recovery may have used [`shard_of`] for the remaining partitions.
    frozen: BTreeSet<Uuid>,
    /// Recovery had no metadata, so that applies to all topics of the first image.
    freezes_first_image: bool,
}

impl ShardMap {
    /// The map by which a cluster node recovers the partitions `on_disk`. `image` is its own metadata, if that is intact.
    pub fn for_recovery(
        image: Option<&MetadataImage>,
        on_disk: impl IntoIterator<Item = PartitionKey>,
        shards: u16,
    ) -> ShardMap {
        let mut map = ShardMap { freezes_first_image: image.is_none(), ..ShardMap::default() };
        image.into_iter().flat_map(MetadataImage::topics).for_each(|topic| map.extend(topic, shards));
        for key in on_disk {
            if map.entry(key.topic, key.index).is_none() {
                map.frozen.insert(key.topic);
            }
        }
        map
    }

    /// The shard, out of `shards`, that owns a partition.
    pub fn owner(&self, topic: Uuid, partition: i32, shards: u16) -> ShardId {
        if shards == 1 {
            return ShardId(0);
        }
        self.entry(topic, partition).unwrap_or_else(|| shard_of(topic, partition, shards))
    }

    fn entry(&self, topic: Uuid, partition: i32) -> Option<ShardId> {
        self.owners.get(&topic)?.get(usize::try_from(partition).ok()?).copied()
    }

    fn lacks(&self, topic: &TopicImage) -> bool {
        self.owners.get(&topic.id).map_or(0, |it| it.len()) < topic.partitions.len() && !self.frozen.contains(&topic.id)
    }

    /// Gives each new partition to the next shard among those that have the fewest with its preferred leader.
    fn extend(&mut self, topic: &TopicImage, shards: u16) {
        let mut owners = self.owners.get(&topic.id).map_or_else(Vec::new, |known| known.to_vec());
        let (count, leader_of) = (usize::from(shards), |index: usize| topic.partitions[index].replicas.first());
        let mut loads = FxHashMap::default();
        for (index, owner) in owners.iter().enumerate() {
            loads.entry(leader_of(index)).or_insert_with(|| vec![0_usize; count])[usize::from(owner.0)] += 1;
        }

        // In this order, the partitions that a broker takes over from a failed leader are spread evenly too.
        let mut new = Vec::from_iter(owners.len()..topic.partitions.len());
        new.sort_unstable_by_key(|index| (&topic.partitions[*index].replicas, *index));
        let mut next = usize::from(shard_of(topic.id, 0, shards).0) + owners.len();
        owners.resize(topic.partitions.len(), ShardId(0));
        for index in new {
            let load = loads.entry(leader_of(index)).or_insert_with(|| vec![0; count]);
            let shard = (next..next + count).map(|it| it % count).min_by_key(|it| load[*it]).unwrap_or(0);
            load[shard] += 1;
            (owners[index], next) = (ShardId(shard as u16), shard + 1);
        }
        self.owners.insert(topic.id, owners.into());
    }
}

impl MetadataImage {
    /// The shard of this node, out of `shards`, that owns a partition.
    pub fn owner(&self, topic: Uuid, partition: i32, shards: u16) -> ShardId {
        self.shard_map.owner(topic, partition, shards)
    }

    /// This image, with the owners that recovery has used.
    pub(crate) fn with_shard_map(&self, shard_map: Arc<ShardMap>) -> MetadataImage {
        MetadataImage { shard_map, ..self.clone() }
    }

    /// This image as the successor of `old`: with its owners, and with owners for all new partitions.
    pub(crate) fn with_owners_after(&self, old: &MetadataImage, shards: u16) -> MetadataImage {
        let mut map = Arc::clone(&old.shard_map);
        if map.freezes_first_image {
            let map = Arc::make_mut(&mut map);
            map.frozen.extend(self.topics().map(|topic| topic.id));
            map.freezes_first_image = false;
        }
        for topic in super::diff::removed_topics(old, self) {
            Arc::make_mut(&mut map).owners.remove(&topic.id);
        }
        for (_, topic) in super::diff::changed_topics(old, self) {
            if map.lacks(topic) {
                Arc::make_mut(&mut map).extend(topic, shards);
            }
        }
        self.with_shard_map(map)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::record;
    use std::ops::Range;

    const ID: Uuid = Uuid([7; 16]);

    /// Adds or reassigns partitions, with leaders in turn.
    fn place(old: &MetadataImage, indexes: Range<i32>, nodes: i32, shards: u16) -> MetadataImage {
        let topic = old.topic("t").is_none().then(|| record::topic("t", ID));
        let partitions = indexes.map(|index| record::partition(ID, index, vec![index % nodes], 0));
        old.with(&Vec::from_iter(topic.into_iter().chain(partitions)), 0).unwrap().with_owners_after(old, shards)
    }

    fn owners(image: &MetadataImage, count: i32, shards: u16) -> Vec<ShardId> {
        (0..count).map(|index| image.owner(ID, index, shards)).collect()
    }

    #[track_caller]
    fn assert_even(owners: &[ShardId], nodes: i32, shards: u16) {
        for node in 0..nodes as usize {
            let mut loads = vec![0; usize::from(shards)];
            owners.iter().skip(node).step_by(nodes as usize).for_each(|it| loads[usize::from(it.0)] += 1);
            assert!(loads.iter().max().unwrap() - loads.iter().min().unwrap() <= 1, "{nodes} nodes: {loads:?}");
        }
    }

    #[test]
    fn the_partitions_that_a_node_leads_are_even_over_its_shards_also_after_growth() {
        for (nodes, shards) in (1..=12).flat_map(|nodes| [2, 3, 4, 6, 32].map(|shards| (nodes, shards))) {
            for count in [1, 7, 48, nodes * i32::from(shards)] {
                let created = place(&MetadataImage::default(), 0..count, nodes, shards);
                assert_even(&owners(&created, count, shards), nodes, shards);
                assert_even(&owners(&created, count, shards), 1, shards);

                let grown = place(&created, count..count + 29, nodes, shards);
                assert_even(&owners(&grown, count + 29, shards), nodes, shards);
                assert_eq!(owners(&grown, count, shards), owners(&created, count, shards));
            }
        }
    }

    #[test]
    fn a_reassignment_changes_owners_only_at_the_next_start() {
        let before = place(&MetadataImage::default(), 0..48, 3, 4);
        let after = place(&before, 0..48, 4, 4);
        assert_eq!(owners(&after, 48, 4), owners(&before, 48, 4));
        let restarted = after.with_shard_map(Arc::new(ShardMap::for_recovery(Some(&after), [], 4)));
        assert_even(&owners(&restarted, 48, 4), 4, 4);
    }

    #[test]
    fn logs_that_the_local_metadata_lacks_stay_where_they_were_recovered() {
        let empty = MetadataImage::default();
        let (partial, on_disk) = (place(&empty, 0..5, 2, 4), Some(PartitionKey { topic: ID, index: 9 }));
        for (local, on_disk) in [(None, None), (Some(&empty), on_disk), (Some(&partial), on_disk)] {
            let recovered = empty.with_shard_map(Arc::new(ShardMap::for_recovery(local, on_disk, 4)));
            assert_eq!(owners(&place(&recovered, 0..16, 2, 4), 16, 4), owners(&recovered, 16, 4));
        }
    }
}
