//! The wire frames of the log protocol.
//!
//! Invariant: the encoding is canonical. Input is accepted only if re-encoding gives the same
//! bytes.

use super::bounds::{CODE_MAX_BYTES, ENVELOPE_MAX_BYTES, FRAME_MAX_BYTES, NAMED_MAX};
use super::id::{EnvelopeId, LogId};
use super::locate::Bookmark;
use overlane_core::wire::cbor::{
    Bounded, CborError, CborReason, Decode, Encode, Reader, Writer, from_slice, numbered, to_vec,
};

/// The sequence space a reconciliation runs over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Space {
    /// The holder's sequence numbers. New envelopes cluster at the end, so they are cheap to find.
    Numbered,
    /// Positions derived from envelope IDs. Used between two holders that number independently.
    Shared,
    /// The shared space, with a point in the responder's log. A request covers the envelopes behind that point, or all
    /// if it has none. An answer names the end of the log, or none if the request's point is of no use.
    Recent(Option<Bookmark>),
}

numbered! {
    /// The role of a RECON payload in its exchange.
    #[derive(PartialOrd, Ord, Hash)]
    pub enum Turn: u8 else "log frame: turn" {
        /// A request from the initiator.
        Ask = 0,
        /// A reply from the responder.
        Answer = 1,
        /// A request in a dry run: the responder lists missing envelopes instead of pushing them.
        Plan = 2,
    }
}

/// An envelope listed in a dry run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Named {
    /// Its sequence number at the sender.
    pub seq: u64,
    /// Its ID.
    pub id: EnvelopeId,
    /// Its size in bytes.
    pub bytes: u32,
}

/// The encoded size of a listed envelope: its number, ID and length. Integers are big-endian.
pub(super) const NAMED_BYTES: usize = 44;

impl Named {
    pub(super) fn write(&self, into: &mut Vec<u8>) {
        into.extend(self.seq.to_be_bytes());
        into.extend(self.id.0);
        into.extend(self.bytes.to_be_bytes());
    }

    /// Decodes the `items` of a frame.
    pub fn read(items: &[u8]) -> impl Iterator<Item = Self> {
        let (items, _) = items.as_chunks::<NAMED_BYTES>();
        items.iter().filter_map(|item| {
            let (seq, rest) = item.split_first_chunk()?;
            let (id, bytes) = rest.split_first_chunk()?;
            Some(Self {
                seq: u64::from_be_bytes(*seq),
                id: overlane_recon::Id(*id),
                bytes: u32::from_be_bytes(bytes.try_into().ok()?),
            })
        })
    }
}

/// The subject of a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Refused {
    /// The RECON message.
    Recon,
    /// The envelope with this ID.
    Envelope(EnvelopeId),
}

/// A log frame. Its fields borrow from the encoded bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Frame<'a> {
    /// `[0, log, envelope]`: asks the receiver to store the envelope.
    Send {
        /// The log.
        log: LogId,
        /// The envelope.
        envelope: &'a [u8],
    },
    /// `[1, log, id, seq]`: the envelope is durable at the sender, under this number.
    SendAck {
        /// The log.
        log: LogId,
        /// The envelope.
        id: EnvelopeId,
        /// Its number.
        seq: u64,
    },
    /// `[2, log, seq, envelope]`: an envelope that the receiver lacks.
    Push {
        /// The log.
        log: LogId,
        /// Its sequence number at the sender.
        seq: u64,
        /// The envelope.
        envelope: &'a [u8],
    },
    /// `[3, log, space, turn, payload]`: a message of a reconciliation or a dry run. [`Space::Recent`] appends its point.
    Recon {
        /// The log.
        log: LogId,
        /// The sequence space.
        space: Space,
        /// Whether it is a request or a reply.
        turn: Turn,
        /// The payload.
        payload: &'a [u8],
    },
    /// `[4, log, what, code, retry_ms]`: a refusal. `what` is null for a RECON message.
    Refuse {
        /// The log.
        log: LogId,
        /// The refused message or envelope.
        what: Refused,
        /// The stable error code.
        code: &'a str,
        /// Milliseconds to wait before retrying. Zero means that an unchanged retry will fail too.
        retry_ms: u64,
    },
    /// `[5, log, items]`: lists the envelopes that the receiver lacks, in reply to [`Turn::Plan`].
    Named {
        /// The log.
        log: LogId,
        /// Concatenated [`Named`] items.
        items: &'a [u8],
    },
    /// `[6, log, seq, envelope]`: a new envelope, which a host sends its follower outside a reconciliation.
    Feed {
        /// The log.
        log: LogId,
        /// Its sequence number at the sender.
        seq: u64,
        /// The envelope.
        envelope: &'a [u8],
    },
}

