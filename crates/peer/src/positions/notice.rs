//! The body of a position notice: `[1, control, storage, e2e, application]`.

use overlane_core::Class;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

const VERSION: u64 = 1;

/// The highest sequence that a destination has admitted from one origin, by class; zero for none.
#[derive(PartialEq, Eq)]
pub(crate) struct PositionNotice(pub(crate) [u64; Class::ALL.len()]);

impl Encode for PositionNotice {
    fn encode(&self, writer: &mut Writer) {
        writer.array(5).uint(VERSION);
        for sequence in self.0 {
            writer.uint(sequence);
        }
    }
}

impl<'a> Decode<'a> for PositionNotice {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(5)?;
        if reader.uint()? != VERSION {
            return Err(Reader::invalid(1, "version of a position notice"));
        }
        let mut sequences = [0; Class::ALL.len()];
        for sequence in &mut sequences {
            *sequence = reader.uint()?;
        }
        Ok(Self(sequences))
    }
}
