//! Loads the stores from Kafka's `ssl.keystore.*` and `ssl.truststore.*` settings, for brokers and clients alike. A
//! store is a file, or PEM in the setting's value (KIP-651). A file's format is detected from its contents, so
//! `ssl.keystore.type` is not needed.

use super::{Identity, TlsError, Trusted, jks, pem, pkcs12};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::io::Read;

const KEYSTORE: &str = "ssl.keystore.location";
const KEY: &str = "ssl.keystore.key";
const CHAIN: &str = "ssl.keystore.certificate.chain";
const STORE_PASSWORD: &str = "ssl.keystore.password";
pub(super) const KEY_PASSWORD: &str = "ssl.key.password";
const TRUST_PASSWORD: &str = "ssl.truststore.password";
const TRUSTSTORE: &str = "ssl.truststore.location";
const CERTIFICATES: &str = "ssl.truststore.certificates";
const JVM_TRUSTSTORE: &str = "-Djavax.net.ssl.trustStore";
const JVM_PASSWORD: &str = "-Djavax.net.ssl.trustStorePassword";

/// The most bytes that are read from a store's file. A bundle of all public CAs is smaller.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The keystore and the truststore of a listener or a client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stores {
    /// The keystore's certificate chain and private key.
    pub identity: Option<Identity>,
    /// The truststore's certificates.
    pub trusted: Option<Trusted>,
}

/// An `ssl.*` setting whose value cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{key}: {why}")]
pub struct StoreError {
    /// The name of the setting.
    pub key: &'static str,
    /// The cause.
    pub why: TlsError,
}

/// The entries of a keystore or truststore file.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// Each private key with its certificate chain, or the error from reading it.
    pub(super) keys: Vec<Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), TlsError>>,
    /// The certificates that are trusted if the file is used as a truststore.
    pub(super) certificates: Vec<CertificateDer<'static>>,
}

impl Contents {
    /// Parses a store, whose format is detected from its first bytes. `password` is paired with the name of its
    /// setting.
    fn of(
        bytes: &[u8],
        password: (&'static str, Option<&str>),
        key_password: Option<&str>,
    ) -> Result<Contents, TlsError> {
        match bytes {
            _ if bytes.starts_with(&jks::MAGIC) => jks::read(bytes, password, key_password),
            [0xCE, 0xCE, 0xCE, 0xCE, ..] => Err(TlsError::Jceks),
            [0x30, 0x82, _, _, 0x30, ..] => {
                Ok(Contents { keys: Vec::new(), certificates: vec![bytes.to_vec().into()] })
            }
            [0x30, 0x80..=0x83, ..] => pkcs12::read(bytes, password, key_password),
            _ => {
                let certificates = pem::certificates(bytes)?;
                let key = pem::key(bytes, key_password).map(|key| (certificates.clone(), key));
                Ok(Contents { keys: vec![key], certificates })
            }
        }
    }
}

impl Identity {
    /// Reads the first usable private key and its chain from the `bytes` of a keystore. As in Kafka, `key_password`
    /// defaults to the store's `password`.
    pub fn from_store(bytes: &[u8], password: Option<&str>, key_password: Option<&str>) -> Result<Identity, TlsError> {
        let key_password = key_password.or(password);
        if bytes.starts_with(&jks::MAGIC) && key_password.is_none() {
            return Err(TlsError::Without(STORE_PASSWORD));
        }
        let keys = Contents::of(bytes, (STORE_PASSWORD, password), key_password)?.keys.into_iter();
        keys.map(|key| key.and_then(|(chain, key)| Identity::new(chain, key)))
            .reduce(Result::or)
            .ok_or(TlsError::NoKey)?
    }
}

impl Trusted {
    /// Reads the certificates from the `bytes` of a truststore.
    pub fn from_store(bytes: &[u8], password: Option<&str>) -> Result<Trusted, TlsError> {
        Trusted::new(Contents::of(bytes, (TRUST_PASSWORD, password), None)?.certificates)
    }

    /// Loads the default truststore for outgoing connections: the JVM's default truststore if `KAFKA_OPTS` names one,
    /// or else the system's CAs. Like the JVM's, it applies to the whole process. It blocks on file I/O.
    pub(crate) fn by_default() -> Result<Trusted, String> {
        Trusted::of_jvm(&std::env::var_os("KAFKA_OPTS").unwrap_or_default().to_string_lossy())
    }

    fn of_jvm(options: &str) -> Result<Trusted, String> {
        let option = |name| options.split_whitespace().rev().find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
        let Some(path) = option(JVM_TRUSTSTORE).filter(|path| !path.is_empty()) else {
            return Trusted::of_system().map_err(|why| why.to_string());
        };

        // Java falls back to the public CAs if the file is missing, which trusts more than the operator meant to.
        let contents = read_store(path).and_then(|it| Contents::of(&it, (JVM_PASSWORD, option(JVM_PASSWORD)), None));
        let trusted = contents.and_then(|it| Trusted::new(it.certificates));
        trusted.map_err(|why| format!("{JVM_TRUSTSTORE}={path} in KAFKA_OPTS: {why}"))
    }
}

impl Stores {
    /// The settings whose values are file paths.
    pub const FILES: [&str; 2] = [KEYSTORE, TRUSTSTORE];

