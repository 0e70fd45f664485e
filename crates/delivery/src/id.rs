//! Message ids.
//!
//! Invariant: a new message never gets a used id. A home that goes back in time reuses offsets, so an id also depends on
//! the [term](crate::lineage) of the run that accepted the message.

use std::fmt;
use std::str::FromStr;

use overlane_core::wire::cbor::record;
use overlane_core::{Did, TransactionDigest};

use crate::lineage::LEGACY;
use crate::{DeliveryError, LeaseToken};

/// Names a conversation. It is a hash over both ends, so no sender can use another's ids.
pub(crate) type ConversationId = [u8; 12];

pub(crate) fn conversation_id(origin: Did, destination: Did, epoch: u64) -> ConversationId {
    let mut hasher = blake3::Hasher::new_derive_key("overlane conversation id");
    hasher
        .update(&origin.0)
        .update(&destination.0)
        .update(&epoch.to_be_bytes());
    hasher
        .finalize()
        .as_bytes()
        .first_chunk()
        .copied()
        .unwrap_or_default()
}

/// The bytes that all ids of a conversation begin with. Other conversations rarely share them.
pub(crate) fn prefix_of(conversation: &ConversationId) -> &[u8; 4] {
    conversation.first_chunk().unwrap_or(&[0; 4])
}

/// The first part of the ids of one run's messages, given the [name](crate::lineage::name) of its term.
pub(crate) fn run_id(conversation: ConversationId, term_name: u64) -> ConversationId {
    if term_name <= LEGACY {
        return conversation;
    }
    let mut hasher = blake3::Hasher::new_derive_key("overlane run id");
    let hash = hasher
        .update(&conversation)
        .update(&term_name.to_be_bytes())
        .finalize();
    let [a, b, c, d] = *prefix_of(&conversation);
    let [e, f, g, h, i, j, k, l, ..] = *hash.as_bytes();
    [a, b, c, d, e, f, g, h, i, j, k, l]
}

record! {
    /// What a destination derives a message's id from.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub(crate) struct Origin else "Origin" {
        pub(crate) epoch: u64,
        /// As for [`run_id`].
        pub(crate) term_name: u64,
        pub(crate) offset: u64,
    }
}

impl Origin {
    pub(crate) fn id(self, from: Did, to: Did) -> MessageId {
        let conversation = conversation_id(from, to, self.epoch);
        MessageId::new(run_id(conversation, self.term_name), self.offset)
    }
}

record! {
    /// Names a message, identically at its sender and its receiver. Its text form is 24 hexadecimal
    /// digits, a hyphen and a number.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct MessageId else "MessageId" {
        pub(crate) conversation: ConversationId,
        pub(crate) offset: u64,
    }
}

impl MessageId {
    pub(crate) const fn new(conversation: ConversationId, offset: u64) -> Self {
        Self {
            conversation,
            offset,
        }
    }

    /// How a reply names this request. The top bit of the offset marks an error.
    pub(crate) const fn with_failure(self, failed: bool) -> Self {
        let offset = self.offset & (u64::MAX >> 1);
        Self::new(self.conversation, offset | ((failed as u64) << 63))
    }

    /// Whether both messages are of one run and conversation, and so arrive in the order of their ids.
    pub fn shares_order(self, other: Self) -> bool {
        self.conversation == other.conversation
    }

    /// The id of a single transaction that did not come from an outbox.
    pub fn of_transaction(digest: TransactionDigest) -> Self {
        Self::new(digest.0.first_chunk().copied().unwrap_or_default(), 0)
    }
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut digits = [0; 24];
        hex::encode_to_slice(self.conversation, &mut digits).map_err(|_| fmt::Error)?;
        f.write_str(str::from_utf8(&digits).map_err(|_| fmt::Error)?)?;
        write!(f, "-{}", self.offset)
    }
}

impl fmt::Debug for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MessageId({self})")
    }
}

impl FromStr for MessageId {
    type Err = DeliveryError;

    /// Also takes a [`LeaseToken`]. Ignores surrounding whitespace and double quotes, as `jq` prints them.
    fn from_str(text: &str) -> Result<Self, DeliveryError> {
        text.parse().map(LeaseToken::id)
    }
}
