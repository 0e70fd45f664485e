//! The quota notice, for limits that a link's HELLO cannot announce.

use super::QuotaHint;
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

const VERSION: u8 = 1;

/// The quotas that a destination applies to one origin: `[version, direct, relayed]`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct QuotaNotice {
    /// For messages on the origin's own link.
    pub direct: QuotaHint,
    /// For messages that other nodes forward.
    pub relayed: QuotaHint,
}

impl QuotaNotice {
    /// A notice of these quotas.
    pub const fn new(direct: QuotaHint, relayed: QuotaHint) -> Self {
        Self { direct, relayed }
    }
}

impl Encode for QuotaNotice {
    fn encode(&self, writer: &mut Writer) {
        writer
            .array(3)
            .uint(VERSION.into())
            .value(&self.direct)
            .value(&self.relayed);
    }
}

impl<'a> Decode<'a> for QuotaNotice {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(3)?;
        let at = reader.at();
        if reader.u8()? != VERSION {
            return Err(Reader::invalid(at, "quota notice version"));
        }
        Ok(Self::new(reader.value()?, reader.value()?))
    }
}
