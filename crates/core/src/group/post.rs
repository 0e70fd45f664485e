//! Posts: sealed under the epoch's key, signed by their author.

use super::error::GroupError;
use super::key::{Bound, GroupKey, open_with_subkey};
use super::roster::GroupId;
use crate::identity::{Life, Signer, Statement, Subject, Verified, VerifyContext, sealed};
use crate::ids::{Did, NetworkId};
use crate::wire::bounds::DATA_MAX_BYTES;
use crate::wire::cbor::{CborError, CborReason, Reader, from_slice, record, to_vec};
use zeroize::Zeroizing;

/// The largest encoded post. It fits in a log envelope, with room for the enclosing frame. A larger one is refused with
/// `group/malformed`.
pub const POST_MAX_BYTES: usize = DATA_MAX_BYTES - 1024;

/// The largest plaintext of a post. A larger one fails with `group/over_bound`.
pub const POST_BODY_MAX_BYTES: usize = POST_MAX_BYTES - 1024;

record! {
    /// `[key hash, version]`: what a host sees of a table's entry.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct KeyVersion {
        /// The entry's key, hashed under a secret of the members.
        pub key_hash: [u8; 16],
        /// An entry replaces those of its key that have a lower version.
        pub version: u64,
    }
}

record! {
    /// `[group, epoch, nonce, ciphertext]`. A table's entry appends its [`KeyVersion`].
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct PostSubject else "post" {
        group: GroupId,
        epoch: u64,
        nonce: [u8; 24],
        ciphertext: Vec<u8>,
    } later {
        key_version: Option<KeyVersion>,
    }
}

/// A post: its signer is its author, `issued_ms` is when it was written.
pub type Post = Statement<PostSubject>;

impl PostSubject {
    /// The group.
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// The epoch under whose key it is sealed.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The key and version of a table's entry.
    pub fn key_version(&self) -> Option<KeyVersion> {
        self.key_version
    }

    /// Changes the version of a table's entry, which must then be signed again.
    pub fn set_version(&mut self, version: u64) {
        if let Some(entry) = &mut self.key_version {
            entry.version = version;
        }
    }
}

impl Post {
    /// Encrypts and signs a post to the group. `nonce` must never repeat under `key`.
    ///
    /// # Errors
    /// The body is too long.
    pub fn write(
        group: GroupId,
        key: &GroupKey,
        author: &Signer,
        body: &[u8],
        nonce: [u8; 24],
        now_ms: u64,
    ) -> Result<Self, GroupError> {
        Self::write_entry(group, key, author, body, nonce, None, now_ms)
    }

    pub(super) fn write_entry(
        group: GroupId,
        key: &GroupKey,
        author: &Signer,
        body: &[u8],
        nonce: [u8; 24],
        key_version: Option<KeyVersion>,
        now_ms: u64,
    ) -> Result<Self, GroupError> {
        let (found, bound) = (body.len(), POST_BODY_MAX_BYTES);
        if found > bound {
            let what = "bytes in a post";
            return Err(GroupError::OverBound { what, found, bound });
        }
        let subject = PostSubject {
            group,
            epoch: key.epoch(),
            nonce,
            ciphertext: key.seal(group, author.did(), &nonce, body)?,
            key_version,
        };
        let life = Life {
            issued_ms: now_ms,
            ttl_ms: 0,
        };
        Ok(Self::sign(subject, author, life)?)
    }

    /// The canonical encoding, whose hash is the post's ID in a log.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_vec(self)
    }

    /// Decodes a post and verifies it as of the time that it was signed. Posts do not expire.
    ///
    /// # Errors
    /// The post is malformed, belongs to another network or group, or is not signed by its stated
    /// author.
    pub fn read(
        bytes: &[u8],
        network: NetworkId,
        group: GroupId,
    ) -> Result<Verified<Self>, GroupError> {
        if bytes.len() > POST_MAX_BYTES {
            let (bound, found) = (POST_MAX_BYTES, bytes.len());
            let reason = CborReason::OverBound { bound, found };
            return Err(CborError { at: 0, reason }.into());
        }
        let post: Self = from_slice(bytes)?;
        let (wanted, found) = (group, post.subject().group);
        if wanted != found {
            return Err(GroupError::OtherGroup { wanted, found });
        }
        let now_ms = post.life().issued_ms;
        Ok(Verified::verify(post, &VerifyContext { network, now_ms })?)
    }
}

