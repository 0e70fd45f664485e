//! One shared socket: a task reads it into the connections' queues, and each connection sends on it.

use std::io::{self, IoSliceMut};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use tokio::task::AbortHandle;
use webrtc::runtime::{RecvMeta, Transmit};

use super::inbox::Inbox;
use super::routes::{IceName, Routes};
use crate::count::Counted;
use crate::driver::lock;
use crate::probe;
use crate::socket::checks::Binding;
use crate::socket::endpoint::datagrams;
use crate::socket::udp::Udp;
use crate::stun::StunPeers;

/// The reads of one system call, and the most that the kernel coalesces into each.
const READS_AT_ONCE: usize = 8;
const READ_MAX_BYTES: usize = 64 * 1024;

/// After this many failed reads in a row the reader pauses, so that a broken socket costs little.
const FAILURES_MAX: u32 = 1_024;
const FAILURE_PAUSE: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) struct Mux {
    socket: Arc<Socket>,
    inbox_max_bytes: usize,
    /// As when the socket was new. The library gives up offload after one invalid send, such as from
    /// an address that was just removed, and that must not slow down every later link.
    gso_segments: usize,
    reader: AbortHandle,
}

#[derive(Debug)]
struct Socket {
    udp: Udp,
    routes: Mutex<Routes<Arc<Inbox>>>,
    stun: StunPeers,
    senders: Arc<Senders>,
    /// Wakes all `senders`. The socket remembers only one waker.
    waker: Waker,
}

/// The tasks that wait for room in the send buffer.
#[derive(Debug, Default)]
struct Senders(Mutex<Vec<Waker>>);

impl Wake for Senders {
    fn wake(self: Arc<Self>) {
        let waiting = std::mem::take(&mut *lock(&self.0));
        waiting.into_iter().for_each(Waker::wake);
    }
}

impl Mux {
    pub(super) fn new(udp: Udp, inbox_max_bytes: usize, stun: StunPeers) -> Self {
        let (gso_segments, senders) = (udp.max_gso_segments(), Arc::<Senders>::default());
        let socket = Arc::new(Socket {
            udp,
            routes: Mutex::new(Routes::new()),
            stun,
            waker: Arc::clone(&senders).into(),
            senders,
        });
        Self {
            reader: tokio::spawn(Arc::clone(&socket).read()).abort_handle(),
            socket,
            inbox_max_bytes,
            gso_segments,
        }
    }

    pub(super) fn udp(&self) -> &Udp {
        &self.socket.udp
    }
}

impl Drop for Mux {
    fn drop(&mut self) {
        self.socket.udp.close();
        self.reader.abort();
    }
}

impl Socket {
    async fn read(self: Arc<Self>) {
        let mut space = vec![0; READS_AT_ONCE * READ_MAX_BYTES];
        let buffers = space.chunks_mut(READ_MAX_BYTES).map(IoSliceMut::new);
        let mut buffers: Vec<_> = buffers.collect();
        let (mut metas, mut failures) = ([RecvMeta::default(); READS_AT_ONCE], 0);
        loop {
            let read = std::future::poll_fn(|cx| self.udp.poll_recv(cx, &mut buffers, &mut metas));
            match read.await {
                Ok(count) => {
                    failures = 0;
                    for (buffer, meta) in buffers.iter().zip(&metas).take(count) {
                        self.dispatch(buffer, meta);
                    }
                }
                // Windows reports any peer's ICMP error here, so no error ends the socket.
                Err(_) if failures < FAILURES_MAX => failures += 1,
                Err(error) => {
                    tracing::debug!(%error, "cannot read from the shared UDP port");
                    failures = 0;
                    tokio::time::sleep(FAILURE_PAUSE).await;
                }
            }
        }
    }

    fn dispatch(&self, buffer: &[u8], meta: &RecvMeta) {
        let is_data = |it: &[u8]| Binding::of(it).is_none() && probe::asks_for(it).is_none();
        // Data from one address is for one connection, so it stays together.
        if datagrams(buffer, meta).all(is_data) {
            return self.deliver(buffer.get(..meta.len).unwrap_or_default(), meta);
        }
        for datagram in datagrams(buffer, meta) {
            match probe::asks_for(datagram) {
                Some(name) => self.answer_probe(&name, meta),
                None => self.deliver(datagram, meta),
            }
        }
    }

    fn deliver(&self, bytes: &[u8], meta: &RecvMeta) {
        let first = bytes.get(..meta.stride).unwrap_or(bytes);
        let inbox = lock(&self.routes).route(meta.addr, first).cloned();
        if let Some(inbox) = inbox {
            inbox.push(bytes, meta);
        } else if let Some(Binding::Request(_)) = Binding::of(first)
            && let Some(response) = self.stun.answer(meta.addr, first)
        {
            self.reply(&response, meta);
        }
    }

    fn answer_probe(&self, name: &IceName, meta: &RecvMeta) {
        if !lock(&self.routes).contains(name) {
            self.reply(&probe::gone(name), meta);
        }
    }

    fn reply(&self, contents: &[u8], meta: &RecvMeta) {
        let reply = Transmit {
            destination: meta.addr,
            ecn: None,
            contents,
            segment_size: None,
            src_ip: meta.dst_ip,
        };
        // The peer asks again if the reply is lost.
        let _ = self.try_send(&reply);
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> Poll<io::Result<usize>> {
        let cx = &mut Context::from_waker(&self.waker);
        self.udp.poll_send(cx, transmit)
    }
}

/// One connection's use of a shared socket. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Member {
    mux: Arc<Mux>,
    name: IceName,
    inbox: Arc<Inbox>,
    has_left: AtomicBool,
    _relay_socket: Option<Counted>,
}

impl Member {
    pub(super) fn join(mux: Arc<Mux>, name: IceName, relay_socket: Option<Counted>) -> Self {
        let inbox = Arc::new(Inbox::new(mux.inbox_max_bytes));
        lock(&mux.socket.routes).insert(name, Arc::clone(&inbox));
        Self {
            mux,
            name,
            inbox,
            has_left: AtomicBool::new(false),
            _relay_socket: relay_socket,
        }
    }

    pub(crate) fn udp(&self) -> &Udp {
        self.mux.udp()
    }

    pub(crate) fn max_gso_segments(&self) -> usize {
        self.mux.gso_segments
    }

    /// Stops receiving. Later sends are discarded.
    pub(crate) fn leave(&self) {
        self.has_left.store(true, Ordering::Relaxed);
        lock(&self.mux.socket.routes).remove(&self.name);
    }

    pub(crate) fn poll_send(
        &self,
        cx: &mut Context<'_>,
        transmit: &Transmit<'_>,
    ) -> Poll<io::Result<usize>> {
        if self.has_left.load(Ordering::Relaxed) {
            return Poll::Ready(Ok(transmit.contents.len()));
        }
        let socket = &self.mux.socket;
        if let Some(Binding::Request(id)) = Binding::of(transmit.contents) {
            lock(&socket.routes).requested(&self.name, (id, transmit.destination));
        }
        if let Poll::Ready(sent) = socket.try_send(transmit) {
            return Poll::Ready(sent);
        }
        let mut waiting = lock(&socket.senders.0);
        if !waiting.iter().any(|it| it.will_wake(cx.waker())) {
            waiting.push(cx.waker().clone());
        }
        drop(waiting);
        // There may have been room before this task was listed.
        socket.try_send(transmit)
    }

    pub(crate) fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
        meta: &mut RecvMeta,
    ) -> Poll<()> {
        self.inbox.poll_pop(cx, buffer, meta)
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.leave();
    }
}
