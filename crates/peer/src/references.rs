//! How a peer carries references: their messages are application transactions in a namespace of
//! their own, which never reach the application.
//!
//! Law **its own namespace**: what comes under a reserved namespace is not dispatched; its place on
//! the application's side is held until what came of it is durable, so that a node that sends faster
//! than this one commits is held back as by a slow application.

use std::collections::VecDeque;

use overlane_core::Did;
use overlane_core::replay::Now;
use overlane_core::transaction::Message;
use overlane_relay::refs::table::Local;

use super::lanes::InboundLane;
use super::refs::{self, Ask, AskId, CommitId, REFERENCES_NAMESPACE, ReferenceError, References};
use super::subsystem::{Inbound, SendResult, Subsystem, namespace_of};
use super::{Effect, Peer, SendId};

/// The peer's state for references.
#[derive(Debug, Default)]
pub(super) struct Carried {
    references: Option<References>,
    /// Lanes whose messages hold a place until what came of them is durable, in their order.
    places: VecDeque<InboundLane>,
}

impl Peer {
    /// Carries these references from now on. `seed` is drawn at random: the names of transactions
    /// come from it.
    pub fn carry(&mut self, references: References, seed: [u8; 32]) {
        self.carried.references = Some(references);
        self.name_own_messages(seed);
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
}

/// Attaches references to the peer.
#[derive(Debug)]
pub(super) struct ReferenceSubsystem;

impl Subsystem for ReferenceSubsystem {
    fn claims(&self, peer: &Peer, message: &Message<'_>) -> bool {
        peer.references().is_some() && namespace_of(message) == Some(REFERENCES_NAMESPACE)
    }

    fn receive(&self, peer: &mut Peer, inbound: Inbound, now: Now) {
        let payload = inbound.delivery.item();
        let (from, message) = (payload.origin(), payload.message());
        peer.carried.places.push_back(inbound.lane);
        if let Some(references) = &mut peer.carried.references {
            references.handle_message(from, payload.sequence(), message.body(), now);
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
        let mut any = false;
        while let Some(references) = &mut peer.carried.references
            && let Some(effect) = references.poll_effect()
        {
            any = true;
            match effect {
                refs::Effect::Say { peer: to, data } => peer.send_own(&Self, to, data, now),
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

    fn own_send_done(&self, peer: &mut Peer, _: SendId, to: Did, _: &SendResult) {
        if let Some(references) = &mut peer.carried.references {
            references.handle_said(to);
        }
    }

    fn is_durable(&self, peer: &Peer) -> bool {
        peer.references().is_none_or(References::is_settled)
    }
}
