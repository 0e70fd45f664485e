//! How a node opens the embedded stores of its home.

use std::path::Path;
use std::time::UNIX_EPOCH;

use overlane_core::store::{RecordStore, StoreError};
use overlane_storage_native::{LogsStore, StoreAdmin, StoreKind};

use super::{Home, Stillness, StoreName};
use crate::runtime::{AnyLogs, HomeStores, Opener};

impl Home {
    /// How the store workers open this home's stores. `replay` is already open. A leaf is often
    /// a device with flash storage, so it checkpoints its queues less often.
    pub(super) fn stores(
        &self,
        replay: Box<dyn StoreAdmin>,
        kind: StoreKind,
        is_leaf: bool,
        still: &Stillness,
    ) -> HomeStores {
        let mut replay = Some(replay);
        HomeStores {
            records: self.opener(StoreName::Replay, still, move |home, still| {
                let store = replay.take().map_or_else(|| home.open_store(kind), Ok)?;
                Ok(Box::new(still.keep(store)) as Box<dyn RecordStore>)
            }),
            references: self.opener(StoreName::References, still, |home, still| {
                let store = home.open_references()?.closing_under(still.checkpoints());
                Ok(Box::new(still.keep(store)) as _)
            }),
            mail: self.opener(StoreName::Mail, still, |home, still| {
                let store = home.open_inbox()?.closing_under(still.checkpoints());
                Ok(AnyLogs::new(still.keep(store)))
            }),
            groups: self.opener(StoreName::Groups, still, |home, still| {
                let mut store = home.open_groups()?.closing_under(still.checkpoints());
                let copy = upgrade_groups(&mut store, &home.groups_path())?;
                Ok((AnyLogs::new(still.keep(store)), copy))
            }),
            queues: self.opener(StoreName::Queues, still, move |home, still| {
                let pause = still.checkpoints();
                let mut store = home.start_queues()?.with_background_checkpoints(pause);
                if is_leaf {
                    store = store.with_sparse_checkpoints();
                }
                Ok(Box::new(still.keep(store.with_prompt_watermark())) as _)
            }),
        }
    }

    fn opener<S>(
        &self,
        store: StoreName,
        still: &Stillness,
        mut open: impl FnMut(&Self, &Stillness) -> Result<S, StoreError> + Send + 'static,
    ) -> Option<Opener<S>> {
        let (home, checked, still) = (self.clone(), self.clone(), still.clone());
        let opener = Opener::new(store.path(self), move || {
            // Recovery writes, so it must not overlap a backup.
            let _held = still.hold();
            home.check_present(store)?;
            open(&home, &still).inspect(|_| home.mark_present(store))
        });
        Some(opener.checking(move || checked.check_present(store)))
    }
}

/// Gives a group store of an earlier release the current format, and returns its [identity](copy_of). The upgrade
/// changes that identity, and readers must not take it for a store that went back in time.
fn upgrade_groups(store: &mut LogsStore, path: &Path) -> Result<Option<u64>, StoreError> {
    let before = copy_of(path);
    store.upgrade()?;
    let after = copy_of(path);
    if let Some((before, after)) = before.zip(after).filter(|(before, after)| before != after) {
        overlane_peer::groups::rename_copy(store, before, after)?;
    }
    Ok(after)
}

/// Tells a store from its copies, by its database's creation time or else its inode. Both survive a rename.
fn copy_of(store: &Path) -> Option<u64> {
    let file = &store.join("database");
    let metadata = std::fs::metadata(file).ok()?;
    let created = metadata
        .created()
        .ok()
        .and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let created_ns = created.and_then(|since| u64::try_from(since.as_nanos()).ok());
    let inode = || overlane_os::file_id_at(file, &metadata).1;
    let identity = created_ns
        .filter(|created_ns| *created_ns > 0)
        .unwrap_or_else(inode);
    // A copy over the existing files keeps both, but also writes to a file that the node leaves alone.
    #[cfg(unix)]
    let identity = {
        use std::os::unix::fs::MetadataExt;
        let kind = std::fs::metadata(store.join("kind")).ok()?;
        identity.wrapping_add_signed((kind.ctime() << 30) | kind.ctime_nsec())
    };
    Some(identity)
}
