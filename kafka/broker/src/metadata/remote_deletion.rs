//! Deleted topics whose objects are still in the bucket.
//!
//! They are in the metadata, so that a deletion survives an outage of the bucket and the loss of every replica. The
//! absence of a topic never counts as its deletion: the metadata may have been lost or rebuilt.
//!
//! They are stored as configs of a broker that cannot exist, which DescribeConfigs never lists:
//!
//! ```text
//! key:    REMOTE-ID
//! value:  TOPIC-NAME,PARTITION-COUNT,DELETED-AT-MS
//! ```

use super::record::{self, Record};
use super::{MetadataImage, TopicImage};
use crate::config::resource::ResourceType;
use protocol::Uuid;

/// The broker whose configs they are.
pub(crate) const RESOURCE: &str = protocol::internal::state::REMOTE_DELETIONS_BROKER;

/// One pending deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RemoteDeletion<'a> {
    /// See [`TopicImage::remote_id`].
    pub(crate) remote_id: Uuid,
    pub(crate) name: &'a str,
    pub(crate) partition_count: i32,
    /// In milliseconds since the Unix epoch; negative if unknown.
    pub(crate) deleted_at_ms: i64,
}

impl<'a> RemoteDeletion<'a> {
    pub(crate) fn of(topic: &'a TopicImage, deleted_at_ms: i64) -> Self {
        let partition_count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        Self { remote_id: topic.remote_id(), name: &topic.name, partition_count, deleted_at_ms }
    }

    /// The record that stores it.
    pub(crate) fn record(&self) -> Record {
        let value = format!("{},{},{}", self.name, self.partition_count, self.deleted_at_ms);
        record::config(ResourceType::Broker, RESOURCE, &self.remote_id.to_string(), Some(&value))
    }

    fn parse(key: &str, value: &'a str) -> Option<Self> {
        let mut fields = value.split(',');
        Some(Self {
            remote_id: key.parse().ok()?,
            name: fields.next()?,
            partition_count: fields.next()?.parse().ok()?,
            deleted_at_ms: fields.next()?.parse().ok()?,
        })
    }
}

impl MetadataImage {
    /// The pending deletions. One whose topic still exists is left out: its controller failed before it removed the
    /// topic.
    pub(crate) fn remote_deletions(&self) -> impl Iterator<Item = RemoteDeletion<'_>> {
        let stored = self.configs(ResourceType::Broker, RESOURCE).into_iter().flatten();
        stored
            .filter_map(|(key, value)| RemoteDeletion::parse(key, value))
            .filter(|deletion| self.topic(deletion.name).is_none_or(|topic| topic.remote_id() != deletion.remote_id))
    }
}
