//! Verifies many posts by few authors.
//!
//! A post carries its delegation, so checking one from scratch takes three signatures. A [`PostVerifier`] remembers
//! the delegations that it has verified, by their exact bytes, and then checks only the post's own signature.
//!
//! Invariant: it accepts exactly the posts that [`Post::read`] accepts, and refuses the others with the same error.

use std::sync::Arc;

use super::error::GroupError;
use super::key::GroupKey;
use super::post::{KeyVersion, POST_MAX_BYTES, Post, PostSubject};
use super::roster::GroupId;
use crate::identity::{
    Batch, BatchSecret, Delegation, Life, RawStatement, Signer, Strict, Verifier,
};
use crate::ids::{Did, NetworkId};
use crate::ordered::OrderedMap;
use crate::wire::cbor::from_slice;

/// The most delegations that a [`PostVerifier`] remembers. At the limit it forgets them all.
pub const POST_DELEGATIONS_MAX: usize = 4_096;

/// The facts about a valid post. Only verifying or signing a post creates them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct PostFacts {
    /// The BLAKE3 hash of its bytes.
    pub hash: [u8; 32],
    /// The network on which it is valid.
    pub network: NetworkId,
    /// Its group.
    pub group: GroupId,
    /// Its author.
    pub author: Did,
    /// The epoch under whose key it is sealed.
    pub epoch: u64,
    /// The date that its author gave it, in milliseconds of Unix time.
    pub written_ms: u64,
    /// The key and version of a table's entry.
    pub key_version: Option<KeyVersion>,
}

/// Proof that a post is valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ValidPost(PostFacts);

impl ValidPost {
    fn new(bytes: &[u8], subject: &PostSubject, life: Life, delegation: &Delegation) -> Self {
        Self(PostFacts {
            hash: *blake3::hash(bytes).as_bytes(),
            network: delegation.network(),
            group: subject.group(),
            author: delegation.did(),
            epoch: subject.epoch(),
            written_ms: life.issued_ms,
            key_version: subject.key_version(),
        })
    }

    /// Writes a post as [`Post::write`] does, and returns its bytes with a proof that spares its author the
    /// verification. There is no proof if the author's delegation is not valid at `now_ms`.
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
    ) -> Result<(Vec<u8>, Option<Self>), GroupError> {
        Self::write_entry(group, key, author, body, nonce, None, now_ms)
    }

    /// Like [`write`](Self::write). With `key_version`, the post is an entry of a table.
    ///
    /// # Errors
    /// The body is too long.
    pub fn write_entry(
        group: GroupId,
        key: &GroupKey,
        author: &Signer,
        body: &[u8],
        nonce: [u8; 24],
        key_version: Option<KeyVersion>,
        now_ms: u64,
    ) -> Result<(Vec<u8>, Option<Self>), GroupError> {
        let post = Post::write_entry(group, key, author, body, nonce, key_version, now_ms)?;
        let (bytes, life, delegation) = (post.to_bytes(), post.life(), author.delegation());
        let is_valid =
            bytes.len() <= POST_MAX_BYTES && delegation.check_life(life.issued_ms).is_ok();
        let proof = is_valid.then(|| Self::new(&bytes, post.subject(), life, delegation));
        Ok((bytes, proof))
    }

    /// What the verification established.
    pub fn facts(&self) -> &PostFacts {
        &self.0
    }
}

/// Verifies the posts of one network. A clone is cheap, and knows the delegations that were verified before it.
#[derive(Debug, Clone)]
pub struct PostVerifier {
    network: NetworkId,
    delegations: Arc<OrderedMap<Vec<u8>, Arc<Delegation>>>,
}

impl PostVerifier {
    /// A verifier that knows no delegation yet.
    pub fn new(network: NetworkId) -> Self {
        Self {
            network,
            delegations: Arc::default(),
        }
    }

    /// Verifies a post, and remembers its delegation.
    ///
    /// # Errors
    /// Those of [`Post::read`].
    pub fn verify(&mut self, bytes: &[u8], group: GroupId) -> Result<ValidPost, GroupError> {
        if let Some(valid) = self
            .check_known(&Strict, bytes)
            .filter(|valid| valid.0.group == group)
        {
            return Ok(valid);
        }
        let post = Post::read(bytes, self.network, group)?;
        if self.delegations.len() >= POST_DELEGATIONS_MAX {
            self.forget();
        }
        let (encoded, delegation) = (
            from_slice::<RawPost<'_>>(bytes)?.delegation,
            post.delegation(),
        );
        Arc::make_mut(&mut self.delegations).insert(encoded.to_vec(), Arc::new(delegation.clone()));
        Ok(ValidPost::new(
            bytes,
            post.subject(),
            post.life(),
            delegation,
        ))
    }

    /// Verifies posts of any groups as one batch. A post's result is `None` if it is invalid, or if its delegation is
    /// not known yet.
    pub fn verify_known(&self, posts: &[Vec<u8>], secret: &BatchSecret) -> Vec<Option<ValidPost>> {
        let batch = Batch::default();
        let assume = |post: &Vec<u8>| batch.assume(|batch| self.check_known(batch, post));
        let assumed = Vec::from_iter(posts.iter().map(assume));
        let verdicts = batch.verify(secret);
        let results = assumed.into_iter().map(|post| verdicts.confirm(post)?);
        results.collect()
    }

