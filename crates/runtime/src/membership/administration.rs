//! Administrators, the recovery key and the replacement of an owner.

use overlane_core::Did;
use overlane_core::identity::Signer;
use zeroize::Zeroizing;

use super::{Anchor, Members, Membership, MembershipError, Mismatch, RecoveryKey, Registrar};
use crate::NodeError;
use crate::runtime::Clock;

/// Changes who governs a private overlay. Each change is durable on return, and fails with
/// [`NodeError::Membership`] if this node may not make it.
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
pub struct Administration(Registrar);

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
        Administration(self.0.parts().registrar.clone())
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
        self.edit(move |it, signer, now_ms| it.remove_keeping_invitation(account, signer, now_ms))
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
        let key = key.clone();
        self.edit(move |it, signer, now_ms| it.recover(&key, signer, now_ms))
            .await
    }

    /// The members that cannot follow these changes, among those that linked since the node started.
    pub fn mismatches(&self) -> Vec<(Did, Mismatch)> {
        self.0.gate().mismatches()
    }

    async fn edit(
        &self,
        change: impl Fn(&mut Membership, &Signer, u64) -> Result<(), MembershipError> + Send + 'static,
    ) -> Result<(), NodeError> {
        let edited = self
            .0
            .edit(move |it, signer| change(it, signer, Clock::wall_ms()));
        Ok(edited.await?)
    }
}
