//! Password-based decryption of keys and keystore contents: PBES2, and the older schemes of RFC 7292 appendix C.

use super::TlsError;
use super::stores::KEY_PASSWORD;
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit};
use pkcs8::der::{Any, AnyRef, Decode};
use pkcs8::pkcs5::pbes2;
use pkcs8::spki::AlgorithmIdentifierOwned;
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams};

/// The highest accepted iteration count, as in p12-keystore. A corrupt count would otherwise delay startup for hours.
const ITERATIONS_MAX: u32 = 1_000_000;

/// Decrypts an `EncryptedPrivateKeyInfo` into plain PKCS #8.
pub(super) fn decrypt_key(der: &[u8], password: &str) -> Result<Vec<u8>, TlsError> {
    let key = EncryptedPrivateKeyInfo::from_der(der).map_err(|_| TlsError::OldEncryption)?;
    decrypt(&key.encryption_algorithm, key.encrypted_data.as_bytes(), (KEY_PASSWORD, password))
}

/// Decrypts a DER value. `setting` names the setting that `password` comes from, for the error message.
pub(super) fn decrypt(
    scheme: &AlgorithmIdentifierOwned,
    data: &[u8],
    (setting, password): (&'static str, &str),
) -> Result<Vec<u8>, TlsError> {
    let parameters = scheme.parameters.as_ref().ok_or(TlsError::OldEncryption)?;
    let plain = match scheme.oid {
        pbes2::PBES2_OID => {
            let is_bounded =
                |it: &pbes2::Parameters| it.kdf.pbkdf2().is_some_and(|kdf| kdf.iteration_count <= ITERATIONS_MAX);
            parameters.decode_as().ok().filter(is_bounded).ok_or(TlsError::OldEncryption)?.decrypt(password, data).ok()
        }
        pkcs12::PKCS_12_PBE_WITH_SHAAND3_KEY_TRIPLE_DES_CBC => legacy::<des::TdesEde3>(parameters, data, password, 24),
        pkcs12::PKCS_12_PBE_WITH_SHAAND128_BIT_RC2_CBC => legacy::<rc2::Rc2>(parameters, data, password, 16),
        pkcs12::PKCS_12_PBEWITH_SHAAND40_BIT_RC2_CBC => legacy::<rc2::Rc2>(parameters, data, password, 5),
        _ => return Err(TlsError::OldEncryption),
    };

    // One wrong password in 256 yields valid padding, so also check that the result is DER.
    plain.filter(|it| AnyRef::from_der(it).is_ok()).ok_or(TlsError::Password(setting))
}

fn legacy<Cipher: KeyInit + BlockCipherDecrypt>(
    parameters: &Any,
    data: &[u8],
    password: &str,
    key_bytes: usize,
) -> Option<Vec<u8>> {
    let Pkcs12PbeParams { salt, iterations } = parameters.decode_as().ok()?;
    if !(1..=ITERATIONS_MAX.cast_signed()).contains(&iterations) {
        return None;
    }

    let derive =
        |purpose, size| derive_key_utf8::<sha1::Sha1>(password, salt.as_bytes(), purpose, iterations, size).ok();
    let (key, iv) = (derive(Pkcs12KeyType::EncryptionKey, key_bytes)?, derive(Pkcs12KeyType::Iv, 8)?);
    cbc::Decryptor::<Cipher>::new_from_slices(&key, &iv).ok()?.decrypt_padded_vec::<Pkcs7>(data).ok()
}
