//! Ed25519 verification.
//!
//! Invariant (strict): [`Strict`] accepts exactly what `VerifyingKey::verify_strict` accepts.

use ed25519_dalek::VerifyingKey;

use super::comb::{SMALL_ORDER, Table};
use super::key_table::KeyTable;
use super::run::RunSignature;
use super::{Delegation, Signature};

/// Verifies Ed25519 signatures: [`Strict`] in a node, a cache in front of it in a simulation.
pub(crate) trait Verifier: Sized {
    fn verify(&self, key: &VerifyingKey, message: &[u8], signature: &Signature) -> bool;

    /// The same for a key that may be used often, and so has a place for a table.
    fn verify_often(
        &self,
        (key, _): (&VerifyingKey, &KeyTable),
        message: &[u8],
        signature: &Signature,
    ) -> bool {
        self.verify(key, message, signature)
    }

    /// The inner node of a run that has these children, at a level of a path.
    fn parent(&self, _level: usize, [left, right]: [[u8; 32]; 2]) -> [u8; 32] {
        super::run::node(left, right)
    }

    /// Whether the delegatee has signed `statement` as part of this run.
    fn verify_run(
        &self,
        delegation: &Delegation,
        statement: &[u8; 32],
        run: &RunSignature,
    ) -> bool {
        run.verifies(self, delegation, statement)
    }
}

/// RFC 8032 without cofactor: `R` compared as bytes, `s` below the order, no small-order point.
pub(crate) struct Strict;

impl Verifier for Strict {
    fn verify(&self, key: &VerifyingKey, message: &[u8], signature: &Signature) -> bool {
        Self::check((key, None), message, signature)
    }

    fn verify_often(
        &self,
        (key, table): (&VerifyingKey, &KeyTable),
        message: &[u8],
        signature: &Signature,
    ) -> bool {
        table.verify(key, |table| Self::check((key, table), message, signature))
    }
}

impl Strict {
    /// `verify_strict` decompresses `R` only to learn its order. The plain check accepts only
    /// canonical encodings of `R`, so a comparison with eight constants does the same.
    fn check(
        (key, table): (&VerifyingKey, Option<&Table>),
        message: &[u8],
        signature: &Signature,
    ) -> bool {
        let signature = ed25519_dalek::Signature::from_bytes(&signature.0);
        if let Some(table) = table {
            return table.verifies(key, message, &signature);
        }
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

/// Accepts one claim that was verified before, and checks every other signature strictly.
pub(crate) struct StrictBesides<'a>(pub(crate) Option<&'a Claim>);

impl Verifier for StrictBesides<'_> {
    fn verify(&self, key: &VerifyingKey, message: &[u8], signature: &Signature) -> bool {
        let verified = |claim: &Claim| {
            claim.signature == *signature && claim.transcript == message && claim.key == *key
        };
        self.0.is_some_and(verified) || Strict.verify(key, message, signature)
    }
}

#[cfg(test)]
mod tests {
    use curve25519_dalek::constants::EIGHT_TORSION;
    use curve25519_dalek::{EdwardsPoint, Scalar};
    use sha2::{Digest, Sha512};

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

    #[test]
    fn law_strict_accepts_exactly_what_verify_strict_accepts() {
        let (mut accepted, mut only_lenient) = (0, 0);
        for round in 0..16 {
            let or_zero = |bit: u8, label| match round & bit {
                0 => scalar(label, round),
                _ => Scalar::ZERO,
            };
            let (secret, nonce, message) = (or_zero(1, "secret"), or_zero(2, "nonce"), [round; 32]);
            for a in encodings(secret) {
                let key = VerifyingKey::from_bytes(&a).unwrap();
                let table = Table::new(&key);
                for r in encodings(nonce) {
                    let signature = sign(secret, a, nonce, r, &message);
                    for bytes in [signature, unreduced(signature)] {
                        let parsed = ed25519_dalek::Signature::from_bytes(&bytes);
                        let expected = key.verify_strict(&message, &parsed).is_ok();
                        let found = Strict.verify(&key, &message, &Signature(bytes));
                        assert_eq!(found, expected, "round {round}, A {a:x?}, R {r:x?}");
                        let by_table =
                            Strict::check((&key, Some(&table)), &message, &Signature(bytes));
                        assert_eq!(by_table, expected, "round {round}, A {a:x?}, R {r:x?}");
                        let lenient = ed25519_dalek::Verifier::verify(&key, &message, &parsed);
                        accepted += u32::from(expected);
                        only_lenient += u32::from(lenient.is_ok() && !expected);
                    }
                }
            }
        }
        assert!(
            accepted > 16 && only_lenient > 48,
            "{accepted}, {only_lenient}"
        );
    }
}
