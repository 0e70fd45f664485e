//! Hostile nodes, which violate the protocol during the fault phase.
//!
//! A hostile node runs the production code, so it has a ring position, links and streams. In addition it
//! gives false answers, sends invalid frames and withholds credit. It has no other node's key. After the
//! fault phase it behaves correctly, and the network must recover from the damage.

use overlane_core::identity::{Account, Delegatee, Life as Lifetime, Signer};
use overlane_core::ring::{Distance, RequestId, RingMessage, RingRefusal, WhyUnreachable};
use overlane_core::signal::Offer;
use overlane_core::transaction::{
    Data, Draft, Message, Namespace, PROOF_TTL_DEFAULT_MS, Payload, RelayFields, Transaction,
};
use overlane_core::wire::cbor::to_vec;
use overlane_core::wire::frame::PAYLOAD_MARKER;
use overlane_core::{Class, Did, TransactionDigest, TxId};
use overlane_peer::LinkId;
use overlane_peer::Refusal;

use super::check::Observation;
use super::config::HOSTILE_ONE_IN;
use super::dial::lifetime;
use super::drive::signed;
use super::names::Act;
use super::node::{EndId, NETWORK, seed_of};
use super::report::Phase;
use super::world::{Event, Incarnation, World};

/// Offers per flood.
const FLOOD: u64 = 24;

/// Reports or frames per act.
const VOLLEY: u64 = 4;

