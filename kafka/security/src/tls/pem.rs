//! Parses PEM certificates and private keys.

use super::TlsError;
use super::stores::KEY_PASSWORD;
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

const ENCRYPTED: &str = "ENCRYPTED PRIVATE KEY-----";

pub(super) fn certificates(text: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text_file::pem(text).as_bytes()).collect();
    let found = found.map_err(TlsError::Pem)?;
    if found.is_empty() { Err(TlsError::NoCertificate) } else { Ok(found) }
}

/// Returns the first private key, and decrypts it with `password` if it is encrypted.
pub(super) fn key(text: &[u8], password: Option<&str>) -> Result<PrivateKeyDer<'static>, TlsError> {
    let text = text_file::pem(text);
    if text.contains("4,ENCRYPTED") {
        return Err(TlsError::OldEncryption);
    }
    let key = PrivateKeyDer::from_pem_slice(text.replace(ENCRYPTED, "PRIVATE KEY-----").as_bytes());
    let key = key.map_err(|error| match error {
        pem::Error::NoItemsFound => TlsError::NoKey,
        error => TlsError::Pem(error),
    })?;
    if !text.contains(ENCRYPTED) {
        return Ok(key);
    }
    let password = password.ok_or(TlsError::Without(KEY_PASSWORD))?;
    let Ok(encrypted) = EncryptedPrivateKeyInfoRef::try_from(key.secret_der()) else {
        // The pkcs8 crate lacks PKCS #12's schemes, such as PBE-SHA1-3DES.
        return super::pbe::decrypt_key(key.secret_der(), password).map(|plain| PrivateKeyDer::Pkcs8(plain.into()));
    };
    let plain = encrypted.decrypt(password).map_err(|error| match error {
        pkcs8::Error::EncryptedPrivateKey(pkcs8::pkcs5::Error::NoPbes1CryptSupport) => TlsError::OldEncryption,
        _ => TlsError::Password(KEY_PASSWORD),
    })?;
    Ok(PrivateKeyDer::Pkcs8(plain.as_bytes().to_vec().into()))
}
