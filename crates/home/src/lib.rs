//! The files of a node's home directory: configuration, keys, embedded stores and backups.
//!
//! Nothing here starts a node, and every function blocks. Programs use this crate through
//! `overlane_node::home`, whose `Home` dereferences to [`HomeDir`].

mod access;
mod backup;
mod clock;
#[doc(hidden)]
pub mod codes;
mod config;
pub mod contacts;
mod daily_keys;
mod database;
mod delegated;
mod dir;
mod encryption;
mod error;
mod fatal_calls;
pub mod files;
mod gitignore;
mod held;
pub mod input;
mod key;
mod lock;
mod neighbours;
mod pending;
mod presence;
mod profile;
mod recovery;
mod release;
mod review;
mod sealed;
mod secrets;
mod servers;
mod store;
mod store_name;
pub mod words;

pub use backup::{Backup, BackupError, Kept, Stillness, backup, check_ripe, check_start, restore};
#[doc(hidden)]
pub use backup::{BackupWriter, Piece, backup_stopped, backup_with, snapshot};
pub use config::{
    ALLOWED_MAX, ApiConfig, Config, GroupsConfig, HttpConfig, KEYS, KeyConfig, KeySpec, Kind,
    LinksConfig, LogFilter, LogsConfig, MAIL_LIFE_MIN_MS, Origin, PEERS_MAX, Setting, Settings,
    Sources, config_page, key, peer_url,
};
pub use database::PostgresUrl;
pub use delegated::DelegatedKey;
pub use dir::HomeDir;
pub use error::HomeError;
pub use lock::HomeLock;
pub use neighbours::{NEIGHBOURS_MAX, Neighbour};
pub use profile::Profile;
pub use recovery::{Loss, Recovered, clear_record, read_fence};
pub use review::RestoreReview;
pub use sealed::{
    KEY_FILE_MAX_BYTES, KEY_FILE_MIN_BYTES, KeyLock, LockError, PASSPHRASE_MAX_BYTES,
    PASSPHRASE_MIN_BYTES,
};
pub use store_name::StoreName;

/// Items that only Overlane's own crates use. They are not part of the stable API.
#[doc(hidden)]
pub mod internal {
    pub use crate::backup::is_backup;
    pub use crate::clock::wall_ms;
    pub use crate::config::write_value;
    pub use crate::daily_keys::DailyKeyFile;
    pub use crate::database::{Documents, MARKER_PREFIX, Mismatch, document_name, save_locally};
    pub use crate::encryption::{QueueKeys, is_locked};
    pub use crate::recovery::recover_locked;
    pub use crate::review::served_references_in;
    pub use crate::store::open as open_replay_store;
}
