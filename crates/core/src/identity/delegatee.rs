//! The Ed25519 key that signs everything but delegations.

use super::ed25519::strict_key;
use super::{Claim, Strict, Verifier};
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer, record};
use ed25519_dalek::{Signer, SigningKey};
use ed25519_zebra::VerificationKey;
use std::fmt;
use std::hash::{Hash, Hasher};
use zeroize::Zeroizing;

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
pub struct Delegatee {
    secret: SigningKey,
    key: DelegateeKey,
}

impl Delegatee {
    /// Creates a key from 32 random bytes, which are zeroised.
    pub fn from_seed(seed: Zeroizing<[u8; 32]>) -> Self {
        let secret = SigningKey::from_bytes(&seed);
        let bytes = secret.verifying_key().to_bytes();
        // A derived key always decodes. The default is the identity point, for which nothing verifies.
        let point = strict_key(&bytes).unwrap_or_default();
        let key = DelegateeKey { bytes, point };
        Self { secret, key }
    }

    /// The 32 secret bytes, wiped when dropped.
    pub fn to_seed(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(self.secret.to_bytes())
    }

    /// The public half.
    pub fn key(&self) -> DelegateeKey {
        self.key
    }

    pub(crate) fn sign(&self, transcript: &[u8; 32]) -> Signature {
        Signature(self.secret.sign(transcript).to_bytes())
    }
}

impl fmt::Debug for Delegatee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Delegatee({:?})", self.key())
    }
}

/// A delegatee's validated public key: canonical and not of small order.
#[derive(Clone, Copy)]
pub struct DelegateeKey {
    bytes: [u8; 32],
    point: VerificationKey,
}

impl DelegateeKey {
    /// Decodes a key. Returns `None` if it is weak or not canonical.
    pub fn from_bytes(bytes: &[u8; 32]) -> Option<Self> {
        let point = strict_key(bytes)?;
        Some(Self {
            bytes: *bytes,
            point,
        })
    }

    /// The key's 32 bytes.
    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.bytes
    }

    pub(crate) fn verifies(&self, transcript: &[u8; 32], signature: &Signature) -> bool {
        self.verifies_by(&Strict, transcript, signature)
    }

    pub(crate) const fn claim(&self, transcript: [u8; 32], signature: Signature) -> Claim {
        Claim {
            key: self.point,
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
        verifier.verify(&self.point, transcript, signature)
    }
}

impl PartialEq for DelegateeKey {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for DelegateeKey {}

impl Hash for DelegateeKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.bytes.hash(state);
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
