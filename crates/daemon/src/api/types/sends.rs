//! API types for sends and their outcomes.

use serde::{Deserialize, Serialize};

use super::super::names::ClassName;
use super::Refusal;

/// A message to sign and send as a single transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct SendRequest {
    /// The destination: 40 hexadecimal digits, or `did:key:z…`.
    pub destination: String,
    /// A label that tells the receiving application what the message is.
    pub namespace: String,
    /// The traffic class.
    #[serde(default)]
    pub class: ClassName,
    /// The body, in hexadecimal.
    pub body: String,
    /// Whether to send an application message unencrypted.
    #[serde(default)]
    pub plain: bool,
    /// Whether to wait until the message is delivered, or held for an offline destination. Only
    /// encrypted messages are held.
    #[serde(default)]
    pub hold: bool,
    /// How long to wait for a link to the destination.
    #[serde(default, deserialize_with = "crate::api::duration::millis")]
    pub wait_ms: u64,
    /// How long to wait for the destination's receipt; 0 requests none.
    #[serde(default, deserialize_with = "crate::api::duration::millis")]
    pub receipt_ms: u64,
}

/// The JSON line that precedes the body of a large message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct UploadRequest {
    /// The destination: 40 hexadecimal digits, or `did:key:z…`.
    pub destination: String,
    /// A label that tells the receiving application what the message is.
    pub namespace: String,
    /// The traffic class.
    #[serde(default)]
    pub class: ClassName,
    /// Whether to send an application message unencrypted.
    #[serde(default)]
    pub plain: bool,
    /// How long to wait for a link to the destination.
    #[serde(default, deserialize_with = "crate::api::duration::millis")]
    pub wait_ms: u64,
    /// How long to wait for the destination's receipt; 0 requests none.
    #[serde(default, deserialize_with = "crate::api::duration::millis")]
    pub receipt_ms: u64,
}

/// One line of the response from `/v1/transactions/upload`. The last line is the result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum UploadLine {
    /// Part of a large message has been queued on a link.
    Progress {
        /// The bytes queued so far.
        placed_bytes: u64,
        /// The total size in bytes.
        total_bytes: u64,
    },
    /// The whole message has been queued on a link. `signed` is empty if the message exceeds one
    /// frame.
    Sent(SendReceipt),
    /// The message was refused.
    Refused(Refusal),
}

/// A request to send already signed bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct OfferAgainRequest {
    /// The signed bytes in hexadecimal, from the `signed` field of an earlier response.
    pub signed: String,
    /// How long to wait for a link to the destination.
    #[serde(default, deserialize_with = "crate::api::duration::millis")]
    pub wait_ms: u64,
    /// How long to wait for the destination's receipt; 0 requests none.
    #[serde(default, deserialize_with = "crate::api::duration::millis")]
    pub receipt_ms: u64,
}

/// A message that was signed and queued on a link. This alone is no proof of delivery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct SendReceipt {
    /// The message's stream.
    pub stream: String,
    /// Its sequence number in the stream.
    pub sequence: u64,
    /// The transaction's digest.
    pub digest: String,
    /// The signed bytes, in hexadecimal.
    pub signed: String,
    /// Whether the link had been silent for a while.
    pub disturbed: bool,
    /// Whether the message was delivered or held, if `hold` was set.
    pub arrived: Option<ArrivedReport>,
    /// The destination's signed receipt in hexadecimal, if one was requested and arrived.
    pub receipt: Option<String>,
    /// What is known about the message since it was queued; absent if `arrived` is set.
    pub outcome: Option<SendOutcome>,
}

/// What is known about a message after it was queued on a link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case", tag = "kind")]
pub enum SendOutcome {
    /// It was queued on a direct link to the destination.
    Placed,
    /// It was forwarded to a neighbour, and the destination is online.
    PassedOn {
        /// The number of hops to the destination.
        hops: u8,
    },
    /// A node on the route reported that the destination is unreachable.
    Unreachable {
        /// The error code.
        error: String,
        /// The node at which the route ended.
        reporter: String,
    },
    /// It was forwarded to a neighbour, but no reply or failure report arrived in time.
    Unanswered,
}

/// The result of a send that may be delivered or held.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum ArrivedReport {
    /// The destination has admitted the message.
    Delivered,
    /// The destination is offline, and other nodes hold the message.
    Held {
        /// The holders.
        by: Vec<HoldReport>,
    },
    /// Neither the destination nor a holder confirmed the message. After `inbox/not_held` it may still arrive.
    Refused(Refusal),
}

/// A holder of a mail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct HoldReport {
    /// The node.
    pub did: String,
    /// When the holder's copy expires, in Unix milliseconds.
    pub until_ms: u64,
    /// Whether the holder is this node.
    pub here: bool,
}
