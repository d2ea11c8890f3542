//! The entries of a described configuration, by kind of resource: value, source, synonyms, type, documentation.
//!
//! `durability` has the value in force on this broker, which flush settings can strengthen; other brokers' files are unknown here. It is
//! shown only where it is set or is requested by name, because tools copy every key they are told to Kafka clusters.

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

/// Kafka's number for the type of a value that nobody knows.
const UNKNOWN_TYPE: i8 = 0;
const DURABILITY: &str = "durability";

/// One key of an answer.
pub(crate) type Entry = DescribeConfigsResourceResult<'static>;

type Synonym = DescribeConfigsSynonym<'static>;

/// A `durability` that `flush.ms` has strengthened keeps the source of the key itself. Tools would take the source "topic" for an
/// override, and copy it to clusters that do not know the key.
fn topic_value(image: &MetadataImage, topic: &TopicImage, key: &TopicKey) -> (String, Source) {
    let (value, source) = image.layers().topic_value(key, &topic.overrides);
    match key.name {
        DURABILITY => (DurabilityClass::word_of(topic.settings.durability).to_owned(), source),
        _ => (shown(key.kind, &value), source),
    }
}

/// Describes what an image says.
pub(crate) struct Describe<'i> {
    pub(crate) image: &'i MetadataImage,
    /// Synonyms are wanted.
    pub(crate) synonyms: bool,
    /// Documentation is wanted.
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
            let own = topic.overrides.get(key.name);
            synonyms.extend(own.map(|value| synonym(key.name, &shown(key.kind, value), Source::Topic)));
            let names: Vec<&'static str> = key.synonyms.iter().map(|synonym| synonym.key).collect();
            synonyms.extend(self.said_of(&names, key.kind));
        }
        self.entry(key.name, Some(value), source, synonyms, key.kind, key.doc)
    }

    /// What was said about broker keys, and their defaults behind it. Only the first of several keys is known to a reader by that
    /// name: where nothing is said about it, defaults of others would mislead.
    fn said_of(&self, names: &[&'static str], kind: Kind) -> Vec<Synonym> {
        let said = self.image.layers().said(names.iter().copied());
        let mut synonyms: Vec<Synonym> =
            said.map(|(name, value, source)| synonym(name, &shown(kind, value), source)).collect();
        let defaults = names.iter().filter_map(|name| Some((*name, effective_configs::default(self.image, name)?)));
        let defaults: Vec<(&str, String)> = defaults.collect();
        let first = names.first().copied().unwrap_or_default();
        if synonyms.iter().any(|known| known.name == first) || defaults.iter().any(|(name, _)| *name == first) {
            synonyms.extend(defaults.into_iter().map(|(name, value)| synonym(name, &value, Source::Default)));
        }
        synonyms
    }

    /// What was set for all brokers at run time.
    pub(crate) fn all_brokers(&self) -> Vec<Entry> {
        let set = self.image.layers().cluster;
        let entry = |key: &'static BrokerKey| {
            let value = set.get(key.name)?;
            let value = (key.kind != Kind::Password).then(|| shown(key.kind, value));
            let said =
                Synonym { value: value.clone().map(Into::into), ..synonym(key.name, "", Source::DynamicDefault) };
            let synonyms = if self.synonyms { vec![said] } else { Vec::new() };
            Some(self.broker_entry(key, value, Source::DynamicDefault, synonyms))
        };
        let known = broker::keys().filter_map(entry);
        known.chain(self.others(&[(set, Source::DynamicDefault)])).collect()
    }

    pub(crate) fn broker(&self) -> Vec<Entry> {
        let entries = broker::keys().map(|key| self.own_entry(key));
        let layers = self.image.layers();
        let layers = [
            (layers.broker, Source::DynamicBroker),
            (layers.cluster, Source::DynamicDefault),
            (layers.statics, Source::Static),
        ];
        entries.chain(self.others(&layers)).collect()
    }

    /// What was set in these layers, strongest first, under names that are no broker's key: for plug-ins, as far as anybody knows,
    /// and so perhaps secret. Those of one listener are like the key that they are based on.
    fn others(&self, layers: &[(&Values, Source)]) -> Vec<Entry> {
        let names: BTreeSet<&str> =
            layers.iter().flat_map(|(values, _)| values.keys()).map(String::as_str).collect_set();
        let internal = [BOOTSTRAP_PREFIX, HOST_DEFAULT_PREFIX, ControllerListener::PREFIX];
        let is_internal = |name: &str| internal.iter().any(|prefix| name.starts_with(prefix));
        let others = names.into_iter().filter(|name| broker::find(name).is_none() && !is_internal(name));
        others.filter_map(|name| self.other(name, layers)).collect()
    }

    fn other(&self, name: &str, layers: &[(&Values, Source)]) -> Option<Entry> {
        let base = broker::base(name);
        let open = base.filter(|key| key.kind != Kind::Password);
        let value = |text: &str| open.map(|key| shown(key.kind, text).into());
        let set = layers.iter().filter_map(|(values, source)| Some((values.get(name)?.as_str(), *source)));
        let mut synonyms: Vec<Synonym> =
            set.clone().map(|(text, source)| Synonym { value: value(text), ..synonym(name, "", source) }).collect();
        synonyms.extend(open.and_then(|key| Some(synonym(key.name, key.default?, Source::Default))));
        let (text, source) = set.into_iter().next()?;
        Some(Entry {
            name: name.to_owned().into(),
            value: value(text),
            read_only: true,
            config_source: source as i8,
            is_sensitive: open.is_none(),
            synonyms: if self.synonyms { synonyms } else { Vec::new() },
            config_type: base.map_or(UNKNOWN_TYPE, |key| key.kind as i8),
            is_default: false,
            documentation: None,
        })
    }

    fn own_entry(&self, key: &'static BrokerKey) -> Entry {
        let settings = self.image.settings();
        let layers = self.image.layers();
        let (value, source) = match (key.name, layers.broker_value(key.name)) {
            // They name the same broker, whichever of them was set.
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
            let said = self.said_of(names, key.kind).into_iter();
            synonyms.extend(self.other_name_of_id(key, &value));
            synonyms.extend(said.skip_while(|synonym| synonym.name != key.name));
            if secret {
                synonyms.iter_mut().for_each(|synonym| synonym.value = None);
            }
        }
        self.broker_entry(key, value.filter(|_| !secret), source, synonyms)
    }

    /// Of `node.id` and `broker.id`, whichever was not set takes the other's value, as if it had been.
    fn other_name_of_id(&self, key: &BrokerKey, value: &Option<String>) -> Option<Synonym> {
        let is_id = matches!(key.name, "node.id" | "broker.id");
        let is_said = self.image.layers().said([key.name].into_iter()).next().is_some();
        let source = self.source_of_id();
        let value = value.as_ref().filter(|_| is_id && !is_said && source != Source::Default)?;
        Some(synonym(key.name, value, source))
    }

    fn source_of_id(&self) -> Source {
        let said = self.image.layers().said(["node.id", "broker.id"].into_iter()).next();
        said.map_or(Source::Default, |(_, _, source)| source)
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
            let own = set.and_then(|values| values.get(key.name)).map(|value| shown(key.kind, value));
            let said = own.iter().filter(|_| self.synonyms);
            let synonyms = said.map(|value| synonym(key.name, value, Source::ClientMetrics)).collect();
            let source = if own.is_some() { Source::ClientMetrics } else { Source::Default };
            let value = own.unwrap_or_else(|| key.default.to_owned());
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
                let own = set.and_then(|values| values.get(key.name));
                synonyms.extend(own.map(|value| synonym(key.name, &shown(key.kind, value), Source::Group)));
                match key.synonym {
                    Some(name) => synonyms.extend(self.said_of(&[name], key.kind)),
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

/// Some keys are shown only where somebody set them.
fn is_shown(entry: &Entry) -> bool {
    let quiet = crate::config::topic::OWN.contains(&&*entry.name) || !broker::is_listed(&entry.name);
    !quiet || entry.config_source != Source::Default as i8
}

fn synonym(name: &str, value: &str, source: Source) -> Synonym {
    DescribeConfigsSynonym { name: name.to_owned().into(), value: Some(value.to_owned().into()), source: source as i8 }
}
