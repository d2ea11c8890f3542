//! The broker config keys: all public keys of Kafka 4.4.0 and Ringlog's own, each with its type, rule, default and
//! handling. No key is silently ignored: it has an effect, or a notice explains why not, or startup fails because
//! ignoring it would weaken security or lose data.
//!
//! The `node` crate reads them from the properties file.

pub mod dynamic;
mod history;
mod keys;
mod why;

#[cfg(test)]
mod tests;

use super::value::{InvalidValue, Kind, Rule, check};
use std::str::FromStr;

#[doc(hidden)]
pub use crate::compat::in_config_broker::*;

/// Followed by a key, among the static settings: its default, where that depends on the host. DescribeConfigs and the
/// memory limits read these.
pub(crate) const HOST_DEFAULT_PREFIX: &str = "internal.host.default.";

/// A key's dynamic update mode, as in Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Read-only: a change needs a restart.
    Fixed,
    /// Per broker.
    Broker,
    /// Per broker or cluster-wide.
    Cluster,
}

/// How Ringlog handles a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeySupport {
    /// It has an effect.
    Used,
    /// It names a Java class. The behaviour of these Kafka classes is built in, and any other class fails startup.
    BuiltIn(&'static [&'static str]),
    /// It is accepted but has no effect. The text explains why that is safe.
    Notice(&'static str),
    /// Any value but the default fails startup. The text explains what would be lost.
    Refused(&'static str),
}

/// One broker configuration key.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct BrokerKey {
    /// Its name.
    pub name: &'static str,
    /// The type of its value.
    pub kind: Kind,
    /// What its value must satisfy.
    pub rule: Rule,
    /// Kafka's default; `None` where it has none.
    pub default: Option<&'static str>,
    /// Its dynamic update mode.
    pub scope: Scope,
    /// How Ringlog handles it.
    pub fate: KeySupport,
    /// What it is for.
    pub about: &'static str,
}

impl BrokerKey {
    /// The key's documentation: its purpose, and how Ringlog handles it if that differs from Kafka.
    pub fn doc(&self) -> String {
        let about = self.about;
        match self.fate {
            KeySupport::Used => about.to_owned(),
            KeySupport::BuiltIn([]) => format!("{about} No class is accepted: {}.", why::NO_CLASS),
            KeySupport::BuiltIn(classes) => format!("{about} Only Kafka's own is accepted: {}.", classes.join(", ")),
            KeySupport::Notice(why) => format!("{about} Without effect here: {why}."),
            KeySupport::Refused(why) => format!("{about} Only the default is accepted: {why}."),
        }
    }
}

/// All keys, by family and name.
pub fn keys() -> impl Iterator<Item = &'static BrokerKey> {
    keys::FAMILIES.iter().copied().flatten()
}

/// The key of that name.
pub fn find(name: &str) -> Option<&'static BrokerKey> {
    keys().find(|key| key.name == name)
}

/// A key's default value.
///
/// # Panics
/// If its row has no default, or none that is a `T`.
pub fn default<T: FromStr>(name: &str) -> T {
    let text = find(name).and_then(|key| key.default);
    text.and_then(|text| text.parse().ok()).unwrap_or_else(|| panic!("{name} has no default of the type it is read as"))
}

/// Kafka's internal keys. DescribeConfigs lists them only if they are set.
const UNLISTED: &[&str] = &[
    "allow.everyone.if.no.acl.found",
    "follower.replication.throttled.rate",
    "group.consumer.regex.refresh.interval.ms",
    "leader.replication.throttled.rate",
    "log.initial.task.delay.ms",
    "producer.id.expiration.check.interval.ms",
    "remote.log.metadata.topic.min.isr",
    "remote.log.metadata.topic.num.partitions",
    "remote.log.metadata.topic.replication.factor",
    "replica.alter.log.dirs.io.max.bytes.per.second",
    "super.users",
    "unclean.leader.election.interval.ms",
    "unstable.api.versions.enable",
    "unstable.feature.versions.enable",
];

/// The key that defines the values of `name`. For a per-listener name (`listener.name.NAME.KEY`, with a SASL mechanism
/// before some keys) that is `KEY`, and otherwise the key of that name.
pub fn base(name: &str) -> Option<&'static BrokerKey> {
    const OF_MECHANISMS: &[&str] = &[
        "connections.max.reauth.ms",
        "sasl.jaas.config",
        "sasl.login.callback.handler.class",
        "sasl.login.class",
        "sasl.server.callback.handler.class",
    ];
    let Some((_, rest)) = name.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.')) else {
        return find(name);
    };
    let of_oauth = rest
        .strip_prefix("oauthbearer.")
        .filter(|key| key.starts_with("sasl.oauthbearer.") || key.starts_with("sasl.login."));
    let rest = of_oauth.unwrap_or(rest);
    find(OF_MECHANISMS.iter().find(|key| rest.ends_with(**key)).unwrap_or(&rest))
}

