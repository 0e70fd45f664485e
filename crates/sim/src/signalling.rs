//! Overlay signalling, as in the runtime: link offers and answers travel through the ring.

use std::time::Duration;

use overlane_core::identity::VerifyContext;
use overlane_core::lane::bounds::HANDSHAKE_DEADLINE_MS;
use overlane_core::ring::{RingAnswer, RingError};
use overlane_core::signal::{Answer, Offer, OfferDigest, Source};
use overlane_core::{Coded, Did};
use overlane_peer::driver::link::dialling::{DIAL_ATTEMPTS, Dial, Route, Step};
use overlane_peer::driver::link::error::LinkError;
use overlane_peer::driver::link::handshake::overlay_answer;
use overlane_peer::driver::link::transport::Ended;
use overlane_peer::driver::registry::Direction;
use overlane_peer::driver::rule::Mark;
use overlane_peer::{Ask, AskId, LinkId, OfferId};

use super::dial::{ANSWER_SDP, IncomingOffer, lifetime};
use super::node::{NETWORK, seed_of};
use super::world::{Event, Incarnation, World};

/// How often a dial that waits for another link checks the registry.
const WAIT_STEP: Duration = Duration::from_millis(500);

/// An outgoing offer in flight.
#[derive(Debug)]
pub(super) struct RingDial {
    peer: Did,
    id: LinkId,
    mark: Mark,
    digest: OfferDigest,
    policy: Box<Dial>,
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
    /// Dials a node that the ring needs.
    pub(super) fn connect(&mut self, incarnation: Incarnation, peer: Did) {
        self.begin_dial(incarnation, peer, Route::Overlay(peer));
    }

    fn begin_dial(&mut self, incarnation: Incarnation, peer: Did, route: Route) {
        let now = Duration::from_millis(self.now_ms);
        let deadline = Duration::from_millis(HANDSHAKE_DEADLINE_MS);
        if let Some(running) = self.process_of(incarnation) {
            let policy = Dial::new(route, DIAL_ATTEMPTS, deadline, &running.registry, now);
            self.continue_dial(incarnation, peer, Box::new(policy));
        }
    }

    /// Carries out the next step of the dialling policy.
    pub(super) fn continue_dial(
        &mut self,
        incarnation: Incarnation,
        peer: Did,
        mut policy: Box<Dial>,
    ) {
        let now = Duration::from_millis(self.now_ms);
        let Some(running) = self.process_of(incarnation) else {
            return;
        };
        match policy.next_step(&running.registry, now) {
            Step::Offer => self.send_offer(incarnation, peer, policy),
            Step::Wait(limit) => {
                let wait_ms = limit.min(WAIT_STEP).as_millis() as u64;
                self.after(wait_ms, Event::ContinueDial(incarnation, peer, policy));
            }
            Step::Linked(..) => {}
            Step::Failed(error) => self.connect_failed(incarnation.node, peer, error.code()),
        }
    }

    /// Continues a dial whose offer has led to no link.
    pub(super) fn offer_failed(
        &mut self,
        node: usize,
        peer: Did,
        mut policy: Box<Dial>,
        error: LinkError,
    ) {
        policy.handle_failure(error, Duration::from_millis(self.now_ms));
        self.continue_dial(self.incarnation(node), peer, policy);
    }

