//! The long-lived key pair, and its public half.

use super::Verifier;
use super::delegatee::Signature;
use super::ed25519::strict_key;
use crate::fault::Coded;
use crate::ids::Did;
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer};
use curve25519_dalek::edwards::CompressedEdwardsY;
use ed25519_zebra::VerificationKey;
use libp2p_identity::{KeyType, Keypair, PeerId, PublicKey, ed25519, secp256k1};
use std::fmt;
use std::hash::{Hash, Hasher};
use zeroize::Zeroizing;

/// The hash domain that derives an account's ring ID.
const DID_DOMAIN: &str = "overlane did";

/// The hash domain that derives the sealing secret of an account that is not Ed25519.
const SEALING_DOMAIN: &str = "overlane sealing secret";

/// The longest account signature: a secp256k1 signature in DER.
pub(super) const ACCOUNT_SIGNATURE_MAX_BYTES: usize = 72;

/// The kinds of account key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum KeyKind {
    /// Ed25519, the default.
    Ed25519,
    /// ECDSA over secp256k1.
    Secp256k1,
}

/// An error parsing an account key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum KeyError {
    /// The data is not a canonical Ed25519 or secp256k1 public key.
    #[code("identity/malformed_key", Usage)]
    #[remedy = "copy the did:key that `overlane id` prints on the other node"]
    #[error("not a canonical Ed25519 or secp256k1 public key")]
    Malformed,
    /// The public key is weak, so its signatures could be forged.
    ///
    /// It is a low-order point.
    #[code("identity/weak_key", Usage)]
    #[remedy(THEIRS)]
    #[error("weak public key: it is a low-order point or is not canonical")]
    Weak,
    /// The text is not a supported did:key.
    ///
    /// It does not begin `did:key:z`, or is not base58btc.
    #[code("identity/not_did_key", Usage)]
    #[remedy = "copy the did:key that `overlane id` prints on the other node"]
    #[error("invalid did:key: expected did:key:z followed by base58btc")]
    NotDidKey,
}

/// An account's key pair. It signs only delegations.
#[derive(Clone)]
pub struct Account {
    keypair: Keypair,
    key: AccountKey,
}

impl Account {
    /// Creates an Ed25519 account from 32 random bytes, which are zeroised.
    ///
    /// # Errors
    /// None in practice, because every seed is valid.
    pub fn ed25519(mut seed: Zeroizing<[u8; 32]>) -> Result<Self, KeyError> {
        let secret = ed25519::SecretKey::try_from_bytes(seed.as_mut_slice());
        let secret = secret.map_err(|_| KeyError::Malformed)?;
        Self::from_keypair(ed25519::Keypair::from(secret).into())
    }

    /// Creates a secp256k1 account from 32 random bytes, which are zeroised.
    ///
    /// # Errors
    /// The bytes are zero or not below the group order. Retry with new ones.
    pub fn secp256k1(mut secret: Zeroizing<[u8; 32]>) -> Result<Self, KeyError> {
        let secret = secp256k1::SecretKey::try_from_bytes(secret.as_mut_slice());
        let secret = secret.map_err(|_| KeyError::Malformed)?;
        Self::from_keypair(secp256k1::Keypair::from(secret).into())
    }

    /// Decodes a key pair in libp2p's protobuf format.
    ///
    /// # Errors
    /// The encoding is invalid, or the key type is unsupported.
    pub fn from_protobuf(bytes: &Zeroizing<Vec<u8>>) -> Result<Self, KeyError> {
        let keypair = Keypair::from_protobuf_encoding(bytes).map_err(|_| KeyError::Malformed)?;
        Self::from_keypair(keypair)
    }

    /// Encodes the key pair, including the secret, in libp2p's protobuf format.
    ///
    /// # Errors
    /// None in practice for the supported key types.
    pub fn to_protobuf(&self) -> Result<Zeroizing<Vec<u8>>, KeyError> {
        let bytes = self.keypair.to_protobuf_encoding();
        bytes.map(Zeroizing::new).map_err(|_| KeyError::Malformed)
    }

    /// The public key.
    pub fn key(&self) -> &AccountKey {
        &self.key
    }

    /// The account's DID, which is its address on the ring.
    pub fn did(&self) -> Did {
        self.key.did()
    }

    /// The X25519 scalar of an Ed25519 account, which opens messages sealed to its key.
    pub(crate) fn x25519_scalar(&self) -> Option<Zeroizing<[u8; 32]>> {
        let keypair = self.keypair.clone().try_into_ed25519().ok()?;
        let secret = keypair.secret();
        let seed = Zeroizing::new(<[u8; 32]>::try_from(secret.as_ref()).ok()?);
        let key = ed25519_dalek::SigningKey::from_bytes(&seed);
        Some(Zeroizing::new(key.to_scalar_bytes()))
    }

    /// The seed of the sealing key of any other kind of account, derived from its secret.
    pub(crate) fn sealing_seed(&self) -> Result<Zeroizing<[u8; 32]>, KeyError> {
        let secret = self.to_protobuf()?;
        Ok(Zeroizing::new(blake3::derive_key(SEALING_DOMAIN, &secret)))
    }

    pub(super) fn sign(&self, transcript: &[u8; 32]) -> Result<Vec<u8>, KeyError> {
        self.keypair
            .sign(transcript)
            .map_err(|_| KeyError::Malformed)
    }

    fn from_keypair(keypair: Keypair) -> Result<Self, KeyError> {
        let key = AccountKey::from_public(keypair.public())?;
        Ok(Self { keypair, key })
    }
}

impl fmt::Debug for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Account({})", self.key)
    }
}

