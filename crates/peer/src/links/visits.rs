//! Visits: links between nodes that share no overlay, for the holder of a ticket to a file or an object.
//!
//! Invariants:
//!
//! - A visit carries only the references, blocks and witnesses' notices that its two ends exchange with each other. The
//!   table's other queries leave it out, so the ring, mail, queues and groups never see it.
//! - Only a holder of a reference displaces another holder.

use overlane_core::Did;
use overlane_core::identity::Verified;
use overlane_core::transaction::{Message, Payload, RelayFields};
use overlane_policy::membership::Visit;

use super::{Link, LinkTable};
use crate::refs::{BLOCKS_NAMESPACE, REFERENCES_NAMESPACE, notice_in};
use crate::services::namespace_of;
use crate::{Effect, LinkId, Now, Peer, SendId};

/// The most holders of references that visit a node at once. A further one closes the visit that has been unused for
/// longest, whose node dials again if it needs to.
pub const VISITS_MAX: usize = 16;

/// Visitors that hold no reference get the places that the holders leave, but at least this many, because a ticket is
/// shown only over the link. A further one closes the oldest of their visits.
pub const NEW_VISITS_MIN: usize = 4;

/// A visitor closes a visit that has been unused for this long, in milliseconds. Its host waits twice as long, so that it
/// closes no link on which an honest visitor is about to call.
pub const VISIT_IDLE_MS: u64 = 30_000;

/// The interval at which open visits are checked, in milliseconds.
const CHECK_MS: u64 = 5_000;

/// Whether a visit may carry `message`.
pub(crate) fn is_for_visits(message: &Message<'_>) -> bool {
    matches!(
        namespace_of(message),
        Some(REFERENCES_NAMESPACE | BLOCKS_NAMESPACE)
    ) || notice_in(message).is_some()
}

impl LinkTable {
    /// The latest visit between this node and `peer`.
    pub(crate) fn visit_to(&self, peer: Did) -> Option<LinkId> {
        let visits = self.of(peer).filter(|(_, link)| link.is_open_visit());
        let latest = visits.max_by_key(|(_, link)| link.order_up);
        latest.map(|(id, _)| id)
    }

    /// The link for references to `peer`, which may be a visit.
    pub(crate) fn any_to(&self, peer: Did) -> Option<LinkId> {
        self.to(peer).or_else(|| self.visit_to(peer))
    }

    /// This node's part in the visit, if that is its only link to `peer`.
    pub(crate) fn sole_visit(&self, peer: Did) -> Option<Visit> {
        self.link(self.any_to(peer)?)?.visit
    }

    /// Whether the frames of `peer` come from a visit. They may outlast their link.
    pub(crate) fn is_visitor(&self, peer: Did) -> bool {
        let latest = self.of(peer).max_by_key(|(_, link)| link.order_up);
        latest.is_some_and(|(_, link)| link.visit.is_some())
    }

    /// The open visits, oldest first.
    pub(crate) fn visits(&self) -> Vec<(LinkId, Did, Visit)> {
        let mut open = Vec::from_iter(self.links.iter().filter(|(_, link)| link.is_open_visit()));
        open.sort_by_key(|(_, link)| link.order_up);
        open.into_iter()
            .filter_map(|(&id, link)| Some((id, link.peer, link.visit?)))
            .collect()
    }
}

impl Link {
    fn is_open_visit(&self) -> bool {
        self.visit.is_some() && self.carries()
    }
}

impl Peer {
    /// Whether the link that `peer` has opened last is a visit, which carries only references.
    pub fn is_visit(&self, peer: Did) -> bool {
        self.policies.gate().visit(peer).is_some()
    }

    /// The visits that are up, including those that are closing. [`links`](Self::links) leaves them out.
    pub fn visit_links(&self) -> impl Iterator<Item = LinkId> {
        let links = self.links.links.iter();
        let visits = links.filter(|(_, link)| link.up && link.visit.is_some());
        visits.map(|(&id, _)| id)
    }

    /// Whether references reach `peer` directly, over a full link or a visit.
    pub fn has_reference_link(&self, peer: Did) -> bool {
        self.links.any_to(peer).is_some()
    }

