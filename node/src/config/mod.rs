//! What a start comes to: flags, then `--override`, then variables of the environment (unless a file disables them), then the
//! properties file, then defaults. Which keys there are and what becomes of each is a table of the `broker` crate; here they get
//! their file and line.
//!
//! Nothing is printed and nothing is read but the file, the certificates that it names and whose the data folder is:
//! notices are returned, an error stops the start.

mod bitnami;
pub(crate) mod cluster;
pub mod console;
pub mod environment;
mod expected;
mod ineffective;
pub mod listener_security;
pub mod listeners;
mod log_dirs;
pub mod notice;
pub(crate) mod providers;
pub(crate) mod zookeeper;
pub use crate::transports::quic_tls as tls;
pub use cli::properties;
pub use environment::Environment;
pub use log_dirs::read_by_kafka;
pub(crate) use log_dirs::shell_syntax;
pub use notice::{Level, Notice, Origin};

#[cfg(test)]
mod images;
#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use crate::compat::in_config::*;

use crate::args::{StartArgs, Transport};
use crate::cluster::join::Past;
use crate::cluster::standalone;
use crate::listen;
use broker::config::Values;
use broker::config::broker::dynamic::{PER_IP_OVERRIDES, per_ip_overrides};
use broker::config::broker::{self as table, Standing};
use broker::config::value::{decimal, words_of};
use broker::settings::{ClusterSettings, ControllerListener};
use listeners::Listener;
use node_storage::quorum_log::Inspected;
use protocol::btree::CollectBTree;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// What holds where nobody wrote a file, and is not what it is in one that leaves the key out: whoever tries a broker out
/// has one consumer and waits for it, who runs one has many that start together; and nobody else is to come in.
const DEFAULTS_WITHOUT_FILE: &[(&str, &str)] =
    &[("group.initial.rebalance.delay.ms", "0"), ("listeners", "PLAINTEXT://127.0.0.1:9092")];

/// The one number that may have a fraction.
const CLEAN_BYTES: &str = "log.cleaner.io.max.bytes.per.second";

/// Why the configuration makes no start.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot read {path}: {error}. {hint}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The system's answer.
        error: io::Error,
        /// What the operator can do.
        hint: String,
    },
    /// It sets things, and none of them is a broker's.
    #[error(
        "{path} is not a broker configuration: it sets {keys}, which no broker has. Name the broker's server.properties"
    )]
    NotABrokers {
        /// The file.
        path: PathBuf,
        /// Its first keys.
        keys: String,
    },
    /// The file is not written in Java's syntax.
    #[error("{path}:{line}: {what}")]
    Syntax {
        /// The file.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        /// What is wrong.
        what: String,
    },
    /// `--listen` with something else than an address.
    #[error("--listen {0} is not HOST:PORT, as in --listen 127.0.0.1:9092")]
    Listen(String),
    /// The value of `--controller` or `--join`.
    #[error("--controller and --join need a HOST:PORT that other nodes can reach, got {0:?}")]
    PeerAddress(String),
    /// A node of a cluster cannot do without this key.
    #[error(
        "the settings or the log directory belong to a node of a cluster, but the configuration has no {key}: add a line like {key}={example} to server.properties, or pass the node's --node-id, --controller and --join"
    )]
    Missing {
        /// The key.
        key: &'static str,
        /// A value of the right form.
        example: &'static str,
    },
    /// Not an assignment.
    #[error("--override {0:?} is not KEY=VALUE")]
    Override(String),
    /// A value that its key does not take.
    #[error("{place}: {key}: expected {expected}, got `{value}`")]
    Value {
        /// Where it was set.
        place: Origin,
        /// The key.
        key: String,
        /// The value.
        value: String,
        /// What it takes.
        expected: String,
    },
    /// A value that its key takes, and that does not go with the others or with this machine.
    #[error("{place}: {key}={value}: {why}")]
    Unfit {
        /// Where it was set.
        place: Origin,
        /// The key.
        key: String,
        /// The value.
        value: String,
        /// What is in its way.
        why: String,
    },
    /// A key that the others need.
    #[error("{key} is not set: {why}")]
    Unset {
        /// The key.
        key: String,
        /// What it is needed for.
        why: String,
    },
    /// A setting that must not be ignored and cannot be followed.
    #[error("{place}: {key}={value} is refused: {why}")]
    Refused {
        /// Where it was set.
        place: Origin,
        /// The key.
        key: String,
        /// The value.
        value: String,
        /// What would be lost.
        why: String,
    },
}

