//! Sealed key files, under a [`KeyLock`] that can also be read from a file.

use overlane_core::identity::{Account, AccountKey};
use overlane_keyfile as keyfile;
use zeroize::Zeroizing;

pub use keyfile::{
    KEY_FILE_MAX_BYTES, KEY_FILE_MIN_BYTES, LockError, PASSPHRASE_MAX_BYTES, PASSPHRASE_MIN_BYTES,
};
pub(super) use keyfile::{form, other_key, public, public_of};

type Secret = Zeroizing<Vec<u8>>;

/// The secret that encrypts a key at rest.
#[derive(Clone, Default)]
pub enum KeyLock {
    /// No encryption. Only the file's permissions protect the key.
    #[default]
    Open,
    /// A passphrase.
    Passphrase(Zeroizing<Vec<u8>>),
    /// The contents of a key file.
    KeyFile(Zeroizing<Vec<u8>>),
}

impl std::fmt::Debug for KeyLock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl KeyLock {
    /// The kind of secret, for display.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Open => "nothing",
            Self::Passphrase(_) => "a passphrase",
            Self::KeyFile(_) => "a key file",
        }
    }

    /// Uses `text` as a passphrase.
    ///
    /// # Errors
    /// [`LockError::PassphraseLength`]
    pub fn passphrase(text: Zeroizing<Vec<u8>>) -> Result<Self, LockError> {
        keyfile::KeyLock::passphrase(text.clone()).map(|_| Self::Passphrase(text))
    }

    /// Uses `bytes` as the contents of a key file.
    ///
    /// # Errors
    /// [`LockError::KeyFileLength`]
    pub fn key_file(bytes: Zeroizing<Vec<u8>>) -> Result<Self, LockError> {
        keyfile::KeyLock::key_file(bytes.clone()).map(|_| Self::KeyFile(bytes))
    }

    fn secret(&self) -> keyfile::KeyLock {
        match self.clone() {
            Self::Open => keyfile::KeyLock::Open,
            Self::Passphrase(text) => keyfile::KeyLock::Passphrase(text),
            Self::KeyFile(bytes) => keyfile::KeyLock::KeyFile(bytes),
        }
    }
}

pub(super) fn seal(account: &Account, lock: &KeyLock) -> Result<Secret, LockError> {
    keyfile::seal(account, &lock.secret())
}

pub(super) fn seal_bytes(
    open: Secret,
    public: &AccountKey,
    lock: &KeyLock,
) -> Result<Secret, LockError> {
    keyfile::seal_bytes(open, public, &lock.secret())
}

pub(super) fn open(file: &Secret, lock: &KeyLock) -> Result<Account, LockError> {
    keyfile::open(file, &lock.secret())
}

pub(super) fn open_bytes(file: &Secret, lock: &KeyLock) -> Result<keyfile::Opened, LockError> {
    keyfile::open_bytes(file, &lock.secret())
}
