//! The results, events, errors and status of mail.

use std::collections::BTreeMap;

use overlane_core::codes::SharedCode;
use overlane_core::mail::{HoldProof, MailError};
use overlane_core::{Coded, Did, TransactionDigest};
use overlane_relay::inbox::OutcomeKind;

use super::HeldElsewhere;
use super::SENDING_MAX;
use crate::{Delivery, SendId};
use overlane_core::replay::{self, CUSTODY_CAPACITY};

/// Identifies a request to take a mail until its result is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TakeId(pub u64);

/// A result of a mail operation, for the driver.
#[derive(Debug)]
pub enum Effect {
    /// Whether a message was delivered or held. It follows the message's
    /// [`Sent`](crate::Effect::Sent).
    Arrived(SendId, Result<Arrived, InboxError>),
    /// The result of taking a mail.
    Taken(TakeId, Result<Box<Delivery>, InboxError>),
}

/// The result of a send that may be delivered or held.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Arrived {
    /// Its destination has admitted it.
    Delivered,
    /// The destination is offline. Each proof names a holder and when its copy expires.
    Held(Vec<HoldProof>),
}

/// A mail event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MailEvent {
    /// New mail is ready to read.
    Waits {
        /// The sender.
        origin: Did,
        /// Its transaction.
        digest: TransactionDigest,
    },
    /// A mail for this node can no longer be admitted.
    Lost {
        /// The sender.
        origin: Did,
        /// Its transaction.
        digest: TransactionDigest,
        /// The error code.
        code: &'static str,
    },
    /// A holder reported the outcome of a mail that this node sent.
    Ended {
        /// The destination.
        destination: Did,
        /// Its transaction.
        digest: TransactionDigest,
        /// The outcome.
        kind: OutcomeKind,
        /// The reporting holder.
        by: Did,
    },
    /// The mail that this node holds for another account has changed.
    Holds {
        /// The recipient.
        owner: Did,
        /// The number of mails now held.
        mails: u64,
    },
    /// The set of nodes that hold this node's mail has changed.
    Holders(Vec<Did>),
}

/// An error depositing or reading mail. After a failed deposit, the message may still arrive.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum InboxError {
    /// The destination does not accept messages from this account.
    #[code(like = overlane_delivery::RequestError::Refused)]
    #[error("{destination} does not accept messages from this account")]
    Refused {
        /// The destination.
        destination: Did,
    },
    /// The destination has lost the key that the message was sealed to. It never arrives.
    #[code(like = overlane_core::seal::SealError::DoesNotOpen, Unreachable)]
    #[error("{destination} has lost the key that this message was encrypted for: send it again")]
    KeyLost {
        /// The destination.
        destination: Did,
    },
    /// The node was built without a mail store, so it cannot hold or deposit mail.
    #[code("inbox/no_store", StoreFailedClosed)]
    #[remedy = "start it with `Node::open`, or call `NodeBuilder::inbox_store`"]
    #[error("mail is disabled: this node has no mail store")]
    NoStore,
    /// The mail store is damaged or cannot be written, so mail is unavailable.
    #[code("inbox/store_failed", StoreFailedClosed)]
    #[remedy(DISK_OR_DAMAGE)]
    #[error("mail store failed, so mail is unavailable: {cause}")]
    StoreFailed {
        /// The store's error message.
        cause: String,
    },
    /// The message cannot be held.
    #[code(of = error)]
    #[error("{destination} is offline, and the message cannot be held for it: {error}")]
    NotHoldable {
        /// The destination.
        destination: Did,
        /// The reason.
        error: MailError,
    },
    /// Too many messages are waiting to be delivered or held. This one was not sent.
    #[code("inbox/too_many_sends", RefusedByBound)]
    #[remedy = "retry when some have finished"]
    #[error("too many messages are waiting to be delivered or held (limit {SENDING_MAX})")]
    TooManySends,
    /// The destination is offline, and no node was found to hold its mail.
    #[code("inbox/no_holder", Unreachable)]
    #[remedy = "check with `{overlane} status` that this node has joined a ring; do not resend, because the message \
                may still arrive"]
    #[error("{destination} is offline, and no mail holder was found ({code})")]
    NoHolder {
        /// The destination.
        destination: Did,
        /// The error code.
        code: &'static str,
    },
    /// The destination is offline, and none of its mail holders confirmed storing the message.
    #[code("inbox/not_held", Unreachable)]
    #[remedy(MAY_ARRIVE)]
    #[error("{destination} is offline, and no mail holder confirmed storing the message{}", said(.refused))]
    NotHeld {
        /// The destination.
        destination: Did,
        /// The holders that refused it, with their error codes. The others did not reply.
        refused: BTreeMap<Did, String>,
    },
    /// This node has reached its limit of unread mail. Further mail stays with its holders, and probes cannot run.
    #[code("inbox/custody_full", RefusedByBound)]
    #[remedy = "read the waiting mail with `{overlane} recv --save downloads`"]
    #[error("too much unread mail (limit {CUSTODY_CAPACITY}): read some to receive more")]
    CustodyFull,
    /// There is no unread mail on this node.
    #[code("inbox/empty", Usage)]
    #[remedy = "check the holders for new mail with `{overlane} inbox list --fetch`"]
    #[error("no unread mail")]
    Empty,
    /// No unread mail has this digest. It was already read, or has not been fetched from its holders.
    #[code("inbox/not_waiting", Usage)]
    #[remedy = "fetch and list the mail with `{overlane} inbox list --fetch`"]
    #[error("no unread mail with digest {digest}")]
    NotWaiting {
        /// The mail.
        digest: TransactionDigest,
    },
    /// Replay protection refused to release the mail.
    #[error(transparent)]
    Replay(#[from] replay::Refusal),
    /// The node has shut down.
    #[code(like = SharedCode::NodeClosed)]
    #[error("the node has shut down")]
    Closed,
}

