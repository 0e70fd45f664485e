//! The leaf role: a node that uses the overlay without a position in the ring.
//!
//! - A leaf announces its role on each link (`links`). The first ring node that accepts is its
//!   **gateway** and carries its traffic.
//! - Every route to a DID visits the ring nodes directly before and after it. The leaf registers
//!   its gateway with these two **registrars** (`registration`), which redirect its messages there.
//! - Once they are stable, the gateway renews these registrations for the leaf (`renewal`).
//! - A ring node keeps its leaves and their registrations apart from the ring (`serving`).
//!
//! Invariant: once a link is known to lead to a leaf, it is no next hop for another destination and
//! appears in no reply to a lookup. Closing it therefore changes no other route.

mod links;
mod registration;
mod renewal;
mod serving;
mod switch;

use overlane_core::ordered::OrderedMap;
use overlane_core::ring::{
    LeafMessage, RenewalMessage, RequestId, Ring, RingAnswer, RingError, RoutingMessage,
};
use overlane_core::{Backoff, Coded, Did};

use super::{Context, RingState, Role, Router};
use crate::links::LinkTable;
use crate::{LinkId, Now};

use links::LeafLinks;
use registration::Registration;
pub(super) use serving::Serving;
pub use serving::{LEAF_LEASE_MS, LEAF_ROUTES_MAX};

/// Nodes whose refusal a leaf remembers. The one that expires first is evicted.
const REFUSALS_MAX: usize = 64;

/// How long a leaf avoids a node that does not support leaves.
const UNSUPPORTED_RETRY_MS: u64 = 300_000;

/// How long it avoids a node after other refusals in a row. Jitter adds up to a third.
const REFUSED_RETRY: Backoff = Backoff::new(8_000, 30_000);

/// A leaf's connection to the overlay.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct LeafStatus {
    /// The ring node that accepted this leaf and carries its traffic.
    pub gateway: Option<Did>,
    /// The ring nodes that redirect this leaf's messages to its gateway. Without one, only linked
    /// nodes are sure to reach it.
    pub registrars: Vec<Did>,
    /// The nodes that recently refused to serve this leaf, each with the error code.
    pub refused: Vec<(Did, &'static str)>,
}

/// Why a node does not serve a leaf.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Coded)]
pub(crate) enum LeafRefusal {
    /// The other node runs a release without the leaf role. A leaf cannot link to it, and is reachable only if one of
    /// the two ring nodes next to its DID supports leaves.
    #[code("leaf/unsupported", Unreachable)]
    #[remedy = "upgrade that node, join through a newer one, or set `role` to \"ring\""]
    Unsupported,
    /// A ring node has reached its limit of linked leaves, `leaves.max`, or of registered leaves. The leaf keeps
    /// retrying, at least every 40 seconds.
    #[code("leaf/full", RefusedByBound)]
    #[remedy = "join through another node, or ask that node's operator to raise `leaves.max`"]
    Full,
    /// A leaf tried to register with a node that is not next to its DID on the ring. This happens while nodes join or
    /// leave.
    #[code("leaf/not_responsible", Unreachable)]
    #[remedy = "no action needed; the leaf repeats its lookup"]
    NotResponsible,
    /// It did not reply.
    #[code(like = RingError::NoAnswer)]
    NoAnswer,
}

impl LeafRefusal {
    fn of(result: &Result<RingAnswer, RingError>) -> Self {
        match result {
            Err(RingError::Declined { code, .. }) => [Self::Full, Self::NotResponsible]
                .into_iter()
                .find(|refusal| refusal.code() == code)
                .unwrap_or(Self::Unsupported),
            Err(_) => Self::NoAnswer,
            Ok(_) => Self::Unsupported,
        }
    }
}

/// The purpose of a leaf's request.
#[derive(Debug, Clone, Copy)]
enum Request {
    Attach(Did, LinkId),
    Lookup,
    Register(Did),
    Maintain,
}

/// The state of a node that is a leaf.
#[derive(Debug, Default)]
pub(super) struct Leaf {
    links: LeafLinks,
    registration: Registration,
    requests: OrderedMap<RequestId, Request>,
    /// Each refusal, when the node may be tried again, and how many came in a row.
    refusals: OrderedMap<Did, (LeafRefusal, u64, u32)>,
    /// Differs between leaves, so that those refused together do not return together.
    jitter: u64,
    is_metered: bool,
}

impl Leaf {
    fn new(jitter: u64) -> Self {
        Self {
            jitter,
            ..Self::default()
        }
    }