impl Verified<Post> {
    /// Decrypts the post with its epoch's key.
    ///
    /// # Errors
    /// The key is for another epoch, or decryption fails.
    pub fn open(&self, key: &GroupKey) -> Result<Vec<u8>, GroupError> {
        let subject = self.subject();
        let epoch = subject.epoch;
        if key.epoch() != epoch {
            return Err(GroupError::NoKey { epoch });
        }
        key.open(
            subject.group,
            self.signer(),
            &subject.nonce,
            &subject.ciphertext,
        )
    }
}

/// A post that was verified before it was stored. Reading one checks no signature, so it is not for
/// bytes from another node: use [`Post::read`] for those.
#[derive(Debug, Clone, Copy)]
pub struct StoredPost<'a> {
    group: GroupId,
    epoch: u64,
    nonce: [u8; 24],
    ciphertext: &'a [u8],
    key_version: Option<KeyVersion>,
    written_ms: u64,
}

impl<'a> StoredPost<'a> {
    /// Decodes a post up to its delegation, which is the costly part.
    ///
    /// # Errors
    /// That part of the post is malformed.
    pub fn read(bytes: &'a [u8]) -> Result<Self, CborError> {
        let mut reader = Reader::new(bytes);
        reader.expect_array(5)?;
        let at = reader.at();
        let fields = reader.array()?;
        if !(4..=5).contains(&fields) {
            return Err(Reader::invalid(at, "post"));
        }
        Ok(Self {
            group: reader.value()?,
            epoch: reader.value()?,
            nonce: reader.value()?,
            ciphertext: reader.bytes()?,
            key_version: (fields == 5).then(|| reader.value()).transpose()?,
            written_ms: Life::decode_fields(&mut reader)?.issued_ms,
        })
    }

    /// The epoch under whose key it is sealed.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The key and version of a table's entry.
    pub fn key_version(&self) -> Option<KeyVersion> {
        self.key_version
    }

    /// The nonce that its author chose.
    pub fn nonce(&self) -> &[u8; 24] {
        &self.nonce
    }

    /// When it was written, by its author's clock, in Unix milliseconds.
    pub fn written_ms(&self) -> u64 {
        self.written_ms
    }

    /// Decrypts the post with its epoch's key.
    ///
    /// # Errors
    /// The key is for another epoch, or `author` did not seal it.
    pub fn open(&self, author: Did, key: &GroupKey) -> Result<Vec<u8>, GroupError> {
        let epoch = self.epoch;
        if key.epoch() != epoch {
            return Err(GroupError::NoKey { epoch });
        }
        key.open(self.group, author, &self.nonce, self.ciphertext)
    }

    /// Derives the key of this post alone from its epoch's key.
    ///
    /// Anyone can copy a nonce into a post of their own. Give the result away only if it
    /// [opens](Self::open_alone) this post.
    pub fn own_key(&self, key: &GroupKey) -> Zeroizing<[u8; 32]> {
        key.subkey(&self.nonce)
    }

    /// Decrypts the post with its [own key](Self::own_key).
    ///
    /// # Errors
    /// The key is not this post's, or `author` did not seal it.
    pub fn open_alone(&self, author: Did, key: &[u8; 32]) -> Result<Vec<u8>, GroupError> {
        let bound = Bound(self.group, self.epoch, author);
        open_with_subkey(key, &bound, &self.nonce, self.ciphertext)
    }
}

impl sealed::Sealed for PostSubject {}

impl Subject for PostSubject {
    const NAME: &'static str = "post";
    const CONTEXT: &'static str = "overlane group post";
    const TTL_MAX_MS: u64 = 0;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_a_posts_own_key_opens_no_other_post() {
        let (group, author) = (GroupId([1; 32]), Did([2; 20]));
        let key = GroupKey::new(3, Zeroizing::new([4; 32]));
        let nonces = [*b"the nonce of a first one", *b"that of some other post."];
        let sealed = nonces.map(|nonce| key.seal(group, author, &nonce, b"text").unwrap());
        let [post, other] = [0, 1].map(|index| StoredPost {
            group,
            epoch: 3,
            nonce: nonces[index],
            ciphertext: &sealed[index],
            key_version: None,
            written_ms: 0,
        });
        let own_key = post.own_key(&key);
        assert_eq!(post.open_alone(author, &own_key).unwrap(), b"text");
        assert!(post.open_alone(Did([5; 20]), &own_key).is_err());
        assert!(other.open_alone(author, &own_key).is_err());
    }
}
