//! A device that wakes for a moment at a time.
//!
//! During the faults it does so within reach of its peers. After healing it does so hundreds of times
//! alone, with hours in between, and that time must count once a peer confirms its clock.

use overlane_delivery::SendState;

use super::conditions::Change;
use crate::Condition;
use crate::check::queues::{Sent, Serial};
use crate::clock::DAY_MS;
use crate::world::{Event, World};

const LONELY_WAKES: u64 = 300;

/// Longer than the downtime that a node counts without confirmation.
const SLEEP_MS: u64 = 65 * 60_000;

/// The device takes a reading at every this many wakes, during the last [`READINGS_FROM`].
const READING_EVERY: u64 = 10;
const READINGS_FROM: u64 = 100;

#[derive(Debug, Default)]
pub(super) struct Wakes {
    /// The device and its collector, while all other nodes are off.
    lonely: Option<(usize, usize)>,
    /// The readings, each with whether it expires before the collector returns.
    readings: Vec<(Serial, bool)>,
}

impl World<'_> {
    /// Restarts a node, and then `left` times more.
    pub(super) fn wake_briefly(&mut self, node: usize, left: u64) {
        self.count_condition(Condition::ShortWakes, &format!("node {node} wakes"));
        self.kill(node);
        self.ring_disturbed();
        self.after(100, Event::Start(node));
        if left > 0 {
            let awake_ms = self.between(150, 2_000);
            self.change_after(awake_ms, Change::Wake(node, left - 1));
        }
    }

    pub(super) fn is_out_of_reach(&self, node: usize) -> bool {
        self.delivery
            .wakes
            .lonely
            .is_some_and(|(device, _)| device != node)
    }

    pub(super) fn begin_lonely_wakes(&mut self) {
        self.delivery.outlive_all();
        self.delivery.wakes.lonely = Some(self.any_pair());
        self.wake_alone(LONELY_WAKES);
    }

    pub(super) fn wake_alone(&mut self, left: u64) -> Option<()> {
        let (device, collector) = self.delivery.wakes.lonely?;
        self.switch_off(SLEEP_MS);
        self.ring_disturbed();
        self.start(device);
        self.delivery.ending.restart_clock(self.now_ms);
        if left == 0 {
            self.delivery.wakes.lonely = None;
            (0..self.nodes.len()).for_each(|node| self.after(100, Event::Start(node)));
            return None;
        }
        self.count_condition(Condition::ShortWakes, &format!("node {device} wakes alone"));
        let has_reading = left <= READINGS_FROM && left.is_multiple_of(READING_EVERY);
        if has_reading {
            let serial = self.delivery.checks.next_serial();
            let lasting = Sent::new(device, collector, 100);
            let perishable = Sent {
                ttl_ms: Some(DAY_MS),
                ..lasting.clone()
            };
            self.send_batch(vec![lasting, perishable]);
            self.delivery
                .wakes
                .readings
                .extend([(serial, false), (serial + 1, left * SLEEP_MS > DAY_MS)]);
        }
        self.change_after(
            if has_reading { 1_000 } else { 50 },
            Change::WakeAlone(left - 1),
        );
        Some(())
    }

    /// Describes a reading that has not ended as its age requires.
    pub(super) fn unsettled_reading(&self) -> Option<String> {
        let mut readings = self.delivery.wakes.readings.iter();
        let unsettled = readings.find_map(|&(serial, expires)| {
            let sent = self.delivery.checks.sent.get(&serial)?;
            let expected = if expires {
                SendState::Expired
            } else {
                SendState::Delivered
            };
            (sent.ended != Some(expected)).then(|| {
                format!(
                    "message {serial} should be {expected}, but has ended as {:?}",
                    sent.ended
                )
            })
        });
        self.missing().pop().or(unsettled)
    }
}