    fn note_refusal(&mut self, by: Did, refusal: LeafRefusal, now: Now) {
        if self.refusals.len() >= REFUSALS_MAX
            && let Some((&first, _)) = self
                .refusals
                .iter()
                .min_by_key(|(_, (_, until_ms, _))| *until_ms)
        {
            self.refusals.remove(&first);
        }
        let mut count = self.refusals.get(&by).map_or(0, |&(.., count)| count);
        let pause_ms = REFUSED_RETRY.next_ms(&mut count);
        let retry_ms = match refusal {
            LeafRefusal::Unsupported => UNSUPPORTED_RETRY_MS,
            _ => pause_ms + (self.jitter ^ now.steady_ms) % (pause_ms / 3),
        };
        let until_ms = now.steady_ms.saturating_add(retry_ms);
        self.refusals.insert(by, (refusal, until_ms, count));
    }

    /// The refusal of `node`, while it is to be avoided.
    fn refusal(&self, node: Did, now: Now) -> Option<LeafRefusal> {
        let &(refusal, until_ms, _) = self.refusals.get(&node)?;
        (until_ms > now.steady_ms).then_some(refusal)
    }
}

/// The leaf message in a reply.
pub(super) fn reply_of(result: &Result<RingAnswer, RingError>) -> Option<LeafMessage> {
    match result {
        Ok(RingAnswer::Answered(bytes)) => LeafMessage::from_bytes(bytes).ok(),
        _ => None,
    }
}

impl RingState {
    /// Whether `peer` is linked and one end of that link is a leaf.
    pub(super) fn is_off_ring_link(&self, peer: Did) -> bool {
        match self.role.leaf() {
            Some(leaf) => leaf.links.contains(peer),
            None => self.serving.has_leaf(peer),
        }
    }

    /// The number of linked peers that count against the link limit.
    pub(super) fn link_count(&self) -> usize {
        match self.role.leaf() {
            Some(leaf) => leaf.links.count(),
            None if self.budget.is_shared() => self.linked.len() + self.serving.leaf_count(),
            // Guests are shown here for as long as they fit.
            None => self
                .ring_link_count()
                .max((self.ring_link_count() + self.seated_guests()).min(self.unreserved_slots())),
        }
    }

    /// The number of links to ring nodes, without guests in the leaves' slots and links that may yet turn out to be leaves.
    pub(super) fn ring_link_count(&self) -> usize {
        let undecided = self.serving.undecided.len();
        self.linked
            .len()
            .saturating_sub(undecided + self.seated_guests())
    }

    /// The first hop of a trace to `destination`, if the leaf role decides it.
    pub(super) fn leaf_first_hop(&self, destination: Did) -> Option<Did> {
        if self.role.leaf().is_some() || self.is_off_ring_link(destination) {
            return self.route(destination, false).next_hop();
        }
        self.gateway_of(destination)
    }

    /// Whether this is a leaf whose gateway keeps it registered. Its registrars then announce its mail.
    pub(crate) fn is_maintained(&self) -> bool {
        let leaf = self.role.leaf();
        leaf.is_some_and(|leaf| leaf.registration.is_maintained())
    }

    pub(crate) fn is_metered(&self) -> bool {
        self.role.leaf().is_some_and(|leaf| leaf.is_metered)
    }

    /// The ring nodes that hold this node's mail, nearest first, and possibly more.
    pub(crate) fn own_holders(&self) -> &[Did] {
        match &self.role {
            Role::Leaf { leaf, .. } | Role::Detached { leaf, .. } => leaf.registration.holders(),
            Role::Member { chord } => chord.members().successors(),
            Role::Unjoined => &[],
        }
    }

    pub(crate) fn set_metered(&mut self, is_metered: bool) {
        if let Some(leaf) = self.role.leaf_mut() {
            leaf.is_metered = is_metered;
        }
    }

    pub(crate) fn is_leaf(&self) -> bool {
        self.role.leaf().is_some()
    }

    pub(crate) fn leaf_status(&self) -> Option<LeafStatus> {
        let leaf = self.role.leaf()?;
        let refusals = leaf.refusals.iter();
        Some(LeafStatus {
            gateway: leaf.links.gateway(),
            registrars: leaf.registration.registrars(),
            refused: refusals
                .map(|(&by, (refusal, ..))| (by, refusal.code()))
                .collect(),
        })
    }

    pub(crate) fn leaf_retry_ms(&self, node: Did) -> Option<u64> {
        Some(self.role.leaf()?.refusals.get(&node)?.1)
    }

    pub(crate) fn is_leaf_link(&self, peer: Did) -> bool {
        match self.role.leaf() {
            Some(leaf) => leaf.links.is_leaf(peer),
            None => self.serving.has_leaf(peer),
        }
    }

    pub(crate) fn is_attaching(&self, peer: Did) -> bool {
        let leaf = self.role.leaf();
        leaf.is_some_and(|leaf| leaf.links.is_attaching(peer))
    }

