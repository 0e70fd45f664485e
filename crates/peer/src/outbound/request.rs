//! The input, result and errors of a send.

use bytes::Bytes;
use overlane_core::codes::SharedCode;
use overlane_core::identity::DelegationError;
use overlane_core::replay;
use overlane_core::seal::{SEALED_NAMESPACE, SealError, sealed_bytes};
use overlane_core::transaction::{Data, PROOF_TTL_DEFAULT_MS, SignError, VerifyError};
use overlane_core::{Class, Coded, Did, StreamKey, TransactionDigest, TxId};

use crate::refs::RESERVED_NAMESPACES;
use crate::{ASKED_KEYS_MAX, PENDING_SENDS_MAX, SealSeed};

/// A message to sign and send.
#[derive(Debug, Clone)]
pub struct Outgoing {
    /// The destination.
    pub destination: Did,
    /// The content.
    pub data: Data,
    /// Its transaction id, which the caller must draw at random.
    pub tx_id: TxId,
    /// The lifetime of its signature.
    pub ttl_ms: u64,
    /// The seed for sealing it to its destination before signing; `None` sends it unsealed.
    pub seal: Option<SealSeed>,
    /// The size that limits charge it, if that differs from its data's size.
    pub(crate) counted_bytes: Option<u64>,
    /// Whether its sender does without the signed bytes.
    pub(crate) in_run: bool,
    /// A waypoint that overrides the ring's route.
    pub via: Option<Did>,
    /// The waypoint for replies.
    pub reply_via: Option<Did>,
}

impl Outgoing {
    /// An unsealed message with the default signature lifetime.
    pub fn new(destination: Did, data: Data, tx_id: TxId) -> Self {
        let ttl_ms = PROOF_TTL_DEFAULT_MS;
        Self {
            destination,
            data,
            tx_id,
            ttl_ms,
            seal: None,
            counted_bytes: None,
            in_run: false,
            via: None,
            reply_via: None,
        }
    }

    /// Seals the message with this seed before it is signed.
    #[must_use]
    pub fn sealed(mut self, seed: SealSeed) -> Self {
        self.seal = Some(seed);
        self
    }

    /// Lets the message share a signature with others that wait for its link. [`Receipt::signed`] may then be empty.
    /// It has no effect on a message that is only signed, or that may become mail.
    #[must_use]
    pub fn in_run(mut self) -> Self {
        self.in_run = true;
        self
    }

    pub(crate) fn class(&self) -> Class {
        self.data.class()
    }

    /// The size of its signed data, including the overhead of any sealing still to come.
    #[doc(hidden)]
    pub fn data_bytes(&self) -> u64 {
        let bytes = self.data.as_bytes().len();
        let bytes = match self.seal {
            Some(_) => sealed_bytes(bytes),
            None => bytes,
        };
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        self.counted_bytes.unwrap_or(bytes)
    }
}

/// A message that was signed and queued on a link. **This is no proof of delivery.**
///
/// With [`send_or_hold`](crate::Peer::send_or_hold), a message is signed even if there is no route,
/// and is then not on any link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    /// The message's stream.
    pub stream: StreamKey,
    /// Its sequence in the stream.
    pub sequence: u64,
    /// The transaction's digest.
    pub digest: TransactionDigest,
    /// The signed frame, which can be resent until its signature expires. It may be empty if the sender asked for a
    /// [run](Outgoing::in_run).
    pub signed: Bytes,
}

/// Why a message was not sent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum SendError {
    /// There is no link or route to the destination.
    ///
    /// The message was not transmitted, but may have used a sequence number.
    #[code("send/unreachable", Unreachable)]
    #[remedy = "check the links with `{overlane} peer list`, and connect with `{overlane} join TICKET` or `{overlane} \
                peer add URL`; to reach an offline node, use its did:key"]
    #[error("no link or route to {destination}: add a peer, or wait for one to connect")]
    Unreachable {
        /// The destination.
        destination: Did,
    },
    /// The destination is this node.
    #[code(like = overlane_delivery::DeliveryError::ToItself)]
    #[error("the destination {destination} is this node")]
    ToItself {
        /// This node.
        destination: Did,
    },
    /// This node's delegation has expired and was not renewed.
    #[code(of = inner)]
    #[error("{0}; request a new delegation from the account")]
    NotDelegated(DelegationError),
    /// No sequence number could be reserved.
    #[error(transparent)]
    Replay(#[from] replay::Refusal),
    /// The message cannot be signed.
    #[error(transparent)]
    Sign(#[from] SignError),
    /// The data is not a signed message.
    #[code("send/not_signed", Usage)]
    #[remedy = "use a file written by `{overlane} transaction DID TEXT --keep FILE`"]
    #[error("not a signed message: {0}")]
    NotSigned(VerifyError),
    /// The namespace is reserved for the node's own protocols.
    #[code(like = overlane_delivery::DeliveryError::ReservedNamespace)]
    #[error(
        "\"{SEALED_NAMESPACE}\" and namespaces that start with \"{RESERVED_NAMESPACES}\" are \
         reserved: choose another"
    )]
    ReservedNamespace,
    /// The destination's encryption key is unknown, and neither the destination nor its mail holders supplied it.
    /// Nothing was sent.
    ///
    /// Nothing was signed.
    #[code("seal/no_key", Unreachable)]
    #[remedy = "check the DID for typos and try `{overlane} peer ping DID`; to reach an offline node, use its did:key, \
                which contains the key"]
    #[error(
        "cannot find the encryption key of {destination} ({why}): check the DID, or use the \
         node's did:key, which contains the key"
    )]
    NoKey {
        /// The destination.
        destination: Did,
        /// The error code.
        why: &'static str,
    },
    /// Too many lookups of encryption keys are in progress. Nothing was sent.
    #[code("seal/keys_asked", RefusedByBound)]
    #[remedy = "retry when some have finished, or address the destination by its did:key"]
    #[error("too many encryption key lookups in progress (limit {ASKED_KEYS_MAX}): retry later")]
    KeysAsked,
    /// The message cannot be sealed.
    #[error(transparent)]
    Seal(SealError),
    /// The encryption task stopped unexpectedly. Nothing was sent.
    #[code("seal/stopped", RefusedByBound)]
    #[remedy = "send the message again"]
    #[error("encryption stopped unexpectedly and nothing was sent: retry")]
    SealerStopped,
    /// Too many sends are in flight, in total or to this destination. This one was not sent.
    #[code("send/too_many_pending", RefusedByBound)]
    #[remedy = "retry when some have finished"]
    #[error(
        "too many sends in flight (limit {PENDING_SENDS_MAX} in total, fewer per destination): \
         retry later"
    )]
    TooManyPending,
    /// The node was restored from a backup, and the operator has not confirmed that.
    #[code(like = SharedCode::Suspended)]
    #[error("this node sends nothing until its restore is confirmed")]
    Suspended,
    /// The message was cancelled before it was transmitted and will not arrive.
    #[code("send/cancelled", Usage)]
    #[remedy = "send it again if you still need it"]
    #[error("the send was cancelled before transmission")]
    Cancelled,
    /// The node has shut down.
    #[code(like = SharedCode::NodeClosed)]
    #[error("the node has shut down")]
    Closed,
}
