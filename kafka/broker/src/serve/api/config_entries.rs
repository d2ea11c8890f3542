//! Builds the entries of a DescribeConfigs response for each type of resource: value, source, synonyms, type and
//! documentation.
//!
//! `durability` has its effective value on this broker, which flush settings can strengthen; other brokers' files are
//! unknown here. It is listed only if it is set or requested by name, because tools copy every listed key to Kafka
//! clusters.

use super::effective_configs;
use crate::config::broker::{self, BrokerKey, HOST_DEFAULT_PREFIX, Scope};
use crate::config::client_metrics::{self, ClientMetricsKey};
use crate::config::group::{self, GroupKey};
use crate::config::layers::{Source, Values};
use crate::config::topic::{self, TopicKey};
use crate::config::value::{Kind, shown};
use crate::config::{DurabilityClass, TopicSettings};
use crate::loggers::Loggers;
use crate::metadata::features::BOOTSTRAP_PREFIX;
use crate::metadata::{MetadataImage, TopicImage};
use crate::settings::ControllerListener;
use protocol::Str;
use protocol::btree::CollectBTree;
use protocol::messages::describe_configs::{DescribeConfigsResourceResult, DescribeConfigsSynonym};
use std::collections::BTreeSet;

/// Kafka's `ConfigType.UNKNOWN`.
const UNKNOWN_TYPE: i8 = 0;
const DURABILITY: &str = "durability";

/// One configuration key in a response.
pub(crate) type Entry = DescribeConfigsResourceResult<'static>;

type Synonym = DescribeConfigsSynonym<'static>;

/// A `durability` that `flush.ms` has strengthened keeps the source of the key itself. Tools would take the source
/// "topic" for an override, and copy it to clusters that do not know the key.
fn topic_value(image: &MetadataImage, topic: &TopicImage, key: &TopicKey) -> (String, Source) {
    let (value, source) = image.layers().topic_value(key, &topic.overrides);
    match key.name {
        DURABILITY => (DurabilityClass::word_of(topic.settings.durability).to_owned(), source),
        _ => (shown(key.kind, &value), source),
    }
}

/// Describes the configurations in a metadata image.
pub(crate) struct Describe<'i> {
    pub(crate) image: &'i MetadataImage,
    /// The request's `include_synonyms`.
    pub(crate) synonyms: bool,
    /// The request's `include_documentation`.
    pub(crate) documentation: bool,
}

