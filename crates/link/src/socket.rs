//! The UDP socket of a link, and the [`Runtime`] that hands it to the WebRTC crate.
//!
//! The runtime works around these problems of that crate:
//!
//! - The kernel drops a burst that exceeds the socket's receive buffer, which costs a second of
//!   retransmission. So every socket asks for [`RECEIVE_BUFFER_WANTED_BYTES`], and the link's byte
//!   window follows what the kernel granted.
//! - A connection that is dropped without being closed leaves its driver running. Drivers and
//!   sockets are counted, which exposes leaks and bounds file descriptors.
//! - It repairs loss slowly and does not pace (`flow`).
//! - Its own shared socket offers only host candidates, so it cannot cross a NAT (`shared`).
//! - It wakes an idle connection often (`idle`).
//! - It sends the datagrams of a message one by one (`segments.rs`).
//! - Its TURN client has several faults (`relay.rs`), and it omits the brackets of a TURN server's
//!   IPv6 address.

use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use overlane_core::lane::bounds::{
    LINK_WINDOW_DEFAULT_BYTES, LINK_WINDOW_MIN_BYTES, WINDOW_SCALE_MAX,
};
use tokio::sync::Notify;
use webrtc::runtime::{
    AsyncInterval, AsyncTcpListener, AsyncTcpStream, AsyncUdpSocket, JoinHandle, Runtime,
    TokioRuntime,
};

use super::count::Held;
use super::driver::lock;
use super::ice::Gathering;
use super::relay::Relayed;
use super::stun::StunClient;
use super::task_group::TaskGroup;

mod checks;
mod datagrams;
mod endpoint;
mod flow;
mod idle;
mod keepalive;
mod shared;
mod udp;

pub(crate) use checks::{CheckPacer, TransactionId};
use datagrams::LinkSocket;
pub(crate) use datagrams::PeerPath;
use endpoint::Endpoint;
#[cfg(test)]
pub(crate) use flow::sacks::SACK_RECORD_BYTES;
pub(crate) use flow::{Flow, REPLAY_WINDOW_RECORDS};
use idle::Idle;
pub(crate) use keepalive::Keepalives;
pub use shared::SharedPort;
pub(crate) use shared::{IceName, Share};
use udp::{Buffers, Udp};

/// The receive buffer that every link socket asks for.
pub const RECEIVE_BUFFER_WANTED_BYTES: usize = 4 * 1024 * 1024;

/// The receive buffer that an untuned Linux grants.
pub const RECEIVE_BUFFER_UNTUNED_BYTES: usize = 208 * 1024;

/// Below this, the system's default receive buffer is kept.
const RECEIVE_BUFFER_MIN_BYTES: usize = 64 * 1024;

/// A window takes at most this fraction of the granted receive buffer: the kernel charges a
/// datagram more than its bytes, and control frames come on top of the window.
const WINDOW_FRACTION: usize = 8;

const _: () =
    assert!(RECEIVE_BUFFER_WANTED_BYTES / WINDOW_FRACTION == LINK_WINDOW_DEFAULT_BYTES as usize);
const _: () = assert!((LINK_WINDOW_MIN_BYTES as usize) < RECEIVE_BUFFER_UNTUNED_BYTES);

/// The byte window that fits a receive buffer of `granted_bytes`. It never falls below
/// [`LINK_WINDOW_MIN_BYTES`]: a smaller buffer costs retransmissions, not correctness.
pub fn byte_window(granted_bytes: usize) -> u32 {
    u32::try_from(granted_bytes / WINDOW_FRACTION)
        .unwrap_or(LINK_WINDOW_DEFAULT_BYTES)
        .clamp(LINK_WINDOW_MIN_BYTES, LINK_WINDOW_DEFAULT_BYTES)
}

/// The maximum window scale for a distant peer. Its data arrives spread over time, but is still
/// limited to half of the receive buffer.
pub fn window_scale_max(granted_bytes: usize) -> u8 {
    let window = usize::try_from(byte_window(granted_bytes)).unwrap_or(usize::MAX);
    let times = granted_bytes / 2 / window;
    u8::try_from(times)
        .unwrap_or(u8::MAX)
        .clamp(1, WINDOW_SCALE_MAX)
}

/// Halves `wanted_bytes` until `accepts` does, down to [`RECEIVE_BUFFER_MIN_BYTES`].
fn largest_accepted(wanted_bytes: usize, accepts: impl Fn(usize) -> bool) -> Option<usize> {
    let halve = |bytes: &usize| Some(bytes / 2).filter(|half| *half >= RECEIVE_BUFFER_MIN_BYTES);
    std::iter::successors(Some(wanted_bytes), halve).find(|bytes| accepts(*bytes))
}

