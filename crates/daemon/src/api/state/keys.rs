//! The public keys that requests have recently given to the node.
//!
//! Giving one takes two trips to the node's task, which a stream of sends must not repeat. The node
//! may evict a key, so the record is short-lived.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use overlane_core::Did;
use parking_lot::Mutex;

const REMEMBERED_FOR: Duration = Duration::from_secs(1);

/// Far fewer than the node keeps.
const REMEMBERED_MAX: usize = 64;

#[derive(Default)]
pub(in crate::api) struct RecentKeys(Mutex<Option<(Instant, HashSet<Did>)>>);

impl RecentKeys {
    pub(super) fn contains(&self, did: Did) -> bool {
        let recent = self.0.lock();
        let recent = recent.as_ref();
        recent.is_some_and(|(since, dids)| since.elapsed() < REMEMBERED_FOR && dids.contains(&did))
    }

    pub(super) fn insert(&self, did: Did) {
        let mut recent = self.0.lock();
        recent.take_if(|(since, dids)| {
            since.elapsed() >= REMEMBERED_FOR || dids.len() >= REMEMBERED_MAX
        });
        let (_, dids) = recent.get_or_insert_with(|| (Instant::now(), HashSet::new()));
        dids.insert(did);
    }
}
