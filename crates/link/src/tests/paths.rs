//! Dials that follow the paths of an earlier run.

use std::net::Ipv4Addr;

use hyper_util::client::proxy::matcher::Matcher;
use overlane_core::Did;
use overlane_signal::dialling::LastPaths;

use super::must;
use super::node::{Identity, Node};
use super::wrap::{FaultyWebRtc, InjectedFault};
use crate::connection::ConnectionConfig;
use crate::count::Held;
use crate::http::{Client, NodeUrl, Roots};
use crate::{LinkConfig, Links, WebConfig, WebSocketMode};

fn after_websocket(url: &str) -> LastPaths {
    let mut paths = LastPaths::default();
    paths.note_link(url, true);
    paths
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_websocket_that_worked_last_does_not_wait_for_webrtc_to_fail() {
    let server = Node::new(2).await;
    let held = Held::default();
    let no_udp = FaultyWebRtc::new(
        ConnectionConfig::default(),
        held.clone(),
        InjectedFault::Walled,
    );
    let (links, _events) = Links::over_with(
        no_udp,
        held,
        LinkConfig::default(),
        WebConfig::default(),
        Identity::new(1),
    );
    let paths = links.restore_paths(after_websocket(&server.url));
    let up = must("a link", links.dial(&server.url)).await.unwrap();
    assert!(links.is_websocket(up.link));
    assert!(links.not_opened().is_empty(), "{:?}", links.not_opened());
    assert!(!paths.has_changed().unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn law_webrtc_links_although_the_last_transport_no_longer_works() {
    let web = WebConfig {
        websocket: WebSocketMode::Off,
        ..WebConfig::default()
    };
    let server = super::web::node(2, web).await;
    let node = Node::new(1).await;
    let paths = node.links.restore_paths(after_websocket(&server.url));
    let up = must("a link", node.links.dial(&server.url)).await.unwrap();
    assert!(!node.links.is_websocket(up.link));
    assert_eq!(*paths.borrow(), LastPaths::default());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn law_the_last_address_stands_in_for_the_resolver_but_only_for_the_same_node() {
    let server = Node::new(2).await;
    // The label is too long for DNS, so the lookup fails without a query.
    let url = server.url.replace("127.0.0.1", &"a".repeat(64));
    for (seed, last_peer, links) in [(1, Did([9; 20]), false), (3, server.did(), true)] {
        let web = WebConfig {
            client: Client::with_proxies(Roots::default(), Matcher::builder().build()),
            ..WebConfig::default()
        };
        let node = super::web::node(seed, web).await;
        let mut paths = LastPaths::default();
        let address = Some(Ipv4Addr::LOCALHOST.into());
        paths.note_answer(&url, &NodeUrl::parse(&url).unwrap(), last_peer, address);
        let paths = node.links.restore_paths(paths);
        let result = must("a result", node.links.dial(&url)).await;
        assert_eq!(result.is_ok(), links, "{result:?}");
        assert!(!paths.has_changed().unwrap());
    }
}
