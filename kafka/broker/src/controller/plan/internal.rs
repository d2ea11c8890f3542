//! The required configuration of internal topics, however they were created. Committed offsets and transaction states
//! are the newest record of each key, so their topics are compacted. Share group state is not, because each record
//! builds on earlier ones.
//!
//! The settings are those that Kafka 4.3.1 gives them (`groupMetadataTopicConfigs`, `transactionTopicConfigs`,
//! `shareGroupStateTopicConfigs`). Deviation from Kafka: there, an administrator may change the cleanup policy.

use super::{Plan, Rejection};
use crate::config::resource::ResourceType;
use crate::config::{TopicSettings, Values};
use crate::metadata::record;
use crate::metadata::{INTERNAL_TOPICS, MetadataImage, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use protocol::ErrorCode;
use protocol::btree::CollectBTree;

/// Whether an internal topic must be compacted. `None` for any other topic.
fn must_compact(name: &str) -> Option<bool> {
    match name {
        OFFSETS_TOPIC | TRANSACTIONS_TOPIC => Some(true),
        SHARE_STATE_TOPIC => Some(false),
        _ => None,
    }
}

/// The configuration with which an internal topic is created. It is empty for any other topic.
pub(crate) fn defaults(image: &MetadataImage, name: &str) -> Values {
    let fixed = |value: &str| Some(value.to_owned());
    let broker = |key: &'static str| image.layers().broker_value(key).map(|(value, _)| value.into_owned());
    let configs = match name {
        OFFSETS_TOPIC => vec![
            ("cleanup.policy", fixed("compact")),
            ("compression.type", fixed("producer")),
            ("segment.bytes", Some(image.settings().offsets_topic_segment_bytes.max(1 << 20).to_string())),
        ],
        TRANSACTIONS_TOPIC => vec![
            ("cleanup.policy", fixed("compact")),
            ("compression.type", fixed("uncompressed")),
            ("unclean.leader.election.enable", fixed("false")),
            ("min.insync.replicas", broker("transaction.state.log.min.isr")),
            ("segment.bytes", broker("transaction.state.log.segment.bytes")),
        ],
        // Kafka leaves `retention.bytes` to the broker default, which could delete a snapshot that is still needed.
        SHARE_STATE_TOPIC => vec![
            ("cleanup.policy", fixed("delete")),
            ("compression.type", fixed("producer")),
            ("retention.ms", fixed("-1")),
            ("retention.bytes", fixed("-1")),
            ("min.insync.replicas", broker("share.coordinator.state.topic.min.isr")),
            ("segment.bytes", broker("share.coordinator.state.topic.segment.bytes")),
        ],
        _ => Vec::new(),
    };
    configs.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect_map()
}

/// Rejects overrides that would make an internal topic lose records that are still needed.
pub(super) fn check(image: &MetadataImage, name: &str, values: &Values) -> Result<(), Rejection> {
    let Some(compact) = must_compact(name) else { return Ok(()) };
    if TopicSettings::resolve(image.layers(), values, true).cleanup_policy.compact == compact {
        return Ok(());
    }
    let message = if compact {
        format!(
            "{name} keeps the newest record of each key for as long as it is needed: cleanup.policy must have compact, or retention would delete what groups and producers rely on."
        )
    } else {
        format!("{name} must not be compacted: each record builds on those before it.")
    };
    Err(Rejection::new(ErrorCode::InvalidConfig, message))
}

impl Plan {
    /// Restores the required cleanup policy of internal topics, and returns those that lacked it. A Kafka log directory
    /// that was taken over without its configuration would otherwise have their records deleted by age.
    pub(super) fn repair_internal_topics(&mut self) -> Vec<&'static str> {
        let mut repaired = Vec::new();
        for name in INTERNAL_TOPICS {
            let (Some(compact), Some(topic)) = (must_compact(name), self.image.topic(name)) else { continue };
            if topic.settings.cleanup_policy.compact == compact {
                continue;
            }
            let has_limit = topic.overrides.contains_key("retention.ms");
            let keeps_all = |key: &str| !compact && key == "retention.ms" && !has_limit;
            for (key, value) in defaults(&self.image, name) {
                if key == "cleanup.policy" || keeps_all(&key) {
                    self.push(record::config(ResourceType::Topic, name, &key, Some(&value)));
                }
            }
            repaired.push(*name);
        }
        repaired
    }
}
