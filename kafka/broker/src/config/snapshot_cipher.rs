//! The encryption of a backup's metadata snapshots.

use security::password_cipher::PasswordCipher;
use tiering::backup::Cipher;

/// The cipher of `remote.log.backup.password`.
#[derive(Debug)]
pub struct SnapshotCipher(PasswordCipher);

impl SnapshotCipher {
    /// Whitespace around the password is ignored. The key is derived on first use.
    pub fn new(password: &str) -> Self {
        SnapshotCipher(PasswordCipher::new(password.trim()))
    }
}

impl Cipher for SnapshotCipher {
    fn encrypt(&self, salt: &[u8], nonce: [u8; 12], plaintext: Vec<u8>) -> Option<Vec<u8>> {
        self.0.encrypt(salt, nonce, plaintext)
    }

    fn decrypt(&self, salt: &[u8], nonce: [u8; 12], ciphertext: Vec<u8>) -> Option<Vec<u8>> {
        self.0.decrypt(salt, nonce, ciphertext)
    }
}
