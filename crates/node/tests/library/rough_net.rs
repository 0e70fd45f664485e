//! Two whole nodes over real WebRTC, through a seeded UDP proxy that loses, delays and reorders
//! datagrams. Only the proxy sleeps.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use overlane_core::Class;
use overlane_link::connection::{ConnectionConfig, WebRtc};
use overlane_link::count::Held;
use overlane_link::sdp::SdpError;
use overlane_link::transport::{Connector, Opened, Transport, TransportError};
use overlane_node::{Node, StoreStatus};
use overlane_storage_native::testkit::MemoryStore;
use tokio::net::UdpSocket;

use crate::support::{builder, send_all, take_all};

/// The faults that the proxy injects.
#[derive(Debug, Clone, Copy)]
struct Weather {
    seed: u64,
    /// The percentage of datagrams that are lost.
    lost_percent: u64,
    /// The base delay of each datagram.
    delay_ms: u64,
    /// The maximum extra delay, which causes reordering.
    jitter_ms: u64,
}

/// The proxy has one front socket for each socket of the nodes. Session descriptions name the front
/// socket's address, and the node's datagrams appear to come from it.
#[derive(Debug)]
struct Proxy {
    weather: Weather,
    fronts: Mutex<BTreeMap<SocketAddr, Arc<UdpSocket>>>,
    datagrams: AtomicU64,
    lost: AtomicU64,
    overtaken: AtomicU64,
    /// Number of the last datagram that arrived, by the pair of sockets.
    arrived: Mutex<BTreeMap<(SocketAddr, SocketAddr), u64>>,
}

/// The random value that decides the fate of datagram `number`, the same in every run.
fn drawn(seed: u64, number: u64) -> u64 {
    overlane_core::Seeded::new((seed << 32).wrapping_add(number)).next_u64()
}

impl Proxy {
    fn new(weather: Weather) -> Arc<Self> {
        Arc::new(Self {
            weather,
            fronts: Mutex::default(),
            datagrams: AtomicU64::new(0),
            lost: AtomicU64::new(0),
            overtaken: AtomicU64::new(0),
            arrived: Mutex::default(),
        })
    }

    /// Returns the session description with the node's addresses replaced by the proxy's.
    async fn shown(self: &Arc<Self>, sdp: &str) -> String {
        let mut shown = String::new();
        for line in sdp.lines() {
            let mut words: Vec<_> = line.split(' ').map(str::to_owned).collect();
            if line.starts_with("a=candidate:") {
                let address = format!("{}:{}", words[4], words[5]);
                let front = self.front(address.parse().expect("an address")).await;
                words[4] = front.ip().to_string();
                words[5] = front.port().to_string();
            }
            shown += &words.join(" ");
            shown += "\r\n";
        }
        shown
    }

    async fn front(self: &Arc<Self>, behind: SocketAddr) -> SocketAddr {
        let front = Arc::new(UdpSocket::bind("127.0.0.1:0").await.expect("a socket"));
        let address = front.local_addr().expect("its address");
        let mut fronts = self.fronts.lock().expect("the sockets");
        fronts.insert(behind, Arc::clone(&front));
        drop(fronts);
        let proxy = Arc::clone(self);
        tokio::spawn(async move {
            let mut buffer = [0; 2_048];
            while let Ok((bytes, from)) = front.recv_from(&mut buffer).await {
                proxy.carry(buffer[..bytes].to_vec(), from, behind);
            }
        });
        address
    }

    /// Records the arrival of a datagram.
    fn note(&self, number: u64, from: SocketAddr, to: SocketAddr) {
        let mut arrived = self.arrived.lock().expect("the numbers");
        let last = arrived.entry((from, to)).or_default();
        if number < *last {
            self.overtaken.fetch_add(1, Ordering::Relaxed);
        }
        *last = number.max(*last);
    }

    fn carry(self: &Arc<Self>, datagram: Vec<u8>, from: SocketAddr, to: SocketAddr) {
        let fronts = self.fronts.lock().expect("the sockets");
        // A source without a front socket has not been signalled yet, so drop its datagram.
        let Some(front) = fronts.get(&from).cloned() else {
            return;
        };
        drop(fronts);
        let number = self.datagrams.fetch_add(1, Ordering::Relaxed);
        let weather = self.weather;
        let fate = drawn(weather.seed, number);
        if fate % 100 < weather.lost_percent {
            self.lost.fetch_add(1, Ordering::Relaxed);
            return;
        }
        let more_ms = (fate >> 32) % (weather.jitter_ms + 1);
        let delay = Duration::from_millis(weather.delay_ms + more_ms);
        let proxy = Arc::clone(self);
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            proxy.note(number, from, to);
            let _ = front.send_to(&datagram, to).await;
        });
    }
}

