//! Reads the passphrase or key file that decrypts a sealed account key.

use std::io::Read;
use std::path::Path;

use zeroize::Zeroizing;

use super::{HomeDir, HomeError, KEY_FILE_MAX_BYTES, KeyConfig, KeyLock, PASSPHRASE_MAX_BYTES};

/// The group may read a secret, because service managers hand credentials out that way.
pub(super) const FORBIDDEN_MODE_BITS: u32 = 0o037;

impl HomeDir {
    /// Reads the secret that `config` names for this home's key. Without one, returns [`KeyLock::Open`].
    ///
    /// # Errors
    /// Those of [`account_key`](Self::account_key) and [`KeyLock::read_passphrase`].
    pub fn configured_key_lock(&self, config: &KeyConfig) -> Result<KeyLock, HomeError> {
        match (self.account_key()?.1, &config.passphrase_file, &config.file) {
            ("a passphrase", Some(path), _) => KeyLock::read_passphrase(path),
            ("a key file", _, Some(path)) => KeyLock::read_key_file(path),
            _ => Ok(KeyLock::Open),
        }
    }
}

impl KeyLock {
    /// Reads a passphrase from the first line of a file.
    ///
    /// # Errors
    /// [`HomeError::SecretUnreadable`], [`HomeError::SecretMode`] or [`HomeError::KeyWeakLock`].
    pub fn read_passphrase(path: &Path) -> Result<Self, HomeError> {
        // Room for a line in UTF-16, with a byte-order mark and a line ending.
        let bytes = read(path, 2 * PASSPHRASE_MAX_BYTES + 6)?;
        Self::from_passphrase_file(bytes).map_err(HomeError::key(path))
    }

    /// Reads a key file.
    ///
    /// # Errors
    /// Those of [`read_passphrase`](Self::read_passphrase).
    pub fn read_key_file(path: &Path) -> Result<Self, HomeError> {
        Self::key_file(read(path, KEY_FILE_MAX_BYTES + 1)?).map_err(HomeError::key(path))
    }
}

fn read(path: &Path, max_bytes: usize) -> Result<Zeroizing<Vec<u8>>, HomeError> {
    let unreadable = |cause: std::io::Error| HomeError::SecretUnreadable {
        path: path.to_owned(),
        cause: cause.to_string(),
    };
    let file = overlane_os::open_input(path).map_err(unreadable)?;
    let mode = overlane_os::access(&file).map_err(unreadable)?.mode;
    if mode & FORBIDDEN_MODE_BITS != 0 {
        let path = path.to_owned();
        return Err(HomeError::SecretMode { path, mode });
    }
    let mut bytes = Zeroizing::new(Vec::with_capacity(max_bytes));
    file.take(max_bytes as u64)
        .read_to_end(&mut bytes)
        .map_err(unreadable)?;
    Ok(bytes)
}
