//! Checks the signatures of many values together, which takes a quarter to a half of the time of single checks.
//!
//! Each value runs its usual check, in which the batch assumes that the delegatee's signatures are valid. The result is
//! withheld until they are. The signatures of a delegation are checked at once.
//!
//! Invariant (own verdict): a result is released only if every signature that it assumed is valid, and no other
//! signature can withhold it.
//!
//! Invariant (bounded cost): if the batch fails, each signature gets one single check. A value with an invalid
//! signature therefore costs what a valid one does, which includes its new delegations, plus the failed batch.

use std::cell::{Cell, OnceCell, RefCell};
use std::fmt;
use std::ops::Range;

use ed25519_zebra::VerificationKey;
use zeroize::Zeroizing;

use super::run::{Hash, RunSignature, SignedRoot, SignerCache};
use super::{Claim, Delegation, Domain, Signature, Strict, Verifier};
use crate::seal::Seed;
use crate::wire::bounds::RUN_DEPTH_MAX;

static COEFFICIENTS_DOMAIN: Domain = Domain::new("overlane batch coefficients");

/// The secret that keeps a verifier's batch coefficients unpredictable.
///
/// The coefficients are a hash of it and of the whole batch. One secret therefore serves any number of batches, and a
/// signer who learnt it could still not fit signatures to their coefficients.
#[derive(Clone)]
pub struct BatchSecret(Zeroizing<Hash>);

impl BatchSecret {
    /// Takes 32 secret random bytes.
    pub fn new(bytes: Zeroizing<[u8; 32]>) -> Self {
        Self(bytes)
    }

    fn seed_for(&self, claims: &[Claim]) -> Seed {
        let mut hasher = COEFFICIENTS_DOMAIN.hasher();
        hasher.update(&*self.0);
        for claim in claims {
            hasher.update(claim.key.as_ref());
            hasher.update(&claim.transcript);
            hasher.update(&claim.signature.0);
        }
        Seed(Zeroizing::new(hasher.finalize().into()))
    }
}

impl fmt::Debug for BatchSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BatchSecret")
    }
}

/// Collects the signatures that checks have assumed to be valid.
#[derive(Default)]
pub(crate) struct Batch {
    claims: RefCell<Vec<Claim>>,
    /// The cache of the first claim's delegation.
    first_signer: OnceCell<SignerCache>,
    /// The index of the claim behind each assumption. The statements of a run share one.
    assumptions: RefCell<Vec<usize>>,
    roots: RefCell<Vec<AssumedRoot>>,
    /// The latest inner node at each level. Neighbours in a run share all but two on average.
    nodes: [Cell<Option<InnerNode>>; RUN_DEPTH_MAX],
}

struct AssumedRoot {
    signed: SignedRoot,
    key: [u8; 32],
    claim: usize,
    /// It learns the root once the claim has passed.
    cache: SignerCache,
}

#[derive(Clone, Copy)]
struct InnerNode {
    children: [Hash; 2],
    hash: Hash,
}

/// The result of a check, which only [`Verdicts::confirm`] releases.
pub(crate) struct Assumed<T> {
    result: T,
    assumptions: Range<usize>,
}

/// Whether each assumption of a batch holds.
pub(crate) struct Verdicts(Vec<bool>);

impl Batch {
    /// Runs a check that uses this batch as its verifier.
    pub(crate) fn assume<T>(&self, check: impl FnOnce(&Assuming<'_>) -> T) -> Assumed<T> {
        let first = self.assumptions.borrow().len();
        let result = check(&Assuming(self));
        Assumed {
            result,
            assumptions: first..self.assumptions.borrow().len(),
        }
    }

    /// Checks the collected signatures.
    pub(crate) fn verify(self, secret: &BatchSecret) -> Verdicts {
        let claims = self.claims.into_inner();
        let verdicts = match (&claims[..], self.first_signer.get()) {
            ([], _) => Vec::new(),
            // A batch of one is slower than a single check.
            ([claim], Some(signer)) => vec![signer.is_valid(claim)],
            _ if Claim::are_all_valid(&claims, secret.seed_for(&claims)) => {
                vec![true; claims.len()]
            }
            _ => claims.iter().map(Claim::is_valid).collect(),
        };
        let is_valid = |claim: usize| verdicts.get(claim) == Some(&true);
        for root in self.roots.into_inner() {
            if is_valid(root.claim) {
                root.cache.insert(root.signed);
            }
        }
        let assumptions = self.assumptions.into_inner();
        Verdicts(assumptions.into_iter().map(is_valid).collect())
    }

    /// Adds the claim that the delegatee has signed `transcript`, and returns its index.
    fn push(&self, delegation: &Delegation, transcript: Hash, signature: Signature) -> usize {
        self.first_signer.get_or_init(|| delegation.cache.share());
        let mut claims = self.claims.borrow_mut();
        claims.push(delegation.delegatee().claim(transcript, signature));
        claims.len() - 1
    }

    /// The index of the claim on a run's root, which is added unless an earlier statement has done so.
    fn claim_root(&self, delegation: &Delegation, signed: SignedRoot) -> usize {
        let key = delegation.delegatee();
        let mut roots = self.roots.borrow_mut();
        let is_same = |root: &&AssumedRoot| root.signed == signed && root.key == *key.as_bytes();
        if let Some(root) = roots.iter().rfind(is_same) {
            return root.claim;
        }
        let claim = self.push(delegation, signed.transcript(), signed.signature);
        roots.push(AssumedRoot {
            signed,
            key: *key.as_bytes(),
            claim,
            cache: delegation.cache.share(),
        });
        claim
    }
}

/// The verifier of a check within [`Batch::assume`].
pub(crate) struct Assuming<'a>(&'a Batch);

