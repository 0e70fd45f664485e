//! Finds the pending messages that no other node has, for a node that is about to stop.

use super::Outbox;
use super::conversation::Conversation;
use super::transmit::Mode;
use crate::Exclusion;
use crate::machine::Context;
use crate::rows::Stored;

/// A stop does not wait for a conversation with more messages, which would outlast it anyway.
const DRAINED_MESSAGES_MAX: u64 = 10_000;

/// The state of the messages that only this node has. It leaves out those that their recipient cannot take.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OutboxDrain {
    /// Some are in flight, to their recipient or to a mail holder.
    pub is_moving: bool,
    /// One of those is a reply.
    pub has_reply: bool,
    /// Some have found neither their recipient nor a holder. A new link may change that.
    pub is_stalled: bool,
}

impl Outbox {
    fn remote_pending(&self) -> impl Iterator<Item = &Conversation> {
        let all = self.conversations.values();
        all.filter(|conversation| conversation.progress().messages > 0 && !conversation.local)
    }

    /// Whether a message is pending for a node that has no link to this one, and no server has confirmed a copy.
    pub(crate) fn needs_holders(&self, cx: &Context) -> bool {
        self.remote_pending().any(|conversation| {
            let last = conversation.deposit_of(conversation.progress().next - 1);
            !cx.linked.contains(&conversation.head.to)
                && last
                    .and_then(|last| conversation.server_until_ms(last))
                    .is_none()
        })
    }

    pub(crate) fn drain_state(&self, cx: &mut Context) -> Stored<OutboxDrain> {
        let mut state = OutboxDrain::default();
        for conversation in self.remote_pending() {
            let tx = &conversation.tx;
            let is_refused = (tx.mode == Mode::Blocked && tx.problem.is_some())
                || cx.exclusion(conversation.head.to) == Some(Exclusion::Removed);
            if is_refused || conversation.progress().messages > DRAINED_MESSAGES_MAX {
                continue;
            }
            let Some(first) = conversation.first_unshared(cx)? else {
                continue;
            };
            let is_uploading = tx.checks.expects_answer()
                || cx.peers.uploads.waiting.contains(&conversation.head.to);
            if !is_uploading && (tx.is_stalled() || conversation.behind.is_some()) {
                state.is_stalled = true;
            } else {
                state.is_moving = true;
                state.has_reply |= conversation.last_reply >= Some(first);
            }
        }
        Ok(state)
    }

    /// Counts the pending messages that cannot arrive without this node.
    pub(crate) fn count_unshared(&self, cx: &mut Context) -> Stored<u64> {
        let mut count = 0;
        for conversation in self.remote_pending() {
            let Some(first) = conversation.first_unshared(cx)? else {
                continue;
            };
            // Holders take only a bounded part of a backlog, so that part is the one to read.
            let mut held = 0;
            let mut from = conversation.progress().low;
            while from < first
                && let Some((last, page)) = conversation.page(cx, from)?
            {
                held += page
                    .records
                    .iter()
                    .filter(|record| record.is_last() && record.offset < first)
                    .count();
                from = last + 1;
            }
            count += conversation.progress().messages.saturating_sub(held as u64);
        }
        Ok(count)
    }
}

impl Conversation {
    /// The offset of the first pending record that no other node holds.
    fn first_unshared(&self, cx: &mut Context) -> Stored<Option<u64>> {
        let mut from = self.progress().low;
        for deposit in self.deposits_to(u64::MAX) {
            if deposit.holds.iter().all(|hold| hold.by == cx.own) {
                continue;
            }
            // The messages between two deposits may have ended.
            if deposit.first > from
                && self
                    .record(cx, from)?
                    .is_none_or(|record| record.offset < deposit.first)
            {
                break;
            }
            from = from.max(deposit.end);
        }
        Ok(self.record(cx, from)?.map(|record| record.offset))
    }
}
