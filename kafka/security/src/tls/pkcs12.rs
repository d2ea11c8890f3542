//! Reads PKCS12 stores, as written by `keytool` and `openssl pkcs12`. Only this module uses the p12-keystore crate.

use super::stores::Contents;
use super::{TlsError, pbe};
use p12_keystore::error::Error;
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};
use pkcs8::der::{self, Any, AnyRef, Decode, Encode, Tag};
use pkcs12::cms::content_info::ContentInfo;
use pkcs12::cms::encrypted_data::EncryptedData;
use pkcs12::{PKCS_12_KEY_BAG_OID, PKCS_12_PKCS8_KEY_BAG_OID, Pfx, SafeBag};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// Reads a PKCS12 store. `setting` names the setting that `password` comes from. Java trusts only the certificates that
/// `keytool` has marked as trusted. If none is marked, as in a store that OpenSSL wrote, Ringlog trusts all of them.
pub(super) fn read(
    bytes: &[u8],
    (setting, password): (&'static str, Option<&str>),
    key_password: Option<&str>,
) -> Result<Contents, TlsError> {
    let text = password.unwrap_or_default();
    match contents(bytes, text) {
        Ok(contents) => Ok(contents),
        Err(Error::MacError(_)) if password.is_none() => Err(TlsError::Without(setting)),
        Err(Error::MacError(_)) => Err(TlsError::Password(setting)),
        // p12-keystore supports neither RC2-128 nor a key password that differs from the store password.
        Err(_) if is_past_mac(bytes, text) => {
            contents(&decrypted(bytes, (setting, text), key_password.unwrap_or(text))?, text).map_err(damaged)
        }
        Err(error) => Err(damaged(error)),
    }
}

fn contents(bytes: &[u8], password: &str) -> Result<Contents, Error> {
    let open = |policy| KeyStore::from_pkcs12(bytes, password, policy);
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

/// Whether a failure with `password` came after the integrity check. It did if another password fails at that check.
fn is_past_mac(bytes: &[u8], password: &str) -> bool {
    Pfx::from_der(bytes).is_ok_and(|it| it.mac_data.is_none())
        || matches!(contents(bytes, &format!("not {password}")), Err(Error::MacError(_)))
}

/// Re-encodes the store without encryption and without a MAC, so that p12-keystore can read it.
fn decrypted(bytes: &[u8], password: (&'static str, &str), key_password: &str) -> Result<Vec<u8>, TlsError> {
    let Pfx { version, auth_safe, .. } = Pfx::from_der(bytes).map_err(damaged)?;
    let mut bags = Vec::new();
    for safe in Vec::<ContentInfo>::from_der(auth_safe.content.value()).map_err(damaged)? {
        let plain = match safe.content.decode_as::<EncryptedData>().map(|it| it.enc_content_info) {
            Ok(encrypted) => {
                let data = encrypted.encrypted_content.as_ref().map_or(&[][..], |it| it.as_bytes());
                pbe::decrypt(&encrypted.content_enc_alg, data, password)?
            }
            Err(_) => safe.content.value().to_vec(),
        };
        bags.extend(Vec::<SafeBag>::from_der(&plain).map_err(damaged)?);
    }

    for bag in &mut bags {
        // Decoding keeps the value's explicit tag, and encoding adds it again.
        bag.bag_value = AnyRef::from_der(&bag.bag_value).map_err(damaged)?.value().to_vec();
        if bag.bag_id == PKCS_12_PKCS8_KEY_BAG_OID {
            (bag.bag_id, bag.bag_value) = (PKCS_12_KEY_BAG_OID, pbe::decrypt_key(&bag.bag_value, key_password)?);
        }
    }

    let wrap = |content: der::Result<Vec<u8>>| {
        let content = content.and_then(|it| Any::new(Tag::OctetString, it)).map_err(damaged);
        content.map(|content| ContentInfo { content_type: auth_safe.content_type, content })
    };
    let safes = vec![wrap(bags.to_der())?];
    Pfx { version, auth_safe: wrap(safes.to_der())?, mac_data: None }.to_der().map_err(damaged)
}

fn damaged(error: impl ToString) -> TlsError {
    TlsError::Damaged(error.to_string())
}
