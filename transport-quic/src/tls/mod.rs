//! Who a side is: its certificate and key, from PEM or made on the spot, and whom it believes. QUIC speaks TLS 1.3 and nothing else.

mod nodes;
mod stores;

pub use nodes::NodeTls;
pub(crate) use nodes::is_unproven_node;
pub use stores::{StoreError, Stores, read_pem};

use crate::{ALPN_CLIENT, Handshake};
use aws_lc_rs::{digest, hmac};
use quinn_proto::crypto::rustls::QuicServerConfig;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, InconsistentKeys, RootCertStore, ServerConfig};
use std::sync::Arc;

/// Why a certificate cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// Its file.
    #[error("it cannot be read: {0}")]
    File(#[from] std::io::Error),
    /// A key store of Java.
    #[error(
        "it is JKS, and only PEM is read; convert it with `keytool -importkeystore -srckeystore FILE -destkeystore FILE.p12` and \
         `openssl pkcs12 -in FILE.p12 -nodes -out FILE.pem`"
    )]
    Jks,
    /// PKCS12, or a bare certificate.
    #[error(
        "it is PKCS12 or DER, and only PEM is read; convert it with `openssl pkcs12 -in FILE -nodes -out FILE.pem`, or a single \
         certificate with `openssl x509 -inform der -in FILE -out FILE.pem`"
    )]
    Der,
    /// What OpenSSL makes where it is given no extension.
    #[error(
        "its certificate is no valid X.509 of version 3; `openssl x509 -req` makes one if -extfile names a file with subjectAltName=DNS:HOST"
    )]
    NotVersion3,
    /// Another key says the same.
    #[error("{0} is set too; keep one of them")]
    Twice(&'static str),
    /// Another key must come with it.
    #[error("it needs {0} beside it")]
    Without(&'static str),
    /// The key is that of another certificate.
    #[error(
        "the private key is not that of the first certificate; the own certificate comes first, then those that signed it"
    )]
    Mismatch,
    /// There is no certificate in the text.
    #[error(
        "there is no certificate in it; expected are lines from -----BEGIN CERTIFICATE----- to -----END CERTIFICATE-----"
    )]
    NoCertificate,
    /// There is no key in the text.
    #[error(
        "there is no private key in it; expected are lines from -----BEGIN PRIVATE KEY----- to -----END PRIVATE KEY-----"
    )]
    NoKey,
    /// The key is encrypted.
    #[error(
        "its private key is encrypted, which is not supported; decrypt it with `openssl pkcs8 -in KEY -out PLAIN`, and let nobody else \
         read that file"
    )]
    EncryptedKey,
    /// What stands between the lines is damaged.
    #[error("it is damaged: {0}")]
    Pem(pem::Error),
    /// The certificate or the key is refused.
    #[error("it cannot be used: {0}")]
    Rejected(#[from] rustls::Error),
    /// The certificates that clients' are to come from cannot be used.
    #[error("clients cannot be verified by it: {0}")]
    Roots(#[from] rustls::server::VerifierBuilderError),
    /// No certificate could be made.
    #[error("no certificate can be made: {0}")]
    Made(#[from] rcgen::Error),
}

/// A certificate chain and the key that belongs to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    chain: Vec<CertificateDer<'static>>,
    key: Arc<PrivateKeyDer<'static>>,
}

impl Identity {
    /// From PEM. The own certificate comes first in `chain`; both may be the same text.
    pub fn from_pem(chain: &[u8], key: &[u8]) -> Result<Identity, TlsError> {
        let chain = certificates(chain)?;
        let key = in_lines(key);
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|error| match error {
            _ if key.contains("ENCRYPTED") => TlsError::EncryptedKey,
            pem::Error::NoItemsFound => TlsError::NoKey,
            error => TlsError::Pem(error),
        })?;
        match CertifiedKey::from_der(chain.clone(), key.clone_key(), &default_provider()) {
            Ok(_) => Ok(Identity { chain, key: Arc::new(key) }),
            Err(rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => Err(TlsError::Mismatch),
            Err(rustls::Error::InvalidCertificate(_)) => Err(TlsError::NotVersion3),
            Err(error) => Err(error.into()),
        }
    }

    /// Chain and key, as rustls takes them.
    pub fn into_parts(self) -> (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>) {
        (self.chain, self.key.clone_key())
    }

    /// Of the own certificate, as clients take it: `sha256:` and 64 hexadecimal digits.
    pub fn fingerprint(&self) -> String {
        format!("sha256:{}", sha256(&self.chain[0]).map(|byte| format!("{byte:02x}")).concat())
    }

    /// Bytes that only the owner of the key can know, others for each `purpose`.
    pub fn secret(&self, purpose: &str) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, self.key.secret_der()), purpose.as_bytes()).as_ref().to_vec()
    }

    /// As [`untimely`], of the own certificate now.
    pub fn untimely(&self) -> Option<String> {
        // Its times are looked at before anything is missed that could have signed it.
        let own = ParsedCertificate::try_from(&self.chain[0]).ok()?;
        match verify_server_cert_signed_by_trust_anchor(&own, &RootCertStore::empty(), &[], UnixTime::now(), &[]) {
            Err(rustls::Error::InvalidCertificate(error)) => untimely(&error),
            _ => None,
        }
    }
}

