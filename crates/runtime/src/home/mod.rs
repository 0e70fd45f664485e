//! A node's home directory, which contains its key, configuration, stores, lock and API socket.
//!
//! ```text
//! <home>/              0700
//!   account.key        0600  the account's key pair (protobuf, as libp2p writes it)
//!   delegated.key      0600  instead, a delegatee key and its delegation
//!   daily.keys         0600  the rotating sealing keys, encrypted under that key
//!   api.token          0600  the token of the local API over TCP
//!   dashboard.html     0600  redirects a browser to the dashboard; contains the token
//!   config.toml        0600  the configuration; may contain credentials
//!   groups/                  the logs of groups, in an embedded database
//!   overlane.lock            locked by the running node; contains its process id
//!   program.lock             locked by a program whose embedded node serves no local API
//!   last-paths         0600  the URL, address and transport by which each peer was last reached
//!   last-port          0600  the port that the node chose, and takes again if it is free
//!   last-release       0600  the release that last locked the home
//!   on-demand                lets clients restart a shared daemon; `overlane stop` deletes it
//!   overlane.log       0600  the log of a node that `start` ran; `.1` is its previous part
//!   overlane.sock      0600  the local API, while the daemon runs
//!   membership         0600  the members and invitations of a private overlay
//!   closed-1.marker          shows that only the setting `open` opens this home
//!   founder-1.marker         shows that the home founds a team, or has only that one
//!   membership-shared.json   which of its own changes of membership another node has confirmed
//!   leftovers.json     0600  what the last stop could not hand over; unknown while the node runs
//!   contacts.json      0600  contact names, tags and blocks
//!   last-seen.json     0600  when each member was last seen, and its version
//!   overrides.json     0600  the settings that a service was last given, and those that they displaced
//!   neighbours         0600  neighbour addresses from the last run
//!   servers            0600  the URLs of spare servers, and those of this node's invitations
//!   inbox/                   mail held for offline nodes, in an embedded database
//!   queues/                  the outbox and the receive queue: a log and an embedded database
//!   references/              stored references, in an embedded database
//!   replay/                  the authoritative replay store; never deleted by the node
//!   replay.marker            detects a replay store that was lost or rolled back
//!   *.marker                 the others are empty, and detect a deleted database
//!   shares/                  copies of shared files that the node cannot read in place
//! ```
//!
//! A home with `postgres.url` has none of these stores, and its small files are copies.
//!
//! All functions here block. Call them before the async runtime starts, or from a blocking task.

mod apps;
mod editing;
mod last_port;
mod leftovers;
pub(crate) mod loss;
mod membership;
mod open;
#[cfg(feature = "postgres")]
mod postgres;
mod queue_stats;
mod repair;
mod restoring;
mod server;
mod stores;
pub(crate) mod team;
mod tenancy;

use std::ops::Deref;
use std::path::PathBuf;

pub use editing::EditableHome;
pub(crate) use last_port::bind_last_port;
#[doc(hidden)]
pub use leftovers::{GroupLeftovers, Leftovers};
pub use open::OpenHome;
pub(crate) use open::random_account;
pub use overlane_home::{
    ALLOWED_MAX, ApiConfig, Backup, BackupError, Config, DelegatedKey, GroupsConfig, HomeDir,
    HomeError, HomeLock, HttpConfig, KEY_FILE_MAX_BYTES, KEY_FILE_MIN_BYTES, KEYS, Kept, KeyConfig,
    KeyLock, KeySpec, Kind, LinksConfig, LockError, LogFilter, LogsConfig, Loss, Origin,
    PASSPHRASE_MAX_BYTES, PASSPHRASE_MIN_BYTES, PostgresUrl, Profile, Recovered, RestoreReview,
    Setting, Settings, Sources, Stillness, StoreName, backup, check_ripe, check_start,
    clear_record, config_page, key, peer_url, read_fence,
};
#[doc(hidden)]
pub use overlane_home::{BackupWriter, Piece, backup_stopped, backup_with, snapshot};
#[cfg(feature = "postgres")]
pub use postgres::{ActiveHome, Destination, Migrated, MigratedStore, Mode, PostgresHome};
pub use repair::{Databases, Repair};
pub use restoring::{recover, restore};
pub(crate) use tenancy::{Claim, Tenancy};
#[doc(hidden)]
pub use tenancy::{Hosted, Program};

/// A node's home directory. It adds opening and maintaining a node to the file operations of [`HomeDir`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Home(HomeDir);

impl Deref for Home {
    type Target = HomeDir;

    fn deref(&self) -> &HomeDir {
        &self.0
    }
}

impl Home {
    /// Refers to the home in `dir`, without reading or creating anything.
    pub fn at(dir: impl Into<PathBuf>) -> Self {
        Self(HomeDir::at(dir))
    }

    /// The default home: `$XDG_DATA_HOME/overlane`, or `~/.local/share/overlane`. On Windows, the
    /// second is `%LOCALAPPDATA%\overlane`.
    ///
    /// # Errors
    /// [`HomeError::Nowhere`] when the environment names neither.
    pub fn default_for_user() -> Result<Self, HomeError> {
        HomeDir::default_for_user().map(Self)
    }

    /// This home, with access to its encrypted queues. Any other handle uses the secret that
    /// `config.toml` or the environment names, and fails with `home/key_locked` without one.
    ///
    /// # Errors
    /// Those of [`account`](HomeDir::account).
    pub fn unlocked(&self, key_lock: &KeyLock) -> Result<Self, HomeError> {
        self.0.unlocked(key_lock).map(Self)
    }
}
