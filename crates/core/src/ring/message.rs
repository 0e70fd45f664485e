//! The ring's wire messages, which travel as the bodies of control messages.
//!
//! A request carries an ID chosen by its sender, and the response repeats it. A response is valid
//! only if the request is outstanding and the queried node signed it.

use super::bounds::{
    ACCOUNT_TOLD_MAX_BYTES, CARD_TOLD_MAX_BYTES, DECLINE_CODE_MAX_BYTES, SUCCESSORS_KEPT,
};
use crate::fault::Coded;
use crate::ids::{Did, TransactionDigest};
use crate::replay::NextSequences;
use crate::wire::bounds::SIGNAL_MAX_BYTES;
use crate::wire::cbor::{CborError, Encode, Reader, Writer, from_slice, numbered, record};

/// The prefix of a ring message. Control messages without it belong to the application.
pub const RING_MARKER: [u8; 4] = *b"OvRg";

record! {
    /// Identifies a request among those of one node.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct RequestId(pub u64);
}

record! {
    /// One message of the ring.
    #[derive(Debug, Clone, PartialEq, Eq, Hash)]
    pub enum RingMessage: [else "kind of ring message"] {
        /// Requests the receiver's neighbours.
        Ask {
            /// The request.
            id: RequestId,
        } = 0,
        /// The sender's neighbours.
        State {
            /// The request.
            id: RequestId,
            /// The sender's predecessor.
            predecessor: Option<Did>,
            /// The sender's successors, nearest first.
            successors: Vec<Did> [max SUCCESSORS_KEPT],
        } = 1,
        /// The sender considers the receiver its successor.
        Notify = 2,
        /// Requests the owner of a ring ID.
        Find {
            /// The request.
            id: RequestId,
            /// The ring ID.
            place: Did,
        } = 3,
        /// Answers Find: the sender's first successor owns the ID.
        Owner {
            /// The request.
            id: RequestId,
            /// The owner and its successors, as known to the sender.
            owners: Vec<Did> [max SUCCESSORS_KEPT],
        } = 4,
        /// Answers Find with a closer predecessor of the ID, to query next.
        Nearer {
            /// The request.
            id: RequestId,
            /// The node.
            node: Did,
            /// The first node at or after the ID that the sender knows. It may not be the owner.
            after: Option<Did>,
        } = 5,
        /// The sender is leaving the ring.
        Leave {
            /// The sender's predecessor.
            predecessor: Option<Did>,
            /// The sender's successors, nearest first.
            successors: Vec<Did> [max SUCCESSORS_KEPT],
        } = 6,
        /// Checks that the receiver is reachable.
        Ping {
            /// The request.
            id: RequestId,
        } = 7,
        /// Answers Ping.
        Pong {
            /// The request.
            id: RequestId,
            /// How many hops the request took.
            hops: u8,
            /// The sender's sequences for the receiver, which needs them if its replay store is fenced.
            next_sequences: NextSequences,
        } = 8,
        /// Requests the receiver's next hop towards a node.
        Where {
            /// The request.
            id: RequestId,
            /// The node.
            destination: Did,
            /// Whether the route crossed its destination before reaching the receiver.
            handed_off: bool,
        } = 9,
        /// Answers Where.
        There {
            /// The request.
            id: RequestId,
            /// The next hop; none where the route ends.
            next_hop: Option<Did>,
            /// Whether it has crossed its destination by then.
            handed_off: bool,
        } = 10,
        /// A signed offer of a link.
        Offer {
            /// The request.
            id: RequestId,
            /// The offer's bytes.
            offer: Vec<u8> [max SIGNAL_MAX_BYTES],
        } = 11,
        /// A signed answer to an offer.
        Answer {
            /// The request.
            id: RequestId,
            /// The answer's bytes.
            answer: Vec<u8> [max SIGNAL_MAX_BYTES],
        } = 12,
        /// Declines an offer.
        Decline {
            /// The request.
            id: RequestId,
            /// The error code.
            code: String [max DECLINE_CODE_MAX_BYTES, check(|code| is_code(code)) else "code"],
        } = 13,
        /// Reports that a transaction could not be routed to its destination.
        Unreachable {
            /// The transaction.
            digest: TransactionDigest,
            /// Its destination.
            destination: Did,
            /// The cause.
            why: WhyUnreachable,
        } = 14,
        /// Requests an account's sealing key.
        KeyOf {
            /// The request.
            id: RequestId,
            /// The account.
            account: Did,
        } = 15,
        /// Answers KeyOf. The sender need not be trusted: a key is verified by its hash, and a card by
        /// its signature.
        Key {
            /// The request.
            id: RequestId,
            /// The account's public key, in libp2p's protobuf form.
            account: Option<Vec<u8>> [max ACCOUNT_TOLD_MAX_BYTES],
            /// Its contact card, if no sealing key can be derived from the public key.
            card: Option<Vec<u8>> [max CARD_TOLD_MAX_BYTES],
        } = 16,
    }
}