/// Requests `wanted_bytes` of receive buffer, and returns what the kernel granted.
fn size_receive_buffer(socket: &UdpSocket, wanted_bytes: usize) -> io::Result<usize> {
    let socket = socket2::SockRef::from(socket);
    // Linux clamps a size over its limit; the BSDs refuse it.
    if largest_accepted(wanted_bytes, |bytes| {
        socket.set_recv_buffer_size(bytes).is_ok()
    })
    .is_none()
    {
        tracing::debug!("every receive buffer size was refused: keeping the default");
    }
    let told_bytes = socket.recv_buffer_size()?;
    // Linux reports twice the usable size; the other half is for its bookkeeping (socket(7)).
    Ok(if cfg!(target_os = "linux") {
        told_bytes / 2
    } else {
        told_bytes
    })
}

/// The receive buffer that the system grants to a link's socket, which asks for
/// [`RECEIVE_BUFFER_WANTED_BYTES`].
///
/// # Errors
/// No UDP socket can be opened.
pub fn granted_receive_buffer_bytes() -> io::Result<usize> {
    let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::DGRAM, None)?;
    size_receive_buffer(&socket.into(), RECEIVE_BUFFER_WANTED_BYTES)
}

/// Fault injection for one connection's datagrams. When it is cut, nothing is sent or received.
/// When it is walled, only datagrams to servers are sent.
#[cfg(test)]
#[derive(Debug, Default, Clone)]
pub(crate) struct Cable {
    cut: Arc<std::sync::atomic::AtomicBool>,
    walled: Arc<std::sync::atomic::AtomicBool>,
    mtu: Arc<Mutex<Option<usize>>>,
    /// A datagram was too long.
    dropped: Arc<std::sync::atomic::AtomicBool>,
    remote: Arc<std::sync::atomic::AtomicBool>,
    /// The loss period in reads, and the number of reads so far.
    loss: Arc<Mutex<Option<(usize, usize)>>>,
    /// The datagrams that the library has sent to the peer, once a test has asked for them.
    tapped: Arc<Mutex<Option<Vec<Vec<u8>>>>>,
}

#[cfg(test)]
impl Cable {
    pub(crate) fn cut(&self) {
        self.cut.store(true, Ordering::Release);
    }

    pub(crate) fn wall(&self) {
        self.walled.store(true, Ordering::Release);
    }

    fn is_cut(&self) -> bool {
        self.cut.load(Ordering::Acquire)
    }

    /// Drops arriving datagrams that are longer.
    pub(crate) fn limit(&self, bytes: usize) {
        *lock(&self.mtu) = Some(bytes);
    }

    pub(crate) fn has_dropped(&self) -> bool {
        self.dropped.load(Ordering::Acquire)
    }

    /// Treats the peer as one on another machine. Call it before an offer is answered.
    pub(crate) fn lengthen(&self) {
        self.remote.store(true, Ordering::Release);
    }

    pub(crate) fn is_long(&self) -> bool {
        self.remote.load(Ordering::Acquire)
    }

    pub(crate) fn lose_every(&self, reads: usize) {
        *lock(&self.loss) = Some((reads, 0));
    }

    /// Loses only the read with this number, counted from 1.
    pub(crate) fn lose_once(&self, read: usize) {
        let period = usize::MAX / 2;
        *lock(&self.loss) = Some((period, period - read));
    }

    /// Returns the datagrams that the library has sent since the previous call.
    pub(crate) fn tap(&self) -> Vec<Vec<u8>> {
        lock(&self.tapped).replace(Vec::new()).unwrap_or_default()
    }

    fn note_sent<'a>(&self, datagrams: impl Iterator<Item = &'a [u8]>) {
        if let Some(tapped) = &mut *lock(&self.tapped) {
            tapped.extend(datagrams.map(<[u8]>::to_vec));
        }
    }

    fn allows_incoming(&self, bytes: usize) -> bool {
        let lost = lock(&self.loss).as_mut().is_some_and(|(every, count)| {
            *count += 1;
            count.is_multiple_of(*every)
        });
        let fits = lock(&self.mtu).is_none_or(|mtu| bytes <= mtu);
        self.dropped.fetch_or(!fits, Ordering::AcqRel);
        !lost && !self.is_cut() && fits
    }

    fn allows_outgoing(&self, to_server: bool) -> bool {
        !self.is_cut() && (to_server || !self.walled.load(Ordering::Acquire))
    }
}

