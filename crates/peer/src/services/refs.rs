//! How a peer carries references: their messages are application transactions in a namespace of
//! their own, which never reach the application.
//!
//! Law **its own namespace**: what comes under a reserved namespace is not dispatched; its place on
//! the application's side is held until what came of it is durable, so that a node that sends faster
//! than this one commits is held back as by a slow application.
//!
//! Invariant: no relay reads them. A message is either sealed to its destination, or confined to
//! the direct link, which encrypts it. If that link ends first, the message is dropped and the
//! tables retransmit it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use overlane_core::Did;
use overlane_core::replay::Now;
use overlane_core::ring::RequestId;
use overlane_core::transaction::{Data, Message};
use overlane_relay::refs::table::Local;
use zeroize::Zeroizing;

use super::{Inbound, SendResult, Subsystem, namespace_of};
use crate::inbound::reorder::InboundLane;
use crate::refs::{
    self, Ask, AskId, CommitId, REFERENCES_NAMESPACE, ReferenceError, References,
    SEALED_REFERENCES_NAMESPACE,
};
use crate::{Effect, Outgoing, Peer, SendId};

/// The peer's state for references.
#[derive(Debug, Default)]
pub(crate) struct Carried {
    pub(crate) references: Option<References>,
    /// Lanes whose messages hold a place until what came of them is durable, in their order.
    places: VecDeque<InboundLane>,
    /// Unsealed sends in flight.
    direct_only: BTreeSet<SendId>,
    /// Pings in flight; the ring bounds their number.
    pings: BTreeMap<RequestId, Did>,
    seeds: SealSeeds,
    /// `None` until the driver first asks for them.
    blocks: Option<VecDeque<BlockEvent>>,
}

/// Derives the one-time seed of each sealed message.
#[derive(Default)]
struct SealSeeds(Zeroizing<[u8; 32]>);

impl SealSeeds {
    /// The state is replaced each time, so it does not reveal earlier seeds.
    fn draw(&mut self) -> Zeroizing<[u8; 32]> {
        let seed = Zeroizing::new(blake3::derive_key("overlane reference seal seed", &*self.0));
        *self.0 = blake3::derive_key("overlane reference seal state", &*self.0);
        seed
    }
}

impl std::fmt::Debug for SealSeeds {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SealSeeds")
    }
}

impl Peer {
    /// Carries these references from now on. `seed` must be random and secret: transaction ids
    /// and sealing keys are derived from it.
    pub fn carry(&mut self, references: References, seed: [u8; 32]) {
        self.carried.references = Some(references);
        self.carried.seeds = SealSeeds(Zeroizing::new(seed));
        self.name_own_messages(seed);
        self.share_policy_with_references();
    }

    pub(crate) fn share_policy_with_references(&mut self) {
        if let Some(references) = &mut self.carried.references {
            references.set_policies(self.policies.clone());
        }
    }

    /// The references, if there is a store of them.
    pub fn references(&self) -> Option<&References> {
        self.carried.references.as_ref()
    }

    /// Asks for something about references. The answer comes as [`Effect::References`].
    pub fn ask_references(&mut self, id: AskId, ask: Ask, now: Now) {
        match &mut self.carried.references {
            Some(references) => references.ask(id, ask, now),
            None => {
                let refused = refs::Effect::Answer(id, Err(ReferenceError::NoStore));
                self.effects.push_back(Effect::References(refused));
            }
        }
        self.settle(now);
    }

    /// Lets go of handles of a reference.
    pub fn let_go_of(&mut self, local: Local, handles: u32, now: Now) {
        if let Some(references) = &mut self.carried.references {
            references.let_go_of(local, handles, now);
        }
        self.settle(now);
    }

    /// A commit of references became durable, or it is not known whether it did.
    pub fn handle_committed(&mut self, id: CommitId, result: Result<(), String>, now: Now) {
        if let Some(references) = &mut self.carried.references {
            references.handle_committed(id, result);
        }
        self.settle(now);
    }

    /// Whether a send may be handed to `next_hop`.
    pub(crate) fn may_route(&self, id: SendId, destination: Did, next_hop: Did) -> bool {
        next_hop == destination || !self.carried.direct_only.contains(&id)
    }

    /// Takes the result of a ring request if it was a ping of the references.
    pub(crate) fn reference_ping_done(
        &mut self,
        request: RequestId,
        answered: bool,
        now: Now,
    ) -> bool {
        let Some(remote) = self.carried.pings.remove(&request) else {
            return false;
        };
        if answered && let Some(references) = &mut self.carried.references {
            references.handle_reachable(remote, now);
        }
        true
    }

