//! Link establishment: configured peers, signed offers and answers, and the registry's tie-break.
//! Simulates `link::handshake` and `runtime::supervisor`.

use overlane_core::identity::{Life as Lifetime, Verified, VerifyContext};
use overlane_core::lane::SessionConfig;
use overlane_core::signal::{Answer, Offer, OfferDigest, SIGNAL_TTL_DEFAULT_MS, Source};
use overlane_core::{Class, Coded, Did};
use overlane_host::lifecycle::Dial;
use overlane_peer::LinkId;
use overlane_peer::driver::SIGNAL_DEADLINE_MS;
use overlane_peer::driver::link::error::LinkError;
use overlane_peer::driver::registry::Direction;
use overlane_peer::driver::registry::HandshakeError;
use overlane_peer::driver::rule::Mark;

use super::link::{End, SimLink};
use super::names::{Broken, Topology};
use super::node::{EndId, NETWORK, SimHandle, Wanted, seed_of};
use super::world::{AnswerInFlight, Event, Incarnation, OfferInFlight, World};

/// The prefix of a simulated answer's SDP. The link's number follows it.
pub(super) const ANSWER_SDP: &str = "simulated answer ";

/// The error code for a node that is down.
const GONE: &str = "link/shutting_down";

/// A received offer and its source.
#[derive(Debug)]
pub(super) struct IncomingOffer {
    /// The expected signer, if known.
    pub(super) from: Option<Did>,
    pub(super) offer: Offer,
    pub(super) source: Source,
}

/// A link that is open at the answering end only.
#[derive(Debug)]
pub(super) struct HalfOpenLink {
    pub(super) link: usize,
    pub(super) mark: Mark,
    pub(super) answer: SignedAnswer,
}

/// A signed answer, and the digest of its offer.
#[derive(Debug)]
pub(super) struct SignedAnswer {
    pub(super) offer: OfferDigest,
    pub(super) answer: Answer,
}