impl Verifier for Assuming<'_> {
    fn verify(&self, key: &VerificationKey, message: &[u8], signature: &Signature) -> bool {
        Strict.verify(key, message, signature)
    }

    fn verify_single(
        &self,
        delegation: &Delegation,
        statement: &Hash,
        signature: &Signature,
    ) -> bool {
        let Self(batch) = self;
        let claim = batch.push(delegation, *statement, *signature);
        batch.assumptions.borrow_mut().push(claim);
        true
    }

    fn parent(&self, level: usize, children: [Hash; 2]) -> Hash {
        let latest = self.0.nodes.get(level);
        if let Some(node) = latest.and_then(Cell::get)
            && node.children == children
        {
            return node.hash;
        }
        let hash = Strict.parent(level, children);
        if let Some(latest) = latest {
            latest.set(Some(InnerNode { children, hash }));
        }
        hash
    }

    fn verify_run(&self, delegation: &Delegation, statement: &Hash, run: &RunSignature) -> bool {
        let Self(batch) = self;
        let signed = run.signed_root(self, statement);
        if !delegation.cache.contains(&signed) {
            let claim = batch.claim_root(delegation, signed);
            batch.assumptions.borrow_mut().push(claim);
        }
        true
    }
}

impl Verdicts {
    /// The result of a check of this batch, unless it has assumed an invalid signature.
    pub(crate) fn confirm<T>(&self, assumed: Assumed<T>) -> Option<T> {
        let verdicts = self.0.get(assumed.assumptions)?;
        (!verdicts.contains(&false)).then_some(assumed.result)
    }
}

#[cfg(test)]
mod tests {
    use super::super::run::Branch;
    use super::super::run::tests::signer;
    use super::*;

    #[test]
    fn law_coefficients_depend_on_the_secret_and_on_the_whole_batch() {
        let signers = [signer(1), signer(2)];
        let seed = |secret: u8, key: usize, transcript: u8, signature: u8| {
            let key = signers[key].delegation().delegatee();
            let claims = [
                key.claim([0; 32], Signature([0; 64])),
                key.claim([transcript; 32], Signature([signature; 64])),
            ];
            *BatchSecret::new([secret; 32].into()).seed_for(&claims).0
        };
        let others = [
            seed(1, 0, 0, 0),
            seed(0, 1, 0, 0),
            seed(0, 0, 1, 0),
            seed(0, 0, 0, 1),
        ];
        assert!(!others.contains(&seed(0, 0, 0, 0)));
    }

    #[test]
    fn law_a_lone_claim_is_valid_only_for_its_signer_and_statement() {
        let signers = [signer(1), signer(2)];
        let signature = signers[0].sign(&[0; 32]);
        let verdict = |signer: usize, statement: u8| {
            let batch = Batch::default();
            let delegation = signers[signer].delegation();
            let assumed =
                batch.assume(|batch| batch.verify_single(delegation, &[statement; 32], &signature));
            batch.verify(signers[0].batch_secret()).confirm(assumed)
        };
        let verdicts = [verdict(0, 0), verdict(1, 0), verdict(0, 1), verdict(0, 0)];
        assert_eq!(verdicts, [Some(true), None, None, Some(true)]);
    }

    #[test]
    fn law_a_run_is_one_claim_and_is_cached_only_for_its_signer() {
        let [own, other] = [signer(1), signer(2)];
        let statements = [[0; 32], [1; 32], [2; 32]];
        let branches = statements.iter().map(Branch::single).collect();
        let shares = Vec::from_iter(RunSignature::sign(branches, &own));
        // The second batch finds the valid root in the cache.
        for claims in [2, 1] {
            let batch = Batch::default();
            let mut assumed = Vec::new();
            for (statement, share) in statements.iter().zip(&shares) {
                assumed.extend([&own, &other].map(|signer| {
                    batch.assume(|batch| batch.verify_run(signer.delegation(), statement, share))
                }));
            }
            assert_eq!(batch.claims.borrow().len(), claims);
            let verdicts = batch.verify(own.batch_secret());
            let results = assumed.into_iter().map(|result| verdicts.confirm(result));
            assert!(results.eq([Some(true), None].repeat(3)));
        }
    }
}
