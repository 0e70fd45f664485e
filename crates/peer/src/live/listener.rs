//! A reader of one namespace, which keeps the newest messages of each sender.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_delivery::Grant;

use super::recent::Recent;
use super::{LiveError, LivePort, SENDERS_MAX};

/// The most unread messages that a listener keeps of each sender. It drops the oldest.
pub const LISTENER_MESSAGES_MAX: usize = 64;

/// The most memory that a listener's unread messages take, from all senders together.
pub const LISTENER_MAX_BYTES: usize = 8 << 20;

/// The memory of a message beyond its body.
const OVERHEAD_BYTES: usize = 128;

/// A message that was never stored.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LiveMessage {
    /// The sender, which has signed it.
    pub from: Did,
    /// The body.
    pub body: Bytes,
    /// How many messages of this sender in this namespace were dropped since the listener's previous one, wherever that
    /// happened. It is `None` if the node cannot know, as after a restart of the sender.
    pub missed: Option<u64>,
    /// Identifies what one run of the sender gives to this namespace of this node.
    pub stream: u64,
    /// Its number in that stream, from 0. Dropped messages have one too.
    pub index: u64,
}

impl LiveMessage {
    /// The body, if it is UTF-8.
    pub fn text(&self) -> Option<&str> {
        std::str::from_utf8(&self.body).ok()
    }
}

/// Receives the live messages of one namespace, until it is dropped. Every listener gets every message.
///
/// It keeps the newest [`LISTENER_MESSAGES_MAX`] unread messages of each sender, and the senders take turns.
#[derive(Debug)]
pub struct LiveListener {
    pub(super) port: LivePort,
    pub(super) namespace: String,
    pub(super) id: u64,
}

impl LiveListener {
    /// Keeps only the newest unread message of each sender, for a reader that wants the current value.
    #[must_use]
    pub fn latest(self) -> Self {
        if let Some(mailbox) = self.port.lock().mailbox(&self.namespace, self.id) {
            mailbox.keeps_only_newest = true;
        }
        self
    }

    /// Waits for the next message. This method is cancel safe.
    ///
    /// # Errors
    /// The node has shut down, or the application's token was replaced.
    pub async fn recv(&mut self) -> Result<LiveMessage, LiveError> {
        poll_fn(|cx| self.poll_recv(cx)).await
    }

    /// The next message, if one is waiting.
    pub fn try_recv(&mut self) -> Option<LiveMessage> {
        self.port.lock().mailbox(&self.namespace, self.id)?.pop()
    }

