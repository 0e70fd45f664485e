//! Queues packets, paces them, and retransmits those that are lost.
//!
//! A packet is lost once a later transmission is acknowledged and a round trip and a quarter has
//! passed. Silence leads to a probe instead (RFC 8985).

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use super::model::{Model, Stamp};
use super::packet::{self, Number, Tag, WINDOW_PACKETS};
use super::{REPLAY_WINDOW_RECORDS, Status};

/// Packets that wait for their first transmission. More are dropped, and SCTP sends them again.
pub(super) const UNSENT_MAX: usize = 4_096;

/// The pacer releases packets at most this often, so that they share system calls.
const PACING_INTERVAL: Duration = Duration::from_millis(1);

/// A packet up to this size holds an acknowledgement of SCTP or a control frame.
const SMALL_PACKET_MAX_BYTES: usize = 200;

/// A record up to this size holds an acknowledgement of SCTP, and is too short for any message.
const ACK_RECORD_MAX_BYTES: usize = 69;

/// The backlog that is always allowed, unless the path is slow.
const BACKLOG_MIN_BYTES: usize = 16 * 1024;

/// Backoff ends here, so that sending resumes soon after an outage.
const PROBE_INTERVAL_MAX: Duration = Duration::from_millis(400);

/// The longest wait for a probe while the round trip is unknown.
const RETAINED_DELAY_MAX: Duration = Duration::from_secs(1);

/// Unanswered probes after which the path is measured anew.
const PROBES_UNTIL_RESTART: u32 = 4;

#[derive(Debug)]
pub(super) struct Sender {
    /// The receiver's tag.
    tag: Tag,
    model: Model,
    /// The oldest unacknowledged number.
    base: u64,
    /// Transmitted packets from `base` on; `None` once acknowledged.
    sent: VecDeque<Option<Sent>>,
    /// Numbered when they leave.
    unsent: VecDeque<Vec<u8>>,
    /// The first so many of them have overtaken the others.
    overtakers: usize,
    unsent_bytes: usize,
    /// The number and serial of each transmission, oldest first. The first is still in flight.
    flight: VecDeque<(u64, u64)>,
    flight_bytes: usize,
    lost: BTreeSet<u64>,
    /// Counts transmissions.
    serial: u64,
    /// The newest transmission that is known to have arrived.
    acknowledged_serial: u64,
    probes: u32,
    /// A retransmitted packet measures no round trip, so probes wait at least this long until another packet does
    /// (Karn's algorithm, RFC 6298). Otherwise they would repeat every packet of a path that has become slower.
    retained_delay: Duration,
    query: Query,
    /// When the oldest packet or a large one was last acknowledged, or the sender left idle. Small
    /// packets may pass a path that drops the others.
    progress_at: Instant,
    /// When a packet was last sent or newly acknowledged.
    active_at: Instant,
    /// Bytes that the pacer allows; negative after a packet that exceeded them.
    credit_bytes: f64,
    credited_at: Instant,
    paused_until: Option<Instant>,
    /// Whether the last poll found the pacer exhausted with packets waiting.
    pacer_limited: bool,
}

/// A probe without data. It only makes the receiver repeat its acknowledgement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Query {
    None,
    Sent(Instant),
    /// The path passed it, but none of the packets before it.
    Answered,
}

#[derive(Debug)]
struct Sent {
    packet: Vec<u8>,
    first_serial: u64,
    /// Of its newest transmission.
    serial: u64,
    stamp: Stamp,
    retransmitted: bool,
}

impl Sender {
    pub(super) fn new(tag: Tag, now: Instant) -> Self {
        let model = Model::new(now);
        Self {
            tag,
            credit_bytes: model.burst_bytes(),
            model,
            base: 0,
            sent: VecDeque::new(),
            unsent: VecDeque::new(),
            overtakers: 0,
            unsent_bytes: 0,
            flight: VecDeque::new(),
            flight_bytes: 0,
            lost: BTreeSet::new(),
            serial: 0,
            acknowledged_serial: 0,
            probes: 0,
            retained_delay: Duration::ZERO,
            query: Query::None,
            progress_at: now,
            active_at: now,
            credited_at: now,
            paused_until: None,
            pacer_limited: false,
        }
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        self.unsent_bytes
    }

    /// Half a burst: enough for the next pacing interval, and little for control messages to wait behind.
    pub(super) fn backlog_max_bytes(&self) -> usize {
        let bytes = BACKLOG_MIN_BYTES.max(self.model.burst_bytes() as usize / 2);
        bytes.min(self.model.queue_limit_bytes().saturating_mul(2))
    }

    pub(super) fn status(&self) -> Status {
        Status {
            is_idle: self.sent.is_empty() && self.unsent.is_empty(),
            progress_at: Some(self.progress_at).filter(|_| self.serial > 0),
            round_trip: self.model.longest_round_trip().max(self.retained_delay),
        }
    }

