//! Verifies and repairs the databases of a stopped node.
//!
//! A repair builds a new database beside the damaged one, keeps the damaged file, and then swaps
//! them. If it is interrupted, the store stays damaged and the repair can be repeated.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use overlane_core::Did;
use overlane_core::store::StoreError;
use overlane_delivery::{QueueRepair, QueueSettings, Queues};
use overlane_home::files;
use overlane_home::internal::is_backup;
use overlane_peer::refs::{References, limits};
use overlane_relay::refs::store::Store as _;
use overlane_storage_native::repair::{self, DatabaseKind, Salvaged};
use overlane_storage_native::vfs::{MeteredVfs, RealVfs, Vfs};
use overlane_storage_native::{LogsStore, QUEUE_LOG_SEGMENTS, RefsStore};
use serde::Serialize;

use super::queue_stats::DryRun;
use super::{BackupError, Home, HomeError, HomeLock, StoreName};
use crate::NodeError;
use crate::runtime::Clock;
use crate::share::Note;

/// The folder of a home in which repairs keep damaged files.
const DAMAGED: &str = "damaged";

/// The folder in which a repair builds a new store.
const SCRATCH: &str = "repair.tmp";

/// The locked databases of a stopped node. Every call blocks.
#[derive(Debug)]
pub struct Databases {
    home: Home,
    own: Did,
    vfs: Arc<MeteredVfs>,
    _lock: HomeLock,
}

/// The result of a repair.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Repair {
    /// The folder that now holds the damaged file.
    pub kept: PathBuf,
    /// Rows that were read from it.
    pub salvaged_rows: u64,
    /// Rows that were not; `None` if even their number is lost.
    pub lost_rows: Option<u64>,
    /// Pages in which a flipped bit was corrected.
    pub corrected_pages: u64,
    /// What the loss means and what to do about it. Empty if nothing was lost.
    pub consequences: Vec<String>,
}

impl Home {
    /// Locks the home to verify or repair its databases.
    ///
    /// # Errors
    /// The home has no account, is in use, or is a backup.
    pub fn databases(&self) -> Result<Databases, NodeError> {
        let own = self.account_key()?.0.did();
        self.require_embedded("a repair")?;
        // Opening a database writes to it, after which a backup would fail its checksums.
        if is_backup(self)? {
            return Err(BackupError::IsCopy(self.dir().to_owned()).into());
        }
        Ok(Databases {
            _lock: self.lock()?,
            home: self.clone(),
            own,
            vfs: Arc::new(MeteredVfs::new(self.reserve_vfs())),
        })
    }
}

fn kind_of(store: StoreName) -> Result<DatabaseKind, StoreError> {
    store.database_kind().ok_or_else(|| StoreError::WrongKind {
        path: "the replay store".to_owned(),
        cause: "it is not a database; see `overlane replay --help`".to_owned(),
    })
}

impl Databases {
    /// Bytes read so far. Another thread may call this to report progress.
    pub fn read_bytes(&self) -> u64 {
        self.vfs.read_bytes()
    }

    /// Reads and checks a whole database. Returns `false` if the home has none yet.
    ///
    /// # Errors
    /// It is damaged or cannot be read, or `store` is the replay store.
    pub fn verify(&self, store: StoreName) -> Result<bool, NodeError> {
        let (path, kind) = (store.path(&self.home), kind_of(store)?);
        self.home.check_present(store)?;
        if !files::exists(&path)? {
            return Ok(false);
        }
        repair::verify(self.vfs(), &path, kind)?;
        self.load(store, &path).map(|()| true)
    }

    /// Replaces a database with one that holds its intact rows.
    ///
    /// # Errors
    /// The disk has no room for the copy, the format is of a later release, or `store` is the replay
    /// store. The database is then unchanged.
    pub fn repair(&self, store: StoreName) -> Result<Repair, NodeError> {
        let scratch = self.home.dir().join(SCRATCH);
        if files::exists(&scratch)? {
            fs::remove_dir_all(&scratch).map_err(HomeError::io("remove", &scratch))?;
        }
        let repaired = self.rebuild(store, &scratch);
        // The next repair removes it otherwise.
        let _ = fs::remove_dir_all(&scratch);
        repaired
    }

    fn vfs(&self) -> Arc<dyn Vfs> {
        Arc::clone(&self.vfs) as _
    }

    /// Loads the rows as a start would, without changing them.
    fn load(&self, store: StoreName, path: &Path) -> Result<(), NodeError> {
        let now = Clock::start().now();
        if store == StoreName::References {
            References::open(self.own, limits(), &RefsStore::open(path)?.rows()?, now)?;
        } else if store == StoreName::Queues {
            let queues = Box::new(DryRun(self.home.open_queues_at(path)?));
            Queues::open(queues, self.own, QueueSettings::default(), [0; 32], now)?;
        }
        Ok(())
    }

