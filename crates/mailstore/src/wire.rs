//! The wire format of the mail protocol: storage transactions that begin with a marker.
//!
//! They use the storage class instead of the mail's own class, because every message advances its
//! stream's replay window. A node that holds its own mail for a returning destination would
//! otherwise overtake that mail with the very replies that deliver it.

use overlane_core::TransactionDigest;
use overlane_core::transaction::{Data, Message};
use overlane_core::wire::bounds::DATA_MAX_BYTES;
use overlane_core::wire::cbor::{CborError, CborReason, Reader, from_slice, record, to_vec};

/// The marker with which the body of each mail protocol message begins.
pub const INBOX_NAMESPACE: &str = "overlane/inbox";

/// The maximum length of a refusal's code.
const CODE_MAX_BYTES: usize = 64;

record! {
    /// A wire message of the mail protocol.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub enum Said else "mail message" {
        /// `[0, bytes]`: a frame of [`overlane_relay::inbox::Frame`].
        Inbox(Vec<u8>) = 0,
        /// `[1, bytes]`: a frame of an inbox's log.
        Log(Vec<u8>) = 1,
        /// `[2, payload]`: hold this for its destination.
        Deposit(Vec<u8>) = 2,
        /// `[3, digest, code]`: that mail is not held here.
        Refused(TransactionDigest, String [check(|code| is_code(code)) else "refusal code"]) = 3,
        /// `[4, digest]`: did you admit this message of mine?
        Ask(TransactionDigest) = 4,
        /// `[5, digest]`: it is admitted here, durably.
        Have(TransactionDigest) = 5,
        /// `[6]`: I am online; send the outcomes of my mail that you held.
        Here = 6,
    }
}

impl Said {
    /// Encodes it as a storage message. Returns `None` if it exceeds the size limit.
    pub fn to_data(&self) -> Option<Data> {
        let body = to_vec(&(INBOX_NAMESPACE, self));
        Data::parse(to_vec(&Message::Storage(&body))).ok()
    }

    /// Whether a storage message's body belongs to the mail protocol.
    pub fn is_said(body: &[u8]) -> bool {
        let mut reader = Reader::new(body);
        let head = reader.expect_array(2).and_then(|()| reader.text());
        head.is_ok_and(|namespace| namespace == INBOX_NAMESPACE)
    }

    /// Decodes a storage message's body.
    ///
    /// # Errors
    /// The body is not a canonical encoding.
    pub fn from_body(body: &[u8]) -> Result<Self, CborError> {
        if body.len() > DATA_MAX_BYTES {
            let (bound, found) = (DATA_MAX_BYTES, body.len());
            let reason = CborReason::OverBound { bound, found };
            return Err(CborError { at: 0, reason });
        }
        from_slice::<Decoded>(body).map(|read| read.0)
    }
}

record! {
    /// `[namespace, message]`.
    struct Decoded(Said): [INBOX_NAMESPACE else "mail namespace" at 1];
}

/// Whether an error code is short and printable.
fn is_code(code: &str) -> bool {
    code.len() <= CODE_MAX_BYTES && code.bytes().all(|byte| byte.is_ascii_graphic())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_mail_messages_are_canonical() {
        let digest = TransactionDigest([7; 32]);
        let all = [
            Said::Inbox(vec![1]),
            Said::Log(vec![2]),
            Said::Deposit(vec![3]),
            Said::Refused(digest, "inbox/not_a_holder".to_owned()),
            Said::Ask(digest),
            Said::Have(digest),
            Said::Here,
        ];
        for said in all {
            let body = to_vec(&(INBOX_NAMESPACE, &said));
            assert!(Said::is_said(&body));
            assert_eq!(Said::from_body(&body), Ok(said.clone()));
            assert!(Said::from_body(&body[..body.len() - 1]).is_err());
            assert!(said.to_data().is_some());
        }
        let here = hex(&to_vec(&(INBOX_NAMESPACE, &Said::Here)));
        assert_eq!(here, "826e6f7665726c616e652f696e626f788106");
        for other in [&b""[..], b"\x82", b"\x82\x61x\x81\x06", b"OvRg"] {
            assert!(!Said::is_said(other));
            assert!(Said::from_body(other).is_err());
        }
        let rude = to_vec(&(INBOX_NAMESPACE, &Said::Refused(digest, "a b".to_owned())));
        assert!(Said::from_body(&rude).is_err());
        let long = to_vec(&(INBOX_NAMESPACE, &Said::Refused(digest, "x".repeat(65))));
        assert!(Said::from_body(&long).is_err());
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }
}
