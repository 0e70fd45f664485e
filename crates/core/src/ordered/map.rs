//! A B-tree of two levels: a vector of sorted leaves. Its methods behave like those of `BTreeMap`.
//!
//! A lookup is two binary searches. A change moves at most one leaf's entries, and the vector of leaves only when a
//! leaf is split or becomes empty. The main methods are never inlined, which keeps their many callers small.
//!
//! Invariant: no leaf is empty or above [`LEAF_MAX`], and the keys ascend across all leaves.
#![allow(missing_docs)]
#![expect(
    clippy::indexing_slicing,
    reason = "positions come from a search of the same map"
)]

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::ops::{Bound, RangeBounds};
use std::{fmt, mem, slice, vec};

use super::iter::{Iter, Keys, Stored, Values};

pub(super) const LEAF_MAX: usize = 64;

/// A leaf that uses less than this fraction of its memory returns the rest.
const SPARSE_DIVISOR: usize = 8;

type Leaf<K, V> = Vec<(K, V)>;
pub(super) type Borrowed<'a, K, V> = Iter<slice::Iter<'a, Leaf<K, V>>, slice::Iter<'a, (K, V)>>;
type Mutable<'a, K, V> = Iter<slice::IterMut<'a, Leaf<K, V>>, slice::IterMut<'a, (K, V)>>;
pub(super) type Owned<K, V> = Iter<vec::IntoIter<Leaf<K, V>>, vec::IntoIter<(K, V)>>;

#[derive(Clone)]
pub struct OrderedMap<K, V> {
    pub(super) leaves: Vec<Leaf<K, V>>,
    len: usize,
}

/// `index` may be just past the end of its leaf.
#[derive(Clone, Copy, Default)]
struct Position {
    leaf: usize,
    index: usize,
}

impl<K, V> OrderedMap<K, V> {
    pub const fn new() -> Self {
        Self {
            leaves: Vec::new(),
            len: 0,
        }
    }

    pub const fn len(&self) -> usize {
        self.len
    }

    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn clear(&mut self) {
        self.leaves.clear();
        self.len = 0;
    }

    pub fn iter(&self) -> Borrowed<'_, K, V> {
        Iter::of(self.leaves.iter())
    }

    pub fn iter_mut(&mut self) -> Mutable<'_, K, V> {
        Iter::of(self.leaves.iter_mut())
    }

    pub fn keys(&self) -> Keys<Borrowed<'_, K, V>> {
        Keys(self.iter())
    }

    pub fn values(&self) -> Values<Borrowed<'_, K, V>> {
        Values(self.iter())
    }

    pub fn values_mut(&mut self) -> Values<Mutable<'_, K, V>> {
        Values(self.iter_mut())
    }

    pub fn into_keys(self) -> Keys<Owned<K, V>> {
        Keys(self.into_iter())
    }

    pub fn into_values(self) -> Values<Owned<K, V>> {
        Values(self.into_iter())
    }

    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.leaves.first()?.first().map(Stored::pair)
    }

    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.leaves.last()?.last().map(Stored::pair)
    }

    pub fn first_entry(&mut self) -> Option<OccupiedEntry<'_, K, V>> {
        let at = Position::default();
        (!self.is_empty()).then_some(OccupiedEntry { map: self, at })
    }

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        self.first_entry().map(OccupiedEntry::remove_entry)
    }

    pub fn pop_last(&mut self) -> Option<(K, V)> {
        let Position { leaf, index } = self.end();
        let index = index.checked_sub(1)?;
        Some(self.remove_at(Position { leaf, index }))
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.retain_dyn(&mut keep);
    }

    #[inline(never)]
    fn retain_dyn(&mut self, keep: &mut dyn FnMut(&K, &mut V) -> bool) {
        let mut at = Position::default();
        while let Some(leaf) = self.leaves.get_mut(at.leaf) {
            match leaf.get_mut(at.index).map(|(key, value)| keep(key, value)) {
                Some(true) => at.index += 1,
                Some(false) => drop(self.remove_at(at)),
                None => (at.leaf, at.index) = (at.leaf + 1, 0),
            }
        }
    }

    fn end(&self) -> Position {
        Position {
            leaf: self.leaves.len().saturating_sub(1),
            index: self.leaves.last().map_or(0, Vec::len),
        }
    }

    fn value_at(&mut self, at: Position) -> &mut V {
        &mut self.leaves[at.leaf][at.index].1
    }

    #[inline(never)]
    fn insert_at(&mut self, mut at: Position, entry: (K, V)) -> &mut V {
        let new_leaf = match self.leaves.get_mut(at.leaf) {
            None => Some((0, Vec::new())),
            Some(leaf) if leaf.len() < LEAF_MAX => None,
            Some(leaf) => Some((at.leaf + 1, leaf.split_off(LEAF_MAX / 2))),
        };
        if let Some((number, leaf)) = new_leaf {
            self.leaves.insert(number, leaf);
            if at.index > LEAF_MAX / 2 {
                (at.leaf, at.index) = (number, at.index - LEAF_MAX / 2);
            }
        }
        self.len += 1;
        let leaf = &mut self.leaves[at.leaf];
        leaf.insert(at.index, entry);
        &mut leaf[at.index].1
    }

    #[inline(never)]
    fn remove_at(&mut self, at: Position) -> (K, V) {
        let leaf = &mut self.leaves[at.leaf];
        let entry = leaf.remove(at.index);
        self.len -= 1;
        if leaf.is_empty() {
            self.leaves.remove(at.leaf);
        } else if leaf.len() < leaf.capacity() / SPARSE_DIVISOR {
            leaf.shrink_to_fit();
        }
        entry
    }
}

