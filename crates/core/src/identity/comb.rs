//! Ed25519 verification with precomputed multiples of the key, by the comb method of Lim and Lee with signed digits.
//!
//! A table changes only how `[s]B - [k]A` is computed, and never the result. Scalars are treated as integers, so that
//! also holds for a key of mixed order. All inputs are public, so nothing here needs to take constant time.

use std::array::from_fn;
use std::borrow::Cow;
use std::iter::successors;
use std::sync::LazyLock;

use curve25519_dalek::constants::{ED25519_BASEPOINT_POINT, EIGHT_TORSION};
use curve25519_dalek::{EdwardsPoint, Scalar};
use ed25519_dalek::{Signature, VerifyingKey};
use sha2::{Digest, Sha512};

/// The bits of a reduced scalar.
const SCALAR_BITS: usize = 253;

/// Each column but the last costs a doubling, which the key and the base point share.
const COLUMNS: usize = 11;

/// A key's comb is small, because there are thousands. It takes 44 additions.
type KeyComb<'a> = Comb<'a, 4, 6>;

/// The base point's comb has 640 KiB and takes 22 additions.
static BASE: LazyLock<Comb<'static, 2, 12>> = LazyLock::new(|| Comb::of(ED25519_BASEPOINT_POINT));

/// The encodings of all points of small order.
pub(super) static SMALL_ORDER: LazyLock<[[u8; 32]; 8]> =
    LazyLock::new(|| EIGHT_TORSION.map(|point| point.compress().to_bytes()));

/// Multiples of a point.
///
/// An odd scalar is written with the binary digits +1 and -1, in `BLOCKS * TEETH` rows of `COLUMNS` digits. The `TEETH`
/// digits in one column of a block select a precomputed sum. Inverting them negates that sum, so only half are stored.
struct Comb<'a, const BLOCKS: usize, const TEETH: usize> {
    point: EdwardsPoint,
    /// For each block, the sums whose top digit is -1. Bit `n` of the index is set if digit `n` is +1.
    sums: Cow<'a, [EdwardsPoint]>,
}

struct Term {
    point: EdwardsPoint,
    is_negative: bool,
}

impl<const BLOCKS: usize, const TEETH: usize> Comb<'_, BLOCKS, TEETH> {
    const ROWS: usize = BLOCKS * TEETH;
    const BLOCK_SUMS: usize = 1 << (TEETH - 1);
    const SUMS: usize = BLOCKS * Self::BLOCK_SUMS;

    fn of(point: EdwardsPoint) -> Self {
        const { assert!(Self::ROWS * COLUMNS >= SCALAR_BITS && TEETH < 16 && COLUMNS <= 16) };
        let next_row = |unit: &EdwardsPoint| Some((0..COLUMNS).fold(*unit, |unit, _| unit + unit));
        let units = Vec::from_iter(successors(Some(point), next_row).take(Self::ROWS));
        let mut sums = Vec::with_capacity(Self::SUMS);
        for teeth in units.chunks(TEETH) {
            let start = sums.len();
            sums.push(-teeth.iter().sum::<EdwardsPoint>());
            for tooth in teeth.iter().take(TEETH - 1) {
                // Turning a digit from -1 into +1 adds its unit twice.
                let step = tooth + tooth;
                let known = sums.len();
                sums.extend_from_within(start..);
                sums.iter_mut().skip(known).for_each(|sum| *sum += step);
            }
        }
        let sums = Cow::Owned(sums);
        Self { point, sums }
    }

    /// One row of the digits of `scalar | 1`, with a set bit for +1. Bits above the row are arbitrary.
    fn row(scalar: &Scalar, row: usize) -> u16 {
        // Digit `n` is +1 if bit `n + 1` is set, and the top digit always is.
        let first = row * COLUMNS + 1;
        let byte = |offset| {
            scalar
                .as_bytes()
                .get(first / 8 + offset)
                .copied()
                .unwrap_or(0)
        };
        let digits = u32::from_le_bytes(from_fn(byte)) >> (first % 8);
        digits as u16 | u16::from(row + 1 == Self::ROWS) << (COLUMNS - 1)
    }

    /// The terms of the point times `scalar | 1`, from the lowest column. Copying them lets their cache misses overlap.
    fn terms(&self, scalar: &Scalar) -> Vec<Term> {
        let rows: [[u16; TEETH]; BLOCKS] =
            from_fn(|block| from_fn(|tooth| Self::row(scalar, block * TEETH + tooth)));
        let mut terms = Vec::with_capacity(BLOCKS * COLUMNS);
        for column in 0..COLUMNS {
            for (teeth, sums) in rows.iter().zip(self.sums.chunks(Self::BLOCK_SUMS)) {
                let append =
                    |digits: usize, row: &u16| (digits << 1) | usize::from((row >> column) & 1);
                let digits = teeth.iter().rfold(0, append);
                let inverted = 2 * Self::BLOCK_SUMS - 1 - digits;
                terms.extend(sums.get(digits.min(inverted)).map(|&point| Term {
                    point,
                    is_negative: inverted < digits,
                }));
            }
        }
        terms
    }

    fn column<'a>(&self, terms: &'a [Term], column: usize) -> impl Iterator<Item = &'a Term> {
        terms.iter().skip(column * BLOCKS).take(BLOCKS)
    }

    /// `[s]B` plus the point times `k`.
    fn with_base(&self, s: &Scalar, k: &Scalar) -> EdwardsPoint {
        let base_terms = BASE.terms(s);
        let own_terms = self.terms(k);
        let mut sum = EdwardsPoint::default();
        for column in (0..COLUMNS).rev() {
            for term in self
                .column(&own_terms, column)
                .chain(BASE.column(&base_terms, column))
            {
                if term.is_negative {
                    sum -= &term.point;
                } else {
                    sum += &term.point;
                }
            }
            if column > 0 {
                sum += sum;
            }
        }
        // An even scalar was taken as the next odd one.
        for (scalar, point) in [(s, &BASE.point), (k, &self.point)] {
            let [lowest, ..] = scalar.as_bytes();
            if lowest & 1 == 0 {
                sum -= point;
            }
        }
        sum
    }
}

