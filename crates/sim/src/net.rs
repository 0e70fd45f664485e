//! The network model: latency, loss, bandwidth and partitions.
//!
//! Channels are ordered and reliable, so loss appears as delay: a lost message is retransmitted, and
//! blocks the messages behind it. The transport closes after too many consecutive losses or too long a
//! silence.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use overlane_core::Class;
use overlane_storage_native::disk::Seeded;

/// The initial retransmission timeout. It doubles with each loss.
const RESEND_MS: u64 = 200;

/// Consecutive losses after which a transport closes.
const LOSSES_MAX: u32 = 8;

/// A line has a backlog if a message takes longer than this.
const BACKLOG_MS: u64 = 1_000;

/// The largest message that a daemon's link sends without waiting for its lane's turn.
const SMALL_MAX_BYTES: usize = 16 * 1024;

/// Every path of the network.
#[derive(Debug)]
pub(super) struct Net {
    seed: u64,
    loss_permille: u64,
    /// The partition of each node. Empty while the network is whole.
    parts: BTreeMap<usize, u64>,
    parted_until_ms: u64,
    /// Blocked directions, and when each reopens.
    one_way: BTreeMap<(usize, usize), u64>,
    /// Whether half of the paths take at most a millisecond.
    near_paths: bool,
    /// The nodes whose own line to the internet decides the quality of their paths.
    pub(super) uplinks: BTreeMap<usize, Uplink>,
    /// The slow lines, by direction.
    lines: BTreeMap<(usize, usize), Line>,
    /// Whether lanes share a slow line, as between daemons. Otherwise every message waits for all earlier ones, which
    /// is the worst that a tab does.
    pub(super) shares_lines: bool,
    /// The nodes whose lines have that worst case all the same.
    pub(super) tabs: BTreeSet<usize>,
    /// The total delay of all retransmissions so far.
    pub(super) resends_ms: u64,
    /// A node whose firewall admits only its shared port, so that no WebRTC link opens that it has dialled.
    pub(super) firewalled: Option<usize>,
}

/// One node's line to the internet.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Uplink {
    /// The delay in each direction.
    pub(super) latency_ms: u64,
    pub(super) loss_permille: u64,
    /// The time before its offer leaves, as with a slow resolver.
    pub(super) dial_ms: u64,
    /// The time between an answer and the open channels, as with a fallback from blocked UDP.
    pub(super) open_ms: u64,
}

/// One direction of a slow line. It carries one message at a time.
#[derive(Debug)]
struct Line {
    bytes_per_second: u64,
    busy_until_ms: u64,
    carried_bytes: u64,
    /// When the last message arrives that took longer than [`BACKLOG_MS`].
    backlog_until_ms: Option<u64>,
    /// When each queued message has passed, if lanes share the line.
    ends_ms: VecDeque<u64>,
    /// When the latest message of each lane has passed.
    lanes_until_ms: BTreeMap<Class, u64>,
}

impl Line {
    /// When the message that was queued last has passed. A small one waits only for the message that is on the line and
    /// for its own lane, and then gets half of the rate.
    fn share(&mut self, class: Class, bytes: usize, takes_ms: u64, now_ms: u64) -> u64 {
        let passed = self.ends_ms.partition_point(|&end_ms| end_ms <= now_ms);
        self.ends_ms.drain(..passed);
        let lane_until_ms = self.lanes_until_ms.entry(class).or_default();
        let start_ms = (*lane_until_ms).max(self.ends_ms.front().copied().unwrap_or(now_ms));
        let shared_ms = start_ms + 2 * takes_ms;
        if bytes <= SMALL_MAX_BYTES && shared_ms < self.busy_until_ms {
            *lane_until_ms = shared_ms;
        } else {
            *lane_until_ms = self.busy_until_ms;
            self.ends_ms.push_back(self.busy_until_ms);
        }
        *lane_until_ms
    }
}

/// The outcome of a transmission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Transmission {
    /// The message arrives after this delay.
    Takes(u64),
    /// The transport closes.
    Breaks,
}

