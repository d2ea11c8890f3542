//! Settings from environment variables. `KAFKA_LOG_DIRS` sets `log.dirs`, as in the images `apache/kafka` and
//! `confluentinc/cp-kafka`, and so does `KAFKA_CFG_LOG_DIRS`, as in `bitnami/kafka`. A compose file keeps working when
//! only its `image` changes.
//!
//! `RINGLOG_ENV_OVERRIDES_FILE` says whether variables override a file. By default they do in the container image, as
//! in `apache/kafka`, and not elsewhere, as for Kafka's scripts. One notice names the variables that are not read.
//!
//! If both `KAFKA_X` and `KAFKA_CFG_X` are set, Bitnami's precedence applies, with a warning. An empty variable sets an
//! empty value, unless the setting needs one.

use super::bitnami::{self, Bitnami};
use super::listener_security::Security;
use super::{Config, ConfigError, Level, Notice, Origin, RawConfig, listeners, redacted};
use crate::start_args::StartArgs;
use crate::{initial_topics, initial_users};
use broker::config::Values;
use broker::config::broker::{self as table, SettingStatus};
use protocol::Uuid;
use protocol::btree::CollectBTree;
use security::Protocol;
use std::path::Path;

/// The defaults without a properties file, which differ from Kafka's. They suit a trial: a first consumer does not wait
/// for others to join, and only this machine can connect.
const DEFAULTS_WITHOUT_FILE: &[(&str, &str)] =
    &[("group.initial.rebalance.delay.ms", "0"), ("listeners", "PLAINTEXT://127.0.0.1:9092")];

const PREFIX: &str = "KAFKA_";
/// Bitnami's prefix. It usually takes precedence if a setting has both variables.
const PREFIX_CFG: &str = "KAFKA_CFG_";
/// The settings for which Bitnami's image prefers the variable without `CFG`
/// (`kafka_create_alias_environment_variables`). For all others it reads only the one with `CFG`.
const PLAIN_TAKES_PRECEDENCE: &[&str] = &[
    "ADVERTISED_LISTENERS",
    "AUTO_CREATE_TOPICS_ENABLE",
    "BROKER_ID",
    "CONTROLLER_QUORUM_BOOTSTRAP_SERVERS",
    "CONTROLLER_QUORUM_VOTERS",
    "DEFAULT_REPLICATION_FACTOR",
    "DELETE_TOPIC_ENABLE",
    "INTER_BROKER_LISTENER_NAME",
    "LISTENERS",
    "LISTENER_SECURITY_PROTOCOL_MAP",
    "LOG_DIRS",
    "LOG_FLUSH_INTERVAL_MESSAGES",
    "LOG_FLUSH_INTERVAL_MS",
    "LOG_MESSAGE_FORMAT_VERSION",
    "LOG_RETENTION_BYTES",
    "LOG_RETENTION_HOURS",
    "LOG_SEGMENT_BYTES",
    "MESSAGE_MAX_BYTES",
    "NODE_ID",
    "NUM_IO_THREADS",
    "NUM_NETWORK_THREADS",
    "NUM_PARTITIONS",
    "NUM_RECOVERY_THREADS_PER_DATA_DIR",
    "OFFSETS_TOPIC_REPLICATION_FACTOR",
    "PROCESS_ROLES",
    "SOCKET_RECEIVE_BUFFER_BYTES",
    "SOCKET_REQUEST_MAX_BYTES",
    "SOCKET_SEND_BUFFER_BYTES",
    "SSL_ENDPOINT_IDENTIFICATION_ALGORITHM",
    "TRANSACTION_STATE_LOG_MIN_ISR",
    "TRANSACTION_STATE_LOG_REPLICATION_FACTOR",
    "ZOOKEEPER_CONNECT",
    "ZOOKEEPER_CONNECTION_TIMEOUT_MS",
];

/// The variables that set a new cluster's id in the various images.
const CLUSTER_ID: [&str; 3] = ["KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID", "CLUSTER_ID"];