    pub(crate) fn visit_up(&mut self, link: LinkId, peer: Did, visit: Visit, now: Now) {
        // The membership may have changed since the handshake.
        let is_allowed = self.policies.gate().allows_visit(peer, visit);
        let Some(slot) = is_allowed.then(|| self.engine.claim_slot(peer)).flatten() else {
            return self.effects.push_back(Effect::Close { link });
        };
        self.links.up(link, peer, slot, now.steady_ms);
        if let Some(state) = self.links.links.get_mut(&link) {
            state.visit = Some(visit);
        }
        self.reference_link_changed(peer, now);
        self.close_surplus_visits(now);
        self.settle(now);
    }

    pub(crate) fn visits_timeout(&mut self, now: Now) {
        let due_ms = self.links.visits_due_ms;
        if due_ms.is_some_and(|due_ms| due_ms <= now.steady_ms) {
            self.close_surplus_visits(now);
        }
    }

    /// Closes the visits that are idle or beyond a limit, and schedules the next check.
    fn close_surplus_visits(&mut self, now: Now) {
        let mut holders = Vec::new();
        let mut newcomers = Vec::new();
        for (link, peer, visit) in self.links.visits() {
            let references = self.references();
            let is_holder = references.is_some_and(|references| references.is_holder(peer));
            let last_use_ms = references.and_then(|references| references.last_use_ms(peer, now));
            let Some(state) = self.links.links.get_mut(&link) else {
                continue;
            };
            state.used_ms = state.used_ms.max(last_use_ms.unwrap_or_default());
            let used_ms = state.used_ms;
            let idle_ms = now.steady_ms.saturating_sub(used_ms);
            match visit {
                Visit::Made if idle_ms >= VISIT_IDLE_MS => self.close_visit(link),
                Visit::Made => {}
                Visit::Hosted if idle_ms >= 2 * VISIT_IDLE_MS => self.close_visit(link),
                Visit::Hosted if is_holder => holders.push((used_ms, link)),
                Visit::Hosted => newcomers.push(link),
            }
        }
        let newcomers_max = VISITS_MAX.saturating_sub(holders.len()).max(NEW_VISITS_MIN);
        // The sort is stable, so the older of two equally idle visits closes first.
        holders.sort_by_key(|(used_ms, _)| *used_ms);
        for &(_, link) in holders.iter().rev().skip(VISITS_MAX) {
            self.close_visit(link);
        }
        for &link in newcomers.iter().rev().skip(newcomers_max) {
            self.close_visit(link);
        }
        let has_visits = self.links.links.values().any(Link::is_open_visit);
        self.links.visits_due_ms = has_visits.then_some(now.steady_ms.saturating_add(CHECK_MS));
    }

    pub(crate) fn visit_down(&mut self, link: LinkId, peer: Did, now: Now) {
        self.handle_orphans(link, peer, now);
        self.abandon_lanes(link, peer, now);
        if !self.has_reference_link(peer) {
            self.reference_link_changed(peer, now);
        }
        self.settle(now);
    }

    /// Closes the visits that the present membership rules out.
    pub(crate) fn review_visits(&mut self) {
        for (link, peer, visit) in self.links.visits() {
            if !self.policies.gate().allows_visit(peer, visit) {
                self.close_visit(link);
            }
        }
    }

    pub(crate) fn close_visit(&mut self, link: LinkId) {
        self.effects.push_back(Effect::Close { link });
        self.links.gone(link);
    }

    /// Whether a payload that came over a visit from `visitor` may be admitted.
    pub(crate) fn visit_carries(&self, payload: &Verified<Payload>, visitor: Did) -> bool {
        let stream = payload.stream();
        stream.origin == visitor
            && stream.destination == self.did
            && payload.chunk().is_none()
            && is_for_visits(&payload.message())
    }

    /// The visit that the send `id` takes, if it may and its destination has no full link.
    pub(crate) fn visit_route(&self, id: SendId, to: Did) -> Option<(LinkId, RelayFields)> {
        if !self.services.may_take_visit(id) || self.links.to(to).is_some() {
            return None;
        }
        Some((self.links.visit_to(to)?, RelayFields::direct(to)))
    }
}
