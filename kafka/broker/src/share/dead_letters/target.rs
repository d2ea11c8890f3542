//! Where a share partition's dead letters go. The checks keep a group's configuration from making brokers write to arbitrary topics.
//!
//! A name that is illegal for a topic or begins with `__` is refused with `INVALID_CONFIG`. Kafka 4.4.0 refuses only
//! the latter.

use crate::PartitionKey;
use crate::config::value::boolean;
use crate::metadata::MetadataImage;
use crate::partition::produce::validate::AppendRules;
use crate::share_state::ShareKey;

/// The topic setting that allows dead letters.
const ENABLE_KEY: &str = "errors.deadletterqueue.group.enable";
const PREFIX_KEY: &str = "errors.deadletterqueue.topic.name.prefix";
const AUTO_CREATE_KEY: &str = "errors.deadletterqueue.auto.create.topics.enable";

/// The settings of a topic that the broker creates, as in Kafka.
pub(crate) const TOPIC_CONFIGS: &[(&str, &str)] = &[(ENABLE_KEY, "true"), ("message.timestamp.type", "CreateTime")];

#[derive(Debug)]
pub(super) struct Target {
    pub(super) name: String,
    pub(super) key: PartitionKey,
    pub(super) leader: i32,
    pub(super) batch_bytes_max: usize,
    pub(super) copies_records: bool,
}

pub(super) enum Unusable {
    /// This topic may be created.
    Missing(String),
    /// What is wrong, for the operator.
    Misconfigured(String),
}

impl Target {
    pub(super) fn of(image: &MetadataImage, source: &ShareKey) -> Result<Target, Unusable> {
        let of_group = |key| image.group_value(&source.group, key).unwrap_or_default();
        let of_broker = |key| image.layers().broker_parsed::<String>(key).unwrap_or_default();
        let is_true = |value: &str| boolean(value.trim()) == Some(true);

        let (name, prefix) = (of_group("errors.deadletterqueue.topic.name"), of_broker(PREFIX_KEY));
        let wrong = |what: &str| Err(Unusable::Misconfigured(format!("dead-letter topic '{name}' {what}")));
        if name.is_empty() || name.starts_with("__") || crate::controller::names::validate(&name).is_err() {
            return wrong("is not a valid name; set the group's errors.deadletterqueue.topic.name");
        } else if !name.starts_with(&prefix) {
            return wrong(&format!("must begin with '{prefix}' ({PREFIX_KEY})"));
        }

        let topic = match image.topic(&name).filter(|topic| !topic.partitions.is_empty()) {
            Some(topic) if topic.overrides.get(ENABLE_KEY).is_some_and(|value| is_true(value)) => topic,
            Some(_) => return wrong(&format!("needs {ENABLE_KEY}=true")),
            None if is_true(&of_broker(AUTO_CREATE_KEY)) => return Err(Unusable::Missing(name)),
            None => return wrong(&format!("does not exist; create it, or set {AUTO_CREATE_KEY}=true")),
        };
        let partition = &topic.partitions[source.partition.index as usize % topic.partitions.len()];
        Ok(Target {
            name,
            key: PartitionKey { topic: topic.id, index: partition.partition_id },
            leader: partition.leader,
            batch_bytes_max: AppendRules::of(&topic.settings).batch_bytes_max,
            copies_records: is_true(&of_group("errors.deadletterqueue.copy.record.enable")),
        })
    }
}
