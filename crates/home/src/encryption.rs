//! Encrypts the queue store of a home whose key is sealed.
//!
//! The cipher's key is derived from the secret in the home's key file. It therefore survives a new
//! passphrase, a new delegation and a restore, and a store stays encrypted when its key is unsealed.
//!
//! Invariant: once the store's folder has a marker, no file in it holds a confidential row in
//! plaintext. Each value says whether it is encrypted, so the store is readable at every step before.

pub(crate) mod cipher;
#[cfg(test)]
mod tests;

use std::fmt;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use overlane_core::identity::Account;
use overlane_core::store::StoreError;
use overlane_delivery::{Changes, QueueStore, privacy};
use overlane_storage_native::vfs::{RealVfs, Vfs};
use overlane_storage_native::{QueuesStore, repair};
use zeroize::Zeroizing;

use super::{HomeDir, HomeError, KeyLock, Sources, StoreName, files, sealed};
use cipher::Cipher;
pub use cipher::is_locked;

/// In the store's folder, so that a backup copies it and a deleted store takes it along.
const MARKER: &str = "encrypted";
const MARKER_TEXT: &[u8] = b"overlane encrypted queues 1\n";

/// Where the encrypted copy is built. The store's folder may be a volume of its own.
const SCRATCH: &str = "encrypting.tmp";

/// Rows that are copied in one commit.
const BATCH_BYTES: usize = 8 << 20;

/// The secrets of an encrypted queue store.
#[derive(Clone)]
#[doc(hidden)]
pub struct QueueKeys {
    cipher: Zeroizing<[u8; 32]>,
    salt: Zeroizing<[u8; 32]>,
}

impl QueueKeys {
    pub(super) fn derive(secret: &[u8]) -> Self {
        Self {
            cipher: blake3::derive_key("overlane queue cipher 1", secret).into(),
            salt: blake3::derive_key("overlane queue salt 1", secret).into(),
        }
    }

    /// The secret that encrypts the file of daily keys.
    pub(super) fn for_daily_keys(&self) -> Zeroizing<[u8; 32]> {
        blake3::derive_key("overlane daily keys 1", &*self.cipher).into()
    }

    #[doc(hidden)]
    pub fn of_account(home: &HomeDir, account: &Account) -> Result<Self, HomeError> {
        let secret = account.to_protobuf().map_err(|error| sealed::form(&error));
        Ok(Self::derive(
            &secret.map_err(HomeError::key(&home.key_path()))?,
        ))
    }
}

/// The keys that a [`HomeDir`] has read. Homes are equal if their directories are.
#[derive(Clone, Default)]
pub(super) struct Unlocked(Option<QueueKeys>);

impl PartialEq for Unlocked {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Unlocked {}

impl fmt::Debug for Unlocked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.is_some().fmt(f)
    }
}

impl HomeDir {
    /// This home, with access to its encrypted queues. Any other handle uses the secret that
    /// `config.toml` or the environment names, and fails with `home/key_locked` without one.
    ///
    /// # Errors
    /// Those of [`account`](Self::account).
    pub fn unlocked(&self, key_lock: &KeyLock) -> Result<Self, HomeError> {
        Ok(self.with_queue_keys(self.read_queue_keys(key_lock)?))
    }

    /// Whether the queue store is encrypted at rest.
    pub fn queues_are_encrypted(&self) -> bool {
        // If in doubt, no plaintext is written.
        files::exists(&self.queues_path().join(MARKER)).unwrap_or(true)
    }

    /// Whether the key is sealed, but the queue store has not been encrypted yet.
    pub fn queues_need_encryption(&self) -> bool {
        self.is_sealed() && self.queues_path().exists() && !self.queues_are_encrypted()
    }

    #[doc(hidden)]
    pub fn with_queue_keys(&self, keys: QueueKeys) -> Self {
        Self {
            unlocked: Unlocked(Some(keys)),
            ..self.clone()
        }
    }

    /// Opens the queue store in `path`, which is this home's or a copy of it.
    #[doc(hidden)]
    pub fn open_queues_at(&self, path: &Path) -> Result<QueuesStore, StoreError> {
        let cipher = Cipher::of(self, self.queues_are_encrypted());
        Ok(QueuesStore::open_on(self.vfs(StoreName::Queues), path)?.with_cipher(cipher))
    }

