//! Decides which neighbours are sent the roster, and when.
//!
//! A roster travels whole, so sending it on every link at every admission would cost cubic work in
//! the number of members. Instead, each neighbour that is due waits in a queue with a byte rate and
//! then gets the latest roster, however many changes that includes. Removals and charters have a
//! fast queue. Neighbours exchange digests until they agree, which repairs a lost message.
//!
//! Invariant: a slow queue has no neighbour that is known to lack more than admissions.

use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use overlane_core::Did;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::overlay::{RosterMessage, SignedRoster};

use super::{Gate, Membership, SIGNERS_MAX};

/// How often a node sends its digest to a neighbour that has not confirmed it.
const DIGEST_PERIOD_MS: u64 = 30_000;

/// A roster with no more entries costs about as much as a digest, so a new link gets it unasked.
const UNASKED_ENTRIES_MAX: usize = 32;

/// The rate of the fast queue. A removal reaches 1,000 neighbours in about 4 s.
const FAST_BYTES_PER_MS: u64 = 8_000;

/// The rate of each slow queue. An admission reaches 1,000 leaves in about 2 minutes.
const SLOW_BYTES_PER_MS: u64 = 256;

/// How far a queue may run ahead of its rate. A small overlay never waits.
const BURST_MS: u64 = 1_000;

/// Estimates of a roster's size on the wire.
const ENTRY_BYTES: u64 = 32;
const ENVELOPE_BYTES: u64 = 800;

type Digest = [u8; 32];

/// The roster gossip of one node. Each collection has at most one entry for each neighbour.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct Gossip {
    /// The gate's membership when it was last read.
    current: Option<View>,
    /// The membership that every neighbour has been queued for.
    announced: Option<View>,
    neighbours: OrderedMap<Did, Neighbour>,
    fast: Queue,
    /// Ring nodes and administrators, which must not wait behind a fleet of leaves.
    ring: Queue,
    leaves: Queue,
    /// Neighbours that are due this node's digest.
    digests: OrderedSet<Did>,
    next_digests_ms: Option<u64>,
}

#[derive(Debug, Clone)]
struct View {
    membership: Arc<Membership>,
    digest: Digest,
}

#[derive(Debug, Default)]
struct Neighbour {
    sent: Option<Digest>,
    received: Option<Digest>,
    /// Whether its digest has arrived since the link opened.
    has_reported: bool,
    /// Whether a different digest was answered in this period. It limits amplification.
    is_answered: bool,
    /// The signers and digests of up to [`SIGNERS_MAX`] rosters that it sent, and needs no echo of.
    holds: OrderedSet<(Did, Digest)>,
}

/// A round robin with a token bucket.
#[derive(Debug, Default)]
struct Queue {
    due: OrderedSet<Did>,
    last: Option<Did>,
    /// When the rate will have paid for everything sent.
    paid_ms: u64,
}

impl Queue {
    fn ready_ms(&self) -> Option<u64> {
        (!self.due.is_empty()).then_some(self.paid_ms.saturating_sub(BURST_MS))
    }

    fn pop(&mut self, now_ms: u64) -> Option<Did> {
        self.ready_ms().filter(|&it| it <= now_ms)?;
        let mut after = self
            .due
            .range((self.last.map_or(Unbounded, Excluded), Unbounded));
        let next = *after.next().or(self.due.first())?;
        self.due.remove(&next);
        self.last = Some(next);
        Some(next)
    }
}

impl Gossip {
    /// A link opened, or must be checked again.
    pub fn link_up(&mut self, gate: &Gate, remote: Did, now_ms: u64) {
        let Some(view) = self.read(gate, now_ms) else {
            return;
        };
        let is_unasked = view.membership.roster().entries().count() <= UNASKED_ENTRIES_MAX;
        self.announced.get_or_insert(view);
        let neighbour = self.neighbours.entry(remote).or_default();
        *neighbour = Neighbour {
            received: neighbour.received,
            is_answered: is_unasked,
            ..Neighbour::default()
        };
        if is_unasked {
            self.expedite(remote);
        }
        self.digests.insert(remote);
    }