    fn check_known(&self, verifier: &impl Verifier, bytes: &[u8]) -> Option<ValidPost> {
        let post: RawPost<'_> = from_slice(bytes)
            .ok()
            .filter(|_| bytes.len() <= POST_MAX_BYTES)?;
        let delegation = self.delegations.get(post.delegation)?;
        post.was_valid_under(verifier, delegation)
            .then(|| ValidPost::new(bytes, &post.subject, post.life, delegation))
    }

    /// Forgets the delegations.
    pub fn forget(&mut self) {
        self.delegations = Arc::default();
    }

    /// The date that a post claims, without verifying it or decoding its delegation.
    pub fn claimed_ms(bytes: &[u8]) -> Option<u64> {
        Some(from_slice::<RawPost<'_>>(bytes).ok()?.life.issued_ms)
    }
}

type RawPost<'a> = RawStatement<'a, PostSubject>;

#[cfg(test)]
mod tests {
    use zeroize::Zeroizing;

    use super::*;
    use crate::identity::{Account, CLOCK_SKEW_MS, Delegatee, VerifyContext};

    const NETWORK: NetworkId = NetworkId(7);
    const GROUP: GroupId = GroupId([1; 32]);
    const LIFE: Life = Life {
        issued_ms: 1_800_000_000_000,
        ttl_ms: 1_000_000,
    };

    fn signer(network: NetworkId) -> Signer {
        let account = Account::ed25519(Zeroizing::new([1; 32])).unwrap();
        let delegatee = Delegatee::from_seed(Zeroizing::new([2; 32]));
        let delegation = Delegation::issue(&account, &delegatee, network, LIFE).unwrap();
        let now_ms = LIFE.issued_ms;
        Signer::new(
            delegatee,
            delegation
                .verify(&VerifyContext { network, now_ms })
                .unwrap(),
        )
        .unwrap()
    }

    fn write(group: GroupId, network: NetworkId, now_ms: u64) -> (Vec<u8>, Option<ValidPost>) {
        let key = GroupKey::new(3, Zeroizing::new([4; 32]));
        ValidPost::write(group, &key, &signer(network), b"hello", [5; 24], now_ms).unwrap()
    }

    #[test]
    fn law_a_known_delegation_changes_no_verdict() {
        let mut verifier = PostVerifier::new(NETWORK);
        let (valid, proof) = write(GROUP, NETWORK, LIFE.issued_ms);
        let secret = BatchSecret::new([6; 32].into());
        let alone = std::slice::from_ref(&valid);
        assert_eq!(verifier.verify_known(alone, &secret), [None]);
        assert_eq!(verifier.verify(&valid, GROUP).ok(), proof);
        assert_eq!(verifier.verify_known(alone, &secret), [proof]);

        let mut posts = vec![
            write(GroupId([2; 32]), NETWORK, LIFE.issued_ms).0,
            write(GROUP, NetworkId(8), LIFE.issued_ms).0,
            [&valid[..], &[0]].concat(),
        ];
        let (first_ms, last_ms) = (LIFE.issued_ms - CLOCK_SKEW_MS, LIFE.last_ms());
        for (now_ms, is_live) in [
            (first_ms - 1, false),
            (first_ms, true),
            (last_ms, true),
            (last_ms + 1, false),
        ] {
            let (post, proof) = write(GROUP, NETWORK, now_ms);
            assert_eq!(proof.is_some(), is_live);
            posts.push(post);
        }
        let subject = from_slice::<Post>(&valid).unwrap().subject().clone();
        assert!(
            Post::sign(subject, &signer(NETWORK), LIFE).is_err(),
            "a post has no lifetime"
        );
        for index in 0..valid.len() {
            let mut damaged = valid.clone();
            damaged[index] ^= 1 << (index % 8);
            posts.extend([damaged, valid[..index].to_vec()]);
        }
        let mut accepted = 0;
        for post in &posts {
            let expected = Post::read(post, NETWORK, GROUP).map(|post| post.signer());
            assert_eq!(
                verifier.verify(post, GROUP).map(|valid| valid.0.author),
                expected
            );
            accepted += usize::from(expected.is_ok());
        }
        assert_eq!(accepted, 2);

        // A batch also accepts the post of the other group.
        let batched = verifier.verify_known(&posts, &secret);
        assert_eq!(batched.iter().flatten().count(), 3);
        for (post, batched) in posts.iter().zip(batched) {
            assert_eq!(batched, verifier.check_known(&Strict, post));
        }
    }

    #[test]
    fn law_remembered_delegations_are_bounded() {
        let mut verifier = PostVerifier::new(NETWORK);
        let delegation = Arc::new(Delegation::clone(signer(NETWORK).delegation()));
        let others = (0..POST_DELEGATIONS_MAX)
            .map(|number| (number.to_be_bytes().to_vec(), Arc::clone(&delegation)));
        verifier.delegations = Arc::new(others.collect());
        verifier
            .verify(&write(GROUP, NETWORK, LIFE.issued_ms).0, GROUP)
            .unwrap();
        assert_eq!(verifier.delegations.len(), 1);
    }
}