impl Net {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            seed,
            loss_permille: 0,
            parts: BTreeMap::new(),
            parted_until_ms: 0,
            one_way: BTreeMap::new(),
            near_paths: false,
            uplinks: BTreeMap::new(),
            lines: BTreeMap::new(),
            shares_lines: false,
            tabs: BTreeSet::new(),
            resends_ms: 0,
            firewalled: None,
        }
    }

    pub(super) fn uplink(&self, node: usize) -> Uplink {
        self.uplinks.get(&node).copied().unwrap_or_default()
    }

    /// The base latency of a path: 1 to 120 ms, fixed for each pair of nodes, and skewed towards low
    /// values.
    pub(super) fn latency_ms(&self, one: usize, other: usize) -> u64 {
        if self.uplinks.contains_key(&one) || self.uplinks.contains_key(&other) {
            return self.uplink(one).latency_ms + self.uplink(other).latency_ms;
        }
        let (low, high) = (one.min(other) as u64, one.max(other) as u64);
        let path = self.seed ^ (low << 32 | high).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut drawn = Seeded::new(path);
        let far = drawn.below(120);
        let latency_ms = 1 + far * drawn.below(120) / 120;
        let near = self.near_paths && drawn.below(2) == 0;
        if near { 0 } else { latency_ms }
    }

    /// From now on, half of the paths have no latency beyond their jitter.
    pub(super) fn add_near_paths(&mut self) {
        self.near_paths = true;
    }

    /// Limits the rate between two nodes in both directions.
    pub(super) fn slow_down(&mut self, one: usize, other: usize, bytes_per_second: u64) {
        for direction in [(one, other), (other, one)] {
            let line = self.lines.entry(direction).or_insert(Line {
                bytes_per_second,
                busy_until_ms: 0,
                carried_bytes: 0,
                backlog_until_ms: None,
                ends_ms: VecDeque::new(),
                lanes_until_ms: BTreeMap::new(),
            });
            line.bytes_per_second = bytes_per_second;
        }
    }

    pub(super) fn speed_up(&mut self, one: usize, other: usize) {
        self.lines.remove(&(one, other));
        self.lines.remove(&(other, one));
    }

    /// Frees one direction of a line whose waiting messages were discarded.
    pub(super) fn drop_backlog(&mut self, direction: (usize, usize), now_ms: u64) {
        if let Some(line) = self.lines.get_mut(&direction) {
            line.busy_until_ms = line.busy_until_ms.min(now_ms);
            line.backlog_until_ms = line.backlog_until_ms.min(Some(now_ms));
            line.ends_ms.clear();
            line.lanes_until_ms.clear();
        }
    }

    pub(super) fn slow_lines(&self) -> Vec<(usize, usize)> {
        self.lines.keys().copied().collect()
    }

    /// The bytes that the current slow lines have taken, in both directions.
    pub(super) fn slow_bytes(&self) -> u64 {
        self.lines.values().map(|line| line.carried_bytes).sum()
    }

    /// How long a message that is sent now waits for its line and occupies it.
    pub(super) fn occupy(
        &mut self,
        direction: (usize, usize),
        class: Class,
        bytes: usize,
        now_ms: u64,
    ) -> u64 {
        let has_tab = self.tabs.contains(&direction.0) || self.tabs.contains(&direction.1);
        self.lines.get_mut(&direction).map_or(0, |line| {
            line.carried_bytes += bytes as u64;
            let takes_ms = (bytes as u64 * 1_000).div_ceil(line.bytes_per_second);
            line.busy_until_ms = line.busy_until_ms.max(now_ms) + takes_ms;
            if line.busy_until_ms > now_ms + BACKLOG_MS {
                line.backlog_until_ms = Some(line.busy_until_ms);
            }
            if self.shares_lines && !has_tab {
                return line.share(class, bytes, takes_ms, now_ms) - now_ms;
            }
            line.busy_until_ms - now_ms
        })
    }

    /// How long ago a slow line between two nodes last moved a backlog, in either direction.
    pub(super) fn since_progress_ms(&self, one: usize, other: usize, now_ms: u64) -> Option<u64> {
        let backlog = |from, to| self.lines.get(&(from, to))?.backlog_until_ms;
        let until_ms = backlog(one, other).max(backlog(other, one))?;
        let blocked = self
            .blocked(one, other, now_ms)
            .or(self.blocked(other, one, now_ms));
        blocked.is_none().then(|| now_ms.saturating_sub(until_ms))
    }

    /// Draws the outcome of a transmission, including jitter and retransmissions.
    pub(super) fn send(&mut self, from: usize, to: usize, rng: &mut Seeded) -> Transmission {
        let latency_ms = self.latency_ms(from, to);
        let jitter_ms = rng.below(latency_ms / 4 + 2);
        let (mut took_ms, mut wait_ms, mut losses) = (latency_ms + jitter_ms, RESEND_MS, 0);
        let uplink_loss = self.uplink(from).loss_permille + self.uplink(to).loss_permille;
        while rng.below(1_000) < self.loss_permille + uplink_loss {
            losses += 1;
            if losses >= LOSSES_MAX {
                return Transmission::Breaks;
            }
            took_ms += wait_ms;
            self.resends_ms += wait_ms;
            wait_ms *= 2;
        }
        Transmission::Takes(took_ms)
    }

    /// When this direction reopens, or `None` if it is open.
    pub(super) fn blocked(&self, from: usize, to: usize, at_ms: u64) -> Option<u64> {
        let apart = self.parts.get(&from) != self.parts.get(&to);
        let parted_ms = if apart { self.parted_until_ms } else { 0 };
        let cut_ms = self.one_way.get(&(from, to)).copied().unwrap_or(0);
        let until_ms = parted_ms.max(cut_ms);
        (until_ms > at_ms).then_some(until_ms)
    }

    /// Sets the loss rate.
    pub(super) fn lose(&mut self, permille: u64) {
        self.loss_permille = permille;
    }

    /// Splits the network into two or three partitions.
    pub(super) fn part(&mut self, nodes: usize, until_ms: u64, rng: &mut Seeded) {
        let parts = 2 + rng.below(2);
        self.parts = (0..nodes).map(|node| (node, rng.below(parts))).collect();
        self.parted_until_ms = until_ms;
    }

    /// Blocks one direction between two nodes.
    pub(super) fn cut(&mut self, from: usize, to: usize, until_ms: u64) {
        self.one_way.insert((from, to), until_ms);
    }

    /// Ends all loss, partitions and one-way blocks.
    pub(super) fn heal(&mut self) {
        self.loss_permille = 0;
        self.parts.clear();
        self.parted_until_ms = 0;
        self.one_way.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_message_passes_the_queue_of_another_lane_on_a_shared_line() {
        let mut net = Net::new(3);
        net.shares_lines = true;
        net.slow_down(1, 2, 10_000);
        let mut send = |class, bytes| net.occupy((1, 2), class, bytes, 0);
        assert_eq!(send(Class::Storage, 30_000), 3_000);
        assert_eq!(send(Class::Storage, 30_000), 6_000);
        assert_eq!(send(Class::Application, 100), 3_020);
        assert_eq!(send(Class::Application, 100), 3_040);
        // A lane keeps its order.
        assert_eq!(send(Class::Storage, 100), 6_020);
        // The small messages have used the line too.
        assert_eq!(send(Class::Storage, 30_000), 9_030);
    }

    #[test]
    fn a_partition_is_directional_until_it_heals() {
        let mut net = Net::new(3);
        net.cut(1, 2, 500);
        assert_eq!(net.blocked(1, 2, 499), Some(500));
        assert_eq!(net.blocked(1, 2, 500), None);
        assert_eq!(net.blocked(2, 1, 0), None);
        let mut rng = Seeded::new(5);
        net.part(40, 900, &mut rng);
        let apart = |net: &Net| {
            (1..40)
                .filter(|&to| net.blocked(0, to, 0).is_some())
                .count()
        };
        assert!((1..39).contains(&apart(&net)));
        net.heal();
        assert_eq!(apart(&net), 0);
        assert_eq!(net.blocked(1, 2, 0), None);
    }

    #[test]
    fn loss_adds_delay_and_total_loss_breaks_the_link() {
        let mut net = Net::new(3);
        let mut rng = Seeded::new(5);
        assert_eq!(net.latency_ms(4, 9), net.latency_ms(9, 4));
        let whole = net.latency_ms(4, 9) + net.latency_ms(4, 9) / 4 + 1;
        for _ in 0..100 {
            assert!(matches!(net.send(4, 9, &mut rng), Transmission::Takes(ms) if ms <= whole));
        }
        net.lose(500);
        let late =
            |way: &Transmission| matches!(way, Transmission::Takes(ms) if *ms >= whole + RESEND_MS);
        let outcomes: Vec<_> = (0..400).map(|_| net.send(4, 9, &mut rng)).collect();
        assert!(outcomes.iter().any(late));
        net.lose(1_000);
        assert_eq!(net.send(4, 9, &mut rng), Transmission::Breaks);
    }
}
