//! The UDP port that accepted links share.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};

use overlane_core::Class;

use super::must;
use super::node::{Identity, Node, Pair, frame};
use super::turn::{Quirks, Server};
use super::wrap::{FaultyWebRtc, InjectedFault};
use crate::connection::{ConnectionConfig, WebRtc};
use crate::count::Held;
use crate::ice::{IceServers, LinkPath};
use crate::ports::Ports;
use crate::sdp::Candidate;
use crate::transport::{Connector, Ended, Transport};
use crate::tried::Nat;
use crate::{DownReason, LinkConfig, LinkId};

fn with(connection: ConnectionConfig) -> LinkConfig {
    LinkConfig {
        connection,
        ..LinkConfig::default()
    }
}

fn on_port(port: u16) -> ConnectionConfig {
    ConnectionConfig {
        ports: Ports::range(port, port).unwrap(),
        ..ConnectionConfig::default()
    }
}

fn local(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

fn port_of(node: &Node) -> u16 {
    node.links.shared_port().unwrap().number().unwrap()
}

/// Links a node to `hub` for each seed. Returns each with the link's number there and at the hub.
async fn spokes(hub: &mut Node, seeds: std::ops::Range<u8>) -> Vec<(Node, LinkId, LinkId)> {
    let mut spokes = Vec::new();
    for seed in seeds {
        let mut spoke = Node::new(seed).await;
        must("a link", spoke.links.dial(&hub.url)).await.unwrap();
        let (here, there) = (spoke.up().await.0, hub.up().await.0);
        spokes.push((spoke, here, there));
    }
    spokes
}

async fn each_gets_its_own(hub: &mut Node, spokes: &mut [(Node, LinkId, LinkId)]) {
    for (number, (spoke, here, there)) in (0..).zip(spokes) {
        hub.links.send(*there, Class::E2e, frame(number)).unwrap();
        spoke.links.send(*here, Class::E2e, frame(number)).unwrap();
        let expected = |link| (link, Class::E2e, bytes::Bytes::from(frame(number)));
        assert_eq!(spoke.frame().await, expected(*here));
        assert_eq!(hub.frame().await, expected(*there));
    }
}

/// The candidates with which `webrtc` answers an offer.
async fn answered_with(webrtc: &WebRtc) -> Vec<SocketAddr> {
    let (dialler, _events) = webrtc.connect().await.unwrap();
    let offer = dialler.offer().await.unwrap();
    let accepted = webrtc.accept(&offer).await.unwrap();
    let answer = accepted.transport.answer(&offer).await.unwrap();
    let candidates = Candidate::all_in(&answer);
    candidates.iter().map(|it| it.address).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn law_links_on_one_port_stay_apart_among_stray_datagrams() {
    let mut hub = Node::new(1).await;
    let mut spokes = spokes(&mut hub, 2..6).await;
    let (stray, port) = (UdpSocket::bind(local(0)).unwrap(), port_of(&hub));
    for first in 0..=u8::MAX {
        let datagram = vec![first; usize::from(first) * 8];
        stray.send_to(&datagram, local(port)).unwrap();
    }
    each_gets_its_own(&mut hub, &mut spokes).await;
    let (gone, _, there) = spokes.remove(0);
    must("the end", gone.links.shutdown()).await;
    hub.down(there).await;
    each_gets_its_own(&mut hub, &mut spokes).await;
    must("the end", hub.links.shutdown()).await;
    UdpSocket::bind(local(port)).expect("the port is free again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_name_the_first_free_port_even_through_stun() {
    let server = Server::new(Quirks::default()).await;
    let taken = UdpSocket::bind(local(23_800));
    let config = ConnectionConfig {
        ports: Ports::range(23_800, 23_899).unwrap(),
        ice_servers: IceServers::new(vec![server.stun()]).unwrap(),
        ..ConnectionConfig::default()
    };
    let webrtc = WebRtc::new(config.clone(), Held::default());
    let shared = webrtc.shared_port().unwrap();
    shared.open().await;
    let port = shared.number().unwrap();
    // Other processes may hold some ports.
    assert!((23_801..23_810).contains(&port), "{port}");
    for _ in 0..2 {
        assert_eq!(answered_with(&webrtc).await, [local(port)]);
        assert_eq!(config.ice_servers.nat(), Nat::None);
    }
    drop(taken);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_port_serves_both_directions_once_it_is_free() {
    let taken = UdpSocket::bind(local(23_701)).unwrap();
    let mut hub = Node::with(Identity::new(1), with(on_port(23_701))).await;
    let links = hub.links.clone();
    let shared = links.shared_port().unwrap();
    shared.open().await;
    let failure = shared.failure().unwrap().to_string();
    assert!(failure.contains("23701") && failure.contains("links.ports"));
    drop(taken);
    let mut spokes = spokes(&mut hub, 2..4).await;
    assert_eq!((shared.number(), shared.failure()), (Some(23_701), None));
    each_gets_its_own(&mut hub, &mut spokes).await;
    Pair::of(hub, Node::new(9).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_accepted_link_gets_a_relay_of_its_own() {
    let server = Server::new(Quirks::default()).await;
    let config = with(ConnectionConfig {
        ice_servers: IceServers::new(vec![server.turn()]).unwrap(),
        ..ConnectionConfig::default()
    });
    let held = Held::default();
    let connection = config.connection.clone();
    let walled = FaultyWebRtc::new(connection, held.clone(), InjectedFault::Walled);
    let mut hub = Node::over(Identity::new(1), config, walled, held).await;
    let mut spokes = spokes(&mut hub, 2..4).await;
    each_gets_its_own(&mut hub, &mut spokes).await;
    let paths: Vec<_> = hub.links.status().iter().map(|it| it.path).collect();
    assert_eq!(paths, [Some(LinkPath::Relayed); 2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_peer_is_noticed_although_its_port_is_open() {
    let old = Node::with(Identity::new(2), with(on_port(23_702))).await;
    let mut pair = Pair::of(Node::new(1).await, old).await;
    pair.b.links.shared_port().unwrap().close();
    let new = WebRtc::new(on_port(23_702), Held::default());
    new.shared_port().unwrap().open().await;
    assert_eq!(new.shared_port().unwrap().number(), Some(23_702));
    pair.a.links.send(pair.at_a, Class::E2e, frame(0)).unwrap();
    let reason = pair.a.down(pair.at_a).await;
    assert_eq!(reason, DownReason::Transport(Ended::Vanished));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_port_carries_ipv6() {
    let bind = std::net::IpAddr::from(std::net::Ipv6Addr::LOCALHOST);
    if UdpSocket::bind((bind, 0)).is_err() {
        super::skip_without_ipv6();
        return;
    }
    let config = with(ConnectionConfig {
        bind,
        ..ConnectionConfig::default()
    });
    let a = Node::with(Identity::new(1), config.clone()).await;
    let pair = Pair::of(a, Node::with(Identity::new(2), config).await).await;
    assert!(pair.b.links.shared_port().unwrap().number().is_some());
}