    /// Polls for the result of [`recv`](Self::recv).
    pub fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Result<LiveMessage, LiveError>> {
        let mut shared = self.port.lock();
        let Some(mailbox) = shared.mailbox(&self.namespace, self.id) else {
            return Poll::Ready(Err(LiveError::Closed));
        };
        if let Some(result) = mailbox
            .pop()
            .map(Ok)
            .or_else(|| mailbox.end.clone().map(Err))
        {
            return Poll::Ready(result);
        }
        mailbox.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for LiveListener {
    fn drop(&mut self) {
        self.port.lock().remove_mailbox(&self.namespace, self.id);
    }
}

/// What has become of a message, of which each listener has a copy.
#[derive(Debug, Default)]
pub(super) struct Fate {
    is_read: AtomicBool,
    is_overrun: AtomicBool,
}

/// The messages that listeners have dropped to make room.
#[derive(Debug, Default)]
pub(super) struct Displaced {
    /// Those that no listener had dropped before.
    pub(super) overrun: u64,
    /// The sender of each that all listeners have now dropped.
    pub(super) undelivered: Vec<Did>,
}

impl Displaced {
    /// Gives up one reference to a message's fate.
    pub(super) fn release(&mut self, from: Did, fate: Arc<Fate>) {
        if Arc::into_inner(fate).is_some_and(|fate| !fate.is_read.into_inner()) {
            self.undelivered.push(from);
        }
    }
}

/// The node's end of a listener.
#[derive(Debug, Default)]
pub(super) struct Mailbox {
    pub(super) id: u64,
    pub(super) grant: Option<Grant>,
    keeps_only_newest: bool,
    /// No queue is empty.
    unread: OrderedMap<Did, VecDeque<(LiveMessage, Arc<Fate>)>>,
    /// The senders that have unread messages.
    turns: VecDeque<Did>,
    bytes: usize,
    /// The stream and the index with which each sender's next message would have missed nothing, if they are known.
    expected: Recent<Did, Option<(u64, u64)>, SENDERS_MAX>,
    waker: Option<Waker>,
    end: Option<LiveError>,
}

impl Mailbox {
    pub(super) fn new(id: u64, grant: Option<Grant>) -> Self {
        Self {
            id,
            grant,
            ..Self::default()
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.end.is_none()
    }

    /// Whether it has had a message of this sender.
    pub(super) fn has_heard(&self, from: Did) -> bool {
        self.expected.get(&from).is_some()
    }

    /// Adds a message, whose `missed` is the node's count. That counts only for the listener's first one of a sender.
    pub(super) fn push(
        &mut self,
        message: LiveMessage,
        fate: Arc<Fate>,
        displaced: &mut Displaced,
    ) {
        let from = message.from;
        if self.expected.get(&from).is_none() {
            let index = message
                .missed
                .and_then(|missed| message.index.checked_sub(missed));
            // The listener may have dropped earlier messages of a sender that it has forgotten.
            let index = index.filter(|&index| index == 0 || !self.expected.has_forgotten());
            let expected = index.map(|index| (message.stream, index));
            self.expected.insert(from, expected);
        }
        self.bytes += message.body.len() + OVERHEAD_BYTES;
        let unread = self.unread.entry(from).or_default();
        if unread.is_empty() {
            self.turns.push_back(from);
        }
        unread.push_back((message, fate));
        let kept = if self.keeps_only_newest {
            1
        } else {
            LISTENER_MESSAGES_MAX
        };
        for _ in kept..unread.len() {
            self.drop_oldest(from, displaced);
        }
        while self.bytes > LISTENER_MAX_BYTES
            && let Some(sender) = self.turns.pop_front()
        {
            self.drop_oldest(sender, displaced);
            self.end_turn(sender);
        }
        self.wake();
    }

    fn take(&mut self, from: Did) -> Option<(LiveMessage, Arc<Fate>)> {
        let (message, fate) = self.unread.get_mut(&from)?.pop_front()?;
        self.bytes -= message.body.len() + OVERHEAD_BYTES;
        Some((message, fate))
    }

    fn drop_oldest(&mut self, from: Did, displaced: &mut Displaced) {
        if let Some((_, fate)) = self.take(from) {
            displaced.overrun += u64::from(!fate.is_overrun.swap(true, Ordering::Relaxed));
            displaced.release(from, fate);
        }
    }

    fn end_turn(&mut self, from: Did) {
        if self.unread.get(&from).is_some_and(VecDeque::is_empty) {
            self.unread.remove(&from);
        } else {
            self.turns.push_back(from);
        }
    }

    fn pop(&mut self) -> Option<LiveMessage> {
        let from = self.turns.pop_front()?;
        let (mut message, fate) = self.take(from)?;
        self.end_turn(from);
        fate.is_read.store(true, Ordering::Relaxed);
        let next = (message.stream, message.index.saturating_add(1));
        let expected = self.expected.insert(from, Some(next)).flatten();
        // Nobody knows how many messages an earlier stream had after the last one that arrived.
        let expected = expected.filter(|&(stream, _)| stream == message.stream);
        message.missed = expected.and_then(|(_, index)| message.index.checked_sub(index));
        Some(message)
    }

    /// Takes no more messages. The reader gets the error after the unread ones.
    pub(super) fn close(&mut self, error: LiveError) {
        self.end.get_or_insert(error);
        self.wake();
    }

    /// Like [`close`](Self::close), for a reader that may no longer see the unread messages.
    pub(super) fn revoke(&mut self, error: LiveError) {
        while self.pop().is_some() {}
        self.close(error);
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::BODY_MAX_BYTES;
    use super::*;

    fn message(sender: u16, stream: u64, index: u64, body: &Bytes) -> LiveMessage {
        let mut from = Did([0; 20]);
        from.0[..2].copy_from_slice(&sender.to_be_bytes());
        LiveMessage {
            from,
            body: body.clone(),
            missed: Some(0),
            stream,
            index,
        }
    }

    #[test]
    fn law_a_listener_stays_within_its_budget_and_accounts_for_every_message() {
        let mut mailbox = Mailbox::default();
        let mut displaced = Displaced::default();
        let body = Bytes::from(vec![0; BODY_MAX_BYTES]);
        for index in 0..3 {
            for sender in 0..1_000 {
                mailbox.push(
                    message(sender, 1, index, &body),
                    Arc::default(),
                    &mut displaced,
                );
                assert!(mailbox.bytes <= LISTENER_MAX_BYTES);
            }
        }
        let mut read = Vec::from_iter(std::iter::from_fn(|| mailbox.pop()));
        assert_eq!(read.len() + displaced.undelivered.len(), 3_000);
        // A sender whose last message was displaced learns nothing more, so the count comes with its next one.
        for sender in 0..1_000 {
            mailbox.push(message(sender, 1, 3, &body), Arc::default(), &mut displaced);
            read.extend(mailbox.pop());
        }
        let missed: u64 = read.iter().map(|message| message.missed.unwrap()).sum();
        assert_eq!(missed, displaced.overrun);
        assert!(mailbox.unread.is_empty() && mailbox.bytes == 0);
    }

    #[test]
    fn law_a_new_stream_or_a_forgotten_sender_has_missed_an_unknown_number() {
        let mut mailbox = Mailbox::default();
        let mut missed = |sender, stream, index| {
            let message = message(sender, stream, index, &Bytes::new());
            mailbox.push(message, Arc::default(), &mut Displaced::default());
            mailbox.pop().unwrap().missed
        };
        assert_eq!([missed(0, 1, 7), missed(0, 1, 9)], [Some(0), Some(1)]);
        assert_eq!([missed(0, 2, 0), missed(0, 2, 1)], [None, Some(0)]);
        for sender in 1..=2 * SENDERS_MAX as u16 {
            assert_eq!(missed(sender, 1, 0), Some(0));
        }
        assert_eq!(missed(0, 2, 5), None);
    }
}
