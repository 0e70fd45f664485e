//! Mail as a holder stores it, and its verification by the destination.

use super::error::MailError;
use super::hold::{HoldProof, HoldSubject};
use crate::identity::{Life, Signer, Verified, VerifyContext};
use crate::ids::{Class, Did, TransactionDigest};
use crate::seal::is_sealed;
use crate::transaction::{Payload, VerifyError};
use crate::wire::bounds::{FRAME_MAX_BYTES, PAYLOAD_OVERHEAD_MAX_BYTES};
use crate::wire::cbor::{CborError, CborReason, from_slice, record, to_vec};

/// The maximum size of one mail's signed data. More fails with `mail/too_large`.
pub const MAIL_DATA_MAX_BYTES: usize = 32 * 1024;

/// The maximum size of held mail: the data, the payload overhead and the hold proof. A larger one is refused with
/// `mail/malformed`.
pub const HELD_MAIL_MAX_BYTES: usize = MAIL_DATA_MAX_BYTES + PAYLOAD_OVERHEAD_MAX_BYTES + 1024;

const _: () = assert!(HELD_MAIL_MAX_BYTES < FRAME_MAX_BYTES);

record! {
    /// Unverified mail: `[payload, hold proof]`.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct HeldMail {
        payload: Payload,
        hold: HoldProof,
    }
}

/// Mail that verified as of its hold time. Only [`HeldMail::verify`] and [`Mail::hold`] construct
/// it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mail {
    payload: Verified<Payload>,
    hold: HoldProof,
}

/// Checks that a payload may be held: it must be a sealed application message within the size
/// limit.
///
/// # Errors
/// The first condition that it fails.
pub fn check_holdable(payload: &Verified<Payload>) -> Result<(), MailError> {
    // Holders and the destination may run a release without runs.
    if payload.has_run() {
        return Err(VerifyError::MISPLACED_RUN.into());
    }
    let class = payload.class();
    if class != Class::Application {
        return Err(MailError::NotApplication { class });
    }
    let (size_bytes, bound_bytes) = (payload.data_bytes(), MAIL_DATA_MAX_BYTES);
    if size_bytes > bound_bytes {
        return Err(MailError::TooLarge {
            size_bytes,
            bound_bytes,
        });
    }
    if !is_sealed(&payload.message()) {
        return Err(MailError::NotSealed);
    }
    Ok(())
}

impl HeldMail {
    /// Its canonical encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_vec(self)
    }

    /// Decodes held mail.
    ///
    /// # Errors
    /// The input exceeds [`HELD_MAIL_MAX_BYTES`] or is not a canonical encoding.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CborError> {
        if bytes.len() > HELD_MAIL_MAX_BYTES {
            let (bound, found) = (HELD_MAIL_MAX_BYTES, bytes.len());
            let reason = CborReason::OverBound { bound, found };
            return Err(CborError { at: 0, reason });
        }
        from_slice(bytes)
    }

    /// Its claimed destination.
    pub fn destination(&self) -> Did {
        self.payload.transaction().destination()
    }

    /// The hold proof it carries.
    pub fn hold(&self) -> &HoldProof {
        &self.hold
    }

    /// Verifies the hold proof at the current time, and the payload as of the hold time.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn verify(self, context: &VerifyContext) -> Result<Mail, MailError> {
        let Self { payload, hold } = self;
        let hold = Verified::verify(hold, context)?;
        let as_of = VerifyContext {
            now_ms: hold.held_ms(),
            ..*context
        };
        let payload = payload.verify(&as_of)?;
        if payload.digest() != hold.digest() {
            return Err(MailError::OtherTransaction);
        }
        check_holdable(&payload)?;
        let hold = hold.into_inner();
        Ok(Mail { payload, hold })
    }
}

impl Mail {
    /// Signs a hold proof for a payload that has just been verified, valid from `now_ms` for
    /// `keep_ms`.
    ///
    /// # Errors
    /// The payload may not be held, or `keep_ms` is too long.
    pub fn hold(
        payload: Verified<Payload>,
        holder: &Signer,
        now_ms: u64,
        keep_ms: u64,
    ) -> Result<Self, MailError> {
        check_holdable(&payload)?;
        let life = Life {
            issued_ms: now_ms,
            ttl_ms: keep_ms,
        };
        let hold = HoldProof::sign(HoldSubject(payload.digest()), holder, life)?;
        Ok(Self { payload, hold })
    }

    /// The transaction's digest, by which holders identify the mail.
    pub fn digest(&self) -> TransactionDigest {
        self.payload.digest()
    }

    /// The recipient.
    pub fn destination(&self) -> Did {
        self.payload.stream().destination
    }

    /// The sender.
    pub fn origin(&self) -> Did {
        self.payload.origin()
    }

    /// The hold proof.
    pub fn hold_proof(&self) -> &HoldProof {
        &self.hold
    }

    /// The payload.
    pub fn payload(&self) -> &Verified<Payload> {
        &self.payload
    }

    /// Unwraps the payload, which is then admitted like any other.
    pub fn into_payload(self) -> Verified<Payload> {
        self.payload
    }

    /// The form that a holder stores and forwards.
    pub fn to_held(&self) -> HeldMail {
        HeldMail {
            payload: self.payload.clone().into_payload(),
            hold: self.hold.clone(),
        }
    }
}
