//! New metadata for a single node whose metadata log is damaged: its partition directories, and what is still readable of the log.
//!
//! That part may be out of date, so no setting from it may delete records.

use super::{FoundTopic, Layout, Plan, TakeOver, auto_topic};
use crate::config::resource::ResourceType;
use crate::metadata::{INTERNAL_TOPICS, MetadataImage, TopicImage, record};
use std::sync::Arc;

/// Leader epochs that may have passed since a partition's last write. Clients ignore metadata with an epoch below one they have seen.
const UNSEEN_EPOCHS: i32 = 1_000;
/// Producer ids that may have been assigned above the highest in the logs.
const UNSEEN_PRODUCER_IDS: i64 = 1 << 32;
/// The topic settings under which no record is deleted.
const KEEP_ALL: [(&str, &str); 3] = [("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")];
/// The most topics that a warning lists.
const NAMED_MAX: usize = 10;

/// Builds an image from `topics`, whose epochs are the last ones in their logs, and from the readable metadata `known`.
/// The settings of `empty` have the cluster id, and `producer_id` is the highest in the logs.
pub fn rebuilt_image(
    empty: MetadataImage,
    known: &MetadataImage,
    mut topics: Vec<FoundTopic>,
    producer_id: i64,
) -> MetadataImage {
    assert!(empty.settings().cluster_id.is_some(), "a rebuilt cluster keeps its id");
    for topic in &mut topics {
        topic.leader_epochs.iter_mut().flatten().for_each(|epoch| *epoch = epoch.saturating_add(UNSEEN_EPOCHS));
        // The count decides which partition has a group's records, and unwritten partitions have no directory.
        if INTERNAL_TOPICS.contains(&topic.name.as_str())
            && known.topic_by_id(topic.id).is_none()
            && let Layout::Count { partitions: Some(count), .. } = auto_topic(&empty, &topic.name).layout
        {
            let count = usize::try_from(count).unwrap_or(0).max(topic.leader_epochs.len());
            topic.leader_epochs.resize(count, None);
        }
    }

    let mut plan = Plan::new(empty);
    plan.assign_cluster_id(&mut || 0);
    let found = TakeOver { topics, kafka: Some(Arc::new(known.clone())), was_told: true };
    plan.take_over_all(&found, Some(producer_id.max(known.next_producer_id()).saturating_add(UNSEEN_PRODUCER_IDS)));
    plan.inherit_history(known);

    for topic in Vec::from_iter(plan.image.topics().filter(|topic| !topic.internal).cloned()) {
        for (key, value) in KEEP_ALL {
            plan.push(record::config(ResourceType::Topic, &topic.name, key, Some(value)));
        }
    }
    plan.image
}

/// Warns of the topics that still have the settings of [`rebuilt_image`], because they grow until the disk is full.
pub(crate) fn warn_of_disabled_retention(image: &MetadataImage) {
    // Every rebuild skips these ids. Without one, the operator has chosen the settings.
    if image.next_producer_id() < UNSEEN_PRODUCER_IDS {
        return;
    }

    let keeps_all = |topic: &TopicImage| {
        KEEP_ALL.iter().all(|&(key, value)| topic.overrides.get(key).map(String::as_str) == Some(value))
    };
    let names: Vec<&str> = image.topics().filter(|topic| keeps_all(topic)).map(|topic| &*topic.name).collect();
    if names.is_empty() {
        return;
    }

    let named = names[..names.len().min(NAMED_MAX)].join(", ");
    let more = if names.len() > NAMED_MAX { format!(" and {} more", names.len() - NAMED_MAX) } else { String::new() };
    tracing::warn!(
        "retention and compaction are off, as after a rebuild of the metadata, for these topics: {named}{more}. With `ringlog \
         configs set topic`, set cleanup.policy first, then retention.ms and retention.bytes"
    );
}
