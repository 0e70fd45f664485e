//! Drives a tunnel over a WebSocket: the Noise handshake, then records in both directions.

use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt, StreamExt};
use overlane_core::Class;
use overlane_core::tunnel::{Keys, Message, PeerKey, Tunnel, TunnelError};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout_at};
use tokio_tungstenite::tungstenite::{self, protocol::Role};

use super::activity::Activity;
use super::keepalive::{Due, LISTENER_INTERVAL};
use super::nat::{self, NatState};
use super::outgoing::Outgoing;
use super::{BUFFER_BYTES, Signalled, Socket, binary, broken, receive, send};
use crate::connection::ConnectionConfig;
use crate::count::Counted;
use crate::driver::lock;
use crate::http::NodeUrl;
use crate::links::{Links, Stopping};
use crate::transport::{Ended, TransportEvent};

/// How long a closed transport may take to flush its queue and exchange close frames.
const CLOSE_DEADLINE: Duration = Duration::from_millis(500);

/// How many times the usual silence the receiver of a slow transfer accepts. TCP takes up to 8 s to repair a loss at 16 kbit/s.
const SLOW_PATIENCE: u32 = 2;

/// Signals from the transport to its pump.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Signalling,
    /// The peer's signature over this key was verified.
    Verified(PeerKey, Features),
    Closed,
}

/// What both ends announced in their descriptions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Features {
    pub(super) has_fast_path: bool,
    pub(super) is_metered: bool,
}

/// The same timeouts as those of a WebRTC connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Liveness {
    pub(super) ping_interval: Duration,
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
    pub(super) outgoing: Outgoing,
    pub(super) activity: Arc<Mutex<Activity>>,
    pub(super) events: mpsc::Sender<TransportEvent>,
    pub(super) state: watch::Receiver<State>,
    pub(super) stopping: watch::Receiver<Stopping>,
    pub(super) liveness: Liveness,
    pub(super) nat: Arc<NatState>,
    pub(super) _socket: Counted,
}

impl Pump {
    /// As [`run`](Self::run), for a link that was dialled at `url`.
    pub(crate) async fn run_dialled(self, signalled: Signalled, links: Links, url: NodeUrl) {
        let (activity, state) = (Arc::clone(&self.activity), Arc::clone(&self.nat));
        tokio::select! {
            () = self.run(signalled) => {}
            () = nat::adapt(&links, &url, &activity), if links.is_metered() => {}
        }
        if let Some(keepalive) = &lock(&activity).keepalive {
            state
                .is_hasty
                .store(keepalive.is_first_pending, Ordering::Relaxed);
        }
    }

    /// Runs until the socket fails or the transport is closed or dropped.
    pub(crate) async fn run(mut self, mut signalled: Signalled) {
        let state = self
            .state
            .wait_for(|it| *it != State::Signalling)
            .await
            .map(|it| *it);
        let Ok(State::Verified(peer, features)) = state else {
            return;
        };
        let carry = async {
            let open = Open {
                tunnel: Mutex::new(handshake(self.keys, peer, &mut signalled).await?),
                pong_due: Notify::new(),
                ping_due: Notify::new(),
                is_metered: features.is_metered,
                activity: &self.activity,
                events: &self.events,
                state: &self.state,
                liveness: self.liveness,
                local: signalled.local,
            };
            let interval = features.is_metered.then(|| match signalled.role {
                Role::Client => self.nat.initial_interval(),
                Role::Server => LISTENER_INTERVAL,
            });
            lock(&self.activity).start(interval, Instant::now());
            signalled.socket.get_mut().activity = Some(Arc::clone(&self.activity));
            let (sink, stream) = signalled.socket.split();
            // Reading never waits for writing: two peers with full buffers would deadlock. After
            // a write error, data that the peer sent before it closed is still read.
            let write = async {
                let result = open.write(sink, &mut self.outgoing).await;
                sleep(CLOSE_DEADLINE).await;
                Err(result.err().unwrap_or(Ended::Closed))
            };
            let transfer = async {
                tokio::select! {
                    ended = open.read(stream) => ended,
                    ended = write => ended,
                }
            };
            tokio::select! {
                biased;
                ended = transfer => ended,
                ended = open.keep_alive() => ended,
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
            true = async { self.stopping.wait_for(|stage| *stage == Stopping::Cut).await.is_ok() } => {}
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

/// The state shared by both directions of an established tunnel.
struct Open<'a> {
    tunnel: Mutex<Tunnel>,
    pong_due: Notify,
    ping_due: Notify,
    is_metered: bool,
    activity: &'a Mutex<Activity>,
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
                Some(Message::Pong) => lock(self.activity).on_pong(Instant::now()),
                _ => {}
            }
        }
    }

