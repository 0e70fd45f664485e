//! Spreads pages of names between neighbours.
//!
//! A node offers the ids of its pages on a new link and after a change. The neighbour requests those that it lacks.
//! The offer is repeated until the request is empty, which repairs a lost message.
//!
//! Invariants: neighbours that agree exchange nothing. A confined neighbour is sent only the administrators' pages and
//! its own.

use overlane_core::Did;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::overlay::{NamePageId, NamePageList, RosterMessage};

use crate::membership::Membership;

/// The delay before an offer is repeated. It doubles each time.
const RETRY_MS: u64 = 4_000;

/// The most offers of the same pages on one link.
const OFFERS_MAX: u32 = 9;

/// The rate for all neighbours together. A new name reaches 200 of them in about a second.
const BYTES_PER_MS: u64 = 1_000;

/// How far the messages may run ahead of that rate.
const BURST_MS: u64 = 250;

/// Estimates of sizes on the wire.
const ENTRY_BYTES: u64 = 100;
const ENVELOPE_BYTES: u64 = 800;

/// The name gossip of one node. Each collection has at most one entry for each neighbour.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct NameGossip {
    /// The pages that every neighbour has been queued for.
    announced: Vec<NamePageId>,
    /// When they last changed.
    changed_ms: u64,
    /// The neighbours that have not confirmed them.
    neighbours: OrderedMap<Did, Neighbour>,
    /// The neighbours that have said that they are confined, which the directory may not know.
    confined: OrderedSet<Did>,
    /// The pages that each confined neighbour has confirmed. Most changes of the directory leave them as they are.
    confirmed: OrderedMap<Did, Vec<NamePageId>>,
    due: OrderedSet<(u64, Did)>,
    rounds: u64,
    /// When the rate will have paid for everything sent.
    paid_ms: u64,
}

#[derive(Debug, Default)]
struct Neighbour {
    due_ms: u64,
    offers: u32,
    /// The number in the unanswered offers. One request is served for it, which limits amplification.
    round: Option<u64>,
    /// Oldest first. The newest is sent first, so that a newcomer pins no name which has moved since.
    requested: Vec<NamePageId>,
    /// Its last offer, if it is confined.
    offered: Option<Vec<NamePageId>>,
}

impl NameGossip {
    /// A link opened.
    pub fn link_up(&mut self, membership: &Membership, remote: Did, now_ms: u64) {
        self.confirmed.remove(&remote);
        let due_ms = self
            .take(remote)
            .map_or(now_ms, |neighbour| neighbour.due_ms.min(now_ms));
        if membership.names.pages.ids().next().is_some() {
            self.schedule(remote, Neighbour::default(), due_ms);
        }
    }

    /// The last link to `remote` closed.
    pub fn link_down(&mut self, remote: Did) {
        self.take(remote);
        self.confined.remove(&remote);
        self.confirmed.remove(&remote);
    }

    /// The membership has changed.
    pub fn handle_change(
        &mut self,
        membership: &Membership,
        linked: impl Iterator<Item = Did>,
        now_ms: u64,
    ) {
        let ids = Vec::from_iter(membership.names.pages.ids());
        if ids == self.announced {
            return;
        }
        self.announced = ids;
        let outdated = Vec::from_iter(linked.filter(|&remote| {
            let confirmed = self.confirmed.get(&remote);
            confirmed.is_none_or(|ids| *ids != self.ids_for(membership, remote))
        }));
        // A change restarts every exchange. If changes come faster than the offers can leave, as when a fleet enrols,
        // no offer would lead to a page. They then wait for a pause, which leaves the rate to new links.
        let offer_ms = ENVELOPE_BYTES.div_ceil(BYTES_PER_MS);
        let round_ms = (outdated.len() as u64 * offer_ms).saturating_sub(BURST_MS);
        let is_futile = now_ms.saturating_sub(self.changed_ms) < round_ms;
        self.changed_ms = now_ms;
        for remote in outdated {
            let mut due_ms = now_ms;
            if is_futile {
                self.take(remote);
                due_ms = now_ms.saturating_add(round_ms);
            }
            self.link_up(membership, remote, due_ms);
        }
    }

    /// The answer to a neighbour's offer.
    pub fn answer(membership: &Membership, mut offer: NamePageList) -> RosterMessage {
        let held = OrderedSet::from_iter(membership.names.pages.ids());
        offer.ids.retain(|id| !held.contains(id));
        offer.is_confined = membership.is_confined();
        RosterMessage::NameRequest(offer)
    }

