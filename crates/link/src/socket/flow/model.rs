//! Congestion control from a measured rate and round trip, after BBR (draft-ietf-ccwg-bbr).
//!
//! The sender paces at the highest recent delivery rate. Every few round trips it tries a higher
//! rate, and then drains the queue that this built. Occasional loss changes nothing; more than
//! [`LOSS_TOLERATED_PERCENT`] lowers the rate.
//!
//! On a slow path even the smallest window takes seconds, so a second limit keeps the queue within
//! [`QUEUE_DELAY_MAX`]. It follows each round trip, and so also a rate that falls a thousandfold.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::receiver::ACK_DELAY;

const PACKET_BYTES: f64 = 1_228.0;
const WINDOW_INITIAL_BYTES: f64 = 32.0 * PACKET_BYTES;
const WINDOW_MIN_BYTES: f64 = 4.0 * PACKET_BYTES;

/// The longest queue that the sender keeps, unless two packets take longer.
const QUEUE_DELAY_MAX: Duration = Duration::from_millis(400);

/// A packet leaves while less than the limit is in flight, so this allows two, and half of it one.
const QUEUE_LIMIT_MIN_BYTES: f64 = 1.5 * PACKET_BYTES;

/// Two round trips are equal if they differ by at most this fraction of the first.
const EQUAL_RTT_DIVISOR: u32 = 16;

/// The growth of the bytes in flight that would have lengthened a queue of the sender's own. A round trip that shows no
/// queue needs more, because the path may only have been filling up.
const LOAD_GROWTH_QUEUED: f64 = 1.25;
const LOAD_GROWTH_UNQUEUED: f64 = 1.5;

/// The queue limit on a path that has proved to be long, as a multiple of the bytes in flight.
const LONG_PATH_GAIN: f64 = 4.0;

/// Assumed until it is measured.
const RTT_INITIAL: Duration = Duration::from_millis(100);

/// How long the shortest round trip is trusted.
const MIN_RTT_LIFETIME: Duration = Duration::from_secs(10);

/// Allows for delayed acknowledgements and late timers. Also the length of the longest burst.
const JITTER: Duration = Duration::from_millis(4);

/// The longest gap between bunched acknowledgements that the window covers.
const BUNCHING_MAX: Duration = Duration::from_millis(100);

/// Rounds whose delivery rates are remembered.
const RATE_ROUNDS: usize = 10;

/// Rounds between attempts at a higher rate.
const CRUISE_ROUNDS: u8 = 6;

/// The most rounds that the other phases last, or that the rate may stagnate during startup.
const PHASE_ROUNDS: u8 = 3;

/// Loss above this share, plus [`LOSS_TOLERATED_PACKETS`], means congestion.
const LOSS_TOLERATED_PERCENT: u64 = 2;
const LOSS_TOLERATED_PACKETS: u64 = 3;

/// Loss is counted over whole rounds with at least so many packets.
const LOSS_SAMPLE_PACKETS: u64 = 100;

/// The lowest factor by which congestion changes the rate in one round.
const BACKOFF: f64 = 0.7;

/// Slows the sender while the round trip shows a queue. The highest recent rate overestimates the
/// path, and control messages would wait in the queue that this builds.
const QUEUED_GAIN: f64 = 0.88;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Doubles the rate each round.
    Startup,
    /// Empties the bottleneck's queue.
    Drain,
    Cruise,
    /// Tries a higher rate.
    Probe,
    /// Halves the window, to measure the round trip without a queue.
    Refresh,
}

/// The model's counters when a packet was sent.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stamp {
    pub(super) sent_at: Instant,
    delivered: Delivered,
    flight_bytes: usize,
    /// The sender had too little to send, so the rate says little about the path.
    app_limited: bool,
}

#[derive(Debug, Clone, Copy)]
struct Delivered {
    bytes: u64,
    at: Instant,
    /// When the newest delivered packet was sent.
    sent_at: Instant,
}

