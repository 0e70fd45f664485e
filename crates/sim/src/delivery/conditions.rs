//! Schedules the operating conditions of the delivery workload during the fault phase, and ends them.

use super::Budgets;
use crate::check::queues::Sent;
use crate::clock::{DAY_MS, START_MS};
use crate::node::has_queues;
use crate::world::{Event, Incarnation, World};
use crate::{Condition, Phase};

/// The mean time between two occurrences of one condition.
const STRIKE_EVERY_MS: u64 = 50_000;

/// Large enough for a sender to fill the window of a link several times.
const BULK_BUDGETS: Budgets = Budgets {
    queue_bytes: 1_500_000,
    outbox_bytes: 4_000_000,
};

/// The rates of slow lines in bytes a second: 16 to 256 kbit/s.
pub(super) const SLOW_RATES: [u64; 4] = [2_000, 4_000, 8_000, 32_000];

/// A scheduled change of the conditions.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Change {
    Strike(Condition),
    /// The line between two nodes is fast again.
    SpeedUp(usize, usize),
    /// Two nodes send to each other, this many times more.
    Exchange(usize, usize, u64),
    /// A node's wall clock is set right.
    CorrectClock(usize),
    Restore(usize),
    /// A node's home is swapped with its snapshot.
    Revert(usize),
    /// A node restarts, and then this many times more.
    Wake(usize, u64),
    /// Another program frees the space that it took on a node's volume.
    FreeSpace(usize),
    /// A node that takes turns with another stops.
    EndTurn(Incarnation),
}

