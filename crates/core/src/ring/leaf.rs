//! The ring as a leaf sees it: it makes requests through a gateway and takes no position.
//!
//! Invariant: a leaf never answers Ask or Find and never sends Notify. A node adopts only a
//! successor that answered Ask and only a predecessor that sent Notify, so no node adopts a leaf.

use super::error::RingError;
use super::fingers::Fingers;
use super::lookup::{Lookup, LookupGoal};
use super::machine::{Ring, RingAction, RingConfig};
use super::message::{RequestId, RingMessage};
use super::requests::Purpose;
use super::rounds::Rounds;
use super::trace::Trace;
use super::wants::Wants;
use crate::ids::Did;

/// What a leaf has learned from lookups.
#[derive(Debug, Clone, Default)]
pub(super) struct Leaf {
    /// The last ring node before the leaf's DID.
    pub(super) before: Option<Did>,
}

impl Ring {
    /// The ring of a leaf. Report only its gateway with [`handle_linked`](Self::handle_linked).
    pub fn new_leaf(own: Did, config: RingConfig, now_ms: u64) -> Self {
        Self {
            leaf: Some(Leaf::default()),
            ..Self::new(own, config, now_ms)
        }
    }

    /// Gives up this node's position, notifies the nodes that may know of it, and continues as a leaf without links. The
    /// caller's requests stay outstanding.
    pub fn detach(&mut self) {
        self.actions
            .retain(|action| !matches!(action, RingAction::Connect { .. }));
        self.found_by.clear();
        let mut notified = std::mem::take(&mut self.linked);
        notified.extend(
            self.members
                .first()
                .into_iter()
                .chain(self.members.predecessor()),
        );
        for to in notified {
            self.send(to, self.leave_notice());
        }
        let stabilising = self
            .requests
            .all()
            .filter(|(_, request)| match &request.purpose {
                Purpose::Lookup(lookup) => !matches!(lookup.aim, LookupGoal::Chain(_)),
                purpose => purpose.judges_a_neighbour() || *purpose == Purpose::Candidate,
            });
        for id in Vec::from_iter(stabilising.map(|(id, _)| id)) {
            self.requests.give_up(id);
        }
        self.members.clear();
        self.fingers = Fingers::new(self.own);
        self.wants = Wants::default();
        (self.is_confirmed, self.checked_ms) = (false, None);
        self.leaf = Some(Leaf::default());
    }

    /// Undoes [`detach`](Self::detach). Report every link again with [`handle_linked`](Self::handle_linked).
    pub fn rejoin(&mut self, now_ms: u64) {
        self.leaf = None;
        self.linked.clear();
        self.rounds = Rounds::new(now_ms);
    }

    /// On a leaf, the ring node before its DID, as of the latest [`chain`](Self::chain) of that DID.
    pub fn node_before_leaf(&self) -> Option<Did> {
        self.leaf.as_ref()?.before
    }

    /// Like [`trace`](Self::trace), for a first hop that the ring does not choose.
    ///
    /// # Errors
    /// [`RingError::TooManyRequests`].
    pub fn trace_via(
        &mut self,
        destination: Did,
        first_hop: Did,
        now_ms: u64,
    ) -> Result<RequestId, RingError> {
        let id = self.draw()?;
        let trace = Trace {
            destination,
            hops: Vec::new(),
            handed_off: false,
        };
        self.follow(id, trace, Some(first_hop), false, now_ms);
        Ok(id)
    }

    /// Whether this node runs stabilisation.
    pub(super) fn stabilises(&self) -> bool {
        !self.leaving && self.leaf.is_none()
    }

    /// Whether this is a leaf and `message` belongs to stabilisation.
    pub(super) fn leaf_ignores(&self, message: &RingMessage) -> bool {
        use RingMessage::{Ask, Find, Leave, Notify};
        self.leaf.is_some() && matches!(message, Ask { .. } | Find { .. } | Notify | Leave { .. })
    }

    /// A leaf has no neighbours, so its lookups start at the gateway.
    pub(super) fn chain_from_gateway(
        &mut self,
        place: Did,
        now_ms: u64,
    ) -> Result<RequestId, RingError> {
        let gateway = *self.linked.first().ok_or(RingError::NotJoined)?;
        let id = self.draw()?;
        // A leaf runs no rounds, which would expire these.
        self.silent.clear();
        let lookup = Lookup {
            aim: LookupGoal::Chain(id),
            place,
            steps: 0,
            contact: gateway,
        };
        self.step(gateway, lookup, now_ms);
        Ok(id)
    }
}
