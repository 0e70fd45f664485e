//! Administrators, the recovery key and the replacement of an owner.

use overlane_core::Did;
use overlane_core::identity::Signer;
use overlane_host::lifecycle::{SetAsideMail, SurveyWait};
use zeroize::Zeroizing;

use super::{
    Anchor, Denied, Members, Membership, MembershipError, Mismatch, RecoveryKey, Registrar,
};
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
        self.await_changes_of(account).await;
        self.edit(move |it, signer, now_ms| it.dismiss(account, signer, now_ms))
            .await
    }

    /// As [`Members::remove`], but the invitation that admitted it stays valid for other accounts.
    pub async fn remove_keeping_invitation(&self, account: Did) -> Result<(), NodeError> {
        self.await_changes_of(account).await;
        self.edit(move |membership, signer, now_ms| {
            membership.remove_keeping_invitation(account, signer, now_ms)
        })
        .await
    }

    /// Admits a former member again without a ticket, overriding every earlier removal. Servers then release
    /// [its mail](Self::set_aside_mail).
    pub async fn readmit(&self, account: Did) -> Result<(), NodeError> {
        self.edit(move |it, signer, now_ms| it.readmit(account, signer, now_ms))
            .await
    }

    /// As [`readmit`](Self::readmit), but the servers first delete the mail that they have set aside, which this returns.
    /// If a server does not answer, it fails with `overlay/mail_not_discarded`, and the account stays removed.
    pub async fn readmit_discarding_mail(&self, account: Did) -> Result<SetAsideMail, NodeError> {
        // The trial and the count find the usual reasons for a failure before any mail is deleted.
        self.edit(move |membership, signer, now_ms| {
            membership.clone().readmit(account, signer, now_ms)
        })
        .await?;
        let mail = self.set_aside_mail(account).await?;
        if mail.is_partial || self.survey_removed(account, true).await?.is_partial {
            return Err(MembershipError::MailNotDiscarded(account).into());
        }
        self.readmit(account).await?;
        Ok(mail)
    }

    /// Asks the servers how much uncollected mail of a removed member they keep from its recipients. They keep it until
    /// it expires, and release it on a readmission. There is none unless the account is removed.
    pub async fn set_aside_mail(&self, account: Did) -> Result<SetAsideMail, NodeError> {
        self.survey_removed(account, false).await
    }

    async fn survey_removed(
        &self,
        account: Did,
        discards: bool,
    ) -> Result<SetAsideMail, NodeError> {
        self.waits.ready().await;
        if !matches!(
            self.registrar.gate().check(account),
            Err(Denied::Removed(_))
        ) {
            return Ok(SetAsideMail::default());
        }
        let ended = self.waits.run(SurveyWait::new(account, discards)).await;
        Ok(ended.ok_or(NodeError::Closed)?.1)
    }

    /// At the owner, registers the public half of the recovery key. It cannot be replaced.
    pub async fn set_recovery_key(&self, anchor: Anchor) -> Result<(), NodeError> {
        self.edit(move |it, signer, _| it.set_recovery_key(anchor, signer))
            .await
    }

    /// At any other member, takes over as the owner. Removes the previous owner and dismisses every
    /// administrator. The node does not keep `key`.
    pub async fn recover(&self, key: &RecoveryKey) -> Result<(), NodeError> {
        self.take_over(key, Membership::recover).await
    }

    /// As [`recover`](Self::recover), but the previous owner stays an ordinary member. This takes a team off its server.
    pub async fn recover_keeping_owner(&self, key: &RecoveryKey) -> Result<(), NodeError> {
        self.take_over(key, Membership::recover_keeping_owner).await
    }

    async fn take_over(
        &self,
        key: &RecoveryKey,
        recover: fn(&mut Membership, &RecoveryKey, &Signer, u64) -> Result<(), MembershipError>,
    ) -> Result<(), NodeError> {
        // The new owner signs the whole roster, so it must not leave out the changes that this node has missed.
        self.waits.ready().await;
        self.registrar
            .gate()
            .current()
            .ok_or(MembershipError::NotPrivate)?;
        let key = key.clone();
        self.edit(move |membership, signer, now_ms| recover(membership, &key, signer, now_ms))
            .await
    }

    /// The members that cannot follow these changes, among those that linked since the node started.
    pub fn mismatches(&self) -> Vec<(Did, Mismatch)> {
        self.registrar.gate().mismatches()
    }

    /// A dismissal ends the changes to the directory that the owner lacks, so it first gets those that its server has.
    pub(super) async fn await_changes_of(&self, account: Did) {
        if self.registrar.gate().governs(account) {
            self.waits.ready().await;
        }
    }

    pub(super) async fn edit(&self, change: impl Change) -> Result<(), NodeError> {
        let was_ready = self.waits.readiness().is_ready;
        match self.edit_now(change.clone()).await {
            // While this node was off, the account may have joined, or this node may have been appointed.
            Err(
                MembershipError::UnknownMember(_)
                | MembershipError::NotOwner(_)
                | MembershipError::NameInUse { .. },
            ) if !was_ready => {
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