impl World<'_> {
    pub(super) fn has_condition(&self, condition: Condition) -> bool {
        self.delivery.config.has(condition)
    }

    pub(super) fn count_condition(&mut self, condition: Condition, text: &str) {
        let counts = &mut self.delivery.counts.conditions;
        *counts.entry(condition.name()).or_default() += 1;
        self.note_fault(condition.name(), || text.to_owned());
    }

    pub(super) fn change_after(&mut self, wait_ms: u64, change: Change) {
        self.after(wait_ms, Event::Condition(change));
    }

    /// Two different nodes with queues that accept each other's messages.
    pub(super) fn any_pair(&mut self) -> (usize, usize) {
        let mut nodes: Vec<_> = (0..self.nodes.len())
            .filter(|&node| has_queues(node))
            .collect();
        let one = nodes.swap_remove(self.any_of(nodes.len()));
        nodes.retain(|&other| !self.is_shut_out(one, other) && !self.is_shut_out(other, one));
        (one, nodes.swap_remove(self.any_of(nodes.len())))
    }

    pub(crate) fn begin_conditions(&mut self) {
        for condition in self.delivery.config.conditions().iter() {
            match condition {
                Condition::RoundTrips => self.net.add_near_paths(),
                Condition::Turns => self.draw_turns(),
                _ => self.strike_later(condition),
            }
        }
        if self.has_condition(Condition::Bulk) && self.tiny.is_none() {
            self.delivery.set_budgets(BULK_BUDGETS);
        }
        if self.has_condition(Condition::ClockSteps) && self.permille(400) {
            // A clock is wrong from its node's first start.
            self.strike_condition(Condition::ClockSteps);
        }
        if self.has_condition(Condition::SmallDisks) {
            self.draw_small_disks();
        }
    }

    fn strike_later(&mut self, condition: Condition) {
        let wait_ms = self.between(STRIKE_EVERY_MS / 10, STRIKE_EVERY_MS * 19 / 10);
        self.change_after(wait_ms, Change::Strike(condition));
    }

    pub(crate) fn change_conditions(&mut self, change: Change) {
        match change {
            Change::Exchange(one, other, rounds) => self.exchange(one, other, rounds),
            // Healing has undone the others.
            _ if self.phase != Phase::Faults => {}
            Change::Strike(condition) => {
                self.strike_later(condition);
                self.strike_condition(condition);
            }
            Change::SpeedUp(one, other) => self.speed_up(one, other),
            Change::CorrectClock(node) => self.step_clock(node, 0),
            Change::Restore(node) => self.restore(node),
            Change::Revert(node) => _ = self.revert(node),
            Change::Wake(node, left) => self.wake_briefly(node, left),
            Change::FreeSpace(node) => self.disk_of(node).lock().foreign_bytes = 0,
            Change::EndTurn(incarnation) if self.process_of(incarnation).is_some() => {
                self.leave(incarnation.node)
            }
            Change::EndTurn(_) => {}
        }
    }

    fn strike_condition(&mut self, condition: Condition) {
        let (node, other) = self.any_pair();
        let for_ms = self.between(5_000, 90_000);
        match condition {
            Condition::SlowLines => {
                self.slow_down(node, other);
                self.change_after(for_ms, Change::SpeedUp(node, other));
            }
            Condition::Bulk => self.exchange(node, other, 3),
            Condition::ClockSteps => {
                let node = self.any_of(self.nodes.len());
                let by_ms = self.draw_clock_step();
                self.step_clock(node, by_ms);
                self.change_after(for_ms, Change::CorrectClock(node));
            }
            Condition::Restores => {
                if self.back_up(node).is_some() {
                    self.change_after(for_ms / 2, Change::Restore(node));
                }
            }
            Condition::SmallDisks => {
                self.disk_of(node).lock().fill();
                self.count_condition(condition, &format!("the volume of node {node} is full"));
                self.change_after(for_ms, Change::FreeSpace(node));
            }
            Condition::Rollbacks | Condition::Clones | Condition::LostTails => {
                _ = self.take_snapshot(node, condition)
            }
            Condition::ShortWakes => self.wake_briefly(node, for_ms / 5_000),
            Condition::RoundTrips | Condition::Turns => {}
        }
    }

    /// The faults are over. Near paths and small volumes stay.
    pub(crate) fn heal_conditions(&mut self) {
        for (one, other) in self.net.slow_lines() {
            self.speed_up(one, other);
        }
        for disk in self.delivery.disks.values() {
            disk.lock().foreign_bytes = 0;
        }
        self.delivery.turns.alternating = None;
    }

    /// Restarts a node, and then `left` times more.
    fn wake_briefly(&mut self, node: usize, left: u64) {
        self.count_condition(Condition::ShortWakes, &format!("node {node} wakes"));
        self.kill(node);
        self.ring_disturbed();
        self.after(100, Event::Start(node));
        if left > 0 {
            let awake_ms = self.between(150, 2_000);
            self.change_after(awake_ms, Change::Wake(node, left - 1));
        }
    }

    /// For a new link: which side answers late, and by how much.
    pub(crate) fn draw_late_side(&mut self) -> Option<(usize, u64)> {
        if !self.has_condition(Condition::RoundTrips) || self.permille(250) {
            return None;
        }
        let counts = &mut self.delivery.counts.conditions;
        *counts.entry(Condition::RoundTrips.name()).or_default() += 1;
        Some((self.any_of(2), 2 << self.rng.below(6)))
    }

    /// Limits the line between two nodes, and returns its rate.
    pub(super) fn slow_down(&mut self, one: usize, other: usize) -> u64 {
        let drawn = SLOW_RATES.get(self.any_of(SLOW_RATES.len()));
        let rate = drawn.copied().unwrap_or(1);
        self.net.slow_down(one, other, rate);
        self.ring_disturbed();
        let text = format!("the line of nodes {one} and {other} carries {rate} bytes a second");
        self.count_condition(Condition::SlowLines, &text);
        rate
    }

    /// Both nodes send a batch of large messages at the same time.
    pub(super) fn exchange(&mut self, one: usize, other: usize, rounds: u64) {
        let text = format!("nodes {one} and {other} exchange bulk data");
        self.count_condition(Condition::Bulk, &text);
        let bytes_max = self.delivery.budgets.queue_bytes / 8;
        for (from, to) in [(one, other), (other, one)] {
            let count = self.between(1, 4);
            let batch = (0..count).map(|_| Sent {
                keyed: true,
                ..Sent::new(from, to, self.between(bytes_max / 10, bytes_max))
            });
            let batch = batch.collect();
            if self.worker(from).is_some() && !self.are_strangers(from, to) {
                self.send_batch(batch);
            }
        }
        if rounds > 1 {
            let wait_ms = self.between(20, 600);
            self.change_after(wait_ms, Change::Exchange(one, other, rounds - 1));
        }
    }

    /// Days or years in either direction, or back to 1970.
    fn draw_clock_step(&mut self) -> i64 {
        let by_ms = match self.rng.below(5) {
            0 => return -START_MS.cast_signed(),
            1 | 2 => self.between(2 * DAY_MS, 60 * DAY_MS),
            _ => self.between(365 * DAY_MS, 40 * 365 * DAY_MS),
        };
        by_ms.cast_signed() * if self.permille(500) { 1 } else { -1 }
    }

    /// Sets the error of a node's wall clock, sometimes while the node is stopped.
    fn step_clock(&mut self, node: usize, wrong_by_ms: i64) {
        if self.permille(400) {
            self.kill(node);
        }
        self.counts.clocks_set += u64::from(wrong_by_ms != 0);
        let text = format!("the clock of node {node} is {wrong_by_ms} ms ahead");
        self.count_condition(Condition::ClockSteps, &text);
        self.set_clock(node, wrong_by_ms);
        self.ring_disturbed();
    }

    /// Half of the volumes hold less than the node's two budgets.
    fn draw_small_disks(&mut self) {
        let budget = self.delivery.budgets.queue_bytes;
        for node in 0..self.nodes.len() {
            if self.permille(500) {
                let bytes = self.between(budget / 2, budget * 3 / 2);
                self.disk_of(node).lock().resize(Some(bytes));
            }
        }
    }

    /// Enlarges each volume that holds no message, and still lacks this much room. No consumer can end that fault.
    pub(super) fn relieve_full_disks(&mut self, message_bytes: u64) {
        for (node, disk) in self.delivery.disks.clone() {
            if let Some(free_bytes) = disk.lock().grow_if_idle(message_bytes) {
                self.note_delivery(
                    node,
                    &format!("its volume grows, because only {free_bytes} bytes are free"),
                );
            }
        }
    }

    /// Makes every volume large enough for the budgets.
    pub(super) fn enlarge_disks(&mut self) {
        for disk in self.delivery.disks.values() {
            disk.lock().resize(None);
        }
    }
}