/// What every listener is served over; at least one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Transports {
    /// Its TCP port.
    pub tcp: bool,
    /// The UDP port of the same number.
    pub quic: bool,
}

/// Everything that a start needs to know.
#[derive(Clone, Debug)]
pub struct Config {
    /// The quorum and replication settings; `None` for a node that has no listener for other nodes.
    pub cluster: Option<ClusterSettings>,
    /// Where to listen for clients; at least one, unless the node is only a controller.
    pub listeners: Vec<Listener>,
    /// Over what.
    pub transports: Transports,
    /// TLS over TCP, and logins.
    pub security: listener_security::Security,
    /// For each listener, where QUIC is served.
    pub tls: Vec<tls::Tls>,
    /// Where the links between nodes run over QUIC.
    pub link_tls: Option<tls::LinkTls>,
    /// Data folders, the first is the default; at least one.
    pub data_dirs: Vec<PathBuf>,
    /// A file says who is served, or the environment does: this is a broker that somebody set up.
    pub is_set_up: bool,
    /// The environment describes a broker, as for Kafka's images: somebody may wait for what these print.
    pub is_in_kafkas_place: bool,
    /// What a new cluster is to be called.
    pub cluster_id: Option<String>,
    /// Nobody set this broker up, nor said a word about how long records are kept.
    pub is_retention_unknown: bool,
    /// An explicit `node.id` or `broker.id`.
    pub node_id: Option<i32>,
    /// `socket.request.max.bytes`.
    pub request_bytes_max: usize,
    /// `connections.max.idle.ms`; `None` keeps idle connections for ever.
    pub idle_ms: Option<u64>,
    /// `max.connections`.
    pub connections_max: usize,
    /// `max.connections.per.ip`; `None` where nobody chose.
    pub connections_per_ip_max: Option<usize>,
    /// `max.connections.per.ip.overrides`.
    pub connections_per_ip_overrides: HashMap<IpAddr, usize>,
    /// `socket.listen.backlog.size`; `None` where nobody chose, which is as many as the system allows.
    pub listen_backlog: Option<i32>,
    /// `core.endpoints`.
    pub core_endpoints: bool,
    /// What operators see over HTTP.
    pub console: console::Plan,
    /// `zookeeper.listener`.
    pub zookeeper: Option<crate::zookeeper::Plan>,
    /// `log.retention.check.interval.ms`.
    pub retention_check_ms: u64,
    /// `log.scrub.interval.ms`, 0 for never.
    pub scrub_interval_ms: u64,
    /// `log.scrub.bytes.per.second`, of all shards.
    pub scrub_bytes_per_s: u64,
    /// `replica.alter.log.dirs.io.max.bytes.per.second`, of all shards.
    pub relocate_bytes_per_s: u64,
    /// `log.cleaner.backoff.ms`.
    pub clean_backoff_ms: u64,
    /// `log.cleaner.dedupe.buffer.size`, of all shards.
    pub clean_keys_bytes: u64,
    /// `log.cleaner.io.max.bytes.per.second`, of all shards.
    pub clean_bytes_per_s: u64,
    /// Every key that was set and that the broker knows, for [`broker::BrokerSettings`].
    pub statics: Values,
    /// What the operator is told.
    pub notices: Vec<Notice>,
}

impl Config {
    /// Whether the metadata log is opened to a quorum. Otherwise a new one is private, and this node is its only voter.
    pub(crate) fn shares_metadata_log(&self) -> bool {
        self.cluster.as_ref().is_some_and(ClusterSettings::has_quorum_address)
    }