    fn rebuild(&self, store: StoreName, scratch: &Path) -> Result<Repair, NodeError> {
        let path = store.path(&self.home);
        let salvaged = repair::salvage_with_older(
            self.vfs(),
            &path,
            scratch,
            kind_of(store)?,
            QueueRepair::uses_older,
        )?;
        let consequences = match salvaged.is_complete() && self.load(store, scratch).is_ok() {
            true => Vec::new(),
            false => self.make_consistent(store, scratch, &salvaged)?,
        };
        repair::verify(self.vfs(), scratch, kind_of(store)?)?;
        self.load(store, scratch)?;
        files::private_dir(&path)?;
        let kept = self.keep_damaged(store, &path)?;
        repair::install(&RealVfs, scratch, &path)?;
        // Clears the mark of damage, and spares the next start its recovery scan.
        self.verify(store)?;
        Ok(Repair {
            kept,
            salvaged_rows: salvaged.rows(),
            lost_rows: salvaged.lost_rows(),
            corrected_pages: salvaged.corrected_pages(),
            consequences,
        })
    }

    /// Makes the surviving rows agree with each other, and describes the loss.
    fn make_consistent(
        &self,
        store: StoreName,
        path: &Path,
        salvaged: &Salvaged,
    ) -> Result<Vec<String>, NodeError> {
        let now = Clock::start().now();
        let mut notes = Vec::new();
        match store {
            StoreName::Mail => {
                let mut mail = LogsStore::open(path)?;
                let logs = mail.logs()?;
                overlane_relay::inbox::repair(&mut mail, &logs)?;
                notes.push(
                    "Lost mail is copied back from its other holders. Mail that only this node held \
                     arrives only if its sender deposits it again."
                        .to_owned(),
                );
            }
            StoreName::Groups => {
                let mut groups = LogsStore::open(path)?;
                let logs = groups.logs()?;
                let orphans = overlane_peer::groups::repair(&mut groups, &logs)?;
                // The lost rows may include the latest roster, or the mark of a restore.
                overlane_peer::groups::mark_restored(&mut groups, now.wall_ms)?;
                notes.push(
                    "Lost posts are fetched from the group's other hosts; a sole host gets back those \
                     that their authors still have. Join again any group that `group list` lacks."
                        .to_owned(),
                );
                notes.extend(orphans.iter().map(|group| {
                    format!("The roster of group {group} is lost, and its posts are kept.")
                }));
            }
            StoreName::References => {
                let mut references = RefsStore::open(path)?;
                let is_share = |note: &[u8]| {
                    matches!(Note::read(note), Some(Note::Shared { .. }))
                        || crate::objects::published_name(note).is_some()
                };
                let (changes, shares) =
                    References::salvage(self.own, references.rows()?, is_share, now)?;
                references.commit(changes)?;
                notes.push(format!(
                    "Shared files that keep their tickets: {shares}. All other references are broken \
                     and their tickets are refused: share or fetch those again."
                ));
            }
            StoreName::Queues => {
                let queues = Box::new(self.home.open_queues_at(path)?);
                let lost = |from: &[u8], to: &[u8]| salvaged.may_have_lost(from, to);
                let repaired =
                    QueueRepair::run(queues, self.own, &lost, salvaged.lost_keys(), now)?;
                notes.extend(repaired.describe());
                if salvaged.may_be_outdated() {
                    overlane_delivery::mark_restored(&mut self.home.open_queues_at(path)?)?;
                    notes.push(
                        "Recent commits may be lost, as after a restore: acknowledged or cancelled \
                         messages may be delivered again with the same ids."
                            .to_owned(),
                    );
                    notes.push("A lost outgoing message that was left as mail can still arrive, even after newer ones.".to_owned());
                }
            }
            StoreName::Replay => {}
        }
        Ok(notes)
    }

    /// Links or copies the damaged files into a new folder under [`DAMAGED`].
    fn keep_damaged(&self, store: StoreName, path: &Path) -> Result<PathBuf, HomeError> {
        let parent = self.home.dir().join(DAMAGED);
        let kept = parent.join(format!("{}-{}", store.name(), Clock::wall_ms()));
        files::private_dir(&parent)?;
        files::private_dir(&kept)?;
        let segments = (0..QUEUE_LOG_SEGMENTS).map(|index| format!("segment-{index}"));
        for name in segments.chain(["database", "kind"].map(str::to_owned)) {
            let (from, to) = (path.join(&name), kept.join(&name));
            if files::exists(&from)? && fs::hard_link(&from, &to).is_err() {
                let copied = fs::copy(&from, &to).and_then(|_| overlane_os::flush(&to));
                copied.map_err(HomeError::io("copy", &from))?;
            }
        }
        for folder in [kept.as_path(), &parent, self.home.dir()] {
            RealVfs
                .flush_folder(folder)
                .map_err(HomeError::io("flush", folder))?;
        }
        Ok(kept)
    }
}
