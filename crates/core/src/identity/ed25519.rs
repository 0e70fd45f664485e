//! Ed25519 verification, one signature at a time and in batches.
//!
//! Invariant (strict): [`Strict`] and [`Claim::each_holds`] accept exactly what
//! `VerifyingKey::verify_strict` accepts.
//!
//! [`Claim::all_hold`] may also accept a signature whose `R` has a small-order component, which only
//! the key's owner can make. So it serves only signatures that no third party checks.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use curve25519_dalek::constants::{ED25519_BASEPOINT_POINT, EIGHT_TORSION};
use curve25519_dalek::edwards::CompressedEdwardsY;
use curve25519_dalek::traits::{IsIdentity, VartimeMultiscalarMul};
use curve25519_dalek::{EdwardsPoint, Scalar};
use ed25519_dalek::VerifyingKey;
use sha2::{Digest, Sha512};

use super::Signature;

/// The encodings of all points of small order.
static SMALL_ORDER: LazyLock<[[u8; 32]; 8]> =
    LazyLock::new(|| EIGHT_TORSION.map(|point| point.compress().to_bytes()));

/// Verifies Ed25519 signatures: [`Strict`] in a node, a cache in front of it in a simulation.
pub(crate) trait Verifier {
    fn verify(&self, key: &VerifyingKey, message: &[u8], signature: &Signature) -> bool;
}

/// RFC 8032 without cofactor: `R` compared as bytes, `s` below the order, no small-order point.
pub(crate) struct Strict;

impl Verifier for Strict {
    /// `verify_strict` decompresses `R` only to learn its order. The plain check accepts only
    /// canonical encodings of `R`, so a comparison with eight constants does the same.
    fn verify(&self, key: &VerifyingKey, message: &[u8], signature: &Signature) -> bool {
        let signature = ed25519_dalek::Signature::from_bytes(&signature.0);
        !SMALL_ORDER.contains(signature.r_bytes())
            && !key.is_weak()
            && ed25519_dalek::Verifier::verify(key, message, &signature).is_ok()
    }
}

/// A signature, with the key and transcript that it is to be checked against.
pub(crate) struct Claim {
    pub(super) key: VerifyingKey,
    pub(super) transcript: [u8; 32],
    pub(super) signature: Signature,
}

/// The terms of RFC 8032's equation `[s]B = R + [k]A`, besides the key.
struct Terms {
    r: CompressedEdwardsY,
    s: Scalar,
    k: Scalar,
}

impl Claim {
    /// `None` unless `s` is below the group's order.
    fn terms(&self) -> Option<Terms> {
        let signature = ed25519_dalek::Signature::from_bytes(&self.signature.0);
        let hash = Sha512::new()
            .chain_update(signature.r_bytes())
            .chain_update(self.key.as_bytes())
            .chain_update(self.transcript);
        Some(Terms {
            r: CompressedEdwardsY(*signature.r_bytes()),
            s: Scalar::from_canonical_bytes(*signature.s_bytes()).into_option()?,
            k: Scalar::from_bytes_mod_order_wide(&hash.finalize().into()),
        })
    }

    /// Whether each claim holds strictly. Encoding a point needs a field inversion, and here all
    /// claims share one.
    pub(crate) fn each_holds(claims: &[&Self]) -> Vec<bool> {
        let expect = |claim: &&Self| {
            let terms = claim.terms();
            let terms = terms.filter(|it| !SMALL_ORDER.contains(&it.r.0) && !claim.key.is_weak());
            terms.map_or((None, EdwardsPoint::default()), |Terms { r, s, k }| {
                let minus_a = -claim.key.to_edwards();
                let point = EdwardsPoint::vartime_double_scalar_mul_basepoint(&k, &minus_a, &s);
                (Some(r), point)
            })
        };
        let (signed, expected): (Vec<_>, Vec<_>) = claims.iter().map(expect).unzip();
        let expected = EdwardsPoint::compress_batch_alloc(&expected);
        let holds = |(signed, expected)| signed == Some(expected);
        signed.into_iter().zip(expected).map(holds).collect()
    }

    /// Whether a random linear combination of the claims' equations holds.
    ///
    /// This is the check of `ed25519_dalek::verify_batch`, except that the claims of one key share a
    /// term. That halves the work, because all frames of a link have the same hop key.
    pub(crate) fn all_hold(claims: &[&Self]) -> bool {
        let terms = claims.iter().map(|claim| claim.terms());
        let Some(terms) = terms.collect::<Option<Vec<_>>>() else {
            return false;
        };
        // The weights depend on every input, so no signer can choose errors that cancel.
        let mut weights = blake3::Hasher::new_derive_key("overlane signature batch");
        for Terms { s, k, .. } in &terms {
            weights.update(s.as_bytes()).update(k.as_bytes());
        }
        let mut weights = weights.finalize_xof();
        let (mut scalars, mut points) = (Vec::new(), Vec::new());
        let (mut keys, mut base) = (BTreeMap::new(), Scalar::ZERO);
        for (claim, Terms { r, s, k }) in claims.iter().zip(terms) {
            let mut weight = [0; 16];
            weights.fill(&mut weight);
            let weight = Scalar::from(u128::from_le_bytes(weight));
            let key = keys.entry(claim.key.as_bytes());
            key.or_insert((Scalar::ZERO, &claim.key)).0 += weight * k;
            base -= weight * s;
            scalars.push(weight);
            points.push(r.decompress());
        }
        let keys = keys.into_values().map(|(sum, key)| (sum, key.to_edwards()));
        for (scalar, point) in keys.chain([(base, ED25519_BASEPOINT_POINT)]) {
            scalars.push(scalar);
            points.push(Some(point));
        }
        EdwardsPoint::optional_multiscalar_mul(scalars, points).is_some_and(|sum| sum.is_identity())
    }
}

