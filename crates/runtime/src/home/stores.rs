//! The five stores of a home, and how a node opens them.

use std::path::PathBuf;
use std::sync::Arc;

use overlane_core::store::{RecordStore, StoreError};
use overlane_storage_native::repair::DatabaseKind;
use overlane_storage_native::{StoreAdmin, StoreKind};

use super::{Home, Stillness};
use crate::runtime::{HomeStores, InboxStore, Opener, opens};

/// One of the stores of a home.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoreName {
    /// Replay records.
    Replay,
    /// The outbox and the receive queue.
    Queues,
    /// Mail held for other nodes.
    Mail,
    /// Groups and their posts.
    Groups,
    /// References and shared files.
    References,
}

impl StoreName {
    /// Every store.
    pub const ALL: &'static [Self] = &[
        Self::Replay,
        Self::Queues,
        Self::Mail,
        Self::Groups,
        Self::References,
    ];

    /// Its name in commands and reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Replay => "replay",
            Self::Queues => "queues",
            Self::Mail => "mail",
            Self::Groups => "groups",
            Self::References => "references",
        }
    }

    /// The subcommand that repairs it.
    pub const fn remedy(self) -> &'static str {
        match self {
            Self::Replay => "replay recover",
            _ => "store repair",
        }
    }

    /// `None` for the replay store, which is not an embedded database.
    pub(super) const fn database_kind(self) -> Option<DatabaseKind> {
        match self {
            Self::Replay => None,
            Self::Queues => Some(DatabaseKind::Queues),
            Self::Mail | Self::Groups => Some(DatabaseKind::Logs),
            Self::References => Some(DatabaseKind::References),
        }
    }

    /// Its folder in `home`.
    pub fn path(self, home: &Home) -> PathBuf {
        match self {
            Self::Replay => home.store_path(),
            Self::Queues => home.queues_path(),
            Self::Mail => home.inbox_path(),
            Self::Groups => home.groups_path(),
            Self::References => home.references_path(),
        }
    }
}

impl Home {
    /// How the store workers open this home's stores. `replay` is already open.
    pub(super) fn stores(
        &self,
        replay: Box<dyn StoreAdmin>,
        kind: StoreKind,
        still: &Stillness,
    ) -> HomeStores {
        let mut replay = Some(replay);
        HomeStores {
            records: self.opener(StoreName::Replay, still, move |home, still| {
                let store = replay.take().map_or_else(|| home.open_store(kind), Ok)?;
                Ok(Box::new(still.keep(store)) as Box<dyn RecordStore>)
            }),
            references: self.opener(StoreName::References, still, |home, still| {
                Ok(Box::new(still.keep(home.open_references()?)) as _)
            }),
            mail: self.opener(StoreName::Mail, still, |home, still| {
                Ok(InboxStore::new(still.keep(home.open_inbox()?)))
            }),
            groups: self.opener(StoreName::Groups, still, |home, still| {
                Ok(opens(still.keep(home.open_groups()?)))
            }),
            queues: self.opener(StoreName::Queues, still, |home, still| {
                let pause = Arc::clone(&still.checkpoints);
                let store = home.start_queues()?.with_background_checkpoints(pause);
                Ok(Box::new(still.keep(store)) as _)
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
