//! Reachability of nodes without a direct link.
//!
//! Calls wait for room only at a *connected* node, and only such a node is probed for acknowledgements. A relayed
//! route gives no signal when its far end goes offline. A route therefore counts as connected only for
//! [`ROUTE_IDLE_MS`] after the last sign of life. While it is closed, frames stay in the outbox and
//! the node is pinged with backoff. Routes with nothing to send cause no traffic.

use std::collections::VecDeque;

use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::{Backoff, Did};
use overlane_relay::refs::table::LinkId;

use super::absence::Presence;
use super::{ACK_DEADLINE_MS, Now, References};

/// How long a relayed route stays open without a message from its far end, in milliseconds.
pub const ROUTE_IDLE_MS: u64 = 30_000;

const _: () = assert!(
    2 * ROUTE_IDLE_MS < ACK_DEADLINE_MS,
    "an offline node is not reported as silent"
);

/// The delays between pings to one node.
const PROBE_BACKOFF: Backoff = Backoff::new(1_000, 60_000);

/// The shortest time between two retried pings to any nodes, in milliseconds.
const PROBE_SPACING_MS: u64 = 250;

/// Pings to a node that has no frames waiting. They announce that this node is back online.
const ANNOUNCEMENTS_MAX: u32 = 5;

/// The relayed routes, at most one for each node that references are shared with.
#[derive(Debug, Default)]
pub(super) struct Routes {
    enabled: bool,
    /// When each open route closes.
    open: OrderedMap<LinkId, u64>,
    probes: Probes,
    next_retry_ms: u64,
    pings: VecDeque<Did>,
}

#[derive(Debug)]
struct Probe {
    due_ms: u64,
    retries: u32,
}

#[derive(Debug, Default)]
struct Probes {
    by_link: OrderedMap<LinkId, Probe>,
    by_time: OrderedSet<(u64, LinkId)>,
}

impl Probes {
    fn get(&self, link: &LinkId) -> Option<&Probe> {
        self.by_link.get(link)
    }

    fn insert(&mut self, link: LinkId, probe: Probe) {
        self.remove(&link);
        self.by_time.insert((probe.due_ms, link));
        self.by_link.insert(link, probe);
    }

    fn remove(&mut self, link: &LinkId) -> Option<Probe> {
        let probe = self.by_link.remove(link)?;
        self.by_time.remove(&(probe.due_ms, *link));
        Some(probe)
    }
}

impl Routes {
    pub(super) fn is_sought(&self, link: LinkId) -> bool {
        self.probes.get(&link).is_some()
    }

    pub(super) fn forget(&mut self, link: LinkId) {
        self.open.remove(&link);
        self.probes.remove(&link);
    }

    /// The most overdue probe and when it may be sent.
    fn next_probe(&self) -> Option<(u64, LinkId)> {
        let &(due_ms, link) = self.probes.by_time.first()?;
        Some((due_ms.max(self.next_retry_ms), link))
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        let probe_ms = self.next_probe().map(|(due_ms, _)| due_ms);
        self.open.values().copied().chain(probe_ms).min()
    }
}

impl References {
    /// Lets references use relays. The caller seals what it sends to nodes without a direct link.
    #[doc(hidden)]
    pub fn enable_relaying(&mut self, now: Now) {
        if !std::mem::replace(&mut self.routes.enabled, true) {
            let now_ms = self.at(now);
            self.announce(now_ms);
        }
    }

    /// The next node to ping. Its answer goes to [`handle_pong`](Self::handle_pong).
    #[doc(hidden)]
    pub fn poll_ping(&mut self) -> Option<Did> {
        self.routes.pings.pop_front()
    }

    /// `peer` sent a sealed message.
    #[doc(hidden)]
    pub fn handle_reachable(&mut self, peer: Did, now: Now) {
        if let Some(link) = self.remotes.link(peer) {
            let now_ms = self.at(now);
            self.open_route(link, now_ms);
        }
    }

    /// Whether some neighbour could forward a message now.
    pub(super) fn can_relay(&self) -> bool {
        self.routes.enabled && !self.linked.is_empty() && self.failure.is_none()
    }

