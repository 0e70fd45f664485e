//! Keeps a leaf registered with the ring nodes on both sides of its DID.
//!
//! Each round looks the DID up and registers the gateway with both nodes. Either one is enough, so
//! the leaf stays reachable while the other leaves, is superseded or does not support leaves.
//!
//! Once the result is stable, the leaf asks its gateway to maintain it, and the rounds pause.

use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::ring::bounds::{CONNECT_AGAIN_MAX_MS, CONNECT_MS, REQUEST_MS};
use overlane_core::ring::{LeafMessage, RenewalMessage, RingAnswer, RingError};
use overlane_core::{Backoff, Did};

use super::{LEAF_LEASE_MS, LeafRefusal, Request, reply_of};
use crate::ring::{Context, RingState, Router};
use crate::{Effect, Now};

/// The time between rounds in a stable ring.
pub(super) const RENEW_MS: u64 = 15_000;

/// Rounds slow down while nothing changes.
const ROUNDS: Backoff = Backoff::new(1_000, RENEW_MS);

/// The rounds while the gateway is the only ring node, and so redirects nothing.
const ROUNDS_ALONE: Backoff = Backoff::new(RENEW_MS, 60_000);

/// Rounds without a change after which the gateway is asked to maintain the registrations.
const STABLE_ROUNDS: u32 = 3;

/// The backoff between such requests, while a registrar keeps declining.
const MAINTAIN_RETRY: Backoff = Backoff::new(RENEW_MS, 3_600_000);

/// The backoff between attempts to open a standby link.
const STANDBY_DIALS: Backoff = Backoff::new(CONNECT_MS, CONNECT_AGAIN_MAX_MS);

const _: () = assert!(
    3 * (RENEW_MS + 2 * REQUEST_MS) < LEAF_LEASE_MS,
    "a lease outlasts two failed rounds"
);

#[derive(Debug, Default)]
pub(super) struct Registration {
    /// The gateway that is being registered.
    gateway: Option<Did>,
    /// When the next round starts; `None` during a round, and without a gateway.
    next_ms: Option<u64>,
    quiet_rounds: u32,
    /// The nodes after the leaf's DID, from the latest lookup.
    chain: Vec<Did>,
    /// The same, from when their replies can reach the leaf.
    holders: Vec<Did>,
    /// The nodes that accepted the gateway, and when each lease ends.
    registrars: OrderedMap<Did, u64>,
    /// The nodes whose reply this round still waits for.
    waiting: OrderedSet<Did>,
    standby_dials: u32,
    standby_ms: u64,
    is_maintained: bool,
    maintain_tries: u32,
    /// When the gateway may next be asked to maintain the registrations.
    maintain_ms: u64,
}

impl Registration {
    pub(super) fn holders(&self) -> &[Did] {
        &self.holders
    }

    pub(super) fn registrars(&self) -> Vec<Did> {
        self.registrars.keys().copied().collect()
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.next_ms
    }

    pub(super) fn is_maintained(&self) -> bool {
        self.is_maintained
    }

    /// Whether the gateway is the only ring node.
    fn is_alone(&self) -> bool {
        self.chain == self.gateway.as_slice() && self.registrars() == self.chain
    }

    fn end_round(&mut self, now: Now) {
        self.registrars.retain(|_, end_ms| *end_ms > now.steady_ms);
        self.holders.clone_from(&self.chain);
        let rounds = if self.is_alone() {
            ROUNDS_ALONE
        } else {
            ROUNDS
        };
        let pause_ms = rounds.next_ms(&mut self.quiet_rounds);
        self.next_ms = Some(now.steady_ms.saturating_add(pause_ms));
    }
}

impl RingState {
    /// Starts a round now if `remote` is the gateway, which no longer maintains the registrations.
    pub(super) fn resume_rounds(&mut self, remote: Did, now: Now) {
        let leaf = self.role.leaf_mut();
        let Some(leaf) = leaf.filter(|leaf| leaf.registration.gateway == Some(remote)) else {
            return;
        };
        leaf.requests
            .retain(|_, request| !matches!(request, Request::Maintain));
        let state = &mut leaf.registration;
        if std::mem::take(&mut state.is_maintained) {
            if now.steady_ms > state.maintain_ms.saturating_add(LEAF_LEASE_MS) {
                state.maintain_tries = 0;
            }
            state.next_ms = state.next_ms.map(|_| now.steady_ms);
        }
    }

