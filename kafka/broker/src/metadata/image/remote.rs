//! What the image says about tiered storage.

use super::{MetadataImage, TopicImage};
use crate::config::remote::{RemoteSettings, RemoteTopicConfig};

impl MetadataImage {
    /// A topic's tiered storage settings. They are parsed on each call.
    pub(crate) fn remote_config(&self, topic: &TopicImage) -> RemoteTopicConfig {
        RemoteTopicConfig::resolve(self.layers(), &topic.overrides, &topic.settings)
    }

    /// This broker's tiered storage settings. They are parsed on each call.
    pub(crate) fn remote_settings(&self) -> RemoteSettings {
        RemoteSettings::resolve(self.layers())
    }
}
