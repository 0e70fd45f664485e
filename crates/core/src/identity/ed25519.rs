//! Ed25519 verification.
//!
//! Invariant (one rule): a signature is valid if its key and its `R` are canonical and not of small order, its `s` is
//! below the group order, and `[8][s]B = [8]R + [8][k]A`. That is the cofactored equation of RFC 8032 and ZIP 215, on
//! which a batch and a single check agree. It holds for every signature that `verify_strict` of ed25519-dalek accepts.

use std::sync::LazyLock;

use curve25519_dalek::constants::EIGHT_TORSION;
use curve25519_dalek::edwards::CompressedEdwardsY;
use curve25519_dalek::scalar::HalfWidthScalar;
use curve25519_dalek::traits::IsIdentity;
use curve25519_dalek::{EdwardsPoint, Scalar};
use ed25519_zebra::{VerificationKey, batch};
use sha2::{Digest, Sha512};

use super::run::RunSignature;
use super::{Delegation, Signature};
use crate::seal::Seed;

/// The low byte of the field prime `2^255 − 19`. A point's `y` must be below that prime.
const FIELD_PRIME_LOW_BYTE: u8 = 0xed;

/// The `y` of each point of small order.
static SMALL_ORDER: LazyLock<[[u8; 32]; 8]> =
    LazyLock::new(|| EIGHT_TORSION.map(|point| y_of(point.compress().as_bytes())));

/// An encoded point without the sign of its `x`.
fn y_of(point: &[u8; 32]) -> [u8; 32] {
    let mut y = *point;
    let [.., high] = &mut y;
    *high &= 0x7f;
    y
}

/// Whether an encoded point is canonical and not of small order. ZIP 215 alone demands neither.
///
/// The sign does not matter: it can be non-canonical only where `x` is zero, and both those points have small order.
fn is_strict(point: &[u8; 32]) -> bool {
    let y = y_of(point);
    let [low, middle @ .., high] = y;
    let is_reduced = low < FIELD_PRIME_LOW_BYTE || high != 0x7f || middle != [0xff; 30];
    is_reduced && !SMALL_ORDER.contains(&y)
}

/// Decodes a key, if its encoding is canonical and its point is not of small order.
pub(super) fn strict_key(bytes: &[u8; 32]) -> Option<VerificationKey> {
    is_strict(bytes).then(|| VerificationKey::try_from(*bytes).ok())?
}

/// The signature in the library's form, unless its key or its `R` is refused.
fn strict_signature(key: &[u8; 32], signature: &Signature) -> Option<ed25519_zebra::Signature> {
    let signature = ed25519_zebra::Signature::from_bytes(&signature.0);
    (is_strict(key) && is_strict(signature.r_bytes())).then_some(signature)
}

/// Verifies Ed25519 signatures: [`Strict`] or a [`Batch`](super::Batch) in a node, and a cache in a simulation.
pub(crate) trait Verifier: Sized {
    fn verify(&self, key: &VerificationKey, message: &[u8], signature: &Signature) -> bool;

    /// Whether the delegatee has signed `statement`. A batch postpones this check, so the caller must not cache the answer.
    fn verify_single(
        &self,
        delegation: &Delegation,
        statement: &[u8; 32],
        signature: &Signature,
    ) -> bool {
        delegation
            .delegatee()
            .verifies_by(self, statement, signature)
    }

    /// The inner node of a run that has these children, at a level of a path.
    fn parent(&self, _level: usize, [left, right]: [[u8; 32]; 2]) -> [u8; 32] {
        super::run::node(left, right)
    }

    /// Like [`verify_single`](Self::verify_single), for a statement that is signed as part of this run.
    fn verify_run(
        &self,
        delegation: &Delegation,
        statement: &[u8; 32],
        run: &RunSignature,
    ) -> bool {
        run.verifies(self, delegation, statement)
    }
}

/// Checks each signature at once and by itself.
pub(crate) struct Strict;

impl Verifier for Strict {
    fn verify(&self, key: &VerificationKey, message: &[u8], signature: &Signature) -> bool {
        strict_signature(&(*key).into(), signature)
            .is_some_and(|signature| key.verify(&signature, message).is_ok())
    }
}

/// A key `A` together with `[2^128]A`. The two halves of a challenge then share their doublings, so a check needs half as
/// many. Splitting a key takes as long as two checks save.
pub(super) struct SplitKey {
    bytes: [u8; 32],
    low: EdwardsPoint,
    high: EdwardsPoint,
}

