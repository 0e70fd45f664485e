//! Spare servers: a node claims URLs, its configured peer tests them, and that peer's other members save them.
//!
//! A member asks once for each link, and its server then sends every change, so an idle team pays nothing. `member` and
//! `introducer` are the two ends, and `probes` schedules the tests.
//!
//! Invariants:
//!
//! - **Tested first.** A node introduces only URLs at which it has itself seen that server answer.
//! - **No private probing.** A claim leads to no private address but the one at which the claimant is seen, and members
//!   outside that network do not get even that one.

mod introducer;
mod member;
mod probes;

use std::net::{IpAddr, SocketAddr};

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_core::ring::{LeafMessage, RequestId, RingAnswer, RingError};
use overlane_core::signal::Source;
use overlane_signal::spares::{CLAIMED_MAX, Claim, Introduction, KnownSpare, Spare, SpareMessage};
use overlane_signal::url::NodeUrl;

use super::LinkOrigin;
use crate::Now;
use crate::ring::{Context, RingState, Router};

pub use member::Reachability;

/// Changes within this time share one review.
const REVIEW_DELAY_MS: u64 = 200;

/// The most requests in flight, so that a change cannot use up the ring's. Further ones wait.
const REQUESTS_MAX: usize = 32;

/// What a node knows of spare servers, and what it tells others.
#[derive(Debug, Default)]
pub struct Spares {
    is_on: bool,
    claim: Claim,
    /// The addresses of this machine's interfaces.
    own_hosts: Vec<IpAddr>,
    /// The linked nodes.
    contacts: OrderedMap<Did, Contact>,
    member: member::Member,
    probes: probes::Probes,
    requests: OrderedMap<RequestId, Request>,
    review_ms: Option<u64>,
}

#[derive(Debug, Default)]
struct Contact {
    /// The link's remote address, with the port that the node has announced.
    address: Option<SocketAddr>,
    /// The address from which it has dialled this node's URL.
    source: Option<Source>,
    /// The URL at which this node has dialled it.
    dialled: Option<NodeUrl>,
    claim: Option<Claim>,
    /// Whether it is a configured peer that has yet to get this node's claim.
    needs_claim: bool,
    /// Whether it has asked for introductions.
    is_subscribed: bool,
    sent: Option<Introduction>,
    received: Option<Introduction>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Request {
    Announce(Did),
    Introduce(Did),
}

impl Spares {
    /// Starts with the spares of an earlier run. The driver must then carry out [probes](Self::poll_probe).
    pub fn start(&mut self, saved: Vec<KnownSpare>, now: Now) {
        (self.is_on, self.member.known) = (true, saved);
        self.review_soon(now);
    }

    /// Sets where this node accepts offers.
    pub fn set_claim(&mut self, mut claim: Claim, now: Now) {
        claim.urls.truncate(CLAIMED_MAX);
        if self.claim != claim {
            self.claim = claim;
            for contact in self.contacts.values_mut() {
                contact.needs_claim |= contact.received.is_some();
            }
            self.review_soon(now);
        }
    }

    /// Reports this machine's addresses, and whether STUN shows that peers see another one.
    pub fn set_own_hosts(&mut self, hosts: Vec<IpAddr>, is_translated: bool) {
        (self.own_hosts, self.member.is_translated) = (hosts, is_translated);
    }

    /// Reports where a peer accepts offers, as seen on its new link.
    pub fn note_address(&mut self, peer: Did, address: Option<SocketAddr>) {
        if self.is_on {
            self.contacts.entry(peer).or_default().address = address;
        }
    }

    /// Reports the URL that was dialled for a new link.
    pub fn note_dialled(&mut self, peer: Did, url: NodeUrl) {
        if self.is_on {
            self.contacts.entry(peer).or_default().dialled = Some(url);
        }
    }

    /// The next node whose [URLs](Spare::restricted_urls) the driver must test.
    pub fn poll_probe(&mut self) -> Option<Spare> {
        self.probes.poll()
    }

    /// Reports the URLs of a probe at which that node has answered.
    pub fn handle_probed(&mut self, did: Did, passed: &[NodeUrl], now: Now) {
        self.probes.finish(did, passed, now);
        self.review_soon(now);
    }

    pub(super) fn is_on(&self) -> bool {
        self.is_on
    }

    pub(super) fn stop(&mut self) {
        self.is_on = false;
    }

    pub(super) fn has_stated_url(&self) -> bool {
        !self.claim.urls.is_empty()
    }

    pub(super) fn note_origin(
        &mut self,
        peer: Did,
        origin: LinkOrigin,
        address: Option<SocketAddr>,
    ) {
        self.note_address(peer, address);
        match (self.contacts.get_mut(&peer), origin) {
            (Some(contact), LinkOrigin::Accepted(source)) => contact.source = Some(source),
            (Some(_), LinkOrigin::Configured) => self.member.note_configured(peer, address),
            _ => {}
        }
    }

    pub(super) fn linked(&mut self, peer: Did, now: Now) {
        if self.is_on {
            self.contacts.entry(peer).or_default().needs_claim = self.member.is_introducer(peer);
            self.review_soon(now);
            // The claim must precede Introduce, on which the peer would begin to test a guess.
            if self.member.is_introducer(peer) {
                self.review_ms = Some(now.steady_ms);
            }
        }
    }

