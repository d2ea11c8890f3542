//! The variables of Bitnami's image that are not settings: users, certificates and initial controllers. They only fill
//! in settings that are not set otherwise. Bitnami's default password is deliberately absent.

use super::{ConfigError, Level, Notice, Origin, RawConfig, cluster, listeners, node_id};
use crate::initial_users::User;
use broker::config::Values;
use broker::config::value::words_of;
use security::sasl::Mechanism;
use security::sasl::scram::{Hash, ITERATIONS, Salted};
use security::{Protocol, Secret};
use std::path::{Path, PathBuf};

const INITIAL_CONTROLLERS: &str = "KAFKA_INITIAL_CONTROLLERS";
const MOUNTED_CONF_DIR: &str = "KAFKA_MOUNTED_CONF_DIR";
const VOTERS: &str = "controller.quorum.voters";
const MECHANISMS: &str = "sasl.enabled.mechanisms";
const BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";

/// The variables with one kind of credentials.
struct Role {
    user: &'static str,
    password: &'static str,
    default_user: &'static str,
}

const CLIENTS: Role = Role { user: "KAFKA_CLIENT_USERS", password: "KAFKA_CLIENT_PASSWORDS", default_user: "user" };
const BROKER: Role =
    Role { user: "KAFKA_INTER_BROKER_USER", password: "KAFKA_INTER_BROKER_PASSWORD", default_user: "user" };
const CONTROLLER: Role =
    Role { user: "KAFKA_CONTROLLER_USER", password: "KAFKA_CONTROLLER_PASSWORD", default_user: "controller_user" };

const OWN: [&str; 8] = [
    CLIENTS.user,
    CLIENTS.password,
    BROKER.user,
    BROKER.password,
    CONTROLLER.user,
    CONTROLLER.password,
    INITIAL_CONTROLLERS,
    MOUNTED_CONF_DIR,
];

/// Besides [`OWN`], the variables whose value can be in the file that `NAME_FILE` names. Only Ringlog defines the first
/// one.
const FROM_FILES: [&str; 8] = [
    "KAFKA_ADMIN_TOKEN",
    "KAFKA_CERTIFICATE_PASSWORD",
    "KAFKA_CFG_SASL_ENABLED_MECHANISMS",
    "KAFKA_CLUSTER_ID",
    "KAFKA_KRAFT_CLUSTER_ID",
    "KAFKA_TLS_CLIENT_AUTH",
    "KAFKA_TLS_TRUSTSTORE_FILE",
    "KAFKA_TLS_TYPE",
];

/// A user name and its password.
type Login<'a> = (&'a str, &'a str);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Bitnami {
    /// Those of [`OWN`] that are not empty.
    variables: Secret<Values>,
    /// Each `_FILE` variable that cannot be read, with its path and the error.
    unreadable: Vec<(String, String, String)>,
}

impl Bitnami {
    /// Resolves the `_FILE` variables, and removes those in [`OWN`] from `variables`.
    pub(super) fn extract(variables: &mut Values) -> Bitnami {
        let mut own = Bitnami::default();
        for name in OWN.into_iter().chain(FROM_FILES) {
            let file = variables.remove_entry(&format!("{name}_FILE"));
            let Some((variable, path)) = file.filter(|(_, path)| !path.is_empty()) else { continue };
            match client::input::read(&path) {
                Ok(text) if text.trim().is_empty() => own.unreadable.push((variable, path, "it is empty".to_owned())),
                Ok(text) => _ = variables.insert(name.to_owned(), text.trim().to_owned()),
                Err(error) => own.unreadable.push((variable, path, error.to_string())),
            }
        }

        let taken = OWN.into_iter().filter_map(|name| variables.remove_entry(name));
        own.variables.0.extend(taken.filter(|(_, value)| !value.is_empty()));
        own
    }

