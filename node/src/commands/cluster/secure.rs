//! `cluster start --secure`: creates a CA, a certificate for the nodes, and an initial user.
//!
//! ```text
//! DIR/ca.pem              the CA certificate; its private key is discarded
//! DIR/nodes.pem           key and certificate of all nodes
//! DIR/client.properties   the client configuration for the user `admin`, for the brokers and the registry
//! ```

use super::at;
use super::layout::with;
use crate::identity::replace_with_mode;
use crate::initial_users::{self, User};
use crate::sys;
use cli::failure::{Failure, Outcome};
use security::tls::authority::Authority;
use std::path::Path;

pub(super) const CLIENT: &str = "client.properties";
pub(super) const AUTHORITY: &str = "ca.pem";
const MECHANISM: &str = "SCRAM-SHA-512";

/// The nodes' security settings and initial users.
pub(super) struct Secured {
    /// The settings for their `server.properties`.
    pub(super) settings: Vec<(&'static str, String)>,
    pub(super) users: Vec<User>,
}

/// Writes the files for a cluster whose brokers are reached at `host`.
pub(super) fn make(dir: &Path, pem: &Path, host: &str) -> Result<Secured, Failure> {
    let machine = sys::hostname().unwrap_or_default();
    let hosts = ["localhost", "127.0.0.1", "::1", host, machine.as_str()].into_iter().filter(|host| !host.is_empty());
    let authority = Authority::new("Ringlog local CA").map_err(at(dir))?;
    let own = authority.issue("node", &hosts.map(str::to_owned).collect::<Vec<_>>()).map_err(at(dir))?;
    let [admin, node] = [(); 2].map(|()| security::word(&security::random::<24>(), 24));
    let login = |name: &str, password: &str| {
        format!(
            "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{name}\" password=\"{password}\";"
        )
    };
    let ca = dir.join(AUTHORITY);
    let trusted = ca.to_string_lossy().into_owned();
    let client = format!(
        "security.protocol=SASL_SSL\nsasl.mechanism={MECHANISM}\nsasl.jaas.config={}\nssl.truststore.type=PEM\nssl.truststore.location={}\n",
        login("admin", &admin),
        trusted.replace('\\', "\\\\")
    );
    for (path, text, mode) in
        [(&*ca, &authority.certificate, 0o644), (pem, &own, 0o600), (&dir.join(CLIENT), &client, 0o600)]
    {
        replace_with_mode(path, text.as_bytes(), mode).map_err(at(path))?;
    }
    let user = |(name, password): (&str, &str)| {
        initial_users::parse(&format!("{MECHANISM}=[name={name},password={password}]"))
    };
    let users =
        [("admin", &*admin), ("node", &node)].into_iter().map(user).collect::<Result<_, _>>().map_err(at(dir))?;
    let settings = [
        ("listener.security.protocol.map", "SASL_SSL:SASL_SSL,CONTROLLER:SSL"),
        ("inter.broker.listener.name", "SASL_SSL"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &pem.to_string_lossy()),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", &trusted),
        ("listener.name.controller.ssl.client.auth", "required"),
        ("sasl.enabled.mechanisms", MECHANISM),
        ("sasl.mechanism.inter.broker.protocol", MECHANISM),
        ("listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config", &login("node", &node)),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:admin;User:node;User:CN=node"),
    ]
    .map(|(key, value)| (key, value.to_owned()));
    Ok(Secured { settings: settings.into(), users })
}

/// Adds the registry's `urls` and the same user to the client configuration. A later start can enable the registry, and
/// only a running node knows its port.
pub(super) fn add_registry(path: &Path, urls: &str) -> Outcome {
    const USER_INFO: &str = "basic.auth.user.info";
    let old = client::input::read(path).map_err(at(path))?;
    let mut text = with(&old, "schema.registry.url", urls);

    let option = |name: &str| Some(old.split_once(&format!(" {name}=\""))?.1.split_once('"')?.0);
    if let Some((user, password)) = option("username").zip(option("password")).filter(|_| !old.contains(USER_INFO)) {
        text = with(&text, "basic.auth.credentials.source", "USER_INFO");
        text = with(&text, USER_INFO, &format!("{user}:{password}"));
    }
    replace_with_mode(path, text.as_bytes(), 0o600).map_err(at(path))
}
