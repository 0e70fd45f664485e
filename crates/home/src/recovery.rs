//! Makes a replay store safe to use after it has lost history.
//!
//! Invariant: no step here lets a transaction be admitted twice or a sequence be signed twice,
//! wherever it is interrupted. Each raises the store's [`Fence`] before it gives up a record, and
//! moves this node's sequences past any that it can have used. No node starts after an interrupted
//! recovery, and the next recovery does all that the interrupted one was asked to do.

use std::fs;
use std::path::PathBuf;

use overlane_core::replay::Fence;
use overlane_core::replay::marker::Marker;
use overlane_core::store::{RecordName, StoreError};
use overlane_peer::restore::{RestoredStores, mark_restored};
pub use overlane_storage_native::fence::read_fence;
use overlane_storage_native::fence::{fence_record, fence_store};
use overlane_storage_native::vfs::RealVfs;
use overlane_storage_native::{Cleared, LogsStore, StoreAdmin, kind_of};
use serde::Serialize;

use super::pending::Pending;
use super::{BackupError, HomeDir, HomeError, StoreName, files, store};
use crate::clock::wall_ms;

/// What was replaced or lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Loss {
    /// Only the replay store.
    ReplayStore,
    /// The whole home, for example by reverting a disk snapshot. The queues are older too.
    WholeHome,
}

/// The result of a recovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Recovered {
    /// Transactions issued up to this Unix time are refused unless they are provably new.
    pub fence_ms: u64,
    /// Damaged records that were moved aside.
    pub cleared: usize,
    /// Where the old store is, if it could not be opened.
    pub kept: Option<PathBuf>,
}

impl Recovered {
    /// The result for a store that was recovered in place.
    #[doc(hidden)]
    pub fn in_place(fence_ms: u64, cleared: usize) -> Self {
        Self {
            fence_ms,
            cleared,
            kept: None,
        }
    }
}

/// Recovers the embedded stores of a locked home. Nothing was admitted after `now_ms`.
#[doc(hidden)]
pub fn recover_locked(
    home: &HomeDir,
    loss: Loss,
    now_ms: u64,
    revoke_invitations: &dyn Fn() -> Result<(), HomeError>,
) -> Result<Recovered, BackupError> {
    if loss == Loss::WholeHome {
        Pending::Marks.begin(home)?;
    }
    let now_ms = begin_fence(home, now_ms)?;
    let is_whole_home = files::exists(&Pending::Marks.path(home))?;
    if is_whole_home {
        let queues = has_store(home, StoreName::Queues)?.then(|| home.open_queues());
        let groups = has_store(home, StoreName::Groups)?.then(|| home.open_groups());
        let references = home.read_served_references();
        home.mark_copy(references, queues.transpose(), groups.transpose())?;
    }
    let path = home.store_path();
    let open = || -> Result<_, BackupError> {
        let kind = kind_of(&RealVfs, &path)?;
        let kind = kind.map_or_else(|| home.config().map(|it| it.store), Ok)?;
        let mut store = store::open(&path, kind)?;
        Ok((store.scan()?, store))
    };
    // From here on, no release starts the node until a new fence is stored.
    let mut fence = Fence::default();
    fence.raise(now_ms);
    home.marker().replace(Marker::requiring(&fence))?;

    let ((scan, mut store), kept) = match open() {
        Err(BackupError::Store(StoreError::Damaged { .. } | StoreError::WrongKind { .. })) => {
            let kept = move_aside(home)?;
            (open()?, Some(kept))
        }
        opened => (opened?, None),
    };
    let require = |fence: &Fence| home.marker().replace(Marker::requiring(fence));
    let (fence, cleared) = fence_store(store.as_mut(), scan, now_ms, require)?;
    if is_whole_home {
        let mut queues = has_store(home, StoreName::Queues)?
            .then(|| home.open_queues())
            .transpose()?;
        let stores = RestoredStores {
            replay: store.as_mut(),
            queues: queues.as_mut().map(|queues| queues as _),
            groups: intact_groups(home)?,
        };
        let close_invitations = || revoke_invitations().map_err(BackupError::from);
        mark_restored(stores, close_invitations, &fence, now_ms)?;
    } else {
        store.write(&[fence.to_change()])?;
    }
    store.seal()?;
    // Guarding the store records all of it in the marker.
    home.marker().guard(store)?;
    Pending::Marks.end(home)?;
    Pending::Fence.end(home)?;
    Ok(Recovered {
        fence_ms: fence.latest_ms(),
        cleared,
        kept,
    })
}

/// Returns the time to fence. After the clock was set back, only an interrupted attempt may still know a later one,
/// because it has replaced the marker whose date showed it.
fn begin_fence(home: &HomeDir, now_ms: u64) -> Result<u64, HomeError> {
    let path = Pending::Fence.path(home);
    let attempted = fs::read_to_string(&path).unwrap_or_default();
    let fence_ms = now_ms.max(attempted.parse().unwrap_or_default());
    files::replace(&path, fence_ms.to_string().as_bytes(), files::PRIVATE)?;
    Ok(fence_ms)
}

/// Whether a store exists. Opening an emptied directory would hide its loss.
fn has_store(home: &HomeDir, store: StoreName) -> Result<bool, HomeError> {
    Ok(home.check_present(store).is_ok() && files::exists(&store.path(home))?)
}

/// Opens the group store, if there is one. A damaged one does not stop a recovery, because its repair marks it.
pub(super) fn intact_groups(home: &HomeDir) -> Result<Option<LogsStore>, BackupError> {
    match has_store(home, StoreName::Groups)?.then(|| home.open_groups()) {
        Some(Err(StoreError::Damaged { .. })) => Ok(None),
        opened => Ok(opened.transpose()?),
    }
}

/// Moves one record aside after fencing its stream. Other streams are unaffected, unless it is the
/// floor record, which covers them all.
///
/// # Errors
/// There is no such record, or the store cannot be written.
pub fn clear_record(store: &mut dyn StoreAdmin, name: RecordName) -> Result<Cleared, StoreError> {
    fence_record(store, name, wall_ms())
}

/// Renames the store's directory to the first free `replay.damaged-N`.
fn move_aside(home: &HomeDir) -> Result<PathBuf, HomeError> {
    let (path, mut number) = (home.store_path(), 1_u32);
    loop {
        let kept = path.with_extension(format!("damaged-{number}"));
        if !files::exists(&kept)? {
            fs::rename(&path, &kept).map_err(HomeError::io("rename", &path))?;
            return Ok(kept);
        }
        number = number.saturating_add(1);
    }
}
