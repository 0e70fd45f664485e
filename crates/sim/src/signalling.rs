//! Overlay signalling, as in the runtime: link offers and answers travel through the ring.

use overlane_core::identity::VerifyContext;
use overlane_core::lane::bounds::HANDSHAKE_DEADLINE_MS;
use overlane_core::ring::{RingAnswer, RingError};
use overlane_core::signal::{Answer, Offer, OfferDigest, Source};
use overlane_core::{Coded, Did};
use overlane_peer::LinkId;
use overlane_peer::driver::registry::Direction;
use overlane_peer::driver::registry::HandshakeError;
use overlane_peer::driver::rule::Mark;
use overlane_peer::{Ask, AskId, OfferId};

use super::dial::{ANSWER_SDP, IncomingOffer, lifetime};
use super::node::{NETWORK, seed_of};
use super::world::{Event, Incarnation, World};

/// How often a node whose offer was superseded checks for the winning link.
const CROSSED_EVERY_MS: u64 = 500;

/// The error code of an offer that the peer's simultaneous offer supersedes.
const CROSSED: &str = "link/crossed";

/// An outgoing offer in flight.
#[derive(Debug)]
pub(super) struct RingDial {
    peer: Did,
    id: LinkId,
    mark: Mark,
    digest: OfferDigest,
}

/// An offer that arrived through the ring.
#[derive(Debug)]
pub(super) struct RoutedOffer {
    pub(super) offer: OfferId,
    pub(super) from: Did,
    pub(super) by: Did,
    pub(super) bytes: Vec<u8>,
}

