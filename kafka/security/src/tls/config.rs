//! The server and client configurations for TLS over TCP. Both can be replaced at runtime; open connections keep the
//! configuration that they started with.
//!
//! If a keystore and a truststore are replaced together and the keystore is rejected, the new truststore still takes
//! effect.

use super::session::{ClientSession, ServerSession};
use super::verifier::explain;
use super::{Identity, Rejected, StoreError, Stores, Trusted, Verifier, provider};
use crate::listener::Certificates;
use crate::settings::{Keys, SettingError};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, UnbufferedServerConnection};
use rustls::{ClientConfig, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion, version};
use std::sync::{Arc, PoisonError, RwLock};

const KEYSTORE: &str = "ssl.keystore.location";
const TRUSTSTORE: &str = "ssl.truststore.location";
/// The setting that lists the enabled TLS versions.
pub const PROTOCOLS: &str = "ssl.enabled.protocols";
/// The setting that lists the enabled cipher suites.
pub const SUITES: &str = "ssl.cipher.suites";
pub(crate) const NAME_CHECK: &str = "ssl.endpoint.identification.algorithm";

/// A value that another thread may replace. Each connection reads it once, when it starts.
#[derive(Debug)]
pub struct Renewable<T>(Arc<RwLock<Arc<T>>>);

/// The TLS configuration of a listener.
pub type Acceptor = Renewable<ServerConfig>;
/// The TLS configuration of a client.
pub type Connector = Renewable<ClientConfig>;

impl<T> Clone for Renewable<T> {
    fn clone(&self) -> Self {
        Renewable(Arc::clone(&self.0))
    }
}

impl<T> Renewable<T> {
    pub(crate) fn new(value: T) -> Self {
        Renewable(Arc::new(RwLock::new(Arc::new(value))))
    }

    /// The current value.
    pub fn current(&self) -> Arc<T> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Replaces the value with that of `other`, for all clones of this handle.
    pub fn renew(&self, other: &Self) {
        let new = other.current();
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = new;
    }
}

impl Stores {
    /// Loads the keystore and truststore that the settings in `keys` specify. It blocks on file I/O.
    pub fn of(keys: Keys<'_>) -> Result<Stores, SettingError> {
        Stores::read(|key| keys.get(key)).map_err(|StoreError { key, why }| keys.error(key, why))
    }

    /// Validates a client's DER certificate chain, which starts with the leaf, and returns its subject. A TLS handshake
    /// must already have proven that the client has the private key.
    pub fn verify_client(&self, chain: &[Vec<u8>]) -> Result<String, String> {
        let chain = Vec::from_iter(chain.iter().map(|der| CertificateDer::from(der.as_slice())));
        let (own, issuers) = chain.split_first().ok_or("the client presented none")?;
        let verifier = Verifier::new(self.trusted.as_ref().ok_or("the listener has no truststore")?);
        let verifier = verifier.map_err(|why| why.to_string())?;
        verifier.check_client(own, issuers, UnixTime::now()).map_err(|why| explain(&why, own))?;
        super::subject(own).ok_or_else(|| "it has no subject".to_owned())
    }

    /// Fails unless the truststore trusts the keystore's certificate, so that nodes with the same stores accept each
    /// other.
    pub fn check_mutual(&self, keys: Keys<'_>) -> Result<(), SettingError> {
        let (Some(own), Some(trusted)) = (&self.identity, &self.trusted) else { return Ok(()) };
        let verifier = Verifier::new(trusted).map_err(|why| keys.error(TRUSTSTORE, why))?;
        match verifier.check_client(own.certificate(), own.issuers(), UnixTime::now()) {
            // A server-only certificate may be enough: nodes present it as a client certificate only if
            // `ssl.client.auth` requests one.
            Ok(()) | Err(Rejected::Usage(_)) => Ok(()),
            Err(why) => {
                let why = explain(&why, own.certificate());
                Err(keys.error(KEYSTORE, format!("the other nodes would not accept it: {why}")))
            }
        }
    }
}