impl SplitKey {
    pub(super) fn new(bytes: [u8; 32]) -> Option<Self> {
        let low = CompressedEdwardsY(bytes).decompress()?;
        let shift = Scalar::from(u128::MAX) + Scalar::ONE;
        let high = EdwardsPoint::vartime_double_scalar_mul_basepoint(&shift, &low, &Scalar::ZERO);
        Some(Self { bytes, low, high })
    }

    /// The verdict of [`Strict`].
    pub(super) fn verifies(&self, message: &[u8], signature: &Signature) -> bool {
        let difference = self.difference(message, signature);
        difference.is_some_and(|point| point.mul_by_cofactor().is_identity())
    }

    /// `R + [k]A − [s]B`, unless the key or a part of the signature is refused.
    fn difference(&self, message: &[u8], signature: &Signature) -> Option<EdwardsPoint> {
        let signature = strict_signature(&self.bytes, signature)?;
        let r = CompressedEdwardsY(*signature.r_bytes()).decompress()?;
        let s = Scalar::from_canonical_bytes(*signature.s_bytes()).into_option()?;
        let hash = Sha512::new_with_prefix(signature.r_bytes())
            .chain_update(self.bytes)
            .chain_update(message);
        let k = Scalar::from_bytes_mod_order_wide(&hash.finalize().into()).to_bytes();
        let k_low = HalfWidthScalar::from_bytes(*k.first_chunk()?);
        let k_high = HalfWidthScalar::from_bytes(*k.last_chunk()?);
        let sum = EdwardsPoint::vartime_triple_scalar_mul_basepoint(
            &k_low, &self.low, &k_high, &self.high, &-s,
        );
        Some(r + sum)
    }
}

/// A signature, with the key and transcript that it is to be checked against.
pub(crate) struct Claim {
    pub(super) key: VerificationKey,
    pub(super) transcript: [u8; 32],
    pub(super) signature: Signature,
}

impl Claim {
    pub(super) fn is_valid(&self) -> bool {
        Strict.verify(&self.key, &self.transcript, &self.signature)
    }

    /// Whether every claim is valid, by one equation whose coefficients come from `seed`. If no signer can predict
    /// those, an invalid claim passes with a probability of 2^-128.
    pub(super) fn are_all_valid(claims: &[Self], seed: Seed) -> bool {
        let mut batch = batch::Verifier::new();
        for claim in claims {
            let Some(signature) = strict_signature(&claim.key.into(), &claim.signature) else {
                return false;
            };
            batch.queue((claim.key.into(), signature, &claim.transcript));
        }
        batch.verify(seed).is_ok()
    }
}

/// Accepts one claim that was verified before, and checks every other signature strictly.
pub(crate) struct StrictBesides<'a>(pub(crate) Option<&'a Claim>);

