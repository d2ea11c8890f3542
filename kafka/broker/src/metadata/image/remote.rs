//! What the image says about tiered storage.

use super::{MetadataImage, TopicImage};
use crate::config::remote::{self, EVER_TIERED, RemoteSettings, RemoteTopicConfig};
use crate::metadata::backup::PURGING_SINCE_MS;
use crate::metadata::features::{HISTORY_SINCE, RINGLOG_BUCKET, TIERED_STORAGE_SINCE};
use protocol::Uuid;

impl TopicImage {
    /// The topic's id in the bucket. It is the topic id, except in a follower region, which may delete its copy of a
    /// topic and re-create it with the same topic id.
    pub(crate) fn remote_id(&self) -> Uuid {
        self.overrides.get(EVER_TIERED).and_then(|id| id.parse().ok()).unwrap_or(self.id)
    }
}

impl MetadataImage {
    /// A topic's tiered storage settings. They are parsed on each call.
    pub(crate) fn remote_config(&self, topic: &TopicImage) -> RemoteTopicConfig {
        let config = RemoteTopicConfig::resolve(self.layers(), &topic.overrides, &topic.settings);
        if self.is_backup_claimed() {
            // The restored cluster reads the same extents.
            return RemoteTopicConfig { retention_ms: -1, retention_bytes: -1, ..config };
        }
        RemoteTopicConfig { is_backed_up: self.running_backup().is_some(), ..config }
    }

    /// This broker's tiered storage settings. They are parsed on each call.
    pub(crate) fn remote_settings(&self) -> RemoteSettings {
        let purging_since_ms = self.backup_number(PURGING_SINCE_MS);
        RemoteSettings { backup_id: self.running_backup(), purging_since_ms, ..RemoteSettings::resolve(self.layers()) }
    }

    /// The `ringlog.version` at which a new metadata log with these topics begins, if it is above 0. A new cluster with
    /// a bucket has nothing to roll back to, and rebuilt metadata may have tiered topics already.
    pub(crate) fn first_ringlog_version(&self) -> Option<i16> {
        if self.topic_count() == 0 && remote::has_bucket(&self.settings.statics) {
            return Some(HISTORY_SINCE);
        }
        let is_needed = self.topics().any(|topic| remote::is_tiered(&topic.overrides)) || self.begins_with_schemas();
        is_needed.then_some(TIERED_STORAGE_SINCE)
    }

    /// Whether a broker has a bucket.
    pub(crate) fn has_bucket(&self, id: i32) -> bool {
        // This node's registration may still be that of its previous process.
        if id == self.settings.node_id && self.settings.cluster().is_broker {
            return remote::has_bucket(&self.settings.statics);
        }
        self.broker(id).is_some_and(|broker| broker.features.iter().any(|it| it.name == RINGLOG_BUCKET))
    }
}
