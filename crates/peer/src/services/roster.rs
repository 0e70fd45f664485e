//! Spreads the roster between linked members, and closes links to accounts that it excludes.
//!
//! A node sends its charter and rosters when a link opens and when they change. Periodic digests
//! repair a lost message. All of it travels in the control class, which no slow application can
//! block.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use overlane_core::Did;
use overlane_core::overlay::{Charter, ROSTER_MARKER, RosterMessage, SignedRoster};
use overlane_core::transaction::{Data, Message};
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_policy::membership::{Gate, SIGNERS_MAX};

use super::context::{Context, Service};
use super::{Inbound, Services, Stage};
use crate::{Effect, Now, Peer};

/// How often a node sends its roster's digest on each link.
const DIGEST_PERIOD_MS: u64 = 30_000;

/// The peer's state for roster gossip. Each collection has at most one entry per link.
#[derive(Debug, Default)]
pub(super) struct RosterService {
    /// The digest of the roster that was last sent to all neighbours.
    announced: Option<[u8; 32]>,
    /// Neighbours that are due the roster.
    outdated: BTreeSet<Did>,
    /// Neighbours whose digest was answered in this period. It limits amplification.
    answered: BTreeSet<Did>,
    /// The latest unverified charter of each neighbour.
    charters: BTreeMap<Did, Charter>,
    /// Each neighbour's latest unverified roster of up to [`SIGNERS_MAX`] signers, oldest first.
    received: BTreeMap<Did, VecDeque<SignedRoster>>,
    next_digest_ms: Option<u64>,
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

    /// The [`Gate`] has a new membership: closes the links of non-members, and sends a
    /// changed roster on the others.
    pub fn handle_membership_changed(&mut self, now: Now) {
        let Some(membership) = self.policies.gate().current() else {
            return;
        };
        let digest = Some(membership.digest());
        let is_news = std::mem::replace(&mut self.services.roster.announced, digest) != digest;
        for (link, remote) in Vec::from_iter(self.links.iter()) {
            if let Err(denied) = self.policies.gate().check_link(remote) {
                tracing::info!(%denied, "closing a link");
                self.effects.push_back(Effect::Close { link });
                self.links.gone(link);
                self.ring_links_changed(remote, now);
            } else if is_news {
                self.services.roster.outdated.insert(remote);
            }
        }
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
    let state = cx.state();
    match message {
        RosterMessage::Digest(it) if it != membership.digest() && state.answered.insert(from) => {
            state.outdated.insert(from);
        }
        RosterMessage::Charter(charter) if *charter != *membership.charter() => {
            state.charters.insert(from, *charter);
        }
        RosterMessage::Roster(roster) | RosterMessage::Amendment(roster)
            if !membership.holds(&roster) =>
        {
            let queue = state.received.entry(from).or_default();
            queue.retain(|it| it.signer() != roster.signer());
            if queue.len() < SIGNERS_MAX {
                queue.push_back(*roster);
            }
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
        if cx.gate().current().is_some() {
            cx.state().outdated.insert(remote);
            let due_ms = cx.now().steady_ms.saturating_add(DIGEST_PERIOD_MS);
            cx.state().next_digest_ms.get_or_insert(due_ms);
        }
    }

    fn link_down(cx: &mut Context<'_, Self>, remote: Did) {
        cx.state().answered.remove(&remote);
    }

    fn due_ms(&self) -> Option<u64> {
        self.next_digest_ms
    }

    fn timeout(cx: &mut Context<'_, Self>) {
        let (now, state) = (cx.now(), cx.state());
        if state.next_digest_ms.is_none_or(|it| it > now.steady_ms) {
            return;
        }
        state.next_digest_ms = Some(now.steady_ms.saturating_add(DIGEST_PERIOD_MS));
        state.answered.clear();
        if let Some(membership) = cx.gate().current() {
            let message = RosterMessage::Digest(membership.digest());
            for remote in cx.linked_peers() {
                send(cx, remote, &message);
            }
        }
    }

    fn settle(cx: &mut Context<'_, Self>) -> bool {
        let Some(to) = cx.state().outdated.pop_first() else {
            return false;
        };
        let Some(membership) = cx.gate().current() else {
            return true;
        };
        let charter = Some(membership.charter()).filter(|it| !it.is_empty());
        let charter = charter.map(|it| RosterMessage::Charter(Box::new(it.clone())));
        let boxed = |it: &SignedRoster| Box::new(it.clone());
        let roster = membership.signed_roster().map(boxed);
        let amendments = membership.amendments().map(boxed);
        let messages = (charter.into_iter())
            .chain(roster.map(RosterMessage::Roster))
            .chain(amendments.map(RosterMessage::Amendment));
        for message in messages {
            send(cx, to, &message);
        }
        true
    }
}
