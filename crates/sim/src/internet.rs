//! An internet on which not every pair can link: a few servers, and members at sites behind routers.
//!
//! Invariant **every pair delivers**: if the servers can link and each member reaches one, every node reaches every
//! other. It is checked with pings soon after those links are up, whatever the state of the ring, and again without each
//! server in turn.

mod private;
mod servers;

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::Did;
use overlane_peer::driver::RoutingOptions;
use overlane_peer::{Ask, AskId};

use crate::lifecycle::LINK_DEAD_WITHIN_MS;
use crate::report::Phase;
use crate::world::{CHECK_EVERY_MS, Event, World};
use crate::{Sim, Topology};

/// The first nodes are the servers. Some scenarios stop two nodes at once, and need a third.
const SERVERS: usize = 3;

/// The mean time between two moves of one laptop.
const MOVE_EVERY_MS: u64 = 600_000;

/// The time from when every configured link is up until every pair must have answered a ping.
const DELIVERS_WITHIN_MS: u64 = 90_000;

/// The settings of the internet scenario.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Internet {
    /// A deliberate defect: nodes assume that any two can link, so they stay in the ring and take no detours.
    pub has_plain_chord: bool,
    /// A deliberate defect: servers introduce the address of any node that says that it listens.
    pub trusts_claims: bool,
}

impl Internet {
    /// The flags of `overlane-sim` that select these settings.
    pub fn flags(self) -> &'static str {
        match self.has_plain_chord {
            true => " --internet --broken plain-chord",
            false if self.trusts_claims => " --internet --broken untested-servers",
            false => " --internet",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Router {
    /// STUN gets a link through two of these.
    Ordinary,
    RandomPorts,
    BlockedUdp,
}

#[derive(Debug)]
pub(crate) struct Sites {
    settings: Internet,
    routers: Vec<Router>,
    /// The site of each node that is not a server.
    members: BTreeMap<usize, usize>,
    /// Whether all members joined with the ticket of the first server.
    has_one_inviter: bool,
    servers: servers::Servers,
    /// Since when every configured link has been up.
    linked_ms: Option<u64>,
    /// The pairs that have yet to answer, and the pings in flight.
    unreached: BTreeSet<[usize; 2]>,
    pings: BTreeMap<(usize, AskId), usize>,
}

impl Sim<'_> {
    /// Makes the first three nodes servers, and puts the others behind routers. Some of those randomise ports or block
    /// UDP, and members move between them. A mesh ignores this.
    #[must_use]
    pub fn with_internet(mut self, settings: Internet) -> Self {
        let world = &mut self.world;
        let (nodes, sites) = (world.nodes.len(), world.nodes.len().div_ceil(2));
        let router = |drawn| match drawn {
            0 => Router::Ordinary,
            1 => Router::RandomPorts,
            _ => Router::BlockedUdp,
        };
        world.sites = (world.config.topology == Topology::Ring).then(|| Sites {
            settings,
            routers: (0..sites).map(|_| router(world.any_of(3))).collect(),
            members: (SERVERS..nodes)
                .map(|node| (node, world.any_of(sites)))
                .collect(),
            has_one_inviter: world.permille(500),
            servers: servers::Servers::default(),
            linked_ms: None,
            unreached: BTreeSet::new(),
            pings: BTreeMap::new(),
        });
        self
    }
}

impl World<'_> {
    fn site(&self, node: usize) -> Option<usize> {
        self.sites.as_ref()?.members.get(&node).copied()
    }

    /// Whether others can dial this node's URL. A WebSocket passes every router.
    pub(crate) fn is_server(&self, node: usize) -> bool {
        self.site(node).is_none()
    }

    /// Lets the members of all sites link to each other.
    pub(crate) fn use_ordinary_routers(&mut self) {
        if let Some(sites) = &mut self.sites {
            sites.routers.fill(Router::Ordinary);
        }
    }

    /// Puts each member behind a router of its own, so that it can link only to the servers.
    #[cfg(test)]
    pub(crate) fn separate_members(&mut self) {
        if let Some(sites) = &mut self.sites {
            sites.routers = vec![Router::RandomPorts; self.nodes.len()];
            for (node, site) in &mut sites.members {
                *site = *node;
            }
        }
    }

    /// Whether a link opens whose offer the ring has carried.
    pub(crate) fn can_link(&self, one: usize, other: usize) -> bool {
        let router = |node| self.sites.as_ref()?.routers.get(self.site(node)?).copied();
        match (router(one), router(other)) {
            _ if self.site(one) == self.site(other) => true,
            (None, router) | (router, None) => router != Some(Router::BlockedUdp),
            (one, other) => [one, other] == [Some(Router::Ordinary); 2],
        }
    }

    /// The server whose ticket a member has joined with.
    pub(crate) fn inviter(&mut self, node: usize) -> Option<usize> {
        let has_one_inviter = self
            .sites
            .as_ref()
            .filter(|_| !self.is_server(node))?
            .has_one_inviter;
        Some(if has_one_inviter {
            0
        } else {
            self.any_of(SERVERS)
        })
    }

