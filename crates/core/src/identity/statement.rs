//! Statements: small values that a delegatee signs, with its delegation and a validity period.
//!
//! Invariant (domain separation): the signature is over a hash whose domain depends on the kind of
//! statement, so a statement of one kind never verifies as another.
//!
//! A statement is valid for its own validity period, provided that the delegation was valid when
//! the statement was issued. Anyone can therefore verify it, even after the signer has rotated its
//! key.

use super::{Checked, Delegation, DelegationError, DelegationReason, Life, LifeError};
use super::{Signature, Signer, Verifier, VerifyContext, sealed, transcript};
use crate::codes::StatementLife;
use crate::fault::Coded;
use crate::ids::Did;
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

/// A kind of statement. Only this crate can implement it.
pub trait Subject: Encode + sealed::Sealed {
    /// The name of this kind in error messages.
    const NAME: &'static str;
    /// The hash domain of its signature.
    const CONTEXT: &'static str;
    /// The maximum lifetime of a statement of this kind, in milliseconds.
    const TTL_MAX_MS: u64;
}

/// A signed statement: `[subject, issued_ms, ttl_ms, delegation, signature]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Statement<T> {
    subject: T,
    life: Life,
    delegation: Delegation,
    signature: Signature,
}

/// An invalid statement, with the account that it claims to be from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
#[code(of = reason)]
#[error("invalid {kind} from {signer}: {reason}")]
pub struct StatementError {
    /// The kind of statement.
    pub kind: &'static str,
    /// The account it claims.
    pub signer: Did,
    /// Why it is invalid.
    pub reason: StatementReason,
}

/// Why a statement is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum StatementReason {
    /// Its validity period is too long, has not begun or has ended.
    #[code(of = StatementLife::from(inner))]
    #[error(transparent)]
    Life(#[from] LifeError),
    /// The delegation that it was signed under is invalid.
    #[error(transparent)]
    Delegation(#[from] DelegationError),
    /// A signed statement has an invalid signature.
    #[code("statement/bad_signature", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the delegatee's signature is invalid")]
    BadSignature,
}

impl<T: Subject> Statement<T> {
    /// Signs `subject` for the signer's account.
    ///
    /// # Errors
    /// The lifetime exceeds the maximum for this kind of statement.
    pub fn sign(subject: T, signer: &Signer, life: Life) -> Result<Self, StatementError> {
        let delegation = Delegation::clone(signer.delegation());
        if life.ttl_ms > T::TTL_MAX_MS {
            let (ttl_ms, ttl_max_ms) = (life.ttl_ms, T::TTL_MAX_MS);
            return Err(StatementError {
                kind: T::NAME,
                signer: signer.did(),
                reason: LifeError::TooLong { ttl_ms, ttl_max_ms }.into(),
            });
        }
        let signed = transcript(T::CONTEXT, &Signed(&subject, life, &delegation));
        Ok(Self {
            signature: signer.sign(&signed),
            subject,
            life,
            delegation,
        })
    }

    /// The signed content.
    pub fn subject(&self) -> &T {
        &self.subject
    }

    /// Its validity period.
    pub fn life(&self) -> Life {
        self.life
    }

    /// The account that it claims to be from. Trust it only after verification.
    pub fn signer(&self) -> Did {
        self.delegation.did()
    }

    /// The delegation it is signed under.
    pub fn delegation(&self) -> &Delegation {
        &self.delegation
    }

    fn refuse(&self, reason: impl Into<StatementReason>) -> StatementError {
        StatementError {
            kind: T::NAME,
            signer: self.signer(),
            reason: reason.into(),
        }
    }
}

impl<T: Subject> sealed::Sealed for Statement<T> {}

impl<T: Subject> Checked for Statement<T> {
    type Context<'c> = &'c VerifyContext;
    type Facts = ();
    type Error = StatementError;

    fn check(&self, context: &VerifyContext) -> Result<(), StatementError> {
        let found = self.delegation.network();
        if found != context.network {
            let wanted = context.network;
            return Err(self.refuse(DelegationError {
                account: self.signer(),
                reason: DelegationReason::WrongNetwork { wanted, found },
            }));
        }
        let life = self.life.check(context.now_ms, T::TTL_MAX_MS);
        life.map_err(|error| self.refuse(error))?;
        let lived = self.delegation.check_life(self.life.issued_ms);
        lived.map_err(|error| self.refuse(error))?;
        let signed = transcript(
            T::CONTEXT,
            &Signed(&self.subject, self.life, &self.delegation),
        );
        if !self
            .delegation
            .delegatee()
            .verifies(&signed, &self.signature)
        {
            return Err(self.refuse(StatementReason::BadSignature));
        }
        let delegated = self.delegation.check_signatures();
        delegated.map_err(|error| self.refuse(error))
    }
}

impl<T: Encode> Encode for Statement<T> {
    fn encode(&self, writer: &mut Writer) {
        writer.array(5).value(&self.subject);
        self.life
            .encode_fields(writer)
            .value(&self.delegation)
            .value(&self.signature);
    }
}

impl<'a, T: Decode<'a>> Decode<'a> for Statement<T> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(5)?;
        Ok(Self {
            subject: reader.value()?,
            life: Life::decode_fields(reader)?,
            delegation: reader.value()?,
            signature: reader.value()?,
        })
    }
}

/// A statement whose delegation is still encoded. Decoding one decompresses two curve points.
pub(crate) struct RawStatement<'a, T> {
    pub(crate) subject: T,
    pub(crate) life: Life,
    pub(crate) delegation: &'a [u8],
    signature: Signature,
}

impl<T: Subject> RawStatement<'_, T> {
    /// Whether the statement was valid when it was issued. `delegation` must be the statement's own, with its network
    /// and signatures verified.
    pub(crate) fn was_valid_under(
        &self,
        verifier: &impl Verifier,
        delegation: &Delegation,
    ) -> bool {
        let signed = transcript(T::CONTEXT, &Signed(&self.subject, self.life, delegation));
        self.life.check(self.life.issued_ms, T::TTL_MAX_MS).is_ok()
            && delegation.check_life(self.life.issued_ms).is_ok()
            && verifier.verify_single(delegation, &signed, &self.signature)
    }
}

impl<'a, T: Decode<'a>> Decode<'a> for RawStatement<'a, T> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(5)?;
        let (subject, life) = (reader.value()?, Life::decode_fields(reader)?);
        let start = reader.at();
        reader.skip()?;
        Ok(Self {
            subject,
            life,
            delegation: reader.since(start),
            signature: reader.value()?,
        })
    }
}

/// The fields that a statement's signature covers.
struct Signed<'a, T>(&'a T, Life, &'a Delegation);

impl<T: Encode> Encode for Signed<'_, T> {
    fn encode(&self, writer: &mut Writer) {
        let Self(subject, life, delegation) = self;
        let digest = delegation.digest();
        life.encode_fields(writer.array(4).value(*subject).value(&digest));
    }
}
