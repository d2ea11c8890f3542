//! What the image says about replication through the bucket.

use super::{MetadataImage, TopicImage};
use crate::config::relay;
use crate::metadata::features::{RELAY_SINCE, RINGLOG_VERSION};

impl MetadataImage {
    /// Whether every broker understands references and forwarded requests.
    pub(crate) fn supports_relay(&self) -> bool {
        self.features().get(RINGLOG_VERSION).is_some_and(|level| *level >= RELAY_SINCE)
    }

    /// Whether `replication.path=bucket` is in effect. A copy in another region or a restored topic may only have the setting.
    pub(crate) fn is_relayed(&self, topic: &TopicImage) -> bool {
        relay::is_requested(&topic.overrides) && !topic.internal && self.supports_relay()
    }

    /// Whether this broker and `other` both have a rack, and not the same.
    pub(crate) fn is_in_other_rack(&self, other: i32) -> bool {
        self.settings.rack.as_deref().zip(self.rack(other)).is_some_and(|(own, other)| own != other)
    }

    /// Whether the bucket can save traffic between this broker and `other`.
    pub(crate) fn is_worth_relaying_with(&self, other: i32) -> bool {
        self.is_in_other_rack(other) && self.has_bucket(other) && self.has_bucket(self.settings.node_id)
    }
}
