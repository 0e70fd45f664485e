//! API types for events and admitted transactions.

use serde::{Deserialize, Serialize};

use super::super::names::ClassName;

/// An admitted message and its transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct AdmittedMessage {
    /// Its stream.
    pub stream: String,
    /// The sender's DID.
    pub origin: String,
    /// Its traffic class.
    pub class: ClassName,
    /// Its sequence number in the stream.
    pub sequence: u64,
    /// The transaction's digest.
    pub digest: String,
    /// The replay window's verdict: `First`, `Advance` or `Late`.
    pub verdict: String,
    /// Whether it was encrypted end to end.
    pub sealed: bool,
    /// The namespace of an application message.
    pub namespace: Option<String>,
    /// The body, if it is UTF-8.
    pub text: Option<String>,
    /// The body, in hexadecimal.
    pub body: String,
}

/// A node event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum EventLine {
    /// The first line. The stream contains the events from this point on.
    Watching,
    /// A link opened.
    LinkUp {
        /// The link.
        link: u64,
        /// The peer's DID.
        peer: String,
    },
    /// A link closed.
    LinkDown {
        /// The link.
        link: u64,
        /// The peer's DID.
        peer: String,
        /// A human-readable reason.
        reason: String,
    },
    /// A message was admitted.
    Admitted {
        /// Its stream.
        stream: String,
        /// The sequence number.
        sequence: u64,
        /// Its digest.
        digest: String,
        /// The replay window's verdict: `First`, `Advance` or `Late`.
        verdict: String,
    },
    /// A frame was refused.
    Refused {
        /// The link on which it arrived.
        link: u64,
        /// The peer's DID.
        peer: String,
        /// The lane on which it arrived.
        class: ClassName,
        /// The error code.
        error: String,
        /// A human-readable reason.
        message: String,
    },
    /// A message from this node could not reach its destination.
    Unreachable {
        /// Its stream.
        stream: String,
        /// The sequence number.
        sequence: u64,
        /// Its digest.
        digest: String,
        /// The node at which the route ended.
        reporter: String,
        /// The error code.
        error: String,
    },
    /// Part of a large message has been queued on a link.
    SendProgress {
        /// The send's id.
        send: u64,
        /// The bytes queued so far.
        placed_bytes: u64,
        /// The total size in bytes.
        total_bytes: u64,
    },
    /// New mail is ready to read.
    MailWaits {
        /// The sender's DID.
        origin: String,
        /// The transaction's digest.
        digest: String,
    },
    /// A mail for this node can no longer be admitted.
    MailLost {
        /// The sender's DID.
        origin: String,
        /// The transaction's digest.
        digest: String,
        /// The error code.
        error: String,
    },
    /// The outcome of a held mail that this node sent.
    MailEnded {
        /// The destination's DID.
        destination: String,
        /// The transaction's digest.
        digest: String,
        /// `taken`, `expired` or `evicted`.
        outcome: String,
        /// The holder that reported the outcome.
        by: String,
    },
    /// The mail that this node holds for another account has changed.
    MailHolds {
        /// The recipient's DID.
        owner: String,
        /// The number of mails in the inbox.
        mails: u64,
    },
    /// The set of nodes that hold this node's mail has changed.
    MailHolders {
        /// The current holders.
        holders: Vec<String>,
    },
    /// The replay store failed. Nothing is sent or admitted until it is reopened.
    StoreFailed {
        /// The error code.
        error: String,
        /// A human-readable reason.
        message: String,
    },
    /// Events were dropped because the reader was too slow.
    Missed {
        /// The number of dropped events.
        count: u64,
    },
}

impl EventLine {
    /// The event's name, as in its JSON line.
    pub(in crate::api) const fn name(&self) -> &'static str {
        match self {
            Self::Watching => "watching",
            Self::LinkUp { .. } => "link_up",
            Self::LinkDown { .. } => "link_down",
            Self::Admitted { .. } => "admitted",
            Self::Refused { .. } => "refused",
            Self::Unreachable { .. } => "unreachable",
            Self::SendProgress { .. } => "send_progress",
            Self::StoreFailed { .. } => "store_failed",
            Self::MailWaits { .. } => "mail_waits",
            Self::MailLost { .. } => "mail_lost",
            Self::MailEnded { .. } => "mail_ended",
            Self::MailHolds { .. } => "mail_holds",
            Self::MailHolders { .. } => "mail_holders",
            Self::Missed { .. } => "missed",
        }
    }
}
