//! The wire messages of references. Each travels in one application transaction.

use overlane_core::seal::SEALED_OVERHEAD_BYTES;
use overlane_core::transaction::{Data, Message, Namespace};
use overlane_core::wire::bounds::DATA_MAX_BYTES;
use overlane_core::wire::cbor::{
    CborError, Decode, Encode, Reader, Writer, from_slice, record, to_vec,
};
use overlane_relay::refs::Limits;
use overlane_relay::refs::wire::{Epoch, FRAME_MAX_BYTES};

/// The prefix of the namespaces that are reserved for the node itself. No application sends or
/// receives messages in them.
pub const RESERVED_NAMESPACES: &str = "overlane/";

/// The namespace that references travel in.
pub const REFERENCES_NAMESPACE: &str = "overlane/refs";

/// The namespace of sealed messages about references, which relays may carry. It ends in the
/// version of the format.
pub const SEALED_REFERENCES_NAMESPACE: &str = "overlane/refs/sealed/1";

/// A message's overhead: its tag, the CBOR heads and the namespace.
const OVERHEAD_BYTES: usize = 32 + REFERENCES_NAMESPACE.len();

const _: () = assert!(
    FRAME_MAX_BYTES + OVERHEAD_BYTES + SEALED_OVERHEAD_BYTES + SEALED_REFERENCES_NAMESPACE.len()
        <= DATA_MAX_BYTES,
    "every frame of references fits a transaction, also when sealed"
);

record! {
    /// A wire message of the reference protocol.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub(super) enum WireMessage<'a> else "reference message" {
        /// Requests this epoch.
        Begin(Epoch, Limits) = 0,
        /// Confirms that this epoch has begun.
        Begun(Epoch, Limits) = 1,
        /// A frame of the tables.
        Frame(&'a [u8]) = 2,
    }
}

impl<'a> WireMessage<'a> {
    /// Decodes the body of a message in [`REFERENCES_NAMESPACE`].
    pub(super) fn read(body: &'a [u8]) -> Result<Self, CborError> {
        from_slice(body)
    }

    /// Encodes it as the data of a transaction.
    pub(super) fn to_data(self) -> Result<Data, CborError> {
        let body = to_vec(&self);
        let namespace = Namespace::new(REFERENCES_NAMESPACE).unwrap_or_default();
        Data::parse(to_vec(&Message::Application {
            namespace,
            body: &body,
        }))
    }
}

/// Whether the body of a message in [`REFERENCES_NAMESPACE`] is harmless to handle twice: an acknowledgement, or a
/// frame that carries its number. The tables store what they have processed, so it needs no replay record.
pub fn is_repeatable(body: &[u8]) -> bool {
    const NUMBERED: u64 = 0;
    const ACK: u64 = 1;
    let Ok(WireMessage::Frame(frame)) = WireMessage::read(body) else {
        return false;
    };
    // Both begin with their tag, their epoch and a number.
    let mut reader = Reader::new(frame);
    reader.array().is_ok()
        && matches!(reader.uint(), Ok(NUMBERED | ACK))
        && reader.uint().is_ok()
        && reader.uint().is_ok()
}

/// A call to a node's bootstrap object, which each end gives the other when an epoch begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BootstrapCall {
    /// Exchanges a ticket's secret for its reference.
    Redeem([u8; 32]),
}

impl BootstrapCall {
    pub(super) fn read(body: &[u8]) -> Result<Self, CborError> {
        from_slice(body)
    }
}

impl Encode for BootstrapCall {
    fn encode(&self, writer: &mut Writer) {
        let Self::Redeem(secret) = self;
        writer.array(2).uint(0).value(secret);
    }
}

impl<'a> Decode<'a> for BootstrapCall {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(2)?;
        match reader.u8()? {
            0 => reader.value().map(Self::Redeem),
            _ => Err(Reader::invalid(at, "bootstrap call")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_acknowledgements_and_frames_with_a_number_are_repeatable() {
        let repeats = |frame: &[u8]| is_repeatable(&to_vec(&WireMessage::Frame(frame)));
        assert!(repeats(&[0x85, 0, 7, 1, 0, 0x80]), "a numbered frame");
        assert!(repeats(&[0x84, 1, 7, 0, 1]), "an acknowledgement");
        assert!(
            !repeats(&[0x85, 0, 7, 0xf6, 0, 0x80]),
            "a frame with an implicit number"
        );
        assert!(!repeats(&[0x85, 2, 7, 1, 1, 1]), "a resumption");
        assert!(!repeats(&[0x84, 3, 7, 0x60, 0x60]), "a close");
        assert!(!repeats(&[]));
        assert!(!is_repeatable(&to_vec(&WireMessage::Begin(
            Epoch(7),
            Limits::default()
        ))));
    }

    #[test]
    fn law_the_largest_frame_of_references_fits_a_transaction() {
        let frame = vec![7; FRAME_MAX_BYTES];
        let data = WireMessage::Frame(&frame).to_data().unwrap();
        let message = data.message();
        assert_eq!(
            WireMessage::read(message.body()),
            Ok(WireMessage::Frame(&frame))
        );
        for said in [
            WireMessage::Begin(Epoch(u64::MAX >> 2), Limits::default()),
            WireMessage::Begun(Epoch(1), Limits::default()),
        ] {
            let data = said.to_data().unwrap();
            assert_eq!(WireMessage::read(data.message().body()), Ok(said));
        }
        assert!(WireMessage::read(&[0x82, 9, 9]).is_err());
    }
}
