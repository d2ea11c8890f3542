//! Reads Kafka's `ssl.*` settings for QUIC, for client listeners and between nodes. `listener.name.NAME.ssl.*` takes
//! precedence over the unprefixed keys.

use crate::config::listeners::{self, Listener};
use crate::config::{ConfigError, Notice, RawConfig};
use broker::settings::ClusterSettings;
use security::Keys;
use transport_quic::tls::{ClientAuth, Identity, NodeTls, Policy, StoreError, Stores};

/// The setting that selects the transport between nodes.
pub const LINKS: &str = "inter.broker.transport";

/// The QUIC TLS settings of one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    /// The key and certificate, or `None` for a self-signed certificate.
    pub identity: Option<Identity>,
    /// Whether client certificates are requested or required.
    pub clients: ClientAuth,
}

/// The TLS settings of the QUIC connections between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkTls {
    /// The index of the inter-broker listener and its stores; `None` on a dedicated controller.
    pub brokers: Option<(usize, NodeTls)>,
    /// The stores of the controller listener.
    pub controllers: NodeTls,
}

/// Reads the keystores and truststores of the inter-broker and controller listeners, if nodes connect over QUIC.
pub(crate) fn plan_links(
    raw: &RawConfig,
    cluster: Option<&ClusterSettings>,
    listeners: &[Listener],
    notices: &mut Vec<Notice>,
) -> Result<Option<LinkTls>, ConfigError> {
    let Some(cluster) = cluster.filter(|cluster| cluster.has_quic_links) else {
        let text = "a single-node cluster has no inter-broker links; use --transport to serve clients over QUIC";
        notices.extend(raw.has_quic_links().then(|| raw.warning(LINKS, text)));
        return Ok(None);
    };
    let values = raw.values();
    let of = |name: &str, host: Option<&str>| {
        let Stores { identity: Some(identity), trusted: Some(trusted) } = stores(raw, name)? else {
            let why = "nodes authenticate each other with mTLS, which needs ssl.keystore.location and \
                       ssl.truststore.location. The simplest is one file for both keys on all nodes: openssl req \
                       -x509 -newkey rsa:2048 -nodes -subj /CN=nodes -days 3650 -keyout nodes.pem -out nodes.pem";
            return Err(raw.unusable(LINKS, why));
        };
        identity
            .check_version()
            .map_err(|why| raw.unusable(&raw.listener_key(name, "ssl.keystore.location"), why.to_string()))?;
        if let Some(when) = identity.untimely() {
            return Err(raw.unusable(LINKS, format!("the certificate of {name} {when}, so no node would accept it")));
        }
        let checks_names =
            raw.value(&raw.listener_key(name, "ssl.endpoint.identification.algorithm")).is_none_or(|it| !it.is_empty());
        let tls = NodeTls { identity, trusted, checks_names };
        let policy = Policy::read(Keys::of_listener(&values, name));
        if let Some(host) = host.filter(|host| tls.is_misnamed_with(host, &policy)) {
            let why = format!(
                "the certificate of {name} does not name {host}, this node's advertised host, so no node would \
                 accept it; name that host in it, or set ssl.endpoint.identification.algorithm to an empty value"
            );
            return Err(raw.unusable(LINKS, why));
        }
        Ok(tls)
    };
    let at = listeners.iter().position(|listener| listener.name == cluster.inter_broker_listener_name);
    let host = |at: usize| listeners[at].advertised.as_ref().map(|(host, _)| host.as_str());
    let brokers = at.map(|at| of(&listeners[at].name, host(at)).map(|tls| (at, tls))).transpose()?;
    let voter = raw.value("node.id").and_then(|id| cluster.voters.get(&id.trim().parse().ok()?));
    Ok(Some(LinkTls { brokers, controllers: of(&cluster.controller_listener_name, voter.map(|at| at.host.as_str()))? }))
}

fn stores(raw: &RawConfig, listener: &str) -> Result<Stores, ConfigError> {
    Stores::read(|key| raw.value(&raw.listener_key(listener, key)))
        .map_err(|StoreError { key, why }| raw.unusable(&raw.listener_key(listener, key), why.to_string()))
}

/// Reads the keystore, the truststore and `ssl.client.auth` of each listener.
pub(crate) fn plan(
    raw: &RawConfig,
    listeners: &[Listener],
    notices: &mut Vec<Notice>,
) -> Result<Vec<Tls>, ConfigError> {
    listeners.iter().map(|listener| of_listener(raw, listener, notices)).collect()
}

fn of_listener(raw: &RawConfig, listener: &Listener, notices: &mut Vec<Notice>) -> Result<Tls, ConfigError> {
    let key_of = |key: &str| raw.listener_key(&listener.name, key);
    let Stores { identity, trusted } = stores(raw, &listener.name)?;
    if let Some(Err(why)) = identity.as_ref().map(Identity::check_version) {
        return Err(raw.unusable(&key_of("ssl.keystore.location"), why.to_string()));
    }
    if let Some(when) = identity.as_ref().and_then(Identity::untimely) {
        let keys = ["ssl.keystore.location", "ssl.keystore.certificate.chain"].map(key_of);
        let text = format!("the certificate {when}; only clients that pin its fingerprint can connect");
        notices.extend(keys.iter().find(|key| raw.is_set(key)).map(|key| raw.warning(key, text)));
    }
    let (auth, protocol) = (key_of("ssl.client.auth"), listeners::protocol(raw, &listener.name)?);
    let applies = !protocol.has_sasl() || auth.starts_with("listener.name.");
    let clients = match (
        raw.value(&auth).filter(|_| applies).unwrap_or("none").trim().to_ascii_lowercase().as_str(),
        trusted,
    ) {
        ("none", _) => ClientAuth::None,
        ("required", _) if raw.transports.tcp && !protocol.has_tls() => {
            let why = "the same listener would let every client in over TCP, where it has no TLS; give it the protocol SSL, or start with --transport quic";
            return Err(raw.refused(&auth, why));
        }
        ("required", Some(trusted)) => ClientAuth::Required(trusted),
        ("requested", Some(trusted)) => ClientAuth::Requested(trusted),
        ("required" | "requested", None) => {
            let why = "no CA is configured to verify client certificates; name a file in ssl.truststore.location";
            return Err(raw.unusable(&auth, why));
        }
        _ => return Err(raw.unexpected(&auth, "required, requested or none")),
    };
    Ok(Tls { identity, clients })
}
