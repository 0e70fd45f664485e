//! Errors from holding mail or accepting it from a holder.

use crate::fault::{Coded, Fault};
use crate::identity::StatementError;
use crate::ids::{Class, Did};
use crate::transaction::VerifyError;
use crate::wire::cbor::CborError;

/// Why mail cannot be held, or cannot be accepted from a holder.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MailError {
    /// The bytes are not the canonical encoding of held mail.
    #[error("malformed mail: {0}")]
    Malformed(#[from] CborError),
    /// Only application mail is held.
    #[error("only application messages can be held as mail, not class {class}")]
    NotApplication {
        /// Its class.
        class: Class,
    },
    /// The message is not sealed, so its holders could read it.
    #[error("unencrypted messages cannot be held as mail")]
    NotSealed,
    /// Too large to be held.
    #[error("too large to hold as mail: {size_bytes} bytes (limit {bound_bytes})")]
    TooLarge {
        /// The size of its data.
        size_bytes: usize,
        /// The limit.
        bound_bytes: usize,
    },
    /// The destination is not the inbox's owner.
    #[error("mail for {found} was deposited in the inbox of {wanted}")]
    WrongDestination {
        /// The inbox's owner.
        wanted: Did,
        /// The mail's destination.
        found: Did,
    },
    /// The hold proof belongs to another transaction.
    #[error("the hold proof belongs to a different transaction")]
    OtherTransaction,
    /// The hold proof is invalid.
    #[error(transparent)]
    Hold(#[from] StatementError),
    /// The payload does not verify as of the hold time.
    #[error("the mail was invalid when it was deposited: {0}")]
    Payload(#[from] VerifyError),
}

impl Coded for MailError {
    fn code(&self) -> &'static str {
        match self {
            Self::Malformed(_) => "mail/malformed",
            Self::NotApplication { .. } => "mail/not_application",
            Self::NotSealed => "mail/not_sealed",
            Self::TooLarge { .. } => "mail/too_large",
            Self::WrongDestination { .. } => "mail/wrong_destination",
            Self::OtherTransaction => "mail/other_transaction",
            Self::Hold(error) => error.code(),
            Self::Payload(error) => error.code(),
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Hold(error) => error.fault(),
            Self::Payload(error) => error.fault(),
            Self::TooLarge { .. } => Fault::Rejected,
            _ => Fault::PeerMisbehaved,
        }
    }
}