/// A per-connection wrapper of the tokio runtime, which sizes socket buffers and counts resources.
#[derive(Debug)]
pub(crate) struct LinkRuntime {
    inner: TokioRuntime,
    held: Held,
    wanted_bytes: usize,
    granted_bytes: Arc<AtomicUsize>,
    received_bytes: Arc<AtomicU64>,
    far: FarEnd,
    gathering: Gathering,
    stun: Arc<StunClient>,
    asks_relays: bool,
    relayed: Relayed,
    /// The shared port, and the connection's name on it.
    share: Option<(Share, IceName)>,
    idle: Arc<Idle>,
    /// Notified each time the driver has run.
    polled: Arc<Notify>,
    beside: TaskGroup,
    sockets: Arc<Mutex<Vec<Weak<LinkSocket>>>>,
    path: Arc<Mutex<PeerPath>>,
    #[cfg(test)]
    pub(crate) cable: Cable,
}

/// The last destination of a connection's datagrams. Once it is up, that is the peer or a TURN
/// server.
#[derive(Debug, Default, Clone)]
pub(super) struct FarEnd {
    last: Arc<Mutex<Option<SocketAddr>>>,
    servers: Gathering,
}

impl FarEnd {
    /// The peer's address. `None` before anything is sent, or if a server relays.
    pub(super) fn address(&self) -> Option<SocketAddr> {
        self.next_hop()
            .filter(|address| !self.servers.is_server(*address))
    }

    /// The peer, or the server that relays to it.
    pub(super) fn next_hop(&self) -> Option<SocketAddr> {
        *lock(&self.last)
    }

    pub(super) fn sent_to(&self, address: SocketAddr) {
        *self.last.lock().unwrap_or_else(PoisonError::into_inner) = Some(address);
    }
}

impl LinkRuntime {
    /// `relays` says whether the connection uses a TURN server.
    pub(crate) fn new(held: Held, wanted_bytes: usize, relays: bool) -> Self {
        let gathering = Gathering::default();
        let relayed = Relayed::default();
        relayed.set(relays);
        Self {
            inner: TokioRuntime,
            held,
            wanted_bytes,
            granted_bytes: Arc::new(AtomicUsize::new(0)),
            received_bytes: Arc::default(),
            far: FarEnd {
                last: Arc::default(),
                servers: gathering.clone(),
            },
            gathering,
            stun: Arc::default(),
            asks_relays: relays,
            relayed,
            share: None,
            idle: Arc::default(),
            polled: Arc::default(),
            beside: TaskGroup::new(),
            sockets: Arc::default(),
            path: Arc::default(),
            #[cfg(test)]
            cable: Cable::default(),
        }
    }

    /// Puts the connection on the shared port.
    pub(super) fn share(&mut self, share: Share, name: IceName) {
        self.share = Some((share, name));
    }

    pub(super) fn asks_relays(&self) -> bool {
        self.asks_relays
    }

    pub(super) fn idle(&self) -> &Idle {
        &self.idle
    }

    /// When the driver must next wake, if it is idle and that is later than `sleep` from now. TURN
    /// has timers of its own, so a relayed connection never sleeps longer.
    pub(super) fn doze(&self, sleep: Duration) -> Option<Instant> {
        let now = self.inner.now();
        if !self.idle.is_for_ice(sleep, now) || self.relayed.get() {
            return None;
        }
        let due = lock(&self.path).keepalives.due();
        due.filter(|due| *due > now + sleep)
    }

    /// The results of candidate gathering.
    pub(super) fn gathering(&self) -> &Gathering {
        &self.gathering
    }

    pub(super) fn stun(&self) -> &Arc<StunClient> {
        &self.stun
    }

    /// The handle for running futures on the driver's task.
    pub(super) fn beside(&self) -> &TaskGroup {
        &self.beside
    }

    pub(super) fn relayed(&self) -> &Relayed {
        &self.relayed
    }

    /// Notified each time the driver has run, and so may have sent or released data.
    pub(super) fn polled(&self) -> &Notify {
        &self.polled
    }

    /// Whether both ends agreed on loss recovery.
    pub(super) fn has_flow(&self) -> bool {
        lock(&self.path).flow.is_some()
    }

    pub(super) fn with_flow<T>(&self, call: impl FnOnce(&mut Flow) -> T) -> Option<T> {
        lock(&self.path).flow.as_deref_mut().map(call)
    }

    /// Its sockets, IPv4 first.
    pub(super) fn endpoints(&self) -> Vec<Arc<Endpoint>> {
        let sockets = lock(&self.sockets);
        sockets
            .iter()
            .filter_map(Weak::upgrade)
            .map(|it| Arc::clone(&it.endpoint))
            .collect()
    }

