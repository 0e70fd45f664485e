//! The wire formats of byte streams.
//!
//! A [`StreamFrame`] is the body of an E2E transaction. Its plaintext is a [`Packet`], which carries [`Part`]s.

use super::{E2E_MARKER, SessionId, decode_frame, encode_frame};
use crate::transaction::Message;
use crate::wire::cbor::{CborError, Reader, numbered, record};

/// The hash context for the prologue of a session of streams.
pub const PROLOGUE_CONTEXT: &str = "overlane stream session";

record! {
    /// A frame of either end of a session.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub enum StreamFrame<'a> else "kind of stream frame" {
        /// An encrypted [`Packet`].
        Sealed {
            /// The session.
            session: SessionId,
            /// The Noise nonce, which increases by one in each direction.
            number: u64,
            /// The ciphertext.
            sealed: &'a [u8],
        } = 7,
        /// The sender does not have this session. A session never returns, so a replay of this is harmless.
        Gone(SessionId) = 8,
    }
}

impl<'a> StreamFrame<'a> {
    /// Whether a message claims to be such a frame.
    pub fn is_claimed_by(message: &Message<'_>) -> bool {
        // The CBOR head of each variant's array, and its tag.
        matches!(
            message,
            Message::E2e(body) if matches!(body.strip_prefix(&E2E_MARKER), Some([0x84, 7, ..] | [0x82, 8, ..]))
        )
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

record! {
    /// The plaintext of a frame.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Packet<'a> {
        /// One more than the highest nonce that has arrived from the other end.
        pub seen: u64,
        /// The position that the sender takes next.
        pub acked: u64,
        /// How long ago it took the position before that.
        pub held_ms: u64,
        /// Whether the sender wants an acknowledgement at once.
        pub wants_ack: bool,
        /// The position of these parts, if there are any.
        pub position: u64,
        /// Encoded [`Part`]s, one after another.
        pub parts: &'a [u8],
    }
}

impl<'a> Packet<'a> {
    /// Decodes its parts.
    ///
    /// # Errors
    /// One of them is malformed.
    pub fn read_parts(&self) -> Result<Vec<Part<'a>>, CborError> {
        let mut reader = Reader::new(self.parts);
        let mut parts = Vec::new();
        while reader.at() < self.parts.len() {
            parts.push(reader.value()?);
        }
        Ok(parts)
    }
}

record! {
    /// A step of one stream.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Part<'a> {
        /// The stream, as the session's initiator has numbered it.
        pub stream: u64,
        /// The step.
        pub action: Action<'a>,
    }
}

record! {
    /// What a [`Part`] does to its stream.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub enum Action<'a> else "action of a stream" {
        /// The initiator asks for this port.
        Open(u16) = 0,
        /// The responder has connected it.
        Accept = 1,
        /// The next bytes.
        Data(&'a [u8]) = 2,
        /// The other end may send this many bytes in all.
        Credit(u64) = 3,
        /// The sender has no more bytes, and goes on reading.
        End = 4,
        /// The sender has given the stream up.
        Reset(Reason) = 5,
    }
}

numbered! {
    /// Why a stream was reset.
    pub enum Reason: u8 else "reason of a reset" {
        /// Its program has dropped it, or its connection has failed.
        Aborted = 0,
        /// The port is not exposed to this caller.
        NotExposed = 1,
        /// The port is exposed, but its target takes no connection.
        NotListening = 2,
        /// A limit on streams is reached.
        Full = 3,
        /// The caller has lost its access.
        Revoked = 4,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::e2e::live::LiveFrame;
    use crate::wire::cbor::{from_slice, to_vec};

    #[test]
    fn golden_stream_formats() {
        let session = SessionId([9; 16]);
        let sealed = StreamFrame::Sealed {
            session,
            number: 2,
            sealed: b"x",
        };
        for (frame, head, tail) in [
            (sealed, b"OvEs\x84\x07\x50", &b"\x02\x41x"[..]),
            (StreamFrame::Gone(session), b"OvEs\x82\x08\x50", b""),
        ] {
            let bytes = [head, &[9; 16][..], tail].concat();
            assert_eq!(frame.to_body(), bytes);
            assert_eq!(StreamFrame::from_body(&bytes), Ok(frame));
            assert!(LiveFrame::is_claimed_by(&Message::E2e(&bytes)));
        }

        let bytes = b"\x86\x01\x02\x03\xf5\x04\x4f\x82\x07\x82\x00\x16\x82\x07\x82\x02\x41a\x82\x07\x81\x04";
        let packet: Packet<'_> = from_slice(bytes).unwrap();
        assert_eq!(to_vec(&packet), bytes);
        let actions = [Action::Open(22), Action::Data(b"a"), Action::End];
        let parts = actions.map(|action| Part { stream: 7, action });
        assert_eq!(packet.read_parts().unwrap(), parts);
        let cut = Packet {
            parts: &packet.parts[..14],
            ..packet
        };
        assert!(cut.read_parts().is_err());
    }
}