#[derive(Debug)]
pub(super) struct Model {
    phase: Phase,
    phase_rounds: u8,
    /// The phase that follows a refresh.
    after_refresh: Phase,
    /// The rate against which growth is judged.
    reference_rate: f64,
    /// The highest delivery rate of each recent round, in bytes per second.
    rates: VecDeque<f64>,
    round_rate: f64,
    /// Whether the path limited any sample of this round.
    round_saturated: bool,
    round_start: Delivered,
    /// For each recent round, the most bytes that were acknowledged ahead of the rate.
    bunched_bytes: [f64; RATE_ROUNDS],
    /// Since when acknowledgements are ahead of the rate.
    bunch_start: Delivered,
    delivered: Delivered,
    app_limited_until_bytes: u64,
    /// Packets whose fate became known in the current loss sample.
    arrived_packets: u64,
    lost_packets: u64,
    backed_off_at: Instant,
    /// The bytes in flight that fill the path and [`QUEUE_DELAY_MAX`]; infinite until that queue is seen.
    queue_limit_bytes: f64,
    /// The bytes that had been delivered when that queue was last seen.
    queued_at_bytes: u64,
    /// The least bytes in flight among the latest packets whose long round trips were equal, and that round trip.
    plateau: Option<(f64, Duration)>,
    min_rtt: Duration,
    min_rtt_at: Option<Instant>,
    latest_rtt: Duration,
    smoothed_rtt: Duration,
    rtt_variation: Duration,
}

impl Model {
    pub(super) fn new(now: Instant) -> Self {
        let delivered = Delivered {
            bytes: 0,
            at: now,
            sent_at: now,
        };
        Self {
            phase: Phase::Startup,
            phase_rounds: 0,
            after_refresh: Phase::Cruise,
            reference_rate: 0.0,
            rates: VecDeque::new(),
            round_rate: 0.0,
            round_saturated: false,
            round_start: delivered,
            bunched_bytes: [0.0; RATE_ROUNDS],
            bunch_start: delivered,
            delivered,
            app_limited_until_bytes: 0,
            arrived_packets: 0,
            lost_packets: 0,
            backed_off_at: now,
            queue_limit_bytes: f64::INFINITY,
            queued_at_bytes: 0,
            plateau: None,
            min_rtt: RTT_INITIAL,
            min_rtt_at: None,
            latest_rtt: RTT_INITIAL,
            smoothed_rtt: RTT_INITIAL,
            rtt_variation: RTT_INITIAL / 2,
        }
    }

    pub(super) fn min_rtt(&self) -> Duration {
        self.min_rtt
    }

    /// Whether a reply typically takes this long on the path without a queue. False until the path is measured.
    pub(super) fn is_near_min_rtt(&self, delay: Duration) -> bool {
        self.min_rtt_at.is_some() && delay.abs_diff(self.min_rtt) <= self.min_rtt / 2
    }

    pub(super) fn queue_limit_bytes(&self) -> usize {
        self.queue_limit_bytes as usize
    }

    /// Whether the path is so slow that a needless packet costs noticeable time.
    pub(super) fn is_slow(&self) -> bool {
        self.queue_limit_bytes < WINDOW_INITIAL_BYTES
    }

    pub(super) fn loss_delay(&self) -> Duration {
        self.smoothed_rtt.max(self.latest_rtt) * 5 / 4
    }

    pub(super) fn probe_delay(&self) -> Duration {
        self.smoothed_rtt + (4 * self.rtt_variation).max(JITTER) + ACK_DELAY
    }

    /// How long an acknowledgement may take. The smoothed round trip lags behind a path that has become slow, on which
    /// a packet also waits behind another.
    pub(super) fn longest_round_trip(&self) -> Duration {
        match self.is_slow() {
            true => self.probe_delay().max(2 * self.latest_rtt),
            false => self.probe_delay(),
        }
    }

