//! Turns a sample and a metadata image into the checkpoint and the snapshot of a restore point.

use super::calls::Offsets;
use super::sampler::Sample;
use crate::PartitionKey;
use crate::config::resource::ResourceType;
use crate::metadata::MetadataImage;
use crate::metadata::backup::stored_topic;
use crate::metadata::record;
use crate::region::checkpoint::Committed;
use protocol::Uuid;
use protocol::btree::CollectBTree;
use std::collections::BTreeMap;
use tiering::backup::{Checkpoint, GroupCheckpoint, GroupOffset, PartitionCheckpoint, Snapshot};
use tiering::past::LogPosition;

/// What `sample` lacks, because it has not waited for a partition or a coordinator, is taken from the `previous` checkpoint.
/// The current metadata plays no part: a topic that was deleted after the sample is still in the sample's snapshot.
pub(super) fn checkpoint(sample: &Sample, previous: &Checkpoint) -> Checkpoint {
    let earlier = previous.partitions.iter().map(|it| (key_of(it.topic_id, it.index), it)).collect_map();
    let keys = sample.checkpoint.ends.keys().copied();
    let partitions = keys.map(|key| (key, partition(sample, key, earlier.get(&key).copied()))).collect_map();

    let sampled = sample.checkpoint.offsets.iter().map(|(name, offsets)| GroupCheckpoint {
        name: name.clone(),
        is_share_group: sample.checkpoint.share_groups.contains(name),
        offsets: offsets.iter().map(|(key, committed)| group_offset(*key, committed)).collect(),
    });
    let is_missed = |name: &String| sample.checkpoint.is_partial && !sample.checkpoint.offsets.contains_key(name);
    let missed = previous.groups.iter().filter(|group| is_missed(&group.name)).cloned();
    let mut groups: Vec<_> = sampled.chain(missed).collect();
    groups.iter_mut().for_each(|group| limit_offsets(group, &partitions));
    groups.retain(|group| !group.offsets.is_empty());
    groups.sort_unstable_by(|a, b| a.name.cmp(&b.name));

    Checkpoint { partitions: partitions.into_values().collect(), groups }
}

/// A log that begins at 0 under its first leader needs no entry.
pub(super) fn positions(image: &MetadataImage, log_starts: &Offsets) -> Vec<LogPosition> {
    let by_key = image.partitions().map(|it| (key_of(it.topic_id.0, it.partition_id), it.leader_epoch)).collect_map();
    let positions = by_key.into_iter().map(|(key, leader_epoch)| {
        let log_start = log_starts.get(&key).copied().unwrap_or(-1);
        LogPosition { topic_id: key.topic.0, index: key.index, leader_epoch, log_start }
    });
    positions.filter(|it| (it.leader_epoch, it.log_start) != (0, 0)).collect()
}

/// Leaves out the topics that were deleted up to `purged_ms`, so that their objects may go.
pub(super) fn without_purged(mut snapshot: Snapshot, purged_ms: i64) -> Snapshot {
    snapshot.deleted_topics.retain(|deleted| deleted.deleted_at_ms > purged_ms);
    snapshot
}

pub(super) fn snapshot(image: &MetadataImage) -> Snapshot {
    let mut records = Vec::from_iter(image.features().iter().map(|(name, level)| record::feature(name, *level)));
    for kind in ResourceType::ALL.into_iter().filter(|kind| *kind != ResourceType::Topic) {
        // The controller keeps its own state in the configs of brokers with negative ids.
        for name in image.configured(kind).filter(|name| kind != ResourceType::Broker || !name.starts_with('-')) {
            let values = image.configs(kind, name).into_iter().flatten();
            records.extend(values.map(|(key, value)| record::config(kind, name, key, Some(value))));
        }
    }
    records.extend(image.clients().records());

    Snapshot {
        topics: image.topics().map(|topic| stored_topic(topic)).collect(),
        deleted_topics: image.remote_deletions().filter_map(|deletion| image.deleted_topic(&deletion)).collect(),
        records: records.iter().map(|it| record::encode(it, image.metadata_version())).collect(),
    }
}

fn partition(sample: &Sample, key: PartitionKey, earlier: Option<&PartitionCheckpoint>) -> PartitionCheckpoint {
    let (old_high_watermark, old_bounds) =
        earlier.map_or((0, (0, 0)), |it| (it.high_watermark, (it.scan_from, it.settled_below)));
    let high_watermark = sample.high_watermarks.get(&key).copied().unwrap_or(old_high_watermark);
    let (scan_from, settled_below) = sample.bounds.get(&key).map_or(old_bounds, |it| (it.scan_from, it.settled_below));

    // An unclean leader election may have truncated the log below the baseline.
    PartitionCheckpoint {
        topic_id: key.topic.0,
        index: key.index,
        high_watermark,
        scan_from: scan_from.min(high_watermark),
        settled_below: settled_below.min(high_watermark),
        is_waived: sample.waived.contains(&key),
    }
}