    /// Starts quick rounds if `node`, which has left the ring, was a registrar.
    pub(in crate::ring) fn registrar_left(&mut self, node: Did, now: Now) {
        if let Some(state) = self.role.leaf_mut().map(|leaf| &mut leaf.registration)
            && state.registrars.remove(&node).is_some()
        {
            (state.is_maintained, state.quiet_rounds) = (false, 0);
            state.next_ms = state
                .next_ms
                .min(Some(now.steady_ms.saturating_add(ROUNDS.delay_ms(0))));
        }
    }

    /// Asks the gateway to take over, if a round has ended with a stable result.
    fn request_maintenance(&mut self, now: Now) {
        let Some((leaf, ring)) = self.role.leaf_and_chord_mut() else {
            return;
        };
        let state = &mut leaf.registration;
        let is_stable = state.registrars.len() > 1 && state.quiet_rounds >= STABLE_ROUNDS;
        let request = RenewalMessage::Maintain(state.registrars()).to_bytes();
        if (is_stable || state.is_alone())
            && state.maintain_ms <= now.steady_ms
            && let Some(gateway) = state.gateway
            && let Ok(id) = ring.offer(gateway, request, now.steady_ms)
        {
            let pause_ms = MAINTAIN_RETRY.next_ms(&mut state.maintain_tries);
            state.maintain_ms = now.steady_ms.saturating_add(pause_ms);
            leaf.requests.insert(id, Request::Maintain);
        }
    }

    pub(super) fn maintain_answered(&mut self, result: &Result<RingAnswer, RingError>) {
        let Some(state) = self.role.leaf_mut().map(|leaf| &mut leaf.registration) else {
            return;
        };
        state.is_maintained = reply_of(result) == Some(LeafMessage::Accepted);
        if result.is_err() && LeafRefusal::of(result) == LeafRefusal::Unsupported {
            state.maintain_ms = u64::MAX;
        }
    }

    pub(super) fn lookup_answered(&mut self, result: &Result<RingAnswer, RingError>, now: Now) {
        let Some((leaf, ring)) = self.role.leaf_and_chord_mut() else {
            return;
        };
        let Some(gateway) = leaf.registration.gateway else {
            return;
        };
        let mut nodes = OrderedSet::new();
        if let Ok(RingAnswer::Chain(chain)) = result {
            nodes.extend(ring.node_before_leaf());
            nodes.extend(chain.first());
            let state = &mut leaf.registration;
            state.registrars.retain(|node, _| nodes.contains(node));
            if state.chain != *chain {
                state.chain.clone_from(chain);
                state.quiet_rounds = 0;
            }
        } else {
            // A failed lookup says nothing against the known registrars.
            nodes.extend(leaf.registration.registrars.keys());
        }
        // The gateway reaches the leaf by its link, so its own registration needs no renewal.
        if let Some(end_ms) = leaf.registration.registrars.get_mut(&gateway) {
            *end_ms = now.steady_ms.saturating_add(LEAF_LEASE_MS);
            nodes.remove(&gateway);
        }
        let register = LeafMessage::Register { gateway }.to_bytes();
        for node in nodes {
            if leaf.refusal(node, now) != Some(LeafRefusal::Unsupported)
                && let Ok(id) = ring.offer(node, register.clone(), now.steady_ms)
            {
                leaf.requests.insert(id, Request::Register(node));
                leaf.registration.waiting.insert(node);
            }
        }
        if leaf.registration.waiting.is_empty() {
            leaf.registration.end_round(now);
            self.request_maintenance(now);
        }
    }
}