    pub(super) fn pacing_bytes_per_s(&self) -> f64 {
        let (gain, floor_bytes) = match self.phase {
            Phase::Startup => (2.77, WINDOW_INITIAL_BYTES),
            Phase::Drain => (0.75, WINDOW_MIN_BYTES),
            Phase::Cruise if self.latest_rtt > self.min_rtt + JITTER => {
                (QUEUED_GAIN, WINDOW_MIN_BYTES)
            }
            Phase::Cruise | Phase::Refresh => (1.0, WINDOW_MIN_BYTES),
            Phase::Probe => (1.25, WINDOW_MIN_BYTES),
        };
        let floor = floor_bytes / (self.smoothed_rtt + JITTER).as_secs_f64();
        gain * self.rate().max(floor)
    }

    pub(super) fn burst_bytes(&self) -> f64 {
        (self.pacing_bytes_per_s() * JITTER.as_secs_f64()).max(WINDOW_MIN_BYTES)
    }

    /// The longest burst with which a sender that ran late makes up for it.
    pub(super) fn catch_up_bytes(&self) -> f64 {
        let bytes = self.pacing_bytes_per_s() * (self.min_rtt / 4).as_secs_f64();
        bytes.max(self.burst_bytes())
    }

    /// The most bytes in flight. Wi-Fi and busy hosts acknowledge in bunches; a window that ran out
    /// between them would lower the measured rate, and that in turn the window.
    pub(super) fn window_bytes(&self) -> usize {
        let (gain, floor_bytes) = match self.phase {
            Phase::Startup => (2.0, WINDOW_INITIAL_BYTES),
            Phase::Refresh => (0.5, WINDOW_MIN_BYTES),
            Phase::Drain | Phase::Cruise | Phase::Probe => (1.5, WINDOW_MIN_BYTES),
        };
        let bunched = self
            .bunched_bytes
            .iter()
            .filter(|_| self.phase != Phase::Refresh);
        let bunched = bunched.copied().fold(0.0, f64::max);
        let bunched = bunched.min(self.rate() * BUNCHING_MAX.as_secs_f64());
        let window = (gain * self.path_bytes() + bunched).max(floor_bytes);
        window.min(gain.min(1.0) * self.queue_limit_bytes) as usize
    }

    pub(super) fn on_sent(&mut self, flight_bytes: usize, now: Instant) -> Stamp {
        if flight_bytes == 0 {
            (self.delivered.at, self.delivered.sent_at) = (now, now);
        }
        // Startup's window may exceed the lanes' credit. It would then never end, and keep a queue.
        let overfull = self.phase == Phase::Startup
            && flight_bytes as f64 > (1.25 * self.path_bytes()).max(WINDOW_INITIAL_BYTES);
        Stamp {
            sent_at: now,
            delivered: self.delivered,
            flight_bytes,
            app_limited: !overfull && self.delivered.bytes <= self.app_limited_until_bytes,
        }
    }

    /// The sender sends less than it could: it has nothing, or ran late.
    pub(super) fn on_idle(&mut self, flight_bytes: usize) {
        self.app_limited_until_bytes = self.delivered.bytes + flight_bytes as u64;
    }

    pub(super) fn on_lost(&mut self, sent_at: Instant) {
        self.plateau = None;
        // Earlier packets were sent at the rate that was already given up.
        self.lost_packets += u64::from(sent_at >= self.backed_off_at);
    }

    pub(super) fn on_delivered(&mut self, packets: u64, bytes: usize, now: Instant) {
        self.arrived_packets += packets;
        self.delivered.at = now;
        let expected = self.rate() * (now - self.bunch_start.at).as_secs_f64();
        let ahead = (self.delivered.bytes - self.bunch_start.bytes) as f64 - expected;
        if ahead <= 0.0 {
            self.bunch_start = self.delivered;
        }
        let [bunched, ..] = &mut self.bunched_bytes;
        *bunched = bunched.max(ahead.max(0.0) + bytes as f64);
        self.delivered.bytes += bytes as u64;
    }

