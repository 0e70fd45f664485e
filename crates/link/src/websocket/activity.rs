//! What a WebSocket has received, down to parts of a record.
//!
//! At 16 kbit/s one record takes 8 s, and a pong may wait minutes behind data. So the bytes of an
//! incomplete record count as signs of life. A peer that still sends must also be receiving, because
//! it ends a silent link itself.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

use super::keepalive::Keepalive;
use crate::driver::lock;
use crate::http::client::Stream;

/// A record that takes this long, or a pong that is this much later than the ping interval, shows a
/// slow path.
const SLOW: Duration = Duration::from_secs(1);

/// How long before the peer's last sign of life such an observation still counts.
const SLOW_LIFETIME: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Activity {
    ping_interval: Duration,
    record_at: Instant,
    /// When the first and the latest bytes of an incomplete message arrived.
    partial: Option<(Instant, Instant)>,
    pong_at: Instant,
    /// When bytes last arrived that showed a slow path.
    slow_at: Option<Instant>,
    /// When part of a slow record last arrived.
    trickled_at: Option<Instant>,
    /// When a frame last left its queue for the socket.
    pub(super) dequeued_at: Option<Instant>,
    /// Set on a metered link, which has no regular pings.
    pub(super) keepalive: Option<Keepalive>,
}

impl Activity {
    pub(super) fn new(ping_interval: Duration, now: Instant) -> Self {
        Self {
            ping_interval,
            record_at: now,
            partial: None,
            pong_at: now,
            slow_at: None,
            trickled_at: None,
            dequeued_at: None,
            keepalive: None,
        }
    }

    /// The tunnel is established. A metered one has a keepalive interval.
    pub(super) fn start(&mut self, interval: Option<Duration>, now: Instant) {
        *self = Self::new(self.ping_interval, now);
        self.keepalive = interval.map(|interval| Keepalive::new(interval, now));
    }

    fn on_bytes(&mut self, now: Instant) {
        let first = self.partial.map_or(now, |(first, _)| first);
        if now >= first + SLOW {
            self.trickled_at = Some(now);
        }
        self.partial = Some((first, now));
    }

    pub(super) fn on_record(&mut self, now: Instant) {
        self.on_bytes(now);
        self.slow_at = self.observed_slow_at();
        (self.record_at, self.partial) = (now, None);
    }

    /// A WebSocket ping or pong arrived. A proxy can send those by itself, so its bytes do not count.
    pub(super) fn on_control_frame(&mut self) {
        self.partial = None;
    }

    pub(super) fn on_pong(&mut self, now: Instant) {
        self.pong_at = now;
        if let Some(keepalive) = &mut self.keepalive {
            keepalive.on_pong();
        }
    }

    /// The peer's last sign of life.
    pub(super) fn last_activity(&self) -> Instant {
        self.partial.map_or(self.record_at, |(_, latest)| latest)
    }

    /// When a backlog last made progress, so that timeouts can count from then. If the pong is
    /// overdue and the peer has sent bytes since its last pong, this is when the latest of them
    /// arrived. Otherwise it is when bytes last arrived that showed a slow path.
    pub(super) fn progress_at(&self, now: Instant) -> Option<Instant> {
        let last_activity = self.last_activity();
        let waiting = self.is_pong_late(now) && last_activity > self.pong_at;
        Some(last_activity)
            .filter(|_| waiting)
            .or(self.observed_slow_at())
    }

    /// Whether records were arriving slowly when the peer was last heard.
    pub(super) fn is_slow(&self) -> bool {
        self.trickled_at
            .is_some_and(|at| self.last_activity() < at + SLOW_LIFETIME)
    }

    fn observed_slow_at(&self) -> Option<Instant> {
        match self.partial {
            Some((first, latest)) if latest >= first + SLOW || self.is_pong_late(latest) => {
                Some(latest)
            }
            _ => self.slow_at,
        }
    }

    fn is_pong_late(&self, now: Instant) -> bool {
        match &self.keepalive {
            Some(keepalive) => keepalive.pinged_at.is_some_and(|at| now > at + SLOW),
            None => now > self.pong_at + self.ping_interval + SLOW,
        }
    }
}

/// A stream that reports its reads once it has an [`Activity`].
pub(super) struct MonitoredStream {
    pub(super) stream: Stream,
    pub(super) activity: Option<Arc<Mutex<Activity>>>,
}

impl AsyncRead for MonitoredStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        if let Some(activity) = &self.activity {
            let (mut activity, now) = (lock(activity), Instant::now());
            activity.on_bytes(now);
            if let Some(keepalive) = &mut activity.keepalive {
                keepalive.on_bytes(buffer.filled().len().saturating_sub(before), now);
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for MonitoredStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_only_signs_of_life_during_a_late_pong_are_progress() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut activity = Activity::new(Duration::from_secs(4), start);
        activity.on_record(at(4));
        activity.on_pong(at(4));
        assert_eq!(activity.progress_at(at(20)), None, "silence");
        activity.on_bytes(at(6));
        assert_eq!(activity.progress_at(at(7)), None, "the pong is not late");
        assert_eq!(activity.progress_at(at(10)), Some(at(6)));
        assert!(!activity.is_slow(), "a fast path that failed");
        activity.on_bytes(at(8));
        assert!(activity.is_slow(), "the record trickles");
        activity.on_control_frame();
        assert_eq!(activity.last_activity(), at(4), "a proxy's ping");
        activity.on_record(at(30));
        activity.on_pong(at(30));
        assert_eq!(activity.progress_at(at(31)), Some(at(30)));
        assert!(!activity.is_slow(), "only the pong was late");
    }
}
