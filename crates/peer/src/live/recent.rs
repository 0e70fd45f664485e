//! A bounded map that forgets the entries that have been unused for longest.

use std::borrow::Borrow;

use overlane_core::ordered::OrderedMap;

/// Keeps at least the `KEPT` most recently inserted entries, and at most twice as many.
///
/// It forgets a whole generation at a time, so that a use costs no more than a lookup.
#[derive(Debug)]
pub(super) struct Recent<K, V, const KEPT: usize> {
    young: OrderedMap<K, V>,
    old: OrderedMap<K, V>,
    has_forgotten: bool,
}

impl<K, V, const KEPT: usize> Default for Recent<K, V, KEPT> {
    fn default() -> Self {
        Self {
            young: OrderedMap::new(),
            old: OrderedMap::new(),
            has_forgotten: false,
        }
    }
}

impl<K: Ord, V, const KEPT: usize> Recent<K, V, KEPT> {
    pub(super) fn has_forgotten(&self) -> bool {
        self.has_forgotten
    }

    pub(super) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.young.get(key).or_else(|| self.old.get(key))
    }

    pub(super) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.young.get_mut(key).or_else(|| self.old.get_mut(key))
    }

    /// Makes the entry the most recent one, and returns its former value.
    pub(super) fn insert(&mut self, key: K, value: V) -> Option<V> {
        if let Some(entry) = self.young.get_mut(&key) {
            return Some(std::mem::replace(entry, value));
        }
        let former = self.old.remove(&key);
        if self.young.len() >= KEPT {
            self.has_forgotten |= !self.old.is_empty();
            self.old = std::mem::take(&mut self.young);
        }
        self.young.insert(key, value);
        former
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_entries_that_take_turns_survive_any_others() {
        let mut recent = Recent::<u32, u32, 8>::default();
        for round in 0..20_u32 {
            for key in 0..7 {
                assert_eq!(recent.insert(key, round), round.checked_sub(1));
            }
            recent.insert(100 + round, round);
            assert!(recent.young.len() + recent.old.len() <= 16);
        }
        assert!(recent.has_forgotten() && recent.get(&100).is_none());
    }
}