    /// This node's controller listener.
    pub(crate) fn controller(&self) -> Option<&ControllerListener> {
        self.cluster.as_ref()?.controller.as_ref()
    }

    /// Reads the properties file, if one is named, or else the environment, and puts everything together.
    pub fn load(args: &StartArgs) -> Result<Self, ConfigError> {
        Self::load_keeping(args, &mut None)
    }

    /// As [`Config::load`]. If the result depends on the metadata log, that is left in `log`.
    pub(crate) fn load_keeping(args: &StartArgs, log: &mut Option<Inspected>) -> Result<Self, ConfigError> {
        let file = match &args.properties {
            None => None,
            Some(path) => {
                let read = std::fs::read(path);
                let unreadable = |error| ConfigError::Read { path: path.clone(), hint: hint(path, &error), error };
                Some((path.as_path(), read.map_err(unreadable)?))
            }
        };
        let file = file.as_ref().map(|(path, bytes)| (*path, bytes.as_slice()));
        Self::from_sources(args, file, &zookeeper::environment(file), log)
    }

    /// As [`Config::load`], with the file's bytes at hand, in an environment without a word for a broker.
    pub fn from_parts(args: &StartArgs, file: Option<(&Path, &[u8])>) -> Result<Self, ConfigError> {
        Self::from_sources(args, file, &Environment::default(), &mut None)
    }

