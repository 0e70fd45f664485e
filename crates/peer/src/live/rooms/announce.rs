//! Announces a member's listeners to the members that it sends to.
//!
//! A live message goes straight to its listener, so it can overtake the host's update about its sender.
//!
//! Invariant: a member that gets a message knows the listeners that the sender had opened before. The announcement precedes
//! the message in their session.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;

use super::ANSWER_MS;
use super::note::Topic;

/// How long an announcement counts. The host's table has the listeners by then.
const VALID_MS: u64 = ANSWER_MS + 2_000;

/// Both maps have only members of the roster.
#[derive(Debug, Default)]
pub(super) struct Announcements {
    /// When each member was last sent this node's present listeners.
    sent: OrderedMap<Did, u64>,
    /// The topics that each member has announced, and until when they count.
    received: OrderedMap<Did, (Vec<Topic>, u64)>,
}

impl Announcements {
    /// This node listens in a further namespace.
    pub(super) fn reset(&mut self) {
        self.sent.clear();
    }

    /// A link to the member has opened or closed, so it may have missed the announcement.
    pub(super) fn forget(&mut self, member: Did) {
        self.sent.remove(&member);
    }

    /// Whether a message to this member needs an announcement, which then counts as sent. While no host answers, no table
    /// takes its place, so it is repeated.
    pub(super) fn take_due(&mut self, to: Did, is_cut_off: bool, now_ms: u64) -> bool {
        let sent_ms = self.sent.get(&to);
        let is_due = sent_ms.is_none_or(|sent_ms| is_cut_off && now_ms >= sent_ms + ANSWER_MS);
        if is_due {
            self.sent.insert(to, now_ms);
        }
        is_due
    }

    pub(super) fn receive(&mut self, from: Did, topics: Vec<Topic>, now_ms: u64) {
        self.received.insert(from, (topics, now_ms + VALID_MS));
    }

    pub(super) fn expire(&mut self, is_member: impl Fn(Did) -> bool, now_ms: u64) {
        self.sent.retain(|member, _| is_member(*member));
        self.received
            .retain(|member, (_, ends_ms)| now_ms < *ends_ms && is_member(*member));
    }

    /// The members that have announced a listener for this topic.
    pub(super) fn listeners(&self, topic: Topic) -> impl Iterator<Item = Did> {
        let received = self.received.iter();
        let listening = received.filter(move |(_, (topics, _))| topics.contains(&topic));
        listening.map(|(member, _)| *member)
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.received.values().map(|(_, ends_ms)| *ends_ms).min()
    }
}
