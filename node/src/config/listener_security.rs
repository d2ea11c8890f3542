//! Reads the `ssl.*` and `sasl.*` settings for TCP: for each listener, and for this node as a client of other nodes.
//! [`tls`](super::tls) reads those for QUIC.

use super::listeners::{self, Listener};
use super::{ConfigError, Environment, Notice, RawConfig};
use broker::config::Values;
use broker::settings::{ClusterSettings, SecuritySettings};
use security::acl::ANONYMOUS;
use security::client::Protection;
use security::listener::Certificates;
use security::sasl::Mechanism;
use security::sasl::client::Credentials;
use security::sasl::server::Check;
use security::tls::config::{Acceptor, Connector};
use security::tls::{Stores, TlsError};
use security::{Keys, ListenerSecurity, SettingError};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

const BACKUP_PASSWORD: &str = "remote.log.backup.password";
const SUPER_USERS: &str = "super.users";
const GROUPS_CLAIM: &str = "sasl.oauthbearer.groups.claim.name";
pub(super) const REGION_JAAS: &str = "region.sasl.jaas.config";
pub(super) const REGION_MECHANISM: &str = "region.sasl.mechanism";
pub(super) const AUTHORIZER: &str = "authorizer.class.name";

/// The node's TLS and SASL configuration.
#[derive(Clone, Debug, Default)]
pub struct Security {
    /// Each listener's protocol and mechanisms, by name.
    pub listeners: BTreeMap<String, Arc<ListenerSecurity>>,
    /// The listeners that have a keystore or truststore.
    pub certified: Vec<ListenerTls>,
    /// How this node authenticates to other brokers.
    pub to_brokers: Protection,
    /// How it authenticates to controllers.
    pub to_controllers: Protection,
}

/// The TLS configuration of one listener.
#[derive(Clone, Debug)]
pub struct ListenerTls {
    /// The listener's name.
    pub name: String,
    /// Its keystore and truststore.
    pub stores: Stores,
    /// Whether it requests or requires client certificates.
    pub certificates: Certificates,
    /// The server configuration, if this node accepts connections on the listener.
    pub acceptor: Option<Acceptor>,
    /// The client configuration, if this node connects to other nodes on the listener.
    pub connector: Option<Connector>,
    /// The QUIC configurations, which are attached later in the start.
    pub over_quic: Vec<Renewable>,
}

type Remake = dyn Fn(&Stores) -> Result<Box<dyn FnOnce()>, TlsError> + Send + Sync;

/// A listener's client or server TLS configuration, which can be rebuilt when its keystore or truststore changes.
#[derive(Clone)]
pub struct Renewable {
    /// The listener's name.
    pub listener: String,
    /// Whether it secures connections between nodes, which then must trust its certificate.
    pub is_of_nodes: bool,
    /// Builds a new configuration from the stores, and returns a closure that activates it.
    pub remake: Arc<Remake>,
}

impl std::fmt::Debug for Renewable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.listener)
    }
}

impl ListenerTls {
    /// Whether links between nodes use its certificates, over any transport.
    pub(crate) fn secures_links(&self) -> bool {
        self.connector.is_some() || self.over_quic.iter().any(|config| config.is_of_nodes)
    }

    /// Attaches the QUIC TLS configurations in `configs` that belong to this listener, and updates them to its current
    /// certificates.
    pub(crate) fn attach(&mut self, configs: &[Renewable]) {
        self.over_quic.extend(configs.iter().filter(|config| config.listener == self.name).cloned());
        // The stores may have changed while the node waited for its cluster.
        self.over_quic.iter().flat_map(|config| (config.remake)(&self.stores)).for_each(|change| change());
    }

    /// Rebuilds the attached configurations from `stores`, and returns the closures that activate them.
    pub(crate) fn rebuild_quic_configs(&self, stores: &Stores) -> Result<Vec<Box<dyn FnOnce()>>, TlsError> {
        self.over_quic.iter().map(|config| (config.remake)(stores)).collect()
    }
}

impl Security {
    /// The TLS server configuration of a TCP listener.
    pub fn acceptor(&self, name: &str) -> Option<Acceptor> {
        self.certified.iter().find(|it| it.name == name)?.acceptor.clone()
    }

    /// The credentials for another region: `region.sasl.*`, read as a client's `sasl.*`.
    pub(crate) fn region_login(values: &Values) -> Result<Option<Arc<Credentials>>, SettingError> {
        let Some(jaas) = values.get(REGION_JAAS) else { return Ok(None) };
        let mechanism = values.get(REGION_MECHANISM).or(values.get("sasl.mechanism.inter.broker.protocol"));
        let mut values = values.clone();
        values.insert("sasl.jaas.config".to_owned(), jaas.clone());
        values.extend(mechanism.map(|name| ("sasl.mechanism".to_owned(), name.clone())));
        Ok(Some(Arc::new(Credentials::of_client(Keys::new(&values))?)))
    }

