//! Visits: links between nodes that share no overlay, for the holder of a ticket to a file or an object.
//!
//! Invariant: a visit carries only the references and blocks that its two ends exchange with each other. The table's
//! other queries leave it out, so the ring, mail, queues and groups never see it.

use overlane_core::Did;
use overlane_core::identity::Verified;
use overlane_core::transaction::{Message, Payload, RelayFields};
use overlane_policy::membership::Visit;

use super::{Link, LinkTable};
use crate::refs::{BLOCKS_NAMESPACE, REFERENCES_NAMESPACE};
use crate::services::namespace_of;
use crate::{Effect, LinkId, Now, Peer, SendId};

/// The most visits that a node hosts at once. A further one closes the oldest, whose node dials again if it needs to.
const VISITS_MAX: usize = 16;

/// Whether a visit may carry `message`.
pub(crate) fn is_for_visits(message: &Message<'_>) -> bool {
    matches!(
        namespace_of(message),
        Some(REFERENCES_NAMESPACE | BLOCKS_NAMESPACE)
    )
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
        let mut hosted = self.links.visits();
        hosted.retain(|(.., visit)| *visit == Visit::Hosted);
        for &(link, ..) in hosted.iter().rev().skip(VISITS_MAX) {
            self.close_visit(link);
        }
        self.reference_link_changed(peer, now);
        self.settle(now);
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
