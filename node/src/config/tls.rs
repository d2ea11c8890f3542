//! What Kafka's `ssl.*` keys come to for listeners over QUIC. A listener's own (`listener.name.NAME.ssl.…`) come before those of all.

use super::listeners::Listener;
use super::{ConfigError, Gathered, Notice};
use transport_quic::tls::{ClientAuth, Identity, StoreError, Stores};

/// TLS of one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    /// `None` where the broker is to show a certificate of its own making.
    pub identity: Option<Identity>,
    /// What clients show.
    pub clients: ClientAuth,
}

/// Reads the stores of each listener.
pub(super) fn plan(
    from: &Gathered,
    listeners: &[Listener],
    notices: &mut Vec<Notice>,
) -> Result<Vec<Tls>, ConfigError> {
    let controllers = from.value("controller.listener.names").unwrap_or_default().split(',').map(str::trim);
    let names: Vec<&str> = listeners.iter().map(|listener| listener.name.as_str()).chain(controllers).collect();
    for key in from.settings.keys() {
        let Some((name, _)) = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once(".ssl.")) else {
            continue;
        };
        if !names.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            let why = format!(
                "no listener is called {name}, so it would protect nothing; name one that is served, such as {}",
                names[0]
            );
            return Err(from.refused(key, why));
        }
    }
    listeners.iter().map(|listener| of_listener(from, listener, notices)).collect()
}

fn of_listener(from: &Gathered, listener: &Listener, notices: &mut Vec<Notice>) -> Result<Tls, ConfigError> {
    // Kafka passes over a name that is not in lower case, and leaves the listener open.
    let key_of = |key: &str| {
        let own = format!("listener.name.{}.{key}", listener.name);
        from.settings.keys().rfind(|set| set.eq_ignore_ascii_case(&own)).map_or_else(|| key.to_owned(), String::clone)
    };
    let Stores { identity, trusted } = Stores::read(|key| from.value(&key_of(key)))
        .map_err(|StoreError { key, why }| from.unfit(&key_of(key), why.to_string()))?;
    if let Some(when) = identity.as_ref().and_then(Identity::untimely) {
        let keys = ["ssl.keystore.location", "ssl.keystore.certificate.chain"].map(key_of);
        let text = format!("the certificate {when}; only clients that know it by its fingerprint can connect");
        notices.extend(keys.iter().find(|key| from.is_set(key)).map(|key| from.warning(key, text)));
    }
    let auth = key_of("ssl.client.auth");
    let clients = match (from.value(&auth).unwrap_or("none").trim().to_ascii_lowercase().as_str(), trusted) {
        ("none", _) => ClientAuth::None,
        ("required", _) if from.transports.tcp => {
            let why = "the same listener would let every client in over TCP, which has no TLS yet; start with --transport quic";
            return Err(from.refused(&auth, why));
        }
        ("required", Some(trusted)) => ClientAuth::Required(trusted),
        ("requested", Some(trusted)) => ClientAuth::Requested(trusted),
        ("required" | "requested", None) => {
            let why = "nothing says who signs the certificates of clients; name a file in ssl.truststore.location";
            return Err(from.unfit(&auth, why));
        }
        _ => return Err(from.unexpected(&auth, "required, requested or none")),
    };
    Ok(Tls { identity, clients })
}
