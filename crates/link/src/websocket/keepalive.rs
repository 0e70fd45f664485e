//! When a metered link sends a keepalive, and when it counts as lost.
//!
//! The dialler keeps the NAT open, mostly with a pong that nobody asked for, which needs no reply. Either end
//! sends a ping only when it has a reason to doubt the path.
//!
//! Invariant: unless it is a reply, a frame that is sent on a dead path ends the link within [`REPLY_WAIT`]
//! and [`LOST_AFTER`].

use std::time::Duration;

use overlane_core::Class;
use overlane_core::tunnel::Message;
use tokio::time::Instant;

/// The listener's interval. It exceeds all of the dialler's, so it passes only if the dialler is gone.
pub(super) const LISTENER_INTERVAL: Duration = Duration::from_secs(75);

/// A keepalive is a ping once the peer has been silent for this long.
const CONFIRM_AFTER: Duration = Duration::from_secs(50);

/// How long a frame may go without any sign of life before a ping follows it.
const REPLY_WAIT: Duration = Duration::from_secs(3);

/// The silence after a ping from which the link is disturbed.
const DISTURBED_AFTER: Duration = Duration::from_secs(4);

/// The silence after a ping that ends the link.
const LOST_AFTER: Duration = Duration::from_secs(15);

/// A ping follows this many sent bytes. If its pong is late, they are a backlog.
const BACKLOG_BYTES: usize = 8 * 1024;

/// This many received bytes get a sign of life, because the peer's ping may wait behind more of them.
const UNANSWERED_BYTES: usize = 1024;

/// What is due next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Due {
    Ping,
    /// The line has been idle for the interval.
    Keepalive,
    Disturbed,
    Recovered,
    Lost,
}

/// The keepalive state of one end.
#[derive(Debug)]
pub(super) struct Keepalive {
    pub(super) interval: Duration,
    /// How many keepalives were sent.
    pub(super) count: u64,
    sent_at: Instant,
    /// When the oldest unanswered ping was due.
    pub(super) pinged_at: Option<Instant>,
    /// When the first frame since the peer's last sign of life was sent.
    awaiting_since: Option<Instant>,
    /// The bytes sent since the last ping.
    backlog: Threshold<BACKLOG_BYTES>,
    /// The bytes received since anything was sent.
    unanswered: Threshold<UNANSWERED_BYTES>,
    disturbed_at: Option<Instant>,
    /// Whether the first keepalive is still unanswered.
    pub(super) is_first_pending: bool,
}

/// Counts bytes, and notes when they reach `BYTES`.
#[derive(Debug, Default)]
struct Threshold<const BYTES: usize> {
    bytes: usize,
    reached_at: Option<Instant>,
}

impl<const BYTES: usize> Threshold<BYTES> {
    fn add(&mut self, bytes: usize, now: Instant) {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes >= BYTES {
            self.reached_at.get_or_insert(now);
        }
    }
}

impl Keepalive {
    pub(super) fn new(interval: Duration, now: Instant) -> Self {
        Self {
            interval,
            count: 0,
            sent_at: now,
            pinged_at: None,
            awaiting_since: None,
            backlog: Threshold::default(),
            unanswered: Threshold::default(),
            disturbed_at: None,
            is_first_pending: false,
        }
    }

    pub(super) fn on_bytes(&mut self, bytes: usize, now: Instant) {
        self.unanswered.add(bytes, now);
    }

    pub(super) fn on_pong(&mut self) {
        (self.pinged_at, self.is_first_pending) = (None, false);
    }

    /// Here and below, `heard_at` is the peer's last sign of life.
    pub(super) fn on_send(&mut self, message: &Message, heard_at: Instant, now: Instant) {
        (self.sent_at, self.unanswered) = (now, Threshold::default());
        match message {
            Message::Ping => {
                self.pinged_at.get_or_insert(now);
                self.backlog = Threshold::default();
            }
            Message::Frame(class, frame) => {
                self.backlog.add(frame.len(), now);
                // Acknowledgements and credit get no reply.
                let is_reply = *class == Class::Control && now < heard_at + REPLY_WAIT;
                if !is_reply && self.awaiting_since.is_none_or(|since| since <= heard_at) {
                    self.awaiting_since = Some(now);
                }
            }
            _ => {}
        }
    }