/// An offset beyond the end of the restored log would skip new records.
fn limit_offsets(group: &mut GroupCheckpoint, partitions: &BTreeMap<PartitionKey, PartitionCheckpoint>) {
    group.offsets.retain_mut(|committed| {
        let Some(partition) = partitions.get(&key_of(committed.topic_id, committed.index)) else { return false };
        if committed.offset > partition.high_watermark {
            (committed.offset, committed.leader_epoch) = (partition.high_watermark, -1);
        }
        true
    });
}

fn group_offset(key: PartitionKey, committed: &Committed) -> GroupOffset {
    let Committed { offset, leader_epoch, metadata } = committed.clone();
    GroupOffset { topic_id: key.topic.0, index: key.index, offset, leader_epoch, metadata }
}

fn key_of(topic_id: [u8; 16], index: i32) -> PartitionKey {
    PartitionKey { topic: Uuid(topic_id), index }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::backup::{self, TAKEN_MS};
    use crate::metadata::remote_deletion::RemoteDeletion;
    use crate::metadata::shadow::ROUND;
    use crate::region::baseline::Bounds;

    const KEY: PartitionKey = PartitionKey { topic: Uuid([1; 16]), index: 0 };
    const DELETED: PartitionKey = PartitionKey { topic: Uuid([2; 16]), index: 0 };

    fn image() -> MetadataImage {
        let mut image = MetadataImage::default();
        image.apply(&record::topic("orders", KEY.topic)).unwrap();
        image.apply(&record::partition(KEY.topic, 0, vec![1], 0)).unwrap();
        image
    }

    /// `end` is `None` for a partition that is offline and waived.
    fn sample(end: Option<i64>, group: &str, committed: i64) -> Sample {
        let mut sample = Sample::default();
        sample.checkpoint.ends.insert(KEY, end);
        for key in [KEY, DELETED] {
            sample.checkpoint.offsets.entry(group.to_owned()).or_default().insert(key, Committed::at(committed));
            sample.high_watermarks.extend(end.map(|end| (key, end)));
            sample.bounds.extend(end.map(|end| (key, Bounds { scan_from: end - 2, settled_below: end - 1 })));
            sample.waived.extend(end.is_none().then_some(key));
        }
        sample
    }

    fn offsets(checkpoint: &Checkpoint) -> Vec<(&str, i64)> {
        checkpoint.groups.iter().flat_map(|group| group.offsets.iter().map(|it| (&*group.name, it.offset))).collect()
    }

    #[test]
    fn a_checkpoint_names_nothing_that_the_bucket_lacks() {
        let first = checkpoint(&sample(Some(10), "a", 12), &Checkpoint::default());
        assert_eq!((first.partitions.len(), offsets(&first)), (1, vec![("a", 10)]));

        let mut stalled = sample(None, "b", 20);
        for (is_partial, expected) in [(false, vec![("b", 10)]), (true, vec![("a", 10), ("b", 10)])] {
            stalled.checkpoint.is_partial = is_partial;
            let second = checkpoint(&stalled, &first);
            assert_eq!(second.partitions, [PartitionCheckpoint { is_waived: true, ..first.partitions[0] }]);
            assert_eq!(offsets(&second), expected);
        }
    }

    #[test]
    fn the_backups_own_progress_changes_no_snapshot() {
        let mut image = image();
        let before = snapshot(&image);
        image.apply(&record::config(ResourceType::Topic, "orders", ROUND, Some("7"))).unwrap();
        image.apply(&record::config(ResourceType::Broker, backup::RESOURCE, TAKEN_MS, Some("7"))).unwrap();
        assert_eq!(snapshot(&image), before);

        image.apply(&record::config(ResourceType::Group, "g", "consumer.session.timeout.ms", Some("50000"))).unwrap();
        assert_eq!(snapshot(&image).records.len(), before.records.len() + 1);
    }

    #[test]
    fn a_deleted_topic_is_listed_with_its_settings_until_it_may_be_purged() {
        let mut image = image();
        image.apply(&record::config(ResourceType::Topic, "orders", "cleanup.policy", Some("compact,delete"))).unwrap();
        let (topic, before) = (image.topic("orders").unwrap().clone(), snapshot(&image));
        for record in [backup::deleted_topic_record(&topic), RemoteDeletion::of(&topic, 5).record()] {
            image.apply(&record).unwrap();
        }
        image.apply(&record::remove_topic(topic.id)).unwrap();

        let deleted = without_purged(snapshot(&image), 4).deleted_topics;
        assert_eq!(Vec::from_iter(deleted.iter().map(|it| (&it.topic, it.deleted_at_ms))), [(&before.topics[0], 5)]);
        assert!(before.topics[0].is_compacted && without_purged(snapshot(&image), 5).deleted_topics.is_empty());
    }
}
