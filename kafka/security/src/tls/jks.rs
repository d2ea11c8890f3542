//! Reads Java's JKS keystore format, which is too simple to justify a dependency:
//!
//! ```text
//! u32 FEEDFEED, u32 version, u32 count, entries, SHA-1(password, "Mighty Aphrodite", all before)
//! entry:        u32 1, alias, i64 date, sized key, u32 n, n certificates   |   u32 2, alias, i64 date, certificate
//! certificate:  in version 2 the text "X.509"; sized DER
//! key:          PKCS#8's envelope around: 20 bytes of salt, the key XOR a chain of SHA-1, SHA-1(password, key)
//! ```
//! Passwords are hashed as UTF-16BE.

use super::TlsError;
use super::stores::{Contents, KEY_PASSWORD};
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use protocol::{DecodeError, Reader};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::der_parser::parse_der;

pub(super) const MAGIC: [u8; 4] = [0xFE, 0xED, 0xFE, 0xED];
const HASH_BYTES: usize = 20;

/// An encrypted private key, with its certificate chain.
type EncryptedKey<'a> = (&'a [u8], Vec<CertificateDer<'static>>);

/// Reads a JKS store. `setting` names the setting that `password` comes from. Without a password, the integrity check
/// is skipped. Private keys are decrypted with `key_password`, or omitted if that is `None`.
pub(super) fn read(
    bytes: &[u8],
    (setting, password): (&'static str, Option<&str>),
    key_password: Option<&str>,
) -> Result<Contents, TlsError> {
    let (body, hash) = bytes.split_at(bytes.len().saturating_sub(HASH_BYTES));
    if password.is_some_and(|password| sha1(password, &[b"Mighty Aphrodite", body].concat()) != hash) {
        return Err(TlsError::Password(setting));
    }
    let (keys, mut certificates) = entries(body).map_err(|error| TlsError::Damaged(error.to_string()))?;
    // Java also trusts the leaf certificate of each private key entry.
    certificates.extend(keys.iter().filter_map(|(_, chain)| chain.first().cloned()));
    let decrypted = keys.into_iter().filter_map(|(key, chain)| Some((decrypt_key(key, key_password?), chain)));
    let keys = decrypted.map(|(key, chain)| Ok((chain, key.ok_or(TlsError::Password(KEY_PASSWORD))?)));
    Ok(Contents { keys: keys.collect(), certificates })
}

fn entries(body: &[u8]) -> Result<(Vec<EncryptedKey<'_>>, Vec<CertificateDer<'static>>), DecodeError> {
    fn text<'a>(r: &mut Reader<'a>) -> Result<&'a [u8], DecodeError> {
        r.u16().and_then(|len| r.take(len.into()))
    }
    fn sized<'a>(r: &mut Reader<'a>) -> Result<&'a [u8], DecodeError> {
        r.i32().and_then(|len| r.take(len.cast_unsigned() as usize))
    }
    let (r, mut keys, mut certificates) = (&mut Reader::new(body), Vec::new(), Vec::new());
    let (_, version, count) = (r.i32()?, r.i32()?, r.i32()?);
    let certificate = |r: &mut Reader<'_>| {
        if version > 1 {
            text(r)?;
        }
        sized(r).map(|der| CertificateDer::from(der.to_vec()))
    };
    for _ in 0..count {
        if let (1, ..) = (r.i32()?, text(r)?, r.i64()?) {
            let key = sized(r)?;
            keys.push((key, (0..r.i32()?).map(|_| certificate(r)).collect::<Result<_, _>>()?));
        } else {
            certificates.push(certificate(r)?);
        }
    }
    Ok((keys, certificates))
}

fn decrypt_key(envelope: &[u8], password: &str) -> Option<PrivateKeyDer<'static>> {
    let (_, envelope) = parse_der(envelope).ok()?;
    let (salt, rest) = envelope.as_sequence().ok()?.get(1)?.as_slice().ok()?.split_at_checked(HASH_BYTES)?;
    let (encrypted, check) = rest.split_at(rest.len().checked_sub(HASH_BYTES)?);
    let stream = std::iter::successors(Some(sha1(password, salt)), |last| Some(sha1(password, last))).flatten();
    let key: Vec<u8> = encrypted.iter().zip(stream).map(|(byte, mask)| byte ^ mask).collect();
    (sha1(password, &key) == check).then(|| PrivateKeyDer::Pkcs8(key.into()))
}

fn sha1(password: &str, bytes: &[u8]) -> Vec<u8> {
    let all: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).chain(bytes.iter().copied()).collect();
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &all).as_ref().to_vec()
}
