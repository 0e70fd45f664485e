//! Errors in verifying and signing payloads.

use crate::codes::PayloadLife;
use crate::fault::Coded;
use crate::identity::run::MALFORMED_PATH;
use crate::identity::{DelegationDigest, DelegationError, Domain, LifeError};
use crate::ids::Did;
use crate::wire::bounds::{DATA_MAX_BYTES, MESSAGE_MAX_BYTES};
use crate::wire::cbor::{CborError, CborReason};
use crate::wire::frame::FrameError;
use std::fmt;

/// The role of the signer that an error refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Role {
    /// The origin of the transaction.
    Origin,
    /// The node that last forwarded it.
    Hop,
    /// The reporter of a fork.
    Reporter,
}

impl Role {
    /// The signature domain, which stops one role's signatures from being valid in another.
    pub(super) fn domain(self) -> &'static Domain {
        static ORIGIN: Domain = Domain::new("overlane transaction proof");
        static HOP: Domain = Domain::new("overlane hop");
        static REPORTER: Domain = Domain::new("overlane fork");
        match self {
            Self::Origin => &ORIGIN,
            Self::Hop => &HOP,
            Self::Reporter => &REPORTER,
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Origin => "origin",
            Self::Hop => "hop",
            Self::Reporter => "reporter",
        })
    }
}

/// Why a payload is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum VerifyError {
    /// The frame is invalid.
    #[code(of = inner, PeerMisbehaved)]
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// A link control frame arrived where a payload was expected.
    #[code("payload/not_payload", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("expected a payload, found a link control frame")]
    NotPayload,
    /// The bytes are not a canonical payload.
    #[code(of = MalformedPayload::from(inner))]
    #[error("malformed payload: {0}")]
    Malformed(#[from] CborError),
    /// The frame refers to a delegation that this node has not received.
    #[code("payload/unknown_delegation", RefusedByBound)]
    #[remedy(RESEND)]
    #[error("unknown delegation {digest} of the {role}: it must be sent inline first")]
    UnknownDelegation {
        /// The signer's role.
        role: Role,
        /// The digest referred to.
        digest: DelegationDigest,
    },
    /// A delegation is invalid.
    #[code(of = error)]
    #[error("{role}: {error}")]
    Delegation {
        /// The signer's role.
        role: Role,
        /// The cause.
        error: DelegationError,
    },
    /// A proof's validity period is too long, or does not include the current time.
    #[code(of = PayloadLife::from(error))]
    #[error("proof of the {role} {did}: {error}")]
    Life {
        /// The signer's role.
        role: Role,
        /// The account it claims.
        did: Did,
        /// The cause.
        error: LifeError,
    },
    /// The signature of the sender, the previous hop or the reporter is invalid.
    ///
    /// The proof was not signed by its delegatee.
    #[code("payload/bad_signature", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("invalid signature of the {role} {did}")]
    BadSignature {
        /// The signer's role.
        role: Role,
        /// The account it claims.
        did: Did,
    },
}

/// The codes of [`VerifyError::Malformed`].
#[derive(Debug, Clone, Copy, Coded)]
pub(crate) enum MalformedPayload {
    /// The Merkle path of a signed run has an unknown version, a wrong length, or too many levels.
    #[code("payload/malformed_path", PeerMisbehaved)]
    #[remedy(THEIRS)]
    Path,
    /// A transaction from a signed run was to be forwarded or held as mail. Tabs could not read it.
    #[code("payload/misplaced_run", PeerMisbehaved)]
    #[remedy = "resend the bytes of the sender's receipt, which have single signatures, and not a copy that a node \
                received"]
    MisplacedRun,
    /// A payload frame could not be decoded.
    #[code("payload/malformed", PeerMisbehaved)]
    #[remedy(THEIRS)]
    Other,
}

impl From<&CborError> for MalformedPayload {
    fn from(error: &CborError) -> Self {
        match error.reason {
            CborReason::Invalid(MALFORMED_PATH) => Self::Path,
            CborReason::Invalid(MISPLACED_RUN) => Self::MisplacedRun,
            _ => Self::Other,
        }
    }
}

impl VerifyError {
    /// A signed run where a node that has not announced runs could meet it.
    #[doc(hidden)]
    pub const MISPLACED_RUN: Self = Self::Malformed(CborError {
        at: 0,
        reason: CborReason::Invalid(MISPLACED_RUN),
    });
}

/// How a decoding error names a misplaced run.
const MISPLACED_RUN: &str = "proof to forward or hold: it is part of a signed run";

/// Why signing failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum SignError {
    /// The message exceeds the size limit.
    ///
    /// The message is too large for one payload, or for chunking.
    #[code("sign/oversized", Rejected)]
    #[remedy = "split it, or run `{overlane} share FILE` and send the ticket"]
    #[error(
        "message too large: {size_bytes} bytes (limit {DATA_MAX_BYTES} in one frame and \
         {MESSAGE_MAX_BYTES} in chunks, including headers)"
    )]
    Oversized {
        /// Its size, including CBOR heads.
        size_bytes: usize,
    },
    /// The data to sign is not an encoded message.
    #[code("sign/not_message", Usage)]
    #[remedy(NOTHING)]
    #[error("the data is not an encoded message: {0}")]
    NotMessage(CborError),
    /// The requested signature lifetime exceeds the protocol's limit.
    #[code("sign/life_too_long", Rejected)]
    #[remedy = "choose a shorter lifetime; the error states the limit"]
    #[error("signature lifetime too long: {ttl_ms} ms (limit {ttl_max_ms} ms)")]
    LifeTooLong {
        /// The requested lifetime.
        ttl_ms: u64,
        /// The maximum.
        ttl_max_ms: u64,
    },
    /// The requested hop limit exceeds the protocol's maximum.
    #[code("sign/too_many_hops", Rejected)]
    #[remedy = "choose a lower hop limit"]
    #[error("hop limit too high: {hops} (maximum {bound})")]
    TooManyHops {
        /// The requested budget.
        hops: u8,
        /// The maximum.
        bound: u8,
    },
    /// The transaction cannot be forwarded until its delegation is known.
    ///
    /// The transaction names its delegation by digest, so its origin is not known.
    #[code("sign/unresolved_delegation", Usage)]
    #[remedy(NOTHING)]
    #[error("cannot forward the transaction until its delegation {0} is resolved")]
    Unresolved(DelegationDigest),
}

impl From<CborError> for SignError {
    fn from(error: CborError) -> Self {
        match error.reason {
            CborReason::OverBound { found, bound }
                if bound == DATA_MAX_BYTES || bound == MESSAGE_MAX_BYTES =>
            {
                Self::Oversized { size_bytes: found }
            }
            _ => Self::NotMessage(error),
        }
    }
}
