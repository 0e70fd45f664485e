//! Two ends on a simulated path, in virtual time.

use std::collections::VecDeque;
use std::time::Duration;

use proptest::prelude::*;

use super::packet::WINDOW_PACKETS;
use super::receiver::EARLY_RECORDS_MAX;
use super::sacks::{SACK_INTERVAL, SACK_RECORD_BYTES};
use super::*;

const RECORD_BYTES: usize = 1_225;

/// The records of one message.
const MESSAGE_RECORDS: u64 = 50;

/// The resolution of the runtime's timers.
const TICK: Duration = Duration::from_millis(1);

fn record(number: u64) -> Vec<u8> {
    let mut record = [&[23, 0xfe, 0xfd, 0, 1][..], &number.to_be_bytes()].concat();
    record.resize(RECORD_BYTES, 0);
    record
}

/// Two ends whose DTLS handshake has not ended.
fn early_ends(now: Instant) -> [Flow; 2] {
    [
        Flow::new([1; 8], [2; 8], now),
        Flow::new([2; 8], [1; 8], now),
    ]
}

fn ends(now: Instant) -> [Flow; 2] {
    let mut ends = early_ends(now);
    for end in &mut ends {
        end.release();
    }
    ends
}

#[derive(Debug, Clone, Copy)]
struct Path {
    kbit: u32,
    rtt_ms: u64,
    queue_ms: u64,
    /// A token bucket saves this much idle time, and passes packets at once for it.
    burst_ms: u64,
    loss_percent: u64,
    /// Packets are delayed by up to this much more, which reorders them.
    jitter_ms: u64,
    /// How long each end does not run, out of every 50 ms.
    busy_ms: u32,
}

const WIDE: Path = Path {
    kbit: 200_000,
    rtt_ms: 40,
    queue_ms: 50,
    burst_ms: 0,
    loss_percent: 0,
    jitter_ms: 0,
    busy_ms: 0,
};

const NARROW: Path = Path {
    kbit: 20_000,
    queue_ms: 20,
    ..WIDE
};

/// End 0 sends `records` to end 1, as fast as it has room.
struct Simulation {
    path: Path,
    now: Instant,
    ends: [Flow; 2],
    wires: [VecDeque<(Instant, Vec<u8>)>; 2],
    free_at: [Instant; 2],
    random: overlane_core::Seeded,
    records: u64,
    sent: u64,
    delivered: u64,
    delivered_at: Instant,
    sent_at: VecDeque<Instant>,
}

#[derive(Debug, Default)]
struct Figures {
    /// Of the path's rate.
    share: f64,
    overflow_percent: f64,
    /// Bytes that end 0 sent for each byte that was delivered.
    cost: f64,
    longest_stall_ms: u128,
    /// From `send` to delivery.
    longest_delay_ms: u128,
}

impl Simulation {
    fn new(path: Path, seed: u64) -> Self {
        let now = Instant::now();
        Self {
            path,
            now,
            ends: ends(now),
            wires: Default::default(),
            free_at: [now; 2],
            random: overlane_core::Seeded::new(seed),
            records: u64::MAX,
            sent: 0,
            delivered: 0,
            delivered_at: now,
            sent_at: VecDeque::new(),
        }
    }

    /// Returns whether the queue had room.
    fn carry(&mut self, from: usize, packet: Vec<u8>) -> bool {
        let (path, start) = (self.path, self.free_at[from].max(self.now));
        if start - self.now > Duration::from_millis(path.queue_ms) {
            return false;
        }
        self.free_at[from] = start + Duration::from_millis(8) * packet.len() as u32 / path.kbit;
        let delay_us = path.rtt_ms * 500 + self.random.below(path.jitter_ms * 1_000 + 1);
        let wait =
            (self.free_at[from] - self.now).saturating_sub(Duration::from_millis(path.burst_ms));
        let due = self.now + wait + Duration::from_micros(delay_us);
        if self.random.below(100) >= path.loss_percent {
            let at = self.wires[from].partition_point(|it| it.0 <= due);
            self.wires[from].insert(at, (due, packet));
        }
        true
    }

