//! Decides when the node has read its inbox, after a start, a lost link or a suspend. An idle limit begins only then.
//!
//! Invariant: the wait ends within [`READY_MS`] of the dial, and lasts only while a source is answering.

use overlane_peer::Now;

use super::ping::Ping;
use super::ready::Sources;
use super::{ANSWER_MS, Freshness, READY_MS, Turn, Wait};
use crate::Host;

/// After this long without a frame, a ping tells a dead line from a slow holder of mail.
const QUIET_MS: u64 = 1_000;

const _: () = assert!(QUIET_MS < ANSWER_MS);

/// Waits until the mail that was held for this node is in its receive queue.
#[derive(Debug, Clone, Copy)]
pub struct InboxWait;

impl Wait for InboxWait {
    type Output = Freshness;

    fn poll(&mut self, host: &mut Host, now: Now) -> Option<Freshness> {
        if !host.poll_ready(now) {
            return None;
        }
        let freshness = host.readiness().inbox;
        if freshness.is_none() && !std::mem::replace(&mut host.lifecycle.inbox.is_wanted, true) {
            host.lifecycle.due_ms = Some(now.steady_ms);
        }
        freshness
    }
}

#[derive(Debug, Default)]
pub(super) struct Inbox {
    /// `None` while callers wait.
    pub(super) freshness: Option<Freshness>,
    /// [`Sources::linked_ms`] of the link that `freshness` is about.
    linked_ms: u64,
    /// Whether a caller is waiting. Only that makes the node spend a ping on it.
    is_wanted: bool,
    line_check: Option<Ping>,
}

impl Inbox {
    pub(super) fn advance(&mut self, turn: &mut Turn<'_>, sources: &Sources) {
        if !sources.readiness.is_ready || self.linked_ms != sources.linked_ms {
            self.linked_ms = sources.linked_ms;
            self.freshness = None;
            self.line_check = None;
        }
        if sources.readiness.is_ready {
            self.freshness = self.judge(turn, sources);
            self.is_wanted &= self.freshness.is_none();
        }
    }

    fn judge(&mut self, turn: &mut Turn<'_>, sources: &Sources) -> Option<Freshness> {
        if sources.readiness.is_offline {
            return Some(Freshness::Offline);
        }
        let Some(source) = sources.linked() else {
            // A node without sources is a server itself, and no link of its own marks its return.
            return Some(Freshness::Current);
        };
        let heard_ms = turn.heard_ms;
        self.line_check.take_if(|ping| ping.sent_ms <= heard_ms);
        // The peer also ends its read when nobody answers, which proves nothing about the inbox.
        let is_line_alive = heard_ms > self.linked_ms && self.line_check.is_none();
        let is_read = is_line_alive && !turn.peer.is_reading_inbox();
        // Later links and later mail make the peer read again, which is no reason to wait.
        if self.freshness == Some(Freshness::Current) || is_read {
            return Some(Freshness::Current);
        }
        let is_in_time = sources
            .first_dialled_ms()
            .is_some_and(|dialled_ms| turn.is_before(dialled_ms + READY_MS))
            && sources.has_time(turn);
        if self.freshness == Some(Freshness::Unfinished) || !is_in_time {
            return Some(Freshness::Unfinished);
        }
        if !self.is_wanted || turn.is_before(heard_ms + QUIET_MS) {
            return None;
        }
        let ping = self.line_check.get_or_insert_with(|| turn.ping(source));
        (!turn.is_before(ping.sent_ms + ANSWER_MS - QUIET_MS)).then_some(Freshness::Unfinished)
    }
}
