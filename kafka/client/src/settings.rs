//! Connection settings, from command-line options and from the properties file that Kafka's tools take as
//! `--command-config`.

use super::address::{self, Address, AddressError};
use super::quic;
use crate::progress::ProgressMode;
use crate::properties::{self, Entry, SyntaxError};
use protocol::btree::CollectBTree;
use security::client::Protection;
use security::{Keys, Protocol, Secret, SettingError};
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Bootstrap addresses, security settings and timeouts.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Addresses to try, first to last.
    pub bootstrap: Vec<Address>,
    /// The unparsed list of QUIC addresses. If set, it replaces `bootstrap`.
    pub quic: Option<String>,
    /// `security.protocol`.
    pub protocol: Option<Protocol>,
    /// The `ssl.*` properties.
    pub tls: Vec<Entry>,
    /// The `sasl.*` properties.
    pub sasl: Secret<Vec<Entry>>,
    /// `client.id`, which the broker uses in logs and quotas.
    pub client_id: String,
    /// The total connection timeout for all addresses.
    pub connect_timeout: Duration,
    /// How long a request may take, retries included.
    pub request_timeout: Duration,
    /// Where slow requests are reported.
    pub signs: ProgressMode,
    /// Overrides the TLS and SASL properties.
    pub way: Option<Transport>,
}

/// How connections are opened and secured.
#[derive(Clone, Default)]
pub struct Transport {
    /// The TLS configuration and SASL credentials.
    pub protection: Protection,
    /// Connects to the broker in this process. If set, it is used for every address.
    pub door: Option<Dialer>,
}

/// Opens a connection.
pub type Dialer = Arc<dyn Fn() -> std::io::Result<std::net::TcpStream> + Send + Sync>;

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Transport")
    }
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            bootstrap: vec![Address::new("127.0.0.1", address::DEFAULT_PORT)],
            quic: None,
            protocol: None,
            tls: Vec::new(),
            sasl: Secret::default(),
            client_id: "ringlog".to_owned(),
            connect_timeout: Duration::from_secs(3),
            request_timeout: Duration::from_secs(30),
            signs: ProgressMode::None,
            way: None,
        }
    }
}

/// A warning about a property that has no effect, possibly with a suggestion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice(pub String);

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Why a properties file cannot be applied.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// The file cannot be read.
    #[error("{}: {cause}", .path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        cause: std::io::Error,
    },
    /// The file is not a valid properties file.
    #[error("{}, line {}: {error}", .path.display(), .error.line)]
    Syntax {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        error: SyntaxError,
    },
    /// A key has an invalid value.
    #[error("{key}={value} is invalid: expected {expected}")]
    Value {
        /// The key.
        key: String,
        /// The value as it was given.
        value: String,
        /// What it should look like.
        expected: String,
    },
    /// The TLS or SASL properties are invalid.
    #[error(transparent)]
    Security(#[from] SettingError),
}

impl From<AddressError> for SettingsError {
    fn from(error: AddressError) -> Self {
        let value = match &error {
            AddressError::Empty { list } => list,
            AddressError::Port { got } | AddressError::Host { got } => got,
        };
        SettingsError::Value {
            key: "bootstrap.servers".into(),
            value: value.clone(),
            expected: "HOST:PORT[,HOST:PORT…]".into(),
        }
    }
}

/// Reads a properties file.
pub fn read_file(path: &Path) -> Result<Vec<Entry>, SettingsError> {
    let bytes = std::fs::read(path).map_err(|cause| SettingsError::File { path: path.to_owned(), cause })?;
    properties::parse(&bytes).map_err(|error| SettingsError::Syntax { path: path.to_owned(), error })
}

impl Settings {
    /// Applies the common client properties. Later entries override earlier ones. Returns the entries whose keys are in
    /// `also_known`, and a notice for each unknown key.
    ///
    /// # Errors
    /// A value is invalid, including that of `security.protocol`.
    pub fn apply(
        &mut self,
        entries: Vec<Entry>,
        also_known: &[&str],
    ) -> Result<(Vec<Entry>, Vec<Notice>), SettingsError> {
        let (mut rest, mut notices) = (Vec::new(), Vec::new());
        for entry in entries {
            if also_known.contains(&entry.key.as_str()) {
                rest.push(entry);
            } else if !self.apply_entry(&entry)? {
                notices.push(unknown_key_notice(&entry.key, also_known));
            }
        }
        Ok((rest, notices))
    }