    /// Sends the pings that the references want; returns whether there were any.
    fn send_reference_pings(&mut self, now: Now) -> bool {
        let enabled = self.can_use_relays();
        let (true, Some(references), Some(ring)) =
            (enabled, &mut self.carried.references, &mut self.ring.ring)
        else {
            return false;
        };
        references.enable_relaying(now);
        let mut any = false;
        while let Some(remote) = references.poll_ping() {
            // A ping that the ring refuses is retried like a lost one.
            if let Ok(request) = ring.ping(remote, now.steady_ms) {
                self.carried.pings.insert(request, remote);
                any = true;
            }
        }
        any
    }

    fn send_reference_message(&mut self, to: Did, data: Data, now: Now) {
        if self.links.to(to).is_some() || !self.can_use_relays() {
            let (id, tx_id) = self.next_own_send();
            self.carried.direct_only.insert(id);
            return self.submit_own(&ReferenceSubsystem, id, Outgoing::new(to, data, tx_id), now);
        }
        let seed = self.carried.seeds.draw();
        if let Some(sealed) = self.seal_reserved(to, SEALED_REFERENCES_NAMESPACE, &data, seed, now)
        {
            self.send_own(&ReferenceSubsystem, to, sealed, now);
        } else if let Some(references) = &mut self.carried.references {
            references.handle_said(to);
        }
    }
}

/// Attaches references to the peer.
#[derive(Debug)]
pub(crate) struct ReferenceSubsystem;

impl Subsystem for ReferenceSubsystem {
    fn claims(&self, peer: &Peer, message: &Message<'_>) -> bool {
        peer.references().is_some()
            && matches!(
                namespace_of(message),
                Some(REFERENCES_NAMESPACE | SEALED_REFERENCES_NAMESPACE)
            )
    }

    fn receive(&self, peer: &mut Peer, inbound: Inbound, now: Now) {
        let payload = inbound.delivery.item();
        let (from, message) = (payload.origin(), payload.message());
        let sealed = namespace_of(&message) == Some(SEALED_REFERENCES_NAMESPACE);
        let opened = sealed
            .then(|| peer.open_reserved(from, message.body()))
            .flatten();
        let message = opened.as_ref().map_or(message, Data::message);
        if namespace_of(&message) != Some(REFERENCES_NAMESPACE) {
            // It did not open, or held something else.
            peer.counters.unclaimed = peer.counters.unclaimed.saturating_add(1);
            return peer.free_place(inbound.lane, 0, now);
        }
        peer.carried.places.push_back(inbound.lane);
        if let Some(references) = &mut peer.carried.references {
            references.handle_message(from, payload.sequence(), message.body(), now);
            if sealed {
                references.handle_reachable(from, now);
            }
        }
    }

    fn link_up(&self, peer: &mut Peer, remote: Did, now: Now) {
        if let Some(references) = &mut peer.carried.references {
            references.handle_linked(remote, now);
        }
    }

    fn link_down(&self, peer: &mut Peer, remote: Did, now: Now) {
        if let Some(references) = &mut peer.carried.references {
            references.handle_unlinked(remote, now);
        }
    }

    fn due_ms(&self, peer: &Peer) -> Option<u64> {
        peer.references()?.poll_timeout()
    }

    fn timeout(&self, peer: &mut Peer, now: Now) {
        if let Some(references) = &mut peer.carried.references {
            references.handle_timeout(now);
        }
    }

    fn settle(&self, peer: &mut Peer, now: Now) -> bool {
        let mut any = peer.send_reference_pings(now);
        while let Some(references) = &mut peer.carried.references
            && let Some(effect) = references.poll_effect()
        {
            any = true;
            match effect {
                refs::Effect::Say { peer: to, data } => peer.send_reference_message(to, data, now),
                refs::Effect::Taken => {
                    if let Some(lane) = peer.carried.places.pop_front() {
                        peer.free_place(lane, 0, now);
                    }
                }
                effect => peer.effects.push_back(Effect::References(effect)),
            }
        }
        any
    }

    fn poll_commit(&self, peer: &mut Peer) -> Option<Effect> {
        let references = peer.carried.references.as_mut()?;
        references.poll_commit().map(Effect::Commit)
    }

    fn own_send_done(&self, peer: &mut Peer, id: SendId, to: Did, _: &SendResult) {
        peer.carried.direct_only.remove(&id);
        if let Some(references) = &mut peer.carried.references {
            references.handle_said(to);
        }
    }

    fn is_durable(&self, peer: &Peer) -> bool {
        peer.references().is_none_or(References::is_settled)
    }
}
