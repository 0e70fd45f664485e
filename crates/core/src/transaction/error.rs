//! Errors in verifying and signing payloads.

use crate::fault::{Coded, Fault};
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
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum VerifyError {
    /// The frame is invalid.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// A link control frame where a payload was expected.
    #[error("expected a payload, found a link control frame")]
    NotPayload,
    /// The bytes are not a canonical payload.
    #[error("malformed payload: {0}")]
    Malformed(#[from] CborError),
    /// A reference to a delegation this node does not know.
    #[error("unknown delegation {digest} of the {role}: it must be sent inline first")]
    UnknownDelegation {
        /// The signer's role.
        role: Role,
        /// The digest referred to.
        digest: DelegationDigest,
    },
    /// A delegation is invalid.
    #[error("{role}: {error}")]
    Delegation {
        /// The signer's role.
        role: Role,
        /// The cause.
        error: DelegationError,
    },
    /// A proof's validity period is too long, or does not include the current time.
    #[error("proof of the {role} {did}: {error}")]
    Life {
        /// The signer's role.
        role: Role,
        /// The account it claims.
        did: Did,
        /// The cause.
        error: LifeError,
    },
    /// A proof that its delegatee did not sign.
    #[error("invalid signature of the {role} {did}")]
    BadSignature {
        /// The signer's role.
        role: Role,
        /// The account it claims.
        did: Did,
    },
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

impl Coded for VerifyError {
    fn code(&self) -> &'static str {
        match self {
            Self::Frame(error) => error.code(),
            Self::NotPayload => "payload/not_payload",
            Self::Malformed(error) => match error.reason {
                CborReason::Invalid(MALFORMED_PATH) => "payload/malformed_path",
                CborReason::Invalid(MISPLACED_RUN) => "payload/misplaced_run",
                _ => "payload/malformed",
            },
            Self::UnknownDelegation { .. } => "payload/unknown_delegation",
            Self::Delegation { error, .. } => error.code(),
            Self::Life { error, .. } => match error {
                LifeError::FromTheFuture { .. } => "payload/from_the_future",
                LifeError::Expired { .. } => "payload/expired",
                LifeError::TooLong { .. } => "payload/life_too_long",
            },
            Self::BadSignature { .. } => "payload/bad_signature",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Delegation { error, .. } => error.fault(),
            Self::UnknownDelegation { .. } | Self::Life { .. } => Fault::RefusedByBound,
            _ => Fault::PeerMisbehaved,
        }
    }
}

/// Why signing failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SignError {
    /// The message is too large for one payload, or for chunking.
    #[error(
        "message too large: {size_bytes} bytes (limit {DATA_MAX_BYTES} in one frame and \
         {MESSAGE_MAX_BYTES} in chunks, including headers)"
    )]
    Oversized {
        /// Its size, including CBOR heads.
        size_bytes: usize,
    },
    /// The data is not an encoded message.
    #[error("the data is not an encoded message: {0}")]
    NotMessage(CborError),
    /// The requested lifetime exceeds a proof's maximum.
    #[error("signature lifetime too long: {ttl_ms} ms (limit {ttl_max_ms} ms)")]
    LifeTooLong {
        /// The requested lifetime.
        ttl_ms: u64,
        /// The maximum.
        ttl_max_ms: u64,
    },
    /// The hop budget exceeds the maximum.
    #[error("hop limit too high: {hops} (maximum {bound})")]
    TooManyHops {
        /// The requested budget.
        hops: u8,
        /// The maximum.
        bound: u8,
    },
    /// The transaction names its delegation by digest, so its origin is not known.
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

impl Coded for SignError {
    fn code(&self) -> &'static str {
        match self {
            Self::Oversized { .. } => "sign/oversized",
            Self::NotMessage(_) => "sign/not_message",
            Self::LifeTooLong { .. } => "sign/life_too_long",
            Self::TooManyHops { .. } => "sign/too_many_hops",
            Self::Unresolved(_) => "sign/unresolved_delegation",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::NotMessage(_) | Self::Unresolved(_) => Fault::Usage,
            _ => Fault::Rejected,
        }
    }
}
