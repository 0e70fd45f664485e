//! The Ed25519 key that signs everything but delegations, and strict verification.

use super::{Claim, Strict, Verifier};
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer, record};
use ed25519_dalek::{Signer, SigningKey, VerifyingKey};
use std::fmt;
use zeroize::Zeroizing;

/// The low byte of the field prime `2^255 − 19`. A key's `y` must be below that prime.
const FIELD_PRIME_LOW_BYTE: u8 = 0xed;

record! {
    /// An Ed25519 signature over a 32-byte transcript.
    #[derive(Clone, Copy, PartialEq, Eq, Hash)]
    pub struct Signature(pub [u8; 64]);
}

impl fmt::Debug for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Signature(")?;
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))?;
        f.write_str(")")
    }
}

/// A node's signing key. Its secret is wiped when it is dropped.
#[derive(Clone)]
pub struct Delegatee(SigningKey);

impl Delegatee {
    /// Creates a key from 32 random bytes, which are zeroised.
    pub fn from_seed(seed: Zeroizing<[u8; 32]>) -> Self {
        Self(SigningKey::from_bytes(&seed))
    }

    /// The 32 secret bytes, wiped when dropped.
    pub fn to_seed(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(self.0.to_bytes())
    }

    /// The public half.
    pub fn key(&self) -> DelegateeKey {
        DelegateeKey(self.0.verifying_key())
    }

    pub(crate) fn sign(&self, transcript: &[u8; 32]) -> Signature {
        Signature(self.0.sign(transcript).to_bytes())
    }
}

impl fmt::Debug for Delegatee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Delegatee({:?})", self.key())
    }
}

/// A delegatee's validated public key: canonical and not of small order.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct DelegateeKey(pub(super) VerifyingKey);

impl DelegateeKey {
    /// Decodes a key. Returns `None` if it is weak or not canonical.
    pub fn from_bytes(bytes: &[u8; 32]) -> Option<Self> {
        strict_key(bytes).map(Self)
    }

    /// The key's 32 bytes.
    pub fn as_bytes(&self) -> &[u8; 32] {
        self.0.as_bytes()
    }

    pub(crate) fn verifies(&self, transcript: &[u8; 32], signature: &Signature) -> bool {
        self.verifies_by(&Strict, transcript, signature)
    }

    pub(crate) const fn claim(&self, transcript: [u8; 32], signature: Signature) -> Claim {
        Claim {
            key: self.0,
            transcript,
            signature,
        }
    }

    pub(crate) fn verifies_by(
        &self,
        verifier: &impl Verifier,
        transcript: &[u8; 32],
        signature: &Signature,
    ) -> bool {
        verifier.verify(&self.0, transcript, signature)
    }
}

impl fmt::Debug for DelegateeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DelegateeKey(")?;
        let mut bytes = self.as_bytes().iter();
        bytes.try_for_each(|byte| write!(f, "{byte:02x}"))?;
        f.write_str(")")
    }
}

impl Encode for DelegateeKey {
    fn encode(&self, writer: &mut Writer) {
        writer.bytes(self.as_bytes());
    }
}

impl<'a> Decode<'a> for DelegateeKey {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let bytes = reader.byte_array()?;
        Self::from_bytes(&bytes).ok_or(Reader::invalid(at, "delegatee key"))
    }
}

/// Decodes a key, if its encoding is canonical and its point is not of small order.
pub(super) fn strict_key(bytes: &[u8; 32]) -> Option<VerifyingKey> {
    let [low, middle @ .., high] = bytes;
    let reduced = *low < FIELD_PRIME_LOW_BYTE
        || high & 0x7f != 0x7f
        || middle.iter().any(|&byte| byte != 0xff);
    let key = VerifyingKey::from_bytes(bytes).ok()?;
    (reduced && !key.is_weak()).then_some(key)
}
