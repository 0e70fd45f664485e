//! Schedules messages for their handlers, one at a time per stream.
//!
//! Invariant (**handler deadline**): one stream's messages are handled in sequence, and different
//! streams concurrently. A handler that runs longer than [`HANDLER_DEADLINE_MS`] is cancelled, and
//! its stream continues. A stuck handler therefore delays only its own stream, for a bounded time.
//! Its message is not handled again, because it was already admitted.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use overlane_core::StreamKey;

/// The time limit for handling one message, in milliseconds.
pub const HANDLER_DEADLINE_MS: u64 = 30_000;

/// Identifies one handler invocation.
pub(super) type WorkId = u64;

/// An action for the task that runs the handlers.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Work<T> {
    /// Starts a handler for this message. Report its completion with `handle_done`.
    Start(WorkId, T),
    /// Cancels a handler that has exceeded its deadline.
    Cancel(WorkId),
}

/// Tracks each stream's running handler and the messages queued behind it.
#[derive(Debug)]
pub(super) struct Scheduler<T> {
    deadline_ms: u64,
    streams: BTreeMap<StreamKey, StreamQueue<T>>,
    of: BTreeMap<WorkId, StreamKey>,
    due: BTreeSet<(u64, WorkId)>,
    next: WorkId,
    work: VecDeque<Work<T>>,
}

#[derive(Debug)]
struct StreamQueue<T> {
    running: (u64, WorkId),
    waiting: VecDeque<T>,
}

impl<T> Scheduler<T> {
    pub(super) fn new(deadline_ms: u64) -> Self {
        Self {
            deadline_ms,
            streams: BTreeMap::new(),
            of: BTreeMap::new(),
            due: BTreeSet::new(),
            next: 0,
            work: VecDeque::new(),
        }
    }

    /// Whether no handler is running and no action is pending.
    pub(super) fn is_idle(&self) -> bool {
        self.streams.is_empty() && self.work.is_empty()
    }

    /// Starts an admitted message's handler, or queues the message if its stream is busy.
    pub(super) fn handle_message(&mut self, stream: StreamKey, message: T, now_ms: u64) {
        if let Some(queue) = self.streams.get_mut(&stream) {
            return queue.waiting.push_back(message);
        }
        let running = self.begin(stream, message, now_ms);
        let waiting = VecDeque::new();
        self.streams
            .insert(stream, StreamQueue { running, waiting });
    }

    /// Records that a handler returned. One that was already cancelled is ignored.
    pub(super) fn handle_done(&mut self, id: WorkId, now_ms: u64) {
        if let Some(stream) = self.of.get(&id).copied() {
            self.advance(stream, now_ms);
        }
    }

    /// Cancels overdue handlers, and advances their streams.
    pub(super) fn handle_timeout(&mut self, now_ms: u64) {
        while let Some(&(due_ms, id)) = self.due.first() {
            if due_ms > now_ms {
                return;
            }
            self.work.push_back(Work::Cancel(id));
            match self.of.get(&id).copied() {
                Some(stream) => self.advance(stream, now_ms),
                None => {
                    self.due.pop_first();
                }
            }
        }
    }

    pub(super) fn poll_work(&mut self) -> Option<Work<T>> {
        self.work.pop_front()
    }

    /// The earliest deadline of a running handler.
    pub(super) fn poll_timeout(&self) -> Option<u64> {
        self.due.first().map(|&(due_ms, _)| due_ms)
    }

    fn begin(&mut self, stream: StreamKey, message: T, now_ms: u64) -> (u64, WorkId) {
        let id = self.next;
        self.next += 1;
        let running = (now_ms.saturating_add(self.deadline_ms), id);
        self.of.insert(id, stream);
        self.due.insert(running);
        self.work.push_back(Work::Start(id, message));
        running
    }

    /// Clears the stream's running handler, and starts its next message if there is one.
    fn advance(&mut self, stream: StreamKey, now_ms: u64) {
        let Some(mut queue) = self.streams.remove(&stream) else {
            return;
        };
        self.of.remove(&queue.running.1);
        self.due.remove(&queue.running);
        if let Some(message) = queue.waiting.pop_front() {
            queue.running = self.begin(stream, message, now_ms);
            self.streams.insert(stream, queue);
        }
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::{Class, Did, NetworkId};

    use super::*;

    fn stream(origin: u8, class: Class) -> StreamKey {
        StreamKey {
            network: NetworkId(1),
            origin: Did([origin; 20]),
            destination: Did([9; 20]),
            class,
        }
    }

    /// Schedules three messages on each of three streams. One stream's first handler never returns.
    /// Returns the start time of each message, in order. `ends` enables timeouts.
    fn handled(ends: bool) -> Vec<(u64, &'static str)> {
        let mut scheduler = Scheduler::new(HANDLER_DEADLINE_MS);
        let stuck = stream(1, Class::Application);
        let others = [stream(1, Class::E2e), stream(2, Class::Application)];
        for message in ["stuck", "behind it", "last of it"] {
            scheduler.handle_message(stuck, message, 0);
        }
        for other in others {
            for message in ["one", "two", "three"] {
                scheduler.handle_message(other, message, 0);
            }
        }
        let mut begun = Vec::new();
        let mut now_ms = 0;
        loop {
            while let Some(work) = scheduler.poll_work() {
                if let Work::Start(id, message) = work {
                    begun.push((now_ms, message));
                    if message != "stuck" {
                        scheduler.handle_done(id, now_ms);
                    }
                }
            }
            match scheduler.poll_timeout() {
                Some(due_ms) if ends => now_ms = due_ms,
                _ => return begun,
            }
            scheduler.handle_timeout(now_ms);
        }
    }

    #[test]
    fn law_handler_deadline_blocks_only_its_own_stream() {
        let begun = handled(true);
        let others = begun.iter().filter(|(at_ms, _)| *at_ms == 0);
        assert_eq!(others.count(), 1 + 2 * 3, "no other waits: {begun:?}");
        let late = HANDLER_DEADLINE_MS;
        assert_eq!(begun[7..], [(late, "behind it"), (late, "last of it")]);
        // Without timeouts, the stuck stream never advances.
        assert_eq!(handled(false).len(), 7);
    }

    #[test]
    fn a_handler_that_returns_after_its_deadline_ends_nothing_else() {
        let mut scheduler = Scheduler::new(10);
        let stream = stream(1, Class::Storage);
        scheduler.handle_message(stream, "late", 0);
        scheduler.handle_message(stream, "next", 0);
        scheduler.handle_message(stream, "after", 0);
        assert_eq!(scheduler.poll_work(), Some(Work::Start(0, "late")));
        scheduler.handle_timeout(9);
        assert_eq!(scheduler.poll_work(), None);
        scheduler.handle_timeout(10);
        assert_eq!(scheduler.poll_work(), Some(Work::Cancel(0)));
        assert_eq!(scheduler.poll_work(), Some(Work::Start(1, "next")));
        scheduler.handle_done(0, 11);
        assert_eq!(scheduler.poll_work(), None);
        assert_eq!(scheduler.poll_timeout(), Some(20));
        scheduler.handle_done(1, 11);
        assert_eq!(scheduler.poll_work(), Some(Work::Start(2, "after")));
        scheduler.handle_done(2, 12);
        assert!(scheduler.is_idle());
        assert_eq!(scheduler.poll_timeout(), None);
    }
}
