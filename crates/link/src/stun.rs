//! STUN between linked nodes (RFC 8489), so that a direct link needs no third-party server.
//!
//! A node answers on its shared port, and announces that in its session descriptions. A node behind a NAT asks such
//! peers for the public address of each new connection.
//!
//! Invariants:
//!
//! - **Linked addresses only.** A node answers only an IP address with which it has a direct WebRTC link.
//! - **Live servers only.** A peer is asked only while its link is direct and undisturbed, and only for a handshake.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::driver::lock;

mod client;
mod message;
#[cfg(test)]
mod tests;

pub(crate) use client::StunClient;
pub(crate) use message::announcement;

/// The peers that one connection asks. The second covers for a first that has just failed.
const ASKED_MAX: usize = 2;

/// After this many unanswered queries in a row, handshakes stop waiting for a peer until it answers one.
const MISSES_MAX: u8 = 2;

/// How a node takes part in STUN between linked nodes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum StunMode {
    /// It neither answers nor asks.
    #[default]
    Off,
    /// It answers its peers, but does not discover its own public address.
    Answer,
    /// It also asks its peers, unless it has STUN or TURN servers, and offers the address that they report.
    AnswerAndAsk,
}

/// The direct WebRTC links of a node, as STUN needs them. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct StunPeers(Arc<Mutex<Table>>);

#[derive(Debug, Default)]
struct Table {
    mode: StunMode,
    /// The number of links to each address.
    linked: BTreeMap<IpAddr, usize>,
    /// At most one for each link, oldest first.
    servers: Vec<Arc<Server>>,
}

/// A linked peer that answers STUN.
#[derive(Debug)]
struct Server {
    address: SocketAddr,
    /// The address that the peer sees this node at, on their link.
    sees: IpAddr,
    /// Their link runs through `address`, which shows that the port is open.
    is_proved: bool,
    round_trip: Duration,
    is_disturbed: AtomicBool,
    misses: AtomicU8,
}

impl Server {
    fn misses(&self) -> u8 {
        self.misses.load(Ordering::Relaxed)
    }
}

impl StunPeers {
    pub(crate) fn mode(&self) -> StunMode {
        lock(&self.0).mode
    }

    pub(crate) fn set_mode(&self, mode: StunMode) {
        lock(&self.0).mode = mode;
    }

    /// The response to a datagram, if it is a STUN request from a linked address.
    pub(crate) fn answer(&self, from: SocketAddr, datagram: &[u8]) -> Option<Vec<u8>> {
        let table = lock(&self.0);
        let is_served = table.mode != StunMode::Off && table.linked.contains_key(&from.ip());
        drop(table);
        is_served.then(|| message::response(datagram, from))?
    }

    /// Whether a handshake would ask any peer.
    pub(crate) fn can_discover(&self, is_known: impl Fn(IpAddr) -> bool) -> bool {
        !self.choose(is_known).is_empty()
    }

    /// The best peers to ask. One that sees this node at a known address, as on a LAN, has nothing to report.
    fn choose(&self, is_known: impl Fn(IpAddr) -> bool) -> Vec<Arc<Server>> {
        let table = lock(&self.0);
        if table.mode != StunMode::AnswerAndAsk {
            return Vec::new();
        }
        let is_useful = |server: &&Arc<Server>| {
            !is_known(server.sees) && !server.is_disturbed.load(Ordering::Relaxed)
        };
        let mut servers: Vec<_> = table.servers.iter().filter(is_useful).cloned().collect();
        servers.sort_by_cached_key(|server| (server.misses(), !server.is_proved));
        servers.truncate(ASKED_MAX);
        servers
    }

    fn register(&self, host: IpAddr, server: Option<Server>) -> Registration {
        let (mut table, server) = (lock(&self.0), server.map(Arc::new));
        *table.linked.entry(host).or_default() += 1;
        table.servers.extend(server.clone());
        Registration {
            peers: self.clone(),
            host,
            server,
        }
    }
}

/// One link's entry in [`StunPeers`]. Dropping it removes the entry.
#[derive(Debug)]
pub(crate) struct Registration {
    peers: StunPeers,
    host: IpAddr,
    server: Option<Arc<Server>>,
}

impl Registration {
    pub(crate) fn set_disturbed(&self, is_disturbed: bool) {
        if let Some(server) = &self.server {
            server.is_disturbed.store(is_disturbed, Ordering::Relaxed);
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut table = lock(&self.peers.0);
        match table.linked.get_mut(&self.host) {
            Some(links) if *links > 1 => *links -= 1,
            _ => drop(table.linked.remove(&self.host)),
        }
        if let Some(own) = &self.server {
            table.servers.retain(|server| !Arc::ptr_eq(server, own));
        }
    }
}
