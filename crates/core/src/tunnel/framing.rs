//! The plaintext of a record: a header byte and a fragment of a frame.
//!
//! Frames are fragmented because the longest one exceeds Noise's limit of 65,535 bytes.

use super::TunnelError;
use crate::ids::Class;
use crate::wire::bounds::FRAME_MAX_BYTES;

/// The longest fragment. Every fragment of a frame but the last has this length.
pub const FRAGMENT_MAX_BYTES: usize = 16 * 1024;

/// Added to the lane number in the header when the frame continues in the next record.
const MORE: u8 = 0x04;
const PING: u8 = 0x08;
const PONG: u8 = 0x09;

const _: () = assert!(Class::ALL.len() <= MORE as usize);

/// What a tunnel carries.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Message {
    /// What WebRTC would carry as one message of this lane's data channel.
    Frame(Class, Vec<u8>),
    /// A keepalive. The receiver replies with [`Self::Pong`], so it needs no timer of its own.
    Ping,
    /// The reply to one or more pings.
    Pong,
}

impl Message {
    /// The plaintexts of this message's records.
    ///
    /// # Errors
    /// [`TunnelError::Framing`] if the frame is longer than [`FRAME_MAX_BYTES`].
    pub fn fragments(&self) -> Result<Vec<Vec<u8>>, TunnelError> {
        let (lane, mut rest) = match self {
            Self::Ping => return Ok(vec![vec![PING]]),
            Self::Pong => return Ok(vec![vec![PONG]]),
            Self::Frame(class, frame) => (class.index(), frame.as_slice()),
        };
        if rest.len() > FRAME_MAX_BYTES {
            return Err(TunnelError::Framing);
        }
        let mut fragments = Vec::new();
        while rest.len() > FRAGMENT_MAX_BYTES {
            let (fragment, later) = rest.split_at(FRAGMENT_MAX_BYTES);
            fragments.push([&[lane | MORE], fragment].concat());
            rest = later;
        }
        fragments.push([&[lane], rest].concat());
        Ok(fragments)
    }
}

/// Joins fragments. It buffers at most one frame, as the records of a frame are consecutive.
#[derive(Debug, Default)]
pub struct Reassembler {
    partial: Option<(Class, Vec<u8>)>,
}

impl Reassembler {
    /// Takes the plaintext of the next record, and returns the message it completes.
    ///
    /// # Errors
    /// [`TunnelError::Framing`] for anything that [`Message::fragments`] does not produce.
    pub fn push(&mut self, plain: &[u8]) -> Result<Option<Message>, TunnelError> {
        let (header, fragment) = match (plain, &self.partial) {
            ([PING], None) => return Ok(Some(Message::Ping)),
            ([PONG], None) => return Ok(Some(Message::Pong)),
            ([], _) | ([_], Some(_)) => return Err(TunnelError::Framing),
            ([header, fragment @ ..], _) => (*header, fragment),
        };
        let more = header & MORE != 0;
        let class = Class::ALL
            .into_iter()
            .find(|it| it.index() == header & !MORE);
        let class = class.ok_or(TunnelError::Framing)?;
        let (expected, mut frame) = self.partial.take().unwrap_or((class, Vec::new()));
        let shortest = if more { FRAGMENT_MAX_BYTES } else { 0 };
        if class != expected
            || !(shortest..=FRAGMENT_MAX_BYTES).contains(&fragment.len())
            || frame.len() + fragment.len() > FRAME_MAX_BYTES
        {
            return Err(TunnelError::Framing);
        }
        frame.extend_from_slice(fragment);
        if more {
            self.partial = Some((class, frame));
            return Ok(None);
        }
        Ok(Some(Message::Frame(class, frame)))
    }
}
