//! Compares the two-level tree with the standard one, which is its specification.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};

use proptest::collection::vec;
use proptest::prelude::*;

use super::map::{LEAF_MAX, OrderedMap};
use super::set::OrderedSet;

const KEYS: u16 = 8 * LEAF_MAX as u16;

/// Takes items from both ends in turn, so that the ends meet inside a leaf.
fn from_both_ends<I: DoubleEndedIterator>(mut items: I) -> Vec<I::Item> {
    let mut taken = Vec::new();
    while let Some(item) = items.next() {
        taken.push(item);
        taken.extend(items.next_back());
    }
    taken
}

/// Evaluates one expression with each collection, and compares the results.
macro_rules! agree {
    ($pair:ident, |$name:ident| $body:expr) => {{
        let ($name, model) = (&mut $pair.0, &mut $pair.1);
        let actual = $body;
        let $name = model;
        assert_eq!(actual, $body, "{}", stringify!($body));
    }};
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn prop_a_map_behaves_like_the_standard_one(
        first in vec((0..KEYS, any::<u16>()), 0..1000),
        steps in vec((0..40u8, 0..KEYS, 0..KEYS), 0..200),
    ) {
        let mut maps = (OrderedMap::from_iter(first.clone()), BTreeMap::from_iter(first));
        for (kind, key, other) in steps {
            match kind {
                0 => agree!(maps, |map| {
                    let upper = map.split_off(&key);
                    let split = (map.len(), upper.len(), from_both_ends(upper.clone().into_iter()));
                    map.extend(upper.into_iter().filter(|(key, _)| *key > other / 2));
                    split
                }),
                1 => agree!(maps, |map| {
                    let mut visited = Vec::new();
                    map.retain(|stored, value| {
                        visited.push(*stored);
                        *value ^= 1;
                        !(key..other).contains(stored) || stored % 50 == 0
                    });
                    visited
                }),
                2..5 => agree!(maps, |map| (map.pop_first(), map.pop_last())),
                5..7 => agree!(maps, |map| map.first_entry().map(|entry| (*entry.key(), *entry.get(), entry.remove()))),
                7 => agree!(maps, |map| map.values_mut().rev().take(key.into()).map(|value| *value ^= other).count()),
                8..12 => agree!(maps, |map| map.get_mut(&key).map(|value| std::mem::replace(value, other))),
                12..20 => agree!(maps, |map| map.remove(&key)),
                20..30 => agree!(maps, |map| *map.entry(key).or_insert(other)),
                _ => agree!(maps, |map| map.insert(key, other)),
            }
            let (low, high) = (key.min(other), key.max(other) + 1);
            let starts = [Included(low), Excluded(low), Unbounded];
            let ends = [Included(high), Excluded(high), Unbounded];
            let range = (starts[usize::from(key % 3)], ends[usize::from(other % 3)]);
            agree!(maps, |map| from_both_ends(map.range(range)));
            agree!(maps, |map| from_both_ends(map.range_mut(range)));
            agree!(maps, |map| (map.len(), map.get(&other), map.first_key_value(), map.last_key_value()));
            assert!(maps.0.iter().eq(&maps.1));
            assert!(maps.0.leaves.iter().all(|leaf| (1..=LEAF_MAX).contains(&leaf.len())));
        }
        agree!(maps, |map| format!("{map:?}"));
        // Equality must not depend on where the leaves were split.
        assert_eq!(maps.0, OrderedMap::from_iter(maps.1.into_iter().rev()));
    }

    #[test]
    fn prop_a_set_behaves_like_the_standard_one(
        items in vec(0..KEYS, 0..300),
        others in vec(0..KEYS, 0..300),
        item in 0..KEYS,
    ) {
        let mut sets = (OrderedSet::from_iter(items.clone()), BTreeSet::from_iter(items));
        agree!(sets, |set| Vec::from_iter(set.difference(&others.iter().copied().collect()).copied()));
        agree!(sets, |set| (set.contains(&item), set.insert(item), set.insert(item), set.remove(&(item / 2))));
        agree!(sets, |set| (from_both_ends(set.range(item..)), set.first(), set.last(), set.len()));
        agree!(sets, |set| (set.pop_first(), set.pop_last(), Vec::from_iter(set.split_off(&item))));
        agree!(sets, |set| {
            set.retain(|item| item % 3 > 0);
            format!("{set:?}")
        });
    }
}