impl<'a> Frame<'a> {
    /// Encodes the frame.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_vec(self)
    }

    /// Decodes a frame.
    ///
    /// # Errors
    /// The input exceeds [`FRAME_MAX_BYTES`], or is not what [`Frame::to_bytes`] would write.
    pub fn from_bytes(bytes: &'a [u8]) -> Result<Self, CborError> {
        if bytes.len() > FRAME_MAX_BYTES {
            let reason = CborReason::OverBound {
                bound: FRAME_MAX_BYTES,
                found: bytes.len(),
            };
            return Err(CborError { at: 0, reason });
        }
        from_slice(bytes)
    }

    /// The log that the frame refers to.
    pub fn log(&self) -> LogId {
        match self {
            Self::Send { log, .. }
            | Self::SendAck { log, .. }
            | Self::Push { log, .. }
            | Self::Recon { log, .. }
            | Self::Refuse { log, .. }
            | Self::Named { log, .. }
            | Self::Feed { log, .. } => *log,
        }
    }
}

impl Encode for Frame<'_> {
    fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Send { log, envelope } => {
                writer.array(3).uint(0).value(log).bytes(envelope);
            }
            Self::SendAck { log, id, seq } => {
                let writer = writer.array(4).uint(1).value(log);
                writer.value(&id.0).uint(*seq);
            }
            Self::Push { log, seq, envelope } => {
                let writer = writer.array(4).uint(2).value(log);
                writer.uint(*seq).bytes(envelope);
            }
            Self::Recon {
                log,
                space,
                turn,
                payload,
            } => {
                let (fields, number) = match space {
                    Space::Numbered => (5, 0),
                    Space::Shared => (5, 1),
                    Space::Recent(_) => (6, 2),
                };
                let writer = writer.array(fields).uint(3).value(log);
                let writer = writer.uint(number).value(turn).bytes(payload);
                if let Space::Recent(point) = space {
                    writer.value(point);
                }
            }
            Self::Refuse {
                log,
                what,
                code,
                retry_ms,
            } => {
                let writer = writer.array(5).uint(4).value(log);
                let what = match what {
                    Refused::Recon => None,
                    Refused::Envelope(id) => Some(id.0),
                };
                writer.value(&what).text(code).uint(*retry_ms);
            }
            Self::Named { log, items } => {
                writer.array(3).uint(5).value(log).bytes(items);
            }
            Self::Feed { log, seq, envelope } => {
                let writer = writer.array(4).uint(6).value(log);
                writer.uint(*seq).bytes(envelope);
            }
        }
    }
}

impl<'a> Decode<'a> for Frame<'a> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let fields = reader.array()?;
        let kind = reader.u8()?;
        let log = reader.value()?;
        Ok(match (kind, fields) {
            (0, 3) => Self::Send {
                log,
                envelope: Bounded::decode_at_most(reader, ENVELOPE_MAX_BYTES)?,
            },
            (1, 4) => Self::SendAck {
                log,
                id: overlane_recon::Id(reader.value()?),
                seq: reader.uint()?,
            },
            (2, 4) => Self::Push {
                log,
                seq: reader.uint()?,
                envelope: Bounded::decode_at_most(reader, ENVELOPE_MAX_BYTES)?,
            },
            (3, 5) => Self::Recon {
                log,
                space: if flag(reader)? {
                    Space::Shared
                } else {
                    Space::Numbered
                },
                turn: reader.value()?,
                payload: reader.bytes()?,
            },
            (3, 6) if reader.u8()? == 2 => Self::Recon {
                log,
                turn: reader.value()?,
                payload: reader.bytes()?,
                space: Space::Recent(reader.value()?),
            },
            (4, 5) => Self::Refuse {
                log,
                what: reader
                    .value::<Option<[u8; 32]>>()?
                    .map_or(Refused::Recon, |id| {
                        Refused::Envelope(overlane_recon::Id(id))
                    }),
                code: code(reader)?,
                retry_ms: reader.uint()?,
            },
            (5, 3) => Self::Named {
                log,
                items: items(reader)?,
            },
            (6, 4) => Self::Feed {
                log,
                seq: reader.uint()?,
                envelope: Bounded::decode_at_most(reader, ENVELOPE_MAX_BYTES)?,
            },
            _ => return Err(Reader::invalid(at, "log frame")),
        })
    }
}

fn code<'a>(reader: &mut Reader<'a>) -> Result<&'a str, CborError> {
    let at = reader.at();
    let code = <&str>::decode_at_most(reader, CODE_MAX_BYTES)?;
    let plain = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || b"/_".contains(&it);
    if !code.bytes().all(plain) {
        return Err(Reader::invalid(at, "code"));
    }
    Ok(code)
}

fn items<'a>(reader: &mut Reader<'a>) -> Result<&'a [u8], CborError> {
    let at = reader.at();
    let bytes = <&[u8]>::decode_at_most(reader, NAMED_MAX * NAMED_BYTES)?;
    if !bytes.len().is_multiple_of(NAMED_BYTES) {
        return Err(Reader::invalid(at, "log frame: named"));
    }
    Ok(bytes)
}

fn flag(reader: &mut Reader<'_>) -> Result<bool, CborError> {
    let at = reader.at();
    match reader.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(Reader::invalid(at, "log frame: space")),
    }
}
