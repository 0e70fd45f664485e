//! Locks a stopped home to change its contacts or to encrypt its queues.

use std::fmt;

use overlane_core::store::StoreError;
use overlane_home::files;
#[cfg(not(feature = "postgres"))]
use overlane_home::internal::Mismatch;
use overlane_home::internal::is_backup;
use overlane_relay::refs::store::Store;

use super::{BackupError, Home, HomeError, HomeLock, StoreName};
use crate::NodeError;
use crate::contacts::{Accept, ContactError, Contacts};

/// A stopped home whose contacts and membership may be changed until this is dropped.
#[must_use]
pub struct EditableHome {
    pub(super) home: Home,
    pub(super) _held: Box<dyn Send + Sync>,
    pub(super) open_references: Box<dyn Fn() -> OpenedReferences + Send + Sync>,
}

/// The reference store of a stopped home; `None` if it has none yet.
pub(super) type OpenedReferences = Result<Option<Box<dyn Store<Error = StoreError>>>, NodeError>;

impl std::ops::Deref for EditableHome {
    type Target = Home;

    fn deref(&self) -> &Home {
        &self.home
    }
}

impl fmt::Debug for EditableHome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.home.fmt(f)
    }
}

impl Home {
    /// Locks a stopped home. If its data is in PostgreSQL, also takes the lease and refreshes the
    /// contacts and the membership.
    ///
    /// # Errors
    /// The home or its database is in use, or the database cannot be used.
    pub fn lock_for_editing(&self) -> Result<EditableHome, NodeError> {
        #[cfg(feature = "postgres")]
        if self.is_in_postgres()?
            && let Some(postgres) = self.stopped_postgres()?
        {
            return postgres.edit();
        }
        let lock: HomeLock = self.lock()?;
        let home = self.clone();
        Ok(EditableHome {
            home: self.clone(),
            _held: Box::new(lock),
            open_references: Box::new(move || home.embedded_references()),
        })
    }

    fn embedded_references(&self) -> OpenedReferences {
        self.check_present(StoreName::References)?;
        if !files::exists(&self.references_path())? {
            return Ok(None);
        }
        Ok(Some(Box::new(self.open_references()?)))
    }

    /// Refuses a home that needs a database.
    #[cfg(not(feature = "postgres"))]
    pub(super) fn refuse_postgres(&self, settings: &super::Settings) -> Result<(), NodeError> {
        let message = "postgres.url is set, but this program was built without PostgreSQL support";
        match settings.config.postgres_url {
            Some(_) => Err(Mismatch::Unsupported.error(message).into()),
            None if self.is_in_postgres()? => Err(self.url_missing().into()),
            None => Ok(()),
        }
    }

    /// Reads the contacts; a home without the file has none. Change them only while holding the
    /// home through [`lock_for_editing`](Self::lock_for_editing), because a running node does not read the file again.
    ///
    /// # Errors
    /// The home has no account, or the file is unreadable, damaged or of a later version.
    pub fn contacts(&self, accept: Accept) -> Result<Contacts, ContactError> {
        Contacts::load(self, accept)
    }

    /// Encrypts the queue store of a stopped node if it [needs](super::HomeDir::queues_need_encryption) that.
    /// A node does the same when it starts.
    ///
    /// # Errors
    /// The home is in use or is a backup, its key cannot be read, the store is damaged, or the disk
    /// has no room for a copy of it. No message is lost.
    pub fn encrypt_queues(&self) -> Result<(), NodeError> {
        if !self.queues_need_encryption() {
            return Ok(());
        }
        let _lock = self.lock()?;
        if is_backup(self)? {
            return Err(BackupError::IsCopy(self.dir().to_owned()).into());
        }
        self.check_present(StoreName::Queues)?;
        match self.convert_queues(&self.queue_keys()?) {
            Err(HomeError::Store(error)) => Err(error.into()),
            converted => Ok(converted?),
        }
    }
}