numbered! {
    /// Why a message could not be routed.
    #[derive(PartialOrd, Ord, Hash, Coded)]
    #[repr(u8)]
    pub enum WhyUnreachable: u8 else "reason of an unreachable destination" {
        /// There is no route to the destination. It is offline or not in this ring.
        ///
        /// No closer node is linked, and the message has already crossed its destination once.
        #[code("route/destination_unreachable", Unreachable)]
        #[remedy = "check the DID and that the destination is running; `{overlane} route DID` shows where the route ends"]
        NoRoute = 0,
        /// The message reached its hop limit before it arrived.
        #[code("route/hop_budget", Unreachable)]
        #[remedy = "inspect the route with `{overlane} route DID`; the outbox retries automatically"]
        HopBudget = 1,
        /// A node on the route dropped the message because its send queue is full.
        #[code("route/congested", Unreachable)]
        #[remedy(RESEND)]
        Congested = 2,
    }
}

impl RingMessage {
    /// Encodes the message as the body of a control message.
    pub fn to_body(&self) -> Vec<u8> {
        let mut writer = Writer::append(RING_MARKER.to_vec());
        self.encode(&mut writer);
        writer.into_bytes()
    }

    /// A Pong without sequences, which only the replay engine knows. The peer adds them when it sends the message.
    pub fn pong(id: RequestId, hops: u8) -> Self {
        Self::Pong {
            id,
            hops,
            next_sequences: NextSequences::default(),
        }
    }

    /// Whether a control message's body is a ring message.
    pub fn is_ring(body: &[u8]) -> bool {
        body.starts_with(&RING_MARKER)
    }

    /// Decodes the body of a control message.
    ///
    /// # Errors
    /// The body is not a canonical ring message, including its marker.
    pub fn from_body(body: &[u8]) -> Result<Self, CborError> {
        match body.split_first_chunk() {
            Some((&RING_MARKER, message)) => from_slice(message),
            _ => Err(Reader::invalid(0, "ring marker")),
        }
    }

    /// The ID of the request that this message answers, if it is a response.
    pub fn answers(&self) -> Option<RequestId> {
        match self {
            Self::State { id, .. }
            | Self::Owner { id, .. }
            | Self::Nearer { id, .. }
            | Self::Pong { id, .. }
            | Self::There { id, .. }
            | Self::Answer { id, .. }
            | Self::Decline { id, .. }
            | Self::Key { id, .. } => Some(*id),
            _ => None,
        }
    }

    /// This message's request ID, if it is a request.
    pub fn asks(&self) -> Option<RequestId> {
        match self {
            Self::Ask { id }
            | Self::Find { id, .. }
            | Self::Ping { id }
            | Self::Where { id, .. }
            | Self::Offer { id, .. }
            | Self::KeyOf { id, .. } => Some(*id),
            _ => None,
        }
    }

    /// The message's name in events and logs.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Ask { .. } => "ask",
            Self::State { .. } => "state",
            Self::Notify => "notify",
            Self::Find { .. } => "find",
            Self::Owner { .. } => "owner",
            Self::Nearer { .. } => "nearer",
            Self::Leave { .. } => "leave",
            Self::Ping { .. } => "ping",
            Self::Pong { .. } => "pong",
            Self::Where { .. } => "where",
            Self::There { .. } => "there",
            Self::Offer { .. } => "offer",
            Self::Answer { .. } => "answer",
            Self::Decline { .. } => "decline",
            Self::Unreachable { .. } => "unreachable",
            Self::KeyOf { .. } => "key_of",
            Self::Key { .. } => "key",
        }
    }
}

/// Error codes are shown to users, so only code characters are accepted.
fn is_code(text: &str) -> bool {
    text.chars()
        .all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_' || c == '/')
}
