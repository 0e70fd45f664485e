//! The servers' addresses, the members' search for a spare, and the loss of each server in turn.
//!
//! The servers share a cloud network, where each has a private address that 1:1 NAT maps to a public one. Some members
//! listen on a port that their router does not forward.
//!
//! Invariant **an introduced server answers**: every address that a member is given leads from its site to that server.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

use overlane_core::signal::Source;
use overlane_host::Host;
use overlane_peer::driver::LinkOrigin;
use overlane_peer::driver::link::spares::{Claim, KnownSpare};

use super::SERVERS;
use crate::lifecycle::LINK_DEAD_WITHIN_MS;
use crate::world::{Event, World};

const PORT: u16 = 7_420;

/// How long all configured links are up before a server is lost. A failed test of a spare is repeated within this time,
/// unless it has failed several times.
const SETTLED_MS: u64 = 30_000;

/// This server's requests come from its private address, so it must state its URL.
const STATING: usize = 2;

#[derive(Debug, Default)]
pub(super) struct Servers {
    homes: BTreeMap<usize, Home>,
    /// The server that is kept down.
    pub(super) lost: Option<usize>,
    /// How many servers have had their turn.
    losses: usize,
}

/// What a node has saved.
#[derive(Debug, Default)]
struct Home {
    neighbours: BTreeSet<usize>,
    spares: Vec<KnownSpare>,
}

fn host_in(network: Ipv4Addr, number: usize) -> Ipv4Addr {
    Ipv4Addr::from_bits(network.to_bits() + u32::try_from(number).unwrap_or_default())
}

fn private_host(node: usize) -> Ipv4Addr {
    host_in(Ipv4Addr::new(10, 0, 0, 1), node)
}