/// Variables of Kafka's scripts, its clients and the images themselves, which no image turns into a setting.
const TOOL_VARIABLES: &[&str] = &[
    "KAFKA_BASE_DIR",
    "KAFKA_BOOTSTRAP_SERVERS",
    "KAFKA_CLIENT_LISTENER_NAME",
    "KAFKA_CLIENT_SASL_MECHANISM",
    "KAFKA_CONF_DIR",
    "KAFKA_CONF_FILE",
    "KAFKA_DAEMON_GROUP",
    "KAFKA_DAEMON_USER",
    "KAFKA_DATA_DIR",
    "KAFKA_DEBUG",
    "KAFKA_ENABLE_KRAFT",
    "KAFKA_EXTRA_FLAGS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_HOME",
    "KAFKA_INITSCRIPTS_DIR",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_JMX_OPTS",
    "KAFKA_JMX_PORT",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_KRAFT_VERSION",
    "KAFKA_LOG4J_CMD_OPTS",
    "KAFKA_LOG4J_LOGGERS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_LOG4J_ROOT_LOGLEVEL",
    "KAFKA_MODE",
    "KAFKA_OPTS",
    "KAFKA_SKIP_KRAFT_STORAGE_INIT",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_VERSION",
    "KAFKA_VOLUME_DIR",
];

/// The tool variables that affect a Kafka broker beyond its JVM, each with the notice that Ringlog logs instead.
const WITHOUT_EFFECT: [(&str, &str); 3] = [
    ("KAFKA_KRAFT_VERSION", "kraft.version is raised automatically"),
    ("KAFKA_LOG4J_LOGGERS", "set RUST_LOG instead"),
    ("KAFKA_LOG4J_ROOT_LOGLEVEL", "set RUST_LOG instead"),
];

/// The listener settings. With one of them, the variables describe a broker as a file does.
const LISTENER_KEYS: [&str; 4] = ["listeners", "advertised.listeners", "host.name", "advertised.host.name"];

/// Besides [`LISTENER_KEYS`], settings that an empty variable does not replace, although a file may leave them empty.
/// The node would listen elsewhere, or start on another log directory.
const NEVER_EMPTY: [&str; 3] = ["listener.security.protocol.map", "log.dirs", "log.dir"];

/// Set by the container image.
const CONTAINER: &str = "RINGLOG_CONTAINER";
/// Whether the variables are read although a file is named.
const OVERRIDE: &str = "RINGLOG_ENV_OVERRIDES_FILE";