    /// Adds the settings that the variables stand for. A `jaas_file` replaces the JAAS settings among them.
    pub(super) fn apply(
        &self,
        raw: &mut RawConfig,
        jaas_file: Option<&Path>,
        notices: &mut Vec<Notice>,
    ) -> Result<(), ConfigError> {
        for (name, path, error) in self.unreadable.iter().cloned() {
            let why = format!("cannot read {path}: {error}");
            if !listeners::are_plaintext(raw) {
                return Err(ConfigError::Refused {
                    place: Origin::Variable(name),
                    key: "file".to_owned(),
                    value: path,
                    why,
                });
            }
            notices.push(warning(&name, &why));
        }

        let protocols = listeners::protocols(raw);
        self.add_voters(raw)?;
        if protocols.iter().any(|(_, protocol)| protocol.has_tls()) {
            self.add_certificates(raw, &protocols)?;
        }

        let mut credentials = [CLIENTS, BROKER, CONTROLLER].into_iter().flat_map(|it| [it.user, it.password]);
        let Some(variable) = credentials.find(|name| self.value(name).is_some()) else { return Ok(()) };
        let with_sasl = Vec::from_iter(protocols.iter().filter(|(_, protocol)| protocol.has_sasl()));
        if with_sasl.is_empty() {
            notices.push(warning(variable, "no effect: no listener uses SASL, so clients need no password"));
            return Ok(());
        }

        self.check_logins()?;
        fill(raw, MECHANISMS, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512", variable);
        for (listener, _) in with_sasl.into_iter().filter(|_| jaas_file.is_none()) {
            self.add_jaas(raw, listener, variable);
        }
        Ok(())
    }

    /// The users to create for each enabled SCRAM mechanism; slow.
    pub(super) fn scram_users(&self, settings: &Values) -> Vec<User> {
        let mut users: Vec<User> = Vec::new();
        for hash in [Hash::Sha256, Hash::Sha512] {
            // Keys are matched by suffix, since a listener may have its own list.
            let is_used = |setting: &str| {
                let lists = settings.iter().filter(|(key, _)| key.ends_with(setting));
                lists
                    .flat_map(|(_, list)| words_of(list))
                    .any(|it| Mechanism::named(it) == Some(Mechanism::Scram(hash)))
            };
            let nodes = [(CONTROLLER, CONTROLLER_MECHANISM), (BROKER, BROKER_MECHANISM)];
            let nodes = nodes.iter().filter(|(_, key)| is_used(key)).filter_map(|(role, _)| self.login(role));

            for (name, password) in nodes.chain(self.clients().into_iter().filter(|_| is_used(MECHANISMS))) {
                if !users.iter().any(|(known, it)| known == name && it.hash == hash) {
                    let salt = security::random::<32>().to_vec();
                    users.push((name.to_owned(), Salted::new(hash, password.as_bytes(), salt, *ITERATIONS.start())));
                }
            }
        }
        users
    }

    /// The variables that are set.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.variables.0.keys().chain(self.unreadable.iter().map(|(name, ..)| name)).map(String::as_str)
    }

    fn value(&self, name: &str) -> Option<&str> {
        self.variables.0.get(name).map(String::as_str)
    }

