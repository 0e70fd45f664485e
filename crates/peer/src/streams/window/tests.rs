//! A bulk sender on a simulated lane: a bottleneck, a delay, and lost packets that hold up all that follows.

use std::collections::VecDeque;
use std::ops::Range;

use super::*;

const PACKET_BYTES: u64 = 1_200;

#[derive(Debug, Clone, Copy)]
struct Line {
    kbit_per_s: u64,
    round_trip_ms: u64,
    loss_permille: u64,
    /// The receiver sleeps for up to this long, as often as it runs.
    stall_ms: u64,
}

const fn line(kbit_per_s: u64, round_trip_ms: u64, loss_permille: u64) -> Line {
    Line {
        kbit_per_s,
        round_trip_ms,
        loss_permille,
        stall_ms: 0,
    }
}

#[derive(Debug)]
struct Outcome {
    /// The share of the line that the frames have used.
    percent: u64,
    /// What 99 % of the frames have waited for the bottleneck, at most.
    queue_ms: u64,
}

struct Sender {
    window: Window,
    now_ms: u64,
    /// When the bottleneck is next free, and when the last frame arrives, in microseconds.
    free_us: u64,
    arrives_us: u64,
    /// Each frame with the time of its acknowledgement.
    flights: VecDeque<(u64, Sample)>,
    load_bytes: u64,
    stall_us: Range<u64>,
    random: u64,
}

impl Sender {
    fn new() -> Self {
        Self {
            window: Window::new(0),
            now_ms: 0,
            free_us: 0,
            arrives_us: 0,
            flights: VecDeque::new(),
            load_bytes: 0,
            stall_us: 0..0,
            random: 1,
        }
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005) + 1;
        (self.random >> 33) % bound
    }

    /// Returns how long the frame waits for the bottleneck.
    fn send(&mut self, line: Line) -> u64 {
        let bytes = self.window.frame_bytes() + OVERHEAD_BYTES;
        self.free_us = self.free_us.max(self.now_ms * 1_000);
        let queue_ms = self.free_us / 1_000 - self.now_ms;
        self.free_us += bytes * 8_000 / line.kbit_per_s;
        for _ in 0..bytes.div_ceil(PACKET_BYTES) {
            let mut delay_us = line.round_trip_ms * 1_000;
            while self.below(1_000) < line.loss_permille {
                delay_us += line.round_trip_ms * 1_250;
            }
            self.arrives_us = self.arrives_us.max(self.free_us + delay_us);
        }
        while self.stall_us.end < self.arrives_us {
            let begins_us = self.stall_us.end + 1 + self.below(line.stall_ms * 1_000 + 1_000);
            self.stall_us = begins_us..begins_us + self.below(line.stall_ms * 1_000 + 1);
        }
        if self.stall_us.contains(&self.arrives_us) {
            self.arrives_us = self.stall_us.end;
        }
        self.load_bytes += bytes;
        let acked_ms = self.arrives_us.div_ceil(1_000);
        let sample = Sample {
            acked_bytes: bytes,
            sent_ms: self.now_ms,
            load_bytes: self.load_bytes,
            round_trip_ms: acked_ms - self.now_ms,
        };
        self.flights.push_back((acked_ms, sample));
        queue_ms
    }

    fn run(&mut self, line: Line, span_ms: u64) -> Outcome {
        let mut acked_bytes = 0;
        let mut queues_ms = Vec::new();
        for _ in 0..span_ms {
            self.now_ms += 1;
            while let Some(&(acked_ms, sample)) = self.flights.front()
                && acked_ms <= self.now_ms
            {
                self.flights.pop_front();
                self.load_bytes -= sample.acked_bytes;
                acked_bytes += sample.acked_bytes;
                self.window.handle_ack(sample, self.now_ms);
            }
            while self.load_bytes < self.window.bytes() {
                queues_ms.push(self.send(line));
            }
        }
        queues_ms.sort_unstable();
        let outcome = Outcome {
            percent: acked_bytes * 800 / (line.kbit_per_s * span_ms),
            queue_ms: queues_ms[queues_ms.len() * 99 / 100],
        };
        println!("{line:?} for {span_ms} ms: {outcome:?}");
        outcome
    }
}

#[test]
fn the_window_fills_a_line_and_keeps_its_queue_short() {
    for (line, queue_max_ms) in [
        (line(1_000_000, 1, 0), 80),
        (line(200_000, 40, 0), 80),
        (line(8_000, 40, 0), 80),
        (line(8_000, 1, 0), 80),
        (line(20_000, 600, 0), 300),
        (line(1_000, 100, 0), 150),
        (line(64, 300, 0), 2_000),
    ] {
        let mut sender = Sender::new();
        sender.run(line, 2_000 + 20 * line.round_trip_ms);
        let outcome = sender.run(line, 120_000);
        assert!(outcome.percent >= 92, "{line:?}: {outcome:?}");
        assert!(outcome.queue_ms <= queue_max_ms, "{line:?}: {outcome:?}");
    }
}

#[test]
fn a_new_session_reaches_the_rate_of_its_line_within_a_second() {
    let fast = line(200_000, 40, 0);
    let mut sender = Sender::new();
    sender.run(fast, 600);
    assert!(sender.run(fast, 400).percent >= 95);
}

#[test]
fn the_repair_of_lost_packets_is_not_taken_for_a_queue() {
    for line in [line(200_000, 40, 10), line(8_000, 40, 10)] {
        let outcome = Sender::new().run(line, 20_000);
        assert!(outcome.percent >= 80, "{line:?}: {outcome:?}");
    }
}

#[test]
fn the_window_follows_a_path_that_changes_without_notice() {
    let mut sender = Sender::new();
    for line in [
        line(50_000, 10, 0),
        line(50_000, 200, 0),
        line(4_000, 200, 0),
        line(50_000, 20, 0),
    ] {
        sender.run(line, 15_000);
        let outcome = sender.run(line, 20_000);
        assert!(outcome.percent >= 90, "{line:?}: {outcome:?}");
        assert!(
            outcome.queue_ms <= 100 + 2 * line.round_trip_ms,
            "{line:?}: {outcome:?}"
        );
    }
}

#[test]
fn the_pauses_of_a_busy_machine_or_a_radio_are_not_taken_for_a_queue() {
    for (round_trip_ms, stall_ms) in [(1, 60), (1, 200), (40, 100)] {
        let line = Line {
            stall_ms,
            ..line(100_000, round_trip_ms, 0)
        };
        let outcome = Sender::new().run(line, 30_000);
        assert!(outcome.percent >= 50, "{line:?}: {outcome:?}");
    }
}
