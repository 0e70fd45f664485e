//! A signature cache for simulations, in which many nodes verify the same signatures.
//!
//! A verdict depends only on key, message and signature, so the cache never changes a result. Each
//! entry comes from a strict verification or from the key that made the signature. Only
//! [`Payload::verify_cached`](crate::transaction::Payload::verify_cached) reads it.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ed25519_zebra::VerificationKey;
use foldhash::fast::FixedState;

use super::{Signature, Strict, Verifier};

/// Entries in each of a cache's two generations. The older is evicted when the newer is full.
pub const REMEMBERED_MAX: usize = 32_768;

/// Key, transcript and signature.
type Entry = ([u8; 32], [u8; 32], Signature);

/// The counters of a [`SignatureCache`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Remembered {
    /// Cache misses.
    pub checked: u64,
    /// Cache hits.
    pub asked_again: u64,
    /// Signatures recorded by their signer.
    pub made: u64,
}

/// A bounded cache of Ed25519 verdicts. Clones share their entries.
#[derive(Clone, Default)]
pub struct SignatureCache(Arc<Mutex<Verdicts>>);

#[derive(Default)]
struct Verdicts {
    newer: HashMap<Entry, bool, FixedState>,
    older: HashMap<Entry, bool, FixedState>,
    counts: Remembered,
}

impl SignatureCache {
    /// Its counters.
    pub fn counts(&self) -> Remembered {
        self.lock().counts
    }

    /// Records a signature that its key has just made.
    pub(super) fn record(&self, entry: Entry) {
        let mut verdicts = self.lock();
        verdicts.counts.made += 1;
        verdicts.insert(entry, true);
    }

    fn lock(&self) -> MutexGuard<'_, Verdicts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Verifier for SignatureCache {
    fn verify(&self, key: &VerificationKey, message: &[u8], signature: &Signature) -> bool {
        let Ok(transcript) = message.try_into() else {
            return Strict.verify(key, message, signature);
        };
        let entry = ((*key).into(), transcript, *signature);
        let mut verdicts = self.lock();
        let newer = verdicts.newer.get(&entry);
        if let Some(&valid) = newer.or_else(|| verdicts.older.get(&entry)) {
            verdicts.counts.asked_again += 1;
            return valid;
        }
        let valid = Strict.verify(key, message, signature);
        verdicts.counts.checked += 1;
        verdicts.insert(entry, valid);
        valid
    }
}

impl fmt::Debug for SignatureCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SignatureCache({:?})", self.counts())
    }
}

impl Verdicts {
    fn insert(&mut self, entry: Entry, valid: bool) {
        if self.newer.len() >= REMEMBERED_MAX {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(entry, valid);
    }
}

#[cfg(test)]
mod tests {
    use zeroize::Zeroizing;

    use super::super::Delegatee;
    use super::*;

    #[test]
    fn cached_verdicts_equal_strict_ones() {
        for number in 0..64u8 {
            let [own, other] =
                [number, !number].map(|it| Delegatee::from_seed(Zeroizing::new([it; 32])));
            let (cache, message) = (SignatureCache::default(), [number; 32]);
            let signature = own.sign(&message);
            cache.record((*own.key().as_bytes(), message, signature));
            let mut forged = signature;
            forged.0[usize::from(number)] ^= 1;
            let cases = [
                (own.key(), message, signature, true),
                (other.key(), message, signature, false),
                (own.key(), [number ^ 1; 32], signature, false),
                (own.key(), message, forged, false),
            ];
            for (key, message, signature, valid) in cases.repeat(2) {
                assert_eq!(key.verifies(&message, &signature), valid);
                assert_eq!(key.verifies_by(&cache, &message, &signature), valid);
            }
            let counts = cache.counts();
            assert_eq!((counts.made, counts.checked, counts.asked_again), (1, 3, 5));
        }
    }

    #[test]
    fn the_oldest_generation_is_evicted() {
        let cache = SignatureCache::default();
        for number in 0..=2 * REMEMBERED_MAX as u64 {
            let mut message = [0; 32];
            message[..8].copy_from_slice(&number.to_be_bytes());
            cache.record(([0; 32], message, Signature([0; 64])));
        }
        let verdicts = cache.lock();
        assert_eq!(
            (verdicts.older.len(), verdicts.newer.len()),
            (REMEMBERED_MAX, 1)
        );
    }
}