/// The multiples of a negated key. Building them takes as long as about two verifications. It owns no allocation, so
/// that many can share one.
pub(super) struct Table {
    point: EdwardsPoint,
    sums: [EdwardsPoint; KeyComb::SUMS],
    is_weak: bool,
}

impl Table {
    pub(super) fn new(key: &VerifyingKey) -> Self {
        let comb = KeyComb::of(-key.to_edwards());
        let mut table = Self {
            point: comb.point,
            sums: [comb.point; KeyComb::SUMS],
            is_weak: key.is_weak(),
        };
        // A comb has exactly that many sums, whatever the key.
        table.sums.copy_from_slice(&comb.sums);
        table
    }

    /// Whether `s` is reduced, `R` is the encoding of `[s]B - [k]A`, and neither `R` nor the key has small order.
    pub(super) fn verifies(
        &self,
        key: &VerifyingKey,
        message: &[u8],
        signature: &Signature,
    ) -> bool {
        if self.is_weak || SMALL_ORDER.contains(signature.r_bytes()) {
            return false;
        }
        let Some(s) = Scalar::from_canonical_bytes(*signature.s_bytes()).into_option() else {
            return false;
        };
        let hash = Sha512::new_with_prefix(signature.r_bytes())
            .chain_update(key)
            .chain_update(message);
        let k = Scalar::from_bytes_mod_order_wide(&hash.finalize().into());
        let comb = KeyComb {
            point: self.point,
            sums: Cow::Borrowed(&self.sums),
        };
        comb.with_base(&s, &k).compress().as_bytes() == signature.r_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_a_table_multiplies_as_the_library_does() {
        let point = EdwardsPoint::mul_base(&Scalar::from(7_u8)) + EIGHT_TORSION[1];
        let comb = KeyComb::of(point);
        let bytes = (0..=u8::MAX).flat_map(|byte| {
            let mut repeated = [byte; 32];
            repeated[31] &= 0x0f;
            let mut one_bit = [0; 32];
            one_bit[usize::from(byte / 8)] = 1 << (byte % 8);
            [repeated, one_bit, blake3::derive_key("scalar", &[byte])]
        });
        let mut s = -Scalar::ONE;
        for k in bytes
            .map(Scalar::from_bytes_mod_order)
            .chain([-Scalar::ONE])
        {
            assert_eq!(
                comb.with_base(&s, &k),
                EdwardsPoint::mul_base(&s) + point * k
            );
            s = k;
        }
    }
}