    /// `None` in the broken variant whose nodes keep to the ring.
    pub(crate) fn routing_of(&self, node: usize) -> Option<RoutingOptions> {
        let mut options = RoutingOptions::default();
        options.is_listening = self.is_listening(node);
        let sites = self.sites.as_ref();
        let adapts = sites.is_none_or(|sites| !sites.settings.has_plain_chord);
        adapts.then_some(options)
    }

    /// Whether the ring may lack these links of a node. They must be impossible, and a member may lack only one.
    pub(crate) fn tolerates_missing(&self, node: usize, missing: &BTreeSet<Did>) -> bool {
        let is_impossible = |did| {
            self.by_did
                .get(did)
                .is_some_and(|&far| !self.can_link(node, far))
        };
        missing.iter().all(is_impossible) && (missing.len() < 2 || self.is_server(node))
    }

    /// Lets each node test, save and seek its servers.
    pub(crate) fn maintain_servers(&mut self) {
        for node in 0..self.nodes.len() {
            self.run_probes(node);
            self.save_servers(node);
            self.seek_server(node);
        }
    }

    /// Runs with the periodic checks.
    pub(crate) fn advance_internet(&mut self) {
        if self.sites.is_none() {
            return;
        }
        self.maintain_servers();
        for node in 0..self.nodes.len() {
            if self.phase == Phase::Faults && self.rng.below(MOVE_EVERY_MS) < CHECK_EVERY_MS {
                self.move_laptop(node);
            }
        }
        if self.phase == Phase::Healing {
            self.advance_losses();
            self.check_pairs();
        }
    }

    /// Moves a member to another site. All its links end.
    fn move_laptop(&mut self, node: usize) -> Option<()> {
        let site = self.any_of(self.sites.as_ref()?.routers.len());
        *self.sites.as_mut()?.members.get_mut(&node)? = site;
        self.note_fault("move", || format!("node {node} moves to site {site}"));
        self.ring_disturbed();
        self.fault_lasts_until(self.now_ms + LINK_DEAD_WITHIN_MS);
        for end in Vec::from_iter(self.running(node)?.links.values().copied()) {
            self.after(1, Event::TransportOver(end, "the address has changed"));
        }
        Some(())
    }

    fn check_pairs(&mut self) -> Option<()> {
        let online = Vec::from_iter(
            (0..self.nodes.len()).filter(|&node| !self.is_retired(node) && !self.is_lost(node)),
        );
        let is_linked = match self.sites.as_ref()?.servers.lost {
            Some(_) => online.iter().all(|&node| self.running(node).is_some()),
            None => self.missing_links().is_empty(),
        };
        let sites = self.sites.as_mut()?;
        if !is_linked {
            sites.linked_ms = None;
            return None;
        }
        if sites.linked_ms.is_none() {
            let pairs = online
                .iter()
                .flat_map(|&from| online.iter().map(move |&to| [from, to]));
            sites.unreached = pairs.filter(|[from, to]| from != to).collect();
        }
        if self.now_ms > *sites.linked_ms.get_or_insert(self.now_ms) + DELIVERS_WITHIN_MS {
            let unreached = std::mem::take(&mut sites.unreached);
            let [from, to] = unreached.first()?;
            let words = format!(
                "{} pairs have no route, one of them from node {from} to node {to}",
                unreached.len()
            );
            self.record_violation("every pair delivers", words);
            return None;
        }
        for [from, to] in sites.unreached.clone() {
            let (did, now) = (self.nodes.get(to)?.did, self.now_at(from));
            let running = self.running(from)?;
            running.next_ask += 1;
            let id = AskId(running.next_ask);
            running.host.peer_mut().ask(id, Ask::Ping(did), now);
            self.sites.as_mut()?.pings.insert((from, id), to);
            self.dirty_nodes.insert(from);
        }
        Some(())
    }

    /// Whether the check of all pairs is still running.
    pub(crate) fn has_unreached_pairs(&self) -> bool {
        self.sites
            .as_ref()
            .is_some_and(|sites| sites.linked_ms.is_none() || !sites.unreached.is_empty())
            || self.has_losses_to_come()
    }

    /// Takes the result of a ring request. `None` unless it is one of that check's pings.
    pub(crate) fn pair_pinged(&mut self, node: usize, id: AskId, is_reached: bool) -> Option<()> {
        let sites = self.sites.as_mut()?;
        let to = sites.pings.remove(&(node, id))?;
        if is_reached {
            sites.unreached.remove(&[node, to]);
        }
        Some(())
    }

    /// Forgets the pings of a process that has ended.
    pub(crate) fn forget_pings(&mut self, node: usize) {
        if let Some(sites) = &mut self.sites {
            sites.pings.retain(|&(from, _), _| from != node);
        }
    }
}
