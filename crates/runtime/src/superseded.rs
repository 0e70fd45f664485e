//! Keeps the released methods of [`Node`] that a builder or a handle has replaced.

use std::time::Duration;

use bytes::Bytes;
use overlane_core::identity::{DelegateeKey, Signer};
use overlane_core::seal::SealError;
use overlane_core::transaction::{Data, Message};
use overlane_core::{Did, TransactionDigest};
use tokio::sync::watch;

use crate::inbox::{InboxError, MailStatus};
use crate::membership::{Administration, Invitation, InvitationId};
use crate::refs::{
    KeptView, RedeemError, Ref, ReferenceError, ReferenceStatus, Service, Ticket, Token,
};
use crate::{Delivery, Node, NodeError, Progress, Receipt, Sealing, SendError, Sending, SentMail};

impl Node {
    #[deprecated(
        since = "0.11.0",
        note = "returns `true` once any link is open, even if `peer` is offline; use `ping(peer)` to test a peer, or `linked(peer)` to wait for its link"
    )]
    #[doc(hidden)]
    pub async fn reachable(&self, peer: Did) -> bool {
        self.await_route(peer).await
    }
}

// These warn, because their names do not show that they can lose the message.
impl Node {
    #[deprecated(
        since = "0.9.0",
        note = "can lose the message; use `message(to, body)` for durable delivery, or `transaction(to, message)` for the same behaviour"
    )]
    #[doc(hidden)]
    pub async fn send(&self, destination: Did, message: Message<'_>) -> Result<Receipt, SendError> {
        self.transaction(destination, message).await
    }

    #[deprecated(
        since = "0.9.0",
        note = "can lose the message; use `message(to, body)` for durable delivery, or `transaction(to, message).sealing(..)` for the same behaviour"
    )]
    #[doc(hidden)]
    pub async fn send_as(
        &self,
        destination: Did,
        message: Message<'_>,
        sealing: Sealing,
    ) -> Result<Receipt, SendError> {
        self.transaction(destination, message)
            .sealing(sealing)
            .await
    }

    #[deprecated(
        since = "0.9.0",
        note = "can lose the message; use `message(to, body)` for durable delivery, or `transaction(to, message).sealing(..).progress(..)` for the same behaviour"
    )]
    #[doc(hidden)]
    pub async fn send_watched(
        &self,
        destination: Did,
        message: Message<'_>,
        sealing: Sealing,
        progress: watch::Sender<Progress>,
    ) -> Result<Receipt, SendError> {
        self.transaction(destination, message)
            .sealing(sealing)
            .progress(progress)
            .await
    }

    #[deprecated(
        since = "0.9.0",
        note = "can lose the message; use `message(to, body)` for durable delivery, or `transaction(to, message).sealing(..).progress(..).start()` for the same behaviour"
    )]
    #[doc(hidden)]
    pub async fn sending(
        &self,
        destination: Did,
        message: Message<'_>,
        sealing: Sealing,
        progress: watch::Sender<Progress>,
    ) -> Result<Sending, SendError> {
        self.transaction(destination, message)
            .sealing(sealing)
            .progress(progress)
            .start()
            .await
    }

    #[deprecated(
        since = "0.9.0",
        note = "can lose the message; use `message(to, body)` for durable delivery, or `transaction(to, message).try_start()` for the same behaviour"
    )]
    #[doc(hidden)]
    pub fn post(&self, destination: Did, message: Message<'_>) -> Result<Sending, SendError> {
        self.transaction(destination, message).try_start()
    }

    #[deprecated(
        since = "0.9.0",
        note = "can lose the message; use `message(to, body)` for durable delivery, or `transaction(to, message).sealing(..).try_start()` for the same behaviour"
    )]
    #[doc(hidden)]
    pub fn post_as(
        &self,
        destination: Did,
        message: Message<'_>,
        sealing: Sealing,
    ) -> Result<Sending, SendError> {
        self.transaction(destination, message)
            .sealing(sealing)
            .try_start()
    }

    #[deprecated(
        since = "0.9.0",
        note = "can lose the message; use `message(to, body)` for durable delivery, or `transaction(to, message).or_hold()` for the same behaviour"
    )]
    #[doc(hidden)]
    pub async fn send_or_hold(
        &self,
        destination: Did,
        message: Message<'_>,
    ) -> Result<SentMail, SendError> {
        self.transaction(destination, message).or_hold().await
    }

    #[deprecated(
        since = "0.9.0",
        note = "can lose the message; use `message(to, body)` for durable delivery, or `presigned(signed)` for the same behaviour"
    )]
    #[doc(hidden)]
    pub async fn offer_again(&self, signed: impl Into<Bytes>) -> Result<Receipt, SendError> {
        self.presigned(signed).await
    }

    #[deprecated(
        since = "0.9.0",
        note = "can lose the message; use `message(to, body)` for durable delivery, or `presigned(signed).via(peer)` for the same behaviour"
    )]
    #[doc(hidden)]
    pub async fn offer_via(
        &self,
        peer: Did,
        signed: impl Into<Bytes>,
    ) -> Result<Receipt, SendError> {
        self.presigned(signed).via(peer).await
    }
}

