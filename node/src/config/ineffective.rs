//! Reports settings whose key has an effect in general, but not with this value, under this prefix or on this node.
//! Keys that never have one are listed in the `broker` crate's table.

use super::listener_security::{AUTHORIZER, REGION_JAAS, REGION_MECHANISM, Security};
use super::listeners::{self, Listener};
use super::{Level, Notice, RawConfig, console};
use broker::config::broker::{self as table, SettingStatus};
use broker::config::topic;
use broker::config::value::words_of;
use broker::internal::REMOTE_STORAGE_URL;
use broker::metadata::region;
use broker::settings::ClusterSettings;
use security::internal::kerberos::{self, AcceptorConfig};
use security::listener::Certificates;
use security::sasl::{Mechanism, jaas};
use security::{Keys, ListenerSecurity};
use std::path::{self, PathBuf};

const JAAS: &str = "as in Kafka, a broker reads it only as listener.name.NAME.MECHANISM.sasl.jaas.config";
const KERBEROS_PREFIX: &str = "sasl.kerberos.";
const CLIENT_AUTH: &str = "ssl.client.auth";
const RACK_AWARE: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
const QUIC_SUITES: [&str; 3] = ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"];

/// Prefixes of the keys that only a node of a cluster reads.
const CLUSTER_ONLY_PREFIXES: &[&str] = &[
    "auto.leader.rebalance.",
    "broker.heartbeat.",
    "broker.session.",
    "controller.quorum.auto.join.",
    "controller.quorum.election.",
    "controller.quorum.fetch.",
    "controller.quorum.request.",
    "controller.quorum.retry.",
    "follower.replication.",
    "initial.broker.registration.",
    "leader.",
    "num.replica.fetchers",
    "replica.fetch.",
    "replica.high.watermark.",
    "replica.lag.",
    "replica.selector.",
    "replica.socket.",
    "sasl.mechanism.controller.",
    "sasl.mechanism.inter.broker.",
    "security.inter.broker.",
];

/// Keys that enable authentication or encryption. The other TLS and SASL keys only say how.
const SECURITY_ENABLING_KEYS: &[&str] =
    &["sasl.enabled.mechanisms", CLIENT_AUTH, "ssl.keystore.key", "ssl.keystore.location"];

/// Prefixes of the keys by which a listener validates OAuth tokens.
const OAUTH_VALIDATOR_PREFIXES: &[&str] = &[
    "sasl.oauthbearer.clock.",
    "sasl.oauthbearer.expected.",
    "sasl.oauthbearer.groups.",
    "sasl.oauthbearer.jwks.",
    "sasl.oauthbearer.sub.",
];

/// Prefixes of the keys that only a broker reads. Controllers read the defaults for topics and the bounds of group
/// configurations too.
const BROKER_ONLY_PREFIXES: &[&str] = &[
    "admin.listener",
    "admin.schema.",
    "admin.token",
    "schema.registry.bytes.",
    "schema.registry.listener",
    "broker.rack",
    "fetch.max.bytes",
    "follower.replication.",
    "group.initial.",
    "group.max.",
    "group.members.",
    "group.min.",
    "leader.replication.",
    "log.cleaner.backoff.",
    "log.cleaner.dedupe.",
    "log.cleaner.io.",
    "log.retention.check.",
    "num.replica.fetchers",
    "offset.metadata.",
    "offsets.retention.",
    "producer.id.",
    "replica.",
    "transaction.max.",
    "transactional.id.",
];

/// Prefixes of the keys that a broker reads only if it has a bucket.
const TIERING_PREFIXES: &[&str] = &["follower.fetch.last.tiered.", "log.local.retention.", "log.remote.", "remote."];

/// Prefixes of the keys that only a controller reads.
const CONTROLLER_ONLY_PREFIXES: &[&str] = &[
    "auto.leader.rebalance.",
    "balancer.",
    "broker.session.",
    "controller.quorum.auto.join.",
    "leader.imbalance.",
    "topic.policy.",
];

/// Keys that Kafka defines without a minimum, and that are read as unsigned numbers.
const UNSIGNED: &[&str] = &[
    "broker.heartbeat.interval.ms",
    "broker.session.timeout.ms",
    "initial.broker.registration.timeout.ms",
    "log.cleaner.dedupe.buffer.size",
    "replica.fetch.wait.max.ms",
    "replica.high.watermark.checkpoint.interval.ms",
    "replica.lag.time.max.ms",
    "replica.socket.timeout.ms",
    "sasl.server.max.receive.size",
];