    /// The next deadline. `patience` stretches the timeouts on a slow path.
    pub(super) fn next(&self, heard_at: Instant, patience: u32) -> (Instant, Due) {
        if self.disturbed_at.is_some_and(|at| at < heard_at) {
            return (heard_at, Due::Recovered);
        }
        let mut doubts = [self.unanswered.reached_at, None, None];
        let timeout = match (self.pinged_at.map(|at| at.max(heard_at)), self.disturbed_at) {
            (Some(since), None) => (since + DISTURBED_AFTER * patience, Due::Disturbed),
            (Some(since), Some(_)) => (since + LOST_AFTER * patience, Due::Lost),
            (None, _) => {
                let awaiting = self.awaiting_since.filter(|since| *since > heard_at);
                doubts = [
                    self.unanswered.reached_at,
                    self.backlog.reached_at,
                    awaiting,
                ];
                (self.sent_at.max(heard_at) + self.interval, Due::Keepalive)
            }
        };
        let pings = doubts.into_iter().flatten();
        pings.fold(timeout, |next, since| {
            next.min((since + REPLY_WAIT, Due::Ping))
        })
    }

    /// Records that a deadline has passed, and returns the message to send for it.
    pub(super) fn on_due(&mut self, due: Due, heard_at: Instant, now: Instant) -> Option<Message> {
        let message = match due {
            Due::Ping => Message::Ping,
            Due::Keepalive => {
                self.is_first_pending = self.count == 0;
                self.count += 1;
                match self.is_first_pending || now >= heard_at + CONFIRM_AFTER {
                    true => Message::Ping,
                    false => Message::Pong,
                }
            }
            Due::Disturbed | Due::Recovered | Due::Lost => {
                self.disturbed_at = (due != Due::Recovered).then_some(now);
                return None;
            }
        };
        self.on_send(&message, heard_at, now);
        Some(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn law_an_idle_day_takes_less_than_a_megabyte() {
        let start = Instant::now();
        let mut keepalive = Keepalive::new(15 * SECOND, start);
        let (mut heard_at, mut now, mut ip_bytes) = (start, start, 0);
        while now < start + 86_400 * SECOND {
            let (at, due) = keepalive.next(heard_at, 1);
            assert_eq!((at - now, due), (15 * SECOND, Due::Keepalive));
            now = at;
            // A record and its TCP acknowledgement, with IPv4 headers.
            ip_bytes += 75 + 52;
            if keepalive.on_due(due, heard_at, now) == Some(Message::Ping) {
                keepalive.on_pong();
                (heard_at, ip_bytes) = (now, ip_bytes + 71 + 52);
            }
            assert!(now < heard_at + 60 * SECOND);
        }
        assert!(ip_bytes < 1_000_000, "{ip_bytes}");
    }

    #[test]
    fn law_a_send_on_a_dead_path_ends_the_link() {
        for class in Class::ALL {
            let start = Instant::now();
            let (mut keepalive, sent_at) = (Keepalive::new(55 * SECOND, start), start + 9 * SECOND);
            let frame = Message::Frame(class, vec![0; 500]);
            keepalive.on_send(&frame, start, sent_at);
            for (seconds, due) in [(3, Due::Ping), (7, Due::Disturbed), (18, Due::Lost)] {
                let at = sent_at + seconds * SECOND;
                keepalive.on_send(&frame, start, at - SECOND);
                assert_eq!(keepalive.next(start, 1), (at, due));
                keepalive.on_due(due, start, at);
            }
        }
    }

    #[test]
    fn an_acknowledged_message_needs_no_ping_at_either_end() {
        let start = Instant::now();
        for (class, heard_at) in [
            (Class::Application, start + 2 * SECOND),
            (Class::Control, start),
        ] {
            let mut keepalive = Keepalive::new(15 * SECOND, start);
            keepalive.on_send(&Message::Frame(class, vec![0; 500]), start, start + SECOND);
            assert_eq!(keepalive.next(heard_at, 1).1, Due::Keepalive);
        }
    }

    #[test]
    fn the_receiver_of_a_slow_transfer_keeps_giving_signs_of_life() {
        let mut now = Instant::now();
        let mut keepalive = Keepalive::new(LISTENER_INTERVAL, now);
        for _ in 0..100 {
            keepalive.on_bytes(UNANSWERED_BYTES, now);
            assert_eq!(keepalive.next(now, 1), (now + REPLY_WAIT, Due::Ping));
            keepalive.on_due(Due::Ping, now, now + REPLY_WAIT);
            now += REPLY_WAIT;
        }
    }
}
