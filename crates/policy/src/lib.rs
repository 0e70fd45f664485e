//! Hooks with which an embedding program filters links, messages and mail.
//!
//! A policy can only refuse; it cannot allow what the protocol rejects. Hooks run before the checks
//! that need a store: [`Policy::before_admit`] sees duplicates, and [`Policy::before_hold`] sees
//! unverified mail. A refusal leaves the replay window unchanged, so the same transaction can be
//! admitted later. A panic in a hook counts as a refusal and does not stop the node.

#[doc(hidden)]
pub mod codes;
#[doc(hidden)]
pub mod fair_share;
pub mod membership;

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use overlane_core::codes::SharedCode;
use overlane_core::{Class, Coded, Did};

use crate::membership::{Denied, Gate};

/// A hook's decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// Continues with the protocol's own checks.
    Allow,
    /// Refuses the link, message or mail.
    Refuse,
}

/// A link that is about to be opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Connecting {
    /// The peer, authenticated by its signature. When dialling an account, this is the intended
    /// peer.
    pub peer: Did,
    /// Whether this node is dialling.
    pub dialled: bool,
}

/// A message for this node whose signatures are verified. The replay check has not run yet, so it
/// may be a duplicate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Arriving<'a> {
    /// The sender.
    pub origin: Did,
    /// The neighbour or mail holder that it arrived from.
    pub from: Did,
    /// Its class.
    pub class: Class,
    /// Its sequence in its stream.
    pub sequence: u64,
    /// The size of its data in bytes.
    pub bytes: usize,
    /// The namespace of an unencrypted application message. Sealing hides it until after admission.
    pub namespace: Option<&'a str>,
    /// Whether it is encrypted end to end.
    pub is_sealed: bool,
}

/// Mail that this node is asked to hold for an offline node. Mail from its sender has not been
/// verified yet; mail from another holder has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Holding {
    /// The claimed recipient.
    pub owner: Did,
    /// The node that brought it: the sender, or another holder of the same inbox.
    pub by: Did,
    /// The size of its frame in bytes.
    pub bytes: usize,
}

/// Hooks with which an embedding program refuses links, messages and mail. Each allows everything
/// by default.
///
/// Hooks run on the node's task, in handshake tasks and on the mail thread. They can run
/// concurrently and must not block. Refusals are counted by error code.
pub trait Policy: Send + Sync + 'static {
    /// Called before an incoming or outgoing link opens. A refusal has the code
    /// `policy/refused_link`.
    fn before_connect(&self, _link: &Connecting) -> Decision {
        Decision::Allow
    }

    /// Called after signature verification and before the replay check, so it also sees duplicates.
    /// A refusal has the code `policy/refused_message`.
    ///
    /// It is not called for the node's own ring, mail, reference, group and receipt traffic. A
    /// large message is seen once, after reassembly. Refused mail stays with its holders until it
    /// expires.
    fn before_admit(&self, _message: &Arriving<'_>) -> Decision {
        Decision::Allow
    }

    /// Before a message, a mail or a reference call reaches the application. It is already admitted
    /// and decrypted. Refused as `policy/refused_sender`; the sender is notified, and its outbox
    /// rejects the message. Acknowledgements and answers to this node's own requests always pass.
    fn before_accept(&self, _sender: Did) -> Decision {
        Decision::Allow
    }

    /// Called before mail is held for another node, whether it comes from its sender or from
    /// another holder. Mail from its sender is not verified yet. A refusal has the code
    /// `policy/refused_mail`. Another holder keeps refused mail and may offer it again.
    fn before_hold(&self, _mail: &Holding) -> Decision {
        Decision::Allow
    }
}

