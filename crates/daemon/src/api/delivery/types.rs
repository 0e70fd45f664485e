//! Responses of the delivery routes.

use std::borrow::Cow;
use std::collections::BTreeMap;

use data_encoding::HEXLOWER;
pub(super) use overlane_batch::ids::id_text;
use serde::{Deserialize, Serialize};

use crate::api::body::ByteString;
use crate::api::types::{AdmittedMessage, ArrivedReport, HoldReport};

/// The state of a message that the outbox accepted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MessageStatus {
    /// The message id, which is the same at the receiver.
    pub id: String,
    /// The destination; for a message to many, `all` or `tag:TAG`.
    pub to: String,
    /// The destination's name, if it is a contact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_name: Option<String>,
    /// The name that the overlay's owner has published for `to`. It grants nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_published_name: Option<String>,
    /// `queued`, `held`, `delivered`, `cancelled`, `expired`, `rejected`, `cancelled_unconfirmed`,
    /// `expired_unconfirmed` or `unconfirmed`.
    pub state: String,
    /// Whether this send repeated an earlier one with the same idempotency key.
    pub duplicate: bool,
    /// Why a pending message is waiting, as an error code; `delivery/refused` for a message that
    /// was rejected because the destination does not accept this sender.
    pub problem: Option<String>,
    /// The mail holders that have a copy. This node may be the only one.
    pub held_by: Vec<HoldReport>,
    /// Set once a server has confirmed a `held` message, so that this node may go offline. The message arrives if its
    /// destination reaches a server before this Unix time in milliseconds, and before it expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_until_ms: Option<u64>,
    /// The DID of that server, which must be online when the destination returns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// The replay stream to the destination.
    pub stream: String,
    /// The sequence of its latest transaction, if it travels alone and has been signed.
    pub sequence: Option<u64>,
    /// The digest of that transaction.
    pub digest: Option<String>,
    /// Whether the link to the destination has been silent for a while.
    pub disturbed: bool,
    /// Details of a pending message. Absent right after a send.
    pub pending: Option<PendingMessage>,
    /// In a list with `text=true`, the beginning of a message that is pending or can be retried.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub excerpt: Option<ExcerptReport>,
    /// The destination's signed receipt in hexadecimal, if one was requested and came.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub receipt: Option<String>,
    /// The id of the new message that this one was sent again as.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retried_as: Option<String>,
    /// Whether the destination has confirmed a `cancelled_unconfirmed` or `expired_unconfirmed` message afterwards.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub arrived: bool,
    /// Whether the destination is this node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub local: bool,
    /// For a message to many, each recipient's own message. `state` is then pending while any is,
    /// `delivered` if all are, and otherwise that of the first that failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recipients: Vec<RecipientStatus>,
    /// In the response to a send, the contacts with the tag that were removed from the overlay.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<String>,
}

/// The state of a message to many at one recipient.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RecipientStatus {
    /// The id of its message or of the latest retry, which is the same at the receiver.
    pub id: String,
    /// The recipient.
    pub to: String,
    /// Its name, if it is a contact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_name: Option<String>,
    /// The name that the overlay's owner has published for `to`. It grants nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_published_name: Option<String>,
    /// The state, as of any message.
    pub state: String,
    /// Why the message waits or was rejected, as an error code.
    pub problem: Option<String>,
    /// Whether the message is `held` by this node alone, which must then keep running.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_here: bool,
    /// As for any message: set once a server has confirmed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_until_ms: Option<u64>,
    /// The DID of that server, which must be online when the destination returns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
}

impl MessageStatus {
    /// The state as `/v1/transactions` reports it, if the message is delivered or held.
    pub fn arrived(&self) -> Option<ArrivedReport> {
        match self.state.as_str() {
            "delivered" => Some(ArrivedReport::Delivered),
            "held" => Some(ArrivedReport::Held {
                by: self.held_by.clone(),
            }),
            _ => None,
        }
    }
}

/// Details of a message that is still in the outbox.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct PendingMessage {
    /// Its namespace.
    pub namespace: String,
    /// Its file name, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_name: Option<String>,
    /// The size of its body.
    pub bytes: u64,
    /// How much of a large body the destination has stored.
    pub acked_bytes: u64,
    /// How much of the body has been left with other nodes as mail. The state is `held` once that is all of it.
    pub held_bytes: u64,
    /// When the outbox accepted it, in Unix milliseconds.
    pub accepted_ms: u64,
    /// When it expires, in Unix milliseconds.
    pub expires_ms: u64,
    /// The id of the message to many that it belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fanout: Option<String>,
}

/// The beginning of a sent message whose body the outbox still has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ExcerptReport {
    /// When the outbox accepted it, in Unix milliseconds.
    pub accepted_ms: u64,
    /// The size of the whole body.
    pub bytes: u64,
    /// Its file name, if it has one.
    pub file_name: Option<String>,
    /// Up to 256 bytes from the start of the body, if they are UTF-8.
    pub text: Option<String>,
}

/// A page of the outbox.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct OutboxList {
    /// In order of their ids.
    pub messages: Vec<MessageStatus>,
}

/// The messages that a cancel or a retry for a whole destination found.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct OutboxTally {
    /// Messages that were cancelled or retried.
    pub messages: u64,
    /// Messages that may have arrived. A retry leaves them out unless `unconfirmed` is set.
    pub unconfirmed: u64,
}

