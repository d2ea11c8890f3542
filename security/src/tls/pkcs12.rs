//! The store that `keytool` and `openssl pkcs12` write. Nothing else knows the crate that reads it.

use super::TlsError;
use super::stores::Contents;
use p12_keystore::error::Error;
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// Reads a store by its `password`, which is the value of the key `called` so. Java trusts only the certificates that `keytool` has
/// marked; where none is marked, as by OpenSSL, all count here.
pub(super) fn read(bytes: &[u8], (called, password): (&'static str, Option<&str>)) -> Result<Contents, TlsError> {
    let open = |policy| {
        KeyStore::from_pkcs12(bytes, password.unwrap_or_default(), policy).map_err(|error| match error {
            Error::MacError(_) if password.is_none() => TlsError::Without(called),
            Error::MacError(_) => TlsError::Password(called),
            error => TlsError::Damaged(error.to_string()),
        })
    };
    let der = |certificate: &p12_keystore::Certificate| CertificateDer::from(certificate.as_der().to_vec());
    let mut contents = Contents::default();
    for (_, entry) in open(Pkcs12ImportPolicy::Strict)?.entries() {
        match entry {
            KeyStoreEntry::PrivateKeyChain(own) => {
                let key = PrivateKeyDer::Pkcs8(own.key().as_der().to_vec().into());
                contents.certificates.extend(own.certs().first().map(der));
                contents.keys.push(Ok((own.certs().iter().map(der).collect(), key)));
            }
            KeyStoreEntry::Certificate(certificate) => contents.certificates.push(der(certificate)),
            KeyStoreEntry::Secret(_) => {}
        }
    }
    if contents.certificates.is_empty() {
        for (_, entry) in open(Pkcs12ImportPolicy::Raw)?.entries() {
            if let KeyStoreEntry::Certificate(certificate) = entry {
                contents.certificates.push(der(certificate));
            }
        }
    }
    Ok(contents)
}
