//! The paths in a home, and the operations on its key and configuration files.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use overlane_core::identity::{Account, AccountKey};
use overlane_core::store::StoreError;
use overlane_peer::membership::{Membership, MembershipError};
use overlane_storage_native::vfs::ReserveVfs;
use overlane_storage_native::{LogsStore, QueuesStore, RefsStore, StoreAdmin, StoreKind};

use crate::pending::Pending;
use crate::{
    Config, DelegatedKey, HomeError, HomeLock, KeyLock, Neighbour, Settings, Sources, StoreName,
    config, database, delegated, encryption, files, key, neighbours, sealed, store,
};

pub(crate) const SOCKET_FILE: &str = "overlane.sock";

/// The longest path in a socket address on macOS and the BSDs. Linux reaches longer ones through their directory.
const SOCKET_PATH_MAX_BYTES: usize = 103;

/// The files of a node's home: its configuration, keys and embedded stores.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HomeDir {
    pub(crate) dir: PathBuf,
    pub(crate) upstream: database::Upstream,
    pub(crate) unlocked: encryption::Unlocked,
    pub(crate) held: crate::held::Held,
}

impl HomeDir {
    /// Refers to the home in `dir`, without reading or creating anything.
    pub fn at(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            upstream: Default::default(),
            unlocked: Default::default(),
            held: Default::default(),
        }
    }

    /// The default home: `$XDG_DATA_HOME/overlane`, or `~/.local/share/overlane`. On Windows, the
    /// second is `%LOCALAPPDATA%\overlane`.
    ///
    /// # Errors
    /// [`HomeError::Nowhere`] when the environment names neither.
    pub fn default_for_user() -> Result<Self, HomeError> {
        let named = |name| std::env::var_os(name).filter(|value| !value.is_empty());
        let data = named("XDG_DATA_HOME").map(PathBuf::from);
        // The XDG base directory specification requires ignoring a relative path.
        let data = data.filter(|path| path.is_absolute());
        let data = data.or_else(|| match cfg!(windows) {
            true => named("LOCALAPPDATA").map(PathBuf::from),
            false => Some(PathBuf::from(named("HOME")?).join(".local/share")),
        });
        data.map(|data| Self::at(data.join("overlane")))
            .ok_or(HomeError::Nowhere)
    }

    /// The directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The path of the account key.
    pub fn key_path(&self) -> PathBuf {
        self.dir.join("account.key")
    }

    /// The path of the delegated key, used if the account key is kept elsewhere.
    pub fn delegated_path(&self) -> PathBuf {
        self.dir.join("delegated.key")
    }

    /// The path of the configuration file.
    pub fn config_path(&self) -> PathBuf {
        self.dir.join("config.toml")
    }

    /// The path of the replay store.
    pub fn store_path(&self) -> PathBuf {
        self.dir.join("replay")
    }

    /// The path of the reference store.
    pub fn references_path(&self) -> PathBuf {
        self.dir.join("references")
    }

    /// The path of the group store.
    pub fn groups_path(&self) -> PathBuf {
        self.dir.join("groups")
    }

    /// The path of the mail store.
    pub fn inbox_path(&self) -> PathBuf {
        self.dir.join("inbox")
    }

    /// The path of the store of the outbox and the receive queue.
    pub fn queues_path(&self) -> PathBuf {
        self.dir.join("queues")
    }

    /// The path of the copies that the daemon shares.
    pub fn shares_path(&self) -> PathBuf {
        self.dir.join("shares")
    }

    /// The path of the local API's socket.
    pub fn socket_path(&self) -> PathBuf {
        let path = self.dir.join(SOCKET_FILE);
        let is_limited = cfg!(all(unix, not(target_os = "linux")));
        if is_limited && path.as_os_str().len() > SOCKET_PATH_MAX_BYTES {
            // A symbolic link or a relative path is the way to use a deep home there.
            return self.shown_dir().join(SOCKET_FILE);
        }
        path
    }

    /// The path of the log of a node that runs in the background.
    pub fn log_path(&self) -> PathBuf {
        self.dir.join("overlane.log")
    }

    /// Creates that log if it is missing, readable only by its owner.
    #[doc(hidden)]
    pub fn create_log(&self) -> Result<(), HomeError> {
        self.check_held()?;
        let path = self.log_path();
        files::create_empty(&path).map_err(HomeError::io("create", &path))
    }

    /// The path of the API token file.
    pub fn token_path(&self) -> PathBuf {
        self.dir.join("api.token")
    }

    /// The path of the page that redirects a browser to the dashboard.
    pub fn dashboard_path(&self) -> PathBuf {
        self.dir.join("dashboard.html")
    }

    /// Writes that page, readable only by its owner because it contains the API token.
    ///
    /// # Errors
    /// [`HomeError`]
    pub fn write_dashboard(&self, page: &str) -> Result<(), HomeError> {
        files::replace(&self.dashboard_path(), page.as_bytes(), 0o600)
    }

    /// Writes the API token, readable only by its owner.
    #[doc(hidden)]
    pub fn write_token(&self, token: &str) -> Result<(), HomeError> {
        self.check_held()?;
        let line = zeroize::Zeroizing::new(format!("{token}\n"));
        files::replace(&self.token_path(), line.as_bytes(), 0o600)
    }

    /// The path of the saved neighbour addresses.
    pub fn neighbours_path(&self) -> PathBuf {
        self.dir.join("neighbours")
    }

    /// Loads the neighbours saved by the last run. Returns an empty list if they cannot be read.
    pub fn neighbours(&self) -> Vec<Neighbour> {
        neighbours::read(&self.neighbours_path())
    }

    /// Saves neighbour addresses for the next run.
    ///
    /// # Errors
    /// [`HomeError`]
    pub fn keep_neighbours(&self, neighbours: &[Neighbour]) -> Result<(), HomeError> {
        self.save_file(
            &self.neighbours_path(),
            Some(&neighbours::encode(neighbours)),
        )
    }

    /// The path of the file of exposed ports. It describes this machine, so a database has no copy of it.
    pub fn exposures_path(&self) -> PathBuf {
        self.dir().join("exposures.json")
    }

    /// The path of the contacts file.
    pub fn contacts_path(&self) -> PathBuf {
        self.dir().join("contacts.json")
    }

    /// Where the membership of a private overlay is saved.
    pub fn membership_path(&self) -> PathBuf {
        self.dir.join("membership")
    }

    /// Where the node saves when each member of its overlay was last seen.
    pub fn last_seen_path(&self) -> PathBuf {
        self.dir().join("last-seen.json")
    }

    #[doc(hidden)]
    pub fn read_membership(&self) -> Result<Option<Membership>, MembershipError> {
        Self::read_membership_at(&self.membership_path())
    }

    /// As [`read_membership`](Self::read_membership), for another file of that format.
    #[doc(hidden)]
    pub fn read_membership_at(path: &Path) -> Result<Option<Membership>, MembershipError> {
        let cause = match std::fs::read(path).map(|bytes| Membership::from_bytes(&bytes)) {
            Ok(Err(MembershipError::Unreadable(cause))) => cause,
            Ok(read) => return read.map(Some),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => error.to_string(),
        };
        let cause = format!("{}: {cause}", path.display());
        Err(MembershipError::Unreadable(cause))
    }

    /// The most that a copy may take in the home: half of the free space, so the stores keep room.
    #[doc(hidden)]
    pub fn spare_bytes(&self) -> u64 {
        overlane_os::free_bytes(self.dir()).map_or(0, |free| free / 2)
    }

    /// The path of the lock file.
    pub fn lock_path(&self) -> PathBuf {
        self.dir.join("overlane.lock")
    }

    /// Creates the directory, the configuration and the key file. The key is written last, so an
    /// interrupted call can be repeated. An existing key is never overwritten. The home founds no team.
    ///
    /// # Errors
    /// [`HomeError::AlreadyInitialised`], [`HomeError::RestoreUnfinished`], [`HomeError::InUse`] or an I/O error.
    pub fn init(
        &self,
        account: &Account,
        config: &Config,
        key_lock: &KeyLock,
    ) -> Result<(), HomeError> {
        self.make(config, false, || {
            key::write(&self.key_path(), account, key_lock)
        })
    }

    /// Like [`init`](Self::init), for an account that has just been generated. The home [founds](Self::is_founder) a
    /// team when its node first starts.
    ///
    /// # Errors
    /// Those of [`init`](Self::init).
    pub fn init_founder(
        &self,
        account: &Account,
        config: &Config,
        key_lock: &KeyLock,
    ) -> Result<(), HomeError> {
        self.make(config, true, || {
            key::write(&self.key_path(), account, key_lock)
        })
    }

    /// Like [`init`](Self::init), for an account that may have run elsewhere. It marks the home as having old state.
    /// With `awaits_fence`, the node does not start until a recovery has set the fence.
    #[doc(hidden)]
    pub fn init_imported(
        &self,
        account: &Account,
        key_lock: &KeyLock,
        awaits_fence: bool,
    ) -> Result<(), HomeError> {
        self.make(&Config::default(), false, || {
            self.mark_import()?;
            if awaits_fence {
                Pending::Fence.begin(self)?;
            }
            key::write(&self.key_path(), account, key_lock)
        })
    }

    /// Like [`init`](Self::init), for a home whose account key is kept elsewhere.
    ///
    /// # Errors
    /// Those of [`init`](Self::init).
    pub fn init_delegated(
        &self,
        key: &DelegatedKey,
        config: &Config,
        key_lock: &KeyLock,
    ) -> Result<(), HomeError> {
        self.make(config, false, || {
            delegated::write(&self.delegated_path(), key, key_lock)
        })
    }

    fn make(
        &self,
        config: &Config,
        is_founder: bool,
        write_key: impl FnOnce() -> Result<(), HomeError>,
    ) -> Result<(), HomeError> {
        let _lock = self.create_and_lock()?;
        // A new account would take over the stores of the backup's account.
        self.check_restored()?;
        if self.is_initialised()? {
            return Err(HomeError::AlreadyInitialised {
                path: self.dir.clone(),
            });
        }
        self.mark_new(is_founder)?;
        if !files::exists(&self.config_path())? {
            files::replace(
                &self.config_path(),
                config.to_toml().as_bytes(),
                files::PRIVATE,
            )?;
        }
        write_key()
    }

    /// Whether the home has an account.
    ///
    /// # Errors
    /// [`HomeError::Io`] if the directory cannot be read.
    pub fn is_initialised(&self) -> Result<bool, HomeError> {
        Ok(files::exists(&self.key_path())? || self.is_delegated()?)
    }

    /// Whether the home has a delegated key instead of the account key.
    ///
    /// # Errors
    /// [`HomeError::Io`] if the directory cannot be read.
    pub fn is_delegated(&self) -> Result<bool, HomeError> {
        Ok(!files::exists(&self.key_path())? && files::exists(&self.delegated_path())?)
    }

    /// Reads the delegated key, decrypting it with `key_lock` if it is sealed.
    ///
    /// # Errors
    /// Those of [`account`](Self::account), and [`HomeError::OwnAccount`] if the home has the
    /// account key.
    pub fn delegated(&self, key_lock: &KeyLock) -> Result<DelegatedKey, HomeError> {
        self.require_account()?;
        if !self.is_delegated()? {
            let path = self.dir.clone();
            return Err(HomeError::OwnAccount { path });
        }
        delegated::read(&self.delegated_path(), key_lock)
    }

    /// Rewrites the delegated key, protected by `key_lock`.
    ///
    /// # Errors
    /// Those of [`account`](Self::account), or an I/O error.
    pub fn keep_delegated(&self, key: &DelegatedKey, key_lock: &KeyLock) -> Result<(), HomeError> {
        self.require_account()?;
        delegated::write(&self.delegated_path(), key, key_lock)
    }

    /// Reads the account's key pair, decrypting it with `key_lock` if it is sealed.
    ///
    /// # Errors
    /// - [`HomeError::NotInitialised`] or [`HomeError::Delegated`] if the home has no account key.
    /// - [`HomeError::KeyMode`] or [`HomeError::KeyOwner`] if other users have access to it.
    /// - [`HomeError::KeyLocked`] or [`HomeError::KeyWrongLock`] if it cannot be decrypted.
    pub fn account(&self, key_lock: &KeyLock) -> Result<Account, HomeError> {
        self.require_account()?;
        if self.is_delegated()? {
            let path = self.dir.clone();
            return Err(HomeError::Delegated { path });
        }
        key::read(&self.key_path(), key_lock)
    }

    /// Reads the account's public key and the kind of secret that protects it, without decrypting.
    ///
    /// # Errors
    /// Those of [`account`](Self::account), except for decryption errors.
    pub fn account_key(&self) -> Result<(AccountKey, &'static str), HomeError> {
        self.require_account()?;
        match self.is_delegated()? {
            true => delegated::public(&self.delegated_path()),
            false => key::public(&self.key_path()),
        }
    }

    /// Rewrites the account key, protected by `key_lock`.
    ///
    /// # Errors
    /// Those of [`account`](Self::account), or an I/O error.
    pub fn seal_account(&self, account: &Account, key_lock: &KeyLock) -> Result<(), HomeError> {
        self.require_account()?;
        key::write(&self.key_path(), account, key_lock)
    }

    /// Writes a key pair to a new file that only its owner can read.
    ///
    /// # Errors
    /// [`HomeError::KeyThere`] if the file exists, or [`HomeError::Io`].
    pub fn export_account(
        path: &Path,
        account: &Account,
        key_lock: &KeyLock,
    ) -> Result<(), HomeError> {
        if files::exists(path)? {
            let path = path.to_owned();
            return Err(HomeError::KeyThere { path });
        }
        let bytes = sealed::seal(account, key_lock).map_err(HomeError::key(path))?;
        files::create(path, &bytes)
    }

    /// Reads a key pair from an exported file.
    ///
    /// # Errors
    /// Those of [`account`](Self::account).
    pub fn exported_account(path: &Path, key_lock: &KeyLock) -> Result<Account, HomeError> {
        key::read_exported(path, key_lock)
    }

    /// Reads the configuration file without overrides. A missing file gives the defaults.
    ///
    /// # Errors
    /// [`HomeError::Config`] with the file and line, or [`HomeError::ConfigMode`] if other users
    /// can read a credential in it.
    pub fn config(&self) -> Result<Config, HomeError> {
        self.settings(&Sources::default()).map(|it| it.config)
    }

    /// Whether the configuration file has the setting with which releases before 0.13.0 published their guests' names.
    #[doc(hidden)]
    pub fn has_published_guests(&self) -> bool {
        crate::config::has_published_guests(&self.config_path())
    }

    /// Reads the configuration file and applies `sources`.
    ///
    /// # Errors
    /// The first error of [`check`](Self::check).
    pub fn settings(&self, sources: &Sources) -> Result<Settings, HomeError> {
        self.check(sources).map_err(|mistakes| {
            let first = mistakes.into_iter().next();
            first.unwrap_or(HomeError::Nowhere)
        })
    }

    /// Like [`settings`](Self::settings), but reports every error.
    ///
    /// # Errors
    /// One or more of [`HomeError::Config`] and [`HomeError::Setting`].
    pub fn check(&self, sources: &Sources) -> Result<Settings, Vec<HomeError>> {
        let mut settings = Config::resolve(&self.config_path(), sources)?;
        // Settings are read before the home is locked, and so before its migration.
        settings.config.open |= self.was_open(&settings);
        Ok(settings)
    }

    /// Adds `url` to `peers`, keeping the rest of the file. Returns whether it was new.
    ///
    /// # Errors
    /// Those of [`HomeDir::config`], or an I/O error.
    pub fn add_peer(&self, url: &str) -> Result<bool, HomeError> {
        self.edit_peers(|peers| peers.push(url.to_owned()), url, false)
    }

    /// Removes `url` from `peers`, keeping the rest of the file. Returns whether it was present.
    ///
    /// # Errors
    /// Those of [`HomeDir::config`], or an I/O error.
    pub fn drop_peer(&self, url: &str) -> Result<bool, HomeError> {
        self.edit_peers(|peers| peers.retain(|peer| peer != url), url, true)
    }

    /// Opens the replay store, creating it if there is none.
    ///
    /// # Errors
    /// [`StoreError`]. A node cannot send or admit messages without this store.
    pub fn open_store(&self, kind: StoreKind) -> Result<Box<dyn StoreAdmin>, StoreError> {
        store::open_checked(self, kind)
    }

    /// Opens the reference store, creating it if there is none.
    ///
    /// # Errors
    /// [`StoreError`]
    pub fn open_references(&self) -> Result<RefsStore, StoreError> {
        RefsStore::open_on(self.vfs(StoreName::References), &self.references_path())
    }

    /// The size of the group store on disk; zero if there is none.
    pub fn groups_bytes(&self) -> u64 {
        let files = std::fs::read_dir(self.groups_path()).into_iter().flatten();
        let sizes = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len()));
        sizes.sum()
    }

    /// Opens the group store, creating it if there is none. It can use the reserve, so that posts can be deleted
    /// from a full disk.
    ///
    /// # Errors
    /// [`StoreError`]
    pub fn open_groups(&self) -> Result<LogsStore, StoreError> {
        let vfs = ReserveVfs::new(self.vfs(StoreName::Groups), &self.queues_path());
        LogsStore::open_on(Arc::new(vfs.uncounted()), &self.groups_path())
    }

    /// Opens the mail store, creating it if there is none.
    ///
    /// # Errors
    /// [`StoreError`]
    pub fn open_inbox(&self) -> Result<LogsStore, StoreError> {
        LogsStore::open_on(self.vfs(StoreName::Mail), &self.inbox_path())
    }

    /// Opens the store of the outbox and the receive queue, creating it if there is none.
    /// If it is encrypted, its messages need the [home's key](Self::unlocked).
    ///
    /// # Errors
    /// [`StoreError`]
    pub fn open_queues(&self) -> Result<QueuesStore, StoreError> {
        self.open_queues_at(&self.queues_path())
    }

    /// Locks the home until the returned value is dropped.
    ///
    /// # Errors
    /// [`HomeError::InUse`] if another process has the lock, [`HomeError::NotInitialised`] if the
    /// directory does not exist, [`HomeError::RestoreUnfinished`], and those of [`check_folder`](Self::check_folder).
    pub fn lock(&self) -> Result<HomeLock, HomeError> {
        let lock = self.lock_in_any_state()?;
        self.check_restored()?;
        // Should the key go missing later, no restore may take the stores for its own copy.
        Pending::Restore.end(self)?;
        self.migrate_access()?;
        self.record_release();
        Ok(lock)
    }

    /// Like [`lock`](Self::lock), but also for a half-restored home.
    pub(super) fn lock_in_any_state(&self) -> Result<HomeLock, HomeError> {
        if !files::exists(&self.dir)? {
            return Err(self.not_initialised());
        }
        self.check_folder()?;
        HomeLock::take(&self.lock_path(), &self.dir)
    }

    /// Checks that other users cannot replace files in the home.
    ///
    /// # Errors
    /// [`HomeError::FolderOpen`]
    pub fn check_folder(&self) -> Result<(), HomeError> {
        files::check_folder(&self.dir)
    }

    /// Applies `edit` if the presence of `url` in the list equals `there`. Returns whether it did.
    fn edit_peers(
        &self,
        edit: impl FnOnce(&mut Vec<String>),
        url: &str,
        there: bool,
    ) -> Result<bool, HomeError> {
        self.check_held()?;
        let mut peers = self.config()?.peers;
        if peers.iter().any(|peer| peer == url) != there {
            return Ok(false);
        }
        edit(&mut peers);
        config::write_peers(&self.config_path(), &peers)?;
        Ok(true)
    }

    /// Checks that the home has an account.
    ///
    /// # Errors
    /// [`HomeError::NotInitialised`] or [`HomeError::RestoreUnfinished`].
    pub fn require_account(&self) -> Result<(), HomeError> {
        self.check_held()?;
        self.check_restored()?;
        let there = self.is_initialised()?;
        there.then_some(()).ok_or_else(|| self.not_initialised())
    }

    fn not_initialised(&self) -> HomeError {
        let path = self.dir.clone();
        HomeError::NotInitialised { path }
    }
}