    /// Tells a long path from a slow one, on which the queue limit would hold the sender to two packets per round trip.
    ///
    /// In this sender's own queue, a packet waits longer the more is in flight. A full queue is the exception, but it
    /// drops packets, so an acknowledgement with gaps proves nothing.
    pub(super) fn detect_long_path(
        &mut self,
        stamp: Stamp,
        bytes: usize,
        has_gaps: bool,
        now: Instant,
    ) {
        let rtt = now - stamp.sent_at;
        let load = (stamp.flight_bytes + bytes) as f64;
        let plateau = self.plateau.take();
        if has_gaps || rtt < QUEUE_DELAY_MAX {
            return;
        }
        let plateau = plateau.filter(|&(least_load, first_rtt)| {
            load >= least_load && rtt.abs_diff(first_rtt) <= first_rtt / EQUAL_RTT_DIVISOR
        });
        self.plateau = plateau.or(Some((load, rtt)));
        let Some((least_load, _)) = plateau else {
            return;
        };
        // A refresh takes several seconds on such a path, and this sender has no queue that it could drain.
        if stamp.app_limited && rtt <= self.min_rtt + self.min_rtt / EQUAL_RTT_DIVISOR {
            self.min_rtt_at = Some(now);
        }
        let growth = if rtt > self.min_rtt + QUEUE_DELAY_MAX {
            LOAD_GROWTH_QUEUED
        } else {
            LOAD_GROWTH_UNQUEUED
        };
        if load >= growth * least_load && self.is_slow() {
            self.plateau = Some((load, rtt));
            self.min_rtt = rtt;
            self.min_rtt_at = Some(now);
            self.smoothed_rtt = rtt;
            self.queue_limit_bytes = self.queue_limit_bytes.max(LONG_PATH_GAIN * load);
            self.reference_rate = 0.0;
            self.enter(Phase::Startup);
        }
    }

    pub(super) fn on_round_trip(&mut self, sent_at: Instant, now: Instant) {
        let rtt = now - sent_at;
        if self.min_rtt_at.is_none() {
            (self.smoothed_rtt, self.rtt_variation) = (rtt, rtt / 2);
        }
        self.rtt_variation = (3 * self.rtt_variation + self.smoothed_rtt.abs_diff(rtt)) / 4;
        self.smoothed_rtt = (7 * self.smoothed_rtt + rtt) / 8;
        self.latest_rtt = rtt;
        let expired = self.min_rtt_at.is_none_or(|at| now > at + MIN_RTT_LIFETIME);
        if expired || rtt < self.min_rtt {
            (self.min_rtt, self.min_rtt_at) = (rtt, Some(now));
        }
        // A sender with little data stays in startup, where a slow path's queue must not count as its round trip.
        if expired && (self.phase != Phase::Startup || self.is_slow()) {
            self.after_refresh = match self.phase {
                Phase::Startup => Phase::Startup,
                Phase::Refresh => self.after_refresh,
                Phase::Drain | Phase::Cruise | Phase::Probe => Phase::Cruise,
            };
            self.enter(Phase::Refresh);
        }
    }

    /// Takes the newest packet of an acknowledgement, after [`on_delivered`](Self::on_delivered).
    pub(super) fn on_sample(&mut self, stamp: Stamp, flight_bytes: usize, now: Instant) {
        let before = stamp.delivered;
        self.delivered.sent_at = stamp.sent_at;
        // Acknowledgements can arrive in bunches, so the slower of sending and arriving counts.
        let interval = (now - before.at).max(stamp.sent_at - before.sent_at);
        let interval = interval.max(self.min_rtt).max(Duration::from_micros(1));
        let rate = (self.delivered.bytes - before.bytes) as f64 / interval.as_secs_f64();
        self.limit_queue(rate, now - stamp.sent_at);
        self.round_rate = self.round_rate.max(rate);
        self.round_saturated |= !stamp.app_limited;
        if before.bytes >= self.round_start.bytes && now >= self.round_start.at + JITTER {
            self.end_round(now);
        }
        // What the drain leaves in the queue adds to the next probe, which a shallow queue then drops.
        let drained_bytes = self.rate() * (self.min_rtt + JITTER / 4).as_secs_f64();
        if self.phase == Phase::Drain && flight_bytes as f64 <= drained_bytes {
            self.enter(Phase::Cruise);
        }
    }