    /// The last link to `remote` closed.
    pub fn link_down(&mut self, remote: Did) {
        self.neighbours.remove(&remote);
        self.digests.remove(&remote);
        for queue in [&mut self.fast, &mut self.ring, &mut self.leaves] {
            queue.due.remove(&remote);
        }
    }

    /// The gate has a new membership. `linked` has each neighbour, and whether it is a leaf.
    pub fn handle_change(&mut self, gate: &Gate, linked: &[(Did, bool)], now_ms: u64) {
        let Some(view) = self.read(gate, now_ms) else {
            return;
        };
        let is_urgent = match self.announced.replace(view.clone()) {
            Some(before) if before.digest == view.digest => return,
            Some(before) => !only_admits(&before.membership, &view.membership),
            None => true,
        };
        for &(remote, is_leaf) in linked {
            self.neighbours.entry(remote).or_default();
            if is_urgent || self.fast.due.contains(&remote) {
                self.expedite(remote);
            } else if is_leaf && !view.membership.authority.governs(remote) {
                self.ring.due.remove(&remote);
                self.leaves.due.insert(remote);
            } else {
                self.leaves.due.remove(&remote);
                self.ring.due.insert(remote);
            }
        }
    }

    /// A neighbour sent its digest.
    pub fn handle_digest(&mut self, gate: &Gate, from: Did, digest: Digest, now_ms: u64) {
        let (view, is_queued) = (self.read(gate, now_ms), self.is_queued(from));
        let Some((view, neighbour)) = view.zip(self.neighbours.get_mut(&from)) else {
            return;
        };
        neighbour.received = Some(digest);
        let has_reported = std::mem::replace(&mut neighbour.has_reported, true);
        // Before its first digest, nothing says that it lacks only admissions.
        if digest == view.digest || (is_queued && has_reported) || neighbour.is_answered {
            return;
        }
        neighbour.is_answered = true;
        neighbour.holds.clear();
        // The neighbour may be the one that knows more.
        if has_reported {
            self.digests.insert(from);
        }
        self.expedite(from);
    }

    /// A neighbour sent a roster, verified or not.
    pub fn handle_roster(&mut self, from: Did, roster: &SignedRoster) {
        if let Some(neighbour) = self.neighbours.get_mut(&from) {
            if neighbour.holds.len() >= SIGNERS_MAX {
                neighbour.holds.clear();
            }
            neighbour.holds.insert(identify(roster));
        }
    }

    /// Whether a neighbour's digest equals this node's. `None` if it has sent none since its link opened.
    pub fn agrees_with(&mut self, gate: &Gate, remote: Did, now_ms: u64) -> Option<bool> {
        let digest = self.read(gate, now_ms)?.digest;
        let neighbour = self.neighbours.get(&remote)?;
        neighbour
            .has_reported
            .then(|| neighbour.received == Some(digest))
    }

    /// Whether a neighbour has been sent all of the current rosters that it lacked.
    pub fn has_updated(&mut self, gate: &Gate, remote: Did, now_ms: u64) -> bool {
        let current = self.read(gate, now_ms).map(|view| view.digest);
        let announced = self.announced.as_ref().map(|view| view.digest);
        // A large roster is queued only in answer to the neighbour's digest.
        let is_compared = |neighbour: &Neighbour| neighbour.has_reported || neighbour.is_answered;
        current == announced
            && !self.is_queued(remote)
            && self.neighbours.get(&remote).is_some_and(is_compared)
    }

    /// When [`poll`](Self::poll) has work.
    pub fn due_ms(&self) -> Option<u64> {
        if !self.digests.is_empty() {
            return Some(0);
        }
        let queues = [&self.fast, &self.ring, &self.leaves].map(Queue::ready_ms);
        queues
            .into_iter()
            .flatten()
            .chain(self.next_digests_ms)
            .min()
    }