    fn login(&self, role: &Role) -> Option<Login<'_>> {
        Some((self.value(role.user).unwrap_or(role.default_user), self.value(role.password)?))
    }

    fn clients(&self) -> Vec<Login<'_>> {
        let (users, passwords) = self.login(&CLIENTS).unwrap_or_default();
        items(users).zip(items(passwords)).collect()
    }

    fn check_logins(&self) -> Result<(), ConfigError> {
        for role in [CLIENTS, BROKER, CONTROLLER] {
            if self.value(role.user).is_some() && self.value(role.password).is_none() {
                let why = format!("{} needs it, and there is no default password", role.user);
                return Err(ConfigError::Unset { key: role.password.to_owned(), why });
            }
        }

        let (users, passwords) = self.login(&CLIENTS).unwrap_or_default();
        if items(users).count() != items(passwords).count() {
            let expected = format!(
                "one for each of the {} in {}, where commas, semicolons and spaces separate passwords",
                items(passwords).count(),
                CLIENTS.password
            );
            return Err(invalid(CLIENTS.user, "users", users, &expected));
        }
        Ok(())
    }

    fn add_jaas(&self, raw: &mut RawConfig, listener: &str, variable: &str) {
        let prefix = format!("listener.name.{}", listener.to_ascii_lowercase());
        let own_mechanisms = format!("{prefix}.{MECHANISMS}");
        let is_named_by = |key| raw.list(key).iter().any(|it| it.eq_ignore_ascii_case(listener));

        let (node, clients) = if is_named_by("controller.listener.names") {
            let Some(login) = self.login(&CONTROLLER) else { return };
            // Otherwise clients could authenticate with SCRAM on a controller listener that is meant to accept only
            // PLAIN.
            if let Some(mechanism) = raw.value(CONTROLLER_MECHANISM).map(str::to_owned) {
                fill(raw, &own_mechanisms, &mechanism, CONTROLLER.password);
            }
            (Some(login), Vec::new())
        } else {
            let is_internal =
                is_named_by("inter.broker.listener.name") || is_named_by("security.inter.broker.protocol");
            (self.login(&BROKER).filter(|_| is_internal), self.clients())
        };

        let enabled = raw.value(&own_mechanisms).or(raw.value(MECHANISMS)).unwrap_or_default().to_owned();
        for mechanism in words_of(&enabled).filter_map(Mechanism::named).filter(|it| *it != Mechanism::Bearer) {
            let own =
                node.iter().map(|(user, password)| format!(" username={} password={}", quoted(user), quoted(password)));
            let accepted = clients.iter().chain(&node).filter(|_| mechanism == Mechanism::Plain);
            let accepted =
                accepted.map(|(user, password)| format!(" {}={}", quoted(&format!("user_{user}")), quoted(password)));

            let key = format!("{prefix}.{}.sasl.jaas.config", mechanism.name().to_ascii_lowercase());
            let options = String::from_iter(own.chain(accepted));
            let module =
                if mechanism == Mechanism::Plain { "plain.PlainLoginModule" } else { "scram.ScramLoginModule" };
            fill(raw, &key, &format!("org.apache.kafka.common.security.{module} required{options};"), variable);
        }
    }

    /// The initial controllers bootstrap the quorum as static voters do. Their directory ids are dropped: a node that
    /// got the same id again after losing its disk would vote as if it still had its log.
    fn add_voters(&self, raw: &mut RawConfig) -> Result<(), ConfigError> {
        let Some(list) = self.value(INITIAL_CONTROLLERS) else { return Ok(()) };
        let voters = words_of(list).map(|entry| {
            let (voter, _directory) = entry.rsplit_once(':')?;
            Some((cluster::voter(voter)?.0, voter))
        });
        let (ids, voters): (Vec<i32>, Vec<&str>) = voters
            .collect::<Option<_>>()
            .ok_or_else(|| invalid(INITIAL_CONTROLLERS, "controllers", list, "a list of ID@HOST:PORT:DIRECTORY"))?;

        if node_id(raw)?.is_some_and(|id| ids.contains(&id)) {
            fill(raw, VOTERS, &voters.join(","), INITIAL_CONTROLLERS);
        }
        Ok(())
    }

    /// Finds the stores under Bitnami's file names, unless a keystore is configured.
    fn add_certificates(&self, raw: &mut RawConfig, protocols: &[(String, Protocol)]) -> Result<(), ConfigError> {
        if raw.settings.keys().any(|key| key.ends_with("ssl.keystore.location") || key.ends_with("ssl.keystore.key")) {
            return Ok(());
        }

        let is_pem = raw.value("ssl.keystore.type").is_some_and(|it| it.eq_ignore_ascii_case("PEM"));
        let dirs = [self.value(MOUNTED_CONF_DIR).unwrap_or("/bitnami/kafka/config"), "/opt/bitnami/kafka/config"];
        let find = |store: &str| {
            let name = format!("certs/kafka.{store}.{}", if is_pem { "pem" } else { "jks" });
            dirs.iter().map(|dir| Path::new(dir).join(&name)).find(|path| path.exists())
        };
        let Some(keystore) = find("keystore") else { return Ok(()) };

        if is_pem {
            let read = |path: PathBuf| {
                let hint = "KAFKA_TLS_TYPE=PEM needs kafka.keystore.pem and kafka.keystore.key".to_owned();
                client::input::read(&path).map_err(|error| ConfigError::Read { path, error, hint })
            };
            fill(raw, "ssl.keystore.key", &read(keystore.with_extension("key"))?, MOUNTED_CONF_DIR);
            fill(raw, "ssl.keystore.certificate.chain", &read(keystore)?, MOUNTED_CONF_DIR);
        } else {
            fill(raw, "ssl.keystore.location", &keystore.to_string_lossy(), MOUNTED_CONF_DIR);
        }
        if let Some(truststore) = find("truststore").filter(|_| !raw.is_set("ssl.truststore.certificates")) {
            fill(raw, "ssl.truststore.location", &truststore.to_string_lossy(), MOUNTED_CONF_DIR);
        }

        // A deployment with this layout may rely on Bitnami's default.
        if protocols.iter().any(|(_, protocol)| *protocol == Protocol::Ssl) {
            fill(raw, "ssl.client.auth", "required", "KAFKA_TLS_CLIENT_AUTH");
        }
        Ok(())
    }
}

