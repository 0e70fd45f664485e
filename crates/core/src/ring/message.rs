//! The ring's wire messages, which travel as the bodies of control messages.
//!
//! A request carries an ID chosen by its sender, and the response repeats it. A response is valid
//! only if the request is outstanding and the queried node signed it.

use super::bounds::{
    ACCOUNT_TOLD_MAX_BYTES, CARD_TOLD_MAX_BYTES, DECLINE_CODE_MAX_BYTES, SUCCESSORS_KEPT,
};
use crate::fault::{Coded, Fault};
use crate::ids::{Did, TransactionDigest};
use crate::replay::NextSequences;
use crate::wire::bounds::SIGNAL_MAX_BYTES;
use crate::wire::cbor::{CborError, CborReason, Decode, Encode, Kind, Reader, Writer, from_slice};

/// The prefix of a ring message. Control messages without it belong to the application.
pub const RING_MARKER: [u8; 4] = *b"OvRg";

/// Identifies a request among those of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// One message of the ring.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum RingMessage {
    /// Requests the receiver's neighbours.
    Ask {
        /// The request.
        id: RequestId,
    },
    /// The sender's neighbours.
    State {
        /// The request.
        id: RequestId,
        /// The sender's predecessor.
        predecessor: Option<Did>,
        /// The sender's successors, nearest first.
        successors: Vec<Did>,
    },
    /// The sender considers the receiver its successor.
    Notify,
    /// Requests the owner of a ring ID.
    Find {
        /// The request.
        id: RequestId,
        /// The ring ID.
        place: Did,
    },
    /// Answers Find: the sender's first successor owns the ID.
    Owner {
        /// The request.
        id: RequestId,
        /// The owner and its successors, as known to the sender.
        owners: Vec<Did>,
    },
    /// Answers Find with a closer predecessor of the ID, to query next.
    Nearer {
        /// The request.
        id: RequestId,
        /// The node.
        node: Did,
        /// The first node at or after the ID that the sender knows. It may not be the owner.
        after: Option<Did>,
    },
    /// The sender is leaving the ring.
    Leave {
        /// The sender's predecessor.
        predecessor: Option<Did>,
        /// The sender's successors, nearest first.
        successors: Vec<Did>,
    },
    /// Checks that the receiver is reachable.
    Ping {
        /// The request.
        id: RequestId,
    },
    /// Answers Ping.
    Pong {
        /// The request.
        id: RequestId,
        /// How many hops the request took.
        hops: u8,
        /// The sender's sequences for the receiver, which needs them if its replay store is fenced.
        next_sequences: NextSequences,
    },
    /// Requests the receiver's next hop towards a node.
    Where {
        /// The request.
        id: RequestId,
        /// The node.
        destination: Did,
        /// Whether the route crossed its destination before reaching the receiver.
        handed_off: bool,
    },
    /// Answers Where.
    There {
        /// The request.
        id: RequestId,
        /// The next hop; none where the route ends.
        next_hop: Option<Did>,
        /// Whether it has crossed its destination by then.
        handed_off: bool,
    },
    /// A signed offer of a link.
    Offer {
        /// The request.
        id: RequestId,
        /// The offer's bytes.
        offer: Vec<u8>,
    },
    /// A signed answer to an offer.
    Answer {
        /// The request.
        id: RequestId,
        /// The answer's bytes.
        answer: Vec<u8>,
    },
    /// Declines an offer.
    Decline {
        /// The request.
        id: RequestId,
        /// The error code.
        code: String,
    },
    /// Reports that a transaction could not be routed to its destination.
    Unreachable {
        /// The transaction.
        digest: TransactionDigest,
        /// Its destination.
        destination: Did,
        /// The cause.
        why: WhyUnreachable,
    },
    /// Requests an account's sealing key.
    KeyOf {
        /// The request.
        id: RequestId,
        /// The account.
        account: Did,
    },
    /// Answers KeyOf. The sender need not be trusted: a key is verified by its hash, and a card by
    /// its signature.
    Key {
        /// The request.
        id: RequestId,
        /// The account's public key, in libp2p's protobuf form.
        account: Option<Vec<u8>>,
        /// Its contact card, if no sealing key can be derived from the public key.
        card: Option<Vec<u8>>,
    },
}

