//! Path MTU probing and fragmentation beneath DTLS, without I/O.
//!
//! The WebRTC library fixes its packet size before it connects, and SCTP cannot split a chunk that
//! it has already sent. So on a path that drops large packets, each DTLS datagram is split here and
//! reassembled by the peer. Probes find the size without relying on ICMP, each direction by itself.
//! Splitting is always safe, so a lost probe costs only some overhead until the next one.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// A random value from the receiver's session description. It keeps off-path senders from forging
/// packets; DTLS authenticates whatever is reassembled.
pub(crate) type Tag = [u8; 8];

/// First bytes that STUN, DTLS, TURN channels and RTP do not use (RFC 7983).
const PROBE: u8 = 12;
const ACK: u8 = 13;
const FRAGMENT: u8 = 14;

/// Kind, tag, datagram number, index and count.
const FRAGMENT_HEADER_BYTES: usize = 1 + 8 + 2 + 1 + 1;

/// The largest datagram of the WebRTC library.
const FULL_BYTES: usize = 1_228;

/// Carries a full datagram in two fragments.
const HALF_BYTES: usize = 640;

/// Carries it in three, and fits IPv4's 576 bytes even through TURN. Assumed to pass.
pub(crate) const BASE_BYTES: usize = 440;

const FRAGMENTS_MAX: usize = 4;

/// Partly received datagrams; the oldest is evicted.
const PARTIAL_MAX: usize = 64;

/// Only a larger datagram triggers probes, or every message of an idle node would cost 2 KB of them.
const LARGE_BYTES: usize = 1_000;

/// How often a size is probed while large datagrams are sent, or data is overdue.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// A shorter silence may only be the queue of a path that has become slow, which probes would lengthen.
const STALL_MIN: Duration = Duration::from_secs(2);

/// How soon an unanswered probe of the size in use is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(400);

/// Round trips between attempts at a larger size, if that is longer than [`PROBE_INTERVAL`].
const RAISE_ROUND_TRIPS: u32 = 8;

/// Unanswered probes after which a size is abandoned.
const PROBES_MAX: u8 = 3;

const _: () = assert!(2 * (HALF_BYTES - FRAGMENT_HEADER_BYTES) >= FULL_BYTES);
const _: () = assert!(3 * (BASE_BYTES - FRAGMENT_HEADER_BYTES) >= FULL_BYTES);

/// Whether a datagram belongs to this protocol.
pub(crate) fn is_packet(datagram: &[u8]) -> bool {
    matches!(datagram.first(), Some(PROBE..=FRAGMENT))
}

pub(crate) fn is_dtls(datagram: &[u8]) -> bool {
    matches!(datagram.first(), Some(20..=63))
}

/// What a received packet leads to.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Received {
    /// Send this back.
    Reply(Vec<u8>),
    /// A reassembled datagram.
    Datagram(Vec<u8>),
}

/// What loss recovery knows about the path.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Traffic {
    /// Everything that was sent is acknowledged.
    pub(crate) is_idle: bool,
    /// The time since data was last acknowledged, or sent after idling.
    pub(crate) quiet_for: Duration,
    pub(crate) round_trip: Duration,
}

/// One end of a connection's path.
#[derive(Debug)]
pub(crate) struct PathMtu {
    own_tag: Tag,
    peer_tag: Tag,
    sizes: [Size; 2],
    probed: Option<Instant>,
    /// A probe of the size in use was answered since probes were last considered.
    answered: bool,
    /// Data is not being acknowledged, so the path may be dropping datagrams of any size.
    pub(crate) overdue: bool,
    next_number: u16,
    partial: VecDeque<Partial>,
    reported: bool,
}

#[derive(Debug)]
struct Size {
    bytes: usize,
    confirmed: bool,
    unanswered: u8,
}

#[derive(Debug)]
struct Partial {
    number: u16,
    fragments: Vec<Option<Vec<u8>>>,
}

impl PathMtu {
    /// Starts at the smallest size, until a probe is answered.
    pub(crate) fn new(own_tag: Tag, peer_tag: Tag) -> Self {
        let size = |bytes| Size {
            bytes,
            confirmed: false,
            unanswered: 0,
        };
        Self {
            own_tag,
            peer_tag,
            sizes: [FULL_BYTES, HALF_BYTES].map(size),
            probed: None,
            answered: false,
            overdue: false,
            next_number: 0,
            partial: VecDeque::new(),
            reported: false,
        }
    }

    /// The largest datagram that is sent whole.
    pub(crate) fn limit(&self) -> usize {
        let confirmed = self.sizes.iter().find(|size| size.confirmed);
        confirmed.map_or(BASE_BYTES, |size| size.bytes)
    }

    /// The probes that are due when `datagram` is sent. ICE keepalives serve as the timer.
    pub(crate) fn probes(&mut self, datagram: &[u8], now: Instant) -> Vec<Vec<u8>> {
        let due = match self.probed {
            None => is_dtls(datagram),
            Some(at) if self.is_in_doubt() => now >= at + RETRY_INTERVAL,
            Some(at) => {
                (self.overdue || datagram.len() > LARGE_BYTES) && now >= at + PROBE_INTERVAL
            }
        };
        if due { self.probe(now) } else { Vec::new() }
    }

