//! Inspects and repairs the database of a stopped node. Most of this takes the lease, and so fails
//! while a node of the identity is active anywhere.

use std::sync::Arc;

use overlane_core::store::StoreError;
use overlane_delivery::{QueueLimits, QueueStats, QueueStore};
use overlane_home::internal::{document_name, save_locally, served_references_in};
use overlane_logs::LogStore;
use overlane_relay::refs::store::Store;
use overlane_storage_native::StoreAdmin;
use overlane_storage_postgres::{LogsKind, PostgresLogs, Purpose, Status};

use super::{Marker, PostgresHome, ReplayStore, Tenure};
use crate::NodeError;
use crate::delivery::Apps;
use crate::home::{EditableHome, Home, Recovered, StoreName, apps, queue_stats};

/// Envelopes that one query reads during a verification.
const VERIFY_PAGE: usize = 256;

impl PostgresHome {
    /// Checks that the node could use the database, without taking the lease. `None` if the first
    /// start has yet to create the schema.
    ///
    /// # Errors
    /// The database cannot be reached or must not be used.
    pub fn inspect(&self) -> Result<Option<Status>, StoreError> {
        self.0.database.inspect(Purpose::Serve)
    }

    /// Opens the replay store, which holds the lease and the home's lock until it is dropped.
    ///
    /// # Errors
    /// The database is in use, cannot be reached or must not be used.
    pub fn open_replay(&self) -> Result<Box<dyn StoreAdmin>, NodeError> {
        Ok(Box::new(ReplayStore::open(&self.take_lease()?)?))
    }

    /// Reads every row of a store and compares it with its checksum.
    ///
    /// # Errors
    /// Those of [`open_replay`](Self::open_replay), or [`StoreError::Damaged`].
    pub fn verify(&self, store: StoreName) -> Result<(), NodeError> {
        let tenure = self.take_lease()?;
        let lease = &tenure.lease;
        match store {
            // A damaged record blocks only its stream. The scan names it.
            StoreName::Replay => drop(ReplayStore::open(&tenure)?),
            StoreName::Queues => verify_queues(&mut lease.queues()?)?,
            StoreName::Mail => verify_logs(&mut lease.logs(LogsKind::Mail)?)?,
            StoreName::Groups => verify_logs(&mut lease.logs(LogsKind::Groups)?)?,
            StoreName::References => drop(lease.references()?.rows()?),
        }
        Ok(())
    }

    /// Updates the home's copies of the contacts, the membership and the record of a restore, without taking the lease.
    ///
    /// # Errors
    /// The database cannot be reached or must not be used.
    pub fn refresh_files(&self) -> Result<(), NodeError> {
        let paths = [self.0.home.contacts_path(), self.0.home.membership_path()];
        // Files from before the first start are not overwritten.
        if !self.files_are_copies() && paths.iter().any(|path| path.exists()) {
            return Ok(());
        }
        for path in paths {
            let stored = self.0.database.document(&document_name(&path))?;
            if stored.is_some() {
                self.save_marker(true)?;
            }
            save_locally(&path, stored.as_deref())?;
        }
        if self.files_are_copies() {
            let name = document_name(&self.0.home.review_path());
            let stored = self.0.database.document(&name)?;
            self.0.home.refresh_review(stored.as_deref())?;
        }
        Ok(())
    }

    pub(in crate::home) fn edit(&self) -> Result<EditableHome, NodeError> {
        let tenure = self.take_lease()?;
        Ok(EditableHome {
            home: tenure.home.clone(),
            _held: Box::new(Arc::clone(&tenure)),
            open_references: Box::new(move || Ok(Some(Box::new(tenure.lease.references()?)))),
        })
    }

    pub(in crate::home) fn queue_stats(
        &self,
        limits: QueueLimits,
    ) -> Result<Option<QueueStats>, NodeError> {
        if self.inspect()?.is_none() {
            return Ok(None);
        }
        let (own, tenure) = (self.0.home.account_key()?.0.did(), self.take_lease()?);
        queue_stats::read(tenure.lease.queues()?, own, limits).map(Some)
    }

    pub(in crate::home) fn apps(&self, limits: QueueLimits) -> Result<Apps, NodeError> {
        let (own, tenure) = (self.0.home.account_key()?.0.did(), self.take_lease()?);
        apps::open(tenure.lease.queues()?, own, limits, tenure)
    }

    fn take_lease(&self) -> Result<Arc<Tenure>, NodeError> {
        Tenure::begin(self, self.0.database.acquire(Purpose::Serve)?)
    }

    fn recover(&self, now_ms: impl FnOnce() -> u64) -> Result<Recovered, NodeError> {
        let lease = self.0.database.acquire(Purpose::Recover)?;
        let tenure = Tenure::begin(self, lease)?;
        let references = tenure.lease.references().ok();
        tenure.home.mark_copy(
            references.and_then(|mut store| served_references_in(&mut store)),
            tenure.lease.queues().map(Some),
            tenure.lease.logs(LogsKind::Groups).map(Some),
        )?;
        self.fence(&tenure, now_ms)
    }
}

impl Home {
    /// Recovers the database of this home; `None` if it has embedded stores.
    pub(in crate::home) fn recover_postgres(
        &self,
        now_ms: impl FnOnce() -> u64,
    ) -> Result<Option<Recovered>, NodeError> {
        let Some(settings) = self.postgres_settings()? else {
            return Ok(None);
        };
        // A recovery also replaces a corrupt marker.
        let locked = self.lock_postgres(&settings, |home| Ok(Marker::read(home).ok().flatten()))?;
        locked.map(|it| it.recover(now_ms)).transpose()
    }
}

fn verify_queues(store: &mut impl QueueStore) -> Result<(), StoreError> {
    let mut from = Vec::new();
    while let Some((key, _)) = store.first(&from, &[u8::MAX])? {
        from = key;
        from.push(0);
    }
    Ok(())
}

fn verify_logs(store: &mut PostgresLogs) -> Result<(), StoreError> {
    store.rows(&[])?;
    for log in store.logs()? {
        let mut from = 0;
        while let Some((last, _)) = store.envelopes(&log, from, VERIFY_PAGE)?.pop() {
            from = last.seq.saturating_add(1);
        }
    }
    Ok(())
}
