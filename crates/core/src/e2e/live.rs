//! The wire formats of live messages.
//!
//! The handshake travels in a ring request. Frames are the bodies of E2E transactions.

use super::keys::{First, Second};
use super::stream::StreamFrame;
use super::{E2E_MARKER, SessionId, decode_frame, encode_frame};
use crate::ring::RingMessage;
use crate::ring::leaf_message::{VERSION, decode_marked, encode_marked};
use crate::transaction::Message;
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer, record};

/// The largest body of a live message. A larger one fails with `live/too_large`.
pub const BODY_MAX_BYTES: usize = 16 * 1024;

/// The hash context for the prologue of a live session.
pub const PROLOGUE_CONTEXT: &str = "overlane live session";

/// The CBOR head of an array of four.
const FRAME_HEAD: u8 = 0x84;
const DATA: u8 = 5;
const ACK: u8 = 6;

record! {
    /// A message of the handshake.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub enum LiveHandshake: [VERSION] else "kind of live handshake" {
        /// The request. A retransmission has the same `first`.
        Open {
            /// Noise's first message.
            first: First,
            /// The time since the first transmission, from which the session's times count.
            elapsed_ms: u64,
        } = 19,
        /// The reply. Its hash is the session's ID.
        Accept(Second) = 20,
        /// The request for a session of [byte streams](super::stream).
        OpenStreams(First) = 22,
    }
}

impl LiveHandshake {
    /// The bytes for an Offer or Answer.
    pub fn to_bytes(&self) -> Vec<u8> {
        encode_marked(self)
    }

    /// Decodes the bytes of an Offer or Answer.
    ///
    /// # Errors
    /// They are not the canonical encoding of such a message.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CborError> {
        decode_marked(bytes)
    }

    /// Whether a ring message carries a part of such a handshake.
    pub fn is_in(message: &RingMessage) -> bool {
        matches!(
            message,
            RingMessage::Offer { offer: bytes, .. } | RingMessage::Answer { answer: bytes, .. }
                if Self::from_bytes(bytes).is_ok()
        )
    }
}

/// An encrypted [`LiveData`] or [`LiveAck`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LiveFrame<'a> {
    /// Whether it goes from the responder to the initiator.
    pub is_ack: bool,
    /// The session.
    pub session: SessionId,
    /// The Noise nonce, which increases by one in each direction.
    pub number: u64,
    /// The ciphertext.
    pub sealed: &'a [u8],
}

impl<'a> LiveFrame<'a> {
    /// Whether a message claims to be such a frame, or one of [byte streams](super::stream). Neither is admitted.
    pub fn is_claimed_by(message: &Message<'_>) -> bool {
        matches!(
            message,
            Message::E2e(body) if matches!(body.strip_prefix(&E2E_MARKER), Some([FRAME_HEAD, DATA | ACK, ..]))
        ) || StreamFrame::is_claimed_by(message)
    }

    /// The body of an E2E message.
    pub fn to_body(&self) -> Vec<u8> {
        encode_frame(self)
    }

    /// Decodes the body of an E2E message.
    ///
    /// # Errors
    /// It is not the canonical encoding of such a frame.
    pub fn from_body(body: &'a [u8]) -> Result<Self, CborError> {
        decode_frame(body)
    }
}

impl Encode for LiveFrame<'_> {
    fn encode(&self, writer: &mut Writer) {
        writer
            .array(4)
            .value(if self.is_ack { &ACK } else { &DATA });
        writer
            .value(&self.session)
            .uint(self.number)
            .bytes(self.sealed);
    }
}

impl<'a> Decode<'a> for LiveFrame<'a> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(4)?;
        let is_ack = match reader.u8()? {
            DATA => false,
            ACK => true,
            _ => return Err(Reader::invalid(at, "kind of live frame")),
        };
        Ok(Self {
            is_ack,
            session: reader.value()?,
            number: reader.uint()?,
            sealed: reader.bytes()?,
        })
    }
}