/// Why a message could not be routed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum WhyUnreachable {
    /// No closer node is linked, and the message has already crossed its destination once.
    NoRoute = 0,
    /// The hop budget is used up.
    HopBudget = 1,
    /// The next hop's lane is full.
    Congested = 2,
}

impl Coded for WhyUnreachable {
    fn code(&self) -> &'static str {
        match self {
            Self::NoRoute => "route/destination_unreachable",
            Self::HopBudget => "route/hop_budget",
            Self::Congested => "route/congested",
        }
    }

    fn fault(&self) -> Fault {
        Fault::Unreachable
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

impl Encode for RequestId {
    fn encode(&self, writer: &mut Writer) {
        writer.uint(self.0);
    }
}

impl<'a> Decode<'a> for RequestId {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.uint().map(Self)
    }
}

impl Encode for WhyUnreachable {
    fn encode(&self, writer: &mut Writer) {
        writer.uint(u64::from(*self as u8));
    }
}

impl<'a> Decode<'a> for WhyUnreachable {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        match reader.u8()? {
            0 => Ok(Self::NoRoute),
            1 => Ok(Self::HopBudget),
            2 => Ok(Self::Congested),
            _ => Err(Reader::invalid(at, "reason of an unreachable destination")),
        }
    }
}

impl Encode for RingMessage {
    fn encode(&self, w: &mut Writer) {
        match self {
            Self::Ask { id } => w.array(2).uint(0).value(id),
            Self::State {
                id,
                predecessor,
                successors,
            } => w
                .array(4)
                .uint(1)
                .value(id)
                .value(predecessor)
                .list(successors),
            Self::Notify => w.array(1).uint(2),
            Self::Find { id, place } => w.array(3).uint(3).value(id).value(place),
            Self::Owner { id, owners } => w.array(3).uint(4).value(id).list(owners),
            Self::Nearer { id, node, after } => {
                w.array(4).uint(5).value(id).value(node).value(after)
            }
            Self::Leave {
                predecessor,
                successors,
            } => w.array(3).uint(6).value(predecessor).list(successors),
            Self::Ping { id } => w.array(2).uint(7).value(id),
            Self::Pong {
                id,
                hops,
                next_sequences,
            } => w
                .array(4)
                .uint(8)
                .value(id)
                .value(hops)
                .value(next_sequences),
            Self::Where {
                id,
                destination,
                handed_off,
            } => w
                .array(4)
                .uint(9)
                .value(id)
                .value(destination)
                .value(handed_off),
            Self::There {
                id,
                next_hop,
                handed_off,
            } => w
                .array(4)
                .uint(10)
                .value(id)
                .value(next_hop)
                .value(handed_off),
            Self::Offer { id, offer } => w.array(3).uint(11).value(id).bytes(offer),
            Self::Answer { id, answer } => w.array(3).uint(12).value(id).bytes(answer),
            Self::Decline { id, code } => w.array(3).uint(13).value(id).text(code),
            Self::Unreachable {
                digest,
                destination,
                why,
            } => w
                .array(4)
                .uint(14)
                .value(digest)
                .value(destination)
                .value(why),
            Self::KeyOf { id, account } => w.array(3).uint(15).value(id).value(account),
            Self::Key { id, account, card } => {
                w.array(4).uint(16).value(id);
                told(w, account.as_deref());
                told(w, card.as_deref());
                w
            }
        };
    }
}

