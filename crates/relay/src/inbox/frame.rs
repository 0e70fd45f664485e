//! The inbox frames that holders, senders and owners exchange, in addition to log frames.

use super::bounds::{FRAME_MAX_BYTES, OUTCOMES_PER_FRAME};
use super::outcome::Outcome;
use overlane_core::mail::{HoldProof, REMOVAL_DIGESTS_MAX, Removal};
use overlane_core::wire::cbor::{
    CborError, CborReason, Decode, Encode, Reader, Writer, from_slice, to_vec,
};
use overlane_core::{Did, TransactionDigest};

/// An inbox frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Frame {
    /// `[0, owner]`: the sender holds mail for this account, and considers the receiver a holder
    /// too.
    Announce(Did),
    /// `[1, hold proof]`: a holder's receipt to the mail's origin.
    Held(Box<HoldProof>),
    /// `[2, removal]`: the owner has taken these mails, so holders should delete them.
    Remove(Box<Removal>),
    /// `[3, owner, [digest, …]]`: the holder no longer has these mails.
    Removed(Did, Vec<TransactionDigest>),
    /// `[4, [outcome, …]]`: reports outcomes to the mail's origin.
    Outcomes(Vec<Outcome>),
    /// `[5, [digest, …]]`: the origin acknowledges the outcomes of these mails.
    Heard(Vec<TransactionDigest>),
}

impl Frame {
    /// Encodes the frame.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_vec(self)
    }

    /// Decodes a frame.
    ///
    /// # Errors
    /// The input exceeds [`FRAME_MAX_BYTES`], or is not what [`Frame::to_bytes`] would write.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CborError> {
        if bytes.len() > FRAME_MAX_BYTES {
            let (bound, found) = (FRAME_MAX_BYTES, bytes.len());
            let reason = CborReason::OverBound { bound, found };
            return Err(CborError { at: 0, reason });
        }
        from_slice(bytes)
    }
}

impl Encode for Frame {
    fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Announce(owner) => writer.array(2).uint(0).value(owner),
            Self::Held(proof) => writer.array(2).uint(1).value(&**proof),
            Self::Remove(removal) => writer.array(2).uint(2).value(&**removal),
            Self::Removed(owner, digests) => writer.array(3).uint(3).value(owner).list(digests),
            Self::Outcomes(outcomes) => writer.array(2).uint(4).list(outcomes),
            Self::Heard(digests) => writer.array(2).uint(5).list(digests),
        };
    }
}

impl<'a> Decode<'a> for Frame {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let fields = reader.array()?;
        Ok(match (reader.u8()?, fields) {
            (0, 2) => Self::Announce(reader.value()?),
            (1, 2) => Self::Held(Box::new(reader.value()?)),
            (2, 2) => Self::Remove(Box::new(reader.value()?)),
            (3, 3) => Self::Removed(reader.value()?, reader.list(REMOVAL_DIGESTS_MAX)?),
            (4, 2) => Self::Outcomes(reader.list(OUTCOMES_PER_FRAME)?),
            (5, 2) => Self::Heard(reader.list(OUTCOMES_PER_FRAME)?),
            _ => return Err(Reader::invalid(at, "inbox frame")),
        })
    }
}
