//! The messages that wait for one destination, and the numbering of its streams.

use std::collections::VecDeque;
use std::sync::Arc;

use overlane_core::e2e::live::Numbered;

use super::STREAMS_MAX;
use super::window::{WINDOW_MAX_BYTES, cost};

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The most recently used first.
    streams: Vec<Stream>,
    waiting: VecDeque<Waiting>,
    bytes: u64,
}

/// How long messages may wait.
#[derive(Debug, Clone, Copy)]
pub(super) struct Waits {
    /// For a message that has a newer one of its stream behind it.
    pub(super) superseded_ms: u64,
    pub(super) newest_ms: u64,
    /// The newest of each stream is not dropped before this time.
    pub(super) patience_ends_ms: u64,
}

#[derive(Debug)]
struct Stream {
    namespace: Arc<str>,
    id: u64,
    next: u64,
    /// The index after the last one that was sent.
    sent_to: u64,
    /// `sent_to` at the start of the session.
    start: u64,
}

#[derive(Debug)]
pub(super) struct Waiting {
    namespace: Arc<str>,
    stream: u64,
    index: u64,
    body: Vec<u8>,
    since_ms: u64,
}

impl Waiting {
    pub(super) fn cost(&self) -> u64 {
        cost(self.namespace.len() + self.body.len())
    }
}

impl Backlog {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn oldest_ms(&self) -> Option<u64> {
        self.waiting.front().map(|waiting| waiting.since_ms)
    }

    /// Moves a namespace's stream to the front. A new one takes its ID from `next_stream`.
    fn stream(&mut self, namespace: &str, next_stream: &mut u64) -> Option<&mut Stream> {
        let mut streams = self.streams.iter();
        if let Some(position) = streams.position(|stream| *stream.namespace == *namespace) {
            self.streams.get_mut(..=position)?.rotate_right(1);
        } else {
            *next_stream += 1;
            let stream = Stream {
                namespace: namespace.into(),
                id: *next_stream,
                next: 0,
                sent_to: 0,
                start: 0,
            };
            self.streams.truncate(STREAMS_MAX - 1);
            self.streams.insert(0, stream);
        }
        self.streams.first_mut()
    }

    /// Uses up the indices of messages that are dropped at once, so that a listener sees the gap.
    pub(super) fn skip(&mut self, namespace: &str, messages: u64, next_stream: &mut u64) {
        if let Some(stream) = self.stream(namespace, next_stream) {
            stream.next = stream.next.saturating_add(messages);
        }
    }

    pub(super) fn push(
        &mut self,
        namespace: &str,
        body: &[u8],
        next_stream: &mut u64,
        now_ms: u64,
    ) {
        let Some(stream) = self.stream(namespace, next_stream) else {
            return;
        };
        let waiting = Waiting {
            namespace: Arc::clone(&stream.namespace),
            stream: stream.id,
            index: stream.next,
            body: body.to_vec(),
            since_ms: now_ms,
        };
        stream.next = stream.next.saturating_add(1);
        self.bytes += waiting.cost();
        self.waiting.push_back(waiting);
    }

    pub(super) fn pop(&mut self) -> Option<Waiting> {
        self.remove(0)
    }

    fn remove(&mut self, position: usize) -> Option<Waiting> {
        let waiting = self.waiting.remove(position)?;
        self.bytes -= waiting.cost();
        Some(waiting)
    }

    /// The wire form of a message that is sent now.
    pub(super) fn number<'a>(&mut self, waiting: &'a Waiting) -> Numbered<'a> {
        let mut start = waiting.index;
        let mut streams = self.streams.iter_mut();
        if let Some(stream) = streams.find(|stream| stream.id == waiting.stream) {
            start = stream.start;
            stream.sent_to = waiting.index.saturating_add(1);
        }
        Numbered {
            namespace: &waiting.namespace,
            stream: waiting.stream,
            start,
            index: waiting.index,
            body: &waiting.body,
        }
    }

    pub(super) fn begin_session(&mut self) {
        for stream in &mut self.streams {
            stream.start = stream.sent_to;
        }
    }

    /// Whether a newer message of the same stream is waiting.
    fn is_superseded(&self, position: usize) -> bool {
        let mut rest = self.waiting.iter().skip(position);
        let first = rest.next();
        first.is_some_and(|first| rest.any(|later| later.stream == first.stream))
    }

    /// Drops the oldest beyond `max_bytes`, and returns their number. The last of each stream may stay within a whole
    /// window, so that frequent readings do not displace a rare message of another namespace.
    pub(super) fn trim(&mut self, max_bytes: u64) -> u64 {
        let mut dropped = 0;
        while self.bytes > max_bytes {
            let superseded = (0..self.waiting.len()).find(|&position| self.is_superseded(position));
            let Some(position) = superseded.or((self.bytes > WINDOW_MAX_BYTES).then_some(0)) else {
                break;
            };
            self.remove(position);
            dropped += 1;
        }
        dropped
    }

    /// When a message is dropped.
    fn ends_ms(&self, position: usize, waits: Waits) -> Option<u64> {
        let since_ms = self.waiting.get(position)?.since_ms;
        if self.is_superseded(position) {
            return Some(since_ms + waits.superseded_ms);
        }
        Some((since_ms + waits.newest_ms).max(waits.patience_ends_ms))
    }

    pub(super) fn due_ms(&self, waits: Waits) -> Option<u64> {
        let ends = (0..).map_while(|position| self.ends_ms(position, waits));
        ends.min()
    }

    /// Drops the messages whose time is over, and returns their number.
    pub(super) fn expire(&mut self, waits: Waits, now_ms: u64) -> u64 {
        let before = self.waiting.len();
        let mut position = 0;
        while let Some(ends_ms) = self.ends_ms(position, waits) {
            if ends_ms <= now_ms {
                self.remove(position);
            } else {
                position += 1;
            }
        }
        (before - self.waiting.len()) as u64
    }

    /// Drops all messages, and returns their number.
    pub(super) fn clear(&mut self) -> u64 {
        self.bytes = 0;
        std::mem::take(&mut self.waiting).len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_of_each_stream_waits_longest() {
        let mut backlog = Backlog::default();
        let mut next_stream = 0;
        for namespace in ["button", "pose", "pose"] {
            backlog.push(namespace, b"", &mut next_stream, 0);
        }
        let mut waits = Waits {
            superseded_ms: 60,
            newest_ms: 1_000,
            patience_ends_ms: 3_000,
        };
        assert_eq!(backlog.due_ms(waits), Some(60));
        assert_eq!(backlog.expire(waits, 60), 1);
        assert_eq!(backlog.due_ms(waits), Some(3_000));
        waits.patience_ends_ms = 0;
        assert_eq!(backlog.expire(waits, 999), 0);
        assert_eq!(backlog.pop().unwrap().index, 0);
        assert_eq!(backlog.pop().unwrap().index, 1);
    }
}