    /// As [`probes`](Self::probes), on a path with loss recovery. Acknowledged data shows that the
    /// size in use passes, and one round of probes would fill a path of 16 kbit/s for a second.
    pub(crate) fn probes_with(
        &mut self,
        traffic: Traffic,
        packet_bytes: usize,
        now: Instant,
    ) -> Vec<Vec<u8>> {
        let after = |least: Duration, round_trips| least.max(traffic.round_trip * round_trips);
        let quiet = traffic.quiet_for >= after(PROBE_INTERVAL, 2) && traffic.is_idle;
        let stalled = traffic.quiet_for >= after(STALL_MIN, 2) && !traffic.is_idle;
        let too_large = packet_bytes > LARGE_BYTES && self.limit() < FULL_BYTES;
        if std::mem::take(&mut self.answered) && stalled {
            // The probe has waited in the queue that delays the data, so the interval begins with its answer.
            self.probed = Some(now);
        }
        let due = match self.probed {
            // The smallest size cannot be the cause.
            _ if stalled && self.limit() == BASE_BYTES => false,
            None => quiet || too_large,
            Some(at) if stalled && self.is_in_doubt() => now >= at + after(RETRY_INTERVAL, 1),
            Some(at) if stalled => now >= at + after(PROBE_INTERVAL, 2),
            Some(at) => too_large && now >= at + after(PROBE_INTERVAL, RAISE_ROUND_TRIPS),
        };
        if due { self.probe(now) } else { Vec::new() }
    }

    fn is_in_doubt(&self) -> bool {
        let in_doubt = |size: &Size| size.confirmed && size.unanswered > 0;
        self.sizes.iter().any(in_doubt)
    }

    fn probe(&mut self, now: Instant) -> Vec<Vec<u8>> {
        self.probed = Some(now);
        for size in &mut self.sizes {
            size.confirmed &= size.unanswered < PROBES_MAX;
            size.unanswered = size.unanswered.saturating_add(1);
        }
        let probe = |size: &Size| {
            let mut probe = self.packet(PROBE, &[], &[]);
            probe.resize(size.bytes, 0);
            probe
        };
        self.sizes.iter().map(probe).collect()
    }

    /// The packets that carry `datagram` within the current limit.
    pub(crate) fn split(&mut self, datagram: &[u8]) -> Vec<Vec<u8>> {
        let pieces = datagram.chunks(self.limit() - FRAGMENT_HEADER_BYTES);
        if datagram.len() <= self.limit() || pieces.len() > FRAGMENTS_MAX {
            return vec![datagram.to_vec()];
        }
        let ([high, low], count) = (self.next_number.to_be_bytes(), pieces.len() as u8);
        self.next_number = self.next_number.wrapping_add(1);
        let fragment = |(index, piece)| self.packet(FRAGMENT, &[high, low, index, count], piece);
        (0..count).zip(pieces).map(fragment).collect()
    }

    /// Handles a packet. Malformed ones, and those with another tag, are ignored.
    pub(crate) fn receive(&mut self, packet: &[u8]) -> Option<Received> {
        let (&kind, rest) = packet
            .split_first()
            .filter(|_| packet.len() <= FULL_BYTES)?;
        match (kind, rest.strip_prefix(&self.own_tag)?) {
            (PROBE, [_, _, ..]) => {
                let bytes = u16::try_from(packet.len()).ok()?.to_be_bytes();
                Some(Received::Reply(self.packet(ACK, &bytes, &[])))
            }
            (ACK, &[high, low]) => {
                self.confirm(u16::from_be_bytes([high, low]).into());
                None
            }
            (FRAGMENT, &[high, low, index, count, ref piece @ ..]) => self
                .reassemble(
                    u16::from_be_bytes([high, low]),
                    index.into(),
                    count.into(),
                    piece,
                )
                .map(Received::Datagram),
            _ => None,
        }
    }

    fn confirm(&mut self, bytes: usize) {
        for size in self.sizes.iter_mut().filter(|size| size.bytes <= bytes) {
            (size.confirmed, size.unanswered) = (true, 0);
        }
        self.answered |= bytes >= self.limit();
        let [full, _] = &self.sizes;
        if full.unanswered > PROBES_MAX && !std::mem::replace(&mut self.reported, true) {
            tracing::info!(
                limit = self.limit(),
                "the path of a link drops large packets: sending fragments"
            );
        }
    }

    fn reassemble(
        &mut self,
        number: u16,
        index: usize,
        count: usize,
        piece: &[u8],
    ) -> Option<Vec<u8>> {
        if index >= count || count > FRAGMENTS_MAX {
            return None;
        }
        let known = self
            .partial
            .iter()
            .rposition(|it| it.number == number && it.fragments.len() == count);
        let known = known.and_then(|at| self.partial.remove(at));
        let mut fragments = known.map_or_else(|| vec![None; count], |it| it.fragments);
        *fragments.get_mut(index)? = Some(piece.to_vec());
        if fragments.iter().all(Option::is_some) {
            return Some(fragments.into_iter().flatten().collect::<Vec<_>>().concat());
        }
        if self.partial.len() >= PARTIAL_MAX {
            self.partial.pop_front();
        }
        self.partial.push_back(Partial { number, fragments });
        None
    }

