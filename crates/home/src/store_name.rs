//! The five stores of a home.

use std::path::PathBuf;

use overlane_storage_native::repair::DatabaseKind;

use crate::HomeDir;

/// One of the stores of a home.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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
    #[doc(hidden)]
    pub const fn database_kind(self) -> Option<DatabaseKind> {
        match self {
            Self::Replay => None,
            Self::Queues => Some(DatabaseKind::Queues),
            Self::Mail | Self::Groups => Some(DatabaseKind::Logs),
            Self::References => Some(DatabaseKind::References),
        }
    }

    /// Its folder in `home`.
    pub fn path(self, home: &HomeDir) -> PathBuf {
        match self {
            Self::Replay => home.store_path(),
            Self::Queues => home.queues_path(),
            Self::Mail => home.inbox_path(),
            Self::Groups => home.groups_path(),
            Self::References => home.references_path(),
        }
    }
}
