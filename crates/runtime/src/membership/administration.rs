//! Administrators, the recovery key and the replacement of an owner.

use overlane_core::Did;
use overlane_core::identity::Signer;
use zeroize::Zeroizing;

use super::{Anchor, Members, Membership, MembershipError, Mismatch, RecoveryKey, Registrar};
use crate::NodeError;
use crate::runtime::{Clock, Waits};

/// Changes who governs a private overlay. Each change is durable on return, and fails with
/// [`NodeError::Membership`] if this node may not make it. Just after a start, a change that the saved members would
/// refuse waits until the node is [ready](Members::ready).
///
/// ```no_run
/// # use overlane_runtime::Node;
/// # async fn example(owner: Node, ann: Node) -> Result<(), Box<dyn std::error::Error>> {
/// owner.members().administration().appoint(ann.did()).await?;
///
/// let key = overlane_runtime::membership::new_recovery_key()?;
/// println!("keep this offline: {key}");
/// owner.members().administration().set_recovery_key(key.anchor()).await?;
///
/// // The owner's node is lost or stolen.
/// ann.members().administration().recover(&key).await?;
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
pub struct Administration {
    registrar: Registrar,
    waits: Waits,
}

/// Generates a recovery key. Store it before [`Administration::set_recovery_key`] makes it final.
///
/// # Errors
/// The operating system's random generator failed.
pub fn new_recovery_key() -> Result<RecoveryKey, NodeError> {
    let mut seed = Zeroizing::new([0; 32]);
    getrandom::fill(seed.as_mut_slice()).map_err(|error| NodeError::Random {
        cause: error.to_string(),
    })?;
    Ok(RecoveryKey::from_seed(seed))
}

impl Members {
    /// The administrators and recovery key of this node's private overlay.
    pub fn administration(&self) -> Administration {
        Administration {
            registrar: self.0.parts().registrar.clone(),
            waits: self.0.parts().waits.clone(),
        }
    }
}

impl Administration {
    /// At the owner, lets a member invite and remove others, also while the owner is offline.
    pub async fn appoint(&self, account: Did) -> Result<(), NodeError> {
        self.edit(move |it, signer, now_ms| it.appoint(account, signer, now_ms))
            .await
    }

    /// At the owner, makes an administrator an ordinary member again.
    pub async fn dismiss(&self, account: Did) -> Result<(), NodeError> {
        self.edit(move |it, signer, now_ms| it.dismiss(account, signer, now_ms))
            .await
    }

    /// As [`Members::remove`], but this node's invitations stay valid for other accounts.
    pub async fn remove_keeping_invitation(&self, account: Did) -> Result<(), NodeError> {
        self.remove_by(account, move |membership, signer, now_ms| {
            membership.remove_keeping_invitation(account, signer, now_ms)
        })
        .await
    }

    /// Admits a former member again without a ticket, overriding every earlier removal.
    pub async fn readmit(&self, account: Did) -> Result<(), NodeError> {
        self.edit(move |it, signer, now_ms| it.readmit(account, signer, now_ms))
            .await
    }

    /// At the owner, registers the public half of the recovery key. It cannot be replaced.
    pub async fn set_recovery_key(&self, anchor: Anchor) -> Result<(), NodeError> {
        self.edit(move |it, signer, _| it.set_recovery_key(anchor, signer))
            .await
    }

    /// At any other member, takes over as the owner. Removes the previous owner and dismisses every
    /// administrator. The node does not keep `key`.
    pub async fn recover(&self, key: &RecoveryKey) -> Result<(), NodeError> {
        // The new owner signs the whole roster, so it must not leave out the changes that this node has missed.
        self.waits.ready().await;
        let membership = self.registrar.gate().current();
        let owner = membership.ok_or(MembershipError::NotPrivate)?.owner();
        let key = key.clone();
        self.remove_by(owner, move |membership, signer, now_ms| {
            membership.recover(&key, signer, now_ms)
        })
        .await
    }

    /// The members that cannot follow these changes, among those that linked since the node started.
    pub fn mismatches(&self) -> Vec<(Did, Mismatch)> {
        self.registrar.gate().mismatches()
    }

    /// Makes a change that removes `account`, and logs whose mail that deletes.
    pub(super) async fn remove_by(
        &self,
        account: Did,
        change: impl Change,
    ) -> Result<(), NodeError> {
        let recipients = self
            .waits
            .driver
            .call(move |host, _| host.peer().recipients_of_copies(account))
            .await;
        self.edit(change).await?;
        for recipient in recipients.into_iter().flatten() {
            tracing::warn!(removed = %account, %recipient, "the removal deletes mail that its recipient has not collected");
        }
        Ok(())
    }

    pub(super) async fn edit(&self, change: impl Change) -> Result<(), NodeError> {
        let was_ready = self.waits.readiness().is_ready;
        match self.edit_now(change.clone()).await {
            // While this node was off, the account may have joined, or this node may have been appointed.
            Err(MembershipError::UnknownMember(_) | MembershipError::NotOwner(_)) if !was_ready => {
                self.waits.ready().await;
                Ok(self.edit_now(change).await?)
            }
            edited => Ok(edited?),
        }
    }

    async fn edit_now(&self, change: impl Change) -> Result<(), MembershipError> {
        self.registrar
            .edit(move |membership, signer| change(membership, signer, Clock::wall_ms()))
            .await
    }
}

/// A change of membership, given this node's signer and the Unix time in milliseconds.
pub(super) trait Change:
    Fn(&mut Membership, &Signer, u64) -> Result<(), MembershipError> + Clone + Send + 'static
{
}

impl<F> Change for F where
    F: Fn(&mut Membership, &Signer, u64) -> Result<(), MembershipError> + Clone + Send + 'static
{
}