    fn from_sources(
        args: &StartArgs,
        file: Option<(&Path, &[u8])>,
        environment: &Environment,
        log: &mut Option<Inspected>,
    ) -> Result<Self, ConfigError> {
        let mut notices = Vec::new();
        let quic = args.transport.contains(&Transport::Quic);
        let transports = Transports { tcp: !quic || args.transport.contains(&Transport::Tcp), quic };
        let mut raw = RawConfig { transports, ..RawConfig::default() };
        let has_variables = file.is_none() || environment.overrides_file()?;
        match file {
            Some((path, bytes)) if has_variables => {
                raw.add_file(path, bytes, &mut notices)?;
                raw.add_variables(environment, &mut notices);
            }
            Some((path, bytes)) => {
                raw.add_file(path, bytes, &mut notices)?;
                notices.extend(environment.ignored_notice(path));
            }
            None => raw.add_environment(environment, &mut notices),
        }
        let cluster_id = if has_variables { environment.cluster_id(&mut notices) } else { None };
        let is_set_up = file.is_some() || environment.describes_broker();
        let is_retention_unknown = !is_set_up
            && !raw.settings.keys().any(|key| key.starts_with("log.retention."))
            && !args.overrides.iter().any(|word| word.starts_with("log.retention."));
        raw.add_overrides(&args.overrides)?;
        providers::resolve(&mut raw)?;
        if has_variables && !listeners::are_plaintext(&raw) {
            providers::of_images(&mut raw)?;
        }
        if has_variables {
            environment.bitnami.apply(&mut raw, environment.jaas_file(), &mut notices)?;
        }
        raw.validate(&mut notices)?;

        if raw.value("log.cleaner.enable").is_some_and(|word| word.eq_ignore_ascii_case("false")) {
            let text = "compacted topics keep every record and grow without limit; only internal topics are compacted";
            notices.push(raw.warning("log.cleaner.enable", text));
        }
        raw.add_flags(args, &mut notices)?;
        let mut data_dirs = log_dirs::data_dirs(&raw, &mut notices)?;
        cluster::add_flags(&mut raw, args, &data_dirs)?;
        let wants_peers = args.is_member || args.join.is_some() || args.controller.is_some();
        zookeeper::add_membership(&mut raw, &data_dirs, &mut notices)?;
        // An unreadable log must not open the listener. Boot reads it again, with the directories locked.
        let is_controller_optional = !wants_peers
            && standalone::is_optional(&data_dirs, log) != Some(false)
            && cluster::key_naming_peers(&raw).is_none();
        let past = match cluster::past(&raw, &data_dirs) {
            _ if is_controller_optional => Past::Alone,
            Past::Unused if wants_peers || bitnami::bootstraps_cluster(&raw, &data_dirs) => Past::Member,
            Past::Alone if wants_peers => cluster::check_can_accept_peers(&raw, args).map(|()| Past::Joined)?,
            past => past,
        };
        let mut cluster = cluster::plan(&raw, past, &mut notices)?;
        if let Some(cluster) = &mut cluster {
            cluster::order_metadata_dir(&raw, cluster, &mut data_dirs, &mut notices);
        }
        let listeners = match &mut cluster {
            Some(cluster) => cluster::listeners(&raw, cluster)?,
            None => listeners::plan(&raw)?,
        };
        let tls = if quic { tls::plan(&raw, &listeners, &mut notices)? } else { Vec::new() };
        let mut security = listener_security::plan(&raw, cluster.as_ref(), &listeners, environment, &mut notices)?;
        listeners::warn(&raw, &listeners, &security, &mut notices);
        notices.extend(environment.bitnami_default(&raw, &security).filter(|_| has_variables));
        let console = console::plan(&raw, &listeners, environment, &mut security, &mut notices)?;
        ineffective::Node {
            raw: &raw,
            cluster: cluster.as_ref(),
            listeners: &listeners,
            security: &security,
            log_dirs: &data_dirs,
        }
        .report(&mut notices);
        let mut statics = raw.values();
        statics.retain(|key, _| !key.starts_with(ControllerListener::PREFIX));
        let additional = cluster::additional_listeners(&raw, cluster.as_ref())?;
        statics.extend(additional.iter().map(|(name, listener)| listener.setting(name)));
        Ok(Self {
            console,
            link_tls: tls::of_links(&raw, cluster.as_ref(), &listeners, &mut notices)?,
            listeners,
            transports,
            security,
            tls,
            data_dirs,
            cluster,
            is_set_up,
            is_in_kafkas_place: environment.describes_broker(),
            cluster_id,
            is_retention_unknown,
            node_id: node_id(&raw)?,
            request_bytes_max: raw.number("socket.request.max.bytes"),
            idle_ms: raw.number::<i64>("connections.max.idle.ms").try_into().ok(),
            connections_max: raw.number("max.connections"),
            connections_per_ip_max: raw.optional("max.connections.per.ip"),
            connections_per_ip_overrides: per_ip(&raw, &mut notices)?,
            listen_backlog: raw.optional("socket.listen.backlog.size"),
            core_endpoints: core_endpoints(&raw)?,
            zookeeper: zookeeper::plan(&raw, &mut notices)?,
            retention_check_ms: raw.number("log.retention.check.interval.ms"),
            scrub_interval_ms: raw.number("log.scrub.interval.ms"),
            scrub_bytes_per_s: raw.number("log.scrub.bytes.per.second"),
            relocate_bytes_per_s: raw.number("replica.alter.log.dirs.io.max.bytes.per.second"),
            clean_backoff_ms: raw.number("log.cleaner.backoff.ms"),
            clean_keys_bytes: raw.number("log.cleaner.dedupe.buffer.size"),
            clean_bytes_per_s: raw
                .value(CLEAN_BYTES)
                .and_then(decimal)
                .unwrap_or_else(|| table::default::<f64>(CLEAN_BYTES)) as u64,
            statics,
            notices,
        })
    }
}

/// A value as messages have it: a log is read by many.
fn redacted<'a>(key: &str, value: &'a str) -> &'a str {
    if table::is_secret(key) { "(secret)" } else { value }
}

/// Whether a key says how listeners with TLS or SASL work, and nothing else: Kafka does not look at it without one.
fn is_tls_or_sasl_key(key: &str) -> bool {
    let bare = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.')).map_or(key, |(_, bare)| bare);
    bare.starts_with("ssl.") || bare.starts_with("sasl.") || bare.contains(".sasl.")
}

/// Names of one setting, the strongest first; beside these there are those in other units.
const SYNONYMS: [&[&str]; 2] = [&["log.dirs", "log.dir"], &["node.id", "broker.id"]];