/// A hook's refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum PolicyRefusal {
    /// The node's policy does not allow a link with this account.
    // A hook may limit a rate, so its refusal is not final.
    #[code("policy/refused_link", RefusedByBound)]
    #[remedy(NOTHING)]
    #[error("this node's policy refuses links with {peer}")]
    Link {
        /// The peer.
        peer: Did,
    },
    /// A message was refused.
    #[code(like = SharedCode::RefusedMessage)]
    #[error("this node's policy refuses this message from {origin}")]
    Message {
        /// The sender.
        origin: Did,
    },
    /// The node's policy does not allow holding this mail.
    #[code("policy/refused_mail", RefusedByBound)]
    #[remedy(NOTHING)]
    #[error("this node's policy refuses to hold this mail for {owner}")]
    Mail {
        /// The recipient.
        owner: Did,
    },
    /// The sender is not accepted.
    #[code(like = SharedCode::RefusedSender)]
    #[error("this node does not accept messages from {sender}")]
    Sender {
        /// The account that signed the message.
        sender: Did,
    },
    /// A policy hook of the embedding program panicked, which counts as a rejection.
    #[code("policy/broken", RefusedByBound)]
    #[remedy = "fix the hook; the node's log shows the link, message or mail that caused the panic"]
    #[error("refused because a policy hook panicked")]
    Broken,
    /// The account is outside this node's private overlay.
    #[error(transparent)]
    Overlay(#[from] Denied),
    /// The node was restored from a backup, and the operator has not confirmed that.
    #[code(like = SharedCode::Suspended)]
    #[error("this node accepts no messages until its restore is confirmed")]
    Suspended,
    /// A node declined to hold mail, because its operator set `inbox.hold = "off"`. The recipient's other holders are
    /// still asked.
    #[code("inbox/holding_off", RefusedByBound)]
    #[remedy = "no action needed if another node holds the mail; otherwise the outbox keeps the message until the \
                recipient is online"]
    #[error("this node holds no mail for others")]
    HoldingOff,
    /// A node did not forward a message, because of its `relay` settings. The sender sees `route/congested` and dials
    /// the destination directly.
    #[code("relay/declined", RefusedByBound)]
    #[remedy = "no action needed if the direct link opens; otherwise add the destination, or a node that relays, with \
                `{overlane} peer add URL`"]
    #[error("this node declined to forward a message for {destination}")]
    RelayDeclined {
        /// The message's destination.
        destination: Did,
    },
}

/// A node's policy hooks, contacts and overlay membership, as its parts consult them.
#[derive(Clone, Default)]
#[doc(hidden)]
pub struct Policies {
    hooks: Option<Arc<dyn Policy>>,
    contacts: Option<Arc<dyn Policy>>,
    is_contact: Option<Arc<dyn Fn(Did) -> bool + Send + Sync>>,
    /// If a confinement does not apply in groups, the authors that the node accepts there.
    unconfined_authors: Option<Arc<dyn Fn(Did) -> bool + Send + Sync>>,
    overlay: Gate,
    holding_off: bool,
}

impl Policies {
    #[doc(hidden)]
    pub fn of(policy: impl Policy) -> Self {
        Self {
            hooks: Some(Arc::new(policy)),
            ..Self::default()
        }
    }

    /// Also asks `contacts` whether a sender is accepted.
    #[doc(hidden)]
    pub fn set_contacts(&mut self, contacts: impl Policy) {
        self.contacts = Some(Arc::new(contacts));
    }

    /// Lets [`is_stranger`](Self::is_stranger) recognise the node's contacts.
    #[doc(hidden)]
    pub fn know_contacts(&mut self, is_contact: impl Fn(Did) -> bool + Send + Sync + 'static) {
        self.is_contact = Some(Arc::new(is_contact));
    }

    /// Lifts a confinement in groups, for the members that `is_welcome` accepts.
    #[doc(hidden)]
    pub fn unconfine_groups(&mut self, is_welcome: impl Fn(Did) -> bool + Send + Sync + 'static) {
        self.unconfined_authors = Some(Arc::new(is_welcome));
    }

    /// Whether the node hears and sees only the overlay's owner and administrators in its groups.
    #[doc(hidden)]
    pub fn confines_groups(&self) -> bool {
        let membership = self.overlay.current();
        self.unconfined_authors.is_none()
            && membership.is_some_and(|membership| membership.is_confined())
    }

    /// Like [`accept`](Self::accept), for a live message to a group.
    #[doc(hidden)]
    pub fn accept_author(&self, sender: Did) -> Result<(), PolicyRefusal> {
        match &self.unconfined_authors {
            Some(is_welcome) if is_welcome(sender) => self
                .ask(PolicyRefusal::Sender { sender }, |policy| {
                    policy.before_accept(sender)
                }),
            _ => self.accept(sender),
        }
    }

