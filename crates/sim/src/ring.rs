//! Joins nodes to the ring, and decides when the ring's invariants must hold.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::Did;
use overlane_core::ring::RingMutant;
use overlane_core::ring::bounds::{NEIGHBOUR_TRIES, REQUEST_MS};

use super::check::{Member, allows_another_join, check_ring_invariants, is_ideal};
use super::lifecycle::LINK_DEAD_WITHIN_MS;
use super::names::Topology;
use super::node::{SimNode, seed_of};
use super::world::World;

/// Tracks whether the preconditions of Zave's invariants hold.
#[derive(Debug, Default)]
pub(super) struct RingChecker {
    /// Whether the ring was ideal, and has since seen only joins, failures and departures, one at a
    /// time.
    preconditions_hold: bool,
    /// Until this time, failure detection may mistake running nodes for failed ones.
    disturbed_until_ms: u64,
    /// Each node's neighbour change counter at its last check.
    changes: BTreeMap<usize, u64>,
    /// The length of each node's successor list at its last check.
    lengths: BTreeMap<usize, usize>,
    /// Nodes that have had a successor in their current incarnation.
    placed: BTreeSet<usize>,
    /// Nodes that were detached at their last check.
    detached: BTreeSet<usize>,
}

/// How long a fault other than a node's departure may affect the ring. Clock faults last longest.
const DISTURBED_FOR_MS: u64 = 180_000;

/// How long a failed node may remain a neighbour: twice the time to detect a dead link and exhaust the
/// retries.
const FORGOTTEN_WITHIN_MS: u64 = 2 * (LINK_DEAD_WITHIN_MS + REQUEST_MS * NEIGHBOUR_TRIES as u64);