impl World<'_> {
    /// Chooses a node's configured peers, which it keeps linked. In a mesh these are the next two nodes
    /// and a random one. On a ring they are two random earlier nodes, which stand for its inviters.
    pub(super) fn want(&mut self, node: usize) {
        let count = self.nodes.len();
        let mut wanted = match self.config.topology {
            Topology::Mesh => vec![(node + 1) % count, (node + 2) % count, self.any_of(count)],
            Topology::Ring if node == 0 => vec![1],
            Topology::Ring => vec![self.any_of(node), self.any_of(node)],
        };
        if let Some(inviter) = self.inviter(node) {
            wanted = vec![inviter];
        }
        for to in &mut wanted {
            if self.leaf(node).or(self.leaf(*to)).is_some() {
                *to = crate::delivery::COLLECTOR;
            }
        }
        wanted.retain(|&to| to != node);
        if let Some(state) = self.nodes.get_mut(node) {
            state.wanted = wanted
                .into_iter()
                .map(|to| (to, Wanted::default()))
                .collect();
        }
    }

    /// Schedules a dial to every configured peer that is not already being dialled.
    pub(super) fn dial_all(&mut self, node: usize) {
        let wanted: Vec<usize> = self
            .nodes
            .get(node)
            .map(|it| it.wanted.keys().copied().collect())
            .unwrap_or_default();
        for to in wanted {
            let wait_ms = self.between(0, 500);
            self.dial_after(node, to, wait_ms);
        }
    }

    /// Ends the redial backoffs of a node.
    pub(super) fn redial_all(&mut self, node: usize) {
        if let Some(state) = self.nodes.get_mut(node) {
            state
                .wanted
                .values_mut()
                .for_each(|it| *it = Wanted::default());
        }
        self.dial_all(node);
    }

    fn dial_after(&mut self, node: usize, to: usize, wait_ms: u64) {
        let incarnation = self.incarnation(node);
        let wanted = self
            .nodes
            .get_mut(node)
            .and_then(|it| it.wanted.get_mut(&to));
        if let Some(wanted) = wanted.filter(|wanted| !wanted.dialling) {
            wanted.dialling = true;
            self.after(wait_ms, Event::Dial(incarnation, to));
        }
    }

    /// Tells a node's host how a dial to a configured peer is going.
    pub(super) fn report_dial(&mut self, node: usize, to: usize, dial: Dial) {
        let now = self.now_at(node);
        if let Some(running) = self.running(node) {
            running.host.handle_dial(&to.to_string(), dial, now);
            self.dirty_nodes.insert(node);
        }
    }

    /// Dials each configured peer whose link, by the host's verdict, has not survived a suspend.
    pub(super) fn replace_dead_links(&mut self, node: usize) -> Option<()> {
        loop {
            let to = self.running(node)?.host.poll_redial()?.parse().ok()?;
            if let Some(wanted) = self.nodes.get_mut(node)?.wanted.get_mut(&to) {
                wanted.is_link_dead = true;
                self.dial_after(node, to, 0);
            }
        }
    }

    /// Resets the dial state of a configured peer once it is linked.
    pub(super) fn linked(&mut self, node: usize, to: usize) {
        let wanted = self
            .nodes
            .get_mut(node)
            .and_then(|it| it.wanted.get_mut(&to));
        if let Some(wanted) = wanted {
            wanted.dialling = false;
            wanted.backoff.reset();
        }
    }

    /// Redials a configured peer immediately after its link closes.
    pub(super) fn unlinked(&mut self, node: usize, to: usize) {
        if !self.is_broken(Broken::NoRedial) {
            self.dial_after(node, to, 0);
        }
    }

    /// Retries a failed dial after a backoff.
    pub(super) fn retry_dial(&mut self, node: usize, to: usize) {
        self.report_dial(node, to, Dial::Failed);
        if self.is_broken(Broken::NoRedial) && !self.blackout.is_planned {
            return;
        }
        let random = self.rng.next_u64();
        let wanted = self
            .nodes
            .get_mut(node)
            .and_then(|it| it.wanted.get_mut(&to));
        if let Some(wanted) = wanted.filter(|wanted| wanted.dialling) {
            wanted.dialling = false;
            let pause = wanted.backoff.pause(random).as_millis();
            let pause_ms = u64::try_from(pause).unwrap_or(u64::MAX);
            self.dial_after(node, to, pause_ms);
        }
    }

    pub(super) fn dial(&mut self, incarnation: Incarnation, to: usize) {
        let node = incarnation.node;
        let did = self.nodes.get(to).map(|it| it.did);
        let Some(did) = did.filter(|_| self.process_of(incarnation).is_some_and(|it| !it.leaving))
        else {
            return;
        };
        let wanted = self
            .nodes
            .get_mut(node)
            .and_then(|state| state.wanted.get_mut(&to));
        let is_link_dead = wanted.is_some_and(|wanted| std::mem::take(&mut wanted.is_link_dead));
        if !is_link_dead
            && self
                .nodes
                .get(node)
                .is_some_and(|it| it.linked().contains(&did))
        {
            return self.linked(node, to);
        }
        self.report_dial(node, to, Dial::Began);
        if self.breaks_life(crate::BrokenLife::AssumedAnswer)
            && let Some(did) = self.account_of(to)
        {
            self.report_dial(node, to, Dial::Answered(did));
        }
        let (nonce, now) = (*seed_of(&mut self.rng), self.now_at(node));
        let sdp = format!("simulated offer {}", self.rng.next_u64());
        let Some(running) = self.process_of(incarnation) else {
            return;
        };
        let Ok(id) = running.registry.begin(Direction::Outbound) else {
            return self.retry_dial(node, to);
        };
        let lifetime = lifetime(now.wall_ms);
        let Ok(offer) = Offer::sign(sdp, nonce, lifetime, &running.signer) else {
            return self.dial_fails(incarnation, id, to);
        };
        if self.net.blocked(node, to, self.now_ms).is_some() || !self.is_server(to) {
            return self.after(SIGNAL_DEADLINE_MS, Event::DialFails(incarnation, id, to));
        }
        // One round trip to connect, then one way for the offer.
        let takes_ms = self.net.uplink(node).dial_ms + 3 * self.net.latency_ms(node, to);
        let from = incarnation;
        let offered = OfferInFlight {
            from,
            to,
            id,
            offer,
        };
        self.after(takes_ms, Event::OfferArrives(Box::new(offered)));
    }

    pub(super) fn dial_fails(&mut self, incarnation: Incarnation, id: LinkId, to: usize) {
        if let Some(running) = self.process_of(incarnation) {
            running.registry.remove(id);
            self.retry_dial(incarnation.node, to);
        }
    }

    /// Handles a directly dialled offer, and schedules the answer or the failure.
    pub(super) fn offered(&mut self, offered: OfferInFlight) {
        let OfferInFlight {
            from,
            to,
            id,
            offer,
        } = offered;
        let back_ms = self.net.latency_ms(from.node, to);
        let address = u32::try_from(from.node).unwrap_or_default().to_be_bytes();
        let brought = IncomingOffer {
            from: None,
            offer,
            source: Source::V4(address),
        };
        match self.answer(to, brought) {
            Ok(HalfOpenLink { link, mark, answer }) => {
                let lost = self.net.blocked(to, from.node, self.now_ms).is_some();
                if lost {
                    return self.after(SIGNAL_DEADLINE_MS, Event::DialFails(from, id, to));
                }
                let digest = answer.offer;
                let answered = AnswerInFlight {
                    to: from,
                    from: to,
                    id,
                    link,
                    mark,
                    digest,
                    answer: answer.answer,
                };
                self.after(back_ms, Event::AnswerArrives(Box::new(answered)));
            }
            Err(code) => {
                let dialler = self.nodes.get_mut(from.node);
                if let Some(wanted) = dialler.and_then(|it| it.wanted.get_mut(&to)) {
                    let (url, message, code) = (String::new(), String::new(), code.to_owned());
                    wanted
                        .backoff
                        .failed(&LinkError::RefusedByPeer { url, code, message });
                }
                self.after(back_ms, Event::DialFails(from, id, to));
            }
        }
    }

    /// Answers an offer, whether direct or routed, and opens this end of the link.
    ///
    /// # Errors
    /// The refusal's code. Only the replay guard retains a trace of the offer.
    pub(super) fn answer(
        &mut self,
        to: usize,
        brought: IncomingOffer,
    ) -> Result<HalfOpenLink, &'static str> {
        let IncomingOffer {
            from,
            offer,
            source,
        } = brought;
        self.admit_offer(to, &offer)?;
        let now = self.now_at(to);
        let context = VerifyContext {
            network: NETWORK,
            now_ms: now.wall_ms,
        };
        let nonce = *seed_of(&mut self.rng);
        let jitter = self.rng.next_u64();
        let link = self.next_link;
        // Like real SDP, the answer identifies its end of the connection.
        let sdp = format!("{ANSWER_SDP}{link}");
        let by_ring = from.is_some();
        let running = self.running(to).ok_or(GONE)?;
        let begun = running.registry.begin(Direction::Inbound(source));
        let id = begun.map_err(|error| error.code())?;
        let admitted = (|| {
            let offer = offer.verify(&context)?;
            let peer = offer.signer();
            if let Some(wanted) = from.filter(|&wanted| wanted != peer) {
                let found = peer;
                return Err(HandshakeError::OtherSigner { wanted, found });
            }
            let mark = Mark {
                offerer: peer,
                issued_ms: offer.life().issued_ms,
                nonce: *offer.nonce(),
            };
            running.registry.may_admit(id, peer, mark)?;
            running.guard.admit(&offer, source, now.wall_ms)?;
            running.registry.admit(id, peer, mark)?;
            let (digest, lifetime) = (offer.digest(), lifetime(now.wall_ms));
            let answer = Answer::sign(digest, sdp, nonce, lifetime, &running.signer)?;
            Ok((
                peer,
                mark,
                SignedAnswer {
                    offer: digest,
                    answer,
                },
            ))
        })();
        let far = admitted
            .as_ref()
            .ok()
            .and_then(|(peer, ..)| self.by_did.get(peer));
        let (far, (peer, mark, answer)) = match (far.copied(), admitted) {
            (Some(far), Ok(admitted)) => (far, admitted),
            (_, refused) => {
                if let Some(running) = self.running(to) {
                    running.registry.remove(id);
                }
                self.apply_registry(to);
                return Err(refused.err().map_or(GONE, |error| error.code()));
            }
        };
        self.apply_registry(to);
        self.next_link += 1;
        let end = End::new(id, self.session_config(to, jitter), now.steady_ms);
        let state = SimLink {
            ends: [None, Some(end)],
            directions: Default::default(),
            nodes: [far, to],
            by_ring,
            late_side: self.draw_late_side(),
        };
        self.links.insert(link, state);
        self.attach((link, 1), to, id, peer);
        self.open_channels((link, 1));
        Ok(HalfOpenLink { link, mark, answer })
    }

    /// Verifies an answer and opens the link.
    pub(super) fn answered(&mut self, answered: AnswerInFlight) {
        let AnswerInFlight {
            to,
            from,
            id,
            link,
            mark,
            digest,
            answer,
        } = answered;
        let context = VerifyContext {
            network: NETWORK,
            now_ms: self.now_at(to.node).wall_ms,
        };
        let Some(running) = self.process_of(to) else {
            return;
        };
        let answer = answer.verify(digest, &context).ok();
        let admitted = answer.filter(|answer| {
            let peer = answer.signer();
            running.registry.admit(id, peer, mark).is_ok()
        });
        self.apply_registry(to.node);
        if let Some(answer) = &admitted {
            self.report_dial(to.node, from, Dial::Answered(answer.signer()));
        }
        let opened = admitted.is_some_and(|answer| self.begin_link(to.node, id, link, &answer));
        if !opened {
            self.dial_fails(to, id, from);
        }
    }

    /// Opens the dialler's end. Returns `false` if the link no longer exists.
    pub(super) fn begin_link(
        &mut self,
        node: usize,
        id: LinkId,
        link: usize,
        answer: &Verified<Answer>,
    ) -> bool {
        let (now, jitter) = (self.now_at(node), self.rng.next_u64());
        let config = self.session_config(node, jitter);
        let Some(state) = self.links.get_mut(&link).filter(|it| it.node(0) == node) else {
            return false;
        };
        let mut end = End::new(id, config, now.steady_ms);
        end.witness = Some((answer.life().issued_ms, now.steady_ms));
        state.ends = [Some(end), state.ends.get_mut(1).and_then(Option::take)];
        self.attach((link, 0), node, id, answer.signer());
        self.open_channels((link, 0));
        true
    }

    fn session_config(&self, node: usize, jitter_seed: u64) -> SessionConfig {
        let mut config = SessionConfig::new(NETWORK);
        config.quota = self.quotas_of(node).direct.direct_hint();
        config.jitter_seed = jitter_seed;
        config
    }

    fn attach(&mut self, at: EndId, node: usize, id: LinkId, peer: Did) {
        let far = self.by_did.get(&peer).copied();
        let Some(running) = self.running(node) else {
            return;
        };
        running.links.insert(id, at);
        running.far.extend(far.map(|far| (id, far)));
        let handle = SimHandle::new(at, &running.ended);
        if running.registry.attach(id, peer, handle).is_err() {
            // Another link superseded it while the answer was in flight.
            let words = "another link took its place";
            self.transport_over(at, words);
        }
    }

    /// Schedules the opening of each channel of a connected transport.
    fn open_channels(&mut self, at: EndId) {
        let nodes = self.links.get(&at.0).map(|link| link.nodes);
        let [one, other] = nodes.unwrap_or_default();
        let round_ms = 2 * self.net.latency_ms(one, other);
        let open_ms = self
            .net
            .uplink(one)
            .open_ms
            .max(self.net.uplink(other).open_ms);
        let is_routed = self.links.get(&at.0).is_some_and(|link| link.by_ring);
        // Without a path no channel opens, and the handshake times out.
        let has_path =
            !is_routed || (self.can_link(one, other) && self.net.firewalled != Some(one));
        for class in Class::ALL.into_iter().filter(|_| has_path) {
            let wait_ms = open_ms + round_ms + self.between(0, 100);
            self.after(wait_ms, Event::OpenChannel(at, class));
        }
        self.dirty_ends.insert(at);
    }
}

pub(super) fn lifetime(issued_ms: u64) -> Lifetime {
    Lifetime {
        issued_ms,
        ttl_ms: SIGNAL_TTL_DEFAULT_MS,
    }
}