    /// Whether an account is neither a contact nor a member of this node's private overlay.
    #[doc(hidden)]
    pub fn is_stranger(&self, account: Did) -> bool {
        let membership = self.overlay.current();
        let is_member = membership.is_some_and(|membership| membership.check(account).is_ok());
        !is_member && !self.is_contact.as_ref().is_some_and(|knows| knows(account))
    }

    /// Also refuses the links, messages and mail of accounts that `gate` excludes.
    #[doc(hidden)]
    #[must_use]
    pub fn in_overlay(mut self, gate: Gate) -> Self {
        self.overlay = gate;
        self
    }

    /// Whether the node holds mail for others at all.
    #[doc(hidden)]
    #[must_use]
    pub fn holding_mail(mut self, holds: bool) -> Self {
        self.holding_off = !holds;
        self
    }

    /// The membership of the private overlay, if there is one.
    #[doc(hidden)]
    pub fn gate(&self) -> &Gate {
        &self.overlay
    }

    /// Refuses an account that is outside the private overlay.
    #[doc(hidden)]
    pub fn member(&self, account: Did) -> Result<(), PolicyRefusal> {
        Ok(self.overlay.check(account)?)
    }

    #[doc(hidden)]
    pub fn accept(&self, sender: Did) -> Result<(), PolicyRefusal> {
        let refused = PolicyRefusal::Sender { sender };
        if !self.overlay.accepts(sender) {
            return Err(refused);
        }
        match self.contacts.as_ref().map(|it| it.before_accept(sender)) {
            Some(Decision::Refuse) => Err(refused),
            _ => self.ask(refused, |policy| policy.before_accept(sender)),
        }
    }

    #[doc(hidden)]
    pub fn connect(&self, link: &Connecting) -> Result<(), PolicyRefusal> {
        let refused = PolicyRefusal::Link { peer: link.peer };
        self.ask(refused, |policy| policy.before_connect(link))
    }

    #[doc(hidden)]
    pub fn admit(&self, message: &Arriving<'_>) -> Result<(), PolicyRefusal> {
        let origin = message.origin;
        let refused = PolicyRefusal::Message { origin };
        self.ask(refused, |policy| policy.before_admit(message))
    }

    #[doc(hidden)]
    pub fn hold(&self, mail: &Holding) -> Result<(), PolicyRefusal> {
        if self.holding_off {
            return Err(PolicyRefusal::HoldingOff);
        }
        self.member(mail.owner)?;
        let refused = PolicyRefusal::Mail { owner: mail.owner };
        self.ask(refused, |policy| policy.before_hold(mail))
    }

    fn ask(
        &self,
        refused: PolicyRefusal,
        hook: impl FnOnce(&dyn Policy) -> Decision,
    ) -> Result<(), PolicyRefusal> {
        let Some(policy) = &self.hooks else {
            return Ok(());
        };
        // A hook that panics is responsible for its own state.
        match catch_unwind(AssertUnwindSafe(|| hook(policy.as_ref()))) {
            Ok(Decision::Allow) => Ok(()),
            Ok(Decision::Refuse) => Err(refused),
            Err(_) => {
                tracing::error!(%refused, "a policy hook panicked; treating it as a refusal");
                Err(PolicyRefusal::Broken)
            }
        }
    }
}

impl fmt::Debug for Policies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Policies")
            .field(&self.hooks.is_some())
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Nothing;
    impl Policy for Nothing {}

    struct Breaks;
    impl Policy for Breaks {
        fn before_hold(&self, _mail: &Holding) -> Decision {
            panic!("a hook that breaks")
        }

        fn before_connect(&self, _link: &Connecting) -> Decision {
            Decision::Refuse
        }
    }

    #[test]
    fn hooks_allow_by_default_and_a_panic_refuses() {
        let peer = Did([7; 20]);
        let link = Connecting {
            peer,
            dialled: true,
        };
        let mail = Holding {
            owner: peer,
            by: peer,
            bytes: 1,
        };
        for policies in [Policies::default(), Policies::of(Nothing)] {
            assert_eq!(policies.connect(&link), Ok(()));
            assert_eq!(policies.hold(&mail), Ok(()));
        }
        let policies = Policies::of(Breaks);
        assert_eq!(policies.connect(&link), Err(PolicyRefusal::Link { peer }));
        assert_eq!(policies.hold(&mail), Err(PolicyRefusal::Broken));
        assert_eq!(policies.hold(&mail).unwrap_err().code(), "policy/broken");
    }
}
