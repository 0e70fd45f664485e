//! A proof: a delegatee's signature, with its delegation and validity period.

use super::error::{Role, VerifyError};
use super::named::{NamedBy, reference};
use crate::identity::{
    Claim, Delegation, DelegationDigest, Life, Signature, Signer, Verified, Verifier,
    VerifyContext, transcript,
};
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer};
use std::sync::Arc;

/// A proof's default lifetime: ten minutes.
pub const PROOF_TTL_DEFAULT_MS: u64 = 600_000;

/// A proof's maximum lifetime.
pub const PROOF_TTL_MAX_MS: u64 = 6_000_000;

const _: () = assert!(PROOF_TTL_DEFAULT_MS <= PROOF_TTL_MAX_MS);
const _: () = assert!(
    PROOF_TTL_DEFAULT_MS >= 2 * crate::identity::CLOCK_SKEW_MS,
    "a proof from a clock that is σ behind has σ left to arrive"
);

/// How a proof names its delegation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DelegationRef {
    /// Included in full, and not verified yet.
    Inline(Arc<Delegation>),
    /// By digest, for a delegation that the receiver has confirmed.
    Digest(DelegationDigest),
    /// Already verified, so only its network and lifetime are checked again. It is encoded inline.
    Known(Arc<Verified<Delegation>>),
}

impl DelegationRef {
    /// The digest of the delegation named.
    pub fn digest(&self) -> DelegationDigest {
        match self {
            Self::Inline(delegation) => delegation.digest(),
            Self::Digest(digest) => *digest,
            Self::Known(delegation) => delegation.digest(),
        }
    }

    /// The delegation named, unless it is named by digest.
    pub fn delegation(&self) -> Option<&Delegation> {
        match self {
            Self::Inline(delegation) => Some(delegation),
            Self::Digest(_) => None,
            Self::Known(delegation) => Some(delegation),
        }
    }

    /// Replaces the reference with the verified delegation `known`, if they match. An inline
    /// delegation must match in full, because a 160-bit digest is no substitute for checking its
    /// signatures.
    pub fn resolve(&mut self, known: &Arc<Verified<Delegation>>) {
        let same = match self {
            Self::Inline(delegation) => **delegation == ***known,
            Self::Digest(digest) => *digest == known.digest(),
            Self::Known(_) => false,
        };
        if same {
            *self = Self::Known(Arc::clone(known));
        }
    }
}

impl Encode for DelegationRef {
    fn encode(&self, writer: &mut Writer) {
        match self.delegation() {
            Some(delegation) => writer.array(2).uint(0).value(delegation),
            None => writer.array(2).uint(1).value(&self.digest()),
        };
    }
}

impl<'a> Decode<'a> for DelegationRef {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(2)?;
        let at = reader.at();
        match reader.uint()? {
            0 => reader.value().map(Arc::new).map(Self::Inline),
            1 => reader.value().map(Self::Digest),
            _ => Err(Reader::invalid(at, "delegation reference")),
        }
    }
}

/// `[delegation reference, issued_ms, ttl_ms, signature]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proof {
    pub(super) delegation: DelegationRef,
    pub(super) life: Life,
    pub(super) signature: Signature,
}

impl Proof {
    /// Signs `subject` in `domain`.
    pub(super) fn sign(domain: &str, subject: &impl Encode, signer: &Signer, life: Life) -> Self {
        let delegation = signer.delegation();
        let signed = Signed(subject, delegation.digest(), life);
        Self {
            delegation: DelegationRef::Known(Arc::clone(delegation)),
            life,
            signature: signer.sign(&transcript(domain, &signed)),
        }
    }

    /// How it names its delegation.
    pub fn delegation(&self) -> &DelegationRef {
        &self.delegation
    }

    /// Its validity period.
    pub fn life(&self) -> Life {
        self.life
    }

