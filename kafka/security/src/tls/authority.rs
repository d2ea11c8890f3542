//! Generates self-signed and CA-signed certificates. The keys are ECDSA, which makes handshakes cheap.

use super::TlsError;
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};

/// Generates a key and a self-signed certificate for `names`, and returns both as one PEM string. Clients pin the
/// certificate by its fingerprint.
pub fn self_signed(names: &[String]) -> Result<String, TlsError> {
    let generated = rcgen::generate_simple_self_signed(names)?;
    Ok(generated.signing_key.serialize_pem() + &generated.cert.pem())
}

/// A certificate authority (CA) whose private key exists only in memory.
#[derive(Debug)]
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// The CA certificate as PEM, for use as a truststore.
    pub certificate: String,
}

impl Authority {
    /// Creates a CA with this common name.
    pub fn new(name: &str) -> Result<Authority, TlsError> {
        let (key, mut cert_params) = (new_key()?, params(name, &[])?);
        cert_params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        cert_params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Ok(Authority { certificate: cert_params.self_signed(&key)?.pem(), issuer: Issuer::new(cert_params, key) })
    }

    /// Issues a certificate with the subject `CN=name` and the subject alternative names `hosts`. Returns it with its
    /// new key as one PEM string, for use as a keystore.
    pub fn issue(&self, name: &str, hosts: &[String]) -> Result<String, TlsError> {
        let (key, mut cert_params) = (new_key()?, params(name, hosts)?);
        cert_params.use_authority_key_identifier_extension = true;
        Ok(key.serialize_pem() + &cert_params.signed_by(&key, &self.issuer)?.pem())
    }
}

/// Generates a P-256 key. A handshake with rcgen's default, P-384, costs twice as much.
fn new_key() -> Result<KeyPair, TlsError> {
    Ok(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?)
}

fn params(name: &str, hosts: &[String]) -> Result<CertificateParams, TlsError> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    Ok(params)
}
