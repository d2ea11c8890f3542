//! Who a server is: its certificate and key, from PEM or made on the spot, and whom it lets in. QUIC speaks TLS 1.3 and nothing else.

use crate::{ALPN_CLIENT, Handshake};
use quinn_proto::crypto::rustls::QuicServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{RootCertStore, ServerConfig};
use std::fmt::Write;
use std::sync::Arc;

/// Why a certificate cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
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
    /// The certificate or the key is refused, or they do not belong together.
    #[error("it cannot be used: {0}")]
    Rejected(#[from] rustls::Error),
    /// The certificates that clients' are to come from cannot be used.
    #[error("clients cannot be verified by it: {0}")]
    Roots(#[from] rustls::server::VerifierBuilderError),
    /// No certificate could be made.
    #[error("no certificate can be made: {0}")]
    Made(#[from] rcgen::Error),
}

/// A certificate chain and its key.
#[derive(Debug)]
pub struct Identity {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

impl Identity {
    /// From PEM. The server's own certificate comes first in `chain`; both may be the same text.
    pub fn from_pem(chain: &[u8], key: &[u8]) -> Result<Identity, TlsError> {
        let chain = certificates(chain)?;
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|error| match error {
            pem::Error::NoItemsFound if is_encrypted(key) => TlsError::EncryptedKey,
            pem::Error::NoItemsFound => TlsError::NoKey,
            error => TlsError::Pem(error),
        })?;
        Ok(Identity { chain, key })
    }

    /// The SHA-256 of the server's own certificate, as clients take it: `sha256:` and 64 hexadecimal digits.
    pub fn fingerprint(&self) -> String {
        let hash = aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256.tls13().map(|suite| suite.common.hash_provider);
        let digest = hash.map(|hash| hash.hash(&self.chain[0]));
        let mut text = "sha256:".to_owned();
        for byte in digest.iter().flat_map(|digest| digest.as_ref()) {
            let _ = write!(text, "{byte:02x}");
        }
        text
    }
}

/// A new key and a certificate for `names`, signed by itself, as one text of PEM. Clients know it by its fingerprint.
pub fn self_signed(names: &[String]) -> Result<String, TlsError> {
    let made = rcgen::generate_simple_self_signed(names)?;
    Ok(made.signing_key.serialize_pem() + &made.cert.pem())
}

/// Whether clients show a certificate (`ssl.client.auth`). The texts are PEM: the certificates that theirs must come from.
#[derive(Clone, Copy, Debug)]
pub enum ClientAuth<'a> {
    /// They are not asked.
    None,
    /// They may.
    Requested(&'a [u8]),
    /// They must.
    Required(&'a [u8]),
}

/// What a listener for clients needs. There is no early data: a Produce that somebody repeats would append twice.
pub fn server_config(identity: Identity, clients: ClientAuth<'_>) -> Result<Handshake, TlsError> {
    let config = QuicServerConfig::try_from(tls_config(identity, clients)?);
    Ok(Arc::new(config.unwrap_or_else(|_| unreachable!("the provider has the cipher that QUIC begins with"))))
}

fn tls_config(identity: Identity, clients: ClientAuth<'_>) -> Result<Arc<ServerConfig>, TlsError> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let config = ServerConfig::builder_with_provider(provider).with_protocol_versions(&[&rustls::version::TLS13])?;
    let config = match clients {
        ClientAuth::None => config.with_no_client_auth(),
        ClientAuth::Requested(roots) => config.with_client_cert_verifier(verifier(roots, true)?),
        ClientAuth::Required(roots) => config.with_client_cert_verifier(verifier(roots, false)?),
    };
    let mut config = config.with_single_cert(identity.chain, identity.key)?;
    config.alpn_protocols = vec![ALPN_CLIENT.to_vec()];
    config.max_early_data_size = 0;
    Ok(Arc::new(config))
}

fn verifier(roots: &[u8], may_lack: bool) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let mut store = RootCertStore::empty();
    for root in certificates(roots)? {
        store.add(root)?;
    }
    let provider = Arc::new(aws_lc_rs::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(store), provider);
    Ok(if may_lack { verifier.allow_unauthenticated() } else { verifier }.build()?)
}

fn certificates(text: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text).collect();
    let found = found.map_err(TlsError::Pem)?;
    if found.is_empty() { Err(TlsError::NoCertificate) } else { Ok(found) }
}

fn is_encrypted(key: &[u8]) -> bool {
    let sign = b"ENCRYPTED";
    key.windows(sign.len()).any(|part| part == sign)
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
        let config = tls_config(identity, ClientAuth::Requested(text.as_bytes())).expect("all is there");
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
        let mixed = Identity::from_pem(chain.as_bytes(), other.as_bytes()).expect("each is fine");
        let error = tls_config(mixed, ClientAuth::None).expect_err("they are not a pair").to_string();
        assert!(error.contains("cannot be used"), "{error}");
    }
}