    /// Opens the relayed route to a node without a direct link, or keeps it open.
    pub(super) fn open_route(&mut self, link: LinkId, now_ms: u64) {
        let can_relay = self.can_relay();
        let Some(remote) = self
            .remotes
            .get_mut(link)
            .filter(|remote| can_relay && !remote.linked)
        else {
            return;
        };
        self.routes.probes.remove(&link);
        self.routes
            .open
            .insert(link, now_ms.saturating_add(ROUTE_IDLE_MS));
        if !std::mem::replace(&mut remote.relayed, true) {
            self.connect(link, now_ms);
        }
    }

    /// Pings an unreachable node at once if frames wait for it, unless a retry is imminent.
    pub(super) fn seek_route(&mut self, link: LinkId, now_ms: u64) {
        self.watch(link);
        let Some(remote) = self
            .remotes
            .get(link)
            .filter(|remote| !remote.is_reachable())
        else {
            return;
        };
        let due_ms = now_ms.saturating_add(PROBE_BACKOFF.delay_ms(0));
        let imminent = self
            .routes
            .probes
            .get(&link)
            .is_some_and(|it| it.due_ms <= due_ms);
        if self.can_relay() && self.has_waiting(link) && !imminent {
            self.routes.pings.push_back(remote.did);
            self.routes
                .probes
                .insert(link, Probe { due_ms, retries: 1 });
        }
    }

    /// Schedules a ping to every unreachable node that shares references with this one, so that
    /// neither side waits for the other's backoff after this node was offline.
    pub(super) fn announce(&mut self, now_ms: u64) {
        if !self.can_relay() {
            return;
        }
        for (link, remote) in self.remotes.iter() {
            if !remote.is_reachable()
                && (self.has_waiting(link) || !self.is_idle(link, remote.bootstrap))
            {
                self.routes.probes.insert(
                    link,
                    Probe {
                        due_ms: now_ms,
                        retries: 0,
                    },
                );
            }
        }
    }

    /// Closes idle routes and retries a ping that is due.
    pub(super) fn maintain_routes(&mut self, now_ms: u64) {
        let idle = self
            .routes
            .open
            .iter()
            .filter(|(_, until_ms)| **until_ms <= now_ms);
        for link in idle.map(|(&link, _)| link).collect::<Vec<_>>() {
            self.disconnect(link, now_ms);
            let is_idle = !self.has_waiting(link);
            if let Some(remote) = self.remotes.get_mut(link) {
                remote.has_idle_route = is_idle;
            }
        }
        let Some((_, link)) = self.routes.next_probe().filter(|it| it.0 <= now_ms) else {
            return;
        };
        self.routes.next_retry_ms = now_ms.saturating_add(PROBE_SPACING_MS);
        if let Some(mut probe) = self.routes.probes.remove(&link)
            && let Some(remote) = self.remotes.get(link)
            && self.can_relay()
            && (probe.retries < ANNOUNCEMENTS_MAX || self.has_waiting(link))
        {
            probe.due_ms = now_ms.saturating_add(PROBE_BACKOFF.next_ms(&mut probe.retries));
            self.routes.probes.insert(link, probe);
            self.routes.pings.push_back(remote.did);
        }
    }

    /// Marks a node as unreachable after its link or route ended.
    pub(super) fn disconnect(&mut self, link: LinkId, now_ms: u64) {
        self.routes.forget(link);
        if let Some(remote) = self.remotes.get_mut(link) {
            if remote.linked {
                remote.seen_ms = now_ms;
                remote.flight.change_path();
            }
            (remote.linked, remote.relayed) = (false, false);
            remote.presence = Presence::since(now_ms);
            remote.clear_queue();
        }
        if self.failure.is_none() {
            let step = self.tables.handle_disconnected(link);
            self.follow(step, now_ms);
            self.seek_route(link, now_ms);
        }
    }

    /// Whether unacknowledged frames or a request for an epoch wait for this node.
    pub(super) fn has_waiting(&self, link: LinkId) -> bool {
        let asked = self
            .remotes
            .get(link)
            .is_some_and(|remote| remote.asked.is_some());
        asked || self.tables.outbox(link).next().is_some()
    }
}
