//! Finds the pending messages that no other node has, for a node that is about to stop.
//!
//! A stop asks after every commit, so the work does not grow with a backlog: it is a few page reads for a conversation
//! that has mail with holders, and none for any other.

use std::ops::Range;

use super::Outbox;
use super::conversation::Conversation;
use super::transmit::Mode;
use crate::Exclusion;
use crate::machine::Context;
use crate::rows::Stored;

/// The state of the messages that only this node has. It leaves out those that their recipient cannot take.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OutboxDrain {
    /// Some are in flight, to their recipient or to a mail holder.
    pub is_moving: bool,
    /// One of those is a reply.
    pub has_reply: bool,
    /// Some have found neither their recipient nor a holder. A new link may change that.
    pub is_stalled: bool,
    /// An earlier run has left some of them.
    pub has_leftovers: bool,
}

/// The pending messages that cannot arrive without this node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UnsharedMessages {
    /// All of them.
    pub all: u64,
    /// Those to a removed member.
    pub to_removed: u64,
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

    pub(crate) fn begin_drain(&mut self, cx: &mut Context) {
        cx.is_draining = true;
        let all = self.conversations.values();
        let waiting = all.filter(|conversation| conversation.tx.has_lost_mail);
        self.touched
            .extend(waiting.map(|conversation| conversation.head.to));
    }

    pub(crate) fn drain_state(&self, cx: &mut Context) -> Stored<OutboxDrain> {
        let mut state = OutboxDrain::default();
        for conversation in self.remote_pending() {
            // Its pages are read only if they can change the result.
            if conversation.add_to(state, cx, conversation.progress().low) == state {
                continue;
            }
            let tx = &conversation.tx;
            let is_refused = (tx.mode == Mode::Blocked && tx.problem.is_some())
                || cx.exclusion(conversation.head.to) == Some(Exclusion::Removed);
            if !is_refused && let Some(first) = conversation.first_unshared(cx)? {
                state = conversation.add_to(state, cx, first);
            }
        }
        Ok(state)
    }

    /// Counts the pending messages that cannot arrive without this node.
    pub(crate) fn count_unshared(&self, cx: &mut Context) -> Stored<UnsharedMessages> {
        let mut count = UnsharedMessages::default();
        for conversation in self.remote_pending() {
            let progress = conversation.progress();
            // Holders deliver no mail from or to a removed member.
            if let Some(removed) = cx.removed_end(conversation.head.to) {
                count.all += progress.messages;
                if removed != cx.own {
                    count.to_removed += progress.messages;
                }
                continue;
            }
            let Some(first) = conversation.first_unshared(cx)? else {
                continue;
            };
            count.all += if progress.next - progress.low == progress.messages {
                // Each offset is one message.
                progress.next - first
            } else if progress.next - first < first - progress.low {
                conversation.count_ends(cx, first..progress.next)?
            } else {
                let held = conversation.count_ends(cx, progress.low..first)?;
                progress.messages.saturating_sub(held)
            };
        }
        Ok(count)
    }
}

impl Conversation {
    /// Ends the backoff after a lost mail, which would outlast a drain. Unlike a refusal, a loss does not show that the
    /// holders are full. But a full inbox on the ring evicts mail for ever, so each loss must precede the last one.
    pub(super) fn hurry_lost_mail(&mut self) {
        let from = self.progress().deposits.last().map_or(0, |last| last.end);
        let tx = &mut self.tx;
        if std::mem::take(&mut tx.has_lost_mail)
            && tx.replaced_from.is_none_or(|replaced| from < replaced)
        {
            tx.replaced_from = Some(from);
            tx.deposit_at_ms = None;
        }
    }

    /// Adds the messages from offset `first` on.
    fn add_to(&self, mut state: OutboxDrain, cx: &Context, first: u64) -> OutboxDrain {
        let is_uploading =
            self.tx.checks.expects_answer() || cx.peers.uploads.waiting.contains(&self.head.to);
        if !is_uploading && (self.tx.is_stalled() || self.behind.is_some()) {
            state.is_stalled = true;
        } else {
            state.is_moving = true;
            state.has_reply |= self.last_reply >= Some(first);
        }
        state.has_leftovers |= first < self.inherited_to;
        state
    }

    /// Counts the pending messages whose last record is at one of these offsets.
    fn count_ends(&self, cx: &mut Context, offsets: Range<u64>) -> Stored<u64> {
        let mut count = 0;
        let mut from = offsets.start;
        while from < offsets.end
            && let Some((last, page)) = self.page(cx, from)?
        {
            // Any part shows where its message ends, so the other pages of a large one are skipped.
            for record in &page.records {
                if record.offset >= from {
                    count += u64::from(record.end() <= offsets.end);
                    from = record.end();
                }
            }
            from = from.max(last + 1);
        }
        Ok(count)
    }

    /// The offset of the first pending record that no other node holds.
    fn first_unshared(&self, cx: &mut Context) -> Stored<Option<u64>> {
        let mut from = self.progress().low.max(self.tx.expected);
        for deposit in self.all_deposits() {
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
        if from == self.progress().low {
            return Ok(Some(from));
        }
        Ok(self.record(cx, from)?.map(|record| record.offset))
    }
}