/// WebRTC whose datagrams go through the proxy.
#[derive(Debug)]
struct Through(WebRtc, Arc<Proxy>);

#[async_trait]
impl Connector for Through {
    async fn open(&self) -> Result<Opened, TransportError> {
        let Opened { transport, events } = self.0.open().await?;
        let transport = Arc::new(Behind(transport, Arc::clone(&self.1)));
        Ok(Opened { transport, events })
    }

    async fn accept(&self, offer: &str) -> Result<Opened, TransportError> {
        let Opened { transport, events } = self.0.accept(offer).await?;
        let transport = Arc::new(Behind(transport, Arc::clone(&self.1)));
        Ok(Opened { transport, events })
    }

    fn check(&self, sdp: &str) -> Result<(), SdpError> {
        self.0.check(sdp)
    }
}

#[derive(Debug)]
struct Behind(Arc<dyn Transport>, Arc<Proxy>);

#[async_trait]
impl Transport for Behind {
    async fn offer(&self) -> Result<String, TransportError> {
        Ok(self.1.shown(&self.0.offer().await?).await)
    }

    async fn answer(&self, offer: &str) -> Result<String, TransportError> {
        Ok(self.1.shown(&self.0.answer(offer).await?).await)
    }

    async fn conclude(&self, answer: &str) -> Result<(), TransportError> {
        self.0.conclude(answer).await
    }

    async fn send(&self, class: Class, it: Vec<u8>, by: Duration) -> Result<(), TransportError> {
        self.0.send(class, it, by).await
    }

    fn byte_window(&self) -> u32 {
        self.0.byte_window()
    }

    fn window_scale_max(&self) -> u8 {
        self.0.window_scale_max()
    }

    async fn close(&self) {
        self.0.close().await;
    }
}

async fn node(number: u8, proxy: &Arc<Proxy>) -> Node {
    let held = Held::default();
    let webrtc = WebRtc::new(ConnectionConfig::default(), held.clone());
    let node = builder(number, &MemoryStore::new())
        .connector(Arc::new(Through(webrtc, Arc::clone(proxy))), held);
    node.spawn().await.expect("a node")
}

#[tokio::test(flavor = "multi_thread")]
async fn law_a_lossy_network_delivers_once_and_in_order() {
    const COUNT: u32 = 30;
    let weather = Weather {
        seed: 11,
        lost_percent: 5,
        delay_ms: 30,
        jitter_ms: 15,
    };
    let proxy = Proxy::new(weather);
    let (here, there) = tokio::join!(node(1, &proxy), node(2, &proxy));
    let url = there.url().expect("a URL").to_owned();
    // A handshake may fail on such a network: a peer is dialled again by itself.
    here.add_peer(&url).expect("a peer");
    assert!(here.linked(there.did()).await && there.linked(here.did()).await);
    let (came_here, came_there, (), ()) = tokio::join!(
        take_all(&here, COUNT),
        take_all(&there, COUNT),
        send_all(&here, &there, COUNT),
        send_all(&there, &here, COUNT),
    );
    let sent: Vec<_> = (0..COUNT).collect();
    for came in [came_here, came_there] {
        assert_eq!(
            came.keys().copied().collect::<BTreeSet<_>>(),
            BTreeSet::from(Class::ALL)
        );
        for (class, numbers) in came {
            assert_eq!(numbers, sent, "{class}, {weather:?}");
        }
    }
    for node in [&here, &there] {
        let status = node.status().await.expect("its status");
        assert_eq!(
            status.counters.dispatched,
            u64::from(COUNT) * 4,
            "{weather:?}"
        );
        assert_eq!(status.counters.refused, BTreeMap::new(), "{weather:?}");
        assert_eq!(status.store, StoreStatus::Durable);
    }
    // Check that the proxy did lose and reorder datagrams.
    let lost = proxy.lost.load(Ordering::Relaxed);
    let overtaken = proxy.overtaken.load(Ordering::Relaxed);
    assert!(
        lost > 0 && overtaken > 0,
        "{lost} lost, {overtaken} overtaken: {weather:?}"
    );
    here.shutdown().await;
    there.shutdown().await;
}
