//! Offers and answers: signing, encoding, decoding and verification.

use super::error::{SignalError, SignalRefusal};
use crate::identity::{
    AccountKey, CLOCK_SKEW_MS, Checked, Delegation, Life, LifeError, Signature, Signer, Verified,
    VerifyContext, sealed, transcript,
};
use crate::ids::Did;
use crate::wire::bounds::{SDP_MAX_BYTES, SIGNAL_MAX_BYTES};
use crate::wire::cbor::{CborReason, Decode, Encode, Writer, from_slice, record, to_vec};
use std::fmt;

/// The default lifetime of an offer or answer.
pub const SIGNAL_TTL_DEFAULT_MS: u64 = 30_000;

/// The maximum lifetime of an offer or answer. A longer one is refused with `signal/life_too_long`.
pub const SIGNAL_TTL_MAX_MS: u64 = 60_000;

const _: () = assert!(SIGNAL_TTL_DEFAULT_MS <= SIGNAL_TTL_MAX_MS);

const OFFER_DOMAIN: &str = "overlane offer";
const OFFER_DIGEST_DOMAIN: &str = "overlane offer digest";
const ANSWER_DOMAIN: &str = "overlane answer";

/// The last time at which an offer or answer is accepted. Its lifetime is shorter than the
/// tolerated clock skew, so without this margin one from a slow clock would arrive expired.
pub(super) fn accepted_until_ms(life: Life) -> u64 {
    life.last_ms().saturating_add(CLOCK_SKEW_MS)
}

record! {
    /// Identifies one signed offer.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct OfferDigest(pub [u8; 32]);
}

impl fmt::Debug for OfferDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OfferDigest(")?;
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))?;
        f.write_str(")")
    }
}

/// The facts that verifying an offer or answer establishes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SignalFacts {
    /// The signing account. It is the link's peer once DTLS has proved the fingerprint.
    pub signer: Did,
}

record! {
    /// The fields that offers and answers share.
    #[derive(Debug, Clone, PartialEq, Eq)]
    struct Description: flat {
        sdp: String [max SDP_MAX_BYTES],
        nonce: [u8; 32],
        life: Life [flat],
        delegation: Delegation,
    }
}

impl Description {
    fn new(sdp: String, nonce: [u8; 32], life: Life, signer: &Signer) -> Result<Self, SignalError> {
        let size_bytes = sdp.len();
        if size_bytes > SDP_MAX_BYTES {
            return Err(SignalError::DescriptionTooLong { size_bytes });
        }
        let description = Self {
            sdp,
            nonce,
            life,
            delegation: Delegation::clone(signer.delegation()),
        };
        let (ttl_ms, ttl_max_ms) = (life.ttl_ms, SIGNAL_TTL_MAX_MS);
        if ttl_ms > ttl_max_ms {
            let error = LifeError::TooLong { ttl_ms, ttl_max_ms };
            return Err(description.refuse(SignalRefusal::Life(error)));
        }
        Ok(description)
    }

    /// Checks the lifetime and delegation, then the signature over `signed`.
    fn check(
        &self,
        signed: &[u8; 32],
        signature: &Signature,
        context: &VerifyContext,
    ) -> Result<SignalFacts, SignalError> {
        match self.life.check(context.now_ms, SIGNAL_TTL_MAX_MS) {
            Err(LifeError::Expired { now_ms, .. }) if now_ms <= accepted_until_ms(self.life) => {}
            live => live.map_err(|error| self.refuse(SignalRefusal::Life(error)))?,
        }
        self.delegation.check_live(context)?;
        if !self.delegation.delegatee().verifies(signed, signature) {
            return Err(self.refuse(SignalRefusal::BadSignature));
        }
        self.delegation.check_signatures()?;
        let signer = self.delegation.did();
        Ok(SignalFacts { signer })
    }

    fn refuse(&self, refusal: SignalRefusal) -> SignalError {
        let signer = self.delegation.did();
        SignalError::Refused { signer, refusal }
    }
}

/// The signed content: the network, the description and, for an answer, the offer's digest.
struct Signed<'a>(Option<OfferDigest>, &'a Description);

impl Encode for Signed<'_> {
    fn encode(&self, writer: &mut Writer) {
        let Self(offer, description) = self;
        writer
            .array(2 + Description::FIELDS)
            .value(offer)
            .value(&description.delegation.network());
        description.encode_fields(writer);
    }
}

record! {
    /// `[SDP, nonce, issued_ms, ttl_ms, delegation, signature]`.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Offer {
        description: Description [flat],
        signature: Signature,
    }
}

impl Offer {
    /// Signs an offer of `sdp`. The nonce must be 32 random bytes, used only once.
    ///
    /// # Errors
    /// The description or the lifetime exceeds its limit.
    pub fn sign(
        sdp: String,
        nonce: [u8; 32],
        life: Life,
        signer: &Signer,
    ) -> Result<Self, SignalError> {
        let description = Description::new(sdp, nonce, life, signer)?;
        let signed = transcript(OFFER_DOMAIN, &Signed(None, &description));
        Ok(Self {
            description,
            signature: signer.sign(&signed),
        })
    }

