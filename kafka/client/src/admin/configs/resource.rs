//! Config resources: listing them, and describing and altering their configs.

#[doc(hidden)]
pub use crate::compat::in_resource::*;

use crate::failure::Failure;
use crate::java;
use crate::{Api, Client, Cluster, Error, Topics};
use protocol::messages::describe_configs::{
    DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsSynonym,
};
use protocol::messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest, ListGroupsRequest,
};
use std::time::Duration;

/// The types of config resources, named as in Kafka's tools.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub enum Kind {
    Topics,
    Brokers,
    BrokerLoggers,
    ClientMetrics,
    Groups,
}

impl Kind {
    /// The plural, as `--entity-type` takes it.
    pub fn plural(self) -> &'static str {
        match self {
            Kind::Topics => "topics",
            Kind::Brokers => "brokers",
            Kind::BrokerLoggers => "broker-loggers",
            Kind::ClientMetrics => "client-metrics",
            Kind::Groups => "groups",
        }
    }

    /// The singular, which Kafka's tool forms by dropping the last letter.
    pub fn singular(self) -> &'static str {
        let plural = self.plural();
        &plural[..plural.len() - 1]
    }

    /// The resource type on the wire.
    pub fn code(self) -> i8 {
        match self {
            Kind::Topics => 2,
            Kind::Brokers => 4,
            Kind::BrokerLoggers => 8,
            Kind::ClientMetrics => 16,
            Kind::Groups => 32,
        }
    }
}

/// The defaults of all brokers, which also hold the state of the balancer and of regions.
pub static BROKER_DEFAULTS: Resource = Resource { kind: Kind::Brokers, name: String::new() };

/// Where a value comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Source(i8);

impl Source {
    /// A topic's override.
    pub const TOPIC: Source = Source(1);
    /// The value is set nowhere.
    pub const DEFAULT: Source = Source(5);

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self.0 {
            1 => "DYNAMIC_TOPIC_CONFIG",
            2 => "DYNAMIC_BROKER_CONFIG",
            3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
            4 => "STATIC_BROKER_CONFIG",
            5 => "DEFAULT_CONFIG",
            6 => "DYNAMIC_BROKER_LOGGER_CONFIG",
            7 => "DYNAMIC_CLIENT_METRICS_CONFIG",
            8 => "DYNAMIC_GROUP_CONFIG",
            _ => "UNKNOWN",
        }
    }
}

/// One config of a resource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// Its name.
    pub name: String,
    /// Its value, or `None` if it is sensitive or unset.
    pub value: Option<String>,
    /// Where the value comes from.
    pub source: Source,
    /// Whether the value is sensitive, and therefore hidden.
    pub is_sensitive: bool,
    /// Whether it cannot be changed dynamically.
    pub is_read_only: bool,
    /// The broker does not know this config, and only stores it for plug-ins.
    pub is_strange: bool,
    /// Every level that sets a value, highest precedence first, as source, name and value.
    pub synonyms: Vec<(Source, String, Option<String>)>,
}

/// A resource: its kind and name. The name is empty for the defaults of all brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Resource {
    pub kind: Kind,
    pub name: String,
}

impl Resource {
    /// The resource of this kind and name.
    pub fn new(kind: Kind, name: impl Into<String>) -> Self {
        Resource { kind, name: name.into() }
    }

    /// A resource as a user names it: `default` stands for the defaults of all brokers.
    pub fn parse(kind: Kind, name: &str) -> Result<Self, Failure> {
        match kind {
            Kind::Brokers if name == "default" => Ok(Resource::new(kind, "")),
            Kind::Brokers | Kind::BrokerLoggers if name.parse::<i32>().is_err() => Err(Failure::usage(format!(
                "{name} is not a valid broker id; expected an integer, or `broker default`"
            ))),
            _ => Ok(Resource::new(kind, name)),
        }
    }