    pub(super) fn push(&mut self, record: &[u8]) {
        if self.unsent.len() >= UNSENT_MAX {
            return;
        }
        let packet = packet::data(self.tag, 0, record);
        self.unsent_bytes += packet.len();
        if record.len() <= ACK_RECORD_MAX_BYTES && self.may_overtake(&packet) {
            self.unsent.insert(self.overtakers, packet);
            self.overtakers += 1;
        } else {
            self.unsent.push_back(packet);
        }
    }

    /// Behind the backlog of a slow path, SCTP's acknowledgements would stop the peer's sending until
    /// this end has finished its own.
    fn may_overtake(&self, packet: &[u8]) -> bool {
        let oldest = self.unsent.get(self.overtakers);
        let sequences = oldest
            .and_then(|it| packet::record_sequence(it))
            .zip(packet::record_sequence(packet));
        self.model.is_slow()
            && sequences.is_some_and(|(oldest, own)| own < oldest + REPLAY_WINDOW_RECORDS as u64)
    }

    pub(super) fn acknowledge(&mut self, next: Number, bitmap: &[u8], now: Instant) {
        let cumulative = next.since(self.base);
        if cumulative > self.sent.len() {
            // Overtaken by a later one, or about packets that were never sent.
            return;
        }
        let bits = bitmap
            .iter()
            .flat_map(|byte| (0..8).map(move |bit| (byte >> bit) & 1 == 1));
        let arrived = std::iter::repeat_n(true, cumulative).chain(bits);
        let waited = now - self.progress_at;
        let (mut packets, mut bytes, mut newest) = (0, 0, None::<Sent>);
        for ((number, slot), arrived) in (self.base..).zip(&mut self.sent).zip(arrived) {
            let Some(sent) = slot.take_if(|_| arrived) else {
                continue;
            };
            let is_large = sent.packet.len() > SMALL_PACKET_MAX_BYTES;
            if number == self.base || is_large {
                self.progress_at = now;
            }
            packets += 1;
            bytes += sent.packet.len();
            if !self.lost.remove(&number) {
                self.flight_bytes -= sent.packet.len();
            }
            // Whichever copy has arrived, it has overtaken all that was sent before the first.
            self.acknowledged_serial = self.acknowledged_serial.max(sent.first_serial);
            // Too soon for the retransmission, so an earlier copy has arrived.
            let ambiguous = sent.retransmitted && now < sent.stamp.sent_at + self.model.min_rtt();
            if !ambiguous && newest.as_ref().is_none_or(|it| it.serial < sent.serial) {
                newest = Some(sent);
            }
        }
        if packets == 0 {
            if matches!(self.query, Query::Sent(_)) {
                self.query = Query::Answered;
            }
            return;
        }
        while self.sent.front().is_some_and(Option::is_none) {
            self.sent.pop_front();
            self.base += 1;
        }
        if self.probes > 0 {
            self.retained_delay = (2 * waited).min(RETAINED_DELAY_MAX);
        }
        // The answer to a query replaces a lost acknowledgement. Measured as a round trip, it would include the wait
        // for the query, and each such loss would multiply the next wait.
        let answers_query =
            matches!(self.query, Query::Sent(at) if self.model.is_near_min_rtt(now - at));
        (self.probes, self.query, self.active_at) = (0, Query::None, now);
        self.model.on_delivered(packets, bytes, now);
        if let Some(sent) = &newest {
            self.acknowledged_serial = self.acknowledged_serial.max(sent.serial);
        }
        if let Some(sent) = newest.filter(|_| !answers_query) {
            if !sent.retransmitted {
                self.retained_delay = Duration::ZERO;
                let has_gaps = bitmap.iter().any(|&byte| byte != 0);
                self.model
                    .detect_long_path(sent.stamp, sent.packet.len(), has_gaps, now);
                self.model.on_round_trip(sent.stamp.sent_at, now);
            }
            self.model.on_sample(sent.stamp, self.flight_bytes, now);
        }
        self.detect_losses(now);
    }

    pub(super) fn poll_transmit(&mut self, now: Instant) -> Option<Vec<u8>> {
        self.detect_losses(now);
        self.paused_until.take_if(|until| *until <= now);
        if self.query == Query::Answered {
            self.query = Query::None;
            if let Some(packet) = self.repeat_newest(now) {
                return Some(packet);
            }
        }
        if self.probe_due().is_some_and(|due| due <= now) {
            return self.probe(now);
        }
        if self.paused_until.is_some() {
            return None;
        }
        if self.flight_bytes >= self.model.window_bytes() {
            self.pacer_limited = false;
            return None;
        }
        let rate = self.model.pacing_bytes_per_s();
        self.earn_credit(rate, now);
        if self.credit_bytes < 0.0 {
            self.pacer_limited = self.has_waiting();
            let wait = Duration::try_from_secs_f64(-self.credit_bytes / rate).unwrap_or_default();
            self.paused_until = Some(now + wait.max(PACING_INTERVAL));
            return None;
        }
        let packet = match self.lost.pop_first() {
            Some(number) => self.retransmit(number, now),
            None => self.transmit_new(now),
        };
        let Some(packet) = packet else {
            self.model.on_idle(self.flight_bytes);
            return None;
        };
        self.flight_bytes += packet.len();
        self.credit_bytes -= packet.len() as f64;
        Some(packet)
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let pause = self.paused_until.filter(|_| self.has_waiting());
        let due = [pause, self.loss_due(), self.probe_due()];
        due.into_iter().flatten().min()
    }