    /// Encodes the offer.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_vec(self)
    }

    /// Decodes an offer, checking its size first.
    ///
    /// # Errors
    /// The input exceeds a limit, or is not a canonical offer.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, SignalError> {
        read(bytes)
    }

    /// The session description.
    pub fn sdp(&self) -> &str {
        &self.description.sdp
    }

    /// Its nonce.
    pub fn nonce(&self) -> &[u8; 32] {
        &self.description.nonce
    }

    /// Its validity period.
    pub fn life(&self) -> Life {
        self.description.life
    }

    /// Its digest, which an answer signs.
    pub fn digest(&self) -> OfferDigest {
        OfferDigest(transcript(OFFER_DIGEST_DOMAIN, self))
    }

    /// Checks the network, lifetimes and all signatures. The offer must also pass an
    /// [`OfferGuard`](super::OfferGuard).
    ///
    /// # Errors
    /// The first check that fails.
    pub fn verify(self, context: &VerifyContext) -> Result<Verified<Self>, SignalError> {
        Verified::verify(self, context)
    }

    pub(super) fn refuse(&self, refusal: SignalRefusal) -> SignalError {
        self.description.refuse(refusal)
    }
}

impl sealed::Sealed for Offer {}

impl Checked for Offer {
    type Context<'c> = &'c VerifyContext;
    type Facts = SignalFacts;
    type Error = SignalError;

    fn check(&self, context: &VerifyContext) -> Result<SignalFacts, SignalError> {
        let signed = transcript(OFFER_DOMAIN, &Signed(None, &self.description));
        self.description.check(&signed, &self.signature, context)
    }
}

impl Verified<Offer> {
    /// The offering account.
    pub fn signer(&self) -> Did {
        self.facts().signer
    }

    /// That account's public key.
    pub fn account(&self) -> &AccountKey {
        self.description.delegation.account()
    }
}

record! {
    /// `[offer digest, SDP, nonce, issued_ms, ttl_ms, delegation, signature]`.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Answer {
        offer: OfferDigest,
        description: Description [flat],
        signature: Signature,
    }
}

impl Answer {
    /// Signs an answer of `sdp` to the offer with the digest `offer`.
    ///
    /// # Errors
    /// The description or the lifetime exceeds its limit.
    pub fn sign(
        offer: OfferDigest,
        sdp: String,
        nonce: [u8; 32],
        life: Life,
        signer: &Signer,
    ) -> Result<Self, SignalError> {
        let description = Description::new(sdp, nonce, life, signer)?;
        let signed = transcript(ANSWER_DOMAIN, &Signed(Some(offer), &description));
        Ok(Self {
            offer,
            description,
            signature: signer.sign(&signed),
        })
    }

    /// Encodes the answer.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_vec(self)
    }

    /// Decodes an answer, checking its size first.
    ///
    /// # Errors
    /// The input exceeds a limit, or is not a canonical answer.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, SignalError> {
        read(bytes)
    }

    /// The session description.
    pub fn sdp(&self) -> &str {
        &self.description.sdp
    }

    /// Its validity period.
    pub fn life(&self) -> Life {
        self.description.life
    }

    /// Checks that it answers the offer with the digest `offer`, then checks the network, lifetimes
    /// and all signatures.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn verify(
        self,
        offer: OfferDigest,
        context: &VerifyContext,
    ) -> Result<Verified<Self>, SignalError> {
        Verified::verify(self, (offer, context))
    }
}

impl sealed::Sealed for Answer {}

impl Checked for Answer {
    type Context<'c> = (OfferDigest, &'c VerifyContext);
    type Facts = SignalFacts;
    type Error = SignalError;

    fn check(
        &self,
        (offer, context): (OfferDigest, &VerifyContext),
    ) -> Result<SignalFacts, SignalError> {
        if self.offer != offer {
            return Err(self.description.refuse(SignalRefusal::OtherOffer));
        }
        let signed = transcript(ANSWER_DOMAIN, &Signed(Some(offer), &self.description));
        self.description.check(&signed, &self.signature, context)
    }
}

impl Verified<Answer> {
    /// The answering account.
    pub fn signer(&self) -> Did {
        self.facts().signer
    }

    /// That account's public key.
    pub fn account(&self) -> &AccountKey {
        self.description.delegation.account()
    }
}

fn read<'a, T: Decode<'a>>(bytes: &'a [u8]) -> Result<T, SignalError> {
    let size_bytes = bytes.len();
    if size_bytes > SIGNAL_MAX_BYTES {
        return Err(SignalError::Oversized { size_bytes });
    }
    from_slice(bytes).map_err(|error| match error.reason {
        CborReason::OverBound { bound, found } if bound == SDP_MAX_BYTES => {
            SignalError::DescriptionTooLong { size_bytes: found }
        }
        _ => SignalError::Malformed(error),
    })
}
