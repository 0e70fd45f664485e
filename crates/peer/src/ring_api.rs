//! The peer's public routing methods, which forward to [`crate::ring`].

use std::net::SocketAddr;

use overlane_core::Did;
use overlane_core::replay::Bound;
use overlane_core::ring::{Ring, Route, ServerAddress};

use crate::ring::routing::{LinkOrigin, Release, RoutingOptions, Spares};
use crate::{Ask, AskId, LeafStatus, Limits, NeighbourStatus, Now, OfferId, Peer, Relaying};

/// A leaf that has not been refused again for this long counts as offline.
const LEAF_REFUSAL_LIFE_MS: u64 = 3_600_000;

impl Peer {
    // The ring and its links.

    /// This node's part of the ring; `None` until it joins one.
    pub fn ring(&self) -> Option<&Ring> {
        self.ring.chord()
    }

    /// The neighbours that this node's ring position needs, most important first, and how each is
    /// reached.
    pub fn neighbours(&self) -> Vec<NeighbourStatus> {
        self.ring.neighbours()
    }

    /// Where a message for `destination` goes from here.
    pub fn route(&self, destination: Did) -> Route {
        self.ring.route_to(destination)
    }

    /// Joins the ring: finds neighbours and fingers through the linked peers, and answers other
    /// nodes. `seed` must be random: jitter and the ids of control messages are derived from it.
    pub fn join_ring(&mut self, seed: [u8; 32], now: Now) {
        self.join_ring_with(seed, now, |ring| ring);
    }

    /// Like [`join_ring`](Self::join_ring), but passes the new ring through `prepare` first. A
    /// simulation injects faults this way.
    pub fn join_ring_with(&mut self, seed: [u8; 32], now: Now, prepare: impl FnOnce(Ring) -> Ring) {
        self.seed_mail(&seed);
        self.ring.join(seed, now, prepare);
        self.settle(now);
    }

    /// Whether a route to `destination` has failed recently. It is then probably offline, although a detour may still reach it.
    #[doc(hidden)]
    pub fn has_failed_route(&self, destination: Did, now: Now) -> bool {
        self.ring.has_failed_route(destination, now)
    }

    /// Lets the outbox turn to mail when the first route to a destination fails, instead of when all have failed.
    #[doc(hidden)]
    pub fn mail_early(&mut self, is_early: bool) {
        self.services.delivery.reports_early = is_early;
    }

    /// Leaves the ring: notifies the neighbours, and makes no more requests.
    pub fn leave_ring(&mut self, now: Now) {
        self.leave_rooms(now);
        self.ring.leave();
        self.settle(now);
    }

    /// Whether the notices of [`leave_ring`](Self::leave_ring) are in the neighbours' lanes, or
    /// there is no neighbour to notify.
    pub fn has_left(&self) -> bool {
        self.ring.leave_notices_sent()
    }

    /// The link that an [`Effect::Connect`](crate::Effect::Connect) requested could not be opened.
    pub fn handle_connect_failed(&mut self, peer: Did, code: &'static str, now: Now) {
        self.ring.handle_connect_failed(peer, code, now);
        self.settle(now);
    }

    /// Limits what this node forwards. Without this call it forwards everything.
    pub fn set_relaying(&mut self, relaying: Relaying, now: Now) {
        self.ring.set_relaying(relaying, now);
    }

    /// Sends a request to another node. The answer comes as [`Effect::Asked`](crate::Effect::Asked).
    /// A request to this node itself fails, because no relay would forward it.
    pub fn ask(&mut self, id: AskId, ask: Ask, now: Now) {
        self.router().ask(id, ask, now);
        self.settle(now);
    }

    /// The driver's answer to an [`Effect::Offered`](crate::Effect::Offered): the signed answer, or
    /// a code.
    pub fn handle_offer_answered(
        &mut self,
        offer: OfferId,
        answer: Result<Vec<u8>, &'static str>,
        now: Now,
    ) {
        if self.ring.handle_offer_answered(offer, answer) {
            self.settle(now);
        }
    }

    /// Applies these limits. The link limit is capped at the number of connection slots.
    pub fn set_limits(&mut self, limits: &Limits) {
        self.ring.set_links_max(limits.links_max);
        self.outbound.set_max_bytes(limits.sends_max_bytes);
        self.inbound
            .dispatch
            .set_max_bytes(limits.dispatch_max_bytes);
        self.inbound.chunks.set_max_bytes(limits.chunks_max_bytes);
    }

    /// Marks a peer as configured by the user, so that its links are never evicted.
    pub fn pin(&mut self, peer: Did) {
        self.ring.pin(peer);
    }

    /// Undoes [`pin`](Self::pin).
    pub fn unpin(&mut self, peer: Did) {
        self.ring.unpin(peer);
    }

    // Leaves.

    /// Joins the overlay as a leaf, in place of [`join_ring`](Self::join_ring). A leaf is reachable
    /// by its DID, but forwards nothing and holds no mail for others. `seed` must be random.
    pub fn join_as_leaf(&mut self, seed: [u8; 32], now: Now) {
        self.seed_mail(&seed);
        self.router().join_as_leaf(seed, now);
        self.settle(now);
    }

    /// Keeps a leaf to one link: it opens no standby link and none to other leaves, and declines offers.
    /// Call it after [`join_as_leaf`](Self::join_as_leaf). It does nothing on a ring node.
    pub fn set_metered(&mut self, is_metered: bool) {
        self.ring.set_metered(is_metered);
    }

    /// Whether this node is a leaf, or uses the leaf protocol because it [is detached](Self::is_detached).
    pub fn is_leaf(&self) -> bool {
        self.ring.is_leaf()
    }