impl<C: Context> Router<'_, C> {
    /// Registers again now if `remote` is this leaf's gateway.
    pub(crate) fn restart_registration(&mut self, remote: Did, now: Now) {
        if let Some(leaf) = self.state().role.leaf_mut()
            && leaf.registration.gateway == Some(remote)
        {
            leaf.registration.gateway = None;
            self.refresh_registration(now);
        }
    }

    /// Starts a round if one is due or the gateway changed.
    pub(super) fn refresh_registration(&mut self, now: Now) {
        let own = self.view().own;
        let Some((leaf, ring)) = self.state().role.leaf_and_chord_mut() else {
            return;
        };
        let gateway = leaf.links.gateway();
        if gateway != leaf.registration.gateway {
            // Forgetting the holders makes the leaf fetch the mail that arrived meanwhile.
            leaf.registration = Registration {
                gateway,
                next_ms: gateway.map(|_| now.steady_ms),
                ..Registration::default()
            };
            leaf.requests
                .retain(|_, request| matches!(request, Request::Attach(..)));
        }
        let next_ms = &mut leaf.registration.next_ms;
        if next_ms.take_if(|at_ms| *at_ms <= now.steady_ms).is_none() {
            return;
        }
        leaf.refusals
            .retain(|_, (_, until_ms, _)| *until_ms > now.steady_ms);
        let state = &mut leaf.registration;
        if state.is_maintained {
            for end_ms in state.registrars.values_mut() {
                *end_ms = now.steady_ms.saturating_add(LEAF_LEASE_MS);
            }
            state.end_round(now);
            return self.dial_standby(now);
        }
        match ring.chain(own, now.steady_ms) {
            Ok(id) => drop(leaf.requests.insert(id, Request::Lookup)),
            Err(_) => leaf.registration.end_round(now),
        }
    }

    pub(super) fn register_answered(
        &mut self,
        node: Did,
        result: &Result<RingAnswer, RingError>,
        now: Now,
    ) {
        let Some(leaf) = self.state().role.leaf_mut() else {
            return;
        };
        let state = &mut leaf.registration;
        let changed = if reply_of(result) == Some(LeafMessage::Accepted) {
            state.holders.clone_from(&state.chain);
            let end_ms = now.steady_ms.saturating_add(LEAF_LEASE_MS);
            state.registrars.insert(node, end_ms).is_none()
        } else {
            state.registrars.remove(&node).is_some()
        };
        if changed {
            state.quiet_rounds = 0;
        }
        state.waiting.remove(&node);
        let has_ended = state.waiting.is_empty();
        if has_ended {
            state.end_round(now);
        }
        if let Err(RingError::Declined { .. }) = result {
            match LeafRefusal::of(result) {
                // The ring is changing, and a later lookup names another node.
                LeafRefusal::NotResponsible => {}
                refusal => leaf.note_refusal(node, refusal, now),
            }
        }
        if has_ended {
            self.state().request_maintenance(now);
        }
        self.dial_standby(now);
    }

    /// Opens a second link, to a registrar, so that the leaf outlives its gateway.
    fn dial_standby(&mut self, now: Now) {
        // A detached node dials another server instead, and its registrars may be the very nodes that it cannot link to.
        if self.view().is_detached() {
            return;
        }
        let has_room = self.view().link_count() < self.view().leaves_max();
        let Some(leaf) = self.state().role.leaf_mut() else {
            return;
        };
        let is_due = leaf.registration.standby_ms <= now.steady_ms;
        if !is_due || !has_room || leaf.links.ring_links() > 1 {
            return;
        }
        let mut nodes = leaf.registration.registrars();
        nodes.retain(|&node| !leaf.links.contains(node) && leaf.refusal(node, now).is_none());
        let state = &mut leaf.registration;
        // Attempts alternate, because only one of them may be reachable.
        let turn = (state.standby_dials as usize).checked_rem(nodes.len());
        if let Some(&peer) = turn.and_then(|turn| nodes.get(turn)) {
            let pause_ms = STANDBY_DIALS.next_ms(&mut state.standby_dials);
            state.standby_ms = now.steady_ms.saturating_add(pause_ms);
            self.cx.emit(Effect::Connect { peer });
        }
    }
}
