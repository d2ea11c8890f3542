//! The HTTP listeners (metrics, console and schema registry), and the `admin.*` and `burrow.*` keys.

use super::listener_security::{ListenerTls, Security};
use super::listeners::Listener;
use super::{ConfigError, Environment, Notice, RawConfig};
use crate::listen;
use broker::config::broker as table;
use cli::client::{Settings, read_file};
use security::listener::Certificates;
use security::sasl::Mechanism;
use security::tls::Stores;
use security::tls::config::Acceptor;
use security::{Keys, ListenerSecurity, Protocol, Secret, SettingError};
use std::net::SocketAddr;

const ADMIN: &str = "admin.listener";
pub(crate) const TOKEN: &str = "admin.token";
/// Wrong tokens are not throttled, so a token must be too long to guess.
const TOKEN_LENGTH_MIN: usize = 16;
const CLUSTERS: &str = "burrow.clusters";
const WEBHOOK: &str = "burrow.webhook.url";
const REGISTRY: &str = broker::internal::SCHEMA_REGISTRY_LISTENER;
pub(crate) const REGISTRY_URL: &str = "admin.schema.registry.url";
pub(crate) const REGISTRY_USER_INFO: &str = "admin.schema.registry.basic.auth.user.info";
/// The names of the listeners in `listener.name.NAME.ssl.*` keys.
pub(super) const NAMES: [&str; 3] = ["METRICS", "ADMIN", REGISTRY_NAME];
pub(crate) const REGISTRY_NAME: &str = "REGISTRY";

/// The configuration of the metrics and console listeners.
#[derive(Clone, Debug)]
pub struct Plan {
    /// `metrics.listener`.
    pub metrics: Option<Port>,
    /// `admin.listener`.
    pub admin: Option<Port>,
    /// The `burrow.*` settings.
    pub settings: ::console::Settings,
}

/// One of the listeners.
#[derive(Clone, Debug)]
pub struct Port {
    /// Its key.
    pub key: &'static str,
    /// Its address.
    pub bind: SocketAddr,
    /// The address is a default, so any free port may replace it.
    pub is_default: bool,
    /// Its TLS configuration, with `https://`.
    pub tls: Option<Acceptor>,
}

/// Whether any of the listeners uses TLS.
pub(super) fn has_tls(raw: &RawConfig) -> bool {
    ["metrics.listener", ADMIN, REGISTRY]
        .iter()
        .any(|key| raw.value(key).is_some_and(|it| it.trim().starts_with("https://")))
}