    /// This leaf's connection to the overlay; `None` on a ring node.
    pub fn leaf_status(&self) -> Option<LeafStatus> {
        self.ring.leaf_status()
    }

    /// Until when, on the monotonic clock, a driver should not redial a node that refused this leaf.
    pub fn leaf_retry_ms(&self, node: Did) -> Option<u64> {
        self.ring.leaf_retry_ms(node)
    }

    /// Whether `peer` is a linked leaf.
    pub fn is_leaf_link(&self, peer: Did) -> bool {
        self.ring.is_leaf_link(peer)
    }

    /// On a leaf, whether the link to `peer` still waits for its role to be accepted.
    pub fn is_attaching(&self, peer: Did) -> bool {
        self.ring.is_attaching(peer)
    }

    /// The linked leaves.
    pub fn leaves(&self) -> Vec<Did> {
        self.ring.leaves(&self.links)
    }

    /// Whether some link leads to a node that is not known to be a leaf.
    pub fn has_ring_link(&self) -> bool {
        !self.ring.is_alone()
    }

    /// The most leaves that this node links to at once.
    pub fn leaves_max(&self) -> usize {
        self.ring.leaf_limit()
    }

    /// Sets the most leaves that this ring node serves. With `None` it follows the link limit.
    pub fn set_leaves_max(&mut self, leaves_max: Option<usize>) {
        self.ring.set_leaves_max(leaves_max);
    }

    /// The usage of that limit; `None` on a leaf.
    pub fn leaves_bound(&self) -> Option<Bound> {
        self.ring.leaves_bound()
    }

    /// How often a leaf without a gateway was refused, and when last, on the monotonic clock.
    pub fn leaves_refused(&self) -> (u64, Option<u64>) {
        self.ring.leaves_refused()
    }

    /// The refused leaves that have not been accepted since, each with the monotonic time of its
    /// last refusal.
    pub fn refused_leaves(&self) -> Vec<(Did, u64)> {
        self.ring.refused_leaves()
    }

    /// Gives the gate the refusals of the leaf role, by which the outbox explains why messages wait.
    pub(crate) fn share_leaf_refusals(&self, now: Now) {
        let is_gateway_full = !self.is_detached()
            && self.leaf_status().is_some_and(|leaf| {
                leaf.gateway.is_none() && leaf.refused.iter().any(|(_, code)| *code == "leaf/full")
            });
        let refused = self.refused_leaves().into_iter();
        let recent = refused
            .filter(|(_, at_ms)| now.steady_ms.saturating_sub(*at_ms) < LEAF_REFUSAL_LIFE_MS);
        let leaves = recent.map(|(leaf, _)| leaf).collect();
        self.policies
            .gate()
            .note_leaf_refusals(is_gateway_full, leaves);
    }

    // Adaptive routing.

    /// Lets a ring node adapt its routes. Call it before the first link, and report each link that was dialled by URL
    /// to [`note_link_origin`](Self::note_link_origin). It does nothing on a leaf, or outside a ring.
    #[doc(hidden)]
    pub fn adapt_routing(&mut self, options: RoutingOptions) {
        self.ring.adapt_routing(options);
    }

    /// Whether this ring node currently routes through a gateway. [`is_leaf`](Self::is_leaf) is then true as well.
    pub fn is_detached(&self) -> bool {
        self.ring.is_detached()
    }

    /// The neighbours that answer offers, but to which no link opens. On a detached node, those that made it leave.
    pub fn unlinkable(&self) -> Vec<Did> {
        self.ring.unlinkable()
    }

    /// Whether the driver should dial the [known servers](Self::known_servers) although it has links, because those may
    /// lead only to the same site, or because a ring neighbour can be linked only by its URL.
    #[doc(hidden)]
    pub fn seeks_server(&self) -> bool {
        self.ring.seeks_server()
    }

    /// The peers that have closed their link for lack of slots, and that the driver should not dial for now.
    #[doc(hidden)]
    pub fn releases(&self) -> impl Iterator<Item = (Did, Release)> {
        self.ring.releases()
    }

    /// Reports a link that was dialled by URL, just before [`handle_link_up`](Self::handle_link_up). `address` is where
    /// the peer accepts offers, as seen from this node.
    #[doc(hidden)]
    pub fn note_link_origin(
        &mut self,
        peer: Did,
        origin: LinkOrigin,
        address: Option<SocketAddr>,
        now: Now,
    ) {
        self.router().note_link_origin(peer, origin, address, now);
    }

    /// Reports that a linked node is a configured peer, whichever end opened the link and for whatever reason.
    #[doc(hidden)]
    pub fn note_configured(&mut self, peer: Did, now: Now) {
        self.router().note_configured(peer, now);
    }

    /// Reports that the user has dropped a configured peer, which then no longer counts as a server.
    #[doc(hidden)]
    pub fn note_dropped(&mut self, peer: Did, now: Now) {
        self.router().note_dropped(peer, now);
    }

    /// The servers that configured peers have introduced. The driver saves them with its neighbours' addresses.
    #[doc(hidden)]
    pub fn known_servers(&self) -> &[ServerAddress] {
        self.ring.known_servers()
    }

    /// This node's servers, whether or not they are linked, the configured ones first. A configured leaf has only its
    /// gateway.
    #[doc(hidden)]
    pub fn servers(&self) -> Vec<Did> {
        self.ring.servers()
    }

    /// What this node knows of spare servers.
    #[doc(hidden)]
    pub fn spares(&self) -> &Spares {
        self.ring.spares()
    }

    /// The same, for the driver's inputs.
    #[doc(hidden)]
    pub fn spares_mut(&mut self) -> &mut Spares {
        self.ring.spares_mut()
    }
}
