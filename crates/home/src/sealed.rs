//! Sealed key files, under a [`KeyLock`] that can also be read from a file.

use std::borrow::Cow;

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

    /// Uses the first line of a file as a passphrase.
    pub(super) fn from_passphrase_file(bytes: Secret) -> Result<Self, LockError> {
        let raw = Self::passphrase(first_line(&bytes));
        match from_utf16(&bytes) {
            // The whole file is kept, because a stored key may need either spelling.
            Some(text) => raw
                .or(Self::passphrase(text))
                .map(|_| Self::Passphrase(bytes)),
            None => raw,
        }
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
            Self::Passphrase(text) => {
                keyfile::KeyLock::Passphrase(from_utf16(&text).unwrap_or(text))
            }
            Self::KeyFile(bytes) => keyfile::KeyLock::KeyFile(bytes),
        }
    }

    /// The secret for sealing, which refuses a passphrase that is long enough only in UTF-16.
    fn new_secret(&self) -> Result<keyfile::KeyLock, LockError> {
        match self.secret() {
            keyfile::KeyLock::Passphrase(text) => keyfile::KeyLock::passphrase(text),
            other => Ok(other),
        }
    }

    /// Tries the secret, and then the undecoded line of a file in UTF-16, under which releases before 0.12.0 sealed keys.
    fn open<T>(
        &self,
        open: impl Fn(&keyfile::KeyLock) -> Result<T, LockError>,
    ) -> Result<T, LockError> {
        match (open(&self.secret()), self) {
            (Err(LockError::Wrong(_)), Self::Passphrase(bytes)) if from_utf16(bytes).is_some() => {
                open(&keyfile::KeyLock::Passphrase(first_line(bytes)))
            }
            (opened, _) => opened,
        }
    }
}

fn first_line(bytes: &[u8]) -> Secret {
    let line = bytes.split(|byte| *byte == b'\n').next().unwrap_or(bytes);
    Zeroizing::new(line.strip_suffix(b"\r").unwrap_or(line).to_vec())
}

/// The first line in UTF-8, if `bytes` had to be converted.
fn from_utf16(bytes: &[u8]) -> Option<Secret> {
    match overlane_os::text::decode(bytes) {
        Ok(Cow::Owned(text)) => Some(first_line(Zeroizing::new(text).as_bytes())),
        _ => None,
    }
}

pub(super) fn seal(account: &Account, lock: &KeyLock) -> Result<Secret, LockError> {
    keyfile::seal(account, &lock.new_secret()?)
}

pub(super) fn seal_bytes(
    open: Secret,
    public: &AccountKey,
    lock: &KeyLock,
) -> Result<Secret, LockError> {
    keyfile::seal_bytes(open, public, &lock.new_secret()?)
}

pub(super) fn open(file: &Secret, lock: &KeyLock) -> Result<Account, LockError> {
    lock.open(|secret| keyfile::open(file, secret))
}

pub(super) fn open_bytes(file: &Secret, lock: &KeyLock) -> Result<keyfile::Opened, LockError> {
    lock.open(|secret| keyfile::open_bytes(file, secret))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "correct horse \u{4e0a} battery";

    fn utf16_file() -> Secret {
        let text = format!("\u{feff}{TEXT}\r\n");
        Zeroizing::new(text.encode_utf16().flat_map(u16::to_le_bytes).collect())
    }

    #[test]
    fn a_passphrase_in_utf16_seals_under_its_text() {
        let account = Account::ed25519([1; 32].into()).unwrap();
        let saved = KeyLock::from_passphrase_file(utf16_file()).unwrap();
        let typed = KeyLock::passphrase(Zeroizing::new(TEXT.into())).unwrap();
        assert_eq!(
            open(&seal(&account, &saved).unwrap(), &typed)
                .unwrap()
                .key(),
            account.key()
        );
    }

    #[test]
    fn a_key_sealed_under_undecoded_utf16_opens_with_the_same_file() {
        let account = Account::ed25519([1; 32].into()).unwrap();
        let undecoded = keyfile::KeyLock::Passphrase(first_line(&utf16_file()));
        let file = keyfile::seal(&account, &undecoded).unwrap();
        let saved = KeyLock::from_passphrase_file(utf16_file()).unwrap();
        assert_eq!(open(&file, &saved).unwrap().key(), account.key());
    }
}
