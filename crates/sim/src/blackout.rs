//! A power cut of all nodes at once, after which the founder stays down.
//!
//! It follows the healing of the other faults. The founder becomes every node's only configured peer, as if all had
//! joined with its ticket, so the others have nothing but their saved neighbours.

use std::collections::BTreeMap;

use overlane_core::Did;
use overlane_host::rejoin::Rejoin;
use overlane_peer::{Ask, AskId};

use crate::node::Wanted;
use crate::world::World;
use crate::{Broken, Sim, Topology};

const FOUNDER: usize = 0;

/// As many neighbours as a home saves.
const SAVED_MAX: usize = 8;

/// The deadline for one ideal ring without the founder.
const MERGES_WITHIN_MS: u64 = 6 * 60_000;

#[derive(Debug, Default)]
pub(crate) struct Blackout {
    /// Whether it is still to come. Until then, the variant that never redials forms a ring too.
    pub(crate) is_planned: bool,
    /// When the power failed, until the founder may return.
    since_ms: Option<u64>,
    /// Each node's searches. An address is a node's number.
    searches: BTreeMap<usize, Rejoin<usize>>,
    /// The neighbour of each ping in flight.
    pings: BTreeMap<(usize, AskId), usize>,
}

impl Blackout {
    pub(crate) fn keeps_down(&self, node: usize) -> bool {
        node == FOUNDER && self.since_ms.is_some()
    }

    /// Whether a direct dial to this node came from a search, so that its link is not pinned.
    pub(crate) fn is_sought(&self, node: Option<usize>) -> bool {
        !self.searches.is_empty() && node != Some(FOUNDER)
    }
}

impl Sim<'_> {
    /// Cuts the power of all nodes once the other faults have healed. They must form one ring again while the first
    /// node stays down. A mesh ignores this.
    #[must_use]
    pub fn with_blackout(mut self) -> Self {
        self.world.blackout.is_planned = self.world.config.topology == Topology::Ring;
        self
    }
}

impl World<'_> {
    /// Runs before each check of the healing phase.
    pub(crate) fn advance_blackout(&mut self) {
        if self.blackout.is_planned && self.missing().is_empty() {
            return self.begin_blackout();
        }
        let Some(since_ms) = self.blackout.since_ms else {
            return;
        };
        for node in 0..self.nodes.len() {
            self.ping_saved_neighbours(node);
        }
        // The leaves wait for the founder, which is their collector.
        let (mut defects, of_leaves) = (
            self.ring_defects(),
            Vec::from_iter(self.unregistered_leaves()),
        );
        defects.retain(|defect| !of_leaves.contains(defect));
        if defects.is_empty()
            && self
                .nodes
                .iter()
                .all(|node| node.number == FOUNDER || node.running.is_some())
        {
            self.blackout.since_ms = None;
        } else if self.now_ms - since_ms > MERGES_WITHIN_MS {
            self.record_violation("a ring heals without its founder", defects.join("; "));
            self.blackout.since_ms = None;
        }
    }

    fn begin_blackout(&mut self) {
        self.note_fault("blackout", || "the power of all nodes fails".to_owned());
        self.ring_disturbed();
        (self.blackout.is_planned, self.blackout.since_ms) = (false, Some(self.now_ms));
        for node in self.nodes.iter_mut().filter(|node| node.number != FOUNDER) {
            let ring = node
                .running
                .as_ref()
                .and_then(|running| running.host.peer().ring());
            let searches = self.blackout.searches.entry(node.number).or_default();
            for did in ring
                .map(|ring| ring.needs())
                .unwrap_or_default()
                .iter()
                .take(SAVED_MAX)
            {
                if let Some(&number) = self.by_did.get(did).filter(|number| **number != FOUNDER) {
                    searches.lost(*did, number, 0);
                }
            }
            node.wanted = BTreeMap::from([(FOUNDER, Wanted::default())]);
        }
        for node in 0..self.nodes.len() {
            self.cut_power(node);
        }
    }

    fn ping_saved_neighbours(&mut self, number: usize) {
        let now = self.now_at(number);
        if let Some((did, neighbour)) = self.due_neighbour(number)
            && let Some(running) = self.running(number)
        {
            running.next_ask += 1;
            let id = AskId(running.next_ask);
            running.host.peer_mut().ask(id, Ask::Ping(did), now);
            self.blackout.pings.insert((number, id), neighbour);
            self.dirty_nodes.insert(number);
        }
    }

    fn due_neighbour(&mut self, number: usize) -> Option<(Did, usize)> {
        let node = self
            .nodes
            .get(number)
            .filter(|node| node.running.is_some())?;
        let (linked, uptime_ms) = (node.linked(), self.now_ms - node.clock.started_ms);
        let stops_early = self.is_broken(Broken::NoRedial) && !linked.is_empty();
        let searches = self.blackout.searches.get_mut(&number)?;
        searches.end(|did, _| stops_early || linked.contains(&did));
        searches.poll(uptime_ms, self.rng.next_u64())
    }

    /// Takes the result of a ring request if it is the ping of a search, and returns whether it is.
    pub(crate) fn neighbour_pinged(&mut self, node: usize, id: AskId, is_reached: bool) -> bool {
        let Some(neighbour) = self.blackout.pings.remove(&(node, id)) else {
            return false;
        };
        if !is_reached {
            self.dial(self.incarnation(node), neighbour);
        } else if let Some(searches) = self.blackout.searches.get_mut(&node) {
            searches.end(|_, sought| sought == neighbour);
        }
        true
    }
}
