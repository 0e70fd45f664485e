//! Lets a consumer wait until its subscriptions have synced, and their first posts are in the receive queue.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock, Weak};

use futures_util::future::join_all;
use overlane_core::group::GroupId;
use overlane_delivery::{SubscriptionRequest, SubscriptionState, matches};
use overlane_host::lifecycle::Freshness;
use parking_lot::Mutex;

use super::feeder::Feeder;
use crate::deadline::bounded;
use crate::delivery::QueueClient;
use crate::groups::first_sync::Syncer;
use crate::runtime::GroupClient;

/// The most namespaces that are remembered as synced. A further one makes them all be checked again.
const SYNCED_MAX: usize = 1_024;

/// What the consumers of a node know of its subscriptions.
#[derive(Default)]
pub(crate) struct SubscriptionSyncs {
    /// Unset if the node has no subscriptions, for lack of a store.
    pub(super) groups: OnceLock<Weak<GroupClient>>,
    synced: Mutex<Synced>,
}

/// Spares a busy consumer from listing the subscriptions for each receive.
#[derive(Default)]
struct Synced {
    /// The outage, as in [`Readiness::stale_ms`](overlane_host::lifecycle::Readiness::stale_ms), and the number of
    /// subscriptions added, since which `filters` is valid.
    since: (u64, u64),
    added: u64,
    filters: BTreeSet<Option<String>>,
}

impl SubscriptionSyncs {
    pub(super) fn note_added(&self) {
        self.synced.lock().added += 1;
    }
}

/// Returns whether every subscription that the namespace filter selects is current.
pub(crate) async fn catch_up(queues: &QueueClient, filter: Option<String>) -> bool {
    let syncs = queues.subscription_syncs();
    let readiness = queues.turns().waits.readiness();
    let since = {
        let synced = syncs.synced.lock();
        let since = (readiness.stale_ms, synced.added);
        if readiness.is_ready && synced.since == since && synced.filters.contains(&filter) {
            return true;
        }
        since
    };
    let Some(groups) = syncs.groups.get().and_then(Weak::upgrade) else {
        return true;
    };
    let feeder = Feeder::new(queues.with_grant(None), groups);
    let Ok(mut states) = feeder.queues.subscriptions(SubscriptionRequest::List).await else {
        // The receive reports the failure.
        return true;
    };
    states.retain(|state| {
        filter
            .as_ref()
            .is_none_or(|filter| matches(filter, &state.spec.name))
    });
    let results = join_all(states.iter().map(|state| sync_and_feed(&feeder, state))).await;
    if results.contains(&false) {
        return false;
    }
    let mut synced = syncs.synced.lock();
    if std::mem::replace(&mut synced.since, since) != since || synced.filters.len() >= SYNCED_MAX {
        synced.filters.clear();
    }
    synced.filters.insert(filter);
    true
}

async fn sync_and_feed(feeder: &Feeder, state: &SubscriptionState) -> bool {
    let syncer = Syncer {
        group: GroupId(state.spec.group),
        groups: Arc::clone(&feeder.groups),
        queues: feeder.queues.clone(),
    };
    syncer.await_first_sync().await == Freshness::Current
        && bounded(feeder.feed_if_empty(state.key)).await.is_some()
}