    pub(crate) fn leaves(&self, links: &LinkTable) -> Vec<Did> {
        let mut leaves: Vec<Did> = links.iter().map(|(_, peer)| peer).collect();
        leaves.retain(|&peer| self.is_leaf_link(peer));
        leaves.sort_unstable();
        leaves.dedup();
        leaves
    }

    /// Whether this is a leaf that `node` has recently refused.
    pub(super) fn was_refused_by(&self, node: Did, now: Now) -> bool {
        let leaf = self.role.leaf();
        leaf.is_some_and(|leaf| leaf.refusal(node, now).is_some())
    }

    pub(super) fn leaf_due_ms(&self) -> Option<u64> {
        match self.role.leaf() {
            Some(leaf) => {
                let due = [leaf.links.due_ms(), leaf.registration.due_ms()];
                due.into_iter().flatten().min()
            }
            None => self.serving.due_ms(),
        }
    }
}

impl<C: Context> Router<'_, C> {
    pub(crate) fn join_as_leaf(&mut self, seed: [u8; 32], now: Now) {
        let leaf = Leaf::new(super::config_of(seed).seed);
        let linked = std::mem::take(&mut self.state().linked);
        let ring = Ring::new_leaf(self.view().own, super::config_of(seed), now.steady_ms);
        self.state().role.join_as_leaf(ring, leaf);
        self.state().seed_ids(seed);
        for peer in linked {
            self.links_changed(peer, now);
        }
    }

    /// Answers a leaf's request. `carrier` is the linked peer that brought it.
    pub(super) fn take_leaf_request(
        &mut self,
        (from, via, id): (Did, Option<Did>, RequestId),
        bytes: &[u8],
        carrier: Did,
        now: Now,
    ) {
        if from == carrier
            && let Some(reply) = self.state().take_spare_request(from, bytes, now)
            && let Some(ring) = self.state().role.chord_mut()
        {
            // Through a waypoint, it could arrive after a newer introduction.
            return ring.answer(from, None, id, Ok(reply));
        }
        let reply = match (LeafMessage::from_bytes(bytes), self.view().is_leaf()) {
            // It describes a link, so it counts only on that link.
            (Ok(LeafMessage::Attach { .. }), _)
                if carrier != from || self.is_attach_outdated(from) =>
            {
                return;
            }
            (Ok(LeafMessage::Attach { .. }), true) => Ok(LeafMessage::AlsoLeaf),
            (Ok(LeafMessage::Attach { standby }), false) => self.attach_leaf(from, standby, now),
            (Ok(LeafMessage::Register { .. }), true) => Err(LeafRefusal::NotResponsible),
            (Ok(LeafMessage::Register { gateway }), false) => {
                self.state().register_leaf(from, gateway, now)
            }
            _ => Err(LeafRefusal::Unsupported),
        };
        let reply = match (
            RenewalMessage::from_bytes(bytes),
            RoutingMessage::from_bytes(bytes),
        ) {
            (Ok(request), _) => self.state().take_renewal_request(from, request, now),
            (_, Ok(request)) => self
                .take_routing_request(from, carrier, &request, now)
                .ok_or(LeafRefusal::Unsupported),
            _ => reply.map(|message| message.to_bytes()),
        };
        if let Err(refusal) = reply {
            crate::counters::count(&mut self.cx.counters().offers_declined, refusal.code());
        }
        if let Some(ring) = self.state().role.chord_mut() {
            ring.answer(
                from,
                via,
                id,
                reply.map_err(|refusal| refusal.code().to_owned()),
            );
        }
    }

    /// Takes the result of a request. Returns whether the leaf role made it.
    pub(super) fn leaf_answered(
        &mut self,
        id: RequestId,
        result: &Result<RingAnswer, RingError>,
        now: Now,
    ) -> bool {
        let leaf = self.state().role.leaf_mut();
        match leaf.and_then(|leaf| leaf.requests.remove(&id)) {
            Some(Request::Attach(peer, link)) => self.attach_answered(peer, link, result, now),
            Some(Request::Lookup) => self.state().lookup_answered(result, now),
            Some(Request::Register(node)) => self.register_answered(node, result, now),
            Some(Request::Maintain) => self.state().maintain_answered(result),
            None => return self.state().renewal_answered(id, result, now),
        }
        true
    }

    pub(super) fn leaf_timeout(&mut self, now: Now) {
        if self.view().is_leaf() {
            self.leaf_links_timeout(now);
            self.refresh_registration(now);
        } else {
            self.serving_timeout(now);
            self.state().renewals_timeout(now);
        }
    }

    pub(super) fn close_link_to(&mut self, peer: Did, now: Now) {
        if let Some(link) = self.links().to(peer) {
            self.cx.close_link(link);
            self.links_changed(peer, now);
        }
    }
}
