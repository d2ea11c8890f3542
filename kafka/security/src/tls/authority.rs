//! Certificates of our own making, with ECDSA keys, whose handshakes are the cheapest.

use super::TlsError;
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};

/// A new key and a certificate for `names`, signed by itself, as one text of PEM. Clients know it by its fingerprint.
pub fn self_signed(names: &[String]) -> Result<String, TlsError> {
    let made = rcgen::generate_simple_self_signed(names)?;
    Ok(made.signing_key.serialize_pem() + &made.cert.pem())
}

/// An authority whose key lives as long as this value.
#[derive(Debug)]
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Its certificate as PEM: a trust store.
    pub certificate: String,
}

impl Authority {
    /// A new one with this common name.
    pub fn new(name: &str) -> Result<Authority, TlsError> {
        let (key, mut own) = (new_key()?, params(name, &[])?);
        own.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        own.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Ok(Authority { certificate: own.self_signed(&key)?.pem(), issuer: Issuer::new(own, key) })
    }

    /// A new key and a certificate for `CN=name` at `hosts`, as one text of PEM: a key store.
    pub fn issue(&self, name: &str, hosts: &[String]) -> Result<String, TlsError> {
        let (key, mut own) = (new_key()?, params(name, hosts)?);
        own.use_authority_key_identifier_extension = true;
        Ok(key.serialize_pem() + &own.signed_by(&key, &self.issuer)?.pem())
    }
}

/// P-256: a handshake with rcgen's own choice, P-384, costs twice as much.
fn new_key() -> Result<KeyPair, TlsError> {
    Ok(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?)
}

fn params(name: &str, hosts: &[String]) -> Result<CertificateParams, TlsError> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    Ok(params)
}