    pub(super) fn unlinked(&mut self, peer: Did, now: Now) {
        self.contacts.remove(&peer);
        self.review_soon(now);
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.review_ms.filter(|_| self.is_on)
    }

    pub(super) fn review_soon(&mut self, now: Now) {
        let soon_ms = now.steady_ms.saturating_add(REVIEW_DELAY_MS);
        self.review_ms = Some(self.review_ms.map_or(soon_ms, |due_ms| due_ms.min(soon_ms)));
    }

    /// Takes the result of any ring request. Returns whether this module made it.
    pub(super) fn answered(
        &mut self,
        id: RequestId,
        result: &Result<RingAnswer, RingError>,
        now: Now,
    ) -> bool {
        let Some(request) = self.requests.remove(&id) else {
            return false;
        };
        match (request, result) {
            (Request::Announce(to), Ok(RingAnswer::Answered(bytes))) => {
                if let Ok(SpareMessage::Spares(introduction)) = SpareMessage::from_bytes(bytes) {
                    self.take_introduction(to, introduction, now);
                }
            }
            (_, Ok(_) | Err(RingError::Declined { .. })) => {}
            (_, Err(_)) => self.repeat(request),
        }
        self.review_soon(now);
        true
    }

    fn repeat(&mut self, request: Request) {
        let (Request::Announce(to) | Request::Introduce(to)) = request;
        match (self.contacts.get_mut(&to), request) {
            (Some(contact), Request::Announce(_)) => contact.needs_claim = true,
            (Some(contact), Request::Introduce(_)) => contact.sent = None,
            (None, _) => {}
        }
    }
}

impl RingState {
    pub(crate) fn spares(&self) -> &Spares {
        &self.routing.spares
    }

    pub(crate) fn spares_mut(&mut self) -> &mut Spares {
        &mut self.routing.spares
    }

    fn request_spares(&mut self, request: Request, message: &SpareMessage, now: Now) {
        let (Request::Announce(to) | Request::Introduce(to)) = request;
        let (ring, spares) = (self.role.chord_mut(), &mut self.routing.spares);
        match ring.map(|ring| ring.offer(to, message.to_bytes(), now.steady_ms)) {
            Some(Ok(id)) => _ = spares.requests.insert(id, request),
            Some(Err(_)) => {
                spares.repeat(request);
                spares.review_soon(now);
            }
            None => {}
        }
    }

    /// Returns the reply to a request that came on a link to `from`, or `None` if it is not one of this module's.
    pub(in crate::ring) fn take_spare_request(
        &mut self,
        from: Did,
        bytes: &[u8],
        now: Now,
    ) -> Option<Vec<u8>> {
        let spares = &mut self.routing.spares;
        let contact = spares.contacts.get_mut(&from)?;
        let reply = match SpareMessage::from_bytes(bytes).ok()? {
            SpareMessage::Announce(claim) => {
                (contact.claim, contact.is_subscribed, contact.sent) = (Some(claim), true, None);
                let tested = spares.probes.tested();
                SpareMessage::Spares(spares.changed_introduction(from, &tested)?).to_bytes()
            }
            SpareMessage::Spares(introduction) => {
                spares.take_introduction(from, introduction, now)?;
                LeafMessage::Accepted.to_bytes()
            }
            _ => return None,
        };
        spares.review_soon(now);
        Some(reply)
    }
}

impl<C: Context> Router<'_, C> {
    pub(super) fn review_spares(&mut self, now: Now) {
        let (ring_state, links) = self.cx.state_and_links();
        let spares = &mut ring_state.routing.spares;
        if spares.due_ms().is_none_or(|due_ms| due_ms > now.steady_ms) {
            return;
        }
        // A link that was refused at once is never reported as down.
        spares.contacts.retain(|&peer, _| links.to(peer).is_some());
        self.state().update_candidates(now);
        let spares = &mut self.state().routing.spares;
        spares.review_ms = spares.probes.start_due(now);
        spares.review_links();
        let tested = spares.probes.tested();
        for peer in Vec::from_iter(spares.contacts.keys().copied()) {
            if self.view().spares().requests.len() >= REQUESTS_MAX {
                break;
            }
            if let Some(claim) = self.state().spares_mut().claim_for(peer) {
                self.state().request_spares(
                    Request::Announce(peer),
                    &SpareMessage::Announce(claim),
                    now,
                );
            } else if let Some(introduction) = self
                .state()
                .spares_mut()
                .changed_introduction(peer, &tested)
            {
                self.state().request_spares(
                    Request::Introduce(peer),
                    &SpareMessage::Spares(introduction),
                    now,
                );
            }
        }
        let routing = &mut self.state().routing;
        let known = Vec::from_iter(routing.spares.known().iter().map(|known| known.spare.did));
        routing.servers.tested = tested.iter().map(|spare| spare.did).collect();
        if routing.is_on() && routing.servers.spares != known {
            routing.servers.spares = known;
            self.rank_gateways(now);
        }
        self.choose_relay_server(now);
    }
}