    /// Opens the queue store for a node, and encrypts it first if the key is sealed.
    #[doc(hidden)]
    pub fn start_queues(&self) -> Result<QueuesStore, StoreError> {
        let Some(keys) = &self.unlocked.0 else {
            return self.open_queues();
        };
        let (path, sealed) = (self.queues_path(), self.is_sealed());
        if sealed
            && !self.queues_are_encrypted()
            && let Err(error) = self.convert_queues(keys)
        {
            // The node must run, because only its consumers can make room on a full disk.
            tracing::warn!(%error, "cannot encrypt the queue store; the next start tries again");
        }
        let encrypted = self.queues_are_encrypted();
        let cipher = Cipher::new(keys, sealed || encrypted);
        let mut store =
            QueuesStore::open_on(self.vfs(StoreName::Queues), &path)?.with_cipher(cipher);
        // This read detects a wrong key. Only a repair can have lost the row.
        let (key, salt) = privacy::salt_row(&keys.salt);
        if encrypted && store.first(&key, &key)?.is_none() {
            store.commit(&[(key, Some(salt))].into())?;
        }
        Ok(store)
    }

    fn is_sealed(&self) -> bool {
        self.account_key()
            .is_ok_and(|(_, under)| under != KeyLock::Open.name())
    }

    pub(super) fn read_queue_keys(&self, key_lock: &KeyLock) -> Result<QueueKeys, HomeError> {
        match self.is_delegated()? {
            true => Ok(self.delegated(key_lock)?.queue_keys()),
            false => QueueKeys::of_account(self, &self.account(key_lock)?),
        }
    }

    #[doc(hidden)]
    pub fn queue_keys(&self) -> Result<QueueKeys, HomeError> {
        if let Some(keys) = &self.unlocked.0 {
            return Ok(keys.clone());
        }
        let key_lock = match self.is_sealed() {
            true => self.configured_key_lock(&self.settings(&Sources::of_process())?.config.key)?,
            false => KeyLock::Open,
        };
        self.read_queue_keys(&key_lock)
    }

    #[doc(hidden)]
    pub fn convert_queues(&self, keys: &QueueKeys) -> Result<(), HomeError> {
        let path = self.queues_path();
        let vfs: Arc<dyn Vfs> = Arc::new(RealVfs);
        let converted = convert(&vfs, &path, keys);
        // It holds no plaintext, and the next attempt empties it.
        let _ = std::fs::remove_dir_all(path.join(SCRATCH));
        converted?;
        files::replace(&path.join(MARKER), MARKER_TEXT, files::PRIVATE)
    }
}

/// Replaces the closed store in `path` with an encrypted copy. Rewriting its rows in place would
/// leave their plaintext in free pages. After a crash, the store is either the old or the new one.
fn convert(vfs: &Arc<dyn Vfs>, path: &Path, keys: &QueueKeys) -> Result<(), StoreError> {
    let scratch = path.join(SCRATCH);
    let open = |path: &Path| {
        let store = QueuesStore::open_on(Arc::clone(vfs), path);
        store.map(|it| it.with_cipher(Cipher::new(keys, true)))
    };
    empty(vfs.as_ref(), &scratch).map_err(|error| StoreError::Io {
        action: "empty",
        path: scratch.display().to_string(),
        cause: error.to_string(),
    })?;
    copy(open(path)?, open(&scratch)?, &scratch, &keys.salt)?;
    repair::install(vfs.as_ref(), &scratch, path)?;
    // This removes the old store's log, if it lacked the room to end it.
    open(path).map(drop)
}

fn empty(vfs: &dyn Vfs, folder: &Path) -> std::io::Result<()> {
    let entries = match vfs.list(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        vfs.remove(&folder.join(entry.name))?;
    }
    vfs.flush_folder(folder)
}

fn copy(
    mut from: QueuesStore,
    mut to: QueuesStore,
    path: &Path,
    salt: &[u8; 32],
) -> Result<(), StoreError> {
    let mut commit = |batch: &Changes, bytes: usize| match to.room() {
        Some(room) if room < bytes as u64 => Err(StoreError::Full {
            path: path.display().to_string(),
        }),
        _ => to.commit(batch),
    };
    let (mut batch, mut bytes, mut next) = (Changes::new(), 0, Vec::new());
    let mut is_large = false;
    while let Some(row) = from.first(&next, &[u8::MAX])? {
        next = [&row.0[..], &[0]].concat();
        let (key, value) = privacy::hash_keys(salt, row)?;
        bytes += key.len() + value.len();
        batch.insert(key, Some(value));
        if bytes >= BATCH_BYTES {
            if !std::mem::replace(&mut is_large, true) {
                tracing::warn!("encrypting the queue store; this takes some seconds per gigabyte");
            }
            commit(&std::mem::take(&mut batch), std::mem::take(&mut bytes))?;
        }
    }
    let (key, value) = privacy::salt_row(salt);
    batch.insert(key, Some(value));
    commit(&batch, bytes)
}
