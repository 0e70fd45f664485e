//! Finds the delivered messages that a destination has lost, because its home went back in time.
//!
//! Bundles and probes say how much the destination has acknowledged, and its answer names the offsets that it lacks.
//! The outbox keeps no delivered bodies, so those messages become unconfirmed, and their sender can repeat them.
//!
//! Invariant: after a link has come up, the destination is probed until it answers or the link closes.

use overlane_core::Backoff;

use super::Outbox;
use super::conversation::{Conversation, Ended};
use crate::id::ConversationId;
use crate::machine::Context;
use crate::rows::{Stored, Table};
use crate::wire::{Ack, Flow, Record};
use crate::{CONVERSATIONS_MAX, LossStats, REMEMBERED_MS, SendState, TTL_MAX_MS};

/// The time between unanswered probes. A destination that was just restored refuses the first ones.
const REPROBE: Backoff = Backoff::new(2_000, 300_000);

/// The most offsets of one loss that get a state. Earlier ones are forgotten.
const LOST_MAX: u64 = 1 << 20;

/// The most lost messages in one row.
const ROW_MESSAGES_MAX: usize = 4_096;

/// The most ranges of fillers. Each offset of an earlier one counts as a message if it is lost.
const FILLERS_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Losses {
    /// When an idle conversation next probes its linked destination.
    pub(super) due_ms: Option<u64>,
    probes: u32,
    /// The latest loss, which further acknowledgements repeat.
    latest: Option<(u64, u64)>,
    /// The starts and ends of delivered offsets at which no message begins: later parts, requests and replies.
    fillers: Vec<(u64, u64)>,
}

impl Losses {
    pub(super) fn load(cx: &mut Context, id: ConversationId) -> Stored<Self> {
        Ok(Self {
            fillers: cx.rows.get(&Table::Fillers.key(&id))?.unwrap_or_default(),
            ..Self::default()
        })
    }
}

impl Conversation {
    /// The acknowledged offset that the destination must still know. It may evict a conversation that is long idle.
    pub(super) fn remembered_acked(&self, cx: &Context) -> u64 {
        if cx.clock.since_ms(self.acked_at()) > TTL_MAX_MS {
            return 0;
        }
        self.progress().acked
    }

    fn acked_at(&self) -> u64 {
        self.progress().acked_at.unwrap_or(self.progress().since)
    }

    /// Forgets the states of the delivered messages if the destination may have evicted them. Call it before `since` or
    /// `acked_at` moves, which would hide that.
    pub(super) fn forget_evictable(&mut self, cx: &Context) {
        if self.progress().acked > 0 && self.progress().acked_at.is_none() {
            self.progress_mut().acked_at = Some(self.acked_at());
        }
        let delivered_to = self.progress().acked.min(self.progress().low);
        if delivered_to > self.progress().known_from && self.remembered_acked(cx) == 0 {
            self.progress_mut().known_from = delivered_to;
        }
    }

    /// Its epochs if the destination may have evicted them, and has acknowledged nothing since.
    pub(super) fn evictable_epochs(&self, cx: &Context) -> impl Iterator<Item = u64> {
        // Mail can be sealed before a peer has confirmed the downtime.
        let is_idle = cx
            .clock
            .seems_past(self.acked_at().saturating_add(TTL_MAX_MS));
        let is_evictable = self.progress().acked > 0 && is_idle;
        let left = self.terms.left.iter().map(|skip| skip.epoch);
        left.chain([self.epoch()]).filter(move |_| is_evictable)
    }

    /// Whether it has no pending message, and takes no new ones.
    pub(super) fn has_ended(&self) -> bool {
        self.progress().messages == 0 && (self.progress().closed || self.is_restored())
    }

    /// Schedules a probe for a new link, if either home may have gone back in time unnoticed. By mail, finding this
    /// home's rollback would cost the next message a further exchange.
    pub(super) fn compare_histories(&mut self, cx: &Context) {
        // A home that has gone back may meet its other history on any link.
        let may_differ = !self.terms.compared || cx.peers.has_witness();
        if self.remembered_acked(cx) > 0 || (may_differ && !self.has_ended()) {
            self.losses.due_ms = Some(0);
            self.losses.probes = 0;
        }
    }

    /// Sends that probe when it is due. A conversation with pending messages probes by itself.
    pub(super) fn probe_idle(&mut self, cx: &mut Context) {
        let due = self
            .losses
            .due_ms
            .take_if(|due_ms| *due_ms <= cx.now.steady_ms);
        if due.is_some() && self.linked {
            if self.progress().messages == 0 {
                self.probe(cx);
                self.tx.reset(&self.head.progress);
            }
            self.losses.due_ms = Some(cx.after(REPROBE.next_ms(&mut self.losses.probes)));
        }
    }

