//! The inbox frames for the copies of mail that servers keep: `[7, 1, [tag, …]]`.

use overlane_core::mail::{HoldProof, REMOVAL_DIGESTS_MAX};
use overlane_core::wire::cbor::{CborError, from_slice, record, to_vec};
use overlane_core::{Did, TransactionDigest};

use super::bounds::{COPIES_MAX, LISTING_MAX, REQUESTED_MAX, SERVERS_MAX};

/// The frame's kind, which follows that of a [`Discard`](super::Discard), and its version.
const KIND: u64 = 7;
const VERSION: u64 = 1;

record! {
    /// A copy in a listing. Its order is the order of admission.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
    pub struct Listed {
        /// The sender.
        pub origin: Did,
        /// The mail's sequence in its stream.
        pub sequence: u64,
        /// The mail's transaction.
        pub digest: TransactionDigest,
    }
}

record! {
    /// A server's settings for copies.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
    pub struct CopyTerms {
        /// The most copies per recipient. Zero stands for the limit of an ordinary inbox.
        pub mails: u64,
        /// How long it keeps a new copy.
        pub lifetime_ms: u64,
    }
}

record! {
    /// One page of the copies that a server has for a recipient.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    pub struct Listing: flat {
        /// The server's settings.
        pub terms: CopyTerms,
        /// The cursor of the request.
        pub after: Option<Listed>,
        /// The copies, ascending.
        pub items: Vec<Listed> [max LISTING_MAX],
        /// The cursor of the next page, if there is one.
        pub next: Option<Listed>,
    }
}

record! {
    /// An administrator's request about the copies of one sender.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
    pub struct Survey {
        /// Tells this request from an earlier one about the same sender.
        pub nonce: u64,
        /// The sender of the copies.
        pub sender: Did,
        /// Whether the server is to delete them. It does so only if it knows that the sender is removed.
        pub discards: bool,
    }
}

record! {
    /// The unexpired copies of one sender at one server.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    pub struct CopyTotals {
        /// Their number.
        pub mails: u64,
        /// Their size.
        pub bytes: u64,
        /// When the first of them expires.
        pub expires_ms: Option<u64>,
        /// Their first [`LISTING_MAX`] recipients.
        pub recipients: Vec<Did> [max LISTING_MAX],
    }
}

record! {
    /// A frame about copies.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub enum CopyFrame: [KIND, VERSION, [..]] else "copy frame" {
        /// Requests a page of the sender's copies, and registers it as a recipient.
        List {
            /// The sender's servers, which may exchange its copies.
            servers: Vec<Did> [max SERVERS_MAX],
            /// The page starts after this copy.
            after: Option<Listed>,
        } = 0,
        /// Answers `List`.
        Listing(Box<Listing> [flat Listing]) = 1,
        /// Requests copies.
        Get(Vec<TransactionDigest> [max REQUESTED_MAX]) = 2,
        /// Answers `Get` for one copy, with the held mail.
        Mail(TransactionDigest, Vec<u8>) = 3,
        /// Answers `Get` for a copy that is gone.
        Gone(TransactionDigest) = 4,
        /// Asks a server to keep a copy.
        Keep {
            /// The signed mail.
            payload: Vec<u8>,
            /// Whether this is also a deposit, because the server is one of the ring's holders.
            is_deposit: bool,
        } = 5,
        /// The copy is durable.
        Kept(Box<HoldProof>) = 6,
        /// The server keeps no copy.
        Declined {
            /// The mail.
            digest: TransactionDigest,
            /// Whether it only lacks room.
            is_full: bool,
        } = 7,
        /// Asks a recipient to send `List`.
        Offer = 8,
        /// Gives another server a new copy, as held mail.
        Replica(Vec<u8>) = 9,
        /// Asks another server to reconcile this recipient's copies with the sender.
        Compare(Did) = 10,
        /// Tells another server that these recipients have registered.
        Recipients(Vec<Did> [max LISTING_MAX]) = 11,
        /// Tells another server that these mails of a recipient were rejected or retracted.
        Discarded(Did, Vec<TransactionDigest> [max REMOVAL_DIGESTS_MAX]) = 12,
        /// Asks a server for the first of the sender's mails that it lacks.
        Check {
            /// Returned in the answer.
            nonce: u64,
            /// The mails' destination.
            recipient: Did,
            /// The [short digest](Self::short_digest) of each mail.
            mails: Vec<u64> [max COPIES_MAX as usize],
        } = 13,
        /// Answers `Check`.
        Checked {
            /// The request's nonce.
            nonce: u64,
            /// The first mail that the server neither keeps nor knows to be taken.
            missing: Option<u64>,
            /// Whether it would take more mail for that recipient.
            has_room: bool,
        } = 14,
        /// Asks a server to delete mails of the frame's sender. Only a server that announces the feature gets it.
        Retract {
            /// Returned in the answer.
            nonce: u64,
            /// The mails' destination.
            recipient: Did,
            /// The [short digest](Self::short_digest) of each mail.
            mails: Vec<u64> [max COPIES_MAX as usize],
        } = 15,
        /// Answers `Retract`: the server durably has none of those copies.
        Retracted {
            /// The request's nonce.
            nonce: u64,
            /// The mails' destination.
            recipient: Did,
        } = 16,
        /// Like `Keep`, and retracts one copy if the new one is kept. It needs the same feature.
        Replace {
            /// The signed mail.
            payload: Vec<u8>,
            /// Whether this is also a deposit.
            is_deposit: bool,
            /// The sender's earlier mail for the same destination.
            replaced: TransactionDigest,
        } = 17,
        /// Asks a server to count or delete the copies of one sender.
        Survey(Survey) = 18,
        /// Answers `Survey` with the copies that the server had, once any deletion is durable.
        Surveyed(Survey, CopyTotals) = 19,
    }
}

