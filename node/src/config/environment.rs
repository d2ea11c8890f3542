//! Settings from the environment, in the place of a properties file: `KAFKA_LOG_DIRS` is `log.dirs`, as in the images
//! `apache/kafka` and `confluentinc/cp-kafka`, and so is `KAFKA_CFG_LOG_DIRS`, as in `bitnami/kafka`. A compose file goes on working
//! when nothing but its `image` changes.
//!
//! Where a file is named it counts alone, and one notice names the variables that were set.

use super::{Gathered, Level, Notice, Place, WITHOUT_A_FILE, listeners, shown};
use broker::config::broker::{self as table, Standing};
use protocol::Uuid;
use std::path::Path;

const PREFIX: &str = "KAFKA_";
/// Bitnami's prefix; mostly the stronger one where both are there.
const PREFIX_CFG: &str = "KAFKA_CFG_";
/// Where both are there, Bitnami's image takes these without `CFG` (`kafka_create_alias_environment_variables`); of all others it
/// reads the variable with `CFG` only.
const PLAIN_COUNTS: &[&str] = &[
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

/// What a new cluster is to be called, by image.
const CLUSTER_ID: [&str; 3] = ["KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID", "CLUSTER_ID"];

/// Variables of Kafka's scripts, of its clients and of the images themselves: no image makes a setting of them.
const OF_TOOLS: &[&str] = &[
    "KAFKA_BASE_DIR",
    "KAFKA_BOOTSTRAP_SERVERS",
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
    "KAFKA_MOUNTED_CONF_DIR",
    "KAFKA_OPTS",
    "KAFKA_SKIP_KRAFT_STORAGE_INIT",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_VERSION",
    "KAFKA_VOLUME_DIR",
];

/// Settings that say who is served. With one of them the variables describe a broker as a file does.
const OF_LISTENERS: [&str; 4] = ["listeners", "advertised.listeners", "host.name", "advertised.host.name"];

/// What the environment has for a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Environment {
    /// The stronger of two with one key stands behind the other.
    settings: Vec<Variable>,
    /// The variable and its value.
    cluster_id: Option<(&'static str, String)>,
    /// What `KAFKA_OPTS` gives the JVM as its file of JAAS.
    jaas_file: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Variable {
    name: String,
    key: String,
    value: String,
}

impl Environment {
    /// The process's own.
    pub fn of_process() -> Self {
        let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            Some((name.into_string().ok()?, value.to_string_lossy().into_owned()))
        };
        Self::new(std::env::vars_os().filter_map(text))
    }

    /// Takes what is meant for a broker out of `variables`. An empty one counts as not set: compose files make them of what is
    /// missing elsewhere.
    pub fn new(variables: impl IntoIterator<Item = (String, String)>) -> Self {
        let mut set: Vec<(String, String)> = variables.into_iter().filter(|(_, value)| !value.is_empty()).collect();
        set.sort_by_key(|(name, _)| (strength(name), name.clone()));
        let named = |id: &'static str| set.iter().find(|(name, _)| name == id).map(|(_, value)| (id, value.clone()));
        let cluster_id = CLUSTER_ID.into_iter().find_map(named);
        let options = named("KAFKA_OPTS").map(|(_, value)| value).unwrap_or_default();
        let jaas_file = options
            .split_whitespace()
            .filter_map(|word| word.strip_prefix("-Djava.security.auth.login.config="))
            .next_back();
        let jaas_file =
            jaas_file.map(|path| path.trim_matches(['"', '\'', '=']).trim_start_matches("file:").to_owned());
        let setting = |(name, value): (String, String)| {
            let is_ours = !OF_TOOLS.contains(&name.as_str()) && !CLUSTER_ID.contains(&name.as_str());
            let key = key(&name).filter(|_| is_ours && !is_of_a_service(&name, &value))?;
            Some(Variable { name, key, value })
        };
        Self { settings: set.into_iter().filter_map(setting).collect(), cluster_id, jaas_file }
    }

    pub(super) fn jaas_file(&self) -> Option<&Path> {
        self.jaas_file.as_deref().map(Path::new)
    }

    /// Whether the variables describe a broker as a file does: what they leave out has Kafka's meaning.
    pub(super) fn is_a_brokers(&self) -> bool {
        self.settings.iter().any(|variable| OF_LISTENERS.contains(&variable.key.as_str()))
    }

    /// What a new cluster is to be called. An id that is none has a notice.
    pub(super) fn cluster_id(&self, notices: &mut Vec<Notice>) -> Option<String> {
        let (name, text) = self.cluster_id.as_ref()?;
        let id = as_kafka_writes_it(text);
        if id.is_none() {
            let text =
                format!("{text} is not a valid cluster id (see kafka-storage random-uuid); a new cluster gets another");
            notices.push(Notice { level: Level::Warning, place: Place::Default, key: (*name).to_owned(), text });
        }
        id
    }

    /// The notice that these variables do not count, because there is a file.
    pub(super) fn passed_over(&self, file: &Path) -> Option<Notice> {
        let is_known = |variable: &&Variable| !matches!(table::judge(&variable.key, ""), Ok(Standing::Unknown));
        let names: Vec<&str> = self.settings.iter().filter(is_known).map(|variable| variable.name.as_str()).collect();
        let text = format!("set and not read, because {} is named; use --override for what it lacks", file.display());
        let notice = Notice { level: Level::Warning, place: Place::Default, key: names.join(", "), text };
        (!names.is_empty()).then_some(notice)
    }
}

impl Gathered {
    /// Takes the variables in the place of a file.
    pub(super) fn add_environment(&mut self, environment: &Environment, notices: &mut Vec<Notice>) {
        if !environment.is_a_brokers() {
            self.add_defaults(WITHOUT_A_FILE);
        }
        for Variable { name, key, value } in &environment.settings {
            let place = Place::Variable(name.clone());
            let former = self.settings.insert(key.clone(), (value.clone(), place));
            if let Some((other, Place::Variable(weaker))) = former
                && other != *value
            {
                notices.push(self.warning(key, format!("{weaker} is {}; this value overrides it", shown(key, &other))));
            }
        }
        listeners::derive(self);
    }
}

/// Of two variables with one key the one with more counts.
fn strength(name: &str) -> u8 {
    match name.strip_prefix(PREFIX_CFG) {
        Some(setting) if PLAIN_COUNTS.contains(&setting) => 0,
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

/// How `key` is written beside a variable that is there.
pub(super) fn spell(beside: &str, key: &str) -> String {
    let prefix = if beside.starts_with(PREFIX_CFG) { PREFIX_CFG } else { PREFIX };
    let name = key.replace('_', "__").replace('-', "___").replace('.', "_");
    format!("{prefix}{}", name.to_ascii_uppercase())
}

/// What Kubernetes tells each container of services whose names begin with `kafka`, as Docker does of linked containers:
/// `KAFKA_SERVICE_HOST`, `KAFKA_PORT=tcp://10.0.0.1:9092`, `KAFKA_PORT_9092_TCP_ADDR`.
fn is_of_a_service(name: &str, value: &str) -> bool {
    let behind_port = name.split_once("_PORT_").map_or("", |(_, rest)| rest);
    name.contains("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || behind_port.starts_with(|first: char| first.is_ascii_digit())
        || name.ends_with("_PORT") && value.contains("://")
}

/// The id in the one spelling that Kafka writes to its folders: of the last letter only two bits count, and people pass ids around
/// in which it has more.
fn as_kafka_writes_it(id: &str) -> Option<String> {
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
            assert_eq!(as_kafka_writes_it(id).as_deref(), expect, "{id}");
        }
    }
}