    /// Forgets the rate, after the path was silent. What the outage lost is no sign of congestion.
    pub(super) fn restart(&mut self, now: Instant) {
        self.rates.clear();
        (self.round_rate, self.reference_rate) = (0.0, 0.0);
        (self.backed_off_at, self.lost_packets) = (now, 0);
        self.enter(Phase::Startup);
    }

    /// The path delivered `rate` bytes a second, with a round trip of `rtt`.
    fn limit_queue(&mut self, rate: f64, rtt: Duration) {
        let target = self.min_rtt + QUEUE_DELAY_MAX;
        let fitting = rate * target.as_secs_f64();
        if rtt > target {
            self.queue_limit_bytes = fitting.max(QUEUE_LIMIT_MIN_BYTES);
            self.queued_at_bytes = self.delivered.bytes;
        } else if self.phase != Phase::Refresh {
            // A refresh starts from a shortest round trip that includes the queue.
            // A token bucket passes the first packets after a pause at once, so a few prove no higher rate.
            let unqueued_bytes = (self.delivered.bytes - self.queued_at_bytes) as f64;
            let proven = fitting.min(unqueued_bytes / 2.0);
            self.queue_limit_bytes = proven.max(self.queue_limit_bytes);
        }
    }

    fn rate(&self) -> f64 {
        self.rates.iter().copied().fold(self.round_rate, f64::max)
    }

    /// The bandwidth-delay product.
    fn path_bytes(&self) -> f64 {
        self.rate() * (self.min_rtt + JITTER).as_secs_f64()
    }

    fn end_round(&mut self, now: Instant) {
        let rate = self.rate();
        let start = std::mem::replace(&mut self.round_start, self.delivered);
        let round_rate = std::mem::take(&mut self.round_rate);
        let saturated = std::mem::take(&mut self.round_saturated);
        if saturated || round_rate >= rate {
            self.rates.truncate(RATE_ROUNDS - 1);
            self.rates.push_front(round_rate);
        }
        self.bunched_bytes.rotate_right(1);
        let [bunched, ..] = &mut self.bunched_bytes;
        *bunched = 0.0;
        let tolerated =
            LOSS_TOLERATED_PACKETS + self.arrived_packets * LOSS_TOLERATED_PERCENT / 100;
        let congested = self.lost_packets > tolerated;
        if congested || self.arrived_packets >= LOSS_SAMPLE_PACKETS {
            (self.arrived_packets, self.lost_packets) = (0, 0);
        }
        if !congested {
            return self.advance(saturated);
        }
        let average = (self.delivered.bytes - start.bytes) as f64 / (now - start.at).as_secs_f64();
        self.rates = [average.max(BACKOFF * rate).min(rate)].into();
        (self.backed_off_at, self.reference_rate) = (now, rate);
        self.bunch_start = self.delivered;
        self.enter(Phase::Drain);
    }

    /// Moves through the phases after a round without congestion.
    fn advance(&mut self, saturated: bool) {
        let rate = self.rate();
        if saturated || self.phase != Phase::Startup {
            self.phase_rounds += 1;
        }
        match self.phase {
            Phase::Startup if rate > 1.25 * self.reference_rate => {
                (self.reference_rate, self.phase_rounds) = (rate, 0);
            }
            Phase::Startup if self.phase_rounds >= PHASE_ROUNDS => {
                self.reference_rate = rate;
                self.enter(Phase::Drain);
            }
            Phase::Drain if self.phase_rounds >= PHASE_ROUNDS => self.enter(Phase::Cruise),
            Phase::Refresh if self.phase_rounds >= PHASE_ROUNDS => self.enter(self.after_refresh),
            // A probe that succeeded is repeated at once.
            Phase::Cruise
                if self.phase_rounds >= CRUISE_ROUNDS || rate > 1.12 * self.reference_rate =>
            {
                self.reference_rate = rate;
                self.enter(Phase::Probe);
            }
            Phase::Probe => self.enter(Phase::Drain),
            Phase::Startup | Phase::Drain | Phase::Cruise | Phase::Refresh => {}
        }
    }

    fn enter(&mut self, phase: Phase) {
        (self.phase, self.phase_rounds) = (phase, 0);
    }
}
