//! Reports how far the exchange of rosters and names on a link has come.

use std::sync::Arc;

use overlane_core::Did;
use overlane_core::overlay::RosterMessage;
use overlane_policy::membership::{Membership, NameGossip};

use crate::{Now, Peer};

/// How much of a neighbour's membership has arrived on the present link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GossipProgress {
    /// More is known to follow.
    Due {
        /// When the last message arrived or the link opened, on the monotonic clock.
        since_ms: u64,
    },
    /// Nothing is known to follow. No message marks the end, so only a round trip can prove it.
    Unproved,
    /// Everything has arrived.
    Complete,
}

/// What a neighbour has sent since its link opened.
#[derive(Debug)]
pub(super) struct Arrivals {
    last_ms: u64,
    /// Whether this node had no names when the link opened.
    is_newcomer: bool,
    has_roster: bool,
    /// The requested pages of names that have yet to arrive; `None` before the first offer.
    pages_due: Option<usize>,
}

impl Arrivals {
    pub(super) fn new(membership: &Membership, now_ms: u64) -> Self {
        Self {
            last_ms: now_ms,
            is_newcomer: membership.names().is_empty(),
            has_roster: false,
            pages_due: None,
        }
    }

    pub(super) fn note(&mut self, membership: &Membership, message: &RosterMessage, now_ms: u64) {
        self.last_ms = now_ms;
        match message {
            RosterMessage::Roster(_) | RosterMessage::Amendment(_) => self.has_roster = true,
            RosterMessage::NameOffer(offer) => {
                if let RosterMessage::NameRequest(request) =
                    NameGossip::answer(membership, offer.clone())
                {
                    self.pages_due = Some(request.ids.len());
                }
            }
            RosterMessage::Names(_) => {
                self.pages_due = self.pages_due.map(|due| due.saturating_sub(1))
            }
            _ => {}
        }
    }

    fn expects_names(&self, membership: &Membership) -> bool {
        let names = membership.names();
        let is_published = names.entry(membership.account()).is_some();
        match self.pages_due {
            Some(0) => self.is_newcomer && !is_published,
            Some(_) => true,
            None => !names.is_empty(),
        }
    }
}

impl Peer {
    /// The membership of the private overlay, if there is one.
    #[doc(hidden)]
    pub fn membership(&self) -> Option<Arc<Membership>> {
        self.policies.gate().current()
    }

    /// Whether a link to `remote` is open and, on a leaf, accepted.
    #[doc(hidden)]
    pub fn has_usable_link(&self, remote: Did) -> bool {
        self.links.to(remote).is_some() && !self.is_attaching(remote)
    }

    /// How much of a linked node's membership has arrived. The driver must have applied all that it has polled.
    #[doc(hidden)]
    pub fn gossip_from(&mut self, remote: Did, now: Now) -> GossipProgress {
        let gate = self.policies.gate();
        let state = &mut self.services.roster;
        let Some((membership, arrivals)) = gate.current().zip(state.arrivals.get(&remote)) else {
            return GossipProgress::Complete;
        };
        let agrees = state.gossip.agrees_with(gate, remote, now.steady_ms) == Some(true);
        let needs_names = membership.follows_names();
        if !(agrees || arrivals.has_roster) || (needs_names && arrivals.expects_names(&membership))
        {
            GossipProgress::Due {
                since_ms: arrivals.last_ms,
            }
        } else if agrees && (!needs_names || arrivals.pages_due.is_some()) {
            GossipProgress::Complete
        } else {
            GossipProgress::Unproved
        }
    }

    /// Whether a linked node has been sent the current membership. The answer to a later ping then proves its arrival,
    /// because both travel in one stream.
    #[doc(hidden)]
    pub fn has_gossiped_to(&mut self, remote: Did, now: Now) -> bool {
        let gate = self.policies.gate();
        let state = &mut self.services.roster;
        state.gossip.has_updated(gate, remote, now.steady_ms)
            && gate
                .current()
                .is_some_and(|membership| state.names.has_updated(&membership, remote))
    }
}