/// "expired 3 days ago" or "is valid only in 5 minutes", if that is what is wrong with a certificate.
pub fn untimely(error: &CertificateError) -> Option<String> {
    let span = |one: &UnixTime, other: &UnixTime| match one.as_secs().abs_diff(other.as_secs()) {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} minutes", seconds / 60),
        seconds @ ..172_800 => format!("{} hours", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    };
    match error {
        CertificateError::ExpiredContext { time, not_after } => Some(format!("expired {} ago", span(time, not_after))),
        CertificateError::Expired => Some("expired before it began".to_owned()),
        CertificateError::NotValidYetContext { time, not_before } => {
            Some(format!("is valid only in {}", span(time, not_before)))
        }
        _ => None,
    }
}

/// What a certificate's fingerprint is made of.
pub fn sha256(certificate: &CertificateDer<'_>) -> [u8; 32] {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest::digest(&digest::SHA256, certificate).as_ref());
    bytes
}

/// Certificates that the other side's must come from; at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trusted(Vec<CertificateDer<'static>>);

impl Trusted {
    /// From PEM.
    pub fn from_pem(text: &[u8]) -> Result<Trusted, TlsError> {
        let all = certificates(text)?;
        all.iter().try_for_each(|one| RootCertStore::empty().add(one.clone()))?;
        Ok(Trusted(all))
    }

    /// As rustls takes them.
    pub fn roots(&self) -> Arc<RootCertStore> {
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(self.0.iter().cloned());
        Arc::new(store)
    }

    /// Whether this very certificate is among them.
    pub fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        self.0.iter().any(|one| one == certificate)
    }
}

/// The ciphers, with AES-128 first as in browsers: it has ten rounds where AES-256 has fourteen. The client's order counts.
pub fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    let mut provider = default_provider();
    provider.cipher_suites.sort_by_key(|suite| suite.suite() != rustls::CipherSuite::TLS13_AES_128_GCM_SHA256);
    Arc::new(provider)
}

/// A new key and a certificate for `names`, signed by itself, as one text of PEM. Clients know it by its fingerprint.
pub fn self_signed(names: &[String]) -> Result<String, TlsError> {
    let made = rcgen::generate_simple_self_signed(names)?;
    Ok(made.signing_key.serialize_pem() + &made.cert.pem())
}

/// Whether clients show a certificate (`ssl.client.auth`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// They are not asked.
    None,
    /// They may.
    Requested(Trusted),
    /// They must.
    Required(Trusted),
}