    fn run(&mut self, ms: u32) -> Figures {
        let (mut figures, before) = (Figures::default(), self.delivered);
        let (mut packets, mut overflows, mut sent_bytes) = (0, 0, 0);
        // A packet takes so long on a slow path that coarser steps lose nothing.
        let step = if self.path.kbit < 100 { 20 } else { 1 };
        for tick in (0..ms).step_by(step) {
            self.now += TICK * step as u32;
            let now = self.now;
            for side in 0..2 {
                if (tick + 20 * side as u32) % 50 < self.path.busy_ms {
                    continue;
                }
                let mut arrived = false;
                while self.wires[1 - side].front().is_some_and(|it| it.0 <= now) {
                    let (_, packet) = self.wires[1 - side].pop_front().unwrap();
                    arrived = true;
                    self.ends[side].receive(&packet, now, |it| {
                        assert!(it == record(self.delivered), "out of order");
                        (self.delivered, self.delivered_at) = (self.delivered + 1, now);
                        let delay = now - self.sent_at.pop_front().unwrap();
                        figures.longest_delay_ms = figures.longest_delay_ms.max(delay.as_millis());
                    });
                }
                while side == 0 && self.sent < self.records && self.ends[0].has_room() {
                    arrived = true;
                    for _ in 0..MESSAGE_RECORDS.min(self.records - self.sent) {
                        self.ends[0].send(&record(self.sent));
                        self.sent_at.push_back(now);
                        self.sent += 1;
                    }
                }
                // As in the socket, only input or a timeout leads to polling.
                if arrived || self.ends[side].poll_timeout().is_some_and(|due| due <= now) {
                    while let Some(packet) = self.ends[side].poll_transmit(now) {
                        packets += 1;
                        sent_bytes += if side == 0 { packet.len() } else { 0 };
                        overflows += u32::from(!self.carry(side, packet));
                    }
                    assert!(self.ends[side].poll_timeout().is_none_or(|due| due > now));
                }
            }
            let stall_ms = (now - self.delivered_at).as_millis();
            figures.longest_stall_ms = figures.longest_stall_ms.max(stall_ms);
        }
        let bits = (self.delivered - before) as f64 * RECORD_BYTES as f64 * 8.0;
        figures.share = bits / f64::from(ms) / f64::from(self.path.kbit);
        figures.cost = sent_bytes as f64 * 8.0 / bits;
        figures.overflow_percent = 100.0 * f64::from(overflows) / f64::from(packets.max(1));
        figures
    }
}

