//! Signed runs: one signature over the Merkle root of many statements.
//!
//! A statement is the transcript that a single signature would cover. Each proof carries the path from its
//! statement to the root, so it verifies without the rest of its run.
//!
//! Invariant (run soundness): a run's signature verifies only for the statements that its signer put in the tree.
//! Leaves, inner nodes, roots and single signatures are hashed in different domains, so none can stand for another.
//!
//! Invariant (transparent cache): [`SignerCache`] changes no verdict. It belongs to one delegation, and so to one
//! key, and holds each root with its signature. The path is hashed before every lookup.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, OnceLock, PoisonError};

use super::ed25519::SplitKey;
use super::{Claim, Delegation, Signature, Signer, Verifier, transcript};
use crate::wire::bounds::RUN_DEPTH_MAX;
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

const LEAF_DOMAIN: &str = "overlane run leaf";
const NODE_DOMAIN: &str = "overlane run node";
const ROOT_DOMAIN: &str = "overlane run root";

/// The first item of an encoded [`RunSignature`].
const VERSION: u64 = 1;

/// How a decoding error names a malformed path.
pub(crate) const MALFORMED_PATH: &str = "path of a signed run";

/// The roots that one delegation remembers. The oldest is evicted, and a miss costs one signature check.
const VERIFIED_ROOTS_MAX: usize = 16;

const _: () = assert!(
    RUN_DEPTH_MAX < u8::BITS as usize,
    "one byte holds the side of each sibling"
);

// With a key derived once, each step of a path is a single compression.
static LEAF_KEY: LazyLock<Hash> = LazyLock::new(|| blake3::derive_key(LEAF_DOMAIN, &[]));
static NODE_KEY: LazyLock<Hash> = LazyLock::new(|| blake3::derive_key(NODE_DOMAIN, &[]));

pub(crate) type Hash = [u8; 32];

fn leaf(statement: &Hash) -> Hash {
    blake3::keyed_hash(&LEAF_KEY, statement).into()
}

pub(super) fn node(left: Hash, right: Hash) -> Hash {
    blake3::keyed_hash(&NODE_KEY, [left, right].as_flattened()).into()
}

/// The siblings from a leaf up to the root.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Path {
    depth: usize,
    /// Bit `n` is set if sibling `n` is the left child.
    sides: u8,
    siblings: [Hash; RUN_DEPTH_MAX],
}

impl Path {
    fn push(&mut self, sibling: Hash, is_left: bool) {
        if let Some(slot) = self.siblings.get_mut(self.depth) {
            *slot = sibling;
            self.sides |= u8::from(is_left) << self.depth;
            self.depth += 1;
        }
    }

    fn siblings(&self) -> &[Hash] {
        self.siblings.get(..self.depth).unwrap_or_default()
    }

    fn root(&self, verifier: &impl Verifier, statement: &Hash) -> Hash {
        let steps = self.siblings().iter().enumerate();
        steps.fold(leaf(statement), |hash, (level, &sibling)| {
            match self.sides >> level & 1 {
                0 => verifier.parent(level, [hash, sibling]),
                _ => verifier.parent(level, [sibling, hash]),
            }
        })
    }
}

/// Two statements as siblings, so that the path of the first proves both.
pub(crate) struct Pair {
    pub(crate) second_leaf: Hash,
    /// The parent of their leaves.
    pub(crate) hash: Hash,
}

impl Pair {
    pub(crate) fn of(first: &Hash, second: &Hash) -> Self {
        let second_leaf = leaf(second);
        Self {
            second_leaf,
            hash: node(leaf(first), second_leaf),
        }
    }
}

/// A statement that is being added to a run.
pub(crate) struct Branch {
    /// The hash of its leaf, or of the parent that it shares with a second statement.
    hash: Hash,
    path: Path,
}

impl Branch {
    pub(crate) fn single(statement: &Hash) -> Self {
        Self {
            hash: leaf(statement),
            path: Path::default(),
        }
    }

    pub(crate) fn pair(pair: &Pair) -> Self {
        let mut path = Path::default();
        path.push(pair.second_leaf, false);
        Self {
            hash: pair.hash,
            path,
        }
    }
}

/// Builds a balanced tree, extends each branch's path to its root, and returns that root.
fn join(branches: &mut [Branch]) -> Hash {
    if let [] | [_] = branches {
        return branches
            .first()
            .map_or_else(Hash::default, |only| only.hash);
    }
    let (left, right) = branches.split_at_mut(branches.len() / 2);
    let left_hash = join(left);
    let right_hash = join(right);
    left.iter_mut()
        .for_each(|branch| branch.path.push(right_hash, false));
    right
        .iter_mut()
        .for_each(|branch| branch.path.push(left_hash, true));
    node(left_hash, right_hash)
}

