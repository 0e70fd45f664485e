//! One-way messages to a node's bootstrap object. Releases before 0.7.0 ignore them, as they do an unknown ticket.

use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

/// The most promises in one [`Signal::Abandoned`].
pub(crate) const ABANDONED_MAX: usize = 1_024;

const VERSION: u8 = 1;

/// `Id` is the wire id of a promise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Signal<Id> {
    /// `[1, version, wants a reply]`: the sender queues calls within its budgets, and has no rate limits.
    Hello { wants_reply: bool },
    /// `[2, version, [id, …]]`: the callers no longer wait for these answers.
    Abandoned(Vec<Id>),
}

impl<Id: Encode> Encode for Signal<Id> {
    fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Hello { wants_reply } => writer
                .array(3)
                .uint(1)
                .value(&VERSION)
                .boolean(*wants_reply),
            Self::Abandoned(ids) => writer.array(3).uint(2).value(&VERSION).list(ids),
        };
    }
}

impl<'a, Id: Decode<'a>> Decode<'a> for Signal<Id> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(3)?;
        match (reader.u8()?, reader.u8()?) {
            (1, VERSION) => reader
                .boolean()
                .map(|wants_reply| Self::Hello { wants_reply }),
            (2, VERSION) => reader.list(ABANDONED_MAX).map(Self::Abandoned),
            _ => Err(Reader::invalid(at, "signal")),
        }
    }
}
