//! A proof: a delegatee's signature, with its delegation and validity period.

use super::error::{Role, VerifyError};
use super::run::Member;
use crate::identity::run::RunSignature;
use crate::identity::{
    Claim, Delegation, DelegationDigest, Life, Signature, Signer, Verified, Verifier, VerifyContext,
};
use crate::wire::cbor::{CborError, Decode, Encode, Kind, Reader, Writer};
use std::borrow::Cow;
use std::sync::Arc;

/// A proof's default lifetime: ten minutes.
pub const PROOF_TTL_DEFAULT_MS: u64 = 600_000;

/// A proof's maximum lifetime. A longer one fails with `sign/life_too_long`, or on receipt with
/// `payload/life_too_long`.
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

/// How a proof's statement is signed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ProofSignature {
    /// With a signature of its own.
    Single(Signature),
    /// As one of the statements of a run.
    Run(Arc<RunSignature>),
    /// The same for a transaction that came in a run frame. It is encoded as its share.
    Member(Member),
    /// A hop's statement is the sibling of the origin's in a run, so the origin's path proves both. It is encoded as null.
    Sibling,
}

impl ProofSignature {
    /// Its share, if it is one of the statements of a run.
    pub(super) fn share(&self) -> Option<Cow<'_, RunSignature>> {
        match self {
            Self::Run(run) => Some(Cow::Borrowed(&**run)),
            Self::Member(member) => Some(Cow::Owned(member.share())),
            Self::Single(_) | Self::Sibling => None,
        }
    }

    /// The form in which it is decoded, which does not refer to a run frame.
    pub(super) fn standalone(&self) -> Self {
        match self {
            Self::Member(member) => Self::Run(Arc::new(member.share())),
            other => other.clone(),
        }
    }

    /// Whether this alone proves that the delegatee signed `statement`.
    pub(super) fn covers(
        &self,
        verifier: &impl Verifier,
        delegation: &Delegation,
        statement: &[u8; 32],
    ) -> bool {
        match self {
            Self::Single(signature) => verifier.verify_single(delegation, statement, signature),
            Self::Run(run) => verifier.verify_run(delegation, statement, run),
            Self::Member(member) => verifier.verify_run(delegation, statement, &member.share()),
            Self::Sibling => false,
        }
    }
}

impl Encode for ProofSignature {
    fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Single(signature) => writer.value(signature),
            Self::Run(run) => writer.value(&**run),
            Self::Member(member) => writer.value(&member.share()),
            Self::Sibling => writer.null(),
        };
    }
}

impl<'a> Decode<'a> for ProofSignature {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        match reader.peek()? {
            Kind::Array => reader.value().map(Arc::new).map(Self::Run),
            Kind::Null => reader.null().map(|()| Self::Sibling),
            _ => reader.value().map(Self::Single),
        }
    }
}

/// `[delegation reference, issued_ms, ttl_ms, signature]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proof {
    pub(super) delegation: DelegationRef,
    pub(super) life: Life,
    pub(super) signature: ProofSignature,
}

impl Proof {
    /// A proof that is invalid until its signature is replaced.
    pub(super) fn unsigned(signer: &Signer, life: Life) -> Self {
        Self {
            delegation: DelegationRef::Known(Arc::clone(signer.delegation())),
            life,
            signature: ProofSignature::Single(Signature([0; 64])),
        }
    }

    /// Gives `subject` a signature of its own.
    pub(super) fn sign(role: Role, subject: &impl Encode, signer: &Signer, life: Life) -> Self {
        let mut proof = Self::unsigned(signer, life);
        proof.signature = ProofSignature::Single(signer.sign(&proof.statement(role, subject)));
        proof
    }

    /// The transcript that the signature covers, directly or as a leaf of a run.
    pub(super) fn statement(&self, role: Role, subject: &impl Encode) -> [u8; 32] {
        role.domain()
            .transcript(&Signed(subject, self.delegation.digest(), self.life))
    }

