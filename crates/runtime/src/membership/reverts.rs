//! Ends access again that witnesses report as ended before the home went back in time.
//!
//! Invariant: the references learn of a change only once it is saved. Until then they keep its report, also across a
//! restart.

use std::error::Error;

use overlane_core::overlay::InvitationId;
use overlane_peer::refs::Forgotten;
use tokio::time::sleep;

use super::Registrar;
use super::registrar::SAVE_RETRY;
use crate::runtime::WeakDriver;

impl Registrar {
    /// Revokes an invitation that a witness reports as revoked or used up. It retries until the driver has ended.
    pub(crate) async fn revoke_again(self, id: InvitationId, driver: WeakDriver) {
        tracing::warn!(%id, "this home has gone back in time; revoking an invitation again");
        while driver.is_running() {
            let revoked = self.edit(move |membership, _| {
                // The invitation may have been revoked meanwhile.
                let _ = membership.end_revived(id);
                Ok(())
            });
            if revoked.await.is_ok() {
                return;
            }
            sleep(SAVE_RETRY).await;
        }
    }

    /// Applies the blocks and the uses of invitations that a witness has returned. It retries until the driver has ended.
    pub(crate) async fn restrict_again(self, forgotten: Forgotten, driver: WeakDriver) {
        while driver.is_running() {
            if let Err(error) = self.save_restrictions(&forgotten).await {
                tracing::error!(%error, "cannot save the restrictions that a peer has returned; will retry");
            } else {
                let saved = driver.post(move |host, now| {
                    host.peer_mut().update_references(now, |references| {
                        references.handle_restrictions_saved(forgotten.at_ms);
                    });
                });
                saved.await;
                return;
            }
            sleep(SAVE_RETRY).await;
        }
    }

    async fn save_restrictions(
        &self,
        forgotten: &Forgotten,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let uses_left = forgotten.restrictions.uses_left.clone();
        if !uses_left.is_empty() && self.gate().current().is_some() {
            let limited = self.edit(move |membership, _| {
                for (key, uses) in &uses_left {
                    // The invitation may be newer than this home.
                    let _ = membership.limit_uses(InvitationId::of(key), *uses);
                }
                Ok(())
            });
            limited.await?;
        }
        for &account in &forgotten.unblocks {
            if self.contacts().unblock(account).await? {
                tracing::warn!(%account, "a newer mark shows that this account was unblocked; unblocked it again");
            }
        }
        for &account in &forgotten.restrictions.blocks {
            if self.contacts().block(account).await? {
                tracing::warn!(%account, "this home has gone back in time; blocked an account again");
            }
        }
        Ok(())
    }
}
