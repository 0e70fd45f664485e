//! Backs up a whole home, also while its node runs, and restores it.
//!
//! No store is written during a backup, so the backup shows one instant, as after a crash. It is
//! complete once its list of files exists, and is restored only if every file matches that list.
//! A restore fences the replay store, so the node neither admits a transaction nor signs a
//! sequence twice. A backup itself has no such fence, so no node starts in it.

mod tree;
mod writer;

use std::fs::{self, File};
use std::io::{BufReader, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard};

use overlane_core::Coded;
use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::store::{Change, RecordStore, Scan, StoreError};
use overlane_delivery::{Changes, QueueStore};
use overlane_logs::{Change as LogChange, Entry, EnvelopeId, LogId, LogStore};
use overlane_relay::refs::store::{Row, Store};
use overlane_relay::refs::table::Change as RowChange;
use overlane_storage_native::StoreAdmin;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::pending::Pending;
use super::recovery::{Loss, recover_locked};
use super::{HomeDir, HomeError, HomeLock, StoreName, files};
use crate::clock::wall_ms;
use crate::config::managed;
use crate::words::instant;
pub use tree::Piece;
pub use writer::BackupWriter;

/// The list of files. It exists only in a complete backup.
const LIST: &str = "backup.json";

/// Holds the earliest start time. Written by `restore` in version 0.1.0, which had no fence.
const RESTORED: &str = "restored.json";

const CONFIG: &str = "config.toml";

/// Files and folders of a home that are copied.
const COPIED: &[&str] = &[
    "delegated.key",
    "account.key",
    CONFIG,
    crate::access::CLOSED,
    // Nothing reads this file, but the list of a stored backup may name it.
    "from-0.2.0.marker",
    // Before the contacts, which have an invitation's guests once the membership drops it.
    "membership",
    "membership.founded",
    "contacts.json",
    "exposures.json",
    "replay",
    "references",
    "groups",
    "inbox",
    "queues",
];

/// The key files among them. A node cannot start without one.
const KEYS: &[&str] = &["account.key", "delegated.key"];

/// Attempts to get a restorable copy. One can fail if a store writes a snapshot during the copy.
const TRIES: u32 = 3;

/// The format version of the list.
const FORM: u32 = 1;

/// A write barrier: pauses writes to the stores of a running node during a backup.
#[derive(Debug, Clone, Default)]
pub struct Stillness {
    calls: Arc<RwLock<Option<Arc<HomeLock>>>>,
    /// Held by the queue store's checkpoints, and while a database closes. A call may wait for one, so a backup takes it second.
    checkpoints: Arc<Mutex<()>>,
}

impl Stillness {
    /// Keeps the home locked until the last store that it wraps has closed.
    #[doc(hidden)]
    pub fn holding(lock: Arc<HomeLock>) -> Self {
        Self {
            calls: Arc::new(RwLock::new(Some(lock))),
            checkpoints: Arc::default(),
        }
    }

    /// Wraps a store so that its writes wait for a backup.
    pub fn keep<S>(&self, store: S) -> Kept<S> {
        Kept {
            store,
            still: self.clone(),
        }
    }

    /// The lock that a store must hold for the checkpoints outside its calls.
    #[doc(hidden)]
    pub fn checkpoints(&self) -> Arc<Mutex<()>> {
        Arc::clone(&self.checkpoints)
    }

    /// Stores write concurrently; only a backup excludes them.
    #[doc(hidden)]
    pub fn hold(&self) -> RwLockReadGuard<'_, Option<Arc<HomeLock>>> {
        self.calls.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A store whose writes wait while a backup is taken.
#[derive(Debug)]
pub struct Kept<S> {
    store: S,
    still: Stillness,
}

impl RecordStore for Kept<Box<dyn StoreAdmin>> {
    fn scan(&mut self) -> Result<Scan, StoreError> {
        let _held = self.still.hold();
        self.store.scan()
    }

    fn write(&mut self, batch: &[Change]) -> Result<(), StoreError> {
        let _held = self.still.hold();
        self.store.write(batch)
    }

