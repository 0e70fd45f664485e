//! Link frames: unsigned data for the node at the other end of a link.
//!
//! The link authenticates their sender. They are never forwarded, stored or shown to a third party,
//! so they need no signature and no replay record. They take a payload's place in a lane, with its
//! marker, and are sent only to a node that has announced them.

use super::bounds::{DATA_MAX_BYTES, MARKER_BYTES};
use super::cbor::{CborError, Reader, Writer};
use super::frame::PAYLOAD_MARKER;

/// The head of an array of two. A payload is an array of three.
const HEAD: u8 = 0x82;

/// The marker, the array's head, the kind and the head of the bytes.
const OVERHEAD_BYTES: usize = MARKER_BYTES + 1 + 1 + 3;

/// The most data in one link frame, as in a transaction. A lane's window counts messages, so smaller
/// pieces would not fill a long path.
pub const LINK_FRAME_DATA_MAX_BYTES: usize = DATA_MAX_BYTES;

/// A link frame: `[kind, bytes]`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LinkFrame<'a> {
    /// Kind 0: an acknowledgement, as the delivery namespace encodes it.
    Ack(&'a [u8]),
    /// Kind 2: the body of a file block.
    Block(&'a [u8]),
    /// Kind 3: a note about who is here in a group.
    Presence(&'a [u8]),
}

impl<'a> LinkFrame<'a> {
    /// Encodes the frame, including its marker.
    pub fn to_frame(self) -> Vec<u8> {
        let (kind, bytes) = match self {
            Self::Ack(bytes) => (0, bytes),
            Self::Block(bytes) => (2, bytes),
            Self::Presence(bytes) => (3, bytes),
        };
        let mut frame = Vec::with_capacity(OVERHEAD_BYTES + bytes.len());
        frame.extend_from_slice(&PAYLOAD_MARKER);
        let mut writer = Writer::append(frame);
        writer.array(2).uint(kind).bytes(bytes);
        writer.into_bytes()
    }

    /// Decodes a lane's frame. Returns `None` if it does not begin like a link frame.
    pub fn parse(frame: &'a [u8]) -> Option<Result<Self, CborError>> {
        let body = frame.strip_prefix(&PAYLOAD_MARKER)?;
        (body.first() == Some(&HEAD)).then(|| Self::from_body(body))
    }

    fn from_body(body: &'a [u8]) -> Result<Self, CborError> {
        let mut reader = Reader::new(body);
        reader.expect_array(2)?;
        let frame = match (reader.u8()?, reader.bytes()?) {
            (_, bytes) if bytes.len() > LINK_FRAME_DATA_MAX_BYTES => {
                return Err(Reader::invalid(2, "size of a link frame"));
            }
            (0, bytes) => Self::Ack(bytes),
            (2, bytes) => Self::Block(bytes),
            (3, bytes) => Self::Presence(bytes),
            _ => return Err(Reader::invalid(1, "kind of link frame")),
        };
        reader.finish()?;
        Ok(frame)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_link_frames() {
        for (frame, bytes) in [
            (LinkFrame::Ack(b"a"), b"OvPy\x82\x00\x41a"),
            (LinkFrame::Block(b"c"), b"OvPy\x82\x02\x41c"),
            (LinkFrame::Presence(b"d"), b"OvPy\x82\x03\x41d"),
        ] {
            assert_eq!(frame.to_frame(), bytes);
            assert_eq!(LinkFrame::parse(bytes), Some(Ok(frame)));
        }
        assert_eq!(LinkFrame::parse(b"OvPy\x83"), None);
        let unknown = LinkFrame::parse(b"OvPy\x82\x04\x40");
        assert!(matches!(unknown, Some(Err(_))));
    }

    #[test]
    fn the_largest_link_frame_fits_a_lane() {
        let frame = |bytes| LinkFrame::Block(&vec![0; bytes]).to_frame();
        let largest = frame(LINK_FRAME_DATA_MAX_BYTES);
        assert!(largest.len() <= crate::wire::bounds::FRAME_MAX_BYTES);
        assert!(matches!(LinkFrame::parse(&largest), Some(Ok(_))));
        let larger = frame(LINK_FRAME_DATA_MAX_BYTES + 1);
        assert!(matches!(LinkFrame::parse(&larger), Some(Err(_))));
    }
}
