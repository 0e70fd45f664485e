//! Fences a database that may have lost commits, so that it is safe to serve.

use std::sync::Arc;

use overlane_core::store::RecordStore;
use overlane_peer::restore::{RestoredStores, mark_restored};
use overlane_storage_native::fence::fence_store;
use overlane_storage_postgres::LogsKind;

use super::{PostgresHome, ReplayStore, Tenure};
use crate::NodeError;
use crate::home::Recovered;
use crate::runtime::Clock;

impl PostgresHome {
    /// Fences the stores unless the database provably has every commit. Returns the reason if it did.
    pub(super) fn vouch(&self, tenure: &Arc<Tenure>) -> Result<Option<&'static str>, NodeError> {
        let doubt = tenure.lease.doubt()?;
        if let Some(reason) = doubt {
            tracing::warn!(
                reason,
                "the database may lack recent commits; fencing it as after a restore"
            );
            tenure.home.start_review()?;
            self.fence(tenure, Clock::wall_ms)?;
        } else {
            tenure.lease.vouch()?;
            self.save_marker(true)?;
        }
        Ok(doubt)
    }

    /// All stores share the database, so all of them count as older. Safe to interrupt and repeat.
    pub(super) fn fence(
        &self,
        tenure: &Arc<Tenure>,
        now_ms: impl FnOnce() -> u64,
    ) -> Result<Recovered, NodeError> {
        let mut store = ReplayStore::open(tenure)?;
        let scan = store.scan()?;
        // The clock is read under the lease, after the last admission of any node.
        let now_ms = now_ms();
        let (fence, cleared) = fence_store(&mut store, scan, now_ms, |_| Ok(()))?;
        let close_invitations = || tenure.home.revoke_invitations().map_err(NodeError::from);
        mark_restored(
            RestoredStores {
                replay: &mut store,
                queues: Some(&mut tenure.lease.queues()?),
                groups: Some(tenure.lease.logs(LogsKind::Groups)?),
            },
            close_invitations,
            &fence,
            now_ms,
        )?;
        tenure.lease.finish_recovery(Clock::wall_ms())?;
        tenure.lease.vouch()?;
        self.save_marker(true)?;
        Ok(Recovered::in_place(fence.latest_ms(), cleared))
    }
}