// These have only moved, so their callers get no warning.
impl Node {
    /// Use [`refs().export`](crate::refs::Refs::export).
    #[doc(hidden)]
    pub async fn export(&self, service: impl Service) -> Result<Ref, ReferenceError> {
        self.refs().export(service).await
    }

    /// Use [`refs().attach`](crate::refs::Refs::attach).
    #[doc(hidden)]
    pub async fn attach(&self, token: Token, service: impl Service) -> Result<Ref, ReferenceError> {
        self.refs().attach(token, service).await
    }

    /// Use [`refs().restore`](crate::refs::Refs::restore).
    #[doc(hidden)]
    pub async fn restore(&self, token: Token) -> Result<Ref, ReferenceError> {
        self.refs().restore(token).await
    }

    /// Use [`refs().forget`](crate::refs::Refs::forget).
    #[doc(hidden)]
    pub async fn forget(&self, token: Token) -> Result<(), ReferenceError> {
        self.refs().forget(token).await
    }

    /// Use [`refs().ticket`](crate::refs::Refs::ticket).
    #[doc(hidden)]
    pub async fn ticket(&self, token: Token) -> Result<Ticket, ReferenceError> {
        self.refs().ticket(token).await
    }

    /// Use [`refs().redeem`](crate::refs::Refs::redeem).
    #[doc(hidden)]
    pub async fn redeem(&self, ticket: &Ticket) -> Result<Ref, RedeemError> {
        self.refs().redeem(ticket).await
    }

    /// Use [`refs().kept`](crate::refs::Refs::kept).
    #[doc(hidden)]
    pub async fn kept(&self) -> Result<Vec<KeptView>, ReferenceError> {
        self.refs().kept().await
    }

    /// Use [`refs().status`](crate::refs::Refs::status).
    #[doc(hidden)]
    pub async fn references(&self) -> Result<ReferenceStatus, ReferenceError> {
        self.refs().status().await
    }

    /// Use [`mailbox().take`](crate::Mailbox::take).
    #[doc(hidden)]
    pub async fn take_mail(
        &self,
        digest: Option<TransactionDigest>,
    ) -> Result<Delivery, InboxError> {
        self.mailbox().take(digest).await
    }

    /// Use [`mailbox().fetch`](crate::Mailbox::fetch).
    #[doc(hidden)]
    pub async fn fetch_mail(&self) -> Result<(), NodeError> {
        self.mailbox().fetch().await
    }

    /// Use [`mailbox().open`](crate::Mailbox::open).
    #[doc(hidden)]
    pub fn open_mail(&self, delivery: &Delivery) -> Result<Data, SealError> {
        self.mailbox().open(delivery)
    }

    /// Use [`mailbox().probe`](crate::Mailbox::probe).
    #[doc(hidden)]
    pub async fn probe_inbox(
        &self,
        within: Duration,
    ) -> Result<Vec<(Did, Option<Duration>)>, InboxError> {
        self.mailbox().probe(within).await
    }

    /// Use [`mailbox().status`](crate::Mailbox::status).
    #[doc(hidden)]
    pub async fn mail(&self) -> Result<MailStatus, NodeError> {
        self.mailbox().status().await
    }

    /// Use [`members().own_refusal`](crate::membership::Members::own_refusal).
    #[doc(hidden)]
    pub fn overlay_refusal(&self) -> Option<(String, String)> {
        self.members().own_refusal()
    }

    /// Use [`members().accept_invitation`](crate::membership::Members::accept_invitation).
    #[doc(hidden)]
    pub async fn accept_invitation(&self, invitation: &Invitation) -> Result<(), NodeError> {
        self.members().accept_invitation(invitation).await
    }

    /// Use [`members().remove`](crate::membership::Members::remove).
    #[doc(hidden)]
    pub async fn remove_member(&self, account: Did) -> Result<(), NodeError> {
        self.members().remove(account).await
    }

    /// Use [`members().revoke_invitation`](crate::membership::Members::revoke_invitation).
    #[doc(hidden)]
    pub async fn revoke_invitation(&self, id: InvitationId) -> Result<(), NodeError> {
        self.members().revoke_invitation(id).await
    }

    /// Use [`members().administration`](crate::membership::Members::administration).
    #[doc(hidden)]
    pub fn administration(&self) -> Administration {
        self.members().administration()
    }

    /// Use [`delegatees().current`](crate::Delegatees::current).
    #[doc(hidden)]
    pub fn delegatee(&self) -> (DelegateeKey, u64) {
        self.delegatees().current()
    }

    /// Use [`delegatees().rotate`](crate::Delegatees::rotate).
    #[doc(hidden)]
    pub async fn rotate_delegatee(&self) -> Result<(), NodeError> {
        self.delegatees().rotate().await
    }

    /// Use [`delegatees().renew`](crate::Delegatees::renew).
    #[doc(hidden)]
    pub async fn renew_delegatee(&self, signer: Signer) -> Result<(), NodeError> {
        self.delegatees().renew(signer).await
    }
}