impl<'a> Decode<'a> for RingMessage {
    fn decode(r: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = r.at();
        let found = r.array()?;
        let tag = r.u8()?;
        let wanted = match tag {
            2 => 1,
            0 | 7 => 2,
            3 | 4 | 6 | 11..=13 | 15 => 3,
            1 | 5 | 8..=10 | 14 | 16 => 4,
            _ => return Err(Reader::invalid(at, "kind of ring message")),
        };
        if found != wanted {
            let reason = CborReason::Length { wanted, found };
            return Err(CborError { at, reason });
        }
        Ok(match tag {
            0 => Self::Ask { id: r.value()? },
            1 => Self::State {
                id: r.value()?,
                predecessor: r.value()?,
                successors: r.list(SUCCESSORS_KEPT)?,
            },
            2 => Self::Notify,
            3 => Self::Find {
                id: r.value()?,
                place: r.value()?,
            },
            4 => Self::Owner {
                id: r.value()?,
                owners: r.list(SUCCESSORS_KEPT)?,
            },
            5 => Self::Nearer {
                id: r.value()?,
                node: r.value()?,
                after: r.value()?,
            },
            6 => Self::Leave {
                predecessor: r.value()?,
                successors: r.list(SUCCESSORS_KEPT)?,
            },
            7 => Self::Ping { id: r.value()? },
            8 => Self::Pong {
                id: r.value()?,
                hops: r.value()?,
                next_sequences: r.value()?,
            },
            9 => Self::Where {
                id: r.value()?,
                destination: r.value()?,
                handed_off: r.value()?,
            },
            10 => Self::There {
                id: r.value()?,
                next_hop: r.value()?,
                handed_off: r.value()?,
            },
            11 => Self::Offer {
                id: r.value()?,
                offer: signal(r)?,
            },
            12 => Self::Answer {
                id: r.value()?,
                answer: signal(r)?,
            },
            13 => Self::Decline {
                id: r.value()?,
                code: code(r)?,
            },
            14 => Self::Unreachable {
                digest: r.value()?,
                destination: r.value()?,
                why: r.value()?,
            },
            15 => Self::KeyOf {
                id: r.value()?,
                account: r.value()?,
            },
            _ => Self::Key {
                id: r.value()?,
                account: read_optional_bytes(r, ACCOUNT_TOLD_MAX_BYTES)?,
                card: read_optional_bytes(r, CARD_TOLD_MAX_BYTES)?,
            },
        })
    }
}

fn told(writer: &mut Writer, bytes: Option<&[u8]>) {
    match bytes {
        Some(bytes) => writer.bytes(bytes),
        None => writer.null(),
    };
}

/// Reads null or a bounded byte string. Its contents are validated where they are used.
fn read_optional_bytes(
    reader: &mut Reader<'_>,
    bound: usize,
) -> Result<Option<Vec<u8>>, CborError> {
    if reader.peek()? == Kind::Null {
        reader.null()?;
        return Ok(None);
    }
    let at = reader.at();
    let bytes = reader.bytes()?;
    within(at, bytes.len(), bound)?;
    Ok(Some(bytes.to_vec()))
}

/// Reads the bytes of an offer or answer. They are validated where they are used.
fn signal(reader: &mut Reader<'_>) -> Result<Vec<u8>, CborError> {
    let at = reader.at();
    let bytes = reader.bytes()?;
    within(at, bytes.len(), SIGNAL_MAX_BYTES)?;
    Ok(bytes.to_vec())
}

/// Reads an error code. Codes are shown to users, so only code characters are accepted.
fn code(reader: &mut Reader<'_>) -> Result<String, CborError> {
    let at = reader.at();
    let text = reader.text()?;
    within(at, text.len(), DECLINE_CODE_MAX_BYTES)?;
    let of_code = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_' || c == '/';
    if !text.chars().all(of_code) {
        return Err(Reader::invalid(at, "code"));
    }
    Ok(text.to_owned())
}

fn within(at: usize, found: usize, bound: usize) -> Result<(), CborError> {
    if found <= bound {
        return Ok(());
    }
    let reason = CborReason::OverBound { bound, found };
    Err(CborError { at, reason })
}