/// Every map with this type of key shares one copy.
#[inline(never)]
fn compare<Q: Ord + ?Sized>(one: &Q, other: &Q) -> Ordering {
    one.cmp(other)
}

impl<K: Ord, V> OrderedMap<K, V> {
    /// The position of `key`, or where it would be inserted.
    #[inline(never)]
    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Position, Position>
    where
        K: Borrow<Q>,
    {
        let Some((_, others)) = self.leaves.split_last() else {
            return Err(Position::default());
        };
        let leaf = others.partition_point(|leaf| {
            leaf.last()
                .is_some_and(|(last, _)| compare(last.borrow(), key).is_lt())
        });
        let entries = self.leaves.get(leaf).map_or(&[][..], Vec::as_slice);
        let found = entries.binary_search_by(|(stored, _)| compare(stored.borrow(), key));
        let at = |index| Position { leaf, index };
        found.map(at).map_err(at)
    }

    #[inline(never)]
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let at = self.search(key).ok()?;
        Some(&self.leaves.get(at.leaf)?.get(at.index)?.1)
    }

    #[inline(never)]
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let at = self.search(key).ok()?;
        Some(&mut self.leaves.get_mut(at.leaf)?.get_mut(at.index)?.1)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    #[inline(never)]
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        Some(self.remove_entry(key)?.1)
    }

    pub fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        let at = self.search(key).ok()?;
        Some(self.remove_at(at))
    }

    #[inline(never)]
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.search(&key) {
            Ok(at) => Some(mem::replace(self.value_at(at), value)),
            Err(at) => {
                self.insert_at(at, (key, value));
                None
            }
        }
    }

    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        match self.search(&key) {
            Ok(at) => Entry::Occupied(OccupiedEntry { map: self, at }),
            Err(at) => Entry::Vacant(VacantEntry { map: self, at, key }),
        }
    }

    pub fn range(&self, range: impl RangeBounds<K>) -> Borrowed<'_, K, V> {
        self.between(self.locate(range.start_bound(), range.end_bound()))
    }

    pub fn range_mut(&mut self, range: impl RangeBounds<K>) -> Mutable<'_, K, V> {
        let (from, to) = self.locate(range.start_bound(), range.end_bound());
        let (front, middle, back) = match self.leaves.get_mut(from.leaf..to.leaf + 1) {
            Some([only]) => (only.get_mut(from.index..to.index), &mut [][..], None),
            Some([first, middle @ .., last]) => (
                first.get_mut(from.index..),
                middle,
                last.get_mut(..to.index),
            ),
            _ => (None, &mut [][..], None),
        };
        Iter {
            front: front.unwrap_or_default().iter_mut(),
            middle: middle.iter_mut(),
            back: back.unwrap_or_default().iter_mut(),
        }
    }

    /// The position of a range's first entry, and the one after its last.
    #[inline(never)]
    fn locate(&self, start: Bound<&K>, end: Bound<&K>) -> (Position, Position) {
        let locate = |key, is_after| match self.search::<K>(key) {
            Ok(at) if is_after => Position {
                index: at.index + 1,
                ..at
            },
            Ok(at) | Err(at) => at,
        };
        let from = match start {
            Bound::Included(key) | Bound::Excluded(key) => {
                locate(key, matches!(start, Bound::Excluded(_)))
            }
            Bound::Unbounded => Position::default(),
        };
        let to = match end {
            Bound::Included(key) | Bound::Excluded(key) => {
                locate(key, matches!(end, Bound::Included(_)))
            }
            Bound::Unbounded => self.end(),
        };
        (from, to)
    }

    /// An inverted range is empty.
    #[inline(never)]
    fn between(&self, (from, to): (Position, Position)) -> Borrowed<'_, K, V> {
        let (front, middle, back) = match self.leaves.get(from.leaf..to.leaf + 1) {
            Some([only]) => (only.get(from.index..to.index), &[][..], None),
            Some([first, middle @ .., last]) => {
                (first.get(from.index..), middle, last.get(..to.index))
            }
            _ => (None, &[][..], None),
        };
        Iter {
            front: front.unwrap_or_default().iter(),
            middle: middle.iter(),
            back: back.unwrap_or_default().iter(),
        }
    }

    pub fn split_off(&mut self, key: &K) -> Self {
        let (Ok(at) | Err(at)) = self.search(key);
        let mut leaves = self.leaves.split_off(at.leaf);
        if let Some(first) = leaves.first_mut().filter(|_| at.index > 0) {
            let upper = first.split_off(at.index);
            self.leaves.push(mem::replace(first, upper));
            if first.is_empty() {
                leaves.remove(0);
            }
        }
        let len = leaves.iter().map(Vec::len).sum();
        self.len -= len;
        Self { leaves, len }
    }
}

