//! The controller's rules for the schema settings of topics, and the protection of the registry's topic.

use super::{Plan, Rejection};
use crate::config::resource::ResourceType;
use crate::config::schemas::{REGISTRY, UNCLEAN_EPOCH, is_registry};
use crate::config::{Values, topic};
use crate::metadata::TopicImage;
use crate::metadata::features::RINGLOG_VERSION;
use crate::metadata::image::RECOVERING;
use crate::metadata::record::{self, Record};
use crate::metadata::schemas::SCHEMAS_SINCE;
use protocol::ErrorCode;
use protocol::internal::state::REGISTRY_KEYS;

const CLEANUP_POLICY: &str = "cleanup.policy";

impl Plan {
    /// Checks new overrides of a topic that has this many partitions. Removing a schema setting is always allowed.
    pub(super) fn check_schema_settings(
        &self,
        partitions: usize,
        before: &Values,
        after: &Values,
    ) -> Result<(), Rejection> {
        let has_changed = |key: &str| before.get(key) != after.get(key);
        let invalid = |message: String| Err(Rejection::new(ErrorCode::InvalidConfig, message));

        let newly_set = topic::SCHEMAS.iter().find(|key| after.contains_key(key.name) && has_changed(key.name));
        if let Some(key) = newly_set.filter(|_| !self.image.supports_schemas()) {
            return invalid(format!(
                "{} needs {RINGLOG_VERSION} {SCHEMAS_SINCE}, which prevents a rollback to release 0.3 or to Kafka. Run: \
                 ringlog kafka-features --bootstrap-server HOST:PORT upgrade --feature {RINGLOG_VERSION}={SCHEMAS_SINCE}",
                key.name
            ));
        }

        let is_suitable = partitions == 1 && after.get(CLEANUP_POLICY).is_some_and(|policy| policy.trim() == "compact");
        if !is_registry(after) || is_suitable {
            Ok(())
        } else if !is_registry(before) {
            invalid(format!("{REGISTRY}=true needs a topic with one partition and {CLEANUP_POLICY}=compact."))
        } else if has_changed(CLEANUP_POLICY) {
            invalid(format!("The schema registry's topic must stay compacted. Remove its setting {REGISTRY} first."))
        } else {
            Ok(())
        }
    }

    /// Refuses an `action` that would lose or reorder the registry's records. A follower region's copy follows the primary.
    pub(super) fn check_not_registry(&self, topic: &TopicImage, action: &str) -> Result<(), Rejection> {
        if !is_registry(&topic.overrides) || self.image.region_role().is_read_only() {
            return Ok(());
        }
        let message = format!(
            "The topic '{}' holds the schema registry's schemas and cannot {action}. Remove its setting {REGISTRY} first.",
            topic.name
        );
        Err(Rejection::new(ErrorCode::PolicyViolation, message))
    }

    /// Why `ringlog.version` cannot be lowered to `level`. An older release would ignore the settings.
    pub(super) fn schemas_prevent_level(&self, level: i16) -> Option<String> {
        let is_lowered = level < SCHEMAS_SINCE && self.level(RINGLOG_VERSION) >= SCHEMAS_SINCE;
        let topic = self.image.topic_with_schema_settings().filter(|_| is_lowered)?;
        Some(format!("The topic {} has confluent.* or ringlog.schema.* settings. Remove them first.", topic.name))
    }

    /// If `next` is an unclean election of the registry's topic, stores its leader epoch ahead of it. So every broker knows of the
    /// loss before the shortened log accepts a write, also after a snapshot.
    pub(super) fn note_unclean_election_of_schemas(&mut self, next: &Record) {
        let Record::PartitionChange(change) = next else { return };
        if change.leader < 0 || change.leader_recovery_state != RECOVERING {
            return;
        }
        let Some(topic) = self.image.topic_by_id(change.topic_id).filter(|it| is_registry(&it.overrides)).cloned()
        else {
            return;
        };
        let epoch = topic.partition(change.partition_id).map_or(0, |it| it.leader_epoch).saturating_add(1);
        self.push(record::config(ResourceType::Topic, &topic.name, UNCLEAN_EPOCH, Some(&epoch.to_string())));
    }
}

/// Keeps the overrides that prevent the reuse of schema ids, while the topic is the registry's. A legacy AlterConfigs
/// would replace them.
pub(super) fn keep_registry_state(before: &Values, after: &mut Values) {
    for &key in REGISTRY_KEYS {
        if let Some(value) = before.get(key).filter(|_| is_registry(after)) {
            after.entry(key.to_owned()).or_insert_with(|| value.clone());
        }
    }
}
