//! Computes the partition changes between two images.

use super::{MetadataImage, TopicImage};
use crate::config::relay;
use crate::config::remote::EVER_TIERED;
use crate::config::schemas::SchemaRules;
use crate::config::topic::{COMPRESSION_VALIDATE, MAX_DECOMPRESSED_MESSAGE_BYTES};
use crate::io::ShardId;
use protocol::Uuid;
use std::sync::Arc;

/// What happened to one partition between two images.
#[derive(Clone, Debug, PartialEq)]
pub struct PartitionChange {
    /// The topic; the old one where the partition was removed.
    pub topic: Arc<TopicImage>,
    /// The partition.
    pub partition: i32,
    /// What happened.
    pub what: Change,
}

/// What happened to a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// It is new.
    Created,
    /// It is gone, with its topic.
    Removed,
    /// Its topic's settings, its leader or its replicas have changed.
    Changed,
}

/// The changes from `old` to `new`. Removals come first, so that the name of a re-created topic is free.
pub fn diff(old: &MetadataImage, new: &MetadataImage) -> Vec<PartitionChange> {
    diff_where(old, new, |_, _, _| true)
}

/// As [`diff`], for the partitions of one shard out of `shards`.
pub(crate) fn diff_of_shard(
    old: &MetadataImage,
    new: &MetadataImage,
    shard: ShardId,
    shards: u16,
) -> Vec<PartitionChange> {
    diff_where(old, new, |image, topic, partition| image.owner(topic, partition, shards) == shard)
}

/// The topics that only `old` has.
pub(crate) fn removed_topics<'a>(
    old: &'a MetadataImage,
    new: &MetadataImage,
) -> impl Iterator<Item = &'a Arc<TopicImage>> {
    old.topics().take_while(|_| !new.has_same_topic_ids(old)).filter(|topic| !new.ids.contains_key(&topic.id))
}

/// The topics of `new` that may have changed, each paired with its version in `old`.
pub(crate) fn changed_topics<'a>(
    old: &'a MetadataImage,
    new: &'a MetadataImage,
) -> impl Iterator<Item = (Option<&'a Arc<TopicImage>>, &'a Arc<TopicImage>)> {
    // Both are ordered by name, so an unchanged topic costs one comparison of pointers.
    let mut olds = old.topics().peekable();
    new.topics().take_while(|_| !new.has_same_topics(old)).filter_map(move |topic| {
        while let Some(before) = olds.next_if(|before| Arc::ptr_eq(before, topic) || before.name <= topic.name) {
            if Arc::ptr_eq(before, topic) {
                return None;
            }
        }
        Some((old.topic_by_id(topic.id), topic))
    })
}

/// The overrides that are not among a topic's typed settings.
fn untyped_overrides(topic: &TopicImage) -> [Option<&String>; 6] {
    [
        MAX_DECOMPRESSED_MESSAGE_BYTES.name,
        COMPRESSION_VALIDATE,
        EVER_TIERED,
        relay::PATH,
        "remote.copy.lag.bytes",
        "remote.copy.lag.ms",
    ]
    .map(|key| topic.overrides.get(key))
}

/// `is_wanted` gets an image that has the partition.
fn diff_where(
    old: &MetadataImage,
    new: &MetadataImage,
    is_wanted: impl Fn(&MetadataImage, Uuid, i32) -> bool,
) -> Vec<PartitionChange> {
    let mut changes = Vec::new();
    for topic in removed_topics(old, new) {
        for partition in (0..).take(topic.partitions.len()).filter(|index| is_wanted(old, topic.id, *index)) {
            changes.push(PartitionChange { topic: Arc::clone(topic), partition, what: Change::Removed });
        }
    }

    for (before, topic) in changed_topics(old, new) {
        let settings_differ = before.is_some_and(|before| {
            before.settings != topic.settings
                || untyped_overrides(before) != untyped_overrides(topic)
                || SchemaRules::of(&before.overrides) != SchemaRules::of(&topic.overrides)
        });
        for (partition, state) in (0..).zip(&topic.partitions).filter(|(index, _)| is_wanted(new, topic.id, *index)) {
            let what = match before.and_then(|before| before.partition(partition)) {
                None => Change::Created,
                Some(was) if settings_differ || was != state => Change::Changed,
                Some(_) => continue,
            };
            changes.push(PartitionChange { topic: Arc::clone(topic), partition, what });
        }
    }
    changes
}
