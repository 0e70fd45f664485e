//! Spreads the roster and the names between linked members, and closes links to accounts that it excludes.
//!
//! [`Gossip`] decides what to send. All of it travels in the control class, which no slow
//! application can block.

mod progress;

use std::collections::VecDeque;

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_core::overlay::{Charter, ROSTER_MARKER, RosterMessage, SignedNames, SignedRoster};
use overlane_core::transaction::{Data, Message};
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_policy::membership::{Gate, Gossip, NameGossip, SIGNERS_MAX};

use super::context::{Context, Service};
use super::{Inbound, Services, Stage};
use crate::{Effect, Now, Peer};
use progress::Arrivals;
pub use progress::GossipProgress;

/// The most unverified pages of names that wait for the driver. One that is dropped is offered again.
const WAITING_PAGES_MAX: usize = 512;

/// The peer's state for roster gossip. Each collection has at most one entry per link.
#[derive(Debug, Default)]
pub(super) struct RosterService {
    gossip: Gossip,
    /// The latest unverified charter of each neighbour.
    charters: OrderedMap<Did, Charter>,
    /// Each neighbour's latest unverified roster of up to [`SIGNERS_MAX`] signers, oldest first.
    received: OrderedMap<Did, VecDeque<SignedRoster>>,
    names: NameGossip,
    pages: VecDeque<SignedNames>,
    arrivals: OrderedMap<Did, Arrivals>,
}

impl Peer {
    /// A neighbour and its charter, for [`Membership::handle_charter`](crate::membership::Membership::handle_charter).
    /// Drain these before the rosters: a charter decides whose rosters count.
    pub fn poll_charter(&mut self) -> Option<(Did, Charter)> {
        self.services.roster.charters.pop_first()
    }

    /// A neighbour and its roster, for [`Membership::handle_roster`](crate::membership::Membership::handle_roster).
    pub fn poll_roster(&mut self) -> Option<(Did, SignedRoster)> {
        let mut entry = self.services.roster.received.first_entry()?;
        let (from, roster) = (*entry.key(), entry.get_mut().pop_front());
        if entry.get().is_empty() {
            entry.remove();
        }
        Some((from, roster?))
    }

    /// A neighbour's page of names, for [`Membership::handle_names`](crate::membership::Membership::handle_names).
    pub fn poll_names(&mut self) -> Option<SignedNames> {
        self.services.roster.pages.pop_front()
    }

    /// The [`Gate`] has a new membership: closes the links of non-members, and sends a
    /// changed roster on the others.
    pub fn handle_membership_changed(&mut self, now: Now) {
        let Some(membership) = self.policies.gate().current() else {
            return;
        };
        self.follow_suspension();
        self.review_visits();
        let mut linked = Vec::new();
        for (link, remote) in Vec::from_iter(self.links.iter()) {
            if let Err(denied) = self.policies.gate().check(remote) {
                tracing::info!(%denied, "closing a link");
                self.effects.push_back(Effect::Close { link });
                self.links.gone(link);
                self.router().links_changed(remote, now);
            } else {
                linked.push((remote, self.is_leaf_link(remote)));
            }
        }
        self.share_policy_with_references();
        let gossip = &mut self.services.roster.gossip;
        gossip.handle_change(self.policies.gate(), &linked, now.steady_ms);
        let (names, linked) = (
            &mut self.services.roster.names,
            linked.iter().map(|(remote, _)| *remote),
        );
        names.handle_change(&membership, linked, now.steady_ms);
        self.review_rooms(now);
        self.settle(now);
    }
}

fn send(cx: &mut Context<'_, RosterService>, to: Did, message: &RosterMessage) {
    if !cx.is_linked(to) || cx.gate().check(to).is_err() {
        return;
    }
    let body = [ROSTER_MARKER.as_slice(), &to_vec(message)].concat();
    match Data::parse(to_vec(&Message::Control(&body))) {
        Ok(data) => cx.send(to, data),
        Err(error) => tracing::error!(%error, "cannot encode the roster"),
    }
}

