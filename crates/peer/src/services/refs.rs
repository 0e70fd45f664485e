//! Carries the messages of remote references, as application transactions in a reserved namespace, and the notices of
//! witnesses, as control transactions.
//!
//! Invariants:
//!
//! - They never reach the application. Each but a notice holds its dispatch slot until its changes are durable,
//!   so a node that sends faster than this one commits gets backpressure.
//! - No relay reads them. A message is either sealed to its destination, or confined to the direct
//!   link, which encrypts it. If that link ends first, the message is dropped and the tables
//!   retransmit it.

use std::collections::VecDeque;

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_core::replay::Now;
use overlane_core::ring::RequestId;
use overlane_core::transaction::{Data, Message};
use overlane_policy::membership::Gate;
use overlane_relay::refs::table::Local;
use zeroize::Zeroizing;

use super::context::{Context, Service};
use super::{Inbound, SendResult, Services, namespace_of};
use crate::inbound::reorder::InboundLane;
use crate::refs::{
    self, Ask, AskId, CommitId, REFERENCES_NAMESPACE, ReferenceError, References,
    SEALED_REFERENCES_NAMESPACE,
};
use crate::{Effect, Peer, SendId};

/// Pings that test a peer's presence wait while this many pings are in flight.
const PRESENCE_PINGS_MAX: usize = 64;

/// The peer's state for references.
#[derive(Debug, Default)]
pub(super) struct ReferenceService {
    /// The accounts that the node blocks, which reopened references must learn again. `None` until the driver sets them.
    blocks: Option<Vec<Did>>,
    machine: Option<References>,
    /// The lanes whose messages hold a dispatch slot until their changes are durable, oldest first.
    slots: VecDeque<InboundLane>,
    /// Pings in flight; the ring bounds their number.
    pings: OrderedMap<RequestId, Did>,
    seeds: SealSeeds,
    /// What the gate was last told of [`References::has_shared`].
    has_shared: bool,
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
    pub(crate) fn carry(&mut self, references: References, seed: [u8; 32]) {
        self.services.references.machine = Some(references);
        self.services.references.seeds = SealSeeds(Zeroizing::new(seed));
        self.name_own_messages(seed);
        self.share_policy_with_references();
        self.share_secret_with_references();
    }

    pub(crate) fn share_secret_with_references(&mut self) {
        if let (Some(secret), Some(references)) =
            (self.account_secret(), &mut self.services.references.machine)
        {
            references.set_account_secret(secret);
        }
        self.share_invitations_with_references();
        self.share_tokens_with_references();
        self.share_blocks_with_references();
        self.follow_witnesses();
    }

    /// Sets the accounts that the node's contacts block, so that peers can return them after a revert.
    pub fn set_blocks(&mut self, blocks: Vec<Did>, now: Now) {
        self.services.references.blocks = Some(blocks);
        self.share_blocks_with_references();
        self.settle(now);
    }

    pub(crate) fn has_blocked(&self, account: Did) -> bool {
        let blocks = self.services.references.blocks.as_ref();
        blocks.is_some_and(|blocks| blocks.contains(&account))
    }

    fn share_blocks_with_references(&mut self) {
        let service = &mut self.services.references;
        if let Some(references) = &mut service.machine
            && let Some(blocks) = &service.blocks
        {
            references.set_blocks(blocks);
        }
    }

    pub(crate) fn share_policy_with_references(&mut self) {
        if let Some(references) = &mut self.services.references.machine {
            references.set_policies(self.policies.clone());
            let has_shared = references.has_shared();
            self.policies.gate().note_shared(has_shared);
            self.services.references.has_shared = has_shared;
        }
        self.share_invitations_with_references();
    }

    /// The references, if there is a reference store.
    pub fn references(&self) -> Option<&References> {
        self.services.references.machine.as_ref()
    }

    /// Makes a request about references. The reply comes as [`Effect::References`].
    pub fn ask_references(&mut self, id: AskId, ask: Ask, now: Now) {
        match &mut self.services.references.machine {
            Some(references) => references.ask(id, ask, now),
            None => {
                let refused = refs::Effect::Answer(id, Err(ReferenceError::NoStore));
                self.effects.push_back(Effect::References(refused));
            }
        }
        self.settle(now);
    }

