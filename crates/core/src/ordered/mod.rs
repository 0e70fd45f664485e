//! Ordered maps and sets for private tables.
//!
//! Natively they are the standard B-trees. Those cost about 10 kB of code for each type of entry, so WebAssembly gets
//! a two-level tree with an eighth of that, and the same methods and order. Public items keep the standard types, which
//! must not differ between targets.

#[cfg(any(target_family = "wasm", test))]
#[cfg_attr(test, allow(unreachable_pub))]
mod iter;
#[cfg(any(target_family = "wasm", test))]
#[cfg_attr(test, allow(dead_code, unreachable_pub))]
mod map;
#[cfg(any(target_family = "wasm", test))]
#[cfg_attr(test, allow(dead_code, unreachable_pub))]
mod set;
#[cfg(test)]
mod tests;

#[cfg(not(target_family = "wasm"))]
pub use std::collections::{BTreeMap as OrderedMap, BTreeSet as OrderedSet, btree_map::Entry};

#[cfg(target_family = "wasm")]
pub use {
    map::{Entry, OrderedMap},
    set::OrderedSet,
};
