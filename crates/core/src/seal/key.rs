//! X25519 sealing keys and their derivation.

use super::error::SealError;
use crate::identity::{Account, AccountKey, KeyError};
use crate::wire::cbor::record;
use hpke::kem::{Kem, X25519HkdfSha256};
use hpke::{Deserializable, Serializable};
use std::fmt;
use zeroize::Zeroizing;

record! {
    /// A public key to seal to: X25519, as its 32 bytes.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub struct SealingKey([u8; 32]);
}

/// The secret half of a [`SealingKey`], wiped when it is dropped.
#[derive(Clone)]
pub struct SealingSecret {
    secret: <X25519HkdfSha256 as Kem>::PrivateKey,
    key: SealingKey,
}

impl SealingKey {
    /// Wraps a key's bytes. A low-order key is detected only when it is used for sealing.
    pub fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// The X25519 form of an Ed25519 account's key. Returns `None` for other kinds of account,
    /// which publish their sealing key in a [contact card](super::ContactCard).
    pub fn of_account(account: &AccountKey) -> Option<Self> {
        account.x25519().map(Self)
    }

    /// Its 32 bytes.
    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    pub(super) fn public(self) -> Result<<X25519HkdfSha256 as Kem>::PublicKey, SealError> {
        Deserializable::from_bytes(&self.0).map_err(|_| SealError::WeakKey)
    }
}

impl SealingSecret {
    /// Derives a secret from 32 random bytes with RFC 9180's `DeriveKeyPair`, and wipes them.
    pub fn from_seed(seed: Zeroizing<[u8; 32]>) -> Self {
        let (secret, _) = X25519HkdfSha256::derive_keypair(seed.as_slice());
        Self::new(secret)
    }

    /// The sealing secret of an Ed25519 account, or `None` for other kinds of account.
    pub fn of_account(account: &Account) -> Option<Self> {
        let scalar = account.x25519_scalar()?;
        let secret = Deserializable::from_bytes(scalar.as_slice()).ok()?;
        Some(Self::new(secret))
    }

    /// The sealing secret of any account. For Ed25519, it is the X25519 form of the key. Otherwise
    /// it is derived from the account's secret, and a contact card publishes its public half.
    ///
    /// # Errors
    /// The key library fails, which does not happen for the supported kinds of account.
    pub fn for_account(account: &Account) -> Result<Self, KeyError> {
        match Self::of_account(account) {
            Some(secret) => Ok(secret),
            None => account.sealing_seed().map(Self::from_seed),
        }
    }

    /// The public half.
    pub fn key(&self) -> SealingKey {
        self.key
    }

    /// A symmetric key for the purpose that `context` names. It reveals nothing about the secret.
    pub fn derive_key(&self, context: &str) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(blake3::derive_key(context, self.to_bytes().as_slice()))
    }

    pub(super) fn secret(&self) -> &<X25519HkdfSha256 as Kem>::PrivateKey {
        &self.secret
    }

    /// The 32 bytes of the secret, wiped when dropped.
    pub(crate) fn to_bytes(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(self.secret.to_bytes().into())
    }

    /// The secret of these bytes.
    #[cfg(test)]
    pub(crate) fn from_bytes(bytes: &[u8; 32]) -> Option<Self> {
        Deserializable::from_bytes(bytes).ok().map(Self::new)
    }

    fn new(secret: <X25519HkdfSha256 as Kem>::PrivateKey) -> Self {
        let key = X25519HkdfSha256::sk_to_pk(&secret).to_bytes();
        Self {
            secret,
            key: SealingKey(key.0),
        }
    }
}

impl fmt::Debug for SealingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SealingKey(")?;
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))?;
        f.write_str(")")
    }
}

impl fmt::Debug for SealingSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SealingSecret({:?})", self.key)
    }
}
