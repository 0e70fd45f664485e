//! Iterative lookups: find the owner of a ring ID by querying successively closer predecessors.
//!
//! Invariant: each queried node is closer to the ID than the node that named it, so every lookup
//! ends. Any other response is a protocol violation. Each response is signed by the queried node.

use super::bounds::LOOKUP_STEPS_MAX;
use super::error::RingRefusal;
use super::machine::Ring;
use super::members::Members;
use super::message::{RequestId, RingMessage};
use super::place::{Distance, is_between, is_owned};
use super::requests::Purpose;
use crate::ids::Did;
use crate::ordered::OrderedSet;

/// A lookup in progress.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Lookup {
    pub(super) aim: LookupGoal,
    pub(super) place: Did,
    pub(super) steps: u8,
    /// The linked peer via which the nodes are queried.
    pub(super) contact: Did,
}

/// The purpose of a lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum LookupGoal {
    /// This node's own successor, looked up via another peer, to join or to verify it.
    Itself,
    /// A finger.
    Finger(u8),
    /// The successors of an ID, for this request of the caller.
    Chain(RequestId),
}

impl Ring {
    /// Looks up this node's own successor via `contact`, unless that is in progress.
    pub(super) fn look_for_itself(&mut self, contact: Did, now_ms: u64) {
        let under_way = |purpose: &Purpose| matches!(purpose, Purpose::Lookup(it) if it.aim == LookupGoal::Itself);
        if !self.requests.any(under_way) {
            let place = Distance::power_of_two(0).after(self.own);
            let lookup = Lookup {
                aim: LookupGoal::Itself,
                place,
                steps: 0,
                contact,
            };
            self.step(contact, lookup, now_ms);
        }
    }

    /// Looks up the next unresolved finger. If there is none and `again` is set, refreshes a known
    /// one.
    pub(super) fn look_for_finger(&mut self, again: bool, now_ms: u64) {
        let under_way = |purpose: &Purpose| matches!(purpose, Purpose::Lookup(it) if matches!(it.aim, LookupGoal::Finger(_)));
        let none = !self.keeps_fingers || self.members.first().is_none();
        if none || self.requests.any(under_way) {
            return;
        }
        self.fingers.prove_successors(self.members.successors());
        let slot = match self.fingers.unproven() {
            Some(slot) => slot,
            None if again => {
                self.finger = self.fingers.next_run(self.finger);
                self.finger
            }
            None => return,
        };
        let place = self.fingers.place(slot);
        let aim = LookupGoal::Finger(slot);
        match self.nearest_before(place, None) {
            Some(nearest) => {
                let lookup = Lookup {
                    aim,
                    place,
                    steps: 0,
                    contact: nearest,
                };
                self.step(nearest, lookup, now_ms);
            }
            // No known node lies in between, so assume that the first successor owns it.
            None => {
                if let Some(first) = self.members.first() {
                    self.fingers.prove(slot, first);
                }
            }
        }
    }

    /// Builds the response to a request for the owner of `place`.
    pub(super) fn found(&self, asker: Did, id: RequestId, place: Did) -> RingMessage {
        let Some(first) = self.members.first() else {
            let owners = vec![self.own];
            return RingMessage::Owner { id, owners };
        };
        if is_owned(self.own, place, first) {
            let owners = self.members.successors().to_vec();
            return RingMessage::Owner { id, owners };
        }
        let nearest = self.nearest_before(place, Some(asker));
        match nearest.or_else(|| self.nearest_before(place, None)) {
            Some(node) => {
                let after = self.first_known_at(place, asker);
                RingMessage::Nearer { id, node, after }
            }
            None => RingMessage::Owner {
                id,
                owners: self.members.successors().to_vec(),
            },
        }
    }

