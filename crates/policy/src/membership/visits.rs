//! Decides which links are visits. A **visit** carries only references, between two nodes that share no overlay.
//!
//! Invariant: a node makes a visit only to the owner of a ticket that it has. It hosts one only if it is open, or has
//! issued a ticket and has never had another member.

use std::collections::VecDeque;
use std::sync::{MutexGuard, PoisonError};

use overlane_core::Did;

use super::{Denied, Gate};

/// The handshakes whose kind is remembered until their links open. A further one evicts the oldest.
const HANDSHAKES_MAX: usize = 256;

/// This node's part in a visit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Visit {
    /// It has dialled the address in a ticket.
    Made,
    /// It has accepted the link.
    Hosted,
}

#[derive(Debug, Default)]
pub(super) struct Visits {
    /// The address and owner of each [`TicketDial`].
    dials: Vec<(String, Did)>,
    /// The nodes whose latest handshake was a visit, oldest first.
    handshakes: VecDeque<(Did, Visit)>,
    has_shared: bool,
}

/// While this exists, an offer to a ticket's address asks for a visit.
#[derive(Debug)]
#[must_use]
pub struct TicketDial {
    gate: Gate,
    dial: (String, Did),
}

impl Drop for TicketDial {
    fn drop(&mut self) {
        let dials = &mut self.gate.visits().dials;
        if let Some(index) = dials.iter().position(|dial| *dial == self.dial) {
            dials.swap_remove(index);
        }
    }
}

impl Gate {
    /// Notes that `url` is dialled for a ticket of `owner`.
    pub fn dial_for_ticket(&self, url: &str, owner: Did) -> TicketDial {
        let dial = (url.to_owned(), owner);
        self.visits().dials.push(dial.clone());
        let gate = self.clone();
        TicketDial { gate, dial }
    }

    /// The node that an offer to `url` asks to visit, if any. `peer` is the node that must answer, if that is known.
    pub fn visit_at(&self, url: &str, peer: Option<Did>) -> Option<Did> {
        // A visit over a WebSocket goes on trying WebRTC after its dial has ended.
        let visited = peer.filter(|&peer| self.visit(peer) == Some(Visit::Made));
        let wanted = {
            let visits = self.visits();
            let dial = visits.dials.iter().find(|(dialled, _)| dialled == url);
            dial.map(|(_, owner)| *owner)
        };
        wanted.or(visited).filter(|&owner| self.may_visit(owner))
    }

    /// A member needs no visit, and a removed member gets none.
    fn may_visit(&self, owner: Did) -> bool {
        self.current()
            .is_none_or(|membership| matches!(membership.check(owner), Err(Denied::NotMember(_))))
    }

    /// Whether this node's tickets for files and objects work for any holder.
    pub fn serves_strangers(&self) -> bool {
        self.current()
            .is_none_or(|membership| membership.is_alone())
    }

    /// Whether this node accepts an offer that asks for a visit.
    pub fn hosts_visits(&self) -> bool {
        self.current()
            .is_none_or(|membership| membership.is_alone() && self.visits().has_shared)
    }

    /// Whether an open visit may go on under the present membership.
    pub fn allows_visit(&self, peer: Did, visit: Visit) -> bool {
        match visit {
            Visit::Made => self.may_visit(peer),
            Visit::Hosted => self.serves_strangers(),
        }
    }

    /// Notes whether another node may have a ticket of this one, or a reference that it got through one.
    pub fn note_shared(&self, has_shared: bool) {
        self.visits().has_shared = has_shared;
    }

    /// Notes whether the accepted handshake of `peer` was a visit.
    pub fn note_handshake(&self, peer: Did, visit: Option<Visit>) {
        let handshakes = &mut self.visits().handshakes;
        handshakes.retain(|(known, _)| *known != peer);
        handshakes.extend(visit.map(|visit| (peer, visit)));
        if handshakes.len() > HANDSHAKES_MAX {
            handshakes.pop_front();
        }
    }

    /// The visit that the latest handshake of `peer` has begun, if it was one.
    pub fn visit(&self, peer: Did) -> Option<Visit> {
        let visits = self.visits();
        let found = visits.handshakes.iter().find(|(known, _)| *known == peer);
        found.map(|(_, visit)| *visit)
    }

    fn visits(&self) -> MutexGuard<'_, Visits> {
        self.visits.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::NetworkId;
    use overlane_core::overlay::OverlayId;

    use super::super::Membership;
    use super::*;

    const OWN: Did = Did([1; 20]);
    const OTHER: Did = Did([2; 20]);
    const URL: &str = "http://192.0.2.1:7420";

    fn in_overlay_of(owner: Did) -> Gate {
        let (gate, network) = (Gate::default(), NetworkId(1));
        gate.publish(Membership::new(OverlayId { network, owner }, OWN));
        gate
    }

    #[test]
    fn law_only_a_lone_founder_that_has_shared_hosts_visits() {
        let (founder, member) = (in_overlay_of(OWN), in_overlay_of(OTHER));
        assert!(!founder.hosts_visits());
        founder.note_shared(true);
        member.note_shared(true);
        assert!(founder.hosts_visits());
        assert!(!member.hosts_visits());
        assert!(!member.allows_visit(Did([3; 20]), Visit::Hosted));
    }

    #[test]
    fn law_only_the_dial_of_a_ticket_asks_for_a_visit() {
        let gate = in_overlay_of(OWN);
        let dial = gate.dial_for_ticket(URL, OTHER);
        assert_eq!(gate.visit_at(URL, None), Some(OTHER));
        assert_eq!(gate.visit_at("http://192.0.2.2:7420", None), None);
        drop(dial);
        assert_eq!(gate.visit_at(URL, None), None);

        let member = in_overlay_of(OTHER);
        let _dial = member.dial_for_ticket(URL, OTHER);
        assert_eq!(member.visit_at(URL, None), None);
    }

    #[test]
    fn the_oldest_handshake_is_forgotten() {
        let gate = Gate::default();
        gate.note_handshake(OTHER, Some(Visit::Hosted));
        for number in 0..=u8::MAX {
            assert_eq!(gate.visit(OTHER), Some(Visit::Hosted));
            let mut did = [0xff; 20];
            did[0] = number;
            gate.note_handshake(Did(did), Some(Visit::Hosted));
        }
        assert_eq!(gate.visit(OTHER), None);
    }
}