    fn packet(&self, kind: u8, header: &[u8], body: &[u8]) -> Vec<u8> {
        [&[kind][..], &self.peer_tag, header, body].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ends() -> (PathMtu, PathMtu) {
        (PathMtu::new([1; 8], [2; 8]), PathMtu::new([2; 8], [1; 8]))
    }

    #[test]
    fn the_mtu_follows_the_path_without_idle_probes() {
        let (mut a, mut b) = ends();
        let mut now = Instant::now();
        for (passes, limit) in [
            (1_228, FULL_BYTES),
            (1_227, HALF_BYTES),
            (548, BASE_BYTES),
            (972, HALF_BYTES),
            (1_472, FULL_BYTES),
        ] {
            for _ in 0..=PROBES_MAX {
                now += PROBE_INTERVAL;
                for probe in a.probes(&[23; FULL_BYTES], now) {
                    if probe.len() <= passes
                        && let Some(Received::Reply(ack)) = b.receive(&probe)
                    {
                        a.receive(&ack);
                    }
                }
            }
            assert_eq!(a.limit(), limit, "{passes}");
        }
        now += 60 * PROBE_INTERVAL;
        assert!(a.probes(&[23; 100], now).is_empty());
        assert!(a.probes(&[23; 900], now).is_empty(), "two ring messages");
        a.overdue = true;
        assert_eq!(a.probes(&[0; 100], now).len(), 2);
    }

    #[test]
    fn fragments_reassemble_despite_faults() {
        let (mut a, mut b) = ends();
        for bytes in BASE_BYTES + 1..=1_500 {
            let datagram: Vec<_> = (0..bytes).map(|at| (at % 251) as u8).collect();
            let incomplete = a.split(&vec![0; bytes]);
            let mut fragments = a.split(&datagram);
            assert!(fragments.iter().all(|it| it.len() <= BASE_BYTES));
            let last = fragments.swap_remove(bytes % fragments.len());
            for fragment in fragments.iter().chain(&incomplete[1..]).chain(&fragments) {
                assert_eq!(b.receive(fragment), None);
            }
            assert_eq!(b.receive(&last), Some(Received::Datagram(datagram)));
        }
        assert!(b.partial.len() <= PARTIAL_MAX);
    }

    #[test]
    fn packets_have_the_documented_layout_and_tag() {
        let (mut a, mut b) = ends();
        let probe = a.probes(&[22], Instant::now()).remove(0);
        assert_eq!(probe[..10], [12, 2, 2, 2, 2, 2, 2, 2, 2, 0]);
        assert_eq!(a.receive(&probe), None);
        let ack = vec![13, 1, 1, 1, 1, 1, 1, 1, 1, 0x04, 0xcc];
        assert_eq!(b.receive(&probe), Some(Received::Reply(ack)));
        assert_eq!(
            a.split(&[9; 500])[1][..14],
            [14, 2, 2, 2, 2, 2, 2, 2, 2, 0, 0, 1, 2, 9]
        );
    }

    #[test]
    fn a_stall_is_probed_only_if_the_size_can_be_its_cause() {
        let (start, (mut path, _)) = (Instant::now(), ends());
        let stall = Traffic {
            is_idle: false,
            quiet_for: STALL_MIN,
            round_trip: Duration::ZERO,
        };
        let probes_at = |path: &mut PathMtu, intervals: u32| {
            let now = start + intervals * PROBE_INTERVAL;
            path.probes_with(stall, FULL_BYTES, now).len()
        };
        assert_eq!(probes_at(&mut path, 0), 0, "the smallest size");
        path.probe(start);
        path.confirm(FULL_BYTES);
        assert_eq!(probes_at(&mut path, 2), 0, "a probe has just passed");
        assert_eq!(probes_at(&mut path, 3), 2);
    }

    #[test]
    fn loss_recovery_probes_only_on_a_stall() {
        let start = Instant::now();
        let mut path = PathMtu::new([1; 8], [2; 8]);
        let rounds = |path: &mut PathMtu, seconds: std::ops::Range<u64>, quiet_s| {
            let traffic = Traffic {
                is_idle: false,
                quiet_for: Duration::from_secs(quiet_s),
                round_trip: Duration::from_secs(2),
            };
            let times = seconds.map(|it| start + Duration::from_secs(it));
            times
                .filter(|at| !path.probes_with(traffic, FULL_BYTES, *at).is_empty())
                .count()
        };
        assert_eq!(rounds(&mut path, 0..10, 0), 1);
        path.confirm(FULL_BYTES);
        assert_eq!(rounds(&mut path, 10..100, 3), 0);
        assert_eq!(rounds(&mut path, 100..107, 4), 4);
        assert_eq!(path.limit(), BASE_BYTES);
    }
}