    /// Notes the fillers among records that were delivered.
    pub(super) fn note_fillers(&mut self, cx: &mut Context, records: &[Record]) {
        let fillers = &mut self.losses.fillers;
        let was_empty = fillers.is_empty();
        let mut has_changed = false;
        for record in records
            .iter()
            .filter(|record| record.part > 0 || record.is_call())
        {
            let joined = fillers.pop_if(|&mut (_, end)| end == record.offset);
            fillers.push((
                joined.map_or(record.offset, |(first, _)| first),
                record.offset + 1,
            ));
            has_changed = true;
        }
        if has_changed {
            fillers.drain(..fillers.len().saturating_sub(FILLERS_MAX));
            let key = Table::Fillers.key(&self.id);
            if was_empty {
                cx.rows
                    .expire_at(cx.clock.after(TTL_MAX_MS), vec![key.clone().into()]);
            }
            cx.rows.put(key, &*fillers);
        }
    }

    /// Takes what an acknowledgement says about losses.
    pub(super) fn note_loss(&mut self, cx: &mut Context, ack: &Ack) -> Stored {
        if ack.echo.is_some() || ack.flow == Flow::NoQueue {
            self.losses.due_ms = None;
        }
        let Some((first, end)) = ack.lost.filter(|_| ack.lost != self.losses.latest) else {
            return Ok(());
        };
        self.losses.latest = ack.lost;
        self.forget_evictable(cx);
        let end = end.min(self.progress().acked).min(self.progress().low);
        let mut from = first
            .max(self.progress().known_from)
            .max(self.epoch_start());
        if end.saturating_sub(from) > LOST_MAX {
            from = end - LOST_MAX;
            self.progress_mut().known_from = from;
        }
        // Only the offsets between the rows of other final states were delivered.
        while from < end {
            let ended = cx.rows.seek::<Ended>(Table::Ended, &self.id, from)?;
            let (other, last) = ended.map_or((end, end), |(last, ended)| {
                (ended.offsets.first().copied().unwrap_or(last), last)
            });
            let fillers = &self.losses.fillers;
            let is_message = |offset: &u64| {
                !fillers
                    .iter()
                    .any(|&(first, end)| (first..end).contains(offset))
            };
            let lost = Vec::from_iter((from..other.min(end)).filter(is_message));
            for offsets in lost.chunks(ROW_MESSAGES_MAX) {
                self.mark_lost(cx, offsets)?;
            }
            from = last.saturating_add(1);
        }
        Ok(())
    }

    fn mark_lost(&mut self, cx: &mut Context, offsets: &[u64]) -> Stored {
        let Some((&first, &last)) = offsets.first().zip(offsets.last()) else {
            return Ok(());
        };
        let ended = Ended {
            state: SendState::Lost,
            offsets: offsets.to_vec(),
        };
        let until = cx.clock.after(REMEMBERED_MS);
        cx.rows
            .put_until(Table::Ended.at(&self.id, last), &ended, until);
        self.progress_mut().ended_to = self.progress().ended_to.max(last + 1);
        let to = self.head.to;
        let first = self.ids_of(cx, first)?.first;
        let messages = offsets.len() as u64;
        tracing::warn!(%to, %first, messages, "a destination has lost messages that were delivered to it");
        cx.peers.note_rolled_back(to);
        if cx.peers.losses.len() < CONVERSATIONS_MAX {
            let none = LossStats {
                to,
                messages: 0,
                first,
            };
            cx.peers.losses.entry(to).or_insert(none).messages += messages;
        }
        Ok(())
    }
}

/// A lost message to this destination was sent again.
pub(super) fn note_resent(cx: &mut Context, to: overlane_core::Did) {
    if let Some(loss) = cx.peers.losses.get_mut(&to) {
        loss.messages = loss.messages.saturating_sub(1);
        if loss.messages == 0 {
            cx.peers.losses.remove(&to);
        }
    }
}

impl Outbox {
    /// The timer of a conversation's fillers has fired. Returns whether their row can be deleted.
    pub(super) fn expire_fillers(&mut self, cx: &Context, id: ConversationId) -> bool {
        let Some(conversation) = self.conversations.get_mut(&id) else {
            return true;
        };
        let is_idle = conversation.remembered_acked(cx) == 0;
        if is_idle {
            conversation.losses.fillers.clear();
        }
        is_idle
    }
}