fn handle_message(cx: &mut Context<'_, RosterService>, from: Did, message: RosterMessage) {
    let Some(membership) = cx.gate().current() else {
        return;
    };
    let (gate, now_ms, state) = (cx.gate().clone(), cx.now().steady_ms, cx.state());
    if let Some(arrivals) = state.arrivals.get_mut(&from) {
        arrivals.note(&membership, &message, now_ms);
    }
    match message {
        RosterMessage::Digest(it) => state.gossip.handle_digest(&gate, from, it, now_ms),
        RosterMessage::Charter(charter) if *charter != *membership.charter() => {
            state.charters.insert(from, *charter);
        }
        RosterMessage::Roster(roster) | RosterMessage::Amendment(roster) => {
            state.gossip.handle_roster(from, &roster);
            if membership.holds(&roster) {
                return;
            }
            let queue = state.received.entry(from).or_default();
            queue.retain(|it| it.signer() != roster.signer());
            if queue.len() < SIGNERS_MAX {
                queue.push_back(*roster);
            }
        }
        RosterMessage::NameOffer(offer) => send(cx, from, &NameGossip::answer(&membership, offer)),
        RosterMessage::NameRequest(request) => {
            state
                .names
                .handle_request(&membership, from, &request, now_ms)
        }
        RosterMessage::Names(page) if state.pages.len() < WAITING_PAGES_MAX => {
            state.pages.push_back(*page)
        }
        _ => {}
    }
}

/// It does nothing in an open network.
impl Service for RosterService {
    const STAGE: Stage = Stage::Admitted;

    fn of(services: &Services) -> &Self {
        &services.roster
    }

    fn of_mut(services: &mut Services) -> &mut Self {
        &mut services.roster
    }

    fn claims(&self, gate: &Gate, message: &Message<'_>) -> bool {
        matches!(message, Message::Control(body) if body.starts_with(&ROSTER_MARKER))
            && gate.current().is_some()
    }

    fn receive(cx: &mut Context<'_, Self>, inbound: Inbound) {
        let payload = inbound.delivery.item();
        let (from, body) = (payload.origin(), payload.message().body());
        match body.strip_prefix(&ROSTER_MARKER).map(from_slice) {
            Some(Ok(message)) if from == inbound.lane.0 => handle_message(cx, from, message),
            _ => cx.count_unclaimed(),
        }
        cx.release(inbound.lane);
    }

    fn link_up(cx: &mut Context<'_, Self>, remote: Did) {
        let (gate, now_ms) = (cx.gate().clone(), cx.now().steady_ms);
        cx.state().gossip.link_up(&gate, remote, now_ms);
        if let Some(membership) = gate.current() {
            cx.state().names.link_up(&membership, remote, now_ms);
            cx.state()
                .arrivals
                .insert(remote, Arrivals::new(&membership, now_ms));
        }
    }

    fn link_down(cx: &mut Context<'_, Self>, remote: Did) {
        cx.state().gossip.link_down(remote);
        cx.state().names.link_down(remote);
        cx.state().arrivals.remove(&remote);
    }

    fn due_ms(&self) -> Option<u64> {
        let due = self.gossip.due_ms().into_iter();
        due.chain(self.names.due_ms()).min()
    }

    fn settle(cx: &mut Context<'_, Self>) -> bool {
        let now_ms = cx.now().steady_ms;
        if cx.view().due_ms().is_none_or(|it| it > now_ms) {
            return false;
        }
        let gate = cx.gate().clone();
        let state = cx.state();
        let next = state.gossip.poll(&gate, now_ms).or_else(|| {
            let (to, message) = state.names.poll(&*gate.current()?, now_ms)?;
            Some((to, vec![message]))
        });
        let Some((to, messages)) = next else {
            return false;
        };
        for message in messages {
            send(cx, to, &message);
        }
        true
    }
}
