//! Keeps released paths such as `Home::lock` valid. Dereferencing covers only method calls.
//!
//! A new method of [`HomeDir`] needs no entry here.

use std::path::{Path, PathBuf};

use overlane_core::identity::{Account, AccountKey};
use overlane_core::store::StoreError;
use overlane_home::{
    Backup, BackupError, Config, DelegatedKey, HomeDir, HomeError, HomeLock, KeyConfig, KeyLock,
    Neighbour, RestoreReview, Settings, Sources, Stillness, StoreName, files,
};
use overlane_link::network::Host;
use overlane_storage_native::{LogsStore, QueuesStore, RefsStore, StoreAdmin, StoreKind};
use zeroize::Zeroizing;

use super::Home;

/// The methods are hidden, so that the page of [`Home`] shows the documented originals.
macro_rules! forward {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $output:ty;)*) => {
        impl Home {
            $(
                #[doc(hidden)]
                pub fn $name(&self, $($argument: $type),*) -> $output {
                    self.0.$name($($argument),*)
                }
            )*
        }
    };
}

forward! {
    fn account(key_lock: &KeyLock) -> Result<Account, HomeError>;
    fn account_key() -> Result<(AccountKey, &'static str), HomeError>;
    fn add_peer(url: &str) -> Result<bool, HomeError>;
    fn advertise(host: Host) -> Result<bool, HomeError>;
    fn check(sources: &Sources) -> Result<Settings, Vec<HomeError>>;
    fn check_folder() -> Result<(), HomeError>;
    fn check_present(store: StoreName) -> Result<(), StoreError>;
    fn config() -> Result<Config, HomeError>;
    fn config_path() -> PathBuf;
    fn configured_key_lock(config: &KeyConfig) -> Result<KeyLock, HomeError>;
    fn confirm_restore() -> Result<bool, HomeError>;
    fn contacts_path() -> PathBuf;
    fn create_log() -> Result<(), HomeError>;
    fn daily_keys(key_lock: &KeyLock) -> Result<Option<Zeroizing<Vec<u8>>>, HomeError>;
    fn dashboard_path() -> PathBuf;
    fn delegated(key_lock: &KeyLock) -> Result<DelegatedKey, HomeError>;
    fn delegated_path() -> PathBuf;
    fn dir() -> &Path;
    fn drop_peer(url: &str) -> Result<bool, HomeError>;
    fn groups_bytes() -> u64;
    fn groups_path() -> PathBuf;
    fn inbox_path() -> PathBuf;
    fn init(account: &Account, config: &Config, key_lock: &KeyLock) -> Result<(), HomeError>;
    fn init_delegated(key: &DelegatedKey, config: &Config, key_lock: &KeyLock) -> Result<(), HomeError>;
    fn is_delegated() -> Result<bool, HomeError>;
    fn is_in_postgres() -> Result<bool, HomeError>;
    fn is_initialised() -> Result<bool, HomeError>;
    fn keep_daily_keys(key_lock: &KeyLock, keys: Zeroizing<Vec<u8>>) -> Result<(), HomeError>;
    fn keep_delegated(key: &DelegatedKey, key_lock: &KeyLock) -> Result<(), HomeError>;
    fn keep_neighbours(neighbours: &[Neighbour]) -> Result<(), HomeError>;
    fn key_path() -> PathBuf;
    fn last_seen_path() -> PathBuf;
    fn lock() -> Result<HomeLock, HomeError>;
    fn lock_path() -> PathBuf;
    fn log_path() -> PathBuf;
    fn marker_path() -> PathBuf;
    fn membership_path() -> PathBuf;
    fn neighbours() -> Vec<Neighbour>;
    fn neighbours_path() -> PathBuf;
    fn open_groups() -> Result<LogsStore, StoreError>;
    fn open_inbox() -> Result<LogsStore, StoreError>;
    fn open_queues() -> Result<QueuesStore, StoreError>;
    fn open_references() -> Result<RefsStore, StoreError>;
    fn open_store(kind: StoreKind) -> Result<Box<dyn StoreAdmin>, StoreError>;
    fn queues_are_encrypted() -> bool;
    fn queues_need_encryption() -> bool;
    fn queues_path() -> PathBuf;
    fn references_path() -> PathBuf;
    fn require_account() -> Result<(), HomeError>;
    fn restore_review() -> Option<RestoreReview>;
    fn seal_account(account: &Account, key_lock: &KeyLock) -> Result<(), HomeError>;
    fn served_references() -> Option<Vec<u64>>;
    fn fatal_calls() -> Option<Vec<crate::refs::FatalCall>>;
    fn set_config(name: &str, text: &str) -> Result<bool, HomeError>;
    fn settings(sources: &Sources) -> Result<Settings, HomeError>;
    fn shares_path() -> PathBuf;
    fn socket_path() -> PathBuf;
    fn spare_bytes() -> u64;
    fn store_kind() -> Result<Option<StoreKind>, StoreError>;
    fn store_path() -> PathBuf;
    fn sync_delegation(key_lock: &KeyLock) -> Result<(), HomeError>;
    fn token_path() -> PathBuf;
    fn write_dashboard(page: &str) -> Result<(), HomeError>;
    fn write_token(token: &str) -> Result<(), HomeError>;
}

impl Home {
    /// Writes a key pair to a new file that only its owner can read.
    ///
    /// # Errors
    /// [`HomeError::KeyThere`] if the file exists, or [`HomeError::Io`].
    pub fn export_account(
        path: &Path,
        account: &Account,
        key_lock: &KeyLock,
    ) -> Result<(), HomeError> {
        HomeDir::export_account(path, account, key_lock)
    }

    /// Reads a key pair from an exported file.
    ///
    /// # Errors
    /// Those of [`account`](HomeDir::account).
    pub fn exported_account(path: &Path, key_lock: &KeyLock) -> Result<Account, HomeError> {
        HomeDir::exported_account(path, key_lock)
    }

    /// Durably creates a directory that only its owner can read.
    #[doc(hidden)]
    pub fn create_directory(dir: &Path) -> Result<(), HomeError> {
        files::private_dir(dir)
    }
}

/// Backs up the home to the new directory `to`. `still` pauses the stores of a running node.
///
/// # Errors
/// [`BackupError`]. An incomplete backup is removed; one that a crash leaves cannot be restored.
pub fn backup(home: &Home, to: &Path, still: &Stillness) -> Result<Backup, BackupError> {
    overlane_home::backup(home, to, still)
}

/// The size that a backup of the home would have now.
#[doc(hidden)]
pub fn backup_bytes(home: &Home) -> u64 {
    overlane_home::backup_bytes(home)
}

/// Checks that a node may start in this directory.
///
/// # Errors
/// [`BackupError::IsCopy`] for a backup; [`BackupError::NotRipe`] for a home that version 0.1.0
/// has just restored.
pub fn check_start(home: &Home) -> Result<(), BackupError> {
    overlane_home::check_start(home)
}

/// Like [`check_start`], and ends a waiting period that is over.
///
/// # Errors
/// Those of [`check_start`], or an I/O error.
pub fn check_ripe(home: &Home) -> Result<(), BackupError> {
    overlane_home::check_ripe(home)
}