    /// Whether it shares its signature with other proofs. A tab cannot read such a proof.
    pub fn is_in_run(&self) -> bool {
        !matches!(self.signature, ProofSignature::Single(_))
    }

    /// How it names its delegation.
    pub fn delegation(&self) -> &DelegationRef {
        &self.delegation
    }

    /// Its validity period.
    pub fn life(&self) -> Life {
        self.life
    }

    /// Checks the lifetime, the delegation and, with `is_signed`, the signature. Returns the verified delegation.
    /// `named` is the proof's own reference, or a resolved one with the same digest.
    pub(super) fn check(
        &self,
        named: &DelegationRef,
        verifier: &impl Verifier,
        role: Role,
        context: &VerifyContext,
        is_signed: impl FnOnce(&Delegation) -> bool,
    ) -> Result<Arc<Verified<Delegation>>, VerifyError> {
        let digest = self.delegation.digest();
        let unknown = VerifyError::UnknownDelegation { role, digest };
        debug_assert_eq!(named.digest(), digest);
        let delegation = named.delegation().ok_or(unknown)?;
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
        // work. A batch postpones it, and so checks the delegation in any case.
        if !is_signed(delegation) {
            return Err(VerifyError::BadSignature { role, did });
        }
        match named {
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
        subject: &impl Encode,
        delegation: &Delegation,
    ) -> Result<(), VerifyError> {
        if self
            .signature
            .covers(verifier, delegation, &self.statement(role, subject))
        {
            return Ok(());
        }
        let did = delegation.did();
        Err(VerifyError::BadSignature { role, did })
    }

    /// The signature for a later check, if it is a single one.
    pub(super) fn claim(
        &self,
        role: Role,
        subject: &impl Encode,
        delegation: &Delegation,
    ) -> Option<Claim> {
        let ProofSignature::Single(signature) = self.signature else {
            return None;
        };
        Some(
            delegation
                .delegatee()
                .claim(self.statement(role, subject), signature),
        )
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

/// Finds the inline delegations that are already verified.
#[derive(Clone, Copy)]
pub(super) struct Recogniser<'a> {
    /// The likeliest one, which is compared before anything is parsed or hashed.
    pub(super) expected: Option<&'a Arc<Verified<Delegation>>>,
    pub(super) known: &'a dyn Fn(DelegationDigest) -> Option<Arc<Verified<Delegation>>>,
}

pub(super) type Recognise<'a> = Option<Recogniser<'a>>;

/// Consumes the next delegation reference only if it is inline and recognised.
fn recognised(reader: &mut Reader<'_>, recognise: Recognise<'_>) -> Option<DelegationRef> {
    let Recogniser { expected, known } = recognise?;
    let mut ahead = reader.clone();
    ahead.expect_array(2).ok()?;
    ahead.uint().ok().filter(|tag| *tag == 0)?;
    let known = if let Some(expected) = expected
        && ahead.skip_if(expected.encoded())
    {
        Arc::clone(expected)
    } else {
        let start = ahead.at();
        ahead.skip().ok()?;
        let bytes = ahead.since(start);
        known(DelegationDigest::of(bytes)).filter(|known| known.encoded() == bytes)?
    };
    *reader = ahead;
    Some(DelegationRef::Known(known))
}

impl DelegationRef {
    pub(super) fn read(
        reader: &mut Reader<'_>,
        recognise: Recognise<'_>,
    ) -> Result<Self, CborError> {
        recognised(reader, recognise).map_or_else(|| reader.value(), Ok)
    }
}

impl Proof {
    pub(super) fn read(
        reader: &mut Reader<'_>,
        recognise: Recognise<'_>,
    ) -> Result<Self, CborError> {
        reader.expect_array(4)?;
        Ok(Self {
            delegation: DelegationRef::read(reader, recognise)?,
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
