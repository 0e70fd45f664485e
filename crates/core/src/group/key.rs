//! An epoch's group key, and its distribution to members.

use super::error::GroupError;
use super::roster::GroupId;
use crate::identity::transcript;
use crate::ids::Did;
use crate::seal::{SealError, SealingKey, SealingSecret, open_bytes, seal_bytes};
use crate::wire::cbor::{Encode, Writer};
use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{ChaCha20Poly1305, XChaCha20Poly1305, XNonce};
use std::fmt;
use zeroize::Zeroizing;

/// The most bytes of a group key sealed to a member. More are refused with `cbor/over_bound`.
pub const WRAPPED_KEY_MAX_BYTES: usize = 96;

/// The hash context for the data that a wrapped key is bound to.
const KEY_CONTEXT: &str = "overlane group key";

/// The hash context for the data that a sealed post is bound to.
const SEAL_CONTEXT: &str = "overlane group seal";

/// The key under which the posts of one epoch are sealed. Wiped when dropped.
#[derive(Clone)]
pub struct GroupKey {
    epoch: u64,
    key: Zeroizing<[u8; 32]>,
}

impl GroupKey {
    /// Creates the key of `epoch` from 32 fresh random bytes.
    pub fn new(epoch: u64, key: Zeroizing<[u8; 32]>) -> Self {
        Self { epoch, key }
    }

    /// The key's epoch.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The 32 secret bytes, wiped when dropped.
    pub fn to_secret(&self) -> Zeroizing<[u8; 32]> {
        self.key.clone()
    }

    /// Seals the key to one member. `seed` must be fresh random bytes, used only once.
    ///
    /// # Errors
    /// The member's sealing key is weak.
    pub fn wrap(
        &self,
        group: GroupId,
        member: Did,
        to: &SealingKey,
        seed: Zeroizing<[u8; 32]>,
    ) -> Result<Vec<u8>, GroupError> {
        let info = transcript(KEY_CONTEXT, &Bound(group, self.epoch, member));
        seal_bytes(to, &info, self.key.as_slice(), seed)
            .map_err(|error| GroupError::Key { member, error })
    }

    /// Opens the key of `epoch` that was sealed to this member.
    ///
    /// # Errors
    /// It cannot be decrypted.
    pub fn unwrap(
        group: GroupId,
        epoch: u64,
        member: Did,
        secret: &SealingSecret,
        wrapped: &[u8],
    ) -> Result<Self, GroupError> {
        let refuse = |error| GroupError::Key { member, error };
        let info = transcript(KEY_CONTEXT, &Bound(group, epoch, member));
        let opened = Zeroizing::new(open_bytes(secret, &info, wrapped).map_err(refuse)?);
        let key = <[u8; 32]>::try_from(opened.as_slice());
        let key = Zeroizing::new(key.map_err(|_| refuse(SealError::DoesNotOpen))?);
        Ok(Self { epoch, key })
    }

    pub(super) fn seal(
        &self,
        group: GroupId,
        author: Did,
        nonce: &[u8; 24],
        plain: &[u8],
    ) -> Result<Vec<u8>, GroupError> {
        let aad = transcript(SEAL_CONTEXT, &Bound(group, self.epoch, author));
        let (msg, aad) = (plain, aad.as_slice());
        let sealed = self
            .cipher()
            .encrypt(&XNonce::from(*nonce), Payload { msg, aad });
        sealed.map_err(|_| GroupError::OverBound {
            what: "bytes in a post",
            found: plain.len(),
            bound: super::POST_BODY_MAX_BYTES,
        })
    }

    pub(super) fn open(
        &self,
        group: GroupId,
        author: Did,
        nonce: &[u8; 24],
        sealed: &[u8],
    ) -> Result<Vec<u8>, GroupError> {
        let aad = transcript(SEAL_CONTEXT, &Bound(group, self.epoch, author));
        let (msg, aad) = (sealed, aad.as_slice());
        let opened = self
            .cipher()
            .decrypt(&XNonce::from(*nonce), Payload { msg, aad });
        opened.map_err(|_| GroupError::DoesNotOpen { epoch: self.epoch })
    }

    /// The subkey that XChaCha20 derives from the first 16 bytes of a nonce. It reveals nothing of this key.
    pub(super) fn subkey(&self, nonce: &[u8; 24]) -> Zeroizing<[u8; 32]> {
        let [head @ .., _, _, _, _, _, _, _, _] = nonce;
        Zeroizing::new(chacha20::hchacha::<chacha20::R20>((&*self.key).into(), head.into()).into())
    }

    fn cipher(&self) -> XChaCha20Poly1305 {
        XChaCha20Poly1305::new((&*self.key).into())
    }
}

/// Like [`GroupKey::open`], with only the [subkey](GroupKey::subkey) of this nonce.
pub(super) fn open_with_subkey(
    subkey: &[u8; 32],
    bound: &Bound,
    nonce: &[u8; 24],
    sealed: &[u8],
) -> Result<Vec<u8>, GroupError> {
    let [.., a, b, c, d, e, f, g, h] = *nonce;
    let aad = transcript(SEAL_CONTEXT, bound);
    let (msg, aad) = (sealed, aad.as_slice());
    let opened = ChaCha20Poly1305::new(subkey.into()).decrypt(
        &[0, 0, 0, 0, a, b, c, d, e, f, g, h].into(),
        Payload { msg, aad },
    );
    opened.map_err(|_| GroupError::DoesNotOpen { epoch: bound.1 })
}

impl fmt::Debug for GroupKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GroupKey(epoch {})", self.epoch)
    }
}

/// The associated data that binds a ciphertext to its group, its epoch and one account.
pub(super) struct Bound(pub(super) GroupId, pub(super) u64, pub(super) Did);

impl Encode for Bound {
    fn encode(&self, writer: &mut Writer) {
        let Self(group, epoch, account) = self;
        writer.array(3).value(group).value(epoch).value(account);
    }
}
