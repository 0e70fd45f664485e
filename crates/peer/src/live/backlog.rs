//! The messages that wait for one destination, the numbering of its streams, and the order in which they leave.
//!
//! Invariant (**every stream gets its turn**): a stream's newest message is dropped only when its time is over, or beyond
//! the node's budget. Streams with messages of a similar size form a class, in which the one that was served longest ago
//! goes first. A stream keeps that rank when its message is replaced or expires, so a periodic sender does not always
//! lose the same streams. The classes share the line's bytes equally, by start-time fair queueing, so a heartbeat passes
//! any number of cameras.

use std::collections::VecDeque;
use std::iter::successors;
use std::sync::Arc;

use overlane_core::e2e::live::Numbered;
use overlane_core::ordered::OrderedMap;

use super::STREAMS_MAX;
use super::recent::Recent;
use super::window::cost;

/// Namespaces, sorted by a property of their queues and then by their turns.
type Index = OrderedMap<(u64, u64), Arc<str>>;

#[derive(Debug, Default)]
pub(super) struct Backlog {
    streams: Recent<Arc<str>, Stream, STREAMS_MAX>,
    /// No queue is empty.
    queues: OrderedMap<Arc<str>, Queue>,
    by_class: Index,
    by_newest_ms: Index,
    /// These two have only the queues with a superseded message, which is one that has a newer one behind it.
    by_oldest_ms: Index,
    by_bytes: Index,
    bytes: u64,
    /// The bytes of the queues with a superseded message.
    surplus_bytes: u64,
    last_turn: u64,
    /// The virtual time at which each class may send again, in bytes.
    class_ends: OrderedMap<u64, u64>,
    /// The virtual time at which the last message started. An idle class saves up nothing.
    virtual_bytes: u64,
}

/// How long messages may wait.
#[derive(Debug, Clone, Copy)]
pub(super) struct Waits {
    pub(super) superseded_ms: u64,
    pub(super) newest_ms: u64,
    /// The newest of each stream is not dropped before this time.
    pub(super) patience_ends_ms: u64,
}

#[derive(Debug, Clone, Copy)]
struct Stream {
    id: u64,
    next: u64,
    /// The index after the last one that was sent.
    sent_to: u64,
    /// Its rank, which no other stream has.
    turn: u64,
}

#[derive(Debug)]
struct Queue {
    turn: u64,
    messages: VecDeque<Waiting>,
    bytes: u64,
}

#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) namespace: Arc<str>,
    stream: u64,
    /// Equals `index` until the message leaves.
    start: u64,
    index: u64,
    body: Vec<u8>,
    since_ms: u64,
}

impl Waiting {
    pub(super) fn cost(&self) -> u64 {
        cost(self.namespace.len() + self.body.len())
    }

    pub(super) fn numbered(&self) -> Numbered<'_> {
        Numbered {
            namespace: &self.namespace,
            stream: self.stream,
            start: self.start,
            index: self.index,
            body: &self.body,
        }
    }
}

impl Queue {
    fn surplus_bytes(&self) -> Option<u64> {
        (self.messages.len() > 1).then_some(self.bytes)
    }

    fn pop(&mut self) -> Option<Waiting> {
        let waiting = self.messages.pop_front()?;
        self.bytes -= waiting.cost();
        Some(waiting)
    }
}

/// The first entry of an index, with its property.
fn first(index: &Index) -> Option<(u64, Arc<str>)> {
    let (&(property, _), namespace) = index.first_key_value()?;
    Some((property, Arc::clone(namespace)))
}

fn last(index: &Index) -> Option<Arc<str>> {
    let (_, namespace) = index.last_key_value()?;
    Some(Arc::clone(namespace))
}

impl Backlog {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn oldest_ms(&self) -> Option<u64> {
        let firsts = [&self.by_oldest_ms, &self.by_newest_ms].map(first);
        let times = firsts.into_iter().flatten().map(|(since_ms, _)| since_ms);
        times.min()
    }

    /// The indices that have this queue, each with the queue's key in it.
    fn entries(&mut self, queue: &Queue) -> impl Iterator<Item = (&mut Index, (u64, u64))> {
        let oldest = queue.messages.front();
        let newest = queue.messages.back();
        let superseded = oldest.filter(|_| queue.messages.len() > 1);
        let class = oldest.map(|oldest| u64::from(oldest.cost().ilog2()));
        let turn = queue.turn;
        [
            (&mut self.by_class, class),
            (&mut self.by_newest_ms, newest.map(|last| last.since_ms)),
            (&mut self.by_oldest_ms, superseded.map(|old| old.since_ms)),
            (&mut self.by_bytes, queue.surplus_bytes()),
        ]
        .into_iter()
        .filter_map(move |(index, property)| Some((index, (property?, turn))))
    }