    /// Copies the listeners and credentials into the broker's settings.
    pub fn fill(&self, settings: &mut SecuritySettings) {
        settings.listeners.clone_from(&self.listeners);
        (settings.broker_login, settings.controller_login) =
            (self.to_brokers.login.clone(), self.to_controllers.login.clone());
        settings.node_user = self.to_controllers.login.as_ref().and_then(|login| login.as_user());
    }
}

/// Reads the security settings of all listeners. The `environment` has the JAAS file and system properties of
/// `KAFKA_OPTS`.
pub(super) fn plan(
    raw: &RawConfig,
    cluster: Option<&ClusterSettings>,
    served: &[Listener],
    environment: &Environment,
    notices: &mut Vec<Notice>,
) -> Result<Security, ConfigError> {
    if raw.transports.quic || !listeners::are_plaintext(raw) {
        check_names(raw, served)?;
    }
    let values = raw.values();
    let (mut security, mut warnings) = (Security::default(), Vec::new());
    let controllers = cluster.map(|it| (it.controller_listener_name.as_str(), it.controller.is_some()));
    let additional = super::cluster::additional_listeners(raw, cluster)?;
    // A dedicated controller reads the checkpoints of a backup from the brokers. Its file need not describe their
    // listener otherwise.
    let brokers = cluster
        .filter(|it| !it.is_broker && raw.value(BACKUP_PASSWORD).is_some_and(|password| !password.trim().is_empty()))
        .map(|it| (it.inter_broker_listener_name.as_str(), false))
        .filter(|(name, _)| !additional.contains_key(*name) && controllers.is_none_or(|(own, _)| own != *name));
    let accepting = served.iter().map(|it| &it.name).chain(additional.keys());
    for (name, listens) in accepting.map(|name| (name.as_str(), true)).chain(controllers).chain(brokers) {
        let keys = Keys::of_listener(&values, name).with_system_properties(environment.system_properties());
        let protocol = listeners::protocol(raw, name)?;
        let is_of_controllers = controllers.is_some_and(|(own, _)| own == name);
        let mechanism = match cluster {
            _ if is_of_controllers => Some("sasl.mechanism.controller.protocol"),
            Some(cluster) if cluster.inter_broker_listener_name == name => Some("sasl.mechanism.inter.broker.protocol"),
            _ => None,
        };
        let jaas = environment.jaas_file().filter(|_| protocol.has_sasl()).map(read_jaas).transpose()?;
        let mut read = || -> Result<(), SettingError> {
            let has_tls =
                protocol.has_tls() || (raw.transports.quic && !is_of_controllers && !additional.contains_key(name));
            let listener = match listens {
                true => ListenerSecurity::read(keys, protocol, has_tls, jaas.as_deref(), &mut warnings)?,
                false => ListenerSecurity { protocol, ..ListenerSecurity::default() },
            };
            let mut outbound = Protection::default();
            if protocol.has_tls() && raw.transports.tcp {
                let (stores, certificates) = (Stores::of(keys)?, listener.certificates);
                let acceptor =
                    listens.then(|| Acceptor::read(keys, &stores, certificates, &mut warnings)).transpose()?;
                outbound.tls = mechanism.map(|_| Connector::with(keys, &stores)).transpose()?;
                warnings.extend(mechanism.filter(|_| listens).and_then(|_| stores.check_mutual(keys).err()));
                security.certified.push(ListenerTls {
                    name: name.to_owned(),
                    stores,
                    certificates,
                    acceptor,
                    connector: outbound.tls.clone(),
                    over_quic: Vec::new(),
                });
            } else if has_tls || (mechanism.is_some() && raw.has_quic_links()) {
                let (name, stores, certificates) = (name.to_owned(), Stores::of(keys)?, listener.certificates);
                let only_quic =
                    ListenerTls { name, stores, certificates, acceptor: None, connector: None, over_quic: Vec::new() };
                security.certified.extend((only_quic.stores != Stores::default()).then_some(only_quic));
            }
            if !has_tls && listener.offers.iter().any(|it| !matches!(it.mechanism(), Mechanism::Scram(_))) {
                warnings.push(keys.error(
                    "sasl.enabled.mechanisms",
                    format!("{name} has no TLS, so passwords and tokens are exposed to eavesdropping"),
                ));
            }
            if let Some(key) = mechanism {
                outbound.login = protocol
                    .has_sasl()
                    .then(|| Credentials::of_node(keys, key, jaas.as_deref()))
                    .transpose()?
                    .map(Arc::new);
                *if is_of_controllers { &mut security.to_controllers } else { &mut security.to_brokers } = outbound;
            }
            security.listeners.insert(name.to_owned(), Arc::new(listener));
            Ok(())
        };
        read().map_err(|SettingError { key, why }| raw.unusable(&key, why))?;
    }
    Security::region_login(&values).map_err(|SettingError { key, why }| {
        raw.unusable([REGION_JAAS, REGION_MECHANISM].into_iter().find(|own| own.ends_with(&key)).unwrap_or(&key), why)
    })?;
    warnings.dedup();
    notices.extend(warnings.into_iter().map(|SettingError { key, why }| raw.warning(&key, why)));
    let settings = SecuritySettings::new(&values);
    if settings.authorizer.is_some() {
        check_groups_claim(raw, &security)?;
    }
    warn_about_authorizer_settings(raw, &settings, &security, notices);
    Ok(security)
}

