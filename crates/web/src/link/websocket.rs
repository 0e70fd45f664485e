//! The transport over a WebSocket. [`overlane_core::tunnel`] defines the stream.

use std::task::{Context, Poll};

use futures_channel::mpsc::{self, UnboundedReceiver};
use futures_util::StreamExt;
use overlane_core::Class;
use overlane_core::lane::bounds::LANES;
use overlane_core::tunnel::{
    Keys, Message, PROTOCOL, PeerKey, REPLY_ANSWER, REPLY_REFUSAL, Tunnel,
};
use overlane_core::wire::cbor::from_slice;
use overlane_peer::driver::link::error::{DownReason, LinkError};
use overlane_peer::driver::link::http::{LINK_PATH, Refusal};
use overlane_peer::driver::link::transport::{Ended, TransportError};
use overlane_peer::driver::link::url::NodeUrl;
use web_sys::{BinaryType, Event, WebSocket};
use zeroize::Zeroizing;

use super::http::{not_a_node, unreachable};
use super::platform::{Listener, Sleep, describe, has_fired, random, sleep};
use super::transport::{SEND_BUFFER_MAX_BYTES, Transport, TransportEvent, binary};

/// The name of this transport in a link's status.
pub(super) const NAME: &str = "websocket";

/// The period of keepalives.
const TICK_MS: u64 = 1_000;

/// Ticks without a record until the link is lost. Counting ticks instead of time keeps a frozen tab
/// from blaming its peer.
const SILENT_TICKS_MAX: u32 = 10;

/// Ticks without a pong that show data ahead of it, or ahead of its ping.
const PONG_LATE_TICKS: u32 = 3;

/// How many times the usual silence a path with a late pong gets. A page sees only whole records,
/// and one takes 8 s at 16 kbit/s.
const SLOW_PATIENCE: u32 = 2;

/// How often a full send buffer is checked. A WebSocket has no event for that.
const DRAIN_POLL_MS: u64 = 4;

/// The HTTP status of an accepted WebSocket.
const SWITCHING_PROTOCOLS: u16 = 101;

/// Fresh keys for one link.
pub(super) fn keys() -> Result<Keys, TransportError> {
    let secret = || random().map(Zeroizing::new);
    Ok(Keys::new(secret()?, secret()?))
}

/// An open WebSocket to a node. Dropping it closes it.
pub(super) struct Socket {
    socket: WebSocket,
    messages: UnboundedReceiver<Result<Vec<u8>, Ended>>,
    _listeners: [Listener; 3],
}

impl Socket {
    pub(super) async fn connect(url: &NodeUrl) -> Result<Self, LinkError> {
        let address = format!("{url}{LINK_PATH}").replacen("http", "ws", 1);
        let socket = WebSocket::new_with_str(&address, PROTOCOL)
            .map_err(|error| unreachable(url, &describe(&error)))?;
        socket.set_binary_type(BinaryType::Arraybuffer);
        let (sender, messages) = mpsc::unbounded();
        let listen = |name, read: fn(&Event) -> Result<Vec<u8>, Ended>| {
            let sender = sender.clone();
            Listener::new(&socket, name, move |event| {
                drop(sender.unbounded_send(read(&event)));
            })
        };
        let listeners = [
            listen("open", |_| Ok(Vec::new())),
            listen("message", binary),
            listen("close", |_| Err(Ended::Closed)),
        ];
        let mut this = Self {
            socket,
            messages,
            _listeners: listeners,
        };
        // Browsers do not tell a page why a WebSocket failed.
        let cause = "the WebSocket did not open: the node is offline, has links.websocket off, or a proxy blocks it";
        this.receive().await.map_err(|_| unreachable(url, cause))?;
        Ok(this)
    }

    /// Sends the offer, and returns the unverified answer.
    pub(super) async fn offer(
        &mut self,
        url: &NodeUrl,
        offer: &[u8],
    ) -> Result<Vec<u8>, LinkError> {
        self.send(offer);
        let reply = self.receive().await;
        let reply = reply.map_err(|ended| unreachable(url, &ended.to_string()))?;
        let refusal = match reply.as_slice() {
            [REPLY_ANSWER, answer @ ..] => return Ok(answer.to_vec()),
            [REPLY_REFUSAL, refusal @ ..] => from_slice::<Refusal>(refusal).ok(),
            _ => None,
        };
        Err(match refusal {
            Some(refusal) => refusal.into_error(&url.to_string()),
            None => not_a_node(url, SWITCHING_PROTOCOLS),
        })
    }