    /// Gives the references an input that has no method here. Returns `None` if there is no reference store.
    pub fn update_references<T>(
        &mut self,
        now: Now,
        update: impl FnOnce(&mut References) -> T,
    ) -> Option<T> {
        let result = self.services.references.machine.as_mut().map(update);
        self.settle(now);
        result
    }

    /// The references, for polling the outputs that are not effects. Inputs go through
    /// [`update_references`](Self::update_references).
    #[doc(hidden)]
    pub fn references_mut(&mut self) -> Option<&mut References> {
        self.services.references.machine.as_mut()
    }

    /// Releases handles of a reference.
    pub fn let_go_of(&mut self, local: Local, handles: u32, now: Now) {
        if let Some(references) = &mut self.services.references.machine {
            references.let_go_of(local, handles, now);
        }
        self.settle(now);
    }

    /// A commit of references finished. After an error, it is unknown whether it is durable.
    pub fn handle_committed(&mut self, id: CommitId, result: Result<(), String>, now: Now) {
        if let Some(references) = &mut self.services.references.machine {
            references.handle_committed(id, result);
        }
        self.settle(now);
    }

    /// The reference store is closed.
    pub fn handle_references_failed(&mut self, cause: String, now: Now) {
        if let Some(references) = &mut self.services.references.machine {
            references.handle_store_failed(cause);
        }
        self.settle(now);
    }

    /// Replaces references whose store had failed. Handles of the old ones must not be used again.
    /// `seed` must be random and secret.
    pub fn handle_references_reopened(
        &mut self,
        mut references: References,
        seed: [u8; 32],
        now: Now,
    ) {
        if let Some(failed) = self.references() {
            references.take_over_from(failed, now);
        }
        self.carry(references, seed);
        let visitors = self.links.visits().into_iter().map(|(_, peer, _)| peer);
        for remote in self.linked_peers().into_iter().chain(visitors) {
            ReferenceService::link_up(&mut Context::new(self, now), remote);
        }
        self.settle(now);
    }

    /// A visit to `remote` has opened, or its last one has ended.
    pub(crate) fn reference_link_changed(&mut self, remote: Did, now: Now) {
        if self.has_reference_link(remote) {
            ReferenceService::link_up(&mut Context::new(self, now), remote);
        } else {
            ReferenceService::link_down(&mut Context::new(self, now), remote);
            self.handle_quota_hint(remote, Default::default());
        }
    }

    /// Takes the result of a ring request if it was a ping of the references.
    pub(crate) fn reference_ping_done(
        &mut self,
        request: RequestId,
        answered: bool,
        now: Now,
    ) -> bool {
        let Some(remote) = self.services.references.pings.remove(&request) else {
            return false;
        };
        if answered && let Some(references) = &mut self.services.references.machine {
            references.handle_pong(remote, now);
        }
        true
    }
}

impl ReferenceService {
    fn next_ping(&mut self, now: Now) -> Option<Did> {
        let references = self.machine.as_mut()?;
        match references.poll_ping() {
            None if self.pings.len() < PRESENCE_PINGS_MAX => references.poll_presence_ping(now),
            urgent => urgent,
        }
    }
}

/// Sends the pings that the references request; returns whether there were any.
fn send_pings(cx: &mut Context<'_, ReferenceService>) -> bool {
    let now = cx.now();
    let (true, Some(references)) = (cx.can_use_relays(), &mut cx.state().machine) else {
        return false;
    };
    references.enable_relaying(now);
    let mut any = false;
    while let Some(remote) = cx.state().next_ping(now) {
        // A ping that the ring refuses is retried like a lost one.
        if let Some(request) = cx.ping(remote) {
            cx.state().pings.insert(request, remote);
            any = true;
        }
    }
    any
}

fn send_message(cx: &mut Context<'_, ReferenceService>, to: Did, data: Data) {
    if cx.has_reference_link(to) || !cx.can_use_relays() {
        cx.send_direct(to, data);
        return;
    }
    let seed = cx.state().seeds.draw();
    if let Some(sealed) = cx.seal(to, SEALED_REFERENCES_NAMESPACE, &data, seed) {
        cx.send(to, sealed);
    } else if let Some(references) = &mut cx.state().machine {
        references.handle_said(to);
    }
}

