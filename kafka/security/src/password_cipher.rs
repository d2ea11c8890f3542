//! Authenticated encryption with a key that is derived from a password: PBKDF2-HMAC-SHA-256 and AES-256-GCM-SIV.
//!
//! GCM-SIV (RFC 8452) stays secure if a nonce is repeated, so the caller's random numbers need not be cryptographic.

use crate::Secret;
use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::pbkdf2;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::num::NonZeroU32;

/// Stored ciphertexts depend on it.
const ITERATIONS: NonZeroU32 = NonZeroU32::MIN.saturating_add(600_000 - 1);

/// A backup has one salt, and at most two passwords at a time.
const RECENT_KEYS_MAX: usize = 4;

thread_local! {
    /// Oldest first.
    static RECENT_KEYS: RefCell<VecDeque<DerivedKey>> = const { RefCell::new(VecDeque::new()) };
}

/// A thread's first use of a salt blocks for a fraction of a second, to derive its key. Shards must not call its methods.
#[derive(Debug)]
pub struct PasswordCipher {
    password: Secret<String>,
}

#[derive(Debug)]
struct DerivedKey {
    password: Secret<String>,
    salt: Vec<u8>,
    key: Secret<[u8; 32]>,
}

impl PasswordCipher {
    /// Derives nothing yet.
    pub fn new(password: &str) -> Self {
        PasswordCipher { password: Secret(password.to_owned()) }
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
        RECENT_KEYS.with_borrow_mut(|recent| {
            let is_wanted = |derived: &DerivedKey| derived.salt == salt && derived.password.0 == self.password.0;
            if !recent.iter().any(is_wanted) {
                let (password, mut key) = (Secret(self.password.0.clone()), [0; 32]);
                pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS, salt, password.0.as_bytes(), &mut key);
                recent.push_back(DerivedKey { password, salt: salt.to_vec(), key: Secret(key) });
                recent.drain(..recent.len().saturating_sub(RECENT_KEYS_MAX));
            }
            let derived = recent.iter().find(|derived| is_wanted(derived))?;
            UnboundKey::new(&AES_256_GCM_SIV, &derived.key.0).ok().map(LessSafeKey::new)
        })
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
