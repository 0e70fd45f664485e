//! Bounds how far `recv --no-ack` runs ahead of its reader.
//!
//! A pipe accepts far more than a slow reader can acknowledge within the lease. The window is
//! therefore what the reader acknowledges in a fraction of the lease. A reader that empties the pipe
//! and acknowledges nothing is collecting a batch, so its window doubles, ever sooner.
//!
//! Only a Linux pipe tells how much is unread. Any other reader is taken to work on its oldest line,
//! and to have the later ones before it.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use overlane_node::delivery::LEASES_MAX;
use overlane_os::stdout_backlog_bytes as unread_bytes;
pub(super) use overlane_os::stdout_has_reader as has_reader;

/// The lease is divided into this many periods.
const PERIODS: u32 = 8;

/// How long a reader may acknowledge nothing before its window first doubles.
const PATIENCE: Duration = Duration::from_secs(2);

const WAIT_MIN: Duration = Duration::from_millis(5);

pub(super) struct Window {
    /// The most messages that may be unacknowledged.
    pub(super) size: u64,
    fixed: bool,
    pub(super) lease: Duration,
    patience: Duration,
    unacked: u64,
    /// When the reader last acknowledged something, or got more.
    progress: Instant,
    /// When the reader could begin with its oldest line.
    oldest_since: Instant,
    period_start: Instant,
    acked_in_period: u64,
    /// The lease tokens and sizes of the lines that may still be in the pipe.
    lines: VecDeque<(String, u64)>,
    extended: Instant,
}

impl Window {
    pub(super) fn new(fixed: Option<u64>, lease: Duration, timeout: Option<Duration>) -> Self {
        let now = Instant::now();
        Self {
            size: fixed.unwrap_or(1),
            fixed: fixed.is_some(),
            lease,
            patience: PATIENCE.min(lease / 2).min(timeout.unwrap_or(PATIENCE)),
            unacked: 0,
            progress: now,
            oldest_since: now,
            period_start: now,
            acked_in_period: 0,
            lines: VecDeque::new(),
            extended: now,
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.unacked >= self.size
    }

    /// The longest time until this must look at the reader again.
    pub(super) fn wait_max(&self) -> Option<Duration> {
        let period = self.lease / PERIODS;
        let wait = match self.is_full() {
            true => Some(self.patience.min(period)),
            false => (!self.lines.is_empty()).then_some(period),
        };
        wait.map(|wait| wait.max(WAIT_MIN))
    }

    /// Takes the node's count of unacknowledged messages, which includes `leased` new ones.
    pub(super) fn update(&mut self, unacked: u64, leased: u64) {
        let acked = (self.unacked + leased).saturating_sub(unacked);
        if acked > 0 || self.unacked == 0 {
            // So late, the lease has probably expired. The reader may have dropped the later lines too.
            let expired = self.oldest_since.elapsed() >= self.lease - self.lease / PERIODS;
            if expired && unread_bytes().is_none() {
                self.lines.clear();
            }
            self.oldest_since = Instant::now();
        }
        self.unacked = unacked;
        if acked + leased > 0 {
            self.progress = Instant::now();
        }
        if self.fixed {
            return;
        }
        if acked > 0 {
            self.patience = self.lease / 2;
            self.acked_in_period += acked;
            self.size = self.size.max(self.acked_in_period);
            if self.period_start.elapsed() >= self.lease / PERIODS {
                self.size = std::mem::take(&mut self.acked_in_period);
                self.period_start = Instant::now();
            }
        }
        self.size = self.size.min(LEASES_MAX as u64);
    }

    /// The window was full for a whole poll. It grows if the reader seems to collect a batch.
    pub(super) fn stall(&mut self) {
        let stalled = self.progress.elapsed();
        let can_grow = !self.fixed && self.size < LEASES_MAX as u64;
        if can_grow && stalled >= self.patience && matches!(unread_bytes(), None | Some(0)) {
            self.size = (self.size * 2).min(LEASES_MAX as u64);
            self.patience /= 2;
            self.progress = Instant::now();
        }
    }

    pub(super) fn wrote(&mut self, lines: impl Iterator<Item = (String, u64)>) {
        self.lines.extend(lines);
    }

    /// Once a period, the leases of the lines in the pipe. Their time must not run before they are read.
    pub(super) fn due_extensions(&mut self) -> Vec<String> {
        if self.extended.elapsed() < self.lease / PERIODS {
            return Vec::new();
        }
        self.extended = Instant::now();
        let unread = match unread_bytes() {
            Some(mut left) => {
                let newest_first = self.lines.iter().rev();
                newest_first
                    .take_while(|(_, bytes)| {
                        let is_unread = left > 0;
                        left = left.saturating_sub(*bytes);
                        is_unread
                    })
                    .count()
            }
            None => self.unacked.saturating_sub(1) as usize,
        };
        let read = self.lines.len().saturating_sub(unread);
        self.lines.drain(..read);
        self.lines.iter().map(|(lease, _)| lease.clone()).collect()
    }
}
