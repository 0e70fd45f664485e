//! The socket as the WebRTC library sees it. Filters TURN requests, paces connectivity checks, and
//! fragments datagrams that the path would drop.

use std::collections::VecDeque;
use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Instant;

use webrtc::runtime::{AsyncUdpSocket, RecvMeta, Transmit};

use super::checks::{Binding, CheckPacer};
use super::endpoint::{Endpoint, datagrams};
use super::{FarEnd, Keepalives, LinkRuntime};
use crate::driver::lock;
use crate::ice::Gathering;
use crate::mtu::{self, PathMtu, Received};
use crate::relay::{Rounds, Route, asks_in_vain, is_channel_bind, is_renewal};
use crate::segments::Segments;

/// Probes go unanswered while so many packets wait to be sent.
const REPLIES_QUEUED_MAX: usize = 256;

/// What a connection's sockets share once the peer's description is known.
#[derive(Debug, Default)]
pub(crate) struct PeerPath {
    pub(crate) pacer: CheckPacer,
    pub(crate) keepalives: Keepalives,
    /// `None` if the peer cannot reassemble fragments.
    pub(crate) mtu: Option<PathMtu>,
}

type Queue = Mutex<VecDeque<(SocketAddr, Vec<u8>)>>;

#[derive(Debug)]
pub(super) struct LinkSocket {
    pub(super) endpoint: Arc<Endpoint>,
    segments: Segments,
    path: Arc<Mutex<PeerPath>>,
    /// Probes, their acknowledgements, and the fragments of one send.
    outbound: Queue,
    /// What is left of one read.
    inbound: Queue,
    far: FarEnd,
    gathering: Gathering,
    rounds: Rounds,
    #[cfg(test)]
    cable: super::Cable,
}

impl LinkSocket {
    pub(super) fn new(endpoint: Endpoint, runtime: &LinkRuntime) -> Self {
        let endpoint = Arc::new(endpoint);
        Self {
            segments: Segments::new(Arc::clone(&endpoint) as _),
            endpoint,
            path: Arc::clone(&runtime.path),
            outbound: Queue::default(),
            inbound: Queue::default(),
            far: runtime.far.clone(),
            gathering: runtime.gathering.clone(),
            rounds: runtime.rounds.clone(),
            #[cfg(test)]
            cable: runtime.cable.clone(),
        }
    }

    /// Sends everything that waits.
    pub(super) fn poll_flush(&self, cx: &mut Context<'_>) -> Poll<()> {
        ready!(self.segments.poll_flush(cx));
        let mut outbound = lock(&self.outbound);
        while let Some((destination, contents)) = outbound.front() {
            let transmit = Transmit {
                destination: *destination,
                ecn: None,
                contents,
                segment_size: None,
                src_ip: None,
            };
            // A probe that exceeds the interface's MTU fails here, and counts as lost.
            let _ = ready!(self.endpoint.poll_send(cx, &transmit));
            outbound.pop_front();
        }
        Poll::Ready(())
    }

    /// Whether a transmit to a STUN or TURN server is to be sent as it is.
    fn passes_to_server(&self, server: SocketAddr, message: &[u8]) -> bool {
        let renews_in_vain = !self.rounds.relays() && is_renewal(message);
        if renews_in_vain || is_channel_bind(message) || asks_in_vain(message, server) {
            return false;
        }
        self.rounds.sent();
        Route::decapsulate(server, message)
            .is_none_or(|(route, data)| self.passes_to_peer(route, &data, None))
    }

    /// Whether a transmit to the peer is to be sent as it is. Queues probes and fragments.
    fn passes_to_peer(&self, route: Route, contents: &[u8], segment_bytes: Option<usize>) -> bool {
        let (mut path, now) = (lock(&self.path), Instant::now());
        if let Some(Binding::Request(_)) = Binding::of(contents)
            && !path.pacer.admit(route, now)
        {
            return false;
        }
        if !path.keepalives.admit(route, contents, now) {
            return false;
        }
        let Some(mtu) = &mut path.mtu else {
            return true;
        };
        let mut packets = mtu.probes(contents, now);
        let segment_bytes = segment_bytes.unwrap_or(contents.len());
        let fits = segment_bytes <= mtu.limit();
        if !fits {
            packets.extend(contents.chunks(segment_bytes).flat_map(|it| mtu.split(it)));
        }
        for packet in packets {
            lock(&self.outbound).extend(route.outbound(packet));
        }
        fits
    }