impl World<'_> {
    pub(super) fn is_listening(&self, node: usize) -> bool {
        self.is_server(node) || node.is_multiple_of(3)
    }

    fn public_host(&self, node: usize) -> Ipv4Addr {
        host_in(
            Ipv4Addr::new(198, 18, 0, 0),
            self.site(node).map_or(node, |site| self.nodes.len() + site),
        )
    }

    /// The remote address of a link from `node` to `far`.
    fn link_host(&self, node: usize, far: usize) -> Ipv4Addr {
        match self.sites.is_some() && self.is_server(node) && self.is_server(far) {
            true => private_host(far),
            false => self.public_host(far),
        }
    }

    fn leads_to(&self, node: usize, address: Option<SocketAddr>, far: usize) -> bool {
        let hosts = [self.public_host(far), self.link_host(node, far)];
        self.is_server(far)
            && hosts
                .iter()
                .any(|&host| address == Some((host, PORT).into()))
    }

    /// Gives a new process its addresses and its saved spares.
    pub(crate) fn start_spares(&self, node: usize, host: &mut Host) -> Option<()> {
        let sites = self
            .sites
            .as_ref()
            .filter(|sites| !sites.settings.has_plain_chord && !sites.settings.trusts_claims)?;
        let (now, mut claim) = (self.now_at(node), Claim::default());
        if !host.peer().is_leaf() && self.is_listening(node) {
            // An inviter has given its URL to `invite --url`. That of any other node is guessed.
            let is_inviter = node == 0 || self.is_server(node) && !sites.has_one_inviter;
            claim.port = Some(PORT);
            claim.urls.extend(
                (is_inviter || node == STATING)
                    .then(|| SocketAddr::from((self.public_host(node), PORT)).into()),
            );
        }
        let spares = host.peer_mut().spares_mut();
        spares.set_own_hosts(vec![private_host(node).into()], !self.is_server(node));
        spares.set_claim(claim, now);
        spares.start(
            sites
                .servers
                .homes
                .get(&node)
                .map(|home| home.spares.clone())
                .unwrap_or_default(),
            now,
        );
        Some(())
    }

    /// Tells a node that its new link to `far` was dialled by URL, and by which end.
    pub(crate) fn note_dialled_link(
        &mut self,
        node: usize,
        far: usize,
        has_dialled: bool,
    ) -> Option<()> {
        let host = self.link_host(node, far);
        let source = if far == STATING {
            host
        } else {
            self.public_host(far)
        };
        let origin = match has_dialled {
            true if self.nodes.get(node)?.wanted.contains_key(&far) => LinkOrigin::Configured,
            true => LinkOrigin::Saved,
            false => LinkOrigin::Accepted(Source::V4(source.octets())),
        };
        let (peer, now) = (self.nodes.get(far)?.did, self.now_at(node));
        if has_dialled {
            let url = SocketAddr::from((self.public_host(far), PORT)).into();
            self.running(node)?
                .host
                .peer_mut()
                .spares_mut()
                .note_dialled(peer, url);
        }
        self.running(node)?.host.peer_mut().note_link_origin(
            peer,
            origin,
            Some((host, PORT).into()),
            now,
        );
        Some(())
    }

    pub(super) fn run_probes(&mut self, node: usize) -> Option<()> {
        while let Some(mut spare) = self
            .running(node)?
            .host
            .peer_mut()
            .spares_mut()
            .poll_probe()
        {
            let (far, now) = (*self.by_did.get(&spare.did)?, self.now_at(node));
            let is_up =
                self.running(far).is_some() && self.net.blocked(node, far, self.now_ms).is_none();
            spare
                .urls
                .retain(|url| is_up && self.leads_to(node, url.address(), far));
            self.running(node)?
                .host
                .peer_mut()
                .spares_mut()
                .handle_probed(spare.did, &spare.urls, now);
            self.dirty_nodes.insert(node);
        }
        Some(())
    }

    /// Checks and saves the servers that were introduced to a node.
    pub(super) fn save_servers(&mut self, node: usize) -> Option<()> {
        let state = self.nodes.get(node)?;
        let host = &state.running.as_ref()?.host;
        let spares = host.peer().spares().known().to_vec();
        let mut introduced = Vec::from_iter(
            host.peer()
                .known_servers()
                .iter()
                .map(|server| (server.did, Some(server.address))),
        );
        for KnownSpare { spare, .. } in &spares {
            introduced.extend(spare.urls.iter().map(|url| (spare.did, url.address())));
        }
        // A blackout replaces the configured peers, whose addresses a home would keep.
        let mut reachable = Vec::from_iter(state.wanted.keys().copied());
        for (did, address) in introduced {
            let far = *self.by_did.get(&did)?;
            if self.leads_to(node, address, far) {
                reachable.push(far);
            } else {
                let words = format!(
                    "node {node} was given {address:?}, at which it cannot reach node {far}"
                );
                self.record_violation("an introduced server answers", words);
            }
        }
        let home = self.sites.as_mut()?.servers.homes.entry(node).or_default();
        home.neighbours.extend(reachable);
        home.spares = spares;
        Some(())
    }

    /// Dials a saved server, as the runtime does while a node lacks one.
    pub(super) fn seek_server(&mut self, node: usize) -> Option<()> {
        let state = self.nodes.get(node)?;
        let host = &state.running.as_ref()?.host;
        if host.peer().seeks_server()
            || !host.peer().has_ring_link()
            || host.peer().spares().is_needed() && !host.peer().spares().known().is_empty()
        {
            let saved = self
                .sites
                .as_ref()?
                .servers
                .homes
                .get(&node)?
                .neighbours
                .iter()
                .copied();
            let saved = Vec::from_iter(saved.filter(|server| !state.wanted.contains_key(server)));
            let server = *saved.get(self.any_of(saved.len()))?;
            self.dial(self.incarnation(node), server);
        }
        Some(())
    }

    /// Whether this server is kept down.
    pub(crate) fn is_lost(&self, node: usize) -> bool {
        self.sites
            .as_ref()
            .is_some_and(|sites| sites.servers.lost == Some(node))
    }

    /// The scenarios that script their own outages lose no further server.
    pub(super) fn has_losses_to_come(&self) -> bool {
        let is_scripted = self.access.is_some() || self.turnover.is_some();
        !is_scripted
            && self.nodes.len() > SERVERS
            && self
                .sites
                .as_ref()
                .is_some_and(|sites| sites.servers.losses < SERVERS)
    }

    /// Once every pair has answered, brings the lost server back or loses the next. Some members restart with it.
    pub(super) fn advance_losses(&mut self) -> Option<()> {
        let has_losses = self.has_losses_to_come();
        let sites = self
            .sites
            .as_mut()
            .filter(|sites| has_losses && sites.unreached.is_empty())?;
        let (linked_ms, server) = (sites.linked_ms?, sites.servers.losses);
        if sites.servers.lost.take().is_some() {
            (sites.linked_ms, sites.servers.losses) = (None, server + 1);
        } else if self.now_ms >= linked_ms + SETTLED_MS {
            (sites.linked_ms, sites.servers.lost) = (None, Some(server));
            self.note_fault("loss of a server", || format!("server {server} is lost"));
            for node in 0..self.nodes.len() {
                if node == server || !self.is_server(node) && self.permille(300) {
                    self.cut_power(node);
                    self.after(1_000, Event::Start(node));
                }
            }
        } else {
            return None;
        }
        self.ring_disturbed();
        self.end_ring_disturbance();
        self.fault_lasts_until(self.now_ms + LINK_DEAD_WITHIN_MS);
        Some(())
    }
}