/// The planned node, against which each setting is checked.
pub(super) struct Node<'a> {
    pub(super) raw: &'a RawConfig,
    pub(super) cluster: Option<&'a ClusterSettings>,
    pub(super) listeners: &'a [Listener],
    pub(super) security: &'a Security,
    pub(super) log_dirs: &'a [PathBuf],
}

impl Node<'_> {
    /// Adds a notice for each setting that has no effect.
    pub(super) fn report(&self, notices: &mut Vec<Notice>) {
        notices.extend(self.unprotected(notices));
        for (key, (value, _)) in &self.raw.settings {
            let is_reported = notices.iter().any(|it| it.key == *key && it.level == Level::WithoutEffect);
            if value.is_empty() || is_reported || table::classify(key, value) != Ok(SettingStatus::Used) {
                continue;
            }

            if let Some(why) = self.harmless(key, value) {
                let notice = self.raw.warning(key, format!("accepted, without effect: {why}"));
                notices.push(Notice { level: Level::WithoutEffect, ..notice });
            } else if broker::config::balancer::STATE_KEYS.contains(&key.as_str()) {
                notices.push(self.raw.warning(key, "no effect: it is read only as a cluster-wide dynamic config"));
            } else if let Some(why) = self.by_prefix(key).or_else(|| self.ignored(key, value)) {
                notices.push(self.raw.warning(key, format!("no effect: {why}")));
            } else if ["${dir:", "${env:", "${file:"].iter().any(|start| value.contains(start)) {
                notices.push(self.raw.warning(
                    key,
                    "the placeholder is taken literally, because config.providers is not set".to_owned(),
                ));
            } else if let Some(text) = self.partly_ignored(key, value) {
                notices.push(self.raw.warning(key, text));
            }
        }
    }

    /// Returns one warning if TLS or SASL is configured although every listener is plaintext. Kafka starts with such a
    /// file.
    fn unprotected(&self, notices: &[Notice]) -> Option<Notice> {
        let is_protecting = |key: &&str| {
            table::base(key).is_some_and(|base| SECURITY_ENABLING_KEYS.contains(&base.name))
                && self.raw.value(key).is_some_and(|value| !value.is_empty() && value != "none")
        };
        let ignored = notices.iter().filter(|it| it.level == Level::WithoutEffect).map(|it| it.key.as_str());
        let keys = Vec::from_iter(ignored.filter(is_protecting)).join(", ");
        let text = format!("every listener is plaintext, despite {keys}");
        (!keys.is_empty() && listeners::are_plaintext(self.raw)).then(|| self.raw.warning("listeners", text))
    }

    /// Why a setting has no effect, where the operator need not act.
    fn harmless(&self, key: &str, value: &str) -> Option<String> {
        // The same file may be given to nodes with other listeners.
        if let Some((name, _)) = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.')) {
            let (name, base) = (name.to_ascii_uppercase(), table::base(key)?.name);
            let is_known = self.security.listeners.contains_key(&name) || console::NAMES.contains(&name.as_str());
            if !is_known && table::is_of_protection(base) {
                return Some(format!("this node has no listener {name}"));
            }
            let is_of_server = [CLIENT_AUTH, "sasl.enabled.mechanisms"].contains(&base);
            return (is_of_server && self.only_connects_to(&name))
                .then(|| format!("this node only connects to {name}"));
        }

        let number = value.parse::<u64>().unwrap_or(0);
        let is_among = |prefixes: &[&str]| prefixes.iter().any(|prefix| key.starts_with(prefix));
        let is_default = table::find(key).is_some_and(|known| known.default == Some(value));
        if is_among(TIERING_PREFIXES)
            && !is_default
            && self.cluster.is_none_or(|it| it.is_broker)
            && !self.raw.is_set(REMOTE_STORAGE_URL)
        {
            return Some(format!("tiered storage needs {REMOTE_STORAGE_URL}"));
        }
        let Some(cluster) = self.cluster else {
            let counts_replicas = matches!(
                key,
                "offsets.topic.replication.factor"
                    | "transaction.state.log.replication.factor"
                    | "transaction.state.log.min.isr"
                    | "share.coordinator.state.topic.replication.factor"
                    | "share.coordinator.state.topic.min.isr"
            );
            let needs_peers = is_among(CLUSTER_ONLY_PREFIXES) || (counts_replicas && number > 1);
            return needs_peers.then(|| "this is a single-node cluster".to_owned());
        };
        if key == "metadata.max.retention.bytes" && cluster.has_quorum_address() {
            return Some("a cluster node retains its metadata log from the second newest snapshot".to_owned());
        }
        if !cluster.is_broker && is_among(BROKER_ONLY_PREFIXES) {
            return Some("this node is not a broker".to_owned());
        }
        if cluster.controller.is_none() && is_among(CONTROLLER_ONLY_PREFIXES) {
            return Some("this node is not a controller".to_owned());
        }
        (key == "broker.heartbeat.interval.ms" && number > cluster.heartbeat_interval_ms)
            .then(|| format!("the interval is at most {} ms", cluster.heartbeat_interval_ms))
    }

    /// Why a setting has no effect on the listener or mechanism that it names.
    fn by_prefix(&self, key: &str) -> Option<String> {
        let (name, rest) = key.strip_prefix("listener.name.")?.split_once('.')?;
        let (name, base) = (name.to_ascii_uppercase(), table::base(key)?.name);
        if base == "max.connections" {
            let is_unknown = self.listeners.iter().all(|it| it.name != name);
            return is_unknown.then(|| format!("this node has no broker listener {name}"));
        }

        let Some(listener) = self.security.listeners.get(&name) else {
            let applies = base.starts_with("ssl.") && self.security.certified.iter().any(|it| it.name == name);
            return (console::NAMES.contains(&name.as_str()) && !applies)
                .then(|| format!("{name} reads only ssl.* settings, and only with https://"));
        };
        let mechanism = rest.strip_suffix(base)?.strip_suffix('.');
        match base {
            _ if base.starts_with("ssl.") => {
                let has_tls = listener.protocol.has_tls() || self.has_quic(&name, base);
                (!has_tls).then(|| format!("{name} has no TLS"))
            }
            "principal.builder.class" => None,
            _ if !listener.protocol.has_sasl() => Some(format!("{name} has no SASL")),
            "sasl.server.max.receive.size" => Some("it is read only without a listener's prefix".to_owned()),
            _ if lacks_validator(listener, base) => Some(format!("{name} does not enable OAUTHBEARER")),
            jaas::KEY if mechanism.is_none() => Some(JAAS.to_owned()),
            _ if base.starts_with(KERBEROS_PREFIX) && mechanism.is_some() => {
                Some("as in Kafka, it is read only without a mechanism's prefix".to_owned())
            }
            _ if base.starts_with(KERBEROS_PREFIX) || mechanism.is_some_and(is_kerberos) => {
                (!self.may_use_kerberos(&name)).then(|| format!("GSSAPI is not in sasl.enabled.mechanisms of {name}"))
            }
            _ => {
                let word = mechanism?;
                let Some(mechanism) = Mechanism::named(word) else {
                    return Some(format!("{word} is not a supported SASL mechanism"));
                };
                let is_offered = listener.offers.iter().any(|offer| offer.mechanism() == mechanism);
                // The node may use the mechanism to authenticate to other nodes.
                (!is_offered && !self.is_link(&name))
                    .then(|| format!("{word} is not in sasl.enabled.mechanisms of {name}"))
            }
        }
    }

    /// Why a setting without a prefix has no effect.
    fn ignored(&self, key: &str, value: &str) -> Option<String> {
        let is_of_server = [CLIENT_AUTH, "sasl.enabled.mechanisms"].contains(&key);
        let mut listeners =
            self.security.listeners.iter().filter(|(name, _)| !is_of_server || !self.only_connects_to(name));
        let is_default = table::find(key)?.default == Some(value);
        match key {
            jaas::KEY => Some(JAAS.to_owned()),
            "super.users" | "allow.everyone.if.no.acl.found" if !self.raw.is_set(AUTHORIZER) => {
                Some(format!("without {AUTHORIZER}, every client has full access"))
            }
            _ if is_default => None,
            REGION_JAAS | REGION_MECHANISM => {
                (!self.raw.is_set(REGION_JAAS)).then(|| format!("{REGION_JAAS} is not set"))
            }
            broker::internal::REGION_REPLICATE | broker::internal::REGION_LOCAL_PRINCIPALS => None,
            _ if key.starts_with(region::PREFIX) => Some("`ringlog region` sets it for the whole cluster".to_owned()),
            "ssl.principal.mapping.rules" if !self.raw.has_quic_links() => listeners
                .all(|(_, it)| it.certificates == Certificates::None)
                .then(|| format!("no listener requests client certificates; see {CLIENT_AUTH}")),
            _ if listeners.clone().all(|(_, it)| lacks_validator(it, key)) => {
                Some("no listener enables OAUTHBEARER".to_owned())
            }
            _ if key.starts_with(KERBEROS_PREFIX) && !self.raw.value(REGION_MECHANISM).is_some_and(is_kerberos) => {
                let is_used = listeners.any(|(name, it)| it.protocol.has_sasl() && self.may_use_kerberos(name));
                (!is_used).then(|| "no listener enables GSSAPI".to_owned())
            }
            _ if key.starts_with("ssl.") => {
                let has_tls = listeners.any(|(name, it)| it.protocol.has_tls() || self.has_quic(name, key));
                (!has_tls && !console::has_tls(self.raw)).then(|| "no listener has TLS".to_owned())
            }
            _ if UNSIGNED.contains(&key) && value.starts_with('-') => {
                Some("it is negative, so the default applies".to_owned())
            }
            _ if key.starts_with("sasl.") || key == "connections.max.reauth.ms" => {
                listeners.all(|(_, it)| !it.protocol.has_sasl()).then(|| "no listener has SASL".to_owned())
            }
            _ => {
                topic::validate_inherited(key, value).err().map(|it| format!("{}, so the default applies", it.allowed))
            }
        }
    }

    /// What part of a setting has no effect.
    fn partly_ignored(&self, key: &str, value: &str) -> Option<String> {
        let base = table::base(key)?.name;
        let lists = |word: &str| words_of(value).any(|it| it == word);
        let applies_to = |name: &str| self.raw.listener_key(name, base) == key;
        let over_quic = || self.security.listeners.keys().filter(|name| applies_to(name) && self.has_quic(name, base));
        match base {
            "ssl.cipher.suites" if !QUIC_SUITES.into_iter().any(lists) => over_quic()
                .next()
                .map(|_| format!("no effect over QUIC unless it names one of {}", QUIC_SUITES.join(", "))),
            "ssl.enabled.protocols" if !lists("TLSv1.3") => {
                over_quic().next().map(|_| "no effect over QUIC, which always uses TLSv1.3".to_owned())
            }
            "controller.listener.names" if self.cluster.is_some_and(|it| it.controller.is_some()) => {
                let name =
                    words_of(value).find(|it| !self.security.listeners.contains_key(&it.to_ascii_uppercase()))?;
                Some(if self.raw.has_quic_links() {
                    format!("with inter.broker.transport=quic only the first listener is opened, and {name} is not")
                } else {
                    format!("{name} is not in listeners, so it is not opened")
                })
            }
            "cordoned.log.dirs" => {
                let is_known =
                    |entry| self.log_dirs.iter().any(|dir| path::absolute(dir).ok() == path::absolute(entry).ok());
                let unknown = words_of(value).find(|entry| *entry != "*" && !is_known(*entry))?;
                Some(format!("{unknown} is not in log.dirs, so it cordons nothing"))
            }
            "group.coordinator.rebalance.protocols" if !lists("classic") => {
                Some("the classic protocol cannot be disabled".to_owned())
            }
            "group.coordinator.rebalance.protocols" if lists("share") => {
                Some("share.version enables share groups, not this list".to_owned())
            }
            "replica.selector.class" if value != RACK_AWARE => {
                Some("no class is loaded; replicas are selected as by RackAwareReplicaSelector".to_owned())
            }
            _ => None,
        }
    }

    /// Whether this listener enables GSSAPI, or the node authenticates to other nodes with it.
    fn may_use_kerberos(&self, name: &str) -> bool {
        let values = self.raw.values();
        let keys = Keys::of_listener(&values, name);
        let is_of_controllers = self.cluster.is_some_and(|it| it.controller_listener_name == name);
        let key = format!("sasl.mechanism.{}.protocol", if is_of_controllers { "controller" } else { "inter.broker" });
        AcceptorConfig::is_enabled(keys) || self.is_link(name) && keys.get(&key).is_none_or(is_kerberos)
    }

    /// Whether nodes connect to each other on this listener.
    fn is_link(&self, name: &str) -> bool {
        self.cluster.is_some_and(|it| it.inter_broker_listener_name == name || it.controller_listener_name == name)
    }

    /// Whether this is the controllers' listener, and the node is not one of them.
    fn only_connects_to(&self, name: &str) -> bool {
        self.cluster.is_some_and(|it| it.controller.is_none() && it.controller_listener_name == name)
    }

    /// Whether the listener has QUIC connections that the `ssl.*` key is about. Links always use mTLS, and leave the
    /// TCP port open.
    fn has_quic(&self, name: &str, key: &str) -> bool {
        let for_clients = self.raw.transports.quic && self.listeners.iter().any(|it| it.name == name);
        for_clients || (self.raw.has_quic_links() && self.is_link(name) && key != CLIENT_AUTH)
    }
}

fn is_kerberos(mechanism: &str) -> bool {
    mechanism.eq_ignore_ascii_case(kerberos::MECHANISM)
}

/// Whether the key is about validating OAuth tokens, and the listener validates none.
fn lacks_validator(listener: &ListenerSecurity, key: &str) -> bool {
    OAUTH_VALIDATOR_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
        && listener.offers.iter().all(|offer| offer.mechanism() != Mechanism::Bearer)
}