    /// Checks the lifetime, delegation and signature, and returns the verified delegation.
    pub(super) fn check(
        &self,
        verifier: &impl Verifier,
        role: Role,
        subject: &impl Encode,
        context: &VerifyContext,
    ) -> Result<Arc<Verified<Delegation>>, VerifyError> {
        let digest = self.delegation.digest();
        let unknown = VerifyError::UnknownDelegation { role, digest };
        let delegation = self.delegation.delegation().ok_or(unknown)?;
        let did = delegation.did();
        self.life
            .check(context.now_ms, PROOF_TTL_MAX_MS)
            .map_err(|error| VerifyError::Life { role, did, error })?;
        // The delegation must be valid both now and when the proof was issued. The header of an
        // accepted transaction then verifies anywhere, so every fork can be proved.
        delegation
            .check_live(context)
            .and_then(|()| delegation.check_life(self.life.issued_ms))
            .map_err(|error| VerifyError::Delegation { role, error })?;
        // Check this signature before the delegation's two, so that a forgery costs us the least
        // work.
        self.check_signature(verifier, role, role.domain(), subject, delegation)?;
        match &self.delegation {
            DelegationRef::Known(known) => Ok(Arc::clone(known)),
            _ => Verified::verify_by(delegation.clone(), |it| it.check_by(verifier, context))
                .map(Arc::new)
                .map_err(|error| VerifyError::Delegation { role, error }),
        }
    }

    /// Checks the signature alone.
    pub(super) fn check_signature(
        &self,
        verifier: &impl Verifier,
        role: Role,
        domain: &str,
        subject: &impl Encode,
        delegation: &Delegation,
    ) -> Result<(), VerifyError> {
        let signed = transcript(domain, &Signed(subject, delegation.digest(), self.life));
        if delegation.covers(verifier, &signed, &self.signature) {
            return Ok(());
        }
        let did = delegation.did();
        Err(VerifyError::BadSignature { role, did })
    }

    /// The signature, for a later check.
    pub(super) fn claim(
        &self,
        domain: &str,
        subject: &impl Encode,
        delegation: &Delegation,
    ) -> Claim {
        let signed = transcript(domain, &Signed(subject, delegation.digest(), self.life));
        delegation.delegatee().claim(signed, self.signature)
    }
}

impl Proof {
    /// Encodes the proof, referring to its delegation by digest if `by_digest` is set.
    pub(super) fn write(&self, writer: &mut Writer, by_digest: bool) {
        writer.array(4);
        match by_digest {
            true => writer.value(&DelegationRef::Digest(self.delegation.digest())),
            false => writer.value(&self.delegation),
        };
        self.life.encode_fields(writer).value(&self.signature);
    }
}

impl Encode for Proof {
    fn encode(&self, writer: &mut Writer) {
        self.write(writer, false);
    }
}

/// Looks up the encoding of a delegation among those that are already verified.
pub(super) type Recognise<'a> = Option<&'a dyn Fn(&[u8]) -> Option<Arc<Verified<Delegation>>>>;

/// Consumes the next delegation reference only if it is inline and recognised.
fn recognised(reader: &mut Reader<'_>, recognise: Recognise<'_>) -> Option<DelegationRef> {
    let (recognise, mut ahead) = (recognise?, reader.clone());
    let NamedBy::Inline(bytes) = reference(&mut ahead)?.by else {
        return None;
    };
    let known = recognise(bytes)?;
    *reader = ahead;
    Some(DelegationRef::Known(known))
}

impl Proof {
    pub(super) fn read(
        reader: &mut Reader<'_>,
        recognise: Recognise<'_>,
    ) -> Result<Self, CborError> {
        reader.expect_array(4)?;
        Ok(Self {
            delegation: recognised(reader, recognise).map_or_else(|| reader.value(), Ok)?,
            life: Life::decode_fields(reader)?,
            signature: reader.value()?,
        })
    }
}

impl<'a> Decode<'a> for Proof {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        Self::read(reader, None)
    }
}

/// The content that a proof's signature covers.
struct Signed<'a, T>(&'a T, DelegationDigest, Life);

impl<T: Encode> Encode for Signed<'_, T> {
    fn encode(&self, writer: &mut Writer) {
        let Self(subject, delegation, life) = self;
        life.encode_fields(writer.array(4).value(*subject).value(delegation));
    }
}