    /// Handles a datagram, and queues what the library is to receive for it.
    fn receive(&self, from: SocketAddr, datagram: &[u8]) {
        let from_server = self.gathering.is_server(from);
        let relayed = from_server
            .then(|| Route::decapsulate(from, datagram))
            .flatten();
        let (route, data) = match &relayed {
            Some((route, data)) => (*route, data.as_slice()),
            None => (Route::direct(from), datagram),
        };
        let mut path = lock(&self.path);
        if !mtu::is_packet(data) {
            if let Some(binding) = Binding::of(data) {
                path.pacer.answered(route.peer);
                path.keepalives.receive(&binding, Instant::now());
            }
            return lock(&self.inbound).push_back((from, datagram.to_vec()));
        }
        match path.mtu.as_mut().and_then(|mtu| mtu.receive(data)) {
            Some(Received::Datagram(whole)) => lock(&self.inbound).extend(route.inbound(whole)),
            Some(Received::Reply(reply)) => {
                let mut outbound = lock(&self.outbound);
                if outbound.len() < REPLIES_QUEUED_MAX {
                    outbound.extend(route.outbound(reply));
                }
            }
            None => {}
        }
    }
}

impl AsyncUdpSocket for LinkSocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.endpoint.local_addr()
    }

    fn poll_send(&self, cx: &mut Context<'_>, transmit: &Transmit<'_>) -> Poll<io::Result<usize>> {
        if !lock(&self.outbound).is_empty() {
            ready!(self.poll_flush(cx));
        }
        let Transmit {
            destination,
            contents,
            segment_size,
            ..
        } = *transmit;
        let done = Poll::Ready(Ok(contents.len()));
        let to_server = self.gathering.is_server(destination);
        if Binding::of(contents).is_none() {
            self.far.sent_to(destination);
        }
        #[cfg(test)]
        if !self.cable.lets_out(to_server) {
            return done;
        }
        let passes = match to_server {
            true => self.passes_to_server(destination, contents),
            false => self.passes_to_peer(Route::direct(destination), contents, segment_size),
        };
        if !passes {
            return done;
        }
        match ready!(self.segments.poll_send(cx, transmit)) {
            // Most candidates have no route, and the library drops a TURN allocation on any error.
            Err(cause) if !to_server || contents.len() > mtu::BASE_BYTES => {
                tracing::trace!(%cause, "datagram not sent");
                done
            }
            sent => Poll::Ready(sent),
        }
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let (Some(buffer), Some(meta)) = (bufs.first_mut(), meta.first_mut()) else {
            return Poll::Ready(Ok(0));
        };
        loop {
            while let Some((from, datagram)) = lock(&self.inbound).pop_front() {
                if let Some(space) = buffer.get_mut(..datagram.len()) {
                    space.copy_from_slice(&datagram);
                    (meta.addr, meta.len, meta.stride) = (from, space.len(), space.len());
                    return Poll::Ready(Ok(1));
                }
            }
            let (one_buffer, one_meta) = (std::slice::from_mut(buffer), std::slice::from_mut(meta));
            ready!(self.endpoint.poll_recv(cx, one_buffer, one_meta))?;
            #[cfg(test)]
            if !self.cable.lets_in(meta.stride) {
                continue;
            }
            self.gathering.came_from(meta.addr);
            // Nearly all traffic takes this exit, without a copy.
            if datagrams(buffer, meta).all(mtu::is_dtls) {
                return Poll::Ready(Ok(1));
            }
            for datagram in datagrams(buffer, meta) {
                self.receive(meta.addr, datagram);
            }
        }
    }

    fn max_gso_segments(&self) -> usize {
        self.endpoint.max_gso_segments()
    }

    fn max_gro_segments(&self) -> usize {
        self.endpoint.max_gro_segments()
    }
}
