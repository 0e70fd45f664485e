//! Errors from holding mail or accepting it from a holder.

use crate::fault::Coded;
use crate::identity::StatementError;
use crate::ids::{Class, Did};
use crate::transaction::VerifyError;
use crate::wire::cbor::CborError;

/// Why mail cannot be held, or cannot be accepted from a holder.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
pub enum MailError {
    /// Held mail could not be decoded.
    #[code("mail/malformed", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("malformed mail: {0}")]
    Malformed(#[from] CborError),
    /// Only messages of the application class can be held for an offline node.
    #[code("mail/not_application", PeerMisbehaved)]
    #[remedy = "send without --class, or wait until the destination is online"]
    #[error("only application messages can be held as mail, not class {class}")]
    NotApplication {
        /// Its class.
        class: Class,
    },
    /// Unencrypted messages are not held for an offline node, because the holders could read them.
    #[code("mail/not_sealed", PeerMisbehaved)]
    #[remedy = "send without --plain, or wait until the destination is online"]
    #[error("unencrypted messages cannot be held as mail")]
    NotSealed,
    /// The message exceeds 32 KiB, the limit for mail that other nodes hold for an offline destination.
    #[code("mail/too_large", Rejected)]
    #[remedy = "use the outbox (`{overlane} send DID --file FILE --id KEY`), which keeps up to 60 MB until the \
                destination is online; for larger files, use `{overlane} share FILE`"]
    #[error("too large to hold as mail: {size_bytes} bytes (limit {bound_bytes})")]
    TooLarge {
        /// The size of its data.
        size_bytes: usize,
        /// The limit.
        bound_bytes: usize,
    },
    /// Mail was deposited in the inbox of the wrong account.
    #[code("mail/wrong_destination", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("mail for {found} was deposited in the inbox of {wanted}")]
    WrongDestination {
        /// The inbox's owner.
        wanted: Did,
        /// The mail's destination.
        found: Did,
    },
    /// A hold proof does not match the mail that it came with.
    ///
    /// The hold proof belongs to another transaction.
    #[code("mail/other_transaction", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the hold proof belongs to a different transaction")]
    OtherTransaction,
    /// The hold proof is invalid.
    #[error(transparent)]
    Hold(#[from] StatementError),
    /// The payload does not verify as of the hold time.
    #[code(of = inner)]
    #[error("the mail was invalid when it was deposited: {0}")]
    Payload(#[from] VerifyError),
}
