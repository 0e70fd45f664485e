//! Selects the node's local addresses, and reacts when they change.

use std::net::Ipv4Addr;

use overlane_home::HomeDir;
use overlane_link::StunMode;
use overlane_link::http::NodeUrl;
use overlane_link::network::{Host, Network, primary_address};

use crate::contacts::Accept;
use crate::{Node, NodeBuilder, PeerState};

/// The builder's address settings.
#[derive(Debug, Default)]
pub(crate) struct Addresses {
    /// [`NodeBuilder::links_bind`] named one address.
    pub(crate) pinned: bool,
    advertised: Vec<Host>,
    pub(crate) public_urls: Vec<NodeUrl>,
    /// Where the URLs of servers are saved.
    pub(crate) home: Option<HomeDir>,
}

impl NodeBuilder {
    /// Offers `host` to peers as an address of this node, for port forwarding and containers. It must
    /// forward [`links_ports`](Self::links_ports) unchanged. Hosts beyond
    /// [`ADVERTISED_MAX`](overlane_link::network::ADVERTISED_MAX) are ignored with a warning.
    pub fn advertise(mut self, host: Host) -> Self {
        self.addresses.advertised.push(host);
        self
    }

    /// Whether the node discovers direct paths by itself, which it does by default. It then uses STUN with the nodes that
    /// it is linked to, and dials housemates and nodes with which it has much relayed traffic.
    ///
    /// It only answers STUN if it has [`ice_servers`](Self::ice_servers) or [`links_bind`](Self::links_bind), or
    /// [accepts](Self::accept) only contacts. A metered leaf does neither.
    pub fn links_discover(mut self, discover: bool) -> Self {
        self.routing.links_directly = discover;
        self
    }

    fn stun_mode(&self) -> StunMode {
        let is_metered = self.setup.is_leaf && self.web.as_ref().is_some_and(|web| web.metered);
        if !self.routing.links_directly || is_metered {
            StunMode::Off
        } else if self.addresses.pinned || self.accept != Accept::Anyone {
            StunMode::Answer
        } else {
            StunMode::AnswerAndAsk
        }
    }

    /// Completes the connection settings, once the listener is known.
    pub(crate) fn with_addresses(mut self) -> Self {
        let stun = self.stun_mode();
        let connection = &mut self.connection;
        let mut network = Network::default();
        if !self.addresses.pinned {
            let listener = self.listen.map_or(Ipv4Addr::LOCALHOST.into(), |it| it.ip());
            connection.bind = primary_address(listener);
            network = Network::all_interfaces(listener);
        }
        network.set_stun(stun);
        for host in &self.addresses.advertised {
            if !network.advertise(host.clone()) {
                tracing::warn!("too many advertised hosts: ignoring one");
            }
        }
        connection.ice_servers = connection.ice_servers.clone().with_network(network);
        self
    }
}

impl Node {
    /// Redials unlinked peers whenever the machine gets a new address, until the node stops.
    pub(crate) fn watch_addresses(&self) {
        let network = self.inspect().interfaces().clone();
        let (supervisor, mut up) = (self.parts().supervisor.clone(), self.parts().up.clone());
        tokio::spawn(async move {
            let redial = || {
                for peer in supervisor.status() {
                    if peer.state != PeerState::Linked {
                        supervisor.add(&peer.url);
                    }
                }
            };
            tokio::select! {
                () = network.watch(redial) => {}
                // A change during shutdown may have restarted a dial.
                _ = up.wait_for(|_| false) => supervisor.stop(),
            }
        });
    }
}
