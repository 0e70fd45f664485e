//! One-way messages to a node's bootstrap object. An unknown one is ignored. Never reuse kind 1, which stored
//! frames may hold.

use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

/// The most promises in one [`Signal::Abandoned`].
pub(crate) const ABANDONED_MAX: usize = 1_024;

const VERSION: u8 = 1;

/// `Id` is the wire id of a promise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Signal<Id> {
    /// `[2, version, [id, …]]`: the callers no longer wait for these answers.
    Abandoned(Vec<Id>),
}

impl<Id: Encode> Encode for Signal<Id> {
    fn encode(&self, writer: &mut Writer) {
        let Self::Abandoned(ids) = self;
        writer.array(3).uint(2).value(&VERSION).list(ids);
    }
}

impl<'a, Id: Decode<'a>> Decode<'a> for Signal<Id> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(3)?;
        match (reader.u8()?, reader.u8()?) {
            (2, VERSION) => reader.list(ABANDONED_MAX).map(Self::Abandoned),
            _ => Err(Reader::invalid(at, "signal")),
        }
    }
}