/// Whether a key's values are never shown. An unknown name may be a misspelled sensitive key.
pub fn is_secret(name: &str) -> bool {
    match base(name) {
        Some(key) => key.kind == Kind::Password,
        None => ["pas", "pwd", "secret", "jaas", "ssl.", "sasl."].iter().any(|word| name.to_lowercase().contains(word)),
    }
}

/// Whether DescribeConfigs lists a key even if it is not set.
pub fn is_listed(name: &str) -> bool {
    !UNLISTED.contains(&name) && !super::topic::SINCE_4_4.iter().any(|key| key.name == name)
}

/// Groups of keys that set the same value in different units, in order of precedence.
pub const UNITS: [&[&str]; 3] = [
    &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
    &["log.roll.ms", "log.roll.hours"],
    &["log.roll.jitter.ms", "log.roll.jitter.hours"],
];

/// The keys that supply the value of `name`, itself first.
pub fn synonyms(name: &'static str) -> &'static [&'static str] {
    const FLUSH: &[&str] = &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"];
    UNITS.into_iter().chain([FLUSH]).find(|keys| keys[0] == name).unwrap_or(&[])
}

/// How Ringlog handles one configured key and value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingStatus {
    /// It has an effect, or matches what Ringlog does anyway.
    Used,
    /// It has no effect, for this reason.
    Notice(&'static str),
    /// It is a key of Kafka before 4.0 or of Confluent Platform. The text explains what replaced it.
    Historic(&'static str),
    /// Startup fails, for this reason.
    Refused(&'static str),
    /// The key is unknown.
    Unknown,
}

/// Classifies one setting. Fails if the value is invalid for the key.
pub fn classify(name: &str, value: &str) -> Result<SettingStatus, InvalidValue> {
    let is_per_listener = |key: &&BrokerKey| is_of_protection(key.name) || key.name == "max.connections";
    let Some(key) = find(name).or_else(|| base(name).filter(is_per_listener)) else {
        return Ok(classify_unknown_key(name));
    };
    let value = value.trim();
    let free = matches!(key.kind, Kind::String | Kind::List | Kind::Class | Kind::Password);
    if free && value.is_empty() && key.default.unwrap_or_default().is_empty() {
        return Ok(SettingStatus::Used);
    }
    check(name, key.kind, key.rule, value)?;
    super::topic_policy::validate(name, value)?;
    super::relay::validate(name, value)?;
    Ok(match key.fate {
        KeySupport::Used => SettingStatus::Used,
        KeySupport::Notice(why) => SettingStatus::Notice(why),
        KeySupport::BuiltIn(classes) if classes.contains(&value) => SettingStatus::Used,
        KeySupport::BuiltIn(_) => SettingStatus::Refused(why::NO_CLASS),
        KeySupport::Refused(_) if key.default.is_some_and(|default| value.eq_ignore_ascii_case(default)) => {
            SettingStatus::Used
        }
        KeySupport::Refused(why) => SettingStatus::Refused(why),
    })
}

/// Whether a key is about TLS or SASL, so that each listener may have its own.
pub fn is_of_protection(key: &str) -> bool {
    key.starts_with("ssl.")
        || key.starts_with("sasl.")
        || ["connections.max.reauth.ms", "principal.builder.class"].contains(&key)
}

/// The SASL keys of Kafka's Java client that its broker does not have. They get into broker files with a copied block of settings.
const OF_CLIENTS: [&str; 2] = ["sasl.mechanism", "sasl.oauthbearer.header.urlencode"];

/// Classifies a name that is not in the table: a member of a family of names, or a key of Kafka before 4.0.
fn classify_unknown_key(name: &str) -> SettingStatus {
    let of_listener = name.strip_prefix("listener.name.").unwrap_or_default();
    let is_named =
        |key: &&str| name == *key || of_listener.strip_suffix(key).is_some_and(|prefix| prefix.ends_with('.'));
    if OF_CLIENTS.iter().any(is_named) {
        SettingStatus::Notice(why::CLIENTS)
    } else if of_listener.contains("ssl.")
        || of_listener.contains("sasl.")
        || name.starts_with("ssl.")
        || name.starts_with("sasl.")
    {
        SettingStatus::Refused(why::NO_SUCH_PROTECTION)
    } else if name.starts_with("config.providers.") {
        SettingStatus::Used
    } else if !of_listener.is_empty() {
        SettingStatus::Notice("per-listener settings have no effect yet")
    } else if name.starts_with("rsm.config.") {
        SettingStatus::Notice(why::REMOTE_PLUGIN)
    } else if name.starts_with("rlmm.config.") {
        SettingStatus::Notice(why::MANIFESTS)
    } else if let Some(replaced) = history::find(name) {
        SettingStatus::Historic(replaced)
    } else {
        SettingStatus::Unknown
    }
}