/// What a listener for clients needs. There is no early data: a Produce that somebody repeats would append twice.
pub fn server_config(identity: Identity, clients: ClientAuth) -> Result<Handshake, TlsError> {
    let config = QuicServerConfig::try_from(tls_config(identity, clients)?);
    Ok(Arc::new(config.unwrap_or_else(|_| unreachable!("the provider has the cipher that QUIC begins with"))))
}

fn tls_config(identity: Identity, clients: ClientAuth) -> Result<Arc<ServerConfig>, TlsError> {
    let provider = provider();
    let verifier =
        |trusted: Trusted| WebPkiClientVerifier::builder_with_provider(trusted.roots(), Arc::clone(&provider));
    let config = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&[&rustls::version::TLS13])?;
    let config = match clients {
        ClientAuth::None => config.with_no_client_auth(),
        ClientAuth::Requested(roots) => {
            config.with_client_cert_verifier(verifier(roots).allow_unauthenticated().build()?)
        }
        ClientAuth::Required(roots) => config.with_client_cert_verifier(verifier(roots).build()?),
    };
    let (chain, key) = identity.into_parts();
    let mut config = config.with_single_cert(chain, key)?;
    config.alpn_protocols = vec![ALPN_CLIENT.to_vec()];
    config.max_early_data_size = 0;
    Ok(Arc::new(config))
}

fn certificates(text: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(in_lines(text).as_bytes()).collect();
    let found = found.map_err(TlsError::Pem)?;
    if found.is_empty() { Err(TlsError::NoCertificate) } else { Ok(found) }
}

/// PEM with its markers on lines of their own. Continued lines of a properties file lose their ends, a variable has `\n` in two
/// letters, and in UTF-16 every other byte is zero.
fn in_lines(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text).replace('\0', "").replace("\\n", "\n");
    let line = |part: &str| match part.starts_with("BEGIN ") || part.starts_with("END ") {
        true => format!("-----{part}-----\n"),
        false => part.split_whitespace().chain(["\n"]).collect(),
    };
    text.split("-----").map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn made() -> String {
        self_signed(&["localhost".to_owned()]).expect("a name that is one")
    }

    #[test]
    fn a_certificate_that_was_made_serves() {
        let text = made();
        let identity = Identity::from_pem(text.as_bytes(), text.as_bytes()).expect("both are in it");
        let fingerprint = identity.fingerprint();
        let digits = fingerprint.strip_prefix("sha256:").expect("it says how it was made");
        assert!(digits.len() == 64 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()), "{fingerprint}");
        let again = Identity::from_pem(text.as_bytes(), text.as_bytes()).expect("both are in it");
        assert_eq!(fingerprint, again.fingerprint());
        let other = made();
        let other = Identity::from_pem(other.as_bytes(), other.as_bytes()).expect("both are in it");
        assert_ne!(fingerprint, other.fingerprint());
        let config = tls_config(identity, ClientAuth::None).expect("all is there");
        assert_eq!((config.alpn_protocols.concat(), config.max_early_data_size), (ALPN_CLIENT.to_vec(), 0));
    }

    #[test]
    fn what_lacks_is_named() {
        let text = made();
        let at = text.find("-----BEGIN CERTIFICATE").expect("it has one");
        let (key, chain) = text.split_at(at);
        let encrypted = key.replace("PRIVATE", "ENCRYPTED PRIVATE");
        for (chain, key, said) in [
            (key, key, "no certificate in it"),
            (chain, chain, "no private key in it"),
            (chain, &encrypted, "openssl pkcs8"),
            (&chain[..chain.len() - 30], key, "damaged"),
        ] {
            let error = Identity::from_pem(chain.as_bytes(), key.as_bytes()).expect_err(said).to_string();
            assert!(error.contains(said), "{error}");
        }
        let other = made();
        assert!(matches!(Identity::from_pem(chain.as_bytes(), other.as_bytes()), Err(TlsError::Mismatch)));
    }
}