/// Whether this is the first start of an initial controller. Even a single one expects other nodes.
pub(super) fn bootstraps_cluster(raw: &RawConfig, log_dirs: &[PathBuf]) -> bool {
    matches!(raw.origin(VOTERS), Origin::Variable(name) if name == INITIAL_CONTROLLERS)
        && matches!(crate::format_state::stored(log_dirs), Ok(None))
}

/// The settings that one of the TLS variables stands for; none for any other variable.
pub(super) fn tls_keys(name: &str) -> Vec<String> {
    let keys: &[&str] = match name {
        "KAFKA_TLS_CLIENT_AUTH" => &["ssl.client.auth"],
        "KAFKA_TLS_TYPE" => &["ssl.keystore.type", "ssl.truststore.type"],
        "KAFKA_TLS_TRUSTSTORE_FILE" => &["ssl.truststore.location"],
        "KAFKA_CERTIFICATE_PASSWORD" => &["ssl.key.password", "ssl.keystore.password", "ssl.truststore.password"],
        _ => {
            let listener = name.strip_prefix("KAFKA_TLS_").and_then(|rest| rest.strip_suffix("_CLIENT_AUTH"));
            return Vec::from_iter(
                listener.map(|it| format!("listener.name.{}.ssl.client.auth", it.to_ascii_lowercase())),
            );
        }
    };
    keys.iter().map(|key| (*key).to_owned()).collect()
}

fn fill(raw: &mut RawConfig, key: &str, value: &str, variable: &str) {
    if !raw.is_set(key) {
        raw.set(key, value, Origin::Variable(variable.to_owned()));
    }
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', ';']).flat_map(str::split_whitespace)
}

/// Quotes and escapes `text` as a JAAS string.
fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

fn warning(variable: &str, text: &str) -> Notice {
    Notice { level: Level::Warning, place: Origin::Default, key: variable.to_owned(), text: text.to_owned() }
}

fn invalid(variable: &str, what: &str, value: &str, expected: &str) -> ConfigError {
    let place = Origin::Variable(variable.to_owned());
    ConfigError::Value { place, key: what.to_owned(), value: value.to_owned(), expected: expected.to_owned() }
}
