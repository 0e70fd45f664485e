//! A reader of one namespace, which keeps the newest messages of each sender.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_delivery::Grant;

use super::counts::add;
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
    /// How many messages of this sender in this namespace were dropped since the one before, wherever that happened.
    pub missed: u64,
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

/// The node's end of a listener.
#[derive(Debug, Default)]
pub(super) struct Mailbox {
    pub(super) id: u64,
    pub(super) grant: Option<Grant>,
    senders: OrderedMap<Did, Unread>,
    /// The senders that have unread messages.
    turns: VecDeque<Did>,
    bytes: usize,
    /// This node's own account, and how many messages to itself were dropped before the next one.
    skipped: Option<(Did, u64)>,
    waker: Option<Waker>,
    end: Option<LiveError>,
}

#[derive(Debug, Default)]
struct Unread {
    messages: VecDeque<LiveMessage>,
    /// What this listener has dropped since it last returned a message of this sender.
    missed: u64,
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

    /// Counts messages of the node to itself that were dropped before they were sent. They have no stream that would show the gap.
    pub(super) fn skip(&mut self, own: Did, messages: u64) {
        add(&mut self.skipped.get_or_insert((own, 0)).1, messages);
    }

    /// Adds a message, and appends to `overrun` the sender of each that it displaces.
    pub(super) fn push(&mut self, mut message: LiveMessage, overrun: &mut Vec<Did>) {
        // Senders that never return would otherwise leave their counts here.
        if self.senders.len() >= self.turns.len() + SENDERS_MAX {
            self.senders.retain(|_, unread| !unread.messages.is_empty());
        }
        let from = message.from;
        if let Some((_, skipped)) = self.skipped.take_if(|(own, _)| *own == from) {
            add(&mut message.missed, skipped);
        }
        self.bytes += message.body.len() + OVERHEAD_BYTES;
        let unread = self.senders.entry(from).or_default();
        if unread.messages.is_empty() {
            self.turns.push_back(from);
        }
        unread.messages.push_back(message);
        if unread.messages.len() > LISTENER_MESSAGES_MAX {
            overrun.extend(self.drop_oldest(from));
        }
        while self.bytes > LISTENER_MAX_BYTES
            && let Some(sender) = self.turns.pop_front()
        {
            overrun.extend(self.drop_oldest(sender));
            self.end_turn(sender);
        }
        self.wake();
    }

    fn take(&mut self, from: Did) -> Option<LiveMessage> {
        let unread = self.senders.get_mut(&from)?;
        let mut message = unread.messages.pop_front()?;
        self.bytes -= message.body.len() + OVERHEAD_BYTES;
        add(&mut message.missed, std::mem::take(&mut unread.missed));
        Some(message)
    }

    fn drop_oldest(&mut self, from: Did) -> Option<Did> {
        let missed = self.take(from)?.missed.saturating_add(1);
        self.senders.get_mut(&from)?.missed = missed;
        Some(from)
    }

    fn end_turn(&mut self, from: Did) {
        match self.senders.get(&from) {
            Some(unread) if !unread.messages.is_empty() => self.turns.push_back(from),
            Some(unread) if unread.missed > 0 => {}
            _ => drop(self.senders.remove(&from)),
        }
    }

    fn pop(&mut self) -> Option<LiveMessage> {
        let from = self.turns.pop_front()?;
        let message = self.take(from);
        self.end_turn(from);
        message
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

    #[test]
    fn law_a_listener_stays_within_its_budget_and_accounts_for_every_message() {
        let mut mailbox = Mailbox::default();
        let mut overrun = Vec::new();
        let body = Bytes::from(vec![0; BODY_MAX_BYTES]);
        let message = |sender: u16| {
            let mut from = Did([0; 20]);
            from.0[..2].copy_from_slice(&sender.to_be_bytes());
            LiveMessage {
                from,
                body: body.clone(),
                missed: 0,
            }
        };
        for sender in (0..1_000).cycle().take(3_000) {
            mailbox.push(message(sender), &mut overrun);
            assert!(mailbox.bytes <= LISTENER_MAX_BYTES);
        }
        let mut read = Vec::from_iter(std::iter::from_fn(|| mailbox.pop()));
        assert_eq!(read.len() + overrun.len(), 3_000);
        // A sender whose last message was displaced learns nothing more, so the count comes with its next one.
        for sender in 0..1_000 {
            mailbox.push(message(sender), &mut overrun);
            read.extend(mailbox.pop());
        }
        let missed: u64 = read.iter().map(|message| message.missed).sum();
        assert_eq!(missed, overrun.len() as u64);
        assert!(mailbox.senders.is_empty() && mailbox.bytes == 0);
    }
}