impl Describe<'_> {
    pub(crate) fn topic(&self, topic: &TopicImage) -> Vec<Entry> {
        topic::described(&topic.overrides).map(|key| self.topic_entry(topic, key)).collect()
    }

    fn topic_entry(&self, topic: &TopicImage, key: &'static TopicKey) -> Entry {
        let (value, source) = topic_value(self.image, topic, key);
        let mut synonyms = Vec::new();
        if self.synonyms {
            let overridden = topic.overrides.get(key.name);
            synonyms.extend(overridden.map(|value| synonym(key.name, &shown(key.kind, value), Source::Topic)));
            let names: Vec<&'static str> = key.synonyms.iter().map(|synonym| synonym.key).collect();
            synonyms.extend(self.synonyms_of(&names, key.kind));
        }
        self.entry(key.name, Some(value), source, synonyms, key.kind, key.doc)
    }

    /// The configured values of these broker keys, followed by their defaults. If the first key has neither a value nor
    /// a default, all defaults are left out, because those of its fallback keys would mislead.
    fn synonyms_of(&self, names: &[&'static str], kind: Kind) -> Vec<Synonym> {
        let configured = self.image.layers().configured_values(names.iter().copied());
        let mut synonyms: Vec<Synonym> =
            configured.map(|(name, value, source)| synonym(name, &shown(kind, value), source)).collect();
        let defaults = names.iter().filter_map(|name| Some((*name, effective_configs::default(self.image, name)?)));
        let defaults: Vec<(&str, String)> = defaults.collect();
        let first = names.first().copied().unwrap_or_default();
        if synonyms.iter().any(|known| known.name == first) || defaults.iter().any(|(name, _)| *name == first) {
            synonyms.extend(defaults.into_iter().map(|(name, value)| synonym(name, &value, Source::Default)));
        }
        synonyms
    }

    /// The dynamic cluster-wide defaults.
    pub(crate) fn all_brokers(&self) -> Vec<Entry> {
        let set = self.image.layers().cluster;
        let entry = |key: &'static BrokerKey| {
            let value = set.get(key.name)?;
            let value = (key.kind != Kind::Password).then(|| shown(key.kind, value));
            let configured =
                Synonym { value: value.clone().map(Into::into), ..synonym(key.name, "", Source::DynamicDefault) };
            let synonyms = if self.synonyms { vec![configured] } else { Vec::new() };
            Some(self.broker_entry(key, value, Source::DynamicDefault, synonyms))
        };
        let known = broker::keys().filter_map(entry);
        known.chain(self.unknown_entries(&[(set, Source::DynamicDefault)])).collect()
    }

    pub(crate) fn broker(&self) -> Vec<Entry> {
        let entries = broker::keys().map(|key| self.local_broker_entry(key));
        let layers = self.image.layers();
        let layers = [
            (layers.broker, Source::DynamicBroker),
            (layers.cluster, Source::DynamicDefault),
            (layers.statics, Source::Static),
        ];
        entries.chain(self.unknown_entries(&layers)).collect()
    }

    /// The keys in these layers, highest precedence first, that are not broker settings. They may belong to plugins, so
    /// they are treated as sensitive. A listener-prefixed key is treated like its base key.
    fn unknown_entries(&self, layers: &[(&Values, Source)]) -> Vec<Entry> {
        let names: BTreeSet<&str> =
            layers.iter().flat_map(|(values, _)| values.keys()).map(String::as_str).collect_set();
        let internal = [BOOTSTRAP_PREFIX, HOST_DEFAULT_PREFIX, ControllerListener::PREFIX];
        let is_internal = |name: &str| internal.iter().any(|prefix| name.starts_with(prefix));
        let unknown_entries = names.into_iter().filter(|name| broker::find(name).is_none() && !is_internal(name));
        unknown_entries.filter_map(|name| self.unknown_entry(name, layers)).collect()
    }

    fn unknown_entry(&self, name: &str, layers: &[(&Values, Source)]) -> Option<Entry> {
        let base = broker::base(name);
        let visible = base.filter(|key| key.kind != Kind::Password);
        let value = |text: &str| visible.map(|key| shown(key.kind, text).into());
        let set = layers.iter().filter_map(|(values, source)| Some((values.get(name)?.as_str(), *source)));
        let mut synonyms: Vec<Synonym> =
            set.clone().map(|(text, source)| Synonym { value: value(text), ..synonym(name, "", source) }).collect();
        synonyms.extend(visible.and_then(|key| Some(synonym(key.name, key.default?, Source::Default))));
        let (text, source) = set.into_iter().next()?;
        Some(Entry {
            name: name.to_owned().into(),
            value: value(text),
            read_only: true,
            config_source: source as i8,
            is_sensitive: visible.is_none(),
            synonyms: if self.synonyms { synonyms } else { Vec::new() },
            config_type: base.map_or(UNKNOWN_TYPE, |key| key.kind as i8),
            is_default: false,
            documentation: None,
        })
    }

    fn local_broker_entry(&self, key: &'static BrokerKey) -> Entry {
        let settings = self.image.settings();
        let layers = self.image.layers();
        let (value, source) = match (key.name, layers.broker_value(key.name)) {
            // Both keys report the node's id, whichever of them was set.
            ("node.id" | "broker.id", _) => (Some(settings.node_id.to_string()), self.source_of_id()),
            (DURABILITY, Some((_, source))) => {
                (Some(DurabilityClass::word_of(TopicSettings::default_durability(layers)).to_owned()), source)
            }
            (_, None | Some((_, Source::Default))) => {
                (effective_configs::default(self.image, key.name).map(|value| shown(key.kind, &value)), Source::Default)
            }
            (_, Some((value, source))) => {
                (effective_configs::capped(self.image, key.name).or_else(|| Some(shown(key.kind, &value))), source)
            }
        };

        let secret = key.kind == Kind::Password;
        let mut synonyms = Vec::new();
        if self.synonyms {
            let names = match broker::synonyms(key.name) {
                [] => &[key.name],
                several => several,
            };
            let configured = self.synonyms_of(names, key.kind).into_iter();
            synonyms.extend(self.id_alias(key, &value));
            synonyms.extend(configured.skip_while(|synonym| synonym.name != key.name));
            if secret {
                synonyms.iter_mut().for_each(|synonym| synonym.value = None);
            }
        }
        self.broker_entry(key, value.filter(|_| !secret), source, synonyms)
    }

    /// If only one of `node.id` and `broker.id` is set, the other gets a synonym with the same value and source.
    fn id_alias(&self, key: &BrokerKey, value: &Option<String>) -> Option<Synonym> {
        let is_id = matches!(key.name, "node.id" | "broker.id");
        let is_configured = self.image.layers().configured_values([key.name].into_iter()).next().is_some();
        let source = self.source_of_id();
        let value = value.as_ref().filter(|_| is_id && !is_configured && source != Source::Default)?;
        Some(synonym(key.name, value, source))
    }

    fn source_of_id(&self) -> Source {
        let configured = self.image.layers().configured_values(["node.id", "broker.id"].into_iter()).next();
        configured.map_or(Source::Default, |(_, _, source)| source)
    }

    fn broker_entry(
        &self,
        key: &'static BrokerKey,
        value: Option<String>,
        source: Source,
        synonyms: Vec<Synonym>,
    ) -> Entry {
        let entry = self.entry(key.name, value, source, synonyms, key.kind, "");
        Entry {
            read_only: key.scope == Scope::Fixed,
            is_sensitive: key.kind == Kind::Password,
            documentation: self.documentation.then(|| key.doc().into()),
            ..entry
        }
    }

    pub(crate) fn loggers(&self, loggers: &Loggers) -> Vec<Entry> {
        let entry = |(name, level): (&str, crate::loggers::Level)| Entry {
            name: name.to_owned().into(),
            value: Some(level.name().into()),
            config_source: Source::Logger as i8,
            documentation: self.documentation.then_some("".into()),
            ..Entry::default()
        };
        loggers.all().map(entry).collect()
    }

    pub(crate) fn client_metrics(&self, name: &str) -> Vec<Entry> {
        let set = self.image.client_metrics(name);
        let entry = |key: &'static ClientMetricsKey| {
            let overridden = set.and_then(|values| values.get(key.name)).map(|value| shown(key.kind, value));
            let configured = overridden.iter().filter(|_| self.synonyms);
            let synonyms = configured.map(|value| synonym(key.name, value, Source::ClientMetrics)).collect();
            let source = if overridden.is_some() { Source::ClientMetrics } else { Source::Default };
            let value = overridden.unwrap_or_else(|| key.default.to_owned());
            self.entry(key.name, Some(value), source, synonyms, key.kind, key.doc)
        };
        client_metrics::KEYS.iter().map(entry).collect()
    }

    pub(crate) fn group(&self, name: &str) -> Vec<Entry> {
        let set = self.image.group_configs(name);
        let entry = |key: &'static GroupKey| {
            let (value, source) = key.value(self.image.layers(), set);
            let mut synonyms = Vec::new();
            if self.synonyms {
                let overridden = set.and_then(|values| values.get(key.name));
                synonyms.extend(overridden.map(|value| synonym(key.name, &shown(key.kind, value), Source::Group)));
                match key.synonym {
                    Some(name) => synonyms.extend(self.synonyms_of(&[name], key.kind)),
                    None => synonyms.push(synonym(key.name, key.default, Source::Default)),
                }
            }
            self.entry(key.name, Some(shown(key.kind, &value)), source, synonyms, key.kind, key.doc)
        };
        group::KEYS.iter().map(entry).collect()
    }

    fn entry(
        &self,
        name: &'static str,
        value: Option<String>,
        source: Source,
        synonyms: Vec<Synonym>,
        kind: Kind,
        doc: &'static str,
    ) -> Entry {
        Entry {
            name: name.into(),
            value: value.map(Into::into),
            read_only: false,
            config_source: source as i8,
            is_sensitive: false,
            synonyms,
            config_type: kind as i8,
            is_default: false,
            documentation: self.documentation.then_some(doc.into()),
        }
    }
}

/// Whether an entry belongs in the response to a request for these `keys`, or for all.
pub(crate) fn is_wanted(entry: &Entry, keys: Option<&[Str<'_>]>) -> bool {
    match keys.filter(|keys| !keys.is_empty()) {
        Some(keys) => keys.contains(&entry.name) && (entry.name == DURABILITY || is_shown(entry)),
        None => is_shown(entry),
    }
}

/// Some keys are listed only if they are set.
fn is_shown(entry: &Entry) -> bool {
    let is_hidden_by_default = crate::config::topic::OWN.contains(&&*entry.name) || !broker::is_listed(&entry.name);
    !is_hidden_by_default || entry.config_source != Source::Default as i8
}

fn synonym(name: &str, value: &str, source: Source) -> Synonym {
    DescribeConfigsSynonym { name: name.to_owned().into(), value: Some(value.to_owned().into()), source: source as i8 }
}
