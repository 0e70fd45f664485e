//! The [`Service`] trait, and the narrow view of the peer that a service gets.
//!
//! This file has what every service may use. The modules below add what only one may, and hold every
//! call from one service to another.

mod delivery;
mod mail;
mod receipts;

use std::fmt::Debug;
use std::marker::PhantomData;
use std::sync::Arc;

use overlane_core::identity::{Signer, Verified};
use overlane_core::ordered::OrderedSet;
use overlane_core::replay::Engine;
use overlane_core::ring::RequestId;
use overlane_core::transaction::{Data, Message, Payload};
use overlane_core::{Did, TransactionDigest};
use overlane_policy::membership::{Gate, Visit};
use zeroize::Zeroizing;

use super::{Inbound, SendResult, Services, Stage, Subsystem};
use crate::inbound::dispatch::Charge;
use crate::inbound::reorder::InboundLane;
use crate::links::visits::is_for_visits;
use crate::policy::PolicyRefusal;
use crate::trace::Step;
use crate::{Counters, Effect, Event, Now, Outgoing, Peer, SendId};

/// A protocol that uses the transport without being part of it. The implementing type is its state.
///
/// The hooks mean the same as those of [`Subsystem`], but reach the peer only through a [`Context`].
pub(crate) trait Service: Debug + Sized + 'static {
    const STAGE: Stage = Stage::Opened;
    const IS_BULK: bool = false;

    /// Selects this service's state.
    fn of(services: &Services) -> &Self;

    fn of_mut(services: &mut Services) -> &mut Self;

    fn claims(&self, gate: &Gate, message: &Message<'_>) -> bool;

    /// It must call [`Context::release`] once for each message, now or later.
    fn receive(cx: &mut Context<'_, Self>, inbound: Inbound);

    fn link_up(_cx: &mut Context<'_, Self>, _remote: Did) {}

    fn link_down(_cx: &mut Context<'_, Self>, _remote: Did) {}

    fn due_ms(&self) -> Option<u64> {
        None
    }

    fn timeout(_cx: &mut Context<'_, Self>) {}

    fn settle(_cx: &mut Context<'_, Self>) -> bool {
        false
    }

    fn poll_commit(&mut self) -> Option<Effect> {
        None
    }

    /// One of its sends finished, possibly inside the call that began it. Returns an effect for the
    /// driver, if there is one.
    fn send_done(&mut self, _id: SendId, _to: Did, _result: &SendResult) -> Option<Effect> {
        None
    }

    fn is_durable(&self) -> bool {
        true
    }

    fn is_settled(&self) -> bool {
        self.is_durable()
    }
}

/// Everything that service `S` can do to the peer while it handles one input.
///
/// The state is reached through the context, not borrowed beside it, because a send can finish at
/// once and call [`Service::send_done`].
pub(crate) struct Context<'a, S> {
    peer: &'a mut Peer,
    now: Now,
    service: PhantomData<S>,
}

impl<'a, S: Service> Context<'a, S> {
    pub(crate) fn new(peer: &'a mut Peer, now: Now) -> Self {
        Self {
            peer,
            now,
            service: PhantomData,
        }
    }

    pub(crate) fn now(&self) -> Now {
        self.now
    }

    pub(crate) fn state(&mut self) -> &mut S {
        S::of_mut(&mut self.peer.services)
    }

    /// The state, for reading beside the other queries.
    pub(crate) fn view(&self) -> &S {
        S::of(&self.peer.services)
    }

    pub(crate) fn did(&self) -> Did {
        self.peer.did
    }

    pub(crate) fn signer(&self) -> &Arc<Signer> {
        &self.peer.signer
    }

    pub(crate) fn engine(&self) -> &Engine<Verified<Payload>> {
        &self.peer.engine
    }

    pub(crate) fn counters(&mut self) -> &mut Counters {
        &mut self.peer.counters
    }

    /// Whether the node accepts messages from `sender`.
    pub(crate) fn accepts(&self, sender: Did) -> Result<(), PolicyRefusal> {
        self.peer.accepts(sender)
    }

    pub(crate) fn has_route(&self, to: Did) -> bool {
        self.peer.route_own(to, (None, None)).is_some()
    }

    /// The membership of the private overlay, if there is one.
    pub(crate) fn gate(&self) -> &Gate {
        self.peer.policies.gate()
    }

    pub(crate) fn is_linked(&self, remote: Did) -> bool {
        self.peer.links.to(remote).is_some()
    }

    /// Whether there is a link to `remote` that carries references, if nothing else.
    pub(crate) fn has_reference_link(&self, remote: Did) -> bool {
        self.peer.has_reference_link(remote)
    }

    /// This node's part in the visit, if that is its only link to `remote`.
    pub(crate) fn sole_visit(&self, remote: Did) -> Option<Visit> {
        self.peer.links.sole_visit(remote)
    }

    pub(crate) fn linked_peers(&self) -> OrderedSet<Did> {
        self.peer.linked_peers()
    }

    /// Frees the dispatch slot of a received message.
    pub(crate) fn release(&mut self, lane: InboundLane) {
        self.peer.free_slot(lane, Charge::Service, self.now);
    }

    /// Counts a message that the service drops as malformed or unsolicited.
    pub(crate) fn count_unclaimed(&mut self) {
        let counters = &mut self.peer.counters;
        counters.unclaimed = counters.unclaimed.saturating_add(1);
    }

    pub(crate) fn emit(&mut self, effect: Effect) {
        self.peer.effects.push_back(effect);
    }

    pub(crate) fn notify(&mut self, event: Event) {
        self.peer.emit(event);
    }

    /// Adds a step to a transaction's trace, if it has one.
    pub(crate) fn note_later(&mut self, digest: TransactionDigest, step: Step) {
        self.peer.note_later(digest, step, self.now);
    }

    /// Sends under an id that the application or [`Context::claim_send`] has allocated.
    pub(crate) fn send_as(&mut self, id: SendId, outgoing: Outgoing) {
        self.peer.send(id, outgoing, self.now);
    }

    /// Ends a send that has not reached the transport.
    pub(crate) fn sent(&mut self, id: SendId, result: SendResult) {
        self.peer.sent(id, result);
    }

    pub(crate) fn has_daily_keys(&self) -> bool {
        self.peer.has_daily_keys()
    }

    /// Opens a sealed payload on this thread.
    pub(crate) fn open_now(&self, payload: &Verified<Payload>) -> Option<Data> {
        self.peer.open_now(payload)
    }

    /// Counts and traces a mail whose sender is not accepted.
    pub(crate) fn note_refused_mail(
        &mut self,
        payload: &Verified<Payload>,
        refusal: PolicyRefusal,
    ) {
        self.peer.note_refused_mail(payload, refusal, self.now);
    }

    /// Sends `data` as it is, over any route.
    pub(crate) fn send(&mut self, to: Did, data: Data) {
        self.peer.send_own(attach::<S>(), to, data, self.now);
    }

    /// Sends `data` over the direct link only, so that no relay can read it.
    pub(crate) fn send_direct(&mut self, to: Did, data: Data) -> SendId {
        let (id, tx_id) = self.peer.next_own_send();
        self.peer.services.own_sends.direct_only.insert(id);
        if is_for_visits(&data.message()) {
            self.peer.services.own_sends.for_visits.insert(id);
        }
        let outgoing = Outgoing::new(to, data, tx_id);
        self.peer.submit_own(attach::<S>(), id, outgoing, self.now);
        id
    }

    /// See [`Peer::follow_witnesses`].
    pub(crate) fn follow_witnesses(&mut self) {
        self.peer.follow_witnesses();
    }

    /// Whether this node is in a ring and can open sealed messages.
    pub(crate) fn can_use_relays(&self) -> bool {
        self.peer.can_use_relays()
    }

    /// See [`Peer::seal_reserved`].
    pub(crate) fn seal(
        &mut self,
        to: Did,
        namespace: &str,
        data: &Data,
        seed: Zeroizing<[u8; 32]>,
    ) -> Option<Data> {
        self.peer.seal_reserved(to, namespace, data, seed, self.now)
    }

    /// Opens a body that `origin` made with [`seal`](Self::seal).
    pub(crate) fn open(&self, origin: Did, body: &[u8]) -> Option<Data> {
        self.peer.open_reserved(origin, body)
    }

    /// Pings a node over the ring. Returns `None` if there is no ring, or it refuses the request.
    pub(crate) fn ping(&mut self, remote: Did) -> Option<RequestId> {
        let ring = self.peer.ring.chord_mut()?;
        ring.ping(remote, self.now.steady_ms).ok()
    }
}

/// The entry of service `S` in [`SUBSYSTEMS`](super::SUBSYSTEMS).
pub(super) const fn attach<S: Service>() -> &'static dyn Subsystem {
    &Attached::<S>(PhantomData)
}

#[derive(Debug)]
struct Attached<S>(PhantomData<fn() -> S>);

impl<S: Service> Subsystem for Attached<S> {
    fn stage(&self) -> Stage {
        S::STAGE
    }

    fn is_bulk(&self) -> bool {
        S::IS_BULK
    }

    fn claims(&self, peer: &Peer, message: &Message<'_>) -> bool {
        S::of(&peer.services).claims(peer.policies.gate(), message)
    }

    fn receive(&self, peer: &mut Peer, inbound: Inbound, now: Now) {
        S::receive(&mut Context::new(peer, now), inbound);
    }

    fn link_up(&self, peer: &mut Peer, remote: Did, now: Now) {
        S::link_up(&mut Context::new(peer, now), remote);
    }

    fn link_down(&self, peer: &mut Peer, remote: Did, now: Now) {
        S::link_down(&mut Context::new(peer, now), remote);
    }

    fn due_ms(&self, peer: &Peer) -> Option<u64> {
        S::of(&peer.services).due_ms()
    }

    fn timeout(&self, peer: &mut Peer, now: Now) {
        S::timeout(&mut Context::new(peer, now));
    }

    fn settle(&self, peer: &mut Peer, now: Now) -> bool {
        S::settle(&mut Context::new(peer, now))
    }

    fn poll_commit(&self, peer: &mut Peer) -> Option<Effect> {
        S::of_mut(&mut peer.services).poll_commit()
    }

    fn own_send_done(&self, peer: &mut Peer, id: SendId, to: Did, result: &SendResult) {
        let effect = S::of_mut(&mut peer.services).send_done(id, to, result);
        peer.effects.extend(effect);
    }

    fn is_durable(&self, peer: &Peer) -> bool {
        S::of(&peer.services).is_durable()
    }

    fn is_settled(&self, peer: &Peer) -> bool {
        S::of(&peer.services).is_settled()
    }
}
