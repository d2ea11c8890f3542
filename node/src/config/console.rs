//! `metrics.listener`, `admin.listener` and the `burrow.*` keys.

use super::protection::{Certified, Security};
use super::{ConfigError, Gathered};
use crate::listen;
use broker::config::Values;
use broker::config::broker as table;
use cli::client::{Settings, read_file};
use protocol::btree::CollectBTree;
use security::listener::Certificates;
use security::sasl::Mechanism;
use security::tls::Stores;
use security::tls::config::Acceptor;
use security::{Keys, Protocol, Secret, SettingError};
use std::net::SocketAddr;

const ADMIN: &str = "admin.listener";
const CLUSTERS: &str = "burrow.clusters";
const WEBHOOK: &str = "burrow.webhook.url";
/// What their `listener.name.NAME.ssl.…` keys are called by.
pub(super) const NAMES: [&str; 2] = ["METRICS", "ADMIN"];

/// What they come to.
#[derive(Clone, Debug)]
pub struct Plan {
    /// `metrics.listener`.
    pub metrics: Option<Port>,
    /// `admin.listener`.
    pub admin: Option<Port>,
    /// The others.
    pub settings: ::console::Settings,
}

/// One of the two listeners.
#[derive(Clone, Debug)]
pub struct Port {
    /// Its key.
    pub key: &'static str,
    /// Where it is to listen.
    pub bind: SocketAddr,
    /// The operator has not chosen that, so any free port does as well.
    pub is_default: bool,
    /// For `https://`.
    pub tls: Option<Acceptor>,
}

/// Whether either speaks TLS.
pub(super) fn has_tls(from: &Gathered) -> bool {
    ["metrics.listener", ADMIN].iter().any(|key| from.value(key).is_some_and(|it| it.trim().starts_with("https://")))
}

pub(super) fn plan(from: &Gathered, security: &mut Security) -> Result<Plan, ConfigError> {
    let (metrics, admin) =
        (port(from, "metrics.listener", NAMES[0], security)?, port(from, ADMIN, NAMES[1], security)?);
    if let Some(open) = admin.as_ref().filter(|it| !it.bind.ip().is_loopback()) {
        if !security.listeners.values().flat_map(|it| &it.offers).any(|it| it.mechanism() != Mechanism::Bearer) {
            let why = "any client that can connect could read every record. Leave it on 127.0.0.1 and use `ssh -L`, \
                       or give a listener SCRAM or PLAIN, whose users then log in";
            return Err(from.refused(ADMIN, why));
        } else if open.tls.is_none() {
            return Err(from.refused(
                ADMIN,
                "passwords would cross the network in the clear; write https:// before it, and configure a keystore",
            ));
        }
    }
    let text = |key: &str| from.value(key).map(|it| it.trim().to_owned()).filter(|it| !it.is_empty());
    let cluster_name = text("burrow.cluster.name").unwrap_or_else(|| table::default("burrow.cluster.name"));
    let mut others: Vec<(String, Settings)> = Vec::new();
    for pair in text(CLUSTERS).unwrap_or_default().split(',').map(str::trim).filter(|it| !it.is_empty()) {
        let (name, file) = pair.split_once('=').ok_or_else(|| from.unexpected(CLUSTERS, "NAME=FILE,NAME=FILE"))?;
        if name == cluster_name || others.iter().any(|(known, _)| known == name) {
            return Err(from.unfit(CLUSTERS, format!("two clusters are called {name}")));
        }
        let mut settings = Settings { bootstrap: Vec::new(), ..Settings::default() };
        let read = read_file(file.as_ref()).and_then(|entries| settings.apply(entries, &[]));
        read.map_err(|error| from.unfit(CLUSTERS, error.to_string()))?;
        if settings.bootstrap.is_empty() {
            return Err(from.unfit(CLUSTERS, format!("{file} has no line bootstrap.servers=HOST:PORT")));
        }
        others.push((name.to_owned(), settings));
    }
    if text(WEBHOOK).is_some_and(|url| !url.starts_with("http://") && !url.starts_with("https://")) {
        return Err(from.unexpected(WEBHOOK, "https://… or http://…"));
    }
    let judging = ::console::Judging {
        intervals: from.number("burrow.intervals"),
        min_distance_ms: from.number("burrow.min.distance.ms"),
        allowed_lag: from.number("burrow.allowed.lag"),
    };
    if judging.intervals > 1_000 {
        return Err(from.unexpected("burrow.intervals", "1 to 1000"));
    }
    Ok(Plan {
        metrics,
        admin,
        settings: ::console::Settings { cluster_name, others, judging, webhook: text(WEBHOOK).map(Secret) },
    })
}

fn port(from: &Gathered, key: &'static str, name: &str, security: &mut Security) -> Result<Option<Port>, ConfigError> {
    let text = from.value(key).map_or_else(|| table::default(key), |it| it.trim().to_owned());
    if text.is_empty() {
        return Ok(None);
    }
    let secure = text.strip_prefix("https://");
    let address = secure.or(text.strip_prefix("http://")).unwrap_or(&text).trim_end_matches('/');
    let expected = || from.unexpected(key, "one HOST:PORT or https://HOST:PORT, or nothing");
    let bind = match super::zookeeper::host_and_port(address).ok_or_else(expected)? {
        ("", port) => listen::everywhere(port),
        (host, port) => listen::resolve(host, port).map_err(|error| from.unfit(key, error.to_string()))?,
    };
    let values: Values = from.settings.iter().map(|(key, (value, _))| (key.clone(), value.clone())).collect_map();
    let keys = Keys::of_listener(&values, name);
    let own_auth = keys.own("ssl.client.auth");
    if secure.is_none() && from.value(&own_auth).is_some_and(|word| word.trim().eq_ignore_ascii_case("required")) {
        return Err(
            from.refused(&own_auth, format!("{key} has no TLS, so any client could connect; write https:// before it"))
        );
    }
    let certify = |_| -> Result<Acceptor, SettingError> {
        let certificates = Certificates::read(keys, Protocol::Ssl)?;
        let stores = Stores::of(keys)?;
        let acceptor = Acceptor::read(keys, &stores, certificates, &mut Vec::new())?;
        let (name, own) = (name.to_owned(), Some(acceptor.clone()));
        security.certified.push(Certified {
            name,
            stores,
            certificates,
            acceptor: own,
            connector: None,
            over_quic: Vec::new(),
        });
        Ok(acceptor)
    };
    let tls = secure.map(certify).transpose().map_err(|SettingError { key, why }| from.unfit(&key, why))?;
    Ok(Some(Port { key, bind, is_default: from.value(key).is_none(), tls }))
}
