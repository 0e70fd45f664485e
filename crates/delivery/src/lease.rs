//! Lease tokens, and how a consumer returns a message.

use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;

use bytes::Bytes;

use crate::{DeliveryError, MessageId, REASON_MAX_BYTES};

/// Names one attempt at a message. Its text form is the id, a dot and hexadecimal digits, and also
/// parses as a [`MessageId`].
///
/// A bare id converts to a token that matches whichever lease the message has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseToken {
    pub(crate) id: MessageId,
    pub(crate) serial: Option<NonZeroU64>,
}

impl LeaseToken {
    /// The message.
    pub const fn id(self) -> MessageId {
        self.id
    }
}

impl From<MessageId> for LeaseToken {
    fn from(id: MessageId) -> Self {
        Self { id, serial: None }
    }
}

impl fmt::Display for LeaseToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.serial {
            Some(serial) => write!(f, "{}.{serial:x}", self.id),
            None => write!(f, "{}", self.id),
        }
    }
}

impl FromStr for LeaseToken {
    type Err = DeliveryError;

    /// Ignores surrounding whitespace and double quotes, as `jq` prints them.
    fn from_str(text: &str) -> Result<Self, DeliveryError> {
        let parse = || {
            let (digits, rest) = text.trim().trim_matches('"').split_once('-')?;
            let (offset, serial) = match rest.split_once('.') {
                Some((offset, serial)) => {
                    let serial = u64::from_str_radix(serial, 16).ok()?;
                    (offset, Some(NonZeroU64::new(serial)?))
                }
                None => (rest, None),
            };
            let mut conversation = [0; 12];
            hex::decode_to_slice(digits, &mut conversation).ok()?;
            let id = MessageId::new(conversation, offset.parse().ok()?);
            Some(Self { id, serial })
        };
        parse().ok_or_else(|| DeliveryError::BadId {
            text: text.chars().take(64).collect(),
        })
    }
}

/// How a leased message returns to the queue. By default it counts as failed, and is retried with backoff.
/// A request fails at once instead, unless this has a delay or is `unread`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Nack {
    /// Retry after this time instead, and at most [`DELAY_MAX_MS`](crate::DELAY_MAX_MS).
    pub delay_ms: Option<u64>,
    /// Why it failed. The first [`REASON_MAX_BYTES`] are kept with the message.
    pub reason: Option<String>,
    /// It was not processed: count neither the attempt nor a failure, and keep no reason.
    pub unread: bool,
    /// No retry can succeed: park it now, so that later messages do not wait for it. A bare id needs no lease for this.
    /// `unread` overrides it.
    pub park: bool,
}

impl Nack {
    /// A failure with this reason.
    pub fn because(reason: impl fmt::Display) -> Self {
        Self {
            reason: Some(reason.to_string()),
            ..Self::default()
        }
    }

    /// Parks the message at once instead of retrying it.
    #[must_use]
    pub fn park(mut self) -> Self {
        self.park = true;
        self
    }

    /// Sets the time until the retry.
    #[must_use]
    pub fn delay(mut self, delay: std::time::Duration) -> Self {
        self.delay_ms = Some(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX));
        self
    }
}

/// The part of a failure's reason that is kept.
pub(crate) fn reason_bytes(reason: &str) -> Bytes {
    let mut ends = (0..=reason.len().min(REASON_MAX_BYTES)).rev();
    let kept = ends.find_map(|end| reason.get(..end)).unwrap_or_default();
    Bytes::copy_from_slice(kept.as_bytes())
}

/// Why a consumer may get no messages although some are queued for it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outlook {
    /// The messages that it has leased and not settled.
    pub unacked: usize,
    /// The time until the next retry that its filter selects. That of a stuck message does not count.
    pub retry_in_ms: Option<u64>,
    /// The oldest [stuck](crate::FailingMessage::stuck) message that holds this consumer's later ones.
    pub stuck: Option<MessageId>,
}
