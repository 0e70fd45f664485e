//! Drives a tunnel over a WebSocket: the Noise handshake, then records in both directions.

use std::convert::Infallible;
use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt, StreamExt};
use overlane_core::Class;
use overlane_core::tunnel::{Keys, Message, PeerKey, Tunnel, TunnelError};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_tungstenite::tungstenite::{self, protocol::Role};

use super::{Signalled, Socket, broken, receive, send};
use crate::connection::ConnectionConfig;
use crate::count::Counted;
use crate::driver::lock;
use crate::transport::{Ended, TransportEvent};

/// How long a closed transport may take to flush its queue and exchange close frames.
const CLOSE_DEADLINE: Duration = Duration::from_millis(500);

/// What the transport tells its pump.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Signalling,
    /// The peer's signature over this key was verified.
    Verified(PeerKey),
    Closed,
}

/// The same timeouts as those of a WebRTC connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Liveness {
    ping_interval: Duration,
    disturbed_after: Duration,
    lost_after: Duration,
}

impl Liveness {
    pub(super) fn of(config: &ConnectionConfig) -> Self {
        Self {
            ping_interval: Duration::from_millis(config.keepalive_ms.max(1)).max(config.quiet()),
            disturbed_after: Duration::from_millis(config.disconnected_ms),
            lost_after: Duration::from_millis(config.failed_ms),
        }
    }
}

/// The socket's end of a WebSocket transport.
pub(crate) struct Pump {
    pub(super) keys: Keys,
    pub(super) outgoing: mpsc::Receiver<Message>,
    pub(super) events: mpsc::Sender<TransportEvent>,
    pub(super) state: watch::Receiver<State>,
    pub(super) liveness: Liveness,
    pub(super) _socket: Counted,
}

impl Pump {
    /// Runs until the socket fails or the transport is closed or dropped.
    pub(crate) async fn run(mut self, mut signalled: Signalled) {
        let state = self
            .state
            .wait_for(|it| *it != State::Signalling)
            .await
            .map(|it| *it);
        let Ok(State::Verified(peer)) = state else {
            return;
        };
        let carry = async {
            let open = Open {
                tunnel: Mutex::new(handshake(self.keys, peer, &mut signalled).await?),
                pong_due: Notify::new(),
                events: &self.events,
                state: &self.state,
                liveness: self.liveness,
                local: signalled.local,
            };
            let (sink, stream) = signalled.socket.split();
            // Reading never waits for writing: two peers with full buffers would deadlock. After
            // a write error, what the peer sent before it closed is still read.
            let write = async {
                let result = open.write(sink, &mut self.outgoing).await;
                sleep(CLOSE_DEADLINE).await;
                Err(result.err().unwrap_or(Ended::Closed))
            };
            tokio::select! {
                ended = open.read(stream) => ended,
                ended = write => ended,
            }
        };
        let report = async {
            let Err(ended) = carry.await;
            let _ = self.events.send(TransportEvent::Ended(ended)).await;
        };
        let give_up = async {
            closed(self.state.clone()).await;
            sleep(CLOSE_DEADLINE).await;
        };
        tokio::select! {
            () = report => {}
            () = give_up => {}
        }
    }
}

async fn closed(mut state: watch::Receiver<State>) {
    let _ = state.wait_for(|it| *it == State::Closed).await;
}

async fn handshake(keys: Keys, peer: PeerKey, signalled: &mut Signalled) -> Result<Tunnel, Ended> {
    let Signalled {
        socket,
        role,
        offer,
        answer,
        ..
    } = signalled;
    match role {
        Role::Server => {
            let (initiated, first) = keys.initiate(peer, offer, answer).map_err(rejected)?;
            send(socket, first).await?;
            initiated.finish(&receive(socket).await?).map_err(rejected)
        }
        Role::Client => {
            let first = receive(socket).await?;
            let (tunnel, second) = keys
                .respond(peer, offer, answer, &first)
                .map_err(rejected)?;
            send(socket, second).await?;
            Ok(tunnel)
        }
    }
}

fn rejected(error: TunnelError) -> Ended {
    tracing::debug!(%error, "WebSocket link rejected");
    error.into()
}

/// What the two directions of an established tunnel share.
struct Open<'a> {
    tunnel: Mutex<Tunnel>,
    pong_due: Notify,
    events: &'a mpsc::Sender<TransportEvent>,
    state: &'a watch::Receiver<State>,
    liveness: Liveness,
    local: Option<IpAddr>,
}

impl Open<'_> {
    async fn emit(&self, event: TransportEvent) -> Result<(), Ended> {
        self.events.send(event).await.map_err(|_| Ended::Closed)
    }

    async fn read(&self, mut stream: SplitStream<Socket>) -> Result<Infallible, Ended> {
        for class in Class::ALL {
            self.emit(TransportEvent::Open(class)).await?;
        }
        loop {
            let record = self.next_record(&mut stream).await?;
            let message = lock(&self.tunnel).decrypt(&record).map_err(rejected)?;
            match message {
                Some(Message::Frame(class, frame)) => {
                    self.emit(TransportEvent::Message(class, frame.into()))
                        .await?;
                }
                Some(Message::Ping) => self.pong_due.notify_one(),
                _ => {}
            }
        }
    }

    /// Only records count as signs of life: a proxy can send WebSocket pings by itself.
    async fn next_record(&self, stream: &mut SplitStream<Socket>) -> Result<Bytes, Ended> {
        if let Ok(record) = timeout(self.liveness.disturbed_after, receive(stream)).await {
            return record;
        }
        if self.local.is_some_and(is_unassigned) {
            return Err(Ended::Lost);
        }
        self.emit(TransportEvent::Disturbed(true)).await?;
        let record = timeout(self.liveness.lost_after, receive(stream))
            .await
            .map_err(|_| Ended::Lost)??;
        self.emit(TransportEvent::Disturbed(false)).await?;
        Ok(record)
    }

    async fn write(
        &self,
        mut sink: SplitSink<Socket, tungstenite::Message>,
        outgoing: &mut mpsc::Receiver<Message>,
    ) -> Result<(), Ended> {
        let mut pings = interval(self.liveness.ping_interval);
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut closed = std::pin::pin!(closed(self.state.clone()));
        loop {
            let message = tokio::select! {
                biased;
                Some(message) = outgoing.recv() => message,
                () = &mut closed => return sink.close().await.map_err(broken),
                () = self.pong_due.notified() => Message::Pong,
                _ = pings.tick() => Message::Ping,
            };
            let records = lock(&self.tunnel).encrypt(&message).map_err(rejected)?;
            for record in records {
                sink.feed(tungstenite::Message::binary(record))
                    .await
                    .map_err(broken)?;
            }
            if outgoing.is_empty() {
                sink.flush().await.map_err(broken)?;
            }
        }
    }
}

/// Whether this machine no longer has the address, so that the connection cannot recover.
fn is_unassigned(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}