/// Reads the JAAS file that `KAFKA_OPTS` names.
pub(crate) fn read_jaas(path: &Path) -> Result<String, ConfigError> {
    let unreadable = |error| ConfigError::Read { path: path.to_owned(), error, hint: "KAFKA_OPTS names it".to_owned() };
    let text = |bytes: Vec<u8>| client::input::decode(&bytes).map(|it| String::from_utf8_lossy(&it).into_owned());
    std::fs::read(path).and_then(text).map_err(unreadable)
}

/// Refuses keys for a listener that no node can have. The same file may be given to nodes with other listeners.
fn check_names(raw: &RawConfig, served: &[Listener]) -> Result<(), ConfigError> {
    let listed =
        ["controller.listener.names", "listener.security.protocol.map"].into_iter().filter_map(|key| raw.value(key));
    let listed = listed.flat_map(|list| list.split(',')).filter_map(|item| item.split(':').next());
    let names = Vec::from_iter(
        served.iter().map(|it| it.name.as_str()).chain(listed.map(str::trim)).chain(super::console::NAMES),
    );
    for key in raw.settings.keys().filter(|key| super::is_tls_or_sasl_key(key)) {
        if let Some((name, _)) = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'))
            && !names.iter().any(|known| known.eq_ignore_ascii_case(name))
        {
            let names = names.join(", ");
            return Err(raw.refused(
                key,
                format!("no listener is called {name}, so it would protect nothing; there are {names}"),
            ));
        }
    }
    Ok(())
}

/// Refuses an OAuth listener that ignores groups beside one that reads them, since a member could choose the former.
fn check_groups_claim(raw: &RawConfig, security: &Security) -> Result<(), ConfigError> {
    let bearer_listeners = |reads_groups: bool| {
        let is_such = |check: &Check| matches!(check, Check::Bearer(it) if it.reads_groups() == reads_groups);
        let such = security.listeners.iter().filter(|(_, it)| it.offers.iter().any(|offer| is_such(&offer.check)));
        such.map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ")
    };
    let (with, without) = (bearer_listeners(true), bearer_listeners(false));
    if with.is_empty() || without.is_empty() {
        return Ok(());
    }
    let why = format!(
        "a group's DENY ACLs would apply on {with}, but not on {without}; set it for every OAuth listener, and \
         sasl.oauthbearer.groups.claim.required=false for one whose tokens have no groups"
    );
    Err(raw.unusable(GROUPS_CLAIM, why))
}

/// Warns of authorizer settings that probably do not do what was intended.
fn warn_about_authorizer_settings(
    raw: &RawConfig,
    settings: &SecuritySettings,
    security: &Security,
    notices: &mut Vec<Notice>,
) {
    let Some(authorizer) = &settings.authorizer else { return };
    let mut warn = |key, text: String| notices.push(raw.warning(key, text));
    let open = security.listeners.iter().filter(|(_, listener)| !listener.has_login()).map(|(name, _)| name.as_str());
    let open = open.collect::<Vec<_>>().join(", ");
    if authorizer.super_users.contains(ANONYMOUS) && !open.is_empty() {
        warn(SUPER_USERS, format!("any client of {open} is {ANONYMOUS} and has full access, regardless of ACLs"));
    }

    // A controller gets the groups with each forwarded request.
    let sees_groups = raw.settings.keys().any(|key| key.ends_with(GROUPS_CLAIM) && raw.is_set(key))
        || raw.value("process.roles").is_some_and(|roles| !roles.contains("broker"));
    for user in &authorizer.super_users {
        let is_group = user.starts_with("Group:") && user.matches("Group:").count() == 1 && !user.contains("User:");
        if is_group {
            if !sees_groups {
                warn(SUPER_USERS, format!("no principal matches `{user}` without {GROUPS_CLAIM}"));
            }
        } else if !user.starts_with("User:") || user.matches("User:").count() > 1 {
            warn(SUPER_USERS, format!("no principal matches `{user}`; expected User:NAME;User:NAME"));
        } else if user.contains("=") && user.contains(", ") && !user.contains("\\, ") {
            warn(SUPER_USERS, format!("no principal matches `{user}`: a subject has no space after its commas"));
        }
    }
    if raw.value(AUTHORIZER).is_some_and(|class| class.starts_with("kafka.")) {
        warn(AUTHORIZER, "ACLs stored in ZooKeeper are not imported; add them with kafka-acls".to_owned());
    }
}
