//! Message ids.

use std::fmt;
use std::str::FromStr;

use overlane_core::{Did, TransactionDigest};

use crate::codec::record;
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

record! {
    /// Names a message, identically at its sender and its receiver. Its text form is 24 hexadecimal
    /// digits, a hyphen and a number.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct MessageId {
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

    /// Whether both messages are in one conversation, and so arrive in the order of their ids.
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
