//! The loaded contents of a keystore ([`Identity`]) and of a truststore ([`Trusted`]).

use super::certificate::{self, parse, sha256};
use super::{TlsError, pem, provider};
use aws_lc_rs::hmac;
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A certificate chain and its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The leaf certificate, followed by its issuers. It is never empty.
    chain: Vec<CertificateDer<'static>>,
    key: Arc<PrivateKeyDer<'static>>,
}

impl Identity {
    /// Creates an identity from a `chain` that starts with the leaf certificate. Fails unless `key` matches that
    /// certificate.
    pub fn new(chain: Vec<CertificateDer<'static>>, key: PrivateKeyDer<'static>) -> Result<Identity, TlsError> {
        let own = parse(chain.first().ok_or(TlsError::NoCertificate)?).ok_or(TlsError::NotVersion3)?;
        let signer = provider().key_provider.load_private_key(key.clone_key())?;
        if signer.public_key().is_some_and(|public| *public != *own.public_key().raw) {
            return Err(TlsError::Mismatch);
        }
        Ok(Identity { chain, key: Arc::new(key) })
    }

    /// Parses a PEM certificate chain and an unencrypted PEM key. Both arguments may be the same text.
    pub fn from_pem(chain: &[u8], key: &[u8]) -> Result<Identity, TlsError> {
        Identity::new(pem::certificates(chain)?, pem::key(key, None)?)
    }

    /// Returns the chain and the private key in the form that rustls takes.
    pub fn into_parts(self) -> (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>) {
        (self.chain, self.key.clone_key())
    }

    /// Returns the chain and the key as a rustls certificate resolver. This also works for X.509 v1 certificates, which
    /// many Kafka setup guides produce.
    pub(super) fn resolver(&self) -> Result<Arc<SingleCertAndKey>, TlsError> {
        let signer = provider().key_provider.load_private_key(self.key.clone_key())?;
        Ok(Arc::new(CertifiedKey::new(self.chain.clone(), signer).into()))
    }

    /// The leaf certificate.
    pub fn certificate(&self) -> &CertificateDer<'static> {
        &self.chain[0]
    }

    /// The rest of the chain after the leaf certificate.
    pub(super) fn issuers(&self) -> &[CertificateDer<'static>] {
        &self.chain[1..]
    }

    /// Fails if the leaf certificate is X.509 v1, because QUIC clients require v3.
    pub fn check_version(&self) -> Result<(), TlsError> {
        if certificate::is_version_1(self.certificate()) { Err(TlsError::NotVersion3) } else { Ok(()) }
    }

    /// The leaf certificate's fingerprint, in the form that clients pin: `sha256:` and 64 hexadecimal digits.
    pub fn fingerprint(&self) -> String {
        format!("sha256:{}", sha256(self.certificate()).map(|byte| format!("{byte:02x}")).concat())
    }

    /// Derives a secret from the private key with HMAC-SHA256. Each `purpose` gives a different secret.
    pub fn secret(&self, purpose: &str) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, self.key.secret_der()), purpose.as_bytes()).as_ref().to_vec()
    }

    /// Describes the problem if the leaf certificate has expired or is not valid yet. See
    /// [`untimely`](super::untimely).
    pub fn untimely(&self) -> Option<String> {
        super::untimely(&certificate::check_validity(&parse(self.certificate())?, UnixTime::now()).err()?)
    }

    /// The number of whole days until the leaf certificate expires.
    pub fn days_left(&self) -> i64 {
        let end = parse(self.certificate()).map_or(0, |own| own.validity().not_after.timestamp());
        (end - UnixTime::now().as_secs().cast_signed()).div_euclid(86_400)
    }

    /// The leaf certificate's subject.
    pub fn subject(&self) -> String {
        certificate::subject(self.certificate()).unwrap_or_default()
    }

    /// The DNS names and IP addresses among the leaf certificate's subject alternative names.
    pub fn hosts(&self) -> BTreeSet<String> {
        parse(self.certificate()).map(|own| certificate::hosts(&own)).unwrap_or_default()
    }
}

/// The certificates of a truststore, of which there is at least one. A peer's certificate must be one of them, or chain
/// to one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trusted(Arc<[CertificateDer<'static>]>);

impl Trusted {
    pub(super) fn new(all: Vec<CertificateDer<'static>>) -> Result<Trusted, TlsError> {
        all.first().ok_or(TlsError::NoCertificate)?;
        all.iter().try_for_each(|one| RootCertStore::empty().add(one.clone()))?;
        Ok(Trusted(all.into()))
    }

    /// Parses PEM certificates.
    pub fn from_pem(text: &[u8]) -> Result<Trusted, TlsError> {
        Trusted::new(pem::certificates(text)?)
    }

    /// Loads the system's CA bundle. It blocks on file I/O.
    pub fn of_system() -> Result<Trusted, TlsError> {
        let all = rustls_native_certs::load_native_certs().certs;
        if all.is_empty() { Err(TlsError::NoAuthorities) } else { Ok(Trusted(all.into())) }
    }

    /// Returns every entry as a trust anchor, whether or not it is a CA. To authenticate peers, use
    /// [`Verifier`](super::Verifier).
    pub fn roots(&self) -> Arc<RootCertStore> {
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(self.0.iter().cloned());
        Arc::new(store)
    }

    /// Combines `others` with the certificate chain of `own`. A node uses this truststore to connect to itself.
    pub fn with_own(others: Option<&Trusted>, own: &Identity) -> Trusted {
        Trusted(others.iter().flat_map(|it| it.0.iter().cloned()).chain(own.clone().into_parts().0).collect())
    }

    /// The subject of the first certificate.
    pub fn first_subject(&self) -> Option<String> {
        super::subject(self.0.first()?)
    }

    /// Whether the truststore contains exactly this certificate.
    pub fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        self.0.iter().any(|one| one == certificate)
    }

    pub(crate) fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn generate_pem() -> String {
        crate::tls::self_signed(&["localhost".to_owned()]).expect("a name that is one")
    }

    #[test]
    fn fingerprints_differ_between_certificates() {
        let of =
            |text: &str| Identity::from_pem(text.as_bytes(), text.as_bytes()).expect("both are in it").fingerprint();
        let text = generate_pem();
        let fingerprint = of(&text);
        let digits = fingerprint.strip_prefix("sha256:").expect("it says how it was made");
        assert!(digits.len() == 64 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()), "{fingerprint}");
        assert!(fingerprint == of(&text) && fingerprint != of(&generate_pem()));
    }

    #[test]
    fn errors_name_the_missing_or_invalid_part() {
        let text = generate_pem();
        let at = text.find("-----BEGIN CERTIFICATE").expect("it has one");
        let (key, chain) = text.split_at(at);
        let (encrypted, other) = (key.replace("PRIVATE", "ENCRYPTED PRIVATE"), generate_pem());
        for (chain, key, expected) in [
            (key, key, "no certificate in it"),
            (chain, chain, "no private key in it"),
            (chain, &encrypted, "requires ssl.key.password"),
            (&chain[..chain.len() - 30], key, "damaged"),
            (chain, &other, "does not match the first certificate"),
        ] {
            let error = Identity::from_pem(chain.as_bytes(), key.as_bytes()).expect_err(expected).to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