    /// The resource as messages name it.
    pub fn shown(&self) -> String {
        match self.name.as_str() {
            "" => format!("the defaults of {}", self.kind.plural()),
            name => format!("{} `{name}`", self.kind.singular()),
        }
    }

    /// The source of configs that are set on this resource itself, or `None` if all sources count.
    fn own_source(&self) -> Option<Source> {
        match self.kind {
            Kind::Topics => Some(Source::TOPIC),
            Kind::Brokers if self.name.is_empty() => Some(Source(3)),
            Kind::Brokers => Some(Source(2)),
            Kind::BrokerLoggers => None,
            Kind::ClientMetrics => Some(Source(7)),
            Kind::Groups => Some(Source(8)),
        }
    }

    /// The broker that requests must go to. Only a broker itself knows its configs and loggers.
    fn broker(&self) -> Option<i32> {
        match self.kind {
            Kind::Brokers | Kind::BrokerLoggers => self.name.parse().ok(),
            _ => None,
        }
    }

    /// Whether the resource exists. It is true if that cannot be determined.
    pub fn exists(&self, client: &mut Client) -> Result<bool, Error> {
        // An older broker cannot list the groups that have configs, so any group may have some.
        if self.name.is_empty() || (self.kind == Kind::Groups && !lists_all_kinds(client)?) {
            return Ok(true);
        }
        Ok(list(client, self.kind)?.contains(&self.name))
    }

    /// The resource's own configs, sorted by name. With `all`, inherited and default values are included.
    pub fn read(&self, client: &mut Client, all: bool) -> Result<Vec<Entry>, Error> {
        let request =
            DescribeConfigsRequest { include_synonyms: true, ..describe_request(self.kind.code(), [&*self.name]) };
        let reply = self.send(client, &request)?;
        let response = reply.read();
        let result = response.results.first().ok_or_else(|| Error::omitted(self.shown()))?;
        Error::check(result.error_code, result.error_message.as_deref(), || self.shown())?;
        let mut entries: Vec<Entry> = result.configs.iter().map(Entry::new).collect();
        if let (Some(own), false) = (self.own_source(), all) {
            entries.retain(|entry| entry.source == own);
        }
        crate::sort::by(&mut entries, |a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    /// One setting, requested by name; none if the broker does not have it.
    pub fn entry(&self, client: &mut Client, key: &str) -> Result<Option<Entry>, Error> {
        let mut request = describe_request(self.kind.code(), [&*self.name]);
        request.resources[0].configuration_keys = Some(vec![key.into()]);
        let reply = self.send(client, &request)?;
        let response = reply.read();
        Ok(response.results.first().and_then(|result| result.configs.iter().find(|it| it.name == key)).map(Entry::new))
    }

    /// The value of `key` on one broker, without retries; none if that broker does not report it.
    pub fn value_on(&self, client: &mut Client, broker: i32, key: &str, timeout: Duration) -> Option<String> {
        let mut request = describe_request(self.kind.code(), [&*self.name]);
        request.resources[0].configuration_keys = Some(vec![key.into()]);
        let reply = client.broker_within(broker, &request, timeout).ok()?;
        reply.read().results.first()?.configs.first()?.value.as_deref().map(str::to_owned)
    }

    /// Alters configs, or only validates the changes.
    pub fn change(&self, client: &mut Client, changes: &[Change], validate_only: bool) -> Result<(), Error> {
        let request = self.alter_request(changes.iter().map(Change::row).collect(), validate_only);
        let reply = self.send(client, &request)?;
        let response = reply.read();
        let result = response.responses.first().ok_or_else(|| Error::omitted(self.shown()))?;
        Error::check(result.error_code, result.error_message.as_deref(), || self.shown())
    }

    pub(crate) fn alter_request<'a>(
        &'a self,
        configs: Vec<AlterableConfig<'a>>,
        validate_only: bool,
    ) -> IncrementalAlterConfigsRequest<'a> {
        let resource =
            AlterConfigsResource { resource_type: self.kind.code(), resource_name: (&self.name).into(), configs };
        IncrementalAlterConfigsRequest { resources: vec![resource], validate_only }
    }