    fn patience(&self) -> u32 {
        match lock(self.activity).is_slow() {
            true => SLOW_PATIENCE,
            false => 1,
        }
    }

    /// Runs the timers of a metered link. Reads and writes move the deadline, so this must be polled after
    /// them, on the same task.
    async fn keep_alive(&self) -> Result<Infallible, Ended> {
        if !self.is_metered {
            return pending().await;
        }
        let mut timer = std::pin::pin!(sleep(Duration::ZERO));
        loop {
            let next = poll_fn(|cx| {
                let patience = self.patience();
                let mut activity = lock(self.activity);
                let heard_at = activity.last_activity();
                let Some(keepalive) = &mut activity.keepalive else {
                    return Poll::Pending;
                };
                let (at, due) = keepalive.next(heard_at, patience);
                if timer.deadline() != at {
                    timer.as_mut().reset(at);
                }
                let passed = timer.as_mut().poll(cx);
                passed.map(|()| (due, keepalive.on_due(due, heard_at, Instant::now())))
            });
            let (due, message) = next.await;
            if due == Due::Lost || self.local.is_some_and(is_unassigned) {
                return Err(Ended::Lost);
            }
            match message {
                Some(Message::Ping) => self.ping_due.notify_one(),
                Some(_) => self.pong_due.notify_one(),
                None => {
                    self.emit(TransportEvent::Disturbed(due == Due::Disturbed))
                        .await?
                }
            }
        }
    }

    fn note_sent(&self, message: &Message) {
        let mut activity = lock(self.activity);
        let heard_at = activity.last_activity();
        let now = Instant::now();
        if matches!(message, Message::Frame(..)) {
            activity.dequeued_at = Some(now);
        }
        if let Some(keepalive) = &mut activity.keepalive {
            keepalive.on_send(message, heard_at, now);
        }
    }

    /// Waits for a record for as long as parts of one keep arriving.
    async fn next_record(&self, stream: &mut SplitStream<Socket>) -> Result<Bytes, Ended> {
        let (mut last_activity, mut disturbed_at) = (Instant::now(), None);
        loop {
            let patience = self.patience();
            let due = match disturbed_at {
                Some(at) => at + self.liveness.lost_after * patience,
                None => last_activity + self.liveness.disturbed_after * patience,
            };
            let received = match self.is_metered {
                true => Ok(stream.next().await),
                false => timeout_at(due, stream.next()).await,
            };
            let record = match received {
                Ok(received) => {
                    let Some(record) = binary(received)? else {
                        lock(self.activity).on_control_frame();
                        continue;
                    };
                    lock(self.activity).on_record(Instant::now());
                    Some(record)
                }
                Err(_) => None,
            };
            let latest = lock(self.activity).last_activity();
            if record.is_some() || latest > last_activity {
                last_activity = latest;
                if disturbed_at.take().is_some() {
                    self.emit(TransportEvent::Disturbed(false)).await?;
                }
            } else if disturbed_at.is_some() || self.local.is_some_and(is_unassigned) {
                return Err(Ended::Lost);
            } else {
                self.emit(TransportEvent::Disturbed(true)).await?;
                disturbed_at = Some(Instant::now());
            }
            if let Some(record) = record {
                return Ok(record);
            }
        }
    }

    async fn write(
        &self,
        mut sink: SplitSink<Socket, tungstenite::Message>,
        outgoing: &mut Outgoing,
    ) -> Result<(), Ended> {
        let mut pings = interval(self.liveness.ping_interval);
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut closed = std::pin::pin!(closed(self.state.clone()));
        loop {
            let message = tokio::select! {
                biased;
                () = self.pong_due.notified() => Message::Pong,
                () = self.ping_due.notified() => Message::Ping,
                _ = pings.tick(), if !self.is_metered => Message::Ping,
                (class, frame) = outgoing.next() => Message::Frame(class, frame),
                () = &mut closed => return sink.close().await.map_err(broken),
            };
            self.note_sent(&message);
            let records = lock(&self.tunnel).encrypt(&message).map_err(rejected)?;
            for record in records {
                sink.feed(tungstenite::Message::binary(record))
                    .await
                    .map_err(broken)?;
            }
            // The next frame is chosen only once a large one has left, so that small ones can still arrive and go first.
            let is_large =
                matches!(&message, Message::Frame(_, frame) if frame.len() > BUFFER_BYTES);
            if is_large || outgoing.is_empty() {
                sink.flush().await.map_err(broken)?;
            }
        }
    }
}

/// Whether this machine no longer has the address, so that the connection cannot recover.
fn is_unassigned(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}