    /// A neighbour has answered an offer.
    pub fn handle_request(
        &mut self,
        membership: &Membership,
        from: Did,
        request: &NamePageList,
        now_ms: u64,
    ) {
        if self
            .neighbours
            .get(&from)
            .is_some_and(|neighbour| neighbour.round == Some(request.round))
            && let Some(mut neighbour) = self.take(from)
        {
            let was_restricted = self.is_restricted(membership, from);
            if request.is_confined {
                self.confined.insert(from);
            } else {
                self.confined.remove(&from);
            }
            neighbour.round = None;
            if was_restricted != self.is_restricted(membership, from) {
                // It has answered an offer of the wrong pages.
                self.schedule(from, neighbour, now_ms);
            } else if request.ids.is_empty() {
                self.confirmed
                    .extend(neighbour.offered.map(|ids| (from, ids)));
            } else {
                let wanted = OrderedSet::from_iter(&request.ids);
                neighbour.requested = self.ids_for(membership, from);
                neighbour.requested.retain(|id| wanted.contains(id));
                self.schedule(from, neighbour, now_ms);
            }
        }
    }

    /// Whether a neighbour has been sent all of the current pages that it wants.
    pub fn has_updated(&self, membership: &Membership, remote: Did) -> bool {
        // Nothing is announced before the first change, because a new link gets an offer anyway.
        let is_announced = self.announced.is_empty()
            || membership
                .names
                .pages
                .ids()
                .eq(self.announced.iter().copied());
        is_announced
            && self.neighbours.get(&remote).is_none_or(|neighbour| {
                let is_answered = neighbour.round.is_none();
                neighbour.offers > 0 && is_answered && neighbour.requested.is_empty()
            })
    }

    /// When [`poll`](Self::poll) has work.
    pub fn due_ms(&self) -> Option<u64> {
        let &(due_ms, _) = self.due.first()?;
        Some(due_ms.max(self.paid_ms.saturating_sub(BURST_MS)))
    }

    /// The next message and its destination.
    pub fn poll(&mut self, membership: &Membership, now_ms: u64) -> Option<(Did, RosterMessage)> {
        let pages = &membership.names.pages;
        while self.due_ms()? <= now_ms {
            let (_, to) = self.due.pop_first()?;
            let mut neighbour = self.neighbours.remove(&to)?;
            let page = neighbour.requested.pop().and_then(|id| pages.get(id));
            let message = match page {
                Some(page) => RosterMessage::Names(Box::new(page.clone())),
                None if neighbour.offers >= OFFERS_MAX => continue,
                None => {
                    self.rounds += 1;
                    neighbour.offers += 1;
                    let round = *neighbour.round.get_or_insert(self.rounds);
                    let ids = self.ids_for(membership, to);
                    neighbour.offered = self.is_restricted(membership, to).then(|| ids.clone());
                    RosterMessage::NameOffer(NamePageList::new(round, ids))
                }
            };
            let entries = page.map_or(0, |page| page.subject().entries.len() as u64);
            self.paid_ms = self.paid_ms.max(now_ms)
                + (ENVELOPE_BYTES + entries * ENTRY_BYTES).div_ceil(BYTES_PER_MS);
            let wait_ms = match neighbour.requested.is_empty() {
                true => RETRY_MS << neighbour.offers.saturating_sub(1),
                false => 0,
            };
            self.schedule(to, neighbour, now_ms.saturating_add(wait_ms));
            return Some((to, message));
        }
        None
    }

    fn is_restricted(&self, membership: &Membership, remote: Did) -> bool {
        membership.confines(remote)
            || (self.confined.contains(&remote) && !membership.authority.governs(remote))
    }

    fn ids_for(&self, membership: &Membership, remote: Did) -> Vec<NamePageId> {
        let confined = self.is_restricted(membership, remote).then_some(remote);
        membership.names.pages.offered_to(confined).collect()
    }

    fn take(&mut self, remote: Did) -> Option<Neighbour> {
        let neighbour = self.neighbours.remove(&remote)?;
        self.due.remove(&(neighbour.due_ms, remote));
        Some(neighbour)
    }

    fn schedule(&mut self, remote: Did, neighbour: Neighbour, due_ms: u64) {
        self.due.insert((due_ms, remote));
        self.neighbours.insert(
            remote,
            Neighbour {
                due_ms,
                ..neighbour
            },
        );
    }
}