/// Settings of all sources, the strongest for each key, with the place where it was made.
#[derive(Debug, Default)]
pub(crate) struct RawConfig {
    settings: BTreeMap<String, (String, Origin)>,
    pub(crate) transports: Transports,
}

impl RawConfig {
    fn add_file(&mut self, path: &Path, bytes: &[u8], notices: &mut Vec<Notice>) -> Result<(), ConfigError> {
        let entries = properties::parse(bytes).map_err(|error| ConfigError::Syntax {
            path: path.to_owned(),
            line: error.line,
            what: error.to_string(),
        })?;
        let is_known = |key: &str| !matches!(table::judge(key, ""), Ok(Standing::Unknown));
        if !entries.is_empty() && !entries.iter().any(|entry| is_known(&entry.key)) {
            let keys: Vec<&str> = entries.iter().take(3).map(|entry| entry.key.as_str()).collect();
            return Err(ConfigError::NotABrokers { path: path.to_owned(), keys: keys.join(", ") });
        }
        for entry in entries {
            let place = Origin::File { path: path.to_owned(), line: entry.line };
            let former = self.settings.insert(entry.key.clone(), (entry.value, place.clone()));
            if let Some((_, Origin::File { line, .. })) = former {
                let text = format!("already set on line {line}; this value overrides it");
                notices.push(Notice { level: Level::Warning, place, key: entry.key, text });
            }
        }
        Ok(())
    }

    fn set(&mut self, key: impl Into<String>, value: impl Into<String>, place: Origin) {
        self.settings.insert(key.into(), (value.into(), place));
    }

    fn add_overrides(&mut self, overrides: &[String]) -> Result<(), ConfigError> {
        for text in overrides {
            let pair = text.split_once('=').map(|(key, value)| (key.trim(), value.trim()));
            let (key, value) =
                pair.filter(|(key, _)| !key.is_empty()).ok_or_else(|| ConfigError::Override(text.clone()))?;
            // Of keys that mean the same one is stronger than the others: not than what is asked for here.
            let others =
                SYNONYMS.iter().chain(&table::UNITS).filter(|keys| keys.contains(&key)).flat_map(|keys| keys.iter());
            for other in others.filter(|other| **other != key) {
                if self.origin(other) != Origin::Override {
                    self.settings.remove(*other);
                }
            }
            self.set(key, value, Origin::Override);
        }
        Ok(())
    }

    /// Flags of their own are stronger than everything; `--listen` also replaces what clients were to be told.
    fn add_flags(&mut self, args: &StartArgs, notices: &mut Vec<Notice>) -> Result<(), ConfigError> {
        if let Some(listen) = &args.listen {
            if self.origin("advertised.listeners") == Origin::Override {
                let text = "--listen replaces it; use --override listeners=PLAINTEXT://HOST:PORT instead to keep both";
                notices.push(self.warning("advertised.listeners", text));
            }
            let kept = if args.controller.is_some() || args.join.is_some() {
                listeners::map_for_controllers(self)?
            } else {
                None
            };
            listeners::remove_replaced(self);
            self.settings.extend(kept.map(|map| ("listener.security.protocol.map".to_owned(), (map, Origin::Flag))));
            let listener = listeners::from_flag(listen).ok_or_else(|| ConfigError::Listen(listen.clone()))?;
            self.set("listeners", listener, Origin::Flag);
        }
        if let Some(dir) = &args.data_dir {
            self.set("log.dirs", dir.display().to_string(), Origin::Flag);
        }
        Ok(())
    }