fn said(refused: &BTreeMap<Did, String>) -> String {
    let one = |(did, code): (&Did, &String)| format!("; {did} refused with {code}");
    let all: String = refused.iter().map(one).collect();
    if all.is_empty() {
        String::from("; no holder replied")
    } else {
        all
    }
}

/// An unread mail.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct WaitingMail {
    /// Its transaction.
    pub digest: TransactionDigest,
    /// The sender.
    pub origin: Did,
    /// Its sequence in its stream.
    pub sequence: u64,
    /// The size of its data in bytes.
    pub bytes: usize,
    /// The holder that it was fetched from.
    pub holder: Did,
    /// When the holder stored it, by the holder's clock.
    pub held_ms: u64,
}

/// A snapshot of a node's mail.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize)]
pub struct MailStatus {
    /// Whether the node has a mail store.
    pub has_store: bool,
    /// The error, if the mail store has failed.
    pub failure: Option<String>,
    /// Unread mail, in order of arrival.
    pub waiting: Vec<WaitingMail>,
    /// The number of mails in custody (admitted but unread), including those not fetched again
    /// since a restart.
    pub custody: usize,
    /// The number of fetched mails that are waiting for room in custody. Their holders still have
    /// them.
    pub fetched: usize,
    /// If custody is full: when it frees a slot through expiry.
    pub full_until_ms: Option<u64>,
    /// When the first mail that is waiting for room expires at its holder.
    pub waits_until_ms: Option<u64>,
    /// The nodes that hold this node's mail.
    pub holders: Vec<Did>,
    /// The holders whose mail has all been fetched.
    pub drained: Vec<Did>,
    /// The number of this node's messages that are waiting to be delivered or held.
    pub sending: usize,
    /// Mail from this node that is being held, with no known outcome.
    pub held: Vec<HeldElsewhere>,
    /// Mail from this node with a known outcome, kept for [a day](super::ENDED_KEPT_MS).
    pub ended: Vec<HeldElsewhere>,
    /// The mail that this node holds for others.
    pub holdings: super::Holdings,
    /// Event counts since the node started.
    pub counters: super::MailCounters,
}