/// A batch that is durable in the outbox.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct BatchAccepted {
    /// The number of messages, duplicates included.
    pub accepted: u64,
    /// How many repeated an earlier message with the same idempotency key.
    pub duplicates: u64,
    /// How many of those ended unconfirmed. They may not have arrived, and were not sent again.
    pub unconfirmed: u64,
    /// The message ids, in the order of the request.
    pub ids: Vec<String>,
    /// Pending while any message is, `delivered` if all are, and otherwise the state of the first that failed.
    pub state: Option<String>,
    /// With `statuses=true`, what a single send of each message would have returned without waiting.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub statuses: Vec<MessageStatus>,
}

/// A message in the receive queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ReceivedMessage {
    /// The message id, which is the same on every attempt.
    pub id: String,
    /// The sender.
    pub from: String,
    /// The sender's name, if it is a contact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_name: Option<String>,
    /// The name that the overlay's owner has published for `from`. It grants nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_published_name: Option<String>,
    /// The namespace. Empty outside the application class.
    pub namespace: String,
    /// The file name that the sender gave it, if any: one path component.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_name: Option<String>,
    /// Its headers, if it has any.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// Whether its sender waits for an answer through `/v1/reply`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub request: bool,
    /// For a leased request, how many more milliseconds its sender waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// How often it was handed to a consumer.
    pub attempt: u32,
    /// Names this attempt, and works wherever `id` does. A nack or an extension with it cannot
    /// affect a later lease. Absent in listings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<String>,
    /// How many attempts have failed, if any has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failures: Option<u32>,
    /// The last reason that was given for a failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// In listings, the milliseconds until its retry if it waits for one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_in_ms: Option<u64>,
    /// Whether it is parked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub parked: bool,
    /// In listings, whether it holds later messages and has failed five times or more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stuck: bool,
    /// The size of the body.
    pub bytes: u64,
    /// When it arrived, in Unix milliseconds.
    pub received_ms: u64,
    /// Whether it was encrypted end to end.
    pub sealed: bool,
    /// The body, if it is UTF-8. Listings have bodies only on request.
    pub text: Option<String>,
    /// The body in hexadecimal, if it is not UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hex: Option<String>,
    /// In CBOR, the body is this byte string, instead of `text` or `hex`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(ignore))]
    pub(super) body: Option<ByteString>,
    /// On request, the transaction that carried it. The body is then only there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction: Option<Box<AdmittedMessage>>,
}

impl ReceivedMessage {
    /// The body, from `text` or `hex`, or from the byte string of a CBOR response.
    pub fn body(&self) -> Option<Cow<'_, [u8]>> {
        if let Some(ByteString(body)) = &self.body {
            return Some(Cow::Borrowed(&body[..]));
        }
        match &self.text {
            Some(text) => Some(Cow::Borrowed(text.as_bytes())),
            None => HEXLOWER
                .decode(self.hex.as_ref()?.as_bytes())
                .ok()
                .map(Cow::Owned),
        }
    }

    /// Appends the message as JSON. It compiles here because the command line is optimised only for size.
    #[doc(hidden)]
    #[inline(never)]
    pub fn write_json(&self, line: &mut Vec<u8>) -> serde_json::Result<()> {
        serde_json::to_writer(line, self)
    }
}

/// The reply to a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ReplyMessage {
    /// The request's message id.
    pub id: String,
    /// The node that replied.
    pub from: String,
    /// Its name, if it is a contact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_name: Option<String>,
    /// The name that the overlay's owner has published for `from`. It grants nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_published_name: Option<String>,
    /// Its headers, if it has any.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// The size of the body.
    pub bytes: u64,
    /// The body, if it is UTF-8.
    pub text: Option<String>,
    /// The body in hexadecimal, if it is not UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hex: Option<String>,
    /// In CBOR, the body is this byte string, instead of `text` or `hex`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schema(ignore))]
    pub(super) body: Option<ByteString>,
}

impl ReplyMessage {
    /// The body, from `text` or `hex`, or from the byte string of a CBOR response.
    pub fn body(&self) -> Option<Cow<'_, [u8]>> {
        if let Some(ByteString(body)) = &self.body {
            return Some(Cow::Borrowed(&body[..]));
        }
        match &self.text {
            Some(text) => Some(text.as_bytes().into()),
            None => Some(HEXLOWER.decode(self.hex.as_ref()?.as_bytes()).ok()?.into()),
        }
    }
}

/// Messages of the receive queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct MessageList {
    /// Oldest first.
    pub messages: Vec<ReceivedMessage>,
    /// If nothing was leased, the milliseconds until the next retry that the request selects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_in_ms: Option<u64>,
    /// If nothing was leased, the id of a message that holds later ones and has failed five times or more. Its retries
    /// do not count for `retry_in_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stuck: Option<String>,
    /// With `max_unacked`, how many messages the consumer holds, these included.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unacked: Option<u64>,
}

/// The durable result of an ack, a nack, an extension or a retry.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Settled {
    /// The number of messages that it applied to.
    pub settled: u64,
    /// Ids that are not in the queue (ack), no longer leased (nack, extend) or not parked (retry).
    pub unknown: Vec<String>,
}

/// The only line of a consumer's stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ConsumerOpened {
    /// The value for the `consumer` parameter of `/v1/receive`.
    pub consumer: String,
}