/// The broker's environment variables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Environment {
    /// In increasing precedence.
    settings: Vec<Variable>,
    /// The variable that sets the cluster id, and its value.
    cluster_id: Option<(&'static str, String)>,
    /// What `KAFKA_OPTS` gives the JVM with `-D`.
    system_properties: Values,
    is_container: bool,
    /// The value of [`OVERRIDE`].
    overrides_file: Option<String>,
    /// The entries of [`WITHOUT_EFFECT`] that are set.
    unread: Vec<(&'static str, &'static str)>,
    pub(super) bitnami: Bitnami,
    /// The entries of `KAFKA_CREATE_TOPICS`.
    pub(crate) initial_topics: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Variable {
    name: String,
    key: String,
    value: String,
}

impl Environment {
    /// The variables of this process.
    pub fn of_process() -> Self {
        let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            Some((name.into_string().ok()?, value.to_string_lossy().into_owned()))
        };
        Self::new(std::env::vars_os().filter_map(text))
    }

    /// The variables of this process if they apply to this start, and otherwise none.
    pub(crate) fn of_start(args: &StartArgs) -> Self {
        Some(Self::of_process())
            .filter(|it| args.properties.is_none() || it.overrides_file().unwrap_or(false))
            .unwrap_or_default()
    }

    /// Selects the broker's variables. As in `apache/kafka`, an empty variable sets an empty value.
    pub fn new(variables: impl IntoIterator<Item = (String, String)>) -> Self {
        // The images write them to a properties file, whose values are trimmed.
        let mut variables = variables.into_iter().map(|(name, value)| (name, value.trim().to_owned())).collect_map();
        let bitnami = Bitnami::extract(&mut variables);
        let initial_topics = initial_topics::extract(&mut variables);

        let mut set = Vec::from_iter(variables);
        // Compose turns an undefined substitution into an empty variable, so a non-empty variable for the same key
        // wins.
        set.sort_by_key(|(name, value)| (!value.is_empty(), precedence(name), name.clone()));
        let named = |id: &'static str| {
            set.iter().find(|(name, value)| name == id && !value.is_empty()).map(|(_, value)| (id, value.clone()))
        };
        let cluster_id = CLUSTER_ID.into_iter().find_map(named);
        let is_container = named(CONTAINER).is_some();
        let overrides_file = named(OVERRIDE).map(|(_, value)| value);
        let unread = WITHOUT_EFFECT.into_iter().filter(|(name, _)| named(name).is_some()).collect();
        let options = named("KAFKA_OPTS").map(|(_, value)| value).unwrap_or_default();
        let properties = options.split_whitespace().filter_map(|word| word.strip_prefix("-D"));
        let system_properties = properties
            .map(|property| property.split_once('=').unwrap_or((property, "")))
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect_map();
        let setting = |(name, value): (String, String)| {
            let is_ours = !TOOL_VARIABLES.contains(&name.as_str()) && !CLUSTER_ID.contains(&name.as_str());
            let key = key(&name).filter(|_| is_ours && !is_service_link_variable(&name, &value))?;
            (!value.is_empty() || table::base(&key).is_some()).then_some(Variable { name, key, value })
        };
        // Bitnami's TLS variables come first, so that a variable that names the setting itself overrides them.
        let mut settings = Vec::new();
        for (name, value) in set.iter().filter(|(_, value)| !value.is_empty()) {
            let keys = bitnami::tls_keys(name).into_iter();
            settings.extend(keys.map(|key| Variable { name: name.clone(), key, value: value.clone() }));
        }
        settings.extend(set.into_iter().filter(|(name, _)| bitnami::tls_keys(name).is_empty()).filter_map(setting));
        Self { settings, cluster_id, system_properties, is_container, overrides_file, unread, bitnami, initial_topics }
    }

    /// The SCRAM users to create in a cluster that has none.
    pub(crate) fn initial_users(&self, config: &Config) -> Vec<initial_users::User> {
        let has_sasl = config.security.listeners.values().any(|it| it.protocol.has_sasl());
        if has_sasl { self.bitnami.scram_users(&config.statics) } else { Vec::new() }
    }

    /// Whether the variables apply even though a properties file is given.
    pub(super) fn overrides_file(&self) -> Result<bool, ConfigError> {
        let Some(value) = &self.overrides_file else { return Ok(self.is_container) };
        value.to_ascii_lowercase().parse().map_err(|_| ConfigError::Value {
            place: Origin::Variable(OVERRIDE.to_owned()),
            key: "value".to_owned(),
            value: value.clone(),
            expected: "true or false".to_owned(),
        })
    }

    /// Whether this is the container image.
    pub(crate) fn is_container(&self) -> bool {
        self.is_container
    }

    pub(crate) fn jaas_file(&self) -> Option<&Path> {
        let path = self.system_properties.get("java.security.auth.login.config")?;
        Some(Path::new(path.trim_matches(['"', '\'', '=']).trim_start_matches("file:")))
    }

    pub(crate) fn system_properties(&self) -> &Values {
        &self.system_properties
    }

    /// Whether the variables describe a broker as a file does, so that Kafka's defaults apply to the rest.
    pub(super) fn describes_broker(&self) -> bool {
        self.settings
            .iter()
            .any(|variable| LISTENER_KEYS.contains(&variable.key.as_str()) && !variable.value.is_empty())
    }

    /// The id for a new cluster. An invalid one is reported and ignored.
    pub(super) fn cluster_id(&self, notices: &mut Vec<Notice>) -> Option<String> {
        let (name, text) = self.cluster_id.as_ref()?;
        let id = canonical_cluster_id(text);
        if id.is_none() {
            let text =
                format!("{text} is not a valid cluster id (see kafka-storage random-uuid); a new cluster gets another");
            notices.push(Notice { level: Level::Warning, place: Origin::Default, key: (*name).to_owned(), text });
        }
        id
    }

    /// The warning that a compose file for Bitnami's image may rely on that image's default for mTLS.
    pub(super) fn bitnami_default(&self, raw: &RawConfig, security: &Security) -> Option<Notice> {
        let is_bitnami = self.settings.iter().any(|variable| variable.name.starts_with(PREFIX_CFG));
        let is_unset = |name: &str| !raw.is_set(&raw.listener_key(name, "ssl.client.auth"));
        let (name, _) = security.listeners.iter().find(|(name, it)| it.protocol == Protocol::Ssl && is_unset(name))?;
        let text = format!(
            "not set, so {name} accepts clients without a certificate. Bitnami's image defaults to required; set \
             KAFKA_TLS_CLIENT_AUTH to required or none"
        );
        is_bitnami.then(|| raw.warning("ssl.client.auth", text))
    }

    /// The warning that these variables are ignored, because a properties file is given.
    pub(super) fn ignored_notice(&self, file: &Path) -> Option<Notice> {
        let is_known = |variable: &&Variable| !matches!(table::classify(&variable.key, ""), Ok(SettingStatus::Unknown));
        let mut names: Vec<&str> =
            self.settings.iter().filter(is_known).map(|variable| variable.name.as_str()).collect();
        names.dedup();
        names.extend(self.bitnami.names());
        names.extend(self.cluster_id.iter().map(|(name, _)| *name));
        names.extend(self.unread.iter().map(|(name, _)| *name));
        names.extend((!self.initial_topics.is_empty()).then_some(initial_topics::VARIABLE));

        let text = format!(
            "set and not read, because {} is named; set {OVERRIDE}=true to let variables override it",
            file.display()
        );
        let notice = Notice { level: Level::Warning, place: Origin::Default, key: names.join(", "), text };
        (!names.is_empty()).then_some(notice)
    }
}

