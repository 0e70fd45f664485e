//! The file of a node's daily keys.
//!
//! It is encrypted under the home's key, so it is sealed whenever that key is. Each save replaces the
//! whole file, which leaves no erased key in it. Backups omit it. With PostgreSQL it is a document
//! without a local copy, because a standby's copy would outlive the erasure.

use std::io::ErrorKind;
use std::path::PathBuf;

use overlane_core::identity::AccountKey;
use zeroize::Zeroizing;

use super::database::save_locally;
use super::encryption::QueueKeys;
use super::{HomeDir, HomeError, KeyLock, files, sealed};

const NAME: &str = "daily.keys";

/// Loads and saves the daily keys of a home. Both block.
#[doc(hidden)]
pub struct DailyKeyFile {
    home: HomeDir,
    account: AccountKey,
    lock: KeyLock,
}

impl DailyKeyFile {
    #[doc(hidden)]
    pub fn new(home: &HomeDir, account: &AccountKey, keys: &QueueKeys) -> Self {
        Self {
            home: home.clone(),
            account: account.clone(),
            lock: KeyLock::KeyFile(Zeroizing::new(keys.for_daily_keys().to_vec())),
        }
    }

    /// The same file, through another handle to its home.
    #[doc(hidden)]
    pub fn in_home(self, home: &HomeDir) -> Self {
        let home = home.clone();
        Self { home, ..self }
    }

    #[doc(hidden)]
    pub fn load(&self) -> Result<Option<Zeroizing<Vec<u8>>>, HomeError> {
        let (path, documents) = (self.home.daily_keys_path(), self.home.upstream.0.as_ref());
        let shared = documents.map(|it| it.get(NAME)).transpose()?.flatten();
        // A cancelled migration leaves the keys in the file.
        let file = match shared.map_or_else(|| std::fs::read(&path), Ok) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            file => Zeroizing::new(file.map_err(HomeError::io("read", &path))?),
        };
        let opened = sealed::open_bytes(&file, &self.lock).and_then(|opened| match opened {
            (keys, Some(_)) => Ok(keys),
            (_, None) => Err(sealed::form(&"it is not encrypted")),
        });
        opened.map(Some).map_err(HomeError::key(&path))
    }

    #[doc(hidden)]
    pub fn save(&self, keys: Zeroizing<Vec<u8>>) -> Result<(), HomeError> {
        let path = self.home.daily_keys_path();
        let file = sealed::seal_bytes(keys, &self.account, &self.lock);
        let file = file.map_err(HomeError::key(&path))?;
        self.home.check_held()?;
        match &self.home.upstream.0 {
            Some(documents) => {
                documents.put(NAME, Some(file.as_slice()))?;
                save_locally(&path, None)
            }
            None => files::replace(&path, &file, files::PRIVATE),
        }
    }
}

impl HomeDir {
    #[doc(hidden)]
    pub fn daily_keys_path(&self) -> PathBuf {
        self.dir().join(NAME)
    }

    /// Moves the daily keys from the database, where nothing would erase them, to their file.
    #[cfg(feature = "postgres")]
    #[doc(hidden)]
    pub fn export_daily_keys(&self) -> Result<(), HomeError> {
        if let Some(documents) = &self.upstream.0
            && let Some(file) = documents.get(NAME)?
        {
            save_locally(&self.daily_keys_path(), Some(file.as_slice()))?;
            documents.put(NAME, None)?;
        }
        Ok(())
    }

    /// The saved form of the daily keys in this directory, for
    /// [`DailyKeys::decode`](overlane_peer::DailyKeys::decode).
    #[doc(hidden)]
    pub fn daily_keys(&self, key_lock: &KeyLock) -> Result<Option<Zeroizing<Vec<u8>>>, HomeError> {
        self.daily_key_file(key_lock)?.load()
    }

    /// Replaces what [`daily_keys`](Self::daily_keys) returns. The node must be stopped.
    #[doc(hidden)]
    pub fn keep_daily_keys(
        &self,
        key_lock: &KeyLock,
        keys: Zeroizing<Vec<u8>>,
    ) -> Result<(), HomeError> {
        self.daily_key_file(key_lock)?.save(keys)
    }

    fn daily_key_file(&self, key_lock: &KeyLock) -> Result<DailyKeyFile, HomeError> {
        let (account, keys) = (self.account_key()?.0, self.read_queue_keys(key_lock)?);
        Ok(DailyKeyFile::new(self, &account, &keys))
    }
}