    /// Checks every setting. Those that nobody here knows stay: clients are shown that they were set.
    fn validate(&self, notices: &mut Vec<Notice>) -> Result<(), ConfigError> {
        let plaintext = listeners::are_plaintext(self) && !console::has_tls(self);
        for (key, (value, place)) in &self.settings {
            let mut notify = |level, text: String| {
                notices.push(Notice { level, place: place.clone(), key: key.clone(), text });
            };
            let of_tls = table::base(key).filter(|known| known.name.starts_with("ssl."));
            let has_tls = self.transports.quic || (self.has_quic_links() && !key.ends_with("ssl.client.auth"));
            let is_default =
                table::find(key).is_some_and(|known| known.default.unwrap_or_default().eq_ignore_ascii_case(value));
            let nearest = || cli::suggest::nearest(key, table::keys().map(|known| known.name));
            let hint =
                || nearest().map(|nearest| format!("; did you mean {}?", place.spell(nearest))).unwrap_or_default();
            match table::judge(key, value) {
                Err(refusal) => {
                    let expected = table::find(key).map_or(refusal.allowed, expected::values_of);
                    return Err(self.unexpected(key, expected));
                }
                Ok(Standing::Refused(_)) if plaintext && has_tls && of_tls.is_some() => {
                    notify(
                        Level::WithoutEffect,
                        "accepted, without effect: QUIC has TLS 1.3 with its own ciphers".to_owned(),
                    );
                }
                Ok(Standing::Used | Standing::Refused(_))
                    if plaintext && is_tls_or_sasl_key(key) && !(has_tls && of_tls.is_some()) && !is_default =>
                {
                    notify(Level::WithoutEffect, "accepted, without effect: every listener is plaintext".to_owned());
                }
                Ok(Standing::Refused(why)) if table::base(key).is_none() => {
                    return Err(self.refused(key, why.to_owned() + &hint()));
                }
                Ok(Standing::Refused(why)) => return Err(self.refused(key, why)),
                Ok(Standing::Used) => {}
                Ok(Standing::Notice(why)) => notify(Level::WithoutEffect, format!("accepted, without effect: {why}")),
                Ok(Standing::Historic(_)) if listeners::is_legacy_key_in_use(self, key) => {}
                Ok(Standing::Historic(why)) => notify(Level::WithoutEffect, format!("ignored: {why}")),
                // Bitnami's image reads the value of a variable that ends in `_FILE` from that file.
                Ok(Standing::Unknown) if key.strip_suffix(".file") == Some(listener_security::AUTHORIZER) => {
                    return Err(self.refused(
                        key,
                        "ignoring it would leave access unrestricted; give the value itself, without _FILE",
                    ));
                }
                Ok(Standing::Unknown) if !plaintext && nearest() == Some(listener_security::AUTHORIZER) => {
                    return Err(self.refused(
                        key,
                        format!("it is unknown, and ignoring it would leave access unrestricted{}", hint()),
                    ));
                }
                Ok(Standing::Unknown) => notify(Level::Warning, format!("unknown and ignored{}", hint())),
            }
        }
        Ok(())
    }

    pub(crate) fn value(&self, key: &str) -> Option<&str> {
        self.settings.get(key).map(|(value, _)| value.as_str())
    }

    /// The items of a comma-separated list.
    fn list(&self, key: &str) -> Vec<&str> {
        words_of(self.value(key).unwrap_or_default()).collect()
    }

    pub(crate) fn values(&self) -> Values {
        self.settings.iter().map(|(key, (value, _))| (key.clone(), value.clone())).collect_map()
    }

    pub(crate) fn has_quic_links(&self) -> bool {
        self.value(tls::LINKS).is_some_and(|word| word.trim() == "quic")
    }

    /// Whether it has a value that says something.
    pub(crate) fn is_set(&self, key: &str) -> bool {
        self.value(key).is_some_and(|text| !text.is_empty())
    }

    /// The listener's own form of `key`, if that is set. Kafka passes over a name that is not in lower case, and leaves the listener open.
    pub(crate) fn listener_key(&self, listener: &str, key: &str) -> String {
        let own = format!("listener.name.{listener}.{key}");
        self.settings.keys().rfind(|set| set.eq_ignore_ascii_case(&own)).map_or_else(|| key.to_owned(), String::clone)
    }

    fn origin(&self, key: &str) -> Origin {
        self.settings.get(key).map_or(Origin::Default, |(_, place)| place.clone())
    }

    /// A number that was checked against its key's type; one that does not fit `T` counts as the default.
    fn number<T: std::str::FromStr>(&self, key: &str) -> T {
        self.value(key).and_then(|text| text.parse().ok()).unwrap_or_else(|| table::default(key))
    }