    /// Applies what the peer's description says about the path.
    pub(super) fn set_peer(&self, path: PeerPath) {
        *lock(&self.path) = path;
    }

    /// Starts passing the flow's records to the library, which has finished ICE and DTLS. `source` is the
    /// peer's address in the selected pair, which stays authenticated for the life of the connection.
    pub(super) fn release_records(&self, source: Option<SocketAddr>) {
        // Collected first, because a flush locks the sockets before the path.
        let sockets: Vec<_> = lock(&self.sockets)
            .iter()
            .filter_map(Weak::upgrade)
            .collect();
        // The lock is held to the end, so that no later record overtakes the early ones.
        let mut path = lock(&self.path);
        path.flow_source = source;
        let records = path.flow.as_deref_mut().map(Flow::release);
        // The first record to arrive sets the route, so without one there is nothing to deliver.
        let Some((records, (local, route))) = records.zip(path.flow_via) else {
            return;
        };
        if let Some(socket) = sockets
            .iter()
            .find(|socket| socket.endpoint.address == local)
        {
            socket.deliver(source.unwrap_or(route.peer), records);
        }
    }

    /// Says whether an acknowledgement is late, which makes the path's MTU suspect.
    pub(super) fn set_overdue(&self, overdue: bool) {
        if let Some(mtu) = &mut lock(&self.path).mtu {
            mtu.overdue = overdue;
        }
    }

    /// Says whether data is queued for the path, so that keepalives may wait behind it.
    pub(super) fn set_backlogged(&self, backlogged: bool) {
        lock(&self.path).keepalives.backlogged = backlogged;
    }

    /// Bytes of data that the library has received, without keepalives and acknowledgements.
    pub(super) fn received_bytes(&self) -> u64 {
        self.received_bytes.load(Ordering::Relaxed)
    }

    /// The destination of its datagrams.
    pub(super) fn far_end(&self) -> FarEnd {
        self.far.clone()
    }

    /// What the kernel granted the socket; zero before there is one.
    pub(crate) fn granted_bytes(&self) -> usize {
        self.granted_bytes.load(Ordering::Acquire)
    }
}

impl Runtime for LinkRuntime {
    fn spawn(&self, future: Pin<Box<dyn Future<Output = ()> + Send>>) -> Box<dyn JoinHandle> {
        self.inner.spawn(future)
    }

    /// Runs the connection's driver. No other task may flush the sockets, because it would take their wake-ups.
    fn spawn_reactor(
        &self,
        _pool_size: usize,
        mut future: Pin<Box<dyn Future<Output = ()> + Send>>,
    ) -> Box<dyn JoinHandle> {
        let counted = self.held.drivers.one();
        let (sockets, driver_polled) = (Arc::clone(&self.sockets), Arc::clone(&self.polled));
        let future = std::future::poll_fn(move |cx| {
            let polled = future.as_mut().poll(cx);
            // A full socket wakes the driver once it has room.
            lock(&sockets).retain(|it| it.upgrade().map(|it| it.poll_flush(cx)).is_some());
            driver_polled.notify_waiters();
            polled
        });
        self.beside.spawn(Box::pin(async move {
            let _counted = counted;
            future.await;
        }))
    }

    fn wrap_udp_socket(&self, socket: UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        let address = socket.local_addr()?;
        let member = (self.share.as_ref()).and_then(|(it, name)| it.join(address.ip(), *name));
        let buffers = Buffers {
            receive_bytes: self.wanted_bytes,
            send_bytes: None,
        };
        let own = (member.is_none() || self.asks_relays).then(|| Udp::new(socket, buffers));
        let (servers, counted) = (self.gathering.clone(), self.held.sockets.one());
        let endpoint = Endpoint::new(address, (own.transpose()?, member), servers, counted);
        let granted_bytes = endpoint.granted_bytes().min(self.wanted_bytes);
        self.granted_bytes.store(granted_bytes, Ordering::Release);
        let socket = Arc::new(LinkSocket::new(endpoint, self));
        lock(&self.sockets).push(Arc::downgrade(&socket));
        Ok(socket)
    }

    fn wrap_tcp_listener(&self, listener: TcpListener) -> io::Result<Arc<dyn AsyncTcpListener>> {
        self.inner.wrap_tcp_listener(listener)
    }