    /// The next neighbour to send to, with its messages in order.
    pub fn poll(&mut self, gate: &Gate, now_ms: u64) -> Option<(Did, Vec<RosterMessage>)> {
        let view = self.read(gate, now_ms)?;
        if self.next_digests_ms.is_some_and(|it| it <= now_ms) {
            self.begin_period(view.digest, now_ms);
        }
        for (queue, bytes_per_ms) in [
            (&mut self.fast, FAST_BYTES_PER_MS),
            (&mut self.ring, SLOW_BYTES_PER_MS),
            (&mut self.leaves, SLOW_BYTES_PER_MS),
        ] {
            if let Some(to) = queue.pop(now_ms) {
                let (messages, bytes) = rosters_for(&view.membership, self.neighbours.get(&to));
                queue.paid_ms = queue.paid_ms.max(now_ms) + bytes.div_ceil(bytes_per_ms);
                return Some((to, messages));
            }
        }
        let to = self.digests.pop_first()?;
        if let Some(neighbour) = self.neighbours.get_mut(&to) {
            neighbour.sent = Some(view.digest);
        }
        Some((to, vec![RosterMessage::Digest(view.digest)]))
    }

    fn begin_period(&mut self, digest: Digest, now_ms: u64) {
        self.next_digests_ms = Some(now_ms.saturating_add(DIGEST_PERIOD_MS));
        let mut unconfirmed = Vec::new();
        for (&remote, neighbour) in &mut self.neighbours {
            neighbour.is_answered = false;
            if [neighbour.sent, neighbour.received] != [Some(digest); 2] {
                unconfirmed.push(remote);
            }
        }
        // A neighbour that waits for the roster would answer with its stale one.
        unconfirmed.retain(|&it| !self.is_queued(it));
        self.digests.extend(unconfirmed);
    }

    /// The gate's membership, whose digest is computed once. The first one starts the timer.
    fn read(&mut self, gate: &Gate, now_ms: u64) -> Option<View> {
        let membership = gate.current()?;
        let first_ms = now_ms.saturating_add(DIGEST_PERIOD_MS);
        self.next_digests_ms.get_or_insert(first_ms);
        self.current
            .take_if(|it| !Arc::ptr_eq(&it.membership, &membership));
        let view = self.current.get_or_insert_with(|| View {
            digest: membership.digest(),
            membership,
        });
        Some(view.clone())
    }

    fn is_queued(&self, remote: Did) -> bool {
        let queues = [&self.fast, &self.ring, &self.leaves];
        queues.iter().any(|it| it.due.contains(&remote))
    }

    fn expedite(&mut self, remote: Did) {
        self.ring.due.remove(&remote);
        self.leaves.due.remove(&remote);
        self.fast.due.insert(remote);
    }
}

fn identify(roster: &SignedRoster) -> (Did, Digest) {
    (roster.signer(), roster.subject().digest())
}

/// Whether nobody lost a right between the two. The owner's own entry dates a dismissal.
fn only_admits(before: &Membership, after: &Membership) -> bool {
    let (old, new, owner) = (before.roster(), after.roster(), after.owner());
    before.charter() == after.charter()
        && old.entry(owner) == new.entry(owner)
        && old
            .entries()
            .all(|(account, it)| it.removed || new.entry(account) == Some(it))
        && new
            .entries()
            .all(|(account, it)| !it.removed || old.entry(account) == Some(it))
}

/// The charter and the rosters that `to` is not known to have, and their approximate size.
fn rosters_for(membership: &Membership, to: Option<&Neighbour>) -> (Vec<RosterMessage>, u64) {
    let charter = Some(membership.charter()).filter(|it| !it.is_empty());
    let mut messages = Vec::from_iter(charter.map(|it| RosterMessage::Charter(it.clone().into())));
    let (holds, mut entries) = (to.map(|it| &it.holds).filter(|it| !it.is_empty()), 0);
    for roster in membership
        .signed_roster()
        .into_iter()
        .chain(membership.amendments())
    {
        if holds.is_some_and(|it| it.contains(&identify(roster))) {
            continue;
        }
        entries += roster.subject().entries().count() as u64;
        messages.push(match roster.signer() == membership.owner() {
            true => RosterMessage::Roster(roster.clone().into()),
            false => RosterMessage::Amendment(roster.clone().into()),
        });
    }
    let bytes = messages.len() as u64 * ENVELOPE_BYTES + entries * ENTRY_BYTES;
    (messages, bytes)
}
