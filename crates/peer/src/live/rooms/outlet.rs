//! One namespace of a group in which this node sends.

use std::collections::VecDeque;

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;

use super::super::window::cost;
use super::LiveError;
use super::recall::SHORT_WAIT_MS;

/// The most bytes that the copies of one message may take on this node's line. Each copy counts 512 bytes more. Beyond
/// it, the send fails with `live/too_many_listeners`.
pub const FAN_OUT_MAX_BYTES: u64 = 256 << 10;

/// The most messages that wait until the listeners are known, and for how long. The oldest is dropped, and counted as
/// `not_ready`.
const WAITING_MAX: usize = 16;
const WAIT_MS: u64 = 3_000;

const _: () = assert!(SHORT_WAIT_MS < WAIT_MS);

/// How long after a send the node is still here.
const HERE_MS: u64 = 10_000;

/// How long after a send it still follows the listeners, so that the next message leaves at once.
const FOLLOW_MS: u64 = 120_000;

#[derive(Debug, Default)]
pub(super) struct Outlet {
    pub(super) follows_until_ms: u64,
    pub(super) here_until_ms: u64,
    /// `None` until a host has named them.
    pub(super) listeners: Option<Vec<Did>>,
    /// Why the last message was refused.
    pub(super) obstacle: Option<LiveError>,
    waiting: VecDeque<(u64, Vec<u8>)>,
    /// The count of messages so far, including dropped ones.
    offered: u64,
    /// That count when copies last left, and when one last left for each member.
    copied: u64,
    copied_to: OrderedMap<Did, u64>,
}

impl Outlet {
    pub(super) fn follow(&mut self, now_ms: u64) {
        self.follows_until_ms = now_ms + FOLLOW_MS;
    }

    pub(super) fn note_send(&mut self, now_ms: u64) {
        self.follow(now_ms);
        self.here_until_ms = now_ms + HERE_MS;
    }

    pub(super) fn skip(&mut self, messages: u64) {
        self.offered = self.offered.saturating_add(messages);
    }

    /// Keeps a message until the listeners are known. Returns how many that has displaced.
    pub(super) fn hold(&mut self, body: &[u8], now_ms: u64) -> u64 {
        self.waiting.push_back((now_ms, body.to_vec()));
        let excess = self.waiting.len().saturating_sub(WAITING_MAX);
        self.drop_oldest(excess)
    }

    /// Drops the messages whose time is over, and returns their number.
    pub(super) fn expire(&mut self, now_ms: u64) -> u64 {
        let waiting = self.waiting.iter();
        let over = waiting
            .take_while(|(since_ms, _)| since_ms + WAIT_MS <= now_ms)
            .count();
        self.drop_oldest(over)
    }

    fn drop_oldest(&mut self, messages: usize) -> u64 {
        self.waiting.drain(..messages);
        self.skip(messages as u64);
        messages as u64
    }

    pub(super) fn oldest_ms(&self) -> Option<u64> {
        self.waiting.front().map(|(since_ms, _)| *since_ms)
    }

    /// When the waiting messages stop waiting for the subscribers of a host's last run.
    pub(super) fn recall_ends_ms(&self) -> Option<u64> {
        Some(self.oldest_ms()? + SHORT_WAIT_MS)
    }

    /// The next waiting message and the time of its send, once the listeners are known.
    pub(super) fn release(&mut self) -> Option<(u64, Vec<u8>)> {
        self.listeners.as_ref()?;
        self.waiting.pop_front()
    }

    /// The listeners of the next message, each with the count of those that it did not get since its last.
    pub(super) fn address(&mut self, body_bytes: usize) -> Result<Vec<(Did, u64)>, LiveError> {
        let index = self.offered;
        self.skip(1);
        let listeners = self.listeners.as_deref().unwrap_or_default();
        let listeners_max = (FAN_OUT_MAX_BYTES / cost(body_bytes)) as usize;
        self.obstacle = (listeners.len() > listeners_max).then_some(LiveError::TooManyListeners {
            listeners: listeners.len(),
            listeners_max,
        });
        if let Some(error) = &self.obstacle {
            return Err(error.clone());
        }
        let copied = std::mem::replace(&mut self.copied, self.offered);
        let copy = |listener: &Did| {
            let next = self.copied_to.insert(*listener, self.offered);
            (*listener, index.saturating_sub(next.unwrap_or(copied)))
        };
        Ok(listeners.iter().map(copy).collect())
    }

    pub(super) fn keep_only(&mut self, members: &[Did]) {
        self.copied_to.retain(|member, _| members.contains(member));
    }

    pub(super) fn due_ms(&self, now_ms: u64) -> Option<u64> {
        let ends = [self.here_until_ms, self.follows_until_ms].into_iter();
        let ends = ends.filter(|ends_ms| *ends_ms > now_ms);
        ends.chain(self.oldest_ms().map(|since_ms| since_ms + WAIT_MS))
            .min()
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::BODY_MAX_BYTES;
    use super::*;

    #[test]
    fn a_message_over_the_budget_is_refused_and_counts_as_missed() {
        let listeners = Vec::from_iter((0..=u8::MAX).map(|number| Did([number; 20])));
        let mut outlet = Outlet {
            listeners: Some(listeners),
            ..Outlet::default()
        };
        let refused = LiveError::TooManyListeners {
            listeners: 256,
            listeners_max: 15,
        };
        assert_eq!(outlet.address(BODY_MAX_BYTES), Err(refused));
        let copies = outlet.address(100).unwrap();
        assert_eq!(copies.len(), 256);
        assert!(copies.iter().all(|(_, missed)| *missed == 1));
        assert_eq!(outlet.obstacle, None);
    }

    #[test]
    fn only_the_newest_messages_wait_for_the_listeners() {
        let mut outlet = Outlet::default();
        let displaced: u64 = (0..20)
            .map(|number| outlet.hold(&[number], number.into()))
            .sum();
        assert_eq!((displaced, outlet.release()), (4, None));
        assert_eq!(outlet.expire(WAIT_MS + 5), 2);
        let listener = Did([1; 20]);
        outlet.listeners = Some(vec![listener]);
        assert_eq!(outlet.release(), Some((6, vec![6])));
        assert_eq!(outlet.address(1), Ok(vec![(listener, 6)]));
    }
}
