//! Records that a restore may have brought back access that was revoked after the backup.
//!
//! A home cannot know what was revoked later, so `restore-review.json` stays until the operator
//! confirms the current state. If the backup had granted any access, the node honours none until then.

use std::fs::{self, File, TryLockError};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use overlane_core::Did;
use overlane_peer::Now;
use overlane_peer::refs::{RefState, References, limits};
use overlane_relay::refs::store::Store;
use serde::{Deserialize, Serialize};

use super::database::save_locally;
use super::recovery::has_store;
use super::{BackupError, HomeDir, HomeError, Sources, StoreName, files};
use crate::clock::wall_ms;
use crate::contacts::Accept;

const VERSION: u32 = 1;

/// How long a confirmation waits for a running node, and how often it looks.
const RESUMES_WITHIN: Duration = Duration::from_secs(10);
const RESUMPTION_POLL: Duration = Duration::from_millis(20);

/// A restore that the operator has not confirmed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RestoreReview {
    version: u32,
    /// False if a release before 0.8.0 wrote it, and left no mark in the group store.
    #[serde(default)]
    has_marked_groups: bool,
    /// When the home was restored, in Unix milliseconds; `None` if the record is unreadable.
    pub restored_ms: Option<u64>,
    /// The numbers of the shares and other references that the node served then; `None` if unknown.
    pub references: Option<Vec<u64>>,
    /// Whether the node withholds the access that it has granted. Only a restore from a backup sets it.
    #[serde(default)]
    pub suspends_access: bool,
}

impl HomeDir {
    /// The latest restore, until [`confirm_restore`](Self::confirm_restore).
    pub fn restore_review(&self) -> Option<RestoreReview> {
        let bytes = match fs::read(self.review_path()) {
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            read => read.unwrap_or_default(),
        };
        let review = serde_json::from_slice::<RestoreReview>(&bytes).ok();
        let unreadable = RestoreReview {
            suspends_access: true,
            ..RestoreReview::default()
        };
        let review = review.filter(|review| review.version == VERSION);
        Some(review.unwrap_or(unreadable))
    }

    /// Whether the node honours no member, group member, reference or application's token until
    /// [`confirm_restore`](Self::confirm_restore).
    pub fn is_suspended(&self) -> bool {
        self.restore_review()
            .is_some_and(|review| review.suspends_access)
    }

    /// The time of a restore by an earlier release, of which the group store may not know yet.
    #[doc(hidden)]
    pub fn unmarked_restore_ms(&self) -> Option<u64> {
        self.restore_review()
            .filter(|review| !review.has_marked_groups)?
            .restored_ms
    }

    /// Accepts the access that the restored home grants. Returns whether a review was open.
    ///
    /// If the node is running, this blocks until it has resumed, for up to 10 seconds. In async code, call it through
    /// `spawn_blocking`.
    ///
    /// # Errors
    /// The home has no account, or cannot be written. After [`HomeError::NotResumed`], the confirmation stands, and the
    /// node resumes when it next responds or starts.
    pub fn confirm_restore(&self) -> Result<bool, HomeError> {
        self.require_account()?;
        // A running node has taken the mark over at its start.
        if let Some(restored_ms) = self.unmarked_restore_ms()
            && self.require_embedded("marking groups").is_ok()
            && let Ok(_lock) = self.lock()
            && let Ok(Some(mut groups)) = super::recovery::intact_groups(self)
        {
            let marked = overlane_peer::groups::mark_restored(&mut groups, restored_ms);
            marked
                .map_err(std::io::Error::other)
                .map_err(HomeError::io("write", &self.groups_path()))?;
        }
        let was_open = files::exists(&self.review_path())?;
        let record = File::open(self.review_path());
        save_locally(&self.review_path(), None)?;
        if record.is_ok_and(|record| !await_resumption(&record)) {
            let path = self.dir().to_owned();
            return Err(HomeError::NotResumed { path });
        }
        Ok(was_open)
    }

    /// Locks the record of a restore, which makes a confirmation wait. A suspended node holds this until it has resumed.
    #[doc(hidden)]
    pub fn lock_review(&self) -> Option<File> {
        let record = File::open(self.review_path()).ok()?;
        overlane_os::try_lock(&record).ok()?;
        Some(record)
    }

    /// The numbers of the references that a stopped node would serve; `None` if its store is in use,
    /// damaged or in PostgreSQL.
    pub fn served_references(&self) -> Option<Vec<u64>> {
        self.require_embedded("reading references").ok()?;
        let _lock = self.lock().ok()?;
        self.read_served_references()
    }

    /// Like [`served_references`](Self::served_references), for a caller that holds the home's lock.
    pub(super) fn read_served_references(&self) -> Option<Vec<u64>> {
        self.check_present(StoreName::References).ok()?;
        if !files::exists(&self.references_path()).ok()? {
            return Some(Vec::new());
        }
        let rows = Store::rows(&mut self.open_references().ok()?).ok()?;
        // Nothing is sent, so the node's DID does not matter. A restore has no key yet.
        let now = Now {
            wall_ms: wall_ms(),
            steady_ms: 0,
        };
        let references = References::open(Did([0; 20]), limits(), &rows, now);
        let references = references.ok()?;
        let served = references.kept();
        let served = served.filter(|it| it.own && it.state == RefState::Live);
        Some(served.map(|it| it.id.0).collect())
    }

    /// Opens a review. A suspension lasts through it.
    #[doc(hidden)]
    pub fn start_review(&self, references: Option<Vec<u64>>) -> Result<(), HomeError> {
        self.save_review(references, self.is_suspended())
    }

    /// Opens the review of a backup that has just been copied into this locked home.
    pub(super) fn review_backup(&self) -> Result<(), HomeError> {
        let references = self.read_served_references();
        // A store that cannot be read may grant access once it is repaired.
        let serves_references = references.as_ref().is_none_or(|served| !served.is_empty());
        let grants_access = serves_references || self.grants_other_access().unwrap_or(true);
        self.save_review(references, grants_access)
    }

    fn grants_other_access(&self) -> Result<bool, BackupError> {
        let has_members = match self.read_membership() {
            Ok(membership) => membership.is_some_and(|membership| membership.grants_access()),
            Err(_) => true,
        };
        Ok(has_members
            || self.settings(&Sources::default())?.config.accept == Accept::Contacts
            || has_store(self, StoreName::Queues)?
                && overlane_delivery::grants_access(&mut self.open_queues()?)?
            || has_store(self, StoreName::Groups)?
                && overlane_peer::groups::grants_access(&mut self.open_groups()?)?)
    }

    fn save_review(
        &self,
        references: Option<Vec<u64>>,
        suspends_access: bool,
    ) -> Result<(), HomeError> {
        let review = RestoreReview {
            version: VERSION,
            has_marked_groups: true,
            restored_ms: Some(wall_ms()),
            references,
            suspends_access,
        };
        let bytes = serde_json::to_vec(&review).unwrap_or_default();
        save_locally(&self.review_path(), Some(&bytes))
    }

    fn review_path(&self) -> PathBuf {
        self.dir().join("restore-review.json")
    }
}

/// Waits until no node has the lock on the record of a restore. Returns `false` if the time has run out first.
fn await_resumption(record: &File) -> bool {
    let began = Instant::now();
    while matches!(overlane_os::try_lock(record), Err(TryLockError::WouldBlock)) {
        if began.elapsed() >= RESUMES_WITHIN {
            return false;
        }
        std::thread::sleep(RESUMPTION_POLL);
    }
    true
}
