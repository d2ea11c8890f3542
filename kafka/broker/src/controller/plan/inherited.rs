//! Selects the dynamic configuration that is taken over from Kafka: whatever this broker would accept from a client.
//! The rest is logged.

use crate::config::broker::dynamic::{self, BrokerTarget};
use crate::config::broker::{SettingStatus, classify};
use crate::config::resource::ResourceType;
use crate::config::{Layers, Values, client_metrics, group, remote, topic};
use crate::metadata::MetadataImage;
use crate::metadata::record::{self, Record};
use crate::settings::BrokerSettings;
use std::collections::BTreeMap;

/// Settings that have no effect here, with the number of topics or other owners that had them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Dropped(BTreeMap<String, usize>);

impl Dropped {
    fn note(&mut self, setting: String) {
        *self.0.entry(setting).or_default() += 1;
    }

    /// Returns the valid settings, and notes the others.
    fn keep_valid(&mut self, values: Option<&Values>, is_valid: impl Fn(&str, &str) -> bool) -> Values {
        let mut values = values.cloned().unwrap_or_default();
        for (key, value) in values.extract_if(.., |key, value| !is_valid(key, value)) {
            self.note(format!("{key}={value}"));
        }
        values
    }

    /// The text for the log, or `None` if nothing was dropped.
    pub(super) fn text(&self) -> Option<String> {
        let one = |(setting, count): (&String, &usize)| match count {
            1 => setting.clone(),
            _ => format!("{setting} ({count} times)"),
        };
        let all: Vec<String> = self.0.iter().map(one).collect();
        (!all.is_empty()).then(|| all.join(", "))
    }
}

/// The overrides that a topic keeps.
pub(super) fn of_topic(kafka: &MetadataImage, name: &str, dropped: &mut Dropped) -> Values {
    // Tiered storage carries over only if it is Ringlog's own, as in a rebuild of the metadata.
    let values = kafka.configs(ResourceType::Topic, name);
    let has_kafka_tier = values.is_some_and(|values| remote::is_requested(values) && !remote::is_tiered(values));
    dropped.keep_valid(values, |key, value| match key {
        remote::EVER_TIERED => true,
        remote::ENABLE if has_kafka_tier => false,
        _ => topic::validate(key, value).is_ok(),
    })
}

/// The configuration of one broker, or the cluster-wide default if `broker` is empty. Dropped values are not logged,
/// because some are secrets.
pub(super) fn of_broker(kafka: &MetadataImage, broker: &str, dropped: &mut Dropped) -> Values {
    let target = if broker.is_empty() { BrokerTarget::All } else { BrokerTarget::One };
    let mut values = kafka.configs(ResourceType::Broker, broker).cloned().unwrap_or_default();
    values.retain(|key, value| {
        let one = Values::from([(key.clone(), value.clone())]);
        let is_taken = dynamic::validate(&one, target).is_ok();
        if !is_taken || matches!(classify(key, value), Ok(SettingStatus::Notice(_) | SettingStatus::Historic(_))) {
            dropped.note(key.clone());
        }
        is_taken
    });
    values
}

/// The configuration that a group keeps.
pub(super) fn of_group(kafka: &MetadataImage, name: &str, layers: Layers<'_>, dropped: &mut Dropped) -> Values {
    dropped.keep_valid(kafka.configs(ResourceType::Group, name), |key, value| {
        group::validate(layers, &Values::from([(key.to_owned(), value.to_owned())])).is_ok()
    })
}

/// The configuration that a client metrics subscription keeps.
pub(super) fn of_client_metrics(kafka: &MetadataImage, name: &str, dropped: &mut Dropped) -> Values {
    let values = kafka.configs(ResourceType::ClientMetrics, name).cloned().unwrap_or_default();
    if client_metrics::validate(&values).is_ok() {
        return values;
    }
    dropped.note(format!("client metrics {name}"));
    Values::new()
}

/// Kafka's configuration that this broker did not take over: that of other brokers, and invalid values. It is restored
/// when the log directory is handed back to Kafka, except for topics that were deleted here.
pub(crate) fn not_taken_over(kafka: &MetadataImage, image: &MetadataImage) -> Vec<Record> {
    let node = image.settings().node_id.to_string();
    let dropped = &mut Dropped::default();
    let mut found = Vec::new();
    for owner in ResourceType::ALL {
        for name in kafka.configured(owner) {
            let taken = match owner {
                ResourceType::Topic if kafka.topic(name).is_none_or(|topic| image.topic_by_id(topic.id).is_none()) => {
                    continue;
                }
                ResourceType::Topic => of_topic(kafka, name, dropped),
                ResourceType::Broker if name.is_empty() || name == node => of_broker(kafka, name, dropped),
                ResourceType::Broker | ResourceType::BrokerLogger => Values::new(),
                ResourceType::ClientMetrics => of_client_metrics(kafka, name, dropped),
                ResourceType::Group => of_group(kafka, name, image.layers(), dropped),
            };
            let others = kafka.configs(owner, name).into_iter().flatten().filter(|(key, _)| !taken.contains_key(*key));
            found.extend(others.map(|(key, value)| record::config(owner, name, key, Some(value))));
        }
    }
    found
}

/// A warning if Kafka's metadata has ACLs that this broker does not enforce.
pub(super) fn not_in_force(kafka: &MetadataImage, settings: &BrokerSettings) -> Option<String> {
    let count = kafka.clients().acls.iter().len();
    (count > 0 && settings.security.authorizer.is_none()).then(|| {
        format!(
            "Kafka's metadata has ACLs ({count}), but they are not enforced: without authorizer.class.name every \
             client that reaches this broker may read, write and delete everything"
        )
    })
}