/// An account's validated public key: of a supported type, canonical, and not a low-order point.
#[derive(Clone)]
pub struct AccountKey {
    inner: Inner,
    /// The libp2p protobuf form, which is what the [`Did`] is derived from.
    encoded: Box<[u8]>,
    peer: PeerId,
}

#[derive(Clone)]
enum Inner {
    Ed25519(VerificationKey),
    Secp256k1(secp256k1::PublicKey),
}

impl AccountKey {
    /// Decodes a public key in libp2p's protobuf format.
    ///
    /// # Errors
    /// The encoding is not canonical, or the key is weak or of an unsupported type.
    pub fn from_protobuf(bytes: &[u8]) -> Result<Self, KeyError> {
        let public = PublicKey::try_decode_protobuf(bytes).map_err(|_| KeyError::Malformed)?;
        let key = Self::from_public(public)?;
        // Protobuf has many forms of one message; only the canonical one is a key here.
        if key.encoded.as_ref() == bytes {
            Ok(key)
        } else {
            Err(KeyError::Malformed)
        }
    }

    /// The key in a libp2p peer ID, if `text` is the peer ID of an account.
    pub fn from_peer_id(text: &str) -> Option<Self> {
        // Short keys are inlined as an identity multihash: code zero, a length, and the key.
        match text.parse::<PeerId>().ok()?.to_bytes().as_slice() {
            [0, _, key @ ..] => Self::from_protobuf(key).ok(),
            _ => None,
        }
    }

    pub(super) fn from_raw(kind: KeyKind, bytes: &[u8]) -> Result<Self, KeyError> {
        let public = match kind {
            KeyKind::Ed25519 => ed25519::PublicKey::try_from_bytes(bytes).map(PublicKey::from),
            KeyKind::Secp256k1 => secp256k1::PublicKey::try_from_bytes(bytes).map(PublicKey::from),
        };
        let key = Self::from_public(public.map_err(|_| KeyError::Malformed)?)?;
        // A secp256k1 point has an uncompressed form too.
        if key.raw() == bytes {
            Ok(key)
        } else {
            Err(KeyError::Malformed)
        }
    }

    fn from_public(public: PublicKey) -> Result<Self, KeyError> {
        let encoded = public.encode_protobuf().into_boxed_slice();
        let peer = public.to_peer_id();
        let inner = match public.key_type() {
            KeyType::Ed25519 => {
                let key = public.try_into_ed25519().map_err(|_| KeyError::Malformed)?;
                Inner::Ed25519(strict_key(&key.to_bytes()).ok_or(KeyError::Weak)?)
            }
            KeyType::Secp256k1 => {
                let key = public.try_into_secp256k1();
                Inner::Secp256k1(key.map_err(|_| KeyError::Malformed)?)
            }
            _ => return Err(KeyError::Malformed),
        };
        Ok(Self {
            inner,
            encoded,
            peer,
        })
    }

    /// The libp2p protobuf form.
    pub fn to_protobuf(&self) -> &[u8] {
        &self.encoded
    }

    /// The kind of key.
    pub fn kind(&self) -> KeyKind {
        match self.inner {
            Inner::Ed25519(_) => KeyKind::Ed25519,
            Inner::Secp256k1(_) => KeyKind::Secp256k1,
        }
    }

    /// The account's DID: the first 20 bytes of the domain-separated BLAKE3 hash of the protobuf
    /// form.
    pub fn did(&self) -> Did {
        let [did @ .., _, _, _, _, _, _, _, _, _, _, _, _] =
            blake3::derive_key(DID_DOMAIN, &self.encoded);
        Did(did)
    }

    /// The libp2p peer id of this key.
    pub fn peer_id(&self) -> PeerId {
        self.peer
    }

    /// The X25519 form of an Ed25519 key.
    pub(crate) fn x25519(&self) -> Option<[u8; 32]> {
        match &self.inner {
            Inner::Ed25519(key) => {
                let point = CompressedEdwardsY((*key).into()).decompress()?;
                Some(point.to_montgomery().to_bytes())
            }
            Inner::Secp256k1(_) => None,
        }
    }

    /// The key's own bytes: 32 for Ed25519, 33 (compressed) for secp256k1.
    pub(super) fn raw(&self) -> Vec<u8> {
        match &self.inner {
            Inner::Ed25519(key) => key.as_ref().to_vec(),
            Inner::Secp256k1(key) => key.to_bytes().to_vec(),
        }
    }

    /// Whether `signature` is this key's over `message`: strict Ed25519, or secp256k1 with a low
    /// `s` in DER.
    pub(super) fn verifies_by(
        &self,
        verifier: &impl Verifier,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        match &self.inner {
            Inner::Ed25519(key) => signature
                .try_into()
                .is_ok_and(|bytes| verifier.verify(key, message, &Signature(bytes))),
            Inner::Secp256k1(key) => key.verify(message, signature),
        }
    }
}

impl PartialEq for AccountKey {
    fn eq(&self, other: &Self) -> bool {
        self.encoded == other.encoded
    }
}

impl Eq for AccountKey {}

impl Hash for AccountKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.encoded.hash(state);
    }
}

impl fmt::Debug for AccountKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AccountKey({self})")
    }
}

impl Encode for AccountKey {
    fn encode(&self, writer: &mut Writer) {
        writer.bytes(&self.encoded);
    }
}

impl<'a> Decode<'a> for AccountKey {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        Self::from_protobuf(reader.bytes()?).map_err(|error| {
            Reader::invalid(
                at,
                match error {
                    KeyError::Weak => "account key: weak",
                    _ => "account key",
                },
            )
        })
    }
}
