//! Authenticated encryption with a key that is derived from a password: PBKDF2-HMAC-SHA-256 and AES-256-GCM-SIV.
//!
//! GCM-SIV (RFC 8452) stays secure if a nonce is repeated, so the caller's random numbers need not be cryptographic.

use crate::Secret;
use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::pbkdf2;
use std::num::NonZeroU32;
use std::sync::{Mutex, PoisonError};

/// Stored ciphertexts depend on it.
const ITERATIONS: NonZeroU32 = NonZeroU32::MIN.saturating_add(600_000 - 1);

/// The first use of a salt blocks for a fraction of a second, to derive its key. Shards must not call its methods.
#[derive(Debug)]
pub struct PasswordCipher {
    password: Secret<String>,
    latest: Mutex<Option<DerivedKey>>,
}

#[derive(Debug)]
struct DerivedKey {
    salt: Vec<u8>,
    key: Secret<[u8; 32]>,
}

impl PasswordCipher {
    /// Derives nothing yet.
    pub fn new(password: &str) -> Self {
        PasswordCipher { password: Secret(password.to_owned()), latest: Mutex::new(None) }
    }

    /// Returns the ciphertext, followed by a tag of 16 bytes; `None` if the plaintext is too long.
    pub fn encrypt(&self, salt: &[u8], nonce: [u8; NONCE_LEN], mut plaintext: Vec<u8>) -> Option<Vec<u8>> {
        let nonce = Nonce::assume_unique_for_key(nonce);
        self.key(salt)?.seal_in_place_append_tag(nonce, Aad::empty(), &mut plaintext).ok()?;
        Some(plaintext)
    }

    /// The inverse of [`PasswordCipher::encrypt`]; `None` if the password, or any argument, differs.
    pub fn decrypt(&self, salt: &[u8], nonce: [u8; NONCE_LEN], mut ciphertext: Vec<u8>) -> Option<Vec<u8>> {
        let nonce = Nonce::assume_unique_for_key(nonce);
        let size = self.key(salt)?.open_in_place(nonce, Aad::empty(), &mut ciphertext).ok()?.len();
        ciphertext.truncate(size);
        Some(ciphertext)
    }

    fn key(&self, salt: &[u8]) -> Option<LessSafeKey> {
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        latest.take_if(|derived| derived.salt != salt);
        let derived = latest.get_or_insert_with(|| {
            let mut key = [0; 32];
            pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS, salt, self.password.0.as_bytes(), &mut key);
            DerivedKey { salt: salt.to_vec(), key: Secret(key) }
        });
        UnboundKey::new(&AES_256_GCM_SIV, &derived.key.0).ok().map(LessSafeKey::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_password_decrypts_only_unchanged_bytes() {
        let (cipher, nonce) = (PasswordCipher::new("hunter2"), [7; NONCE_LEN]);
        let encrypted = cipher.encrypt(b"salt", nonce, b"plaintext".to_vec()).unwrap();
        assert!(encrypted.len() == 9 + 16 && !encrypted.starts_with(b"plaintext"));
        assert_eq!(cipher.decrypt(b"salt", nonce, encrypted.clone()).unwrap(), b"plaintext");

        let mut changed = encrypted.clone();
        changed[0] ^= 1;
        assert_eq!(cipher.decrypt(b"salt", nonce, changed), None);
        assert_eq!(cipher.decrypt(b"salt", nonce, Vec::new()), None);
        assert_eq!(PasswordCipher::new("hunter3").decrypt(b"salt", nonce, encrypted), None);
        assert!(!format!("{cipher:?}").contains("hunter2"));
    }
}