impl World<'_> {
    /// Sends an offer for a link that the ring needs.
    pub(super) fn connect(&mut self, incarnation: Incarnation, peer: Did) {
        let (nonce, now) = (*seed_of(&mut self.rng), self.now_at(incarnation.node));
        let sdp = format!("simulated offer {}", self.rng.next_u64());
        let Some(running) = self.process_of(incarnation) else {
            return;
        };
        let made = running.registry.begin(Direction::Outbound).and_then(|id| {
            let lifetime = lifetime(now.wall_ms);
            match Offer::sign(sdp, nonce, lifetime, &running.signer) {
                Ok(offer) => Ok((id, offer)),
                Err(error) => {
                    running.registry.remove(id);
                    Err(error.into())
                }
            }
        });
        let (id, offer) = match made {
            Ok(made) => made,
            Err(error) => return self.connect_failed(incarnation.node, peer, error.code()),
        };
        let mark = Mark {
            offerer: running.signer.did(),
            issued_ms: now.wall_ms,
            nonce,
        };
        running.next_ask += 1;
        let ask = AskId(running.next_ask);
        let digest = offer.digest();
        let dial = RingDial {
            peer,
            id,
            mark,
            digest,
        };
        running.dials.insert(ask, dial);
        let bytes = offer.to_bytes();
        running.host.ask(ask, Ask::Offer(peer, bytes), now);
        self.dirty_nodes.insert(incarnation.node);
    }

    /// Validates and answers an offer.
    pub(super) fn carried(&mut self, incarnation: Incarnation, carried: RoutedOffer) {
        let RoutedOffer {
            offer: id,
            from,
            by,
            bytes,
        } = carried;
        if self.process_of(incarnation).is_none() {
            return;
        }
        let answered = match Offer::from_bytes(&bytes) {
            Ok(offer) => {
                let brought = IncomingOffer {
                    from: Some(from),
                    offer,
                    source: Source::Carrier(by),
                };
                self.answer(incarnation.node, brought)
            }
            Err(error) => Err(error.code()),
        };
        let answer = match answered {
            Ok(made) => {
                self.counts.offers_answered += 1;
                Ok(made.answer.answer.to_bytes())
            }
            Err(code) => {
                *self.counts.offers_failed.entry(code).or_default() += 1;
                Err(code)
            }
        };
        let now = self.now_at(incarnation.node);
        if let Some(running) = self.process_of(incarnation) {
            running.host.handle_offer_answered(id, answer, now);
            self.dirty_nodes.insert(incarnation.node);
        }
    }

    /// Handles the result of an outgoing offer.
    pub(super) fn asked(&mut self, node: usize, id: AskId, result: Result<RingAnswer, RingError>) {
        if self.neighbour_pinged(node, id, result.is_ok())
            || self.pair_pinged(node, id, result.is_ok()).is_some()
        {
            return;
        }
        let Some(dial) = self.running(node).and_then(|it| it.dials.remove(&id)) else {
            let words = format!("node {node} answered a question twice");
            return self.record_violation("one result a question", words);
        };
        let concluded = match result {
            Ok(RingAnswer::Answered(bytes)) => self.conclude(node, &dial, &bytes),
            Ok(_) => Err("ring/other_answer"),
            Err(RingError::Declined { code, .. }) if code == CROSSED => Err(CROSSED),
            Err(error) => Err(error.code()),
        };
        self.apply_registry(node);
        let Err(code) = concluded else { return };
        *self.counts.offers_failed.entry(code).or_default() += 1;
        if let Some(running) = self.running(node) {
            running.registry.remove(dial.id);
        }
        if code == CROSSED {
            let until_ms = self.now_ms + HANDSHAKE_DEADLINE_MS;
            let incarnation = self.incarnation(node);
            return self.after(
                CROSSED_EVERY_MS,
                Event::Crossed(incarnation, dial.peer, until_ms),
            );
        }
        self.connect_failed(node, dial.peer, code);
    }

    /// Verifies the answer to an offer, and starts the link.
    fn conclude(&mut self, node: usize, dial: &RingDial, bytes: &[u8]) -> Result<(), &'static str> {
        let context = VerifyContext {
            network: NETWORK,
            now_ms: self.now_at(node).wall_ms,
        };
        let answer = Answer::from_bytes(bytes).map_err(|error| error.code())?;
        let verified = answer.verify(dial.digest, &context);
        let answer = verified.map_err(|error| error.code())?;
        let (wanted, found) = (dial.peer, answer.signer());
        if wanted != found {
            return Err(HandshakeError::OtherSigner { wanted, found }.code());
        }
        let running = self.running(node).ok_or(CROSSED)?;
        let admitted = running.registry.admit(dial.id, found, dial.mark);
        admitted.map_err(|error| error.code())?;
        let link = answer.sdp().strip_prefix(ANSWER_SDP);
        let link = link.and_then(|link| link.parse().ok());
        match link.is_some_and(|link| self.begin_link(node, dial.id, link, &answer)) {
            true => Ok(()),
            false => Err("link/not_opened"),
        }
    }

    /// Waits for the link of the peer's offer, which superseded this node's.
    pub(super) fn crossed(&mut self, incarnation: Incarnation, peer: Did, until_ms: u64) {
        let late = self.now_ms >= until_ms;
        let Some(running) = self.process_of(incarnation) else {
            return;
        };
        match running.registry.up_to(peer) {
            Some(_) => {}
            None if late || !running.registry.may_reach(peer) => {
                self.connect_failed(incarnation.node, peer, CROSSED);
            }
            None => self.after(
                CROSSED_EVERY_MS,
                Event::Crossed(incarnation, peer, until_ms),
            ),
        }
    }

    /// Reports a failed dial to the ring.
    pub(super) fn connect_failed(&mut self, node: usize, peer: Did, code: &'static str) {
        self.trace
            .note(self.now_ms, &[b"dial failed", &peer.0], || {
                format!("node {node} cannot link to {peer}: {code}")
            });
        let now = self.now_at(node);
        if let Some(running) = self.running(node) {
            running.host.handle_connect_failed(peer, code, now);
            self.dirty_nodes.insert(node);
        }
    }
}
