//! Finds the successors of a ring ID, which hold mail for that node while it is offline.
//!
//! The **chain** of an ID is the first nodes after it, excluding the node with that ID. It is
//! therefore the same whether that node is online or not, and the lookup never depends on that
//! node. The lookup asks the ID's predecessor for its successors, then asks the last of those for
//! its own.

use super::bounds::SUCCESSORS_KEPT;
use super::error::{RingError, RingRefusal};
use super::lookup::{Lookup, LookupGoal};
use super::machine::Ring;
use super::members::Members;
use super::message::{RequestId, RingMessage};
use super::place::Distance;
use super::requests::{Purpose, RingAnswer};
use crate::ids::Did;

/// The most nodes in a result: the chain itself, and as many after it, which may be former holders.
pub const CHAIN_NAMED: usize = 2 * SUCCESSORS_KEPT;

/// A chain lookup that is asking the last node found for its successors.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct ChainLookup {
    /// The user's request.
    user: RequestId,
    place: Did,
    found: Vec<Did>,
    /// The ID's predecessor. In a small ring, it is also the last node of the chain.
    before: Did,
}

impl Ring {
    /// Looks up the first nodes after the ring ID `place`, nearest first, excluding the node with
    /// that ID. The result is a [`RingAnswer::Chain`] of at most [`CHAIN_NAMED`] nodes.
    ///
    /// # Errors
    /// [`RingError::TooManyRequests`].
    pub fn chain(&mut self, place: Did, now_ms: u64) -> Result<RequestId, RingError> {
        if self.leaf.is_some() {
            return self.chain_from_gateway(place, now_ms);
        }
        let id = self.draw()?;
        match self.found(self.own, id, place) {
            RingMessage::Nearer { node, .. } if place != self.own => {
                let lookup = Lookup {
                    aim: LookupGoal::Chain(id),
                    place,
                    steps: 0,
                    contact: node,
                };
                self.step(node, lookup, now_ms);
            }
            _ => {
                let owners = self.members.successors().to_vec();
                self.chain_found((id, place), self.own, &owners, now_ms);
            }
        }
        Ok(id)
    }

    /// Handles the successor list of `before`, the ID's predecessor. It may start with the node
    /// that has the ID.
    pub(super) fn chain_found(
        &mut self,
        (user, place): (RequestId, Did),
        before: Did,
        owners: &[Did],
        now_ms: u64,
    ) {
        if let Some(leaf) = self.leaf.as_mut().filter(|_| place == self.own) {
            leaf.before = Some(before);
        }
        let found: Vec<Did> = owners.iter().copied().filter(|&it| it != place).collect();
        let behind = ChainLookup {
            user,
            place,
            found,
            before,
        };
        match behind.found.last().copied() {
            Some(last) if last != self.own => {
                let id = self.requests.draw();
                let message = RingMessage::Ask { id };
                self.ask(id, last, Purpose::ChainLookup(behind), message, now_ms);
            }
            Some(_) => {
                let rest = self.members.successors().to_vec();
                self.behind_found(behind, &rest);
            }
            None => self.behind_found(behind, &[]),
        }
    }

    /// Completes a chain with the successors of the last node found.
    pub(super) fn behind_found(&mut self, behind: ChainLookup, rest: &[Did]) {
        let ChainLookup {
            user,
            place,
            found: mut chain,
            before,
        } = behind;
        // In a small ring the list wraps around, so skip the ID itself and nodes already included.
        let mut reach = chain.last().map(|&last| Distance::between(place, last));
        for &node in rest.iter().chain([&before]) {
            let at = Distance::between(place, node);
            if node == place || reach.is_some_and(|reach| at <= reach) {
                continue;
            }
            chain.push(node);
            reach = Some(at);
        }
        chain.truncate(CHAIN_NAMED);
        self.done(user, Ok(RingAnswer::Chain(chain)));
    }

    /// Validates the last node's successor list, and completes the chain.
    pub(super) fn take_behind(
        &mut self,
        from: Did,
        behind: ChainLookup,
        rest: &[Did],
    ) -> Result<(), RingRefusal> {
        if !Members::is_ordered(from, rest) {
            return Err(RingRefusal::Disordered { from });
        }
        self.behind_found(behind, rest);
        Ok(())
    }

    /// Completes a chain with the nodes found so far, because the last one did not answer.
    pub(super) fn behind_is_silent(&mut self, behind: ChainLookup) {
        let ChainLookup { user, found, .. } = behind;
        self.done(user, Ok(RingAnswer::Chain(found)));
    }

    /// Fails a chain lookup that cannot continue.
    pub(super) fn chain_is_lost(&mut self, user: RequestId, to: Did) {
        let waited_ms = 0;
        self.done(user, Err(RingError::NoAnswer { to, waited_ms }));
    }
}
