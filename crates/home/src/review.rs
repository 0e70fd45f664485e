//! Records that a home has old state, which may grant access that was revoked later.
//!
//! A home cannot know what was revoked later, so `restore-review.json` stays until the operator confirms the current
//! state. Every procedure with which an operator brings back old state **marks** the home in that file, and
//! [`HomeDir::is_suspended`] decides whether the node honours any access until then.

use std::fs::{self, File, TryLockError};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use overlane_core::Did;
use overlane_core::store::StoreError;
use overlane_delivery::QueueStore;
use overlane_logs::LogStore;
use overlane_peer::Now;
use overlane_peer::refs::{RefState, References, limits};
use overlane_relay::refs::store::Store;
use serde::{Deserialize, Serialize};

use super::database::save_locally;
use super::{HomeDir, HomeError, Sources, StoreName, files};
use crate::clock::wall_ms;
use crate::contacts::Accept;

const VERSION: u32 = 1;

/// How long a confirmation waits for a running node, and how often it looks.
const RESUMES_WITHIN: Duration = Duration::from_secs(10);
const RESUMPTION_POLL: Duration = Duration::from_millis(20);

/// The old state with which an operator has marked a home.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum OldState {
    /// A backup, a snapshot or a restored database.
    Copy,
    /// Only the key of an account that may have run elsewhere.
    Key,
}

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
    /// Whether the copy grants access, which suspends the node whatever its overlay is.
    #[serde(default)]
    pub suspends_access: bool,
    /// `None` after an automatic fence, and in the record of a release before 0.13.0.
    #[serde(default)]
    old_state: Option<OldState>,
}

impl RestoreReview {
    /// Whether the home has got only a key, and so no earlier shares, contacts or tokens.
    pub fn is_import(&self) -> bool {
        self.old_state == Some(OldState::Key)
    }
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
    ///
    /// A marked home is suspended if its copy grants access, or if it owns or administers an overlay. A running node
    /// may learn the latter from a peer.
    pub fn is_suspended(&self) -> bool {
        self.restore_review().is_some_and(|review| {
            review.suspends_access || (review.old_state.is_some() && self.governs())
        })
    }

    /// Whether an operator has brought back old state, and has not confirmed that.
    #[doc(hidden)]
    pub fn is_marked(&self) -> bool {
        self.restore_review()
            .is_some_and(|review| review.old_state.is_some())
    }

    fn governs(&self) -> bool {
        let settings = self.settings(&Sources::default()).ok();
        let chosen_owner = settings.and_then(|settings| settings.config.overlay_owner);
        match self.read_membership() {
            // Every new home founds a team, so the default one counts only with a member.
            Ok(Some(membership)) => {
                membership.governs_others() || (membership.is_owner() && chosen_owner.is_some())
            }
            Ok(None) => (self.account_key()).is_ok_and(|(key, _)| chosen_owner == Some(key.did())),
            Err(_) => true,
        }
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
    /// node resumes when it next responds or starts. A node in PostgreSQL must respond, because it saves the confirmation.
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
        // A database has the mark too. Deleting it there takes the lease, so a running node does that itself.
        if self.is_marked() && self.lock_review().is_some() {
            self.delete_review()?;
        } else {
            save_locally(&self.review_path(), None)?;
        }
        if record.is_ok_and(|record| !await_resumption(&record)) {
            let path = self.dir().to_owned();
            return Err(HomeError::NotResumed { path });
        }
        Ok(was_open)
    }