pub enum Entry<'a, K, V> {
    Vacant(VacantEntry<'a, K, V>),
    Occupied(OccupiedEntry<'a, K, V>),
}

pub struct VacantEntry<'a, K, V> {
    map: &'a mut OrderedMap<K, V>,
    at: Position,
    key: K,
}

pub struct OccupiedEntry<'a, K, V> {
    map: &'a mut OrderedMap<K, V>,
    at: Position,
}

impl<'a, K, V> Entry<'a, K, V> {
    pub fn or_insert_with(self, value: impl FnOnce() -> V) -> &'a mut V {
        match self {
            Self::Vacant(entry) => entry.insert(value()),
            Self::Occupied(entry) => entry.into_mut(),
        }
    }

    pub fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }

    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }
}

impl<'a, K, V> VacantEntry<'a, K, V> {
    pub fn insert(self, value: V) -> &'a mut V {
        self.map.insert_at(self.at, (self.key, value))
    }
}

impl<'a, K, V> OccupiedEntry<'a, K, V> {
    pub fn key(&self) -> &K {
        &self.map.leaves[self.at.leaf][self.at.index].0
    }

    pub fn get(&self) -> &V {
        &self.map.leaves[self.at.leaf][self.at.index].1
    }

    pub fn get_mut(&mut self) -> &mut V {
        self.map.value_at(self.at)
    }

    pub fn into_mut(self) -> &'a mut V {
        self.map.value_at(self.at)
    }

    pub fn remove(self) -> V {
        self.remove_entry().1
    }

    pub fn remove_entry(self) -> (K, V) {
        self.map.remove_at(self.at)
    }
}

impl<K, V> Default for OrderedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for OrderedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for OrderedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other)
    }
}

impl<K: Eq, V: Eq> Eq for OrderedMap<K, V> {}

impl<K: Hash, V: Hash> Hash for OrderedMap<K, V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len.hash(state);
        self.iter().for_each(|entry| entry.hash(state));
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for OrderedMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        Self::from_iter(entries)
    }
}

impl<K: Ord, V> Extend<(K, V)> for OrderedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<'a, K: Ord + Copy, V: Copy> Extend<(&'a K, &'a V)> for OrderedMap<K, V> {
    fn extend<I: IntoIterator<Item = (&'a K, &'a V)>>(&mut self, entries: I) {
        self.extend(entries.into_iter().map(|(key, value)| (*key, *value)));
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for OrderedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K, V> IntoIterator for OrderedMap<K, V> {
    type Item = (K, V);
    type IntoIter = Owned<K, V>;

    fn into_iter(self) -> Self::IntoIter {
        Iter::of(self.leaves.into_iter())
    }
}

impl<'a, K, V> IntoIterator for &'a OrderedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Borrowed<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut OrderedMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = Mutable<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}
