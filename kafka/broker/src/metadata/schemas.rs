//! What the metadata says about the schema registry's topic, and about validation.

use super::features::RINGLOG_VERSION;
use super::recovery::LEADER_EPOCH_GAP;
use super::region::{first_epoch, generation_of};
use super::{MetadataImage, TopicImage};
use crate::config::schemas::{self, SchemaRules, UNCLEAN_EPOCH};
use crate::config::topic;

/// The first `ringlog.version` in which every broker knows conditional appends and validation.
pub(crate) const SCHEMAS_SINCE: i16 = 2;
/// The schema registry's topic.
pub(crate) const TOPIC: &str = "_schemas";

/// Why the schema registry must not write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaWriteBlock {
    /// The cluster is being restored from a backup.
    Restoring,
    /// The cluster follows another region.
    FollowerRegion,
    /// `_schemas` is a mirror.
    Mirrored,
    /// Some broker may run an older release.
    OldVersion,
}

impl MetadataImage {
    /// Whether no broker can ignore a topic's schema settings.
    pub(crate) fn supports_schemas(&self) -> bool {
        !self.has_local_peers() || self.features().get(RINGLOG_VERSION).is_some_and(|level| *level >= SCHEMAS_SINCE)
    }

    /// A topic that has a schema setting.
    pub(crate) fn topic_with_schema_settings(&self) -> Option<&TopicImage> {
        let has_any = |it: &&TopicImage| topic::SCHEMAS.iter().any(|key| it.overrides.contains_key(key.name));
        self.topics().map(|it| &**it).find(has_any)
    }

    /// Whether this is a new cluster that serves the registry, and so starts at [`SCHEMAS_SINCE`]. A single node needs no level.
    pub(crate) fn begins_with_schemas(&self) -> bool {
        let settings = self.settings();
        self.topic_count() == 0 && settings.has_inter_broker_listener() && schemas::has_listener(&settings.statics)
    }

    /// Whether any topic validates schema ids.
    #[doc(hidden)]
    pub fn validates_schemas(&self) -> bool {
        self.topics().any(|it| SchemaRules::of(&it.overrides).validates())
    }

    /// Why the schema registry must not write now, if so.
    #[doc(hidden)]
    pub fn schema_write_block(&self) -> Option<SchemaWriteBlock> {
        if self.is_restoring() {
            Some(SchemaWriteBlock::Restoring)
        } else if self.region_role().is_read_only() {
            Some(SchemaWriteBlock::FollowerRegion)
        } else if self.topic(TOPIC).is_some_and(|it| it.settings.is_mirrored) {
            Some(SchemaWriteBlock::Mirrored)
        } else {
            (!self.supports_schemas()).then_some(SchemaWriteBlock::OldVersion)
        }
    }

    /// The leader epoch of `_schemas`, up to which [`schema_history`](Self::schema_history) knows of losses.
    #[doc(hidden)]
    pub fn schema_leader_epoch(&self) -> Option<i32> {
        Some(self.topic(TOPIC)?.partition(0)?.leader_epoch)
    }

    /// A text that changes whenever `_schemas` may have lost acknowledged records; `None` if it never has. A promoted region and a
    /// restored cluster have a new generation, and a recovery of the quorum leaves a gap in the leader epochs.
    #[doc(hidden)]
    pub fn schema_history(&self) -> Option<String> {
        let topic = self.topic(TOPIC);
        let epoch = self.schema_leader_epoch().unwrap_or(0).max(0);
        let recoveries = (epoch - first_epoch(generation_of(epoch))) / LEADER_EPOCH_GAP;
        let unclean = topic.and_then(|it| it.overrides.get(UNCLEAN_EPOCH)).map_or("0", |epoch| epoch.trim());
        Some(format!("{}.{recoveries}.{unclean}", self.generation())).filter(|history| history != "0.0.0")
    }
}