    fn optional<T: std::str::FromStr>(&self, key: &str) -> Option<T> {
        self.value(key).and_then(|text| text.parse().ok())
    }

    pub(crate) fn unexpected(&self, key: &str, expected: impl Into<String>) -> ConfigError {
        let value = redacted(key, self.value(key).unwrap_or_default()).to_owned();
        ConfigError::Value { place: self.origin(key), key: key.to_owned(), value, expected: expected.into() }
    }

    pub(crate) fn unusable(&self, key: &str, why: impl Into<String>) -> ConfigError {
        if self.value(key).is_none() && is_tls_or_sasl_key(key) {
            return ConfigError::Unset { key: key.to_owned(), why: why.into() };
        }
        let value = redacted(key, self.value(key).unwrap_or_default()).to_owned();
        ConfigError::Unfit { place: self.origin(key), key: key.to_owned(), value, why: why.into() }
    }

    pub(crate) fn refused(&self, key: &str, why: impl Into<String>) -> ConfigError {
        let value = redacted(key, self.value(key).unwrap_or_default()).to_owned();
        ConfigError::Refused { place: self.origin(key), key: key.to_owned(), value, why: why.into() }
    }

    pub(crate) fn warning(&self, key: &str, text: impl Into<String>) -> Notice {
        Notice { level: Level::Warning, place: self.origin(key), key: key.to_owned(), text: text.into() }
    }
}

/// What to do about a file that cannot be read.
fn hint(path: &Path, error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::IsADirectory => {
            format!("It is a directory; name the file in it, e.g. {}", path.join("server.properties").display())
        }
        // No file of settings: who types this wants something done.
        io::ErrorKind::NotFound if path.extension().is_none() && path.components().count() == 1 => {
            "There is no such command either: ringlog --help lists them, and kafka-server-stop stops a broker"
                .to_owned()
        }
        io::ErrorKind::NotFound => "Pass an existing file, or none to start with defaults".to_owned(),
        io::ErrorKind::PermissionDenied => "Give the user that runs ringlog read permission".to_owned(),
        _ => "Name another file".to_owned(),
    }
}

fn node_id(raw: &RawConfig) -> Result<Option<i32>, ConfigError> {
    let named = |key: &str| raw.value(key).and_then(|text| text.parse::<i32>().ok()).filter(|id| *id != -1);
    match (named("node.id"), named("broker.id")) {
        (Some(node), Some(broker)) if node != broker => {
            Err(raw.unusable("broker.id", format!("node.id is {node}, and both name the same node")))
        }
        (_, Some(id)) if id < -1 => Err(raw.unexpected("broker.id", format!("a whole number from 0 to {}", i32::MAX))),
        (node, broker) => Ok(node.or(broker)),
    }
}

/// With addresses of their own, cores are chosen by clients: connections do not move.
fn core_endpoints(raw: &RawConfig) -> Result<bool, ConfigError> {
    let is_on = |key: &str| raw.value(key).is_some_and(|text| text.eq_ignore_ascii_case("true"));
    if is_on("core.endpoints") && is_on("core.connection.moves") {
        let why =
            "must be false with core.endpoints=true: a client that chose a core by its port would be moved to another";
        return Err(raw.unusable("core.connection.moves", why));
    }
    Ok(is_on("core.endpoints"))
}

/// Names are looked up once, as by Kafka. One that nobody knows is no client's.
fn per_ip(raw: &RawConfig, notices: &mut Vec<Notice>) -> Result<HashMap<IpAddr, usize>, ConfigError> {
    let text = raw.value(PER_IP_OVERRIDES).unwrap_or_default();
    let wrong = |_| raw.unexpected(PER_IP_OVERRIDES, "a list of ADDRESS:NUMBER or NAME:NUMBER");
    let pairs = per_ip_overrides(text).map_err(wrong)?;
    let (limits, unknown) = listen::addresses_of_all(pairs);
    let warnings = unknown.into_iter().map(|error| raw.warning(PER_IP_OVERRIDES, error));
    notices.extend(warnings);
    Ok(limits)
}