#[test]
#[ignore = "slow"]
fn sim_a_path_fills_quickly_with_a_short_queue() {
    let near = Path {
        rtt_ms: 1,
        ..NARROW
    };
    for (path, delay_max_ms) in [(WIDE, 55), (NARROW, 80), (near, 55)] {
        let mut simulation = Simulation::new(path, 1);
        let start = simulation.run(1_000);
        assert!(start.longest_stall_ms < 200, "{path:?} {start:?}");
        let steady = simulation.run(1_000);
        assert!(steady.share > 0.95, "{path:?} {steady:?}");
        assert!(steady.overflow_percent < 1.0, "{path:?} {steady:?}");
        assert!(
            steady.longest_delay_ms < delay_max_ms,
            "{path:?} {steady:?}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn sim_an_overestimated_rate_leaves_no_standing_queue() {
    let mut simulation = Simulation::new(WIDE, 1);
    simulation.run(2_000);
    simulation.path.kbit = 185_000;
    let figures = simulation.run(800);
    assert!(figures.share > 0.95, "{figures:?}");
    // Pacing at the remembered rate would let it grow to 60 ms.
    assert!(figures.longest_delay_ms < 50, "{figures:?}");
}

#[test]
#[ignore = "slow"]
fn sim_occasional_loss_does_not_lower_the_rate() {
    for path in [WIDE, NARROW] {
        let mut simulation = Simulation::new(
            Path {
                loss_percent: 1,
                ..path
            },
            7,
        );
        simulation.run(1_000);
        let steady = simulation.run(2_000);
        assert!(steady.share > 0.85, "{path:?} {steady:?}");
        assert!(steady.longest_stall_ms < 250, "{path:?} {steady:?}");
    }
}

#[test]
fn sim_the_rate_tracks_the_path_and_survives_an_outage() {
    let mut simulation = Simulation::new(NARROW, 1);
    simulation.run(1_000);
    for (mbit, loss_percent) in [(2, 0), (20, 0), (20, 100), (20, 0)] {
        simulation.path = Path {
            kbit: mbit * 1_000,
            loss_percent,
            ..NARROW
        };
        simulation.run(2_500);
        let settled = simulation.run(1_000);
        if loss_percent == 0 {
            assert!(settled.share > 0.85, "{mbit} {settled:?}");
            assert!(settled.overflow_percent < 5.0, "{mbit} {settled:?}");
        }
    }
}

#[test]
fn sim_ends_that_often_run_late_keep_most_of_the_rate() {
    let mut simulation = Simulation::new(NARROW, 1);
    simulation.run(1_000);
    simulation.path.busy_ms = 20;
    simulation.run(4_000);
    let figures = simulation.run(1_000);
    assert!(figures.share > 0.6, "{figures:?}");
}

#[test]
fn sim_startup_ends_although_credit_limits_the_sender() {
    let mut simulation = Simulation::new(WIDE, 1);
    for _ in 0..1_500 {
        simulation.records = simulation.delivered + 1_000;
        simulation.run(1);
    }
    // 2 ms at the path's rate are 50 kB, and at startup's pace 138 kB.
    let backlog_bytes = simulation.ends[0].sender.backlog_max_bytes();
    assert!((35_000..87_000).contains(&backlog_bytes), "{backlog_bytes}");
}

#[test]
fn sim_heavy_loss_counts_as_congestion() {
    let mut simulation = Simulation::new(NARROW, 3);
    simulation.run(1_000);
    simulation.path.loss_percent = 25;
    simulation.run(3_000);
    let figures = simulation.run(1_000);
    assert!(figures.share > 0.0 && figures.share < 0.2, "{figures:?}");
}

/// Slow lines with shallow, ordinary and very deep buffers.
fn slow_paths() -> impl Iterator<Item = Path> {
    let lines = [16, 32, 64]
        .into_iter()
        .flat_map(|kbit| [(kbit, 100), (kbit, 600)]);
    lines.flat_map(|(kbit, rtt_ms)| {
        [700, 1_000, 30_000].map(|queue_ms| Path {
            kbit,
            rtt_ms,
            queue_ms,
            ..WIDE
        })
    })
}

/// Fails with the figures of every path that is not filled, or costs a quarter more than its data,
/// as TCP does on such lines.
fn assert_filled(run: impl Fn(Path) -> Figures) {
    let figures = slow_paths().map(|path| (path, run(path)));
    let poor = |it: &Figures| it.share < 0.8 || it.cost > 1.25 || it.longest_stall_ms > 8_000;
    let poor: Vec<_> = figures
        .filter(|it| poor(&it.1))
        .map(|it| format!("{it:.2?}"))
        .collect();
    assert!(poor.is_empty(), "{}", poor.join("\n"));
}

#[test]
fn sim_a_slow_path_is_filled_with_few_retransmissions() {
    assert_filled(|path| {
        let mut simulation = Simulation::new(path, 1);
        // SCTP starts with four records, and doubles its window each round trip.
        while simulation.delivered < 32 {
            simulation.records = 4 + 2 * simulation.delivered;
            simulation.run(100);
        }
        simulation.records = u64::MAX;
        simulation.run(60_000)
    });
}

#[test]
fn sim_the_rate_tracks_a_thousandfold_slowdown() {
    let slow = Path {
        kbit: 16,
        queue_ms: 1_000,
        ..NARROW
    };
    let mut simulation = Simulation::new(NARROW, 1);
    simulation.run(2_000);
    simulation.path = slow;
    simulation.run(10_000);
    let figures = simulation.run(30_000);
    assert!(figures.share > 0.8 && figures.cost < 1.2, "{figures:?}");
    simulation.path = NARROW;
    simulation.run(10_000);
    let figures = simulation.run(1_000);
    assert!(figures.share > 0.85, "{figures:?}");
}

/// A line that a router limits with a token bucket, whose queue holds two packets.
const SHAPED: Path = Path {
    kbit: 16,
    rtt_ms: 1,
    queue_ms: 1_900,
    burst_ms: 800,
    ..WIDE
};

/// A fast path that has just become [`SHAPED`].
fn newly_shaped() -> Simulation {
    let mut simulation = Simulation::new(
        Path {
            rtt_ms: 1,
            ..NARROW
        },
        1,
    );
    for _ in 0..20 {
        simulation.records = simulation.sent + 1;
        simulation.run(20);
    }
    simulation.path = SHAPED;
    simulation
}

#[test]
fn sim_a_token_bucket_is_not_taken_for_a_fast_path() {
    for records in [4, 6, 9, 16, 26] {
        let mut simulation = newly_shaped();
        let mut transfer = |records: u32| {
            simulation.records += u64::from(records);
            simulation.run(700 * records + 1_000).cost
        };
        transfer(3);
        let cost = (0..10).map(|_| transfer(records)).sum::<f64>() / 10.0;
        assert!(cost < 1.05, "{records} {cost}");
    }
}

#[test]
fn startup_does_not_take_a_slow_queue_for_the_round_trip() {
    let mut now = Instant::now();
    let mut model = model::Model::new(now);
    model.on_round_trip(now, now + TICK);
    let mut flight = VecDeque::from([model.on_sent(0, now)]);
    for packet in 0..100 {
        now += Duration::from_millis(640);
        let stamp = flight.pop_front().unwrap();
        model.on_delivered(1, RECORD_BYTES, now);
        model.on_round_trip(stamp.sent_at, now);
        model.on_sample(stamp, flight.len() * RECORD_BYTES, now);
        // SCTP's small window leaves the sender idle, which keeps it in startup.
        model.on_idle(flight.len() * RECORD_BYTES);
        while flight.len() * RECORD_BYTES < model.window_bytes() {
            flight.push_back(model.on_sent(flight.len() * RECORD_BYTES, now));
        }
        assert!(flight.len() <= 2, "{packet} {model:?}");
    }
}

#[test]
fn sim_single_packets_measure_a_round_trip_that_has_grown() {
    let mut simulation = newly_shaped();
    simulation.path = Path {
        rtt_ms: 300,
        ..NARROW
    };
    let costs = [(); 8].map(|()| {
        simulation.records += 1;
        simulation.run(2_000).cost
    });
    assert!(costs[1..].iter().all(|cost| *cost < 1.05), "{costs:?}");
}

#[test]
fn sim_a_path_that_has_become_longer_is_not_taken_for_a_queue() {
    for (before_ms, after_ms) in [(40, 1_540), (1_200, 2_400)] {
        let path = |rtt_ms| Path { rtt_ms, ..NARROW };
        let mut simulation = Simulation::new(path(before_ms), 1);
        simulation.records = 0;
        let mut stream = |rtt_ms, records| {
            simulation.path = path(rtt_ms);
            let delays = (0..records).map(|_| {
                simulation.records += 1;
                simulation.run(100).longest_delay_ms
            });
            delays.max().unwrap()
        };
        stream(before_ms, 50);
        let added_ms = stream(after_ms, 150) - u128::from(after_ms / 2);
        assert!(added_ms < 2_500, "{before_ms}: {added_ms}");
    }
}

#[test]
fn sim_a_path_that_has_become_longer_while_it_was_idle_is_filled() {
    let mut simulation = newly_shaped();
    simulation.path = Path {
        rtt_ms: 1_200,
        ..NARROW
    };
    for _ in 0..3 {
        simulation.records += 1;
        simulation.run(2_000);
    }
    simulation.records += 100;
    simulation.run(10_000);
    assert_eq!(simulation.delivered, simulation.records);
}

#[test]
fn sim_one_lost_packet_is_no_stall_on_a_path_that_has_become_slow() {
    let mut simulation = newly_shaped();
    simulation.records += 3;
    simulation.run(1_000);
    // MTU probes begin after two such round trips, and would displace two more packets.
    let round_trip = simulation.ends[0].status().round_trip;
    assert!(round_trip > Duration::from_millis(800), "{round_trip:?}");
}

#[test]
fn law_acks_overtake_data_within_the_replay_window() {
    let numbered = |sequence: u64, bytes| record(sequence << 16)[..bytes].to_vec();
    let window = REPLAY_WINDOW_RECORDS as u64;
    let mut simulation = Simulation::new(slow_paths().next().unwrap(), 1);
    simulation.records = 8;
    simulation.run(30_000);
    let ([a, b], mut now) = (&mut simulation.ends, simulation.now);
    for (sequence, bytes) in [
        (1, RECORD_BYTES),
        (2, 65),
        (3, 73),
        (window, 69),
        (window + 1, 65),
    ] {
        a.send(&numbered(sequence, bytes));
    }
    let mut arrived = Vec::new();
    for _ in 0..10 {
        now += Duration::from_millis(100);
        while let Some(packet) = a.poll_transmit(now) {
            b.receive(&packet, now, |it| {
                arrived.push(u64::from(it[9]) << 8 | u64::from(it[10]))
            });
        }
    }
    assert_eq!(arrived, [2, window, 1, 3, window + 1]);
}

#[test]
fn law_the_newest_sack_leaves_within_the_interval_and_before_later_records() {
    let start = Instant::now();
    let [mut near, mut far] = ends(start);
    let mut exchange = |records: &[(u64, usize)], now| {
        for &(number, bytes) in records {
            near.send(&record(number)[..bytes]);
        }
        let mut arrived = Vec::new();
        while let Some(packet) = near.poll_transmit(now) {
            far.receive(&packet, now, |record| arrived.push(record[12]));
        }
        (arrived, near.poll_timeout())
    };
    let sack = |number| (number, SACK_RECORD_BYTES);
    let due = start + SACK_INTERVAL;
    assert_eq!(exchange(&[sack(1)], start).0, [1]);
    assert_eq!(exchange(&[sack(2), sack(3)], start), (vec![], Some(due)));
    assert_eq!(exchange(&[], due).0, [3]);
    assert_eq!(
        exchange(&[sack(4), sack(5), (6, 69), (7, 61), sack(8)], due).0,
        [5, 6, 7]
    );
    assert_eq!(exchange(&[], due + SACK_INTERVAL).0, [8]);
}

#[test]
fn packets_have_the_documented_layout_and_tag() {
    let now = Instant::now();
    let [mut a, mut b] = ends(now);
    let packets = [0, 1, 2].map(|number| {
        a.send(&record(number));
        a.poll_transmit(now).unwrap()
    });
    assert_eq!(packets[1][..8], [10, 2, 2, 2, 2, 0, 0, 1]);
    assert_eq!(
        (&packets[1][8..], packets[1].len()),
        (&record(1)[5..], 1_228)
    );
    a.receive(&packets[0], now, |_| panic!("another tag"));
    b.receive(&packets[0], now, |it| assert_eq!(it, record(0)));
    b.receive(&packets[2], now, |_| panic!("after a gap"));
    let ack = b.poll_transmit(b.poll_timeout().unwrap());
    assert_eq!(ack.unwrap(), [11, 1, 1, 1, 1, 0, 0, 1, 0b10]);
}

#[test]
fn numbers_wrap_on_the_wire() {
    let packet = packet::data([1; 4], (1 << 24) + 1, &record(0));
    let Some(Packet::Data { number, .. }) = Packet::parse([1; 4], &packet) else {
        panic!("a data packet");
    };
    assert_eq!(number.since((1 << 24) - 2), 3);
    assert!(number.since((1 << 24) + 2) > WINDOW_PACKETS);
}

#[test]
fn queues_are_bounded_and_false_acknowledgements_are_ignored() {
    let now = Instant::now();
    let [mut a, mut b] = ends(now);
    for number in 1..2 * WINDOW_PACKETS as u64 {
        a.send(&record(number));
        b.receive(&packet::data([2; 4], number, &record(number)), now, drop);
    }
    assert_eq!(a.sender.unsent_bytes(), sender::UNSENT_MAX * 1_228);
    assert_eq!(b.poll_transmit(now).unwrap().len(), 440);
    let mut delivered = 0;
    b.receive(&packet::data([2; 4], 0, &record(0)), now, |_| {
        delivered += 1
    });
    assert_eq!(delivered, WINDOW_PACKETS);

    let [mut a, _] = ends(now);
    a.send(&record(0));
    let first = a.poll_transmit(now);
    a.receive(&packet::ack([1; 4], 2, &[]), now, drop);
    a.receive(&packet::ack([1; 4], 0, &[0xfe; 9]), now, drop);
    assert_eq!(a.poll_transmit(a.poll_timeout().unwrap()), first);
}

#[test]
fn law_early_records_are_kept_or_left_unacknowledged() {
    let mut simulation = Simulation::new(NARROW, 1);
    simulation.ends = early_ends(simulation.now);
    simulation.records = 2 * EARLY_RECORDS_MAX as u64;
    simulation.run(1_000);
    assert_eq!(simulation.delivered, 0);
    let kept = simulation.ends[1].release();
    assert!(
        kept.into_iter()
            .eq((0..EARLY_RECORDS_MAX as u64).map(record))
    );
    simulation.delivered = EARLY_RECORDS_MAX as u64;
    simulation.run(3_000);
    assert_eq!(simulation.delivered, simulation.records);
}

#[test]
fn sctp_messages_count_as_backlog_until_sent() {
    let now = Instant::now();
    let [mut a, _] = ends(now);
    a.expect(20 * 1_160);
    assert!(!a.has_room());
    (0..20).for_each(|number| a.send(&record(number)));
    assert!(!a.has_room());
    for ms in 0..50 {
        while a.poll_transmit(now + TICK * ms).is_some() {}
    }
    assert!(a.has_room() && a.expected_bytes == 0);
}

#[test]
fn lost_acknowledgements_do_not_delay_probes_for_minutes() {
    let path = Path {
        kbit: 26_244,
        rtt_ms: 250,
        queue_ms: 1,
        loss_percent: 29,
        jitter_ms: 25,
        ..WIDE
    };
    for seed in (0..30).chain([15_714_343_489_423_641_842]) {
        let mut simulation = Simulation::new(path, seed);
        simulation.records = 228;
        simulation.run(40_000);
        assert_eq!(simulation.delivered, 228, "{seed}");
    }
}

#[test]
fn sim_a_round_trip_of_many_seconds_causes_no_retransmissions() {
    let path = Path {
        kbit: 1_000,
        rtt_ms: 6_000,
        queue_ms: 1_000,
        ..WIDE
    };
    let mut simulation = Simulation::new(path, 1);
    simulation.records = 8;
    simulation.run(20_000);
    simulation.records += 1;
    let figures = simulation.run(20_000);
    assert!(figures.cost < 1.05, "{figures:?}");
}

/// The queue inflates the shortest round trip, so every probe is acknowledged sooner than seems possible.
#[test]
fn sim_losses_are_detected_while_the_round_trip_is_overestimated() {
    let fast = Path {
        rtt_ms: 70,
        ..NARROW
    };
    let mut simulation = Simulation::new(fast, 1);
    simulation.records = 30;
    simulation.run(5_000);
    simulation.path = Path {
        kbit: 10,
        rtt_ms: 1_318,
        queue_ms: 3_000,
        ..NARROW
    };
    simulation.records = u64::MAX;
    let figures = simulation.run(200_000);
    assert!(figures.longest_stall_ms < 25_000, "{figures:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn prop_records_arrive_once_and_in_order(
        (kbit, rtt_ms, queue_ms) in (1_000..100_000_u32, 0..300_u64, 1..100_u64),
        (loss_percent, jitter_ms) in (0..30_u64, 0..30_u64),
        (records, seed) in (1..300_u64, any::<u64>()),
    ) {
        let path = Path { kbit, rtt_ms, queue_ms, loss_percent, jitter_ms, ..WIDE };
        let mut simulation = Simulation::new(path, seed);
        simulation.records = records;
        let done = (0..200).any(|_| {
            simulation.run(1_000);
            simulation.ends.iter().all(|end| end.poll_timeout().is_none())
        });
        prop_assert!(done);
        prop_assert_eq!(simulation.delivered, records);
    }
}