    fn send_offer(&mut self, incarnation: Incarnation, peer: Did, policy: Box<Dial>) {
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
            policy,
        };
        running.dials.insert(ask, dial);
        let bytes = offer.to_bytes();
        running
            .host
            .peer_mut()
            .ask(ask, Ask::Offer(peer, bytes), now);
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
            running
                .host
                .peer_mut()
                .handle_offer_answered(id, answer, now);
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
        let concluded =
            overlay_answer(dial.peer, result).and_then(|bytes| self.conclude(node, &dial, &bytes));
        self.apply_registry(node);
        let Err(error) = concluded else { return };
        *self.counts.offers_failed.entry(error.code()).or_default() += 1;
        if let Some(running) = self.running(node) {
            running.registry.remove(dial.id);
        }
        self.offer_failed(node, dial.peer, dial.policy, error);
    }

    /// Verifies the answer to an offer, and starts the link.
    fn conclude(&mut self, node: usize, dial: &RingDial, bytes: &[u8]) -> Result<(), LinkError> {
        let context = VerifyContext {
            network: NETWORK,
            now_ms: self.now_at(node).wall_ms,
        };
        let answer = Answer::from_bytes(bytes)?.verify(dial.digest, &context)?;
        let (wanted, found) = (dial.peer, answer.signer());
        if wanted != found {
            return Err(LinkError::OtherSigner { wanted, found });
        }
        let running = self.running(node).ok_or(LinkError::ShuttingDown)?;
        running.registry.admit(dial.id, found, dial.mark)?;
        let link = answer.sdp().strip_prefix(ANSWER_SDP);
        if let Some(link) = link.and_then(|link| link.parse().ok())
            && self.begin_link(node, dial.id, link, &answer)
            && let Some(end) = self.links.get_mut(&link).and_then(|link| link.end(0))
        {
            end.dial = Some(dial.policy.clone());
            return Ok(());
        }
        Err(LinkError::NotOpened {
            peer: found,
            reason: Ended::Closed.into(),
        })
    }

    /// Reports a failed dial to the ring.
    fn connect_failed(&mut self, node: usize, peer: Did, code: &'static str) {
        self.trace
            .note(self.now_ms, &[b"dial failed", &peer.0], || {
                format!("node {node} cannot link to {peer}: {code}")
            });
        let now = self.now_at(node);
        if let Some(running) = self.running(node) {
            running
                .host
                .peer_mut()
                .handle_connect_failed(peer, code, now);
            self.dirty_nodes.insert(node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::Trace;
    use crate::{Faults, SimConfig};

    const NODES: usize = 14;

    /// Runs for at most `limit_ms`, and returns whether the condition came to hold.
    fn run_until(world: &mut World<'_>, limit_ms: u64, holds: impl Fn(&World<'_>) -> bool) -> bool {
        let until_ms = world.now_ms + limit_ms;
        while world.now_ms < until_ms && !holds(world) {
            let (at_ms, event) = world.queue.pop().unwrap();
            world.now_ms = world.now_ms.max(at_ms);
            world.happen(event);
            world.settle();
        }
        holds(world)
    }

    fn are_linked(world: &World<'_>, [one, other]: [usize; 2]) -> bool {
        world.nodes[one].linked().contains(&world.nodes[other].did)
    }

    #[test]
    fn sim_crossed_dials_pass_a_firewall_that_admits_one_direction() {
        let config = SimConfig {
            nodes: NODES,
            faults: Faults::none(),
            messages_per_minute: 0,
            mails_per_minute: 0,
            groups: 0,
            references_per_minute: 0,
            ..SimConfig::default()
        };
        let mut world = World::new(config, Trace::new(None));
        for node in &mut world.nodes {
            node.clock.ahead_ms = 0;
        }
        world.begin();
        run_until(&mut world, 60_000, |_| false);
        let mut pairs = (0..NODES).flat_map(|one| (0..one).map(move |other| [one, other]));
        // The offer of end 0 wins, by its DID or by its clock.
        // The last row shows that the firewall defeats a loser that only waits.
        for (firewalled, ahead_ms, offers_again, limit_ms) in [
            (0, 0, true, 10_000),
            (1, 0, true, 5_000),
            (0, 60_000, true, 30_000),
            (0, 0, false, 30_000),
        ] {
            let mut pair = pairs.find(|pair| !are_linked(&world, *pair)).unwrap();
            pair.sort_by_key(|node| world.nodes[*node].did);
            world.nodes[pair[0]].clock.ahead_ms = ahead_ms;
            world.net.firewalled = Some(pair[firewalled]);
            for [from, to] in [pair, [pair[1], pair[0]]] {
                let peer = world.nodes[to].did;
                let route = if offers_again {
                    Route::Overlay(peer)
                } else {
                    Route::UrlBesideFallback
                };
                world.begin_dial(world.incarnation(from), peer, route);
            }
            world.settle();
            let links = run_until(&mut world, limit_ms, |world| are_linked(world, pair));
            assert_eq!(
                links, offers_again,
                "the firewall is at end {firewalled}, {ahead_ms} ms ahead"
            );
            world.nodes[pair[0]].clock.ahead_ms = 0;
        }
        assert_eq!(world.checks.violations, 0);
    }
}