impl Verifier for StrictBesides<'_> {
    fn verify(&self, key: &VerificationKey, message: &[u8], signature: &Signature) -> bool {
        let verified = |claim: &Claim| {
            claim.signature == *signature && claim.transcript == message && claim.key == *key
        };
        self.0.is_some_and(verified) || Strict.verify(key, message, signature)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scalar(label: &str, number: u8) -> Scalar {
        Scalar::from_bytes_mod_order(blake3::derive_key(label, &[number]))
    }

    /// A signature as the owner of `secret` computes it, for any encodings of `A` and `R`.
    fn sign(secret: Scalar, a: [u8; 32], nonce: Scalar, r: [u8; 32], message: &[u8]) -> [u8; 64] {
        let hash = Sha512::new()
            .chain_update(r)
            .chain_update(a)
            .chain_update(message);
        let challenge = Scalar::from_bytes_mod_order_wide(&hash.finalize().into());
        let s = nonce + challenge * secret;
        [r, s.to_bytes()].concat().try_into().unwrap()
    }

    /// `[scalar]B` plus each small-order point. For zero, also their non-canonical encodings.
    fn encodings(scalar: Scalar) -> Vec<[u8; 32]> {
        let base = EdwardsPoint::mul_base(&scalar);
        let mut all = EIGHT_TORSION
            .map(|it| (base + it).compress().to_bytes())
            .to_vec();
        if scalar == Scalar::ZERO {
            let ends = |first: u8, fill: u8, last: u8| {
                let mut bytes = [fill; 32];
                (bytes[0], bytes[31]) = (first, last);
                bytes
            };
            // x = -0, and y = p or p + 1 with either sign.
            all.extend([ends(1, 0, 0x80), ends(0xec, 0xff, 0xff)]);
            all.extend(
                [0xed, 0xee]
                    .iter()
                    .flat_map(|&y| [ends(y, 0xff, 0x7f), ends(y, 0xff, 0xff)]),
            );
        }
        all
    }

    /// The same signature with the group order added to `s`.
    fn unreduced(mut signature: [u8; 64]) -> [u8; 64] {
        let mut carry = 1;
        for (byte, order) in signature[32..].iter_mut().zip((-Scalar::ONE).to_bytes()) {
            let sum = u16::from(*byte) + u16::from(order) + carry;
            (*byte, carry) = (sum as u8, sum >> 8);
        }
        signature
    }

    /// A valid claim with a key and an `R` of prime order.
    fn honest(number: u8) -> Claim {
        let secret = scalar("honest secret", number);
        let nonce = scalar("honest nonce", number);
        let [a, r] = [secret, nonce].map(|scalar| encodings(scalar)[0]);
        Claim {
            key: strict_key(&a).unwrap(),
            transcript: [number; 32],
            signature: Signature(sign(secret, a, nonce, r, &[number; 32])),
        }
    }

    fn seed(number: usize) -> Seed {
        Seed(blake3::derive_key("test seed", &number.to_be_bytes()).into())
    }

    /// Every signature here satisfies the cofactored equation, so only the checks beside it can refuse one.
    #[test]
    fn law_batches_and_single_checks_follow_one_rule() {
        let mut cases = 0;
        let mut cofactorless = 0;
        let mut only_cofactored = 0;
        for round in 0..4 {
            let or_zero = |bit: u8, label| match round & bit {
                0 => scalar(label, round),
                _ => Scalar::ZERO,
            };
            let secret = or_zero(1, "secret");
            let nonce = or_zero(2, "nonce");
            let transcript = [round; 32];
            for a in encodings(secret) {
                assert_eq!(strict_key(&a).is_some(), secret != Scalar::ZERO, "{a:x?}");
                for r in encodings(nonce) {
                    let reduced = sign(secret, a, nonce, r, &transcript);
                    for bytes in [reduced, unreduced(reduced)] {
                        cases += 1;
                        let expected = round == 0 && bytes == reduced;
                        let claim = Claim {
                            key: VerificationKey::try_from(a).unwrap(),
                            transcript,
                            signature: Signature(bytes),
                        };
                        assert_eq!(claim.is_valid(), expected, "A {a:x?}, R {r:x?}");
                        let split = SplitKey::new(a).unwrap();
                        let by_halves = split.verifies(&transcript, &claim.signature);
                        assert_eq!(by_halves, expected, "A {a:x?}, R {r:x?}");
                        let batch = [honest(round), claim];
                        let together = Claim::are_all_valid(&batch, seed(cases));
                        assert_eq!(together, expected, "A {a:x?}, R {r:x?}");

                        // Stored signatures have passed this check.
                        let is_cofactorless = ed25519_dalek::VerifyingKey::from_bytes(&a)
                            .unwrap()
                            .verify_strict(&transcript, &bytes.into())
                            .is_ok();
                        assert!(expected || !is_cofactorless, "A {a:x?}, R {r:x?}");
                        cofactorless += u32::from(is_cofactorless);
                        only_cofactored += u32::from(expected && !is_cofactorless);
                    }
                }
            }
        }
        assert!(
            cofactorless > 1 && only_cofactored > 32,
            "{cofactorless}, {only_cofactored}"
        );
    }

    #[test]
    fn law_a_split_key_refuses_every_changed_bit() {
        for number in 0..=u8::MAX {
            let claim = honest(number);
            let key = SplitKey::new(claim.key.into()).unwrap();
            assert!(key.verifies(&claim.transcript, &claim.signature));
            let byte = usize::from(number / 8);
            let bit = 1 << (number % 8);
            let mut transcript = claim.transcript;
            transcript[byte] ^= bit;
            assert!(!key.verifies(&transcript, &claim.signature));
            for offset in [0, 32] {
                let mut signature = claim.signature;
                signature.0[offset + byte] ^= bit;
                assert!(!key.verifies(&claim.transcript, &signature));
            }
        }
    }

    /// With equal coefficients, these two errors would cancel.
    #[test]
    fn law_invalid_signatures_do_not_cancel_in_a_batch() {
        let mut claims = [honest(1), honest(2)];
        assert!(Claim::are_all_valid(&claims, seed(0)));
        for (claim, error) in claims.iter_mut().zip([Scalar::ONE, -Scalar::ONE]) {
            let s = claim.signature.0.last_chunk_mut().unwrap();
            *s = (Scalar::from_bytes_mod_order(*s) + error).to_bytes();
        }
        assert!(!Claim::are_all_valid(&claims, seed(0)));
    }
}