    fn has_waiting(&self) -> bool {
        !self.unsent.is_empty() || !self.lost.is_empty()
    }

    fn earn_credit(&mut self, rate: f64, now: Instant) {
        let credit = self.credit_bytes + rate * (now - self.credited_at).as_secs_f64();
        self.credited_at = now;
        if !std::mem::take(&mut self.pacer_limited) {
            self.credit_bytes = credit.min(self.model.burst_bytes().max(self.credit_bytes));
            return;
        }
        self.credit_bytes = credit.min(self.model.catch_up_bytes());
        if self.credit_bytes < credit {
            // The timer fired late, which is not the path's fault.
            self.model.on_idle(self.flight_bytes);
        }
    }

    fn transmit_new(&mut self, now: Instant) -> Option<Vec<u8>> {
        if self.sent.len() >= WINDOW_PACKETS {
            return None;
        }
        let mut packet = self.unsent.pop_front()?;
        self.overtakers = self.overtakers.saturating_sub(1);
        self.unsent_bytes -= packet.len();
        if self.sent.is_empty() {
            self.progress_at = now;
        }
        let number = self.base + self.sent.len() as u64;
        packet::renumber(&mut packet, number);
        let (serial, stamp) = self.launch(number, now);
        self.sent.push_back(Some(Sent {
            packet: packet.clone(),
            first_serial: serial,
            serial,
            stamp,
            retransmitted: false,
        }));
        Some(packet)
    }

    fn retransmit(&mut self, number: u64, now: Instant) -> Option<Vec<u8>> {
        let (serial, stamp) = self.launch(number, now);
        let index = self.index(number)?;
        let sent = self.sent.get_mut(index)?.as_mut()?;
        (sent.serial, sent.stamp, sent.retransmitted) = (serial, stamp, true);
        Some(sent.packet.clone())
    }

    /// Records a transmission.
    fn launch(&mut self, number: u64, now: Instant) -> (u64, Stamp) {
        self.serial += 1;
        self.flight.push_back((number, self.serial));
        self.active_at = now;
        (self.serial, self.model.on_sent(self.flight_bytes, now))
    }

    /// Silence may only mean a long queue, which every full packet would lengthen. So only the first
    /// probe on a fast path repeats one, and the others ask first.
    fn probe(&mut self, now: Instant) -> Option<Vec<u8>> {
        self.probes = self.probes.saturating_add(1);
        if self.probes == PROBES_UNTIL_RESTART {
            self.model.restart(now);
        }
        if self.flight_bytes <= SMALL_PACKET_MAX_BYTES
            || (self.probes == 1 && !self.model.is_slow())
        {
            return self.repeat_newest(now);
        }
        (self.query, self.active_at) = (Query::Sent(now), now);
        // The receiver acknowledges a duplicate without reading it.
        Some(packet::data(self.tag, self.base.wrapping_sub(1), &[]))
    }

    /// Whichever copy is acknowledged, all gaps before it are real.
    fn repeat_newest(&mut self, now: Instant) -> Option<Vec<u8>> {
        while let Some(transmission) = self.flight.pop_back() {
            if self.in_flight(transmission).is_some() {
                return self.retransmit(transmission.0, now);
            }
        }
        None
    }

    fn detect_losses(&mut self, now: Instant) {
        while let Some(&oldest) = self.flight.front() {
            if let Some(sent) = self.in_flight(oldest) {
                if self.loss_due().is_none_or(|due| now < due) {
                    return;
                }
                let (bytes, sent_at) = (sent.packet.len(), sent.stamp.sent_at);
                self.flight_bytes -= bytes;
                self.lost.insert(oldest.0);
                self.model.on_lost(sent_at);
            }
            self.flight.pop_front();
        }
    }

    /// When the oldest transmission counts as lost.
    fn loss_due(&self) -> Option<Instant> {
        let oldest = self.in_flight(*self.flight.front()?)?;
        let overtaken = oldest.serial < self.acknowledged_serial;
        overtaken.then(|| oldest.stamp.sent_at + self.model.loss_delay())
    }

    fn probe_due(&self) -> Option<Instant> {
        let first = self.model.probe_delay().max(self.retained_delay);
        let backoff = first.saturating_mul(1 << self.probes.min(8));
        let delay = backoff.min(PROBE_INTERVAL_MAX).max(first);
        (!self.flight.is_empty()).then(|| self.active_at + delay)
    }

    fn in_flight(&self, (number, serial): (u64, u64)) -> Option<&Sent> {
        let sent = self.sent.get(self.index(number)?)?.as_ref();
        sent.filter(|sent| sent.serial == serial)
    }

    fn index(&self, number: u64) -> Option<usize> {
        usize::try_from(number.checked_sub(self.base)?).ok()
    }
}
