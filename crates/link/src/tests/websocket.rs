//! WebSocket links, and the fallback to them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use futures_util::future::select_all;
use overlane_core::lane::CloseReason;
use overlane_core::wire::bounds::FRAME_MAX_BYTES;
use overlane_core::{Class, Coded, NetworkId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::must;
use super::node::{Identity, Node, Pair, frame};
use crate::connection::{ConnectionConfig, WebRtc};
use crate::count::Held;
use crate::http::NodeUrl;
use crate::sdp::SdpError;
use crate::transport::{Connector, Ended, Opened, TransportError};
use crate::websocket::nat::trial;
use crate::{DownReason, LinkConfig, LinkError, LinkEvent, Links, WebConfig, WebSocketMode};

async fn node(seed: u8, websocket: WebSocketMode) -> Node {
    super::web::node(
        seed,
        WebConfig {
            websocket,
            ..WebConfig::default()
        },
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn websocket_lanes_carry_in_order_and_close_cleanly() {
    let dialler = node(1, WebSocketMode::Always).await;
    let Pair {
        mut a,
        mut b,
        at_a,
        at_b,
    } = Pair::of(dialler, Node::new(2).await).await;
    assert!(a.links.is_websocket(at_a) && b.links.is_websocket(at_b));
    let longest = |number| {
        let mut frame = frame(number);
        frame.resize(FRAME_MAX_BYTES, 7);
        frame
    };
    for class in Class::ALL {
        for number in 0..20 {
            a.links.send(at_a, class, longest(number)).unwrap();
            b.links.send(at_b, class, longest(number)).unwrap();
        }
        for number in 0..20 {
            for (node, link) in [(&mut a, at_a), (&mut b, at_b)] {
                assert!(node.frame().await == (link, class, longest(number).into()));
                node.links.taken(link, class, 1);
            }
        }
    }
    must("the close", a.links.close(at_a)).await;
    assert_eq!(a.down(at_a).await, DownReason::Session(CloseReason::Local));
    assert!(matches!(b.down(at_b).await, DownReason::Session(_)));
    must("the release", a.links.held().all_released()).await;
    must("the release", b.links.held().all_released()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_reach_the_dialler_and_leave_nothing_open() {
    let a = node(1, WebSocketMode::Always).await;
    let off = node(2, WebSocketMode::Off).await;
    let foreign = Node::with(Identity::of(3, NetworkId(8)), LinkConfig::default()).await;
    for (b, expected) in [(off, "signal/websocket_off"), (foreign, "network")] {
        let error = must("a refusal", a.links.dial(&b.url)).await.unwrap_err();
        assert!(
            matches!(&error, LinkError::RefusedByPeer { code, .. } if code.contains(expected)),
            "{error}"
        );
        must("the release", b.links.held().all_released()).await;
    }
    assert_eq!(a.links.dial(&a.url).await, Err(LinkError::Itself));
    must("the release", a.links.held().all_released()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_listener_holds_a_bounded_number_of_bounded_trials() {
    let config = LinkConfig {
        peers_max: 8,
        ..LinkConfig::default()
    };
    let listener = Node::with(Identity::of(2, NetworkId(8)), config).await;
    let (dialler, url) = (Node::new(1).await, NodeUrl::parse(&listener.url).unwrap());
    let run = |silence_s| Box::pin(trial(&dialler.links, &url, silence_s));
    assert_eq!(run(0).await, Some(true));
    assert_eq!(run(u8::MAX).await, None);
    let (first, ..) = must("a refusal", select_all([run(70), run(70)])).await;
    assert_eq!(first, None);
}

/// WebRTC that has no socket until `works` is set.
#[derive(Debug)]
struct GatedWebRtc {
    webrtc: WebRtc,
    works: AtomicBool,
}

#[async_trait]
impl Connector for GatedWebRtc {
    async fn open(&self) -> Result<Opened, TransportError> {
        match self.works.load(Ordering::SeqCst) {
            true => self.webrtc.open().await,
            false => Err(TransportError::Open("no UDP".to_owned())),
        }
    }

    fn check(&self, sdp: &str) -> Result<(), SdpError> {
        self.webrtc.check(sdp)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn webrtc_replaces_the_fallback_once_it_works() {
    let (identity, held) = (Identity::new(2), Held::default());
    let webrtc = WebRtc::new(ConnectionConfig::default(), held.clone());
    let connector = Arc::new(GatedWebRtc {
        webrtc,
        works: false.into(),
    });
    let (links, events) = Links::over_with(
        connector.clone(),
        held,
        LinkConfig::default(),
        WebConfig::default(),
        identity.clone(),
    );
    let b = Node::serve(identity, links, events).await;
    let mut pair = Pair::of(Node::new(1).await, b).await;
    assert!(pair.a.links.is_websocket(pair.at_a));
    connector.works.store(true, Ordering::SeqCst);
    let events = [pair.a.next().await, pair.a.next().await];
    assert!(
        events
            .iter()
            .any(|it| matches!(it, LinkEvent::Down { link, .. } if *link == pair.at_a))
    );
    let [link] = pair.a.links.status().try_into().unwrap();
    assert!(link.path.is_some() && !pair.a.links.is_websocket(link.link));
    assert_eq!(link.dialed_url.as_ref(), Some(&pair.b.url));
}

/// Why the dialler's link ends when a relay starts to apply `fault` to the bytes sent to it.
async fn end_after(fault: fn(&mut Vec<u8>)) -> DownReason {
    let mut b = Node::new(2).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let upstream = b.url.replace("http://", "");
    b.url = format!("http://{}", listener.local_addr().unwrap());
    let (start, started) = tokio::sync::watch::channel(false);
    tokio::spawn(async move {
        let (mut from_a, mut to_a) = listener.accept().await.unwrap().0.into_split();
        let (mut from_b, mut to_b) = TcpStream::connect(upstream).await.unwrap().into_split();
        tokio::spawn(async move { tokio::io::copy(&mut from_a, &mut to_b).await });
        let mut bytes = Vec::new();
        while let Ok(1..) = from_b.read_buf(&mut bytes).await {
            if *started.borrow() {
                fault(&mut bytes);
            }
            let _ = to_a.write_all(&bytes).await;
            bytes.clear();
        }
    });
    let mut pair = Pair::of(node(1, WebSocketMode::Always).await, b).await;
    start.send_replace(true);
    let reason = pair.a.down(pair.at_a).await;
    must("the release", pair.a.links.held().all_released()).await;
    reason
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_changed_bit_or_silence_ends_the_link() {
    let (changed, silent) = tokio::join!(
        end_after(|bytes| *bytes.last_mut().unwrap() ^= 1),
        end_after(Vec::clear)
    );
    assert_eq!(changed.code(), Ended::WrongCertificate.code());
    assert_eq!(silent.code(), Ended::Lost.code());
}

/// A record takes longer than the time after which a silent link ends.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn law_a_link_lives_while_parts_of_a_record_arrive() {
    let mut config = LinkConfig::default();
    config.connection.disconnected_ms = 1_500;
    config.connection.failed_ms = 1_500;
    let (identity, web) = (
        Identity::new(1),
        WebConfig {
            websocket: WebSocketMode::Always,
            ..WebConfig::default()
        },
    );
    let (links, events) = Links::start_with(config, web, identity.clone());
    let (a, mut b) = (
        Node::serve(identity, links, events).await,
        Node::new(2).await,
    );
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let upstream = b.url.replace("http://", "");
    b.url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let (mut from_a, mut to_a) = listener.accept().await.unwrap().0.into_split();
        let (mut from_b, mut to_b) = TcpStream::connect(upstream).await.unwrap().into_split();
        tokio::spawn(async move { tokio::io::copy(&mut from_a, &mut to_b).await });
        // 32 kbit/s.
        let mut bytes = [0; 200];
        while let Ok(count @ 1..) = from_b.read(&mut bytes).await {
            let _ = to_a.write_all(&bytes[..count]).await;
            tokio::time::sleep(std::time::Duration::from_micros(250) * count as u32).await;
        }
    });
    let Pair {
        mut a,
        b,
        at_a,
        at_b,
    } = Pair::of(a, b).await;
    let mut large = frame(1);
    large.resize(16 * 1024, 0);
    b.links.send(at_b, Class::E2e, large.clone()).unwrap();
    assert_eq!(a.frame().await, (at_a, Class::E2e, large.into()));
}