impl World<'_> {
    /// Chooses the hostile nodes.
    pub(super) fn begin_hostility(&mut self) {
        if self.config.hostile.iter().next().is_none() {
            return;
        }
        let count = (self.nodes.len() / HOSTILE_ONE_IN).max(1);
        while self.hostile.len() < count {
            let node = self.any_of(self.nodes.len());
            if self.hostile.insert(node) {
                self.act_later(node);
            }
        }
        let hostile = self.hostile.iter();
        let hostile = hostile.filter_map(|&it| Some(self.nodes.get(it)?.did));
        let hostile = hostile.collect();
        if let Some(mails) = &mut self.checks.mail {
            mails.hostile(hostile);
        }
    }

    fn act_later(&mut self, node: usize) {
        let wait_ms = self.between(1_000, 9_000);
        self.after(wait_ms, Event::Act(node));
    }

    /// Whether a node currently performs this act.
    pub(super) fn does(&self, node: usize, act: Act) -> bool {
        let now = self.phase == Phase::Faults && self.hostile.contains(&node);
        now && self.config.hostile.has(act)
    }

    /// Performs a random enabled act, and schedules the next.
    pub(super) fn act(&mut self, node: usize) {
        if self.phase != Phase::Faults {
            return;
        }
        self.act_later(node);
        self.ring_disturbed();
        let acts: Vec<Act> = self.config.hostile.iter().collect();
        let drawn = self.any_of(acts.len());
        let up = self.running(node).is_some_and(|it| !it.leaving);
        let Some(&act) = acts.get(drawn).filter(|_| up) else {
            return;
        };
        self.counts.hostile_acts += 1;
        let number = node.to_be_bytes();
        let noted: [&[u8]; 3] = [b"hostile", &number, act.name().as_bytes()];
        self.trace.note(self.now_ms, &noted, || {
            format!("node {node} is hostile: {act}")
        });
        match act {
            // These apply when the node sends frames or stores mail.
            Act::Lies | Act::Loops | Act::Drops => {}
            Act::OldMail => self.replay_old_mail(node),
            Act::BackDates => self.back_date(node),
            Act::Hosts => self.lie_as_host(node),
            Act::Reports => self.send_false_reports(node),
            Act::Offers => self.flood_with_offers(node),
            Act::Mute => self.mute(node),
            Act::Delegations => self.name_unknown_delegations(node),
            Act::Garbage => self.send_garbage(node),
        }
    }

    // Forged ring messages, sent through the node's own router.

    fn send_false_reports(&mut self, node: usize) {
        for _ in 0..VOLLEY {
            let (to, destination) = (self.any_did(), self.any_did());
            let digest = TransactionDigest(*seed_of(&mut self.rng));
            let why = WhyUnreachable::NoRoute;
            let report = RingMessage::Unreachable {
                digest,
                destination,
                why,
            };
            self.send_ring_message(node, to, &report);
        }
    }

    fn flood_with_offers(&mut self, node: usize) {
        let (to, now) = (self.any_did(), self.now_at(node));
        let mut last = Vec::new();
        for _ in 0..FLOOD {
            let (nonce, kind) = (*seed_of(&mut self.rng), self.rng.below(8));
            let sdp = format!("simulated offer {}", self.rng.next_u64());
            let another = self.stranger(now.wall_ms);
            let own = self.running(node).map(|it| &it.signer);
            let signer = match kind {
                0 => another.as_ref(),
                _ => own.map(AsRef::as_ref),
            };
            let made = signer.and_then(|signer| {
                let offer = Offer::sign(sdp, nonce, lifetime(now.wall_ms), signer);
                offer.ok().map(|offer| offer.to_bytes())
            });
            let offer = match kind {
                1 => b"no offer".to_vec(),
                2 => last.clone(),
                _ => made.unwrap_or_default(),
            };
            last.clone_from(&offer);
            let id = RequestId(self.rng.next_u64() >> 1);
            self.send_ring_message(node, to, &RingMessage::Offer { id, offer });
        }
    }

    fn send_ring_message(&mut self, node: usize, to: Did, message: &RingMessage) {
        let body = message.to_body();
        if let Ok(data) = Data::parse(to_vec(&Message::Control(&body))) {
            self.send_data(node, to, data);
        }
    }

    // Invalid frames, injected directly into a session.

    fn name_unknown_delegations(&mut self, node: usize) {
        for _ in 0..VOLLEY {
            let (now, rng) = (self.now_at(node), &mut self.rng);
            let fresh = self
                .nodes
                .get(node)
                .and_then(|it| it.signer(now.wall_ms, rng));
            let Some((at, peer)) = self.any_link(node) else {
                return;
            };
            let frame = fresh.and_then(|fresh| {
                let payload = self.payload(peer, RelayFields::direct(peer), &fresh, &fresh)?;
                Some(payload.to_frame(|_| true))
            });
            if let Some(frame) = frame {
                self.put(at, Class::Application, frame);
            }
        }
    }

    fn send_garbage(&mut self, node: usize) {
        let now = self.now_at(node);
        let Some((at, peer)) = self.any_link(node) else {
            return;
        };
        let Some(own) = self.running(node).map(|it| it.signer.clone()) else {
            return;
        };
        let (nobody, stranger) = (self.nobody(), self.stranger(now.wall_ms));
        let direct = RelayFields::direct(peer);
        let elsewhere = RelayFields {
            next_hop: nobody,
            ..direct
        };
        let (class, payload) = match self.rng.below(4) {
            0 => (Class::Storage, self.payload(peer, direct, &own, &own)),
            1 => (
                Class::Application,
                self.payload(peer, elsewhere, &own, &own),
            ),
            2 => {
                let hop = stranger.as_ref().unwrap_or(&own);
                (Class::Application, self.payload(peer, direct, &own, hop))
            }
            _ => (Class::Application, None),
        };
        let no_frame = || {
            let mut frame = PAYLOAD_MARKER.to_vec();
            frame.extend_from_slice(&nobody.0);
            frame
        };
        let frame = payload.map_or_else(no_frame, |payload| payload.to_frame(|_| false));
        self.put(at, class, frame);
    }

    /// An application payload with a random sequence that the real stream never reaches.
    pub(super) fn payload(
        &mut self,
        to: Did,
        relay: RelayFields,
        origin: &Signer,
        hop: &Signer,
    ) -> Option<Payload> {
        let number = self.by_did.get(&to).copied().unwrap_or_default();
        let life = Lifetime {
            issued_ms: self.now_at(number).wall_ms,
            ttl_ms: PROOF_TTL_DEFAULT_MS,
        };
        let draft = Draft {
            destination: to,
            tx_id: TxId([0x66; 16]),
            sequence: self.rng.next_u64() >> 1,
            message: Message::Application {
                namespace: Namespace::new("sim").ok()?,
                body: b"hostile",
            },
            life,
        };
        let transaction = Transaction::sign(&draft, origin).ok()?;
        Payload::carry(transaction, relay, hop, life).ok()
    }

    fn put(&mut self, at: EndId, class: Class, frame: Vec<u8>) {
        if let Some(end) = self.end(at) {
            // A full lane drops the frame.
            let _ = end.session.send(class, frame);
            self.dirty_ends.insert(at);
        }
    }

    // Tampering with outgoing frames.

    /// The frame that a node sends in place of `frame`, or `None` to drop it.
    pub(super) fn tamper_with_frame(&mut self, node: usize, frame: Vec<u8>) -> Option<Vec<u8>> {
        if !self.hostile.contains(&node) {
            return Some(frame);
        }
        let signed = signed(&frame);
        let own = signed.map(|of| self.by_did.get(&of.stream.origin) == Some(&node));
        match own {
            Some(true) if self.config.hostile.has(Act::Lies) => {
                let digest = signed.map_or(TransactionDigest([0; 32]), |it| it.digest);
                if !self.lies.contains_key(&digest) {
                    // Every copy of a message gets the same lie, so the node never signs a sequence
                    // twice.
                    let lies = self.does(node, Act::Lies) && self.permille(500);
                    let lie = lies.then(|| self.lie(node, &frame)).flatten();
                    if let Some((_, falsified)) = lie.as_ref().and_then(|it| it.claims().ok()) {
                        // The lie may be routed back through its author.
                        self.lies.insert(falsified, None);
                    }
                    self.lies.insert(digest, lie);
                }
                Some(self.falsified(node, digest, &frame).unwrap_or(frame))
            }
            Some(false) if self.does(node, Act::Loops) && self.permille(500) => {
                self.misroute(node, frame)
            }
            _ => Some(frame),
        }
    }

    /// A falsified version of a ring response.
    fn lie(&mut self, node: usize, frame: &[u8]) -> Option<Transaction> {
        let payload = Payload::from_frame(frame).ok()?;
        let transaction = payload.into_transaction();
        let (stream, _) = transaction.claims().ok()?;
        let Message::Control(body) = transaction.data().message() else {
            return None;
        };
        let told = RingMessage::from_body(body).ok()?;
        let (nobody, kind) = (self.nobody(), self.rng.below(3));
        let lie = match told {
            RingMessage::State {
                id,
                predecessor,
                mut successors,
            } => match kind {
                0 => {
                    successors.reverse();
                    RingMessage::State {
                        id,
                        predecessor,
                        successors,
                    }
                }
                1 => RingMessage::State {
                    id,
                    predecessor: Some(nobody),
                    successors,
                },
                _ => RingMessage::State {
                    id,
                    predecessor,
                    successors: vec![nobody],
                },
            },
            RingMessage::Owner { id, .. } => RingMessage::Owner {
                id,
                owners: vec![nobody],
            },
            RingMessage::Nearer { id, .. } => RingMessage::Nearer {
                id,
                node: nobody,
                after: None,
            },
            _ => return None,
        };
        let body = lie.to_body();
        let proof = transaction.proof();
        let draft = Draft {
            destination: stream.destination,
            tx_id: transaction.tx_id(),
            sequence: transaction.sequence(),
            message: Message::Control(&body),
            life: proof.life(),
        };
        let signer = self.running(node)?.signer.clone();
        Transaction::sign(&draft, &signer).ok()
    }

    /// The recorded lie for a message, wrapped in this frame's relay fields.
    fn falsified(
        &mut self,
        node: usize,
        digest: TransactionDigest,
        frame: &[u8],
    ) -> Option<Vec<u8>> {
        let lie = self.lies.get(&digest).cloned().flatten()?;
        let relay = *Payload::from_frame(frame).ok()?.relay();
        let life = lie.proof().life();
        let signer = self.running(node)?.signer.clone();
        let payload = Payload::carry(lie, relay, &signer, life).ok()?;
        Some(payload.to_frame(|_| false))
    }

    /// Drops a forwarded message, sends it backwards, or marks it as handed off with its budget
    /// exhausted.
    fn misroute(&mut self, node: usize, frame: Vec<u8>) -> Option<Vec<u8>> {
        let digest = signed(&frame)?.digest;
        // Exempt the message from the route and order checks.
        self.check(&Observation::OfferedAgain(digest));
        let own = self.nodes.get(node)?.did;
        let payload = Payload::from_frame(&frame).ok()?;
        let mut relay = *payload.relay();
        let transaction = payload.into_transaction();
        let life = Lifetime {
            issued_ms: self.now_at(node).wall_ms,
            ttl_ms: PROOF_TTL_DEFAULT_MS,
        };
        let signer = self.running(node)?.signer.clone();
        match self.rng.below(3) {
            0 => {
                let reach = |from| Distance::between(from, relay.destination);
                let (at, back) = self.any_link(node)?;
                if reach(back) <= reach(own) {
                    return None;
                }
                relay = RelayFields {
                    next_hop: back,
                    handed_off: false,
                    ..relay
                };
                let payload = Payload::carry(transaction, relay, &signer, life).ok()?;
                let class = payload.transaction().data().class();
                self.put(at, class, payload.to_frame(|_| false));
                None
            }
            1 if relay.next_hop != relay.destination => {
                relay = RelayFields {
                    hop_budget: 1,
                    handed_off: true,
                    ..relay
                };
                let payload = Payload::carry(transaction, relay, &signer, life).ok()?;
                Some(payload.to_frame(|_| false))
            }
            _ => None,
        }
    }

    // Withholding credit.

    fn mute(&mut self, number: usize) {
        let for_ms = self.between(10_000, 60_000);
        let (until_ms, incarnation) = (self.now_ms + for_ms, self.incarnation(number));
        if let Some(running) = self.running(number) {
            running.mute_until_ms = until_ms;
            self.after(for_ms, Event::Unmute(incarnation));
        }
    }

    /// Withholds the credit for a consumed frame. Returns `false` if the node is not muted.
    pub(super) fn withhold(&mut self, node: usize, link: LinkId, class: Class) -> bool {
        let now_ms = self.now_ms;
        let mute = self.running(node).filter(|it| it.mute_until_ms > now_ms);
        mute.map(|it| it.withheld.push((link, class))).is_some()
    }

    /// Ends an expired mute, and returns the withheld credit.
    pub(super) fn unmute(&mut self, incarnation: Incarnation) {
        let healed = self.phase != Phase::Faults;
        let now_ms = self.now_ms;
        let over = self
            .process_of(incarnation)
            .filter(|it| healed || it.mute_until_ms <= now_ms);
        let withheld = over.map(|running| {
            running.mute_until_ms = 0;
            std::mem::take(&mut running.withheld)
        });
        for (link, class) in withheld.unwrap_or_default() {
            self.taken(incarnation.node, link, class);
        }
    }

    // Attributing refusals to hostile nodes.

    /// Reports a link that was closed for a protocol violation, unless its peer is hostile.
    pub(super) fn blamed(&mut self, node: usize, link: LinkId, words: &str) {
        // A frame may be verified after its link has closed.
        let far = self.running(node);
        let far = far.and_then(|it| it.far.get(&link).copied());
        if far.is_none_or(|far| !self.hostile.contains(&far)) {
            self.check(&Observation::PeerBlamed { node, words });
        }
    }

    /// Whether the refusing node, the sending peer or the signer is hostile.
    pub(super) fn involves_hostile(&self, node: usize, peer: Did, refusal: &Refusal) -> bool {
        let is_hostile = |did: &Did| {
            let number = self.by_did.get(did);
            number.is_some_and(|number| self.hostile.contains(number))
        };
        let signer = match refusal {
            Refusal::UnknownReport { reporter } => Some(*reporter),
            Refusal::Ring(
                RingRefusal::Unasked { from, .. }
                | RingRefusal::Disordered { from }
                | RingRefusal::NoProgress { from }
                | RingRefusal::OtherAnswer { from, .. },
            ) => Some(*from),
            _ => None,
        };
        let hostile = self.hostile.contains(&node) || is_hostile(&peer);
        hostile || signer.as_ref().is_some_and(is_hostile)
    }

    // Random identities and targets.

    fn any_did(&mut self) -> Did {
        let drawn = self.any_of(self.nodes.len());
        let node = self.nodes.get(drawn);
        node.map_or(Did([0; 20]), |node| node.did)
    }

    /// A random ring ID that belongs to no node.
    fn nobody(&mut self) -> Did {
        let drawn = seed_of(&mut self.rng);
        let mut place = Did([0; 20]);
        for (byte, drawn) in place.0.iter_mut().zip(drawn.iter()) {
            *byte = *drawn;
        }
        place
    }

    /// A signer for a new account that has no node.
    pub(super) fn stranger(&mut self, now_ms: u64) -> Option<Signer> {
        let account = Account::ed25519(seed_of(&mut self.rng)).ok()?;
        let delegatee = Delegatee::from_seed(seed_of(&mut self.rng));
        super::node::delegated(&account, delegatee, NETWORK, now_ms)
    }

    /// A random link of the node, and its peer.
    fn any_link(&mut self, node: usize) -> Option<(EndId, Did)> {
        let links = self.running(node)?.links.values().copied();
        let links: Vec<EndId> = links.collect();
        let drawn = self.any_of(links.len());
        let &(link, side) = links.get(drawn)?;
        let far = self.links.get(&link)?.node(1 - side);
        Some(((link, side), self.nodes.get(far)?.did))
    }
}
