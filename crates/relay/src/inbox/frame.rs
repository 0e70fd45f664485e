//! The inbox frames that holders, senders and owners exchange, in addition to log frames.

use super::bounds::{FRAME_MAX_BYTES, OUTCOMES_PER_FRAME};
use super::outcome::Outcome;
use overlane_core::mail::{HoldProof, REMOVAL_DIGESTS_MAX, Removal};
use overlane_core::wire::cbor::{CborError, CborReason, from_slice, record, to_vec};
use overlane_core::{Did, TransactionDigest};

record! {
    /// An inbox frame.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub enum Frame else "inbox frame" {
        /// `[0, owner]`: the sender holds mail for this account, and considers the receiver a holder
        /// too.
        Announce(Did) = 0,
        /// `[1, hold proof]`: a holder's receipt to the mail's origin.
        Held(Box<HoldProof>) = 1,
        /// `[2, removal]`: the owner has taken these mails, so holders should delete them.
        Remove(Box<Removal>) = 2,
        /// `[3, owner, [digest, …]]`: the holder no longer has these mails.
        Removed(Did, Vec<TransactionDigest> [max REMOVAL_DIGESTS_MAX]) = 3,
        /// `[4, [outcome, …]]`: reports outcomes to the mail's origin.
        Outcomes(Vec<Outcome> [max OUTCOMES_PER_FRAME]) = 4,
        /// `[5, [digest, …]]`: the origin acknowledges the outcomes of these mails.
        Heard(Vec<TransactionDigest> [max OUTCOMES_PER_FRAME]) = 5,
    }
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