impl RawConfig {
    /// Adds the variables of a start without a properties file.
    pub(super) fn add_environment(&mut self, environment: &Environment, notices: &mut Vec<Notice>) {
        if !environment.describes_broker() {
            DEFAULTS_WITHOUT_FILE.iter().for_each(|&(key, value)| self.set(key, value, Origin::Default));
        }
        self.add_variables(environment, notices);
    }

    /// Lets the variables override what is set so far.
    pub(super) fn add_variables(&mut self, environment: &Environment, notices: &mut Vec<Notice>) {
        for (name, why) in &environment.unread {
            let (key, text) = ((*name).to_owned(), format!("accepted, without effect: {why}"));
            notices.push(Notice { level: Level::WithoutEffect, place: Origin::Default, key, text });
        }
        for Variable { name, key, value } in &environment.settings {
            let place = Origin::Variable(name.clone());
            if value.is_empty() && !may_be_empty(key) {
                let text = "ignored: the variable is empty, and this setting needs a value".to_owned();
                notices.push(Notice { level: Level::Warning, place, key: key.clone(), text });
                continue;
            }
            let former = self.settings.insert(key.clone(), (value.clone(), place));
            let text = match former.filter(|(other, _)| other != value) {
                Some((other, Origin::Variable(weaker))) => format!("{weaker} is {}", redacted(key, &other)),
                Some((other, file @ Origin::File { .. })) => format!("{file} has {}", redacted(key, &other)),
                _ => continue,
            };
            notices.push(self.warning(key, format!("{text}; this value overrides it")));
        }

        // As in apache/kafka, a variable replaces only the same key. If `KAFKA_LOG_RETENTION_HOURS` replaced the file's
        // `log.retention.ms=-1`, retention would delete records that Kafka keeps.
        for keys in table::UNITS.into_iter().chain([&["log.dirs", "log.dir"][..]]) {
            let mut set = keys.iter().filter(|key| self.is_set(key));
            let Some(first) = set.next().filter(|key| matches!(self.origin(key), Origin::File { .. })) else {
                continue;
            };
            for key in set.filter(|key| matches!(self.origin(key), Origin::Variable(_))) {
                notices
                    .push(self.warning(key, format!("no effect: {first} in {} takes precedence", self.origin(first))));
            }
        }
        listeners::derive(self);
    }
}

/// Whether an empty variable sets `key` to an empty value. For other keys Kafka's image fails to start. Earlier Ringlog
/// releases did start, so such a variable is reported and ignored.
fn may_be_empty(key: &str) -> bool {
    let is_valid = matches!(table::classify(key, ""), Ok(SettingStatus::Used | SettingStatus::Notice(_)));
    is_valid && !LISTENER_KEYS.contains(&key) && !NEVER_EMPTY.contains(&key)
}