    /// Takes a queue out of the indices, so that it can be changed and [put back](Self::put_queue).
    fn take_queue(&mut self, namespace: &str) -> Option<Queue> {
        let queue = self.queues.remove(namespace)?;
        for (index, key) in self.entries(&queue) {
            index.remove(&key);
        }
        self.bytes -= queue.bytes;
        self.surplus_bytes -= queue.surplus_bytes().unwrap_or(0);
        Some(queue)
    }

    fn put_queue(&mut self, namespace: Arc<str>, queue: Queue) {
        if queue.messages.is_empty() {
            return;
        }
        for (index, key) in self.entries(&queue) {
            index.insert(key, Arc::clone(&namespace));
        }
        self.bytes += queue.bytes;
        self.surplus_bytes += queue.surplus_bytes().unwrap_or(0);
        self.queues.insert(namespace, queue);
    }

    fn drop_oldest(&mut self, namespace: Arc<str>) -> u64 {
        let Some(mut queue) = self.take_queue(&namespace) else {
            return 0;
        };
        queue.pop();
        self.put_queue(namespace, queue);
        1
    }

    fn next_turn(&mut self) -> u64 {
        self.last_turn += 1;
        self.last_turn
    }

    /// Uses up indices, and returns the stream as it was before. A new stream takes its ID from `next_stream`.
    fn advance(&mut self, namespace: Arc<str>, messages: u64, next_stream: &mut u64) -> Stream {
        let known = self.streams.get(&*namespace).copied();
        let stream = known.unwrap_or_else(|| {
            *next_stream += 1;
            Stream {
                id: *next_stream,
                next: 0,
                sent_to: 0,
                turn: self.next_turn(),
            }
        });
        let next = stream.next.saturating_add(messages);
        self.streams.insert(namespace, Stream { next, ..stream });
        stream
    }

    /// Uses up the indices of messages that are dropped at once, so that a listener sees the gap.
    pub(super) fn skip(&mut self, namespace: &str, messages: u64, next_stream: &mut u64) {
        self.advance(namespace.into(), messages, next_stream);
    }

    pub(super) fn push(
        &mut self,
        namespace: &str,
        body: &[u8],
        next_stream: &mut u64,
        now_ms: u64,
    ) {
        let namespace = Arc::<str>::from(namespace);
        let stream = self.advance(Arc::clone(&namespace), 1, next_stream);
        let mut queue = self.take_queue(&namespace).unwrap_or(Queue {
            turn: stream.turn,
            messages: VecDeque::new(),
            bytes: 0,
        });
        let waiting = Waiting {
            namespace: Arc::clone(&namespace),
            stream: stream.id,
            start: stream.next,
            index: stream.next,
            body: body.to_vec(),
            since_ms: now_ms,
        };
        queue.bytes += waiting.cost();
        queue.messages.push_back(waiting);
        self.put_queue(namespace, queue);
    }

    /// The class whose turn it is, its virtual start time, and its first stream.
    fn next_class(&self) -> Option<(u64, u64, Arc<str>)> {
        let firsts = successors(self.by_class.first_key_value(), |&(&(class, _), _)| {
            self.by_class.range((class + 1, 0)..).next()
        });
        let starts = firsts.map(|(&(class, _), namespace)| {
            let end = self.class_ends.get(&class).copied().unwrap_or(0);
            (end.max(self.virtual_bytes), class, namespace)
        });
        let (start, class, namespace) = starts.min()?;
        Some((class, start, Arc::clone(namespace)))
    }

    /// Takes the message whose turn it is. It counts as sent.
    pub(super) fn pop(&mut self) -> Option<Waiting> {
        let (class, start, namespace) = self.next_class()?;
        let mut queue = self.take_queue(&namespace)?;
        let mut waiting = queue.pop()?;
        self.virtual_bytes = start;
        self.class_ends.insert(class, start + waiting.cost());
        queue.turn = self.next_turn();
        let stream = self.streams.get_mut(&*namespace);
        if let Some(stream) = stream.filter(|stream| stream.id == waiting.stream) {
            waiting.start = stream.sent_to;
            stream.sent_to = waiting.index.saturating_add(1);
            stream.turn = queue.turn;
        }
        self.put_queue(namespace, queue);
        Some(waiting)
    }

