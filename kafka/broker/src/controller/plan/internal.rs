//! What the brokers' own topics must be like, whoever made them: offsets of groups and states of transactions are the newest
//! record of each key, so they are compacted; the state of share groups is not, because each record builds on those before.
//!
//! The settings are those that Kafka 4.3.1 gives them (`groupMetadataTopicConfigs`, `transactionTopicConfigs`,
//! `shareGroupStateTopicConfigs`). Deviation from Kafka: there an administrator may take the policy away.

use super::{Plan, Rejection};
use crate::config::resource::ResourceType;
use crate::config::{TopicSettings, Values};
use crate::metadata::record;
use crate::metadata::{INTERNAL_TOPICS, MetadataImage, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use protocol::ErrorCode;
use protocol::btree::CollectBTree;

/// Whether an internal topic is compacted; `None` for all others, which may be as they like.
fn must_compact(name: &str) -> Option<bool> {
    match name {
        OFFSETS_TOPIC | TRANSACTIONS_TOPIC => Some(true),
        SHARE_STATE_TOPIC => Some(false),
        _ => None,
    }
}

/// What an internal topic gets when it is made; nothing for all others.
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

/// Refuses values of its own that would cost an internal topic what is in it.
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
    /// Gives internal topics the policy that they must have, and says which got it: a Kafka folder that was taken over without
    /// its settings had them deleted by age.
    pub(super) fn mend_internal_topics(&mut self) -> Vec<&'static str> {
        let mut mended = Vec::new();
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
            mended.push(*name);
        }
        mended
    }
}