/// The root of the tree that [`join`] builds over branches with these hashes.
fn root(branches: &[Hash]) -> Hash {
    if let [] | [_] = branches {
        return branches.first().copied().unwrap_or_default();
    }
    let (left, right) = branches.split_at(branches.len() / 2);
    node(root(left), root(right))
}

/// Extends `path` from the branch at `index` to that root.
fn climb(branches: &[Hash], index: usize, path: &mut Path) {
    if let [] | [_] = branches {
        return;
    }
    let (left, right) = branches.split_at(branches.len() / 2);
    if index < left.len() {
        climb(left, index, path);
        path.push(root(right), false);
    } else {
        climb(right, index - left.len(), path);
        path.push(root(left), true);
    }
}

/// What the delegatee signs for a run whose branches have these hashes.
pub(crate) fn signed_hash(branches: &[Hash]) -> Hash {
    transcript(ROOT_DOMAIN, &root(branches))
}

/// One statement's share of a run: `[version, sides, siblings, signature]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RunSignature {
    path: Path,
    pub(crate) signature: Signature,
}

impl RunSignature {
    /// Signs up to [`RUN_PAYLOADS_MAX`](crate::wire::bounds::RUN_PAYLOADS_MAX) branches, and returns their shares.
    pub(crate) fn sign(
        mut branches: Vec<Branch>,
        signer: &Signer,
    ) -> impl Iterator<Item = Self> + use<> {
        let signature = signer.sign(&transcript(ROOT_DOMAIN, &join(&mut branches)));
        branches
            .into_iter()
            .map(move |Branch { path, .. }| Self { path, signature })
    }

    /// The share of the first statement of the [`Pair`] at `index`, given the hashes of all pairs.
    pub(crate) fn derive(
        pairs: &[Hash],
        index: usize,
        second_leaf: Hash,
        signature: Signature,
    ) -> Self {
        let mut path = Path::default();
        path.push(second_leaf, false);
        climb(pairs, index, &mut path);
        Self { path, signature }
    }

    /// Whether the path's first sibling is the leaf of `statement`. That proves nothing until the path verifies.
    pub(crate) fn has_sibling(&self, statement: &Hash) -> bool {
        self.path.siblings().first() == Some(&leaf(statement))
    }

    /// Whether the path leads from `statement` to a root that the delegatee has signed.
    pub(super) fn verifies(
        &self,
        verifier: &impl Verifier,
        delegation: &Delegation,
        statement: &Hash,
    ) -> bool {
        let signed = self.signed_root(verifier, statement);
        if delegation.cache.contains(&signed) {
            return true;
        }
        let key = delegation.delegatee();
        let is_valid = key.verifies_by(verifier, &signed.transcript(), &signed.signature);
        if is_valid {
            delegation.cache.insert(signed);
        }
        is_valid
    }

    /// The root to which the path leads from `statement`.
    pub(super) fn signed_root(&self, verifier: &impl Verifier, statement: &Hash) -> SignedRoot {
        SignedRoot {
            root: self.path.root(verifier, statement),
            signature: self.signature,
        }
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        reader.expect_array(4).ok()?;
        reader.uint().ok().filter(|version| *version == VERSION)?;
        let sides = reader.u8().ok()?;
        let (siblings, rest) = reader.bytes().ok()?.as_chunks();
        let mut path = Path {
            depth: siblings.len(),
            sides,
            ..Path::default()
        };
        path.siblings
            .get_mut(..siblings.len())?
            .copy_from_slice(siblings);
        let signature = reader.value().ok()?;
        // A side without a sibling would give one proof several encodings.
        (rest.is_empty() && path.depth > 0 && sides >> path.depth == 0)
            .then_some(Self { path, signature })
    }
}

impl Encode for RunSignature {
    fn encode(&self, writer: &mut Writer) {
        writer.array(4).uint(VERSION).value(&self.path.sides);
        writer
            .bytes(self.path.siblings().as_flattened())
            .value(&self.signature);
    }
}

impl<'a> Decode<'a> for RunSignature {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        Self::read(reader).ok_or(Reader::invalid(at, MALFORMED_PATH))
    }
}

#[derive(PartialEq, Eq)]
pub(super) struct SignedRoot {
    root: Hash,
    pub(super) signature: Signature,
}

impl SignedRoot {
    /// What the signature must cover.
    pub(super) fn transcript(&self) -> Hash {
        transcript(ROOT_DOMAIN, &self.root)
    }
}

/// What shortens the checks of one delegation's statements. It is a cache, so a clone is empty and all compare equal.
#[derive(Default)]
pub(super) struct SignerCache(Arc<Cached>);

#[derive(Default)]
struct Cached {
    /// The latest valid roots, newest first.
    roots: Mutex<VecDeque<SignedRoot>>,
    split_key: OnceLock<Option<Box<SplitKey>>>,
}

impl SignerCache {
    pub(super) fn contains(&self, signed: &SignedRoot) -> bool {
        self.roots().contains(signed)
    }