    fn seal(&mut self) -> Result<(), StoreError> {
        let _held = self.still.hold();
        self.store.seal()
    }
}

impl<S: Store> Store for Kept<S> {
    type Error = S::Error;

    fn rows(&mut self) -> Result<Vec<Row>, S::Error> {
        let _held = self.still.hold();
        self.store.rows()
    }

    fn commit(&mut self, changes: Vec<RowChange>) -> Result<(), S::Error> {
        let _held = self.still.hold();
        self.store.commit(changes)
    }

    fn maintain(&mut self) -> Result<bool, S::Error> {
        let _held = self.still.hold();
        self.store.maintain()
    }
}

impl<S: LogStore> LogStore for Kept<S> {
    type Error = S::Error;
    type Index<'s>
        = S::Index<'s>
    where
        Self: 's;

    fn index(&mut self, log: &LogId) -> Result<S::Index<'_>, S::Error> {
        self.store.index(log)
    }

    fn shared_index(&mut self, log: &LogId) -> Result<S::Index<'_>, S::Error> {
        self.store.shared_index(log)
    }

    fn seq_of(&mut self, log: &LogId, id: &EnvelopeId) -> Result<Option<u64>, S::Error> {
        self.store.seq_of(log, id)
    }

    fn entry(&mut self, log: &LogId, seq: u64) -> Result<Option<Entry>, S::Error> {
        self.store.entry(log, seq)
    }

    fn envelope(&mut self, log: &LogId, seq: u64) -> Result<Option<Vec<u8>>, S::Error> {
        self.store.envelope(log, seq)
    }

    fn entries(&mut self, log: &LogId, from: u64, most: usize) -> Result<Vec<Entry>, S::Error> {
        self.store.entries(log, from, most)
    }

    fn rows(&mut self, prefix: &[u8]) -> Result<Vec<Row>, S::Error> {
        self.store.rows(prefix)
    }

    fn rows_from(&mut self, prefix: &[u8], from: &[u8], most: usize) -> Result<Vec<Row>, S::Error> {
        self.store.rows_from(prefix, from, most)
    }

    fn room(&mut self) -> Option<u64> {
        self.store.room()
    }

    fn commit(&mut self, changes: Vec<LogChange>) -> Result<(), S::Error> {
        let _held = self.still.hold();
        self.store.commit(changes)
    }

    fn maintain(&mut self) -> Result<bool, S::Error> {
        let _held = self.still.hold();
        self.store.maintain()
    }
}

impl<S: QueueStore> QueueStore for Kept<S> {
    fn first(&mut self, from: &[u8], to: &[u8]) -> Result<Option<Row>, StoreError> {
        self.store.first(from, to)
    }

    fn first_shared(
        &mut self,
        from: &[u8],
        to: &[u8],
    ) -> Result<Option<overlane_core::store::queue::SharedRow>, StoreError> {
        self.store.first_shared(from, to)
    }

    fn commit(&mut self, changes: &Changes) -> Result<(), StoreError> {
        let _held = self.still.hold();
        self.store.commit(changes)
    }

    fn commit_owned(&mut self, changes: Changes) -> Result<(), StoreError> {
        let _held = self.still.hold();
        self.store.commit_owned(changes)
    }

    /// A flush may overlap a backup, which then has the store from before or after its commit.
    fn commit_aside(
        &mut self,
        changes: &Changes,
    ) -> Result<Option<overlane_delivery::Flush>, StoreError> {
        let _held = self.still.hold();
        self.store.commit_aside(changes)
    }

    fn room(&mut self) -> Option<u64> {
        self.store.room()
    }

    fn compact(&mut self) -> Result<(), StoreError> {
        let _held = self.still.hold();
        self.store.compact()
    }

    fn maintain(&mut self) -> Result<bool, StoreError> {
        let _held = self.still.hold();
        self.store.maintain()
    }
}

/// A complete backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    form: u32,
    /// The node's DID.
    pub did: String,
    /// When it was taken, in milliseconds since the Unix epoch.
    pub taken_ms: u64,
    /// The number of replay records in it.
    pub records: usize,
    files: Vec<Listed>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Listed {
    path: String,
    bytes: u64,
    blake3: String,
}