    /// The names in `changes` that are not broker configs. A broker would store them anyway, for plug-ins.
    pub fn unknown_configs(&self, client: &mut Client, changes: &[Change]) -> Result<Vec<UnknownConfig>, Error> {
        let set: Vec<&str> =
            changes.iter().filter(|change| matches!(change, Change::Set(..))).map(Change::name).collect();
        if self.kind != Kind::Brokers || set.is_empty() {
            return Ok(Vec::new());
        }

        // Any broker knows the keys of the default one. One that has just crashed is still listed.
        let mut names = if self.name.is_empty() { list(client, Kind::Brokers)? } else { vec![self.name.clone()] };
        let last = names.pop().unwrap_or_default();
        let mut read = |name: String| Resource::new(Kind::Brokers, name).read(client, true);
        let known = names.into_iter().find_map(|name| read(name).ok()).map_or_else(|| read(last), Ok)?;
        let known: Vec<&str> = known.iter().filter(|entry| !entry.is_strange).map(|entry| &*entry.name).collect();
        let is_known =
            |name: &&str| known.contains(name) || UNLISTED.contains(name) || name.starts_with("listener.name.");
        let strange = set.into_iter().filter(|name| !is_known(name));
        let nearest = |name| crate::suggest::nearest(name, known.iter().copied()).map(str::to_owned);
        Ok(strange.map(|name| UnknownConfig { name: name.to_owned(), nearest: nearest(name) }).collect())
    }

    fn send<Q: Api>(&self, client: &mut Client, request: &Q) -> Result<crate::Answer<Q>, Error> {
        client.retrying(|client| match self.broker() {
            Some(id) => client.broker(id, request),
            None => client.any(request),
        })
    }
}

impl Entry {
    pub(crate) fn new(row: &DescribeConfigsResourceResult<'_>) -> Self {
        let synonym = |synonym: &DescribeConfigsSynonym<'_>| {
            (Source(synonym.source), synonym.name.to_string(), synonym.value.as_deref().map(str::to_owned))
        };
        Entry {
            name: row.name.to_string(),
            value: row.value.as_deref().map(str::to_owned),
            source: Source(row.config_source),
            is_sensitive: row.is_sensitive,
            is_read_only: row.read_only,
            is_strange: row.config_type == 0,
            synonyms: row.synonyms.iter().map(synonym).collect(),
        }
    }
}

/// Valid broker configs that DescribeConfigs lists only once they are set.
const UNLISTED: &[&str] = &[
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "max.decompressed.message.bytes",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// An unknown broker config, with the most similar known name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct UnknownConfig {
    pub name: String,
    pub nearest: Option<String>,
}

/// A change to one config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Sets the value.
    Set(String, String),
    /// Deletes the override, so that the inherited value applies again.
    Delete(String),
}

impl Change {
    /// Sets a value as a user types it, with an optional unit such as `7d`.
    pub fn parse(name: &str, value: &str) -> Self {
        Change::Set(name.trim().to_owned(), crate::units::plain(name.trim(), value.trim()))
    }

    /// The config's name.
    pub fn name(&self) -> &str {
        match self {
            Change::Set(name, _) | Change::Delete(name) => name,
        }
    }

    fn row(&self) -> AlterableConfig<'_> {
        match self {
            Change::Set(name, value) => {
                AlterableConfig { name: name.as_str().into(), config_operation: 0, value: Some(value.as_str().into()) }
            }
            // Kafka's tool sends an empty value along.
            Change::Delete(name) => {
                AlterableConfig { name: name.as_str().into(), config_operation: 1, value: Some("".into()) }
            }
        }
    }
}