    /// Drops superseded messages from the longest queues, until those that have any take at most `surplus_bytes`. Beyond
    /// `budget_bytes` in all, it also drops the largest messages whose turn is furthest. Returns the number of both.
    pub(super) fn trim(&mut self, surplus_bytes: u64, budget_bytes: u64) -> u64 {
        let mut dropped = 0;
        while (self.surplus_bytes > surplus_bytes || self.bytes > budget_bytes)
            && let Some(namespace) = last(&self.by_bytes).or_else(|| last(&self.by_class))
        {
            dropped += self.drop_oldest(namespace);
        }
        dropped
    }

    /// When the next message is dropped, and its namespace.
    fn next_end(&self, waits: Waits) -> Option<(u64, Arc<str>)> {
        let superseded = first(&self.by_oldest_ms)
            .map(|(since_ms, namespace)| (since_ms + waits.superseded_ms, namespace));
        let newest = first(&self.by_newest_ms).map(|(since_ms, namespace)| {
            let ends_ms = since_ms + waits.newest_ms;
            (ends_ms.max(waits.patience_ends_ms), namespace)
        });
        superseded.into_iter().chain(newest).min()
    }

    pub(super) fn due_ms(&self, waits: Waits) -> Option<u64> {
        self.next_end(waits).map(|(ends_ms, _)| ends_ms)
    }

    /// Drops the messages whose time is over, and returns their number.
    pub(super) fn expire(&mut self, waits: Waits, now_ms: u64) -> u64 {
        let mut dropped = 0;
        while let Some((ends_ms, namespace)) = self.next_end(waits)
            && ends_ms <= now_ms
        {
            dropped += self.drop_oldest(namespace);
        }
        dropped
    }

    /// Drops all messages, and returns their number.
    pub(super) fn clear(&mut self) -> u64 {
        self.trim(0, 0)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::BODY_MAX_BYTES;
    use super::*;

    const PICTURE: [u8; BODY_MAX_BYTES] = [0; BODY_MAX_BYTES];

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
        let pose = backlog.pop().unwrap();
        assert_eq!((pose.start, pose.index, backlog.bytes()), (0, 1, 0));
    }

    #[test]
    fn law_only_the_budget_drops_a_streams_newest_message() {
        let mut backlog = Backlog::default();
        let mut next_stream = 0;
        for number in (0..100).cycle().take(300) {
            backlog.push(&format!("{number:02}"), &PICTURE, &mut next_stream, 0);
        }
        backlog.push("heartbeat", b"", &mut next_stream, 0);
        assert_eq!(backlog.trim(0, u64::MAX), 200);
        assert_eq!(backlog.trim(0, backlog.bytes() - 1), 1);
        assert_eq!(&*backlog.pop().unwrap().namespace, "heartbeat");
        let indices = std::iter::from_fn(|| backlog.pop()).map(|waiting| waiting.index);
        assert_eq!(Vec::from_iter(indices), [2; 99]);
    }

    #[test]
    fn law_a_periodic_sender_loses_other_streams_in_each_round() {
        let mut backlog = Backlog::default();
        let mut next_stream = 0;
        let mut served = BTreeSet::new();
        for _ in 0..4 {
            for number in 0..1_024 {
                backlog.push(&number.to_string(), b"", &mut next_stream, 0);
            }
            served.extend((0..256).map(|_| backlog.pop().unwrap().stream));
            assert_eq!(backlog.clear(), 768);
        }
        assert_eq!(served.len(), 1_024);
    }

    #[test]
    fn law_small_and_large_messages_share_a_full_line() {
        let mut backlog = Backlog::default();
        let mut next_stream = 0;
        for number in 0..40 {
            backlog.push(&format!("camera{number}"), &PICTURE, &mut next_stream, 0);
        }
        for _ in 0..20 {
            backlog.push("heartbeat", b"", &mut next_stream, 0);
            assert_eq!(&*backlog.pop().unwrap().namespace, "heartbeat");
            assert_eq!(backlog.pop().unwrap().body.len(), BODY_MAX_BYTES);
        }
        for number in 0..1_000 {
            backlog.push(&format!("sensor{number}"), b"", &mut next_stream, 0);
        }
        let sizes = (0..100).map(|_| backlog.pop().unwrap().body.len());
        assert!((2..=4).contains(&sizes.filter(|&bytes| bytes > 0).count()));
    }
}
