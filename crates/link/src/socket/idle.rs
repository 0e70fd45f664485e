//! Lets an idle connection sleep from one keepalive to the next.
//!
//! The library's ICE agent asks to be woken at every keepalive interval, although `keepalive` drops most checks.
//! Its driver asks only for the earliest of all timers, so that sleep may be extended only while SCTP
//! has no timer running. Any datagram or send still wakes the driver at once.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use tokio::sync::Notify;
use webrtc::data_channel::DataChannel;

use crate::driver::lock;

/// A shorter sleep may stand for a timer that is already due.
const ICE_SLEEP_MIN: Duration = Duration::from_millis(20);

/// SCTP delays an acknowledgement by 200 ms.
const ACKNOWLEDGED_AFTER: Duration = Duration::from_millis(220);

#[derive(Debug, Default)]
pub(crate) struct Idle {
    /// Notified when data is sent or received.
    pub(crate) activity: Notify,
    /// The library has received a record since it last slept.
    has_received: AtomicBool,
    received_at: Mutex<Option<Instant>>,
    sender: OnceLock<Sender>,
}

#[derive(Debug)]
struct Sender {
    channels: Vec<Weak<dyn DataChannel>>,
    sent_bytes: Arc<AtomicU64>,
}

impl Idle {
    /// Names the connection's channels, and the count of bytes that they have accepted.
    pub(crate) fn watch(&self, channels: Vec<Weak<dyn DataChannel>>, sent_bytes: Arc<AtomicU64>) {
        let _ = self.sender.set(Sender {
            channels,
            sent_bytes,
        });
    }

    pub(super) fn note_record(&self) {
        self.has_received.store(true, Ordering::Relaxed);
    }

    /// Whether a sleep that the library asks for serves the ICE agent alone.
    pub(super) fn is_for_ice(&self, sleep: Duration, now: Instant) -> bool {
        let mut received_at = lock(&self.received_at);
        if self.has_received.swap(false, Ordering::Relaxed) {
            *received_at = Some(now);
        }
        sleep >= ICE_SLEEP_MIN
            && received_at.is_some_and(|at| now + sleep > at + ACKNOWLEDGED_AFTER)
            && self.sender.get().is_some_and(Sender::is_acknowledged)
    }
}

impl Sender {
    /// Acknowledged data also shows that the handshakes, which have timers of their own, are over.
    fn is_acknowledged(&self) -> bool {
        // Waiting for the library's lock on its own task could deadlock.
        let is_empty = |channel: Arc<dyn DataChannel>| {
            matches!(channel.outstanding_bytes().now_or_never(), Some(Ok(0)))
        };
        let mut channels = self.channels.iter();
        self.sent_bytes.load(Ordering::Relaxed) > 0
            && channels.all(|it| it.upgrade().is_some_and(is_empty))
    }
}