impl CopyFrame {
    /// The first 8 bytes of a digest, with which all of a recipient's copies fit in one `Check`.
    pub fn short_digest(digest: TransactionDigest) -> u64 {
        u64::from_be_bytes(digest.0.first_chunk().copied().unwrap_or_default())
    }

    /// Encodes the frame.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_vec(self)
    }

    /// Decodes the frame.
    ///
    /// # Errors
    /// The input is not what [`to_bytes`](Self::to_bytes) would write, or a list is too long.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CborError> {
        from_slice(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_copy_frames_are_versioned_bounded_and_unknown_to_older_releases() {
        assert_eq!(CopyFrame::Offer.to_bytes(), [0x83, 7, 1, 0x81, 8]);
        assert!(CopyFrame::from_bytes(&[0x83, 7, 2, 0x81, 8]).is_err());
        let get = |count| CopyFrame::Get(vec![TransactionDigest([7; 32]); count]);
        let bytes = get(REQUESTED_MAX).to_bytes();
        assert_eq!(CopyFrame::from_bytes(&bytes), Ok(get(REQUESTED_MAX)));
        assert!(crate::inbox::Frame::from_bytes(&bytes).is_err());
        assert!(CopyFrame::from_bytes(&get(REQUESTED_MAX + 1).to_bytes()).is_err());
        let check = |count| CopyFrame::Check {
            nonce: 1,
            recipient: Did([2; 20]),
            mails: vec![u64::MAX; count],
        };
        let most = COPIES_MAX as usize;
        assert_eq!(
            CopyFrame::from_bytes(&check(most).to_bytes()),
            Ok(check(most))
        );
        assert!(CopyFrame::from_bytes(&check(most + 1).to_bytes()).is_err());
        let checked = CopyFrame::Checked {
            nonce: 1,
            missing: Some(2),
            has_room: true,
        };
        assert_eq!(checked.to_bytes(), [0x83, 7, 1, 0x84, 14, 1, 2, 0xf5]);
    }

    #[test]
    fn golden_surveys_have_their_own_tags_and_are_bounded() {
        let survey = Survey {
            nonce: 1,
            sender: Did([2; 20]),
            discards: true,
        };
        let answer = |recipients| {
            let totals = CopyTotals {
                mails: 3,
                bytes: 4,
                expires_ms: Some(5),
                recipients: vec![Did([6; 20]); recipients],
            };
            CopyFrame::Surveyed(survey, totals)
        };
        for (frame, start) in [
            (CopyFrame::Survey(survey), [0x82, 18, 0x83, 1]),
            (answer(LISTING_MAX), [0x83, 19, 0x83, 1]),
        ] {
            let bytes = frame.to_bytes();
            assert_eq!(bytes[3..7], start);
            assert_eq!(CopyFrame::from_bytes(&bytes), Ok(frame));
        }
        assert!(CopyFrame::from_bytes(&answer(LISTING_MAX + 1).to_bytes()).is_err());
    }

    #[test]
    fn golden_retractions_have_their_own_tags_and_are_bounded() {
        let recipient = Did([2; 20]);
        let retract = |count| CopyFrame::Retract {
            nonce: 1,
            recipient,
            mails: vec![3; count],
        };
        let replace = CopyFrame::Replace {
            payload: vec![4],
            is_deposit: true,
            replaced: TransactionDigest([7; 32]),
        };
        for (frame, start) in [
            (retract(COPIES_MAX as usize), [0x84, 15, 1]),
            (
                CopyFrame::Retracted {
                    nonce: 1,
                    recipient,
                },
                [0x83, 16, 1],
            ),
            (replace, [0x84, 17, 0x41]),
        ] {
            let bytes = frame.to_bytes();
            assert_eq!(bytes[3..6], start);
            assert_eq!(CopyFrame::from_bytes(&bytes), Ok(frame));
        }
        assert!(CopyFrame::from_bytes(&retract(COPIES_MAX as usize + 1).to_bytes()).is_err());
    }
}