pub(super) fn plan(
    raw: &RawConfig,
    listeners: &[Listener],
    environment: &Environment,
    security: &mut Security,
    notices: &mut Vec<Notice>,
) -> Result<Plan, ConfigError> {
    let (mut metrics, mut admin) =
        (port(raw, "metrics.listener", NAMES[0], security)?, port(raw, ADMIN, NAMES[1], security)?);
    let has_token = has_token(raw, listeners, security, notices)?;
    check_registry(raw, listeners, security, notices)?;

    // Neither a health probe nor a published port reaches a container's loopback.
    if environment.is_container() {
        for port in metrics.iter_mut().chain(admin.iter_mut().filter(|_| has_token)).filter(|it| it.is_default) {
            port.bind = listen::everywhere(port.bind.port());
        }
        if metrics.as_ref().is_some_and(|it| it.is_default) && security.listeners.values().any(|it| it.has_login()) {
            let text = "not set, so the container serves topic names, group names and offsets on port 9404 without \
                        authentication; set it to 127.0.0.1:9404 to close the port, or to :9404 to accept this";
            notices.push(raw.warning("metrics.listener", text));
        }
    }

    match admin.as_ref().filter(|it| !it.bind.ip().is_loopback()) {
        Some(open) if !has_token => check_remote_logins(raw, open, listeners, security)?,
        Some(Port { tls: None, .. }) => {
            let text = "the console has no TLS, so the token is exposed to eavesdropping; outside a trusted network, \
                        set admin.listener=https://HOST:PORT";
            notices.push(raw.warning(TOKEN, text));
        }
        _ => {}
    }

    let text = |key: &str| raw.value(key).map(|it| it.trim().to_owned()).filter(|it| !it.is_empty());
    let cluster_name = text("burrow.cluster.name").unwrap_or_else(|| table::default("burrow.cluster.name"));
    let mut others: Vec<(String, Settings)> = Vec::new();
    for pair in raw.list(CLUSTERS) {
        let (name, file) = pair.split_once('=').ok_or_else(|| raw.unexpected(CLUSTERS, "NAME=FILE,NAME=FILE"))?;
        if name == cluster_name || others.iter().any(|(known, _)| known == name) {
            return Err(raw.unusable(CLUSTERS, format!("two clusters are called {name}")));
        }
        let mut settings = Settings { bootstrap: Vec::new(), ..Settings::default() };
        let read = read_file(file.as_ref()).and_then(|entries| settings.apply(entries, &[]));
        read.map_err(|error| raw.unusable(CLUSTERS, error.to_string()))?;
        if settings.bootstrap.is_empty() {
            return Err(raw.unusable(CLUSTERS, format!("{file} has no line bootstrap.servers=HOST:PORT")));
        }
        others.push((name.to_owned(), settings));
    }
    if text(WEBHOOK).is_some_and(|url| !url.starts_with("http://") && !url.starts_with("https://")) {
        return Err(raw.unexpected(WEBHOOK, "https://… or http://…"));
    }
    let judging = ::console::LagRules {
        intervals: raw.number("burrow.intervals"),
        min_distance_ms: raw.number("burrow.min.distance.ms"),
        allowed_lag: raw.number("burrow.allowed.lag"),
    };
    if judging.intervals > 1_000 {
        return Err(raw.unexpected("burrow.intervals", "1 to 1000"));
    }
    Ok(Plan {
        metrics,
        admin,
        settings: ::console::Settings { cluster_name, others, judging, webhook: text(WEBHOOK).map(Secret) },
    })
}

/// Checks the registry's settings, and adds its TLS configuration to `security`.
fn check_registry(
    raw: &RawConfig,
    listeners: &[Listener],
    security: &mut Security,
    notices: &mut Vec<Notice>,
) -> Result<(), ConfigError> {
    if let Some(url) = raw.value(REGISTRY_URL).map(str::trim).filter(|it| !it.is_empty()) {
        let user_info = raw.value(REGISTRY_USER_INFO).map(str::trim).filter(|it| !it.is_empty());
        registry_client::Client::http(url, user_info).map_err(|error| raw.unusable(REGISTRY_URL, error.to_string()))?;
    }

    let port = port(raw, REGISTRY, REGISTRY_NAME, security)?;
    let is_exposed = port.is_some_and(|it| it.tls.is_none() && !it.bind.ip().is_loopback());
    if is_exposed && listeners.iter().filter_map(|it| security.listeners.get(&it.name)).any(|it| it.has_login()) {
        let text = "the registry has no TLS, so its users' passwords are exposed to eavesdropping; outside a trusted \
                    network, write https:// before it";
        notices.push(raw.warning(REGISTRY, text));
    }
    Ok(())
}

/// `schema.registry.listener` of a broker, which [`plan`] has checked. A new field in the public [`Plan`] would be a
/// breaking change.
pub(crate) fn registry_port(config: &super::Config) -> Option<Port> {
    let is_broker = config.cluster.as_ref().is_none_or(|cluster| cluster.is_broker);
    let text = config.statics.get(REGISTRY).map(|it| it.trim()).filter(|it| is_broker && !it.is_empty())?;
    let secure = text.strip_prefix("https://");
    let address = secure.or(text.strip_prefix("http://")).unwrap_or(text).trim_end_matches('/');
    let bind = match super::zookeeper::host_and_port(address)? {
        ("", port) => listen::everywhere(port),
        (host, port) => listen::resolve(host, port).ok()?,
    };
    let tls = if secure.is_some() { Some(config.security.acceptor(REGISTRY_NAME)?) } else { None };
    Some(Port { key: REGISTRY, bind, is_default: false, tls })
}

