//! A UDP line on loopback between two sockets, with a delay, a rate and at most one fault.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::net::UdpSocket;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::transport::End;
use crate::sdp::Candidate;
use crate::transport::Transport;

/// How much later than the others a delayed datagram arrives.
const FAULT_DELAY: Duration = Duration::from_millis(40);

/// A datagram that would wait longer for the line is dropped.
const QUEUE_DELAY_MAX: Duration = Duration::from_millis(100);

/// The IPv4 and UDP headers.
const HEADER_BYTES: usize = 28;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FaultKind {
    Delay,
    Drop,
    Double,
    /// The datagram arrives directly after the next one.
    Swap,
    /// The datagram arrives from an address that its receiver has never seen.
    OtherSource,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Fault {
    pub(super) kind: FaultKind,
    /// The side that sends the datagram.
    pub(super) side: usize,
    /// Only datagrams that contain these bytes are counted.
    pub(super) marker: Option<&'static [u8]>,
    /// How many datagrams of that side pass before it.
    pub(super) after: usize,
}

#[derive(Debug, Default)]
struct State {
    /// The address of each side. A side that has none gets it from its first datagram.
    addresses: [Option<SocketAddr>; 2],
    fault: Option<Fault>,
}

impl State {
    /// Counts a datagram of `side`, and returns the fault that meets it.
    fn take_fault(&mut self, side: usize, datagram: &[u8]) -> Option<FaultKind> {
        let fault = self.fault.as_mut().filter(|fault| fault.side == side)?;
        if let Some(marker) = fault.marker
            && !datagram.windows(marker.len()).any(|bytes| bytes == marker)
        {
            return None;
        }
        if fault.after > 0 {
            fault.after -= 1;
            return None;
        }
        self.fault.take().map(|fault| fault.kind)
    }
}

/// The line, which stops when dropped. Its sides are numbered 0 and 1.
pub(super) struct Line {
    /// The address that each side sends to.
    pub(super) entries: [SocketAddr; 2],
    state: Arc<Mutex<State>>,
    _tasks: JoinSet<()>,
}

impl Line {
    /// `delay` and `kbit` apply to each direction.
    pub(super) async fn new(delay: Duration, kbit: u32) -> Self {
        let bind = async || Arc::new(UdpSocket::bind("127.0.0.1:0").await.unwrap());
        let sockets = [bind().await, bind().await];
        let state = Arc::<Mutex<State>>::default();
        let mut tasks = JoinSet::new();
        for side in 0..2 {
            let direction = Direction {
                side,
                delay,
                kbit,
                entry: Arc::clone(&sockets[side]),
                exit: Arc::clone(&sockets[1 - side]),
                other_exit: bind().await,
                state: Arc::clone(&state),
            };
            tasks.spawn(direction.carry());
        }
        Self {
            entries: sockets.map(|socket| socket.local_addr().unwrap()),
            state,
            _tasks: tasks,
        }
    }

    pub(super) fn attach(&self, side: usize, address: SocketAddr) {
        self.state.lock().unwrap().addresses[side] = Some(address);
    }

    pub(super) fn arm(&self, fault: Fault) {
        self.state.lock().unwrap().fault = Some(fault);
    }

    /// Whether the fault has met no datagram yet.
    pub(super) fn is_armed(&self) -> bool {
        self.state.lock().unwrap().fault.is_some()
    }

    /// Attaches the author of a description. Returns the description that leads the other side to the line.
    pub(super) fn divert(&self, side: usize, sdp: &str) -> String {
        let address = Candidate::all_in(sdp)[0].address;
        self.attach(side, address);
        let host = |address: SocketAddr| format!("{} {} typ host", address.ip(), address.port());
        assert_eq!(sdp.matches(" typ ").count(), 1, "{sdp}");
        sdp.replace(&host(address), &host(self.entries[1 - side]))
    }

    /// Exchanges descriptions, so that the dialler is side 0 and the listener side 1.
    pub(super) async fn introduce(&self, dialler: &End, listener: &End) {
        let offer = self.divert(0, &dialler.connection.offer().await.unwrap());
        let answer = self.divert(1, &listener.connection.answer(&offer).await.unwrap());
        dialler.connection.conclude(&answer).await.unwrap();
    }
}

struct Direction {
    side: usize,
    delay: Duration,
    kbit: u32,
    entry: Arc<UdpSocket>,
    exit: Arc<UdpSocket>,
    other_exit: Arc<UdpSocket>,
    state: Arc<Mutex<State>>,
}

impl Direction {
    async fn carry(self) {
        let mut buffer = [0; 2_000];
        // Keyed by the time of arrival and a serial number.
        let mut in_flight = BTreeMap::<(Instant, u64), (&UdpSocket, Vec<u8>)>::new();
        let mut serials = 0..;
        let mut free_at = Instant::now();
        let mut swapped = None;
        loop {
            let next_due = in_flight.keys().next().map(|(due, _)| *due);
            let (bytes, from) = tokio::select! {
                received = self.entry.recv_from(&mut buffer) => match received {
                    Ok(received) => received,
                    // Windows reports a closed port this way.
                    Err(_) => continue,
                },
                () = sleep_until(next_due.unwrap_or(free_at)), if next_due.is_some() => {
                    let (_, (exit, datagram)) = in_flight.pop_first().unwrap();
                    let to = self.state.lock().unwrap().addresses[1 - self.side];
                    if let Some(to) = to {
                        let _ = exit.send_to(&datagram, to).await;
                    }
                    continue;
                }
            };
            let mut state = self.state.lock().unwrap();
            let now = Instant::now();
            let is_stranger = *state.addresses[self.side].get_or_insert(from) != from;
            if is_stranger || free_at > now + QUEUE_DELAY_MAX {
                continue;
            }
            let bits = 8 * (HEADER_BYTES + bytes) as u32;
            free_at = free_at.max(now) + Duration::from_millis(1) * bits / self.kbit;
            let due = free_at + self.delay;
            let datagram = buffer[..bytes].to_vec();
            let mut send = |due, exit, datagram| {
                in_flight.insert((due, serials.next().unwrap()), (exit, datagram));
            };
            match state.take_fault(self.side, &datagram) {
                None => {
                    send(due, &*self.exit, datagram);
                    if let Some(earlier) = swapped.take() {
                        send(due, &*self.exit, earlier);
                    }
                }
                Some(FaultKind::Delay) => send(due + FAULT_DELAY, &*self.exit, datagram),
                Some(FaultKind::Drop) => {}
                Some(FaultKind::Double) => {
                    send(due, &*self.exit, datagram.clone());
                    send(due, &*self.exit, datagram);
                }
                Some(FaultKind::Swap) => swapped = Some(datagram),
                Some(FaultKind::OtherSource) => send(due, &*self.other_exit, datagram),
            }
        }
    }
}