record! {
    /// The plaintext of a frame from the sender.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct LiveData<'a> {
        /// When it was sealed, on the sender's monotonic clock, counted from the first Open.
        pub sent_ms: u64,
        /// One more than the highest number whose acknowledgement the sender has.
        pub acked: u64,
        /// The messages of this session so far, including this one.
        pub messages: u64,
        /// Whether the sender wants an acknowledgement at once.
        pub wants_ack: bool,
        /// In a probe, the namespace that it asks about. Otherwise it is empty.
        pub probed: &'a str,
        /// `None` in a probe.
        pub message: Option<Numbered<'a>>,
        /// A note about who is here in a group, which a probe can carry. Otherwise it is empty.
        pub note: &'a [u8],
    }
}

record! {
    /// A live message with its place in a stream, which is what one sender gives to one namespace of one destination.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Numbered<'a> {
        /// The namespace.
        pub namespace: &'a str,
        /// Differs from the IDs of the sender's other streams, including those of its earlier runs.
        pub stream: u64,
        /// The index that follows the last one that was sent before it, or 0.
        pub start: u64,
        /// Its index. Dropped messages have one too.
        pub index: u64,
        /// The body.
        pub body: &'a [u8],
    }
    check(|message| message.body.len() <= BODY_MAX_BYTES) else "size of a live message"
}

record! {
    /// The plaintext of a frame from the receiver.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct LiveAck {
        /// The highest number that has arrived.
        pub number: u64,
        /// How long ago it arrived.
        pub held_ms: u64,
        /// How many of the session's messages so far no listener has got.
        pub undelivered: u64,
        /// Whether an application's list of senders excludes the sender from the namespace of that frame.
        pub is_refused: bool,
        /// Whether the receiver wants a frame at once, because it cannot tell a backlog from a slower path.
        pub wants_frame: bool,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::cbor::{from_slice, to_vec};

    #[test]
    fn golden_live_formats() {
        let open = LiveHandshake::Open {
            first: [7; 96],
            elapsed_ms: 3,
        };
        let bytes = [&b"OvLf\x84\x01\x13\x58\x60"[..], &[7; 96], b"\x03"].concat();
        assert_eq!(open.to_bytes(), bytes);
        assert_eq!(LiveHandshake::from_bytes(&bytes), Ok(open));
        let bytes = [&b"OvLf\x83\x01\x14\x58\x30"[..], &[8; 48]].concat();
        assert_eq!(LiveHandshake::Accept([8; 48]).to_bytes(), bytes);

        let frame = LiveFrame {
            is_ack: true,
            session: SessionId([9; 16]),
            number: 2,
            sealed: b"x",
        };
        let bytes = [&b"OvEs\x84\x06\x50"[..], &[9; 16], b"\x02\x41x"].concat();
        assert_eq!(frame.to_body(), bytes);
        assert_eq!(LiveFrame::from_body(&bytes), Ok(frame));
        assert!(LiveFrame::is_claimed_by(&Message::E2e(&bytes)));
        assert!(!LiveFrame::is_claimed_by(&Message::E2e(b"OvEs\x84\x02")));

        let bytes = b"\x87\x01\x02\x03\xf5\x60\x85\x61n\x04\x05\x06\x41b\x40";
        let data: LiveData<'_> = from_slice(bytes).unwrap();
        assert_eq!((data.sent_ms, data.acked, data.messages), (1, 2, 3));
        let message = data.message.unwrap();
        assert_eq!((message.stream, message.start, message.index), (4, 5, 6));
        assert_eq!(to_vec(&data), bytes);
        let ack: LiveAck = from_slice(b"\x85\x01\x02\x03\xf5\xf4").unwrap();
        assert!(ack.is_refused && !ack.wants_frame);
        assert_eq!((ack.number, ack.held_ms, ack.undelivered), (1, 2, 3));
    }

    #[test]
    fn a_body_over_the_limit_is_malformed() {
        for (bytes, is_valid) in [(BODY_MAX_BYTES, true), (BODY_MAX_BYTES + 1, false)] {
            let message = Numbered {
                namespace: "",
                stream: 0,
                start: 0,
                index: 0,
                body: &vec![0; bytes],
            };
            let decoded = from_slice::<Numbered<'_>>(&to_vec(&message)).is_ok();
            assert_eq!(decoded, is_valid);
        }
    }
}