impl Acceptor {
    /// Builds the configuration from a listener's settings and its `stores`. Settings that are only partly supported
    /// are reported in `warnings`.
    pub fn read(
        keys: Keys<'_>,
        stores: &Stores,
        certificates: Certificates,
        warnings: &mut Vec<SettingError>,
    ) -> Result<Acceptor, SettingError> {
        let none = "a listener with TLS needs a key and a certificate: name a file of JKS, PKCS12 or PEM";
        let identity = stores.identity.as_ref().ok_or_else(|| keys.error(KEYSTORE, none))?;
        let (provider, versions) = choose(keys, warnings)?;
        let builder = ServerConfig::builder_with_provider(provider).with_protocol_versions(&versions);
        let builder =
            builder.map_err(|_| keys.error(SUITES, format!("none of them is compatible with {PROTOCOLS}")))?;
        let builder = match (certificates, &stores.trusted) {
            (Certificates::None, _) => builder.with_no_client_auth(),
            // Java would fall back to the public CAs, and so accept any client with a publicly issued certificate.
            (_, None) => {
                let why = format!("no CA is configured to verify client certificates; name a file in {TRUSTSTORE}");
                return Err(keys.error("ssl.client.auth", why));
            }
            (_, Some(trusted)) => {
                let mut verifier = Verifier::new(trusted).map_err(|why| keys.error(TRUSTSTORE, why))?;
                (verifier.is_mandatory, verifier.names_authorities) = (certificates == Certificates::Required, true);
                builder.with_client_cert_verifier(Arc::new(verifier))
            }
        };
        let mut config = builder.with_cert_resolver(identity.resolver().map_err(|why| keys.error(KEYSTORE, why))?);
        // A resumed session presents no certificate, so resumption is enabled only without client authentication. Each
        // configuration has its own session ticket keys.
        (config.session_storage, config.send_tls13_tickets) = (Arc::new(NoServerSessionStorage {}), 1);
        if certificates == Certificates::None {
            config.ticketer = rustls::crypto::aws_lc_rs::Ticketer::new().map_err(|why| keys.error(KEYSTORE, why))?;
        }
        config.enable_secret_extraction = true;
        Ok(Acceptor::new(config))
    }

    /// Starts the TLS session of an accepted connection.
    pub fn begin(&self) -> ServerSession {
        let connection = UnbufferedServerConnection::new(self.current());
        ServerSession::new(
            connection.unwrap_or_else(|_| unreachable!("only a size of fragments can be wrong, and none is set")),
        )
    }
}

impl Connector {
    /// Builds the configuration from a client's settings. It blocks while it reads the stores.
    pub fn read(keys: Keys<'_>) -> Result<Connector, SettingError> {
        Connector::with(keys, &Stores::of(keys)?)
    }

    /// As [`Connector::read`], with `stores` that are already loaded. Without a truststore, it trusts the one in
    /// `KAFKA_OPTS`, or else the system's CAs.
    pub fn with(keys: Keys<'_>, stores: &Stores) -> Result<Connector, SettingError> {
        Connector::build(keys, stores, stores.identity.as_ref().filter(|_| !verifies_every_host(keys)))
    }

    /// Builds the configuration with which a node connects to its own listener, whose stores are `stores`. It trusts
    /// the listener's certificate, and presents no client certificate.
    pub fn to_own_listener(keys: Keys<'_>, stores: &Stores) -> Result<Connector, SettingError> {
        let own = stores.identity.as_ref();
        let trusted = own.map(|own| Trusted::with_own(stores.trusted.as_ref(), own));
        Connector::build(keys, &Stores { identity: None, trusted }, own)
    }