/// Accepts claims that were verified before, and checks every other signature strictly.
pub(crate) struct StrictBesides<'a>(pub(crate) &'a [Option<&'a Claim>]);

impl Verifier for StrictBesides<'_> {
    fn verify(&self, key: &VerifyingKey, message: &[u8], signature: &Signature) -> bool {
        let verified = |claim: &&Claim| {
            claim.signature == *signature && claim.transcript == message && claim.key == *key
        };
        self.0.iter().flatten().any(verified) || Strict.verify(key, message, signature)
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

    fn claim(key: VerifyingKey, transcript: [u8; 32], signature: [u8; 64]) -> Claim {
        let signature = Signature(signature);
        Claim {
            key,
            transcript,
            signature,
        }
    }

    /// Six valid claims under two keys.
    fn valid() -> Vec<Claim> {
        let signed = |number: u8| {
            let key = ed25519_dalek::SigningKey::from_bytes(&[number % 2; 32]);
            let signature = ed25519_dalek::Signer::sign(&key, &[number; 32]);
            claim(key.verifying_key(), [number; 32], signature.to_bytes())
        };
        (0..6).map(signed).collect()
    }

    /// The verdict of [`Claim::all_hold`], which must be the library's.
    fn batch_verdict(claims: &[Claim]) -> bool {
        let messages: Vec<_> = claims.iter().map(|it| &it.transcript[..]).collect();
        let parse = |it: &Claim| ed25519_dalek::Signature::from_bytes(&it.signature.0);
        let signatures: Vec<_> = claims.iter().map(parse).collect();
        let keys: Vec<_> = claims.iter().map(|it| it.key).collect();
        let expected = ed25519_dalek::verify_batch(&messages, &signatures, &keys).is_ok();
        assert_eq!(Claim::all_hold(&Vec::from_iter(claims)), expected);
        expected
    }

    #[test]
    fn law_a_batch_holds_only_if_every_signature_does() {
        assert!(batch_verdict(&valid()));
        for byte in 0..64 {
            let mut claims = valid();
            claims[byte % 6].signature.0[byte] ^= 1;
            assert!(!batch_verdict(&claims), "byte {byte}");
        }
        let changes: [fn(&mut [Claim]); 4] = [
            |claims| claims[3].transcript[0] ^= 1,
            |claims| claims[3].key = claims[2].key,
            |claims| claims[3].signature.0 = unreduced(claims[3].signature.0),
            // These errors would cancel under equal weights.
            |claims| {
                for (at, error) in [(0, Scalar::ONE), (2, -Scalar::ONE)] {
                    let s = claims[at].terms().unwrap().s + error;
                    claims[at].signature.0[32..].copy_from_slice(s.as_bytes());
                }
            },
        ];
        for (number, change) in changes.iter().enumerate() {
            let mut claims = valid();
            change(&mut claims);
            assert!(!batch_verdict(&claims), "change {number}");
        }
    }

    #[test]
    fn law_strict_accepts_exactly_what_verify_strict_accepts() {
        let (mut accepted, mut only_lenient) = (0, 0);
        for round in 0..16 {
            let or_zero = |bit: u8, label| match round & bit {
                0 => scalar(label, round),
                _ => Scalar::ZERO,
            };
            let (secret, nonce, message) = (or_zero(1, "secret"), or_zero(2, "nonce"), [round; 32]);
            let (mut claims, mut verdicts) = (Vec::new(), Vec::new());
            for a in encodings(secret) {
                let key = VerifyingKey::from_bytes(&a).unwrap();
                for r in encodings(nonce) {
                    let signature = sign(secret, a, nonce, r, &message);
                    for bytes in [signature, unreduced(signature)] {
                        let parsed = ed25519_dalek::Signature::from_bytes(&bytes);
                        let expected = key.verify_strict(&message, &parsed).is_ok();
                        let found = Strict.verify(&key, &message, &Signature(bytes));
                        assert_eq!(found, expected, "round {round}, A {a:x?}, R {r:x?}");
                        let lenient = ed25519_dalek::Verifier::verify(&key, &message, &parsed);
                        accepted += u32::from(expected);
                        only_lenient += u32::from(lenient.is_ok() && !expected);
                        claims.push(claim(key, message, bytes));
                        verdicts.push(expected);
                    }
                }
            }
            let claims: Vec<_> = claims.iter().collect();
            assert_eq!(Claim::each_holds(&claims), verdicts, "round {round}");
        }
        assert!(
            accepted > 16 && only_lenient > 48,
            "{accepted}, {only_lenient}"
        );
    }
}