    /// Locks the record of a restore, which makes a confirmation wait. A marked node holds this until it has resumed.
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
        served_references_in(&mut self.open_references().ok()?)
    }

    /// Opens the review of an automatic fence, which neither begins a suspension nor ends one.
    #[doc(hidden)]
    pub fn start_review(&self) -> Result<(), HomeError> {
        save_locally(
            &self.review_path(),
            Some(&self.next_review(None, None, false)),
        )
    }

    /// Marks a home that is about to get the key of an existing account.
    pub(super) fn mark_import(&self) -> Result<(), HomeError> {
        let review = self.next_review(Some(OldState::Key), Some(Vec::new()), false);
        save_locally(&self.review_path(), Some(&review))
    }

    /// Marks a locked home whose owner has lost its list of members, and with it every removal.
    #[doc(hidden)]
    pub fn mark_lost_membership(&self) -> Result<(), HomeError> {
        let review = self.next_review(Some(OldState::Copy), None, false);
        self.save_file(&self.review_path(), Some(&review))
    }

    /// Marks a locked home, or a database whose lease it holds, as an old copy. `references` are those that it serves,
    /// if they can be read.
    #[doc(hidden)]
    pub fn mark_copy<G: LogStore>(
        &self,
        references: Option<Vec<u64>>,
        queues: Result<Option<impl QueueStore>, StoreError>,
        groups: Result<Option<G>, StoreError>,
    ) -> Result<(), HomeError> {
        let is_without_grants = || {
            let membership = self.read_membership().ok()?;
            let accept = self.settings(&Sources::default()).ok()?.config.accept;
            let has_apps = match queues.ok()? {
                Some(mut queues) => overlane_delivery::grants_access(&mut queues).ok()?,
                None => false,
            };
            let has_group_members = match groups.ok()? {
                Some(mut groups) => overlane_peer::groups::grants_access(&mut groups).ok()?,
                None => false,
            };
            let has_members = membership.is_some_and(|membership| membership.grants_access());
            let has_exposures = files::exists(&self.exposures_path()).ok()?;
            let has_grants = has_members
                || has_apps
                || has_exposures
                || has_group_members
                || accept == Accept::Contacts;
            Some(!has_grants && references.as_ref()?.is_empty())
        };
        // A store that cannot be read may grant access once it is repaired.
        let grants_access = is_without_grants() != Some(true);
        let review = self.next_review(Some(OldState::Copy), references, grants_access);
        self.save_file(&self.review_path(), Some(&review))
    }

    /// Encodes a review that keeps the mark and the suspension of the open one.
    fn next_review(
        &self,
        old_state: Option<OldState>,
        references: Option<Vec<u64>>,
        grants_access: bool,
    ) -> Vec<u8> {
        let open = self.restore_review().unwrap_or_default();
        let review = RestoreReview {
            version: VERSION,
            has_marked_groups: true,
            restored_ms: Some(wall_ms()),
            references,
            suspends_access: grants_access || open.suspends_access,
            old_state: old_state.or(open.old_state),
        };
        serde_json::to_vec(&review).unwrap_or_default()
    }

    /// Replaces the home's record with that of its database. A record without a mark is the home's own, and stays.
    #[doc(hidden)]
    pub fn refresh_review(&self, stored: Option<&[u8]>) -> Result<(), HomeError> {
        if stored.is_none() && !self.is_marked() {
            return Ok(());
        }
        save_locally(&self.review_path(), stored)
    }

    /// Deletes the record, also from the home's database.
    #[doc(hidden)]
    pub fn delete_review(&self) -> Result<(), HomeError> {
        self.save_file(&self.review_path(), None)
    }

    /// The record of a restore.
    #[doc(hidden)]
    pub fn review_path(&self) -> PathBuf {
        self.dir().join("restore-review.json")
    }
}

/// The numbers of the references that a node with this store would serve; `None` if the store cannot be read.
#[doc(hidden)]
pub fn served_references_in(store: &mut impl Store) -> Option<Vec<u64>> {
    let rows = store.rows().ok()?;
    // Nothing is sent, so the node's DID does not matter. A restore has no key yet.
    let now = Now {
        wall_ms: wall_ms(),
        steady_ms: 0,
    };
    let references = References::open(Did([0; 20]), limits(), &rows, now).ok()?;
    let served = references.kept();
    let served = served.filter(|kept| kept.own && kept.state == RefState::Live);
    Some(served.map(|kept| kept.id.0).collect())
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