/// Why a backup, restore or recovery failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum BackupError {
    /// The target of the backup or restore already exists.
    #[code("backup/there", Usage)]
    #[remedy = "choose a directory that does not exist yet"]
    #[error("{} already exists", .0.display())]
    There(PathBuf),
    /// The backup cannot be created or written. Nothing was kept.
    #[code("backup/no_place", Usage)]
    #[remedy = "choose a new path inside a writable directory with enough free space; unlike the HTTP API, `{overlane} \
                backup DIR` also writes outside the node's sandbox"]
    #[error("cannot create the backup {}: {cause}", path.display())]
    NoPlace {
        /// The directory.
        path: PathBuf,
        /// The operating system's error.
        cause: String,
    },
    /// The node stopped during the backup, or gave up on a destination that took no data for 20 seconds. Nothing was
    /// kept.
    #[code("backup/interrupted", Unreachable)]
    #[remedy = "back up again; for a destination that stalls, stop the node first"]
    #[error("the node ended the backup early: it stopped, or the destination stalled")]
    Interrupted,
    /// This user may not read the backup.
    #[code("backup/denied", StoreFailedClosed)]
    #[remedy = "give the backup to the user who will run the node with `chown -R`, in a directory that this user can \
                enter"]
    #[error("cannot read the backup {}: permission denied", .0.display())]
    Denied(PathBuf),
    /// The backup is incomplete or has been modified. An interrupted backup has no backup.json.
    #[code("backup/not_whole", StoreFailedClosed)]
    #[remedy = "use another backup"]
    #[error("{} is not a complete backup: {cause}", path.display())]
    NotWhole {
        /// The directory.
        path: PathBuf,
        /// The reason.
        cause: String,
    },
    /// The directory is a backup. A node cannot run in it directly.
    #[code("backup/is_copy", Usage)]
    #[remedy = "restore it into a new directory with `overlane --home DIR restore BACKUP`"]
    #[error("{} is a backup, not a home: a node started in it could admit messages twice", .0.display())]
    IsCopy(PathBuf),
    /// Version 0.1.0 restored this home recently. Starting now could admit messages from after the backup a second
    /// time.
    #[code("backup/not_ripe", RefusedByBound)]
    #[remedy = "start the node after the time given in the error, or restore the backup again with this version, which \
                needs no wait"]
    #[error(
        "an earlier version restored this home, so it cannot start for another {} minutes, until {}",
        left_ms.div_ceil(60_000), instant(*until_ms)
    )]
    NotRipe {
        /// When it may start, in Unix milliseconds.
        until_ms: u64,
        /// The time until then.
        left_ms: u64,
    },
    /// This machine's clock is more than 5 minutes behind the time of the backup. A restore needs the correct time to
    /// refuse replays.
    ///
    /// Its fence would be too low.
    #[code("backup/clock_behind", Usage)]
    #[remedy = "set the clock, then restore again"]
    #[error("the backup was taken at {}, but this machine's clock shows {}", instant(*taken_ms), instant(*now_ms))]
    ClockBehind {
        /// When the backup was taken, in Unix milliseconds.
        taken_ms: u64,
        /// This machine's time.
        now_ms: u64,
    },
    /// The home cannot be used.
    #[error(transparent)]
    Home(#[from] HomeError),
    /// The replay store cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Backup {
    /// Describes the consequences of restoring it.
    pub fn cost(&self) -> String {
        format!(
            "This is the state of {}. Stop the original node for good before you restore it.\n\
             - Later changes to peers, contacts, tags, references and groups are lost.\n\
             - Revocations since then are forgotten: revoked shares, blocked contacts, replaced \
             application tokens, and removed members until a peer reports the removal. A node that had \
             granted access therefore exchanges no messages until `restore --confirm`. Invitations are revoked; `member extend` reopens a shared one.\n\
             - The restored node starts at once. It refuses mail and other transactions that were \
             signed before the restore; senders' outboxes retransmit their messages.\n\
             - Messages in the backup's receive queue are redelivered with the same ids, even if a \
             consumer has acknowledged them since.\n\
             - Messages delivered to this node after the backup are lost. `doctor` reports a gap \
             when a sender's outbox next sends here.\n\
             - Messages in the backup's outbox are retransmitted, and receivers discard duplicates. \
             Messages, cancellations and idempotency keys from after the backup are forgotten.",
            instant(self.taken_ms),
        )
    }
}

/// Backs up the home to the new directory `to`. `still` pauses the stores of a running node.
///
/// # Errors
/// [`BackupError`]. An incomplete backup is removed; one that a crash leaves cannot be restored.
pub fn backup(home: &HomeDir, to: &Path, still: &Stillness) -> Result<Backup, BackupError> {
    backup_with(home, to, |writer| {
        snapshot(home, still, &mut |piece| writer.write(piece))
    })
}

/// Locks and backs up a stopped home. Root may back up another user's, and writes nothing to it.
#[doc(hidden)]
pub fn backup_stopped(home: &HomeDir, to: &Path) -> Result<Backup, BackupError> {
    home.require_account()?;
    let _lock = match files::other_owner(home.dir()) {
        Some(_) if files::exists(&home.lock_path())? => {
            HomeLock::take_existing(&home.lock_path(), home.dir())?
        }
        _ => home.lock()?,
    };
    backup(home, to, &Stillness::default())
}

/// Like [`backup`], from a [`snapshot`] that `fill` gets elsewhere.
#[doc(hidden)]
pub fn backup_with<E: From<BackupError>>(
    home: &HomeDir,
    to: &Path,
    mut fill: impl FnMut(&mut BackupWriter) -> Result<(), E>,
) -> Result<Backup, E> {
    home.require_embedded("a backup")
        .map_err(BackupError::from)?;
    let mut tries = 0;
    loop {
        tries += 1;
        let mut writer = BackupWriter::create(home, to)?;
        fill(&mut writer)?;
        match writer.finish() {
            Err(BackupError::Store(_)) if tries < TRIES => {}
            finished => return Ok(finished?),
        }
    }
}

/// Passes the files of the home to `sink` while the stores are paused.
#[doc(hidden)]
pub fn snapshot(
    home: &HomeDir,
    still: &Stillness,
    sink: &mut dyn FnMut(Piece<'_>) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    home.require_embedded("a backup")?;
    for store in StoreName::ALL {
        home.check_present(*store)?;
    }
    let owner = files::other_owner(home.dir()).map(|(user, _)| user);
    let did = match home.account_key() {
        Err(HomeError::KeyOwner { .. }) if owner.is_some() => None,
        key => Some(key?.0.did().to_string()),
    };
    let _paused = still.calls.write().unwrap_or_else(PoisonError::into_inner);
    let checkpoints = still.checkpoints.lock();
    let _checkpoints = checkpoints.unwrap_or_else(PoisonError::into_inner);
    let (did, taken_ms) = (did.as_deref(), wall_ms());
    sink(Piece::Begin { did, taken_ms })?;
    COPIED.iter().try_for_each(|name| match *name {
        CONFIG if home.dir().join(managed::CHANGES).exists() => {
            snapshot_managed_config(home, owner, sink)
        }
        _ => tree::read(home.dir(), Path::new(name), owner, sink),
    })
}

/// A backup has one configuration file, which includes the changes that are saved beside a managed one.
fn snapshot_managed_config(
    home: &HomeDir,
    owner: Option<u32>,
    sink: &mut dyn FnMut(Piece<'_>) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    let text = tree::contents(home.dir(), CONFIG, owner)?;
    let text = overlane_os::text::decode(&text).map_err(std::io::Error::from);
    let text = text
        .map_err(HomeError::io("read", &home.config_path()))?
        .into_owned();
    let changes = tree::contents(home.dir(), managed::CHANGES, owner)?;
    let text = managed::with_changes(text, &home.config_path(), &changes)?;
    sink(Piece::File(CONFIG))?;
    sink(Piece::Data(text.as_bytes()))
}

/// Restores the backup at `from` into a home without an account. The node can start at once.
/// `revoke_invitations` runs on the restored files, before the key is written. An interrupted call can be repeated.
///
/// # Errors
/// [`BackupError`]. Nothing is written if the backup is incomplete or was modified.
pub fn restore(
    home: &HomeDir,
    from: &Path,
    revoke_invitations: &dyn Fn() -> Result<(), HomeError>,
) -> Result<Backup, BackupError> {
    home.require_embedded("a restore")?;
    let backup = checked(from)?;
    let (taken_ms, now_ms) = (backup.taken_ms, wall_ms());
    if taken_ms > now_ms.saturating_add(CLOCK_SKEW_MS) {
        return Err(BackupError::ClockBehind { taken_ms, now_ms });
    }
    let _lock = home.create_and_lock()?;
    let keeps_config = managed::is_managed(&home.config_path());
    let names = COPIED
        .iter()
        .filter(|name| !keeps_config || **name != CONFIG);
    let is_repeat = home.is_half_restored()?;
    if is_repeat {
        refuse_other_key(home, from)?;
        // The marker goes first, because it would show the copy as complete.
        remove_marker(home)?;
    }
    for there in names.clone().map(|name| home.dir().join(name)) {
        if is_repeat {
            // The interrupted restore found none of these, so it has written them.
            remove_copy(&there)?;
        } else if files::exists(&there)? {
            return Err(BackupError::There(there));
        }
    }
    Pending::Restore.begin(home)?;
    // An earlier node in this directory may have left one.
    remove_marker(home)?;
    if keeps_config {
        managed::restore(&home.config_path(), &from.join(CONFIG))?;
    }
    let mut writer = tree::Writer::new(home.dir());
    for name in names.filter(|name| !KEYS.contains(name)) {
        let path = home.dir().join(name);
        if from.join(name).is_file() {
            crate::gitignore::hide_new(&path, None);
        }
        tree::read(from, Path::new(name), None, &mut |piece| {
            Ok(writer.write(piece).map_err(HomeError::io("write", &path))?)
        })?;
        tree::flush(&path)?;
    }
    recover_locked(
        home,
        Loss::WholeHome,
        wall_ms().max(taken_ms),
        revoke_invitations,
    )?;
    // A node starts only with a key, so that appears last, and atomically.
    files::flush(home.dir())?;
    for name in KEYS {
        let path = from.join(name);
        if files::exists(&path)? {
            let key = Zeroizing::new(fs::read(&path).map_err(HomeError::io("read", &path))?);
            files::replace(&home.dir().join(name), &key, files::PRIVATE)?;
        }
    }
    Pending::Restore.end(home)?;
    home.record_release();
    Ok(backup)
}

/// A key that was put into a half-restored home by hand may be the only copy of another account's.
fn refuse_other_key(home: &HomeDir, from: &Path) -> Result<(), BackupError> {
    let read = |path: &Path| fs::read(path).ok().map(Zeroizing::new);
    for name in KEYS {
        let there = home.dir().join(name);
        if files::exists(&there)?
            && read(&there).is_none_or(|key| Some(key) != read(&from.join(name)))
        {
            return Err(BackupError::There(there));
        }
    }
    Ok(())
}

fn remove_marker(home: &HomeDir) -> Result<(), HomeError> {
    crate::database::save_locally(&home.marker_path(), None)?;
    files::flush(home.dir())
}

fn remove_copy(path: &Path) -> Result<(), HomeError> {
    if path.is_dir() {
        return fs::remove_dir_all(path).map_err(HomeError::io("remove", path));
    }
    crate::database::save_locally(path, None)
}

#[doc(hidden)]
pub fn is_backup(home: &HomeDir) -> Result<bool, HomeError> {
    files::exists(&home.dir().join(LIST))
}

/// Checks that a node may start in this directory.
///
/// # Errors
/// [`BackupError::IsCopy`] for a backup; [`BackupError::NotRipe`] for a home that version 0.1.0
/// has just restored; [`HomeError::RestoreUnfinished`].
pub fn check_start(home: &HomeDir) -> Result<(), BackupError> {
    #[derive(Deserialize)]
    struct Until {
        until_ms: u64,
    }
    home.check_restored()?;
    if is_backup(home)? {
        return Err(BackupError::IsCopy(home.dir().to_owned()));
    }
    let path = home.dir().join(RESTORED);
    if !files::exists(&path)? {
        return Ok(());
    }
    let text = fs::read(&path).map_err(HomeError::io("read", &path))?;
    let until = serde_json::from_slice::<Until>(&text);
    let Until { until_ms } = until.map_err(|cause| BackupError::NotWhole {
        path: path.clone(),
        cause: cause.to_string(),
    })?;
    let now_ms = wall_ms();
    if now_ms <= until_ms {
        let left_ms = until_ms - now_ms;
        return Err(BackupError::NotRipe { until_ms, left_ms });
    }
    Ok(())
}

/// Like [`check_start`], and ends a waiting period that is over.
///
/// # Errors
/// Those of [`check_start`], or an I/O error.
pub fn check_ripe(home: &HomeDir) -> Result<(), BackupError> {
    check_start(home)?;
    let path = home.dir().join(RESTORED);
    if files::exists(&path)? {
        fs::remove_file(&path).map_err(HomeError::io("remove", &path))?;
    }
    Ok(())
}

fn checked(from: &Path) -> Result<Backup, BackupError> {
    let path = from.join(LIST);
    let not_whole = |cause: String| BackupError::NotWhole {
        path: from.to_owned(),
        cause,
    };
    let file = File::open(&path).map_err(|cause| match cause.kind() {
        ErrorKind::PermissionDenied => BackupError::Denied(from.to_owned()),
        _ => not_whole(format!("{LIST}: {cause}")),
    })?;
    let backup = serde_json::from_reader::<_, Backup>(BufReader::new(file));
    let backup = backup.map_err(|cause| not_whole(format!("{LIST}: {cause}")))?;
    if backup.form != FORM {
        return Err(not_whole(format!(
            "unsupported format version {}",
            backup.form
        )));
    }
    let mut there = Vec::new();
    for name in COPIED {
        list(from, Path::new(name), &mut there)?;
    }
    let differs = |one: &[Listed], other: &[Listed]| {
        one.iter()
            .find(|it| !other.contains(it))
            .map(|it| it.path.clone())
    };
    let other = differs(&there, &backup.files).or_else(|| differs(&backup.files, &there));
    match other {
        Some(path) => Err(not_whole(format!("{path} does not match {LIST}"))),
        None => Ok(backup),
    }
}

fn entries(dir: &Path) -> Result<Vec<PathBuf>, HomeError> {
    let listed = fs::read_dir(dir).map_err(HomeError::io("list", dir))?;
    let mut paths = Vec::new();
    for entry in listed {
        paths.push(entry.map_err(HomeError::io("list", dir))?.path());
    }
    paths.sort();
    Ok(paths)
}

fn list(root: &Path, name: &Path, listed: &mut Vec<Listed>) -> Result<(), HomeError> {
    let path = root.join(name);
    if !files::exists(&path)? {
        return Ok(());
    }
    if path.is_dir() {
        for entry in entries(&path)? {
            if let Some(inside) = entry.file_name() {
                list(root, &name.join(inside), listed)?;
            }
        }
        return Ok(());
    }
    let mut file = File::open(&path).map_err(HomeError::io("open", &path))?;
    let mut hasher = blake3::Hasher::new();
    let mut buffer = vec![0; 64 * 1024];
    let mut bytes = 0_u64;
    loop {
        let count = file
            .read(&mut buffer)
            .map_err(HomeError::io("read", &path))?;
        if count == 0 {
            break;
        }
        let hashed = hasher.write_all(buffer.get(..count).unwrap_or_default());
        hashed.map_err(HomeError::io("read", &path))?;
        bytes = bytes.saturating_add(count as u64);
    }
    listed.push(Listed {
        // The same on every system, so that a backup can move between them.
        path: name
            .to_string_lossy()
            .replace(std::path::MAIN_SEPARATOR, "/"),
        bytes,
        blake3: hasher.finalize().to_hex().to_string(),
    });
    Ok(())
}
