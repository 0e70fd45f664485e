//! One message to many recipients, as programs send and query it.

use overlane_core::Did;

use crate::{MessageId, SendState, SendStatus};

/// The recipients of a fan-out.
#[derive(Debug, Clone, Eq)]
#[non_exhaustive]
pub struct Audience {
    /// Names the selection, such as `all` or `tag:pumps`. Idempotency keys are scoped to it, so a
    /// repeat is recognised even if the recipients have changed.
    pub name: String,
    /// Each gets the message once, however often it is listed.
    pub recipients: Vec<Did>,
    /// Set if the recipients were chosen while the node was still awaiting its overlay's current roster.
    #[doc(hidden)]
    pub provisional: Option<Provisional>,
}

/// How an audience follows the roster that was still awaited.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Provisional {
    /// It loses the removed members.
    Some,
    /// It also gains the newcomers, unless the program has changed these recipients.
    All(Vec<Did>),
}

impl PartialEq for Audience {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.recipients == other.recipients
    }
}

impl Audience {
    /// These recipients under this name.
    pub fn new(name: impl Into<String>, recipients: impl IntoIterator<Item = Did>) -> Self {
        Self {
            name: name.into(),
            recipients: recipients.into_iter().collect(),
            provisional: None,
        }
    }
}

/// What to do with every message of a fan-out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum FanoutAction {
    /// Only report the states.
    Status,
    /// Cancel those that are pending.
    Cancel,
    /// Send those that are expired or unconfirmed as new messages.
    Retry,
}

/// The state of a message to many recipients.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct FanoutStatus {
    /// Names the whole send. No recipient sees it.
    pub id: MessageId,
    /// The [name](Audience::name) of its audience.
    pub audience: String,
    /// Whether this send or retry repeated an earlier one, and so added nothing.
    pub duplicate: bool,
    /// Each recipient's own message, or its latest retry, in order of their DIDs.
    pub recipients: Vec<SendStatus>,
}

impl FanoutStatus {
    /// Pending while any message is, and delivered only if all are. Otherwise it is the state of
    /// the first that failed.
    pub fn state(&self) -> SendState {
        let states = self.recipients.iter().map(|it| it.state);
        let rank = |state: &SendState| match state {
            SendState::Queued => 0,
            SendState::Held => 1,
            SendState::Delivered => 3,
            _ => 2,
        };
        states.min_by_key(rank).unwrap_or(SendState::Unconfirmed)
    }
}
