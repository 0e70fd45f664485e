//! Frees link slots by agreement.
//!
//! Ring nodes that dialled this one by URL are its **guests**, and may use the slots that leaves do not. Beyond those,
//! the node asks peers to release links that the ring does not need.
//!
//! Invariant: a link that its peer needs is never closed for another. If nobody releases one, the newcomer is refused.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_core::ring::RoutingMessage;
use overlane_core::ring::bounds::CONNECTIONS_MAX;

use crate::ring::{Context, RingState, Router};
use crate::{LinkId, Now};

/// How long a peer that needs its link is not asked again, and how long a refused node waits before it dials again.
const RETRY_MS: u64 = 60_000;

/// The time that a newcomer gets to find other routes before it is refused.
const GRACE_MS: u64 = 15_000;

/// The most releases by other nodes that are remembered. Further requests are denied.
const RELEASED_MAX: usize = 128;

/// A link that its peer closes for lack of slots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Release {
    /// The link.
    pub link: LinkId,
    /// Whether this node needed it.
    pub is_refusal: bool,
    retry_ms: u64,
}

#[derive(Debug, Default)]
pub(super) struct Releases {
    /// The linked peers that were asked, and when each answered.
    asked: OrderedMap<Did, Option<u64>>,
    released: OrderedMap<Did, Release>,
}

impl Releases {
    pub(super) fn linked(&mut self, peer: Did) {
        self.asked.remove(&peer);
        self.released.remove(&peer);
    }

    pub(super) fn unlinked(&mut self, peer: Did) {
        self.asked.remove(&peer);
    }
}

impl RingState {
    fn guests(&self) -> usize {
        let is_guest = |peer: &&Did| {
            self.routing.servers.is_caller(**peer) && !self.serving.undecided.contains_key(peer)
        };
        self.linked.iter().filter(is_guest).count()
    }

    fn guest_slots(&self) -> usize {
        let beside_ring = self.budget.peers_max() - self.budget.links_max;
        let free = beside_ring.saturating_sub(self.serving.leaf_count());
        free.min(CONNECTIONS_MAX.saturating_sub(self.budget.links_max))
    }

    /// The ring links that count against the limit on leaves instead of the link limit.
    pub(in crate::ring) fn seated_guests(&self) -> usize {
        self.guests().min(self.guest_slots())
    }

    pub(crate) fn releases(&self) -> impl Iterator<Item = (Did, Release)> {
        self.routing
            .releases
            .released
            .iter()
            .map(|(&peer, &release)| (peer, release))
    }
}

impl<C: Context> Router<'_, C> {
    /// Asks for as many links as exceed the unreserved slots, the oldest first.
    pub(in crate::ring) fn release_spare_links(&mut self, now: Now) {
        let ring = self.view();
        let asked = &ring.routing.releases.asked;
        let pending = asked
            .values()
            .filter(|answered_ms| answered_ms.is_none())
            .count();
        let excess = ring
            .ring_link_count()
            .saturating_sub(ring.unreserved_slots() + pending);
        if excess == 0 {
            return;
        }
        let spare = self.spare_peers();
        let answer_age_ms = |peer: &Did| Some(now.steady_ms.saturating_sub((*asked.get(peer)?)?));
        let may_ask =
            |peer: &&Did| !asked.contains_key(peer) || answer_age_ms(peer) >= Some(RETRY_MS);
        let (guests, others): (Vec<Did>, Vec<Did>) = spare
            .iter()
            .filter(may_ask)
            .partition(|&&peer| ring.routing.servers.is_caller(peer));
        let guests = guests
            .into_iter()
            .take(ring.guests() - ring.seated_guests());
        let mut chosen = Vec::from_iter(others.into_iter().chain(guests).take(excess));
        let is_refusal = chosen.is_empty() && pending == 0 && ring.links_in_reserve() > 0;
        if is_refusal {
            // Several can arrive within the grace period, and the ring may need the very last.
            let peers = self.links().iter().map(|(_, peer)| peer);
            let open = Vec::from_iter(peers.filter(|&peer| self.links().to(peer).is_some()));
            let mut newcomers = open.into_iter().rev().take(ring.links_in_reserve());
            chosen.extend(
                newcomers
                    .find(|peer| spare.contains(peer) && answer_age_ms(peer) >= Some(GRACE_MS)),
            );
        }
        for peer in chosen {
            if self.request_routing(peer, RoutingMessage::Release { is_refusal }, now) {
                self.state().routing.releases.asked.insert(peer, None);
            }
            if is_refusal {
                self.state().serving.note_refusal(peer, now);
            }
        }
    }

    pub(super) fn release_answered(&mut self, peer: Did, closes: bool, now: Now) {
        self.state()
            .routing
            .releases
            .asked
            .insert(peer, Some(now.steady_ms));
        if closes {
            let evicted = &mut self.cx.counters().links_evicted;
            *evicted = evicted.saturating_add(1);
            self.close_link_to(peer, now);
        }
        self.release_spare_links(now);
    }

    /// Whether this node gives up its link to `peer`.
    pub(super) fn allow_release(&mut self, peer: Did, is_refusal: bool, now: Now) -> bool {
        let (ring_state, links) = self.cx.state_and_links();
        let adjacent = ring_state.adjacent();
        let is_linked = |node: &Did| *node != peer && ring_state.linked.contains(node);
        let has_other_routes = !adjacent.is_empty()
            && adjacent.iter().all(is_linked)
            && !ring_state.has_link_failures();
        let released = &mut ring_state.routing.releases.released;
        let agrees = (has_other_routes || is_refusal) && released.len() < RELEASED_MAX;
        if let Some(link) = links.to(peer).filter(|_| agrees) {
            let retry_ms = now.steady_ms.saturating_add(RETRY_MS);
            released.insert(
                peer,
                Release {
                    link,
                    is_refusal: !has_other_routes,
                    retry_ms,
                },
            );
        }
        agrees
    }

    pub(super) fn review_releases(&mut self, now: Now) {
        let has_other_routes = !self.view().is_alone() && !self.view().has_link_failures();
        let routing = &mut self.state().routing;
        routing.releases.released.retain(|&peer, release| {
            let is_recent = release.retry_ms > now.steady_ms;
            match release.is_refusal {
                true => is_recent,
                false => {
                    has_other_routes
                        && (is_recent
                            || routing.servers.preference(peer) == super::Preference::Configured)
                }
            }
        });
        self.release_spare_links(now);
    }
}
