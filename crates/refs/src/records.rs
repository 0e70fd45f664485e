//! The rows about repeated calls and owners' addresses. The first item of each is its version.

use overlane_core::Did;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

const VERSION: u8 = 1;

/// The most failed calls that a node remembers. The oldest is dropped first.
pub const FATAL_CALLS_MAX: usize = 8;

/// The repeats of one call: `[1, crashes, strikes, position]`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct RepeatRow {
    /// How many of its repeats a crash has interrupted.
    pub(crate) crashes: u8,
    /// How many of those crashes were blamed on it.
    pub(crate) strikes: u8,
    /// Its position among the repeats that its process has started; `None` unless it is running.
    pub(crate) position: Option<u64>,
}

/// A call during which its owner's program has ended repeatedly.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FatalCall {
    /// The name of its object, or `reference NUMBER` if that is not published.
    pub object: String,
    /// Its method; empty for a call of raw bytes.
    pub method: String,
    /// The node that sent or forwarded it; `None` for a local call.
    pub caller: Option<Did>,
    /// When the node failed it, in Unix milliseconds; `None` while it is still stored.
    pub failed_ms: Option<u64>,
}

/// `[1, [[object, method, caller, time], …]]`, oldest first.
#[derive(Debug, Default)]
pub(crate) struct FatalCalls(pub(crate) Vec<FatalCall>);

/// The URL in the latest ticket that was redeemed at a peer, which may be empty: `[1, URL]`.
#[derive(Debug)]
pub(crate) struct AddressRow(pub(crate) String);

fn open(reader: &mut Reader<'_>, items: usize) -> Result<(), CborError> {
    let at = reader.at();
    reader.expect_array(items)?;
    match reader.u8()? {
        VERSION => Ok(()),
        _ => Err(Reader::invalid(at, "version of a row")),
    }
}

impl Encode for RepeatRow {
    fn encode(&self, writer: &mut Writer) {
        writer
            .array(4)
            .value(&VERSION)
            .value(&self.crashes)
            .value(&self.strikes)
            .value(&self.position);
    }
}

impl<'a> Decode<'a> for RepeatRow {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        open(reader, 4)?;
        Ok(Self {
            crashes: reader.u8()?,
            strikes: reader.u8()?,
            position: reader.value()?,
        })
    }
}

impl Encode for FatalCall {
    fn encode(&self, writer: &mut Writer) {
        writer
            .array(4)
            .text(&self.object)
            .text(&self.method)
            .value(&self.caller)
            .value(&self.failed_ms);
    }
}

impl<'a> Decode<'a> for FatalCall {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(4)?;
        Ok(Self {
            object: reader.text()?.to_owned(),
            method: reader.text()?.to_owned(),
            caller: reader.value()?,
            failed_ms: reader.value()?,
        })
    }
}

impl Encode for FatalCalls {
    fn encode(&self, writer: &mut Writer) {
        writer.array(2).value(&VERSION).list(&self.0);
    }
}

impl<'a> Decode<'a> for FatalCalls {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        open(reader, 2)?;
        reader.list(FATAL_CALLS_MAX).map(Self)
    }
}

impl Encode for AddressRow {
    fn encode(&self, writer: &mut Writer) {
        writer.array(2).value(&VERSION).text(&self.0);
    }
}

impl<'a> Decode<'a> for AddressRow {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        open(reader, 2)?;
        Ok(Self(reader.text()?.to_owned()))
    }
}