    /// `shared` is a certificate that all nodes may share. Truststore entries with its subject skip hostname
    /// verification.
    fn build(keys: Keys<'_>, stores: &Stores, shared: Option<&Identity>) -> Result<Connector, SettingError> {
        let trusted =
            stores.trusted.clone().map_or_else(Trusted::by_default, Ok).map_err(|why| keys.error(TRUSTSTORE, why))?;
        let mut verifier = Verifier::new(&trusted).map_err(|why| keys.error(TRUSTSTORE, why))?;
        if let Some(shared) = shared {
            verifier = verifier.sharing(shared);
        }
        verifier.checks_names = !verifies_no_host(keys);
        let (provider, versions) = choose(keys, &mut Vec::new())?;
        let builder = ClientConfig::builder_with_provider(provider).with_protocol_versions(&versions);
        let builder =
            builder.map_err(|_| keys.error(SUITES, format!("none of them is compatible with {PROTOCOLS}")))?;
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match stores.identity.as_ref().map(Identity::resolver) {
            None => builder.with_no_client_auth(),
            Some(own) => builder.with_client_cert_resolver(own.map_err(|why| keys.error(KEYSTORE, why))?),
        };
        // A resumed session presents no certificate, so an expired one would go unnoticed.
        config.resumption = rustls::client::Resumption::disabled();
        config.enable_secret_extraction = true;
        Ok(Connector::new(config))
    }

    /// Starts the TLS session of a connection to `host`.
    pub fn begin(&self, host: &str) -> Result<ClientSession, String> {
        let name =
            ServerName::try_from(host.to_owned()).map_err(|_| format!("{host} is not a valid TLS server name"))?;
        let connection = rustls::client::UnbufferedClientConnection::new(self.current(), name);
        connection.map(ClientSession::new).map_err(|error| error.to_string())
    }
}

/// Whether hostname verification is requested explicitly. It then covers certificates that are themselves in the
/// truststore too.
pub fn verifies_every_host(keys: Keys<'_>) -> bool {
    keys.get(NAME_CHECK).is_some()
}

/// Whether hostname verification is disabled, by an empty value.
pub fn verifies_no_host(keys: Keys<'_>) -> bool {
    keys.raw(NAME_CHECK) == Some("")
}

/// The supported TLS 1.3 suites that `ssl.cipher.suites` names.
pub fn named_tls13_suites(keys: Keys<'_>) -> Vec<SupportedCipherSuite> {
    let (named, mut suites) = (keys.list(SUITES), provider().cipher_suites.clone());
    suites.retain(|suite| suite.tls13().is_some() && named.contains(&java_name(suite).as_str()));
    suites
}

fn java_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

type Versions = Vec<&'static SupportedProtocolVersion>;

/// Selects the cipher suites and TLS versions that are both configured and supported.
pub(crate) fn choose(
    keys: Keys<'_>,
    warnings: &mut Vec<SettingError>,
) -> Result<(Arc<CryptoProvider>, Versions), SettingError> {
    let mut provider = Arc::unwrap_or_clone(provider());
    let suites = provider.cipher_suites.iter().map(|suite| (java_name(suite), *suite)).collect();
    provider.cipher_suites = select_supported(keys, SUITES, suites, warnings)?;
    let versions = vec![("TLSv1.3".to_owned(), &version::TLS13), ("TLSv1.2".to_owned(), &version::TLS12)];
    Ok((Arc::new(provider), select_supported(keys, PROTOCOLS, versions, warnings)?))
}

fn select_supported<T>(
    keys: Keys<'_>,
    key: &str,
    all: Vec<(String, T)>,
    warnings: &mut Vec<SettingError>,
) -> Result<Vec<T>, SettingError> {
    let (configured, names) = (keys.list(key), Vec::from_iter(all.iter().map(|(name, _)| name.as_str())));
    let unknown: Vec<&str> = configured.iter().copied().filter(|name| !names.contains(name)).collect();
    if !unknown.is_empty() && unknown == configured {
        return Err(keys.error(key, format!("none of them is supported; these are: {}", names.join(", "))));
    } else if !unknown.is_empty() {
        warnings.push(keys.error(key, format!("ignored as outdated or unknown: {}", unknown.join(", "))));
    }
    Ok(all
        .into_iter()
        .filter(|(name, _)| configured.is_empty() || configured.contains(&name.as_str()))
        .map(|(_, it)| it)
        .collect())
}