/// A request for all settings of the named resources, whose type is given by its number on the wire.
pub(crate) fn describe_request<'a>(
    resource_type: i8,
    names: impl IntoIterator<Item = &'a str>,
) -> DescribeConfigsRequest<'a> {
    let resource =
        |name: &'a str| DescribeConfigsResource { resource_type, resource_name: name.into(), configuration_keys: None };
    DescribeConfigsRequest { resources: names.into_iter().map(resource).collect(), ..Default::default() }
}

/// The names of all resources of one type, in the cluster's order.
pub fn list(client: &mut Client, kind: Kind) -> Result<Vec<String>, Error> {
    Ok(match kind {
        Kind::Topics => client.metadata(Topics::All)?.as_answered,
        Kind::Brokers | Kind::BrokerLoggers => {
            client.metadata(Topics::None)?.brokers.iter().map(|broker| broker.id.to_string()).collect()
        }
        Kind::ClientMetrics => with_configs(client, kind)?,
        Kind::Groups => groups(client)?,
    })
}

/// The resources that have configs of their own (KIP-1142).
fn with_configs(client: &mut Client, kind: Kind) -> Result<Vec<String>, Error> {
    // The first version of this API knew client metrics only and had no list of types.
    let is_first = client.bootstrap_connection()?.version_for::<ListConfigResourcesRequest>()? == 0;
    let resource_types = if is_first { Vec::new() } else { vec![kind.code()] };
    let reply = client.any(&ListConfigResourcesRequest { resource_types })?;
    let response = reply.read();
    Error::check(response.error_code, None, || format!("the list of {}", kind.plural()))?;
    let of_kind = response.config_resources.iter().filter(|row| is_first || row.resource_type == kind.code());
    Ok(of_kind.map(|row| row.resource_name.to_string()).collect())
}

/// Whether the broker lists resources of any kind, not only client metrics.
fn lists_all_kinds(client: &mut Client) -> Result<bool, Error> {
    Ok(client.bootstrap_connection()?.version_for::<ListConfigResourcesRequest>().is_ok_and(|version| version >= 1))
}

/// The existing groups, in the map order of Java's Admin client, followed by the groups that only have configs.
fn groups(client: &mut Client) -> Result<Vec<String>, Error> {
    let mut names = Vec::new();
    for broker in client.metadata(Topics::None)?.brokers {
        let reply = client.broker(broker.id, &ListGroupsRequest::default())?;
        let response = reply.read();
        Error::check(response.error_code, None, || format!("the groups of broker {}", broker.id))?;
        names.extend(response.groups.iter().map(|group| group.group_id.to_string()));
    }
    java::hash_order(&mut names, 16, |name| java::string_hash(name));
    if lists_all_kinds(client)? {
        names.extend(with_configs(client, Kind::Groups)?);
    }
    let mut seen = std::collections::BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));
    Ok(names)
}

/// The brokers' `auto.create.topics.enable`, or `None` if it cannot be read.
pub(crate) fn auto_creates_topics(client: &mut Client, cluster: &Cluster) -> Option<bool> {
    let broker = Resource::new(Kind::Brokers, cluster.brokers.first()?.id.to_string());
    let entries = broker.read(client, true).ok()?;
    entries.iter().find(|entry| entry.name == "auto.create.topics.enable")?.value.as_deref()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn singular_names_match_kafkas_tool() {
        let kinds = [Kind::Topics, Kind::Brokers, Kind::BrokerLoggers, Kind::ClientMetrics, Kind::Groups];
        assert_eq!(kinds.map(Kind::singular), ["topic", "broker", "broker-logger", "client-metric", "group"]);
    }

    #[test]
    fn broker_resources_are_sent_to_that_broker() {
        for (kind, name, expect) in [
            (Kind::Brokers, "3", Some(3)),
            (Kind::BrokerLoggers, "3", Some(3)),
            (Kind::Brokers, "", None),
            (Kind::Topics, "3", None),
        ] {
            assert_eq!(Resource::new(kind, name).broker(), expect, "{kind:?} {name}");
        }
    }
}
