//! The layers that can supply a config value, in order of precedence, as DescribeConfigs reports them.

use super::topic::{self, TopicKey};
use std::borrow::Cow;
use std::collections::BTreeMap;

#[doc(hidden)]
pub use crate::compat::in_layers::*;

/// A value and the layer that it came from.
pub type SourcedValue<'a> = (Cow<'a, str>, Source);

/// Values by key.
pub type Values = BTreeMap<String, String>;

/// Which layer a value came from, with Kafka's number for it in DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum Source {
    /// Set on the topic.
    Topic = 1,
    /// Set at run time on this broker.
    DynamicBroker = 2,
    /// Set at run time on all brokers.
    DynamicDefault = 3,
    /// Set in the properties file or on the command line.
    Static = 4,
    /// The built-in default.
    Default = 5,
    /// The level of a logger, set at run time or not.
    Logger = 6,
    /// Set on a client metrics subscription.
    ClientMetrics = 7,
    /// Set on a group.
    Group = 8,
}

/// The layers of a broker's configuration.
#[derive(Clone, Copy, Debug)]
pub struct Layers<'a> {
    /// Set at run time on this broker.
    pub broker: &'a Values,
    /// Set at run time on all brokers.
    pub cluster: &'a Values,
    /// Set in the properties file or on the command line.
    pub statics: &'a Values,
}

impl<'a> Layers<'a> {
    /// Every configured value of these broker keys, in order of precedence: by layer, then by key.
    pub fn configured_values(
        self,
        keys: impl Iterator<Item = &'a str> + Clone,
    ) -> impl Iterator<Item = (&'a str, &'a str, Source)> {
        [(self.broker, Source::DynamicBroker), (self.cluster, Source::DynamicDefault), (self.statics, Source::Static)]
            .into_iter()
            .flat_map(move |(values, source)| {
                keys.clone().filter_map(move |key| values.get(key).map(|value| (key, value.as_str(), source)))
            })
    }

    /// The effective value of a broker key, and its source; `None` if it is not set and Kafka has no default.
    pub fn broker_value(self, name: &'a str) -> Option<SourcedValue<'a>> {
        let default = || Some((super::broker::find(name)?.default?.into(), Source::Default));
        self.configured_values([name].into_iter())
            .next()
            .map(|(_, value, source)| (value.into(), source))
            .or_else(default)
    }

    /// The value that was set at run time for this broker, or else for all brokers.
    pub(crate) fn dynamic(self, name: &str) -> Option<&'a str> {
        self.broker.get(name).or_else(|| self.cluster.get(name)).map(|value| value.trim())
    }

    /// The effective value of a broker key, parsed as `T`.
    pub fn broker_parsed<T: std::str::FromStr>(self, name: &'a str) -> Option<T> {
        self.broker_value(name)?.0.trim().parse().ok()
    }

    /// The effective value of a topic key, and its source.
    pub fn topic_value(self, key: &TopicKey, overrides: &'a Values) -> SourcedValue<'a> {
        if let Some(value) = overrides.get(key.name) {
            return (Cow::Borrowed(value), Source::Topic);
        }

        // A broker key may accept more than the topic key. The default then applies, and is what DescribeConfigs must show.
        let configured = self.configured_values(key.synonyms.iter().map(|synonym| synonym.key)).next();
        let inherited = configured.and_then(|(name, value, source)| {
            let value = key.synonyms.iter().find(|synonym| synonym.key == name)?.convert(value);
            topic::validate(key.name, &value).is_ok().then_some((Cow::Owned(value), source))
        });
        inherited.unwrap_or((Cow::Borrowed(key.default), Source::Default))
    }
}