/// Of two variables for one key, the one with the higher number wins.
fn precedence(name: &str) -> u8 {
    match name.strip_prefix(PREFIX_CFG) {
        Some(setting) if PLAIN_TAKES_PRECEDENCE.contains(&setting) => 0,
        Some(_) => 2,
        None => 1,
    }
}

/// The key that a variable sets: `_` stands for a dot, `__` for an underscore, `___` for a dash.
fn key(name: &str) -> Option<String> {
    let mut rest = name.strip_prefix(PREFIX_CFG).or_else(|| name.strip_prefix(PREFIX))?;
    let mut key = String::new();
    while let Some(first) = rest.chars().next() {
        let signs = [("___", '-'), ("__", '_'), ("_", '.')];
        let sign = signs.into_iter().find(|(written, _)| rest.starts_with(written));
        let (written, meant) = sign.map_or((first.len_utf8(), first), |(written, meant)| (written.len(), meant));
        key.push(meant.to_ascii_lowercase());
        rest = &rest[written..];
    }
    (!key.is_empty()).then_some(key)
}

/// The variable for `key`, with the same prefix as the variable `beside`.
pub(super) fn spell(beside: &str, key: &str) -> String {
    let prefix = if beside.starts_with(PREFIX_CFG) { PREFIX_CFG } else { PREFIX };
    let name = key.replace('_', "__").replace('-', "___").replace('.', "_");
    format!("{prefix}{}", name.to_ascii_uppercase())
}

/// Whether Kubernetes set the variable for a service whose name starts with `kafka`, or Docker for a linked container:
/// `KAFKA_SERVICE_HOST`, `KAFKA_PORT=tcp://10.0.0.1:9092`, `KAFKA_PORT_9092_TCP_ADDR`.
fn is_service_link_variable(name: &str, value: &str) -> bool {
    let behind_port = name.split_once("_PORT_").map_or("", |(_, rest)| rest);
    name.contains("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || behind_port.starts_with(|first: char| first.is_ascii_digit())
        || name.ends_with("_PORT") && value.contains("://")
}

/// The id in the canonical form that Kafka writes to `meta.properties`. Only two bits of the last character are
/// significant, but widely copied ids have others set.
fn canonical_cluster_id(id: &str) -> Option<String> {
    let id = id.trim_end_matches('=');
    let last = match id.chars().next_back()? {
        'A'..='P' => 'A',
        'Q'..='Z' | 'a'..='f' => 'Q',
        'g'..='v' => 'g',
        'w'..='z' | '0'..='9' | '-' | '_' => 'w',
        _ => return None,
    };
    let id = format!("{}{last}", &id[..id.len() - 1]);
    id.parse::<Uuid>().is_ok().then_some(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_variables_and_keys() {
        for (name, expect) in [
            ("KAFKA_LOG_DIRS", Some("log.dirs")),
            ("KAFKA_CFG_LOG_DIRS", Some("log.dirs")),
            ("KAFKA_LISTENER_NAME_SASL__SSL_SCRAM___SHA___256_X", Some("listener.name.sasl_ssl.scram-sha-256.x")),
            ("KAFKA_", None),
            ("KAFKA", None),
            ("MY_KAFKA_LOG_DIRS", None),
        ] {
            assert_eq!(key(name).as_deref(), expect, "{name}");
            if let Some(key) = expect {
                assert_eq!(spell(name, key), name);
            }
        }
    }

    #[test]
    fn ids_as_images_take_them() {
        for (id, expect) in [
            ("MkU3OEVBNTcwNTJENDM2Qg", Some("MkU3OEVBNTcwNTJENDM2Qg")),
            ("MkU3OEVBNTcwNTJENDM2Qk", Some("MkU3OEVBNTcwNTJENDM2Qg")),
            ("ciWo7IWazngRchmPES6q5A==", Some("ciWo7IWazngRchmPES6q5A")),
            ("my-cluster", None),
            ("é", None),
            ("", None),
        ] {
            assert_eq!(canonical_cluster_id(id).as_deref(), expect, "{id}");
        }
    }
}