    /// Handles a response that names the owner.
    pub(super) fn owner_found(
        &mut self,
        from: Did,
        lookup: &Lookup,
        owners: &[Did],
        now_ms: u64,
    ) -> Result<(), RingRefusal> {
        let Some((&owner, rest)) = owners.split_first() else {
            return Err(RingRefusal::NoProgress { from });
        };
        if !is_owned(from, lookup.place, owner) {
            return Err(RingRefusal::NoProgress { from });
        }
        if !Members::is_ordered(owner, rest) {
            return Err(RingRefusal::Disordered { from });
        }
        match lookup.aim {
            LookupGoal::Itself => {
                self.checked_ms = Some(now_ms);
                self.note_found(owner, lookup.contact);
                self.consider(owner, now_ms);
            }
            LookupGoal::Finger(slot) => {
                self.fingers.prove(slot, owner);
                self.want_links(now_ms);
                self.lookup_ended = true;
            }
            LookupGoal::Chain(user) => self.chain_found((user, lookup.place), from, owners, now_ms),
        }
        Ok(())
    }

    /// Handles a response that names a closer predecessor of the ID.
    pub(super) fn nearer_found(
        &mut self,
        from: Did,
        lookup: &Lookup,
        (node, after): (Did, Option<Did>),
        now_ms: u64,
    ) -> Result<(), RingRefusal> {
        if !is_between(from, node, lookup.place) {
            return Err(RingRefusal::NoProgress { from });
        }
        // Considering nodes that others know lets two separate rings merge. Like any nearer
        // successor, the node is queried before it is adopted.
        if let (LookupGoal::Itself, Some(after)) = (lookup.aim, after) {
            self.note_found(after, lookup.contact);
            self.consider(after, now_ms);
        }
        let goes_on = lookup.steps < LOOKUP_STEPS_MAX && !self.is_silent(node);
        if let LookupGoal::Chain(user) = lookup.aim
            && (node == self.own || !goes_on)
        {
            self.chain_is_lost(user, node);
        } else if node == self.own {
            // The lookup led back here, so the ring agrees with this node's successor.
            self.checked_ms = Some(now_ms);
            self.lookup_ended = true;
        } else if goes_on {
            let steps = lookup.steps + 1;
            let lookup = lookup.clone();
            if lookup.aim == LookupGoal::Itself {
                self.note_found(node, lookup.contact);
            }
            self.step(node, Lookup { steps, ..lookup }, now_ms);
        }
        Ok(())
    }

    /// The known node that most closely precedes `place`, between this node and it.
    pub(super) fn nearest_before(&self, place: Did, but: Option<Did>) -> Option<Did> {
        let first = self.members.first();
        let fits = |node: &Did| Some(*node) != but && is_between(self.own, *node, place);
        // Use only nodes known to be alive: linked peers, and the first successor, which was
        // queried recently.
        let mut backwards = self.linked.range(..place).rev();
        let linked = backwards.find(|node| Some(**node) != but);
        let mut wrapped = self.linked.iter().rev();
        let linked = linked.or_else(|| wrapped.find(|node| Some(**node) != but));
        let known: OrderedSet<Did> = first.into_iter().chain(linked.copied()).collect();
        let fitting = known.into_iter().filter(fits);
        fitting.max_by_key(|&node| Distance::between(self.own, node))
    }

    /// The first node at or after `place` among the linked peers, the two neighbours and this
    /// node. A node that is joining adopts it, and so would skip a predecessor whose link is still opening.
    fn first_known_at(&self, place: Did, but: Did) -> Option<Did> {
        let known = self.linked.iter().copied().chain(self.members.first());
        let known = known.chain(self.members.predecessor());
        let known = known.chain([self.own]).filter(|&node| node != but);
        known.min_by_key(|&node| Distance::between(place, node))
    }

    pub(super) fn step(&mut self, to: Did, lookup: Lookup, now_ms: u64) {
        let id = self.requests.draw();
        let place = lookup.place;
        let message = RingMessage::Find { id, place };
        self.ask(id, to, Purpose::Lookup(lookup), message, now_ms);
    }
}