impl World<'_> {
    /// Tells the ring checker that a node has started, and gives its ring any deliberate defect.
    pub(super) fn join(&mut self, number: usize) {
        if self.config.topology != Topology::Ring || self.leaf(number).is_some() {
            return;
        }
        let (seed, now) = (*seed_of(&mut self.rng), self.now_at(number));
        self.note_join(number);
        let mutant = self
            .config
            .broken
            .and_then(crate::Broken::ring_mutant)
            .or_else(RingMutant::scoped);
        if mutant.is_some()
            && let Some(running) = self.running(number)
        {
            running
                .host
                .peer_mut()
                .join_ring_with(seed, now, |ring| ring.with_mutant(mutant));
        }
    }

    fn note_join(&mut self, number: usize) {
        if self.ring_checker.preconditions_hold && !self.join_is_covered_by_proof(number) {
            self.ring_checker.preconditions_hold = false;
        }
        self.ring_checker.changes.remove(&number);
        self.ring_checker.placed.remove(&number);
    }

    /// Whether Zave's proof covers this join: all other nodes are members, enough are principals, and
    /// none still lists an earlier incarnation of the newcomer as a neighbour.
    fn join_is_covered_by_proof(&self, number: usize) -> bool {
        let own = self.nodes.get(number).map(|it| it.did);
        let mut others = self.members();
        others.retain(|did, _| Some(*did) != own);
        let known = others.values().all(|member| {
            let mut neighbours = member.successors.iter().chain(&member.predecessor);
            !member.successors.is_empty() && neighbours.all(|&of| Some(of) != own)
        });
        known && allows_another_join(&others) && self.can_all_link()
    }

    /// Whether any two members can link, as Zave's proof assumes. A member that reaches its successors only through a
    /// relay loses them all with that relay.
    fn can_all_link(&self) -> bool {
        let members = || {
            self.nodes
                .iter()
                .filter(|node| member(node).is_some())
                .map(|node| node.number)
        };
        self.sites.is_none()
            || members().all(|one| members().all(|other| self.can_link(one, other)))
    }

    /// Suspends the ring checks after a fault that can make running nodes appear failed.
    pub(super) fn ring_disturbed(&mut self) {
        self.ring_checker.preconditions_hold = false;
        self.ring_checker.disturbed_until_ms = self.now_ms + DISTURBED_FOR_MS;
    }

    /// Shortens the suspension once such faults have ended.
    pub(super) fn end_ring_disturbance(&mut self) {
        let until_ms = self.now_ms + FORGOTTEN_WITHIN_MS;
        let disturbed_ms = self.ring_checker.disturbed_until_ms;
        self.ring_checker.disturbed_until_ms = disturbed_ms.min(until_ms);
    }

    /// Handles a failure or departure. Zave's proof covers it only if every member keeps a live
    /// successor and enough principals remain.
    pub(super) fn ring_lost_a_node(&mut self) {
        if self.ring_checker.preconditions_hold && check_ring_invariants(&self.members()).is_err() {
            self.ring_checker.preconditions_hold = false;
        }
    }

    /// Treats a node that has detached from the ring as a departure, and one that has returned as a join.
    fn note_detachment(&mut self, number: usize) -> Option<()> {
        let host = &self.running(number)?.host;
        let (did, is_detached) = (host.peer().did(), host.peer().is_detached());
        if is_detached && self.ring_checker.detached.insert(number) {
            self.trace.note(self.now_ms, &[b"detached", &did.0], || {
                format!("node {number} detaches from the ring")
            });
            self.checks.note_leaf(did);
            self.ring_lost_a_node();
        } else if !is_detached && self.ring_checker.detached.remove(&number) {
            self.trace.note(self.now_ms, &[b"returned", &did.0], || {
                format!("node {number} returns to the ring")
            });
            self.note_join(number);
        }
        Some(())
    }

    /// Checks the ring if this node's neighbours have changed.
    pub(super) fn check_neighbours(&mut self, number: usize) {
        self.note_detachment(number);
        let node = self.nodes.get(number).and_then(|it| it.running.as_ref());
        let node = node.filter(|running| !running.host.peer().is_leaf());
        let Some(ring) = node.and_then(|it| it.host.peer().ring()) else {
            return;
        };
        let changes = ring.counters().changes;
        let before = self.ring_checker.changes.insert(number, changes);
        if before == Some(changes) {
            return;
        }
        // A failure removes one successor. Unlike Zave's invariants, that holds under every fault.
        let length = ring.members().successors().len();
        let had = self
            .ring_checker
            .lengths
            .insert(number, length)
            .unwrap_or(0);
        let is_leaving = node.is_some_and(|running| running.host.is_leaving());
        if length == 0
            && !is_leaving
            && before.is_some_and(|before| changes.saturating_sub(before) < had as u64)
        {
            let words = format!("node {number} has dropped {had} successors for fewer failures");
            self.record_violation("one ordered ring", words);
        }
        let mine = self.nodes.get(number).and_then(member);
        if let Some(mine) = mine.as_ref().filter(|mine| !mine.is_ordered()) {
            let words = format!("node {number} has {:?}", mine.successors);
            self.record_violation("ordered lists", words);
        }
        let alone = mine.as_ref().is_some_and(|mine| mine.successors.is_empty());
        if !alone {
            self.ring_checker.placed.insert(number);
        } else if self.ring_checker.preconditions_hold && self.ring_checker.placed.contains(&number)
        {
            let words = format!("node {number} has no successor any more");
            self.record_violation("one ordered ring", words);
        }
        if self.ring_checker.preconditions_hold {
            self.check_ring();
        }
    }

    /// Checks the invariants while their preconditions hold, and otherwise waits for the ring to become
    /// ideal.
    pub(super) fn check_ring(&mut self) {
        if self.config.topology != Topology::Ring {
            return;
        }
        let members = self.members();
        if self.now_ms >= self.ring_checker.disturbed_until_ms {
            self.check_departed_neighbours(&members);
        }
        if self.ring_checker.preconditions_hold {
            self.counts.rings_checked += 1;
            if let Err(words) = check_ring_invariants(&members) {
                self.ring_checker.preconditions_hold = false;
                self.record_violation("one ordered ring", words);
            }
        } else if self.now_ms >= self.ring_checker.disturbed_until_ms
            && members.len() > 1
            && is_ideal(&members).is_empty()
            && self.can_all_link()
        {
            self.ring_checker.preconditions_hold = true;
        }
    }

    /// Checks that no node's first successor or predecessor failed long ago. Later successors are
    /// exempt, because updates propagate one node per round.
    fn check_departed_neighbours(&mut self, members: &BTreeMap<Did, Member>) {
        let gone = |node: &&SimNode| {
            let long = node.down_since_ms.map(|since_ms| self.now_ms - since_ms);
            node.running.is_none() && long.is_some_and(|ms| ms > FORGOTTEN_WITHIN_MS)
        };
        let gone: BTreeSet<Did> = self.nodes.iter().filter(gone).map(|it| it.did).collect();
        let keeps = members.values().find_map(|member| {
            let first = member.successors.first();
            let mut neighbours = first.into_iter().chain(&member.predecessor);
            let found = neighbours.find(|of| gone.contains(of))?;
            Some((member.did, *found))
        });
        if let Some((keeper, gone)) = keeps {
            let words = format!("{keeper} has {gone} for a neighbour, which is long gone");
            self.record_violation("who is gone is forgotten", words);
        }
    }

    /// Describes wrong neighbours, and missing links to neighbours.
    pub(super) fn ring_defects(&self) -> Vec<String> {
        if self.config.topology != Topology::Ring {
            return Vec::new();
        }
        let members = self.members();
        let mut lacks = is_ideal(&members);
        lacks.extend(self.unregistered_leaves());
        for node in &self.nodes {
            let linked = node.linked();
            let Some(member) = members.get(&node.did) else {
                continue;
            };
            let neighbours = member.successors.iter().chain(&member.predecessor);
            let missing =
                BTreeSet::from_iter(neighbours.copied().filter(|to| !linked.contains(to)));
            if self.tolerates_missing(node.number, &missing) {
                continue;
            }
            for to in missing {
                let number = node.number;
                lacks.push(format!("node {number} has no link to its neighbour {to}"));
            }
        }
        lacks
    }

    /// The running nodes that are not leaving.
    fn members(&self) -> BTreeMap<Did, Member> {
        let members = self.nodes.iter().filter_map(member);
        members.map(|member| (member.did, member)).collect()
    }
}

fn member(node: &SimNode) -> Option<Member> {
    let running = node
        .running
        .as_ref()
        .filter(|running| !running.host.is_leaving() && !running.host.peer().is_leaf())?;
    let members = running.host.peer().ring()?.members();
    Some(Member {
        did: node.did,
        successors: members.successors().to_vec(),
        predecessor: members.predecessor(),
    })
}