    /// Loads the stores from the settings that `value_of` looks up. An empty value counts as unset. It blocks on file
    /// I/O.
    pub fn read<'a>(value_of: impl Fn(&str) -> Option<&'a str>) -> Result<Stores, StoreError> {
        let value = |key| value_of(key).map(str::trim).filter(|value| !value.is_empty());
        let of = |key| move |why| StoreError { key, why };
        let identity = match (value(KEYSTORE), value(CHAIN), value(KEY)) {
            (None, None, None) => None,
            (Some(path), None, None) => {
                let open = |bytes: Vec<u8>| Identity::from_store(&bytes, value(STORE_PASSWORD), value(KEY_PASSWORD));
                Some(read_store(path).and_then(open).map_err(of(KEYSTORE))?)
            }
            (None, Some(chain), Some(key)) => {
                let chain = pem::certificates(chain.as_bytes()).map_err(of(CHAIN))?;
                let key = pem::key(key.as_bytes(), value(KEY_PASSWORD));
                Some(key.and_then(|key| Identity::new(chain, key)).map_err(of(KEY))?)
            }
            (Some(_), _, Some(_)) => return Err(of(KEYSTORE)(TlsError::Twice(KEY))),
            (Some(_), Some(_), _) => return Err(of(KEYSTORE)(TlsError::Twice(CHAIN))),
            (None, Some(_), None) => return Err(of(CHAIN)(TlsError::Without(KEY))),
            (None, None, Some(_)) => return Err(of(KEY)(TlsError::Without(CHAIN))),
        };
        let trusted = match (value(TRUSTSTORE), value(CERTIFICATES)) {
            (None, None) => None,
            (Some(path), None) => {
                let open = |bytes: Vec<u8>| Trusted::from_store(&bytes, value(TRUST_PASSWORD));
                Some(read_store(path).and_then(open).map_err(of(TRUSTSTORE))?)
            }
            (None, Some(text)) => Some(Trusted::from_pem(text.as_bytes()).map_err(of(CERTIFICATES))?),
            (Some(_), Some(_)) => return Err(of(TRUSTSTORE)(TlsError::Twice(CERTIFICATES))),
        };
        Ok(Stores { identity, trusted })
    }
}

/// Reads a keystore or truststore file. It blocks.
pub fn read_store(path: impl AsRef<std::path::Path>) -> Result<Vec<u8>, TlsError> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pairs: &[(&str, &str)]) -> Result<Stores, String> {
        let value_of = |key: &str| pairs.iter().find(|(name, _)| *name == key).map(|(_, value)| *value);
        Stores::read(value_of).map_err(|error| error.to_string())
    }

    #[test]
    fn pem_in_the_forms_that_properties_and_editors_give_it() {
        let text = crate::tls::self_signed(&["localhost".to_owned()]).expect("a name");
        let inline = |text: &str| read(&[(KEY, text), (CHAIN, text), (CERTIFICATES, text), (KEYSTORE, "")]);
        let plain = inline(&text).expect("as it was made");
        assert!(plain.identity.is_some() && plain.trusted.is_some());
        for end in ["", " ", "\r\n", "\n    ", "\\n"] {
            assert_eq!(inline(&text.replace('\n', end)).as_ref(), Ok(&plain), "{end:?}");
        }
        assert_eq!(inline(&format!("\u{feff}{text}")).as_ref(), Ok(&plain));
        assert_eq!(inline(&format!("Bag Attributes\n    friendlyName: a\n{text}")), Ok(plain));
    }

    #[test]
    fn the_jvm_truststore_replaces_the_system_cas() {
        let store = format!("{JVM_TRUSTSTORE}=../../testing/fuzz/stores/legacy.p12");
        let trusted = Trusted::of_jvm(&format!("{JVM_TRUSTSTORE}=overridden {store} {JVM_PASSWORD}=secret"));
        assert_eq!(trusted.map(|it| it.certificates().len()), Ok(1));
        assert!(Trusted::of_jvm(&store).unwrap_err().ends_with(JVM_PASSWORD));
        assert!(Trusted::of_jvm(&format!("{store}.missing")).unwrap_err().contains("cannot be read"));
    }

    #[test]
    fn older_encryption_and_a_separate_key_password() {
        let open = |file: &str, password, key_password| {
            read(&[
                (KEYSTORE, &format!("../../testing/fuzz/stores/{file}")),
                (STORE_PASSWORD, password),
                (KEY_PASSWORD, key_password),
            ])
        };
        let expected = open("legacy.p12", "secret", "").unwrap().identity.unwrap();
        for (file, key_password) in [("rc2-128.p12", ""), ("key-password.p12", "other"), ("3des.pem", "secret")] {
            assert_eq!(
                open(file, "secret", key_password).unwrap().identity.unwrap().certificate(),
                expected.certificate()
            );
            assert!(open(file, "secret", "wrong").unwrap_err().contains("ssl.key.password does not open it"), "{file}");
        }
        assert!(open("key-password.p12", "wrong", "other").unwrap_err().contains(STORE_PASSWORD));
    }

    #[test]
    fn errors_name_the_conflicting_or_invalid_setting() {
        assert_eq!(read(&[]), Ok(Stores::default()));
        for (pairs, expected) in [
            (&[(KEY, "k")][..], "ssl.keystore.key: it also requires ssl.keystore.certificate.chain"),
            (&[(KEY, "k"), (KEYSTORE, "f")], "ssl.keystore.location: ssl.keystore.key is set too"),
            (&[(KEY, "k"), (CHAIN, "c")], "ssl.keystore.certificate.chain: there is no certificate"),
            (&[(TRUSTSTORE, "/no/such/file")], "ssl.truststore.location: it cannot be read"),
        ] {
            let error = read(pairs).expect_err(expected);
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