    /// Remembers a root whose signature is valid.
    pub(super) fn insert(&self, signed: SignedRoot) {
        let mut roots = self.roots();
        roots.truncate(VERIFIED_ROOTS_MAX - 1);
        roots.push_front(signed);
    }

    /// Another handle on the same cache.
    pub(super) fn share(&self) -> Self {
        Self(Arc::clone(&self.0))
    }

    /// The result of [`Claim::is_valid`] for a claim of this delegation's key, in three quarters of the time.
    pub(super) fn is_valid(&self, claim: &Claim) -> bool {
        let split = || SplitKey::new(claim.key.into()).map(Box::new);
        let key = self.0.split_key.get_or_init(split).as_ref();
        key.is_some_and(|key| key.verifies(&claim.transcript, &claim.signature))
    }

    fn roots(&self) -> MutexGuard<'_, VecDeque<SignedRoot>> {
        self.0.roots.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Clone for SignerCache {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl PartialEq for SignerCache {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for SignerCache {}

impl fmt::Debug for SignerCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SignerCache")
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use zeroize::Zeroizing;

    use super::super::{Account, Delegatee, Life, Strict, VerifyContext};
    use super::*;
    use crate::NetworkId;

    pub(crate) const CONTEXT: VerifyContext = VerifyContext {
        network: NetworkId(7),
        now_ms: 1_800_000_000_000,
    };

    pub(crate) fn signer(number: u8) -> Signer {
        let account = Account::ed25519(Zeroizing::new([number; 32])).unwrap();
        let delegatee = Delegatee::from_seed(Zeroizing::new([!number; 32]));
        let life = Life {
            issued_ms: CONTEXT.now_ms,
            ttl_ms: 86_400_000,
        };
        let delegation = Delegation::issue(&account, &delegatee, CONTEXT.network, life).unwrap();
        Signer::new(delegatee, delegation.verify(&CONTEXT).unwrap()).unwrap()
    }

    fn first_of_four(signer: &Signer, first: u8) -> RunSignature {
        let branches = (first..first + 4).map(|number| Branch::single(&[number; 32]));
        RunSignature::sign(branches.collect(), signer)
            .next()
            .unwrap()
    }

    #[test]
    fn golden_run_of_the_specification() {
        let page = include_str!("../../../../spec/protocol-transactions.md");
        let page = String::from_iter(page.split_whitespace());
        let (signer, statements) = (signer(1), [[0; 32], [1; 32], [2; 32]]);
        let branches = statements.iter().map(Branch::single).collect();
        let share = RunSignature::sign(branches, &signer).nth(1).unwrap();
        assert!(share.verifies(&Strict, signer.delegation(), &statements[1]));
        let (leaves, root) = (
            statements.each_ref().map(leaf),
            share.path.root(&Strict, &statements[1]),
        );
        for (label, bytes) in [
            ("leaf0", &leaves[0][..]),
            ("leaf1", &leaves[1]),
            ("leaf2", &leaves[2]),
            ("innernode", &node(leaves[1], leaves[2])),
            ("root", &root),
            ("signedhash", &transcript(ROOT_DOMAIN, &root)),
            ("shareof1", &crate::wire::cbor::to_vec(&share)),
        ] {
            let digits = String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")));
            assert!(
                page.contains(&format!("{label}{digits}")),
                "{label} {digits}"
            );
        }
    }

    #[test]
    fn law_leaves_nodes_roots_and_single_signatures_have_separate_domains() {
        let signer = signer(1);
        let delegation = signer.delegation();
        let run = first_of_four(&signer, 0);
        assert!(run.verifies(&Strict, delegation, &[0; 32]));

        let mut shortened = RunSignature {
            path: Path::default(),
            ..run
        };
        shortened.path.push(run.path.siblings[1], false);
        assert!(!shortened.verifies(&Strict, delegation, &node(leaf(&[0; 32]), leaf(&[1; 32]))));

        let root = run.path.root(&Strict, &[0; 32]);
        assert!(!Strict.verify_single(delegation, &root, &run.signature));
        let single = RunSignature {
            signature: signer.sign(&root),
            ..run
        };
        assert!(!single.verifies(&Strict, delegation, &[0; 32]));
    }

    #[test]
    fn the_cache_is_bounded_and_holds_only_valid_roots_of_its_own_key() {
        let (own, other) = (signer(1), signer(2));
        for first in 0..2 * VERIFIED_ROOTS_MAX as u8 {
            let run = first_of_four(&own, first);
            assert!(run.verifies(&Strict, own.delegation(), &[first; 32]));
            assert!(!run.verifies(&Strict, other.delegation(), &[first; 32]));
        }
        assert_eq!(own.delegation().cache.roots().len(), VERIFIED_ROOTS_MAX);
        assert!(other.delegation().cache.roots().is_empty());
    }
}