    /// Sets the bootstrap list, for TCP or QUIC. QUIC addresses are validated only when connecting.
    pub fn set_bootstrap(&mut self, list: &str) -> Result<(), AddressError> {
        let is_quic = quic::is_quic_list(list);
        self.bootstrap = if is_quic { Vec::new() } else { address::parse_list(list)? };
        self.quic = is_quic.then(|| list.to_owned());
        Ok(())
    }

    /// Applies one entry. Returns false if its key has no effect.
    fn apply_entry(&mut self, entry: &Entry) -> Result<bool, SettingsError> {
        match entry.key.as_str() {
            "bootstrap.servers" => self.set_bootstrap(&entry.value)?,
            "client.id" => self.client_id = entry.value.clone(),
            "request.timeout.ms" => self.request_timeout = millis(entry)?,
            // Kafka has a timeout per request and one per call. This client has only one, and uses the longer.
            "default.api.timeout.ms" => self.request_timeout = self.request_timeout.max(millis(entry)?),
            "socket.connection.setup.timeout.ms" => self.connect_timeout = millis(entry)?,
            "security.protocol" => {
                let why = || format!("expected one of {}", Protocol::NAMES.join(", "));
                self.protocol = Some(
                    Protocol::named(&entry.value).ok_or_else(|| SettingError { key: entry.key.clone(), why: why() })?,
                );
            }
            key if !STORE_KEYS.contains(&key) && STORE_KEYS.iter().any(|store| is_typo(key, store)) => {
                return Ok(false);
            }
            key if key.starts_with("ssl.") => {
                // Even an unsupported key shows that the user expects TLS.
                self.tls.push(entry.clone());
                return Ok(STORE_KEYS.contains(&key) || OTHER_TLS_KEYS.contains(&key));
            }
            key if key.starts_with("sasl.") => self.sasl.0.push(entry.clone()),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Loads the TLS and SASL configuration, which may block. Over QUIC, the gateway handles TLS.
    pub(super) fn protection(&self) -> Result<Protection, SettingsError> {
        let entries = self.sasl.0.iter().chain(self.tls.iter().filter(|_| self.quic.is_none()));
        let protocol = match (self.protocol, entries.clone().next()) {
            // Continuing would send in plaintext what the user meant to protect.
            (None, Some(entry)) => {
                let why = "it has no effect without security.protocol; set that to SSL, SASL_SSL or SASL_PLAINTEXT"
                    .to_owned();
                return Err(SettingError { key: entry.key.clone(), why }.into());
            }
            (Some(protocol), _) if self.quic.is_none() => protocol,
            (Some(protocol), _) if protocol.has_sasl() => Protocol::SaslPlaintext,
            _ => Protocol::Plaintext,
        };
        let mut values: BTreeMap<String, String> =
            entries.map(|entry| (entry.key.clone(), entry.value.clone())).collect_map();
        // `ssl.ca.location` is librdkafka's name for the truststore.
        if let Some(path) = values.remove("ssl.ca.location") {
            values.entry("ssl.truststore.location".to_owned()).or_insert(path);
        }
        Ok(Protection::of_client(Keys::new(&values), protocol)?)
    }

    /// The request timeout for a request's `timeout_ms` field.
    pub fn request_timeout_ms(&self) -> i32 {
        i32::try_from(self.request_timeout.as_millis()).unwrap_or(i32::MAX)
    }
}

fn millis(entry: &Entry) -> Result<Duration, SettingsError> {
    let wrong = || SettingsError::Value {
        key: entry.key.clone(),
        value: entry.value.clone(),
        expected: "milliseconds, 1 or more".to_owned(),
    };
    entry.value.parse().ok().filter(|ms| *ms > 0).map(Duration::from_millis).ok_or_else(wrong)
}

/// The general keys that [`Settings`] applies.
const KEYS: &[&str] = &[
    "bootstrap.servers",
    "client.id",
    "default.api.timeout.ms",
    "request.timeout.ms",
    "security.protocol",
    "socket.connection.setup.timeout.ms",
];

/// The keystore and truststore keys, which most TLS configurations have.
const STORE_KEYS: &[&str] =
    &["ssl.keystore.location", "ssl.keystore.password", "ssl.truststore.location", "ssl.truststore.password"];

/// The other `ssl.*` keys that apply. A store's type is detected from its content.
const OTHER_TLS_KEYS: &[&str] = &[
    "ssl.ca.location",
    "ssl.cipher.suites",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.type",
];

/// Whether `key` differs from the store key `store` only by a small typo in its last component.
fn is_typo(key: &str, store: &str) -> bool {
    let ends = key.rsplit_once('.').zip(store.rsplit_once('.'));
    ends.is_some_and(|((of, end), (store, right))| of == store && crate::suggest::nearest(end, [right]).is_some())
}

fn unknown_key_notice(key: &str, also_known: &[&str]) -> Notice {
    let known = KEYS.iter().chain(STORE_KEYS).chain(OTHER_TLS_KEYS).chain(also_known).copied();
    let hint = crate::suggest::nearest(key, known).map_or_else(String::new, |near| format!("; did you mean {near}?"));
    Notice(format!("the setting {key} has no effect here{hint}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn applied(text: &str, also_known: &[&str]) -> Result<(Settings, Vec<Entry>, Vec<Notice>), SettingsError> {
        let mut settings = Settings::default();
        let (rest, notices) = settings.apply(properties::parse(text.as_bytes()).unwrap(), also_known)?;
        settings.protection()?;
        Ok((settings, rest, notices))
    }

    #[test]
    fn known_keys_are_applied() {
        let text = "bootstrap.servers=a:1,b:2\nclient.id=me\nrequest.timeout.ms=70000\nsecurity.protocol=plaintext\n\
                    socket.connection.setup.timeout.ms=500";
        let (settings, rest, notices) = applied(text, &[]).unwrap();
        assert_eq!(settings.bootstrap, [Address::new("a", 1), Address::new("b", 2)]);
        assert_eq!((settings.client_id.as_str(), settings.request_timeout_ms()), ("me", 70_000));
        assert_eq!(settings.connect_timeout, Duration::from_millis(500));
        assert!(rest.is_empty() && notices.is_empty());
    }

    #[test]
    fn unknown_keys_get_a_notice() {
        let (_, rest, notices) = applied("acks=1\nclient.idd=x\nnonsense.entirely=1", &["acks"]).unwrap();
        assert_eq!(rest.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>(), ["acks"]);
        assert_eq!(notices[0].0, "the setting client.idd has no effect here; did you mean client.id?");
        assert_eq!(notices[1].0, "the setting nonsense.entirely has no effect here");
        let (_, _, notices) = applied("ssl.truststore.locaton=a", &[]).unwrap();
        assert!(notices.len() == 1 && notices[0].0.ends_with("did you mean ssl.truststore.location?"), "{notices:?}");
    }

    #[test]
    fn tls_keys_that_are_not_read_get_a_notice() {
        let text = "ssl.crl.location=a\nssl.cipher.suite=a\nssl.cipher.suites=a\nssl.truststore.type=PEM";
        let (_, notices) = Settings::default().apply(properties::parse(text.as_bytes()).unwrap(), &[]).unwrap();
        let expected = ["ssl.crl.location has no effect here", "did you mean ssl.cipher.suites?"];
        assert!(
            notices.len() == 2 && notices.iter().zip(expected).all(|(it, part)| it.0.contains(part)),
            "{notices:?}"
        );
        assert!(applied("ssl.crl.location=a", &[]).is_err(), "it still asks for TLS");
    }

    #[test]
    fn incomplete_security_settings_are_rejected_without_revealing_secrets() {
        for text in ["security.protocol=SASL_SSL", "ssl.truststore.location=/t", "sasl.jaas.config=password"] {
            let error = applied(text, &[]).unwrap_err();
            assert!(matches!(error, SettingsError::Security(_)), "{text}");
            assert!(!error.to_string().contains("password"), "{error}");
        }
    }

    #[test]
    fn invalid_values_are_rejected() {
        for text in ["request.timeout.ms=0", "request.timeout.ms=soon", "bootstrap.servers=a:b", "bootstrap.servers="] {
            assert!(matches!(applied(text, &[]), Err(SettingsError::Value { .. })), "{text}");
        }
    }
}
