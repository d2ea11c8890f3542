//! The encryption of a backup's metadata snapshots.

use security::password_cipher::PasswordCipher;
use tiering::backup::Cipher;

/// The cipher of `remote.log.backup.password`.
#[derive(Debug)]
pub struct SnapshotCipher {
    current: PasswordCipher,
    old: Option<PasswordCipher>,
}

impl SnapshotCipher {
    /// Whitespace around the password is ignored. The key is derived on first use.
    pub fn new(password: &str) -> Self {
        SnapshotCipher { current: PasswordCipher::new(password.trim()), old: None }
    }

    /// Also decrypts the snapshots from before a change of the password.
    #[must_use]
    pub fn with_old_password(self, password: Option<&str>) -> Self {
        SnapshotCipher { old: password.map(|password| PasswordCipher::new(password.trim())), ..self }
    }
}

impl Cipher for SnapshotCipher {
    fn encrypt(&self, salt: &[u8], nonce: [u8; 12], plaintext: Vec<u8>) -> Option<Vec<u8>> {
        self.current.encrypt(salt, nonce, plaintext)
    }

    fn decrypt(&self, salt: &[u8], nonce: [u8; 12], ciphertext: Vec<u8>) -> Option<Vec<u8>> {
        let old = self.old.as_ref().map(|old| (old, ciphertext.clone()));
        self.current.decrypt(salt, nonce, ciphertext).or_else(|| old.and_then(|(old, it)| old.decrypt(salt, nonce, it)))
    }
}
