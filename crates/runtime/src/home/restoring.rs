//! Restores and recovers a home, together with its membership and its database.

use std::fs;
use std::path::Path;
use std::time::UNIX_EPOCH;

use overlane_core::identity::Account;
use overlane_home::internal::{is_backup, recover_locked};

use super::{Backup, BackupError, Home, HomeError, KeyLock, Loss, Recovered, Sources};
use crate::runtime::Clock;

/// Restores the backup at `from` into a home without an account. The node can start at once. It may be
/// [suspended](super::HomeDir::is_suspended) until [`Home::confirm_restore`]. An interrupted call can be repeated.
///
/// # Errors
/// [`BackupError`]. Nothing is written if the backup is incomplete or was modified.
pub fn restore(home: &Home, from: &Path) -> Result<Backup, BackupError> {
    overlane_home::restore(home, from, &|| home.revoke_invitations())
}

impl Home {
    /// Creates a home for an account that may have run elsewhere. It sets the fence, as [`recover`] does, so that
    /// nothing that the account has admitted is admitted again. Once the node proves to own or administer an overlay, it is
    /// [suspended](super::HomeDir::is_suspended) until [`confirm_restore`](Self::confirm_restore).
    ///
    /// # Errors
    /// A setting is invalid, or the home has an account or cannot be written.
    pub fn import_account(&self, account: &Account, key_lock: &KeyLock) -> Result<(), BackupError> {
        let settings = self.settings(&Sources::of_process())?;
        // A database has its own record of what was admitted, and another daemon may be serving it.
        let is_embedded = settings.config.postgres_url.is_none();
        self.init_imported(account, key_lock, is_embedded)?;
        if is_embedded {
            recover(self, Loss::ReplayStore)?;
        }
        Ok(())
    }

    /// Like [`HomeDir::confirm_restore`](super::HomeDir::confirm_restore), also for a stopped node in PostgreSQL.
    ///
    /// # Errors
    /// Those of that method, or the database cannot be reached or is in use by another home.
    pub fn confirm_restore(&self) -> Result<bool, HomeError> {
        #[cfg(feature = "postgres")]
        if self.is_in_postgres()? {
            match self.lock_for_editing() {
                Ok(leased) => return leased.home.0.confirm_restore(),
                // The running node has the lease.
                Err(crate::NodeError::Home(HomeError::InUse { .. })) => {}
                Err(crate::NodeError::Home(error)) => return Err(error),
                Err(error) => return Err(store_error(error).into()),
            }
        }
        self.0.confirm_restore()
    }
}

/// Makes a stopped node's lost, rolled-back or damaged replay store safe to start with.
///
/// The node then refuses every transaction that it may have admitted before, including all mail
/// that was sent earlier. Outboxes retransmit their messages. Nothing is deleted.
///
/// With [`Loss::WholeHome`], and on a database, the node may be [suspended](super::HomeDir::is_suspended) afterwards.
/// After an interrupted call with [`Loss::WholeHome`], any call recovers the whole home.
///
/// # Errors
/// The home is in use, is a backup, or cannot be written.
pub fn recover(home: &Home, loss: Loss) -> Result<Recovered, BackupError> {
    home.require_account()?;
    if is_backup(home)? {
        return Err(BackupError::IsCopy(home.dir().to_owned()));
    }
    // If the clock was set back, the marker's last write is the better bound.
    let written = fs::metadata(home.marker_path()).and_then(|it| it.modified());
    let written = written
        .ok()
        .and_then(|it| it.duration_since(UNIX_EPOCH).ok());
    let written_ms = written.and_then(|it| u64::try_from(it.as_millis()).ok());
    let now_ms = || Clock::wall_ms().max(written_ms.unwrap_or_default());
    #[cfg(feature = "postgres")]
    if let Some(recovered) = home.recover_postgres(now_ms).map_err(of_node)? {
        return Ok(recovered);
    }
    home.require_embedded("a recovery without PostgreSQL support")?;
    let _lock = home.lock()?;
    recover_locked(home, loss, now_ms(), &|| home.revoke_invitations())
}

#[cfg(feature = "postgres")]
fn of_node(error: crate::NodeError) -> BackupError {
    match error {
        crate::NodeError::Home(error) => error.into(),
        crate::NodeError::Backup(error) => error,
        other => store_error(other).into(),
    }
}

#[cfg(feature = "postgres")]
fn store_error(error: crate::NodeError) -> overlane_core::store::StoreError {
    match error {
        crate::NodeError::Store(error) => error,
        other => overlane_core::store::StoreError::Poisoned {
            cause: other.to_string(),
        },
    }
}