/// Whether `admin.token` protects the console.
fn has_token(
    raw: &RawConfig,
    listeners: &[Listener],
    security: &Security,
    notices: &mut Vec<Notice>,
) -> Result<bool, ConfigError> {
    let Some(token) = raw.value(TOKEN).map(str::trim).filter(|it| !it.is_empty()) else { return Ok(false) };
    if token.contains("${") {
        return Err(raw.unusable(TOKEN, "it has a placeholder that no provider in config.providers resolves"));
    } else if token.len() < TOKEN_LENGTH_MIN || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        let expected =
            format!("at least {TOKEN_LENGTH_MIN} ASCII characters without spaces, as from `openssl rand -hex 16`");
        return Err(raw.unexpected(TOKEN, expected));
    }

    let mut served = listeners.iter().filter_map(|it| security.listeners.get(&it.name));
    let has_logins =
        raw.transports.tcp && served.any(|it| takes_passwords(it) && it.certificates != Certificates::Required);
    if has_logins {
        notices.push(raw.warning(TOKEN, "no effect: the console's users log in with SCRAM or PLAIN"));
    } else if need_logins(listeners, security) {
        notices.push(raw.warning(TOKEN, "it is not a login: the console's users need a certificate or an OAuth token"));
    }
    Ok(!has_logins)
}

fn takes_passwords(listener: &ListenerSecurity) -> bool {
    listener.offers.iter().any(|it| it.mechanism() != Mechanism::Bearer)
}

/// Whether every listener authenticates its clients, in which case the console must too.
fn need_logins(listeners: &[Listener], security: &Security) -> bool {
    !listeners.is_empty()
        && listeners.iter().all(|it| security.listeners.get(&it.name).is_some_and(|it| it.has_login()))
}

fn check_remote_logins(
    raw: &RawConfig,
    admin: &Port,
    listeners: &[Listener],
    security: &Security,
) -> Result<(), ConfigError> {
    let why = if !security.listeners.values().any(|it| takes_passwords(it)) && !need_logins(listeners, security) {
        "any client that can connect could read every record. Set admin.token, or leave it on 127.0.0.1 and use \
         `ssh -L`, or give a listener SCRAM or PLAIN, whose users then log in"
    } else if admin.tls.is_none() {
        "credentials would cross the network in the clear; write https:// before it, and configure a keystore"
    } else {
        return Ok(());
    };
    Err(raw.refused(ADMIN, why))
}

fn port(raw: &RawConfig, key: &'static str, name: &str, security: &mut Security) -> Result<Option<Port>, ConfigError> {
    let text = raw.value(key).map_or_else(|| table::default(key), |it| it.trim().to_owned());
    if text.is_empty() {
        return Ok(None);
    }
    let secure = text.strip_prefix("https://");
    let address = secure.or(text.strip_prefix("http://")).unwrap_or(&text).trim_end_matches('/');
    let expected = || raw.unexpected(key, "one HOST:PORT or https://HOST:PORT, or nothing");
    let bind = match super::zookeeper::host_and_port(address).ok_or_else(expected)? {
        ("", port) => listen::everywhere(port),
        (host, port) => listen::resolve(host, port).map_err(|error| raw.unusable(key, error.to_string()))?,
    };
    let values = raw.values();
    let keys = Keys::of_listener(&values, name);
    let own_auth = keys.own("ssl.client.auth");
    if secure.is_none() && raw.value(&own_auth).is_some_and(|word| word.trim().eq_ignore_ascii_case("required")) {
        return Err(
            raw.refused(&own_auth, format!("{key} has no TLS, so any client could connect; write https:// before it"))
        );
    }
    let certify = |_| -> Result<Acceptor, SettingError> {
        let certificates = Certificates::read(keys, Protocol::Ssl)?;
        let stores = Stores::of(keys)?;
        let acceptor = Acceptor::read(keys, &stores, certificates, &mut Vec::new())?;
        let (name, own) = (name.to_owned(), Some(acceptor.clone()));
        security.certified.push(ListenerTls {
            name,
            stores,
            certificates,
            acceptor: own,
            connector: None,
            over_quic: Vec::new(),
        });
        Ok(acceptor)
    };
    let tls = secure.map(certify).transpose().map_err(|SettingError { key, why }| raw.unusable(&key, why))?;
    Ok(Some(Port { key, bind, is_default: raw.value(key).is_none(), tls }))
}