impl Service for ReferenceService {
    const IS_BULK: bool = true;

    fn of(services: &Services) -> &Self {
        &services.references
    }

    fn of_mut(services: &mut Services) -> &mut Self {
        &mut services.references
    }

    fn claims(&self, _: &Gate, message: &Message<'_>) -> bool {
        let is_frame = matches!(
            namespace_of(message),
            Some(REFERENCES_NAMESPACE | SEALED_REFERENCES_NAMESPACE)
        );
        // A node without references drops a notice, which is not for its application either.
        (is_frame && self.machine.is_some()) || refs::notice_in(message).is_some()
    }

    fn receive(cx: &mut Context<'_, Self>, inbound: Inbound) {
        let (payload, now) = (inbound.delivery.item(), cx.now());
        let (from, message) = (payload.origin(), payload.message());
        let sealed = namespace_of(&message) == Some(SEALED_REFERENCES_NAMESPACE);
        let opened = sealed.then(|| cx.open(from, message.body())).flatten();
        let message = opened.as_ref().map_or(message, Data::message);
        let notice = refs::notice_in(&message);
        let is_known = notice.is_some() || namespace_of(&message) == Some(REFERENCES_NAMESPACE);
        if !is_known || cx.state().machine.is_none() {
            // It did not open, or held something else.
            cx.count_unclaimed();
            return cx.release(inbound.lane);
        }
        if let Some(notice) = notice {
            if let Some(references) = &mut cx.state().machine {
                references.handle_notice(from, notice, now);
            }
            cx.follow_witnesses();
            return cx.release(inbound.lane);
        }
        cx.state().slots.push_back(inbound.lane);
        if let Some(references) = &mut cx.state().machine {
            references.handle_message(from, payload.sequence(), message.body(), now);
            if sealed {
                references.handle_reachable(from, now);
            }
        }
    }

    fn link_up(cx: &mut Context<'_, Self>, remote: Did) {
        let now = cx.now();
        let visit = cx.sole_visit(remote);
        if let Some(references) = &mut cx.state().machine {
            match visit {
                Some(visit) => references.handle_visit(remote, visit, now),
                None => references.handle_linked(remote, now),
            }
        }
    }

    fn link_down(cx: &mut Context<'_, Self>, remote: Did) {
        // A visit may have replaced the link.
        if cx.has_reference_link(remote) {
            return Self::link_up(cx, remote);
        }
        let now = cx.now();
        if let Some(references) = &mut cx.state().machine {
            references.handle_unlinked(remote, now);
        }
    }

    fn due_ms(&self) -> Option<u64> {
        self.machine.as_ref()?.poll_timeout()
    }

    fn timeout(cx: &mut Context<'_, Self>) {
        let now = cx.now();
        if let Some(references) = &mut cx.state().machine {
            references.handle_timeout(now);
        }
    }

    fn settle(cx: &mut Context<'_, Self>) -> bool {
        let state = cx.state();
        let has_shared = state.machine.as_ref().is_some_and(References::has_shared);
        if std::mem::replace(&mut state.has_shared, has_shared) != has_shared {
            cx.gate().note_shared(has_shared);
        }
        let now = cx.now();
        if let Some(references) = &mut cx.state().machine {
            references.share_restrictions(now);
        }
        let mut any = send_pings(cx);
        while let Some(references) = &mut cx.state().machine
            && let Some(effect) = references.poll_effect()
        {
            any = true;
            match effect {
                refs::Effect::Say { peer: to, data } => send_message(cx, to, data),
                refs::Effect::Taken => {
                    if let Some(lane) = cx.state().slots.pop_front() {
                        cx.release(lane);
                    }
                }
                effect => cx.emit(Effect::References(effect)),
            }
        }
        any
    }

    fn poll_commit(&mut self) -> Option<Effect> {
        self.machine.as_mut()?.poll_commit().map(Effect::Commit)
    }

    fn send_done(&mut self, _: SendId, to: Did, _: &SendResult) -> Option<Effect> {
        if let Some(references) = &mut self.machine {
            references.handle_said(to);
        }
        None
    }

    fn is_durable(&self) -> bool {
        self.machine.as_ref().is_none_or(References::is_settled)
    }
}
