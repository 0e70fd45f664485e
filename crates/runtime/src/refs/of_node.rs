//! The handle to a node's references.

use std::sync::Arc;

use overlane_core::{Coded, Did, Fault};
use overlane_peer::Now;
use overlane_peer::refs::{Ask, References, ticket_digest};

use super::{
    CallError, FarView, KeptView, Pending, Reason, Ref, ReferenceCounters, ReferenceError, Service,
    TICKET_URL_MAX_BYTES, Ticket, Token,
};
use crate::error::NodeError;
use crate::node::Node;
use crate::runtime::ReferenceReply;

/// Attempts to redeem a ticket if the link to its node is lost during the request.
const REACH_TRIES: u32 = 3;

/// An error redeeming a ticket.
#[derive(Debug, Clone, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum RedeemError {
    /// The issuing node could not be reached.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// A different node answers at the ticket's address.
    #[code("refs/other_node", Unreachable)]
    #[remedy = "ask the ticket's owner for the current URL, run `{overlane} peer add URL`, and fetch again"]
    #[error("the ticket was issued by {wanted}, but {found} answers at its address")]
    OtherNode {
        /// The node that issued the ticket.
        wanted: Did,
        /// The node that answered.
        found: overlane_core::Did,
    },
    /// The request could not be sent.
    #[error(transparent)]
    Reference(#[from] ReferenceError),
    /// The issuing node refused the ticket.
    #[code(of = inner, redemption_fault(inner))]
    #[error(transparent)]
    Call(#[from] CallError),
}

/// The fault of a call that needs a ticket to be redeemed first.
pub(crate) fn redemption_fault(error: &CallError) -> Fault {
    match error {
        // Unlike a plain call, a repeat redeems the ticket again and gets a new reference.
        CallError::Broken(cause) if cause.reason == Reason::DISCONNECTED => Fault::Unreachable,
        _ => error.fault(),
    }
}

/// A snapshot of a node's references.
#[derive(Debug, Clone, Default, serde::Serialize)]
pub struct ReferenceStatus {
    /// `None` if there is no reference store, and the error if it has failed.
    pub store: Option<Result<(), String>>,
    /// The number of exported services.
    pub exports: usize,
    /// The number of unanswered calls.
    pub open_calls: usize,
    /// The numbers of known objects and promises.
    pub known: (usize, usize),
    /// The nodes that references are shared with.
    pub fars: Vec<FarView>,
    /// Event counts since the node started.
    pub counters: ReferenceCounters,
}

/// A node's references, from [`Node::refs`].
#[derive(Debug, Clone)]
pub struct Refs(pub(crate) Node);

impl Refs {
    /// Exports a service that any holder of the reference can call.
    ///
    /// The export ends with this process, and holders are notified. To keep it across restarts,
    /// [publish](crate::objects::Objects::publish) it, or store it with [`Ref::token`] and then call
    /// [`attach`](Self::attach) on each start.
    ///
    /// # Errors
    /// [`ReferenceError`]
    pub async fn export(&self, service: impl Service) -> Result<Ref, ReferenceError> {
        let service: Arc<dyn Service> = Arc::new(service);
        self.0.reference(Ask::Export, Some(service)).await
    }

    /// Attaches a service to a stored reference after a restart. Calls that arrived in the meantime
    /// are delivered first.
    ///
    /// # Errors
    /// [`ReferenceError`]
    pub async fn attach(&self, token: Token, service: impl Service) -> Result<Ref, ReferenceError> {
        let service: Arc<dyn Service> = Arc::new(service);
        self.0.reference(Ask::Attach(token), Some(service)).await
    }

    /// Loads a stored reference. Check its [`state`](Ref::state), because it may have been revoked.
    ///
    /// # Errors
    /// [`ReferenceError`]
    pub async fn restore(&self, token: Token) -> Result<Ref, ReferenceError> {
        self.0.reference(Ask::Restore(token), None).await
    }

    /// Deletes a stored reference, which invalidates its tickets.
    ///
    /// # Errors
    /// [`ReferenceError::HeldElsewhere`] if this node owns it and others hold it. Revoke it first.
    pub async fn forget(&self, token: Token) -> Result<(), ReferenceError> {
        let asked = self
            .0
            .parts()
            .refs
            .ask(Ask::Forget(token), None, Vec::new());
        asked.await.map(drop)
    }

    /// Issues a new ticket for a stored reference. Only a hash of its secret is stored, so the same
    /// ticket cannot be retrieved later.
    ///
    /// # Errors
    /// [`ReferenceError`]
    pub async fn ticket(&self, token: Token) -> Result<Ticket, ReferenceError> {
        self.0
            .admit_ticket(token, self.0.parts().identity.nonce())
            .await
    }

    /// Exchanges a ticket for its reference. The issuing node is reached by a direct link if
    /// possible, and otherwise through relays with end-to-end encryption.
    ///
    /// The ticket's address is stored, and is dialled again while calls or references need an unreachable owner.
    ///
    /// # Errors
    /// [`RedeemError`]
    pub async fn redeem(&self, ticket: &Ticket) -> Result<Ref, RedeemError> {
        let reference = self.0.redeem_once(ticket, true).await?;
        self.0.note_owner(ticket.peer, ticket.url.clone()).await?;
        Ok(reference)
    }

    /// Lists the stored references, oldest first.
    ///
    /// # Errors
    /// [`ReferenceError`]
    pub async fn kept(&self) -> Result<Vec<KeptView>, ReferenceError> {
        let kept = |references: &References| match references.failure() {
            Some(cause) => Err(ReferenceError::StoreFailed {
                cause: cause.to_owned(),
            }),
            None => Ok(references.kept().collect()),
        };
        self.0.look(kept).await?.ok_or(ReferenceError::NoStore)?
    }

    /// Returns a snapshot of this node's references.
    ///
    /// # Errors
    /// [`ReferenceError::Closed`]
    pub async fn status(&self) -> Result<ReferenceStatus, ReferenceError> {
        let status = |references: &References| ReferenceStatus {
            store: Some(
                references
                    .failure()
                    .map_or(Ok(()), |cause| Err(cause.to_owned())),
            ),
            exports: references.exports(),
            open_calls: references.open_calls(),
            known: references.known(),
            fars: references.fars().collect(),
            counters: references.counters().clone(),
        };
        Ok(self.0.look(status).await?.unwrap_or_default())
    }
}

impl Node {
    /// Registers `secret` as a ticket for a stored reference.
    pub(crate) async fn admit_ticket(
        &self,
        token: Token,
        secret: [u8; 32],
    ) -> Result<Ticket, ReferenceError> {
        let ask = Ask::Admit(token, ticket_digest(&secret));
        self.parts().refs.ask(ask, None, Vec::new()).await?;
        Ok(self.ticket_with(secret))
    }

    /// The ticket for a secret that is already registered.
    pub(crate) fn ticket_with(&self, secret: [u8; 32]) -> Ticket {
        let url = self
            .inspect()
            .current_url()
            .filter(|url| url.len() <= TICKET_URL_MAX_BYTES);
        Ticket::new(self.did(), url, secret)
    }

    pub(crate) async fn note_owner(
        &self,
        owner: overlane_core::Did,
        url: Option<String>,
    ) -> Result<(), ReferenceError> {
        self.update_references(move |references, _| references.note_owner(owner, url.as_deref()))
            .await
    }

    /// Like [`Refs::redeem`], but the owner is not dialled again later.
    pub(crate) async fn redeem_once(
        &self,
        ticket: &Ticket,
        may_dial: bool,
    ) -> Result<Ref, RedeemError> {
        self.check_running()?;
        if ticket.peer == self.did() {
            return Err(ReferenceError::ToItself { did: ticket.peer }.into());
        }
        let mut reply = match self.request_redeem(ticket, may_dial).await?.await {
            // The owner had ended the epoch while this node was offline. The next request begins another.
            Err(CallError::Broken(cause)) if cause.reason == Reason::DISCONNECTED => {
                self.request_redeem(ticket, may_dial).await?.await?
            }
            reply => reply?,
        };
        match reply.refs.pop() {
            Some(Ok(of)) => Ok(of),
            Some(Err(taken_back)) => Err(CallError::Broken(taken_back).into()),
            None => Err(CallError::Refused(reply.bytes).into()),
        }
    }

    /// Sends the redeem request to the ticket's node. Retries if the link was replaced meanwhile.
    async fn request_redeem(
        &self,
        ticket: &Ticket,
        may_dial: bool,
    ) -> Result<Pending, RedeemError> {
        let mut tries = 1;
        loop {
            if may_dial {
                let reached = self.reach(ticket.peer, ticket.url.as_deref()).await;
                reached.map_err(|error| self.explain_absence(ticket.peer, error))?;
            } else if !self.has_link_to(ticket.peer).await && self.ping(ticket.peer).await.is_err()
            {
                return Err(ReferenceError::Unreachable { peer: ticket.peer }.into());
            }
            let ask = Ask::Redeem(ticket.peer, ticket.secret());
            match self.parts().refs.ask(ask, None, Vec::new()).await {
                Ok(ReferenceReply::Pending(pending)) => return Ok(pending),
                Ok(_) => return Err(ReferenceError::Closed.into()),
                Err(ReferenceError::Unreachable { .. }) if tries < REACH_TRIES => tries += 1,
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Replaces the error of a ticket's address where that hides a removal.
    fn explain_absence(&self, owner: overlane_core::Did, error: RedeemError) -> RedeemError {
        match error.code() {
            "link/unreachable" | "refs/unreachable" | "refs/other_node" => self
                .members()
                .removal(owner)
                .map_or(error, RedeemError::Node),
            _ => error,
        }
    }

    async fn reference(
        &self,
        ask: Ask,
        service: Option<Arc<dyn Service>>,
    ) -> Result<Ref, ReferenceError> {
        match self.parts().refs.ask(ask, service, Vec::new()).await? {
            ReferenceReply::Ref(of) => Ok(of),
            _ => Err(ReferenceError::Closed),
        }
    }

    /// Runs `update` on the driver's task.
    pub(crate) async fn update_references<T: Send + 'static>(
        &self,
        update: impl FnOnce(&mut References, Now) -> T + Send + 'static,
    ) -> Result<T, ReferenceError> {
        self.parts().refs.update(update).await
    }

    pub(super) async fn look<T: Send + 'static>(
        &self,
        look: impl FnOnce(&References) -> T + Send + 'static,
    ) -> Result<Option<T>, ReferenceError> {
        let seen = self.seen(move |peer| peer.references().map(look)).await;
        seen.map_err(|_| ReferenceError::Closed)
    }
}