    /// Runs the Noise handshake with the key in the peer's verified answer.
    pub(super) async fn secure(
        mut self,
        keys: Keys,
        peer: PeerKey,
        offer: &[u8],
        answer: &[u8],
    ) -> Result<SocketTransport, Ended> {
        let first = self.receive().await?;
        let (tunnel, second) = keys.respond(peer, offer, answer, &first)?;
        self.send(&second);
        Ok(SocketTransport {
            socket: self,
            tunnel,
            unopened: Class::ALL.into_iter(),
            silent_ticks: 0,
            pongless_ticks: 0,
            is_slow: false,
            progressed: false,
            tick: Some(sleep(TICK_MS)),
            drain: None,
        })
    }

    async fn receive(&mut self) -> Result<Vec<u8>, Ended> {
        self.messages.next().await.unwrap_or(Err(Ended::Closed))
    }

    fn send(&self, message: &[u8]) {
        // A closed socket reports itself through its `close` event.
        if self.socket.ready_state() == WebSocket::OPEN {
            let _ = self.socket.send_with_u8_array(message);
        }
    }

    fn has_room(&self) -> bool {
        self.socket.buffered_amount() <= SEND_BUFFER_MAX_BYTES
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let _ = self.socket.close();
    }
}

/// An established tunnel.
pub(super) struct SocketTransport {
    socket: Socket,
    tunnel: Tunnel,
    /// The channels that have not been reported as open yet.
    unopened: std::array::IntoIter<Class, LANES>,
    silent_ticks: u32,
    pongless_ticks: u32,
    /// The last record arrived while a pong was late. The peer was then still receiving, because it
    /// ends a silent link itself.
    is_slow: bool,
    progressed: bool,
    tick: Option<Sleep>,
    drain: Option<Sleep>,
}

impl SocketTransport {
    fn write(&mut self, message: &Message) -> Result<(), Ended> {
        for record in self.tunnel.encrypt(message)? {
            self.socket.send(&record);
        }
        Ok(())
    }

    fn next_event(&mut self, cx: &mut Context<'_>) -> Result<Option<TransportEvent>, Ended> {
        if let Some(class) = self.unopened.next() {
            return Ok(Some(TransportEvent::Open(class)));
        }
        while let Poll::Ready(Some(record)) = self.socket.messages.poll_next_unpin(cx) {
            self.silent_ticks = 0;
            self.is_slow = self.pongless_ticks >= PONG_LATE_TICKS;
            self.progressed |= self.is_slow;
            match self.tunnel.decrypt(&record?)? {
                Some(Message::Frame(class, frame)) => {
                    return Ok(Some(TransportEvent::Message(class, frame)));
                }
                // Replying here keeps the link alive while the browser throttles timers.
                Some(Message::Ping) if self.socket.has_room() => self.write(&Message::Pong)?,
                Some(Message::Pong) => self.pongless_ticks = 0,
                _ => {}
            }
        }
        while has_fired(&mut self.tick, cx) {
            self.silent_ticks += 1;
            self.pongless_ticks = self.pongless_ticks.saturating_add(1);
            let patience = if self.is_slow { SLOW_PATIENCE } else { 1 };
            if self.silent_ticks > SILENT_TICKS_MAX * patience {
                return Err(Ended::Lost);
            }
            self.write(&Message::Ping)?;
            self.tick = Some(sleep(TICK_MS));
        }
        while !self.socket.has_room() && (self.drain.is_none() || has_fired(&mut self.drain, cx)) {
            self.drain = Some(sleep(DRAIN_POLL_MS));
        }
        Ok(None)
    }
}

impl Transport for SocketTransport {
    fn name(&self) -> &'static str {
        NAME
    }

    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<TransportEvent> {
        match self.next_event(cx) {
            Ok(event) => event.map_or(Poll::Pending, Poll::Ready),
            Err(ended) => Poll::Ready(TransportEvent::Ended(ended)),
        }
    }

    fn send(&mut self, class: Class, message: Vec<u8>) -> Result<(), DownReason> {
        Ok(self.write(&Message::Frame(class, message))?)
    }

    fn has_room(&self, _: Class) -> bool {
        self.socket.has_room()
    }

    fn take_progress(&mut self) -> bool {
        std::mem::take(&mut self.progressed)
    }
}