    fn connect_tcp<'a>(
        &'a self,
        remote_addr: SocketAddr,
    ) -> Pin<Box<dyn Future<Output = io::Result<Arc<dyn AsyncTcpStream>>> + Send + 'a>> {
        self.inner.connect_tcp(remote_addr)
    }

    fn resolve_host<'a>(
        &'a self,
        host: &'a str,
    ) -> Pin<Box<dyn Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'a>> {
        // Resolved beforehand, because the sockets must tell servers from peers.
        Box::pin(std::future::ready(Ok(self.gathering.addresses_of(host))))
    }

    fn now(&self) -> Instant {
        self.inner.now()
    }

    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Future<Output = ()> + Send + 'static>> {
        match self.doze(duration) {
            Some(due) => Box::pin(tokio::time::sleep_until(due.into())),
            None => self.inner.sleep(duration),
        }
    }

    fn interval(&self, period: Duration) -> Box<dyn AsyncInterval> {
        self.inner.interval(period)
    }

    fn block_on(&self, future: Pin<Box<dyn Future<Output = ()> + '_>>) {
        self.inner.block_on(future);
    }

    fn yield_now(&self) -> Pin<Box<dyn Future<Output = ()> + Send + 'static>> {
        self.inner.yield_now()
    }

    fn name(&self) -> &'static str {
        "overlane"
    }
}

#[cfg(test)]
mod tests {
    use webrtc::runtime::RecvMeta;

    use super::*;

    /// No short datagram ends the run, so only the flush after the driver's poll can send it.
    #[tokio::test]
    async fn law_datagrams_leave_together_once_the_driver_waits_or_ends() {
        for waits in [true, false] {
            let runtime = LinkRuntime::new(Held::default(), RECEIVE_BUFFER_WANTED_BYTES, false);
            let [near, far] = [(); 2].map(|()| {
                let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
                socket.set_nonblocking(true).unwrap();
                runtime.wrap_udp_socket(socket).unwrap()
            });
            let to = far.local_addr().unwrap();
            // With receive offload, datagrams sent in one call are also read in one.
            let together = near.max_gso_segments().min(far.max_gro_segments()).min(3);
            let driver = runtime.spawn_reactor(
                1,
                Box::pin(async move {
                    for bytes in [1, 1_200, 1_200, 1_200] {
                        near.send_to(&vec![23; bytes], to).await.unwrap();
                    }
                    if waits {
                        std::future::pending::<()>().await;
                    }
                }),
            );
            let (mut came, mut meta) = ([0; 4_096], [RecvMeta::default()]);
            for bytes in [1, together * 1_200] {
                let bufs = &mut [io::IoSliceMut::new(&mut came)];
                let read = std::future::poll_fn(|cx| far.poll_recv(cx, bufs, &mut meta));
                read.await.unwrap();
                assert_eq!(meta[0].len, bytes);
            }
            driver.abort();
        }
    }

    #[test]
    fn the_window_is_chosen_from_what_the_kernel_granted() {
        assert_eq!(
            byte_window(RECEIVE_BUFFER_WANTED_BYTES),
            LINK_WINDOW_DEFAULT_BYTES
        );
        assert_eq!(byte_window(2 * 1024 * 1024), 256 * 1024);
        assert_eq!(
            byte_window(RECEIVE_BUFFER_UNTUNED_BYTES),
            LINK_WINDOW_MIN_BYTES
        );
        assert_eq!(byte_window(0), LINK_WINDOW_MIN_BYTES);
        assert_eq!(byte_window(usize::MAX), LINK_WINDOW_DEFAULT_BYTES);
        assert_eq!(
            window_scale_max(RECEIVE_BUFFER_WANTED_BYTES),
            WINDOW_SCALE_MAX
        );
        assert_eq!(window_scale_max(RECEIVE_BUFFER_UNTUNED_BYTES), 1);
        assert_eq!(window_scale_max(0), 1);
        assert_eq!(window_scale_max(usize::MAX), WINDOW_SCALE_MAX);
    }

    #[test]
    fn a_refused_buffer_size_is_halved_until_it_is_accepted() {
        for (limit, expected) in [
            (4 << 20, Some(4 << 20)),
            (1_864_135, Some(1 << 20)),
            (0, None),
        ] {
            assert_eq!(
                largest_accepted(RECEIVE_BUFFER_WANTED_BYTES, |bytes| bytes <= limit),
                expected
            );
        }
    }

    #[test]
    fn the_buffer_is_read_back_from_the_kernel() {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        assert_eq!(size_receive_buffer(&socket, 64 * 1024).unwrap(), 64 * 1024);
        let granted_bytes = size_receive_buffer(&socket, usize::MAX >> 34).unwrap();
        assert!(
            (1..usize::MAX >> 34).contains(&granted_bytes),
            "the kernel caps a buffer of a gibibyte, and told {granted_bytes}"
        );
    }
}
