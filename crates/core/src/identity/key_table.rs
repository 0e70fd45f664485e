//! Precomputed multiples of the keys that sign most, which halve the time of a verification.
//!
//! A table changes only how `[s]B - [k]A` is computed, and never the result. All of its inputs are
//! public, so it need not take constant time, as the library's own tables do.

use std::fmt;
use std::iter::successors;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{LazyLock, OnceLock};

use curve25519_dalek::constants::ED25519_BASEPOINT_POINT;
use curve25519_dalek::{EdwardsPoint, Scalar};
use ed25519_dalek::VerifyingKey;
use sha2::{Digest, Sha512};

/// Verifications after which a key gets a table. Building it takes as long as about ten.
const USES_BEFORE_TABLE: usize = 128;

/// The tables of one process. Each takes 220 KB, until its delegation is dropped.
const TABLES_MAX: usize = 48;

static TABLES: AtomicUsize = AtomicUsize::new(0);
static BASE: LazyLock<Multiples<8>> = LazyLock::new(|| Multiples::of(ED25519_BASEPOINT_POINT));

/// For each digit of a scalar in base `2^BITS`, the multiples of a point up to half of that base.
struct Multiples<const BITS: usize>(Vec<EdwardsPoint>);

impl<const BITS: usize> Multiples<BITS> {
    const HALF: usize = 1 << (BITS - 1);
    /// A reduced scalar has 253 bits, and the last digit needs room for a carry.
    const DIGITS: usize = 255_usize.div_ceil(BITS);

    fn of(mut unit: EdwardsPoint) -> Self {
        let mut points = Vec::with_capacity(Self::DIGITS * Self::HALF);
        for _ in 0..Self::DIGITS {
            points.extend(successors(Some(unit), |point| Some(point + unit)).take(Self::HALF));
            unit = points.last().map_or(unit, |half| half + half);
        }
        Self(points)
    }

    /// The multiples whose sum is the point times `scalar`, each with whether to subtract it. A digit
    /// above half of the base becomes a negative digit and a carry.
    fn terms(&self, scalar: &Scalar) -> Vec<(EdwardsPoint, bool)> {
        let byte = |index: usize| {
            scalar
                .as_bytes()
                .get(index)
                .map_or(0, |&byte| usize::from(byte))
        };
        let (mut terms, mut carry) = (Vec::with_capacity(Self::DIGITS), false);
        for (bit, row) in (0..).step_by(BITS).zip(self.0.chunks_exact(Self::HALF)) {
            let bits = (byte(bit / 8) | byte(bit / 8 + 1) << 8) >> (bit % 8);
            let digit = bits % (2 * Self::HALF) + usize::from(carry);
            carry = digit > Self::HALF;
            let magnitude = digit.min(2 * Self::HALF - digit);
            let point = magnitude.checked_sub(1).and_then(|index| row.get(index));
            terms.extend(point.map(|point| (*point, carry)));
        }
        terms
    }

    /// Adds the point times `scalar` to `sum`. Copying the terms first lets their cache misses overlap.
    fn add_to(&self, sum: &mut EdwardsPoint, scalar: &Scalar) {
        for (point, is_negative) in &self.terms(scalar) {
            match is_negative {
                true => *sum -= point,
                false => *sum += point,
            }
        }
    }
}

/// The multiples of a negated key. It counts against [`TABLES_MAX`].
pub(super) struct Table {
    multiples: Multiples<6>,
    pub(super) is_weak: bool,
}

impl Table {
    pub(super) fn new(key: &VerifyingKey) -> Self {
        TABLES.fetch_add(1, Ordering::Relaxed);
        Self {
            multiples: Multiples::of(-key.to_edwards()),
            is_weak: key.is_weak(),
        }
    }

    /// Whether `s` is reduced, and `R` is the encoding of `[s]B - [k]A`.
    pub(super) fn verifies(
        &self,
        key: &VerifyingKey,
        message: &[u8],
        signature: &ed25519_dalek::Signature,
    ) -> bool {
        let Some(s) = Scalar::from_canonical_bytes(*signature.s_bytes()).into_option() else {
            return false;
        };
        let hash = Sha512::new_with_prefix(signature.r_bytes())
            .chain_update(key)
            .chain_update(message);
        let k = Scalar::from_bytes_mod_order_wide(&hash.finalize().into());
        let mut sum = EdwardsPoint::default();
        BASE.add_to(&mut sum, &s);
        self.multiples.add_to(&mut sum, &k);
        sum.compress().as_bytes() == signature.r_bytes()
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        TABLES.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The place for one key's table. It is a cache, so a clone is empty and all compare equal.
#[derive(Default)]
pub(crate) struct KeyTable {
    uses: AtomicUsize,
    table: OnceLock<Box<Table>>,
}

impl KeyTable {
    /// Counts a verification. Every call must name the same key.
    pub(super) fn of(&self, key: &VerifyingKey) -> Option<&Table> {
        let has_table = self.table.get().is_some()
            || self.uses.fetch_add(1, Ordering::Relaxed) >= USES_BEFORE_TABLE
                && TABLES.load(Ordering::Relaxed) < TABLES_MAX;
        has_table.then(|| &**self.table.get_or_init(|| Box::new(Table::new(key))))
    }
}

impl Clone for KeyTable {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl PartialEq for KeyTable {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for KeyTable {}

impl fmt::Debug for KeyTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyTable")
    }
}

#[cfg(test)]
mod tests {
    use curve25519_dalek::constants::EIGHT_TORSION;

    use super::*;

    #[test]
    fn law_a_table_multiplies_as_the_library_does() {
        let point = EdwardsPoint::mul_base(&Scalar::from(7_u8)) + EIGHT_TORSION[1];
        let multiples = Multiples::<6>::of(point);
        let bytes = (0..=u8::MAX).flat_map(|byte| {
            let mut repeated = [byte; 32];
            repeated[31] &= 0x0f;
            [repeated, blake3::derive_key("scalar", &[byte])]
        });
        for scalar in bytes
            .map(Scalar::from_bytes_mod_order)
            .chain([-Scalar::ONE])
        {
            let mut sum = EdwardsPoint::default();
            multiples.add_to(&mut sum, &scalar);
            BASE.add_to(&mut sum, &scalar);
            assert_eq!(sum, point * scalar + EdwardsPoint::mul_base(&scalar));
        }
    }

    #[test]
    fn only_a_limited_number_of_busy_keys_get_tables() {
        let key = VerifyingKey::from(ED25519_BASEPOINT_POINT);
        let is_built = |place: &KeyTable| {
            assert!((0..USES_BEFORE_TABLE).all(|_| place.of(&key).is_none()));
            place.of(&key).is_some()
        };
        let places = vec![KeyTable::default(); 2 * TABLES_MAX];
        let built = places.iter().filter(|place| is_built(place)).count();
        assert!((1..=TABLES_MAX).contains(&built), "{built}");
        drop(places);
        assert!(is_built(&KeyTable::default()));
    }
}
