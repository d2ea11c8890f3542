//! The topic settings of the schema registry and of broker-side validation. No broker setting supplies a default for them.

use super::layers::Values;
use super::value::boolean;

/// The broker setting that opens the registry's port.
pub(crate) const LISTENER: &str = "schema.registry.listener";

/// Marks the registry's topic.
pub(crate) const REGISTRY: &str = "ringlog.schema.registry";
pub(crate) const ID_FLOOR: &str = protocol::internal::state::SCHEMA_ID_FLOOR;
/// The controller sets it in the same batch as an unclean election of the registry's topic.
pub(crate) const UNCLEAN_EPOCH: &str = protocol::internal::state::SCHEMA_UNCLEAN_EPOCH;
pub(crate) const KEY_VALIDATION: &str = "confluent.key.schema.validation";
pub(crate) const VALUE_VALIDATION: &str = "confluent.value.schema.validation";
pub(crate) const KEY_STRATEGY: &str = "confluent.key.subject.name.strategy";
pub(crate) const VALUE_STRATEGY: &str = "confluent.value.subject.name.strategy";

pub(crate) const TOPIC_NAME: &str = "io.confluent.kafka.serializers.subject.TopicNameStrategy";
const RECORD_NAME: &str = "io.confluent.kafka.serializers.subject.RecordNameStrategy";
const TOPIC_RECORD_NAME: &str = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy";
pub(crate) const STRATEGIES: &[&str] = &[TOPIC_NAME, RECORD_NAME, TOPIC_RECORD_NAME];

/// The subject under which a record's schema must be registered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SubjectStrategy {
    /// `TOPIC-key` or `TOPIC-value`.
    Topic,
    /// The schema's record name.
    Record,
    /// `TOPIC-RECORD`.
    TopicRecord,
}

/// A topic's parsed schema settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SchemaRules {
    /// For keys and for values; `None` where they are not validated.
    pub(crate) strategies: [Option<SubjectStrategy>; 2],
    /// It is the registry's own topic, and so accepts conditional appends.
    pub(crate) is_registry: bool,
}

impl SchemaRules {
    pub(crate) fn of(overrides: &Values) -> SchemaRules {
        let strategy = |validation: &str, strategy: &str| {
            is_on(overrides, validation).then(|| match overrides.get(strategy).map(|name| name.trim()) {
                Some(RECORD_NAME) => SubjectStrategy::Record,
                Some(TOPIC_RECORD_NAME) => SubjectStrategy::TopicRecord,
                _ => SubjectStrategy::Topic,
            })
        };
        let strategies = [strategy(KEY_VALIDATION, KEY_STRATEGY), strategy(VALUE_VALIDATION, VALUE_STRATEGY)];
        SchemaRules { strategies, is_registry: is_registry(overrides) }
    }

    #[inline]
    pub(crate) fn validates(self) -> bool {
        self.strategies[0].is_some() || self.strategies[1].is_some()
    }
}

/// Whether a topic with these overrides is marked as the registry's.
pub(crate) fn is_registry(overrides: &Values) -> bool {
    is_on(overrides, REGISTRY)
}

/// Whether a node with these static settings serves the registry.
pub(crate) fn has_listener(statics: &Values) -> bool {
    statics.get(LISTENER).is_some_and(|address| !address.trim().is_empty())
}

fn is_on(overrides: &Values, key: &str) -> bool {
    overrides.get(key).is_some_and(|value| boolean(value.trim()) == Some(true))
}
